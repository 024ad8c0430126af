//! What operators attach to a recording: a title, a legal hold, a visibility of its own.

use serde::{Deserialize, Serialize};

use crate::Result;
use crate::names::{Object, RecordingId};
use crate::store::{Store, optional};
use crate::visibility::{Settings, Visibility};

/// Longest title, in characters.
pub const MAX_TITLE_CHARS: usize = 120;

/// The labels of a recording.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Labels {
    /// Its title.
    pub title: Option<String>,
    /// Its legal hold.
    pub hold: Option<Act>,
    /// The visibility that is set for it.
    pub visibility: Option<Visibility>,
}

/// Who did something, when and why.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Act {
    /// Its time.
    pub at_ms: u64,
    /// The caller of the API; empty for a hold of an earlier release.
    pub by: String,
    /// The reason that was given.
    pub reason: Option<String>,
}

impl Labels {
    pub(crate) async fn read(store: &Store, id: &RecordingId, settings: &Settings) -> Result<Self> {
        let key = Object::Title.key(id);
        let (title, hold) = tokio::try_join!(store.get_json(&key), hold(store, id))?;
        Ok(Self { title, hold, visibility: settings.own(Some(id.broadcast)) })
    }
}

/// The legal hold of a recording. Any content is one: earlier releases wrote only a time.
///
/// # Errors
/// If the store fails.
pub async fn hold(store: &Store, id: &RecordingId) -> Result<Option<Act>> {
    Ok(optional(store.get(&Object::Hold.key(id)).await)?.map(|bytes| {
        let at_ms = serde_json::from_slice(&bytes).unwrap_or(0);
        serde_json::from_slice(&bytes).unwrap_or(Act { at_ms, ..Act::default() })
    }))
}
