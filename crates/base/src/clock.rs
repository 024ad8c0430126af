//! The time of day as Unix time. It can jump: use it for timestamps, never to measure an interval.
//!
//! It is the system's clock, unless that differs from the time on which most nodes of the cluster agree.

pub mod steady;

use std::sync::LazyLock;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Instant, SystemTime, UNIX_EPOCH};

pub use self::steady::SteadyClock;

/// Difference from which the agreed time overrides the system's clock: more than busy links and slow disks bring about.
pub const MAX_OFFSET_MS: u64 = 3_000;
/// Time for which an agreement holds without being renewed, as while the cluster has no leader.
const AGREEMENT_MS: u64 = 600_000;

static ORIGIN: LazyLock<Instant> = LazyLock::new(Instant::now);
/// The agreed time at [`ORIGIN`], and the milliseconds after it until which that holds; 0 without an agreement.
static AGREED_ORIGIN_MS: AtomicU64 = AtomicU64::new(0);
static AGREED_UNTIL_MS: AtomicU64 = AtomicU64::new(0);

/// The current time in milliseconds since the Unix epoch.
#[must_use]
pub fn unix_ms() -> u64 {
    let (system_ms, until_ms) = (system_ms(), AGREED_UNTIL_MS.load(Ordering::Acquire));
    if until_ms == 0 {
        return system_ms;
    }
    let elapsed_ms = elapsed_ms();
    let agreed_ms = AGREED_ORIGIN_MS.load(Ordering::Relaxed).saturating_add(elapsed_ms);
    if elapsed_ms < until_ms && agreed_ms.abs_diff(system_ms) > MAX_OFFSET_MS {
        agreed_ms
    } else {
        system_ms
    }
}

/// The same by the system's clock alone, to compare it with those of other nodes.
#[must_use]
pub fn system_ms() -> u64 {
    unix_ms_at(SystemTime::now())
}

/// Notes the current time as most nodes of the cluster have it.
pub fn agree(unix_ms: u64) {
    let elapsed_ms = elapsed_ms();
    AGREED_ORIGIN_MS.store(unix_ms.saturating_sub(elapsed_ms), Ordering::Relaxed);
    AGREED_UNTIL_MS.store(elapsed_ms + AGREEMENT_MS, Ordering::Release);
}

fn elapsed_ms() -> u64 {
    let elapsed = ORIGIN.elapsed();
    elapsed.as_secs() * 1000 + u64::from(elapsed.subsec_millis())
}

/// The current time in seconds since the Unix epoch.
#[must_use]
pub fn unix_s() -> u64 {
    unix_ms() / 1000
}

/// `time` in milliseconds since the Unix epoch; 0 for an earlier time.
#[must_use]
pub fn unix_ms_at(time: SystemTime) -> u64 {
    let elapsed = time.duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(elapsed.as_millis()).unwrap_or(u64::MAX)
}
