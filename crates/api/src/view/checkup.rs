//! The JSON of the nodes' self-checks.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::MissingNode;

/// The self-checks of all nodes.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Checkup {
    /// The nodes that responded.
    pub nodes: Vec<NodeCheckup>,
    /// The nodes that did not.
    pub missing: Vec<MissingNode>,
}

/// A node's report on itself.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct NodeCheckup {
    /// Node ID.
    pub node: String,
    /// Reasons why the node is not ready.
    pub not_ready: Vec<String>,
    /// The warnings of its `/readyz`, except those about open access.
    pub warnings: Vec<String>,
    /// Settings that allow access without credentials.
    pub open_access: Vec<String>,
    /// Its certificates.
    pub certificates: Vec<CertificateExpiry>,
    /// Fingerprints of shared secrets, by key. They are comparable only within one response.
    pub secrets: BTreeMap<String, String>,
    /// Limit of open files.
    pub file_limit: Option<u64>,
    /// Sum of its configured connection limits.
    pub max_connections: u64,
    /// The kernel's limit for the receive buffer of a UDP socket, in bytes.
    pub udp_buffer_bytes: Option<u64>,
    /// Free space on the disk of `node.data`, in bytes.
    pub disk_free_bytes: Option<u64>,
    /// Time of the last control plane backup that it served since its start.
    pub control_backup_unix_s: Option<u64>,
    /// Time of the last backup of its ledger.
    pub ledger_backup_unix_s: Option<u64>,
    /// Address of its RTMP listener.
    pub rtmp_listen: Option<String>,
    /// Address of its listener for viewers.
    pub http_listen: Option<String>,
    /// Whether that listener uses TLS.
    pub http_tls: bool,
    /// Its `http.advertise`.
    pub http_advertise: Option<String>,
}

/// The expiry of a certificate.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct CertificateExpiry {
    /// Its configuration key, such as `cluster.cert` or `http.tls.cert`.
    pub key: String,
    /// Time of expiry.
    pub expires_unix_s: u64,
    /// Whether the node renews it, and reports a fault if it cannot.
    pub automatic: bool,
}
