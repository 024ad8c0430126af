//! Loopback addresses that belong to one test, so that the well-known ports are free on each.

use std::net::{Ipv4Addr, UdpSocket};
use std::sync::{Mutex, PoisonError};

/// Whichever process has bound this port on 127.x.y.1 owns 127.x.y.0/24.
const CLAIM_PORT: u16 = 7399;

/// The claims of this process, and the unused addresses of the last one.
static OWNED: Mutex<(Vec<UdpSocket>, Vec<Ipv4Addr>)> = Mutex::new((Vec::new(), Vec::new()));

/// An address that no other test uses, in this process or in another.
///
/// # Panics
/// If no address of 127.0.0.0/8 can be bound.
#[must_use]
pub fn fresh() -> Ipv4Addr {
    let (claims, unused) = &mut *OWNED.lock().unwrap_or_else(PoisonError::into_inner);
    if unused.is_empty() {
        // Starting at the process id avoids blocks that were in use a moment ago.
        let blocks =
            (0..=u16::MAX).map(|n| n.wrapping_add(std::process::id() as u16).to_be_bytes());
        // 127.0.0.0/16 is left to the system.
        let claim = blocks.filter(|[x, _]| *x != 0).find_map(|[x, y]| {
            Some((UdpSocket::bind((Ipv4Addr::new(127, x, y, 1), CLAIM_PORT)).ok()?, x, y))
        });
        let (claim, x, y) = claim.expect("the loopback device is up");
        claims.push(claim);
        unused.extend((1..u8::MAX).rev().map(|n| Ipv4Addr::new(127, x, y, n)));
    }
    unused.pop().expect("a block has addresses")
}
