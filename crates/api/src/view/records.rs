//! The JSON of room records: names and sizes, never values, which may hold stream keys.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// A page of the rooms that have records.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RecordUsage {
    /// Rooms, ordered by name.
    pub rooms: Vec<RoomUsage>,
    /// Total size at which the cluster rejects new records, in bytes.
    pub limit_bytes: u64,
    /// Value of `after` for the next page; null on the last page.
    #[schema(required)]
    pub next: Option<String>,
}

/// Storage used by the records of a room.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RoomUsage {
    /// Room, as `app/name`.
    pub room: String,
    /// Size of the room's records, in bytes.
    pub bytes: u64,
    /// Number of records by kind: `chat`, `recording`, `source`, `target` or `transcoding`.
    pub counts: BTreeMap<String, u32>,
}

/// The records of a room.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RoomRecords {
    /// Records, ordered by kind and ID.
    pub records: Vec<RoomRecord>,
    /// Total size at which the room rejects new records, in bytes.
    pub limit_bytes: u64,
}

/// A stored ban, key, setting, restream target or pull source of a room, without its value.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RoomRecord {
    /// `chat`, `recording`, `source`, `target` or `transcoding`; a number for a kind introduced by a later release.
    pub kind: String,
    /// ID, unique within its kind.
    pub id: String,
    /// Size, in bytes.
    pub bytes: u64,
    /// Expiry, in Unix seconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub until_unix_s: Option<u64>,
    /// Whether the responding node can decode the record's value.
    pub readable: bool,
}
