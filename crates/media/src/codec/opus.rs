//! Opus: the identification header, frame lengths, and silence.
//!
//! In: headers and packets as Enhanced RTMP carries them. Out: a [`Track`] and its silent packet. Packets are never
//! decoded. Sources: RFC 6716 (the codec), RFC 7845 (the header), Encapsulation of Opus in ISO BMFF.

use bytes::{BufMut, Bytes, BytesMut};

use super::Codec;
use crate::error::Error;
use crate::track::{Params, Track, TrackId};

const HEADER: &str = "Opus identification header";
const PACKET: &str = "Opus packet";
const MAGIC: &[u8] = b"OpusHead";

/// Bytes of the header without a channel mapping table (RFC 7845, 5.1).
const HEADER_BYTES: usize = 19;

/// Decoders put out this rate whatever the input was (RFC 6716, 2.1.1).
pub const SAMPLE_RATE: u32 = 48_000;

/// The longest packet: 120 ms (RFC 6716, 3.2.5).
const MAX_SAMPLES: u16 = 5_760;

/// The track of a stream whose header is `header`, if it has one, and that begins with `packet`. Without a header the
/// packet says whether it is mono or stereo (RFC 7845, 5.1.1.1).
///
/// # Errors
/// Names what is truncated or of another version.
pub fn track(header: Option<&[u8]>, packet: &[u8]) -> Result<Track, Error> {
    let config = match header {
        Some(header) => parse(header)?,
        None => mono_or_stereo(packet)?,
    };
    let channels = config[MAGIC.len() + 1];
    let frame_samples = samples(packet)?;
    let params = Params::Audio { sample_rate: SAMPLE_RATE, channels, frame_samples };
    Ok(Track { id: TrackId::Audio, codec: Codec::Opus, timescale: SAMPLE_RATE, config, params })
}

/// The header without trailing bytes.
fn parse(header: &[u8]) -> Result<Bytes, Error> {
    let Some(fields) = header.strip_prefix(MAGIC) else {
        return Err(Error::invalid(HEADER, "does not begin with OpusHead"));
    };
    let [version, channels, _, _, _, _, _, _, _, _, family, ..] = fields else {
        return Err(Error::Truncated { what: HEADER });
    };
    if version >> 4 != 0 {
        return Err(Error::invalid(HEADER, format!("version {version}")));
    }
    let table = if *family == 0 { 0 } else { 2 + usize::from(*channels) };
    if *channels == 0 || (*family == 0 && *channels > 2) {
        return Err(Error::invalid(HEADER, format!("{channels} channels in family {family}")));
    }
    let header = header.get(..HEADER_BYTES + table).ok_or(Error::Truncated { what: HEADER })?;
    if let [streams, coupled, mapping @ ..] = &header[HEADER_BYTES..] {
        // Each output channel is one of a stream, or silent (RFC 7845, 5.1.1).
        let decoded = u16::from(*streams) + u16::from(*coupled);
        let is_there = |channel: &u8| *channel == 255 || u16::from(*channel) < decoded;
        if *streams == 0 || coupled > streams || decoded > 255 || !mapping.iter().all(is_there) {
            return Err(Error::invalid(
                HEADER,
                "its channel mapping names streams that are not there",
            ));
        }
    }
    Ok(Bytes::copy_from_slice(header))
}

fn mono_or_stereo(packet: &[u8]) -> Result<Bytes, Error> {
    let first = packet.first().ok_or(Error::Truncated { what: PACKET })?;
    let mut header = BytesMut::with_capacity(HEADER_BYTES);
    header.put_slice(MAGIC);
    header.put_slice(&[1, 1 + (first >> 2 & 1)]);
    header.put_u16_le(0); // nothing is skipped
    header.put_u32_le(SAMPLE_RATE);
    header.put_slice(&[0; 3]);
    Ok(header.freeze())
}

/// Samples of a packet, from its first two bytes (RFC 6716, 3.1).
///
/// # Errors
/// When it is empty or longer than any packet may be.
pub fn samples(packet: &[u8]) -> Result<u16, Error> {
    let first = *packet.first().ok_or(Error::Truncated { what: PACKET })?;
    let frame = match first >> 3 {
        config @ 0..=11 => [480, 960, 1_920, 2_880][usize::from(config & 3)],
        config @ 12..=15 => [480, 960][usize::from(config & 1)],
        config => [120, 240, 480, 960][usize::from(config & 3)],
    };
    let count: u16 = match first & 3 {
        0 => 1,
        1 | 2 => 2,
        _ => u16::from(packet.get(1).ok_or(Error::Truncated { what: PACKET })? & 0x3f),
    };
    let samples = count.saturating_mul(frame);
    if !(1..=MAX_SAMPLES).contains(&samples) {
        return Err(Error::invalid(PACKET, format!("{count} frames of {frame} samples")));
    }
    Ok(samples)
}

/// A packet of so many silent samples, if its streams can be written: those of one or two channels, and lengths that
/// frames of 20 ms or less add up to.
#[must_use]
pub fn silence(channels: u8, samples: u16) -> Option<Bytes> {
    /// A frame of the CELT layer that holds no energy.
    const SILENT: [u8; 2] = [0xff, 0xfe];
    let stereo = match channels {
        1 => 0,
        2 => 1 << 2,
        _ => return None,
    };
    // Full band, 2.5 to 20 ms: configurations 28 to 31.
    let [config, count] = match samples {
        120 => [28, 1],
        240 => [29, 1],
        480 => [30, 1],
        _ if samples.is_multiple_of(960) && samples <= MAX_SAMPLES => [31, (samples / 960) as u8],
        _ => return None,
    };
    let mut packet = vec![config << 3 | stereo];
    if count > 1 {
        packet = vec![config << 3 | stereo | 3, count];
    }
    packet.extend(SILENT.repeat(count.into()));
    Some(packet.into())
}

#[cfg(test)]
mod tests;
