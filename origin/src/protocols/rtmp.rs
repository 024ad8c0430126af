//! RTMP in: the way of an encoder's media to its room.
//!
//! [`listener`] accepts connections, with TLS or without ([`tls`]), [`connection`] drives one of them; the protocol is [`rtmp::session`]. What comes
//! out is a [`PublishRequest`] to the implementation of [`Publishes`], and, once accepted, [`IngestMessage`]s into a
//! [`Publication`]. [`players`] go to an edge. It does not know where rooms live, which clients may publish, or what is in a message.

mod connection;
pub mod listener;
mod pacing;
mod players;
mod server;
mod tls;

pub use listener::{Config, Listener, Tls};
pub use players::{NoPublishing, PlayerSocket, Players, Plays, ServePlayer};
pub use server::Server;

pub use crate::ingest::{
    End, IngestMessage, Intake, Kicker, Publication, PublishRequest, Publishes, publication,
};
