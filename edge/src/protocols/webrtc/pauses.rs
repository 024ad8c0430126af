//! Puts the pauses that a room's timeline omits, such as a publisher's reconnect, back into a viewer's timestamps. Pure.
//!
//! A WebRTC player takes media that is later than its timestamps for jitter, and grows its buffer for a minute. If the
//! media was only delayed and catches up, the pause is taken out again.

use std::time::Duration;

use tokio::time::Instant;

/// Shortest pause. Players bridge shorter ones, such as that of a planned move.
const MIN_PAUSE: Duration = Duration::from_millis(600);
/// Time by which one track may be ahead of the other without counting as catching up.
const SKEW: Duration = Duration::from_millis(200);

#[derive(Debug, Default)]
pub(super) struct Pauses {
    shift: Duration,
    /// The last arrival, and the latest time of the room so far.
    newest: Option<(Instant, Duration)>,
    last: Option<Pause>,
}

#[derive(Debug, Clone, Copy)]
struct Pause {
    /// Its end, and the time of the room then.
    ended: (Instant, Duration),
    length: Duration,
    shift_before: Duration,
}

impl Pauses {
    /// What is added to the times of the room.
    pub(super) fn shift(&self) -> Duration {
        self.shift
    }

    /// Takes media with this time of the room. Returns whether it is catching up, and so overlaps what came before.
    pub(super) fn note(&mut self, time: Duration, now: Instant) -> bool {
        let (arrived, newest) = self.newest.unwrap_or((now, time));
        // A timeline may also restart.
        self.newest = Some((now, if time + MIN_PAUSE < newest { time } else { time.max(newest) }));
        let length = (now - arrived).saturating_sub(time.saturating_sub(newest));
        if length >= MIN_PAUSE {
            self.last = Some(Pause { ended: (now, time), length, shift_before: self.shift });
            self.shift += length;
        }
        let Some(Pause { ended: (at, then), length, shift_before }) = self.last else {
            return false;
        };
        let ahead = time.saturating_sub(then + (now - at));
        let shift = shift_before + (length + SKEW).saturating_sub(ahead).min(length);
        let shift = if ahead >= length { shift_before } else { shift }.min(self.shift);
        std::mem::replace(&mut self.shift, shift) > shift
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The shift after media every 20 ms for 6 s, each arriving at `arrival_ms`, and how much of it overlapped.
    fn shift_ms(arrival_ms: impl Fn(u64) -> u64) -> (u128, usize) {
        let (mut pauses, start) = (Pauses::default(), Instant::now());
        let overlaps = |ms: &u64| {
            pauses.note(Duration::from_millis(*ms), start + Duration::from_millis(arrival_ms(*ms)))
        };
        let overlapping = (0..6_000).step_by(20).filter(overlaps).count();
        (pauses.shift().as_millis(), overlapping)
    }

    #[test]
    fn omitted_pause_is_put_back() {
        assert_eq!(shift_ms(|ms| if ms < 1_000 { ms } else { ms + 2_000 }), (2_000, 0));
        assert_eq!(shift_ms(|ms| ms + ms / 2_000 * 700), (1_400, 0));
    }

    #[test]
    fn delayed_media_returns_to_its_own_times() {
        assert_eq!(shift_ms(|ms| if ms < 1_000 { ms } else { ms.max(3_000) }), (0, 90));
        assert_eq!(shift_ms(|ms| ms.next_multiple_of(500)), (0, 0), "bursts are left alone");
    }
}
