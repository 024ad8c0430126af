//! Metrics of the origin. Labels come from closed sets; nothing here names a room or an address.

use meter::Meter as _;
use prometheus::{IntCounter, IntCounterVec, IntGauge, Registry};

/// The counters and gauges of the origin role.
#[derive(Debug)]
pub struct Metrics {
    /// Encoders whose publish is accepted and under way on this node.
    pub publishers: IntGauge,
    /// Open RTMP connections, publishing or not.
    pub rtmp_connections: IntGauge,
    /// Open SRT connections, publishing or not.
    pub srt_connections: IntGauge,
    /// Open WHIP sessions, connected or not.
    pub whip_sessions: IntGauge,
    /// Losses on SRT and WHIP connections that retransmission did not repair.
    pub unrecovered: IntCounter,
    /// Bytes read from encoders.
    pub received_bytes: IntCounter,
    /// RTMP messages passed over: of unknown kinds, unreadable metadata, media outside a publish.
    pub skipped_messages: IntCounter,
    /// Peers refused or dropped, by role and reason; shared by all roles of the node.
    refused: IntCounterVec,
    /// The role that refuses them.
    role: &'static str,
}

impl Metrics {
    /// Registers the origin's own metrics. `refused` is `tidewater_refused_total{role,reason}`, which
    /// the node registers.
    ///
    /// # Errors
    /// If a name is registered already.
    pub fn register(
        registry: &Registry,
        refused: IntCounterVec,
    ) -> Result<Self, prometheus::Error> {
        Ok(Self {
            publishers: registry
                .gauge("tidewater_origin_publishers", "Encoders publishing through this node.")?,
            rtmp_connections: registry.gauge(
                "tidewater_origin_rtmp_connections",
                "Open RTMP connections, publishing or not.",
            )?,
            srt_connections: registry.gauge(
                "tidewater_origin_srt_connections",
                "Open SRT connections, publishing or not.",
            )?,
            whip_sessions: registry
                .gauge("tidewater_origin_whip_sessions", "Open WHIP sessions, connected or not.")?,
            unrecovered: registry.counter(
                "tidewater_origin_unrecovered_losses_total",
                "Losses on SRT and WHIP connections that retransmission did not repair in time.",
            )?,
            received_bytes: registry.counter(
                "tidewater_origin_received_bytes_total",
                "Bytes received from encoders.",
            )?,
            skipped_messages: registry.counter(
                "tidewater_origin_skipped_messages_total",
                "RTMP messages skipped as irrelevant or late.",
            )?,
            refused,
            role: "origin",
        })
    }

    /// Metrics of the RTMP port of an edge without an origin. They are not shown, but for what is refused: players
    /// count as viewers.
    ///
    /// # Errors
    /// None: the registry is a new one.
    pub fn of_an_edge(refused: IntCounterVec) -> Result<Self, prometheus::Error> {
        Ok(Self { role: "edge", ..Self::register(&Registry::new(), refused)? })
    }

    /// Counts a peer that was refused or dropped. `reason` comes from a closed set.
    pub fn refuse(&self, reason: &'static str) {
        self.refused.with_label_values(&[self.role, reason]).inc();
    }
}

/// Counts in a gauge as long as it lives, also through a panic.
pub(crate) struct Counted(IntGauge);

impl Counted {
    pub(crate) fn new(gauge: &IntGauge) -> Self {
        gauge.inc();
        Self(gauge.clone())
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        self.0.dec();
    }
}
