//! Counters of viewers to whom media is pushed, for each format.

use meter::Meter as _;
use prometheus::{IntCounter, IntCounterVec, Registry};

use super::Close;

#[derive(Debug)]
pub(crate) struct PushMetrics {
    closed: [IntCounter; Close::ALL.len()],
    /// Viewers that lagged, and were moved on to a later key frame.
    pub(crate) skips: IntCounter,
    pub(crate) switches: IntCounter,
}

impl PushMetrics {
    pub(super) fn flv(registry: &Registry) -> prometheus::Result<Self> {
        Ok(Self {
            closed: by_reason(&registry.counters(
                "tidewater_edge_flv_closed_total",
                "Ended FLV and RTMP playback sessions, by reason.",
                &["reason"],
            )?),
            skips: registry.counter(
                "tidewater_edge_flv_skips_total",
                "Times a slow FLV or RTMP viewer was skipped to a later keyframe.",
            )?,
            switches: registry.counter(
                "tidewater_edge_flv_switches_total",
                "Times an FLV or RTMP viewer with q=auto changed its rendition.",
            )?,
        })
    }

    pub(super) fn stream(registry: &Registry) -> prometheus::Result<Self> {
        Ok(Self {
            closed: by_reason(&registry.counters(
                "tidewater_edge_stream_closed_total",
                "Ended sessions of the pushed stream, by reason.",
                &["reason"],
            )?),
            skips: registry.counter(
                "tidewater_edge_stream_skips_total",
                "Times a slow viewer of the pushed stream was skipped to a later keyframe.",
            )?,
            switches: registry.counter(
                "tidewater_edge_stream_switches_total",
                "Times a viewer of the pushed stream changed its rendition.",
            )?,
        })
    }

    pub(crate) fn closed(&self, reason: Close) {
        self.closed[reason as usize].inc();
    }
}

fn by_reason(closed: &IntCounterVec) -> [IntCounter; Close::ALL.len()] {
    Close::ALL.map(|reason| closed.with_label_values(&[reason.label()]))
}
