//! Frames that are at the transcoder: gives its pictures their places on the source's timeline. Pure.
//!
//! Frames leave in decode order and return in presentation order, since renditions have no B-frames. The n-th picture
//! takes the decode time of the n-th frame and keeps its presentation time, so both streams are cut at the same places.

use std::collections::VecDeque;
use std::time::Duration;

use tokio::time::Instant;

/// Frames that a decoder may keep for any time: the largest picture buffer of H.264, and its threads.
const DECODER_FRAMES: usize = 20;

/// Time after which further frames must have returned.
const MAX_DELAY: Duration = Duration::from_millis(2_500);

/// Ticks by which a time in milliseconds may be off.
const ROUNDING_TICKS: u64 = 90;

/// Times in ticks of the frames under way. [`Self::deadline`] bounds their number.
#[derive(Debug, Default)]
pub(crate) struct Pending {
    decode: VecDeque<(u64, Instant)>,
    /// Ascending.
    presentation: VecDeque<u64>,
}

impl Pending {
    pub(crate) fn sent(&mut self, now: Instant, dts: u64, pts: u64) {
        self.decode.push_back((dts, now));
        let place = self.presentation.partition_point(|known| *known <= pts);
        self.presentation.insert(place, pts);
    }

    /// Decode and presentation time of the picture shown at about `pts`. Earlier frames that have not returned were
    /// dropped by the decoder.
    pub(crate) fn returned(&mut self, pts: u64) -> Option<(u64, u64)> {
        loop {
            let exact = self.presentation.pop_front()?;
            let (dts, _) = self.decode.pop_front()?;
            if exact + ROUNDING_TICKS >= pts {
                return Some((dts, exact));
            }
        }
    }

    /// Time by which another picture must have returned.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.decode.get(DECODER_FRAMES).map(|(_, sent)| *sent + MAX_DELAY)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with_b_frames() -> Pending {
        let mut pending = Pending::default();
        for (dts, pts) in [(0, 3_000), (3_000, 12_000), (6_000, 6_000), (9_000, 9_000)] {
            pending.sent(Instant::now(), dts, pts);
        }
        pending
    }

    #[test]
    fn pictures_take_decode_times_in_order() {
        let mut pending = with_b_frames();
        let placed = [33, 67, 100, 133].map(|ms| pending.returned(ms * 90).unwrap());
        assert_eq!(placed, [(0, 3_000), (3_000, 6_000), (6_000, 9_000), (9_000, 12_000)]);
        assert_eq!(pending.returned(15_000), None);
    }

    #[test]
    fn dropped_frames_shift_nothing() {
        assert_eq!(with_b_frames().returned(9_000), Some((6_000, 9_000)));
    }
}
