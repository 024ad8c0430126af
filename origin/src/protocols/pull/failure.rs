//! Reasons why a pull fails or ends. Their texts hold no credentials.

use http::StatusCode;

/// Redirects that are followed; after a further one the pull fails.
pub(super) const MAX_REDIRECTS: usize = 5;

#[derive(Debug, thiserror::Error)]
pub(super) enum Failure {
    #[error("the URL cannot be used: {0}")]
    Url(String),
    #[error(transparent)]
    Connect(#[from] transport::outbound::Error),
    #[error("the server sent no stream for {} s; check that the stream is live there", super::TIMEOUT.as_secs())]
    Silent(#[from] tokio::time::error::Elapsed),
    #[error("the server responded with {0}; check the source's path and credentials")]
    Status(StatusCode),
    #[error("more than {MAX_REDIRECTS} redirects; use the final URL as the source")]
    Redirects,
    #[error("the server refused or ended the stream: {0}")]
    Ended(String),
    #[error("the server refused or ended the stream: {0}")]
    Offline(String),
    #[error("the server closed the connection")]
    Closed,
    #[error("connection lost: {0}")]
    Io(#[from] std::io::Error),
    #[error("the request failed: {0}")]
    Http(#[from] hyper::Error),
    #[error(transparent)]
    Rtmp(#[from] rtmp::Error),
    #[error(transparent)]
    Media(#[from] media::Error),
    #[error(transparent)]
    Srt(#[from] srt::Error),
    #[error("{0}")]
    Unusable(String),
    #[error("the recording cannot be read: {0}")]
    Recording(#[from] recording::Error),
    #[error("{0}")]
    Room(String),
}

impl Failure {
    /// Whether the server works and has no stream, if this happened before any media.
    pub(super) fn is_offline(&self) -> bool {
        // An SRT listener without a stream is often not listening at all.
        use srt::Error::{Closed, NoResponse, Rejected};
        matches!(self, Self::Silent(_) | Self::Offline(_) | Self::Status(StatusCode::NOT_FOUND))
            || matches!(self, Self::Srt(Closed | NoResponse | Rejected(srt::Rejection::Other(_))))
    }

    /// Whether the server may only be restarting.
    pub(super) fn is_outage(&self) -> bool {
        match self {
            Self::Connect(_) | Self::Closed | Self::Io(_) | Self::Http(_) => true,
            Self::Srt(error) => !matches!(error, srt::Error::Rejected(_)),
            Self::Status(status) => matches!(status.as_u16(), 502..=504),
            _ => false,
        }
    }
}
