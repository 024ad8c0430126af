//! Codecs that a track may carry, and the RFC 6381 strings that name them to players.
//!
//! In: codec configuration records as the publisher sent them. Out: parameters and codec strings. Each codec has a
//! module that reads its records and what its frames say of themselves.

pub mod aac;
pub mod ac3;
pub mod av1;
pub mod avc;
mod bits;
pub mod flac;
pub mod hevc;
pub mod nal;
pub mod opus;
pub mod vp9;

use bytes::Bytes;

use crate::error::Error;
use crate::manifest::{MORE_CODECS_SINCE, OLDEST_RENDER_VERSION};
use crate::track::Track;

/// All codecs with a name here. Not all are carried; see [`Codec::since`].
///
/// The discriminants are part of the wire format (manifest version 1): append only.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, serde::Serialize, serde::Deserialize)]
#[non_exhaustive]
pub enum Codec {
    /// H.264 / AVC (ISO/IEC 14496-10).
    Avc,
    /// H.265 / HEVC (ISO/IEC 23008-2).
    Hevc,
    /// AV1.
    Av1,
    /// VP9.
    Vp9,
    /// AAC (ISO/IEC 14496-3), raw access units without ADTS.
    Aac,
    /// Opus (RFC 6716).
    Opus,
    /// MPEG-1/2 audio layer III.
    Mp3,
    /// FLAC.
    Flac,
    /// AC-3 (Dolby Digital).
    Ac3,
    /// E-AC-3 (Dolby Digital Plus).
    Eac3,
}

impl Codec {
    /// The render version from which on frames of this codec are accepted, segmented and served.
    #[must_use]
    pub fn since(self) -> Option<u16> {
        match self {
            Self::Avc | Self::Aac => Some(OLDEST_RENDER_VERSION),
            Self::Mp3 => None,
            _ => Some(MORE_CODECS_SINCE),
        }
    }

    /// Whether this build carries it.
    #[must_use]
    pub fn is_carried(self) -> bool {
        self.since().is_some()
    }

    /// Whether this is a video codec.
    #[must_use]
    pub fn is_video(self) -> bool {
        matches!(self, Self::Avc | Self::Hevc | Self::Av1 | Self::Vp9)
    }

    /// Name for people.
    #[must_use]
    pub fn title(self) -> &'static str {
        match self {
            Self::Avc => "H.264",
            Self::Hevc => "H.265",
            Self::Av1 => "AV1",
            Self::Vp9 => "VP9",
            Self::Aac => "AAC",
            Self::Opus => "Opus",
            Self::Mp3 => "MP3",
            Self::Flac => "FLAC",
            Self::Ac3 => "AC-3",
            Self::Eac3 => "E-AC-3",
        }
    }

    /// Short lower-case name for logs, metrics and the API.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Avc => "h264",
            Self::Hevc => "h265",
            Self::Av1 => "av1",
            Self::Vp9 => "vp9",
            Self::Aac => "aac",
            Self::Opus => "opus",
            Self::Mp3 => "mp3",
            Self::Flac => "flac",
            Self::Ac3 => "ac3",
            Self::Eac3 => "eac3",
        }
    }
}

/// A frame of a codec whose key frames say all that a decoder needs to know.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Frame {
    /// The coded bytes as MP4 has them.
    pub payload: Bytes,
    /// The track by this frame, if decoding can start here.
    pub track: Option<Track>,
}

/// The RFC 6381 name of a track for `CODECS` and for Media Source Extensions, made from the track's
/// own configuration record and never from what metadata claims.
///
/// # Errors
/// When the record cannot be read, or the codec is not carried.
pub fn rfc6381(track: &Track) -> Result<String, Error> {
    match track.codec {
        Codec::Avc => avc::rfc6381(&track.config),
        Codec::Hevc => hevc::rfc6381(&track.config),
        Codec::Av1 => av1::rfc6381(&track.config),
        Codec::Vp9 => vp9::rfc6381(&track.config),
        Codec::Aac => aac::rfc6381(&track.config),
        Codec::Opus => Ok("opus".into()),
        Codec::Flac => Ok("flac".into()),
        Codec::Ac3 => Ok("ac-3".into()),
        Codec::Eac3 => Ok("ec-3".into()),
        Codec::Mp3 => Err(Error::Unsupported { what: "codec string", name: "mp3".into() }),
    }
}
