//! Metrics of restreaming.

use prometheus::{IntCounter, IntCounterVec, IntGauge, Opts, Registry};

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
        let metrics = Self {
            live: IntGauge::new(
                "tidewater_forward_live_targets",
                "Servers that take the stream of a room from this node.",
            )?,
            sent: IntCounter::new(
                "tidewater_forward_sent_bytes_total",
                "Bytes sent to the targets of rooms.",
            )?,
            failures: IntCounterVec::new(
                Opts::new(
                    "tidewater_forward_failures_total",
                    "Connections to the targets of rooms that failed or broke, by reason.",
                ),
                &["reason"],
            )?,
            jumps: IntCounter::new(
                "tidewater_forward_jumps_total",
                "Times that a target was too slow and missed part of a stream.",
            )?,
        };
        registry.register(Box::new(metrics.live.clone()))?;
        registry.register(Box::new(metrics.sent.clone()))?;
        registry.register(Box::new(metrics.failures.clone()))?;
        registry.register(Box::new(metrics.jumps.clone()))?;
        Ok(metrics)
    }

    /// Counts a failure. `reason` comes from a closed set.
    pub(super) fn failed(&self, reason: &'static str) {
        self.failures.with_label_values(&[reason]).inc();
    }
}
