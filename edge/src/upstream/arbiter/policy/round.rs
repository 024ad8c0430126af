//! The feeds that yield, those that they yield to, and the times of gauges. Pure.

use std::collections::{HashMap, HashSet};
use std::hash::Hash;
use std::time::Duration;

use tokio::time::Instant;
use wire::replica::Verdict;

use super::{Feed, State};

/// First and longest wait for gauges.
const FIRST_WAIT: Duration = Duration::from_secs(5);
const MAX_WAIT: Duration = Duration::from_secs(20);
/// Time after the last gauges for which a short feed postpones the next. Its own link may be what delays it.
const MAX_POSTPONEMENT: Duration = Duration::from_secs(40);
/// Time in which a suspended feed resumes if yielding helps it.
const RESUME_TIME: Duration = Duration::from_secs(10);

/// Lasts while feeds yield or are on probation, or a favoured one is short.
#[derive(Debug)]
pub(super) struct Round<K> {
    yielding: HashSet<K>,
    /// The feeds that the capacity is for, and when each became so or last played.
    favoured: HashMap<K, Instant>,
    /// The end of the last gauges, the wait after them, and the start of the next.
    gauged_at: Instant,
    wait: Duration,
    gauge_at: Instant,
    /// The capacity at the start, and the rates of the feeds that have stopped playing since.
    capacity: u64,
    freed: u64,
}

impl<K: Clone + Eq + Hash> Round<K> {
    pub(super) fn new(now: Instant, capacity: u64) -> Self {
        let (yielding, favoured) = Default::default();
        Self {
            yielding,
            favoured,
            gauged_at: now,
            wait: FIRST_WAIT,
            gauge_at: now,
            capacity,
            freed: 0,
        }
    }

    pub(super) fn verdict(&self, key: &K) -> Verdict {
        match self.favoured.contains_key(key) {
            _ if self.yielding.contains(key) => Verdict::Yields,
            true => Verdict::Favoured,
            false => Verdict::Competes,
        }
    }

    pub(super) fn favour(&mut self, now: Instant, feed: &Feed<K>) {
        self.favoured.entry(feed.key.clone()).or_insert(now);
    }

    pub(super) fn have_yield(&mut self, now: Instant, feed: &Feed<K>, needy: &Feed<K>) {
        if self.yielding.is_empty() {
            (self.gauged_at, self.gauge_at) = (now, now + self.wait);
        }
        self.yielding.insert(feed.key.clone());
        self.favoured.remove(&feed.key);
        self.favour(now, needy);
        if feed.state != State::Suspended {
            self.freed = self.freed.saturating_add(feed.rate);
        }
    }

    pub(super) fn let_return(&mut self, feed: &Feed<K>) {
        self.yielding.remove(&feed.key);
        self.freed = self.freed.saturating_sub(feed.rate);
    }

    /// What feeds have yielded counts, or one after the other would yield to a link that cannot use it.
    pub(super) fn capacity(&self, measured: u64) -> u64 {
        measured.max(self.capacity.min(measured.saturating_add(self.freed)))
    }

    /// Returns whether `feed` is favoured, and stays suspended nevertheless. Call it at each tick.
    pub(super) fn is_unhelped(&mut self, now: Instant, feed: &Feed<K>) -> bool {
        let Some(played_at) = self.favoured.get_mut(&feed.key) else { return false };
        if feed.state != State::Suspended {
            *played_at = now;
        }
        now >= *played_at + RESUME_TIME
    }

    pub(super) fn is_gauging(&self, now: Instant) -> bool {
        now >= self.gauge_at && !self.yielding.is_empty()
    }

    pub(super) fn end_gauging(&mut self, now: Instant) {
        self.wait = (2 * self.wait).min(MAX_WAIT);
        (self.gauged_at, self.gauge_at) = (now, now + self.wait);
    }

    /// Ends or postpones gauges, because a favoured feed needs the spare capacity to catch up.
    pub(super) fn postpone_gauging(&mut self, now: Instant) {
        let latest = self.gauged_at + MAX_POSTPONEMENT;
        self.gauge_at = self.gauge_at.max((now + FIRST_WAIT).min(latest));
    }
}
