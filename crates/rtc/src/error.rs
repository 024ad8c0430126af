//! Reasons why a session does not start, and why one ends.

use wire::webrtc::Response;

/// The reason why an offer or a request is refused. Its text is meant for the client.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The SDP violates its format.
    #[error("invalid SDP: {0}")]
    Malformed(String),
    /// The SDP is valid, but asks for what the server does not have.
    #[error("{0}")]
    Unacceptable(String),
    /// Too many sessions have not connected yet.
    #[error("too many WebRTC sessions are connecting; try again in a moment")]
    Busy,
}

impl Error {
    /// The HTTP status.
    #[must_use]
    pub fn status(&self) -> u16 {
        match self {
            Self::Malformed(_) => 400,
            Self::Unacceptable(_) => 422,
            Self::Busy => 503,
        }
    }

    /// The `reason` in `tidewater_refused_total`.
    #[must_use]
    pub fn label(&self) -> &'static str {
        if *self == Self::Busy { "too_many_connections" } else { "bad_request" }
    }

    /// The library's complaint about SDP, which may quote much of it.
    pub(crate) fn malformed(error: impl std::fmt::Display) -> Self {
        Self::Malformed(wire::node_api::clip(&error.to_string().replace(char::is_control, " ")))
    }
}

impl From<Error> for Response {
    fn from(error: Error) -> Self {
        Self::new(error.status(), error.to_string())
    }
}

/// The reason why a connection is over.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum End {
    /// The client has deleted or closed it.
    #[error("closed by the client")]
    Closed,
    /// The client has not reached the media port.
    #[error("no packet reached port {0}; check webrtc.advertise and the firewall")]
    Unreached(u16),
    /// The client has stopped sending.
    #[error("no packet from the client for too long")]
    Silent,
    /// The handshake or the protocol has failed.
    #[error("{0}")]
    Failed(String),
}

impl End {
    /// The `reason` in `tidewater_refused_total`, if the end counts as a refusal.
    #[must_use]
    pub fn label(&self) -> Option<&'static str> {
        match self {
            Self::Closed | Self::Silent => None,
            Self::Unreached(_) => Some("ice"),
            Self::Failed(_) => Some("dtls"),
        }
    }
}

impl From<str0m::RtcError> for End {
    fn from(error: str0m::RtcError) -> Self {
        let text = error.to_string();
        Self::Failed(match text.contains("client certificate") {
            true => {
                format!("{text}; RSA certificates, as of GStreamer before 1.28, are not supported")
            }
            false => text,
        })
    }
}
