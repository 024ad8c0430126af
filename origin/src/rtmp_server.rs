//! RTMP in: the way of an encoder's media to its room.
//!
//! [`listener`] accepts connections, with TLS or without ([`tls`]), [`connection`] drives one of them; the protocol is [`rtmp::session`]. What comes
//! out is a [`PublishRequest`] to the implementation of [`Publishes`], and, once accepted, [`IngestMessage`]s into a
//! [`Publication`]. [`players`] go to an edge. It does not know where rooms live, which clients may publish, or what is in a message.

mod connection;
pub mod listener;
mod players;
pub mod publication;
mod server;
pub(crate) mod shortcut;
mod tls;

use std::net::SocketAddr;

use rtmp::Refusal;
use wire::RoomId;

pub use listener::{Config, Listener, Tls};
pub use players::{NoPublishing, PlayerSocket, Players, Plays, ServePlayer};
pub use publication::{End, IngestMessage, Intake, Kicker, Publication};
pub use server::Server;

/// Receiver of accepted publishes.
pub trait Publishes: Send + Sync + 'static {
    /// Authenticates, finds or claims the room's home, and contends for the room.
    ///
    /// While this is pending no media of the encoder is read. It is cancelled when the encoder goes
    /// away and after [`listener::OPEN_TIME`]; that placement settles in the meantime is awaited
    /// inside.
    fn open(
        &self,
        request: PublishRequest,
    ) -> impl Future<Output = Result<Publication, Refusal>> + Send;
}

/// An encoder wants to publish.
#[derive(Clone)]
pub struct PublishRequest {
    /// The room.
    pub room: RoomId,
    /// The token it brought, unchecked. Never logged.
    pub token: Option<String>,
    /// The query it brought, which may hold the token, without `?`. Never logged.
    pub query: String,
    /// Its address.
    pub peer: SocketAddr,
    /// Its name for itself (`flashVer`), printable and short; empty if it gave none.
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
