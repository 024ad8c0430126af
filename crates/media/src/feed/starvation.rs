//! A feed whose upstream has stopped sending its media for lack of capacity, and the gap that this leaves.
//!
//! The manifest continues meanwhile. Skipped segments keep their names and can be fetched later.

use std::sync::atomic::Ordering;

use super::{Feed, MAX_SEGMENTS_LATE, State};
use crate::manifest::Msn;

/// Refused clients that are told apart between two reports; further ones are not counted.
const MAX_REFUSED: usize = 16_384;

impl Feed {
    /// Whether upstream has suspended the media. New viewers should go elsewhere.
    #[must_use]
    pub fn is_starved(&self) -> bool {
        self.shared.is_starved.load(Ordering::Relaxed)
    }

    /// Notes that upstream has suspended the media. Cursors wait, whatever frames arrive.
    pub fn starve(&self) {
        let mut state = self.shared.state.write();
        state.is_starved = true;
        self.shared.is_starved.store(true, Ordering::Relaxed);
        // Wakes the requests that wait for the manifest, so that they can go elsewhere.
        self.publish(state, true, false);
    }

    /// Ends a suspension. Cursors and playlists continue at segment `from`, without waiting for earlier bytes.
    pub fn resume(&self, from: Msn) {
        let mut state = self.shared.state.write();
        state.is_starved = false;
        state.skipped_before = state.skipped_before.max(from);
        self.shared.is_starved.store(false, Ordering::Relaxed);
        self.publish(state, false, false);
    }

    /// Counts a client that was refused because the feed is starved. `client` is a hash that is the same for all
    /// retries of one viewer.
    pub fn note_refused(&self, client: u64) {
        let refused = &mut self.shared.state.write().refused;
        if refused.len() < MAX_REFUSED {
            refused.insert(client);
        }
    }

    /// Number of clients refused since the last call.
    #[must_use]
    pub fn take_refused(&self) -> usize {
        std::mem::take(&mut self.shared.state.write().refused).len()
    }
}

impl State {
    /// Whether the missing bytes of a segment are no longer awaited. A starved feed publishes late rather than never,
    /// which keeps its memory bounded and its head behind those of the feeds that have the bytes.
    pub(super) fn is_skipped(&self, msn: Msn) -> bool {
        let newest = self.announced.last().filter(|_| self.is_starved);
        msn < self.skipped_before
            || newest.is_some_and(|newest| newest.open.msn.0 >= msn.0 + MAX_SEGMENTS_LATE)
    }
}
