//! The control plane of Tidewater: which node is home of which room, by consensus.
//!
//! ```text
//!  origin, edge, admin ── Client ──┬── in process ──▶ Core ──┬── View: locate, list, watch
//!                                  └── QUIC ──▶ ControlService┘      ▲
//!                                                   │ requests      │ what changed
//!                                                   ▼                │
//!        other voters ◀── Transport ◀──────── Runtime (thread) ── Driver::step
//!                                                                    │
//!                             State (pure) ◀── Raft (RawNode) ──▶ Log ──▶ redb
//! ```
//!
//! [`client`] is what the other roles use; [`Control`] is the control role. [`command`] and
//! [`state`] are what is replicated, [`placement`] the policy. The driver is one loop without
//! sockets, tasks or clocks, so that a simulation runs the same code with a virtual network and disk.
//!
//! Raft is never on the media path: without a leader, every running room goes on.

mod archive;
mod client;
mod clocks;
mod codec;
pub mod command;
mod control;
mod driver;
mod error;
pub mod facts;
mod identities;
mod injected_bugs;
mod leases;
mod ledger_writes;
mod memory;
mod metrics;
mod moves;
pub mod placement;
mod raft;
mod record_space;
mod relays;
mod reusable_tokens;
mod runtime;
mod scheduler;
mod server;
#[cfg(feature = "sim")]
pub mod sim;
mod sources;
pub mod state;
mod storage;
mod transport;
mod view;
mod watches;

pub use archive::{EPOCH_JUMP, RestoredCluster, found_after_others, recover, replace, restore};
pub use base::clock::unix_ms;
pub use client::link::{request_timeout, with_request_timeout};
pub use client::{
    Client, ClientConfig, ConditionTable, LoadCell, NewKey, NodeTable, RecordWatch, Registration,
    RoomWatch, Router, SourceList, SubscriberCounts, SubscriberGuard, fresh_incarnation,
};
pub use clocks::MAX_CLOCK_OFFSET_MS;
pub use codec::CodecError;
pub use control::{Backup, Backups, Control, ControlConfig};
pub use driver::Leadership;
pub use driver::findings::{IDENTITY_FAULT, VOTE_FAULT};
pub use error::Error;
pub use leases::{HEARTBEAT_EVERY, LEASE};
pub use ledger_writes::LEDGER_WRITES;
pub use memory::Memory;
pub use metrics::Metrics;
pub use raft::ready::Fault;
pub use reusable_tokens::ReusableToken;
pub use runtime::{Founding, Health};
pub use storage::{StorageError, open_private};
pub use wire::control::{
    Capacity, ClusterStatus, Grant, KeyId, KeyInfo, Load, Location, NodeInfo, NodeSpec, NodeState,
    Refusal, Roles, Versions,
};
