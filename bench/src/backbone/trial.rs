//! One run of a row across the link, with one seed and one kind of server.
//!
//! In: a [`Row`]. Out: its figures with their targets. Every trial has its own hosts and servers.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use rand::SeedableRng;
use rand::rngs::SmallRng;
use rand::seq::SliceRandom;

use super::BackboneArgs;
use super::clock::{wait, wait_until};
use super::cubic::Flow;
use super::load::{FRAMES_PER_SECOND, KEY_FRAME_INTERVAL, Load};
use super::network::Network;
use super::rows::{Kind, Row};
use super::servers::{Servers, Software};
use super::table::Figure;
use super::table::Target::{self, AtLeast, AtLeastPeer, AtMost, AtMostPeer};
use crate::rtmp_client::PUBLISH_TIMEOUT;
use crate::run::SETTLE;
use crate::scenario::Protocol;
use crate::stamp::now_micros;
use crate::stats::Times;
use crate::trace::{Arrival, Span, Trace};
use crate::viewer::FLV_BUFFER_MICROS;

/// Time limit for the first frame of every room; the trial continues without it.
const START_TIMEOUT: Duration = Duration::from_secs(8);
/// The warm-up after those frames: a time, and round trips in which congestion windows open.
const WARMUP: Duration = Duration::from_secs(2);
const WARMUP_ROUND_TRIPS: u32 = 16;
/// Time after the measurement in which frames that were sent during it still count.
const GRACE: Duration = Duration::from_secs(2);
/// Time in which senders adapt to less capacity or a competing flow.
const ADAPTATION: Duration = Duration::from_secs(6);
/// Time for which a recovery is observed.
const RECOVERY: Duration = Duration::from_secs(8);
/// Capacity before and after a shortage, as a multiple of the rooms' bit rate.
const ENOUGH_CAPACITY: f64 = 1.5;
/// In a shortage, the room of rank n has this number over n of further viewers.
const TOP_VIEWERS: u32 = 40;
/// Age of a room at its first viewer. Its 30 s window is then as full as at any later time.
const LATE_ROOM_AGE: Duration = Duration::from_secs(35);

/// The traced viewers of a room. With the peer, one RTMP viewer stands for both.
struct Probe {
    flv: Arc<Trace>,
    llhls: Arc<Trace>,
}

struct Trial {
    row: Row,
    software: Software,
    measure: Duration,
    load: Load,
    network: Network,
    /// Rooms, the most watched first. The order is unrelated to their names and ages.
    ranked: Vec<u32>,
    /// In the same order.
    probes: Vec<Probe>,
}

pub(super) fn run(
    args: &BackboneArgs,
    row: Row,
    software: Software,
    seed: u64,
) -> Result<Vec<Figure>> {
    let first = if row.kind == Kind::Shortage { row.capacity(ENOUGH_CAPACITY) } else { row };
    let network = Network::new(first.link(), seed)?;
    let mut servers = Servers::new(args, format!("{}-{software:?}-{seed}", row.name))?;
    match software {
        Software::Tidewater => servers.tidewater(&network.origin, Some(&network.edge))?,
        Software::Nginx => servers.nginx(&network)?,
    }
    let load = Load::new(&network.origin, &network.edge, row.kbits)?;
    let mut ranked: Vec<u32> = (0..row.rooms).collect();
    ranked.shuffle(&mut SmallRng::seed_from_u64(seed));
    let measure = Duration::from_secs(args.secs);
    let mut trial = Trial { row, software, measure, load, network, ranked, probes: Vec::new() };
    let figures = match row.kind {
        Kind::Ample => trial.ample(),
        Kind::Shortage => trial.shortage(),
        Kind::Cubic => trial.cubic(),
        Kind::LateViewer => trial.late_viewer(),
        Kind::Cut(time) => trial.cut(time),
        Kind::TooManyRooms { .. } | Kind::TooManyViewers => bail!("{} has no link", row.name),
    }?;
    trial.load.print_errors();
    servers.ensure_running()?;
    Ok(figures)
}

impl Trial {
    fn ample(&mut self) -> Result<Vec<Figure>> {
        self.start(self.row.rooms)?;
        let link = self.row.link();
        // Both servers meet the same outages. These are seconds apart, so they need more time.
        self.network.change(link);
        let span = wait(if link.burst.is_zero() { self.measure } else { self.measure * 2 })?;
        wait(GRACE)?;
        let due = seconds(&span) * FRAMES_PER_SECOND;
        let share = |trace: &Trace| (trace.sent(&span).len() as f64 / due).min(1.0);
        let frames = self.probes.iter().flat_map(|probe| probe.flv.sent(&span));
        Ok(vec![
            Figure::percent("delivered, FLV", self.mean(|p| share(&p.flv)), AtLeast(99.0)),
            Figure::percent("delivered, LL-HLS", self.mean(|p| share(&p.llhls)), AtLeast(99.0)),
            Figure::ms("p99, FLV", p99_age(frames), AtMostPeer(1.1)),
        ])
    }

    fn shortage(&mut self) -> Result<Vec<Figure>> {
        self.start(self.row.rooms)?;
        self.network.change(self.row.link());
        let adaptation = wait(ADAPTATION)?;
        self.load.chat.window.open();
        // TCP holds back what arrives behind the losses of the drop, and would seem to exceed the capacity in less time.
        let span = wait(self.measure * 3)?;
        self.load.chat.window.close();
        self.network.change(self.row.capacity(ENOUGH_CAPACITY).link());
        let recovery = wait(RECOVERY)?;

        let fit = self.row.capacity.unwrap_or(1.0) * f64::from(self.row.rooms);
        let top = &self.probes[..(fit / 2.0).round() as usize];
        let stalls = |name: &str, span: &Span, target| {
            let count: usize = top.iter().map(|p| p.flv.stalls(span, FLV_BUFFER_MICROS)).sum();
            Figure::new(
                &format!("stalls in the top {} rooms{name}", top.len()),
                count as f64,
                "",
                target,
            )
        };
        let flv = self.mean(|probe| self.load.share_of_bytes(&probe.flv, &span));
        let llhls = self.mean(|probe| self.load.share_of_bytes(&probe.llhls, &span));
        let frames = self.probes.iter().flat_map(|probe| probe.flv.arrived(&span));
        let recovery_ms = 3000.0 + KEY_FRAME_INTERVAL.as_millis() as f64;
        let mut figures = vec![
            Figure::percent("bytes delivered, FLV", flv, AtLeastPeer(0.9)),
            Figure::percent("bytes delivered, LL-HLS", llhls, AtLeastPeer(0.9)),
            stalls("", &span, AtMost(0.0)),
            stalls(" as capacity drops", &adaptation, Target::None),
            Figure::ms("p99, FLV", p99_age(frames), AtMost(2000.0)),
            Figure::ms("all rooms play after", self.until_playing(&recovery), AtMost(recovery_ms)),
        ];
        figures.extend(self.chat());
        Ok(figures)
    }

    fn chat(&self) -> Vec<Figure> {
        let chat = &self.load.chat;
        let (Software::Tidewater, Some(room)) = (self.software, &chat.room) else { return vec![] };
        let limit_ms = (2 * self.row.link().delay).as_millis() as f64 + 500.0;
        // A message that the edge shows without the home, or never, does not add to the latency.
        let accepted = room.accepted.load(Relaxed) as f64 / room.sent.load(Relaxed).max(1) as f64;
        vec![
            Figure::ms("p99, chat", p99(&chat.latency), AtMost(limit_ms)),
            Figure::percent("chat accepted by the home", accepted.min(1.0), AtLeast(90.0)),
        ]
    }

    fn cubic(&mut self) -> Result<Vec<Figure>> {
        self.start(self.row.rooms)?;
        let flow = Flow::start(&self.network)?;
        wait(ADAPTATION)?;
        let before = flow.bytes();
        // One cycle of Cubic in a deep queue takes many seconds.
        let span = wait(self.measure * 2)?;
        let bits_per_second = (flow.bytes() - before) as f64 * 8.0 / seconds(&span);
        let cubic = bits_per_second / self.row.link().bits_per_second;
        let delivered = self.mean(|probe| self.load.share_of_bytes(&probe.flv, &span));
        let rooms = delivered / self.row.capacity.unwrap_or(1.0);
        Ok(vec![
            Figure::percent("share of the link, rooms", rooms, AtLeast(25.0)),
            Figure::percent("share of the link, Cubic", cubic, AtLeast(25.0)),
        ])
    }

    fn late_viewer(&mut self) -> Result<Vec<Figure>> {
        let began = std::time::Instant::now();
        self.start(self.row.rooms + 1)?;
        wait(LATE_ROOM_AGE.saturating_sub(began.elapsed()))?;
        let arrival = now_micros();
        let late = self.probe(self.row.rooms)?;
        let span = arrival..wait(self.measure)?.end;
        let pause = self.probes.iter().map(|probe| probe.flv.longest_pause(&span)).max();
        Ok(vec![
            Figure::ms("first frame, FLV", late.flv.first(&span), AtMost(1000.0)),
            Figure::ms("first frame, LL-HLS", late.llhls.first(&span), Target::None),
            Figure::ms("longest pause of another room", pause, AtMost(500.0)),
        ])
    }

    fn cut(&mut self, time: Duration) -> Result<Vec<Figure>> {
        self.start(self.row.rooms)?;
        self.network.change(self.row.link().loss(1.0));
        wait(time)?;
        self.network.change(self.row.link());
        let span = wait(RECOVERY)?;
        let flv = self.slowest(|probe| probe.flv.first(&span));
        let llhls = self.slowest(|probe| probe.llhls.first(&span));
        Ok(vec![
            Figure::ms("media again after, FLV", flv, AtMost(3000.0)),
            Figure::ms("media again after, LL-HLS", llhls, Target::None),
            Figure::ms("live again after, FLV", self.until_playing(&span), Target::None),
        ])
    }

    /// Starts publishers, then the viewers of the ranked rooms, and waits through the warm-up.
    fn start(&mut self, publishers: u32) -> Result<()> {
        for room in 0..publishers {
            // Independent encoders do not send their key frames together.
            self.load.publish(room, KEY_FRAME_INTERVAL * room / publishers);
        }
        let are_live = || self.load.pushes.live.load(Relaxed) == u64::from(publishers);
        wait_until(PUBLISH_TIMEOUT, are_live)?;
        ensure!(are_live(), "the origin did not accept {publishers} publishers; see --logs");
        if self.software == Software::Tidewater {
            wait(SETTLE)?;
        }
        for (rank, room) in (1..).zip(self.ranked.clone()) {
            let probe = self.probe(room)?;
            self.probes.push(probe);
            if self.row.kind == Kind::Shortage {
                self.add_audience(rank, room)?;
            }
        }
        let has_frame = |probe: &Probe| probe.flv.first(&(0..u64::MAX)).is_some();
        wait_until(START_TIMEOUT, || self.probes.iter().all(has_frame))?;
        wait(WARMUP + self.row.link().delay * 2 * WARMUP_ROUND_TRIPS).map(drop)
    }

    fn add_audience(&mut self, rank: u32, room: u32) -> Result<()> {
        let protocol = match self.software {
            Software::Tidewater => Protocol::Flv,
            Software::Nginx => Protocol::Rtmp,
        };
        if rank == 1 && self.software == Software::Tidewater {
            self.load.talk(room)?;
        }
        (0..TOP_VIEWERS / rank)
            .try_for_each(|_| self.load.watch(room, protocol, Duration::ZERO, None))
    }

    fn probe(&mut self, room: u32) -> Result<Probe> {
        let mut traced = |protocol| {
            let trace = Arc::new(Trace::default());
            self.load
                .watch(room, protocol, Duration::ZERO, Some(Arc::clone(&trace)))
                .map(|()| trace)
        };
        if self.software == Software::Nginx {
            let trace = traced(Protocol::Rtmp)?;
            return Ok(Probe { flv: Arc::clone(&trace), llhls: trace });
        }
        Ok(Probe { flv: traced(Protocol::Flv)?, llhls: traced(Protocol::LlHls)? })
    }

    fn mean(&self, figure: impl Fn(&Probe) -> f64) -> f64 {
        self.probes.iter().map(figure).sum::<f64>() / self.probes.len() as f64
    }

    /// The longest time of any room; none if a room has none.
    fn slowest(&self, time: impl Fn(&Probe) -> Option<u64>) -> Option<u64> {
        self.probes.iter().try_fold(0, |longest, probe| Some(time(probe)?.max(longest)))
    }

    fn until_playing(&self, span: &Span) -> Option<u64> {
        self.slowest(|probe| probe.flv.until_playing(span))
    }
}

pub(super) fn seconds(span: &Span) -> f64 {
    (span.end - span.start) as f64 / 1e6
}

fn p99_age(frames: impl Iterator<Item = Arrival>) -> Option<u64> {
    let ages = Times::default();
    frames.for_each(|frame| ages.record(frame.age()));
    p99(&ages)
}

fn p99(times: &Times) -> Option<u64> {
    let times = times.get();
    (!times.is_empty()).then(|| times.value_at_quantile(0.99))
}
