//! Statistics of connections, for the API and for metrics.
//!
//! In: quinn's counters and the [`Egress`](crate::egress) of each connection. Out: [`LinkStats`].

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use super::Peer;
use crate::{NodeId, link_stats::LinkStats};

/// Rates of the last sample.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Rates {
    pub(super) send_bps: u64,
    pub(super) loss_ppm: u32,
}

/// A set of live connections. Clones share it.
#[derive(Debug, Clone, Default)]
pub(crate) struct PeerSet(Arc<Mutex<BTreeMap<usize, Arc<Peer>>>>);

/// Membership of a [`PeerSet`], until it is dropped.
pub(crate) struct Member(PeerSet, usize);

impl PeerSet {
    pub(crate) fn add(&self, peer: &Arc<Peer>) -> Member {
        self.peers().insert(peer.id(), Arc::clone(peer));
        Member(self.clone(), peer.id())
    }

    pub(crate) fn stats(&self) -> Vec<LinkStats> {
        self.all().iter().map(|peer| peer.stats()).collect()
    }

    pub(crate) fn all(&self) -> Vec<Arc<Peer>> {
        self.peers().values().cloned().collect()
    }

    pub(crate) fn accepted(&self, node: &NodeId, host: std::net::IpAddr) -> Option<Arc<Peer>> {
        let is_wanted = |peer: &&Arc<Peer>| !peer.is_dialled() && peer.node() == node;
        // The connection of a former process of the node stays until it times out.
        let rank = |peer: &&Arc<Peer>| (peer.address().ip() == host, peer.connected_at());
        self.peers().values().filter(is_wanted).max_by_key(rank).cloned()
    }

    pub(crate) fn received_bytes(&self) -> HashMap<NodeId, u64> {
        let mut sums = HashMap::new();
        for peer in self.all() {
            *sums.entry(peer.node().clone()).or_default() += peer.received_bytes();
        }
        sums
    }

    fn peers(&self) -> MutexGuard<'_, BTreeMap<usize, Arc<Peer>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        self.0.peers().remove(&self.1);
    }
}
