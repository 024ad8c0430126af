//! Aligns a track's decode times with the source's.
//!
//! Encoders align key frames by their presentation times. With another number of B-frames, a track's key frames are
//! therefore decoded up to a few frames before or after the source's, at which segments begin.

use std::collections::VecDeque;

use crate::segmenter::Sample;

/// Milliseconds by which rounding may separate two presentation times of one picture.
const ROUNDING_MS: u32 = 2;

/// The shift of one track's timestamps.
#[derive(Debug, Default)]
pub(super) struct Alignment {
    shift_ms: i32,
    /// Timestamp and composition offset of the newest key frame, as it arrived.
    key: Option<(u32, i32)>,
}

impl Alignment {
    /// Shifts a sample that has just arrived.
    pub(super) fn apply(&mut self, sample: &mut Sample) {
        if sample.key {
            self.key = Some((sample.timestamp_ms, sample.cts_ms));
        }
        reshift(sample, 0, self.shift_ms);
    }

    /// Milliseconds by which a shifted timestamp may differ from the source's for the same frame.
    pub(super) fn error_ms(&self) -> u32 {
        if self.shift_ms == 0 { 0 } else { ROUNDING_MS }
    }

    /// Takes a key frame of the source. If that changes the shift, it is also applied to the `waiting` samples.
    pub(super) fn learn(&mut self, (stamp_ms, cts_ms): (u32, i32), waiting: &mut VecDeque<Sample>) {
        let Some((own_ms, own_cts_ms)) = self.key else { return };
        let shift_ms = stamp_ms.wrapping_sub(own_ms).cast_signed();
        if shift_ms.abs_diff(own_cts_ms.saturating_sub(cts_ms)) <= ROUNDING_MS {
            self.set(shift_ms, waiting);
        }
    }

    /// Takes a picture that an earlier home has placed at `stamp_ms`. If it has arrived again, it shows that home's shift.
    pub(super) fn recall(&mut self, stamp_ms: u32, payload: &[u8], waiting: &mut VecDeque<Sample>) {
        let same = waiting.iter().filter(|sample| sample.payload == payload);
        let errors_ms = same.map(|sample| stamp_ms.wrapping_sub(sample.timestamp_ms).cast_signed());
        if let Some(error_ms) = errors_ms.min_by_key(|ms| ms.unsigned_abs()) {
            self.set(self.shift_ms.saturating_add(error_ms), waiting);
        }
    }

    fn set(&mut self, shift_ms: i32, waiting: &mut VecDeque<Sample>) {
        if shift_ms.abs_diff(self.shift_ms) > ROUNDING_MS {
            waiting.iter_mut().for_each(|sample| reshift(sample, self.shift_ms, shift_ms));
            self.shift_ms = shift_ms;
        }
    }
}

/// An earlier decode time keeps the presentation time. A later one takes it along, since no frame is shown before it
/// is decoded.
fn reshift(sample: &mut Sample, from_ms: i32, to_ms: i32) {
    sample.timestamp_ms = sample.timestamp_ms.wrapping_add_signed(to_ms.wrapping_sub(from_ms));
    sample.cts_ms = sample.cts_ms.saturating_add(from_ms.min(0)).saturating_sub(to_ms.min(0));
}
