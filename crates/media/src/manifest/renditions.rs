//! Renditions of a stream, as the home lists them for the multivariant playlist.
//!
//! The sound alone is rendered from the stream's own feed. A video rendition has a feed of its own, with the same
//! segments and parts.

use serde::{Deserialize, Serialize};

use crate::track::Track;

/// Video renditions of a room at most.
pub const MAX_RENDITIONS: usize = 8;

/// Longest name of a rendition, in bytes.
const MAX_NAME_BYTES: usize = 16;

/// The renditions of a stream beside the stream itself.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Renditions {
    /// Bit rate of the sound alone, where there is a picture beside it.
    pub audio: Option<BitRate>,
    /// Video renditions, the largest picture first.
    pub video: Vec<VideoRendition>,
}

/// A video rendition.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct VideoRendition {
    /// Its name in URLs, for example `480p`.
    pub name: String,
    /// Its video track. The sound is that of the stream.
    pub track: Track,
    /// Frames per 1000 seconds, if the track says so.
    pub frame_rate_milli: Option<u32>,
    /// Its bit rate, sound included.
    pub rate: BitRate,
    /// Whether the encoder sends its track. If not, its playlist stays for present viewers, with the stream's
    /// own pictures.
    pub is_listed: bool,
}

/// A bit rate, in bits per second.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BitRate {
    /// Peak of any segment: `BANDWIDTH`.
    pub peak_bps: u64,
    /// Mean: `AVERAGE-BANDWIDTH`.
    pub average_bps: u64,
}

impl Renditions {
    /// Video renditions for players that begin now.
    pub fn listed(&self) -> impl Iterator<Item = &VideoRendition> {
        self.video.iter().filter(|rendition| rendition.is_listed)
    }

    /// Whether there is none.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.audio.is_none() && self.video.is_empty()
    }

    /// The reason why no home lists these, if so. Names go into playlists as they are.
    pub(super) fn fault(&self) -> Option<String> {
        let is_allowed = |b: u8| b.is_ascii_lowercase() || b.is_ascii_digit() || b == b'-';
        let is_name =
            |name: &str| (1..=MAX_NAME_BYTES).contains(&name.len()) && name.bytes().all(is_allowed);
        if self.video.len() > MAX_RENDITIONS {
            return Some(format!("more than {MAX_RENDITIONS} video renditions"));
        }
        let bad = self.video.iter().find(|rendition| !is_name(&rendition.name));
        bad.map(|rendition| format!("{:?} is not a valid rendition name", rendition.name))
    }
}
