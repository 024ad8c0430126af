//! A track: one elementary stream of a room, with the codec configuration its decoder needs.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::codec::Codec;

/// The track of a frame. A room has at most one video and one audio track.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum TrackId {
    /// The video track; its timescale is always [`VIDEO_TIMESCALE`].
    Video,
    /// The audio track; its timescale is its sample rate.
    Audio,
}

/// The tracks of a stream that a rendition shows.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub enum Tracks {
    /// All there are.
    #[default]
    All,
    /// The sound alone.
    Audio,
}

/// Ticks per second of every video track, and of every duration in the manifest.
///
/// 90 kHz is the MPEG system clock divided by 300 (ISO/IEC 13818-1, 2.4.2.1); it divides evenly by
/// 24, 25, 30 and 60 fps.
pub const VIDEO_TIMESCALE: u32 = 90_000;

/// One elementary stream and its decoder configuration.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Track {
    /// Its place in the room.
    pub id: TrackId,
    /// The codec of its frames.
    pub codec: Codec,
    /// Ticks per second of its frames' `dts` and `pts`.
    pub timescale: u32,
    /// The codec configuration record: that of MP4's sample entry for video, without the box's header;
    /// `AudioSpecificConfig` for AAC, the identification header for Opus, the stream information block for FLAC, the
    /// content of `dac3` and `dec3` for AC-3 and E-AC-3.
    pub config: Bytes,
    /// Content of the configuration, parsed once at the home.
    pub params: Params,
}

/// Properties of a track for players and playlists.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Params {
    /// Picture size in luma samples after cropping.
    Video {
        /// Width in pixels.
        width: u16,
        /// Height in pixels.
        height: u16,
    },
    /// Audio layout.
    Audio {
        /// Output sample rate in Hz.
        sample_rate: u32,
        /// Number of channels.
        channels: u8,
        /// Samples per frame, for example 1024 for AAC-LC.
        frame_samples: u16,
    },
}
