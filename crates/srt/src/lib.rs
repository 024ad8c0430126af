//! SRT in live mode (draft-sharabayko-srt-01), as a listener and as a caller, over IPv4 and IPv6.
//!
//! [`handshake`] and [`Connection`] are pure; [`Listener`] and [`Socket`] drive them over UDP. Where the draft and
//! libsrt differ, this follows libsrt. There is no rendezvous, file mode, bonding or FEC.
//!
//! The Rust libraries for SRT each lack one of IPv6, encryption, sending as a listener, and the reasons for rejections.

mod connection;
mod crypto;
mod error;
pub mod handshake;
mod listener;
mod packet;
mod socket;
#[cfg(test)]
mod tests;
mod udp;
mod url;

use std::time::Duration;

pub use self::connection::{Connection, Stats};
pub use self::error::{Error, Rejection};
pub use self::listener::{Call, Listener};
pub use self::packet::Datagrams;
pub use self::socket::Socket;
pub use self::url::Url;

/// Settings of one end. They hold secrets, so there is no debug output.
#[derive(Clone, PartialEq, Eq)]
pub struct Options {
    /// Time for retransmissions. A larger value of the peer overrides it.
    pub latency: Duration,
    /// Both ends must have the same, or none.
    pub passphrase: Option<String>,
    /// Length of a caller's AES key: 16, 24 or 32.
    pub key_bytes: usize,
    /// A caller's stream ID.
    pub stream_id: String,
}

impl Default for Options {
    fn default() -> Self {
        let latency = Duration::from_millis(400);
        Self { latency, passphrase: None, key_bytes: 16, stream_id: String::new() }
    }
}
