//! Failures of webhook requests.

/// Reasons why a webhook got no usable response.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Failure {
    #[error(transparent)]
    Request(#[from] transport::outbound::Error),
    #[error("no response in time")]
    TimedOut,
    #[error(
        "the back-end rejected the signature (401): the clocks differ by {0} s; synchronise them"
    )]
    Clock(u64),
    #[error("the back-end rejected the signature (401): its secret does not match hooks.secret")]
    Secret,
    #[error("the response has status {0}")]
    Status(u16),
    #[error("unexpected response: {0}")]
    Response(&'static str),
}
