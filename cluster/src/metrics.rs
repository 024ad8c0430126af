//! Figures of the control plane.

use meter::Meter as _;
use prometheus::{Gauge, Histogram, HistogramOpts, IntCounter, IntCounterVec, IntGauge, Registry};

use crate::driver::Stats;

/// Buckets of the time a write to the control store takes, in seconds: from a fast SSD to a disk on
/// which a leader must not stay.
const SYNC_BUCKETS: [f64; 12] =
    [0.0001, 0.0002, 0.0005, 0.001, 0.002, 0.005, 0.01, 0.05, 0.1, 0.5, 1.0, 5.0];

/// The metrics of one control node and of its clients.
#[derive(Debug, Clone)]
pub struct Metrics {
    is_leader: IntGauge,
    term: IntGauge,
    voters: IntGauge,
    voters_reachable: IntGauge,
    duplicates: IntGauge,
    committed: IntGauge,
    applied: IntGauge,
    apply_lag: IntGauge,
    entries: IntGauge,
    watchers: IntGauge,
    /// Whether the control store is in no cluster.
    pub(crate) empty: IntGauge,
    pub(crate) room_state_bytes: IntGauge,
    pub(crate) room_state_limit_bytes: IntGauge,
    pub(crate) full_rooms: IntGauge,
    proposals: IntCounter,
    snapshots: IntCounter,
    pub(crate) restarts: IntCounter,
    pub(crate) messages_dropped: IntCounter,
    pub(crate) sync_seconds: Histogram,
    pub(crate) requests_refused: IntCounterVec,
    pub(crate) attempts_failed: IntCounter,
    pub(crate) leader_seen: IntGauge,
    pub(crate) state_age: Gauge,
    /// Seconds by which this node's clock is ahead of the median.
    pub(crate) clock_offset: Gauge,
}

impl Metrics {
    /// Makes the metrics and registers them.
    ///
    /// # Errors
    /// If the registry has some of the same name.
    pub fn register(registry: &Registry) -> Result<Self, prometheus::Error> {
        let gauge = |name, help| registry.gauge(name, help);
        let seconds = |name: &str, help: &str| registry.add(Gauge::new(name, help)?);
        Ok(Self {
            is_leader: gauge("tidewater_raft_is_leader", "1 while this node leads, otherwise 0.")?,
            term: gauge("tidewater_raft_term", "Current Raft term.")?,
            voters: gauge("tidewater_raft_voters", "Control nodes that vote.")?,
            voters_reachable: gauge(
                "tidewater_raft_voters_reachable",
                "Voters reachable from this leader, including itself; 0 on other nodes.",
            )?,
            duplicates: gauge("tidewater_cluster_duplicate_nodes", "Node IDs in use twice.")?,
            committed: gauge("tidewater_raft_commit_index", "Highest log index committed.")?,
            applied: gauge("tidewater_raft_applied_index", "Highest log index applied.")?,
            apply_lag: gauge(
                "tidewater_raft_apply_lag_entries",
                "Entries committed but not applied on this node.",
            )?,
            entries: gauge("tidewater_raft_log_entries", "Entries in the log of this node.")?,
            watchers: gauge("tidewater_control_watchers", "Nodes that watch placement here.")?,
            empty: gauge("tidewater_control_empty", "1 while the control store has no cluster.")?,
            room_state_bytes: gauge(
                "tidewater_control_room_state_bytes",
                "Size of the records of all rooms; 0 without the control role.",
            )?,
            room_state_limit_bytes: gauge(
                "tidewater_control_room_state_limit_bytes",
                "Size at which new room records are rejected; 0 without the control role.",
            )?,
            full_rooms: gauge(
                "tidewater_control_full_rooms",
                "Rooms whose records use 90% or more of the per-room limit.",
            )?,
            proposals: registry
                .counter("tidewater_raft_proposals_total", "Commands proposed by this node.")?,
            snapshots: registry
                .counter("tidewater_raft_snapshots_total", "Snapshots taken by this node.")?,
            restarts: registry.counter(
                "tidewater_raft_restarts_total",
                "Restarts of this node's control plane after a fault.",
            )?,
            messages_dropped: registry.counter(
                "tidewater_raft_messages_dropped_total",
                "Messages to other voters dropped because a queue was full or a link was down.",
            )?,
            sync_seconds: registry.histogram(
                "tidewater_raft_sync_seconds",
                "Duration of a durable write to the control store, including fsync.",
                &SYNC_BUCKETS,
            )?,
            requests_refused: registry.counters(
                "tidewater_control_refused_total",
                "Requests rejected by this control node, by reason.",
                &["reason"],
            )?,
            attempts_failed: registry.counter(
                "tidewater_control_attempts_failed_total",
                "Control plane requests from this node that failed and were retried.",
            )?,
            leader_seen: gauge(
                "tidewater_control_leader_reachable",
                "1 while the control plane leader responds to this node's heartbeats, otherwise 0.",
            )?,
            state_age: seconds("tidewater_control_state_age_seconds", "Age of its known state.")?,
            clock_offset: seconds(
                "tidewater_node_clock_offset_seconds",
                "Offset of this node's clock from the other nodes' clocks; positive if ahead.",
            )?,
        })
    }

    /// Takes over the figures of the driver since `last`.
    pub(crate) fn update(&self, now: &Stats, last: &Stats, watchers: usize) {
        let signed = |value: u64| i64::try_from(value).unwrap_or(i64::MAX);
        self.is_leader.set(i64::from(now.is_leader));
        self.term.set(signed(now.term));
        self.voters.set(now.voters as i64);
        self.voters_reachable.set(now.voters_reachable as i64);
        self.duplicates.set(now.duplicates as i64);
        self.committed.set(signed(now.committed));
        self.applied.set(signed(now.applied));
        self.apply_lag.set(signed(now.committed.saturating_sub(now.applied)));
        self.entries.set(signed(now.entries));
        self.watchers.set(i64::try_from(watchers).unwrap_or(i64::MAX));
        self.proposals.inc_by(now.proposals.saturating_sub(last.proposals));
        self.snapshots.inc_by(now.snapshots.saturating_sub(last.snapshots));
        let refused = now.refused_messages.saturating_sub(last.refused_messages);
        self.messages_dropped.inc_by(refused);
    }
}

/// A histogram for writes that are not exported: offline tools and tests.
pub(crate) fn unregistered_histogram() -> Histogram {
    let options = HistogramOpts::new("unregistered", "Not shown.").buckets(SYNC_BUCKETS.to_vec());
    Histogram::with_opts(options).expect("a name and increasing buckets make a histogram")
}

/// The label of a refusal, from a closed set.
pub(crate) fn reason(refusal: &wire::control::Refusal) -> &'static str {
    use wire::control::Refusal;
    match refusal {
        Refusal::NotLeader { .. } => "not_leader",
        Refusal::Unregistered => "unregistered",
        Refusal::UnknownNode(_) => "unknown_node",
        Refusal::UnknownRoom(_) => "unknown_room",
        Refusal::UnknownKey(_) => "unknown_key",
        Refusal::NoHome => "no_home",
        Refusal::StaleEpoch { .. } => "stale_epoch",
        Refusal::Removed(_) => "removed",
        Refusal::WrongNode { .. } => "wrong_node",
        Refusal::Overloaded(_) => "overloaded",
        Refusal::Unavailable(_) => "unavailable",
        Refusal::Invalid(_) => "invalid",
        Refusal::Conflict(_) => "conflict",
        Refusal::JoinToken(_) => "join_token",
        Refusal::Forbidden(_) => "forbidden",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stats_are_exported_once() {
        let registry = Registry::new();
        let metrics = Metrics::register(&registry).unwrap();
        assert!(Metrics::register(&registry).is_err());
        let stats = Stats {
            term: 3,
            is_leader: true,
            committed: 9,
            applied: 7,
            proposals: 5,
            ..Stats::default()
        };
        metrics.update(&stats, &Stats::default(), 2);
        metrics.update(&stats, &stats, 2);
        let text = prometheus::TextEncoder::new().encode_to_string(&registry.gather()).unwrap();
        for line in [
            "tidewater_raft_is_leader 1",
            "tidewater_raft_term 3",
            "tidewater_raft_apply_lag_entries 2",
            "tidewater_raft_proposals_total 5",
        ] {
            assert!(text.lines().any(|found| found == line), "{line} in {text}");
        }
    }
}
