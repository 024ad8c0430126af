//! Statistics of one connection, as the endpoint measures them and nodes exchange them.

use std::net::SocketAddr;

use serde::{Deserialize, Serialize};

use crate::{NodeId, Region};

/// One connection, in the direction from this node to `node`. Rates cover the last two seconds.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LinkStats {
    /// The peer.
    pub node: NodeId,
    /// Its region.
    pub region: Region,
    /// Its address on this connection.
    pub address: SocketAddr,
    /// Whether this node dialled.
    pub is_dialled: bool,
    /// The wire version in use.
    pub version: u16,
    /// Smoothed round-trip time.
    pub rtt_us: u32,
    /// Round-trip time without queues.
    pub min_rtt_us: u32,
    /// The standing queue in the network, plus the longest wait of live media in the scheduler.
    pub queue_delay_us: u32,
    /// Share of the sent bytes that was lost, in millionths.
    pub loss_ppm: u32,
    /// Bits per second sent, with retransmissions.
    pub send_bps: u64,
    /// The congestion window.
    pub window_bytes: u64,
    /// Bytes sent since the connection began.
    pub sent_bytes: u64,
    /// Bytes lost since then.
    pub lost_bytes: u64,
    /// Subscriptions and pushes that are sent on it, suspended ones included.
    pub rooms: u32,
    /// Subscriptions that are suspended for lack of capacity.
    pub suspended_rooms: u32,
    /// Media that suspensions have cost since the connection began, summed over rooms.
    pub skipped_ms: u64,
}
