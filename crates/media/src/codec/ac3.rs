//! AC-3 and E-AC-3: what a sync frame says of its stream (ETSI TS 102 366, 4.4 and E.1.2).
//!
//! In: frames; these codecs have no configuration of their own. Out: a [`Track`] whose configuration is the content of
//! MP4's `dac3` or `dec3` (annex F). Frames are never decoded.

use bytes::Bytes;

use super::Codec;
use super::bits::BitReader;
use crate::error::Error;
use crate::track::{Params, Track, TrackId};

const FRAME: &str = "AC-3 sync frame";

const SYNC_WORD: u32 = 0x0b77;

/// Sample rates by `fscod`.
const RATES: [u32; 3] = [48_000, 44_100, 32_000];

/// Channels by `acmod`, without the one for low frequencies.
const CHANNELS: [u8; 8] = [2, 1, 2, 3, 3, 4, 4, 5];

/// `bsid` from which a frame is one of E-AC-3.
const ENHANCED: u32 = 11;

/// Bit rates by half of `frmsizecod`, in kbit/s.
const KBPS: [usize; 19] =
    [32, 40, 48, 56, 64, 80, 96, 112, 128, 160, 192, 224, 256, 320, 384, 448, 512, 576, 640];

const HEADER_BYTES: usize = 6;

/// The length of the frame that `bytes` begins with, or more than it has while the header is incomplete.
#[must_use]
pub fn frame_bytes(bytes: &[u8]) -> Option<usize> {
    let [0x0b, 0x77, high, low, codes, bsid, ..] = *bytes else {
        return matches!(bytes, [0x0b] | [0x0b, 0x77, ..]).then_some(HEADER_BYTES);
    };
    let words = if u32::from(bsid >> 3) < ENHANCED {
        let rate = *RATES.get(usize::from(codes >> 6))? as usize;
        let padding = if rate == 44_100 { usize::from(codes & 1) } else { 0 };
        KBPS.get(usize::from(codes >> 1 & 0x1f))? * 96_000 / rate + padding
    } else {
        usize::from(u16::from_be_bytes([high & 7, low])) + 1
    };
    Some(2 * words).filter(|length| *length >= HEADER_BYTES)
}

/// Whether a frame belongs to the first independent substream. The others add channels or programs.
#[must_use]
pub fn is_main(frame: &[u8]) -> bool {
    let [_, _, stream, _, _, bsid, ..] = *frame else { return false };
    u32::from(bsid >> 3) < ENHANCED || (stream >> 6 != 1 && stream >> 3 & 7 == 0)
}

/// The track of a stream that has this frame.
///
/// # Errors
/// When it is no sync frame, or uses reserved values.
pub fn track(frame: &[u8]) -> Result<Track, Error> {
    // `bsid` stands at the same place in both (E.1.1).
    let bsid = frame.get(5).ok_or(Error::Truncated { what: FRAME })? >> 3;
    let mut r = BitReader::new(frame, FRAME);
    if r.bits(16)? != SYNC_WORD {
        return Err(Error::invalid(FRAME, "does not begin with the sync word"));
    }
    if u32::from(bsid) < ENHANCED { plain(&mut r) } else { enhanced(&mut r) }
}

fn plain(r: &mut BitReader<'_>) -> Result<Track, Error> {
    r.skip(16)?; // crc1
    let rate_code = r.bits(2)?;
    let size_code = r.bits(6)?;
    let (bsid, bsmod, acmod) = (r.bits(5)?, r.bits(3)?, r.bits(3)?);
    let levels = [
        acmod & 1 == 1 && acmod != 1, // cmixlev
        acmod & 4 == 4,               // surmixlev
        acmod == 2,                   // dsurmod
    ];
    r.skip(2 * levels.into_iter().filter(|is_there| *is_there).count())?;
    let lfe = r.bits(1)?;
    let bits =
        [(rate_code, 2), (bsid, 5), (bsmod, 3), (acmod, 3), (lfe, 1), (size_code >> 1, 5), (0, 5)];
    let sample_rate = rate(rate_code)?;
    Ok(made(Codec::Ac3, &bits, sample_rate, CHANNELS[acmod as usize] + lfe as u8, 1_536))
}

fn enhanced(r: &mut BitReader<'_>) -> Result<Track, Error> {
    r.skip(5)?; // strmtyp, substreamid
    let bytes = (r.bits(11)? + 1) * 2;
    let rate_code = r.bits(2)?;
    let (sample_rate, blocks) = if rate_code == 3 {
        (rate(r.bits(2)?)? / 2, 6)
    } else {
        (rate(rate_code)?, [1, 2, 3, 6][r.bits(2)? as usize])
    };
    let (acmod, lfe, bsid) = (r.bits(3)?, r.bits(1)?, r.bits(5)?);
    let samples = 256 * blocks;
    let kbps = u64::from(bytes) * 8 * u64::from(sample_rate) / u64::from(samples) / 1_000;
    let kbps = u32::try_from(kbps).unwrap_or(0).min(0x1fff);
    // One independent substream without dependent ones, main audio.
    let head = [(kbps, 13), (0, 3), (rate_code, 2), (bsid, 5), (0, 1)];
    let bits = [&head[..], &[(0, 1), (0, 3), (acmod, 3), (lfe, 1), (0, 8)]].concat();
    Ok(made(Codec::Eac3, &bits, sample_rate, CHANNELS[acmod as usize] + lfe as u8, samples))
}

fn rate(code: u32) -> Result<u32, Error> {
    RATES.get(code as usize).copied().ok_or_else(|| Error::invalid(FRAME, "a reserved sample rate"))
}

/// The track with these fields, of so many bits each, as configuration.
fn made(
    codec: Codec,
    fields: &[(u32, u32)],
    sample_rate: u32,
    channels: u8,
    samples: u16,
) -> Track {
    let bits: u32 = fields.iter().map(|(_, width)| width).sum();
    let value = fields.iter().fold(0, |all, (value, width)| all << width | u64::from(*value));
    let config = Bytes::copy_from_slice(&value.to_be_bytes()[8 - bits as usize / 8..]);
    let params = Params::Audio { sample_rate, channels, frame_samples: samples };
    Track { id: TrackId::Audio, codec, timescale: sample_rate, config, params }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn real_frames_are_read() {
        let params =
            |channels| Params::Audio { sample_rate: 48_000, channels, frame_samples: 1_536 };
        // By ffmpeg: mono at 96 kbit/s.
        let ac3 = track(&[0x0b, 0x77, 0x48, 0x0d, 0x0c, 0x40, 0x2f, 0x84]).unwrap();
        assert_eq!(
            (ac3.codec, ac3.params, &ac3.config[..]),
            (Codec::Ac3, params(1), &[0x10, 0x08, 0xc0][..])
        );
        let eac3 = track(&[0x0b, 0x77, 0x00, 0xbf, 0x32, 0x87, 0xc0, 0x00]).unwrap();
        assert_eq!(
            (eac3.codec, eac3.params, &eac3.config[..]),
            (Codec::Eac3, params(1), &[0x03, 0x00, 0x20, 0x02, 0x00][..])
        );
    }

    #[test]
    fn other_bytes_are_rejected() {
        assert_eq!(track(&[]), Err(Error::Truncated { what: FRAME }));
        assert!(track(&[0x77, 0x0b, 0, 0, 0, 0x40, 0, 0]).is_err());
        assert!(track(&[0x0b, 0x77, 0, 0, 0xff, 0x40, 0, 0]).is_err(), "a reserved rate");
    }
}
