//! Recordings, their settings, and clips.

use serde::{Deserialize, Serialize};

/// `GET /api/v1/recordings`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Recordings {
    /// By room, and the newest of a room first.
    pub recordings: Vec<Recording>,
    /// The next value of `after`, if there may be more.
    pub next: Option<String>,
}

/// The recording of a broadcast.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Recording {
    /// The room.
    pub room: String,
    /// The broadcast's generation.
    pub broadcast: u64,
    /// Time of its start.
    pub start_unix_ms: u64,
    /// Time of its end, so far.
    pub end_unix_ms: u64,
    /// Playing time of its replay.
    pub duration_ms: u64,
    /// Its size in the store.
    pub bytes: u64,
    /// Places where segment numbers are missing.
    pub gaps: usize,
    /// It is under legal hold.
    pub hold: bool,
    /// Path of its replay on any edge.
    pub playlist: String,
}

/// The settings in force for a room.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordingSettings {
    /// It is recorded.
    pub enabled: bool,
    /// Time for which its recordings are kept; 0 is for ever.
    pub retention_s: u64,
}

/// Body of `PUT /api/v1/rooms/{app}/{name}/recording`. An absent field stays as it is.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NewRecordingSettings {
    /// Records it.
    pub enabled: Option<bool>,
    /// Time for which its recordings are kept; 0 is for ever.
    pub retention_s: Option<u64>,
}

/// Body of `POST …/recordings/{broadcast}/clips`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NewClip {
    /// Time of its start.
    pub start_unix_ms: u64,
    /// Its duration.
    pub duration_ms: u64,
}

/// A clip.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Clip {
    /// Its name.
    pub id: String,
    /// Path of its playlist on any edge.
    pub playlist: String,
    /// Path of its MP4 file on any edge.
    pub mp4: String,
}
