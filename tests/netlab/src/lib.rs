//! Emulated networks and media of real size, for tests and benchmarks.
//!
//! A [`Network`] has [`Conditions`] for each pair of hosts and each direction. Hosts attach to it in one of three ways:
//!
//! | module | hosts are | carries | needs |
//! |---|---|---|---|
//! | [`memory`] | quinn endpoints in one process | UDP, in virtual time | |
//! | [`relay`] | processes on loopback | UDP | |
//! | [`namespace`] | network namespaces | IPv4, with the kernel's TCP | root, iproute2 |
//!
//! [`media`] encodes the streams to send across it.

mod conditions;
mod link;
pub mod media;
pub mod memory;
pub mod namespace;
mod network;
pub mod relay;

pub use conditions::{Conditions, REORDER_DELAY};
pub use network::{ANY, Name, Network};
