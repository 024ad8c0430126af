//! Codecs that a track may carry, and the RFC 6381 strings that name them to players.
//!
//! In: codec configuration records as the publisher sent them. Out: parameters and codec strings. Each codec has a
//! module that reads its records and what its frames say of themselves.

pub mod aac;
pub mod ac3;
pub mod av1;
mod bits;
pub mod flac;
pub mod nal;
pub mod opus;
pub mod vp9;

use bytes::Bytes;

pub use self::nal::{avc, hevc};
use crate::error::Error;
use crate::manifest::{MORE_CODECS_SINCE, OLDEST_RENDER_VERSION};
pub use crate::track::Codec;
use crate::track::Track;

impl Codec {
    /// The render version from which on frames of this codec are accepted, segmented and served.
    #[must_use]
    pub fn since(self) -> Option<u16> {
        match self {
            Self::Avc | Self::Aac => Some(OLDEST_RENDER_VERSION),
            Self::Mp3 | Self::Alaw | Self::Mulaw => None,
            _ => Some(MORE_CODECS_SINCE),
        }
    }

    /// Whether this build carries it.
    #[must_use]
    pub fn is_carried(self) -> bool {
        self.since().is_some()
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
        Codec::Mp3 | Codec::Alaw | Codec::Mulaw => {
            Err(Error::Unsupported { what: "codec string", name: track.codec.name().into() })
        }
    }
}

/// The `VIDEO-RANGE` of an HDR track (RFC 8216bis, 4.4.6.2), by its transfer characteristics (ISO/IEC 23091-2).
#[must_use]
pub fn hdr_range(track: &Track) -> Option<&'static str> {
    let transfer = match track.codec {
        Codec::Avc => avc::transfer(&track.config),
        Codec::Hevc => hevc::transfer(&track.config),
        Codec::Av1 => av1::transfer(&track.config),
        Codec::Vp9 => vp9::transfer(&track.config),
        _ => None,
    };
    match transfer? {
        16 => Some("PQ"),
        18 => Some("HLG"),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::track::{Params, TrackId};

    #[test]
    fn range_is_read_from_each_codec() {
        // A record that lists one SPS.
        let hevc = |sps: &str| format!("{}01a10001{:04x}{sps}", "00".repeat(22), sps.len() / 2);
        let x265 = "42010101600000030090000003000003001ea010206165959a49";
        for (codec, record, expected) in [
            (Codec::Hevc, hevc(&format!("{x265}32bc05a84880482000000300200000030141")), Some("PQ")),
            // With scaling lists and an explicit aspect ratio.
            (
                Codec::Hevc,
                hevc(&format!("{x265}395ffe000e000ad424482410000003001000000300a080")),
                Some("HLG"),
            ),
            (Codec::Hevc, hevc(&format!("{x265}32")), None),
            (Codec::Av1, "81000c000a0d0000000337fbe6d7c884880482".to_owned(), Some("PQ")),
            (Codec::Vp9, "01000000000a820912090000".to_owned(), Some("HLG")),
            (Codec::Vp9, "01000000000a820101010000".to_owned(), None),
        ] {
            let track = Track {
                id: TrackId::Video,
                codec,
                timescale: 90_000,
                config: nal::samples::bytes(&record).into(),
                params: Params::Video { width: 128, height: 96 },
            };
            assert_eq!(hdr_range(&track), expected, "{record}");
        }
    }
}
