//! Decode times for a WebRTC publisher's video. RTP has only presentation times, which go back with B-frames. Pure.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

/// Frames by which H.264 may reorder.
const MAX_DEPTH: usize = 16;
/// Least interval of frames whose own times cannot be kept.
const MIN_INTERVAL_US: i64 = 2_000;

#[derive(Debug, Default)]
pub(super) struct DecodeTimes {
    /// Presentation times that have not served as decode times: as many as the stream has been seen to reorder.
    unused: BinaryHeap<Reverse<i64>>,
    last_us: Option<i64>,
    /// The latest presentation time that has served.
    used_us: Option<i64>,
}

impl DecodeTimes {
    /// The decode and presentation time of the next frame, which is decoded no earlier than `earliest_us`. Until the
    /// depth of reordering is known, and after such a delay, a few frames are shown late.
    pub(super) fn next(&mut self, time_us: i64, earliest_us: i64) -> (i64, i64) {
        let is_deeper = self.used_us.is_some_and(|used_us| time_us < used_us);
        self.unused.push(Reverse(time_us));
        if !is_deeper || self.unused.len() > MAX_DEPTH {
            self.used_us = self.unused.pop().map(|Reverse(time_us)| time_us);
        }
        let least_us = self.last_us.map_or(i64::MIN, |last_us| last_us + MIN_INTERVAL_US);
        let dts_us = self.used_us.unwrap_or(time_us).max(least_us).max(earliest_us);
        self.last_us = Some(dts_us);
        (dts_us, time_us.max(dts_us))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn times(order: impl Iterator<Item = i64>) -> Vec<(i64, i64)> {
        let mut times = DecodeTimes::default();
        order.map(|frame| times.next(frame * 40_000, 0)).collect()
    }

    #[test]
    fn frames_in_order_keep_their_times() {
        assert!(times(0..9).iter().zip(0..).all(|(it, at)| *it == (at * 40_000, at * 40_000)));
    }

    #[test]
    fn b_frames_get_regular_decode_times_and_keep_their_order() {
        let order = || (0..10).flat_map(|group| [4, 2, 1, 3].map(|frame| 4 * group + frame));
        let times = times([0].into_iter().chain(order()));
        assert!(times.is_sorted_by(|a, b| a.0 < b.0) && times.iter().all(|(dts, pts)| dts <= pts));
        assert!(times[13..].windows(2).all(|pair| pair[1].0 - pair[0].0 == 40_000), "{times:?}");
        assert!(times[13..].iter().map(|it| it.1 / 40_000).eq(order().skip(12)), "{times:?}");
    }
}
