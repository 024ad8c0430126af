//! The publishers, viewers and chat members of one trial, each on its host.
//!
//! In: rooms by number, and when clients arrive. Out: traces and tallies. All clients end with the value.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use anyhow::Result;
use media::flv::TagKind;
use netlab::namespace::Host;
use tokio::runtime::Runtime;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use super::servers::{HTTP, RTMP};
use crate::card::{Card, Shape};
use crate::dial::Dialer;
use crate::member::{self, Member, StageTimes};
use crate::publisher::{Habits, Publisher, Pushes};
use crate::run::{CARD, FLV_PATH, HLS_PATH, look_away};
use crate::scenario::{Options, Parts, Protocol, Room, Talk};
use crate::stamp::Stamp;
use crate::stats::{Tally, Window};
use crate::trace::{Span, Trace};
use crate::viewer::{Completed, Stage, Viewer};
use crate::visit::Visits;
use crate::{limits, net};

/// Properties of the test card.
pub(super) const FRAMES_PER_SECOND: f64 = 30.0;
pub(super) const KEY_FRAME_INTERVAL: Duration = Duration::from_secs(1);
const LOOP_MS: u64 = 16_000;
/// Members of the room with chat, and their messages a second.
const MEMBERS: u32 = 24;
const CHAT_RATE: f64 = 10.0;

/// The clients of one trial.
pub(super) struct Load {
    publishers: Runtime,
    timed: Runtime,
    crowd: Runtime,
    card: Arc<Card>,
    /// Bytes of each video frame in the card's loop.
    frame_bytes: Vec<usize>,
    viewers: u32,
    pub(super) pushes: Arc<Pushes>,
    /// Bytes and errors of viewers.
    tallies: [Arc<Tally>; 3],
    /// Counts while its window is open.
    pub(super) chat: Arc<Tally>,
}

impl Load {
    pub(super) fn new(origin: &Host, edge: &Host, kbits: u64) -> Result<Self> {
        let card = Card::read(CARD, Shape { bits_per_second: Some(kbits * 1000), gop: None })?;
        let frames = (0..).map(|index| card.frame(index)).take_while(|(_, at)| *at < LOOP_MS);
        let video = frames.filter(|(frame, _)| frame.kind == TagKind::Video);
        let blank = Stamp { micros: 0, sequence: 0 };
        let frame_bytes = video.map(|(frame, _)| frame.body(blank).len()).collect();
        let tally = |protocol| Arc::new(Tally::new(protocol, 1, Arc::default()));
        Ok(Self {
            publishers: origin.runtime(|| {})?,
            timed: edge.runtime(|| {})?,
            crowd: edge.runtime(look_away)?,
            card: Arc::new(card),
            frame_bytes,
            viewers: 0,
            pushes: Arc::default(),
            tallies: [Protocol::Flv, Protocol::LlHls, Protocol::Rtmp].map(tally),
            chat: tally(Protocol::Ws),
        })
    }

    /// Starts the publisher of a room after `delay`.
    pub(super) fn publish(&self, number: u32, delay: Duration) {
        // With a closed window, publishers only count their failures.
        let window = Arc::new(Window::default());
        window.close();
        let Room { app, name } = room(number);
        let publisher = Publisher {
            to: RTMP,
            source: net::source(RTMP, number),
            app,
            key: name,
            card: Arc::clone(&self.card),
            habits: Habits::default(),
            pushes: Arc::clone(&self.pushes),
            window,
        };
        self.publishers.spawn(async move {
            sleep(delay).await;
            publisher.run(CancellationToken::new()).await;
        });
    }

    /// Adds a viewer that arrives after `delay`; it reads frames only if it has a trace.
    pub(super) fn watch(
        &mut self,
        number: u32,
        protocol: Protocol,
        delay: Duration,
        trace: Option<Arc<Trace>>,
    ) -> Result<()> {
        let Some(tally) = self.tallies.iter().find(|tally| tally.protocol == protocol) else {
            anyhow::bail!("no viewers for {}", protocol.name());
        };
        self.viewers += 1;
        // Two for an LL-HLS viewer, and one for a publisher.
        limits::allow_sockets(u64::from(self.viewers * 3 + MEMBERS))?;
        let room = room(number);
        let stage = Stage {
            qoe: None,
            flv: room.path(FLV_PATH, ""),
            stream: room.path(crate::viewer::STREAM_PATH, ""),
            hls: room.path(HLS_PATH, ""),
            rtmp: (room.app, room.name),
            completed: Completed::default(),
        };
        let address = if protocol == Protocol::Rtmp { RTMP } else { HTTP };
        let viewer = Viewer {
            visits: Visits::default(),
            index: 0,
            timed: trace.is_some(),
            dialer: Dialer::new(&address.into(), self.viewers),
            stage: Arc::new(stage),
            arrives: Instant::now() + delay,
            parts: Parts::Hint,
            strict: true,
            tally: Arc::clone(tally),
            trace,
            is_playing: false.into(),
        };
        let runtime = if viewer.timed { &self.timed } else { &self.crowd };
        runtime.spawn(viewer.run(CancellationToken::new()));
        Ok(())
    }

    /// Adds members that chat in a room. A message crosses the link to the room's home and back.
    pub(super) fn talk(&self, number: u32) -> Result<()> {
        let options =
            Options { members: Some(MEMBERS), chat_rate: Some(CHAT_RATE), ..Options::default() };
        let begin = Instant::now();
        let times = StageTimes { begin, opens: begin, talk_from: begin + Duration::from_secs(1) };
        let (name, talk) = (room(number).path("{app}/{name}", ""), Talk::new(&options, 1)?);
        let stage = Arc::new(member::Stage::new(name, 0, talk, MEMBERS, 1, times));
        for index in 0..MEMBERS {
            let member = Member {
                visits: Visits::default(),
                index,
                rank: index,
                timed: index == 0,
                dialer: Dialer::new(&HTTP.into(), index),
                stage: Arc::clone(&stage),
                arrives: begin,
                tally: Arc::clone(&self.chat),
            };
            self.timed.spawn(member.run(CancellationToken::new()));
        }
        Ok(())
    }

    /// Video bytes that arrived within `span`, as a share of what a publisher sends in that time.
    pub(super) fn share_of_bytes(&self, trace: &Trace, span: &Span) -> f64 {
        let size = |sequence: u32| self.frame_bytes[sequence as usize % self.frame_bytes.len()];
        let arrived: usize = trace.arrived(span).iter().map(|f| size(f.stamp.sequence)).sum();
        let loops = (span.end - span.start) as f64 / (LOOP_MS * 1000) as f64;
        arrived as f64 / (self.frame_bytes.iter().sum::<usize>() as f64 * loops)
    }

    /// Bytes that all viewers have received so far.
    pub(super) fn bytes(&self) -> u64 {
        self.tallies.iter().flat_map(|tally| tally.bytes()).sum()
    }

    /// Prints the errors of all clients.
    pub(super) fn print_errors(&self) {
        for tally in self.tallies.iter().chain([&self.chat]) {
            for (reason, count) in tally.reasons() {
                eprintln!("  {}: {count} × {reason}", tally.protocol.name());
            }
        }
        match self.pushes.lost.load(Relaxed) {
            0 => {}
            lost => eprintln!("  publishers: {lost} × refused or disconnected"),
        }
    }
}

fn room(number: u32) -> Room {
    Room { app: "live".into(), name: format!("room-{number}") }
}
