//! Recordings, their settings, and clips.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::format;

/// A page of recordings.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Recordings {
    /// Recordings, ordered by room and then newest first.
    pub recordings: Vec<Recording>,
    /// Value of `after` for the next page; null on the last page.
    #[schema(required)]
    pub next: Option<String>,
}

/// The recording of a broadcast.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Recording {
    /// Room, as `app/name`.
    pub room: String,
    /// Broadcast ID.
    pub broadcast: u64,
    /// Start, in Unix milliseconds.
    pub start_unix_ms: u64,
    /// End of the media recorded so far, in Unix milliseconds.
    pub end_unix_ms: u64,
    /// Playback duration, in milliseconds.
    pub duration_ms: u64,
    /// Stored size, in bytes.
    pub bytes: u64,
    /// Number of gaps in the segment sequence.
    pub gaps: usize,
    /// Whether it is under legal hold.
    pub hold: bool,
    /// Path of the VOD playlist on any edge.
    pub playlist: String,
}

/// The effective recording settings of a room.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RecordingSettings {
    /// Whether the room is recorded.
    pub enabled: bool,
    /// Retention, in seconds; 0 keeps recordings indefinitely.
    pub retention_s: u64,
}

/// A change of a room's recording settings. Absent fields keep their value.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewRecordingSettings {
    /// Whether to record the room.
    pub enabled: Option<bool>,
    /// Retention, in seconds; 0 keeps recordings indefinitely.
    #[schema(value_type = Option<format::Unsigned>)]
    pub retention_s: Option<u64>,
}

/// A request for a clip.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewClip {
    /// Start, in Unix milliseconds.
    #[schema(value_type = format::Unsigned)]
    pub start_unix_ms: u64,
    /// Duration, in milliseconds.
    #[schema(value_type = format::ClipDuration)]
    pub duration_ms: u64,
}

/// A clip of a recording.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Clip {
    /// Clip ID.
    pub id: String,
    /// Path of the HLS playlist on any edge.
    pub playlist: String,
    /// Path of the MP4 file on any edge.
    pub mp4: String,
}
