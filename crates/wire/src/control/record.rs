//! Room records: small values that the cluster keeps for a room, whether it is active or not.
//!
//! A record has a kind, which says who reads it, an id within its kind, and a value that only its reader
//! understands. It may end by itself. Values may hold secrets: they never show in debug output.

use std::fmt;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::RoomId;

/// Longest id of a record, in bytes.
pub const MAX_RECORD_ID_BYTES: usize = 160;
/// Longest value of a record, in bytes.
pub const MAX_RECORD_BYTES: usize = 4224;

/// The reader of a record. Numbers are never given twice.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct RecordKind(pub u8);

impl RecordKind {
    /// A server that the room's stream is pushed to.
    pub const TARGET: Self = Self(1);
    /// A server that the room's stream is pulled from.
    pub const SOURCE: Self = Self(2);
    /// Whether the room is transcoded, whatever its number of viewers.
    pub const TRANSCODING: Self = Self(3);
    /// The encoder that an operator has chosen.
    pub const ENCODER: Self = Self(4);
    /// The broadcast that has had a backup encoder.
    pub const BACKUP: Self = Self(5);
    /// That the room's last stream has ended.
    pub const STREAM_END: Self = Self(6);
    /// Whether the room is recorded, over what the configuration says.
    pub const RECORDING: Self = Self(16);
    /// The recent times in which recording of the room was switched off.
    pub const RECORDING_PAUSES: Self = Self(17);
    /// A ban, mute, mode or key of the room's chat.
    pub const CHAT: Self = Self(8);
    /// The likes of a room whose chat has no members.
    pub const LIKES: Self = Self(9);

    /// Whether its values are URLs with the credentials of other servers, which only origins need.
    #[must_use]
    pub const fn has_secrets(self) -> bool {
        matches!(self, Self::TARGET | Self::SOURCE)
    }
}

/// The value of a record, opaque to the control plane.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct RecordValue(pub Bytes);

impl fmt::Debug for RecordValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "RecordValue({} bytes)", self.0.len())
    }
}

/// A record of a room.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Record {
    /// Its reader.
    pub kind: RecordKind,
    /// Its name among those of its kind.
    pub id: String,
    /// Its value.
    pub value: RecordValue,
    /// Its last second, since 1970; [`NEVER_EXPIRES`](super::NEVER_EXPIRES) if it stays.
    pub until_unix_s: u64,
}

/// The space that the records of a room take.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordUsage {
    /// The room.
    pub room: RoomId,
    /// Bytes that count against the limits.
    pub bytes: u64,
    /// Number of records of each kind.
    pub counts: Vec<(RecordKind, u32)>,
}

impl RecordUsage {
    /// The first wire version in which control nodes report it.
    pub const SINCE: u16 = 6;
}

/// Most rooms with a [`Source`]; origins and edges hold their names.
pub const MAX_SOURCES: usize = 10_000;

/// The server that a room's stream is pulled from: the value of a record of the kind [`RecordKind::SOURCE`].
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Source {
    /// When it is pulled.
    pub mode: PullMode,
    /// Its URL, which may hold secrets.
    pub url: String,
}

/// Times at which a [`Source`] is pulled.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PullMode {
    /// While the room has viewers.
    #[default]
    OnDemand,
    /// All the time.
    Always,
}

impl Source {
    /// The id of its record.
    pub const ID: &str = "source";

    /// The source among the records of a room.
    #[must_use]
    pub fn from_records(records: &[Record]) -> Option<Self> {
        let record = records.iter().find(|record| record.kind == RecordKind::SOURCE)?;
        postcard::from_bytes(&record.value.0).ok()
    }

    /// The value of its record.
    #[must_use]
    pub fn to_value(&self) -> RecordValue {
        RecordValue(postcard::to_vec(self).expect("an enum and a string can be encoded").into())
    }
}
