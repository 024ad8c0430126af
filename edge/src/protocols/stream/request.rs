//! The client's messages of the pushed stream, and their limits. Pure; the fuzzer includes this file.

use std::time::{Duration, Instant};

use serde::Deserialize;
use transport::websocket::frame::{Frame, Opcode};

/// Period of the limits.
pub(super) const PERIOD: Duration = Duration::from_secs(5);
/// Messages in a period; a client that sends more is closed.
const MAX_MESSAGES: u32 = 1_000;
/// Switches and tokens in a period; likewise.
pub(super) const MAX_CHANGES: u32 = 20;

/// A message from the client.
#[derive(Debug, PartialEq, Eq, Deserialize)]
#[serde(tag = "t", rename_all = "lowercase")]
pub(super) enum Request {
    Switch {
        q: String,
        #[serde(default)]
        now: bool,
    },
    Token {
        token: String,
    },
    Pad {
        bytes: u32,
    },
    /// One of a later release.
    #[serde(other)]
    Unknown,
}

/// What a client has requested in the current period.
#[derive(Debug)]
pub(super) struct Quota {
    since: Instant,
    messages: u32,
    changes: u32,
    /// Bytes of padding that it has been sent.
    pub(super) padding_bytes: u64,
}

impl Quota {
    pub(super) fn new(now: Instant) -> Self {
        Self { since: now, messages: 0, changes: 0, padding_bytes: 0 }
    }

    /// Reads a frame within the limits, or returns the reason to close.
    pub(super) fn read(&mut self, frame: &Frame, now: Instant) -> Result<Request, String> {
        if now - self.since >= PERIOD {
            *self = Self::new(now);
        }
        if frame.opcode != Opcode::Text || !frame.last {
            return Err("a message must be text in one frame".to_owned());
        }
        let request = serde_json::from_slice(&frame.payload)
            .map_err(|error| format!("invalid message: {error}"))?;
        self.messages += 1;
        self.changes +=
            u32::from(matches!(request, Request::Switch { .. } | Request::Token { .. }));
        if self.messages > MAX_MESSAGES || self.changes > MAX_CHANGES {
            return Err("too many messages".to_owned());
        }
        Ok(request)
    }
}
