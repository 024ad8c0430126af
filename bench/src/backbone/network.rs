//! The origin's host and the edge's, and the emulated link between them.

use std::net::Ipv4Addr;

use anyhow::Result;
use netlab::Conditions;
use netlab::namespace::{Host, Router};

/// Addresses on the link (RFC 5737).
pub(super) const ORIGIN: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 1);
pub(super) const EDGE: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 2);
/// A second address of the edge's host, whose route does not prescribe a congestion controller.
pub(super) const NEIGHBOUR: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 3);
pub(super) const ORIGIN_DEVICE: &str = "origin";
const EDGE_DEVICE: &str = "edge";

/// The hosts are connected while the value lives.
pub(super) struct Network {
    pub(super) origin: Host,
    pub(super) edge: Host,
    router: Router,
}

impl Network {
    pub(super) fn new(conditions: Conditions, seed: u64) -> Result<Self> {
        let this = Self { origin: Host::new()?, edge: Host::new()?, router: Router::start(seed)? };
        this.router.attach(&this.origin, ORIGIN_DEVICE, &[ORIGIN])?;
        this.router.attach(&this.edge, EDGE_DEVICE, &[EDGE, NEIGHBOUR])?;
        this.change(conditions);
        Ok(this)
    }

    /// Changes both directions.
    pub(super) fn change(&self, conditions: Conditions) {
        self.router.network.set_both(ORIGIN_DEVICE, EDGE_DEVICE, conditions);
    }
}
