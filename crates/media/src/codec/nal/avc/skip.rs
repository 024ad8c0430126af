//! Frames that repeat a key frame's picture: P slices in which every macroblock is skipped.
//!
//! In: a key frame with its parameter sets. Out: access units of some dozen bytes that may follow it. References are to
//! ISO/IEC 14496-10.

use std::io;

use bytes::Bytes;
use h264_reader::Context;
use h264_reader::nal::pps::{PicParamSetId, PicParameterSet};
use h264_reader::nal::sps::{ChromaFormat, FrameMbsFlags, PicOrderCntType, SeqParameterSet};
use h264_reader::rbsp::{BitRead as _, BitReader, BitWrite, BitWriter, ByteWriter, decode_nal};

use super::{MAX_MACROBLOCKS, nal_type, sps};
use crate::codec::nal::nal_units;

/// NAL header of a slice of a reference picture. Some picture order counts forbid consecutive other ones.
const HEADER: u8 = 2 << 5 | nal_type::SLICE;
/// `slice_type` P, for all slices of the picture (Table 7-6).
const P_SLICES: u32 = 5;
/// Bytes of an IDR slice that hold its header up to the picture order count.
const HEADER_BYTES: usize = 32;
/// With this QP and `cabac_init_idc`, `mb_skip_flag` starts in state 44 with 1 as its probable value (Table 9-13).
const QP: i32 = 51;
const CABAC_INIT_IDC: u32 = 2;
/// `rangeTabLPS` of the states 44 to 62 (Table 9-44).
#[rustfmt::skip]
const LPS_RANGES: [[u32; 4]; 19] = [
    [14, 18, 21, 24], [14, 17, 20, 23], [13, 16, 19, 22], [12, 15, 18, 21], [12, 14, 17, 20],
    [11, 14, 16, 19], [11, 13, 15, 18], [10, 12, 15, 17], [10, 12, 14, 16], [9, 11, 13, 15],
    [9, 11, 12, 14], [8, 10, 12, 14], [8, 9, 11, 13], [7, 9, 11, 12], [7, 9, 10, 12],
    [7, 8, 10, 11], [6, 8, 9, 11], [6, 7, 9, 10], [6, 7, 8, 9],
];

/// The frames after one key frame, without end.
#[derive(Debug)]
pub struct SkipFrames {
    sps: SeqParameterSet,
    pps: PicParameterSet,
    macroblocks: u32,
    /// `pic_order_cnt_lsb` of the key frame.
    first_order: u32,
    /// Frames so far.
    count: u32,
}

impl SkipFrames {
    /// The frames after `key`, an access unit with four-byte lengths. None unless it is a progressive IDR picture with
    /// its parameter sets, of a stream that permits reference frames.
    #[must_use]
    pub fn after(key: &[u8]) -> Option<Self> {
        let mut sets = Context::new();
        for nal in nal_units(key, 4) {
            let nal = nal.ok()?;
            match nal.first()? & 0x1f {
                nal_type::SPS => sets.put_seq_param_set(sps::fields(nal).ok()?),
                nal_type::PPS => {
                    let rbsp = decode_nal(nal).ok()?;
                    sets.put_pic_param_set(
                        PicParameterSet::from_bits(&sets, BitReader::new(&*rbsp)).ok()?,
                    );
                }
                nal_type::IDR => return Self::after_slice(&sets, nal),
                _ => {}
            }
        }
        None
    }

    /// Reads the header of an IDR slice (7.3.3).
    fn after_slice(sets: &Context, nal: &[u8]) -> Option<Self> {
        let rbsp = decode_nal(&nal[..nal.len().min(HEADER_BYTES)]).ok()?;
        let mut header = BitReader::new(&*rbsp);
        header.read_ue("first_mb_in_slice").ok()?;
        header.read_ue("slice_type").ok()?;
        let pps =
            sets.pps_by_id(PicParamSetId::from_u32(header.read_ue("pps").ok()?).ok()?)?.clone();
        let sps = sets.sps_by_id(pps.seq_parameter_set_id)?.clone();
        let is_plain = sps.frame_mbs_flags == FrameMbsFlags::Frames
            && sps.max_num_ref_frames > 0
            && !sps.chroma_info.separate_colour_plane_flag
            && pps.slice_groups.is_none();
        let (width, height) = (sps.pic_width_in_mbs_minus1, sps.pic_height_in_map_units_minus1);
        let macroblocks = width.checked_add(1)?.checked_mul(height.checked_add(1)?)?;
        header.skip(u32::from(sps.log2_max_frame_num_minus4) + 4, "frame_num").ok()?;
        header.read_ue("idr_pic_id").ok()?;
        let first_order = match sps.pic_order_cnt {
            PicOrderCntType::TypeZero { log2_max_pic_order_cnt_lsb_minus4: bits } => {
                header.read_var(u32::from(bits) + 4, "pic_order_cnt_lsb").ok()?
            }
            _ => 0,
        };
        (is_plain && macroblocks <= MAX_MACROBLOCKS).then_some(Self {
            sps,
            pps,
            macroblocks,
            first_order,
            count: 0,
        })
    }

    /// Writes the slice header (7.3.3). A signed 0 has the code of an unsigned one.
    fn write_header(&self, bits: &mut impl BitWrite) -> io::Result<()> {
        let Self { sps, pps, count, .. } = self;
        let wrapped = |value: u32, minus4: u8| (u32::from(minus4) + 4, value % (16 << minus4));
        for value in [0, P_SLICES, pps.pic_parameter_set_id.id().into()] {
            bits.write_ue(value)?;
        }
        let (length, frame_num) = wrapped(*count, sps.log2_max_frame_num_minus4);
        bits.write_var(length, frame_num)?;
        let bottom_deltas = usize::from(pps.bottom_field_pic_order_in_frame_present_flag);
        let deltas = match sps.pic_order_cnt {
            PicOrderCntType::TypeZero { log2_max_pic_order_cnt_lsb_minus4: minus4 } => {
                let (length, order) =
                    wrapped(self.first_order.wrapping_add(count.wrapping_mul(2)), minus4);
                bits.write_var(length, order)?;
                bottom_deltas
            }
            PicOrderCntType::TypeOne { delta_pic_order_always_zero_flag: false, .. } => {
                1 + bottom_deltas
            }
            _ => 0,
        };
        (0..deltas + usize::from(pps.redundant_pic_cnt_present_flag))
            .try_for_each(|_| bits.write_ue(0))?;
        // One reference picture, and no modification of its list.
        bits.write_var(3, 0b110_u8)?;
        if pps.weighted_pred_flag {
            // Denominators of 0 and no weights, for luma and for chroma.
            match sps.chroma_info.chroma_format {
                ChromaFormat::Monochrome => bits.write_var(2, 0b10_u8)?,
                _ => bits.write_var(4, 0b1100_u8)?,
            }
        }
        // Reference pictures are marked by the sliding window.
        bits.write_bit(false)?;
        if pps.entropy_coding_mode_flag {
            bits.write_ue(CABAC_INIT_IDC)?;
        }
        bits.write_se(QP - 26 - pps.pic_init_qp_minus26)?;
        if pps.deblocking_filter_control_present_flag {
            bits.write_ue(1)?;
        }
        Ok(())
    }

    /// The NAL unit after its header, with emulation prevention.
    fn write_slice(&self, nal: &mut Vec<u8>) -> io::Result<()> {
        let mut bits = BitWriter::new(ByteWriter::new(nal));
        self.write_header(&mut bits)?;
        if self.pps.entropy_coding_mode_flag {
            while bits.writer().is_none() {
                bits.write_bit(true)?;
            }
            write_cabac_skips(self.macroblocks, &mut bits)?;
        } else {
            bits.write_ue(self.macroblocks)?;
        }
        bits.write_rbsp_trailing_bits()
    }
}

impl Iterator for SkipFrames {
    type Item = Bytes;

    fn next(&mut self) -> Option<Bytes> {
        self.count = self.count.wrapping_add(1);
        let mut unit = vec![0, 0, 0, 0, HEADER];
        self.write_slice(&mut unit).ok()?;
        let length = unit.len() as u32 - 4;
        unit[..4].copy_from_slice(&length.to_be_bytes());
        Some(unit.into())
    }
}

/// Encodes `mb_skip_flag` and `end_of_slice_flag` of each macroblock (9.3.4). Only probable values occur before the end,
/// so the low end of the interval stays 0, and each renormalisation writes a zero.
fn write_cabac_skips(macroblocks: u32, bits: &mut impl BitWrite) -> io::Result<()> {
    let mut range = 510_u32;
    let mut renormalise = |range: &mut u32| {
        while *range < 256 {
            *range <<= 1;
            bits.write_bit(false)?;
        }
        io::Result::Ok(())
    };
    for index in 0..macroblocks as usize {
        if index > 0 {
            renormalise(&mut range)?;
        }
        range -= LPS_RANGES[index.min(LPS_RANGES.len() - 1)][range as usize >> 6 & 3];
        renormalise(&mut range)?;
        range -= 2;
    }
    // The last of the nine bits is the stop bit.
    bits.write_var(8, range >> 1)
}
