//! Statistics of connections, for the API and for metrics.
//!
//! In: quinn's counters and the [`Egress`](crate::egress) of each connection. Out: [`LinkStats`].

use std::collections::{BTreeMap, HashMap};
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use serde::{Deserialize, Serialize};

use super::Peer;
use crate::{NodeId, Region};

/// One connection, in the direction from this node to `node`. Rates cover the last two seconds.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LinkStats {
    /// The peer.
    pub node: NodeId,
    /// Its region.
    pub region: Region,
    /// Its address on this connection.
    pub address: SocketAddr,
    /// Whether this node dialled.
    pub is_dialled: bool,
    /// The wire version in use.
    pub version: u16,
    /// Smoothed round-trip time.
    pub rtt_us: u32,
    /// Round-trip time without queues.
    pub min_rtt_us: u32,
    /// The standing queue in the network, plus the longest wait of live media in the scheduler.
    pub queue_delay_us: u32,
    /// Share of the sent bytes that was lost, in millionths.
    pub loss_ppm: u32,
    /// Bits per second sent, with retransmissions.
    pub send_bps: u64,
    /// The congestion window.
    pub window_bytes: u64,
    /// Bytes sent since the connection began.
    pub sent_bytes: u64,
    /// Bytes lost since then.
    pub lost_bytes: u64,
    /// Subscriptions and pushes that are sent on it, suspended ones included.
    pub rooms: u32,
    /// Subscriptions that are suspended for lack of capacity.
    pub suspended_rooms: u32,
    /// Media that suspensions have cost since the connection began, summed over rooms.
    pub skipped_ms: u64,
}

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

    pub(crate) fn accepted(&self, node: &NodeId) -> Option<Arc<Peer>> {
        let is_wanted = |peer: &&Arc<Peer>| !peer.is_dialled() && peer.node() == node;
        // The connection of a former process of the node stays until it times out.
        self.peers().values().filter(is_wanted).max_by_key(|peer| peer.connected_at()).cloned()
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
