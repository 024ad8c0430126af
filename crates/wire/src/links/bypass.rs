//! Bypasses: a node whose direct path has failed is reached through a third node, the intermediary.
//!
//! In: the dials of [`Links`]. Out: a task for each dialled address that keeps a working path selected ([`monitor`]).
//! The connection stays the same, so the roles notice only a delay. The dialler alone decides, for both directions.

mod intermediary;
mod monitor;
mod policy;
mod size;

use std::collections::HashMap;
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use tokio::sync::watch;
use tokio::task::JoinSet;

pub(super) use self::intermediary::Intermediary;
use super::Links;
use crate::version::V0_3;
use crate::{Error, NodeId, Peer};

/// Nodes that are dialled only to serve as intermediaries. They are always the same, because connections are kept.
const MAX_DIALLED: usize = 4;

/// The dialled addresses of a node, and their monitors.
pub(super) struct Bypasses {
    /// The same links without a reference to this.
    links: Links,
    targets: Mutex<HashMap<(NodeId, SocketAddr), Arc<Target>>>,
    monitors: Mutex<JoinSet<()>>,
}

/// A node at an address. The table, the monitor and each dial hold one reference.
struct Target {
    node: NodeId,
    address: SocketAddr,
    connections: Mutex<Vec<Weak<Peer>>>,
    /// The intermediary in use.
    via: watch::Sender<Option<NodeId>>,
}

impl Bypasses {
    pub(super) fn new(links: Links) -> Arc<Self> {
        Arc::new(Self { links, targets: Mutex::default(), monitors: Mutex::default() })
    }

    /// Dials `node`, through an intermediary if need be, and monitors the connection.
    pub(super) async fn connect(
        self: &Arc<Self>,
        node: &NodeId,
        address: SocketAddr,
    ) -> Result<Arc<Peer>, Error> {
        let (endpoint, target) = (&self.links.endpoint, self.target(node, address));
        let mut via = target.via.subscribe();
        let peer = tokio::select! {
            dialled = endpoint.connect(node, address) => dialled?,
            // A handshake cannot change its path.
            _ = via.changed() => endpoint.connect(node, address).await?,
        };
        self.monitor(&peer, address);
        Ok(peer)
    }

    /// Monitors a connection that was dialled at `address`. Earlier releases cannot open envelopes.
    pub(super) fn monitor(self: &Arc<Self>, peer: &Arc<Peer>, address: SocketAddr) {
        if peer.version() >= V0_3 && *peer.node() != self.links.endpoint.node() {
            lock(&self.target(peer.node(), address).connections).push(Arc::downgrade(peer));
        }
    }

    /// Each node that is reached through an intermediary, with that intermediary.
    pub(super) fn in_use(&self) -> Vec<(NodeId, NodeId)> {
        let with_via =
            |target: &Arc<Target>| Some((target.node.clone(), target.via.borrow().clone()?));
        let mut all: Vec<_> = lock(&self.targets).values().filter_map(with_via).collect();
        all.sort();
        all
    }

    fn target(self: &Arc<Self>, node: &NodeId, address: SocketAddr) -> Arc<Target> {
        let mut targets = lock(&self.targets);
        let target = targets.entry((node.clone(), address)).or_insert_with(|| {
            let (node, via) = (node.clone(), watch::Sender::new(None));
            let target = Arc::new(Target { node, address, connections: Mutex::default(), via });
            let mut monitors = lock(&self.monitors);
            while monitors.try_join_next().is_some() {}
            monitors.spawn(monitor::run(Arc::downgrade(self), Arc::clone(&target)));
            target
        });
        Arc::clone(target)
    }

    /// Forgets a target unless it is in use again.
    fn release(&self, target: &Arc<Target>) -> bool {
        let mut targets = lock(&self.targets);
        !target.is_dialled()
            && target.connection().is_none()
            && targets.remove(&(target.node.clone(), target.address)).is_some()
    }

    /// Links whose dials start no search. Otherwise a node that is cut off would search for one node after the other.
    fn direct_links(self: &Arc<Self>) -> Links {
        Links { bypasses: Some(Arc::clone(self)), dials_directly: true, ..self.links.clone() }
    }

    /// Possible intermediaries for `target`: connected nodes, the nearest first, then a few others.
    fn candidates(&self, target: &NodeId) -> Vec<NodeId> {
        let (links, own) = (&self.links, self.links.endpoint.node());
        let mut connected = links.connections();
        connected.sort_by_cached_key(|peer| peer.rtt());
        let mut all: Vec<_> = connected.iter().map(|peer| peer.node().clone()).collect();
        let mut others = links.directory.as_ref().map(|known| known.nodes()).unwrap_or_default();
        // Each node has its own order, which spreads the load.
        let hasher = BuildHasherDefault::<DefaultHasher>::default();
        others.retain(|node| *node != own);
        others.sort_by_cached_key(|node| hasher.hash_one((&own, node)));
        others.truncate(MAX_DIALLED);
        others.retain(|node| !all.contains(node));
        all.append(&mut others);
        let bypassed = self.in_use();
        let is_direct = |node: &NodeId| bypassed.iter().all(|(bypassed, _)| bypassed != node);
        all.retain(|node| node != target && *node != own && is_direct(node));
        all
    }
}

impl Target {
    fn is_dialled(self: &Arc<Self>) -> bool {
        Arc::strong_count(self) > 2
    }

    fn connection(&self) -> Option<Arc<Peer>> {
        let mut connections = lock(&self.connections);
        connections.retain(|peer| peer.upgrade().is_some_and(|peer| !peer.is_closed()));
        connections.last()?.upgrade()
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
