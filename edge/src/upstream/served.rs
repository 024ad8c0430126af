//! The epochs of feeds that this edge has lately closed. Pure.
//!
//! A feed refuses a source of an earlier epoch, but the room's next feed begins empty. When a partition heals, the old
//! home and its edges offer their stream for a moment more, and would replace a playlist that has already ended.

use std::collections::HashMap;
use std::time::Duration;

use tokio::time::Instant;
use wire::{Epoch, FeedId};

/// Least time for which an epoch is remembered; the most is twice that.
const LIFETIME: Duration = Duration::from_secs(60);

/// The last epoch of each closed feed.
#[derive(Debug)]
pub(super) struct ServedEpochs {
    recent: HashMap<FeedId, Epoch>,
    older: HashMap<FeedId, Epoch>,
    /// Start of the period of `recent`.
    since: Instant,
}

impl ServedEpochs {
    pub(super) fn new(now: Instant) -> Self {
        Self { recent: HashMap::new(), older: HashMap::new(), since: now }
    }

    pub(super) fn insert(&mut self, now: Instant, id: FeedId, epoch: Epoch) {
        self.expire(now);
        self.recent.insert(id, epoch);
    }

    /// The earliest epoch with which a feed may begin.
    pub(super) fn earliest(&mut self, now: Instant, id: &FeedId) -> Epoch {
        self.expire(now);
        self.recent.get(id).or_else(|| self.older.get(id)).copied().unwrap_or_default()
    }

    fn expire(&mut self, now: Instant) {
        if now >= self.since + 2 * LIFETIME {
            *self = Self::new(now);
        } else if now >= self.since + LIFETIME {
            self.older = std::mem::take(&mut self.recent);
            self.since += LIFETIME;
        }
    }
}

#[cfg(test)]
mod tests {
    use wire::RoomId;

    use super::*;

    #[test]
    fn epoch_is_remembered_for_one_to_two_minutes() {
        let [id, other] = ["a", "b"].map(|name| FeedId::from(RoomId::new("live", name).unwrap()));
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        for closed_s in [0, 59, 60, 119, 500] {
            let mut served = ServedEpochs::new(start);
            served.insert(at(closed_s), id.clone(), Epoch(7));
            assert_eq!(served.earliest(at(closed_s), &other), Epoch(0));
            assert_eq!(served.earliest(at(closed_s + 60), &id), Epoch(7), "{closed_s} s");
            assert_eq!(served.earliest(at(closed_s + 120), &id), Epoch(0), "{closed_s} s");
        }
    }
}
