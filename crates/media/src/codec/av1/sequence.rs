//! The AV1 sequence header (AV1, 5.5): picture size, profile and level, sample format.
//!
//! In: the payload of a sequence header OBU. Out: [`Sequence`]. Fields without use here are passed over in order.

use crate::codec::bits::BitReader;
use crate::codec::nal::MAX_SIDE;
use crate::error::Error;

const SEQUENCE: &str = "AV1 sequence header";

/// `CP_BT_709`, `TC_SRGB` and `MC_IDENTITY`: RGB in full size (6.4.2).
const SRGB: [u32; 3] = [1, 13, 0];

/// Fields that a configuration record repeats (AV1-ISOBMFF, 2.3.3).
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Sequence {
    pub(super) width: u16,
    pub(super) height: u16,
    profile: u8,
    level: u8,
    tier: bool,
    colour: Colour,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
struct Colour {
    high_depth: bool,
    twelve_bit: bool,
    monochrome: bool,
    subsampling: [bool; 2],
    sample_position: u8,
    transfer: u8,
}

impl Sequence {
    pub(super) fn transfer(&self) -> u8 {
        self.colour.transfer
    }

    pub(super) fn parse(payload: &[u8]) -> Result<Self, Error> {
        let mut r = BitReader::new(payload, SEQUENCE);
        let mut sequence = Self { profile: r.bits(3)? as u8, ..Self::default() };
        if sequence.profile > 2 {
            return Err(Error::invalid(SEQUENCE, format!("profile {}", sequence.profile)));
        }
        r.flag()?; // still_picture
        let is_reduced = r.flag()?;
        if is_reduced {
            sequence.level = r.bits(5)? as u8;
        } else {
            sequence.read_operating_points(&mut r)?;
        }
        sequence.read_size(&mut r)?;
        skip_tools(&mut r, is_reduced)?;
        sequence.colour = Colour::read(&mut r, sequence.profile)?;
        Ok(sequence)
    }

    /// Reads level and tier of the first operating point; it has the best picture.
    fn read_operating_points(&mut self, r: &mut BitReader<'_>) -> Result<(), Error> {
        let mut delay_bits = None;
        if r.flag()? {
            r.skip(64)?; // num_units_in_display_tick, time_scale
            if r.flag()? {
                skip_uvlc(r)?; // num_ticks_per_picture_minus_1
            }
            if r.flag()? {
                delay_bits = Some(r.bits(5)? as usize + 1);
                r.skip(42)?; // the rest of decoder_model_info
            }
        }
        let has_display_delay = r.flag()?;
        for index in 0..=r.bits(5)? {
            r.skip(12)?; // operating_point_idc
            let level = r.bits(5)? as u8;
            let tier = level > 7 && r.flag()?;
            if index == 0 {
                (self.level, self.tier) = (level, tier);
            }
            if let Some(bits) = delay_bits
                && r.flag()?
            {
                r.skip(2 * bits + 1)?;
            }
            if has_display_delay && r.flag()? {
                r.skip(4)?;
            }
        }
        Ok(())
    }

    fn read_size(&mut self, r: &mut BitReader<'_>) -> Result<(), Error> {
        let (width_bits, height_bits) = (r.bits(4)? + 1, r.bits(4)? + 1);
        let (width, height) = (r.bits(width_bits)? + 1, r.bits(height_bits)? + 1);
        let side = width.max(height);
        if side > MAX_SIDE {
            let what = "AV1 frame dimension in samples";
            return Err(Error::TooLarge { what, found: side.into(), limit: MAX_SIDE.into() });
        }
        (self.width, self.height) = (width as u16, height as u16);
        Ok(())
    }

    /// The first bytes of the configuration record: marker and version, profile and level, format, no delay.
    pub(super) fn record_header(&self) -> [u8; 4] {
        let colour = self.colour;
        let [x, y] = colour.subsampling;
        let flags = [self.tier, colour.high_depth, colour.twelve_bit, colour.monochrome, x, y];
        let flags = flags.into_iter().fold(0, |bits, flag| bits << 1 | u8::from(flag));
        [0x81, self.profile << 5 | self.level, flags << 2 | colour.sample_position, 0]
    }
}

/// Passes over `uvlc()` (4.10.3).
fn skip_uvlc(r: &mut BitReader<'_>) -> Result<(), Error> {
    let mut zeros = 0;
    while !r.flag()? {
        zeros += 1;
    }
    if zeros < 32 { r.skip(zeros) } else { Ok(()) }
}

/// Passes over the coding tools between picture size and colours.
fn skip_tools(r: &mut BitReader<'_>, is_reduced: bool) -> Result<(), Error> {
    if is_reduced {
        return r.skip(3 + 3);
    }
    if r.flag()? {
        r.skip(4 + 3)?; // lengths of frame ids
    }
    r.skip(3 + 4)?; // superblocks, intra tools; inter tools
    let has_order_hint = r.flag()?;
    if has_order_hint {
        r.skip(2)?;
    }
    // Screen content tools: 2, chosen for each frame, or what the next bit says.
    let screen_content = if r.flag()? { 2 } else { r.bits(1)? };
    if screen_content > 0 && !r.flag()? {
        r.skip(1)?; // seq_force_integer_mv
    }
    if has_order_hint {
        r.skip(3)?;
    }
    r.skip(3) // superres, CDEF, restoration
}

impl Colour {
    /// Reads `color_config()` (5.5.2).
    fn read(r: &mut BitReader<'_>, profile: u8) -> Result<Self, Error> {
        let high_depth = r.flag()?;
        let twelve_bit = profile == 2 && high_depth && r.flag()?;
        let monochrome = profile != 1 && r.flag()?;
        let mut description = [2; 3];
        if r.flag()? {
            for value in &mut description {
                *value = r.bits(8)?;
            }
        }
        let transfer = description[1] as u8;
        let mut colour = Self { high_depth, twelve_bit, monochrome, transfer, ..Self::default() };
        if monochrome {
            colour.subsampling = [true, true];
            return Ok(colour);
        }
        if description == SRGB {
            return Ok(colour);
        }
        r.flag()?; // color_range
        colour.subsampling = match profile {
            0 => [true, true],
            1 => [false, false],
            _ if twelve_bit => {
                let x = r.flag()?;
                [x, x && r.flag()?]
            }
            _ => [true, false],
        };
        if colour.subsampling == [true, true] {
            colour.sample_position = r.bits(2)? as u8;
        }
        Ok(colour)
    }
}
