//! Overload protection: a process that is short of CPU, memory or file descriptors keeps the work it has and refuses
//! new work.
//!
//! ```text
//!  system ─▶ monitor ─▶ policy ◀─ Admission ◀─ origin, edge: "may this begin?"
//!               └─▶ shedding ─▶ Workload: rooms and viewers that must go
//! ```
//!
//! `policy`, `growth` and `shedding` are pure. `system` reads `/proc` and cgroups; the [`Monitor`] has a thread of its
//! own, so that it runs when the runtime does not keep up. Knows neither media nor protocols.

mod admission;
mod growth;
mod metrics;
mod monitor;
mod policy;
mod shedding;
mod system;

pub use admission::{Admission, Overloaded, Ticket};
pub use growth::FeedSize;
pub use monitor::{Monitor, Workload};
pub use policy::files::{Descriptor, FileLimits};
pub use policy::{Resource, Work};
pub use shedding::RoomAudience;
pub use system::raise_file_limit;
