//! The RTP payloads of an H.264 access unit (RFC 6184, non-interleaved mode). Pure.

use std::sync::Arc;

use crate::MAX_PAYLOAD_BYTES;

/// Aggregation and fragmentation packets (5.7.1, 5.8).
const STAP_A: u8 = 24;
const FU_A: u8 = 28;

/// Packetizes NAL units. Fragments of one unit have one length, except the last, so that the kernel can send them in
/// one call.
pub fn payloads<'a>(units: impl Iterator<Item = &'a [u8]>) -> Vec<Arc<[u8]>> {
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
    payloads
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

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn depacketize(payloads: &[Arc<[u8]>]) -> Vec<Vec<u8>> {
        let (mut units, mut open) = (Vec::new(), Vec::new());
        for payload in payloads {
            match payload[0] & 0x1f {
                STAP_A => {
                    let mut rest = &payload[1..];
                    while let [high, low, after @ ..] = rest {
                        let unit;
                        (unit, rest) = after.split_at(u16::from_be_bytes([*high, *low]).into());
                        units.push(unit.to_vec());
                    }
                }
                FU_A => {
                    open.extend(
                        (payload[1] & 0x80 != 0).then_some(payload[0] & 0xe0 | payload[1] & 0x1f),
                    );
                    open.extend(&payload[2..]);
                    units.extend((payload[1] & 0x40 != 0).then(|| std::mem::take(&mut open)));
                }
                _ => units.push(payload.to_vec()),
            }
        }
        units
    }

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
            prop_assert_eq!(depacketize(&payloads), units);
        }
    }
}
