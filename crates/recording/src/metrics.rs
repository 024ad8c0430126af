//! Metrics of a recorder.

use meter::Meter as _;
use prometheus::{IntCounter, IntGauge, Registry};

/// The metrics; clones share them.
#[derive(Debug, Clone)]
pub struct Metrics {
    pub(crate) rooms: IntGauge,
    pub(crate) lost_segments: IntCounter,
    pub(crate) spool_bytes: IntGauge,
    pub(crate) spool_free_bytes: IntGauge,
    pub(crate) uploaded_bytes: IntCounter,
    pub(crate) upload_errors: IntCounter,
    pub(crate) stored_bytes: IntGauge,
    pub(crate) sweep_errors: IntCounter,
}

impl Metrics {
    /// Registers them.
    ///
    /// # Errors
    /// If they are registered already.
    pub fn register(registry: &Registry) -> prometheus::Result<Self> {
        Ok(Self {
            rooms: registry.gauge("tidewater_record_rooms", "Rooms that this node records")?,
            lost_segments: registry.counter(
                "tidewater_record_lost_segments_total",
                "Segments that this node failed to record",
            )?,
            spool_bytes: registry
                .gauge("tidewater_record_spool_bytes", "Bytes in the spool waiting for upload")?,
            spool_free_bytes: registry.gauge(
                "tidewater_record_spool_free_bytes",
                "Remaining spool capacity in bytes, given its size limit and free disk space",
            )?,
            uploaded_bytes: registry.counter(
                "tidewater_record_uploaded_bytes_total",
                "Bytes of media written to the store",
            )?,
            upload_errors: registry.counter(
                "tidewater_record_upload_errors_total",
                "Failed uploads, which are retried",
            )?,
            stored_bytes: registry.gauge(
                "tidewater_record_stored_bytes",
                "Bytes of media in the store at the last sweep; 0 on nodes that do not sweep",
            )?,
            sweep_errors: registry.counter(
                "tidewater_record_sweep_errors_total",
                "Failures to index a recording, to apply retention or to archive chat",
            )?,
        })
    }
}
