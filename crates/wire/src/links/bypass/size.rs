//! Whether the direct path drops full-size packets while it carries small ones, as a narrow tunnel does.
//!
//! Acknowledgements and heartbeats pass such a path, and media does not. Only the sender of media sees that, so the
//! dialler tests both directions with a pair of probes: a small one and a padded one.

use std::net::SocketAddr;
use std::sync::Arc;

use crate::endpoint::socket::{Path, Socket};

/// Checks between pairs while the result is clear: up to 2 s, or 5 kbit/s for each connection.
const PAUSE: u32 = 10;
/// Pairs in a row of which only the small probe returns. A congested link rarely loses so many of one kind.
const MAX_LOST: u32 = 10;

/// The probes of one address.
pub(super) struct SizeCheck {
    small: Path,
    full: Path,
    /// Pairs since a padded probe last returned, of which the small one did.
    lost: u32,
    /// Checks until the next pair.
    pause: u32,
    /// Checks for which a doubt lasts without a further response.
    quick: u32,
}

impl SizeCheck {
    /// None if the system has no random bytes.
    pub(super) fn new(socket: &Arc<Socket>, address: SocketAddr) -> Option<Self> {
        let (small, full) = (socket.path(address, None)?, socket.path(address, None)?);
        Some(Self { small, full, lost: 0, pause: 0, quick: 0 })
    }

    /// Takes the responses, and sends the next pair when it is due.
    pub(super) fn check(&mut self) {
        let (small, full) = (self.small.take_response(), self.full.take_response());
        self.lost = if full { 0 } else { MAX_LOST.min(self.lost + u32::from(small)) };
        // A node that falls silent ends the quick pairs.
        self.quick = if small { PAUSE } else { self.quick.saturating_sub(1) };
        if self.pause == 0 || self.is_in_doubt() {
            // In this order, a check between the two responses counts no loss.
            self.full.probe_full_size();
            self.small.probe();
            self.pause = PAUSE;
        }
        self.pause -= 1;
    }

    pub(super) fn is_in_doubt(&self) -> bool {
        self.quick > 0 && (1..MAX_LOST).contains(&self.lost)
    }

    pub(super) fn has_failed(&self) -> bool {
        self.lost == MAX_LOST
    }
}
