//! Packs: whole segments, byte for byte as live, behind a header that describes them. Pure.
//!
//! `TWP1`, the header's length and CRC-32 (big-endian), the header (postcard), the segments. A pack describes itself,
//! so there is no index that a crash could tear.

use std::sync::Arc;

use bytes::Bytes;
use media::feed::Part;
use media::fmp4;
use media::manifest::SegmentMeta;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use sha1::{Digest as _, Sha1};

use crate::names::{PackName, init_hash};
use crate::{Error, Result};

const MAGIC: &[u8; 4] = b"TWP1";

/// Segments in a pack; further ones go into the next.
pub const MAX_SEGMENTS: usize = 64;

/// Bytes that hold the header of [`MAX_SEGMENTS`] segments.
pub const MAX_HEADER_BYTES: u64 = 4096;

/// Description of a complete segment.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Segment {
    /// Media sequence number.
    pub msn: u64,
    /// The epoch in its name.
    pub epoch: u64,
    /// Program time of its start.
    pub start_ms: u64,
    /// Duration in 90 kHz ticks.
    pub duration: u32,
    /// Hash of its init segment.
    pub init: u64,
    /// A discontinuity stands before it.
    pub discontinuity: bool,
    /// It begins with a key frame.
    pub independent: bool,
    /// It is silence and a held picture, made while the publisher was away.
    pub filler: bool,
}

impl Segment {
    /// Describes a segment of a live manifest, with its init segment; none while it is open.
    #[must_use]
    pub fn of(meta: &SegmentMeta) -> Option<(Self, Bytes)> {
        let duration = meta.duration.filter(|_| !meta.parts.is_empty())?;
        let init = fmp4::init(&meta.config).ok()?;
        let segment = Self {
            msn: meta.open.msn.0,
            epoch: meta.name_epoch().0,
            start_ms: meta.open.pdt_ms,
            duration,
            init: init_hash(&fmp4::init_name(&init))?,
            discontinuity: meta.open.discontinuity,
            independent: meta.starts_independent(),
            filler: false,
        };
        Some((segment, init))
    }

    /// Program time of its end.
    #[must_use]
    pub fn end_ms(&self) -> u64 {
        self.start_ms.saturating_add(u64::from(self.duration) / 90)
    }

    /// Whether its number is the one after that of `previous`.
    #[must_use]
    pub fn follows(&self, previous: &Self) -> bool {
        self.msn.checked_sub(1) == Some(previous.msn)
    }
}

/// The bytes of a segment, as an edge serves them.
pub(crate) fn render(parts: &[Arc<Part>]) -> Result<Bytes> {
    let pieces = parts.iter().map(|part| part.fmp4().map_err(Error::unavailable));
    Ok(pieces.collect::<Result<Vec<_>>>()?.concat().into())
}

/// Length and checksum of a segment's bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Digest {
    pub(crate) len: u32,
    checksum: u32,
}

impl Digest {
    /// That of `bytes`.
    #[must_use]
    pub fn of(bytes: &[u8]) -> Self {
        Self { len: bytes.len() as u32, checksum: crc32fast::hash(bytes) }
    }
}

/// A segment and its place.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    /// The segment.
    pub segment: Segment,
    /// Position of its bytes in the pack.
    pub offset: u64,
    /// Their length and checksum.
    pub digest: Digest,
}

/// Makes a pack: its name and its bytes, in pieces.
#[must_use]
pub fn encode(segments: &[(Segment, Bytes)]) -> (PackName, Vec<Bytes>) {
    let header: Vec<_> =
        segments.iter().map(|(segment, bytes)| (*segment, Digest::of(bytes))).collect();
    let header = frame(&header);
    let [a, b, c, d, ..] = Sha1::digest(&header).0;
    let name = PackName {
        first_msn: segments.first().map_or(0, |(first, _)| first.msn),
        end_ms: segments.last().map_or(0, |(last, _)| last.end_ms()),
        checksum: u32::from_be_bytes([a, b, c, d]),
    };
    (name, [header].into_iter().chain(segments.iter().map(|(_, bytes)| bytes.clone())).collect())
}

/// Reads the header from the first bytes of a pack of `size` bytes.
///
/// # Errors
/// [`Error::Damaged`], also if the pack is not as long as its header says.
pub fn decode(head: &[u8], size: u64) -> Result<Vec<Entry>> {
    let (header, header_len): (Vec<(Segment, Digest)>, _) = unframe(head)?;
    let mut offset = header_len as u64;
    let mut entries = Vec::with_capacity(header.len());
    for (segment, digest) in header {
        entries.push(Entry { segment, offset, digest });
        offset += u64::from(digest.len);
    }
    if offset == size { Ok(entries) } else { Err(Error::Damaged("pack")) }
}

/// Encodes a value with its length and checksum.
pub(crate) fn frame(value: &impl Serialize) -> Bytes {
    let body = postcard::to_vec(value).expect("numbers and lists can be encoded");
    let Digest { len, checksum } = Digest::of(&body);
    [&MAGIC[..], &len.to_be_bytes(), &checksum.to_be_bytes(), &body].concat().into()
}

/// Decodes the value at the start of `bytes`, and says how many bytes it took.
pub(crate) fn unframe<T: DeserializeOwned>(bytes: &[u8]) -> Result<(T, usize)> {
    let read = || {
        let (len, rest) = bytes.strip_prefix(MAGIC)?.split_first_chunk()?;
        let (checksum, rest) = rest.split_first_chunk()?;
        let (body, rest) = rest.split_at_checked(u32::from_be_bytes(*len) as usize)?;
        let body = (crc32fast::hash(body) == u32::from_be_bytes(*checksum)).then_some(body)?;
        Some((postcard::from_bytes(body).ok()?, bytes.len() - rest.len()))
    };
    read().ok_or(Error::Damaged("header"))
}
