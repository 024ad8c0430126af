//! Packed audio of HLS: ADTS frames after an ID3 tag with their timestamp (RFC 8216, 3.4).

use std::num::NonZeroU32;

use bytes::Bytes;

use super::{AudioConfig, adts};
use crate::codec::Codec;
use crate::packet::{Packet, Timing};
use crate::track::VIDEO_TIMESCALE;

const OWNER: &[u8] = b"com.apple.streaming.transportStreamTimestamp\0";
const ID3_HEADER_BYTES: usize = 10;
/// Frames of one segment; the rest is ignored.
const MAX_FRAMES: i64 = 65_536;

/// The configuration and the frames of a segment; none if it has another format.
#[must_use]
pub fn demux(mut segment: Bytes) -> Option<Vec<Packet>> {
    let mut start = 0;
    while let [b'I', b'D', b'3', _, _, _, a, b, c, d, ..] = segment[..] {
        let size = [a, b, c, d].iter().fold(0, |size, byte| size << 7 | usize::from(byte & 0x7f));
        let tag = segment.split_to(segment.len().min(ID3_HEADER_BYTES + size));
        if let Some(at) = memchr::memmem::find(&tag, OWNER) {
            start = i64::from_be_bytes(*tag[at + OWNER.len()..].first_chunk()?) & ((1 << 33) - 1);
        }
    }
    let (codec, timescale) = (Codec::Aac, NonZeroU32::new(VIDEO_TIMESCALE)?);
    let data = Bytes::copy_from_slice(&adts::split(&mut segment.clone())?.config);
    let AudioConfig { sample_rate, frame_samples, .. } = AudioConfig::parse(&data).ok()?;
    let frames = (0..MAX_FRAMES).map_while(|index| {
        let dts = start
            + index * i64::from(frame_samples) * i64::from(VIDEO_TIMESCALE)
                / i64::from(sample_rate);
        let (timing, data) =
            (Timing { dts, pts: dts, timescale }, adts::split(&mut segment)?.payload);
        Some(Packet::Frame { track: 0, codec, timing, key: true, data })
    });
    Some(std::iter::once(Packet::Config { track: 0, codec, data }).chain(frames).collect())
}
