//! Regional relays: the leader's choice of the edge that forwards a room's stream to the other edges of its region.
//!
//! In: the number of edges that receive each room, reported once a second by the nodes that send it, and the node
//! table. Out: relays to assign, replace or remove. Pure. Hysteresis keeps viewers that come and go from writing to the
//! log: a region needs enough edges for a while before it gets a relay, and far fewer for longer before it loses it. A
//! relay that is down, draining or the new home is replaced at once.
//!
//! A large cluster has tens of thousands of rooms at rest, so only rooms and regions that have changed are evaluated.
//!
//! A relay is advice: an edge that it cannot serve subscribes to the home.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::time::Duration;

use wire::control::{NodeState, RELAYS_SINCE, RegionSubscribers};
use wire::{NodeId, Region, RoomId};

use crate::command::Command;
use crate::injected_bugs::{Bug, is_injected};
use crate::leases::Leases;
use crate::placement::{self, Candidate};
use crate::state::State;

/// Most assignments proposed at a time; further ones wait for the next check.
const MAX_IN_PROGRESS: usize = 256;

/// Times that govern when relays are assigned and removed.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Timing {
    /// Interval of checks.
    pub(crate) check_interval: Duration,
    /// Time for which a region must have had enough edges before it gets a relay.
    pub(crate) assign_after: Duration,
    /// Time for which a region must have had less than half as many before it loses its relay. Longer than it takes
    /// all nodes to report to a new leader.
    pub(crate) remove_after: Duration,
}

const TIMING: Timing = Timing {
    check_interval: Duration::from_secs(1),
    assign_after: Duration::from_secs(2),
    remove_after: Duration::from_secs(10),
};

/// A room in a region.
type RoomRegion = (RoomId, Region);
/// Edges that receive rooms from one node, by room and region.
type Report = BTreeMap<RoomId, Vec<(Region, u32)>>;

/// Numbers of subscribed edges, and the assignments in progress.
#[derive(Debug)]
pub(crate) struct RelayScheduler {
    /// Number of edges from which a region gets a relay; 0 disables relays.
    min_edges: u32,
    timing: Timing,
    /// Last report of each node. Bounded by the node table and the size of a report.
    reports: BTreeMap<NodeId, Report>,
    /// Sums of the reports.
    subscribers: BTreeMap<RoomId, BTreeMap<Region, u64>>,
    /// Rooms and regions to evaluate at the next check. Bounded by the reports and relays at the last check.
    dirty: BTreeSet<RoomRegion>,
    /// Time since when a region has had enough edges without a relay, or too few with one.
    since: BTreeMap<RoomRegion, Duration>,
    in_progress: BTreeSet<RoomRegion>,
    next_check: Duration,
    /// Value of `min_edges` that applied at the last check; none before the first.
    checked_min_edges: Option<u32>,
}

impl Default for RelayScheduler {
    /// Assigns no relays, until the configured number of edges is set.
    fn default() -> Self {
        Self::new(0)
    }
}

impl RelayScheduler {
    /// Assigns relays to regions with `min_edges` edges and more; 0 disables them.
    pub(crate) fn new(min_edges: u32) -> Self {
        Self::with_timing(min_edges, TIMING)
    }

    /// As [`RelayScheduler::new`], with other times than usual.
    pub(crate) fn with_timing(min_edges: u32, timing: Timing) -> Self {
        Self {
            min_edges,
            timing,
            reports: BTreeMap::new(),
            subscribers: BTreeMap::new(),
            dirty: BTreeSet::new(),
            since: BTreeMap::new(),
            in_progress: BTreeSet::new(),
            next_check: Duration::ZERO,
            checked_min_edges: None,
        }
    }

    /// Forgets all reports, at a change of leadership.
    pub(crate) fn clear(&mut self) {
        *self = Self::with_timing(self.min_edges, self.timing);
    }

    /// Takes note that a proposal about this room and region has ended.
    pub(crate) fn ended(&mut self, room: &RoomId, region: &Region) {
        let key = (room.clone(), region.clone());
        self.in_progress.remove(&key);
        self.dirty.insert(key);
    }

    /// Replaces what `node` has reported about the rooms after `after` and up to `upto`.
    pub(crate) fn report(
        &mut self,
        node: &NodeId,
        after: Option<RoomId>,
        upto: Option<RoomId>,
        subscribers: Vec<RegionSubscribers>,
    ) {
        if after.as_ref().zip(upto.as_ref()).is_some_and(|(after, upto)| after >= upto) {
            return;
        }
        let from = after.as_ref().map_or(Bound::Unbounded, Bound::Excluded);
        let range = (from, upto.as_ref().map_or(Bound::Unbounded, Bound::Included));
        let mut report = self.reports.remove(node).unwrap_or_default();
        let known = report.range::<RoomId, _>(range).flat_map(|(room, regions)| {
            regions.iter().map(move |(region, edges)| (room, region, *edges))
        });
        if !known.eq(subscribers.iter().map(|entry| (&entry.room, &entry.region, entry.edges))) {
            let mut new = Report::new();
            for RegionSubscribers { room, region, edges } in subscribers {
                if std::ops::RangeBounds::contains(&range, &room) {
                    new.entry(room).or_default().push((region, edges));
                }
            }
            let changed = report.range::<RoomId, _>(range);
            let changed = changed.filter(|(room, regions)| new.get(*room) != Some(regions));
            let changed: Vec<RoomId> = changed.map(|(room, _)| room.clone()).collect();
            for room in changed {
                self.subtract(&room, report.remove(&room).unwrap_or_default());
            }
            for (room, regions) in new {
                if report.contains_key(&room) {
                    continue;
                }
                let sums = self.subscribers.entry(room.clone()).or_default();
                for (region, edges) in &regions {
                    *sums.entry(region.clone()).or_default() += u64::from(*edges);
                    self.dirty.insert((room.clone(), region.clone()));
                }
                report.insert(room, regions);
            }
        }
        if !report.is_empty() {
            self.reports.insert(node.clone(), report);
        }
    }

    /// Subtracts edges that a node does not send the room to any more.
    fn subtract(&mut self, room: &RoomId, regions: Vec<(Region, u32)>) {
        let Some(sums) = self.subscribers.get_mut(room) else { return };
        for (region, edges) in regions {
            if let Some(sum) = sums.get_mut(&region) {
                *sum -= u64::from(edges);
                if *sum == 0 {
                    sums.remove(&region);
                }
            }
            self.dirty.insert((room.clone(), region));
        }
        if sums.is_empty() {
            self.subscribers.remove(room);
        }
    }

    /// Takes note that a room was placed, moved or removed. One that was removed and placed again has no relays, while
    /// its subscribers are as they were.
    pub(crate) fn changed(&mut self, room: &RoomId) {
        let regions = self.subscribers.get(room).into_iter().flat_map(BTreeMap::keys);
        self.dirty.extend(regions.map(|region| (room.clone(), region.clone())));
    }

    /// Relays to assign, replace or remove now.
    pub(crate) fn due(
        &mut self,
        now: Duration,
        state: &State,
        leases: &Leases,
    ) -> Vec<(RoomRegion, Command)> {
        let mut due = Vec::new();
        if now < self.next_check {
            return due;
        }
        self.next_check = now + self.timing.check_interval;
        let silent: Vec<NodeId> =
            self.reports.keys().filter(|node| !leases.has_heartbeat(node, now)).cloned().collect();
        for node in silent {
            for (room, regions) in self.reports.remove(&node).unwrap_or_default() {
                self.subtract(&room, regions);
            }
        }
        let is_supported = state.nodes().all(|row| row.spec.versions.control >= RELAYS_SINCE);
        let min_edges = if is_supported { self.min_edges } else { 0 };
        let is_first = self.checked_min_edges.replace(min_edges) != Some(min_edges);
        if is_first {
            let keys = self.subscribers.iter().flat_map(|(room, regions)| {
                regions.keys().map(move |region| (room.clone(), region.clone()))
            });
            self.dirty.extend(keys);
        }
        let mut candidates = Candidates::new(now, state, leases);
        for (room, placed) in state.with_relays() {
            for (region, relay) in &placed.relays {
                if !candidates.count(relay, &placed.home) || is_first {
                    self.dirty.insert((room.clone(), region.clone()));
                }
            }
        }
        let mut dirty = std::mem::take(&mut self.dirty);
        while self.in_progress.len() < MAX_IN_PROGRESS
            && let Some(key) = dirty.pop_first()
        {
            if self.in_progress.contains(&key) {
                continue;
            }
            if let Some(relay) = self.evaluate(&key, min_edges, &mut candidates) {
                self.since.remove(&key);
                self.in_progress.insert(key.clone());
                let (room, region) = key.clone();
                due.push((key, Command::SetRelay { room, region, relay }));
            } else if self.since.contains_key(&key) {
                self.dirty.insert(key);
            }
        }
        self.dirty.append(&mut dirty);
        due
    }

    /// The new relay of a room in a region, if it changes.
    fn evaluate(
        &mut self,
        key: &RoomRegion,
        min_edges: u32,
        candidates: &mut Candidates<'_>,
    ) -> Option<Option<NodeId>> {
        let (room, region) = key;
        let edges = self.subscribers.get(room).and_then(|regions| regions.get(region)).copied();
        let edges = edges.unwrap_or(0);
        let min_edges = u64::from(min_edges);
        let is_large = min_edges > 0 && edges >= min_edges;
        let is_small = min_edges == 0 || edges * 2 < min_edges;
        let placed = candidates.state.room(room);
        let current = placed.and_then(|placed| placed.relays.get(region));
        let is_due = match (placed, current) {
            (Some(placed), Some(relay)) if !candidates.is_usable(relay, &placed.home) => {
                let other = candidates.best(room, region, &placed.home);
                return Some(other.filter(|_| !is_small));
            }
            (_, Some(_)) => is_small,
            // A room that is not placed now may be placed soon.
            (_, None) => is_large,
        };
        if !is_due {
            self.since.remove(key);
            return None;
        }
        let delay = match current {
            Some(_) => self.timing.remove_after,
            None => self.timing.assign_after,
        };
        let now = candidates.now;
        if now < *self.since.entry(key.clone()).or_insert(now) + delay {
            return None;
        }
        if current.is_some() {
            return Some(None);
        }
        candidates.best(room, region, &placed?.home).map(Some)
    }
}

/// The nodes at the time of a check.
struct Candidates<'a> {
    now: Duration,
    state: &'a State,
    leases: &'a Leases,
    nodes: BTreeMap<&'a NodeId, Usage>,
}

/// State of one node at the time of a check.
#[derive(Clone, Copy, Default)]
struct Usage {
    is_up: bool,
    /// Rooms that it is a relay of.
    relays: u32,
}

impl<'a> Candidates<'a> {
    fn new(now: Duration, state: &'a State, leases: &'a Leases) -> Self {
        let nodes = state.nodes().map(|row| {
            let is_up = row.state == NodeState::Up && leases.is_alive(&row.spec.id, now);
            (&row.spec.id, Usage { is_up, relays: 0 })
        });
        Self { now, state, leases, nodes: nodes.collect() }
    }

    /// Counts a relay of a room with this home. Returns whether it is usable.
    fn count(&mut self, relay: &NodeId, home: &NodeId) -> bool {
        if let Some(node) = self.nodes.get_mut(relay) {
            node.relays += 1;
        }
        self.is_usable(relay, home)
    }

    fn is_usable(&self, relay: &NodeId, home: &NodeId) -> bool {
        let is_up = self.nodes.get(relay).is_some_and(|node| node.is_up);
        is_injected(Bug::KeepRelays) || (is_up && relay != home)
    }

    fn best(&mut self, room: &RoomId, region: &Region, home: &NodeId) -> Option<NodeId> {
        let near = self.state.nodes().filter(|info| info.spec.region == *region);
        let nodes = near.map(|info| {
            let id = &info.spec.id;
            let homes = self.nodes.get(id).copied().unwrap_or_default().relays;
            let load = self.leases.load(id).unwrap_or_default();
            let conditions = self.leases.conditions(id, self.now);
            Candidate { info, load, conditions, homes, alive: self.leases.is_alive(id, self.now) }
        });
        let relay = placement::relay(room, home, nodes)?;
        if let Some(node) = self.nodes.get_mut(&relay) {
            node.relays += 1;
        }
        Some(relay)
    }
}

/// The relays of a room, for its subscribers.
pub(crate) fn relays_of(state: &State, room: &RoomId) -> Vec<(Region, NodeId)> {
    let relays = state.room(room).into_iter().flat_map(|placed| &placed.relays);
    relays.map(|(region, relay)| (region.clone(), relay.clone())).collect()
}

#[cfg(test)]
mod tests;
