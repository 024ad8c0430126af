//! A recording as a reader finds it: by its outline, or by a listing if it has none.

use std::cmp::Reverse;

use crate::index::{Located, Packs};
use crate::listing::{self, Headers, Listing};
use crate::names::{Object, RecordingId};
use crate::outline::Outline;
use crate::store::Store;
use crate::summary::Summary;
use crate::{Error, Result, indexing, pack};

/// Packs that a node reads of a recording without an outline: its last three days.
pub(crate) const MAX_SCANNED_PACKS: usize = 26_000;

/// A recording at one moment.
#[derive(Debug)]
pub struct Recording {
    /// Its id.
    pub id: RecordingId,
    /// Its totals.
    pub summary: Summary,
    pub(crate) outline: Outline,
    /// The segments of the outline's tail.
    pub(crate) tail: Vec<Located>,
}

impl Recording {
    pub(crate) fn new(id: &RecordingId, outline: Outline) -> Self {
        Self { id: id.clone(), summary: Summary::of(&outline), tail: outline.tail.index(), outline }
    }

    /// Reads a recording. Without an outline it has the newest `max_packs` packs; `earlier` saves requests for them.
    pub(crate) async fn load(
        store: &Store,
        id: &RecordingId,
        earlier: Option<&Self>,
        max_packs: usize,
    ) -> Result<Self> {
        match indexing::read(store, id).await? {
            Some(outline) => Ok(Self::new(id, outline)),
            None => Self::scan(store, id, earlier, max_packs).await,
        }
    }

    async fn scan(
        store: &Store,
        id: &RecordingId,
        earlier: Option<&Self>,
        max_packs: usize,
    ) -> Result<Self> {
        let mut listing = Listing::read(store, id).await?;
        let mut known = match earlier {
            Some(earlier) => earlier.headers(),
            None => listing.saved_headers(store, id).await?,
        };
        let bytes = listing.packs.iter().map(|pack| pack.stat.size).sum();
        listing.packs.sort_by_key(|pack| Reverse(pack.name));
        let (mut tail, mut unknown) = (Packs::default(), Vec::new());
        for listed in listing.packs.iter().take(max_packs) {
            match known.remove(&listed.name) {
                Some(entries) => drop(tail.by_name.insert(listed.name, listed.with(entries))),
                None => unknown.push(*listed),
            }
        }
        tail.by_name.extend(listing::read_headers(store, id, unknown).await?);
        let mut found =
            Self::new(id, Outline { tail, chats: listing.chats(), ..Outline::default() });
        found.summary.bytes = bytes;
        if found.tail.is_empty() { Err(Error::NotFound) } else { Ok(found) }
    }

    /// Saves the headers of a recording without an outline, in the format that earlier releases read.
    pub(crate) async fn save_headers(&self, store: &Store) -> Result<()> {
        store.replace(&Object::Index.key(&self.id), pack::frame(&self.headers())).await
    }

    fn headers(&self) -> Headers {
        self.outline.tail.by_name.iter().map(|(name, pack)| (*name, pack.entries.clone())).collect()
    }

    /// Whether a segment of this number is stored.
    pub(crate) fn has(&self, msn: u64) -> bool {
        let mut runs = self.outline.days.iter().flat_map(|day| &day.runs);
        self.tail.binary_search_by_key(&msn, |it| it.segment.msn).is_ok()
            || runs.any(|run| (run.first_msn..=run.last_msn).contains(&msn))
    }
}
