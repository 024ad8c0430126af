//! The JSON of links between nodes.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The links between nodes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Links {
    /// Links, worst first, up to the requested limit.
    pub links: Vec<Link>,
    /// Number of links before the limit is applied.
    pub total: u64,
    /// Nodes whose outgoing links are not listed, ordered by ID.
    pub missing: Vec<MissingNode>,
}

/// One direction between two nodes, measured by the sender. Rates cover about 2 s, totals the whole connection.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Link {
    /// Sending node.
    pub from: String,
    /// Region of the sender.
    pub from_region: String,
    /// Receiving node.
    pub to: String,
    /// Region of the receiver.
    pub to_region: String,
    /// Smoothed round-trip time, in microseconds.
    pub rtt_us: u32,
    /// Round-trip time without queuing, in microseconds.
    pub min_rtt_us: u32,
    /// Queuing delay of live media in the network and at the sender, in microseconds.
    pub queue_delay_us: u32,
    /// Recent loss, in parts per million of the bytes sent.
    pub loss_ppm: u32,
    /// Bits per second sent.
    pub send_bps: u64,
    /// Bytes sent.
    pub sent_bytes: u64,
    /// Bytes lost.
    pub lost_bytes: u64,
    /// Number of streams on the link, including suspended ones.
    pub rooms: u32,
    /// Number of streams suspended for lack of bandwidth.
    pub suspended_rooms: u32,
    /// Media skipped during suspensions, in milliseconds.
    pub skipped_ms: u64,
    /// Node through which the sender reaches the receiver, because the direct path has failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub via: Option<String>,
}

/// A node that did not report its links.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct MissingNode {
    /// Node ID.
    pub node: String,
    /// Why the report is missing.
    pub reason: MissingReason,
}

/// Reasons why a node did not report its links.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum MissingReason {
    /// The control plane considers the node down, so it was not queried.
    Down,
    /// The node is unreachable from the responding node.
    Unreachable,
    /// The node runs an older release that does not measure links.
    OlderRelease,
    /// The request timed out before the node responded.
    TimedOut,
}
