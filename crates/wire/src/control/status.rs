//! The state of the control plane, as an operator sees it.

use std::net::SocketAddr;

use serde::{Deserialize, Serialize};

use super::{Load, NodeInfo};
use crate::{ClusterId, NodeId};

/// Part of a control node in Raft.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum RaftRole {
    /// It counts for quorums.
    Voter,
    /// It receives the log but does not count yet.
    Learner,
    /// It is admitted, but has not been contacted.
    Joining,
}

/// One member of the Raft group.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberInfo {
    /// Its raft id: unique for ever, a wiped disk gets a new one.
    pub raft_id: u64,
    /// The node that runs it.
    pub node: NodeId,
    /// Address of that node's QUIC endpoint.
    pub addr: SocketAddr,
    /// Its part in Raft.
    pub role: RaftRole,
    /// Log index up to which it is known to have the log; 0 unless the leader answers.
    pub matched: u64,
}

/// One row of a status: the node and, when the leader answers, its load.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeStatus {
    /// Its row of the node table.
    pub info: NodeInfo,
    /// Its load as of the last heartbeat, if the answering node leads.
    pub load: Option<Load>,
    /// Rooms it is home of.
    pub homes: u32,
}

/// The state of the control plane as one of its nodes sees it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterStatus {
    /// The cluster.
    pub cluster: ClusterId,
    /// The node that leads, if one is known.
    pub leader: Option<NodeId>,
    /// The current Raft term.
    pub term: u64,
    /// The log index up to which the answering node has applied.
    pub revision: u64,
    /// The Raft group.
    pub members: Vec<MemberInfo>,
    /// The node table, by id.
    pub nodes: Vec<NodeStatus>,
    /// Active rooms.
    pub rooms: u64,
}
