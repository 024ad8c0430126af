//! The entry for publishers of every protocol.
//!
//! A protocol module passes a [`PublishRequest`] to [`Publishes::open`] and sends what it demultiplexes into the
//! returned [`Publication`]. The room's home normalises it with [`Ingest`].

pub(crate) mod conversion;
pub(crate) mod normalize;
pub mod publication;
mod queue;
pub(crate) mod replay;
pub(crate) mod restrictions;

use std::net::SocketAddr;
use std::sync::Arc;

use base::{ClientRequest, NodeId, RoomId};
pub use base::{Reason, Refusal};
use overload::Overloaded;
use wire::contribute::{Admission, PushDetails};

pub use normalize::{
    Arrival, Event, Ingest, KEY_FRAME_PATIENCE_MS, MAX_OTHER_TRACKS, OtherTracks, PATIENCE_MS,
};
pub use publication::{End, IngestMessage, Intake, Kicker, Progress, Publication, Undelivered};

/// Receiver of accepted publishes.
pub trait Publishes: Send + Sync + 'static {
    /// Authenticates, finds or claims the room's home, and contends for the room.
    ///
    /// While this is pending no media of the encoder is read. It is cancelled when the encoder goes
    /// away and after the time limit of the protocol; that placement settles in the meantime is awaited
    /// inside.
    fn open(
        &self,
        request: PublishRequest,
    ) -> impl Future<Output = Result<Publication, Refusal>> + Send;

    /// [`Self::open`], with the rest of the client's request. Also returns the room, which a back-end may have chosen.
    fn open_for(
        &self,
        request: PublishRequest,
        _client: ClientRequest,
    ) -> impl Future<Output = Result<(RoomId, Publication), Refusal>> + Send {
        async { Ok((request.room.clone(), self.open(request).await?)) }
    }

    /// How stream names are treated.
    fn names(&self) -> Names {
        Names::default()
    }
}

/// The treatment of the stream names of publishers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Names {
    /// Whether a name is passed on although it is no valid room name; see [`base::stream_name`].
    pub are_any: bool,
    /// Whether the name of a publisher that is not admitted must stay out of logs.
    pub are_secret: bool,
}

/// An encoder wants to publish.
#[derive(Clone)]
pub struct PublishRequest {
    /// Name of its protocol, as webhooks report it.
    pub protocol: &'static str,
    /// The room.
    pub room: RoomId,
    /// The token it brought, unchecked. Never logged.
    pub token: Option<String>,
    /// The query it brought, which may hold the token, without `?`. Never logged.
    pub query: String,
    /// Its address.
    pub peer: SocketAddr,
    /// Its name for itself, printable and short; empty if it gave none.
    pub encoder: String,
}

impl std::fmt::Debug for PublishRequest {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        // Neither the token nor the query, which holds it.
        f.debug_struct("PublishRequest")
            .field("room", &self.room)
            .field("has_token", &self.token.is_some())
            .field("peer", &self.peer)
            .field("encoder", &self.encoder)
            .finish_non_exhaustive()
    }
}

/// A push that wants a room, or has it.
#[derive(Debug)]
pub(crate) struct Pushed {
    /// Its messages, and the way to end it.
    pub(crate) intake: Intake,
    pub(crate) publisher: PublisherInfo,
    /// Whether it has had another home.
    pub(crate) has_past: bool,
}

/// The publisher of a push, as reported to each of its homes.
#[derive(Debug, Clone)]
pub(crate) struct PublisherInfo {
    /// The node the publisher is connected to.
    pub(crate) ingest: NodeId,
    /// The publisher's address.
    pub(crate) source: SocketAddr,
    /// Name of its encoder.
    pub(crate) encoder: String,
    /// Time of its arrival, in milliseconds since the Unix epoch.
    pub(crate) since_unix_ms: u64,
    /// Names it, from home to home: random, never 0.
    pub(crate) publish: u64,
    /// Creation time of its key, in seconds since 1970, where a newer key takes over; else 0.
    pub(crate) priority: u64,
    /// The key or user that let it in.
    pub(crate) admission: Admission,
    pub(crate) details: Arc<PushDetails>,
}

/// The node has no resources for a push.
pub(crate) fn overloaded(why: Overloaded) -> Refusal {
    Refusal::new(Reason::Overloaded, format!("{why}; publish to another node or try again later"))
}

/// The room or its home is closing.
pub(crate) fn closing() -> Refusal {
    Refusal::unavailable("the room is closing; try again in a moment")
}
