//! Derives the decode times of video, which RTP does not carry. Pure.
//!
//! They are the sorted presentation times, delayed by as many frames as the encoder reorders. Only the first frames
//! are held to learn that number; it grows if a later frame needs more.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use media::packet::{Packet, Timing};

/// Video frames from which the reordering is learned, and the limits on waiting for them.
const PROBE_FRAMES: usize = 12;
const PROBE_US: i64 = 1_000_000;
const MAX_HELD_PACKETS: usize = 128;
/// H.264 and H.265 reorder no more frames.
const MAX_DEPTH: usize = 16;
/// A step back by more is a jump of the clock.
const JUMP_US: i64 = 2_000_000;
const MIN_STEP_US: i64 = 1_000;

/// Takes frames whose timescale is microseconds.
#[derive(Default)]
pub(super) struct DecodeTimes {
    held: Vec<Packet>,
    /// Presentation times that have not served as decode times yet.
    unused: BinaryHeap<Reverse<i64>>,
    /// None while frames are held.
    last_us: Option<i64>,
}

impl DecodeTimes {
    pub(super) fn push(&mut self, mut frame: Packet, out: &mut Vec<Packet>) {
        let pts = video(&mut frame).map(|timing| timing.pts);
        self.last_us
            .take_if(|last_us| pts.is_some_and(|pts| pts.saturating_add(JUMP_US) < *last_us));
        self.held.push(frame);
        let Some(mut last_us) = self.last_us.or_else(|| self.learn()) else { return };
        for timing in self.held.iter_mut().filter_map(video) {
            self.unused.push(Reverse(timing.pts.max(last_us)));
            let is_deeper = timing.pts < last_us && self.unused.len() <= MAX_DEPTH;
            let next = if is_deeper { None } else { self.unused.pop() };
            last_us = next.map_or(last_us, |it| it.0).max(last_us + MIN_STEP_US);
            timing.dts = last_us;
        }
        self.last_us = Some(last_us);
        out.append(&mut self.held);
    }

    /// A time before the first decode time, once enough is held.
    fn learn(&mut self) -> Option<i64> {
        let mut times = Vec::from_iter(self.held.iter_mut().filter_map(video).map(|it| it.pts));
        let span_us = self.held.last()?.time_us()? - self.held.first()?.time_us()?;
        if times.len() < PROBE_FRAMES && span_us < PROBE_US && self.held.len() < MAX_HELD_PACKETS {
            return None;
        }
        let overtaken = |at: usize| times[..at].iter().filter(|it| **it > times[at]).count();
        let depth = (0..times.len()).map(overtaken).max().unwrap_or(0) as i64;
        times.sort_unstable();
        let interval_us = times.windows(2).map(|pair| pair[1] - pair[0]).min().unwrap_or(0);
        self.unused = (1..=depth).map(|frames| Reverse(times[0] - frames * interval_us)).collect();
        Some(i64::MIN)
    }
}

fn video(frame: &mut Packet) -> Option<&mut Timing> {
    let Packet::Frame { codec, timing, .. } = frame else { return None };
    codec.is_video().then_some(timing)
}

#[cfg(test)]
mod tests {
    use media::codec::Codec;

    use super::*;

    /// Decode times in frames, of frames that are shown in this order.
    fn derived(order: impl Iterator<Item = u32>) -> Vec<i64> {
        let (mut times, mut out) = (DecodeTimes::default(), Vec::new());
        for timing in order.map(|index| Timing::from_ms(index * 40, 0)) {
            let mut frame =
                Packet::Frame { track: 0, codec: Codec::Avc, timing, key: false, data: "x".into() };
            frame.shift(0);
            times.push(frame, &mut out);
        }
        out.iter().map(|frame| frame.time_us().unwrap() / 40_000).collect()
    }

    fn pyramids(from: u32) -> impl Iterator<Item = u32> {
        (0..10).flat_map(move |group| [3, 1, 0, 2].map(|it| from + group * 4 + it))
    }

    #[test]
    fn decode_times_are_even_and_no_earlier_than_needed() {
        assert_eq!(derived(0..20), Vec::from_iter(0..20));
        assert_eq!(derived((0..1).chain(pyramids(1))), Vec::from_iter(-2..39));
    }

    #[test]
    fn later_b_frames_and_jumps_are_followed() {
        let times = derived((0..20).chain(pyramids(20)));
        assert!(times.is_sorted() && times[30..] == Vec::from_iter(27..57), "{times:?}");
        assert_eq!(derived((500..520).chain(0..20))[20..], Vec::from_iter(0..20));
    }
}
