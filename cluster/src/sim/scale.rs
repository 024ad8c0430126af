//! A large fleet and its viewers, without network and disk: the cost of placement and its benefit.
//!
//! In: how many nodes, rooms and viewers. Out: the receivers of each node, and what it took. Driver, scheduler, the
//! choice of edges for viewers and the reports of subscribers are the real ones; time is virtual, every node does
//! everything at the pace of a real one. The work of the leader is measured by the caller's clock, around the
//! driver alone.

mod demand;
mod leader;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use wire::control::{Load, Request, Roles};
use wire::{NodeId, Region, RoomId};

use crate::client::{MAX_LOADS_AGE, REPORT_INTERVAL, SubscriberCounts, SubscriberReporter};
use crate::leases::HEARTBEAT_EVERY;

use self::demand::Place;
use self::leader::Leader;
pub use self::leader::Work;

/// Size of a fleet.
#[derive(Debug, Clone, Copy)]
pub struct Size {
    /// Regions, over which nodes and viewers are spread evenly.
    pub regions: usize,
    /// Nodes that take publishers.
    pub origins: usize,
    /// Nodes that serve viewers.
    pub edges: usize,
    /// Rooms with a stream.
    pub rooms: usize,
    /// Viewers of all rooms: the n-th most popular room has a share of 1 in n (Zipf).
    pub viewers: usize,
    /// Viewers that go to any edge of their region, as behind a plain load balancer, in thousandths; the rest go
    /// where `/route` sends them.
    pub strays_permille: u32,
}

/// A fleet.
pub struct Fleet {
    size: Size,
    leader: Leader,
    rng: StdRng,
    /// All nodes, origins first, and the receivers of their rooms.
    nodes: Vec<(NodeId, SubscriberCounts)>,
    /// The leader's knowledge of that, for each node.
    reporters: Vec<SubscriberReporter>,
    silent: BTreeSet<usize>,
    regions: Vec<Region>,
    /// Receivers of a room in a region, by the numbers of both.
    places: BTreeMap<(usize, usize), Place>,
    /// Wish of each viewer: the room and the region.
    wishes: Vec<(u32, u8)>,
    /// Place of each viewer: the wish and the edge.
    seated: Vec<(u32, u32)>,
    viewers: Vec<u32>,
    /// The routers' knowledge of loads, and their answers since.
    loads: BTreeMap<NodeId, Load>,
    routed: BTreeMap<(u32, u8), usize>,
    /// Requests for the next tick.
    requests: Vec<(NodeId, Request)>,
    ticks: u32,
}

/// Number of copies of streams that nodes send.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Copies {
    /// Copies sent by each origin.
    pub origins: Vec<usize>,
    /// Copies sent by each edge as a relay.
    pub relays: Vec<usize>,
    /// Copies that origins would send without any relay.
    pub direct: usize,
    /// The most copies that one origin sends of one room into one region.
    pub most: usize,
}

/// Fate of the rooms, or relays, of a node that was lost.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Moved {
    /// Their number before.
    pub had: usize,
    /// Number of these that are elsewhere, or gone.
    pub left: usize,
    /// Number of other nodes' ones that are elsewhere, too.
    pub needless: usize,
}

impl Moved {
    /// Between two moments of [`Fleet::homes`] or [`Fleet::relays`], when `lost` was lost.
    #[must_use]
    pub fn between<K: Ord>(
        before: &BTreeMap<K, NodeId>,
        after: &BTreeMap<K, NodeId>,
        lost: &str,
    ) -> Self {
        let had = before.values().filter(|node| node.as_str() == lost).count();
        let moved = before.iter().filter(|(key, node)| after.get(key) != Some(node));
        let (left, needless): (Vec<_>, Vec<_>) = moved.partition(|(_, node)| node.as_str() == lost);
        Self { had, left: left.len(), needless: needless.len() }
    }
}

impl Fleet {
    /// A fleet whose rooms are placed, without viewers. `clock` says how long this thread has worked.
    #[must_use]
    pub fn new(size: Size, clock: fn() -> Duration) -> Self {
        let node = |prefix: &str, i: usize| (leader::node(prefix, i), SubscriberCounts::default());
        let origins = (0..size.origins).map(|i| node("o", i));
        let edges = (0..size.edges).map(|i| node("e", i));
        let mut fleet = Self {
            size,
            leader: Leader::new(clock),
            rng: StdRng::seed_from_u64(1),
            nodes: origins.chain(edges).collect(),
            reporters: (0..size.origins + size.edges)
                .map(|_| SubscriberReporter::default())
                .collect(),
            silent: BTreeSet::new(),
            regions: (0..size.regions).map(leader::region).collect(),
            places: BTreeMap::new(),
            wishes: demand::wishes(size),
            seated: Vec::new(),
            viewers: vec![0; size.edges],
            loads: BTreeMap::new(),
            routed: BTreeMap::new(),
            requests: Vec::new(),
            ticks: 0,
        };
        for i in 0..fleet.nodes.len() {
            let is_origin = i < size.origins;
            let number = if is_origin { i } else { i - size.origins };
            let roles = if is_origin { Roles::ORIGIN } else { Roles::EDGE };
            let region = fleet.regions[number % size.regions].clone();
            let id = fleet.nodes[i].0.clone();
            fleet
                .requests
                .push((id.clone(), Request::Register { spec: leader::spec(id, roles, region) }));
        }
        fleet.pass(1);
        for from in (0..size.rooms).step_by(1_000) {
            fleet.claim(from, 1_000.min(size.rooms - from));
            fleet.tick();
        }
        fleet.pass(1);
        fleet
    }

    /// The leader's work since the last call.
    pub fn work(&mut self) -> Work {
        self.leader.work()
    }

    /// Bytes of a snapshot.
    #[must_use]
    pub fn state_bytes(&self) -> usize {
        self.leader.state_bytes()
    }

    /// Lets seconds pass in which nothing but the usual happens.
    pub fn pass(&mut self, seconds: u32) {
        (0..seconds * leader::ticks(Duration::from_secs(1))).for_each(|_| self.tick());
    }

    /// Publishers begin in rooms from `from` on, each at one of the origins in turn.
    pub fn claim(&mut self, from: usize, count: usize) {
        for i in from..from + count {
            let ingest = self.nodes[i % self.size.origins].0.clone();
            self.requests.push((ingest.clone(), Request::Claim { room: leader::room(i), ingest }));
        }
    }

    /// The homes of these rooms give them back.
    pub fn release(&mut self, from: usize, count: usize) {
        for i in from..from + count {
            if let Some(placed) = self.leader.state().room(&leader::room(i)) {
                let (room, epoch) = (leader::room(i), placed.epoch);
                self.requests
                    .push((placed.home.clone(), Request::Release { room, epoch, next_msn: 0 }));
            }
        }
    }

    /// So many publishers begin at once, in rooms from `from` on. Returns in how many writes of the log
    /// all have their answer.
    pub fn storm(&mut self, from: usize, count: usize) -> usize {
        self.claim(from, count);
        let mut writes = 0;
        while !self.requests.is_empty() {
            self.tick();
            writes += 1;
        }
        writes
    }

    /// An origin or an edge dies.
    pub fn kill(&mut self, is_origin: bool, number: usize) {
        let node = if is_origin { number } else { self.size.origins + number };
        self.silent.insert(node);
    }

    /// The home of each room, by its number.
    #[must_use]
    pub fn homes(&self) -> BTreeMap<RoomId, NodeId> {
        let state = self.leader.state();
        state.grants(None).map(|grant| (grant.room, grant.home)).collect()
    }

    /// The relay of each room in each region that has one.
    #[must_use]
    pub fn relays(&self) -> BTreeMap<(RoomId, Region), NodeId> {
        let relays = self.leader.state().relays();
        relays
            .map(|(room, region, relay)| ((room.clone(), region.clone()), relay.clone()))
            .collect()
    }

    /// One tick of the leader's clock: all nodes with something to report do so.
    fn tick(&mut self) {
        let ticks = self.ticks;
        self.ticks += 1;
        // Nodes are not in step with each other.
        let is_due = |every: Duration, i: usize| {
            (ticks as usize + i).is_multiple_of(leader::ticks(every) as usize)
        };
        let mut requests = std::mem::take(&mut self.requests);
        self.requests = requests.split_off(requests.len().min(crate::runtime::MAX_BATCH));
        for i in (0..self.nodes.len()).filter(|i| !self.silent.contains(i)) {
            let (id, subscribers) = &self.nodes[i];
            if is_due(HEARTBEAT_EVERY, i) {
                let viewers = i.checked_sub(self.size.origins).map_or(0, |edge| self.viewers[edge]);
                let load = Load { viewers, ..Load::default() };
                requests.push((
                    id.clone(),
                    Request::Heartbeat { node: id.clone(), incarnation: 1, load },
                ));
            }
            if is_due(REPORT_INTERVAL, i) {
                let reports = self.reporters[i].requests(id, subscribers);
                reports.iter().for_each(|report| self.reporters[i].acknowledge(report));
                requests.extend(reports.into_iter().map(|report| (id.clone(), report)));
            }
        }
        if is_due(MAX_LOADS_AGE, 0) {
            requests.push((self.nodes[0].0.clone(), Request::Loads));
        }
        let done = self.leader.step(requests);
        if let Some(loads) = done.loads {
            self.loads = loads;
            self.routed.clear();
        }
        for room in done.rooms {
            self.rewire(&room);
        }
    }
}
