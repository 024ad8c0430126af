//! Errors that end an RTMP connection early.

use std::{io, time::Duration};

use crate::foreign::Foreign;
use crate::{Reason, Refusal};

/// Faults of a connection, or of its way out to the room.
///
/// The text names what was found and what is allowed. It is safe to log: text of the peer is escaped and short, and
/// no token or payload is in it.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The first bytes are not those of an RTMP handshake.
    #[error("not an RTMP handshake but {}", .0.hint())]
    NotRtmp(Foreign),
    /// Something else in place of FLV tags, cut into messages by an encoder that did not look.
    #[error(
        "the stream is not FLV, possibly MPEG-TS (type {kind}, {bytes} bytes); send FLV over RTMP \
         (ffmpeg: -f flv)"
    )]
    NotFlv {
        /// The type of the message.
        kind: u8,
        /// Its size.
        bytes: usize,
    },
    /// A player on a port without playback.
    #[error(
        "RTMP playback is not enabled on this node: play from an edge with rtmp.play, or use \
         http://HOST:8080/APP/NAME.m3u8 or .flv"
    )]
    Playback,
    /// The TLS handshake in front of RTMP failed.
    #[error("TLS handshake: {0}")]
    Tls(io::Error),
    /// The handshake did not go through.
    #[error("handshake: {0}")]
    Handshake(String),
    /// A size or count is over its limit.
    #[error("{what}: {found} is over the limit of {limit}")]
    TooLarge {
        /// The counted items.
        what: &'static str,
        /// The value found.
        found: u64,
        /// The limit.
        limit: u64,
    },
    /// The bytes break the protocol.
    #[error("{what}: {why}")]
    Protocol {
        /// The structure or message being read.
        what: &'static str,
        /// What was found and what is allowed.
        why: String,
    },
    /// A command or data message could not be read.
    #[error("{0}")]
    Value(#[from] media::Error),
    /// The peer did not do in time what it must.
    #[error("no {what} for {} s", after.as_secs())]
    TimedOut {
        /// The awaited event.
        what: &'static str,
        /// The time limit.
        after: Duration,
    },
    /// The room's home did not take a message in time; the publisher is not at fault.
    #[error("the room accepted no media for {} s", after.as_secs())]
    RoomStalled {
        /// The time limit.
        after: Duration,
    },
    /// The peer does not read what it is answered.
    #[error("responses were not read for {} s", after.as_secs())]
    Deaf {
        /// The time limit.
        after: Duration,
    },
    /// The socket failed.
    #[error("{0}")]
    Io(#[from] io::Error),
}

impl Error {
    /// A closed-set label for metrics: why the connection was dropped.
    #[must_use]
    pub fn reason(&self) -> &'static str {
        match self {
            Self::NotRtmp(_) => "not_rtmp",
            Self::NotFlv { .. } => "bad_media",
            Self::Playback => "playback",
            Self::Tls(_) => "tls",
            Self::Handshake(_) => "handshake",
            Self::TooLarge { .. } => "too_large",
            Self::Protocol { .. } => "protocol",
            Self::Value(error) => error.reason(),
            Self::TimedOut { .. } | Self::Deaf { .. } => "timeout",
            Self::RoomStalled { .. } => "room_stalled",
            Self::Io(_) => "io",
        }
    }

    /// Whether the peer merely went away: nothing to refuse or to count.
    #[must_use]
    pub fn is_peer_gone(&self) -> bool {
        matches!(self, Self::Io(_))
    }

    /// The refusal to tell the publisher: what is wrong, and what to do about it.
    #[must_use]
    pub fn refusal(&self) -> Refusal {
        let reason = match self {
            Self::Playback => Reason::Playback,
            _ => Reason::Connection(self.reason()),
        };
        let description = match self.remedy() {
            Some(remedy) => format!("{self}; {remedy}"),
            None => self.to_string(),
        };
        Refusal { reason, description }
    }

    /// The publisher's remedy, where the text of the error does not say so already.
    fn remedy(&self) -> Option<&'static str> {
        Some(match self {
            Self::TooLarge { what, .. } if what.starts_with("video") => {
                "lower the bit rate or the resolution"
            }
            Self::TooLarge { what, .. } if what.starts_with("audio") => "lower the audio bit rate",
            Self::TimedOut { what: "publish", .. } => {
                "publish to rtmp://HOST/APP/NAME, with NAME as the stream key"
            }
            Self::TimedOut { .. } => "check the encoder and its connection, then publish again",
            Self::RoomStalled { .. } => "try again in a moment",
            Self::TooLarge { .. } | Self::Protocol { .. } | Self::Value(_) | Self::Handshake(_) => {
                "restart or update the encoder"
            }
            _ => return None,
        })
    }

    /// A fault of the protocol in `what`.
    #[must_use]
    pub fn protocol(what: &'static str, why: impl Into<String>) -> Self {
        Self::Protocol { what, why: why.into() }
    }

    pub(crate) fn too_large(what: &'static str, found: usize, limit: usize) -> Self {
        Self::TooLarge { what, found: found as u64, limit: limit as u64 }
    }
}
