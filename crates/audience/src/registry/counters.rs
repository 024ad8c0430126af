//! The one edge that counts each HLS viewer, whose requests may reach several. Pure; times are monotonic.

use std::collections::HashMap;
use std::time::Duration;

use wire::sessions::{Claim, Step};

/// Time after which the viewers of an edge that has stopped claiming them may be counted elsewhere.
pub const COUNT_LEASE: Duration = Duration::from_secs(9);
/// Viewers that are remembered. Further ones are counted by each edge.
const MAX_VIEWERS: usize = 2_000_000;

#[derive(Debug, Default)]
pub(super) struct Counters {
    viewers: HashMap<u64, Lease>,
}

#[derive(Debug)]
struct Lease {
    counter: u64,
    until_ms: u64,
}

impl Counters {
    /// Whether the claim is granted.
    pub(super) fn claim(&mut self, now_ms: u64, Claim { session, step, .. }: Claim) -> bool {
        let (viewer, counter) = (session.user, session.agent);
        let lease = self.viewers.get(&viewer);
        if lease.is_some_and(|lease| lease.counter != counter && now_ms < lease.until_ms) {
            return false;
        }
        if step == Step::Uncount {
            self.viewers.remove(&viewer);
        } else if lease.is_some() || self.viewers.len() < MAX_VIEWERS {
            let until_ms = now_ms + COUNT_LEASE.as_millis() as u64;
            self.viewers.insert(viewer, Lease { counter, until_ms });
        }
        true
    }

    pub(super) fn sweep(&mut self, now_ms: u64) {
        self.viewers.retain(|_, lease| now_ms < lease.until_ms);
    }
}

#[cfg(test)]
mod tests {
    use wire::sessions::SessionId;

    use super::*;

    #[test]
    fn viewer_passes_on_when_its_edge_lets_go_or_falls_silent() {
        let (mut counters, lease_ms) = (Counters::default(), COUNT_LEASE.as_millis() as u64);
        for (now_ms, agent, step, is_granted) in [
            (0, 1, Step::Count, true),
            (0, 2, Step::Count, false),
            (0, 2, Step::Uncount, false),
            (1, 1, Step::Count, true),
            (lease_ms, 2, Step::Count, false),
            (lease_ms + 1, 2, Step::Count, true),
            (lease_ms + 1, 1, Step::Count, false),
            (lease_ms + 2, 2, Step::Uncount, true),
            (lease_ms + 2, 1, Step::Count, true),
        ] {
            let session = SessionId { user: 7, network: 0, agent, connection: 0 };
            assert_eq!(
                counters.claim(now_ms, Claim { session, limit: 1, step }),
                is_granted,
                "{now_ms}: {agent}"
            );
        }
        counters.sweep(3 * lease_ms);
        assert!(counters.viewers.is_empty());
    }
}
