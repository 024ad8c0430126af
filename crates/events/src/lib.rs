//! The ledger of gifts and the store of events.
//!
//! ```text
//!  room layer ── Client::commit ──┬── in process ───────────────▶ Store ── Intake ──▶ writer ──▶ SQLite
//!  any role ──── Recorder::emit ──┤                                 ▲  └── Queries ─▶ reader      or
//!                                 └── QUIC, StreamKind::Events ── LedgerService               PostgreSQL
//! ```
//!
//! [`Store`] is the keeping side: one writer that puts everything waiting into one transaction and
//! answers after its commit, one reader that never stands in its way. [`Client`] is the handle of all
//! roles, with the retries; [`Recorder`] takes events: moderation and audit through an outbox on disk, the rest
//! through a queue that drops and counts what it cannot deliver.
//! [`order`] checks what a shop has signed. Messages are in [`wire::events`].
//!
//! A store that cannot be written answers gifts with "unavailable" at once and comes back by itself.
//! Does not know rooms: what a gift looks like, combos and their order are the room layer's.

mod attendance;
mod backup;
mod batches;
mod broadcasts;
mod catalog;
mod client;
mod counters;
pub mod csv;
pub mod erasure;
mod error;
pub mod export;
mod gifts;
mod history;
mod identity;
mod location;
mod log;
mod metrics;
pub mod order;
mod postgres;
mod query;
mod recorder;
mod requests;
mod retention;
mod rows;
mod schema;
mod service;
mod sqlite;
mod stats;
mod status;
mod store;
mod sums;
pub mod visibility;
mod write_queue;

pub use backup::{backup, copy, note_backup};
pub use client::{Client, ClientConfig, Committed, Directory};
pub use error::Error;
pub use identity::{Expected, Identity, Progress};
pub use location::{Content, Location};
pub use metrics::Metrics;
pub use postgres::Server;
pub use recorder::{Recorder, RecorderTask};
pub use service::LedgerService;
pub use sqlite::check as check_file;
pub use store::Store;
