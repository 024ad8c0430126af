//! Tasks of a room's home, and their settings.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;
use wire::{control::PullMode, node_api};

use super::format;

/// The restream targets of a room.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Targets {
    /// Targets, ordered by ID.
    pub targets: Vec<Target>,
}

/// A server that a room is restreamed to.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Target {
    /// Target ID, unique in the room.
    pub id: String,
    /// URL without the stream key, which is never returned.
    pub url: String,
    /// Rendition to restream instead of the original stream, such as `720p`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rendition: Option<String>,
    /// Whether H.265 is sent with codec ID 12 instead of Enhanced RTMP.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub hevc_as_codec_12: bool,
    /// Status.
    #[serde(flatten)]
    pub status: TaskStatus,
}

/// Status of a task; empty while the room's home node is unreachable.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TaskStatus {
    /// Current state. Absent, like the other status fields, while the room's home node is unreachable.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub state: Option<TaskState>,
    /// Cause of the last failure, until the task is live again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// A potential problem with a live task.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub warning: Option<String>,
    /// Bytes transferred at the room's current home node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bytes: Option<u64>,
    /// Start of the current state, in Unix milliseconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub since_unix_ms: Option<u64>,
    /// Number of failures since the task was last live for a minute.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failures: Option<u32>,
}

impl From<node_api::TaskStatus> for TaskStatus {
    fn from(mut status: node_api::TaskStatus) -> Self {
        Self {
            warning: status.reason.take_if(|_| status.state == node_api::TaskState::Live),
            state: Some(match status.state {
                node_api::TaskState::Idle => TaskState::Idle,
                node_api::TaskState::Connecting => TaskState::Connecting,
                node_api::TaskState::Live => TaskState::Live,
                node_api::TaskState::Failed => TaskState::Failed,
            }),
            reason: status.reason,
            bytes: Some(status.bytes),
            since_unix_ms: Some(status.since_unix_ms),
            failures: Some(status.failures),
        }
    }
}

/// State of a task.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum TaskState {
    /// The task has no stream to process.
    Idle,
    /// The task is starting.
    Connecting,
    /// The task is transferring media.
    Live,
    /// The task failed and will be retried.
    Failed,
}

impl TaskState {
    /// The word in JSON.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Idle => "idle",
            Self::Connecting => "connecting",
            Self::Live => "live",
            Self::Failed => "failed",
        }
    }
}

/// A request to restream a room.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewTarget {
    /// RTMP or RTMPS URL, with or without the stream key; or the URL of an SRT listener.
    #[schema(pattern = "^(?:rtmps?://[a-z0-9.-]{1,60}(?::[1-9][0-9]{0,3})?/|srt://)[!-~]{1,900}$")]
    pub url: String,
    /// Stream key, unless the URL ends with it. For SRT, the stream ID.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(pattern = "^[!-~]{1,900}$")]
    pub key: Option<String>,
    /// Rendition to restream instead of the original stream, such as `720p`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(pattern = "^[1-9][0-9]{1,3}p(?:-[2-8])?$")]
    pub rendition: Option<String>,
    /// Whether H.265 is sent with codec ID 12 instead of Enhanced RTMP.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub hevc_as_codec_12: bool,
}

/// The transcoding status of a room.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Transcoding {
    /// The room's override; null if transcoding depends on the number of viewers.
    #[schema(required)]
    pub enabled: Option<bool>,
    /// The renditions of the ABR ladder.
    pub renditions: Vec<Rendition>,
}

/// A transcoded rendition.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Rendition {
    /// Name used in URLs.
    pub name: String,
    /// Status.
    #[serde(flatten)]
    pub status: TaskStatus,
}

/// A change of a room's transcoding override.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewTranscoding {
    /// Forces transcoding on or off. Without it, transcoding depends on the number of viewers.
    pub enabled: Option<bool>,
}

/// The server that a room is pulled from.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Source {
    /// URL without its last segment and query, which are never returned.
    pub url: String,
    /// Whether the stream is pulled continuously or only while the room has viewers.
    #[schema(value_type = format::PullMode)]
    pub mode: PullMode,
    /// Status.
    #[serde(flatten)]
    pub status: TaskStatus,
}

/// A request to pull a room from another server.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewSource {
    /// HTTP-FLV, HLS, RTMP, RTSP or SRT URL of the stream.
    #[schema(pattern = "^(?:rtmps?|https?|rtsp|srt)://[!-~]{1,2000}$")]
    pub url: String,
    /// Whether to pull continuously or, by default, only while the room has viewers.
    #[schema(value_type = Option<format::PullMode>)]
    pub mode: Option<PullMode>,
}
