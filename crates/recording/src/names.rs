//! Names of recordings and clips, and the layout of the store. Pure.
//!
//! ```text
//! {app}/{name}/init-{hash}.mp4        init segments
//! {app}/{name}/retention.json         the room's own retention
//! {app}/{name}/{broadcast}/{object}   see `Object`
//! ```
//!
//! A name has one spelling. Objects with any other name are foreign: they are never read or deleted.

use std::fmt;

use serde::{Deserialize, Serialize};
use wire::RoomId;

/// Longest clip, in milliseconds; a longer one is refused.
pub const MAX_CLIP_MS: u64 = 3_600_000;

/// The recording of one broadcast.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RecordingId {
    /// The room.
    pub room: RoomId,
    /// The generation of the room's placement.
    pub broadcast: u64,
}

impl RecordingId {
    /// The recording of this broadcast.
    #[must_use]
    pub fn new(room: &RoomId, broadcast: u64) -> Self {
        Self { room: room.clone(), broadcast }
    }

    /// The key of one of its objects.
    #[must_use]
    pub fn key(&self, object: Object) -> String {
        format!("{self}/{object}")
    }
}

impl fmt::Display for RecordingId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.room, self.broadcast)
    }
}

/// The name of a pack. It follows from the content, so two recorders agree on it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct PackName {
    /// Number of its first segment.
    pub first_msn: u64,
    /// Program time of its end.
    pub end_ms: u64,
    /// Checksum of its header.
    pub checksum: u32,
}

/// An object of a recording.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Object {
    /// Segments.
    Pack(PackName),
    /// A copy of the packs' headers, to save requests.
    Index,
    /// Chat and gifts up to this time.
    Chat(u64),
    /// Marks a legal hold.
    Hold,
    /// The tombstone of an erasure: the program time up to which packs are void.
    Erased,
}

impl Object {
    /// Reads a file name.
    #[must_use]
    pub fn parse(name: &str) -> Option<Self> {
        if let Some(stem) = name.strip_suffix(".pack") {
            let [first_msn, end_ms, checksum] = numbers(stem)?;
            let checksum = checksum.try_into().ok()?;
            return Some(Self::Pack(PackName { first_msn, end_ms, checksum }));
        }
        if let Some(stem) = name.strip_suffix(".chat.json") {
            return number(stem).map(Self::Chat);
        }
        [Self::Index, Self::Hold, Self::Erased].into_iter().find(|known| known.to_string() == name)
    }
}

impl fmt::Display for Object {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Pack(name) => {
                write!(f, "{}-{}-{}.pack", name.first_msn, name.end_ms, name.checksum)
            }
            Self::Chat(until_ms) => write!(f, "{until_ms}.chat.json"),
            Self::Index => f.write_str("packs.index"),
            Self::Hold => f.write_str("hold.json"),
            Self::Erased => f.write_str("erased.json"),
        }
    }
}

/// A span of a broadcast. Its name says all about it, so nothing is stored for a clip.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct ClipId {
    /// The broadcast.
    pub broadcast: u64,
    /// Program time of its start.
    pub start_ms: u64,
    /// Its duration.
    pub duration_ms: u64,
}

impl ClipId {
    /// Reads the form of URLs.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let [broadcast, start_ms, duration_ms] = numbers(text)?;
        Some(Self { broadcast, start_ms, duration_ms })
    }
}

impl fmt::Display for ClipId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}-{}", self.broadcast, self.start_ms, self.duration_ms)
    }
}

/// The hash in the file name of an init segment.
#[must_use]
pub fn init_hash(name: &str) -> Option<u64> {
    let digits = name.strip_prefix("init-")?.strip_suffix(".mp4")?;
    u64::from_str_radix(digits, 16).ok().filter(|hash| init_name(*hash) == name)
}

pub(crate) fn init_name(hash: u64) -> String {
    format!("init-{hash:016x}.mp4")
}

/// A number without sign and leading zeros.
#[must_use]
pub fn number(text: &str) -> Option<u64> {
    text.parse().ok().filter(|number: &u64| number.to_string() == text)
}

/// Numbers with hyphens between them.
pub(crate) fn numbers<const N: usize>(text: &str) -> Option<[u64; N]> {
    text.splitn(N, '-').map(number).collect::<Option<Vec<_>>>()?.try_into().ok()
}
