//! Which feeds yield to those of other links. Pure.
//!
//! In: the feeds of the links that lack capacity, the bytes received from each node, and the time. Out: the feeds that
//! their senders should suspend without probing.
//!
//! The rate of these links together is filled with feeds in the order of their viewers. If one that fits is short of
//! capacity, those of other links that do not surely fit yield for a round. Then they return, in growing numbers, until
//! a feed is short again. Only the result shows whether the links share a bottleneck: a link whose feed stays suspended
//! is narrow itself, and is not helped again for a while.

#[cfg(test)]
mod tests;

use std::cmp::Reverse;
use std::collections::{HashMap, HashSet, VecDeque};
use std::hash::Hash;
use std::time::Duration;

use tokio::time::Instant;
use wire::NodeId;

/// Time over which a rate is measured, and for which the highest one counts as the capacity.
const RATE_SPAN: Duration = Duration::from_secs(1);
const CAPACITY_LIFE: Duration = Duration::from_secs(3);
/// Percent of the capacity that media may fill, and that it surely can. Headers, manifests and retransmissions take the
/// rest, which is more for small rooms.
const FITTING_PERCENT: u64 = 95;
const SURE_PERCENT: u64 = 80;
/// Percent of the oldest rate above which the newest shows that congestion windows are still opening.
const GROWN_PERCENT: u64 = 125;
/// Time for which a feed must be short before playing feeds yield to it. Senders recover from an outage within it.
const LASTING: Duration = Duration::from_secs(3);
/// Time for which it may play in between.
const RELIEF: Duration = Duration::from_millis(1500);
/// First and longest round. After each, a feed probes for capacity, which can delay those that play.
const FIRST_ROUND: Duration = Duration::from_secs(10);
const MAX_ROUND: Duration = Duration::from_secs(30);
/// Time for which feeds that return are observed before more do.
const RETURN_STEP: Duration = Duration::from_secs(3);
/// Time in which a suspended feed resumes if yielding helps it.
const RESUME_TIME: Duration = FIRST_ROUND;
/// First and longest time for which a link counts as narrow.
const FIRST_NARROW: Duration = Duration::from_secs(60);
const MAX_NARROW: Duration = Duration::from_secs(1_920);

#[derive(Debug, Clone)]
pub(super) struct Feed<K> {
    pub(super) key: K,
    /// The node that sends it.
    pub(super) link: NodeId,
    pub(super) viewers: u64,
    /// Bytes per second.
    pub(super) rate: u64,
    pub(super) state: State,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum State {
    Playing,
    Late,
    Suspended,
}

impl<K> Feed<K> {
    /// With the bonus that a sender gives a feed that plays.
    fn rank(&self) -> u64 {
        let viewers = self.viewers.min(u32::MAX.into());
        if self.state == State::Suspended { viewers * 4 } else { viewers * 5 + 1 }
    }

    /// Feeds of one link are ranked by its sender. Less-watched ones come first only before a far larger probe.
    fn may_yield_to(&self, other: &Self) -> bool {
        let is_large_probe = self.state == State::Suspended && self.rate / 2 > other.rate;
        self.link != other.link && (self.rank() < other.rank() || is_large_probe)
    }
}

/// Its tables are bounded by the feeds and the connected nodes.
#[derive(Debug)]
pub(super) struct Policy<K> {
    /// Bytes received from each node, oldest first, for [`CAPACITY_LIFE`].
    samples: VecDeque<(Instant, HashMap<NodeId, u64>)>,
    /// First and last time at which a feed was late, or suspended without yielding.
    short: HashMap<K, (Instant, Instant)>,
    round: Option<Round<K>>,
    last_round: Option<Period>,
    narrow: HashMap<NodeId, Period>,
}

#[derive(Debug)]
struct Round<K> {
    period: Period,
    yielding: HashSet<K>,
    /// The feeds that have stopped yielding since the period ended.
    returned: HashSet<K>,
    /// The feeds that they yield to, and since when.
    awaited: HashMap<K, Instant>,
    /// The capacity at the start, and the rates of the feeds that have stopped playing since.
    capacity: u64,
    freed: u64,
}

/// A time that doubles while its cause recurs.
#[derive(Debug, Clone, Copy)]
struct Period {
    until: Instant,
    length: Duration,
}

impl Period {
    fn after(last: Option<Self>, now: Instant, first: Duration, max: Duration) -> Self {
        let last = last.filter(|last| last.is_recent(now));
        let length = last.map_or(first, |last| (2 * last.length).min(max));
        Self { until: now + length, length }
    }

    fn is_recent(&self, now: Instant) -> bool {
        now < self.until + self.length
    }
}

impl<K> Default for Policy<K> {
    fn default() -> Self {
        let (samples, short, narrow) = Default::default();
        Self { samples, short, round: None, last_round: None, narrow }
    }
}

impl<K: Clone + Eq + Hash> Policy<K> {
    pub(super) fn should_yield(&self, key: &K) -> bool {
        self.round.as_ref().is_some_and(|round| round.yielding.contains(key))
    }

    /// Call it several times a second.
    pub(super) fn tick(&mut self, now: Instant, feeds: &[Feed<K>], received: HashMap<NodeId, u64>) {
        self.samples.retain(|(at, _)| now <= *at + CAPACITY_LIFE);
        self.samples.push_back((now, received));
        self.review_round(now, feeds);
        let mut ranked: Vec<_> = feeds.iter().filter(|it| !self.should_yield(&it.key)).collect();
        ranked.sort_by_key(|feed| Reverse(feed.rank()));
        self.short.retain(|_, (_, last)| now < *last + RELIEF);
        for feed in ranked.iter().filter(|feed| feed.state != State::Playing) {
            self.short.entry(feed.key.clone()).or_insert((now, now)).1 = now;
        }

        let rates = self.rates(feeds);
        let capacity = self.capacity(&rates);
        let is_growing = rates.last().zip(rates.first()).is_none_or(|(newest, oldest)| {
            newest.saturating_mul(100) > oldest.saturating_mul(GROWN_PERCENT)
        });
        let (fitting, unsure) = self.fit(now, ranked, capacity);
        let is_lasting = |feed: &&Feed<K>| {
            let times = self.short.get(&feed.key).filter(|_| !is_growing);
            times.is_some_and(|(since, last)| *last == now && now >= *since + LASTING)
        };
        let lasting = first_of_each_link(fitting.iter().copied().filter(is_lasting));
        let late = first_of_each_link(fitting.iter().copied().filter(|it| it.state == State::Late));
        let returned = self.round.as_ref().map(|round| round.returned.clone()).unwrap_or_default();
        for feed in unsure {
            // A probe has no viewers to lose, so it yields at the first sign.
            let is_probe = feed.state == State::Suspended || returned.contains(&feed.key);
            let mut needy = lasting.iter().chain(late.iter().filter(|_| is_probe));
            if let Some(needy) = needy.find(|needy| feed.may_yield_to(needy)) {
                self.have_yield(now, feed, needy, capacity);
            }
        }
    }

    /// Lets feeds return when the round's time is over, and all at once when it has not helped.
    fn review_round(&mut self, now: Instant, feeds: &[Feed<K>]) {
        self.narrow.retain(|_, period| period.is_recent(now));
        let Some(round) = &mut self.round else { return };
        let is_unhelped = |feed: &&Feed<K>| {
            let times = round.awaited.get(&feed.key).zip(self.short.get(&feed.key));
            feed.state == State::Suspended
                && times.is_some_and(|(at, (since, _))| since <= at && now >= *at + RESUME_TIME)
        };
        let unhelped = first_of_each_link(feeds.iter().filter(is_unhelped));
        let is_over = now >= round.period.until && !round.let_return(now, feeds);
        if is_over || !unhelped.is_empty() {
            self.last_round = self.round.take().map(|round| round.period);
        }
        for feed in unhelped {
            let last = self.narrow.remove(&feed.link);
            self.narrow
                .insert(feed.link.clone(), Period::after(last, now, FIRST_NARROW, MAX_NARROW));
        }
    }

    /// Bytes per second on the links of `feeds` together, for each [`RATE_SPAN`] in the samples, oldest first.
    fn rates(&self, feeds: &[Feed<K>]) -> Vec<u64> {
        let links: HashSet<_> = feeds.iter().map(|feed| &feed.link).collect();
        let rate = |(from, before): &(Instant, HashMap<NodeId, u64>)| {
            let (to, after) = self.samples.iter().find(|(at, _)| *at >= *from + RATE_SPAN)?;
            let gain = |link: &&NodeId| after.get(*link)?.checked_sub(*before.get(*link)?);
            let bytes: u64 = links.iter().filter_map(gain).sum();
            Some((bytes as f64 / (*to - *from).as_secs_f64()) as u64)
        };
        self.samples.iter().filter_map(rate).collect()
    }

    /// What feeds have yielded counts, or one after the other would yield to a link that cannot use it.
    fn capacity(&self, rates: &[u64]) -> u64 {
        let measured = rates.iter().copied().max().unwrap_or(0);
        let kept = |round: &Round<K>| round.capacity.min(measured.saturating_add(round.freed));
        measured.max(self.round.as_ref().map_or(0, kept))
    }

    /// The feeds of `ranked` that may fit, and those that do not surely fit. Some are in both.
    fn fit<'a>(
        &self,
        now: Instant,
        ranked: Vec<&'a Feed<K>>,
        capacity: u64,
    ) -> (Vec<&'a Feed<K>>, Vec<&'a Feed<K>>) {
        let (mut used, mut fitting, mut unsure) = (0_u64, Vec::new(), Vec::new());
        for feed in ranked {
            let is_narrow = self.narrow.get(&feed.link).is_some_and(|period| now < period.until);
            let is_hopeless = is_narrow && feed.state == State::Suspended;
            let total = if is_hopeless { u64::MAX } else { used.saturating_add(feed.rate) };
            if total <= capacity / 100 * FITTING_PERCENT {
                used = total;
                fitting.push(feed);
            }
            if total > capacity / 100 * SURE_PERCENT {
                unsure.push(feed);
            }
        }
        (fitting, unsure)
    }

    fn have_yield(&mut self, now: Instant, feed: &Feed<K>, needy: &Feed<K>, capacity: u64) {
        let last = self.round.as_ref().map(|round| round.period).or(self.last_round);
        let period = Period::after(last, now, FIRST_ROUND, MAX_ROUND);
        let (yielding, returned, awaited) = Default::default();
        let round = self.round.get_or_insert(Round {
            period,
            yielding,
            returned,
            awaited,
            capacity,
            freed: 0,
        });
        if !std::mem::take(&mut round.returned).is_empty() {
            (round.period, round.capacity) = (period, capacity);
        }
        round.yielding.insert(feed.key.clone());
        let since = *round.awaited.entry(needy.key.clone()).or_insert(now);
        if feed.state != State::Suspended {
            round.freed = round.freed.saturating_add(feed.rate);
            round.period.until = round.period.until.max(since + RESUME_TIME);
        }
    }
}

impl<K: Clone + Eq + Hash> Round<K> {
    /// Lets the most-watched feeds return, one more than have so far. Returns false if none yields.
    fn let_return(&mut self, now: Instant, feeds: &[Feed<K>]) -> bool {
        let mut ranked: Vec<_> =
            feeds.iter().filter(|it| self.yielding.contains(&it.key)).collect();
        ranked.sort_by_key(|feed| Reverse(feed.rank()));
        let mut keys = ranked.iter().map(|feed| feed.key.clone());
        self.returned.extend(keys.by_ref().take(self.returned.len() + 1));
        (self.yielding, self.freed, self.period.until) = (keys.collect(), 0, now + RETURN_STEP);
        self.awaited.clear();
        !ranked.is_empty()
    }
}

fn first_of_each_link<'a, K>(feeds: impl Iterator<Item = &'a Feed<K>>) -> Vec<&'a Feed<K>> {
    let mut links = HashSet::new();
    feeds.filter(|feed| links.insert(&feed.link)).collect()
}
