//! The index of a recording: its segments in order, and the packs that have them.
//!
//! The listing of the store decides which packs there are. Their headers come from an earlier index, from the saved
//! one, or from the packs. Packs may overlap, as after a recorder's restart; each segment is listed once.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use wire::RoomId;

use crate::names::{Object, PackName, RecordingId, number};
use crate::pack::{self, Entry, Segment};
use crate::store::{PARALLEL_REQUESTS, Stat, Store, optional};
use crate::{Error, Result};

/// Packs in an index, three days of a broadcast; older ones stay in the store and are not listed.
const MAX_PACKS: usize = 26_000;

type Headers = BTreeMap<PackName, Vec<Entry>>;

/// The index.
#[derive(Debug)]
pub struct Index {
    /// The recording.
    pub id: RecordingId,
    /// Its segments by number; never empty.
    pub segments: Vec<Segment>,
    /// Bytes of its packs.
    pub bytes: u64,
    /// It is under legal hold.
    pub is_held: bool,
    /// Program time of the end of its packs.
    pub(crate) end_ms: u64,
    /// The pack of each segment.
    packs: Vec<PackName>,
    headers: Headers,
}

impl Index {
    /// Reads the index, with the headers that `earlier` has.
    ///
    /// # Errors
    /// [`Error::NotFound`] if the recording has no segment.
    pub async fn load(store: &Store, id: &RecordingId, earlier: Option<&Self>) -> Result<Self> {
        let listing = Listing::read(store, id).await?;
        let mut known = earlier.map(|earlier| earlier.headers.clone()).unwrap_or_default();
        if known.is_empty() && listing.has(Object::Index) {
            let saved = optional(store.get(&id.key(Object::Index)).await)?.unwrap_or_default();
            known = pack::unframe(&saved).map(|(headers, _)| headers).unwrap_or_default();
        }
        let (mut headers, mut reads) = (Headers::new(), Vec::new());
        for (name, stat) in listing.packs.iter().rev().take(MAX_PACKS) {
            match known.remove_entry(name) {
                None => reads.push(read_header(store, id, *name, stat.size)),
                header => headers.extend(header),
            }
        }
        let read: Vec<_> =
            stream::iter(reads).buffer_unordered(PARALLEL_REQUESTS).try_collect().await?;
        headers.extend(read.into_iter().flatten());
        let (segments, packs): (Vec<_>, _) = resolve(&headers).into_iter().unzip();
        if segments.is_empty() {
            return Err(Error::NotFound);
        }
        let (bytes, is_held) = (listing.bytes(), listing.has(Object::Hold));
        Ok(Self {
            id: id.clone(),
            segments,
            bytes,
            is_held,
            end_ms: listing.end_ms().unwrap_or(0),
            packs,
            headers,
        })
    }

    pub(crate) async fn save(&self, store: &Store) -> Result<()> {
        store.put(&self.id.key(Object::Index), vec![pack::frame(&self.headers)]).await
    }

    /// The segments of the replay: all but the wait for a publisher that did not return.
    #[must_use]
    pub fn replay(&self) -> &[Segment] {
        let trailing = self
            .segments
            .iter()
            .enumerate()
            .skip(1)
            .rev()
            .take_while(|(_, segment)| segment.filler);
        let wait = trailing.filter(|(_, segment)| segment.discontinuity).last();
        &self.segments[..wait.map_or(self.segments.len(), |(at, _)| at)]
    }

    /// Program time from the start of the replay to its end.
    #[must_use]
    pub fn span_ms(&self) -> std::ops::Range<u64> {
        let start = self.replay().iter().map(|segment| segment.start_ms).min();
        start.unwrap_or(0)..self.replay().iter().map(Segment::end_ms).max().unwrap_or(0)
    }

    /// The place of the segment with this name.
    pub(crate) fn find(&self, msn: u64, epoch: u64) -> Option<(PackName, Entry)> {
        let pack =
            self.packs[self.segments.binary_search_by_key(&msn, |segment| segment.msn).ok()?];
        let is_it = |entry: &&Entry| (entry.segment.msn, entry.segment.epoch) == (msn, epoch);
        Some((pack, *self.headers.get(&pack)?.iter().find(is_it)?))
    }
}

/// The header of a pack; none if the pack is damaged or gone.
async fn read_header(
    store: &Store,
    id: &RecordingId,
    name: PackName,
    size: u64,
) -> Result<Option<(PackName, Vec<Entry>)>> {
    let key = id.key(Object::Pack(name));
    let head = optional(store.get_range(&key, 0..size.min(pack::MAX_HEADER_BYTES)).await)?;
    let Some(head) = head else { return Ok(None) };
    let entries =
        pack::decode(&head, size).inspect_err(|_| tracing::warn!(key, "damaged pack skipped"));
    Ok(entries.ok().map(|entries| (name, entries)))
}

/// One segment for each number. A later home's segment replaces an earlier home's, and voids those after it.
fn resolve(headers: &Headers) -> Vec<(Segment, PackName)> {
    let all = headers
        .iter()
        .flat_map(|(name, entries)| entries.iter().map(|entry| (entry.segment, *name)));
    let mut all: Vec<_> = all.collect();
    all.sort_by_key(|(segment, _)| (segment.msn, Reverse(segment.epoch)));
    all.dedup_by_key(|(segment, _)| segment.msn);
    let (mut previous, mut epoch) = (Segment::default(), 0);
    all.retain(|(segment, _)| {
        epoch = if segment.follows(&previous) { segment.epoch.max(epoch) } else { segment.epoch };
        previous = *segment;
        segment.epoch == epoch
    });
    all
}

/// The objects of a recording.
pub(crate) struct Listing {
    /// All but foreign ones.
    pub(crate) objects: Vec<(Object, Stat)>,
    /// The packs that are not erased.
    pub(crate) packs: BTreeMap<PackName, Stat>,
}

impl Listing {
    pub(crate) async fn read(store: &Store, id: &RecordingId) -> Result<Self> {
        let objects = store.objects(&id.to_string()).await?.into_iter();
        let objects =
            objects.filter_map(|(name, stat)| Some((Object::parse(&name)?, stat))).collect();
        let mut listing = Self { objects, packs: BTreeMap::new() };
        let erased_ms = match listing.has(Object::Erased) {
            true => store.get_json(&id.key(Object::Erased)).await?.unwrap_or(0),
            false => 0_u64,
        };
        for (object, stat) in &listing.objects {
            if let Object::Pack(name) = object
                && name.end_ms > erased_ms
            {
                listing.packs.insert(*name, *stat);
            }
        }
        Ok(listing)
    }

    pub(crate) fn has(&self, wanted: Object) -> bool {
        self.objects.iter().any(|(object, _)| *object == wanted)
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.packs.values().map(|stat| stat.size).sum()
    }

    pub(crate) fn end_ms(&self) -> Option<u64> {
        self.packs.keys().map(|name| name.end_ms).max()
    }
}

/// The broadcasts of a room that have a folder in the store, newest first.
pub(crate) async fn broadcasts(store: &Store, room: &RoomId) -> Result<Vec<u64>> {
    let folders = store.folders(room.as_str()).await?;
    let mut broadcasts: Vec<_> = folders.iter().filter_map(|name| number(name)).collect();
    broadcasts.sort_unstable_by_key(|broadcast| Reverse(*broadcast));
    Ok(broadcasts)
}

/// The rooms that have a folder in the store, by name.
pub(crate) async fn rooms(store: &Store) -> Result<Vec<RoomId>> {
    let mut rooms = Vec::new();
    for app in store.folders("").await? {
        rooms.extend(
            store.folders(&app).await?.iter().filter_map(|name| RoomId::new(&app, name).ok()),
        );
    }
    rooms.sort();
    Ok(rooms)
}
