//! Errors of the store and of operations on its contents. They are cloned: many requests may wait for one read.

/// The result of an operation on the store.
pub type Result<T> = std::result::Result<T, Error>;

/// Reasons why an operation failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// There is no such recording or object.
    #[error("not found")]
    NotFound,
    /// The store, a disk or another node failed. The text may name internal addresses.
    #[error("{0}")]
    Unavailable(String),
    /// Stored bytes are not those that were written.
    #[error("damaged {0}")]
    Damaged(&'static str),
    /// A limit of this node is reached for now.
    #[error("limit reached: {0}")]
    Limit(&'static str),
    /// The request cannot be met, now or later.
    #[error("{0}")]
    Invalid(String),
    /// A legal hold forbids the deletion.
    #[error("the recording is under legal hold; release the hold first")]
    Held,
}

impl Error {
    /// A failure of something that an operation depends on.
    pub fn unavailable(cause: impl std::fmt::Display) -> Self {
        Self::Unavailable(cause.to_string())
    }
}

impl From<object_store::Error> for Error {
    fn from(error: object_store::Error) -> Self {
        match error {
            object_store::Error::NotFound { .. } => Self::NotFound,
            // The outer errors add the URL and the elapsed time, so that no two would be equal.
            object_store::Error::Generic { store: "S3", source }
            | object_store::Error::PermissionDenied { source, .. }
            | object_store::Error::Unauthenticated { source, .. } => {
                let mut cause: &dyn std::error::Error = &*source;
                while let Some(inner) = cause.source() {
                    cause = inner;
                }
                Self::unavailable(cause)
            }
            other => Self::unavailable(other),
        }
    }
}

impl From<std::io::Error> for Error {
    fn from(error: std::io::Error) -> Self {
        Self::unavailable(error)
    }
}

/// Turns [`Error::NotFound`] into none.
pub fn optional<T>(result: Result<T>) -> Result<Option<T>> {
    match result {
        Err(Error::NotFound) => Ok(None),
        other => other.map(Some),
    }
}
