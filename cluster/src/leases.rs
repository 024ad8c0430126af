//! Liveness and load of nodes: the leader's soft state.
//!
//! In: heartbeats. Out: whether a node's lease runs, and its last load. Nothing of it is replicated; a new leader,
//! and one that was itself asleep, grants every node a full lease first, since its own ignorance says nothing about
//! the nodes.
//!
//! A lease decides only when to look for another home. Safety rests on epochs.

use std::collections::BTreeMap;
use std::time::Duration;

use wire::NodeId;
use wire::control::{Conditions, Load};

/// Interval of a node's heartbeats.
pub const HEARTBEAT_EVERY: Duration = Duration::from_millis(250);
/// Time for which a heartbeat counts on a LAN. A node silent for longer, and for the allowance for its round trip, is
/// called dead.
pub const LEASE: Duration = Duration::from_millis(1500);
/// Silence after which a former leader is called dead: a lease, and the time that it needs to find its successor.
const FORMER_LEADER_SILENCE: Duration = LEASE.saturating_add(Duration::from_secs(1));
/// Time for which a node's report of its conditions counts.
pub(crate) const CONDITIONS_LEASE: Duration = Duration::from_secs(5);

/// By node, the time that its round trip adds to a time limit. Bounded by the connections of the endpoint.
pub(crate) type Allowances = BTreeMap<NodeId, Duration>;

/// The leases of all nodes. Rows are bounded by the node table: only its nodes are entered.
#[derive(Debug, Default)]
pub(crate) struct Leases {
    rows: BTreeMap<NodeId, Lease>,
    /// Nodes that have reported a condition, and until when that counts.
    conditions: BTreeMap<NodeId, (Conditions, Duration)>,
    /// Until then, and for its allowance, every node counts as alive.
    grace_until: Duration,
    /// The former leader while it is silent, and the end of its shorter grace.
    silent_leader: Option<(NodeId, Duration)>,
    allowances: Allowances,
    /// The highest head any node has reported, also one that is gone by now.
    head_msn: u64,
}

#[derive(Debug)]
struct Lease {
    until: Duration,
    load: Load,
}

impl Leases {
    /// Grants every node a full lease from now.
    pub(crate) fn grant_all(&mut self, now: Duration) {
        (self.grace_until, self.silent_leader) = (now + LEASE, None);
    }

    /// Counts the time of an election against the former leader, which was last `heard` before it.
    pub(crate) fn shorten_grace(&mut self, leader: NodeId, heard: Duration, now: Duration) {
        let allowance = self.allowance(&leader);
        let until =
            (heard + FORMER_LEADER_SILENCE + allowance).max(now + HEARTBEAT_EVERY + allowance / 2);
        self.silent_leader = Some((leader, until));
    }

    /// The former leader has been heard.
    pub(crate) fn restore_grace(&mut self) {
        self.silent_leader = None;
    }

    /// Takes new measurements. Leases that run keep their end.
    pub(crate) fn set_allowances(&mut self, allowances: Allowances) {
        self.allowances = allowances;
    }

    /// The time that a node's distance adds to its lease.
    pub(crate) fn allowance(&self, node: &NodeId) -> Duration {
        self.allowances.get(node).copied().unwrap_or_default()
    }

    /// The allowance of the most distant node.
    pub(crate) fn longest_allowance(&self) -> Duration {
        self.allowances.values().max().copied().unwrap_or_default()
    }

    /// Forgets everything, for a node that does not lead any more.
    pub(crate) fn clear(&mut self) {
        self.rows.clear();
        self.conditions.clear();
    }

    /// Renews a lease. Without a load, the last one stays.
    pub(crate) fn renew(&mut self, node: &NodeId, load: Option<Load>, now: Duration) {
        let until = now + LEASE + self.allowance(node);
        self.head_msn = self.head_msn.max(load.map_or(0, |load| load.head_msn));
        match self.rows.get_mut(node) {
            Some(lease) => {
                lease.until = until;
                lease.load = load.unwrap_or(lease.load);
            }
            None => {
                let load = load.unwrap_or_default();
                self.rows.insert(node.clone(), Lease { until, load });
            }
        }
    }

    /// Whether the node's lease runs.
    pub(crate) fn is_alive(&self, node: &NodeId, now: Duration) -> bool {
        let is_silent = self
            .silent_leader
            .as_ref()
            .is_some_and(|(leader, until)| leader == node && now >= *until);
        self.has_heartbeat(node, now)
            || (now < self.grace_until + self.allowance(node) && !is_silent)
    }

    /// Whether a heartbeat of the node came within its lease: no amnesty counts.
    pub(crate) fn has_heartbeat(&self, node: &NodeId, now: Duration) -> bool {
        self.rows.get(node).is_some_and(|lease| now < lease.until)
    }

    /// The node's last load.
    pub(crate) fn load(&self, node: &NodeId) -> Option<Load> {
        self.rows.get(node).map(|lease| lease.load)
    }

    /// Takes the conditions of a node that has a lease, and returns those of all nodes that have any.
    pub(crate) fn exchange_conditions(
        &mut self,
        node: &NodeId,
        conditions: Conditions,
        now: Duration,
    ) -> Vec<(NodeId, Conditions)> {
        if self.rows.contains_key(node) {
            self.conditions.insert(node.clone(), (conditions, now + CONDITIONS_LEASE));
        }
        self.conditions.retain(|_, (conditions, until)| !conditions.is_empty() && now < *until);
        self.conditions.iter().map(|(node, (conditions, _))| (node.clone(), *conditions)).collect()
    }

    /// The node's conditions, if it has reported them lately.
    pub(crate) fn conditions(&self, node: &NodeId, now: Duration) -> Conditions {
        let current = self.conditions.get(node).filter(|(_, until)| now < *until);
        current.map(|(conditions, _)| *conditions).unwrap_or_default()
    }

    /// Media sequence numbers below this have been seen in the cluster.
    pub(crate) fn head_msn(&self) -> u64 {
        self.head_msn
    }

    /// Forgets the rows of nodes that are not in the table any more.
    pub(crate) fn retain(&mut self, in_table: impl Fn(&NodeId) -> bool) {
        self.rows.retain(|node, _| in_table(node));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lease_expires_after_the_grace_time() {
        let node = NodeId::new("o1").unwrap();
        let mut leases = Leases::default();
        let at = Duration::from_millis;
        leases.grant_all(at(100));
        assert!(leases.is_alive(&node, at(1599)) && !leases.has_heartbeat(&node, at(1599)));
        assert!(!leases.is_alive(&node, at(1600)));
        let load = Load { viewers: 3, head_msn: 9, ..Load::default() };
        leases.renew(&node, Some(load), at(1000));
        leases.renew(&node, None, at(2000));
        assert!(leases.has_heartbeat(&node, at(3499)) && !leases.is_alive(&node, at(3500)));
        assert_eq!(leases.load(&node), Some(load));
        leases.retain(|_| false);
        assert_eq!((leases.load(&node), leases.head_msn()), (None, 9));
    }

    #[test]
    fn only_distant_nodes_get_longer_leases() {
        let [near, far] = ["o1", "o2"].map(|node| NodeId::new(node).unwrap());
        let at = Duration::from_millis;
        let mut leases = Leases::default();
        leases.set_allowances([(far.clone(), at(1000))].into());
        let alive = |leases: &Leases, ms| [&near, &far].map(|node| leases.is_alive(node, at(ms)));
        leases.grant_all(at(0));
        assert_eq!([alive(&leases, 1500), alive(&leases, 2500)], [[false, true], [false, false]]);
        leases.renew(&near, None, at(3000));
        leases.renew(&far, None, at(3000));
        assert_eq!([alive(&leases, 4500), alive(&leases, 5500)], [[false, true], [false, false]]);
        leases.set_allowances([(far.clone(), at(4000))].into());
        assert!(!leases.has_heartbeat(&far, at(5500)), "an expired lease stays expired");
    }

    #[test]
    fn conditions_end_when_cleared_or_not_renewed() {
        let [e1, e2] = ["e1", "e2"].map(|id| NodeId::new(id).unwrap());
        let (mut leases, now, short) = (Leases::default(), Duration::ZERO, Conditions::CPU);
        leases.renew(&e1, None, now);
        assert_eq!(leases.exchange_conditions(&e1, short, now), [(e1.clone(), short)]);
        assert_eq!(leases.exchange_conditions(&e2, short, now).len(), 1, "e2 has no lease");
        assert_eq!(leases.conditions(&e1, now), short);
        assert!(leases.conditions(&e1, now + CONDITIONS_LEASE).is_empty());
        assert_eq!(leases.exchange_conditions(&e1, Conditions::default(), now), []);
    }

    #[test]
    fn long_election_counts_against_the_former_leader() {
        let [former, other] = ["o1", "o2"].map(|id| NodeId::new(id).unwrap());
        let (mut leases, ms) = (Leases::default(), Duration::from_millis);
        leases.set_allowances([(former.clone(), ms(600)), (other.clone(), ms(600))].into());
        leases.grant_all(ms(3_000));
        leases.shorten_grace(former.clone(), ms(0), ms(3_000));
        assert!(leases.is_alive(&former, ms(3_549)), "it has time to respond");
        assert!(!leases.is_alive(&former, ms(3_550)) && leases.is_alive(&other, ms(5_000)));
        leases.restore_grace();
        assert!(leases.is_alive(&former, ms(5_000)));
    }
}
