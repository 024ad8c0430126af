//! Admission by CPU. Pure.
//!
//! Neither signal suffices alone: a process can use all the CPU that it gets and keep up, and its tasks can be late
//! because the host has paused. It is *saturated* when both hold. New work then waits, which is cheap enough to begin
//! within 300 ms, and is let in at a pace that grows while the process keeps up. Only saturation that lasts causes
//! refusals, and only a long delay causes shedding. After that the work grows slowly, and not again to where it failed.
//!
//! A link to another node is one task among many, so it falls behind long before all tasks are late. Its backlog counts
//! as delay, but only while no CPU is left: otherwise the network is the cause.

use std::collections::VecDeque;
use std::time::Duration;

use super::{Excess, Resource, Verdict, Work};

/// Interval of samples.
pub(crate) const TICK: Duration = Duration::from_millis(100);
/// Share of its CPUs from which the process is busy.
const BUSY: f64 = 0.85;
/// Share from which the backlog of links is attributed to the CPU.
const EXHAUSTED: f64 = 0.94;
/// A backlog counts as this much less than a delay of all tasks, since it occurs once on a frame's path.
const BACKLOG_PER_DELAY: u32 = 4;
/// Share below which the process is not the cause of any delay.
pub(crate) const RELAXED: f64 = 0.5;
/// Delay from which a busy process does not keep up.
const LATE: Duration = Duration::from_millis(40);
/// Delay from which viewers are about to stall: a frame passes several tasks.
const FAILING: Duration = Duration::from_millis(80);
/// Samples over which usage is averaged, and late samples in a row that mean saturation.
const ONSET_TICKS: usize = 3;
/// Samples in a second.
const SECOND_TICKS: usize = 10;
/// Samples that are kept.
const HISTORY_TICKS: usize = 30;
/// Late samples of the history from which new work is refused without waiting.
const OVERLOADED_TICKS: usize = 20;
/// Late samples of the history from which work that has waited its longest is refused.
const STRAINED_TICKS: usize = 8;
/// Samples without saturation or waiting work after which admission is unlimited again. Refused clients return in
/// waves, which are up to 17 s apart.
const CALM_TICKS: u32 = 200;
/// Viewers that cost about as much CPU as a room at its home or at an edge.
pub(crate) const VIEWERS_PER_ROOM: f64 = 24.0;
/// Growth per second of the work of an overloaded process, for each share of its CPUs by which it is not busy. The cost
/// of new work shows seconds later.
const GROWTH: f64 = 0.3;
/// The same while it is busy. It may still have room: under load it does more with each system call.
const GROWTH_WHEN_BUSY: f64 = 0.02;
/// The same above the ceiling, or from a quarter of [`LATE`] on; at half of it growth ends.
const GROWTH_NEAR_LIMIT: f64 = 0.007;
/// Rooms from which growth is counted at least.
const MIN_AMOUNT: f64 = 20.0;
/// Share of the amount that saturated a process up to which it grows again.
const CEILING: f64 = 0.92;
/// Interval between two steps of shedding: the backlog must drain before the effect shows.
const SHED_EVERY: Duration = Duration::from_secs(1);
/// Time without shedding after which more of it is a new failure.
const RELAPSE_AFTER: Duration = Duration::from_secs(5);
/// Least and greatest share that one step sheds; it grows with the delay.
const SHED_SHARE: (f64, f64) = (0.025, 0.12);
/// Share of the last step's delay below which the backlog is draining.
const FALLING: f64 = 0.9;
/// Share of established work that is kept whatever the delay, whose cause may be another.
const MIN_KEPT: f64 = 0.5;

/// One measurement.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct CpuSample {
    /// Time since the last sample.
    pub(crate) elapsed: Duration,
    /// Share of its CPUs that the process used, or waited for, in that time.
    pub(crate) usage: f64,
    /// Time for which ready work waited.
    pub(crate) delay: Duration,
    /// Time by which media on the links to other nodes is behind.
    pub(crate) backlog: Duration,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum Mode {
    /// Everything is admitted.
    #[default]
    Open,
    /// Work beyond the pace waits.
    Paced,
    /// Work beyond the pace is refused.
    Overloaded,
}

/// The last samples, and the credit for new work.
#[derive(Debug, Default)]
pub(crate) struct Cpu {
    /// Newest first, each with whether the process was busy and late.
    history: VecDeque<(CpuSample, bool)>,
    mode: Mode,
    /// Rooms admitted per tick in [`Mode::Paced`].
    pace: f64,
    /// Admissions left, by [`Work`].
    credit: [f64; 3],
    /// Places that pushes have given up for rooms and their viewers: how many, and how many are left by [`Work`].
    vacated: (usize, [usize; 3]),
    /// Whether work found no credit in this tick.
    has_unmet_demand: bool,
    calm_ticks: u32,
    /// The work of the process as counted last, in rooms.
    amount: f64,
    /// Whether work was admitted in [`Mode::Overloaded`] since the last saturation.
    has_grown: bool,
    /// The amount beyond which growth has saturated the process.
    ceiling: Option<f64>,
    /// Whether that has also caused shedding; otherwise it may have been a passing disturbance.
    is_ceiling_firm: bool,
    /// Time of the next step of shedding, and the delay at the last one.
    next_shed: (Duration, Duration),
    /// Share of the work that was shed since admission was last unlimited.
    shed: f64,
}

impl Cpu {
    pub(crate) fn sample(&mut self, sample: CpuSample) {
        self.history.truncate(HISTORY_TICKS - 1);
        self.history.push_front((sample, false));
        let usage = self.usage(ONSET_TICKS);
        let is_exhausted = usage >= BUSY && self.usage(SECOND_TICKS) >= EXHAUSTED;
        let backlog = if is_exhausted { sample.backlog } else { Duration::ZERO };
        let delay = sample.delay.max(backlog / BACKLOG_PER_DELAY);
        let is_late = usage >= BUSY && delay >= LATE;
        self.history[0] = (CpuSample { delay, ..sample }, is_late);
        let is_saturated = self.late_ticks(ONSET_TICKS) == ONSET_TICKS;
        let has_unmet_demand = std::mem::take(&mut self.has_unmet_demand);
        let is_calm = !is_saturated && !has_unmet_demand;
        self.calm_ticks = if is_calm { self.calm_ticks.saturating_add(1) } else { 0 };
        // An overloaded process whose CPU is taken by others uses little, but has none to spare.
        let is_relaxed = self.usage(SECOND_TICKS) < RELAXED
            && (!self.is_overloaded() || self.mean_delay(SECOND_TICKS) < LATE / 2);
        self.mode = match self.mode {
            _ if self.late_ticks(HISTORY_TICKS) >= OVERLOADED_TICKS => Mode::Overloaded,
            Mode::Open if is_saturated => Mode::Paced,
            _ if self.calm_ticks >= CALM_TICKS || is_calm && is_relaxed => Mode::Open,
            Mode::Overloaded if is_relaxed => Mode::Paced,
            mode => mode,
        };
        if self.mode == Mode::Open {
            (self.shed, self.ceiling, self.is_ceiling_firm, self.has_grown) = Default::default();
        }
        self.pace = match (is_late, has_unmet_demand) {
            (true, _) => 0.0,
            (false, true) => (self.pace * 2.0).clamp(1.0, f64::from(u16::MAX)),
            (false, false) => self.pace.max(1.0),
        };
        if is_saturated && std::mem::take(&mut self.has_grown) {
            self.ceiling = Some(self.amount * CEILING);
        }
        let rooms = self.allowance();
        for work in Work::ALL {
            let at = work as usize;
            self.credit[at] =
                match if work == Work::Viewer { rooms * VIEWERS_PER_ROOM } else { rooms } {
                    0.0 => 0.0,
                    allowance => (self.credit[at] + allowance).min(allowance.max(1.0)),
                };
        }
    }

    /// Rooms admitted in the next tick.
    fn allowance(&self) -> f64 {
        if self.mode != Mode::Overloaded || self.pace == 0.0 {
            return self.pace;
        }
        self.amount.max(MIN_AMOUNT) * self.growth() * TICK.as_secs_f64()
    }

    /// Growth per second in [`Mode::Overloaded`].
    fn growth(&self) -> f64 {
        let (usage, delay) = self.last_second();
        let has_backlog = self.samples(1).any(|sample| sample.backlog / BACKLOG_PER_DELAY >= LATE);
        let is_at_ceiling = self.ceiling.is_some_and(|ceiling| self.amount >= ceiling);
        let spare = BUSY - usage.max(self.usage(HISTORY_TICKS));
        // Suspended rooms cost little, so usage says nothing while there is a backlog.
        match spare <= 0.0 {
            _ if has_backlog || delay >= LATE / 2 => 0.0,
            true if self.lacks_reserve() => 0.0,
            true if is_at_ceiling && (self.is_ceiling_firm || delay >= LATE / 4) => 0.0,
            true if is_at_ceiling || delay >= LATE / 4 => GROWTH_NEAR_LIMIT,
            true => GROWTH_WHEN_BUSY,
            false => (GROWTH * spare).max(GROWTH_NEAR_LIMIT),
        }
    }

    /// Decides on `work`, and takes its credit.
    pub(super) fn take(&mut self, work: Work, may_wait: bool) -> Verdict {
        if self.mode == Mode::Open {
            return Verdict::Admit;
        }
        if self.credit[work as usize] >= 1.0 {
            self.credit[work as usize] -= 1.0;
            return Verdict::Admit;
        }
        if let Some(left) = self.vacated.1[work as usize].checked_sub(1) {
            self.vacated.1[work as usize] = left;
            return Verdict::Admit;
        }
        self.has_unmet_demand = true;
        match self.mode {
            Mode::Paced if may_wait => Verdict::Wait,
            Mode::Paced if self.late_ticks(HISTORY_TICKS) < STRAINED_TICKS => Verdict::Admit,
            _ => {
                self.mode = Mode::Overloaded;
                Verdict::Refuse
            }
        }
    }

    /// Admitted work has begun, or returns its credit, like a request for a room that does not exist.
    pub(super) fn settle(&mut self, work: Work, has_begun: bool) {
        if has_begun {
            self.has_grown |= self.is_overloaded();
        } else if work != Work::Push && self.vacated.1[work as usize] < self.vacated.0 {
            self.vacated.1[work as usize] += 1;
        } else if self.pace > 0.0 {
            self.credit[work as usize] += 1.0;
        }
    }

    /// Gives the places of so many `pushes` to rooms at the edge and their first viewers, until the next call. A
    /// process without a reserve keeps them.
    pub(crate) fn vacate(&mut self, pushes: usize) {
        let pushes = if self.lacks_reserve() { 0 } else { pushes };
        self.vacated = (pushes, Work::ALL.map(|work| if work == Work::Push { 0 } else { pushes }));
    }

    /// Takes the work that the process has.
    pub(crate) fn count(&mut self, rooms: usize, viewers: usize) {
        self.amount = rooms as f64 + viewers as f64 / VIEWERS_PER_ROOM;
    }

    /// Whether it has had to shed work, and is still late at times.
    fn lacks_reserve(&self) -> bool {
        self.shed > 0.0 && self.late_ticks(HISTORY_TICKS) > 0
    }

    /// Whether next to nothing is admitted until work has left.
    pub(super) fn is_full(&self) -> bool {
        self.is_overloaded() && self.growth() <= GROWTH_NEAR_LIMIT
    }

    /// Whether admission is limited, and so needs [`Self::count`].
    pub(crate) fn is_limiting(&self) -> bool {
        self.mode != Mode::Open
    }

    pub(super) fn is_overloaded(&self) -> bool {
        self.mode == Mode::Overloaded
    }

    /// The share to shed, if the delay has been long for most of the last second and is not falling.
    pub(super) fn excess(&mut self, now: Duration) -> Option<Excess> {
        if !self.is_overloaded() || now < self.next_shed.0 {
            return None;
        }
        let mut delays: Vec<_> = self.samples(SECOND_TICKS).map(|sample| sample.delay).collect();
        delays.sort_unstable();
        let delay = *delays.get(SECOND_TICKS / 4)?;
        if delay < FAILING || self.usage(SECOND_TICKS) < BUSY {
            self.next_shed.1 = Duration::ZERO;
            return None;
        }
        let (due, before) = std::mem::replace(&mut self.next_shed, (now + SHED_EVERY, delay));
        if delay < before.mul_f64(FALLING) {
            return None;
        }
        self.is_ceiling_firm |=
            self.shed > 0.0 && self.ceiling.is_some() && now >= due + RELAPSE_AFTER;
        let share = (SHED_SHARE.0 * delay.div_duration_f64(FAILING)).min(SHED_SHARE.1);
        self.shed += (1.0 - self.shed) * share;
        Some(Excess { resource: Resource::Cpu, share, is_recent_only: 1.0 - self.shed < MIN_KEPT })
    }

    /// Share of its CPUs that the process used in the last second, and the mean delay.
    pub(crate) fn last_second(&self) -> (f64, Duration) {
        (self.usage(SECOND_TICKS), self.mean_delay(SECOND_TICKS))
    }

    fn samples(&self, ticks: usize) -> impl Iterator<Item = &CpuSample> {
        self.history.iter().take(ticks).map(|(sample, _)| sample)
    }

    fn usage(&self, ticks: usize) -> f64 {
        let used: f64 = self.samples(ticks).map(|s| s.usage * s.elapsed.as_secs_f64()).sum();
        let elapsed: Duration = self.samples(ticks).map(|sample| sample.elapsed).sum();
        used / elapsed.max(TICK).as_secs_f64()
    }

    fn mean_delay(&self, ticks: usize) -> Duration {
        self.samples(ticks).map(|sample| sample.delay).sum::<Duration>() / ticks as u32
    }

    fn late_ticks(&self, ticks: usize) -> usize {
        self.history.iter().take(ticks).filter(|(_, is_late)| *is_late).count()
    }
}
