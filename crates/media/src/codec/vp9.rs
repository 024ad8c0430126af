//! VP9: the configuration record, and the picture size that only key frames tell.
//!
//! In: records and frames as Enhanced RTMP carries them. Out: a [`Track`] where decoding can start. Frames are never
//! decoded.
//!
//! Sources: VP9 Bitstream & Decoding Process Specification 0.7 ("VP9"); VP Codec ISO Media File Format Binding
//! ("VP-ISOBMFF").

use bytes::{BufMut, Bytes, BytesMut};

use super::bits::BitReader;
use super::nal::MAX_SIDE;
use super::{Codec, Frame};
use crate::error::Error;
use crate::track::{Params, Track, TrackId, VIDEO_TIMESCALE};

const HEADER: &str = "VP9 frame header";
const RECORD: &str = "VP9 configuration record";

/// `vpcC` with version and flags, without initialisation data, which VP9 does not have (VP-ISOBMFF).
pub const RECORD_BYTES: usize = 12;

/// Begins the header of a key frame (VP9, 7.2.1).
const SYNC_CODE: u32 = 0x49_8342;

/// `color_space` RGB (VP9, 7.2.2).
const CS_RGB: u32 = 7;

/// Fields of a key frame's header.
struct KeyFrame {
    profile: u8,
    depth: u8,
    /// `chroma_subsampling` of the record: 1 is 4:2:0 with samples beside each other.
    chroma: u8,
    width: u16,
    height: u16,
}

/// Reads a frame. `record` is the publisher's configuration record, if it sent one.
///
/// # Errors
/// When its header cannot be read.
pub fn frame(payload: &Bytes, record: Option<&[u8]>) -> Result<Frame, Error> {
    let track = key_frame(payload)?.map(|key| track(&key, record));
    Ok(Frame { payload: payload.clone(), track })
}

/// Reads `uncompressed_header()` (VP9, 6.2) as far as the picture size. None for other frames than key frames.
fn key_frame(payload: &[u8]) -> Result<Option<KeyFrame>, Error> {
    let mut r = BitReader::new(payload, HEADER);
    if r.bits(2)? != 2 {
        return Err(Error::invalid(HEADER, "does not begin with the frame marker"));
    }
    let profile = (r.bits(1)? | r.bits(1)? << 1) as u8;
    if profile == 3 {
        r.skip(1)?;
    }
    let shows_existing = r.flag()?;
    if shows_existing || r.flag()? {
        return Ok(None);
    }
    r.skip(2)?; // show_frame, error_resilient_mode
    if r.bits(24)? != SYNC_CODE {
        return Err(Error::invalid(HEADER, "a key frame without its sync code"));
    }
    let depth = if profile < 2 { 8 } else { 10 + 2 * r.bits(1)? as u8 };
    let is_rgb = r.bits(3)? == CS_RGB;
    if !is_rgb {
        r.skip(1)?; // color_range
    }
    let chroma = match (profile & 1 == 1, is_rgb) {
        (true, true) => {
            r.skip(1)?;
            3
        }
        (true, false) => {
            let (x, y) = (r.flag()?, r.flag()?);
            r.skip(1)?;
            if x && !y { 2 } else { 3 }
        }
        (false, _) => 1,
    };
    let (width, height) = (r.bits(16)? + 1, r.bits(16)? + 1);
    let side = width.max(height);
    if side > MAX_SIDE {
        let what = "VP9 frame dimension in samples";
        return Err(Error::TooLarge { what, found: side.into(), limit: MAX_SIDE.into() });
    }
    Ok(Some(KeyFrame { profile, depth, chroma, width: width as u16, height: height as u16 }))
}

fn track(key: &KeyFrame, record: Option<&[u8]>) -> Track {
    // The level and the colours stand in the record alone; 0 and 2 say that they are not known.
    let (level, colours) = match record {
        Some([1, _, _, _, _, level, _, colours @ ..]) if colours.len() >= 3 => {
            (*level, &colours[..3])
        }
        _ => (0, &[2, 2, 2][..]),
    };
    // Matrix 0 is RGB, which has no halved chroma.
    let colours = if colours[2] == 0 && key.chroma != 3 { &[2, 2, 2][..] } else { colours };
    let full_range = record.and_then(|record| record.get(6)).map_or(0, |byte| byte & 1);
    let mut config = BytesMut::with_capacity(RECORD_BYTES);
    config.put_u32(1 << 24);
    config.put_slice(&[key.profile, level, key.depth << 4 | key.chroma << 1 | full_range]);
    config.put_slice(colours);
    config.put_u16(0);
    Track {
        id: TrackId::Video,
        codec: Codec::Vp9,
        timescale: VIDEO_TIMESCALE,
        config: config.freeze(),
        params: Params::Video { width: key.width, height: key.height },
    }
}

/// The transfer characteristics of a track's record.
pub(super) fn transfer(record: &[u8]) -> Option<u8> {
    record.get(8).copied()
}

/// The RFC 6381 name of a configuration record (VP-ISOBMFF), for example `vp09.00.11.08`.
///
/// # Errors
/// [`Error::Truncated`] when the record is too short.
pub fn rfc6381(record: &[u8]) -> Result<String, Error> {
    let [_, _, _, _, profile, level, format, ..] = record else {
        return Err(Error::Truncated { what: RECORD });
    };
    // A level must be given; 1.0 is the lowest, and browsers look at the profile.
    let level = (*level).max(10);
    Ok(format!("vp09.{profile:02}.{level:02}.{:02}", format >> 4))
}

#[cfg(test)]
mod tests;
