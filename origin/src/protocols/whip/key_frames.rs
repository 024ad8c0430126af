//! The moments at which a WebRTC publisher is asked for a key frame. Pure.
//!
//! Browsers send one only on request, and segments need one regularly. Viewers' requests are never passed on.

use std::time::{Duration, Instant};

/// Age of the last key frame at which the next is requested. Encoders with a GOP of 2 s of their own are not asked.
const INTERVAL: Duration = Duration::from_millis(2_100);
/// On a slow uplink the interval grows until key frames take this part of the time, up to the longest.
const UPLINK_SHARE: u32 = 5;
const LONGEST_INTERVAL: Duration = Duration::from_secs(30);
/// Pause before a request is repeated. It doubles up to the longest.
const FIRST_PAUSE: Duration = Duration::from_millis(500);
const LONGEST_PAUSE: Duration = Duration::from_secs(4);

#[derive(Debug, Default)]
pub(super) struct KeyFrames {
    /// Time of the next regular request; none if a key frame is needed now.
    due: Option<Instant>,
    /// The end of the pause after the last request, and its length.
    paused: Option<(Instant, Duration)>,
}

impl KeyFrames {
    /// A key frame that began to arrive at `began` is complete.
    pub(super) fn arrived(&mut self, began: Instant, now: Instant) {
        let interval = now.saturating_duration_since(began) * UPLINK_SHARE;
        self.due = Some(began + interval.clamp(INTERVAL, LONGEST_INTERVAL));
        self.paused = Some((now, FIRST_PAUSE / 2));
    }

    /// Video cannot continue without one.
    pub(super) fn need(&mut self) {
        self.due = None;
    }

    /// Whether to request one now. A lost first one leaves no trace, so requests do not wait for video.
    pub(super) fn is_due(&mut self, now: Instant, is_arriving: bool) -> bool {
        let (until, pause) = self.paused.get_or_insert((now + FIRST_PAUSE, FIRST_PAUSE / 2));
        let is_due = !is_arriving && now >= *until && self.due.is_none_or(|due| now >= due);
        if is_due {
            *pause = LONGEST_PAUSE.min(*pause * 2);
            *until = now + *pause;
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use std::ops::Range;

    use super::*;

    /// The tenths of a second with a request, when key frames arrive during these.
    fn requests(keys: &[Range<u64>], needed: Option<u64>) -> Vec<u64> {
        let (mut policy, start) = (KeyFrames::default(), Instant::now());
        let at = |tenth: u64| start + Duration::from_millis(tenth * 100);
        let is_requested = |tenth: &u64| {
            if let Some(key) = keys.iter().find(|key| key.end == *tenth) {
                policy.arrived(at(key.start), at(key.end));
            }
            if needed == Some(*tenth) {
                policy.need();
            }
            policy.is_due(at(*tenth), keys.iter().any(|key| key.contains(tenth)))
        };
        (0..160).filter(is_requested).collect()
    }

    #[test]
    fn regular_key_frames_need_no_request() {
        let keys = Vec::from_iter((0..8).map(|gop| 20 * gop..20 * gop + 1));
        assert_eq!(requests(&keys, None), [0; 0]);
        assert_eq!(requests(&keys, Some(30)), [30, 35]);
    }

    #[test]
    fn ignored_requests_slow_down() {
        assert_eq!(requests(&[0..1, 500..501], None), [21, 26, 36, 56, 96, 136]);
    }

    #[test]
    fn slow_key_frame_is_awaited_and_makes_the_next_one_rare() {
        assert_eq!(requests(&[0..30, 152..180], None), [150]);
    }
}
