//! The times at which a subscriber's viewers need its frames.
//!
//! The model is a viewer that began to play when the sender last had nothing left to send. The time by which a frame
//! misses that schedule is the time for which viewers have stalled; a backlog that is sent in real time stalls no
//! viewer. The schedule spans segments, so a subscription that is behind needs no more than its bitrate.

use std::sync::Arc;
use std::time::Duration;

use media::frame::Frame;
use media::manifest::Msn;
use media::track::{TrackId, VIDEO_TIMESCALE};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

/// Frames that are needed within this time count as needed now: they arrived together, or nearly.
const DUE_SLACK: Duration = Duration::from_millis(100);

/// Limit for the time by which a frame is ahead, since timestamps may jump.
const MAX_AHEAD: Duration = Duration::from_secs(60);

/// Interval at which a segment that waits for an earlier one looks again.
const CHECK_INTERVAL: Duration = Duration::from_millis(10);

/// One schedule; clones share it.
#[derive(Clone, Default)]
pub(crate) struct Playback(Arc<Mutex<Schedule>>);

#[derive(Default)]
struct Schedule {
    /// Start time, and timestamp at the start.
    start: Option<(Instant, Duration)>,
    /// The segments that have frames to send.
    backlogs: Vec<Msn>,
    awaits_first_frame: bool,
}

/// Held while a segment has frames to send. The schedule starts anew when none has.
pub(crate) struct Backlog {
    playback: Playback,
    msn: Msn,
}

impl Playback {
    /// The schedule of a new subscription, whose viewers cannot begin before its first frame is sent.
    pub(crate) fn joining() -> Self {
        Self(Arc::new(Mutex::new(Schedule { awaits_first_frame: true, ..Schedule::default() })))
    }

    /// The schedule for timestamps that do not continue those of this one.
    pub(crate) fn after_jump(&self) -> Self {
        if self.0.lock().awaits_first_frame { Self::joining() } else { Self::default() }
    }

    pub(crate) fn backlog(self, msn: Msn) -> Backlog {
        self.0.lock().backlogs.push(msn);
        Backlog { playback: self, msn }
    }
}

impl Backlog {
    /// The time at which `frame` is needed.
    ///
    /// Until then it waits for the backlogs of earlier segments. A viewer who joins at the edge starts at the newest
    /// keyframe there, and would stall if that had overtaken the schedule.
    pub(crate) async fn due(&self, frame: &Frame, audio_timescale: u32) -> Instant {
        let timescale = match frame.track {
            TrackId::Video => VIDEO_TIMESCALE,
            TrackId::Audio => audio_timescale.max(1),
        };
        let timestamp = Duration::from_secs(frame.dts) / timescale;
        loop {
            if let Some(due) = self.playback.0.lock().due(self.msn, timestamp) {
                return due;
            }
            sleep(CHECK_INTERVAL).await;
        }
    }

    pub(crate) fn note_sent(&self) {
        let schedule = &mut *self.playback.0.lock();
        if std::mem::take(&mut schedule.awaits_first_frame) {
            schedule.start = schedule.start.map(|(_, first)| (Instant::now(), first));
        }
    }

    /// Ends it, because the segment has nothing to send for now.
    pub(crate) fn clear(self) -> Playback {
        self.playback.clone()
    }
}

impl Drop for Backlog {
    fn drop(&mut self) {
        let schedule = &mut *self.playback.0.lock();
        schedule.backlogs.retain(|msn| *msn != self.msn);
        schedule.start.take_if(|_| schedule.backlogs.is_empty());
    }
}

impl Schedule {
    /// None while the frame has to wait.
    fn due(&mut self, msn: Msn, timestamp: Duration) -> Option<Instant> {
        let is_oldest = self.backlogs.iter().all(|other| msn <= *other);
        if self.awaits_first_frame && !is_oldest {
            return None;
        }
        let (at, first) = *self.start.get_or_insert_with(|| (Instant::now(), timestamp));
        let due = at + timestamp.saturating_sub(first).saturating_sub(DUE_SLACK).min(MAX_AHEAD);
        (is_oldest || due <= Instant::now()).then_some(due)
    }
}
