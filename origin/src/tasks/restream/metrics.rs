//! Metrics of restreaming.

use meter::Meter as _;
use prometheus::{IntCounter, IntCounterVec, IntGauge, Registry};

/// Counters and the gauge of all targets.
#[derive(Debug)]
pub(crate) struct Metrics {
    /// Targets that take a stream now.
    pub(super) live: IntGauge,
    /// Bytes sent.
    pub(super) sent: IntCounter,
    /// Connections that failed, by reason.
    failures: IntCounterVec,
    /// Times that a target was too slow and missed media.
    pub(super) jumps: IntCounter,
}

impl Metrics {
    /// # Errors
    /// If a name is registered already.
    pub(crate) fn register(registry: &Registry) -> Result<Self, prometheus::Error> {
        Ok(Self {
            live: registry.gauge(
                "tidewater_forward_live_targets",
                "Servers that take the stream of a room from this node.",
            )?,
            sent: registry.counter(
                "tidewater_forward_sent_bytes_total",
                "Bytes sent to the targets of rooms.",
            )?,
            failures: registry.counters(
                "tidewater_forward_failures_total",
                "Connections to the targets of rooms that failed or broke, by reason.",
                &["reason"],
            )?,
            jumps: registry.counter(
                "tidewater_forward_jumps_total",
                "Times that a target was too slow and missed part of a stream.",
            )?,
        })
    }

    /// Counts a failure. `reason` comes from a closed set.
    pub(super) fn failed(&self, reason: &'static str) {
        self.failures.with_label_values(&[reason]).inc();
    }
}
