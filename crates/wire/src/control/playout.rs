//! A recording that plays as a live room.
//!
//! It is stored as the room's [`Source`], so that it is listed, placed and opened like a pull.

use std::ops::Range;

use serde::{Deserialize, Serialize};

use super::{PullMode, Source};
use crate::events::RecordingId;

const SCHEME: &str = "playout:";

/// What plays when. The position at any time follows from it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Playout {
    /// Random; it names the push at every home.
    pub id: u64,
    /// The recording.
    pub recording: RecordingId,
    /// The program time of its part that plays.
    pub span_ms: Range<u64>,
    /// The playing time of that part.
    pub duration_ms: u64,
    /// The time at which its first frame is due.
    pub start_unix_ms: u64,
    /// Whether it repeats.
    pub loops: bool,
}

impl Playout {
    /// Time before its start from which its room is opened.
    pub const LEAD_MS: u64 = 10_000;

    /// None if the source is a server.
    #[must_use]
    pub fn from_source(source: &Source) -> Option<Self> {
        serde_json::from_str(source.url.strip_prefix(SCHEME)?).ok()
    }

    /// Its stored form.
    #[must_use]
    pub fn to_source(&self) -> Source {
        let json = serde_json::to_string(self).expect("plain fields have a JSON form");
        Source { mode: PullMode::Always, url: format!("{SCHEME}{json}") }
    }

    /// None for a loop.
    #[must_use]
    pub fn end_unix_ms(&self) -> Option<u64> {
        (!self.loops).then(|| self.start_unix_ms.saturating_add(self.duration_ms))
    }

    /// Whether it has ended.
    #[must_use]
    pub fn is_over(&self, now_unix_ms: u64) -> bool {
        self.end_unix_ms().is_some_and(|end| now_unix_ms >= end)
    }

    /// Whether it needs its room.
    #[must_use]
    pub fn is_due(&self, now_unix_ms: u64) -> bool {
        now_unix_ms + Self::LEAD_MS >= self.start_unix_ms && !self.is_over(now_unix_ms)
    }
}
