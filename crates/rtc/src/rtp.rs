//! The media plane of a session: SRTP, repair of lost packets, pacing and congestion control. Pure.
//!
//! str0m has a media plane too, but asks only for the last 100 packets again, less than one large key frame, and the
//! limit is a constant. It still negotiates the session and provides the keys.

pub(crate) mod fuzz;
pub(crate) mod header;
pub(crate) mod receiver;
pub(crate) mod rtcp;
pub(crate) mod sender;
pub(crate) mod srtp;

use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use crate::Kind;

/// A whole frame, in order.
#[derive(Debug, Clone)]
pub struct Frame {
    /// Its track.
    pub kind: Kind,
    /// Its SSRC. Each layer of simulcast has its own, with timestamps of its own.
    pub source: u32,
    /// H.264 with start codes, or one Opus packet.
    pub data: Arc<[u8]>,
    /// Its RTP timestamp, unwrapped.
    pub time: u64,
    /// Arrival of its first packet.
    pub arrived: Instant,
    /// The track's last sender report: an RTP timestamp, and the publisher's clock at it.
    pub report: Option<(u32, SystemTime)>,
    /// Whether it is a video key frame.
    pub is_key: bool,
    /// Whether packets before it are lost for good.
    pub follows_loss: bool,
}

/// The state of a viewer's link.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Downlink {
    /// The rate at which packets are sent at most.
    pub rate_bps: u64,
    /// Whether the link has limited that rate in the last seconds.
    pub is_full: bool,
    /// Time for which video has waited for it.
    pub backlog: Duration,
    /// Time that the waiting video takes at that rate.
    pub queued: Duration,
    /// The last [`crate::Connection::probe`].
    pub probe: Probe,
}

/// The state of a probe.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Probe {
    /// There has been none.
    #[default]
    Unknown,
    /// The link is being filled.
    Running,
    /// The link carries the rate.
    Passed,
    /// It does not.
    Failed,
}

/// The number nearest to `near` whose low 16 bits are `sequence`.
fn extend(sequence: u16, near: u64) -> u64 {
    let step = sequence.wrapping_sub(near as u16).cast_signed();
    near.checked_add_signed(step.into()).unwrap_or(sequence.into())
}

/// Whether a packet is SRTP or SRTCP (RFC 7983, 7).
pub(crate) fn is_media(packet: &[u8]) -> bool {
    matches!(packet.first(), Some(128..=191))
}

/// Whether such a packet is SRTCP (RFC 5761, 4).
pub(crate) fn is_control(packet: &[u8]) -> bool {
    matches!(packet.get(1), Some(192..=223))
}
