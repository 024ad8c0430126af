//! Pace of a push, against its own clock and against its encoder's announcement.
//!
//! In: frames with the time of their arrival, and hints. Out: warnings. Warns of what both halves
//! of a sliding window show, so that a key frame or a stall that is made up for causes no warning. Pure.

use std::collections::VecDeque;

use media::Warning;
use media::packet::{Hints, Packet};

use super::health::Lingering;

/// Half of the window.
const HALF_MS: u64 = 2_000;
/// Step by which it slides.
const STEP_MS: u64 = 250;
/// Time for which a warning outlasts its cause.
const LINGER_MS: u64 = 5_000;
/// Arrival above this share of real time is too fast, in percent, unless the push catches up.
const FAST_PERCENT: u64 = 120;
/// Arrival below this share of real time is too slow, in percent.
const SLOW_PERCENT: u64 = 90;
/// Media ahead of the time it took by more is not live: a new home is sent a few seconds at once.
const AHEAD_MS: u64 = 10_000;
/// Steps of a track's stamps beyond this are a break, and what they span is not judged.
const BREAK_MS: u32 = 1_000;
/// Frames below this share of those announced are too few, in percent.
const FEW_FRAMES_PERCENT: u64 = 70;
/// A bit rate above this share of the one announced is too high, in percent.
const HIGH_RATE_PERCENT: u64 = 150;

/// Watches one push.
#[derive(Debug, Default)]
pub(super) struct Pace {
    announced: Announced,
    totals: Totals,
    /// Arrival of the first message.
    began_ms: Option<u64>,
    /// The totals at each step of the window, oldest first.
    window: VecDeque<Totals>,
    warnings: Lingering,
}

/// The plausible hints.
#[derive(Debug, Default)]
struct Announced {
    frames_per_s: Option<u64>,
    kbps: Option<u64>,
}

/// Sums of a push up to a time.
#[derive(Debug, Default, Clone, Copy)]
struct Totals {
    at_ms: u64,
    video: Track,
    audio: Track,
    bytes: u64,
}

/// The stamps of a track.
#[derive(Debug, Default, Clone, Copy)]
struct Track {
    last: Option<u32>,
    progress_ms: u64,
    /// Messages with a stamp of their own.
    frames: u64,
}

impl Pace {
    /// Notes a packet that arrived at `now_ms`.
    pub(super) fn note(&mut self, now_ms: u64, packet: &Packet) {
        let (codec, timing, payload) = match packet {
            Packet::Frame { codec, timing, data, .. } => (codec, timing, data),
            Packet::Hints(hints) => return self.announced.read(hints),
            _ => return,
        };
        let track = if codec.is_video() { &mut self.totals.video } else { &mut self.totals.audio };
        if !track.note(timing.dts_ms()) {
            self.window.clear();
        }
        self.totals.bytes += payload.len() as u64;
        self.totals.at_ms = now_ms;
        if self.window.back().is_none_or(|last| now_ms >= last.at_ms + STEP_MS) {
            self.window.push_back(self.totals);
            self.warnings.expire(now_ms);
            for warning in self.judge() {
                self.warnings.raise(warning, now_ms + LINGER_MS);
            }
        }
    }

    /// Warnings about the push.
    pub(super) fn warnings(&self) -> Vec<Warning> {
        self.warnings.warnings().collect()
    }

    /// Slides the window; returns what it shows.
    fn judge(&mut self) -> Vec<Warning> {
        let now = self.totals;
        let began = Totals { at_ms: *self.began_ms.get_or_insert(now.at_ms), ..Totals::default() };
        let half_before =
            |at_ms: u64| self.window.iter().rposition(|step| step.at_ms + HALF_MS <= at_ms);
        let middle = half_before(now.at_ms).map(|at| self.window[at]);
        let mut found = Vec::new();
        if let Some(middle) = middle
            && let Some(start) = half_before(middle.at_ms)
        {
            self.window.drain(..start);
            let earlier = middle.findings(&self.window[0], &self.announced);
            found = now.findings(&middle, &self.announced);
            found.retain(|new| earlier.iter().any(|known| known.code() == new.code()));
        }
        if now.lead_ms(&self.window[0]) > AHEAD_MS {
            found.push(Warning::FasterThanRealTime);
        }
        let is_catching_up = now.lead_ms(&began) < u64::from(BREAK_MS);
        found.retain(|warning| !is_catching_up || *warning != Warning::FasterThanRealTime);
        found
    }
}

impl Announced {
    fn read(&mut self, hints: &Hints) {
        let rate = hints.plausible_frame_rate();
        self.frames_per_s = rate.map(|rate| rate as u64).or(self.frames_per_s);
        self.kbps = hints.plausible_kbps().or(self.kbps);
    }
}

impl Totals {
    fn media_ms(&self, since: &Self) -> u64 {
        let video_ms = self.video.progress_ms.saturating_sub(since.video.progress_ms);
        video_ms.max(self.audio.progress_ms.saturating_sub(since.audio.progress_ms))
    }

    /// Media beyond the time that it took to arrive.
    fn lead_ms(&self, since: &Self) -> u64 {
        (since.at_ms + self.media_ms(since)).saturating_sub(self.at_ms)
    }

    fn findings(&self, since: &Self, announced: &Announced) -> Vec<Warning> {
        let media_ms = self.media_ms(since).max(1);
        let mut found = Vec::new();
        let percent = 100 * media_ms / (self.at_ms - since.at_ms);
        if percent < SLOW_PERCENT {
            found.push(Warning::SlowerThanRealTime { percent });
        } else if percent > FAST_PERCENT {
            found.push(Warning::FasterThanRealTime);
        }
        let frames = self.video.frames - since.video.frames;
        let frames_per_s = (1000 * frames + media_ms / 2) / media_ms;
        if let Some(announced) = announced.frames_per_s.filter(|_| frames > 0)
            && 100 * frames_per_s < FEW_FRAMES_PERCENT * announced
        {
            found.push(Warning::FrameRate { announced, measured: frames_per_s });
        }
        let kbps = 8 * (self.bytes - since.bytes) / media_ms;
        if let Some(announced) = announced.kbps
            && 100 * kbps > HIGH_RATE_PERCENT * announced
        {
            found.push(Warning::BitRate { announced_kbps: announced, measured_kbps: kbps });
        }
        found
    }
}

impl Track {
    /// Notes a stamp, modulo 2^32; whether it goes on from the last one.
    fn note(&mut self, timestamp_ms: u32) -> bool {
        let step = timestamp_ms.wrapping_sub(self.last.unwrap_or(timestamp_ms));
        let is_first = self.last.replace(timestamp_ms).is_none();
        self.frames += u64::from(is_first || step != 0);
        if step.cast_signed().unsigned_abs() > BREAK_MS {
            return false;
        }
        // Stamps may step back a little: what counts is where they get.
        self.progress_ms = self.progress_ms.saturating_add_signed(step.cast_signed().into());
        true
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use media::codec::Codec;
    use media::packet::Timing;

    use super::*;

    /// Pushes `seconds` of 25 frames a second, of 1000 bytes each, at `percent` of real time.
    fn push(pace: &mut Pace, start: (u64, u32), seconds: u32, percent: u64) -> (u64, u32) {
        let (from_ms, from) = start;
        let mut at = start;
        for frame in 1..=seconds * 25 {
            at = (from_ms + u64::from(frame) * 4000 / percent, from.wrapping_add(frame * 40));
            let (data, timing) = (Bytes::from_static(&[0; 1000]), Timing::from_ms(at.1, 0));
            pace.note(
                at.0,
                &Packet::Frame { track: 0, codec: Codec::Avc, timing, key: false, data },
            );
        }
        at
    }

    fn announce(pace: &mut Pace, frame_rate: f64, video_kbps: f64, audio_kbps: Option<f64>) {
        let (frame_rate, video_kbps) = (Some(frame_rate), Some(video_kbps));
        pace.note(
            0,
            &Packet::Hints(Hints { frame_rate, video_kbps, audio_kbps, sample_rate: None }),
        );
    }

    #[test]
    fn live_push_has_no_warnings() {
        let mut pace = Pace::default();
        announce(&mut pace, 25.0, 200.0, None);
        push(&mut pace, (0, u32::MAX - 5_000), 60, 100);
        assert_eq!(pace.warnings(), []);
    }

    #[test]
    fn slow_push_is_warned_until_it_recovers() {
        let mut pace = Pace::default();
        let at = push(&mut pace, (0, 0), 2, 80);
        assert_eq!(pace.warnings(), [], "half a window");
        let at = push(&mut pace, at, 2, 80);
        assert_eq!(pace.warnings(), [Warning::SlowerThanRealTime { percent: 80 }]);
        push(&mut pace, at, 30, 100);
        assert_eq!(pace.warnings(), []);
    }

    #[test]
    fn catching_up_after_a_stall_is_not_too_fast() {
        let mut pace = Pace::default();
        let (now_ms, stamp) = push(&mut pace, (0, 0), 10, 100);
        let at = push(&mut pace, (now_ms + 8_000, stamp), 16, 200);
        assert_eq!(pace.warnings(), []);
        push(&mut pace, at, 4, 200);
        assert_eq!(pace.warnings(), [Warning::FasterThanRealTime]);
    }

    #[test]
    fn files_sent_at_once_are_warned_of() {
        let mut pace = Pace::default();
        let at = push(&mut pace, (0, 0), 9, 1000);
        assert_eq!(pace.warnings(), [], "what a new home is sent of the past");
        push(&mut pace, at, 20, 1000);
        assert_eq!(pace.warnings(), [Warning::FasterThanRealTime]);
    }

    #[test]
    fn announced_rates_are_held_against_measured_ones() {
        let mut pace = Pace::default();
        announce(&mut pace, 60.0, 90.0, Some(10.0));
        push(&mut pace, (0, 0), 5, 100);
        let frames = Warning::FrameRate { announced: 60, measured: 25 };
        let bits = Warning::BitRate { announced_kbps: 100, measured_kbps: 200 };
        assert_eq!(pace.warnings(), [frames, bits]);
    }

    #[test]
    fn a_break_in_the_stamps_is_not_judged() {
        let mut pace = Pace::default();
        for round in 0..8 {
            push(&mut pace, (round * 5_000, 0), 5, 100);
        }
        assert_eq!(pace.warnings(), []);
    }
}
