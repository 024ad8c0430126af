//! The JSON of links between nodes.

use serde::{Deserialize, Serialize};

/// `GET /api/v1/cluster/links`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Links {
    /// The worst first, up to the limit of the request.
    pub links: Vec<Link>,
    /// Their number without the limit.
    pub total: u64,
    /// Nodes whose outgoing links are not listed, by id.
    pub missing: Vec<MissingNode>,
}

/// One direction between two nodes, as the sender measures it. Rates cover about the last 2 s; sums begin with the
/// connection.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Link {
    /// The sender.
    pub from: String,
    /// Its region.
    pub from_region: String,
    /// The receiver.
    pub to: String,
    /// Its region.
    pub to_region: String,
    /// The smoothed round-trip time.
    pub rtt_us: u32,
    /// The round-trip time without queues.
    pub min_rtt_us: u32,
    /// Time for which live media waits, in the network and at the sender.
    pub queue_delay_us: u32,
    /// Recent share of sent bytes that was lost, in millionths.
    pub loss_ppm: u32,
    /// Bits per second sent.
    pub send_bps: u64,
    /// Bytes sent.
    pub sent_bytes: u64,
    /// Bytes lost.
    pub lost_bytes: u64,
    /// Subscriptions and pushes, suspended ones included.
    pub rooms: u32,
    /// Rooms that are not sent for lack of capacity.
    pub suspended_rooms: u32,
    /// Media that was not sent because rooms were suspended.
    pub skipped_ms: u64,
}

/// A node that did not report its links.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MissingNode {
    /// Its id.
    pub node: String,
    /// The cause.
    pub reason: MissingReason,
}

/// Reasons why a node did not report its links.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MissingReason {
    /// The control plane counts it as down, so it was not asked.
    Down,
    /// The node that serves the API cannot reach it.
    Unreachable,
    /// Its release does not measure links.
    OlderRelease,
    /// The time limit of the call ended first.
    TimedOut,
}
