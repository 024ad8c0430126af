//! Messages for WebRTC: signalling between nodes, and a room's audio as Opus. Variants are append only.
//!
//! An edge that receives a WHIP or WHEP request for another node's media port opens `StreamKind::Signal`, sends one
//! [`Signal`] and reads one [`Response`].
//!
//! [`Opus`] messages travel with a subscription ([`crate::replica`]). Where one side runs 0.2.0, the edge opens
//! `StreamKind::Opus` to the home instead, and sends the room's id.

use std::net::SocketAddr;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::RoomId;

/// Longest SDP offer. Chromium's has about 8 KiB.
pub const MAX_SDP_BYTES: usize = 64 << 10;
/// Longest message: an offer, and the credentials of its request.
pub const MAX_MESSAGE_BYTES: usize = 4 * MAX_SDP_BYTES;

/// A request to a node's media port. It holds secrets, so it has no `Debug`.
#[derive(Clone, Serialize, Deserialize)]
pub enum Signal {
    /// Starts a WHIP session.
    Publish(Publish),
    /// Concerns a running session of either kind.
    Session {
        /// The room in its URL.
        room: RoomId,
        /// The secret in its URL.
        secret: String,
        /// The request.
        change: Change,
    },
}

/// A publisher's offer.
#[derive(Clone, Serialize, Deserialize)]
pub struct Publish {
    /// The room.
    pub room: RoomId,
    /// The SDP offer.
    pub offer: String,
    /// The publish key or token.
    pub token: Option<String>,
    /// The query of the request.
    pub query: String,
    /// The client's address.
    pub peer: SocketAddr,
    /// The client's `User-Agent`.
    pub agent: String,
}

/// A request to a session's URL.
#[derive(Clone, Serialize, Deserialize)]
pub enum Change {
    /// Succeeds if the session is a publisher's.
    CheckPublisher,
    /// Succeeds if the session exists.
    Check,
    /// Ends the session.
    Delete,
    /// Adds ICE candidates, or restarts ICE.
    Patch {
        /// The `If-Match` header.
        if_match: Option<String>,
        /// The SDP fragment.
        fragment: String,
    },
}

/// The result of a [`Signal`], in terms of HTTP.
#[derive(Clone, Serialize, Deserialize)]
pub struct Response {
    /// The status; 501 if the node has no media port.
    pub status: u16,
    /// SDP, or the reason for an error.
    pub body: String,
    /// The secret of a new session.
    pub secret: Option<String>,
    /// The entity tag of the ICE session, without quotes.
    pub tag: Option<String>,
}

impl Response {
    /// A response without a session or a tag.
    pub fn new(status: u16, body: impl Into<String>) -> Self {
        Self { status, body: body.into(), secret: None, tag: None }
    }
}

/// A message of a home about a room's Opus.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Opus {
    /// Packets follow while the room has audio.
    Available,
    /// None follow, for this reason.
    Unavailable(String),
    /// One packet.
    Packet {
        /// Its time in the room, in samples at 48 kHz.
        time: u64,
        /// Its bytes.
        data: Bytes,
    },
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_keep_their_bytes() {
        let opus = [
            Opus::Available,
            Opus::Unavailable("x".into()),
            Opus::Packet { time: 9, data: "y".into() },
        ];
        assert_eq!(postcard::to_vec(&opus).unwrap(), b"\x00\x01\x01x\x02\x09\x01y");
        let room = RoomId::parse("a/b").unwrap();
        let change = Change::Patch { if_match: None, fragment: "f".into() };
        let patch = Signal::Session { room: room.clone(), secret: "s".into(), change };
        assert_eq!(postcard::to_vec(&patch).unwrap(), b"\x01\x03a/b\x01s\x03\x00\x01f");
        let (peer, [offer, query, agent]) =
            (([1, 2, 3, 4], 5).into(), ["o", "q", "u"].map(String::from));
        let publish = Signal::Publish(Publish { room, offer, token: None, query, peer, agent });
        let bytes = b"\x00\x03a/b\x01o\x00\x01q\x00\x01\x02\x03\x04\x05\x01u";
        assert_eq!(postcard::to_vec(&publish).unwrap(), bytes);
        assert_eq!(postcard::to_vec(&Response::new(204, "b")).unwrap(), b"\xcc\x01\x01b\x00\x00");
    }
}
