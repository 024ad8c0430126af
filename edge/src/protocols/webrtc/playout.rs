//! The order and pace in which one viewer gets the units of a room and its renditions.
//!
//! A newcomer gets the current GOP first, so that it has a frame at once. The GOP is played fast, as far as the link
//! takes it, with timestamps that match that pace and then join the stream's own. To the player it is a live stream from
//! the first packet on. The next key frame ends this in any case.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::OptionFuture;
use rtc::Kind;
use tokio::sync::broadcast::{self, error::RecvError};
use tokio::time::{Instant, sleep_until};

use super::packetizer::{Unit, duration};
use super::pauses::Pauses;

/// Highest speed of catching up.
const SPEED: u64 = 4;
/// Video that may wait for the link while the next frame of a GOP is released, and the pause until that is checked again.
const MAX_BACKLOG: Duration = Duration::from_millis(40);
const BACKLOG_PAUSE: Duration = Duration::from_millis(10);
/// Ticks by which video is moved to follow the last frame, as after a change of rendition. More is a new timeline.
const MAX_OVERLAP: u64 = 5 * 90_000;

pub(super) type Units = broadcast::Receiver<Arc<Unit>>;

/// A unit, with the timestamp to send and its moment.
pub(super) type Timed = (Arc<Unit>, u64, std::time::Instant);

/// The video of a rendition: its current GOP, and all that follows.
pub(super) struct Video {
    pub(super) gop: Vec<Arc<Unit>>,
    pub(super) units: Units,
}

#[derive(Default)]
pub(super) struct Playout {
    audio: Option<Units>,
    video: Option<Units>,
    /// The video that takes over at its next key frame.
    coming: Option<Units>,
    needs_key: bool,
    catch_up: Option<CatchUp>,
    pauses: Pauses,
    /// The timestamp of the last frame.
    last: Option<u64>,
}

struct CatchUp {
    /// Video that is not due yet.
    backlog: VecDeque<Arc<Unit>>,
    started: Instant,
    /// The times of the key frame and of the newest frame at the start.
    first: u64,
    live: u64,
}

impl Playout {
    pub(super) fn new(audio: Option<Units>) -> Self {
        Self { audio, ..Self::default() }
    }

    /// Continues with this video at once, or without video.
    pub(super) fn show(&mut self, video: Option<Video>) {
        let (gop, units) = video.map_or((Vec::new(), None), |it| (it.gop, Some(it.units)));
        let span = gop.first().zip(gop.last()).map(|(first, live)| (first.time, live.time));
        (self.video, self.coming, self.needs_key) = (units, None, gop.is_empty());
        let (backlog, started) = (gop.into(), Instant::now());
        self.catch_up = span.map(|(first, live)| CatchUp { backlog, started, first, live });
    }

    /// Continues with this video at its next key frame, or at once if there is no video to show until then.
    pub(super) fn show_next(&mut self, video: Video) {
        match self.video {
            Some(_) if !self.needs_key => self.coming = Some(video.units),
            _ => self.show(Some(video)),
        }
    }

    pub(super) fn is_switching(&self) -> bool {
        self.coming.is_some()
    }

    /// Whether it shows video as that arrives, and will go on with the same.
    pub(super) fn is_steady(&self) -> bool {
        self.video.is_some() && !self.needs_key && self.catch_up.is_none() && !self.is_switching()
    }

    /// Sends no video before the next key frame.
    pub(super) fn skip(&mut self) {
        (self.needs_key, self.catch_up) = (true, None);
    }

    /// Time by which catching up has fallen further behind than it began.
    pub(super) fn lost_time(&self) -> Duration {
        let lost = self.catch_up.as_ref().and_then(|it| {
            let behind = it.backlog.back()?.time.checked_sub(it.backlog.front()?.time)?;
            behind.checked_sub(it.live.saturating_sub(it.first))
        });
        duration(Kind::Video, lost.unwrap_or(0))
    }

    /// The next unit, for a link that needs `backlog` for the video that waits. None if the link should be looked at
    /// again. Cancel-safe.
    pub(super) async fn next(&mut self, backlog: Duration) -> Option<Timed> {
        let is_ready = backlog <= MAX_BACKLOG;
        let due = self.catch_up.as_ref().and_then(CatchUp::due);
        let due = due.map(|due| if is_ready { due } else { Instant::now() + BACKLOG_PAUSE });
        loop {
            let Self { audio, video, coming, pauses, .. } = self;
            let (received, is_coming) = tokio::select! {
                biased;
                Some(unit) = receive(audio) => match unit {
                    Some(unit) if !pauses.note(duration(Kind::Audio, unit.time), Instant::now()) => {
                        let (time, wall) = (unit.time + ticks(Kind::Audio, pauses), unit.wall + pauses.shift());
                        return Some((unit, time, wall.min(Instant::now().into_std())));
                    }
                    _ => continue,
                },
                Some(unit) = receive(coming) => (unit, true),
                Some(unit) = receive(video) => (unit, false),
                Some(()) = OptionFuture::from(due.map(sleep_until)) => {
                    return if is_ready { self.release() } else { None };
                }
                else => std::future::pending().await,
            };
            let is_key = received.as_ref().is_some_and(|unit| unit.is_key);
            if let Some(unit) = received.as_ref().filter(|_| !is_coming) {
                self.pauses.note(duration(Kind::Video, unit.time), Instant::now());
            }
            if is_key {
                self.video = self.coming.take_if(|_| is_coming).or(self.video.take());
                (self.needs_key, self.catch_up) = (false, None);
            }
            match (received, &mut self.catch_up) {
                _ if is_coming && !is_key || self.needs_key => {}
                (None, _) => self.skip(),
                (Some(unit), Some(catch_up)) => catch_up.backlog.push_back(unit),
                (Some(unit), None) => return Some(self.stamp(unit, 0)),
            }
        }
    }

    fn release(&mut self) -> Option<Timed> {
        let catch_up = self.catch_up.as_mut()?;
        let newest = catch_up.backlog.back()?.time;
        let elapsed = catch_up.started.elapsed().as_micros() as u64 * 9 / 100;
        let (unit, time) = (catch_up.backlog.pop_front()?, newest.min(catch_up.live + elapsed));
        self.catch_up.take_if(|catch_up| catch_up.backlog.is_empty());
        Some(self.stamp(unit, time))
    }

    /// Gives a frame its own timestamp, but at least `least`, and one after the last frame's.
    fn stamp(&mut self, unit: Arc<Unit>, least: u64) -> Timed {
        let time = unit.time.max(least) + ticks(Kind::Video, &self.pauses);
        let last =
            self.last.filter(|last| last.checked_sub(time).is_some_and(|it| it < MAX_OVERLAP));
        let time = *self.last.insert(last.map_or(time, |last| last + 1));
        let wall = unit.wall + duration(Kind::Video, time - unit.time);
        (unit, time, wall.min(Instant::now().into_std()))
    }
}

fn ticks(kind: Kind, pauses: &Pauses) -> u64 {
    pauses.shift().as_millis() as u64 * u64::from(kind.clock_rate() / 1_000)
}

/// Never anything without units, or once they have ended; no unit if some were missed.
async fn receive(units: &mut Option<Units>) -> Option<Option<Arc<Unit>>> {
    match units.as_mut()?.recv().await {
        Err(RecvError::Closed) => None,
        received => Some(received.ok()),
    }
}

impl CatchUp {
    /// The moment of the next frame.
    fn due(&self) -> Option<Instant> {
        let elapsed = self.backlog.front()?.time.saturating_sub(self.first) / SPEED;
        Some(self.started + duration(Kind::Video, elapsed))
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::{sleep, timeout};

    use super::*;

    fn video(ms: u64, is_key: bool) -> Arc<Unit> {
        let (wall, payloads) = (std::time::Instant::now(), [].into());
        Arc::new(Unit { kind: Kind::Video, time: ms * 90, wall, is_key, payloads, stream_bps: 0 })
    }

    /// Video with this GOP, and then a frame every 200 ms.
    fn stream(gop: &[u64], later: &'static [(u64, bool)]) -> Video {
        let (sender, units) = broadcast::channel(8);
        tokio::spawn(async move {
            for (ms, is_key) in later {
                sleep(Duration::from_millis(200)).await;
                drop(sender.send(video(*ms, *is_key)));
            }
        });
        Video { gop: gop.iter().map(|ms| video(*ms, *ms == gop[0])).collect(), units }
    }

    /// When each frame is sent, its own time and its timestamp, on a link that needs `frame_ms` for one.
    async fn play(playout: &mut Playout, frame_ms: u64) -> Vec<(u64, u64, u64)> {
        let (start, mut sent, mut busy_until) = (Instant::now(), Vec::new(), Instant::now());
        let backlog = |until: Instant| until.saturating_duration_since(Instant::now());
        while let Ok(next) =
            timeout(Duration::from_secs(1), playout.next(backlog(busy_until))).await
        {
            let Some((unit, time, _)) = next else { continue };
            busy_until = busy_until.max(Instant::now()) + Duration::from_millis(frame_ms);
            sent.push((start.elapsed().as_millis() as u64, unit.time / 90, time / 90));
        }
        sent
    }

    #[tokio::test(start_paused = true)]
    async fn gop_is_paced_and_joins_the_live_timestamps() {
        let mut playout = Playout::default();
        playout.show(Some(stream(&[0, 200, 400, 600], &[(800, false), (1_000, false)])));
        let sent = Vec::from_iter(play(&mut playout, 0).await.iter().map(|it| (it.0, it.2)));
        assert_eq!(sent, [(0, 600), (50, 600), (100, 600), (150, 600), (200, 800), (400, 1_000)]);
    }

    #[tokio::test(start_paused = true)]
    async fn slow_link_paces_the_gop_and_the_next_key_frame_ends_it() {
        let mut playout = Playout::default();
        playout.show(Some(stream(&[0, 200, 400, 600, 800], &[(1_000, false), (1_200, true)])));
        let sent = Vec::from_iter(play(&mut playout, 180).await.iter().map(|it| (it.0, it.1)));
        assert_eq!(sent, [(0, 0), (140, 200), (320, 400), (400, 1_200)]);
    }

    #[tokio::test(start_paused = true)]
    async fn other_rendition_takes_over_at_its_key_frame_without_going_back() {
        let mut playout = Playout::default();
        playout.show(Some(stream(&[0], &[(200, false), (400, false), (600, false)])));
        playout.show_next(stream(&[0], &[(0, false), (190, true), (390, false)]));
        let sent = Vec::from_iter(play(&mut playout, 0).await.iter().map(|it| (it.1, it.2)));
        assert!(sent.is_sorted_by_key(|it| it.1) && !playout.is_switching(), "{sent:?}");
        assert_eq!(sent.last_chunk().map(|[key, last]| (key.0, last.0)), Some((190, 390)));
    }

    #[tokio::test]
    async fn viewer_that_falls_behind_resumes_at_a_key_frame() {
        let (mut playout, (sender, units)) = (Playout::default(), broadcast::channel(4));
        playout.show(Some(Video { gop: vec![video(0, true)], units }));
        assert_eq!(playout.next(Duration::ZERO).await.unwrap().1, 0);
        (1..8).for_each(|ms| drop(sender.send(video(ms, ms == 6))));
        assert_eq!(playout.next(Duration::ZERO).await.unwrap().1, 6 * 90);
    }
}
