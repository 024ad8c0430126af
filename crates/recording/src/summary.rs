//! What a list shows of a recording, and the comparison with its broadcast that finds missing media. Pure.

use std::ops::Range;

use serde::{Deserialize, Serialize};

use crate::outline::{Broadcast, Outline, Run, Stretch, Wait};
use crate::pauses::Pause;

/// Difference between a broadcast's start or end, by its home's clock, and that of its media which is no loss.
const TOLERANCE_MS: u64 = 5_000;
/// Least mean length of consecutive segments.
const MIN_SEGMENT_MS: u64 = 750;
/// Media around a pause that is left out with it: segments are recorded whole.
const PAUSE_MARGIN_MS: u64 = 22_000;

/// Facts about a recording's media.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Summary {
    /// Program time from the start of its replay to the end.
    pub span_ms: Range<u64>,
    /// Playing time of its replay.
    pub duration_ms: u64,
    /// Its size in the store.
    pub bytes: u64,
    /// Number of ranges in which media of the broadcast is missing.
    pub gaps: usize,
    /// All ranges without media, in order.
    pub missing: Vec<Missing>,
    /// Whether media was lost.
    pub is_incomplete: bool,
    /// Whether its broadcast is over.
    pub is_closed: bool,
    /// The times from which the retention of its oldest and of its newest media counts.
    pub ages_ms: [u64; 2],
    /// The number of the segment after its replay.
    pub end_msn: u64,
    /// Program time of the end of its packs.
    pub stored_ms: u64,
}

/// A range without media.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Missing {
    /// Its program time.
    pub span_ms: Range<u64>,
    /// Its cause.
    pub cause: Cause,
}

/// The reason why a range has no media.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Cause {
    /// It was broadcast and not recorded.
    Lost,
    /// Recording was switched off.
    Off,
    /// Nothing was broadcast.
    Absent,
}

impl Missing {
    /// Its reason in the API.
    #[must_use]
    pub fn reason(&self) -> &'static str {
        match self.cause {
            Cause::Lost => "lost",
            Cause::Off => "off",
            Cause::Absent => "absent",
        }
    }
}

impl Summary {
    /// That of an outline.
    #[must_use]
    pub fn of(outline: &Outline) -> Self {
        let (stretches, broadcast) = (outline.stretches(), &outline.broadcast);
        let runs = runs(&stretches);
        let mut missing = missing(&runs, &stretches, broadcast);
        let span_of_broadcast = || broadcast.start_ms.unwrap_or(0)..broadcast.end_ms.unwrap_or(0);
        let (start_ms, stored_ms) =
            (runs.iter().map(|it| it.start_ms), runs.iter().map(|it| it.end_ms));
        let stored =
            start_ms.min().zip(stored_ms.max()).map_or_else(span_of_broadcast, |(a, b)| a..b);
        // A recording of nothing but a wait keeps it.
        let wait = wait(&stretches).filter(|wait| wait.msn > runs[0].first_msn);
        missing.retain(|range| {
            range.cause != Cause::Absent
                || wait.is_none_or(|wait| range.span_ms.end < wait.start_ms)
        });
        let ticks: u64 = stretches.iter().map(|stretch| stretch.ticks).sum();
        let ages = stretches.iter().flat_map(|stretch| stretch.ages_ms);
        Self {
            span_ms: stored.start..wait.map_or(stored.end, |wait| wait.start_ms.max(stored.start)),
            duration_ms: ticks.saturating_sub(wait.map_or(0, |wait| wait.ticks)) / 90,
            bytes: stretches.iter().map(|stretch| stretch.bytes).sum(),
            gaps: missing.iter().filter(|range| range.cause != Cause::Absent).count(),
            is_incomplete: missing.iter().any(|range| range.cause == Cause::Lost),
            missing,
            is_closed: outline.is_closed,
            ages_ms: [ages.clone().min(), ages.max()].map(|age| age.unwrap_or(stored.end)),
            end_msn: wait.map_or(u64::MAX, |wait| wait.msn),
            stored_ms: stored.end,
        }
    }
}

/// The runs of all stretches, joined where they touch.
fn runs(stretches: &[Stretch]) -> Vec<Run> {
    let mut all = Vec::from_iter(stretches.iter().flat_map(|stretch| &stretch.runs).copied());
    all.sort_by_key(|run| run.first_msn);
    all.dedup_by(|next, run| {
        let touches = run.touches(next) && !run.waits_for(next);
        if touches {
            run.extend(next);
        }
        touches
    });
    all
}

/// The wait for a publisher that did not return, which is no part of the replay.
fn wait(stretches: &[Stretch]) -> Option<Wait> {
    let (mut found, mut later_ticks) = (None, 0);
    for stretch in stretches.iter().rev() {
        found = stretch.wait.map(|wait| Wait { ticks: wait.ticks + later_ticks, ..wait }).or(found);
        if !stretch.is_filler {
            break;
        }
        later_ticks += stretch.ticks;
    }
    found
}

fn missing(runs: &[Run], stretches: &[Stretch], broadcast: &Broadcast) -> Vec<Missing> {
    let judge = |span_ms: Range<u64>| Missing {
        cause: if is_off(&span_ms, &broadcast.pauses) { Cause::Off } else { Cause::Lost },
        span_ms,
    };
    let (Some(first), Some(last)) = (runs.first(), runs.last()) else {
        return Vec::from_iter(broadcast.start_ms.zip(broadcast.end_ms).map(|(a, b)| judge(a..b)));
    };
    // Until its home has reported the broadcast, its start is estimated from the segments that are missing.
    let segment_ms = (first.end_ms - first.start_ms) / (first.last_msn - first.first_msn + 1);
    let lacking = broadcast.first_msn.map_or(0, |msn| first.first_msn.saturating_sub(msn));
    let estimate_ms = first.start_ms.saturating_sub(lacking.saturating_mul(segment_ms));
    let start_ms = broadcast.start_ms.unwrap_or(estimate_ms).min(first.start_ms);
    let late_ms = first.start_ms - start_ms;
    // A room that moves before it has media skips more numbers than that time could have used.
    let has_skipped = lacking.saturating_sub(1).saturating_mul(MIN_SEGMENT_MS) > late_ms;
    let lacks_start = match broadcast.first_msn {
        _ if broadcast.is_trimmed => false,
        Some(_) if !has_skipped => lacking > 0,
        _ => late_ms > TOLERANCE_MS,
    };
    // Filler shows that the publisher had left.
    let has_end = broadcast.has_ended || stretches.last().is_some_and(|it| it.ends_with_filler);
    let end_ms = broadcast.end_ms.filter(|end_ms| !has_end && *end_ms > last.end_ms + TOLERANCE_MS);
    let between = runs.windows(2).map(|pair| {
        let span_ms = pair[0].end_ms..pair[1].start_ms.max(pair[0].end_ms);
        if pair[0].touches(&pair[1]) {
            Missing { span_ms, cause: Cause::Absent }
        } else {
            judge(span_ms)
        }
    });
    // What was not recorded before a room was switched on, or after it was switched off, is no gap.
    let edge = |span_ms| Some(judge(span_ms)).filter(|range| range.cause == Cause::Lost);
    let start = lacks_start.then_some(start_ms..first.start_ms).and_then(edge);
    let end = end_ms.map(|end_ms| last.end_ms..end_ms).and_then(edge);
    start.into_iter().chain(between).chain(end).collect()
}

/// Whether pauses account for a range.
fn is_off(span_ms: &Range<u64>, pauses: &[Pause]) -> bool {
    let mut pauses = Vec::from_iter(pauses.iter().filter(|pause| {
        pause.from_ms <= span_ms.end + TOLERANCE_MS
            && pause.until_ms.saturating_add(TOLERANCE_MS) >= span_ms.start
    }));
    pauses.sort_by_key(|pause| pause.from_ms);
    let covered_ms = pauses.iter().try_fold(span_ms.start, |covered_ms, pause| {
        (pause.from_ms <= covered_ms.saturating_add(PAUSE_MARGIN_MS))
            .then_some(pause.until_ms.max(covered_ms))
    });
    !pauses.is_empty()
        && covered_ms.is_some_and(|it| it.saturating_add(PAUSE_MARGIN_MS) >= span_ms.end)
}
