//! Pages of a room's stored messages.

use std::fmt;
use std::str::FromStr;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// Place of an item in a room's history; written as `ts-o`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct HistoryCursor {
    /// The item's time, in milliseconds since 1970.
    pub at_unix_ms: u64,
    /// Its offset.
    pub offset: u64,
}

/// A page of history.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredMessages {
    /// The Protobuf forms of [`crate::room::Item`], oldest first.
    pub items: Vec<Bytes>,
    /// End of the next page, if there may be one.
    pub next: Option<HistoryCursor>,
}

impl fmt::Display for HistoryCursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.at_unix_ms, self.offset)
    }
}

impl FromStr for HistoryCursor {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let read = || {
            let (at, offset) = text.split_once('-')?;
            Some(Self { at_unix_ms: at.parse().ok()?, offset: offset.parse().ok()? })
        };
        read().ok_or("before must be the `next` value of the previous page, or ts-o of an item")
    }
}
