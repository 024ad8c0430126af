//! Facts about the cluster as its leader distributes them, and what nodes report in return.
//!
//! A fact is a named value of the replicated state that every node keeps a copy of. A report is soft state of the
//! leader: a node's version, the values that its configuration has for cluster-wide settings, and its faults.

use std::net::SocketAddr;

use serde::{Deserialize, Serialize};

use crate::{ClusterId, NodeId};

/// The control version from which nodes exchange facts.
pub const FACTS_SINCE: u16 = 6;

/// A node's description of its configuration and faults.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct NodeReport {
    /// Version of its software.
    pub version: String,
    /// Its own values of the cluster-wide settings that its roles use.
    pub settings: Vec<ReportedSetting>,
    /// Faults that need an operator: the subject, and a description with the remedy.
    pub faults: Vec<(String, String)>,
}

/// The value that a node's configuration has for a cluster-wide setting.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ReportedSetting {
    /// The configuration key.
    pub key: String,
    /// The value in its canonical spelling.
    pub value: String,
    /// Whether the cluster's value overrides the node's even if no operator has set it.
    pub is_binding: bool,
}

/// Nodes with the same report.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReportGroup {
    /// The nodes, by id.
    pub nodes: Vec<NodeId>,
    /// Their report.
    pub report: NodeReport,
    /// Keys on which they differ from the cluster.
    pub differences: Vec<String>,
}

/// All facts at one revision.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FactSheet {
    /// The id of the cluster's first incarnation, which a restore keeps.
    pub lineage: ClusterId,
    /// The control nodes.
    pub voters: Vec<(NodeId, SocketAddr)>,
    /// The facts, by name.
    pub values: Vec<(String, String)>,
}

/// The leader's response to a node's report.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FactsUpdate {
    /// The cluster and the log index that the facts are of.
    pub revision: (ClusterId, u64),
    /// Digest of the facts.
    pub digest: u64,
    /// The facts, unless the node has them.
    pub sheet: Option<FactSheet>,
    /// Keys on which the node differs from the cluster; none if the leader lacks its report.
    pub differences: Option<Vec<String>>,
}
