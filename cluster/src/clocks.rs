//! Wall clocks of the nodes, compared with each other: soft state of the leader.
//!
//! In: how far each node's clock is ahead of the leader's monotonic one. Out: the offset of each from the median, and the moments
//! at which it begins and ceases to matter. The leader's clock counts like any other, so a leader whose clock is
//! off finds the fault with itself.
//!
//! No safety rests on a clock. Tokens, keys, signed URLs and certificates do end by it.

use std::collections::BTreeMap;

use wire::NodeId;

/// Offset from which on a clock is called off, in milliseconds.
pub const MAX_CLOCK_OFFSET_MS: u64 = base::clock::MAX_OFFSET_MS;
/// Offset below which it is called right again, in milliseconds: lower, so that one at the edge does not
/// come and go.
const IN_SYNC_BELOW_MS: u64 = 2_000;
/// Comparisons in a row that must agree. When another node's clock jumps, all nodes have told their new
/// offsets by the second.
const CONFIRMATIONS: u8 = 3;

/// Distances of the nodes' clocks ahead of the leader's. Rows are bounded by the node table: only its nodes are
/// entered.
#[derive(Debug, Default)]
pub(crate) struct Clocks {
    ahead_ms: BTreeMap<NodeId, i64>,
    /// The same numbers in order.
    sorted: Vec<i64>,
}

impl Clocks {
    /// Enters a node's clock, or takes over its new offset from the leader's.
    pub(crate) fn note(&mut self, node: NodeId, ahead_ms: i64) {
        if let Some(before) = self.ahead_ms.insert(node, ahead_ms) {
            self.forget(before);
        }
        let at = self.sorted.partition_point(|other| *other < ahead_ms);
        self.sorted.insert(at, ahead_ms);
    }

    /// The median distance of a node's clock from the other ones, in milliseconds; of two in the middle the shorter
    /// one, so that a clock is right where half of them agree with it.
    pub(crate) fn offset(&self, node: &NodeId) -> Option<i64> {
        self.offset_of(*self.ahead_ms.get(node)?)
    }

    /// The offsets of all nodes, by id; none while there is only one.
    pub(crate) fn offsets(&self) -> impl Iterator<Item = (NodeId, i64)> + '_ {
        let offset =
            |(node, ahead_ms): (&NodeId, &i64)| Some((node.clone(), self.offset_of(*ahead_ms)?));
        self.ahead_ms.iter().filter_map(offset)
    }

    fn offset_of(&self, own_ms: i64) -> Option<i64> {
        let others = self.sorted.len().checked_sub(1).filter(|others| *others > 0)?;
        let own_at = self.sorted.partition_point(|other| *other < own_ms);
        let distance = |at: usize| {
            let other = self.sorted[if at < own_at { at } else { at + 1 }];
            own_ms.saturating_sub(other)
        };
        let middle = [distance(others / 2), distance((others - 1) / 2)];
        middle.into_iter().min_by_key(|distance| distance.unsigned_abs())
    }

    /// Whether more than half of the clocks agree with this one, which may have jumped since it was entered.
    pub(crate) fn confirms(&self, ahead_ms: i64) -> bool {
        let agreeing =
            self.sorted.iter().filter(|other| other.abs_diff(ahead_ms) <= MAX_CLOCK_OFFSET_MS);
        agreeing.count() * 2 > self.sorted.len()
    }

    /// Forgets nodes that have stopped reporting.
    pub(crate) fn retain(&mut self, has_heartbeat: impl Fn(&NodeId) -> bool) {
        let silent: Vec<NodeId> =
            self.ahead_ms.keys().filter(|node| !has_heartbeat(node)).cloned().collect();
        for node in silent {
            if let Some(ahead_ms) = self.ahead_ms.remove(&node) {
                self.forget(ahead_ms);
            }
        }
    }

    /// Forgets everything, for a node that does not lead any more.
    pub(crate) fn clear(&mut self) {
        *self = Self::default();
    }

    fn forget(&mut self, ahead_ms: i64) {
        if let Ok(at) = self.sorted.binary_search(&ahead_ms) {
            self.sorted.remove(at);
        }
    }
}

/// Whether a node's own clock is off, decided from one comparison after the other.
#[derive(Debug, Default)]
pub(crate) struct OffsetMonitor {
    is_off: bool,
    /// Comparisons in a row that speak against `is_off`.
    against: u8,
}

impl OffsetMonitor {
    /// Takes an offset; the new verdict if it has changed.
    pub(crate) fn take(&mut self, offset_ms: i64) -> Option<bool> {
        let offset_ms = offset_ms.unsigned_abs();
        let differs = match self.is_off {
            true => offset_ms < IN_SYNC_BELOW_MS,
            false => offset_ms > MAX_CLOCK_OFFSET_MS,
        };
        self.against = if differs { self.against + 1 } else { 0 };
        if self.against < CONFIRMATIONS {
            return None;
        }
        *self = Self { is_off: !self.is_off, against: 0 };
        Some(self.is_off)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn offsets(ahead_ms: &[i64]) -> Vec<i64> {
        let mut clocks = Clocks::default();
        for (i, ahead_ms) in ahead_ms.iter().enumerate() {
            let node = NodeId::new(&format!("n{i}")).unwrap();
            clocks.note(node.clone(), 77);
            clocks.note(node, *ahead_ms);
        }
        clocks.offsets().map(|(_, offset_ms)| offset_ms).collect()
    }

    #[test]
    fn offset_is_relative_to_the_median_clock() {
        assert!(offsets(&[0]).is_empty());
        assert_eq!(offsets(&[0, 60]), [-60, 60], "of two, either may be the one");
        assert_eq!(offsets(&[0, 60, 0]), [0, 60, 0]);
        assert_eq!(offsets(&[0, -60, -60]), [60, 0, 0], "the leader's own");
        assert_eq!(offsets(&[0, 1, 60, 2]), [-2, -1, 59, 1]);
        assert_eq!(offsets(&[0, 60, 0, 61, 0]), [0, 60, 0, 61, 0]);
        assert_eq!(offsets(&[i64::MIN, i64::MAX]), [i64::MIN, i64::MAX]);
    }

    #[test]
    fn silent_nodes_are_excluded_from_the_median() {
        let mut clocks = Clocks::default();
        let [a, b, c, d] = ["a", "b", "c", "d"].map(|id| NodeId::new(id).unwrap());
        for (node, ahead_ms) in [(&a, 0), (&b, 60), (&c, 60), (&d, 5)] {
            clocks.note(node.clone(), ahead_ms);
        }
        assert_eq!(clocks.offset(&a), Some(-60));
        clocks.retain(|node| *node != b && *node != c);
        assert_eq!((clocks.offset(&a), clocks.offset(&b)), (Some(-5), None));
    }

    #[test]
    fn clock_state_changes_after_three_comparisons() {
        let mut monitor = OffsetMonitor::default();
        let mut take = |offsets_ms: &[i64]| -> Vec<Option<bool>> {
            offsets_ms.iter().map(|offset_ms| monitor.take(*offset_ms)).collect()
        };
        assert_eq!(take(&[-3001, 60_000, 0, 3001, 3001]), [None; 5]);
        assert_eq!(take(&[3001, 3001]), [Some(true), None]);
        assert_eq!(
            take(&[2000, 2500, 0, -1999, 0, 0]),
            [None, None, None, None, Some(false), None]
        );
    }
}
