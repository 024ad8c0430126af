//! Names of recordings and clips, and the layout of the store. Pure.
//!
//! ```text
//! {app}/{name}/init-{hash}.mp4              init segments
//! {app}/{name}/retention.json               the room's own retention
//! {app}/{name}/visibility/…                 see `crate::visibility`
//! {app}/{name}/{broadcast}/{object}         see `Object`; packs only until the cluster's upgrade is finished
//! {app}/{name}/{broadcast}/{hour}/{pack}    packs by the hour of their end
//! ```
//!
//! A name has one spelling. Objects with any other name are foreign: they are never read or deleted.

use std::fmt;

use serde::{Deserialize, Serialize};
pub use wire::events::RecordingId;

/// Longest clip, in milliseconds; a longer one is refused.
pub const MAX_CLIP_MS: u64 = 3_600_000;

/// An hour.
pub const HOUR_MS: u64 = 3_600_000;
/// A day.
pub const DAY_MS: u64 = 24 * HOUR_MS;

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

impl PackName {
    /// The hour of its end, since 1970.
    #[must_use]
    pub fn hour(self) -> u64 {
        self.end_ms / HOUR_MS
    }

    pub(crate) fn day(self) -> u64 {
        self.end_ms / DAY_MS
    }

    /// Its key: directly in the recording's folder, or in that of its hour.
    #[must_use]
    pub fn key(self, id: &RecordingId, is_flat: bool) -> String {
        let object = Object::Pack(self);
        if is_flat { object.key(id) } else { format!("{id}/{}/{object}", self.hour()) }
    }
}

/// An object of a recording.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Object {
    /// Segments.
    Pack(PackName),
    /// A copy of the newest packs' headers, for a recording without an outline.
    Index,
    /// What the recording consists of.
    Outline,
    /// The headers of the packs that end on this day, since 1970.
    Day(u64),
    /// Its title.
    Title,
    /// A picture of it.
    Cover,
    /// Chat and gifts up to this time, after those of the file before. 0 is the copy that a legal hold makes.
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
        if let Some(day) = name.strip_suffix(".index").and_then(number) {
            return Some(Self::Day(day));
        }
        let fixed =
            [Self::Index, Self::Outline, Self::Title, Self::Cover, Self::Hold, Self::Erased];
        fixed.into_iter().find(|known| known.to_string() == name)
    }

    /// Its key in a recording.
    #[must_use]
    pub fn key(self, id: &RecordingId) -> String {
        format!("{id}/{self}")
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
            Self::Outline => f.write_str("outline.v1"),
            Self::Day(day) => write!(f, "{day}.index"),
            Self::Title => f.write_str("title.json"),
            Self::Cover => f.write_str("cover.jpg"),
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
