//! This node's wall clock, compared with those of the other nodes through the leader.
//!
//! In: the wall clock. Out: the time that most nodes agree on ([`base::clock::agree`]), a gauge, and a log line when
//! the clock goes wrong or is right again. Compared every few seconds, with a leader that supports it; a comparison
//! that fails is left out.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep, timeout};
use wire::NodeId;
use wire::control::{CLOCKS_SINCE, FACTS_SINCE, NodeState, Request, Response};

use super::link::{Recipient, Target};
use super::{Client, NodeTable, Shared};
use crate::Error;
use crate::clocks::{MAX_CLOCK_OFFSET_MS, OffsetMonitor};

/// Interval of comparisons.
const COMPARE_EVERY: Duration = Duration::from_secs(5);
/// The same while there is nothing to compare it with, or no leader that does.
const RETRY_AFTER: Duration = Duration::from_secs(1);
/// Time limit for an answer: half of it may be wrong.
const COMPARE_TIMEOUT: Duration = Duration::from_secs(1);

/// Comparisons after the start in which a majority is waited for: a new leader has all clocks after [`COMPARE_EVERY`].
const FIRST_COMPARISONS: u8 = 6;
/// Time for which a command waits for them.
const CHECK_TIMEOUT: Duration = Duration::from_secs(8);

/// Compares for as long as the client lives.
pub(super) async fn run(shared: Arc<Shared>) {
    let mut monitor = OffsetMonitor::default();
    let mut round_trip = Duration::ZERO;
    let mut comparisons = 0_u8;
    loop {
        let mut has_majority = false;
        let comparison = compare(&shared, &mut round_trip).await;
        if let Some(Comparison { ahead_ms, sent_ms, sent_at }) = comparison {
            comparisons = comparisons.saturating_add(1);
            report(&shared, &mut monitor, ahead_ms);
            if let Some(ahead_ms) = correction(&shared, ahead_ms).await {
                let now_ms = sent_ms.saturating_add(sent_at.elapsed().as_millis() as u64);
                base::clock::agree(now_ms.saturating_add_signed(ahead_ms.saturating_neg()));
                has_majority = true;
            }
        }
        let is_checked = has_majority || comparisons >= FIRST_COMPARISONS;
        if is_checked {
            shared.is_clock_checked.send_replace(true);
        }
        sleep(if is_checked && comparison.is_some() { COMPARE_EVERY } else { RETRY_AFTER }).await;
    }
}

#[derive(Clone, Copy)]
struct Comparison {
    /// Milliseconds by which this node's clock is ahead of the median of the cluster.
    ahead_ms: i64,
    /// The reading that was compared, and when it was taken.
    sent_ms: u64,
    sent_at: Instant,
}

/// The milliseconds to subtract from this node's clock; none if the clocks have no majority.
async fn correction(shared: &Shared, ahead_ms: i64) -> Option<i64> {
    if ahead_ms.unsigned_abs() <= MAX_CLOCK_OFFSET_MS {
        return Some(0);
    }
    let target = shared.link.target(Recipient::Leader);
    // With an older leader, a jump of its own clock looks like a jump of the next node that compares.
    shared.nodes.borrow().get(&target.0).filter(|row| row.spec.versions.control >= FACTS_SINCE)?;
    let Ok(Ok(Response::Clocks(offsets))) = shared.link.attempt(&target, Request::Clocks).await
    else {
        return None;
    };
    let table = shared.nodes.borrow();
    let comparing = table
        .nodes
        .values()
        .filter(|row| row.state != NodeState::Down && row.spec.versions.control >= CLOCKS_SINCE);
    majority_offset(&offsets, &shared.spec.id, comparing.count())
}

/// The offset of `node` if most of the `nodes` running nodes agree on the time.
///
/// The offset and the majority must come from the same response: a new leader learns the clocks one by one, and its
/// response to the comparison may rest on a single wrong clock.
fn majority_offset(offsets: &[(NodeId, i64)], node: &NodeId, nodes: usize) -> Option<i64> {
    let agreeing =
        offsets.iter().filter(|(_, offset_ms)| offset_ms.unsigned_abs() <= MAX_CLOCK_OFFSET_MS);
    let (_, offset_ms) = offsets.iter().find(|(id, _)| id == node)?;
    (agreeing.count() * 2 > nodes.max(offsets.len())).then_some(*offset_ms)
}

async fn compare(shared: &Shared, round_trip: &mut Duration) -> Option<Comparison> {
    let target = shared.link.target(Recipient::Leader);
    if !supports_clocks(shared, &target) {
        return None;
    }
    let round_trip_ms = u32::try_from(round_trip.as_millis()).unwrap_or(u32::MAX);
    let (node, unix_ms) = (shared.spec.id.clone(), (shared.unix_ms)());
    let sent_at = Instant::now();
    let request = Request::Clock { node, unix_ms, round_trip_ms };
    match timeout(COMPARE_TIMEOUT, shared.link.attempt(&target, request)).await {
        Ok(Ok(Ok(Response::Clock { ahead_ms }))) => {
            *round_trip = sent_at.elapsed();
            Some(Comparison { ahead_ms: ahead_ms?, sent_ms: unix_ms, sent_at })
        }
        // The heartbeats find the leader.
        other => {
            tracing::debug!(node = %target.0, response = ?other, "clock comparison failed");
            None
        }
    }
}

/// Whether a control node is of a build that compares clocks.
fn supports_clocks(shared: &Shared, (node, _): &Target) -> bool {
    let table = shared.nodes.borrow();
    table.get(node).is_some_and(|row| row.spec.versions.control >= CLOCKS_SINCE)
}

fn report(shared: &Shared, monitor: &mut OffsetMonitor, ahead_ms: i64) {
    let (node, ahead_s) = (&shared.spec.id, ahead_ms as f64 / 1000.0);
    shared.link.metrics.clock_offset.set(ahead_s);
    match monitor.take(ahead_ms) {
        Some(true) => tracing::warn!(
            %node, ahead_s,
            "clock differs from the other nodes; check its time synchronisation"
        ),
        Some(false) => tracing::info!(%node, ahead_s, "clock agrees with the other nodes again"),
        None => {}
    }
}

impl Client {
    /// Waits, in the first seconds of this node, until it knows whether its clock is off. A command that states a time
    /// of day would otherwise succeed without effect. Does not wait in a cluster that cannot form a majority of clocks.
    pub async fn clock_checked(&self) {
        let (mut nodes, mut is_checked) = (self.nodes(), self.shared.is_clock_checked.subscribe());
        let has_no_majority = |table: &Arc<NodeTable>| {
            let comparing =
                table.nodes.values().filter(|row| row.spec.versions.control >= FACTS_SINCE);
            !table.nodes.is_empty()
                && (table.nodes.len() < 3 || comparing.count() < table.nodes.len())
        };
        tokio::select! {
            _ = is_checked.wait_for(|is_checked| *is_checked) => {}
            _ = nodes.wait_for(has_no_majority) => {}
            () = sleep(CHECK_TIMEOUT) => {}
        }
    }

    /// Milliseconds by which each node's clock is ahead of the median, by the leader. Without nodes of older
    /// builds, and empty while the leader is of one.
    ///
    /// # Errors
    /// [`Error::TimedOut`] while there is no leader.
    pub async fn clocks(&self) -> Result<BTreeMap<NodeId, i64>, Error> {
        if !supports_clocks(&self.shared, &self.shared.link.target(Recipient::Leader)) {
            return Ok(BTreeMap::new());
        }
        match self.shared.link.request(Request::Clocks, Recipient::Leader).await? {
            Response::Clocks(clocks) => Ok(clocks.into_iter().collect()),
            _ => Err(Error::Unexpected { request: "clocks" }),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::clocks::Clocks;

    const HOUR_MS: i64 = 3_600_000;

    fn id(name: &str) -> NodeId {
        NodeId::new(name).unwrap()
    }

    fn correction_of(clocks: &Clocks, name: &str, nodes: usize) -> Option<i64> {
        majority_offset(&Vec::from_iter(clocks.offsets()), &id(name), nodes)
    }

    #[test]
    fn right_clock_is_not_corrected_by_a_new_leader_with_a_wrong_one() {
        let mut clocks = Clocks::default();
        clocks.note(id("leader"), -HOUR_MS);
        clocks.note(id("a"), 0);
        assert_eq!(clocks.offset(&id("a")), Some(HOUR_MS), "the response to the comparison");
        assert_eq!(correction_of(&clocks, "a", 3), None);
        clocks.note(id("b"), 0);
        assert_eq!(correction_of(&clocks, "a", 3), Some(0));
        assert_eq!(correction_of(&clocks, "leader", 3), Some(-HOUR_MS));
    }

    #[test]
    fn majority_includes_nodes_that_have_not_compared_yet() {
        let mut clocks = Clocks::default();
        for (name, ahead_ms) in [("leader", HOUR_MS), ("a", HOUR_MS), ("b", 0)] {
            clocks.note(id(name), ahead_ms);
        }
        assert_eq!(correction_of(&clocks, "b", 5), None);
    }
}
