//! Viewers at an edge: how long they watch, where they are, and what their players report.
//!
//! In: connections, polls of playlists, likes, reports of players. Out: a `view` event for each session that ends,
//! `stats` events with the sums of each room, and histograms. [`Tracker`] is the shell around the pure [`room`].
//!
//! The [`Registry`] of a control node joins what several edges see of one viewer.
//!
//! Watch time is measured here and never taken from a player. An address is looked up and then forgotten.

pub mod cmcd;
mod location;
mod metrics;
mod poller;
mod registry;
mod room;
mod tracker;

pub use location::Locator;
pub use registry::{COUNT_LEASE, Coordinator, Registry, shared_hash};
pub use room::{SHARDS, SILENCE};
pub use tracker::{Config, Connection, Follower, Polls, Tracker, Viewer};
