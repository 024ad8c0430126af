//! The header of a PES packet (ISO/IEC 13818-1, 2.4.3.6), and the clock of its timestamps.

use std::num::NonZeroU32;

use crate::packet::Timing;
use crate::track::VIDEO_TIMESCALE;

const TIMESCALE: NonZeroU32 = NonZeroU32::new(VIDEO_TIMESCALE).expect("not zero");
/// Timestamps have 33 bits, and wrap after 26.5 hours.
const WRAP: i64 = 1 << 33;

/// Decode and presentation time.
pub(super) type Times = (i64, i64);

#[derive(Debug, Clone, Copy)]
pub(super) struct Header {
    /// Its own length.
    pub(super) bytes: usize,
    /// Length of the payload; video may leave it open.
    pub(super) payload_bytes: Option<usize>,
    pub(super) times: Option<Times>,
}

impl Header {
    /// The header at the start of `bytes`; none while it is incomplete.
    pub(super) fn parse(bytes: &[u8]) -> Result<Option<Self>, &'static str> {
        let Some((head, rest)) = bytes.split_first_chunk() else { return Ok(None) };
        let [0, 0, 1, _, high, low, 0x80..0xc0, flags, length] = *head else {
            return Err("an invalid PES header");
        };
        let Some(fields) = rest.get(..length.into()) else { return Ok(None) };
        let times = match (flags >> 6, fields.as_chunks().0) {
            (0, _) => None,
            (2, [pts, ..]) => Some((timestamp(pts), timestamp(pts))),
            (3, [pts, dts, ..]) => Some((timestamp(dts), timestamp(pts))),
            _ => return Err("invalid PES timestamps"),
        };
        let payload_bytes = match usize::from(u16::from_be_bytes([high, low])) {
            0 => None,
            total => Some(total.checked_sub(3 + fields.len()).ok_or("an invalid PES length")?),
        };
        Ok(Some(Self { bytes: head.len() + fields.len(), payload_bytes, times }))
    }
}

fn timestamp(bytes: &[u8; 5]) -> i64 {
    let [a, b, c, d, e] = bytes.map(i64::from);
    (a >> 1 & 7) << 30 | b << 22 | (c >> 1) << 15 | d << 7 | e >> 1
}

/// Unwraps the timestamps of all tracks against one another, so that they share a base.
#[derive(Debug, Default)]
pub(super) struct Clock(Option<i64>);

impl Clock {
    pub(super) fn timing(&mut self, (dts, pts): Times) -> Timing {
        let dts = self.0.map_or(dts, |last| nearest(dts, last));
        self.0 = Some(dts);
        Timing { dts, pts: nearest(pts, dts), timescale: TIMESCALE }
    }
}

/// The time nearest to `reference` that `timestamp` can stand for.
fn nearest(timestamp: i64, reference: i64) -> i64 {
    let ahead = timestamp.wrapping_sub(reference).rem_euclid(WRAP);
    reference.wrapping_add(if ahead < WRAP / 2 { ahead } else { ahead - WRAP })
}
