//! When a WHEP viewer gets less than its stream, and when more again. Pure.
//!
//! In: the state of its link. Out: the bitrate to fall below, and probes for the next higher rendition.

use std::time::Duration;

use rtc::{Downlink, Probe};
use tokio::time::Instant;

/// Time for which video has waited, and for which the link has carried less than the stream, before it is too slow. A
/// large key frame alone does the first, and a pause of a mobile link the second.
const MAX_BACKLOG: Duration = Duration::from_millis(600);
const SLOW_TIME: Duration = Duration::from_millis(500);
/// Time for which video waits at most, whatever the rates.
const LONGEST_BACKLOG: Duration = Duration::from_secs(5);
/// Percentage of the link that a rendition may take.
const USABLE_PERCENT: u64 = 80;
/// Time before the first probe after a step down. It doubles with each probe or step up that fails.
const FIRST_PAUSE: Duration = Duration::from_secs(3);
const LONGEST_PAUSE: Duration = Duration::from_secs(30);
/// A step up has failed if a step down follows within this time.
const TRIAL: Duration = Duration::from_secs(15);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Step {
    /// To a rendition that needs at most this many bits per second.
    Down(u64),
    /// Fill the link up to this rate.
    Probe(u64),
    Up,
}

#[derive(Debug)]
pub(super) struct Pilot {
    slow_since: Option<Instant>,
    probe_at: Instant,
    pause: Duration,
    is_probing: bool,
    stepped_up: Option<Instant>,
}

impl Pilot {
    pub(super) fn new(now: Instant) -> Self {
        let (probe_at, pause) = (now + FIRST_PAUSE, FIRST_PAUSE);
        Self { slow_since: None, probe_at, pause, is_probing: false, stepped_up: None }
    }

    /// `stream_bps` is the bitrate of what is being sent, and `higher_bps` what the next higher rendition needs.
    pub(super) fn step(
        &mut self,
        link: &Downlink,
        stream_bps: u64,
        higher_bps: impl FnOnce() -> Option<u64>,
        now: Instant,
    ) -> Option<Step> {
        let is_slow = link.is_full && link.rate_bps < stream_bps;
        self.slow_since = self.slow_since.or(Some(now)).filter(|_| is_slow);
        let has_lasted = self.slow_since.is_some_and(|since| now >= since + SLOW_TIME);
        if has_lasted && link.backlog > MAX_BACKLOG || link.backlog > LONGEST_BACKLOG {
            let has_failed = self.stepped_up.take().is_some_and(|at| now < at + TRIAL);
            self.slow_since = None;
            self.rest(if has_failed { self.pause * 2 } else { FIRST_PAUSE }, now);
            return Some(Step::Down(link.rate_bps.min(stream_bps) * USABLE_PERCENT / 100));
        }
        match (self.is_probing, link.probe) {
            (true, Probe::Passed) => {
                (self.is_probing, self.stepped_up) = (false, Some(now));
                self.probe_at = now + FIRST_PAUSE;
                return Some(Step::Up);
            }
            (true, Probe::Failed) => self.rest(self.pause * 2, now),
            (false, _) if now >= self.probe_at => {
                self.probe_at = now + FIRST_PAUSE;
                let goal_bps = higher_bps()? * 100 / USABLE_PERCENT;
                self.is_probing = true;
                return Some(Step::Probe(goal_bps));
            }
            _ => {}
        }
        None
    }

    fn rest(&mut self, pause: Duration, now: Instant) {
        self.pause = pause.min(LONGEST_PAUSE);
        (self.is_probing, self.probe_at) = (false, now + self.pause);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The steps of a viewer of 4 Mbit/s, by tenths of a second, on a link in this state.
    fn steps(higher_bps: Option<u64>, link: impl Fn(u64) -> Downlink) -> Vec<(u64, Step)> {
        let start = Instant::now();
        let mut pilot = Pilot::new(start);
        let step = |tenth| {
            let now = start + Duration::from_millis(100 * tenth);
            Some((tenth, pilot.step(&link(tenth), 4_000_000, || higher_bps, now)?))
        };
        (0..300).filter_map(step).collect()
    }

    fn full(rate_bps: u64, backlog_ms: u64) -> Downlink {
        let backlog = Duration::from_millis(backlog_ms);
        Downlink { rate_bps, is_full: true, backlog, ..Downlink::default() }
    }

    #[test]
    fn only_a_link_that_stays_below_the_stream_is_too_slow() {
        let narrowed =
            steps(None, |tenth| full(2_000_000, if tenth < 14 { 50 * tenth } else { 0 }));
        assert_eq!(narrowed, [(13, Step::Down(1_600_000))]);
        assert_eq!(steps(None, |_| full(4_500_000, 3_000)), [], "a large key frame");
        let pausing = |tenth| full(if tenth % 5 == 0 { 9_000_000 } else { 1_000_000 }, 700);
        assert_eq!(steps(None, pausing), []);
    }

    #[test]
    fn probes_slow_down_until_one_passes() {
        let link = |tenth| Downlink {
            probe: if tenth < 200 { Probe::Failed } else { Probe::Passed },
            ..Downlink::default()
        };
        let probe = Step::Probe(10_000_000);
        let expected = [(30, probe), (91, probe), (212, probe), (213, Step::Up)];
        assert_eq!(steps(Some(8_000_000), link)[..4], expected);
    }
}
