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
                "Restream targets that are receiving a stream from this node.",
            )?,
            sent: registry
                .counter("tidewater_forward_sent_bytes_total", "Bytes sent to restream targets.")?,
            failures: registry.counters(
                "tidewater_forward_failures_total",
                "Failed or interrupted connections to restream targets, by reason.",
                &["reason"],
            )?,
            jumps: registry.counter(
                "tidewater_forward_jumps_total",
                "Times media was skipped for a slow restream target.",
            )?,
        })
    }

    /// Counts a failure. `reason` comes from a closed set.
    pub(super) fn failed(&self, reason: &'static str) {
        self.failures.with_label_values(&[reason]).inc();
    }
}
