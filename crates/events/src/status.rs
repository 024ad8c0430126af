//! Availability of the writer, in metrics and in the log: one line when an outage begins, one when it ends.

use crate::identity::Guard;
use crate::metrics::Metrics;
use crate::write_queue::{Batch, events_of};

/// Whether the last write succeeded.
pub(crate) struct Status {
    pub(crate) metrics: Metrics,
    pub(crate) is_available: bool,
    pub(crate) guard: Guard,
}

impl Status {
    pub(crate) fn set_available(&mut self) {
        self.metrics.up.set(1);
        if !std::mem::replace(&mut self.is_available, true) {
            tracing::info!("event store available again");
        }
    }

    pub(crate) fn set_unavailable(&mut self, why: &str) {
        self.metrics.failures.inc();
        self.metrics.up.set(0);
        if std::mem::replace(&mut self.is_available, false) {
            tracing::warn!(why, "event store not available");
        }
    }

    /// Counts a committed batch.
    pub(crate) fn note_commit(&mut self, batch: &Batch) {
        self.set_available();
        if !batch.ledger.is_empty() {
            self.metrics.batch.observe(batch.ledger.len() as f64);
        }
        for event in batch.events.iter().flat_map(events_of) {
            self.metrics.stored.with_label_values(&[event.kind.name()]).inc();
        }
    }
}
