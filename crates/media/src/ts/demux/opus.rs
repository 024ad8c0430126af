//! Opus in a transport stream (ETSI draft "Opus in MPEG-2 TS" 0.1.3, as ffmpeg and GStreamer write it).

use std::ops::Range;

use bytes::{BufMut as _, Bytes};

use crate::codec::opus::SAMPLE_RATE;

/// Most channels that a descriptor names without a mapping of its own.
pub(super) const MAX_CHANNELS: u8 = 8;

/// Bytes of a length field, for packets of up to 64 KiB.
const MAX_LENGTH_BYTES: usize = 256;

/// Streams, coupled streams and the mapping of three to eight channels in Vorbis order (RFC 7845, 5.1.1.2).
const SURROUND: [&[u8]; 6] = [
    &[2, 1, 0, 2, 1],
    &[2, 2, 0, 1, 2, 3],
    &[3, 2, 0, 4, 1, 2, 3],
    &[4, 2, 0, 4, 1, 2, 3, 5],
    &[4, 3, 0, 4, 1, 2, 3, 5, 6],
    &[5, 3, 0, 6, 1, 2, 3, 4, 5, 7],
];

/// The identification header of a stream with this number of channels.
pub(super) fn header(channels: u8) -> Bytes {
    let mapping = usize::from(channels).checked_sub(3).and_then(|at| SURROUND.get(at));
    let mut header = b"OpusHead\x01".to_vec();
    header.extend([channels, 0, 0]);
    header.put_u32_le(SAMPLE_RATE);
    header.extend([0, 0, mapping.is_some().into()]);
    header.extend(mapping.copied().unwrap_or_default());
    header.into()
}

/// The position of the packet in the access unit that `bytes` begins with. It ends beyond `bytes` while the unit is
/// incomplete.
pub(super) fn unit(bytes: &[u8]) -> Option<Range<usize>> {
    let incomplete = Some(0..bytes.len() + 1);
    let (flags, rest) = match bytes {
        [0x7f] => return incomplete,
        [0x7f, flags @ 0xe0..=0xff, rest @ ..] => (flags, rest),
        _ => return None,
    };
    let Some(full) = rest.iter().take(MAX_LENGTH_BYTES).position(|byte| *byte != 0xff) else {
        return incomplete.filter(|_| rest.len() < MAX_LENGTH_BYTES);
    };
    let trims = (flags & 0x18).count_ones() as usize;
    let mut start = 2 + full + 1 + 2 * trims;
    if flags & 4 != 0 {
        let Some(extension) = bytes.get(start) else { return incomplete };
        start += 1 + usize::from(*extension);
    }
    Some(start..start + full * 0xff + usize::from(rest[full]))
}
