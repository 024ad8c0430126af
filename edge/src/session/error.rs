//! The reasons for refusing a viewer, in terms of no protocol.

use std::time::Duration;

use auth::AuthError;
use auth::limits::RateLimited;
use base::FeedId;
use overload::Overloaded;

use crate::metrics::{Metrics, Refusal};

/// The reason why a viewer may not watch, or not now. Its text is meant for the viewer.
#[derive(Debug, Clone, thiserror::Error)]
#[non_exhaustive]
pub enum ViewError {
    /// The credentials are missing or invalid.
    #[error("guest playback is not allowed: {0}")]
    Unauthorized(#[from] AuthError),
    /// The `on_play` webhook denied the viewer, for this reason.
    #[error("{0}")]
    Denied(String),
    /// The user has all the sessions that its token allows.
    #[error(
        "this account is already watching elsewhere (limit: {0} at a time); stop playback there first"
    )]
    SessionLimit(u16),
    /// A rate limit is exceeded.
    #[error(transparent)]
    RateLimited(#[from] RateLimited),
    /// The address has all the connections that it may have.
    #[error("too many connections from this address")]
    AddressLimit,
    /// The request is malformed.
    #[error("{0}")]
    Invalid(String),
    /// The cluster is pulling a stream from itself.
    #[error("the request comes from this cluster, which cannot be its own source")]
    Loop,
    /// The room has no stream, or not this rendition.
    #[error("room {} has no stream{}", .0.room, or_rendition(.0))]
    NoStream(FeedId),
    /// The stream has ended.
    #[error("stream ended")]
    Ended,
    /// The stream cannot be written in this format.
    #[error("stream cannot be served as {0}")]
    Unwritable(&'static str),
    /// The protocol cannot carry this stream, for this reason.
    #[error("{0}")]
    Unplayable(String),
    /// A temporary condition.
    #[error("{detail}")]
    Unavailable {
        /// Time until the next attempt.
        retry_after: Duration,
        /// The condition and the remedy.
        detail: String,
    },
    /// This edge is short of a resource; another may not be.
    #[error("{0}; use another edge or try again later")]
    Overloaded(#[from] Overloaded),
    /// The link to this edge has no capacity for the feed.
    #[error("the link to this edge has no capacity for {0}; use another edge or try again later")]
    Starved(FeedId),
    /// This edge's viewers use all of `node.bandwidth`.
    #[error("this edge has no bandwidth for another viewer; use another edge or try again later")]
    NoBandwidth,
}

impl ViewError {
    pub(crate) fn unavailable(retry_after_s: u64, detail: impl Into<String>) -> Self {
        Self::Unavailable { retry_after: Duration::from_secs(retry_after_s), detail: detail.into() }
    }

    pub(crate) fn starting() -> Self {
        Self::unavailable(1, "the stream is starting; try again")
    }

    /// The `status` of the refusal in logs and metrics, which use the numbers of HTTP for every protocol.
    #[must_use]
    pub fn status(&self) -> u16 {
        match self {
            Self::Invalid(_) => 400,
            Self::Unauthorized(_) => 401,
            Self::Denied(_) | Self::SessionLimit(_) => 403,
            Self::NoStream(_) | Self::Ended => 404,
            Self::Unplayable(_) => 422,
            Self::RateLimited(_) => 429,
            Self::Unwritable(_) => 500,
            Self::AddressLimit
            | Self::Unavailable { .. }
            | Self::Overloaded(_)
            | Self::NoBandwidth
            | Self::Starved(_) => 503,
            Self::Loop => 508,
        }
    }

    /// Adds the refusal to `tidewater_refused_total`.
    pub(crate) fn count(&self, metrics: &Metrics) {
        metrics.refuse(match self {
            Self::RateLimited(over) => return metrics.refuse_over(over),
            Self::Ended | Self::Unwritable(_) => return,
            Self::Unauthorized(_) => Refusal::Unauthorized,
            Self::Denied(_) => Refusal::Denied,
            Self::SessionLimit(_) => Refusal::SessionLimit,
            Self::AddressLimit => Refusal::Address,
            Self::Invalid(_) | Self::Loop => Refusal::BadRequest,
            Self::NoStream(_) => Refusal::UnknownRoom,
            Self::Unavailable { .. } => Refusal::Unavailable,
            Self::Overloaded(_) | Self::NoBandwidth => Refusal::Overloaded,
            Self::Starved(_) => Refusal::Starved,
            Self::Unplayable(_) => Refusal::Unplayable,
        });
    }
}

fn or_rendition(feed: &FeedId) -> String {
    feed.rendition.as_ref().map_or(String::new(), |name| format!(", or no rendition named {name}"))
}
