//! Reasons why a request to the control plane has no positive answer.

use std::net::SocketAddr;

use serde::{Deserialize, Serialize};

use super::KeyId;
use crate::{Epoch, NodeId, RoomId};

/// Reasons why a request has no positive answer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Refusal {
    /// Ask the leader.
    #[error("not the leader{}", hint.as_ref().map_or_else(String::new, |h| format!("; {} leads", h.0)))]
    NotLeader {
        /// The leader and its address, if known.
        hint: Option<(NodeId, SocketAddr)>,
    },
    /// The sender must register first.
    #[error("this node is not registered under its incarnation")]
    Unregistered,
    /// A named node is not in the node table.
    #[error("node {0} is unknown")]
    UnknownNode(NodeId),
    /// A named room is not active.
    #[error("room {0} is not active")]
    UnknownRoom(RoomId),
    /// A named publish key does not exist.
    #[error("publish key {0} is unknown")]
    UnknownKey(KeyId),
    /// No origin is up to take the room.
    #[error("no origin is up")]
    NoHome,
    /// The epoch is not the room's any more.
    #[error("epoch is not current; the room's is {}", current.map_or_else(|| "none".to_owned(), |e| e.to_string()))]
    StaleEpoch {
        /// The room's epoch, if it is active.
        current: Option<Epoch>,
    },
    /// The node was removed from the cluster for good.
    #[error("node {0} was removed from the cluster")]
    Removed(NodeId),
    /// The certificate's name is not the one the message speaks for.
    #[error("node {peer} may not act on behalf of {claimed}")]
    WrongNode {
        /// The certificate's name.
        peer: NodeId,
        /// The name in the message.
        claimed: NodeId,
    },
    /// A queue or table of the control node is full; try again.
    #[error("overloaded: {0}")]
    Overloaded(String),
    /// The control node cannot answer now; try again, or try another.
    #[error("unavailable: {0}")]
    Unavailable(String),
    /// The request makes no sense.
    #[error("invalid: {0}")]
    Invalid(String),
    /// Another change of the same thing is under way.
    #[error("conflict: {0}")]
    Conflict(String),
    /// A join token opens nothing.
    #[error(transparent)]
    JoinToken(#[from] JoinTokenError),
    /// The sender's roles do not permit the request. Since 0.3.0.
    #[error("{0}")]
    Forbidden(String),
}

/// Faults of a join token.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum JoinTokenError {
    /// No such token, or another secret.
    #[error("the join token is unknown to this cluster; create one with: tidewater cluster token")]
    Unknown,
    /// Its time is over.
    #[error("the join token has expired; create another with: tidewater cluster token")]
    Expired,
    /// It has admitted a node.
    #[error(
        "the join token was used by {by}; each is good for one node, make another with: tidewater cluster token"
    )]
    Used {
        /// That node.
        by: NodeId,
    },
    /// It is for another node.
    #[error("the join token is valid only for {node}")]
    OtherNode {
        /// That node.
        node: NodeId,
    },
    /// A token for any new node does not make another certificate of a node that is there.
    #[error(
        "the cluster already has a node {node}; to issue it a new certificate, run: tidewater \
         cluster token --node {node}"
    )]
    NodeExists {
        /// That node.
        node: NodeId,
    },
}

impl Refusal {
    /// Whether the same request may succeed later or elsewhere.
    #[must_use]
    pub const fn is_retryable(&self) -> bool {
        match self {
            Refusal::NotLeader { .. }
            | Refusal::Unregistered
            | Refusal::NoHome
            | Refusal::Overloaded(_)
            | Refusal::Unavailable(_) => true,
            Refusal::UnknownNode(_)
            | Refusal::UnknownRoom(_)
            | Refusal::UnknownKey(_)
            | Refusal::StaleEpoch { .. }
            | Refusal::Removed(_)
            | Refusal::WrongNode { .. }
            | Refusal::Invalid(_)
            | Refusal::Conflict(_)
            | Refusal::JoinToken(_)
            | Refusal::Forbidden(_) => false,
        }
    }
}
