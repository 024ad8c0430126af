//! The times in which each HLS viewer has been counted, by any edge. Pure; times are monotonic.
//!
//! A span is credited with what it adds to them, so the credits of all edges add up to the length of the visit.

use std::collections::HashMap;

use wire::sessions::{Credit, Span};

use crate::room::{SETTLE_EVERY_MS, SILENCE_MS};

/// Age at which no report can touch a visit any more.
const KEEP_MS: u64 = SILENCE_MS + 2 * SETTLE_EVERY_MS;
/// Visits of one viewer that are remembered; the oldest is forgotten first.
const MAX_VISITS: usize = 16;
/// Viewers that are remembered. Further ones are counted by each edge.
const MAX_VIEWERS: usize = 2_000_000;

#[derive(Debug, Default)]
pub(super) struct Coverage {
    /// In order, and not adjacent.
    viewers: HashMap<u64, Vec<Visit>>,
}

#[derive(Debug, Clone, Copy)]
struct Visit {
    from_ms: u64,
    until_ms: u64,
    is_over: bool,
}

impl Visit {
    fn len_ms(&self) -> u64 {
        self.until_ms.saturating_sub(self.from_ms)
    }

    /// Extends it by `next`, which does not begin earlier, if that is the same visit.
    fn absorb(&mut self, next: Self) -> bool {
        let is_same = next.from_ms <= self.until_ms + if self.is_over { 0 } else { SILENCE_MS };
        if is_same && (next.until_ms, next.is_over) > (self.until_ms, self.is_over) {
            (self.until_ms, self.is_over) = (next.until_ms, next.is_over);
        }
        is_same
    }
}

impl Coverage {
    pub(super) fn credit(&mut self, now_ms: u64, span: Span) -> Credit {
        let at = |age_ms: u32| now_ms.saturating_sub(age_ms.into());
        let (from_ms, until_ms) = (at(span.from_age_ms), at(span.until_age_ms));
        let new = Visit { from_ms, until_ms, is_over: span.is_last };
        let mut unlisted = Vec::new();
        let is_listed = self.viewers.len() < MAX_VIEWERS || self.viewers.contains_key(&span.viewer);
        let visits =
            if is_listed { self.viewers.entry(span.viewer).or_default() } else { &mut unlisted };
        if visits.len() >= MAX_VISITS {
            visits.remove(0);
        }
        let measure = |visits: &[Visit]| {
            let lengths = visits.iter().map(Visit::len_ms);
            (lengths.clone().sum::<u64>(), lengths.filter(|ms| *ms > 0).count())
        };
        let (before_ms, before) = measure(visits);
        visits.insert(visits.partition_point(|visit| visit.from_ms <= from_ms), new);
        visits.dedup_by(|next, visit| visit.absorb(*next));
        let (after_ms, after) = measure(visits);
        let ms = u32::try_from(after_ms.saturating_sub(before_ms)).unwrap_or(u32::MAX);
        Credit { ms, is_first: after > before }
    }

    pub(super) fn sweep(&mut self, now_ms: u64) {
        self.viewers.retain(|_, visits| {
            visits.retain(|visit| now_ms < visit.until_ms + KEEP_MS);
            !visits.is_empty()
        });
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const NOW_MS: u64 = 100_000;

    /// The watch time and the visits that these spans of `(from, until, is_last)` are credited with.
    fn total(spans: impl IntoIterator<Item = (u32, u32, bool)>) -> (u32, usize) {
        let mut coverage = Coverage::default();
        let credits = Vec::from_iter(spans.into_iter().map(|(from_ms, until_ms, is_last)| {
            let (from_age_ms, until_age_ms) = (NOW_MS as u32 - from_ms, NOW_MS as u32 - until_ms);
            coverage.credit(NOW_MS, Span { viewer: 1, from_age_ms, until_age_ms, is_last })
        }));
        coverage.sweep(NOW_MS + KEEP_MS);
        assert!(coverage.viewers.is_empty());
        (credits.iter().map(|it| it.ms).sum(), credits.iter().filter(|it| it.is_first).count())
    }

    #[test]
    fn absence_does_not_count() {
        assert_eq!(total([(0, 0, false)]), (0, 0), "a single request is a probe");
        assert_eq!(
            total([(0, 5_000, true), (12_000, 17_000, true), (1_000, 4_000, false)]),
            (10_000, 2)
        );
        assert_eq!(total([(0, 5_000, false), (31_000, 36_000, false)]), (10_000, 2));
    }

    proptest! {
        #[test]
        fn edges_share_one_visit(edges in prop::collection::vec(0..4_u8, 2..12), first in 0..4_u8) {
            let polls = |edge| (0..).step_by(2_000).zip(&edges).filter(move |(_, at)| **at == edge);
            let span = |edge| Some((polls(edge).next()?.0, polls(edge).last()?.0, false));
            let spans = (0..4).filter_map(|n| span((first + n) % 4));
            prop_assert_eq!(total(spans), (2_000 * (edges.len() as u32 - 1), 1));
        }
    }
}
