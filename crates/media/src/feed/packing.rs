//! Packs the payloads of frames that are kept for long into few buffers. Pure.
//!
//! Allocators round each frame up to a size class, which wastes a tenth of a room's memory. They do not round powers
//! of two, but need some room beside large ones.

use std::cmp::Reverse;

use bytes::{Bytes, BytesMut};

/// The smallest buffer that is worth a copy.
const MIN_BUFFER_BYTES: usize = 4096;

/// A buffer is used only if at most this fraction of it stays empty.
const MAX_EMPTY_DIVISOR: usize = 16;

/// mimalloc gives larger buffers whole slices of this size.
const SLICE_BYTES: usize = 64 << 10;

/// It starts them up to this far into their first slice, so an exact multiple would take one slice more.
const SLICE_OFFSET_BYTES: usize = 4096;

/// Moves payloads into buffers that take a power of two of memory, by first fit in decreasing order. Those that fill no
/// buffer stay where they are.
pub(super) fn pack(mut payloads: Vec<&mut Bytes>) {
    payloads.sort_by_key(|payload| Reverse(payload.len()));
    let mut size = payloads.iter().map(|payload| payload.len()).sum::<usize>().next_power_of_two();
    while size >= MIN_BUFFER_BYTES {
        let capacity = if size > SLICE_BYTES { size - SLICE_OFFSET_BYTES } else { size };
        let mut free = capacity;
        let mut take = |bytes| free.checked_sub(bytes).inspect(|left| free = *left).is_some();
        let chosen: Vec<bool> = payloads.iter().map(|payload| take(payload.len())).collect();
        if free <= size / MAX_EMPTY_DIVISOR {
            let (mut buffer, mut chosen) = (BytesMut::with_capacity(capacity), chosen.into_iter());
            for payload in payloads.extract_if(.., |_| chosen.next() == Some(true)) {
                buffer.extend_from_slice(payload);
                *payload = buffer.split().freeze();
            }
        }
        size /= 2;
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn payloads(lengths: &[usize]) -> Vec<Bytes> {
        lengths
            .iter()
            .enumerate()
            .map(|(index, length)| vec![index as u8; *length].into())
            .collect()
    }

    /// The lengths of the runs of adjacent payloads, the longest first.
    fn buffers(payloads: &[Bytes]) -> Vec<usize> {
        let mut ranges: Vec<_> = payloads.iter().map(|payload| payload.as_ptr_range()).collect();
        ranges.sort_by_key(|range| range.start);
        let runs = ranges.chunk_by(|before, next| before.end == next.start);
        let mut lengths: Vec<_> =
            runs.map(|run| run[run.len() - 1].end.addr() - run[0].start.addr()).collect();
        lengths.sort_by_key(|length| Reverse(*length));
        lengths
    }

    #[test]
    fn segment_fills_a_few_buffers() {
        let lengths = [&[60_001][..], &[9_001; 59], &[341; 94]].concat();
        let mut payloads = payloads(&lengths);
        pack(payloads.iter_mut().collect());
        let buffers = buffers(&payloads);
        assert!(buffers.len() < 12, "{buffers:?}");
        assert!((520_192 - 341..=520_192).contains(&buffers[0]), "{buffers:?}");
    }

    #[test]
    fn payload_that_fills_no_buffer_is_not_copied() {
        let mut payloads = payloads(&[90_000]);
        let before = payloads[0].as_ptr();
        pack(payloads.iter_mut().collect());
        assert_eq!(payloads[0].as_ptr(), before);
    }

    proptest! {
        #[test]
        fn contents_are_unchanged(lengths in prop::collection::vec(0..20_000_usize, 0..40)) {
            let mut packed = payloads(&lengths);
            pack(packed.iter_mut().collect());
            prop_assert_eq!(packed, payloads(&lengths));
        }
    }
}
