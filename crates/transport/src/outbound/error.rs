//! Errors of connections and requests to other servers.

use std::io;
use std::sync::Arc;

/// Reasons why a connection or a request failed.
#[derive(Debug, Clone, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The URL cannot be requested.
    #[error("{0}")]
    Url(&'static str),
    /// The certificates cannot be read.
    #[error("the certificates in {path} cannot be used: {why}")]
    Certificates {
        /// The file.
        path: String,
        /// The fault.
        why: String,
    },
    /// The name has no address.
    #[error("the name cannot be resolved: {0}")]
    Resolve(Arc<io::Error>),
    /// It is on this machine or in a private network, which is not permitted.
    #[error("the address {0} is private; set allow_private to permit it")]
    Private(std::net::IpAddr),
    /// No connection.
    #[error("no connection: {0}")]
    Connect(Arc<io::Error>),
    /// The connection broke, or what came is no HTTP.
    #[error("the request failed: {0}")]
    Http(String),
    /// It took too long.
    #[error("no response in time")]
    TimedOut,
    /// The response is too long, or truncated.
    #[error("cannot read the response: {0}")]
    Body(String),
    /// The status is not the expected one.
    #[error("the response has status {0}")]
    Status(u16),
}

impl From<io::Error> for Error {
    fn from(error: io::Error) -> Self {
        Self::Connect(error.into())
    }
}

impl From<http::Error> for Error {
    fn from(error: http::Error) -> Self {
        Self::Http(error.to_string())
    }
}
