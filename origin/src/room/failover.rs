//! When a room changes between its main and its backup encoder. Pure.
//!
//! In: the packets of both, with the time. Out: the reason to switch now, if there is one.

use media::packet::{Packet, Uplink};
use serde::Serialize;

use super::health::MAX_KEY_INTERVAL_MS;

/// Silence beyond the frame interval after which an encoder has stalled.
const STALL_MS: u64 = 700;
const MAX_FRAME_INTERVAL_MS: u64 = 2_000;
/// The same for its first frame, and for one track while the other continues.
const MISSING_MS: u64 = 3_000;
/// Media by which an encoder may fall behind real time, and the share of time that is forgiven: one in so many.
const MAX_DEFICIT_MS: u64 = 2_000;
const FORGIVEN: u64 = 25;
/// The same while it is degraded, so that one that stays slow also stays degraded.
const DEGRADED_DEFICIT_MS: u64 = 500;
/// Time for which a fault counts. Two losses within it are a fault.
const DEGRADED_MS: u64 = 10_000;
/// Time for which an encoder must have been steady to take over, so that a fault of both causes no switch.
const READY_MS: u64 = 500;
/// The same for the return to the preferred one. It doubles each time that the same connection fails again.
const RETURN_MS: u64 = 10_000;
const MAX_DOUBLINGS: u32 = 5;
/// Time on air after which earlier failures are forgotten.
const PROVEN_MS: u64 = 60_000;
/// Age of the standby's key frame up to which a planned switch waits for the end of a group of B-frames, and up to which
/// it happens at all.
const CUT_WAIT_MS: u64 = 300;
pub(super) const LATEST_CUT_MS: u64 = 400;
/// Error of rounded timestamps.
const ROUNDING_MS: i64 = 5;

/// Why a room switches.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Reason {
    Disconnected,
    Stalled,
    Degraded,
    Recovered,
    Manual,
}

/// How the media of one connection arrives.
#[derive(Debug, Default)]
pub(super) struct Condition {
    /// Time at which it has stalled without another frame.
    due_ms: u64,
    /// Arrival and timestamp of the last frame of the leading track, which is video once there is any.
    last: Option<(u64, u32)>,
    interval_ms: u64,
    has_video: bool,
    /// Arrival of its last key frame.
    key_arrived_ms: Option<u64>,
    /// Its latest presentation time less its latest decode time, and the least recent value of that.
    reordered_ms: (i64, i64),
    deficit_ms: u64,
    /// Timestamp of its last key frame, and whether they are too far apart for a quick switch.
    key_ms: Option<u32>,
    pub(super) has_long_gops: bool,
    /// Arrival of its last audio.
    audio_ms: Option<u64>,
    /// Its unrecovered losses, and the time at which they last rose.
    losses: Option<(u64, Option<u64>)>,
    /// The last time at which it was slow, lossy or without its audio.
    fault_ms: Option<u64>,
    steady_since_ms: Option<u64>,
    on_air_since_ms: u64,
    failures: u32,
    /// Whether an operator has asked for it.
    pub(super) is_requested: bool,
}

impl Condition {
    pub(super) fn new(now_ms: u64) -> Self {
        Self { due_ms: now_ms + MISSING_MS, on_air_since_ms: now_ms, ..Self::default() }
    }

    pub(super) fn note(&mut self, now_ms: u64, packet: &Packet) {
        if let Packet::Uplink(uplink) = packet {
            self.note_uplink(now_ms, uplink);
        }
        let Packet::Frame { track: 0, codec, timing, key, .. } = *packet else { return };
        if self.has_failed(now_ms) || self.last.is_none() {
            (self.steady_since_ms, self.key_ms) = (Some(now_ms), None);
            self.audio_ms = self.audio_ms.map(|_| now_ms);
        }
        if !codec.is_video() {
            self.audio_ms = Some(now_ms);
        } else if self.lacks_audio_for(now_ms, MISSING_MS) {
            self.fault_ms = Some(now_ms);
        }
        if codec.is_video() || !self.has_video {
            self.has_video = codec.is_video();
            self.key_arrived_ms = if key { Some(now_ms) } else { self.key_arrived_ms };
            self.note_order(timing.dts_ms(), timing.cts_ms().into());
            self.note_pace(now_ms, timing.dts_ms());
            self.note_gop(timing.dts_ms(), key);
        }
        self.due_ms = now_ms + STALL_MS + self.interval_ms;
    }

    fn note_uplink(&mut self, now_ms: u64, uplink: &Uplink) {
        // The first media of a push waits in its receiver's buffer.
        if self.last.is_none() {
            self.due_ms =
                self.on_air_since_ms + MISSING_MS + u64::from(uplink.latency_ms.unwrap_or(0));
        }
        let (count, lost_ms) = self.losses.get_or_insert((uplink.unrecovered, None));
        if std::mem::replace(count, uplink.unrecovered) < uplink.unrecovered
            && lost_ms.replace(now_ms).is_some_and(|before_ms| now_ms < before_ms + DEGRADED_MS)
        {
            self.fault_ms = Some(now_ms);
        }
    }

    fn note_order(&mut self, timestamp_ms: u32, offset_ms: i64) {
        let (ahead_ms, least_ms) = self.reordered_ms;
        let step_ms = self.last.map(|last| timestamp_ms.wrapping_sub(last.1));
        self.reordered_ms = step_ms.map_or((offset_ms, offset_ms), |step_ms| {
            let ahead_ms = offset_ms.max(ahead_ms - i64::from(step_ms));
            (ahead_ms, ahead_ms.min(least_ms + 1))
        });
    }

    /// Whether a cut would leave a hole in the presentation, at which browsers stall.
    fn awaits_b_frames(&self) -> bool {
        self.reordered_ms.0 > self.reordered_ms.1 + ROUNDING_MS
    }

    fn note_gop(&mut self, timestamp_ms: u32, is_key: bool) {
        let length_ms =
            timestamp_ms.wrapping_sub(*self.key_ms.get_or_insert(timestamp_ms)).cast_signed();
        self.has_long_gops =
            i64::from(length_ms) > MAX_KEY_INTERVAL_MS || (self.has_long_gops && !is_key);
        if is_key {
            self.key_ms = Some(timestamp_ms);
        }
    }

    fn note_pace(&mut self, now_ms: u64, timestamp_ms: u32) {
        let Some((arrived_ms, last_ms)) = self.last.replace((now_ms, timestamp_ms)) else { return };
        let step_ms = u64::try_from(timestamp_ms.wrapping_sub(last_ms).cast_signed()).unwrap_or(0);
        let forgiven_ms = now_ms / FORGIVEN - arrived_ms / FORGIVEN;
        self.deficit_ms =
            (self.deficit_ms + now_ms - arrived_ms).saturating_sub(step_ms + forgiven_ms);
        let is_degraded = self.had_fault_within(now_ms, DEGRADED_MS);
        if self.deficit_ms > if is_degraded { DEGRADED_DEFICIT_MS } else { MAX_DEFICIT_MS } {
            (self.deficit_ms, self.fault_ms) = (0, Some(now_ms));
        }
        self.interval_ms = step_ms.min(MAX_FRAME_INTERVAL_MS);
    }

    pub(super) fn has_failed(&self, now_ms: u64) -> bool {
        now_ms >= self.due_ms || self.last.is_some_and(|it| now_ms >= it.0 + MISSING_MS)
    }

    fn is_steady_for(&self, now_ms: u64, length_ms: u64) -> bool {
        let since = self.steady_since_ms.zip(self.last);
        !self.has_failed(now_ms) && since.is_some_and(|(since, last)| last.0 >= since + length_ms)
    }

    fn had_fault_within(&self, now_ms: u64, length_ms: u64) -> bool {
        self.fault_ms.is_some_and(|at_ms| now_ms < at_ms + length_ms)
    }

    fn lacks_audio_for(&self, now_ms: u64, length_ms: u64) -> bool {
        self.audio_ms.is_some_and(|at_ms| now_ms >= at_ms + length_ms)
    }

    pub(super) fn is_steady(&self, now_ms: u64) -> bool {
        self.is_steady_for(now_ms, READY_MS)
    }

    /// Whether it could replace `active` without a loss.
    pub(super) fn is_ready(&self, now_ms: u64, active: &Self) -> bool {
        let is_degraded = |it: &Self| it.had_fault_within(now_ms, DEGRADED_MS);
        self.is_steady(now_ms)
            && (self.has_video || !active.has_video)
            && (!is_degraded(self) || is_degraded(active))
    }

    /// Whether this standby takes over from `active` now. A working encoder is left only at a key frame.
    pub(super) fn takes_over(
        &self,
        now_ms: u64,
        active: &Self,
        is_preferred: bool,
    ) -> Option<Reason> {
        // One that has fallen silent at the same time is of no use.
        let is_sending = self.due_ms > now_ms + STALL_MS / 2;
        if active.has_failed(now_ms) {
            return (is_sending && self.is_steady(now_ms)).then_some(Reason::Stalled);
        }
        let is_better = is_sending
            && self.is_ready(now_ms, active)
            && self.is_steady_for(now_ms, MISSING_MS)
            && !self.had_fault_within(now_ms, DEGRADED_MS)
            && !self.lacks_audio_for(now_ms, STALL_MS)
            && self.deficit_ms < DEGRADED_DEFICIT_MS;
        if is_better && active.had_fault_within(now_ms, READY_MS) {
            return Some(Reason::Degraded);
        }
        let wait_ms = RETURN_MS << self.failures.saturating_sub(1).min(MAX_DOUBLINGS);
        let from_ms = if active.awaits_b_frames() { CUT_WAIT_MS } else { 0 };
        let is_at_key = self
            .key_arrived_ms
            .is_some_and(|at_ms| (from_ms..=LATEST_CUT_MS).contains(&(now_ms - at_ms)));
        match is_preferred && is_at_key && self.is_ready(now_ms, active) {
            true if self.is_requested => Some(Reason::Manual),
            true if self.is_steady_for(now_ms, wait_ms)
                && !self.had_fault_within(now_ms, wait_ms) =>
            {
                Some(Reason::Recovered)
            }
            _ => None,
        }
    }

    pub(super) fn enter(&mut self, now_ms: u64) {
        (self.on_air_since_ms, self.is_requested) = (now_ms, false);
    }

    pub(super) fn leave(&mut self, now_ms: u64, reason: Reason) {
        let earlier = if now_ms < self.on_air_since_ms + PROVEN_MS { self.failures } else { 0 };
        self.failures = earlier + u32::from(matches!(reason, Reason::Stalled | Reason::Degraded));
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
    fn degraded_main_stays_off_air_unless_both_are() {
        for percent in [80, 90] {
            assert_eq!(
                switches(|main, _, ms| Some(if main { ms * percent / 100 } else { ms })).len(),
                1
            );
            assert!(switches(|_, _, ms| Some(ms * percent / 100)).is_empty());
        }
        let is_mute = |codec, ms| codec == Codec::Aac && (5_000..29_000).contains(&ms);
        assert_eq!(
            switches(|main, codec, ms| (!main || !is_mute(codec, ms)).then_some(ms)),
            [7_960, 40_000]
        );
        assert!(
            switches(|main, codec, ms| (!is_mute(codec, ms + 400 * u64::from(main))).then_some(ms))
                .is_empty()
        );
    }

    #[test]
    fn second_loss_within_ten_seconds_is_a_fault() {
        let mut condition = Condition::new(0);
        let faults = [(0, 7), (1_000, 9), (12_000, 10), (13_000, 10), (14_000, 11)].map(
            |(now_ms, unrecovered)| {
                condition.note_uplink(
                    now_ms,
                    &Uplink { rtt_ms: None, loss_permille: 0, unrecovered, latency_ms: None },
                );
                condition.fault_ms.is_some()
            },
        );
        assert_eq!(faults, [false, false, false, false, true]);
    }

    #[test]
    fn long_gop_is_reported_until_a_short_one_ends() {
        let mut condition = Condition::new(0);
        let long = [(0, true), (5_000, false), (8_000, true), (9_000, false), (10_000, true)].map(
            |(ms, is_key)| {
                condition.note_gop(ms, is_key);
                condition.has_long_gops
            },
        );
        assert_eq!(long, [false, true, true, true, false]);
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
    fn planned_switch_waits_for_the_b_frames_of_the_encoder_on_air() {
        let frame = |ms: u64, offset_ms, key| Packet::Frame {
            track: 0,
            codec: Codec::Avc,
            timing: Timing::from_ms(ms as u32, offset_ms),
            key,
            data: "x".into(),
        };
        for key_frame in 50..54 {
            let [mut active, mut standby] = [Condition::new(0), Condition::new(0)];
            standby.is_requested = true;
            let last = (0..100_u64).find(|number| {
                let ms = number * 40;
                // A P-frame, and the pyramid before it.
                active.note(ms, &frame(ms, [200, 80, 0, 40][*number as usize % 4], false));
                standby.note(ms, &frame(ms, 0, *number == key_frame));
                standby.takes_over(ms, &active, true).is_some()
            });
            assert_eq!(last, Some(key_frame | 3));
        }
    }

    #[test]
    fn main_without_video_does_not_return() {
        let sends =
            |main: bool, codec, ms| (!main || (ms > 5_000 && codec == Codec::Aac)).then_some(ms);
        assert_eq!(switches(sends), [3_000]);
    }
}
