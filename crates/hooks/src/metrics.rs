//! Metrics of hooks.

use meter::Meter as _;
use prometheus::{IntCounterVec, Registry};

use crate::Kind;

/// Counters of one node. Clones are the same.
#[derive(Debug, Clone)]
pub struct Metrics {
    decisions: IntCounterVec,
    deliveries: IntCounterVec,
    dropped: IntCounterVec,
}

impl Metrics {
    /// Registers them.
    ///
    /// # Errors
    /// When they are registered already.
    pub fn register(registry: &Registry) -> Result<Self, prometheus::Error> {
        let metrics = Self {
            decisions: registry.counters(
                "tidewater_hooks_decisions_total",
                "Webhook authorization requests, by event and outcome",
                &["event", "outcome"],
            )?,
            deliveries: registry.counters(
                "tidewater_hooks_deliveries_total",
                "Webhook notification attempts, by event and outcome",
                &["event", "outcome"],
            )?,
            dropped: registry.counters(
                "tidewater_hooks_dropped_total",
                "Webhook notifications dropped without delivery, by reason",
                &["reason"],
            )?,
        };
        for reason in ["queue_full", "retries", "shutdown"] {
            metrics.dropped.with_label_values(&[reason]).inc_by(0);
        }
        for kind in [Kind::Publish, Kind::Play, Kind::MessageReview] {
            metrics.decisions.with_label_values(&[kind.name(), "failed"]).inc_by(0);
        }
        Ok(metrics)
    }

    pub(crate) fn decided(&self, kind: Kind, outcome: &str) {
        self.decisions.with_label_values(&[kind.name(), outcome]).inc();
    }

    pub(crate) fn delivered(&self, kind: Kind, outcome: &str) {
        self.deliveries.with_label_values(&[kind.name(), outcome]).inc();
    }

    pub(crate) fn dropped(&self, reason: &str) {
        self.dropped.with_label_values(&[reason]).inc();
    }
}
