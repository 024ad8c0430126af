//! H.265: the decoder configuration record and the types of its NAL units.
//!
//! In: configuration records, or parameter sets within access units. Out: a [`DecoderConfig`] with a record that fits
//! the sample entry `hvc1`: four-byte lengths, complete arrays, profile and level as the SPS says. The SPS is read in
//! `sps`, access units in [`super`]. Slices are never decoded.

mod sps;
mod vui;

use std::fmt::Write as _;

use bytes::{BufMut, BytesMut};

use self::sps::Picture;
use super::{
    DecoderConfig, MAX_PARAMETER_SET_BYTES, MAX_RECORD_BYTES, NalCodec, RareFormat, nal_units,
    without_start_code,
};
use crate::error::Error;

const RECORD: &str = "HEVC configuration record";

/// Bytes of the record before its arrays (ISO/IEC 14496-15, 8.3.3.1.2).
const HEADER_BYTES: usize = 22;

/// Parameter sets of one type in a record, at most.
const MAX_SETS: usize = 64;

/// `nal_unit_type`s (ISO/IEC 23008-2, Table 7-1).
mod nal_type {
    pub(super) const VPS: u8 = 32;
    pub(super) const SPS: u8 = 33;
    pub(super) const PPS: u8 = 34;
    pub(super) const FILLER: u8 = 38;
    pub(super) const PREFIX_SEI: u8 = 39;
    pub(super) const SUFFIX_SEI: u8 = 40;
}

/// `payloadType`s of a mastering display's colours and of light levels (D.2.1).
const COLOURS: [u8; 2] = [137, 144];

/// BLA, IDR and CRA pictures.
pub(super) const KEY_TYPES: u64 = 0b11_1111 << 16;
pub(super) const PICTURE_TYPES: u64 = 0xffff_ffff;
pub(super) const PARAMETER_SET_TYPES: u64 =
    1 << nal_type::VPS | 1 << nal_type::SPS | 1 << nal_type::PPS;
pub(super) const FILLER_TYPE: u8 = nal_type::FILLER;

/// Whether a NAL unit is a part of a picture other than its first: `first_slice_segment_in_pic_flag` is 0 (7.3.6.1).
pub(super) fn continues_picture(nal: &[u8]) -> bool {
    kind(nal).is_some_and(|kind| kind < nal_type::VPS) && nal.get(2).is_some_and(|b| b & 0x80 == 0)
}

fn kind(nal: &[u8]) -> Option<u8> {
    nal.first().map(|header| header >> 1 & 0x3f)
}

/// The NAL units of a record. The SPS can be read, and there is a PPS.
#[derive(Default)]
struct Sets<'a> {
    vps: Vec<&'a [u8]>,
    sps: Vec<&'a [u8]>,
    pps: Vec<&'a [u8]>,
    /// Messages that hold for the whole stream, for example the colours of a mastering display.
    sei: Vec<&'a [u8]>,
}

impl<'a> Sets<'a> {
    fn of(&mut self, kind: u8) -> Option<&mut Vec<&'a [u8]>> {
        match kind {
            nal_type::VPS => Some(&mut self.vps),
            nal_type::SPS => Some(&mut self.sps),
            nal_type::PPS => Some(&mut self.pps),
            nal_type::PREFIX_SEI | nal_type::SUFFIX_SEI => Some(&mut self.sei),
            _ => None,
        }
    }

    fn add(&mut self, nal: &'a [u8]) -> Result<(), Error> {
        // Other messages are text of the encoder, kilobytes of it.
        let is_sei = matches!(kind(nal), Some(nal_type::PREFIX_SEI | nal_type::SUFFIX_SEI));
        if is_sei && !nal.get(2).is_some_and(|payload_type| COLOURS.contains(payload_type)) {
            return Ok(());
        }
        let Some(sets) = kind(nal).and_then(|kind| self.of(kind)) else { return Ok(()) };
        if nal.len() > MAX_PARAMETER_SET_BYTES {
            return Err(Error::TooLarge {
                what: "HEVC parameter set bytes",
                found: nal.len() as u64,
                limit: MAX_PARAMETER_SET_BYTES as u64,
            });
        }
        if sets.len() >= MAX_SETS {
            return Err(Error::invalid(RECORD, "has too many parameter sets"));
        }
        if !sets.contains(&nal) {
            sets.push(nal);
        }
        Ok(())
    }

    /// The NAL units that a record lists.
    fn listed(record: &'a [u8]) -> Result<Self, Error> {
        let truncated = || Error::Truncated { what: RECORD };
        let mut sets = Self::default();
        let mut rest = record.get(HEADER_BYTES..).ok_or_else(truncated)?;
        for _ in 0..take::<1>(&mut rest).ok_or_else(truncated)?[0] {
            let [_, high, low] = take::<3>(&mut rest).ok_or_else(truncated)?;
            for _ in 0..u16::from_be_bytes([high, low]) {
                let length =
                    usize::from(u16::from_be_bytes(take::<2>(&mut rest).ok_or_else(truncated)?));
                let (nal, after) = rest.split_at_checked(length).ok_or_else(truncated)?;
                rest = after;
                sets.add(without_start_code(nal))?;
            }
        }
        Ok(sets)
    }

    fn config(&self, length_size: u8) -> Result<DecoderConfig, Error> {
        let sps = self.sps.first().ok_or_else(|| Error::invalid(RECORD, "has no SPS"))?;
        if self.pps.is_empty() {
            return Err(Error::invalid(RECORD, "has no PPS"));
        }
        let picture = sps::parse(sps)?;
        let record = self.record(&picture);
        if record.len() > MAX_RECORD_BYTES {
            return Err(too_large(record.len()));
        }
        Ok(DecoderConfig {
            codec: NalCodec::Hevc,
            record: record.freeze(),
            length_size,
            width: picture.width,
            height: picture.height,
            frame_rate_milli: None,
            is_interlaced: false,
            // Ten bits are in the profile that all players of H.265 have.
            rare_format: match picture.chroma {
                2 => Some(RareFormat::Yuv422),
                3 => Some(RareFormat::Yuv444),
                _ => None,
            },
        })
    }

    fn record(&self, picture: &Picture) -> BytesMut {
        let mut out = BytesMut::with_capacity(256);
        out.put_u8(1);
        out.put_slice(&picture.profile_tier_level);
        // No statement on spatial segmentation, parallelism or frame rate.
        out.put_u16(0xf000);
        let (luma, chroma) = (picture.luma_depth - 8, picture.chroma_depth - 8);
        out.put_slice(&[0xfc, 0xfc | picture.chroma, 0xf8 | luma, 0xf8 | chroma, 0, 0]);
        out.put_u8(picture.sub_layers << 3 | u8::from(picture.is_nested) << 2 | 3);
        let sei = |of| -> Vec<&[u8]> {
            self.sei.iter().copied().filter(|nal| kind(nal) == Some(of)).collect()
        };
        let (prefix, suffix) = (sei(nal_type::PREFIX_SEI), sei(nal_type::SUFFIX_SEI));
        // `array_completeness` is set for parameter sets, as `hvc1` asks for (8.4.1).
        let arrays = [
            (0x80 | nal_type::VPS, &self.vps),
            (0x80 | nal_type::SPS, &self.sps),
            (0x80 | nal_type::PPS, &self.pps),
            (nal_type::PREFIX_SEI, &prefix),
            (nal_type::SUFFIX_SEI, &suffix),
        ];
        let arrays = arrays.iter().filter(|(_, nals)| !nals.is_empty());
        out.put_u8(arrays.clone().count() as u8);
        for (head, nals) in arrays {
            out.put_u8(*head);
            // At most `MAX_SETS` of `MAX_PARAMETER_SET_BYTES`.
            out.put_u16(nals.len() as u16);
            for nal in *nals {
                out.put_u16(nal.len() as u16);
                out.put_slice(nal);
            }
        }
        out
    }
}

fn take<const N: usize>(rest: &mut &[u8]) -> Option<[u8; N]> {
    let (head, after) = rest.split_first_chunk::<N>()?;
    *rest = after;
    Some(*head)
}

fn too_large(found: usize) -> Error {
    let what = "HEVC configuration record bytes";
    Error::TooLarge { what, found: found as u64, limit: MAX_RECORD_BYTES as u64 }
}

/// Reads a record (ISO/IEC 14496-15, 8.3.3.1). Trailing bytes are tolerated and dropped.
///
/// # Errors
/// Names what is truncated, missing or over a limit.
pub fn parse(record: &[u8]) -> Result<DecoderConfig, Error> {
    if record.len() > MAX_RECORD_BYTES {
        return Err(too_large(record.len()));
    }
    let length_size = record.get(HEADER_BYTES - 1).map_or(4, |byte| (byte & 3) + 1);
    if length_size == 3 {
        return Err(Error::invalid(RECORD, "NAL unit lengths of 3 bytes"));
    }
    Sets::listed(record)?.config(length_size)
}

/// The transfer characteristics that a record declares.
pub(crate) fn transfer(record: &[u8]) -> Option<u8> {
    sps::parse(Sets::listed(record).ok()?.sps.first()?).ok()?.transfer
}

/// The parameter sets of a record, in the order in which a decoder needs them.
pub(super) fn parameter_sets(record: &[u8]) -> Result<Vec<&[u8]>, Error> {
    Sets::listed(record).map(|sets| [sets.vps, sets.sps, sets.pps].concat())
}

/// See [`NalCodec::in_band`]. Sets of one type replace all known ones of it.
pub(super) fn in_band(
    payload: &[u8],
    known: Option<&[u8]>,
) -> Result<Option<DecoderConfig>, Error> {
    let known = known.map(Sets::listed).transpose()?.unwrap_or_default();
    let mut sets = Sets::default();
    for nal in nal_units(payload, 4) {
        let nal = nal?;
        if kind(nal).is_some_and(|kind| PARAMETER_SET_TYPES >> kind & 1 == 1) {
            sets.add(nal)?;
        }
    }
    let is_known = |new: &[&[u8]], known: &[&[u8]]| new.iter().all(|nal| known.contains(nal));
    if is_known(&sets.vps, &known.vps)
        && is_known(&sets.sps, &known.sps)
        && is_known(&sets.pps, &known.pps)
    {
        return Ok(None);
    }
    for (new, known) in
        [(&mut sets.vps, known.vps), (&mut sets.sps, known.sps), (&mut sets.pps, known.pps)]
    {
        if new.is_empty() {
            *new = known;
        }
    }
    sets.sei = known.sei;
    sets.config(4).map(Some)
}

/// The RFC 6381 name of a configuration record (ISO/IEC 14496-15, E.3), for example `hvc1.1.6.L60.90`.
///
/// # Errors
/// [`Error::Truncated`] when the record is too short.
pub fn rfc6381(record: &[u8]) -> Result<String, Error> {
    let Some([profile, c0, c1, c2, c3, constraints @ .., level]) = record.get(1..13) else {
        return Err(Error::Truncated { what: RECORD });
    };
    let space = ["", "A", "B", "C"][usize::from(profile >> 6)];
    let tier = if profile & 0x20 == 0 { 'L' } else { 'H' };
    let compatibility = u32::from_be_bytes([*c0, *c1, *c2, *c3]).reverse_bits();
    let mut name = format!("hvc1.{space}{}.{compatibility:x}.{tier}{level}", profile & 0x1f);
    let used = constraints.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1);
    for byte in &constraints[..used] {
        write!(name, ".{byte:x}").expect("a String takes any text");
    }
    Ok(name)
}

/// Whether an access unit begins with a video parameter set, which H.264 does not have. `nal` is its first
/// NAL unit.
#[must_use]
pub fn is_parameter_set(nal: &[u8]) -> bool {
    // Type 32 of layer 0, then `vps_video_parameter_set_id` and the bits that are always set (7.3.2.1).
    matches!(nal, [0x40, 0x01, third, _, 0xff, 0xff, ..] if third & 0x0c == 0x0c)
}

#[cfg(test)]
mod tests;
