//! Admission by CPU. Pure.
//!
//! The cost of new work shows up to a second after it was admitted. So the amount of work has a *limit*:
//! what there was a second ago, plus what the spare CPU holds at the same cost. Work beyond it waits for the next
//! measurements, and is refused if they do not raise it. Up to [`FULL`], the limit also grows slowly while tasks
//! are on time, since a loaded process does more with each system call. A process that shares its CPUs keeps more in
//! reserve and does not probe further: the others' use varies, and its tasks are on time until no CPU is left.
//! On a host whose [`Speed`] varies, the shares apply at its slowest.
//!
//! A process can use all the CPU that it gets and keep up, and its tasks can be late because the host has paused. It is
//! *late* when both signals hold. Only lateness that lasts causes shedding.
//!
//! A link to another node is one task among many, so it falls behind long before all tasks are late. Its backlog counts
//! as delay, but only while no CPU is left: otherwise the network is the cause.

use std::collections::VecDeque;
use std::time::Duration;

use super::connections::Connections;
use super::speed::Speed;
use super::{Excess, Resource, Verdict, Work};

/// Interval of samples.
pub(crate) const TICK: Duration = Duration::from_millis(100);
/// Share of its CPUs up to which the limit follows the measured cost.
const TARGET: f64 = 0.8;
/// The same if it shares them, which shows in waiting for more than this part of its usage.
const SHARED_TARGET: f64 = 0.65;
const SHARED_WAIT: f64 = 0.25;
/// Share from which the process is busy.
const BUSY: f64 = 0.85;
/// Share at which the limit stops growing, even while tasks are on time. The rest covers a slowdown by a tenth.
const FULL: f64 = 0.88;
/// Expected slowdown of the host that needs no further reserve.
const COVERED_SLOWDOWN: f64 = 1.05;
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
/// Late samples of the history from which new work is refused without waiting, and work may be shed.
const OVERLOADED_TICKS: usize = 20;
/// Late samples of the history from which work within the [`INITIAL_LIMIT`] is refused after it has waited.
const STRAINED_TICKS: usize = 8;
/// Samples without saturation or refusals after which work may wait again. Refused clients return in waves, which are
/// up to 17 s apart.
const CALM_TICKS: u32 = 200;
/// Viewers that cost about as much CPU as a room at an edge.
pub(crate) const VIEWERS_PER_ROOM: f64 = 32.0;
/// The limit for each core before anything is measured, in pushes: 2,000 viewers at once do not wait.
const INITIAL_LIMIT: f64 = 130.0;
/// Weight of the cost that this implies against the measured one, in pushes for each core.
const INITIAL_WEIGHT: f64 = 10.0;
/// Samples in which the work may grow by one step beyond that. Refused clients return in waves, so steps are few.
const STEP_TICKS: usize = 20;
/// The step as a share of the work, before and while the process is busy.
const STEP: f64 = 0.15;
const BUSY_STEP: f64 = 0.05;
/// The least step: two pushes with their first viewers.
const MIN_STEP: f64 = 7.0;
/// Share of the amount at the last shedding up to which it grows again in that way.
const CEILING: f64 = 0.92;
/// Interval between two steps of shedding: the backlog must drain before the effect shows.
const SHED_EVERY: Duration = Duration::from_secs(1);
/// Least and greatest share that one step sheds; it grows with the delay.
const SHED_SHARE: (f64, f64) = (0.02, 0.12);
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
    /// The part of it for which the process waited.
    pub(crate) waited: f64,
    /// Time for which ready work waited.
    pub(crate) delay: Duration,
    /// Time by which media on the links to other nodes is behind.
    pub(crate) backlog: Duration,
    /// Duration of a fixed computation; measured only under load, since an idle CPU lowers its clock.
    pub(crate) reference: Option<Duration>,
}

/// The work of the process, counted once a second.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Census {
    pub(crate) cores: f64,
    /// The sum of the [`cost`] of all work.
    pub(crate) amount: f64,
    /// Whether only lateness begins an overload, as in 0.2.0, and not the forecast.
    pub(crate) is_lenient: bool,
    /// New pushes whose first viewers are expected at this process; none if it keeps no capacity for them.
    pub(crate) unwatched: Option<usize>,
}

/// The relative cost of a kind of work.
pub(crate) fn cost(work: Work) -> f64 {
    match work {
        Work::Push => 1.0,
        Work::Room => 2.0,
        Work::Viewer => 2.0 / VIEWERS_PER_ROOM,
    }
}

fn total_cost(counts: [usize; 3]) -> f64 {
    Work::ALL.into_iter().map(|work| counts[work as usize] as f64 * cost(work)).sum()
}

#[derive(Debug, Clone, Copy)]
struct Tick {
    sample: CpuSample,
    is_late: bool,
    amount: f64,
    /// Work that began in it, by [`Work`].
    begun: [usize; 3],
}

/// The last samples, the work and its limit.
#[derive(Debug, Default)]
pub(crate) struct Cpu {
    /// Newest first.
    history: VecDeque<Tick>,
    pub(crate) connections: Connections,
    speed: Speed,
    census: Census,
    /// Work that is admitted and has not begun, and work that began since the last sample, by [`Work`].
    admitted: [usize; 3],
    begun: [usize; 3],
    /// The cost of the work that has begun.
    amount: f64,
    /// Pushes among it for whose viewers capacity is kept. Otherwise pushes would fill a node that is both origin and
    /// edge before anyone watches them.
    unwatched: usize,
    limit: f64,
    /// Whether work beyond the limit is refused without waiting.
    is_overloaded: bool,
    /// Whether work was beyond the limit in this tick.
    has_unmet_demand: bool,
    calm_ticks: u32,
    ceiling: Option<f64>,
    /// Time of the next step of shedding, and the delay at the last one.
    next_shed: (Duration, Duration),
    /// Share of the work that was shed in this overload.
    shed: f64,
}

impl Cpu {
    pub(crate) fn sample(&mut self, sample: CpuSample) {
        self.history.truncate(HISTORY_TICKS - 1);
        let begun = std::mem::take(&mut self.begun);
        self.history.push_front(Tick { sample, is_late: false, amount: self.amount, begun });
        if let Some(took) = sample.reference {
            self.speed.sample(took);
        }
        let usage = self.usage(ONSET_TICKS);
        let is_exhausted = usage >= BUSY && self.usage(SECOND_TICKS) >= EXHAUSTED;
        let backlog = if is_exhausted { sample.backlog } else { Duration::ZERO };
        let tick = &mut self.history[0];
        tick.sample.delay = sample.delay.max(backlog / BACKLOG_PER_DELAY);
        tick.is_late = usage >= BUSY && tick.sample.delay >= LATE;
        self.connections.sample(usage >= BUSY, sample.delay >= LATE / 2);
        let is_calm = !std::mem::take(&mut self.has_unmet_demand) && !self.is_saturated();
        self.calm_ticks = if is_calm { self.calm_ticks.saturating_add(1) } else { 0 };
        // A process whose CPU is taken by others uses little, but has none to spare.
        let is_relaxed = self.usage(SECOND_TICKS) < RELAXED
            && self.mean_delay(SECOND_TICKS) < LATE / 2
            && self.total_with(Work::Push) < self.limit * RELAXED / TARGET;
        if self.is_failing() {
            self.is_overloaded = true;
        } else if is_relaxed || self.calm_ticks >= CALM_TICKS {
            (self.is_overloaded, self.shed, self.ceiling) = (false, 0.0, None);
        }
        self.limit = self.next_limit();
    }

    /// Takes the work that the process has.
    pub(crate) fn count(&mut self, census: Census) {
        // It may miss the newest work: a push counts from its first frame on.
        let recent = |work: Work| {
            let earlier = self.ticks(SECOND_TICKS).map(|tick| tick.begun[work as usize]);
            self.begun[work as usize] + earlier.sum::<usize>()
        };
        let (recent, unwatched) = (Work::ALL.map(recent), census.unwatched.unwrap_or(0));
        self.amount = self.amount.clamp(census.amount, census.amount + total_cost(recent));
        self.unwatched = self.unwatched.clamp(unwatched, unwatched + recent[Work::Push as usize]);
        self.census = census;
    }

    fn next_limit(&self) -> f64 {
        let is_behind = |tick: &Tick| tick.sample.backlog / BACKLOG_PER_DELAY >= LATE;
        // Suspended rooms cost little, so usage says nothing while there is a backlog.
        let is_held = self.mean_delay(SECOND_TICKS) >= LATE / 2 || self.ticks(1).any(is_behind);
        if self.is_saturated() || (self.is_overloaded && is_held) {
            return 0.0;
        }
        let is_shared = !self.census.is_lenient && self.is_shared();
        let proven = self.least_amount(if is_shared { STEP_TICKS } else { SECOND_TICKS });
        let longer = if self.is_overloaded || is_shared { HISTORY_TICKS } else { SECOND_TICKS };
        // The reserve of a shared CPU covers a slower host too.
        let expects_slowdown = !is_shared && !self.census.is_lenient;
        let usage = |count| {
            let slowdown = if expects_slowdown { self.speed.slowdown(count) } else { 1.0 };
            self.usage(count) * (slowdown / COVERED_SLOWDOWN).max(1.0)
        };
        let usage = usage(SECOND_TICKS / 2).max(usage(longer));
        let weight = INITIAL_WEIGHT * self.census.cores;
        let per_share = (proven + weight) / (usage + TARGET * INITIAL_WEIGHT / INITIAL_LIMIT);
        let may_grow = !is_shared
            && self.late_ticks(HISTORY_TICKS) == 0
            && self.mean_delay(HISTORY_TICKS) < LATE / 4
            && self.ceiling.is_none_or(|ceiling| proven < ceiling);
        let before = self.least_amount(STEP_TICKS);
        let step = (before * if usage < BUSY { STEP } else { BUSY_STEP }).max(MIN_STEP);
        let target = if is_shared { SHARED_TARGET } else { TARGET };
        let forecast = |share: f64| proven + (share - usage).max(0.0) * per_share;
        let most = if self.census.is_lenient { f64::INFINITY } else { forecast(FULL) };
        if may_grow { forecast(target).max(most.min(before + step)) } else { forecast(target) }
    }

    /// The amount that the process has had throughout the last `count` samples.
    fn least_amount(&self, count: usize) -> f64 {
        let before = self.history.get(count).map_or(0.0, |tick| tick.amount);
        self.ticks(count).map(|tick| tick.amount).fold(before, f64::min)
    }

    /// Decides on `work`, and counts it if it is admitted.
    pub(super) fn take(&mut self, work: Work, may_wait: bool) -> Verdict {
        let total = self.total_with(work);
        // A small load is limited by lateness alone: its usage may be that of other work, or of other processes.
        let is_small = !self.is_overloaded
            && (self.census.is_lenient || total <= INITIAL_LIMIT * self.census.cores);
        let is_tolerated =
            !self.is_saturated() || !may_wait && self.late_ticks(HISTORY_TICKS) < STRAINED_TICKS;
        if total <= self.limit || is_small && is_tolerated {
            self.admitted[work as usize] += 1;
            return Verdict::Admit;
        }
        self.has_unmet_demand = true;
        self.is_overloaded |= !may_wait;
        if self.is_overloaded { Verdict::Refuse } else { Verdict::Wait }
    }

    /// Admitted work has begun, or has failed, like a request for a room that does not exist.
    pub(super) fn settle(&mut self, work: Work, has_begun: bool) {
        self.admitted[work as usize] -= 1;
        if has_begun {
            self.begun[work as usize] += 1;
            self.amount += cost(work);
            self.unwatched += usize::from(work == Work::Push);
        }
    }

    /// The amount that counts against the limit if `work` is added. Reserved capacity is closed to pushes only.
    fn total_with(&self, work: Work) -> f64 {
        let is_reserving = work == Work::Push && self.census.unwatched.is_some();
        let pushes = self.unwatched + self.admitted[Work::Push as usize] + 1;
        let reserved = if is_reserving { pushes as f64 * cost(Work::Room) } else { 0.0 };
        self.amount + total_cost(self.admitted) + reserved + cost(work)
    }

    pub(crate) fn is_overloaded(&self) -> bool {
        self.is_overloaded
    }

    /// The share to shed, if the delay has been long for most of the last second and is not falling.
    pub(super) fn excess(&mut self, now: Duration) -> Option<Excess> {
        if !self.is_failing() || now < self.next_shed.0 {
            return None;
        }
        let mut delays: Vec<_> = self.ticks(SECOND_TICKS).map(|tick| tick.sample.delay).collect();
        delays.sort_unstable();
        let delay = *delays.get(SECOND_TICKS / 4)?;
        if delay < FAILING || self.usage(SECOND_TICKS) < BUSY {
            self.next_shed.1 = Duration::ZERO;
            return None;
        }
        let (_, before) = std::mem::replace(&mut self.next_shed, (now + SHED_EVERY, delay));
        if delay < before.mul_f64(FALLING) {
            return None;
        }
        self.ceiling = Some(self.amount * CEILING);
        let share = (SHED_SHARE.0 * delay.div_duration_f64(FAILING)).min(SHED_SHARE.1);
        self.shed += (1.0 - self.shed) * share;
        Some(Excess { resource: Resource::Cpu, share, is_recent_only: 1.0 - self.shed < MIN_KEPT })
    }

    /// Share of its CPUs that the process used in the last second, and the mean delay.
    pub(crate) fn last_second(&self) -> (f64, Duration) {
        (self.usage(SECOND_TICKS), self.mean_delay(SECOND_TICKS))
    }

    fn is_shared(&self) -> bool {
        let excess = |tick: &Tick| tick.sample.waited - SHARED_WAIT * tick.sample.usage;
        self.ticks(HISTORY_TICKS).map(excess).sum::<f64>() > 0.0
    }

    fn is_saturated(&self) -> bool {
        self.late_ticks(ONSET_TICKS) == ONSET_TICKS
    }

    fn is_failing(&self) -> bool {
        self.late_ticks(HISTORY_TICKS) >= OVERLOADED_TICKS
    }

    fn ticks(&self, count: usize) -> impl Iterator<Item = &Tick> {
        self.history.iter().take(count)
    }

    fn usage(&self, count: usize) -> f64 {
        let samples = || self.ticks(count).map(|tick| tick.sample);
        let used: f64 = samples().map(|sample| sample.usage * sample.elapsed.as_secs_f64()).sum();
        let elapsed: Duration = samples().map(|sample| sample.elapsed).sum();
        used / elapsed.max(TICK).as_secs_f64()
    }

    fn mean_delay(&self, count: usize) -> Duration {
        self.ticks(count).map(|tick| tick.sample.delay).sum::<Duration>() / count as u32
    }

    fn late_ticks(&self, count: usize) -> usize {
        self.ticks(count).filter(|tick| tick.is_late).count()
    }
}
