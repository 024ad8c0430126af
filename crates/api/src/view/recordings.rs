//! Recordings, their settings, and clips.

use recording::{catalog::Item, settings::Policy};
use serde::{Deserialize, Serialize};
use serde_json::Value;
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
    /// Number of time ranges of the broadcast that are missing from the recording.
    pub gaps: usize,
    /// Whether it is under legal hold.
    pub hold: bool,
    /// Path of the VOD playlist on any edge.
    pub playlist: String,
    /// Path of the MP4 file on any edge.
    #[serde(default)]
    pub mp4: String,
    /// `recording` until the broadcast has ended and the recording has been checked against it; `unreadable` if it
    /// cannot be read from the store.
    #[serde(default)]
    #[schema(value_type = format::RecordingState)]
    pub state: String,
    /// Time ranges without media; list responses include only the first 20.
    #[serde(default)]
    pub missing: Vec<MissingRange>,
    /// Title.
    #[schema(required)]
    pub title: Option<String>,
    /// Effective visibility.
    #[serde(default)]
    #[schema(value_type = format::RecordingVisibility)]
    pub visibility: String,
    /// Visibility set on the recording itself.
    #[schema(required, value_type = Option<format::RecordingVisibility>)]
    pub own_visibility: Option<String>,
    /// Time at which the legal hold was placed, in Unix milliseconds.
    #[schema(required)]
    pub hold_unix_ms: Option<u64>,
    /// Who placed the legal hold.
    #[schema(required)]
    pub hold_by: Option<String>,
    /// Reason for the legal hold.
    #[schema(required)]
    pub hold_reason: Option<String>,
    /// Time after which the recording is deleted, in Unix milliseconds; null under a hold or with unlimited retention.
    #[schema(required)]
    pub expires_unix_ms: Option<u64>,
}

impl Recording {
    /// The view of a recording under the rules in force.
    #[must_use]
    pub fn new(item: Item, policy: &Policy) -> Self {
        let (visibility, expires_unix_ms) = (item.visibility(policy), item.expires_ms(policy));
        let Item { id, summary, labels, .. } = item;
        let state = match &summary {
            None => "unreadable",
            Some(summary) if !summary.is_closed => "recording",
            Some(summary) if summary.is_incomplete => "incomplete",
            Some(_) => "ready",
        };
        let (summary, path) =
            (summary.unwrap_or_default(), format!("/{}/replay/{}", id.room, id.broadcast));
        let missing = summary.missing.iter().map(|range| MissingRange {
            start_unix_ms: range.span_ms.start,
            end_unix_ms: range.span_ms.end,
            reason: range.reason().to_owned(),
        });
        let hold = labels.hold.as_ref();
        Self {
            room: id.room.to_string(),
            broadcast: id.broadcast,
            start_unix_ms: summary.span_ms.start,
            end_unix_ms: summary.span_ms.end,
            duration_ms: summary.duration_ms,
            bytes: summary.bytes,
            gaps: summary.gaps,
            hold: hold.is_some(),
            playlist: format!("{path}.m3u8"),
            mp4: format!("{path}.mp4"),
            state: state.to_owned(),
            missing: missing.collect(),
            visibility: visibility.name().to_owned(),
            own_visibility: labels.visibility.map(|own| own.name().to_owned()),
            hold_unix_ms: hold.map(|hold| hold.at_ms),
            hold_by: hold.map(|hold| hold.by.clone()).filter(|by| !by.is_empty()),
            hold_reason: hold.and_then(|hold| hold.reason.clone()),
            expires_unix_ms,
            title: labels.title,
        }
    }
}

/// A range of a broadcast without media.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct MissingRange {
    /// Start, in Unix milliseconds.
    pub start_unix_ms: u64,
    /// End, in Unix milliseconds.
    pub end_unix_ms: u64,
    /// `lost`; `off` if recording was disabled; `absent` if no stream was received.
    pub reason: String,
}

/// Changes to a recording. Omitted fields are unchanged.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct RecordingChange {
    /// New title; an empty string removes the title.
    #[schema(value_type = Option<format::Title>)]
    pub title: Option<String>,
    /// New visibility; `inherit` uses the room's setting.
    #[schema(value_type = Option<format::VisibilityChoice>)]
    pub visibility: Option<String>,
    /// Reason to record in the audit trail.
    #[schema(value_type = Option<format::Reason>)]
    pub reason: Option<String>,
}

/// A deletion that has not removed all objects yet.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PendingErasure {
    /// Object versions that the bucket refuses to delete, for example under Object Lock; 0 if deletion is in progress.
    pub locked_versions: u64,
}

/// A page of a recording's chat.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RecordingChat {
    /// Items with `at_ms`, `user`, and one of `text`, `gift` or `event`. `removed` and `erased` mark items that are
    /// retained only by a legal hold.
    #[schema(value_type = Vec<Object>)]
    pub messages: Vec<Value>,
    /// Value of `from` for the next page; null on the last page.
    #[schema(required)]
    pub next: Option<u64>,
}

/// The recordings that a retention change would delete or trim.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ExpiringRecordings {
    /// Number of affected recordings.
    pub recordings: u64,
    /// Total size of the affected recordings, in bytes.
    pub bytes: u64,
}

/// A page of the recording audit trail.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RecordingAudit {
    /// Entries, newest first.
    pub entries: Vec<RecordingAuditEntry>,
    /// Value of `after` for the next page; null on the last page.
    #[schema(required)]
    pub next: Option<String>,
}

/// An entry in the recording audit trail. It is written before the change is applied.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RecordingAuditEntry {
    /// Time, in Unix milliseconds.
    pub at_unix_ms: u64,
    /// `hold`, `release`, `delete`, `expire`, `trim`, `update` or `settings`.
    pub action: String,
    /// Broadcast ID of the recording, unless the entry is about settings.
    #[schema(required)]
    pub broadcast: Option<u64>,
    /// The API client that made the change, or `retention`.
    pub by: String,
    /// Reason given for the change.
    #[schema(required)]
    pub reason: Option<String>,
    /// The values that were set, or what was removed.
    #[schema(value_type = Object)]
    pub detail: Value,
}

/// Status of the recording catalog.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RecordingCatalog {
    /// Whether the catalog contains all recordings. Until it does, lists are read from the store.
    pub complete: bool,
    /// Number of recordings that a running rebuild has processed.
    #[schema(required)]
    pub visited: Option<u64>,
}

/// A request to rebuild the catalog.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewRecordingCatalog {
    /// Also compare the index of each recording with a listing of its objects.
    #[serde(default)]
    pub verify: bool,
}

/// The effective recording settings of a room.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RecordingSettings {
    /// Whether the room is recorded.
    pub enabled: bool,
    /// Retention, in seconds; 0 keeps recordings indefinitely.
    pub retention_s: u64,
    /// Default visibility of the room's recordings.
    #[serde(default)]
    #[schema(value_type = format::RecordingVisibility)]
    pub visibility: String,
}

/// Changes to a room's recording settings. Omitted fields are unchanged.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewRecordingSettings {
    /// Whether to record the room.
    pub enabled: Option<bool>,
    /// Retention, in seconds; 0 keeps recordings indefinitely.
    #[schema(value_type = Option<format::Unsigned>)]
    pub retention_s: Option<u64>,
    /// Default visibility of the room's recordings; `inherit` uses the app's setting.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<format::VisibilityChoice>)]
    pub visibility: Option<String>,
    /// Reason to record in the audit trail.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<format::Reason>)]
    pub reason: Option<String>,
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
