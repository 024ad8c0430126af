//! H.264: the decoder configuration record and the types of its NAL units.
//!
//! In: configuration records, or parameter sets within access units. Out: a [`DecoderConfig`] with a normalised
//! record (four-byte lengths, no stray bytes). Records are taken apart in `record`, the sequence parameter
//! set is read in `sps`, access units in [`super`]. Slices are never decoded.

mod record;
mod skip;
mod sps;

use self::record::Record;
pub use self::skip::SkipFrames;
use super::{
    AccessUnit, DecoderConfig, MAX_PARAMETER_SET_BYTES, MAX_RECORD_BYTES, MAX_SIDE, NalCodec,
    RareFormat,
};
use crate::error::Error;

/// The most macroblocks a picture may have: level 6.2, the top of H.264 (Table A-1).
pub const MAX_MACROBLOCKS: u32 = 139_264;

const RECORD: &str = "AVC configuration record";
const SPS: &str = "AVC sequence parameter set";

/// `nal_unit_type`s (ISO/IEC 14496-10, Table 7-1).
mod nal_type {
    pub(super) const SLICE: u8 = 1;
    pub(super) const PARTITION_A: u8 = 2;
    pub(super) const PARTITION_B: u8 = 3;
    pub(super) const PARTITION_C: u8 = 4;
    pub(super) const IDR: u8 = 5;
    pub(super) const SPS: u8 = 7;
    pub(super) const PPS: u8 = 8;
    pub(super) const FILLER: u8 = 12;
}

pub(super) const KEY_TYPES: u64 = 1 << nal_type::IDR;
pub(super) const PICTURE_TYPES: u64 = 0b11_1110;
pub(super) const PARAMETER_SET_TYPES: u64 = 1 << nal_type::SPS | 1 << nal_type::PPS;
pub(super) const FILLER_TYPE: u8 = nal_type::FILLER;

/// Whether a NAL unit is a part of a picture other than its first.
pub(super) fn continues_picture(nal: &[u8]) -> bool {
    match nal.first().map(|header| header & 0x1f) {
        // `first_mb_in_slice`, the first field, is 0 when its first bit is set (7.3.3, 9.1).
        Some(nal_type::SLICE | nal_type::PARTITION_A | nal_type::IDR) => {
            nal.get(1).is_some_and(|first| first & 0x80 == 0)
        }
        Some(nal_type::PARTITION_B | nal_type::PARTITION_C) => true,
        _ => false,
    }
}

/// Reads a record (ISO/IEC 14496-15, 5.3.3.1). Trailing bytes are tolerated and dropped, and so are
/// parameter sets that are empty or cannot be read, as long as one is good.
///
/// # Errors
/// Names what is truncated, forbidden or over a limit: parameter sets over
/// [`MAX_PARAMETER_SET_BYTES`], pictures over [`MAX_SIDE`] or [`MAX_MACROBLOCKS`].
pub fn parse(record: &[u8]) -> Result<DecoderConfig, Error> {
    Record::split(record).map(|record| config(&record))
}

/// See [`NalCodec::in_band`].
pub(super) fn in_band(
    payload: &[u8],
    known: Option<&[u8]>,
) -> Result<Option<DecoderConfig>, Error> {
    Ok(Record::in_band(payload, known)?.map(|record| config(&record)))
}

/// The transfer characteristics that a record declares.
pub(crate) fn transfer(record: &[u8]) -> Option<u8> {
    let vui = sps::fields(parameter_sets(record).ok()?.first()?).ok()?.vui_parameters?;
    Some(vui.video_signal_type?.colour_description?.transfer_characteristics)
}

/// The parameter sets of a record, in the order in which a decoder needs them.
pub(super) fn parameter_sets(record: &[u8]) -> Result<Vec<&[u8]>, Error> {
    Record::split(record).map(Record::into_sets)
}

fn config(record: &Record<'_>) -> DecoderConfig {
    let picture = record.picture;
    let rare_format = match picture.chroma {
        2 => Some(RareFormat::Yuv422),
        3 => Some(RareFormat::Yuv444),
        _ if picture.luma_depth.max(picture.chroma_depth) > 8 => Some(RareFormat::HighBitDepth),
        _ => None,
    };
    DecoderConfig {
        codec: NalCodec::Avc,
        record: record.normalised(),
        length_size: record.length_size,
        width: picture.width,
        height: picture.height,
        frame_rate_milli: picture.frame_rate_milli,
        rare_format,
        is_interlaced: picture.is_interlaced,
    }
}

/// Whether decoding can start at this access unit (four-byte lengths), by its own bytes.
///
/// # Errors
/// As [`AccessUnit::inspect`].
pub fn is_key(payload: &[u8]) -> Result<bool, Error> {
    AccessUnit::inspect(NalCodec::Avc, payload).map(AccessUnit::is_key)
}

/// The RFC 6381 name, `avc1.PPCCLL`, of a configuration record: its bytes 1 to 3 in hex.
///
/// # Errors
/// [`Error::Truncated`] when the record is shorter than that.
pub fn rfc6381(record: &[u8]) -> Result<String, Error> {
    match record {
        [_, profile, compatibility, level, ..] => {
            Ok(format!("avc1.{profile:02x}{compatibility:02x}{level:02x}"))
        }
        _ => Err(Error::Truncated { what: RECORD }),
    }
}

#[cfg(test)]
mod tests;
