//! Metrics of an edge's rooms. No label names a room or a user.

use meter::Meter as _;
use prometheus::{Histogram, IntCounter, IntCounterVec, IntGauge, Registry};
use wire::room::{Code, Lane};

use super::core::ResumeOutcome;

/// Output of members, until it is counted.
#[derive(Debug, Default)]
pub(crate) struct SentCounts {
    pub(crate) frames: u64,
    pub(crate) lean_frames: u64,
    pub(crate) bytes: u64,
}

/// Reasons for the end of a member's connection; the label `reason`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CloseReason {
    /// The client left.
    Left,
    /// It broke the WebSocket protocol.
    Protocol,
    /// 4001.
    BadFrame,
    /// 4002.
    TooLarge,
    /// 4003.
    Unauthorised,
    /// 4003, too: its token was taken back.
    Revoked,
    /// 4004.
    Gone,
    /// 4005.
    Removed,
    /// 4008.
    Slow,
    /// 4009.
    Silent,
    /// 4010.
    TooMany,
    /// 4012.
    Draining,
    /// 4013.
    Overloaded,
    /// 4014.
    Replaced,
}

impl From<auth::GrantEnd> for CloseReason {
    fn from(end: auth::GrantEnd) -> Self {
        match end {
            auth::GrantEnd::Revoked => Self::Revoked,
            auth::GrantEnd::Expired | auth::GrantEnd::Private => Self::Unauthorised,
            auth::GrantEnd::Closed => Self::Gone,
        }
    }
}

impl CloseReason {
    const ALL: [Self; 14] = [
        Self::Left,
        Self::Protocol,
        Self::BadFrame,
        Self::TooLarge,
        Self::Unauthorised,
        Self::Revoked,
        Self::Gone,
        Self::Removed,
        Self::Slow,
        Self::Silent,
        Self::TooMany,
        Self::Draining,
        Self::Overloaded,
        Self::Replaced,
    ];

    fn label(self) -> &'static str {
        match self {
            Self::Left => "left",
            Self::Protocol => "protocol",
            Self::BadFrame => "bad_frame",
            Self::TooLarge => "too_large",
            Self::Unauthorised => "unauthorised",
            Self::Revoked => "revoked",
            Self::Gone => "gone",
            Self::Removed => "removed",
            Self::Slow => "slow",
            Self::Silent => "silent",
            Self::TooMany => "too_many",
            Self::Draining => "draining",
            Self::Overloaded => "overloaded",
            Self::Replaced => "replaced",
        }
    }

    /// The close code, where it is one of the protocol's own.
    pub fn code(self) -> Option<u16> {
        match self {
            Self::Left | Self::Protocol => None,
            Self::BadFrame => Some(4001),
            Self::TooLarge => Some(4002),
            Self::Unauthorised | Self::Revoked => Some(4003),
            Self::Gone => Some(4004),
            Self::Removed => Some(4005),
            Self::Slow => Some(4008),
            Self::Silent => Some(4009),
            Self::TooMany => Some(4010),
            Self::Draining => Some(4012),
            Self::Overloaded => Some(4013),
            Self::Replaced => Some(4014),
        }
    }
}

/// Counters and gauges of an edge's rooms.
#[derive(Debug)]
pub(crate) struct Metrics {
    pub(crate) members: IntGauge,
    pub(crate) rooms: IntGauge,
    pub(crate) load_level: IntGauge,
    ended: [IntCounter; CloseReason::ALL.len()],
    resumes: [IntCounter; 3],
    refused: IntCounterVec,
    shed: [IntCounter; Lane::ALL.len()],
    pub(crate) merged: IntCounter,
    pub(crate) accepted: IntCounter,
    frames: IntCounter,
    lean_frames: IntCounter,
    sent_bytes: IntCounter,
    pub(crate) tick_lag_seconds: Histogram,
    pub(crate) fanout_seconds: Histogram,
    pub(crate) answer_seconds: Histogram,
    pub(crate) delivery_seconds: Histogram,
}

/// Seconds.
const LAG_BUCKETS: &[f64] =
    &[0.001, 0.002_5, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0];

impl Metrics {
    pub(crate) fn register(registry: &Registry) -> Result<Self, prometheus::Error> {
        let ended = registry.counters(
            "tidewater_room_closed_total",
            "Closed member connections, by reason.",
            &["reason"],
        )?;
        let resumes = registry.counters(
            "tidewater_room_resumes_total",
            "Member joins, by outcome: fresh, recovered, or lost (gap too long to resume).",
            &["outcome"],
        )?;
        let shed = registry.counters(
            "tidewater_room_shed_items_total",
            "Items dropped by this edge and reported to members only as a count.",
            &["lane"],
        )?;
        let refused = registry.counters(
            "tidewater_room_refused_total",
            "Messages and gifts rejected by this edge, by error code.",
            &["code"],
        )?;
        Code::ALL.iter().for_each(|code| drop(refused.with_label_values(&[code.label()])));
        Ok(Self {
            members: registry.gauge("tidewater_room_members", "Members connected to this edge.")?,
            rooms: registry.gauge("tidewater_room_hubs", "Rooms whose members this edge serves.")?,
            load_level: registry.gauge(
                "tidewater_room_pressure",
                "Chat load shedding for CPU or memory: 0 none, 1 drops messages, 2 also rejects new members.",
            )?,
            ended: CloseReason::ALL.map(|ended_by| ended.with_label_values(&[ended_by.label()])),
            resumes: ["fresh", "recovered", "lost"].map(|o| resumes.with_label_values(&[o])),
            refused,
            shed: Lane::ALL.map(|lane| shed.with_label_values(&[lane.label()])),
            merged: registry.counter(
                "tidewater_room_merged_items_total",
                "Messages merged with an identical message.",
            )?,
            accepted: registry.counter(
                "tidewater_room_accepted_total",
                "Messages and gifts from members forwarded to the room's home.",
            )?,
            frames: registry.counter("tidewater_room_frames_total", "Batches sent to members.")?,
            lean_frames: registry.counter(
                "tidewater_room_lean_frames_total",
                "Batches sent without chat messages to slow members.",
            )?,
            sent_bytes: registry.counter("tidewater_room_sent_bytes_total", "Bytes sent to members.")?,
            tick_lag_seconds: registry.histogram(
                "tidewater_room_tick_lag_seconds",
                "Delay of ticks behind their schedule.", LAG_BUCKETS)?,
            fanout_seconds: registry.histogram(
                "tidewater_room_fanout_seconds",
                "Time from a tick until one task has written it to all its members.", LAG_BUCKETS)?,
            answer_seconds: registry.histogram(
                "tidewater_room_answer_seconds",
                "Time from a member's message on this edge to the home's response, which follows the item.",
                LAG_BUCKETS,
            )?,
            delivery_seconds: registry.histogram(
                "tidewater_room_delivery_seconds",
                "Time from a member's message on this edge, through the home, to the tick that delivers it here.",
                LAG_BUCKETS,
            )?,
        })
    }

    /// Counts what one task has sent.
    pub(crate) fn sent(&self, SentCounts { frames, lean_frames, bytes }: SentCounts) {
        for (counter, count) in
            [(&self.frames, frames), (&self.lean_frames, lean_frames), (&self.sent_bytes, bytes)]
        {
            if count > 0 {
                counter.inc_by(count);
            }
        }
    }

    pub(crate) fn ended(&self, why: CloseReason) {
        self.ended[why as usize].inc();
    }

    pub(crate) fn resumed(&self, how: ResumeOutcome) {
        self.resumes[how as usize].inc();
    }

    pub(crate) fn refuse(&self, code: Code) {
        self.refused.with_label_values(&[code.label()]).inc();
    }

    pub(crate) fn shed(&self, lane_number: u32, count: u32) {
        if let Some(counter) = self.shed.get(lane_number as usize) {
            counter.inc_by(u64::from(count));
        }
    }
}
