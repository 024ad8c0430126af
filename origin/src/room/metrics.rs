//! Metrics of a node's rooms. No label names a room.

use meter::Meter as _;
use prometheus::{IntCounter, IntGauge, Registry};

/// Counters and gauges of the rooms at home on this node.
#[derive(Debug)]
pub(crate) struct Metrics {
    rooms: IntGauge,
    subscriptions: IntGauge,
    sent: IntCounter,
    ignored: IntCounter,
    replaced: IntCounter,
    switches: IntCounter,
    lost_standbys: IntGauge,
    taken_over: IntCounter,
    gone_on: IntCounter,
    fenced: IntCounter,
    silent_frames: IntCounter,
    held_pictures: IntCounter,
}

impl Metrics {
    /// Registers the metrics.
    ///
    /// # Errors
    /// If a name is registered already.
    pub(crate) fn register(registry: &Registry) -> Result<Self, prometheus::Error> {
        Ok(Self {
            rooms: registry.gauge("tidewater_origin_rooms", "Rooms whose home is this node.")?,
            subscriptions: registry.gauge(
                "tidewater_origin_subscriptions",
                "Edge subscriptions to rooms on this node.",
            )?,
            sent: registry
                .counter("tidewater_origin_sent_bytes_total", "Bytes of media sent to edges.")?,
            ignored: registry.counter(
                "tidewater_origin_ignored_messages_total",
                "Unusable media messages from publishers, such as corrupt frames.",
            )?,
            replaced: registry.counter(
                "tidewater_origin_replaced_publishers_total",
                "Publishers replaced by a new one because they were idle or had an older key.",
            )?,
            switches: registry.counter(
                "tidewater_origin_encoder_switches_total",
                "Switches between the main and the backup encoder of a room.",
            )?,
            lost_standbys: registry.gauge(
                "tidewater_origin_lost_standby_encoders",
                "Live rooms that have lost their main or their backup encoder.",
            )?,
            taken_over: registry.counter(
                "tidewater_origin_takeovers_total",
                "Streams taken over from a previous home.",
            )?,
            gone_on: registry.counter(
                "tidewater_origin_resumed_pushes_total",
                "Streams resumed at another home without a discontinuity.",
            )?,
            fenced: registry.counter(
                "tidewater_origin_fenced_rooms_total",
                "Rooms released because placement assigned another home.",
            )?,
            silent_frames: registry.counter(
                "tidewater_origin_silent_frames_total",
                "Silent audio frames inserted for missing audio.",
            )?,
            held_pictures: registry.counter(
                "tidewater_origin_held_pictures_total",
                "Times the last keyframe was repeated for missing video.",
            )?,
        })
    }

    /// So many bytes of media were sent to an edge.
    pub(crate) fn sent(&self, bytes: usize) {
        self.sent.inc_by(bytes as u64);
    }

    /// A message was of no use.
    pub(crate) fn ignored(&self) {
        self.ignored.inc();
    }

    /// A publisher was replaced.
    pub(crate) fn replaced(&self) {
        self.replaced.inc();
    }

    /// A room has switched its encoder.
    pub(crate) fn switched(&self) {
        self.switches.inc();
    }

    /// Counts a room without its second encoder for as long as the guard lives.
    pub(crate) fn lost_standby(&self) -> Gauged {
        Gauged::new(&self.lost_standbys)
    }

    /// A stream was taken over from an earlier home.
    pub(crate) fn taken_over(&self) {
        self.taken_over.inc();
    }

    /// A push went on without a discontinuity.
    pub(crate) fn gone_on(&self) {
        self.gone_on.inc();
    }

    /// A room has another home.
    pub(crate) fn fenced(&self) {
        self.fenced.inc();
    }

    /// Missing media was filled in.
    pub(crate) fn filled(&self, silent_frames: u64, held_pictures: u64) {
        self.silent_frames.inc_by(silent_frames);
        self.held_pictures.inc_by(held_pictures);
    }

    /// Counts a room for as long as the guard lives.
    pub(crate) fn room(&self) -> Gauged {
        Gauged::new(&self.rooms)
    }

    /// Counts a subscription for as long as the guard lives.
    pub(crate) fn subscription(&self) -> Gauged {
        Gauged::new(&self.subscriptions)
    }
}

/// One unit of a gauge, taken back on drop.
#[derive(Debug)]
pub(crate) struct Gauged(IntGauge);

impl Gauged {
    fn new(gauge: &IntGauge) -> Self {
        gauge.inc();
        Self(gauge.clone())
    }
}

impl Drop for Gauged {
    fn drop(&mut self) {
        self.0.dec();
    }
}
