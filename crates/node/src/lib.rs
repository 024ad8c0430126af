//! The one binary `tidewater`: configuration, assembly, shutdown, telemetry, the admin listener.
//!
//! In: a command line, a configuration, signals. Out: running roles (control, origin, edge) of the
//! crates below, and the admin API that shows them. No protocol and no media logic lives here.

pub mod assemble;
pub mod cli;
pub mod demo;
pub mod dev;
mod disk;
mod doctor;
mod load;
mod offline;
mod overload;
pub mod ports;
mod restart;
pub mod run;
mod setup;
pub mod shutdown;

pub use api::{self as admin, facts, node_api};
pub use assemble::ledger;
pub use config::{self, timestamp};
use credentials::enrol;
pub use telemetry::{self, version};

#[cfg(test)]
mod tests;
