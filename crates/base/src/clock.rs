//! The wall clock as Unix time. It can jump: use it for timestamps, never to measure an interval.

use std::time::{SystemTime, UNIX_EPOCH};

/// The current time in milliseconds since the Unix epoch.
#[must_use]
pub fn unix_ms() -> u64 {
    unix_ms_at(SystemTime::now())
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
