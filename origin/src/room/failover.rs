//! When a room changes between its main and its backup encoder. Pure.
//!
//! In: the packets of both, with the time. Out: the reason to switch now, if there is one.

use media::packet::Packet;
use serde::Serialize;

/// Silence beyond the frame interval after which an encoder has stalled.
const STALL_MS: u64 = 700;
const MAX_FRAME_INTERVAL_MS: u64 = 2_000;
/// The same for its first frame, and for video while its audio continues.
const MISSING_MS: u64 = 3_000;
/// Media by which an encoder may fall behind real time, and the share of time that is forgiven: one in so many.
const MAX_DEFICIT_MS: u64 = 2_000;
const FORGIVEN: u64 = 25;
/// Time for which an encoder must have been steady to take over, so that a fault of both causes no switch.
const READY_MS: u64 = 500;
/// The same for the return to the preferred one. It doubles each time that the same connection fails again.
const RETURN_MS: u64 = 10_000;
const MAX_DOUBLINGS: u32 = 5;
/// Time on air after which earlier failures are forgotten.
const PROVEN_MS: u64 = 60_000;

/// Why a room switches.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Reason {
    Disconnected,
    Stalled,
    Recovered,
    Manual,
}

/// How the media of one connection arrives.
#[derive(Debug)]
pub(super) struct Condition {
    /// Time at which it has stalled without another frame.
    due_ms: u64,
    /// Arrival and timestamp of the last frame of the leading track, which is video once there is any.
    last: Option<(u64, u32)>,
    interval_ms: u64,
    has_video: bool,
    /// Whether its last video frame was a key frame.
    is_at_key: bool,
    deficit_ms: u64,
    is_slow: bool,
    steady_since_ms: Option<u64>,
    on_air_since_ms: u64,
    failures: u32,
    /// Whether an operator has asked for it.
    pub(super) is_requested: bool,
}

impl Condition {
    pub(super) fn new(now_ms: u64) -> Self {
        Self {
            due_ms: now_ms + MISSING_MS,
            last: None,
            interval_ms: 0,
            has_video: false,
            is_at_key: false,
            deficit_ms: 0,
            is_slow: false,
            steady_since_ms: None,
            on_air_since_ms: now_ms,
            failures: 0,
            is_requested: false,
        }
    }

    pub(super) fn note(&mut self, now_ms: u64, packet: &Packet) {
        // The first media of a push waits in its receiver's buffer.
        if let (Packet::Uplink(uplink), None) = (packet, self.last) {
            self.due_ms =
                self.on_air_since_ms + MISSING_MS + u64::from(uplink.latency_ms.unwrap_or(0));
        }
        let Packet::Frame { track: 0, codec, timing, key, .. } = *packet else { return };
        if self.has_failed(now_ms) || self.last.is_none() {
            self.steady_since_ms = Some(now_ms);
        }
        if codec.is_video() || !self.has_video {
            (self.has_video, self.is_at_key) = (codec.is_video(), key);
            self.note_pace(now_ms, timing.dts_ms());
        }
        self.due_ms = now_ms + STALL_MS + self.interval_ms;
    }

    fn note_pace(&mut self, now_ms: u64, timestamp_ms: u32) {
        let Some((arrived_ms, last_ms)) = self.last.replace((now_ms, timestamp_ms)) else { return };
        let step_ms = u64::try_from(timestamp_ms.wrapping_sub(last_ms).cast_signed()).unwrap_or(0);
        let forgiven_ms = now_ms / FORGIVEN - arrived_ms / FORGIVEN;
        self.deficit_ms =
            (self.deficit_ms + now_ms - arrived_ms).saturating_sub(step_ms + forgiven_ms);
        self.is_slow = self.deficit_ms > MAX_DEFICIT_MS;
        if self.is_slow {
            self.deficit_ms = 0;
        }
        self.interval_ms = step_ms.min(MAX_FRAME_INTERVAL_MS);
    }

    pub(super) fn has_failed(&self, now_ms: u64) -> bool {
        self.is_slow
            || now_ms >= self.due_ms
            || self.last.is_some_and(|it| now_ms >= it.0 + MISSING_MS)
    }

    fn is_steady_for(&self, now_ms: u64, length_ms: u64) -> bool {
        let since = self.steady_since_ms.zip(self.last);
        !self.has_failed(now_ms) && since.is_some_and(|(since, last)| last.0 >= since + length_ms)
    }

    /// Whether it could replace `active` without a loss.
    pub(super) fn is_ready(&self, now_ms: u64, active: &Self) -> bool {
        self.is_steady_for(now_ms, READY_MS) && (self.has_video || !active.has_video)
    }

    /// Whether this standby takes over from `active` now. A working encoder is left only at a key frame.
    pub(super) fn takes_over(
        &self,
        now_ms: u64,
        active: &Self,
        is_preferred: bool,
    ) -> Option<Reason> {
        if active.has_failed(now_ms) {
            // One that has fallen silent at the same time is of no use.
            let is_sending = self.due_ms > now_ms + STALL_MS / 2;
            return (is_sending && self.is_steady_for(now_ms, READY_MS)).then_some(Reason::Stalled);
        }
        let wait_ms = RETURN_MS << self.failures.saturating_sub(1).min(MAX_DOUBLINGS);
        match is_preferred && self.is_at_key && self.is_ready(now_ms, active) {
            true if self.is_requested => Some(Reason::Manual),
            true if self.is_steady_for(now_ms, wait_ms) => Some(Reason::Recovered),
            _ => None,
        }
    }

    pub(super) fn enter(&mut self, now_ms: u64) {
        (self.on_air_since_ms, self.is_requested) = (now_ms, false);
    }

    pub(super) fn leave(&mut self, now_ms: u64, reason: Reason) {
        let earlier = if now_ms < self.on_air_since_ms + PROVEN_MS { self.failures } else { 0 };
        self.failures = earlier + u32::from(reason == Reason::Stalled);
    }
}

#[cfg(test)]
mod tests {
    use media::codec::Codec;
    use media::packet::Timing;

    use super::*;

    /// The times of the switches in three minutes. `sends` has the timestamp of a track of an encoder at a time, if any.
    fn switches(sends: impl Fn(bool, Codec, u64) -> Option<u64>) -> Vec<u64> {
        let (mut pair, mut is_on_backup) = ([Condition::new(0), Condition::new(0)], false);
        let switched = |&now_ms: &u64| {
            for (condition, is_main) in pair.iter_mut().zip([!is_on_backup, is_on_backup]) {
                for codec in [Codec::Avc, Codec::Aac] {
                    let Some(stamp) = sends(is_main, codec, now_ms) else { continue };
                    let (timing, key) = (Timing::from_ms(stamp as u32, 0), now_ms % 2_000 == 0);
                    condition.note(
                        now_ms,
                        &Packet::Frame { track: 0, codec, timing, key, data: "x".into() },
                    );
                }
            }
            let Some(reason) = pair[1].takes_over(now_ms, &pair[0], is_on_backup) else {
                return false;
            };
            pair[0].leave(now_ms, reason);
            pair[1].enter(now_ms);
            pair.reverse();
            is_on_backup = !is_on_backup;
            true
        };
        (0..180_000).step_by(40).filter(switched).collect()
    }

    #[test]
    fn backup_covers_a_stall_until_ten_seconds_after_it() {
        let is_out = |is_main, ms| is_main && (5_000..9_000).contains(&ms);
        assert_eq!(switches(|main, _, ms| (!is_out(main, ms)).then_some(ms)), [5_720, 20_000]);
        let camera = |main, codec, ms| (!is_out(main, ms) || codec == Codec::Aac).then_some(ms);
        assert_eq!(switches(camera), [7_960, 20_000]);
    }

    #[test]
    fn slow_or_flapping_main_does_not_oscillate() {
        assert_eq!(switches(|main, _, ms| Some(if main { ms / 2 } else { ms })).len(), 1);
        assert_eq!(switches(|main, _, ms| (!main || ms % 16_000 < 14_000).then_some(ms)).len(), 3);
    }

    #[test]
    fn common_outage_and_slides_cause_no_switch() {
        let outage = |main: bool, _, ms| (ms + 200 * u64::from(main)) % 20_000 < 18_500;
        assert!(switches(|main, codec, ms| outage(main, codec, ms).then_some(ms)).is_empty());
        let slide = |main: bool, ms| ms % 1_000 == 400 * u64::from(main);
        assert!(
            switches(|main, codec, ms| (slide(main, ms) && codec == Codec::Avc).then_some(ms))
                .is_empty()
        );
    }

    #[test]
    fn main_without_video_does_not_return() {
        let sends =
            |main: bool, codec, ms| (!main || (ms > 5_000 && codec == Codec::Aac)).then_some(ms);
        assert_eq!(switches(sends), [3_000]);
    }
}
