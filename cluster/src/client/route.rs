//! Routes for viewers: the best edges of a room, at any node.
//!
//! In: the node table, kept by the watch, and the loads that the leader has from heartbeats, fetched only while
//! they are needed. Out: edges, best first. Never waits: an answer uses the loads there are, and without any the
//! room's own order decides alone.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::task::JoinSet;
use tokio::time::Instant;
use wire::control::{Conditions, Load, NodeInfo, NodeState};
use wire::{NodeId, Region, RoomId};

use super::Client;
use crate::placement::{self, Candidate, Distances};

/// Age at which loads are fetched again.
pub(crate) const MAX_LOADS_AGE: Duration = Duration::from_secs(5);

/// Tells where viewers should go. Clones share what they know.
#[derive(Clone)]
pub struct Router {
    client: Client,
    distances: Arc<Distances>,
    cache: Arc<Mutex<Cache>>,
}

#[derive(Default)]
struct Cache {
    loads: BTreeMap<NodeId, Load>,
    /// Time of the last fetch.
    fetched_at: Option<Instant>,
    /// The request under way; at most one.
    fetch: JoinSet<()>,
}

impl Router {
    /// A router over the node table of `client`.
    #[must_use]
    pub fn new(client: Client, distances: Distances) -> Self {
        Self { client, distances: Arc::new(distances), cache: Arc::default() }
    }

    /// The node it runs on.
    #[must_use]
    pub fn node(&self) -> &NodeId {
        self.client.node()
    }

    /// Up to `count` edges for a viewer of `room` in `region`, best first, of those that `may` be
    /// offered.
    #[must_use]
    pub fn edges(
        &self,
        room: &RoomId,
        region: &Region,
        count: usize,
        may: impl Fn(&NodeInfo) -> bool,
    ) -> Vec<NodeInfo> {
        self.refresh();
        let table = self.client.shared.nodes.borrow().clone();
        let cache = self.cache.lock();
        let nodes = table.nodes.values().filter(|info| may(info));
        let conditions = self.client.conditions();
        let chosen = choose(room, region, &self.distances, count, nodes, &cache.loads, &conditions);
        chosen.into_iter().cloned().collect()
    }

    /// The reasons why `node` should get no new viewers.
    #[must_use]
    pub fn conditions(&self, node: &NodeId) -> Conditions {
        self.client.conditions().get(node).copied().unwrap_or_default()
    }

    /// Whether `node` has no condition and is not full.
    #[must_use]
    pub fn has_capacity(&self, node: &NodeId) -> bool {
        let table = self.client.shared.nodes.borrow().clone();
        let load = self.cache.lock().loads.get(node).copied().unwrap_or_default();
        let is_full = |info| Candidate { load, ..Candidate::idle(info) }.is_full();
        self.conditions(node).is_empty() && !table.get(node).is_none_or(is_full)
    }

    /// Fetches the loads if they are old and no fetch is under way.
    fn refresh(&self) {
        let mut cache = self.cache.lock();
        while cache.fetch.try_join_next().is_some() {}
        let old = cache.fetched_at.is_none_or(|fetched_at| fetched_at.elapsed() >= MAX_LOADS_AGE);
        if !old || !cache.fetch.is_empty() {
            return;
        }
        cache.fetched_at = Some(Instant::now());
        let (client, shared) = (self.client.clone(), Arc::downgrade(&self.cache));
        cache.fetch.spawn(async move {
            match client.loads().await {
                Ok(loads) => {
                    if let Some(cache) = shared.upgrade() {
                        cache.lock().loads = loads.into_iter().collect();
                    }
                }
                // Loads of a while ago are better than none.
                Err(error) => tracing::debug!(%error, "cannot fetch the loads of edges"),
            }
        });
    }
}

/// Up to `count` of these nodes for a viewer of a room in a region, best first, by the loads there are.
pub(crate) fn choose<'a>(
    room: &RoomId,
    region: &Region,
    distances: &Distances,
    count: usize,
    nodes: impl Iterator<Item = &'a NodeInfo>,
    loads: &BTreeMap<NodeId, Load>,
    conditions: &BTreeMap<NodeId, Conditions>,
) -> Vec<&'a NodeInfo> {
    let candidates = nodes.map(|info| Candidate {
        info,
        load: loads.get(&info.spec.id).copied().unwrap_or_default(),
        conditions: conditions.get(&info.spec.id).copied().unwrap_or_default(),
        homes: 0,
        alive: info.state != NodeState::Down,
    });
    placement::route(room, region, distances, count, candidates)
}

impl std::fmt::Debug for Router {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Router").field("node", self.node()).finish_non_exhaustive()
    }
}
