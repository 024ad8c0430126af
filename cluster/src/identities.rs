//! Processes that claim the same node ID, as those of a cloned disk do. Soft state of the leader; pure.
//!
//! A new process replaces the registered one at once, since it is usually a restart. If the replaced one registers
//! again, both are running: the earlier keeps the ID, and the later is refused while that one is alive.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use wire::NodeId;
use wire::control::NodeSpec;

/// Processes remembered for a node; the oldest but the first is forgotten.
const MAX_PROCESSES: usize = 64;
/// Time after its last attempt for which a refused process counts as running.
const RUNNING_FOR: Duration = Duration::from_secs(10);

/// The processes that have held each row, in that order. Bounded by the node table.
#[derive(Debug, Default)]
pub(crate) struct Identities(BTreeMap<NodeId, Vec<Process>>);

#[derive(Debug)]
struct Process {
    incarnation: u64,
    /// Time of its last refusal, and its address.
    refused: Option<(Duration, SocketAddr)>,
}

impl Identities {
    /// Whether `spec` may replace the row of `holder`, a process whose lease runs.
    pub(crate) fn may_replace(&mut self, holder: u64, spec: &NodeSpec, now: Duration) -> bool {
        if spec.incarnation == holder {
            return true;
        }
        let known = self.0.entry(spec.id.clone()).or_default();
        if known.len() >= MAX_PROCESSES {
            known.remove(1);
        }
        let place = |known: &[Process], of| known.iter().position(|it| it.incarnation == of);
        if place(known, holder).is_none() {
            known.push(Process { incarnation: holder, refused: None });
        }
        let Some(own) = place(known, spec.incarnation) else { return true };
        if Some(own) < place(known, holder) && known[own].refused.is_none() {
            return true;
        }
        known[own].refused = Some((now, spec.addr));
        false
    }

    /// The nodes that have a further running process, with its address.
    pub(crate) fn duplicates(&self, now: Duration) -> impl Iterator<Item = (&NodeId, SocketAddr)> {
        self.0.iter().filter_map(move |(node, known)| {
            let mut refusals = known.iter().filter_map(|process| process.refused);
            Some((node, refusals.find(|(at, _)| now < *at + RUNNING_FOR)?.1))
        })
    }

    pub(crate) fn retain(&mut self, in_table: impl Fn(&NodeId) -> bool) {
        self.0.retain(|node, _| in_table(node));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Registers the processes in turn, each while the holder is alive. Returns the holder after each.
    fn holders(identities: &mut Identities, attempts: &[u64]) -> Vec<u64> {
        let mut spec = NodeSpec {
            id: NodeId::new("e1").unwrap(),
            incarnation: 0,
            roles: wire::control::Roles::EDGE,
            region: wire::Region::default(),
            capacity: wire::control::Capacity::default(),
            addr: ([192, 0, 2, 1], 7400).into(),
            viewer_urls: Vec::new(),
            versions: wire::control::Versions::default(),
        };
        let mut holder = attempts[0];
        let attempt = |incarnation: &u64| {
            spec.incarnation = *incarnation;
            if identities.may_replace(holder, &spec, Duration::ZERO) {
                holder = *incarnation;
            }
            holder
        };
        attempts.iter().map(attempt).collect()
    }

    #[test]
    fn restarts_are_no_duplicates() {
        let mut identities = Identities::default();
        assert_eq!(holders(&mut identities, &[1, 2, 2, 3]), [1, 2, 2, 3]);
        assert_eq!(identities.duplicates(Duration::ZERO).count(), 0);
    }

    #[test]
    fn original_keeps_its_id_against_clones_and_across_its_restart() {
        let mut identities = Identities::default();
        let attempts = [1, 2, 1, 2, 3, 2, 1, 3, 4, 2, 3];
        assert_eq!(holders(&mut identities, &attempts), [1, 2, 1, 1, 3, 3, 1, 1, 4, 4, 4]);
        assert_eq!(identities.duplicates(Duration::ZERO).count(), 1);
        assert_eq!(identities.duplicates(RUNNING_FOR).count(), 0);
    }
}
