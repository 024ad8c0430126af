//! The stores as their callers meet them: one contract for both, failures for each, and kill -9.

#![expect(clippy::unwrap_used, reason = "a test may stop where it stands")]

mod analytics;
mod catalog;
mod cluster;
mod contract;
mod deployments;
mod frozen;
mod kill;
mod postgres;
mod retention;
mod rooms;
mod round_trips;
mod sqlite;
mod sums;
mod watch_time;
