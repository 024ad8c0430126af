//! The search for the largest audience: grow until a step fails, then bisect.
//!
//! Pure. In: the result of each step. Out: the next number of viewers, and which side set the limit.

use crate::report::MAX_BUSY;

const MAX_STEPS: u32 = 8;
/// The search ends when a failed step is within this factor of a served one.
const RESOLUTION: f64 = 1.07;
/// Bounds of the growth from one served step to the next.
const GROWTH: (f64, f64) = (1.25, 2.0);
/// A failure with both sides less busy than this may be a pause of the machine, so the step is repeated once.
const PLAUSIBLE_BUSY: f64 = 0.7;
/// The streams set the pace, so a step without faults shows that the generator kept up. It needs less headroom than
/// one whose faults are attributed to the edge.
const MAX_BUSY_SERVED: f64 = 0.95;

/// One audience's result.
#[derive(Debug, Clone, Copy)]
pub(super) struct Step {
    pub(super) viewers: u32,
    pub(super) is_faultless: bool,
    pub(super) edge_busy: f64,
    pub(super) generator_busy: f64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Verdict {
    Served,
    EdgeFailed,
    /// The step is no evidence for or against the edge.
    GeneratorSaturated,
}

impl Step {
    pub(super) fn verdict(self) -> Verdict {
        match self.is_faultless {
            true if self.generator_busy <= MAX_BUSY_SERVED => Verdict::Served,
            false if self.generator_busy <= MAX_BUSY => Verdict::EdgeFailed,
            _ => Verdict::GeneratorSaturated,
        }
    }

    fn busiest(self) -> f64 {
        self.edge_busy.max(self.generator_busy)
    }
}

#[derive(Debug, Default)]
pub(super) struct Search {
    start: u32,
    steps: u32,
    largest_served: Option<Step>,
    smallest_failed: Option<Step>,
    repeated: Option<u32>,
}

impl Search {
    pub(super) fn new(start: u32) -> Self {
        Self { start, ..Self::default() }
    }

    /// The viewers of the next step, always more than were served so far; none at the end.
    pub(super) fn next(&self) -> Option<u32> {
        let viewers = match (self.largest_served, self.smallest_failed) {
            (None, None) => self.start,
            (None, Some(failed)) => failed.viewers / 2,
            (Some(served), None) => {
                let growth = served.busiest().recip().clamp(GROWTH.0, GROWTH.1);
                (f64::from(served.viewers) * growth).ceil() as u32
            }
            (Some(served), Some(failed)) => served.viewers.midpoint(failed.viewers),
        };
        (self.steps < MAX_STEPS && viewers > 0 && !self.has_converged()).then_some(viewers)
    }

    pub(super) fn record(&mut self, step: Step) {
        self.steps += 1;
        if step.verdict() == Verdict::Served {
            self.largest_served = Some(step);
        } else if step.busiest() < PLAUSIBLE_BUSY && self.repeated != Some(step.viewers) {
            self.repeated = Some(step.viewers);
        } else {
            self.smallest_failed = Some(step);
        }
    }

    /// Whether the edge failed just above the result. If not, the result is a lower bound.
    pub(super) fn found_edge_limit(&self) -> bool {
        self.has_converged() && self.smallest_failed.map(Step::verdict) == Some(Verdict::EdgeFailed)
    }

    fn has_converged(&self) -> bool {
        self.largest_served.zip(self.smallest_failed).is_some_and(|(served, failed)| {
            f64::from(failed.viewers) <= (f64::from(served.viewers) * RESOLUTION).ceil()
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Searches with an edge and a generator that saturate at these audiences; the step `pause` fails regardless.
    fn search(edge: u32, generator: u32, pause: Option<u32>) -> (u32, bool) {
        let mut search = Search::new(600);
        while let Some(viewers) = search.next() {
            search.record(Step {
                viewers,
                is_faultless: viewers <= edge.min(generator) && pause != Some(search.steps),
                edge_busy: f64::from(viewers) / f64::from(edge),
                generator_busy: f64::from(viewers) / f64::from(generator),
            });
        }
        (search.largest_served.map_or(0, |step| step.viewers), search.found_edge_limit())
    }

    #[test]
    fn finds_the_edges_limit_above_and_below_the_start() {
        for limit in (100..5000).step_by(37) {
            let (viewers, is_exact) = search(limit, 100_000, None);
            assert!(
                is_exact && (limit * 93 / 100..=limit).contains(&viewers),
                "{viewers} of {limit}"
            );
        }
    }

    #[test]
    fn a_saturated_generator_gives_a_lower_bound_from_a_sound_step() {
        let (viewers, is_exact) = search(5000, 2000, None);
        assert!(!is_exact && (1770..=1900).contains(&viewers), "{viewers}");
    }

    #[test]
    fn one_pause_at_low_load_is_not_the_limit() {
        assert_eq!(search(2000, 9000, Some(0)), search(2000, 9000, None));
    }

    #[test]
    fn ends_without_a_limit() {
        assert_eq!(search(0, 9000, None), (0, false));
        assert!(!search(u32::MAX, u32::MAX, None).1);
    }
}
