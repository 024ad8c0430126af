//! Tasks of a room's home, and their settings.

use serde::{Deserialize, Serialize};
use wire::{control::PullMode, node_api};

/// `GET /api/v1/rooms/{app}/{name}/targets`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Targets {
    /// The targets, by id.
    pub targets: Vec<Target>,
}

/// A server that a room's stream is pushed to.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Target {
    /// Its name among the room's targets.
    pub id: String,
    /// Its URL without the stream key, which is never shown.
    pub url: String,
    /// Its status.
    #[serde(flatten)]
    pub status: TaskStatus,
}

/// Status of a task; empty when the room's home does not answer.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TaskStatus {
    /// Its state.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub state: Option<TaskState>,
    /// Why it failed last, until it is live again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// Bytes carried at the room's present home.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bytes: Option<u64>,
    /// Begin of its state.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub since_unix_ms: Option<u64>,
    /// Failures since it was last live for a minute.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failures: Option<u32>,
}

impl From<node_api::TaskStatus> for TaskStatus {
    fn from(status: node_api::TaskStatus) -> Self {
        Self {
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
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum TaskState {
    /// It has nothing to do.
    Idle,
    /// It is starting.
    Connecting,
    /// Media flows.
    Live,
    /// It failed and will be tried again.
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

/// Body of `PUT /api/v1/rooms/{app}/{name}/targets/{id}`.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NewTarget {
    /// URL of the server, with or without the stream key.
    pub url: String,
    /// The stream key, where the URL does not end with it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
}

/// `GET /api/v1/rooms/{app}/{name}/transcoding`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Transcoding {
    /// The room's switch; without one its viewers decide.
    pub enabled: Option<bool>,
    /// The ladder at the room's home.
    pub renditions: Vec<Rendition>,
}

/// A rendition that a transcoder makes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rendition {
    /// Its name in URLs.
    pub name: String,
    /// Its status.
    #[serde(flatten)]
    pub status: TaskStatus,
}

/// Body of `PUT /api/v1/rooms/{app}/{name}/transcoding`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NewTranscoding {
    /// As in [`Transcoding`].
    pub enabled: Option<bool>,
}

/// `GET /api/v1/rooms/{app}/{name}/source`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Source {
    /// Its URL without the last part and the query, which are never shown.
    pub url: String,
    /// When it is pulled.
    pub mode: PullMode,
    /// Its status.
    #[serde(flatten)]
    pub status: TaskStatus,
}

/// Body of `PUT /api/v1/rooms/{app}/{name}/source`.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NewSource {
    /// URL of the stream.
    pub url: String,
    /// When to pull it; on demand unless said.
    pub mode: Option<PullMode>,
}
