//! Requests to any node of the cluster, also to one that this node has no other traffic with.
//!
//! An edge need not accept connections. It is reached on one that it has dialled, or else through the leader, to which
//! every node is connected.

use std::{collections::HashSet, net::IpAddr, sync::Arc, time::Duration};

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::{
    sync::Semaphore,
    task::JoinSet,
    time::{sleep, timeout},
};
use wire::{
    NodeId, Peer,
    control::{NodeInfo, NodeSpec, NodeState},
    frame::decode_message,
    links::MAX_LINKS,
    node_api::{NodeRequest, NodeResponse, clip},
    version::V0_3,
};

use super::{Inner, NodeApi, RESPONSE_TIMEOUT, exchange};
use crate::view::MissingReason;

/// Nodes that are asked at a time; further ones wait.
const MAX_REQUESTS: usize = 256;
/// Time after the last call for which its connections stay open: longer than the console's refresh interval.
const LINGER: Duration = Duration::from_secs(30);
/// Time for which an edge is dialled before the leader is asked. The dial continues, for the next call.
const DIAL_HEAD_START: Duration = Duration::from_millis(300);
/// Time limit for another node's dial, with its search for a bypass, and its request.
const DIAL_BACK_TIMEOUT: Duration = Duration::from_secs(15);

/// Resources that all calls share.
pub(super) struct Survey {
    /// Connections to nodes that this node has no other use for. They are closed again, because each costs
    /// keep-alives.
    connections: wire::Links,
    closing: Mutex<JoinSet<()>>,
    requests: Semaphore,
    /// Incarnations of the nodes that could not be dialled. Cleared at [`MAX_LINKS`].
    closed: Arc<Mutex<HashSet<u64>>>,
}

impl Survey {
    pub(super) fn new(links: &wire::Links) -> Self {
        let (connections, (closing, closed)) = (links.separate(), Default::default());
        Self { connections, closing, requests: Semaphore::new(MAX_REQUESTS), closed }
    }

    fn dial(
        &self,
        spec: &NodeSpec,
    ) -> impl Future<Output = Result<Arc<Peer>, wire::Error>> + use<> {
        // An edge may be closed or in another network. A bypass to it would be reported as a failed path.
        let connections = match spec.roles.is_scaled() {
            true => self.connections.direct(),
            false => self.connections.clone(),
        };
        let (closed, spec) = (Arc::clone(&self.closed), spec.clone());
        async move {
            let dialled = connections.get(&spec.id, spec.addr).await;
            let mut closed = closed.lock();
            // Under continuous scraping the connections are never closed, while edges come and go.
            if matches!(dialled, Err(wire::Error::Full { .. })) || closed.len() >= MAX_LINKS {
                connections.clear("too many links");
                closed.clear();
            } else if dialled.is_err() {
                closed.insert(spec.incarnation);
            }
            dialled
        }
    }

    /// Closes the connections [`LINGER`] from now, and not at the time that an earlier call has set.
    pub(super) fn postpone_closing(&self) {
        let (mut closing, connections) = (JoinSet::new(), self.connections.clone());
        closing.spawn(async move {
            sleep(LINGER).await;
            connections.clear("links are no longer requested");
        });
        *self.closing.lock() = closing;
    }
}

impl NodeApi {
    /// Sends another node the `request` for its wire version, if there is one; to one that is down only if `is_wanted`.
    pub(super) async fn survey(
        &self,
        node: &NodeInfo,
        is_wanted: bool,
        request: impl FnOnce(u16) -> Option<NodeRequest>,
    ) -> Result<NodeResponse, MissingReason> {
        let (spec, id) = (&node.spec, &node.spec.id);
        if node.state == NodeState::Down && !is_wanted {
            // Dialling it would delay every call for as long as the node is in the table.
            return Err(MissingReason::Down);
        }
        let Inner { links, survey, .. } = &*self.inner;
        let _permit = survey.requests.acquire().await;
        let unreachable = |error| {
            tracing::debug!(node = %id, %error, "no report from node");
            MissingReason::Unreachable
        };
        let may_be_closed = spec.roles.is_scaled();
        let accepted = || links.endpoint().accepted(id, spec.addr).filter(|_| may_be_closed);
        let leader = self.leader().filter(|_| may_be_closed && spec.versions.control >= V0_3);
        let peer = match (links.connected(id).or_else(accepted), leader) {
            (Some(peer), _) => peer,
            (None, None) => survey.dial(spec).await.map_err(unreachable)?,
            (None, Some(leader)) if survey.closed.lock().contains(&spec.incarnation) => leader,
            (None, Some(leader)) => {
                let dialled = timeout(DIAL_HEAD_START, tokio::spawn(survey.dial(spec))).await;
                dialled.ok().and_then(|joined| joined.ok()?.ok()).unwrap_or(leader)
            }
        };
        let request = request(peer.version()).ok_or(MissingReason::OlderRelease)?;
        let request =
            if peer.node() == id { request } else { NodeRequest::relayed(id.clone(), &request) };
        exchange(&peer, &request, RESPONSE_TIMEOUT).await.map_err(unreachable)
    }

    fn leader(&self) -> Option<Arc<Peer>> {
        let Inner { links, client, .. } = &*self.inner;
        links.connected(&client.leader()).filter(|peer| peer.version() >= V0_3)
    }

    /// The text of a node's `/metrics`.
    pub(crate) async fn metrics(&self, node: &NodeInfo) -> Result<String, MissingReason> {
        let response = if node.spec.id == self.inner.node {
            self.inner.own_metrics().await
        } else {
            self.inner.survey.postpone_closing();
            let request = |version| (version >= V0_3).then_some(NodeRequest::Metrics);
            self.survey(node, true, request).await?
        };
        match response {
            NodeResponse::Metrics { text } => Ok(text),
            _ => Err(MissingReason::Unreachable),
        }
    }

    /// Has `other` dial this node at its advertised address. Returns the error, if any; none without a response.
    pub async fn dial_back(&self, other: &NodeInfo) -> Option<Result<(), String>> {
        let (id, address) = (&other.spec.id, other.spec.addr);
        let peer = match self.inner.links.endpoint().accepted(id, address) {
            Some(peer) => peer,
            None => self.inner.links.get(id, address).await.ok()?,
        };
        let request = (peer.version() >= V0_3).then_some(NodeRequest::DialBack)?;
        match exchange(&peer, &request, DIAL_BACK_TIMEOUT).await.ok()? {
            NodeResponse::DialledBack { error } => {
                Some(error.as_deref().map(clip).map_or(Ok(()), Err))
            }
            _ => None,
        }
    }
}

impl Inner {
    pub(super) async fn own_metrics(&self) -> NodeResponse {
        let facts = self.facts.clone();
        let render = move || facts.process()?.metrics.render().ok();
        match tokio::task::spawn_blocking(render).await {
            Ok(Some(text)) => NodeResponse::Metrics { text },
            _ => refused("the node is starting"),
        }
    }

    /// Sends a request to the address that `node` advertises, as an edge that wants one of its rooms would.
    pub(super) async fn dial_back(&self, node: &NodeId) -> NodeResponse {
        let Some(address) = self.client.nodes().borrow().get(node).map(|row| row.spec.addr) else {
            return refused("the node is not in the cluster");
        };
        let probe = async {
            let peer = self.links.get(node, address).await?;
            exchange(&peer, &NodeRequest::Rooms { rooms: Vec::new() }, RESPONSE_TIMEOUT).await
        };
        NodeResponse::DialledBack { error: probe.await.err().map(|error| error.to_string()) }
    }

    /// Passes a request of a survey on to a node that is connected to this one.
    pub(super) async fn relay(&self, from: &Peer, to: &NodeId, request: &Bytes) -> NodeResponse {
        let request = match decode_message("relayed request", request) {
            Ok(
                request @ (NodeRequest::Checkup { .. }
                | NodeRequest::LinkReports { .. }
                | NodeRequest::Metrics
                | NodeRequest::ViewerList(_)),
            ) if from.authorize(&request).is_ok() => request,
            _ => return refused("the request cannot be relayed"),
        };
        let address = self.client.nodes().borrow().get(to).map(|row| row.spec.addr);
        let Some(peer) = address.and_then(|at| self.links.endpoint().accepted(to, at)) else {
            return refused("the node is not connected");
        };
        let response = exchange(&peer, &request, RESPONSE_TIMEOUT).await;
        response.unwrap_or_else(|error| refused(&error.to_string()))
    }
}

/// This node's address, as `peer` sees it.
pub async fn source_address(peer: &Peer) -> Option<IpAddr> {
    let request = (peer.version() >= V0_3).then_some(NodeRequest::SourceAddress)?;
    match exchange(peer, &request, RESPONSE_TIMEOUT).await.ok()? {
        NodeResponse::SourceAddress { ip } => ip,
        _ => None,
    }
}

pub(super) fn source_of(peer: &Peer) -> NodeResponse {
    NodeResponse::SourceAddress { ip: peer.direct_address().map(|it| it.ip().to_canonical()) }
}

fn refused(why: &str) -> NodeResponse {
    NodeResponse::Refused { why: why.to_owned() }
}
