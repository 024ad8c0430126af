//! Recordings that play as live rooms.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::{TaskStatus, format};

/// A request to play a recording as a live room.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewPlayout {
    /// The recorded room and the ID of a broadcast or a clip, such as `live/show/17`.
    #[schema(pattern = "^[^/]{1,64}/[^/]{1,64}/[0-9-]{1,62}$")]
    pub recording: String,
    /// Time of the first frame, in Unix milliseconds. By default, it starts within seconds.
    #[schema(value_type = Option<format::Unsigned>)]
    pub start_unix_ms: Option<u64>,
    /// Whether to repeat it until the playout is deleted.
    #[serde(default, rename = "loop")]
    pub loops: bool,
}

/// The playout of a room.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Playout {
    /// The recorded room and the ID of its broadcast.
    pub recording: String,
    /// Time of the first frame, in Unix milliseconds.
    pub start_unix_ms: u64,
    /// Duration of one pass, in milliseconds.
    pub duration_ms: u64,
    /// Whether it repeats.
    #[serde(rename = "loop")]
    pub loops: bool,
    /// Scheduled position in the current pass, in milliseconds. Absent before the start and after the end.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub position_ms: Option<u64>,
    /// Status.
    #[serde(flatten)]
    pub status: TaskStatus,
}
