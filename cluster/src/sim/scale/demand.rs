//! Viewers: the rooms they want, the edge each is sent to, and the node that this edge receives the room from.
//!
//! An edge with a viewer of a room subscribes to the relay of its region, if there is one, else to the home; the relay
//! subscribes to the home. Every subscription is reported as in a real node.

use rand::seq::SliceRandom as _;

use super::*;
use crate::client::{SubscriberGuard, choose};
use crate::placement::Distances;

/// A room in a region.
#[derive(Default)]
pub(super) struct Place {
    /// Number of viewers at each edge.
    edges: BTreeMap<usize, u32>,
    /// Role of each node that receives the room at the node that sends it.
    links: BTreeMap<usize, SubscriberGuard>,
}

/// Wishes of all viewers, in the order in which they come.
pub(super) fn wishes(size: Size) -> Vec<(u32, u8)> {
    let mut rng = StdRng::seed_from_u64(2);
    let weights: f64 = (1..=size.rooms).map(|rank| 1.0 / rank as f64).sum();
    let mut wishes = Vec::with_capacity(size.viewers);
    for room in 0..size.rooms {
        let share = size.viewers as f64 / (room + 1) as f64 / weights;
        let count = share as u32 + u32::from(rng.random_bool(share.fract()));
        let regions = size.regions as u8;
        wishes.extend((0..count).map(|_| (room as u32, rng.random_range(0..regions))));
    }
    wishes.shuffle(&mut rng);
    wishes
}

impl Fleet {
    /// All viewers come, within so many seconds.
    pub fn gather(&mut self, seconds: u32) {
        let mut next = 0;
        for second in 1..=seconds as usize {
            let upto = self.wishes.len() * second / seconds as usize;
            (next..upto).for_each(|wish| self.enter(wish as u32));
            next = upto;
            self.pass(1);
        }
    }

    /// Lets a second pass in which so many viewers leave and as many come.
    pub fn change(&mut self, viewers: usize) {
        for _ in 0..viewers {
            let leaves = self.rng.random_range(0..self.seated.len());
            let (wish, edge) = self.seated.swap_remove(leaves);
            self.leave(wish, edge as usize);
            let comes = self.rng.random_range(0..self.wishes.len());
            self.enter(comes as u32);
        }
        self.pass(1);
    }

    /// The viewers of an edge that died come back, and are sent elsewhere. Returns how many.
    pub fn flee(&mut self, edge: usize) -> usize {
        let all = std::mem::take(&mut self.seated).into_iter();
        let (fled, seated): (Vec<_>, Vec<_>) = all.partition(|(_, at)| *at as usize == edge);
        self.seated = seated;
        fled.iter().for_each(|(wish, _)| self.leave(*wish, edge));
        self.routed.clear();
        fled.iter().for_each(|(wish, _)| self.enter(*wish));
        fled.len()
    }

    /// Viewers of each edge.
    #[must_use]
    pub fn viewers(&self) -> &[u32] {
        &self.viewers
    }

    /// The number of streams that each node sends.
    #[must_use]
    pub fn copies(&self) -> Copies {
        let [origins, relays] = [self.size.origins, self.size.edges].map(|count| vec![0; count]);
        let mut copies = Copies { origins, relays, direct: 0, most: 0 };
        for ((room, region), place) in &self.places {
            let Some((home, relay)) = self.senders(*room, *region) else { continue };
            let from_home = if relay.is_some() { 1 } else { place.links.len() };
            copies.origins[home] += from_home;
            copies.most = copies.most.max(from_home);
            copies.direct += place.edges.len();
            if let Some(relay) = relay {
                copies.relays[relay - self.size.origins] += place.links.len() - 1;
            }
        }
        copies
    }

    /// Number of edges with viewers of the room, all regions together.
    #[must_use]
    pub fn edges_of(&self, room: usize) -> usize {
        self.places.range((room, 0)..(room + 1, 0)).map(|(_, place)| place.edges.len()).sum()
    }

    /// The home of a room and its relay in a region.
    fn senders(&self, room: usize, region: usize) -> Option<(usize, Option<usize>)> {
        let placed = self.leader.state().room(&leader::room(room))?;
        let relay = placed.relays.get(&self.regions[region]).map(|relay| self.index(relay));
        Some((self.index(&placed.home), relay))
    }

    fn enter(&mut self, wish: u32) {
        let (room, region) = self.wishes[wish as usize];
        let edge = if self.rng.random_range(0..1000) < self.size.strays_permille {
            self.any_edge(usize::from(region))
        } else if let Some(edge) = self.routed.get(&(room, region)) {
            // Routers with the same loads give the same answer.
            *edge
        } else {
            let edge = self.route(room as usize, usize::from(region));
            self.routed.insert((room, region), edge);
            edge
        };
        self.seated.push((wish, edge as u32));
        self.viewers[edge] += 1;
        let key = (room as usize, usize::from(region));
        let viewers = self.places.entry(key).or_default().edges.entry(edge).or_default();
        *viewers += 1;
        if *viewers == 1 {
            self.link(key, self.size.origins + edge);
        }
    }

    /// Any edge of a region that is alive.
    fn any_edge(&mut self, region: usize) -> usize {
        let most = (self.size.edges - 1 - region) / self.size.regions;
        loop {
            let edge = region + self.size.regions * self.rng.random_range(0..=most);
            if !self.silent.contains(&(self.size.origins + edge)) {
                return edge;
            }
        }
    }

    fn leave(&mut self, wish: u32, edge: usize) {
        let (room, region) = self.wishes[wish as usize];
        let key = (room as usize, usize::from(region));
        self.viewers[edge] -= 1;
        let relay = self.senders(key.0, key.1).and_then(|(_, relay)| relay);
        let Some(place) = self.places.get_mut(&key) else { return };
        let left = place.edges.get_mut(&edge).map_or(0, |viewers| {
            *viewers -= 1;
            *viewers
        });
        if left == 0 {
            place.edges.remove(&edge);
            let node = self.size.origins + edge;
            // A relay goes on receiving what it passes on.
            if relay != Some(node) {
                place.links.remove(&node);
            }
        }
    }

    /// The edge that `/route` offers first.
    fn route(&self, room: usize, region: usize) -> usize {
        let (room, region) = (leader::room(room), &self.regions[region]);
        let nodes = self.leader.state().nodes();
        let best = choose(&room, region, &Distances::default(), 1, nodes, &self.loads, &[].into());
        best.first().map_or(0, |info| self.index(&info.spec.id) - self.size.origins)
    }

    /// The place of a node in [`Fleet::nodes`].
    fn index(&self, node: &NodeId) -> usize {
        let number = node.as_str()[1..].parse().unwrap_or(0);
        if node.as_str().starts_with('e') { self.size.origins + number } else { number }
    }

    /// A room's home or relays have changed: all its receivers go to their new sender.
    pub(super) fn rewire(&mut self, room: &RoomId) {
        let Some(room) = leader::number(room) else { return };
        for region in 0..self.size.regions {
            let key = (room, region);
            let relay = self.senders(room, region).and_then(|(_, relay)| relay);
            let Some(place) = self.places.get_mut(&key) else { continue };
            // Kept until all have come to the new one.
            let before = std::mem::take(&mut place.links);
            let edges = place.edges.keys().map(|edge| self.size.origins + edge);
            let receivers: BTreeSet<usize> = edges.chain(relay).collect();
            receivers.into_iter().for_each(|node| self.link(key, node));
            drop(before);
        }
    }

    /// A node subscribes to a room, for its region.
    fn link(&mut self, key: (usize, usize), node: usize) {
        let Some((home, relay)) = self.senders(key.0, key.1) else { return };
        let from = relay.filter(|relay| *relay != node).unwrap_or(home);
        let entered = self.nodes[from].1.add(&leader::room(key.0), &self.regions[key.1]);
        if let Some(place) = self.places.get_mut(&key) {
            place.links.insert(node, entered);
        }
    }
}
