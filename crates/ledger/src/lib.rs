//! Which store is the cluster's ledger, and how it moves: the link between the replicated state and [`events`].
//!
//! ```text
//!  API ── Record::begin ─▶ facts ─▶ Keeper (every node) ─▶ events::Client: where requests go
//!                            ▲         ├─▶ events::Store: open only while it is the cluster's
//!                            └─────────┴─▶ tasks: move, restore, migrate, accept
//! ```
//!
//! The [`Record`] names the ledger and its place. Its holder reports the number of writes, so that an older copy is
//! recognised. A task first seals the store in the store itself, so a node with stale facts cannot write to it either.

pub mod backups;
pub mod copies;
mod high_water;
mod keeper;
pub mod probe;
mod record;
mod tasks;
mod transfer;

pub use keeper::{Keeper, Parts};
pub use record::{Action, NAME, Place, Record, Source, Task};
