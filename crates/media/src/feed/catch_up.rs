//! A feed that catches up after an outage. One batch names all the parts that it has missed, and their bytes follow in
//! order. Each part is published as it arrives, so that playlists do not stand until the last one is here.

use super::{Pending, State};
use crate::manifest::Entry;

impl State {
    /// Makes the parts that have arrived a batch of their own, if the first batch continues the published playlist and
    /// still waits for later parts.
    pub(super) fn split_off_arrived(&mut self) {
        let Some(first) = self.pending.front() else { return };
        let is_missing = |entry: &Entry| match entry {
            Entry::Part(part) => self.store.has(part.msn, part.frames_end) == Some(false),
            _ => false,
        };
        let Some(count) = first.batch.iter().position(is_missing) else { return };
        let (arrived, missing) = first.batch.split_at(count);
        let has_part = arrived.iter().any(|entry| matches!(entry, Entry::Part(_)));
        if !has_part || self.is_ahead || !self.published.is_playable() || self.is_ready(first) {
            return;
        }
        // The window moves with the last part; any earlier, it would shorten the playlist by the whole outage.
        let (mut rest, arrived): (Vec<_>, Vec<_>) =
            arrived.iter().cloned().partition(|entry| matches!(entry, Entry::Window(_)));
        let mut then = self.published.clone();
        if arrived.iter().any(|entry| then.apply(entry).is_err()) {
            return;
        }
        rest.extend_from_slice(missing);
        let incomplete_before = first.incomplete_before;
        self.pending.pop_front();
        for batch in [rest, arrived] {
            self.pending.push_front(Pending { batch: batch.into(), incomplete_before });
        }
    }
}
