//! A call of the HTTP API that a node forwards to a control node, which authenticates the caller.
//!
//! A stream of `StreamKind::Api` carries one [`Call`], then a [`Head`] and the frames of the body, up to its end.

use std::net::SocketAddr;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// Longest call, and longest head.
pub const MAX_MESSAGE_BYTES: usize = 256 << 10;
/// Longest frame of a body.
pub const MAX_FRAME_BYTES: usize = 256 << 10;

/// Names and values of headers.
pub type Headers = Vec<(String, Bytes)>;

/// A request. It has no `Debug`, since it contains a credential.
#[derive(Serialize, Deserialize)]
pub struct Call {
    /// The caller's address.
    pub from: SocketAddr,
    /// The method.
    pub method: String,
    /// The path and query.
    pub target: String,
    /// The headers.
    pub headers: Headers,
    /// The body.
    pub body: Bytes,
}

/// The start of a response.
#[derive(Debug, Serialize, Deserialize)]
pub struct Head {
    /// The status code.
    pub status: u16,
    /// The headers.
    pub headers: Headers,
}
