//! Metrics of the sequencer. No label names a room or a user.

use meter::Meter as _;
use prometheus::{IntCounter, IntCounterVec, IntGauge, Registry};
use wire::room::{Code, Lane};

use super::core::Count;

/// Counters of the rooms ordered at this node.
#[derive(Debug)]
pub(crate) struct Metrics {
    placed: [IntCounter; Lane::ALL.len()],
    refused: IntCounterVec,
    local: IntCounter,
    held: IntCounter,
    lagged: IntCounter,
    pub(super) rooms: IntGauge,
    filter_phrases: IntGauge,
}

impl Metrics {
    pub(crate) fn register(registry: &Registry) -> Result<Self, prometheus::Error> {
        let placed = registry.counters(
            "tidewater_room_placed_items_total",
            "Items assigned a position in a room's message order by this home.",
            &["lane"],
        )?;
        let refused = registry.counters(
            "tidewater_room_home_refused_total",
            "Messages and gifts rejected by this home, by error code.",
            &["code"],
        )?;
        Code::ALL.iter().for_each(|code| drop(refused.with_label_values(&[code.label()])));
        Ok(Self {
            placed: Lane::ALL.map(|lane| placed.with_label_values(&[lane.label()])),
            refused,
            local: registry.counter(
                "tidewater_room_local_messages_total",
                "Messages over a room's rate limit, delivered only on the sender's edge.",
            )?,
            held: registry.counter(
                "tidewater_room_held_messages_total",
                "Messages held for moderators, by the review webhook or a room setting.",
            )?,
            lagged: registry.counter(
                "tidewater_room_lagging_edges_total",
                "Edges disconnected for falling behind a room's messages.",
            )?,
            rooms: registry
                .gauge("tidewater_room_sequencers", "Rooms whose messages this node orders.")?,
            filter_phrases: registry
                .gauge("tidewater_room_filter_phrases", "Phrases in the active word filter.")?,
        })
    }

    pub(super) fn count(&self, count: Count) {
        match count {
            Count::Placed(lane) => self.placed[lane as usize].inc(),
            Count::Local => self.local.inc(),
            Count::HeldMessage => self.held.inc(),
            Count::Refused(code) => self.refused.with_label_values(&[code.label()]).inc(),
        }
    }

    pub(super) fn lagged(&self) {
        self.lagged.inc();
    }

    pub(super) fn phrases(&self, phrases: usize) {
        self.filter_phrases.set(i64::try_from(phrases).unwrap_or(i64::MAX));
    }
}
