//! The RTP payloads of an H.264 access unit (RFC 6184, non-interleaved mode). Pure.

use std::sync::Arc;

use crate::{MAX_PAYLOAD_BYTES, Payloads};

/// Aggregation and fragmentation packets (5.7.1, 5.8).
const STAP_A: u8 = 24;
const FU_A: u8 = 28;
/// Types of NAL units.
const SLICE: u8 = 1;
const IDR: u8 = 5;
const START_CODE: [u8; 4] = [0, 0, 0, 1];

/// Packetizes NAL units. Fragments of one unit have one length, except the last, so that the kernel can send them in
/// one call.
pub fn payloads<'a>(units: impl Iterator<Item = &'a [u8]>) -> Payloads {
    let (mut payloads, mut small) = (Vec::new(), Vec::new());
    let mut small_bytes = 1;
    // Browsers take a delimiter for the start of a frame of its own, and know no types beyond 23.
    for unit in
        units.filter(|unit| matches!(unit.first().map(|it| it & 0x1f), Some(1..=8 | 10..=23)))
    {
        if small_bytes + 2 + unit.len() > MAX_PAYLOAD_BYTES {
            payloads.extend(aggregate(&std::mem::take(&mut small)));
            small_bytes = 1;
        }
        if unit.len() > MAX_PAYLOAD_BYTES {
            fragment(unit, &mut payloads);
        } else {
            small.push(unit);
            small_bytes += 2 + unit.len();
        }
    }
    payloads.extend(aggregate(&small));
    payloads.into()
}

fn aggregate(units: &[&[u8]]) -> Option<Arc<[u8]>> {
    if let [only] = units {
        return Some((*only).into());
    }
    let mut payload = vec![units.iter().map(|unit| unit[0] & 0x60).max()? | STAP_A];
    for unit in units {
        payload.extend_from_slice(&(unit.len() as u16).to_be_bytes());
        payload.extend_from_slice(unit);
    }
    Some(payload.into())
}

fn fragment(unit: &[u8], payloads: &mut Vec<Arc<[u8]>>) {
    let (header, body) = (unit[0], &unit[1..]);
    let length = body.len().div_ceil(body.len().div_ceil(MAX_PAYLOAD_BYTES - 2));
    let last = body.len().div_ceil(length) - 1;
    for (index, piece) in body.chunks(length).enumerate() {
        let place = u8::from(index == 0) << 7 | u8::from(index == last) << 6;
        payloads.push([&[header & 0xe0 | FU_A, place | header & 0x1f], piece].concat().into());
    }
}

/// A piece of a NAL unit in a payload: the unit's header, whether it begins here, and what follows the header.
type Piece<'a> = (u8, bool, &'a [u8]);

/// The pieces in a payload; none if it is malformed, or of a mode that was not agreed.
fn pieces(payload: &[u8]) -> Option<Vec<Piece<'_>>> {
    let (header, mut rest) = payload.split_first()?;
    match header & 0x1f {
        1..STAP_A => Some(vec![(*header, true, rest)]),
        FU_A => {
            let (place, body) = rest.split_first()?;
            Some(vec![(header & 0xe0 | place & 0x1f, place & 0x80 != 0, body)])
        }
        STAP_A => {
            let mut pieces = Vec::new();
            while let Some((length, after)) = rest.split_first_chunk() {
                let unit;
                (unit, rest) = after.split_at_checked(u16::from_be_bytes(*length).into())?;
                pieces.extend(unit.split_first().map(|(header, body)| (*header, true, body)));
            }
            Some(pieces)
        }
        _ => None,
    }
}

/// Whether a payload has some of an IDR picture.
pub(crate) fn is_key(payload: &[u8]) -> bool {
    pieces(payload).is_some_and(|all| all.iter().any(|(header, ..)| header & 0x1f == IDR))
}

/// Whether no slice of its picture can precede a payload. The first slice begins with `first_mb_in_slice` 0.
pub(crate) fn starts_frame(payload: &[u8]) -> bool {
    pieces(payload).unwrap_or_default().first().is_some_and(|(header, is_start, body)| {
        let is_slice = matches!(header & 0x1f, SLICE | IDR);
        *is_start && (!is_slice || body.first().is_some_and(|first| first & 0x80 != 0))
    })
}

/// An access unit with start codes, assembled from its payloads.
#[derive(Debug, Default)]
pub(crate) struct AccessUnit {
    pub(crate) data: Vec<u8>,
    pub(crate) is_key: bool,
}

impl AccessUnit {
    /// None if the payload cannot be read.
    pub(crate) fn add(&mut self, payload: &[u8]) -> Option<()> {
        for (header, is_start, body) in pieces(payload)? {
            if is_start {
                self.data.extend(START_CODE.iter().chain([&header]));
            } else if self.data.is_empty() {
                return None;
            }
            self.data.extend_from_slice(body);
            self.is_key |= header & 0x1f == IDR;
        }
        Some(())
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn parameter_sets_share_a_packet_and_delimiters_are_dropped() {
        let units: [&[u8]; 4] = [b"\x09\xf0", b"\x67sps", b"\x68p", &[0x65; 2_400]];
        let payloads = payloads(units.into_iter());
        assert_eq!(*payloads[0], *b"\x78\x00\x04\x67sps\x00\x02\x68p");
        assert_eq!(Vec::from_iter(payloads[1..].iter().map(|it| it.len())), [802, 802, 801]);
    }

    proptest! {
        #[test]
        fn units_return_whole_from_packets_that_fit(
            lengths in prop::collection::vec(prop_oneof![1..20usize, 1_140..1_160usize, 1..9_000usize], 0..8),
        ) {
            let unit = |length| Vec::from_iter((0..length).map(|at| 0x41u8.wrapping_add(at as u8)));
            let units = Vec::from_iter(lengths.into_iter().map(unit));
            let payloads = payloads(units.iter().map(Vec::as_slice));
            prop_assert!(payloads.iter().all(|payload| payload.len() <= MAX_PAYLOAD_BYTES));
            let mut assembled = AccessUnit::default();
            prop_assert!(payloads.iter().all(|payload| assembled.add(payload).is_some()));
            let expected = units.iter().flat_map(|unit| START_CODE.iter().chain(unit).copied());
            prop_assert_eq!(assembled.data, Vec::from_iter(expected));
        }

        #[test]
        fn malformed_payloads_grow_no_faster_than_their_bytes(
            kind in 20..32u8,
            rest in prop::collection::vec(0..3u8, 0..40),
        ) {
            let (payload, mut unit) = ([&[kind], &rest[..]].concat(), AccessUnit::default());
            prop_assert!(unit.add(&payload).is_some() || !starts_frame(&payload));
            prop_assert!(unit.data.len() <= 4 + 2 * payload.len());
        }
    }
}
