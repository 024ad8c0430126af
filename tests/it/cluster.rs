//! Clusters of separate processes: membership, failover, long links and overload.

mod addresses;
mod bandwidth;
mod changes_of_home;
mod clocks;
mod cuts;
mod detours;
mod distant;
mod homes;
mod joining;
mod links;
mod moves;
mod narrow_links;
mod operations;
mod overload;
mod partitions;
pub(crate) mod quorum;
mod readiness;
pub(crate) mod regional_relays;
mod repetitions;
mod separate;
mod stalled_io;
mod stalled_relay;
mod starts;
