//! Whether detours add capacity, or only share this edge's own downlink with the direct paths.
//!
//! In: the bytes received from each node, before and after a detour begins. Out: a verdict within seconds. The sum of
//! the rates through one bottleneck is constant, so on a full downlink other links lose what a detour gains. Its rooms
//! are the least watched, and would displace the most watched.

use std::collections::HashMap;
use std::time::Duration;

use tokio::time::{Instant, sleep};
use wire::{Endpoint, NodeId};

/// Interval and number of the comparisons.
const CHECK_INTERVAL: Duration = Duration::from_millis(400);
const CHECKS: u32 = 8;
/// Further comparisons once all detours may begin.
const REVIEW_CHECKS: u32 = 12;
/// Comparisons in a row that must show a full downlink. A detour that is slow to begin, or a busy host, looks the same
/// for a moment, and a wrong verdict leaves rooms suspended for minutes.
const CONFIRMATIONS: u32 = 3;
/// Rise of the total rate, as a share of the rate before, which shows spare capacity.
const SPARE_SHARE: f64 = 0.4;
/// Share that detours may take without a verdict: it is within the noise, and displaces only the least-watched rooms.
const HARMLESS_SHARE: f64 = 0.2;
/// Part of their gain that other links lose on a full downlink.
const DISPLACED_SHARE: f64 = 0.5;

/// Bytes per second by sender.
#[derive(Debug)]
pub(super) struct Rates(HashMap<NodeId, f64>);

/// Measures rates from its creation on.
pub(super) struct Meter<'a> {
    endpoint: &'a Endpoint,
    started: Instant,
    bytes: HashMap<NodeId, u64>,
}

impl<'a> Meter<'a> {
    pub(super) fn start(endpoint: &'a Endpoint) -> Self {
        Self { endpoint, started: Instant::now(), bytes: endpoint.received_bytes() }
    }

    pub(super) fn rates(&self) -> Rates {
        let seconds = self.started.elapsed().as_secs_f64();
        let rate = |(node, bytes): (NodeId, u64)| {
            let bytes = bytes.saturating_sub(self.bytes.get(&node).copied().unwrap_or(0));
            (node, bytes as f64 / seconds)
        };
        Rates(self.endpoint.received_bytes().into_iter().map(rate).collect())
    }
}

/// Observes a detour that has just begun, and those that follow it. `allow` is told how many more may begin.
pub(super) async fn is_full(endpoint: &Endpoint, before: &Rates, allow: impl Fn(usize)) -> bool {
    let (mut meter, mut observation) = (Meter::start(endpoint), Observation::default());
    loop {
        sleep(CHECK_INTERVAL).await;
        let after = meter.rates();
        tracing::debug!(?before, ?after, "rates with a detour");
        match observation.add(verdict(before, &after)) {
            Step::Allow(turns) => allow(turns),
            Step::Review => {
                meter = Meter::start(endpoint);
                allow(usize::MAX);
            }
            Step::End { is_full } => return is_full,
        }
    }
}

#[derive(Debug, Default)]
struct Observation {
    /// Comparisons since the start, or since the review began.
    checks: u32,
    full_in_a_row: u32,
    is_review: bool,
}

#[derive(Debug, PartialEq, Eq)]
enum Step {
    /// So many more detours may begin.
    Allow(usize),
    /// All may begin, and are compared with the same rates as the first. A burst after a pause looks like spare
    /// capacity, and a later observation would start from rates that include the detours.
    Review,
    End {
        is_full: bool,
    },
}

impl Observation {
    /// Takes the verdict of one comparison.
    fn add(&mut self, verdict: Option<bool>) -> Step {
        self.checks += 1;
        self.full_in_a_row = if verdict == Some(true) { self.full_in_a_row + 1 } else { 0 };
        match verdict {
            Some(true) if self.full_in_a_row >= CONFIRMATIONS => Step::End { is_full: true },
            Some(true) => Step::Allow(0),
            _ if self.is_review && self.checks >= REVIEW_CHECKS => Step::End { is_full: false },
            _ if self.is_review => Step::Allow(usize::MAX),
            // Their number doubles, after each has had two comparisons to show.
            None if self.checks < CHECKS => Step::Allow(if self.checks.is_multiple_of(2) {
                1 << (self.checks / 2 - 1)
            } else {
                0
            }),
            _ => {
                *self = Self { is_review: true, ..Self::default() };
                Step::Review
            }
        }
    }
}

fn verdict(before: &Rates, after: &Rates) -> Option<bool> {
    let (total, gained, lost) =
        (before.0.values().sum::<f64>(), after.over(before), before.over(after));
    if gained - lost >= SPARE_SHARE * total {
        return Some(false);
    }
    (gained >= HARMLESS_SHARE * total && lost >= DISPLACED_SHARE * gained).then_some(true)
}

impl Rates {
    /// The sum of the amounts by which its rates exceed those of `other`.
    fn over(&self, other: &Self) -> f64 {
        self.0.iter().map(|(node, rate)| (rate - other.0.get(node).unwrap_or(&0.0)).max(0.0)).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rates(home: f64, detour: f64) -> Rates {
        let rates = [("o1", home), ("e2", detour)].into_iter().filter(|(_, rate)| *rate > 0.0);
        Rates(rates.map(|(node, rate)| (NodeId::new(node).unwrap(), rate)).collect())
    }

    #[test]
    fn downlink_is_full_if_other_links_lose_what_the_detour_gains() {
        for (case, home, detour, expected) in [
            ("one bottleneck", 55.0, 48.0, Some(true)),
            ("two paths", 90.0, 80.0, Some(false)),
            ("the only room has moved and catches up", 0.0, 300.0, Some(false)),
            ("one small room of many", 92.0, 8.0, None),
            ("the direct path gets worse before the detour delivers", 40.0, 0.0, None),
        ] {
            assert_eq!(verdict(&rates(100.0, 0.0), &rates(home, detour)), expected, "{case}");
        }
    }

    /// The result for these rates of the home and the detours; the last ones continue.
    fn is_found_full(after: &[(f64, f64)]) -> bool {
        let mut observation = Observation::default();
        let mut all = after.iter().chain(after.last().into_iter().cycle());
        let step = |&(home, detour)| match observation
            .add(verdict(&rates(100.0, 0.0), &rates(home, detour)))
        {
            Step::End { is_full } => Some(is_full),
            Step::Allow(_) | Step::Review => None,
        };
        all.find_map(step).unwrap()
    }

    #[test]
    fn slow_start_of_a_detour_is_not_a_full_downlink() {
        assert!(!is_found_full(&[(30.0, 60.0), (40.0, 90.0), (50.0, 140.0)]));
        assert!(is_found_full(&[(55.0, 48.0)]));
        assert!(!is_found_full(&[(92.0, 8.0)]));
    }

    #[test]
    fn burst_after_a_pause_does_not_hide_a_full_downlink() {
        assert!(is_found_full(&[(95.0, 56.0), (55.0, 48.0)]));
    }
}
