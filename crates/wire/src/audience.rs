//! Audience of a room, by protocol and kind of program: what edges report to homes, and homes to operators.
//!
//! In: nothing. Out: closed sets and counts. Each kind is a number rather than an enum, so that a newer edge may
//! send what an older home does not know. Never a viewer, a name or an address.

pub use base::Protocol;
use serde::{Deserialize, Serialize};

use crate::{Region, events::ClientKind};

/// Most counts one edge tells of a room: every protocol with every kind of program there is. Further ones are
/// left out.
pub const MAX_COUNTS: usize = 64;

/// Number of viewers with one protocol and kind of program.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Count {
    /// Their protocol.
    pub protocol: Protocol,
    /// Their kind of program.
    pub client: ClientKind,
    /// Their number.
    pub viewers: u32,
}

/// Viewers of a room at one edge.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Audience {
    /// Region of the edge.
    pub region: Region,
    /// Each protocol with each kind of program once, at most [`MAX_COUNTS`].
    pub counts: Vec<Count>,
}

impl Audience {
    /// All of them.
    #[must_use]
    pub fn viewers(&self) -> u64 {
        total(&self.counts)
    }
}

/// Sum of counts.
#[must_use]
pub fn total(counts: &[Count]) -> u64 {
    counts.iter().map(|count| u64::from(count.viewers)).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn protocols_have_names() {
        assert_eq!(Protocol::RTMP.name(), "rtmp");
        assert_eq!(Protocol(9).name(), "other");
        let count = |protocol, viewers| Count { protocol, client: ClientKind::WEB, viewers };
        let counts = vec![count(Protocol::HLS, 3), count(Protocol::FLV, u32::MAX)];
        let audience = Audience { region: Region::default(), counts };
        assert_eq!(audience.viewers(), u64::from(u32::MAX) + 3);
    }
}
