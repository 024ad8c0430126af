//! Probes of nodes: which of them answer this one, and the contents of the control nodes' stores.
//!
//! In: nodes and their addresses. Out: the [`Reachability`] of each, probed in parallel. It is up to date where the
//! node table is not: without a leader, and after a voter has lost its store.

use std::{collections::BTreeMap, net::SocketAddr, time::Duration};

use cluster::Client;
use futures_util::future::join_all;
use wire::{NodeId, control::Disk, node_api::NodeRequest};

use super::NodeApi;

/// Time limit for a node's answer.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);
/// Maximum of nodes probed at a time; further ones are left out.
const MAX_TARGETS: usize = 64;

/// A node to probe.
#[derive(Debug, Clone)]
pub struct Target {
    /// Its name.
    pub node: NodeId,
    /// Its QUIC endpoint.
    pub addr: SocketAddr,
    /// Whether it has a control store.
    pub has_store: bool,
}

/// Reachability of another node from this one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reachability {
    /// No answer in time.
    Unreachable,
    /// It answers.
    Reachable,
    /// It answers, and this is in its control store.
    Store(Disk),
}

impl NodeApi {
    /// Probes `targets`, the first [`MAX_TARGETS`] of them.
    pub async fn probe_nodes(
        &self,
        client: &Client,
        targets: Vec<Target>,
    ) -> BTreeMap<NodeId, Reachability> {
        let probes = targets.into_iter().take(MAX_TARGETS).map(|target| async move {
            let probe = self.probe(client, &target);
            let reachability = self.inner.links.within(&target.node, ANSWER_TIMEOUT, probe).await;
            (target.node, reachability.unwrap_or(Reachability::Unreachable))
        });
        join_all(probes).await.into_iter().collect()
    }

    async fn probe(&self, client: &Client, target: &Target) -> Reachability {
        let Target { node, addr, has_store } = target;
        if *has_store {
            return match client.probe(node, *addr).await {
                Ok(Ok(disk)) => Reachability::Store(disk),
                Ok(Err(_)) => Reachability::Reachable,
                Err(_) => Reachability::Unreachable,
            };
        }
        if *node == self.inner.node {
            return Reachability::Reachable;
        }
        // Every node answers this, and it costs nothing.
        match self.request(node, *addr, NodeRequest::Rooms { rooms: Vec::new() }).await {
            Ok(_) => Reachability::Reachable,
            Err(_) => Reachability::Unreachable,
        }
    }
}
