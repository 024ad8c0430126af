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
    /// The nodes that did not respond.
    pub missing: Vec<MissingNode>,
}

/// The self-check of a node.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct NodeCheckup {
    /// Node ID.
    pub node: String,
    /// Reasons why the node is not ready.
    pub not_ready: Vec<String>,
    /// Warnings from the node's `/readyz`, except those about open access.
    pub warnings: Vec<String>,
    /// Settings that allow access without credentials.
    pub open_access: Vec<String>,
    /// The node's certificates.
    pub certificates: Vec<CertificateExpiry>,
    /// The last requested renewal that the node's certificate of the ACME CA has had; null without such a certificate.
    pub certificate_generation: Option<u32>,
    /// Fingerprints of shared secrets and settings, and of `cluster.ca`, by key. They are comparable only within one
    /// response.
    pub secrets: BTreeMap<String, String>,
    /// Whether `cluster.role_limits` is in force; null for an older release.
    pub role_limits: Option<bool>,
    /// A text that changes with each start of the node; null for an older release.
    pub incarnation: Option<String>,
    /// Version of the distributed settings that the node has.
    pub settings_version: Option<String>,
    /// Why the node lacks the cluster's version of them.
    pub settings_error: Option<String>,
    /// Distributed keys that take effect with the node's next start.
    pub restart_keys: Vec<String>,
    /// Path of the node's copy of a SQLite ledger on another node.
    pub ledger_copy: Option<String>,
    /// Time of that copy, in seconds since 1970.
    pub ledger_copy_unix_s: Option<u64>,
    /// Whether the node's scheduled backups go to a bucket.
    pub backs_up_to_bucket: bool,
    /// Maximum number of open files.
    pub file_limit: Option<u64>,
    /// Sum of the configured connection limits.
    pub max_connections: u64,
    /// The kernel's limit for the receive buffer of a UDP socket, in bytes.
    pub udp_buffer_bytes: Option<u64>,
    /// TCP congestion control that an edge's viewers get, such as `bbr` or `cubic`.
    pub congestion_control: Option<String>,
    /// Whether `http.congestion_control` asks for BBR; null unless the node is an edge.
    pub requests_bbr: Option<bool>,
    /// Whether the node is an edge that lists a proxy or a balancer.
    #[serde(default)]
    pub behind_proxy: bool,
    /// Whether the host keeps TCP queues short; null unless that proxy is on the edge's own host.
    pub short_queues: Option<bool>,
    /// Free space on the disk of `node.data`, in bytes.
    pub disk_free_bytes: Option<u64>,
    /// Time of the last control plane backup that the node has served since it started, in Unix seconds.
    pub control_backup_unix_s: Option<u64>,
    /// Time of the last backup of the node's ledger, in Unix seconds.
    pub ledger_backup_unix_s: Option<u64>,
    /// Address of the RTMP listener.
    pub rtmp_listen: Option<String>,
    /// Address of the SRT listener.
    pub srt_listen: Option<String>,
    /// Whether the node has a WebRTC port.
    #[serde(default)]
    pub webrtc: bool,
    /// Address of the HTTP listener for viewers.
    pub http_listen: Option<String>,
    /// Whether the HTTP listener uses TLS.
    pub http_tls: bool,
    /// Value of `http.advertise`.
    pub http_advertise: Option<String>,
}

/// The expiry of a certificate.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct CertificateExpiry {
    /// Configuration key of the certificate, such as `cluster.cert` or `http.tls.cert`.
    pub key: String,
    /// Expiry, in Unix seconds.
    pub expires_unix_s: u64,
    /// Whether the node renews the certificate automatically, and reports a fault if renewal fails.
    pub automatic: bool,
}
