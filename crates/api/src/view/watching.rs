//! The JSON of streams, viewers and broadcasts.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// Properties of a stream. Values that are measured over its last ten seconds are absent until there is enough of
/// it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stream {
    /// Its picture.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub video: Option<Video>,
    /// Its sound.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub audio: Option<Audio>,
    /// Faults that make it play worse than it could, with their remedies.
    pub warnings: Vec<String>,
}

/// The picture of a stream.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Video {
    /// As in `h264`.
    pub codec: String,
    /// As RFC 6381 has it, as in `avc1.64001f`.
    pub profile: String,
    /// In pixels.
    pub width: u16,
    /// In pixels.
    pub height: u16,
    /// Frames in 1000 seconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub fps_milli: Option<u32>,
    /// Bits per second.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bitrate_bps: Option<u64>,
    /// The longest time from one key frame to the next.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key_interval_ms: Option<u32>,
}

/// The sound of a stream.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Audio {
    /// As in `aac`.
    pub codec: String,
    /// As RFC 6381 has it, as in `mp4a.40.2`.
    pub profile: String,
    /// Samples per second.
    pub sample_rate: u32,
    /// Channels.
    pub channels: u8,
    /// Bits per second.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bitrate_bps: Option<u64>,
}

/// `GET /api/v1/rooms/{app}/{name}/viewers`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Viewers {
    /// `app/name`.
    pub room: String,
    /// Number of current viewers.
    pub viewers: u64,
    /// By how they are served: `hls`, `llhls`, `flv`, `wsflv`, `rtmp`.
    pub by_protocol: BTreeMap<String, u64>,
    /// By the region of their edge.
    pub by_region: BTreeMap<String, u64>,
    /// By kind of program: `web`, `miniprogram`, `app`, `bot`, `other`.
    pub by_client: BTreeMap<String, u64>,
    /// The same in full, the largest first.
    pub groups: Vec<Group>,
    /// Begin of the current broadcast, in milliseconds since 1970; at its present home.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub since_unix_ms: Option<u64>,
    /// The most viewers it has had at a time.
    pub peak_viewers: u64,
    /// Minutes it has been watched, by all viewers together.
    pub watched_minutes: u64,
}

/// Viewers with the same protocol, region and kind of program.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Group {
    /// The region of their edge.
    pub region: String,
    /// Their protocol.
    pub protocol: String,
    /// Their kind of program.
    pub client: String,
    /// Their number.
    pub viewers: u32,
}

/// `GET /api/v1/broadcasts`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Broadcasts {
    /// One page, by when they began.
    pub broadcasts: Vec<Broadcast>,
    /// Sums of the whole span.
    pub totals: BroadcastTotals,
    /// Value of `after` for the next page; absent on the last.
    pub next: Option<String>,
}

/// A broadcast that is over.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Broadcast {
    /// `app/name`.
    pub room: String,
    /// Distinguishes the broadcasts of a room.
    pub id: u64,
    /// Its begin, in milliseconds since 1970.
    pub since_unix_ms: u64,
    /// Its end, in milliseconds since 1970.
    pub until_unix_ms: u64,
    /// The most viewers at a time.
    pub peak_viewers: u64,
    /// Minutes watched, by all viewers together.
    pub watched_minutes: u64,
}

/// Sums of broadcasts.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BroadcastTotals {
    /// Their number.
    pub broadcasts: u64,
    /// The most viewers that one of them had at a time.
    pub peak_viewers: u64,
    /// Minutes watched, by all viewers together.
    pub watched_minutes: u64,
}
