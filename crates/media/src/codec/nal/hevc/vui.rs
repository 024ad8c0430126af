//! The transfer characteristics of H.265, which lie behind most of the sequence parameter set.
//!
//! In: a reader behind the bit depths of an SPS. References are to ISO/IEC 23008-2. A signed Exp-Golomb code is skipped
//! like an unsigned one.

use crate::codec::bits::BitReader;
use crate::error::Error;

/// `aspect_ratio_idc` of an explicit ratio (Table E.1).
const EXTENDED_SAR: u32 = 255;

/// Reads on to `transfer_characteristics` (7.3.2.2, E.2.1). `sub_layers` is `sps_max_sub_layers_minus1`.
pub(super) fn transfer(r: &mut BitReader<'_>, sub_layers: u32) -> Result<Option<u8>, Error> {
    let order_bits = r.exp_golomb()? as usize + 4;
    let ordered_layers = if r.flag()? { sub_layers + 1 } else { 1 };
    // Buffer sizes of each layer, then block sizes and transform depths.
    skip_codes(r, 3 * ordered_layers + 6)?;
    if r.flag()? && r.flag()? {
        skip_scaling_lists(r)?;
    }
    r.skip(2)?; // amp_enabled_flag, sample_adaptive_offset_enabled_flag
    if r.flag()? {
        // PCM: two bit depths, two block sizes, the loop filter.
        r.skip(8)?;
        skip_codes(r, 2)?;
        r.skip(1)?;
    }
    skip_short_term_sets(r)?;
    if r.flag()? {
        let long_term_pictures = r.exp_golomb()? as usize;
        r.skip(long_term_pictures * (order_bits + 1))?;
    }
    r.skip(2)?; // sps_temporal_mvp_enabled_flag, strong_intra_smoothing_enabled_flag
    if !r.flag()? {
        return Ok(None);
    }
    if r.flag()? && r.bits(8)? == EXTENDED_SAR {
        r.skip(32)?;
    }
    if r.flag()? {
        r.skip(1)?; // overscan_appropriate_flag
    }
    if !r.flag()? {
        return Ok(None);
    }
    r.skip(4)?; // video_format, video_full_range_flag
    // Primaries, then the transfer characteristics.
    Ok(if r.flag()? { Some(r.bits(16)? as u8) } else { None })
}

fn skip_codes(r: &mut BitReader<'_>, count: u32) -> Result<(), Error> {
    (0..count).try_for_each(|_| r.exp_golomb().map(drop))
}

/// `scaling_list_data` (7.3.4).
fn skip_scaling_lists(r: &mut BitReader<'_>) -> Result<(), Error> {
    // For each block size; the larger ones have a DC coefficient too.
    for (matrices, coefficients) in [(6, 16), (6, 64), (6, 65), (2, 65)] {
        for _ in 0..matrices {
            let codes = if r.flag()? { coefficients } else { 1 };
            skip_codes(r, codes)?;
        }
    }
    Ok(())
}

/// Each `st_ref_pic_set` (7.3.7). In an SPS, a set can be predicted only from the one before it.
fn skip_short_term_sets(r: &mut BitReader<'_>) -> Result<(), Error> {
    let mut pictures = 0;
    for index in 0..r.exp_golomb()? {
        if index > 0 && r.flag()? {
            r.skip(1)?; // delta_rps_sign
            r.exp_golomb()?;
            for _ in 0..=std::mem::take(&mut pictures) {
                pictures += u32::from(r.flag()? || r.flag()?);
            }
        } else {
            pictures = r.exp_golomb()? + r.exp_golomb()?;
            for _ in 0..pictures {
                r.exp_golomb()?;
                r.skip(1)?;
            }
        }
    }
    Ok(())
}
