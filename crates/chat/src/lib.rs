//! Chat, likes and gifts of rooms.
//!
//! ```text
//!  members ─▶ edge ── requests ──▶ home ─▶ ledger, application
//!          ◀─ ticks               ◀─ items in their order ─┘
//! ```
//!
//! [`edge`] serves the members of an edge; [`home`] orders the messages of a room at its one home. Both sides speak the
//! messages of [`wire::room`]. Knows no media.

mod backlog;
pub mod edge;
mod gift_log;
pub mod home;
mod ranks;
mod receipts;
mod sanctions;
mod second_count;
