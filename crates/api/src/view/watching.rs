//! The JSON of streams, viewers and broadcasts.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Properties of a stream. Rates cover the last ten seconds and are absent until enough media has arrived.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Stream {
    /// The video track, if any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub video: Option<Video>,
    /// The audio track, if any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub audio: Option<Audio>,
    /// Advice on encoder settings that degrade playback.
    pub warnings: Vec<String>,
}

/// A video track.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Video {
    /// Codec, such as `h264`.
    pub codec: String,
    /// RFC 6381 codec string, such as `avc1.64001f`.
    pub profile: String,
    /// Width, in pixels.
    pub width: u16,
    /// Height, in pixels.
    pub height: u16,
    /// Frame rate, in frames per 1,000 seconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub fps_milli: Option<u32>,
    /// Bit rate, in bits per second.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bitrate_bps: Option<u64>,
    /// Longest keyframe interval, in milliseconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key_interval_ms: Option<u32>,
}

/// An audio track.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Audio {
    /// Codec, such as `aac`.
    pub codec: String,
    /// RFC 6381 codec string, such as `mp4a.40.2`.
    pub profile: String,
    /// Sample rate, in hertz.
    pub sample_rate: u32,
    /// Number of channels.
    pub channels: u8,
    /// Bit rate, in bits per second.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bitrate_bps: Option<u64>,
}

/// The quality of a publisher's connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Uplink {
    /// Round-trip time, in milliseconds. Absent if the publisher does not support its measurement.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rtt_ms: Option<u32>,
    /// Packets lost in the last two seconds before retransmission, per 1,000.
    pub loss_permille: u16,
    /// Losses in this session that retransmission did not repair in time: packets for SRT, video gaps for WHIP.
    pub unrecovered: u64,
    /// Negotiated SRT latency, in milliseconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub latency_ms: Option<u32>,
}

impl From<wire::health::Uplink> for Uplink {
    fn from(uplink: wire::health::Uplink) -> Self {
        let wire::health::Uplink { rtt_ms, loss_permille, unrecovered, latency_ms } = uplink;
        Self { rtt_ms, loss_permille, unrecovered, latency_ms }
    }
}

/// The current viewers of a room.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Viewers {
    /// Room, as `app/name`.
    pub room: String,
    /// Number of viewers.
    pub viewers: u64,
    /// Viewers by protocol, such as `hls`, `llhls`, `flv`, `wsflv`, `rtmp` or `webrtc`.
    pub by_protocol: BTreeMap<String, u64>,
    /// Viewers by the region of their edge.
    pub by_region: BTreeMap<String, u64>,
    /// Viewers by client type: `web`, `miniprogram`, `app`, `bot` or `other`.
    pub by_client: BTreeMap<String, u64>,
    /// Viewers by region, protocol and client type together, the largest group first.
    pub groups: Vec<Group>,
    /// Start of the broadcast at the current home node, in Unix milliseconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub since_unix_ms: Option<u64>,
    /// Peak number of concurrent viewers.
    pub peak_viewers: u64,
    /// Watch time that the edges have stored since the minute of `since_unix_ms`, in minutes.
    pub watched_minutes: u64,
}

/// Viewers with the same region, protocol and client type.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = ViewerGroup)]
pub struct Group {
    /// Region of the edge.
    pub region: String,
    /// Playback protocol.
    pub protocol: String,
    /// Client type.
    pub client: String,
    /// Number of viewers.
    pub viewers: u32,
}

/// A page of finished broadcasts.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Broadcasts {
    /// Broadcasts, ordered by start time.
    pub broadcasts: Vec<Broadcast>,
    /// Totals of the whole time range.
    pub totals: BroadcastTotals,
    /// Value of `after` for the next page; null on the last page.
    #[schema(required)]
    pub next: Option<String>,
}

/// A finished broadcast.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Broadcast {
    /// Room, as `app/name`.
    pub room: String,
    /// Broadcast ID, unique in the room.
    pub id: u64,
    /// Start, in Unix milliseconds.
    pub since_unix_ms: u64,
    /// End, in Unix milliseconds.
    pub until_unix_ms: u64,
    /// Peak number of concurrent viewers.
    pub peak_viewers: u64,
    /// Total watch time, in minutes.
    pub watched_minutes: u64,
    /// Total watch time, in seconds.
    #[serde(default)]
    #[schema(required)]
    pub watched_s: u64,
}

/// Totals over broadcasts.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct BroadcastTotals {
    /// Number of broadcasts.
    pub broadcasts: u64,
    /// Highest peak of concurrent viewers among them.
    pub peak_viewers: u64,
    /// Total watch time, in minutes.
    pub watched_minutes: u64,
    /// Total watch time, in seconds.
    #[serde(default)]
    #[schema(required)]
    pub watched_s: u64,
}
