//! Packs with their headers, and the index that follows from them: segments in order, each with its place. Pure.
//!
//! Packs may overlap, as after a recorder's restart; an index lists each segment once.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::names::PackName;
use crate::pack::{Digest, Entry, Segment};

/// A stored pack.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pack {
    /// Its size.
    pub size: u64,
    /// Time of its upload.
    pub modified_ms: u64,
    /// It lies directly in the recording's folder.
    pub is_flat: bool,
    /// Its header.
    pub entries: Vec<Entry>,
}

/// Packs, with the init segments that they need.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Packs {
    /// The packs.
    pub by_name: BTreeMap<PackName, Pack>,
    /// Copies of init segments by their hashes, which save readers a request.
    pub inits: BTreeMap<u64, Bytes>,
}

/// The place of a segment's bytes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Place {
    Stored {
        pack: PackName,
        is_flat: bool,
        offset: u64,
        digest: Digest,
    },
    /// It is not stored yet, and comes from the live window.
    Live(Bytes),
}

/// A segment and its place.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Located {
    pub(crate) segment: Segment,
    pub(crate) place: Place,
}

impl Located {
    pub(crate) fn size(&self) -> u64 {
        match &self.place {
            Place::Stored { digest, .. } => digest.len.into(),
            Place::Live(bytes) => bytes.len() as u64,
        }
    }
}

impl Packs {
    /// Its segments by number.
    pub(crate) fn index(&self) -> Vec<Located> {
        let located = self.by_name.iter().flat_map(|(&pack, Pack { is_flat, entries, .. })| {
            entries.iter().map(move |&Entry { segment, offset, digest }| Located {
                segment,
                place: Place::Stored { pack, is_flat: *is_flat, offset, digest },
            })
        });
        resolve(located.collect())
    }

    pub(crate) fn segments(&self) -> impl Iterator<Item = &Segment> {
        self.by_name.values().flat_map(|pack| &pack.entries).map(|entry| &entry.segment)
    }
}

/// One segment for each number. A later home's segment replaces an earlier home's, and voids those after it.
pub(crate) fn resolve(mut all: Vec<Located>) -> Vec<Located> {
    all.sort_by_key(|it| (it.segment.msn, Reverse(it.segment.epoch)));
    all.dedup_by_key(|it| it.segment.msn);
    let (mut previous, mut epoch) = (Segment::default(), 0);
    all.retain(|Located { segment, .. }| {
        epoch = if segment.follows(&previous) { segment.epoch.max(epoch) } else { segment.epoch };
        previous = *segment;
        segment.epoch == epoch
    });
    all
}
