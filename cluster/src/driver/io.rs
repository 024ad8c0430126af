//! Input and output of a driver.
//!
//! Plain data: a simulation makes and takes the same as the runtime does.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;

use wire::NodeId;
use wire::control::{
    Denial, DenialTarget, Disk as DiskContent, Grant, NodeInfo, Record, Refusal, Request, Response,
};

use super::receipts::RequestId;
use crate::leases::Allowances;
use crate::raft::Message;

/// The time, as the driver is told it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Now {
    /// Since some fixed point; never goes back.
    pub mono: Duration,
    /// Milliseconds since 1970 by the wall clock, which may jump. No safety rests on it.
    pub unix_ms: u64,
}

impl Now {
    /// Seconds since 1970 by the wall clock.
    pub(crate) const fn unix_s(self) -> u64 {
        self.unix_ms / 1000
    }
}

/// Identifies the sender of a request; chosen by the sender.
pub(crate) type Token = u64;

/// Inputs of a member.
#[derive(Debug)]
pub(crate) enum Input {
    /// A message of a peer, protobuf-decoded and addressed to this member.
    Message(Box<Message>),
    /// A request of `peer`.
    Request {
        /// Comes back with the answer.
        token: Token,
        /// The same in every attempt; none for a request that is not repeated.
        id: Option<RequestId>,
        /// The sender, as its certificate names it.
        peer: NodeId,
        /// The request.
        request: Request,
    },
    /// A member could not be reached.
    Unreachable {
        /// Its raft id.
        raft_id: u64,
    },
    /// The snapshot for a member has been handed over, or not.
    SnapshotSent {
        /// Its raft id.
        raft_id: u64,
        /// Whether it arrived.
        arrived: bool,
    },
    /// The allowances for the round trips to all connected nodes; they replace the previous ones.
    Allowances(Allowances),
    /// The disk takes too long for a leader.
    SlowDisk,
    /// Result of an errand of the kind [`PeerRequest::Probe`].
    Probed {
        /// The raft id the node shall take.
        raft_id: u64,
        /// Content of its disk.
        disk: DiskContent,
    },
    /// Result of an errand of the kind [`PeerRequest::Adopt`].
    Adopted {
        /// The raft id.
        raft_id: u64,
        /// The node's answer: whether its disk now has the raft id.
        taken: bool,
    },
}

/// A request to another control node, sent once.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum PeerRequest {
    /// Asks for the content of its disk.
    Probe {
        /// The raft id it shall take.
        raft_id: u64,
        /// The node.
        node: NodeId,
        /// Its address.
        addr: SocketAddr,
    },
    /// Take this raft id.
    Adopt {
        /// The raft id.
        raft_id: u64,
        /// The node.
        node: NodeId,
        /// Its address.
        addr: SocketAddr,
        /// The disk the raft id is bound to.
        disk: u64,
    },
}

/// The leader, as far as a member knows.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Leadership {
    /// The Raft term.
    pub term: u64,
    /// The leader and its address.
    pub leader: Option<(NodeId, SocketAddr)>,
    /// Whether this member leads.
    pub is_leader: bool,
}

/// Changes of the state, for readers outside the driver.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Published {
    /// The log index up to which entries are applied.
    pub revision: u64,
    /// Everything is in here; what is not, is gone.
    pub all: bool,
    /// Rooms that changed; none for a room that is gone.
    pub rooms: Vec<(wire::RoomId, Option<Grant>)>,
    /// The relays of those that have any.
    pub relays: Vec<(wire::RoomId, Vec<(wire::Region, NodeId)>)>,
    /// The records of changed rooms; of all that have any, if everything is in here.
    pub records: Vec<(wire::RoomId, Vec<Record>)>,
    /// Nodes that changed; none for a node that is gone.
    pub nodes: Vec<(NodeId, Option<NodeInfo>)>,
    /// All nodes that are removed and no longer members, if they may have changed.
    pub removed: Option<BTreeSet<NodeId>>,
    /// Denials that changed; none for one that is lifted.
    pub denylist: Vec<(DenialTarget, Option<Denial>)>,
    /// The facts and their cluster, if they may have changed.
    pub facts: Option<(wire::ClusterId, wire::control::FactSheet)>,
}

/// Results of a step, in the order in which they may be carried out.
#[derive(Debug, Default)]
pub(crate) struct Outputs {
    /// Messages for peers. They may be lost, doubled and reordered.
    pub messages: Vec<Message>,
    /// Answers.
    pub replies: Vec<(Token, Result<Response, Refusal>)>,
    /// Changes, if entries were applied.
    pub published: Option<Published>,
    /// Requests for other control nodes.
    pub peer_requests: Vec<PeerRequest>,
}

/// Figures of a member.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Stats {
    /// The Raft term.
    pub term: u64,
    /// Whether it leads.
    pub is_leader: bool,
    /// Members that vote.
    pub voters: usize,
    /// Voters that answer it, while it leads.
    pub voters_reachable: usize,
    /// Nodes whose ID a second process uses, while it leads.
    pub duplicates: usize,
    /// Highest index known to be committed.
    pub committed: u64,
    /// Highest index applied.
    pub applied: u64,
    /// Entries in the log.
    pub entries: u64,
    /// Proposals made.
    pub proposals: u64,
    /// Snapshots taken.
    pub snapshots: u64,
    /// Messages of former members refused.
    pub refused_messages: u64,
}
