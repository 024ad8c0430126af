//! The order in which media enters one connection, and the rooms that it has no capacity for. Pure.
//!
//! In: writes that wait, the viewers of each flow (one room's subscription or push), and the time. Out: the next write,
//! and changes of a flow's [`FlowState`]. Control traffic never comes here.
//!
//! Priority is strict, so a shortage falls on the least-watched flows. Those that are late and do not fit into the
//! measured capacity are suspended. Capacity shows only while the link is full, so one suspended flow at a time probes
//! with its own media, which gets what all other writes leave. Flows resume as the capacity grows to hold them.

#[cfg(test)]
mod tests;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use crate::replica::{Shortage, Verdict};

/// Lateness at which a flow that does not fit is suspended, on a congested link.
const DEADLINE: Duration = Duration::from_millis(600);
/// The same for a flow that fits by its rate.
const FITTING_DEADLINE: Duration = Duration::from_millis(1600);
/// The same for a leading flow: the first that fits, and the most-watched third of the live flows. When capacity drops,
/// all flows are late until what was in flight has been retransmitted, and the capacity is underestimated.
const LEADING_DEADLINE: Duration = Duration::from_secs(3);
/// Time for which a flow remains leading after the flows behind it were suspended.
const LEADING_MEMORY: Duration = Duration::from_millis(2500);
/// Lateness at which a flow is suspended without congestion, as on a link that returns from an outage.
const LONG_DEADLINE: Duration = Duration::from_secs(4);
/// The same for a favoured flow. It has fallen behind before the others yielded, and is catching up.
const FAVOURED_DEADLINE: Duration = Duration::from_secs(6);
/// Percent of its last level at which the capacity counts as grown. BBR ends its startup by the same rule.
const GROWN_PERCENT: u64 = 125;
/// Time after which that level follows the capacity down.
const LEVEL_LIFE: Duration = Duration::from_secs(10);
/// Time for which a link counts as congested after it last was.
const CONGESTION_MEMORY: Duration = Duration::from_secs(2);
/// Percent of the capacity that live flows may fill with media; packet headers take the rest.
const STAY_PERCENT: u64 = 96;
/// The same for flows that resume, so that they stay.
const RESUME_PERCENT: u64 = 93;
/// Lateness up to which a flow keeps up.
const KEEPS_UP: Duration = Duration::from_millis(400);
/// Time after a suspension without a new probe, in which the queues drain.
const PROBE_PAUSE: Duration = Duration::from_millis(400);
/// Time for which a probing flow must fit and keep up before it is live again.
const CONFIRM_AFTER: Duration = Duration::from_millis(800);
/// Time after which a probing flow that has met its deadlines is live, whatever its rate.
const CONFIRM_ANY_AFTER: Duration = Duration::from_secs(8);
/// Time for which lateness or a suspension is reported after the last tick that had it: longer than a heartbeat.
const SHORTAGE_MEMORY: Duration = Duration::from_millis(300);
/// The same on a link that is still congested. Its flows may keep up only at the cost of those of another link.
const CONGESTED_SHORTAGE_MEMORY: Duration = Duration::from_secs(60);

/// Whether a room's media is sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FlowState {
    /// It is.
    Live,
    /// It is not: the link lacks the capacity.
    Suspended,
    /// It is sent from the newest key frame, to find out whether it fits again.
    Probing,
}

/// Identifies a flow. Among equally watched flows the lower id, which is the older flow, goes first.
pub(super) type FlowId = u64;

/// Purpose of a write.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Purpose {
    /// Media that a viewer who plays in real time needs at this time.
    Live { flow: FlowId, due: Instant },
    /// A segment that was requested.
    Fetch,
    /// An older segment of a new subscription, `age` segments before the live ones.
    Backfill { flow: FlowId, age: u64 },
}

/// Classes of writes, the most urgent first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Class {
    Live,
    /// Live media ahead of real time: a new subscription catches up from its key frame with spare capacity only.
    CatchUp,
    Fetch,
    Backfill,
    /// Media of a flow that does not fit. No viewer plays it, and any other backlog measures the capacity as well.
    Probe,
}

/// Position in the queue: class, rank in the class, flow, arrival.
type Key = (Class, Reverse<u64>, FlowId, u64);

/// The queue of one connection. `T` stands for a waiting writer; one that is dropped has been skipped.
#[derive(Debug)]
pub(super) struct Scheduler<T> {
    /// Bounded by the streams of the connection: each has at most one write here.
    waiting: BTreeMap<Key, (Purpose, T)>,
    flows: BTreeMap<FlowId, Flow>,
    last_id: FlowId,
    arrivals: u64,
    next_probe: Option<Instant>,
    ticked_at: Option<Instant>,
    /// The capacity when it last grew, and that time.
    level: Option<u64>,
    grown_at: Option<Instant>,
    lateness: Duration,
    skipped: Duration,
    /// The last tick with a flow that was suspended, or late on a congested link.
    short_at: Option<Instant>,
    /// The flows that those of the receiver's other links yield to.
    favoured: BTreeSet<FlowId>,
    /// The rates of those and of the live flows that are watched as much, at the last tick.
    needed_rate: u64,
}

#[derive(Debug)]
struct Flow {
    /// None for a push, which is the source of all viewers of its room and is never suspended.
    viewers: Option<u64>,
    state: FlowState,
    since: Instant,
    behind_at: Instant,
    /// Bytes per second; 0 while unknown.
    rate: u64,
    fits: bool,
    leads_until: Instant,
    /// The last tick at which it was live, and behind on a congested link.
    late_at: Option<Instant>,
    /// Whether the receiver needs its capacity for another link.
    is_yielding: bool,
}

impl Flow {
    /// A live flow has a bonus of a quarter, so that rooms of similar size do not displace each other.
    fn rank(&self) -> Reverse<u64> {
        let Some(viewers) = self.viewers else { return Reverse(u64::MAX) };
        let viewers = viewers.min(u32::MAX.into());
        Reverse(if self.state == FlowState::Live { viewers * 5 + 1 } else { viewers * 4 })
    }
}

impl<T> Scheduler<T> {
    pub(super) fn new() -> Self {
        Self {
            waiting: BTreeMap::new(),
            flows: BTreeMap::new(),
            last_id: 0,
            arrivals: 0,
            next_probe: None,
            ticked_at: None,
            level: None,
            grown_at: None,
            lateness: Duration::ZERO,
            skipped: Duration::ZERO,
            short_at: None,
            favoured: BTreeSet::new(),
            needed_rate: 0,
        }
    }

    /// Adds a live flow: a subscription with `viewers`, or a push.
    pub(super) fn add(&mut self, now: Instant, viewers: Option<u64>) -> FlowId {
        self.last_id += 1;
        let state = FlowState::Live;
        let flow = Flow {
            viewers,
            state,
            since: now,
            behind_at: now,
            rate: 0,
            fits: true,
            leads_until: now,
            late_at: None,
            is_yielding: false,
        };
        self.flows.insert(self.last_id, flow);
        self.last_id
    }

    pub(super) fn remove(&mut self, flow: FlowId) {
        self.flows.remove(&flow);
        self.favoured.remove(&flow);
    }

    pub(super) fn set_viewers(&mut self, flow: FlowId, viewers: u64) {
        if let Some(flow) = self.flows.get_mut(&flow) {
            flow.viewers = Some(viewers);
        }
    }

    pub(super) fn set_rate(&mut self, flow: FlowId, rate: u64) {
        if let Some(flow) = self.flows.get_mut(&flow) {
            flow.rate = rate;
        }
    }

    /// The next tick suspends a flow that yields. For one that is favoured, the capacity is about to grow.
    pub(super) fn set_verdict(&mut self, now: Instant, id: FlowId, verdict: Verdict) {
        let Some(flow) = self.flows.get_mut(&id) else { return };
        flow.is_yielding = verdict == Verdict::Yields;
        if verdict != Verdict::Favoured {
            self.favoured.remove(&id);
        } else if self.favoured.insert(id) {
            self.grown_at = Some(now);
        }
    }

    /// The rate that the receiver has made room for; 0 unless a flow is favoured.
    pub(super) fn granted_rate(&self) -> u64 {
        if self.favoured.is_empty() { 0 } else { self.needed_rate }
    }

    /// The situation of a subscription, if the link is overloaded, lacks capacity for any flow, or has it only at the
    /// cost of another link.
    pub(super) fn shortage(
        &self,
        now: Instant,
        flow: FlowId,
        congested_at: Option<Instant>,
        overloaded_at: Option<Instant>,
    ) -> Option<Shortage> {
        let is_within = |at: Option<Instant>, time| at.is_some_and(|at| now < at + time);
        let is_congested = is_within(congested_at, CONGESTION_MEMORY);
        let memory = if is_congested { CONGESTED_SHORTAGE_MEMORY } else { SHORTAGE_MEMORY };
        let is_short = !self.favoured.is_empty()
            || is_within(self.short_at, memory)
            || is_within(overloaded_at, CONGESTION_MEMORY);
        // A queue is weak evidence of a shared bottleneck, but a recorder can fetch later what it has missed.
        let is_dispensable = |flow: &Flow| is_congested && flow.viewers == Some(0);
        let flow = self.flows.get(&flow).filter(|flow| is_short || is_dispensable(flow))?;
        Some(Shortage {
            viewers: flow.viewers?,
            bytes_per_second: flow.rate,
            is_late: is_within(flow.late_at, SHORTAGE_MEMORY),
            is_suspended: flow.state != FlowState::Live,
        })
    }

    /// The class of a write; none if it is to be skipped.
    pub(super) fn class(&self, now: Instant, purpose: Purpose) -> Option<Class> {
        self.key(now, purpose, 0).map(|key| key.0)
    }

    /// Queues a write, or drops it if it is to be skipped.
    pub(super) fn push(&mut self, now: Instant, purpose: Purpose, writer: T) {
        self.arrivals += 1;
        if let Some(key) = self.key(now, purpose, self.arrivals) {
            self.waiting.insert(key, (purpose, writer));
        }
    }

    /// The class of the write that is next.
    pub(super) fn peek(&self) -> Option<Class> {
        self.waiting.first_key_value().map(|(key, _)| key.0)
    }

    pub(super) fn pop(&mut self) -> Option<T> {
        self.waiting.pop_first().map(|(_, (_, writer))| writer)
    }

    /// Whether [`Self::tick`] has nothing to decide.
    pub(super) fn is_idle(&self) -> bool {
        self.waiting.is_empty() && self.suspended() == 0
    }

    pub(super) fn flows(&self) -> usize {
        self.flows.len()
    }

    /// Flows that viewers cannot play: suspended or probing.
    pub(super) fn suspended(&self) -> usize {
        self.flows.values().filter(|flow| flow.state != FlowState::Live).count()
    }

    /// Lateness of the most delayed live flow at the last tick.
    pub(super) fn lateness(&self) -> Duration {
        self.lateness
    }

    /// Media of all flows that suspensions have cost.
    pub(super) fn skipped(&self) -> Duration {
        self.skipped
    }

    /// Applies deadlines and starts or confirms probes. Call it several times a second unless [`Self::is_idle`].
    pub(super) fn tick(
        &mut self,
        now: Instant,
        capacity: u64,
        congested_at: Option<Instant>,
    ) -> Vec<(FlowId, FlowState)> {
        let passed = self.ticked_at.replace(now).map_or(Duration::ZERO, |at| now - at);
        self.skipped += passed * u32::try_from(self.suspended()).unwrap_or(u32::MAX);
        let first = self.fit(now, capacity);
        let is_congested = congested_at.is_some_and(|at| now < at + CONGESTION_MEMORY);
        let settled = self.time_without_growth(now, capacity);
        let mut late = self.late_flows(now, first, is_congested, settled);
        let must_stop = |flow: &Flow| flow.is_yielding && flow.state != FlowState::Suspended;
        late.extend(self.flows.iter().filter(|(_, flow)| must_stop(flow)).map(|(id, _)| *id));
        let mut changes: Vec<_> = late.into_iter().map(|id| (id, FlowState::Suspended)).collect();
        if changes.is_empty() {
            changes = self.probe(now);
        } else {
            self.next_probe = Some(now + PROBE_PAUSE);
        }
        for (id, state) in &changes {
            if let Some(flow) = self.flows.get_mut(id) {
                (flow.state, flow.since, flow.behind_at) = (*state, now, now);
            }
        }
        if self
            .flows
            .values()
            .any(|flow| flow.state != FlowState::Live || flow.late_at == Some(now))
        {
            self.short_at = Some(now);
        }
        let least = self.favoured.iter().filter_map(|id| self.flows.get(id)?.viewers).min();
        let is_needed = |(id, flow): &(&FlowId, &Flow)| {
            let goes_first = flow.viewers.is_none_or(|viewers| Some(viewers) >= least);
            (flow.state == FlowState::Live && goes_first) || self.favoured.contains(id)
        };
        self.needed_rate = self.flows.iter().filter(is_needed).map(|(_, flow)| flow.rate).sum();
        // Ranks have changed, media has become due, and suspended flows lose their places.
        for ((.., arrival), (purpose, writer)) in std::mem::take(&mut self.waiting) {
            if let Some(key) = self.key(now, purpose, arrival) {
                self.waiting.insert(key, (purpose, writer));
            }
        }
        changes
    }

    /// Fills `capacity` with flows in the order of their rank, and marks the leading ones. Returns the first that fits,
    /// or else the first.
    fn fit(&mut self, now: Instant, capacity: u64) -> Option<FlowId> {
        let mut ranked: Vec<_> = self.flows.iter_mut().collect();
        ranked.sort_by_key(|(_, flow)| flow.rank());
        let mut used = 0;
        for (_, flow) in &mut ranked {
            let percent = if flow.state == FlowState::Live { STAY_PERCENT } else { RESUME_PERCENT };
            flow.fits = !flow.is_yielding && used + flow.rate <= capacity * percent / 100;
            used += if flow.fits { flow.rate } else { 0 };
        }
        let is_live = |flow: &Flow| flow.state == FlowState::Live;
        let leading = ranked.iter().filter(|(_, flow)| is_live(flow)).count() / 3;
        for (_, flow) in ranked.iter_mut().filter(|(_, flow)| is_live(flow)).take(leading) {
            flow.leads_until = now + LEADING_MEMORY;
        }
        ranked.iter().find(|(_, flow)| flow.fits).or(ranked.first()).map(|(id, _)| **id)
    }

    /// Time since `capacity` last grew. While a congestion window opens, the link is not known to lack anything.
    fn time_without_growth(&mut self, now: Instant, capacity: u64) -> Duration {
        let level = self.level.get_or_insert(capacity);
        if capacity * 100 > *level * GROWN_PERCENT {
            (*level, self.grown_at) = (capacity, Some(now));
        }
        let time = self.grown_at.map_or(Duration::MAX, |at| now - at);
        if time >= LEVEL_LIFE {
            *level = capacity.min(*level);
        }
        time
    }

    /// The flows that have missed their deadline, which runs for `settled` at most. Notes those that are behind.
    fn late_flows(
        &mut self,
        now: Instant,
        first: Option<FlowId>,
        is_congested: bool,
        settled: Duration,
    ) -> BTreeSet<FlowId> {
        let mut late = BTreeSet::new();
        self.lateness = Duration::ZERO;
        for (purpose, _) in self.waiting.values() {
            let Purpose::Live { flow: id, due } = *purpose else { continue };
            let Some(flow) = self.flows.get_mut(&id) else { continue };
            let lateness = now.saturating_duration_since(due);
            let is_live = flow.state == FlowState::Live;
            if lateness > KEEPS_UP {
                flow.behind_at = now;
                flow.late_at = (is_live && is_congested).then_some(now);
            }
            let deadline = match flow.fits {
                _ if is_live && self.favoured.contains(&id) => FAVOURED_DEADLINE,
                _ if !is_congested => LONG_DEADLINE,
                _ if is_live && (Some(id) == first || now < flow.leads_until) => LEADING_DEADLINE,
                true => FITTING_DEADLINE,
                false => DEADLINE,
            };
            if flow.viewers.is_some()
                && lateness.min(settled) > deadline
                && late.insert(id)
                && is_live
            {
                self.skipped += lateness;
            }
            if is_live {
                self.lateness = self.lateness.max(lateness);
            }
        }
        late
    }

    fn probe(&self, now: Instant) -> Vec<(FlowId, FlowState)> {
        let with = |state| self.flows.iter().filter(move |(_, flow)| flow.state == state);
        let has_passed = |flow: &Flow| {
            (flow.fits && now >= flow.behind_at + CONFIRM_AFTER)
                || now >= flow.since + CONFIRM_ANY_AFTER
        };
        let passed = with(FlowState::Probing).filter(|(_, flow)| has_passed(flow));
        let mut changes: Vec<_> = passed.map(|(id, _)| (*id, FlowState::Live)).collect();
        if self.next_probe.is_none_or(|at| now >= at) {
            let fitting = with(FlowState::Suspended).filter(|(_, flow)| flow.fits);
            let beyond =
                with(FlowState::Suspended).filter(|(_, flow)| !flow.fits && !flow.is_yielding);
            let beyond = beyond.min_by_key(|(_, flow)| flow.rank());
            let beyond = beyond.filter(|_| with(FlowState::Probing).all(|(_, flow)| flow.fits));
            changes.extend(fitting.chain(beyond).map(|(id, _)| (*id, FlowState::Probing)));
        }
        changes
    }

    fn key(&self, now: Instant, purpose: Purpose, arrival: u64) -> Option<Key> {
        let sent = |id| self.flows.get(&id).filter(|flow| flow.state != FlowState::Suspended);
        Some(match purpose {
            Purpose::Live { flow, due } => {
                let sent = sent(flow)?;
                let class = match due <= now {
                    _ if !sent.fits && sent.state != FlowState::Live => Class::Probe,
                    true => Class::Live,
                    false => Class::CatchUp,
                };
                (class, sent.rank(), flow, arrival)
            }
            Purpose::Fetch => (Class::Fetch, Reverse(0), 0, arrival),
            Purpose::Backfill { flow, age } => {
                sent(flow).map(|_| (Class::Backfill, Reverse(u64::MAX - age), flow, arrival))?
            }
        })
    }
}
