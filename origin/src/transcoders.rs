//! The transcoders of the cluster, for renditions and audio conversion.
//!
//! In: the node table, and the leader's choice for a room. Out: a job that a transcoder has accepted, and the moments at
//! which transcoders come and go.

use std::sync::Arc;
use std::time::Duration;

use cluster::{Client, NodeState, NodeTable, Roles};
use wire::{Links, NodeId, Peer, RoomId};

/// Reasons why a job does not start, or ends.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Failure {
    #[error("no node with the transcode role is up; start one")]
    NoTranscoder,
    #[error("transcoding requires all nodes to be upgraded before the stream starts")]
    OlderNodes,
    #[error("the leader did not assign a transcoder: {0}")]
    Leader(#[from] cluster::Error),
    #[error("{0}: {1}")]
    Job(NodeId, transcode::Error),
    #[error("{0} is down or drained")]
    Left(NodeId),
}

/// Tries `open` on the transcoders in the leader's order, on `last` after all the rest.
pub(crate) async fn offer<T, F: Future<Output = Result<T, transcode::Error>>>(
    client: &Client,
    links: &Links,
    room: &RoomId,
    last: Option<&NodeId>,
    open: impl Fn(Arc<Peer>) -> F,
) -> Result<(NodeId, T), Failure> {
    let mut nodes = client.transcoders(room).await?;
    nodes.sort_by_key(|(node, _)| Some(node) == last);
    let mut failure = Failure::NoTranscoder;
    for (node, address) in nodes {
        let opened = async { open(links.get(&node, address).await?).await };
        match opened.await {
            Ok(job) => return Ok((node, job)),
            Err(error) => failure = Failure::Job(node, error),
        }
    }
    Err(failure)
}

/// The transcoders that are up.
pub(crate) fn up(table: &NodeTable) -> impl Iterator<Item = &NodeId> {
    table.up().filter(|node| node.spec.roles.has(Roles::TRANSCODE)).map(|node| &node.spec.id)
}

/// Waits for `pause`, or until a further transcoder is up.
pub(crate) async fn back_off(client: &Client, pause: Duration) {
    let mut nodes = client.nodes();
    let mut known: Vec<NodeId> = up(&nodes.borrow()).cloned().collect();
    let has_new = nodes.wait_for(|table| {
        known.retain(|known| up(table).any(|node| node == known));
        up(table).any(|node| !known.contains(node))
    });
    let _ = tokio::time::timeout(pause, has_new).await;
}

/// Resolves when `node` is down or drained. An origin that only stands in for a transcoder never leaves.
pub(crate) async fn left(client: &Client, node: &NodeId) {
    let has_left = |table: &NodeTable| {
        table
            .get(node)
            .is_some_and(|row| row.state != NodeState::Up && row.spec.roles.has(Roles::TRANSCODE))
    };
    let _ = client.nodes().wait_for(|table| has_left(table)).await;
}
