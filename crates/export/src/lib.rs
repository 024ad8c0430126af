//! Export of gifts and events to analytics engines, and erasure of users from the copies.
//!
//! A [`job`] follows the event store's [`log`] with a cursor and gives [`row`]s to a [`Sink`]: Parquet [`files`] or
//! [`clickhouse`]. A second job for each follows the first and applies [`erasure`]s. Nothing live waits for this crate.

mod clickhouse;
mod erasure;
mod files;
mod job;
mod log;
mod parquet;
mod row;

pub use self::clickhouse::ClickHouse;
pub use self::erasure::{EraseReplays, Erasures};
pub use self::files::ParquetFiles;
pub use self::job::{Exporter, Sink};

/// Reasons why a batch is tried again.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The event store cannot be used.
    #[error(transparent)]
    Events(#[from] wire::events::Refusal),
    /// The store of recordings cannot be used.
    #[error(transparent)]
    Store(#[from] store::Error),
    /// ClickHouse cannot be reached.
    #[error(transparent)]
    Http(#[from] transport::outbound::Error),
    /// ClickHouse refuses a statement.
    #[error("ClickHouse responded with {0}: {1}")]
    ClickHouse(u16, String),
    /// A file cannot be written or read.
    #[error("{0}: {1}")]
    Parquet(String, ::parquet::errors::ParquetError),
    /// A cursor cannot be read.
    #[error("invalid cursor: {0}")]
    Cursor(#[from] serde_json::Error),
    /// Encoding has panicked.
    #[error(transparent)]
    Panic(#[from] tokio::task::JoinError),
}

type Result<T> = std::result::Result<T, Error>;
