//! The way to the session registries of the control nodes.
//!
//! Each user and viewer belongs to one control node, by rendezvous hashing; no leader is needed. While that node does
//! not respond the next one decides, and without any this edge does.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::time::Duration;

use audience::{Coordinator, Registry, shared_hash};
use futures_util::future::{BoxFuture, join_all};
use parking_lot::Mutex;
use tokio::time::Instant;
use wire::NodeId;
use wire::control::Roles;
use wire::links::Links;
use wire::node_api::{NodeRequest, NodeResponse};
use wire::sessions::{Credit, MAX_BATCH, Report, Verdicts};
use wire::version::{V0_2, V0_3};

use super::directory::request;

/// Time limit for a control node, which grows with the round trip. A new viewer waits for it.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(1);
/// Time for which a node that has failed is skipped.
const SKIP_FOR: Duration = Duration::from_secs(10);

/// The [`Coordinator`] of a cluster's edge.
#[derive(Debug)]
pub struct Registrar {
    client: cluster::Client,
    links: Links,
    /// Nodes that are skipped, and until when.
    failed: Mutex<HashMap<NodeId, Instant>>,
    own: Registry,
}

/// Positions in a report.
#[derive(Debug, Default)]
struct Selection {
    claims: Vec<usize>,
    spans: Vec<usize>,
}

impl Selection {
    fn len(&self) -> usize {
        self.claims.len() + self.spans.len()
    }

    fn of(&self, report: &Report) -> Report {
        Report {
            claims: self.claims.iter().map(|&at| report.claims[at]).collect(),
            spans: self.spans.iter().map(|&at| report.spans[at]).collect(),
        }
    }

    fn store(&self, from: Verdicts, into: &mut Verdicts) {
        self.claims.iter().zip(from.granted).for_each(|(&at, it)| into.granted[at] = it);
        self.spans.iter().zip(from.credits).for_each(|(&at, it)| into.credits[at] = it);
    }
}

impl Registrar {
    /// For the control nodes in the node table of `client`.
    #[must_use]
    pub fn new(client: cluster::Client, links: Links) -> Self {
        Self { client, links, failed: Mutex::default(), own: Registry::default() }
    }

    async fn decide(&self, report: Report) -> Verdicts {
        let (claims, spans) = (report.claims.len(), report.spans.len());
        let mut verdicts =
            Verdicts { granted: vec![true; claims], credits: vec![Credit::default(); spans] };
        let mut left = Selection { claims: (0..claims).collect(), spans: (0..spans).collect() };
        let mut nodes = self.candidates();
        while left.len() > 0 && !nodes.is_empty() {
            let batches = batches(&report, &std::mem::take(&mut left), &nodes);
            let sent =
                batches.iter().map(|(node, batch)| self.send(&nodes[*node], batch.of(&report)));
            let (responses, mut failed) = (join_all(sent).await, Vec::new());
            for ((node, batch), response) in batches.into_iter().zip(responses) {
                match response {
                    Some(response) => batch.store(response, &mut verdicts),
                    None => {
                        failed.push(nodes[node].0.clone());
                        left.claims.extend(batch.claims);
                        left.spans.extend(batch.spans);
                    }
                }
            }
            nodes.retain(|(node, _)| !failed.contains(node));
        }
        left.store(self.own.decide(&left.of(&report)), &mut verdicts);
        verdicts
    }

    fn candidates(&self) -> Vec<(NodeId, SocketAddr)> {
        let (nodes, now, mut failed) = (self.client.nodes(), Instant::now(), self.failed.lock());
        failed.retain(|_, until| now < *until);
        let table = nodes.borrow();
        let specs = table.up().map(|node| &node.spec);
        let usable =
            specs.filter(|spec| spec.roles.has(Roles::CONTROL) && !failed.contains_key(&spec.id));
        usable.map(|spec| (spec.id.clone(), spec.addr)).collect()
    }

    async fn send(
        &self,
        (node, address): &(NodeId, SocketAddr),
        report: Report,
    ) -> Option<Verdicts> {
        let response = async {
            let peer = self.links.get(node, *address).await?;
            // Such a report holds nothing else. Claims without a verdict are granted, so each edge counts its viewers.
            let is_of_audience = report.claims.iter().any(|claim| claim.step.is_of_audience());
            if is_of_audience && peer.version() < V0_3 {
                return Ok(Some(NodeResponse::Sessions(Verdicts::default())));
            }
            if peer.version() < V0_2 {
                return Ok(None);
            }
            request(&peer, NodeRequest::Sessions(report), SKIP_FOR).await.map(Some)
        };
        let response = self.links.within(node, RESPONSE_TIMEOUT, response).await.flatten();
        if let Ok(Some(NodeResponse::Sessions(verdicts))) = response {
            return Some(verdicts);
        }
        let is_new = self.failed.lock().insert(node.clone(), Instant::now() + SKIP_FOR).is_none();
        if let (true, Err(error)) = (is_new, response) {
            tracing::info!(%node, %error, "session registry unavailable; using the next one");
        }
        None
    }
}

impl Coordinator for Registrar {
    fn report(&self, report: Report) -> BoxFuture<'_, Verdicts> {
        Box::pin(self.decide(report))
    }
}

/// Divides `items` into requests, each with the position of its node.
fn batches(
    report: &Report,
    items: &Selection,
    nodes: &[(NodeId, SocketAddr)],
) -> Vec<(usize, Selection)> {
    let owner = |key: u64| {
        let weight =
            |at: &usize| shared_hash(&[&key.to_le_bytes(), nodes[*at].0.as_str().as_bytes()]);
        (0..nodes.len()).max_by_key(weight).unwrap_or(0)
    };
    let mut shares = Vec::from_iter(nodes.iter().map(|_| Selection::default()));
    items
        .claims
        .iter()
        .for_each(|&at| shares[owner(report.claims[at].session.user)].claims.push(at));
    items.spans.iter().for_each(|&at| shares[owner(report.spans[at].viewer)].spans.push(at));
    let mut batches = Vec::new();
    for (node, share) in shares.iter().enumerate() {
        let claims = share.claims.chunks(MAX_BATCH).map(|it| (it.to_vec(), Vec::new()));
        let spans = share.spans.chunks(MAX_BATCH).map(|it| (Vec::new(), it.to_vec()));
        batches
            .extend(claims.chain(spans).map(|(claims, spans)| (node, Selection { claims, spans })));
    }
    batches
}
