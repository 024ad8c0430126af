//! WebRTC for WHIP and WHEP. str0m, which no other crate names, does SDP, ICE and DTLS; `rtp` carries the media.
//!
//! ```text
//!  offer ─▶ sdp ─▶ Port::answer ─▶ Connection ◀─▶ port (one UDP port, ICE-TCP) ◀─▶ client
//!  request for another node ─▶ signal ─▶ that node's Port
//! ```
//!
//! The server is an ICE-lite peer with H.264 and Opus. This crate does not admit publishers or viewers, and knows no
//! room's media. [`client`] plays a stream, for `doctor`, `bench` and tests.

pub mod client;
mod connection;
mod crypto;
mod error;
pub mod h264;
pub mod ice_servers;
mod port;
mod rtp;
mod sdp;
pub mod signal;

pub use connection::{Connection, Event};
pub use error::{End, Error};
pub use port::Port;
#[doc(hidden)]
pub use rtp::fuzz::exchange;
pub use rtp::{Downlink, Frame, Probe};
pub use sdp::{Direction, Offer};

/// Longest RTP payload. With headers and a retransmission, a packet stays below the 1,280 bytes of IPv6.
pub const MAX_PAYLOAD_BYTES: usize = 1150;

/// The RTP payloads of a frame, shared by all its viewers.
pub type Payloads = std::sync::Arc<[std::sync::Arc<[u8]>]>;

/// The kind of a track.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// H.264, with a clock of 90 kHz.
    Video,
    /// Opus, with a clock of 48 kHz.
    Audio,
}

impl Kind {
    /// Ticks per second of its timestamps.
    #[must_use]
    pub const fn clock_rate(self) -> u32 {
        match self {
            Self::Video => 90_000,
            Self::Audio => 48_000,
        }
    }
}
