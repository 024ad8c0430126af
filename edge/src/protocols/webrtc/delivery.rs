//! The task of one WHEP viewer: sends it the room's packets, as far as its link carries them.

use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use rtc::{Connection, Downlink, End, Event, Kind};
use tokio::time::Instant;
use tracing::debug;
use transport::signal::Signal;

use super::hub::{Hub, Wanted};
use super::ladder::{Ladder, Opened};
use super::pilot::{Pilot, Step};
use super::playout::{Playout, Timed, Video};
use crate::session::ViewerSession;

/// Frames that are written before their packets are sent. Audio often arrives in bursts, which then share system calls.
const BATCH_UNITS: usize = 16;
/// Least interval at which the link is looked at.
const STEP_INTERVAL: Duration = Duration::from_millis(100);
/// Least time between two starts from the key frame, each of which costs the GOP so far.
const RESTART_PAUSE: Duration = Duration::from_secs(4);

pub(super) struct Delivery {
    pub(super) connection: Box<Connection>,
    session: Arc<ViewerSession>,
    hub: Arc<Hub>,
    wanted: Wanted,
    playout: Playout,
    pilot: Pilot,
    /// None if the viewer keeps its rendition.
    ladder: Option<Ladder>,
    /// The renditions that were opened for it: the one that it is shown last, and one that still fills in.
    renditions: Vec<Opened>,
    /// The bitrate of its video.
    stream_bps: u64,
    step_at: Instant,
    restart_at: Instant,
}

impl Delivery {
    pub(super) fn new(
        connection: Box<Connection>,
        session: ViewerSession,
        hub: Arc<Hub>,
        wanted: Wanted,
        ladder: Option<Ladder>,
    ) -> Self {
        let (session, step_at) = (Arc::new(session), Instant::now());
        let (playout, pilot, renditions) = (Playout::default(), Pilot::new(step_at), Vec::new());
        Self {
            connection,
            session,
            hub,
            wanted,
            playout,
            pilot,
            ladder,
            renditions,
            stream_bps: 0,
            step_at,
            restart_at: step_at,
        }
    }

    /// Returns the end of the connection; none if the server has ended the session.
    pub(super) async fn run(&mut self) -> Option<End> {
        let (watched, followed) = (Arc::clone(&self.session), Arc::clone(&self.hub));
        let mut ended = Signal::new(async move {
            tokio::select! {
                _ = watched.ended() => {}
                () = followed.ended() => {}
            }
        });
        let followed = Arc::clone(&self.hub);
        let mut unplayable = Signal::new(async move { followed.video_unplayable().await });
        let end = loop {
            let link = self.connection.downlink();
            tokio::select! {
                biased;
                () = &mut ended => break None,
                () = &mut unplayable, if self.wanted.video => {
                    if !self.ladder.as_mut().is_some_and(Ladder::await_substitute) {
                        break None;
                    }
                    self.wanted.video = false;
                    self.stop_video();
                }
                event = self.connection.next() => match event {
                    Ok(Event::Connected) => self.begin(),
                    Ok(Event::PictureLoss) => self.restart_gop(),
                    Ok(_) => {}
                    Err(end) => break Some(end),
                },
                first = self.playout.next(link.queued) => self.write(first),
                Some(opened) = async { self.ladder.as_mut()?.opened().await } => {
                    if !self.ladder.as_ref().is_some_and(Ladder::has_begun) {
                        break None;
                    }
                    self.switch(opened);
                }
            }
        };
        self.session.count_sent(self.connection.take_sent_bytes());
        end
    }

    fn begin(&mut self) {
        self.playout = Playout::new(self.wanted.audio.then(|| self.hub.audio()));
        self.playout.show(self.video());
        self.restart_at = Instant::now() + RESTART_PAUSE;
    }

    /// Sends the current GOP again, unless the link needs over a second for it, or the next key frame is awaited anyway.
    fn restart_gop(&mut self) {
        let (now, link) = (Instant::now(), self.connection.downlink());
        let is_due = now >= self.restart_at && self.playout.is_steady();
        let is_quick = |video: &Video| {
            let payloads = video.gop.iter().flat_map(|unit| unit.payloads.iter());
            payloads.map(|it| 8 * it.len() as u64).sum::<u64>().max(self.stream_bps) < link.rate_bps
        };
        if let Some(video) = is_due.then(|| self.video()).flatten().filter(is_quick) {
            self.restart_at = now + RESTART_PAUSE;
            self.connection.discard_video();
            self.playout.show(Some(video));
        }
    }

    fn video(&self) -> Option<Video> {
        let opened = self.renditions.last().map(|(hub, _)| hub);
        opened.or(self.wanted.video.then_some(&self.hub)).map(|hub| hub.video())
    }

    fn write(&mut self, mut next: Option<Timed>) {
        let link = self.connection.downlink();
        self.adapt(link);
        for count in 1..=BATCH_UNITS {
            let Some((unit, time, wall)) = next.take() else { break };
            if unit.kind == Kind::Video {
                self.stream_bps = unit.stream_bps;
                self.connection.expect(unit.stream_bps);
            }
            self.connection.write(unit.kind, time, wall, &unit.payloads);
            // Frames of a GOP are released one by one.
            let more =
                (count < BATCH_UNITS).then(|| self.playout.next(Duration::MAX).now_or_never());
            next = more.flatten().flatten();
        }
    }

    fn adapt(&mut self, mut link: Downlink) {
        let now = Instant::now();
        if now < self.step_at {
            return;
        }
        self.step_at = now + STEP_INTERVAL;
        self.session.count_sent(self.connection.take_sent_bytes());
        if !self.playout.is_switching() {
            self.renditions.drain(..self.renditions.len().saturating_sub(1));
        }
        if self
            .renditions
            .last()
            .is_some_and(|(hub, room)| hub.is_over() || room.retired().is_cancelled())
        {
            self.switch(None);
        }
        link.backlog += self.playout.lost_time();
        let higher_bps = || self.ladder.as_ref()?.higher_bps();
        let step = self.pilot.step(&link, self.stream_bps, higher_bps, now);
        if let Some(step) = step {
            debug!(?step, ?link, self.stream_bps, "WHEP viewer adapts");
        }
        match step {
            Some(Step::Down(bps)) => {
                self.connection.discard_video();
                let has_sound = self.wanted.audio && self.hub.has_sound();
                match self.ladder.as_mut().is_some_and(|ladder| ladder.step_down(bps, has_sound)) {
                    true => self.stop_video(),
                    false => self.playout.skip(),
                }
            }
            Some(Step::Probe(bps)) => self.connection.probe(bps),
            Some(Step::Up) => self.ladder.iter_mut().for_each(Ladder::step_up),
            None => {}
        }
    }

    fn stop_video(&mut self) {
        self.playout.show(None);
        (self.renditions, self.stream_bps) = (Vec::new(), 0);
    }

    /// Shows a rendition. Without one, the next step up finds another.
    fn switch(&mut self, opened: Option<Opened>) {
        let Some(opened) = opened else {
            self.ladder.iter_mut().for_each(Ladder::leave);
            return self.stop_video();
        };
        self.playout.show_next(opened.0.video());
        self.renditions.push(opened);
    }
}
