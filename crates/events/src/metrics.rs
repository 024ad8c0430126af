//! Metrics of the ledger, the event store and their clients.

use std::path::{Path, PathBuf};

use meter::Meter as _;
use prometheus::core::{Collector, Desc};
use prometheus::proto::MetricFamily;
use prometheus::{Histogram, IntCounter, IntCounterVec, IntGauge, Registry};

use crate::backup;

/// The counters of a node. Clones share them.
#[derive(Debug, Clone)]
pub struct Metrics {
    registry: Registry,
    /// Gifts by how they were answered here.
    pub(crate) gifts: IntCounterVec,
    /// Events written here, by kind.
    pub(crate) stored: IntCounterVec,
    /// Events given up, by reason.
    pub(crate) dropped: IntCounterVec,
    /// Size of the events in the outbox.
    pub(crate) outbox_bytes: IntGauge,
    /// Events that the outbox could not take.
    pub(crate) outbox_overflow: IntCounter,
    /// From taking a batch to its commit.
    pub(crate) commit_seconds: Histogram,
    /// Gifts and marks of one transaction.
    pub(crate) batch: Histogram,
    /// Asks waiting for the writer.
    pub(crate) queue: IntGauge,
    /// Whether the last transaction succeeded.
    pub(crate) up: IntGauge,
    /// Transactions and queries that failed.
    pub(crate) failures: IntCounter,
    /// Asks to the ledger that had to be put again.
    pub(crate) attempts_failed: IntCounter,
}

impl Metrics {
    /// Makes the counters and registers them.
    ///
    /// # Errors
    /// If a name is taken: a mistake of the caller.
    pub fn register(registry: &Registry) -> Result<Self, prometheus::Error> {
        let dropped = registry.counters(
            "tidewater_events_dropped_total",
            "Events dropped, by reason; gifts are never dropped",
            &["reason"],
        )?;
        // An alert sees an increase only where there was a value before.
        for reason in ["queue_full", "unavailable", "rejected"] {
            dropped.with_label_values(&[reason]).inc_by(0);
        }
        Ok(Self {
            registry: registry.clone(),
            gifts: registry.counters(
                "tidewater_events_gifts_total",
                "Gifts processed by the ledger on this node, by outcome",
                &["outcome"],
            )?,
            stored: registry.counters(
                "tidewater_events_kept_total",
                "Events written, by kind",
                &["kind"],
            )?,
            dropped,
            outbox_bytes: registry.gauge(
                "tidewater_events_outbox_bytes",
                "Size of the moderation and audit events queued on this node's disk",
            )?,
            outbox_overflow: registry.counter(
                "tidewater_events_outbox_overflow_total",
                "Moderation and audit events that the outbox could not accept, and that may be lost",
            )?,
            commit_seconds: registry.histogram(
                "tidewater_events_commit_seconds",
                "Time from the start of a batch to its commit",
                &[0.0005, 0.001, 0.002, 0.005, 0.01, 0.02, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5],
            )?,
            batch: registry.histogram(
                "tidewater_events_batch_asks",
                "Ledger requests per transaction",
                &[1.0, 2.0, 4.0, 8.0, 16.0, 32.0, 64.0, 128.0, 256.0, 512.0, 1024.0],
            )?,
            queue: registry.gauge("tidewater_events_queue", "Ledger requests waiting for the writer")?,
            up: IntGauge::new(
                "tidewater_events_store_up",
                "1 if the last attempt to open or write the event store on this node succeeded",
            )?,
            failures: registry.counter(
                "tidewater_events_failures_total",
                "Failed event store transactions and queries",
            )?,
            attempts_failed: registry.counter(
                "tidewater_events_attempts_failed_total",
                "Ledger requests that received no response and were retried",
            )?,
        })
    }

    /// Shows whether the store is up, and when its file was last backed up: only on the nodes that keep it, so that 0
    /// means something.
    pub(crate) fn show_store(
        &self,
        is_kept: bool,
        file: Option<&Path>,
    ) -> Result<(), prometheus::Error> {
        let gauge = IntGauge::new(
            "tidewater_events_backup_timestamp_seconds",
            "Unix time at which the last backup of this node's event store started; 0 if none",
        )?;
        // They may not have been shown.
        let _ = self.registry.unregister(Box::new(self.up.clone()));
        let _ = self.registry.unregister(Box::new(gauge.clone()));
        if let Some(store) = file {
            self.registry.register(Box::new(meter::Detached::new(LastBackup {
                store: store.to_owned(),
                gauge,
            })))?;
        }
        if is_kept { self.registry.register(Box::new(self.up.clone())) } else { Ok(()) }
    }
}

/// The time of the last backup, looked up for each answer: another process makes backups.
struct LastBackup {
    store: PathBuf,
    gauge: IntGauge,
}

impl Collector for LastBackup {
    fn desc(&self) -> Vec<&Desc> {
        self.gauge.desc()
    }

    fn collect(&self) -> Vec<MetricFamily> {
        let last_ms = backup::last(&self.store).map_or(0, base::clock::unix_ms_at);
        self.gauge.set((last_ms / 1000).cast_signed());
        self.gauge.collect()
    }
}
