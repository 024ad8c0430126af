//! Refusals as RTMP reports them.

pub use base::{Reason, Refusal};

/// The `code` of the `onStatus` that reports a refusal.
#[must_use]
pub fn status_code(reason: Reason) -> &'static str {
    match reason {
        Reason::Busy | Reason::Replaced | Reason::BadName => "NetStream.Publish.BadName",
        Reason::Denied
        | Reason::Forbidden
        | Reason::TooManyConnections
        | Reason::RateLimited(_) => "NetStream.Publish.Denied",
        Reason::Playback => "NetStream.Play.Failed",
        Reason::NoStream => "NetStream.Play.StreamNotFound",
        Reason::Unavailable
        | Reason::Overloaded
        | Reason::PlayersOnly
        | Reason::Kicked
        | Reason::BadMedia
        | Reason::ShuttingDown
        | Reason::Connection(_) => "NetStream.Publish.Rejected",
    }
}
