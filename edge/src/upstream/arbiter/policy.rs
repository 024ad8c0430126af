//! Which feeds yield to those of other links. Pure.
//!
//! In: the feeds of the links that lack capacity, the bytes received from each node, and the time. Out: a verdict on
//! each feed, and when to gauge the spare capacity.
//!
//! The rate of these links together is filled with feeds in the order of their viewers. If one that fits is short of
//! capacity, those of other links that do not surely fit yield, and it is favoured. So is the most-watched feed of all,
//! even if none yields. From time to time gauges fill the spare capacity, and the feeds that then fit return. Only the
//! result shows whether the links share a bottleneck: a link whose feed stays suspended is narrow itself, and is not
//! helped again for a while.

mod round;
#[cfg(test)]
mod tests;

use std::cmp::Reverse;
use std::collections::{HashMap, HashSet, VecDeque};
use std::hash::Hash;
use std::time::Duration;

use tokio::time::Instant;
use wire::NodeId;
use wire::replica::Verdict;

use round::Round;

/// Time over which a rate is measured, and for which the highest one counts as the capacity.
const RATE_SPAN: Duration = Duration::from_millis(500);
const CAPACITY_LIFE: Duration = Duration::from_secs(3);
/// Percent of the capacity that media may fill, and that it surely can. Headers, manifests and retransmissions take the
/// rest, which is more for small rooms.
const FITTING_PERCENT: u64 = 95;
const SURE_PERCENT: u64 = 80;
/// Percent of the oldest rate above which the newest shows that congestion windows are still opening.
const GROWN_PERCENT: u64 = 125;
/// Time for which a feed must be short before playing feeds that barely fit yield to it.
const LASTING: Duration = Duration::from_secs(3);
/// Time within which feeds yield to a short one, if they do.
const VERDICT_TIME: Duration = Duration::from_secs(8);
/// Time for which it may play in between.
const RELIEF: Duration = Duration::from_millis(1500);
/// Time for which a feed that has returned yields at the first sign, and others stay favoured. A recorder fetches its
/// live window meanwhile.
const PROBATION: Duration = Duration::from_secs(30);
/// First and longest time for which a link counts as narrow, and for which only feeds that surely fit return after one
/// has failed its probation.
const FIRST_SETBACK: Duration = Duration::from_secs(60);
const MAX_SETBACK: Duration = Duration::from_secs(1_920);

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
    /// The feeds on probation, and its end.
    returned: HashMap<K, Instant>,
    caution: Option<Period>,
    narrow: HashMap<NodeId, Period>,
}

/// A time that doubles while its cause recurs.
#[derive(Debug, Clone, Copy)]
struct Period {
    until: Instant,
    length: Duration,
}

impl Period {
    fn after(last: Option<Self>, now: Instant) -> Self {
        let last = last.filter(|last| last.is_recent(now));
        let length = last.map_or(FIRST_SETBACK, |last| (2 * last.length).min(MAX_SETBACK));
        Self { until: now + length, length }
    }

    fn is_recent(&self, now: Instant) -> bool {
        now < self.until + self.length
    }
}

impl<K> Default for Policy<K> {
    fn default() -> Self {
        let (samples, short, returned, narrow) = Default::default();
        Self { samples, short, round: None, returned, caution: None, narrow }
    }
}

impl<K: Clone + Eq + Hash> Policy<K> {
    pub(super) fn verdict(&self, key: &K) -> Verdict {
        self.round.as_ref().map_or_default(|round| round.verdict(key))
    }

    /// The feeds that should begin no fetch or detour for now, which would take an equal share of the downlink: those on
    /// probation while a favoured one is short, and suspended ones that may be about to yield, or that a more-watched
    /// one is catching up beside.
    pub(super) fn held_back<'a>(
        &'a self,
        now: Instant,
        feeds: &'a [Feed<K>],
    ) -> impl Iterator<Item = &'a K> {
        let is_newly_short = |feed: &&Feed<K>| {
            self.short.get(&feed.key).is_some_and(|(since, _)| now < *since + VERDICT_TIME)
        };
        let needy = first_of_each_link(ranked(feeds.iter().filter(is_newly_short)).into_iter());
        let is_outranked = move |feed: &&Feed<K>| {
            let catches_up =
                |needy: &Feed<K>| needy.state != State::Suspended && feed.rank() < needy.rank();
            feed.state == State::Suspended
                && needy.iter().any(|needy| feed.may_yield_to(needy) || catches_up(needy))
        };
        let returned = self.is_favoured_short().then(|| self.returned.keys());
        returned
            .into_iter()
            .flatten()
            .chain(feeds.iter().filter(is_outranked).map(|feed| &feed.key))
    }

    /// Whether gauges should run on the links of the feeds that yield.
    pub(super) fn is_gauging(&self) -> bool {
        let times = self.round.as_ref().zip(self.samples.back());
        times.is_some_and(|(round, (now, _))| round.is_gauging(*now))
    }

    /// Lets the feeds return that fit into what the gauges have shown.
    pub(super) fn end_gauging(&mut self, now: Instant, feeds: &[Feed<K>]) {
        let capacity = self.measured(feeds);
        let most = percent(capacity, FITTING_PERCENT);
        let playing = feeds.iter().filter(|feed| feed.state != State::Suspended);
        let used = playing.fold(0, |sum, feed| feed.rate.saturating_add(sum)).min(most);
        // Bursts need a quarter of what plays, or of what returns if that is less.
        let with_bursts = (most - used / 4).max(used + (most - used) / 5 * 4);
        let sure = percent(capacity, SURE_PERCENT);
        let budget = if self.is_cautious(now) { sure } else { with_bursts };
        let fitting = self.gauged(feeds, budget);
        let Some(round) = &mut self.round else { return };
        for feed in fitting {
            round.let_return(feed);
            self.returned.insert(feed.key.clone(), now + PROBATION);
        }
        round.end_gauging(now);
    }

    /// Call it several times a second.
    pub(super) fn tick(&mut self, now: Instant, feeds: &[Feed<K>], received: HashMap<NodeId, u64>) {
        self.samples.retain(|(at, _)| now <= *at + CAPACITY_LIFE);
        self.samples.push_back((now, received));
        self.review_round(now, feeds);
        let ranked = ranked(feeds.iter().filter(|feed| !self.yields(feed)));
        self.returned.retain(|_, until| now < *until);
        self.short.retain(|_, (_, last)| now < *last + RELIEF);
        for feed in ranked.iter().filter(|feed| feed.state != State::Playing) {
            self.short.entry(feed.key.clone()).or_insert((now, now)).1 = now;
        }

        let rates = self.rates(feeds);
        let measured = rates.iter().copied().max().unwrap_or(0);
        let capacity = self.round.as_ref().map_or(measured, |round| round.capacity(measured));
        let is_growing = match rates[..] {
            [oldest, .., newest] => newest > percent(oldest, GROWN_PERCENT),
            _ => true,
        };
        // Among equally watched feeds, the sender may put another one first.
        let leader = ranked
            .first()
            .copied()
            .filter(|first| ranked.get(1).is_none_or(|second| second.rank() < first.rank()));
        let (fitting, unsure) = self.fit(now, ranked, capacity);
        let fits: HashSet<_> = fitting.iter().map(|feed| &feed.key).collect();
        if let Some(leader) =
            leader.filter(|it| it.state != State::Playing && fits.contains(&it.key))
        {
            self.round.get_or_insert_with(|| Round::new(now, capacity)).favour(now, leader);
        }
        let [lasting, short] = [LASTING, Duration::ZERO].map(|time| {
            first_of_each_link(fitting.iter().copied().filter(|feed| {
                let times = self.short.get(&feed.key).filter(|_| !is_growing);
                times.is_some_and(|(since, last)| *last == now && now >= *since + time)
            }))
        });
        let late = first_of_each_link(fitting.iter().copied().filter(|it| it.state == State::Late));
        for feed in unsure {
            // A probe has no viewers to lose, so it yields at the first sign.
            let is_probe = feed.state == State::Suspended || self.returned.contains_key(&feed.key);
            let waited_for = if fits.contains(&feed.key) { &lasting } else { &short };
            let mut needy = waited_for.iter().chain(late.iter().filter(|_| is_probe));
            if let Some(needy) = needy.find(|needy| feed.may_yield_to(needy)) {
                self.have_yield(now, feed, needy, capacity);
            }
        }
    }

    fn is_favoured_short(&self) -> bool {
        self.short.keys().any(|key| self.verdict(key) == Verdict::Favoured)
    }

    fn is_cautious(&self, now: Instant) -> bool {
        self.caution.is_some_and(|period| now < period.until)
    }

    fn yields(&self, feed: &Feed<K>) -> bool {
        self.verdict(&feed.key) == Verdict::Yields
    }

    /// The feeds that yield, although they fit into `budget` behind the more-watched ones that play or are favoured.
    fn gauged<'a>(&self, feeds: &'a [Feed<K>], budget: u64) -> Vec<&'a Feed<K>> {
        let (mut used, mut fitting) = (0_u64, Vec::new());
        for feed in ranked(feeds.iter()) {
            let total = used.saturating_add(feed.rate);
            match self.verdict(&feed.key) {
                Verdict::Yields if total > budget => continue,
                Verdict::Yields => fitting.push(feed),
                Verdict::Competes if feed.state == State::Suspended => continue,
                Verdict::Competes | Verdict::Favoured => {}
            }
            used = total;
        }
        fitting
    }

    /// Ends gauges once all feeds surely fit. Ends the round when all have passed their probation and no favoured feed
    /// is short, when the favoured ones have ended, or when it has not helped.
    fn review_round(&mut self, now: Instant, feeds: &[Feed<K>]) {
        let yielding = feeds.iter().filter(|feed| self.yields(feed)).count();
        if yielding > 0
            && self.gauged(feeds, percent(self.measured(feeds), SURE_PERCENT)).len() == yielding
        {
            self.end_gauging(now, feeds);
        }
        self.narrow.retain(|_, period| period.is_recent(now));
        let is_favoured_short = self.is_favoured_short();
        let Some(round) = &mut self.round else { return };
        if is_favoured_short {
            round.postpone_gauging(now);
        }
        let unhelped = first_of_each_link(feeds.iter().filter(|feed| round.is_unhelped(now, feed)));
        let is_needed = feeds.iter().any(|feed| self.verdict(&feed.key) == Verdict::Favoured);
        if (yielding == 0 && self.returned.is_empty() && !is_favoured_short)
            || !is_needed
            || !unhelped.is_empty()
        {
            self.round = None;
        }
        for feed in unhelped {
            let last = self.narrow.remove(&feed.link);
            self.narrow.insert(feed.link.clone(), Period::after(last, now));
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

    fn measured(&self, feeds: &[Feed<K>]) -> u64 {
        self.rates(feeds).into_iter().max().unwrap_or(0)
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
            if total <= percent(capacity, FITTING_PERCENT) {
                used = total;
                fitting.push(feed);
            }
            if total > percent(capacity, SURE_PERCENT) {
                unsure.push(feed);
            }
        }
        (fitting, unsure)
    }

    fn have_yield(&mut self, now: Instant, feed: &Feed<K>, needy: &Feed<K>, capacity: u64) {
        if self.returned.remove(&feed.key).is_some() && !self.is_cautious(now) {
            self.caution = Some(Period::after(self.caution, now));
        }
        self.round.get_or_insert_with(|| Round::new(now, capacity)).have_yield(now, feed, needy);
    }
}

fn percent(rate: u64, percent: u64) -> u64 {
    rate / 100 * percent
}

fn ranked<'a, K>(feeds: impl Iterator<Item = &'a Feed<K>>) -> Vec<&'a Feed<K>> {
    let mut ranked: Vec<_> = feeds.collect();
    ranked.sort_by_key(|feed| Reverse(feed.rank()));
    ranked
}

fn first_of_each_link<'a, K>(feeds: impl Iterator<Item = &'a Feed<K>>) -> Vec<&'a Feed<K>> {
    let mut links = HashSet::new();
    feeds.filter(|feed| links.insert(&feed.link)).collect()
}
