//! Admission by memory. Pure.
//!
//! A room grows for about a minute, so rooms are admitted by the memory that the process will use, not by what it uses.
//! A room whose bit rate is not known yet is assumed to be typical. That assumption makes other rooms wait; they are
//! refused when measurements confirm it, or when they cannot wait any longer.

use std::time::Duration;

use super::{Excess, Resource, Verdict, Work};
use crate::growth::Forecast;

/// Share of the limit up to which pushes are admitted. Lower than [`ROOMS_UP_TO`], so that they can be watched.
const PUSHES_UP_TO: f64 = 0.8;
/// The same for rooms at an edge.
const ROOMS_UP_TO: f64 = 0.85;
/// The same for viewers, who are small.
const VIEWERS_UP_TO: f64 = 0.9;
/// Share by which use must fall below a threshold to end a shortage.
const HYSTERESIS: f64 = 0.03;
/// Forecast share from which rooms are shed, down to [`ROOMS_UP_TO`], once [`PUSHES_UP_TO`] is in use.
const SHED_FROM: f64 = 0.95;
/// Time for shed rooms to free their memory.
const SHED_EVERY: Duration = Duration::from_secs(3);

/// One measurement, in bytes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct MemorySample {
    /// Memory of this process that cannot be reclaimed.
    pub(crate) used: u64,
    /// The most that it can have: `used`, plus what is free under the tightest limit. 0 if unknown.
    pub(crate) limit: u64,
}

/// The last measurement, and the rooms admitted since.
#[derive(Debug, Default)]
pub(crate) struct Memory {
    sample: MemorySample,
    forecast: Forecast,
    /// Rooms that were admitted and are being opened.
    opening: u64,
    /// Rooms that have begun since the forecast.
    begun: u64,
    has_no_room: bool,
    is_full: bool,
    /// Time of the last shedding, and the memory in use then.
    shed: Option<(Duration, u64)>,
}

impl Memory {
    pub(crate) fn sample(&mut self, sample: MemorySample, forecast: Forecast) {
        (self.sample, self.forecast, self.begun) = (sample, forecast, 0);
        let is_over = |was_over: bool, share: f64, threshold: f64| {
            share >= if was_over { threshold - HYSTERESIS } else { threshold }
        };
        self.has_no_room = is_over(self.has_no_room, self.forecast_share(), ROOMS_UP_TO);
        self.is_full = is_over(self.is_full, self.share(0), VIEWERS_UP_TO);
        if !self.has_no_room {
            self.shed = None;
        }
    }

    pub(super) fn verdict(&self, work: Work, may_wait: bool) -> Verdict {
        let threshold = match work {
            Work::Viewer if self.is_full => return Verdict::Refuse,
            Work::Viewer => return Verdict::Admit,
            Work::Push => PUSHES_UP_TO,
            Work::Room => ROOMS_UP_TO,
        };
        let Forecast { growth, typical, unmeasured, measured } = self.forecast;
        // Without a measured room the typical size is a guess, which must not keep the first room out.
        let own = if measured > 0 { typical } else { 0 };
        let assumed = (unmeasured + self.opening + self.begun) * typical;
        if self.has_no_room || self.share(growth + own) >= threshold {
            Verdict::Refuse
        } else if assumed == 0 || self.share(growth + assumed + typical) < threshold {
            Verdict::Admit
        } else if may_wait {
            Verdict::Wait
        } else {
            Verdict::Refuse
        }
    }

    pub(super) fn reserve(&mut self, work: Work) {
        self.opening += u64::from(work != Work::Viewer);
    }

    pub(super) fn settle(&mut self, work: Work, has_begun: bool) {
        if work != Work::Viewer {
            self.opening = self.opening.saturating_sub(1);
            self.begun += u64::from(has_begun);
        }
    }

    pub(super) fn is_short(&self) -> bool {
        self.has_no_room
    }

    pub(super) fn excess(&mut self, now: Duration) -> Option<Excess> {
        let (forecast, used) = (self.forecast_share(), self.sample.used);
        // The allocator may keep what was freed: while use does not grow, shedding more gains nothing.
        let has_grown = |(at, before)| now >= at + SHED_EVERY && used > before + before / 100;
        if forecast < SHED_FROM || self.share(0) < PUSHES_UP_TO || !self.shed.is_none_or(has_grown)
        {
            return None;
        }
        self.shed = Some((now, used));
        let share = 1.0 - ROOMS_UP_TO / forecast;
        Some(Excess { resource: Resource::Memory, share, is_recent_only: false })
    }

    /// Share of the limit that will be in use when the measured rooms have grown.
    pub(crate) fn forecast_share(&self) -> f64 {
        self.share(self.forecast.growth)
    }

    /// Share of the limit in use with `more` bytes.
    pub(crate) fn share(&self, more: u64) -> f64 {
        match self.sample.limit {
            0 => 0.0,
            limit => self.sample.used.saturating_add(more) as f64 / limit as f64,
        }
    }
}
