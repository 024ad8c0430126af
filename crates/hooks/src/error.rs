//! Errors between a node and an application's back-end.

/// Reasons why a webhook could not be set up, sent or understood.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The URL is none that can be asked.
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
    Resolve(std::io::Error),
    /// It is on this machine or in a private network, and may not be asked.
    #[error("the address {0} is private; set allow_private to permit it")]
    Private(std::net::IpAddr),
    /// No connection.
    #[error("no connection: {0}")]
    Connect(std::io::Error),
    /// The connection broke, or what came is no HTTP.
    #[error("the request failed: {0}")]
    Http(#[from] hyper::Error),
    /// It took too long.
    #[error("no response in time")]
    TimedOut,
    /// The answer is too long, or broke off.
    #[error("cannot read the response: {0}")]
    Body(String),
    /// The back-end refuses the signature, and its clock shows why.
    #[error(
        "the back-end refuses the signature (401): the clocks differ by {0} s; synchronise them"
    )]
    Clock(u64),
    /// The back-end refuses the signature.
    #[error("the back-end refuses the signature (401): its secret is not that of hooks.secret")]
    Secret,
    /// The answer says neither yes nor no.
    #[error("the response has status {0}")]
    Status(u16),
    /// The answer is nothing that is understood.
    #[error("unexpected response: {0}")]
    Response(&'static str),
}
