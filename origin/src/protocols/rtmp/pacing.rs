//! When the sockets of publishers are read on a busy origin. Pure.
//!
//! Each message that is read on arrival wakes several tasks on every node of its path, and travels in a packet of its
//! own. So with many publishers, groups of them are read together once per interval, and share those costs.

use std::time::Duration;

use tokio::time::Instant;

/// Connections per CPU up to which every message is read on arrival.
const RELAXED_CONNECTIONS: usize = 16;
/// Groups that take turns within an interval, which keeps their bursts short.
const GROUPS: u32 = 3;
/// Bytes since the last pause from which a connection has none: its reads are efficient, and a pause could fill its
/// TCP window.
const BULK_BYTES: usize = 48 * 1024;

/// The read times of a group of connections.
#[derive(Debug, Clone, Copy)]
pub(super) struct Pacing {
    start: Instant,
    interval: Duration,
    relaxed: usize,
}

impl Pacing {
    pub(super) fn new(start: Instant, interval: Duration, cpus: usize) -> Self {
        Self { start, interval, relaxed: RELAXED_CONNECTIONS * cpus }
    }

    /// That of the connection with this number.
    pub(super) fn of(self, number: u64) -> Self {
        let group = (number % u64::from(GROUPS)) as u32;
        Self { start: self.start + self.interval * group / GROUPS, ..self }
    }

    /// The end of the pause of a connection that has read `bytes` and emptied its socket; none if it has no pause.
    pub(super) fn next_read(
        &self,
        now: Instant,
        connections: usize,
        bytes: usize,
    ) -> Option<Instant> {
        if connections <= self.relaxed || !(1..BULK_BYTES).contains(&bytes) {
            return None;
        }
        let phase = (now - self.start).as_nanos().checked_rem(self.interval.as_nanos())?;
        Some(now + self.interval - Duration::from_nanos(phase as u64))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn groups_share_read_times_on_a_busy_origin() {
        let start = Instant::now();
        let at = |ms| start + Duration::from_millis(ms);
        for (interval_ms, number, now_ms, connections, bytes, expected_ms) in [
            (30, 0, 61, 33, 9_000, Some(90)),
            (30, 3, 89, 33, 9_000, Some(90)),
            (30, 1, 61, 33, 9_000, Some(70)),
            (30, 0, 61, 32, 9_000, None),
            (30, 0, 61, 33, BULK_BYTES, None),
            (30, 0, 61, 33, 0, None),
            (0, 0, 61, 33, 9_000, None),
        ] {
            let pacing = Pacing::new(start, Duration::from_millis(interval_ms), 2).of(number);
            assert_eq!(pacing.next_read(at(now_ms), connections, bytes), expected_ms.map(at));
        }
    }
}
