//! Whether the control node of a watch keeps up with the leader, and how old this node's state is.
//!
//! A control node that the leader does not reach still reports to its watchers, who then learn of no failover.

use std::time::Duration;

use tokio::time::Instant;

/// Time for which a control node may lack an entry that the leader has applied.
const MAX_LAG: Duration = Duration::from_secs(2);
/// The same for one that applies nothing meanwhile. It is below the interval of reports, so the second one decides:
/// edges must find a room's new home while it waits for donors.
const MAX_STALL: Duration = Duration::from_millis(400);

/// Progress of one watch.
#[derive(Debug, Default)]
pub(super) struct Lag {
    revision: u64,
    /// An index that the leader has applied, and since when the watch has been behind it.
    behind: Option<(u64, Instant)>,
    /// The first and the latest report of `revision`, while that is behind.
    stall: Option<(Instant, Instant)>,
}

impl Lag {
    /// Notes a report that the watch is at `revision`, while the leader is known to be at `leader`.
    pub(super) fn note(&mut self, revision: u64, leader: u64, now: Instant) {
        let is_behind = leader > revision;
        if self.behind.is_none_or(|(wanted, _)| wanted <= revision) {
            self.behind = is_behind.then_some((leader, now));
        }
        let earlier = self.stall.filter(|_| revision == self.revision);
        self.stall = is_behind.then(|| (earlier.map_or(now, |(first, _)| first), now));
        self.revision = revision;
    }

    /// Whether the control node has been behind for too long. `allowance` is that of the round trip.
    pub(super) fn is_lagging(&self, now: Instant, allowance: Duration) -> bool {
        self.behind.is_some_and(|(_, since)| now > since + MAX_LAG + allowance)
    }

    /// Whether it is behind and has stopped applying entries.
    pub(super) fn is_stalled(&self, allowance: Duration) -> bool {
        self.stall.is_some_and(|(first, latest)| latest > first + MAX_STALL + allowance)
    }
}

/// The last time at which the watch had everything that the leader had.
#[derive(Debug)]
pub(super) struct Currency {
    pub(super) current_at: Instant,
    /// The oldest and the newest revision of the leader that the watch has not reported, with their times.
    pending: Option<[(u64, Instant); 2]>,
}

impl Currency {
    pub(super) const fn new(now: Instant) -> Self {
        Self { current_at: now, pending: None }
    }

    pub(super) fn note_leader(&mut self, revision: u64, now: Instant) {
        // A restored cluster may be behind the one before it.
        let oldest = self.pending.map(|[oldest, _]| oldest).filter(|oldest| oldest.0 <= revision);
        self.pending = Some([oldest.unwrap_or((revision, now)), (revision, now)]);
    }

    pub(super) fn note_watch(&mut self, revision: u64) {
        match self.pending {
            Some([_, newest]) if newest.0 <= revision => {
                (self.current_at, self.pending) = (newest.1, None);
            }
            Some([oldest, newest]) if oldest.0 <= revision => {
                (self.current_at, self.pending) = (oldest.1, Some([newest; 2]));
            }
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn state_is_as_old_as_the_last_heartbeat_that_the_watch_has_reached() {
        let start = Instant::now();
        let at = |second| start + Duration::from_secs(second);
        let mut currency = Currency::new(start);
        for (second, leader, watch, current_at) in [
            (1, 7, 7, 1),
            (2, 9, 7, 1),
            (3, 12, 7, 1),
            (4, 15, 9, 2),
            (5, 20, 15, 4),
            (6, 20, 21, 6),
        ] {
            currency.note_leader(leader, at(second));
            currency.note_watch(watch);
            assert_eq!(currency.current_at, at(current_at), "second {second}");
        }
    }

    /// Whether a watch lags and is stalled after reports of (revision, leader), twice a second.
    fn after(reports: &[(u64, u64)], allowance_ms: u64) -> (bool, bool) {
        let (mut lag, mut now) = (Lag::default(), Instant::now());
        for (revision, leader) in reports {
            now += Duration::from_millis(500);
            lag.note(*revision, *leader, now);
        }
        let allowance = Duration::from_millis(allowance_ms);
        (lag.is_lagging(now, allowance), lag.is_stalled(allowance))
    }

    #[test]
    fn node_that_applies_nothing_is_left_at_its_second_report() {
        assert_eq!(after(&[(7, 7), (7, 7), (7, 9)], 0), (false, false));
        assert_eq!(after(&[(7, 7), (7, 9), (7, 9)], 0), (false, true));
        assert_eq!(after(&[(7, 7), (7, 9), (7, 9)], 600), (false, false), "a distant node");
    }

    #[test]
    fn node_that_advances_is_left_only_if_it_stays_behind() {
        let busy: Vec<_> = (0..20).map(|step| (10 * step, 10 * step + 5)).collect();
        assert_eq!(after(&busy, 0), (false, false));
        let slow: Vec<_> = (0..6).map(|step| (step, 100)).collect();
        assert_eq!(after(&slow[..5], 0), (false, false));
        assert_eq!(after(&slow, 0), (true, false));
    }
}
