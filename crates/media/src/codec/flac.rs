//! FLAC: the stream information block (RFC 9639, 8.2).
//!
//! In: configurations as encoders send them, with or without the marker and block header that Enhanced RTMP asks for.
//! Out: a [`Track`]. Frames are never decoded.

use bytes::Bytes;

use super::Codec;
use super::bits::BitReader;
use crate::error::Error;
use crate::track::{Params, Track, TrackId};

const BLOCK: &str = "FLAC stream information";

/// Bytes of the block's content.
pub const BLOCK_BYTES: usize = 34;

/// Marker and header of the only, hence last, metadata block.
pub const PREFIX: [u8; 8] = [b'f', b'L', b'a', b'C', 0x80, 0, 0, BLOCK_BYTES as u8];

/// The track that a configuration describes.
///
/// # Errors
/// When the block is truncated, or its rate or length is 0.
pub fn track(config: &[u8]) -> Result<Track, Error> {
    let block = match config.strip_prefix(&PREFIX[..4]) {
        Some(rest) => rest.get(4..).unwrap_or_default(),
        None => config,
    };
    let block = block.get(..BLOCK_BYTES).ok_or(Error::Truncated { what: BLOCK })?;
    let mut r = BitReader::new(block, BLOCK);
    r.skip(16)?; // smallest block
    let frame_samples = r.bits(16)? as u16;
    r.skip(48)?; // sizes of frames
    let sample_rate = r.bits(20)?;
    let channels = r.bits(3)? as u8 + 1;
    if frame_samples == 0 || sample_rate == 0 {
        return Err(Error::invalid(BLOCK, format!("{frame_samples} samples at {sample_rate} Hz")));
    }
    Ok(Track {
        id: TrackId::Audio,
        codec: Codec::Flac,
        timescale: sample_rate,
        config: Bytes::copy_from_slice(block),
        params: Params::Audio { sample_rate, channels, frame_samples },
    })
}

/// Checks that the header of `frame` (RFC 9639, 9.1) agrees with `track`: decoders go by the header, the timeline by
/// the track.
///
/// # Errors
/// When it names another common sample rate, or another number of channels.
pub fn check(track: &Track, frame: &[u8]) -> Result<(), Error> {
    /// By their codes from 1 on. Other rates are stored elsewhere, and not compared.
    const RATES: [u32; 11] =
        [88_200, 176_400, 192_000, 8_000, 16_000, 22_050, 24_000, 32_000, 44_100, 48_000, 96_000];
    let (Params::Audio { sample_rate, channels, .. }, [_, _, timing, layout, ..]) =
        (track.params, frame)
    else {
        return Ok(());
    };
    let rate = usize::from(timing & 0x0f).checked_sub(1).and_then(|index| RATES.get(index));
    let rate = rate.copied().unwrap_or(sample_rate);
    // Codes from 8 on are kinds of stereo.
    let count = if layout >> 4 < 8 { (layout >> 4) + 1 } else { 2 };
    if (rate, count) == (sample_rate, channels) {
        return Ok(());
    }
    let why = format!("{count} channels at {rate} Hz, configured {channels} at {sample_rate} Hz");
    Err(Error::invalid("FLAC frame", why))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// By ffmpeg: 48 kHz, stereo, 16 bits, blocks of 1024 samples.
    const REAL: [u8; BLOCK_BYTES] = {
        let mut block = [0; BLOCK_BYTES];
        let head = [4, 0, 4, 0, 0, 0, 0, 0, 0x10, 0x98, 0x0b, 0xb8, 0x02, 0xf0];
        let mut at = 0;
        while at < head.len() {
            block[at] = head[at];
            at += 1;
        }
        block
    };

    #[test]
    fn both_forms_are_read() {
        let track_of = |config: &[u8]| track(config).unwrap();
        let plain = track_of(&REAL);
        let params = Params::Audio { sample_rate: 48_000, channels: 2, frame_samples: 1_024 };
        assert_eq!((plain.params, plain.timescale), (params, 48_000));
        assert_eq!(track_of(&[&PREFIX[..], &REAL].concat()), plain);
        assert_eq!(track(&REAL[1..]), Err(Error::Truncated { what: BLOCK }));
        assert_eq!(track(b"fLaC"), Err(Error::Truncated { what: BLOCK }));
        assert!(track(&[0; BLOCK_BYTES]).is_err());
    }
}
