//! RTMP: both sides of the protocol.
//!
//! In: bytes of an encoder. Out: its requests and messages, and the bytes to answer with ([`session`], over
//! [`chunk`]s and a [`handshake`]), and the media for players ([`playback`]). All of it is pure: sockets, clocks and
//! rooms are the caller's. [`client_session`] is the other side, for streams that are pushed to other servers. [`client`]
//! publishes and plays over a socket, for the test card, the load generator and tests; it shares nothing with the rest.
//!
//! Timestamps are handed on as the encoder sent them, 32 bits that wrap.

pub mod address;
mod aggregate;
pub mod chunk;
pub mod client;
pub mod client_session;
mod error;
pub mod foreign;
pub mod handshake;
pub mod message;
pub mod playback;
mod refusal;
pub mod session;
pub mod url;

pub use error::Error;
pub use refusal::{Reason, Refusal, status_code};
