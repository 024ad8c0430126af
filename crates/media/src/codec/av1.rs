//! AV1: temporal units, and the decoder configuration that their sequence header makes.
//!
//! In: frames as Enhanced RTMP carries them, one temporal unit each. Out: the unit without what MP4 leaves out, and a
//! [`Track`] where decoding can start. The sequence header is read in `sequence`; frames are never decoded.
//!
//! Sources: AV1 Bitstream & Decoding Process Specification ("AV1"); AV1 Codec ISO Media File Format Binding ("AV1-ISOBMFF").

mod sequence;

use bytes::{BufMut, Bytes, BytesMut};

use self::sequence::Sequence;
use super::{Codec, Frame};
use crate::error::Error;
use crate::track::{Params, Track, TrackId, VIDEO_TIMESCALE};

const UNIT: &str = "AV1 temporal unit";
const RECORD: &str = "AV1 configuration record";

/// The largest sequence header accepted: it travels in a manifest entry. Real ones have about 12 bytes.
const MAX_SEQUENCE_BYTES: usize = 1_024;

/// Bytes of the record before its OBUs (AV1-ISOBMFF, 2.3.3).
const RECORD_HEADER_BYTES: usize = 4;

/// `obu_type`s (AV1, 6.2.2).
mod obu_type {
    pub(super) const SEQUENCE_HEADER: u8 = 1;
    pub(super) const TEMPORAL_DELIMITER: u8 = 2;
    pub(super) const FRAME_HEADER: u8 = 3;
    pub(super) const FRAME: u8 = 6;
    pub(super) const TILE_LIST: u8 = 8;
    pub(super) const PADDING: u8 = 15;
}

/// An open bitstream unit.
struct Obu<'a> {
    kind: u8,
    /// With its header.
    whole: &'a [u8],
    payload: &'a [u8],
}

/// The OBUs of a low-overhead stream (AV1, 5.2). After an error the walk is over.
fn obus(bytes: &[u8]) -> impl Iterator<Item = Result<Obu<'_>, Error>> {
    let mut rest = bytes;
    std::iter::from_fn(move || {
        if rest.is_empty() {
            return None;
        }
        let obu = first_obu(rest);
        rest = obu.as_ref().map_or(&[][..], |obu| &rest[obu.whole.len()..]);
        Some(obu)
    })
}

fn first_obu(bytes: &[u8]) -> Result<Obu<'_>, Error> {
    let truncated = || Error::Truncated { what: UNIT };
    let header = bytes[0];
    if header & 0x80 != 0 {
        return Err(Error::invalid(UNIT, "the forbidden bit is set"));
    }
    let mut at = if header & 4 == 0 { 1 } else { 2 };
    let len = if header & 2 == 0 {
        bytes.len().checked_sub(at).ok_or_else(truncated)?
    } else {
        let (len, used) = leb128(bytes.get(at..).ok_or_else(truncated)?).ok_or_else(truncated)?;
        at += used;
        len
    };
    let end = at.checked_add(len).filter(|end| *end <= bytes.len()).ok_or_else(truncated)?;
    Ok(Obu { kind: header >> 3 & 0x0f, whole: &bytes[..end], payload: &bytes[at..end] })
}

/// A little-endian number in groups of 7 bits (AV1, 4.10.5), and its length.
fn leb128(bytes: &[u8]) -> Option<(usize, usize)> {
    let mut value = 0_u64;
    for (index, byte) in bytes.iter().take(8).enumerate() {
        value |= u64::from(byte & 0x7f) << (7 * index);
        if byte & 0x80 == 0 {
            return Some((usize::try_from(value).ok()?, index + 1));
        }
    }
    None
}

/// Reads a temporal unit. What a sample of MP4 must not or need not have is cut out (AV1-ISOBMFF, 2.4).
///
/// # Errors
/// When an OBU runs past the end, or the sequence header of a key frame cannot be read.
pub fn frame(payload: &Bytes) -> Result<Frame, Error> {
    let (mut header, mut shows_key, mut has_frame) = (None, false, false);
    let mut kept: Vec<&[u8]> = Vec::with_capacity(4);
    for obu in obus(payload) {
        let obu = obu?;
        match obu.kind {
            obu_type::TEMPORAL_DELIMITER | obu_type::TILE_LIST | obu_type::PADDING => continue,
            obu_type::SEQUENCE_HEADER => header = Some(obu.whole),
            obu_type::FRAME | obu_type::FRAME_HEADER if !has_frame => {
                has_frame = true;
                // `show_existing_frame` 0 and `frame_type` KEY_FRAME (5.9.2).
                shows_key = obu.payload.first().is_some_and(|first| first & 0xe0 == 0);
            }
            _ => {}
        }
        kept.push(obu.whole);
    }
    if !has_frame {
        return Err(Error::invalid(UNIT, "has no frame"));
    }
    let track = header.filter(|_| shows_key).map(track).transpose()?;
    let len = kept.iter().map(|obu| obu.len()).sum::<usize>();
    let tail = payload.slice(payload.len() - len..);
    // A temporal delimiter in front is all that encoders send.
    let is_tail = kept.first().is_some_and(|first| first.as_ptr() == tail.as_ptr());
    let payload = if is_tail { tail } else { kept.concat().into() };
    Ok(Frame { payload, track })
}

/// Reads a configuration record (AV1-ISOBMFF, 2.3.3). None where it has no sequence header: the first key frame has.
///
/// # Errors
/// When it is of another version, or an OBU cannot be read.
pub fn parse(record: &[u8]) -> Result<Option<Track>, Error> {
    let Some((head, rest)) = record.split_at_checked(RECORD_HEADER_BYTES) else {
        return Err(Error::Truncated { what: RECORD });
    };
    if head[0] != 0x81 {
        return Err(Error::invalid(RECORD, format!("begins with {:#04x}, not 0x81", head[0])));
    }
    for obu in obus(rest) {
        let obu = obu?;
        if obu.kind == obu_type::SEQUENCE_HEADER {
            return track(obu.whole).map(Some);
        }
    }
    Ok(None)
}

/// The track that a sequence header describes; `header` is the whole OBU.
fn track(header: &[u8]) -> Result<Track, Error> {
    if header.len() > MAX_SEQUENCE_BYTES {
        return Err(Error::TooLarge {
            what: "AV1 sequence header bytes",
            found: header.len() as u64,
            limit: MAX_SEQUENCE_BYTES as u64,
        });
    }
    let sequence = Sequence::parse(first_obu(header)?.payload)?;
    let mut record = BytesMut::with_capacity(RECORD_HEADER_BYTES + header.len());
    record.put_slice(&sequence.record_header());
    record.put_slice(header);
    Ok(Track {
        id: TrackId::Video,
        codec: Codec::Av1,
        timescale: VIDEO_TIMESCALE,
        config: record.freeze(),
        params: Params::Video { width: sequence.width, height: sequence.height },
    })
}

/// The transfer characteristics of a track's record.
pub(super) fn transfer(record: &[u8]) -> Option<u8> {
    let header = first_obu(record.get(RECORD_HEADER_BYTES..)?).ok()?;
    Some(Sequence::parse(header.payload).ok()?.transfer())
}

/// The RFC 6381 name of a configuration record (AV1-ISOBMFF, 5), for example `av01.0.04M.08`.
///
/// # Errors
/// [`Error::Truncated`] when the record is too short.
pub fn rfc6381(record: &[u8]) -> Result<String, Error> {
    let [_, profile_level, flags, ..] = record else {
        return Err(Error::Truncated { what: RECORD });
    };
    let tier = if flags & 0x80 == 0 { 'M' } else { 'H' };
    let depth = match flags >> 5 & 3 {
        0 | 1 => 8,
        2 => 10,
        _ => 12,
    };
    Ok(format!("av01.{}.{:02}{tier}.{depth:02}", profile_level >> 5, profile_level & 0x1f))
}

#[cfg(test)]
mod tests;
