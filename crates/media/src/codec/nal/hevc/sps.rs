//! The few fields of an H.265 sequence parameter set that records and players need (ISO/IEC 23008-2, 7.3.2.2).
//!
//! In: an SPS NAL unit. Out: [`Picture`]. Errors behind the bit depths refuse nothing.

use h264_reader::rbsp::decode_nal;

use crate::codec::bits::BitReader;
use crate::codec::nal::MAX_SIDE;
use crate::error::Error;

const SPS: &str = "HEVC sequence parameter set";

/// The most bits a sample may have over 8 (7.4.3.2.1).
const MAX_EXTRA_BITS: u32 = 8;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Picture {
    pub(super) width: u16,
    pub(super) height: u16,
    /// `general_profile_space` to `general_level_idc`, as they stand in SPS and record.
    pub(super) profile_tier_level: [u8; 12],
    /// Temporal sub-layers, 1 to 7.
    pub(super) sub_layers: u8,
    pub(super) is_nested: bool,
    /// `chroma_format_idc`: 1 is 4:2:0.
    pub(super) chroma: u8,
    pub(super) luma_depth: u8,
    pub(super) chroma_depth: u8,
    /// `transfer_characteristics`, if declared.
    pub(super) transfer: Option<u8>,
}

/// Reads the SPS in `nal`, its header of two bytes included.
pub(super) fn parse(nal: &[u8]) -> Result<Picture, Error> {
    let truncated = || Error::Truncated { what: SPS };
    // The reader of H.264 skips a header of one byte.
    let rbsp = decode_nal(nal.get(1..).filter(|nal| nal.len() > 1).ok_or_else(truncated)?);
    let rbsp = rbsp.map_err(|e| Error::invalid(SPS, e.to_string()))?;
    let mut r = BitReader::new(&rbsp, SPS);
    r.skip(4)?; // sps_video_parameter_set_id
    let sub_layers = r.bits(3)?;
    let is_nested = r.flag()?;
    let mut profile_tier_level = [0; 12];
    for byte in &mut profile_tier_level {
        *byte = r.bits(8)? as u8;
    }
    skip_sub_layers(&mut r, sub_layers)?;
    r.exp_golomb()?; // sps_seq_parameter_set_id
    let chroma = r.exp_golomb()?;
    if chroma > 3 {
        return Err(Error::invalid(SPS, format!("chroma format {chroma}")));
    }
    if chroma == 3 {
        r.flag()?; // separate_colour_plane_flag
    }
    let (width, height) = dimensions(&mut r, chroma)?;
    let (luma, chroma_extra) = (r.exp_golomb()?, r.exp_golomb()?);
    if luma.max(chroma_extra) > MAX_EXTRA_BITS {
        return Err(Error::invalid(SPS, "samples of more than 16 bits"));
    }
    Ok(Picture {
        width,
        height,
        profile_tier_level,
        sub_layers: sub_layers as u8 + 1,
        is_nested,
        chroma: chroma as u8,
        luma_depth: luma as u8 + 8,
        chroma_depth: chroma_extra as u8 + 8,
        transfer: super::vui::transfer(&mut r, sub_layers).ok().flatten(),
    })
}

/// Passes over profile and level of sub-layers (7.3.3).
fn skip_sub_layers(r: &mut BitReader<'_>, count: u32) -> Result<(), Error> {
    let mut bits = 0;
    for _ in 0..count {
        bits += if r.flag()? { 88 } else { 0 };
        bits += if r.flag()? { 8 } else { 0 };
    }
    if count > 0 {
        r.skip(2 * (8 - count as usize))?;
    }
    r.skip(bits)
}

/// The picture's size without what the conformance window cuts off.
fn dimensions(r: &mut BitReader<'_>, chroma: u32) -> Result<(u16, u16), Error> {
    let (coded_width, coded_height) = (r.exp_golomb()?, r.exp_golomb()?);
    let side = coded_width.max(coded_height);
    if side > MAX_SIDE {
        let what = "HEVC frame dimension in samples";
        return Err(Error::TooLarge { what, found: side.into(), limit: MAX_SIDE.into() });
    }
    let (mut width, mut height) = (u64::from(coded_width), u64::from(coded_height));
    if r.flag()? {
        // Offsets count in chroma samples (7.4.3.2.1).
        let unit_x = if matches!(chroma, 1 | 2) { 2 } else { 1 };
        let unit_y = if chroma == 1 { 2 } else { 1 };
        let mut offsets = [0; 4];
        for offset in &mut offsets {
            *offset = u64::from(r.exp_golomb()?);
        }
        let [left, right, top, bottom] = offsets;
        width = width.saturating_sub((left + right) * unit_x);
        height = height.saturating_sub((top + bottom) * unit_y);
    }
    if width == 0 || height == 0 {
        return Err(Error::invalid(SPS, format!("a resolution of {width}x{height}")));
    }
    // Neither is over `MAX_SIDE`.
    Ok((width as u16, height as u16))
}
