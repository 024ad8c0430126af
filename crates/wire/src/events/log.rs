//! The store as a log: records in the order in which they were stored, for readers that must miss none.

use serde::{Deserialize, Serialize};

use super::{Detail, Name};

/// A place in the log: the ids of the last gift and the last event before it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogOffset {
    /// Id of the gift.
    pub gift: u64,
    /// Id of the event.
    pub event: u64,
}

/// Requests of a reader of the log. Append only.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum LogRequest {
    /// The end of the log, before which nothing will be stored any more: [`super::Response::Offset`].
    End,
    /// The offset before the first record after this one, which skips deleted records: [`super::Response::Offset`].
    Skip(LogOffset),
    /// Up to [`super::MAX_PAGE`] records of a range, gifts first: [`super::Response::Records`], empty at its end.
    Read(std::ops::Range<LogOffset>),
    /// The same, of erasures alone.
    ReadErasures(std::ops::Range<LogOffset>),
    /// The saved state of a reader, empty at first: [`super::Response::State`].
    Load(Name),
    /// Saves the state of a reader unless it has changed: [`super::Response::Changed`], 1 or 0.
    Save {
        /// The reader.
        name: Name,
        /// The state that was loaded.
        expected: Detail,
        /// The new one.
        state: Detail,
    },
}
