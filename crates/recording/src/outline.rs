//! The outline of a recording: one small object that says what it consists of. Pure.
//!
//! It has a line for each day, whose packs are in that day's index, and the headers of the newest packs. So a reader
//! needs the outline and the days that it asks for, however long the recording is.

use std::ops::RangeInclusive;

use serde::{Deserialize, Serialize};

use crate::index::Packs;
use crate::names::{DAY_MS, HOUR_MS};
use crate::pack::Segment;
use crate::pauses::Pause;

/// Packs in an outline; then they move to the index of their day.
pub(crate) const MAX_TAIL: usize = 30;
/// Runs that a day lists; further holes in it are not told apart.
const MAX_RUNS: usize = 256;
/// Time between consecutive segments from which their publisher counts as absent.
const ABSENCE_MS: u64 = 2_000;
/// Pauses that an outline keeps; the holes of older ones count as lost.
const MAX_PAUSES: usize = 1024;

/// The outline.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Outline {
    /// The days that have an index, in order.
    pub days: Vec<Stretch>,
    /// The packs after those.
    pub tail: Packs,
    /// The last time of each chat file, in order.
    pub chats: Vec<u64>,
    /// What is known of the broadcast itself.
    pub broadcast: Broadcast,
    /// The broadcast is over, and what is missing has been judged.
    pub is_closed: bool,
    /// Whether it was complete when `on_recording` was last sent for it.
    pub announced: Option<bool>,
    /// It was long over when it got its outline, so no webhook is sent.
    pub is_quiet: bool,
}

/// What a recording is compared with.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Broadcast {
    /// Its start.
    pub start_ms: Option<u64>,
    /// The number of its first segment.
    pub first_msn: Option<u64>,
    /// Its end, by its home.
    pub end_ms: Option<u64>,
    /// A recorder has followed it to its end.
    pub has_ended: bool,
    /// A recorder that notes pauses has taken part, so a late start or an early end is a loss.
    pub is_observed: bool,
    /// Retention has removed its start.
    pub is_trimmed: bool,
    /// The times in which recording was switched off.
    pub pauses: Vec<Pause>,
}

/// Totals of the packs of a day, or of an outline's tail.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stretch {
    /// The day, since 1970.
    pub day: u64,
    /// Its segments, by number; never empty.
    pub runs: Vec<Run>,
    /// Their playing time, in 90 kHz ticks.
    pub ticks: u64,
    /// Size of its packs.
    pub bytes: u64,
    /// The times from which the retention of its oldest and of its newest pack counts.
    pub ages_ms: [u64; 2],
    /// The wait for a publisher with which it ends.
    pub wait: Option<Wait>,
    /// It has nothing but silence and held pictures.
    pub is_filler: bool,
    /// It ends with them.
    pub ends_with_filler: bool,
    /// Checksum of the day's index.
    pub checksum: u32,
}

/// Segments with consecutive numbers and times.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Run {
    /// Number of the first.
    pub first_msn: u64,
    /// Number of the last.
    pub last_msn: u64,
    /// Their earliest program time.
    pub start_ms: u64,
    /// Their latest.
    pub end_ms: u64,
}

/// Filler from a discontinuity to the end.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Wait {
    /// Number of its first segment.
    pub msn: u64,
    /// Its start.
    pub start_ms: u64,
    /// Its playing time.
    pub ticks: u64,
}

impl Outline {
    /// The days and the tail, by their last segments.
    pub(crate) fn stretches(&self) -> Vec<Stretch> {
        let mut all = self.days.clone();
        all.extend(Stretch::of(&self.tail));
        all.sort_by_key(|stretch| *stretch.msns().end());
        all
    }

    /// Whether it has no media.
    pub(crate) fn is_empty(&self) -> bool {
        self.days.is_empty() && self.tail.by_name.is_empty()
    }

    /// The run with the last segment.
    pub(crate) fn last_run(&self) -> Option<Run> {
        self.stretches().pop()?.runs.pop()
    }
}

impl Broadcast {
    /// Adds what another source knows.
    pub(crate) fn merge(&mut self, other: &Self) {
        self.start_ms = self.start_ms.into_iter().chain(other.start_ms).min();
        self.first_msn = self.first_msn.or(other.first_msn);
        self.end_ms = self.end_ms.max(other.end_ms);
        self.has_ended |= other.has_ended;
        self.is_observed |= other.is_observed;
        for pause in &other.pauses {
            match self.pauses.iter_mut().find(|known| known.from_ms == pause.from_ms) {
                Some(known) if known.until_ms > pause.until_ms => *known = *pause,
                Some(_) => {}
                None => self.pauses.push(*pause),
            }
        }
        self.pauses.drain(..self.pauses.len().saturating_sub(MAX_PAUSES));
    }
}

impl Stretch {
    /// The totals of packs; none if they have no segment.
    pub(crate) fn of(packs: &Packs) -> Option<Self> {
        let segments = Vec::from_iter(packs.index().into_iter().map(|it| it.segment));
        let mut runs = Vec::<Run>::new();
        for segment in &segments {
            let (run, is_full) = (Run::of(segment), runs.len() == MAX_RUNS);
            // Holes matter more than absences.
            let is_roomy = runs.len() < MAX_RUNS / 2;
            match runs.last_mut() {
                Some(last)
                    if is_full || last.touches(&run) && !(is_roomy && last.waits_for(&run)) =>
                {
                    last.extend(&run);
                }
                _ => runs.push(run),
            }
        }
        let ticks = |segments: &[Segment]| segments.iter().map(|it| u64::from(it.duration)).sum();
        let fillers = segments.iter().rev().take_while(|segment| segment.filler).count();
        let fillers = &segments[segments.len() - fillers..];
        let wait = fillers.iter().position(|segment| segment.discontinuity).map(|at| Wait {
            msn: fillers[at].msn,
            start_ms: fillers[at].start_ms,
            ticks: ticks(&fillers[at..]),
        });
        // By the later of two clocks: a home whose clock is behind must not shorten retention.
        let ages = packs.by_name.iter().map(|(name, pack)| name.end_ms.max(pack.modified_ms));
        Some(Self {
            day: packs.by_name.keys().next().filter(|_| !runs.is_empty())?.day(),
            ticks: ticks(&segments),
            bytes: packs.by_name.values().map(|pack| pack.size).sum(),
            ages_ms: [ages.clone().min()?, ages.max()?],
            wait,
            is_filler: fillers.len() == segments.len(),
            ends_with_filler: !fillers.is_empty(),
            checksum: 0,
            runs,
        })
    }

    /// The numbers from its first segment to its last.
    pub(crate) fn msns(&self) -> RangeInclusive<u64> {
        let (first, last) = (self.runs.first(), self.runs.last());
        first.map_or(0, |run| run.first_msn)..=last.map_or(0, |run| run.last_msn)
    }
}

impl Run {
    fn of(segment: &Segment) -> Self {
        let (msn, start_ms) = (segment.msn, segment.start_ms);
        Self { first_msn: msn, last_msn: msn, start_ms, end_ms: segment.end_ms() }
    }

    /// Whether no number lies between it and a run that starts later.
    pub(crate) fn touches(&self, next: &Self) -> bool {
        next.first_msn <= self.last_msn.saturating_add(1)
    }

    /// Whether time passes between it and the next run.
    pub(crate) fn waits_for(&self, next: &Self) -> bool {
        next.start_ms > self.end_ms.saturating_add(ABSENCE_MS)
    }

    pub(crate) fn extend(&mut self, next: &Self) {
        self.last_msn = self.last_msn.max(next.last_msn);
        self.start_ms = self.start_ms.min(next.start_ms);
        self.end_ms = self.end_ms.max(next.end_ms);
    }
}

/// The time from which the retention of a recording's next deletion counts. It expires as a whole; a broadcast of more
/// than a day loses its oldest packs earlier, an hour of them at a time, so that one without an end stops growing.
pub(crate) fn age_ms([oldest_ms, newest_ms]: [u64; 2]) -> u64 {
    newest_ms.min(oldest_ms.saturating_add(DAY_MS + HOUR_MS))
}
