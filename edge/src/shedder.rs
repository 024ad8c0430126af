//! The rooms and viewers of an edge, for overload protection to shed.

use std::sync::Arc;
use std::time::Duration;

use wire::RoomId;

use crate::room::registry::Rooms;
use crate::session::seats::Seats;

/// Counts and drops an edge's rooms and viewers. Cheap to clone.
#[derive(Clone)]
pub struct Shedder {
    pub(crate) rooms: Arc<Rooms>,
    pub(crate) seats: Arc<Seats>,
}

impl Shedder {
    /// The open rooms, each with the viewers of all its renditions.
    #[must_use]
    pub fn rooms(&self) -> Vec<(RoomId, u64)> {
        let mut rooms = std::collections::HashMap::new();
        for room in self.rooms.all_open() {
            // The viewers of the audio-only rendition are counted in the stream itself.
            if room.tracks() != media::track::Tracks::Audio {
                *rooms.entry(room.id().room.clone()).or_default() += room.viewers();
            }
        }
        rooms.into_iter().collect()
    }

    /// Closes `rooms` with their renditions. Their viewers are new ones when they return.
    pub fn shed_rooms(&self, rooms: &[RoomId]) {
        self.rooms.close(&rooms.iter().collect());
    }

    /// The number of admitted viewers.
    #[must_use]
    pub fn viewers(&self) -> usize {
        self.seats.count()
    }

    /// Drops up to `count` of the newest viewers that are not older than `max_age`; returns how many.
    #[must_use]
    pub fn shed_viewers(&self, count: usize, max_age: Duration) -> usize {
        self.seats.shed(count, max_age)
    }
}

impl std::fmt::Debug for Shedder {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Shedder").finish_non_exhaustive()
    }
}
