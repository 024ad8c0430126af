//! What an ingest node and a room's home say to each other about a push.
//!
//! The ingest opens a bidirectional stream (`StreamKind::Contribute`), says [`Contribute`] and, from wire version 2 on,
//! [`PushPriority`], from 3 on, [`Admission`], and reads one [`Reply`], which the home may give only after it has
//! judged an incumbent. Accepted, the ingest sends [`MediaMessage`]s, one a frame of the stream, in the order of the
//! publisher; the end of the stream is the end of the push. The home may say [`Reply::Stop`] at any time, and nothing
//! more.
//!
//! The ingest numbers the publisher's messages from 0. First it sends the newest metadata and
//! configurations before the message it begins with, then that one's number
//! ([`MediaKind::Number`]), then the messages from it on. A home that has taken the room over says
//! from which message on it wants them.
//!
//! From 0.3.0 on, [`Ahead`] and [`PushDetails`] follow [`Admission`]. In a move, the ingest sends media without
//! waiting for the reply.
//!
//! Media is opaque here: packets from wire version 5 on, FLV tag bodies before.

use std::net::SocketAddr;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use serde::{Deserialize, Serialize};

use crate::control::KeyId;
use crate::id::{Epoch, NodeId, RoomId};

/// The longest message other than media.
pub const MAX_CONTROL_BYTES: usize = 4 << 10;

/// The longest [`MediaMessage`]: the largest frame that an origin accepts, and its headers.
pub const MAX_MEDIA_BYTES: usize = (8 << 20) + MAX_CONTROL_BYTES;

/// Kind and timestamp.
const MEDIA_HEADER_BYTES: usize = 5;

/// A push wants its room.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Contribute {
    /// The room.
    pub room: RoomId,
    /// The epoch under which the ingest believes the peer to be its home.
    pub epoch: Epoch,
    /// The publisher's address, for the API.
    pub source: SocketAddr,
    /// Name of its encoder, for the API.
    pub encoder: String,
    /// Time of its arrival, in milliseconds since the Unix epoch.
    pub since_unix_ms: u64,
    /// Names the push on its way from home to home: chosen at random, never 0.
    pub publish: u64,
}

/// Follows [`Contribute`] from wire version 2 on.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct PushPriority {
    /// Creation time of the publisher's key, in seconds since 1970, where a newer key takes the room over from an
    /// older one; else 0.
    pub since_unix_s: u64,
}

impl PushPriority {
    /// The first wire version that has it.
    pub const SINCE: u16 = 2;
}

/// Tells whether media is sent ahead of the [`Reply`]. Since 0.3.0.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Ahead {
    /// Number of its first message; none without such media.
    pub first: Option<u64>,
}

impl Ahead {
    /// Whether that media is of no use to a home that wants the messages from number `from` on. It then ends with an
    /// empty frame, after which the ingest begins anew.
    #[must_use]
    pub fn is_discarded(self, from: Option<u64>) -> bool {
        self.first.is_some_and(|first| from.is_none_or(|from| from < first))
    }
}

/// Publish key or user that let the push in, for the API. Follows [`PushPriority`] from wire version 3 on; empty
/// where nothing was asked for.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Admission {
    /// Public id of the publish key.
    pub key: Option<KeyId>,
    /// User that the token names, cut to [`MAX_TEXT_BYTES`](crate::node_api::MAX_TEXT_BYTES).
    pub user: Option<String>,
}

impl Admission {
    /// The first wire version that has it.
    pub const SINCE: u16 = 3;
}

/// What the ingest has settled for a push beyond its room. Since 0.3.0, as [`crate::Extensible`].
#[derive(Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct PushDetails {
    /// The names under which others know it.
    pub names: PushNames,
    /// Restream targets beside those of the room's records: each a URL, and the stream key unless the URL has it.
    pub targets: Vec<(String, Option<String>)>,
    /// Its part in the room.
    pub role: PushRole,
}

/// The part of a push in its room. Pushes of one role contend; a main and a backup stay connected side by side.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum PushRole {
    /// An ordinary publisher, or a pull.
    #[default]
    Main,
    /// A publisher with `backup=1`.
    Backup,
    /// A recording, which gives way to any publisher.
    Playout,
}

/// The names of a push that differ from its room's.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct PushNames {
    /// The public app and stream name, where the room is derived from them.
    pub public: Option<(String, String)>,
    /// The `secret_room` of the app and the name that the publisher has sent, where the back-end has renamed them.
    pub sent: Option<String>,
}

impl PushDetails {
    /// The longest encoding.
    pub const MAX_BYTES: usize = 128 << 10;
}

impl std::fmt::Debug for PushDetails {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("PushDetails").field("targets", &self.targets.len()).finish_non_exhaustive()
    }
}

/// Messages of the home.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Reply {
    /// The push has the room.
    Accepted {
        /// The first message wanted; none for the newest one that a stream can begin with.
        from: Option<u64>,
    },
    /// The peer is not the room's home; it knows of this epoch (0: of none) and this home.
    NotHome {
        /// The highest epoch it knows of.
        epoch: Epoch,
        /// The node to ask instead, when known.
        hint: Option<NodeId>,
    },
    /// The push is refused, or ended after it was accepted.
    Stop {
        /// Reason, for programs.
        why: StopReason,
        /// Reason, for the streamer.
        description: String,
    },
}

/// Reasons for which a home ends a push. The discriminants are part of the wire format: append only.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum StopReason {
    /// Another push is sending.
    Busy,
    /// Another push took the place of this silent one.
    Replaced,
    /// The media cannot be served.
    BadMedia,
    /// An operator ended it.
    Kicked,
    /// The home is closing or moving; pushing again helps.
    Unavailable,
}

/// The kind of a [`MediaMessage`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MediaKind {
    /// An FLV video tag body.
    Video,
    /// An FLV audio tag body.
    Audio,
    /// An FLV script tag body, `onMetaData`.
    Metadata,
    /// Not the publisher's: the number of the message that follows, 64 bits big-endian.
    Number,
    /// A packet in postcard form, followed by its data. The timestamp is 0.
    Packet,
}

/// One message of the publisher.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MediaMessage {
    /// Its content.
    pub kind: MediaKind,
    /// The publisher's clock, 32 bits, wrapping.
    pub timestamp_ms: u32,
    /// The message.
    pub payload: Bytes,
}

/// Reasons why a message cannot be read.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum MediaMessageError {
    /// It ends inside its header.
    #[error("contributed message: truncated")]
    Truncated,
    /// A kind this build does not know.
    #[error("contributed message: unknown kind {0}")]
    Kind(u8),
    /// A packet that cannot be decoded.
    #[error("contributed message: malformed packet")]
    Packet,
}

impl MediaMessage {
    /// Gives the message after this one its number.
    #[must_use]
    pub fn number(next: u64) -> Self {
        let payload = Bytes::copy_from_slice(&next.to_be_bytes());
        Self { kind: MediaKind::Number, timestamp_ms: 0, payload }
    }

    /// The number of the next message, if this one gives it.
    #[must_use]
    pub fn as_number(&self) -> Option<u64> {
        let bytes = self.payload.as_ref().try_into().ok()?;
        (self.kind == MediaKind::Number).then(|| u64::from_be_bytes(bytes))
    }

    /// The header; header and payload together are one frame of the stream, so that the payload is
    /// not copied. Layout: kind (1 video, 2 audio, 3 metadata, 4 number, 5 packet), timestamp big-endian.
    #[must_use]
    pub fn header(&self) -> Bytes {
        let mut out = BytesMut::with_capacity(MEDIA_HEADER_BYTES);
        out.put_u8(match self.kind {
            MediaKind::Video => 1,
            MediaKind::Audio => 2,
            MediaKind::Metadata => 3,
            MediaKind::Number => 4,
            MediaKind::Packet => 5,
        });
        out.put_u32(self.timestamp_ms);
        out.freeze()
    }

    /// Reads a message; the payload shares the frame's memory.
    ///
    /// # Errors
    /// [`MediaMessageError`]; the stream cannot be trusted any more.
    pub fn decode(mut frame: Bytes) -> Result<Self, MediaMessageError> {
        if frame.len() < MEDIA_HEADER_BYTES {
            return Err(MediaMessageError::Truncated);
        }
        let kind = match frame.get_u8() {
            1 => MediaKind::Video,
            2 => MediaKind::Audio,
            3 => MediaKind::Metadata,
            4 => MediaKind::Number,
            5 => MediaKind::Packet,
            other => return Err(MediaMessageError::Kind(other)),
        };
        let timestamp_ms = frame.get_u32();
        Ok(Self { kind, timestamp_ms, payload: frame })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hex<T: Serialize>(message: &T) -> String {
        let bytes = postcard::to_vec(message).unwrap();
        bytes.iter().map(|b| format!("{b:02x}")).collect()
    }

    #[test]
    fn message_encoding_is_stable() {
        let contribute = Contribute {
            room: RoomId::new("live", "a").unwrap(),
            epoch: Epoch(300),
            source: "127.0.0.1:5".parse().unwrap(),
            encoder: "x".into(),
            since_unix_ms: 1,
            publish: 300,
        };
        assert_eq!(hex(&contribute), "066c6976652f61ac02007f00000105017801ac02");
        assert_eq!(hex(&PushPriority { since_unix_s: 300 }), "ac02");
        let admission = Admission { key: Some(KeyId(300)), user: Some("u".into()) };
        assert_eq!(hex(&admission), "01ac02010175");
        assert_eq!(hex(&Reply::Accepted { from: None }), "0000");
        assert_eq!(hex(&Reply::Accepted { from: Some(300) }), "0001ac02");
        assert_eq!(hex(&Reply::NotHome { epoch: Epoch(0), hint: None }), "010000");
        let stop = Reply::Stop { why: StopReason::BadMedia, description: "no".into() };
        assert_eq!(hex(&stop), "0202026e6f");
    }

    #[test]
    fn media_messages_round_trip() {
        for kind in [MediaKind::Video, MediaKind::Audio, MediaKind::Metadata, MediaKind::Packet] {
            let message = MediaMessage {
                kind,
                timestamp_ms: 0x0102_0304,
                payload: Bytes::from_static(b"ab"),
            };
            let joined = Bytes::from([message.header(), message.payload.clone()].concat());
            assert_eq!(&joined[1..], [1, 2, 3, 4, b'a', b'b']);
            assert_eq!(MediaMessage::decode(joined), Ok(message));
        }
        let number = MediaMessage::number(300);
        let joined = Bytes::from([number.header(), number.payload.clone()].concat());
        assert_eq!(joined.as_ref(), [4, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1, 0x2c]);
        assert_eq!(MediaMessage::decode(joined).unwrap().as_number(), Some(300));
        assert_eq!(
            MediaMessage::decode(Bytes::from_static(&[1, 0, 0])),
            Err(MediaMessageError::Truncated)
        );
        assert_eq!(
            MediaMessage::decode(Bytes::from_static(&[9; 8])),
            Err(MediaMessageError::Kind(9))
        );
    }
}
