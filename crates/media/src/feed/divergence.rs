//! A later home whose stream has diverged from the one in the feed.
//!
//! Both sides of a partition can continue a stream, and the next home takes the past of one side. Its manifest cannot
//! be applied to that of the other side, so it replaces it. Playlists then pass through a [`super::Listing`].

use std::sync::Arc;

use super::{Error, Pending, State};
use crate::manifest::{Entry, Manifest};

/// Most segments by which the later home may be behind the published ones. Readers wait until it has caught up; beyond
/// this they are better served by a new feed.
const MAX_SEGMENTS_BEHIND: u64 = 32;

impl State {
    /// Replaces the announced manifest if `batch` is the whole manifest of a later home and does not continue it.
    /// Returns whether it did.
    pub(super) fn replace_if_diverged(&mut self, batch: &[Entry]) -> Result<bool, Error> {
        let Some(later) = diverged(&self.announced, batch) else { return Ok(false) };
        let (theirs, ours) = (later.head().msn, self.published.head().msn);
        if theirs.0 + MAX_SEGMENTS_BEHIND < ours.0 {
            return Err(Error::FarBehind { theirs, ours });
        }
        self.store.replace(&later);
        // Only the segments of the later home are sent unasked; earlier ones are fetched on request.
        let epoch = later.header().epoch;
        let inherited = later.segments().iter().rfind(|segment| segment.open.epoch < epoch);
        let mut pending = Pending::new(batch.into());
        let first_own = inherited.map(|segment| segment.open.msn.next()).unwrap_or_default();
        pending.incomplete_before = pending.incomplete_before.max(first_own);
        self.remember(Arc::clone(&pending.batch));
        self.pending = [pending].into();
        (self.announced, self.is_ahead, self.has_diverged) = (later, true, true);
        Ok(true)
    }
}

fn diverged(known: &Manifest, batch: &[Entry]) -> Option<Manifest> {
    let [Entry::Header(header), Entry::Window(_), ..] = batch else { return None };
    if header.epoch <= known.header().epoch || known.last().is_none() {
        return None;
    }
    let applied = |mut manifest: Manifest| {
        batch.iter().all(|entry| manifest.apply(entry).is_ok()).then_some(manifest)
    };
    let later = applied(Manifest::new(header.clone())).filter(|it| it.last().is_some())?;
    let is_continued = applied(known.clone()).is_some_and(|merged| merged.last() == later.last());
    (!is_continued).then_some(later)
}
