//! Video of NAL units, H.264 and H.265: what the two have in common.
//!
//! In: access units and configuration records. Out: access units in one clean form ([`unit`]) and the
//! [`DecoderConfig`] that tracks are made of. The records themselves are read in [`avc`] and [`hevc`].

pub mod avc;
mod cue;
pub mod hevc;
#[cfg(test)]
pub(super) mod samples;
mod sei;
mod unit;

use bytes::{BufMut as _, Bytes};

pub use cue::Cue;
use unit::without_start_code;
pub use unit::{AccessUnit, Framing, nal_units};

use crate::error::Error;
use crate::track::{Codec, Params, Track, TrackId, VIDEO_TIMESCALE};

/// The largest configuration record accepted: it travels in a manifest entry
/// ([`crate::manifest::MAX_ENTRY_BYTES`]). Real ones have 30 to 200 bytes.
pub const MAX_RECORD_BYTES: usize = 32 * 1024;

/// The largest parameter set accepted within a record.
pub const MAX_PARAMETER_SET_BYTES: usize = 16 * 1024;

/// The largest picture accepted, in luma samples on either side.
pub const MAX_SIDE: u32 = 8192;

/// A codec whose access units consist of NAL units.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum NalCodec {
    /// H.264.
    #[default]
    Avc,
    /// H.265.
    Hevc,
}

impl NalCodec {
    /// The codec, if it is one of these.
    #[must_use]
    pub fn of(codec: Codec) -> Option<Self> {
        match codec {
            Codec::Avc => Some(Self::Avc),
            Codec::Hevc => Some(Self::Hevc),
            _ => None,
        }
    }

    /// The codec among all.
    #[must_use]
    pub fn codec(self) -> Codec {
        match self {
            Self::Avc => Codec::Avc,
            Self::Hevc => Codec::Hevc,
        }
    }

    /// Reads a configuration record.
    ///
    /// # Errors
    /// As [`avc::parse`].
    pub fn parse(self, record: &[u8]) -> Result<DecoderConfig, Error> {
        match self {
            Self::Avc => avc::parse(record),
            Self::Hevc => hevc::parse(record),
        }
    }

    /// The configuration that the parameter sets within a clean access unit make, `known` being the one in
    /// force. `None` when they say nothing new.
    ///
    /// # Errors
    /// As [`Self::parse`], and when there is an SPS without a PPS.
    pub fn in_band(
        self,
        payload: &[u8],
        known: Option<&DecoderConfig>,
    ) -> Result<Option<DecoderConfig>, Error> {
        let known = known.map(|known| &known.record[..]);
        match self {
            Self::Avc => avc::in_band(payload, known),
            Self::Hevc => hevc::in_band(payload, known),
        }
    }

    /// A clean access unit that, if it is a key frame, has the parameter sets of `record`. Players that keep their first
    /// init segment can decode a new configuration only from these.
    ///
    /// # Errors
    /// When the access unit or the record is malformed.
    pub fn with_parameter_sets(self, record: &[u8], payload: &Bytes) -> Result<Bytes, Error> {
        match AccessUnit::inspect(self, payload)?.is_key() {
            true => self.add_parameter_sets(record, payload),
            false => Ok(payload.clone()),
        }
    }

    /// As [`Self::with_parameter_sets`], for any frame.
    ///
    /// # Errors
    /// When the access unit or the record is malformed.
    pub fn add_parameter_sets(self, record: &[u8], payload: &Bytes) -> Result<Bytes, Error> {
        let unit = AccessUnit::inspect(self, payload)?;
        let mut types = (0..64).filter(|kind| self.parameter_set_types() >> kind & 1 == 1);
        if types.all(|kind| unit.has(kind)) {
            return Ok(payload.clone());
        }
        let sets = match self {
            Self::Avc => avc::parameter_sets(record)?,
            Self::Hevc => hevc::parameter_sets(record)?,
        };
        // A delimiter must stay first.
        let first = nal_units(payload, 4).next().transpose()?;
        let at = first.filter(|nal| self.is_delimiter(nal)).map_or(0, |nal| 4 + nal.len());
        let added: usize = sets.iter().map(|set| 4 + set.len()).sum();
        let mut out = Vec::with_capacity(payload.len() + added);
        out.put_slice(&payload[..at]);
        for set in sets {
            out.put_u32(set.len() as u32);
            out.put_slice(set);
        }
        out.put_slice(&payload[at..]);
        Ok(out.into())
    }

    /// The header of a NAL unit with filler data.
    pub(crate) fn filler_header(self) -> &'static [u8] {
        match self {
            Self::Avc => &[0x0c],
            Self::Hevc => &[0x4c, 0x01],
        }
    }

    /// An access unit delimiter that allows slices of any type.
    pub(crate) fn delimiter(self) -> &'static [u8] {
        match self {
            Self::Avc => &[0x09, 0xf0],
            Self::Hevc => &[0x46, 0x01, 0x50],
        }
    }

    pub(crate) fn is_delimiter(self, nal: &[u8]) -> bool {
        self.nal_type(nal) == self.nal_type(self.delimiter())
    }

    /// `nal_unit_type` of a NAL unit; none of an empty one.
    fn nal_type(self, nal: &[u8]) -> Option<u8> {
        let header = nal.first()?;
        Some(match self {
            Self::Avc => header & 0x1f,
            Self::Hevc => header >> 1 & 0x3f,
        })
    }

    /// Whether a NAL unit is a part of a picture other than its first.
    fn continues_picture(self, nal: &[u8]) -> bool {
        match self {
            Self::Avc => avc::continues_picture(nal),
            Self::Hevc => hevc::continues_picture(nal),
        }
    }

    pub(crate) fn is_slice(self, nal: &[u8]) -> bool {
        self.nal_type(nal).is_some_and(|kind| self.picture_types() >> kind & 1 == 1)
    }

    /// Whether a NAL unit starts an access unit if it follows a slice (H.264, 7.4.1.2.3; H.265, 7.4.2.4.4).
    pub(crate) fn may_start_access_unit(self, nal: &[u8]) -> bool {
        match (self, self.nal_type(nal)) {
            (Self::Avc, Some(6..=9 | 14..=18)) | (Self::Hevc, Some(32..=35 | 39)) => true,
            _ => self.is_slice(nal) && !self.continues_picture(nal),
        }
    }

    /// Types at which decoding can start, one bit each.
    fn key_types(self) -> u64 {
        match self {
            Self::Avc => avc::KEY_TYPES,
            Self::Hevc => hevc::KEY_TYPES,
        }
    }

    /// Types that hold a part of a picture, one bit each.
    fn picture_types(self) -> u64 {
        match self {
            Self::Avc => avc::PICTURE_TYPES,
            Self::Hevc => hevc::PICTURE_TYPES,
        }
    }

    fn parameter_set_types(self) -> u64 {
        match self {
            Self::Avc => avc::PARAMETER_SET_TYPES,
            Self::Hevc => hevc::PARAMETER_SET_TYPES,
        }
    }

    fn filler_type(self) -> u8 {
        match self {
            Self::Avc => avc::FILLER_TYPE,
            Self::Hevc => hevc::FILLER_TYPE,
        }
    }
}

/// A decoder configuration, checked and normalised.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DecoderConfig {
    /// The codec it is for.
    pub codec: NalCodec,
    /// The record with `lengthSizeMinusOne` 3, reserved bits set and no trailing bytes: what init
    /// segments and FLV sequence headers carry. Equal configurations have equal records.
    pub record: Bytes,
    /// Bytes of each NAL unit's length in the publisher's access units: 1, 2 or 4; see [`Framing`].
    pub length_size: u8,
    /// Picture width in luma samples after cropping.
    pub width: u16,
    /// Picture height in luma samples after cropping.
    pub height: u16,
    /// Frames per 1000 seconds, when the stream promises a fixed rate (VUI `fixed_frame_rate_flag`).
    pub frame_rate_milli: Option<u32>,
    /// Sample format that few players can show.
    pub rare_format: Option<RareFormat>,
    /// Whether the pictures of H.264 may consist of two fields.
    pub is_interlaced: bool,
}

/// A picture format that phones and browsers do not surely play: outside 4:2:0, or with more than 8 bits in H.264.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum RareFormat {
    /// Chroma in half the width.
    Yuv422,
    /// Chroma in full size.
    Yuv444,
    /// Samples of more than 8 bits.
    HighBitDepth,
}

impl DecoderConfig {
    /// The video track this configuration describes.
    #[must_use]
    pub fn track(&self) -> Track {
        Track {
            id: TrackId::Video,
            codec: self.codec.codec(),
            timescale: VIDEO_TIMESCALE,
            config: self.record.clone(),
            params: Params::Video { width: self.width, height: self.height },
        }
    }
}
