//! A time of day that ignores jumps of the wall clock, for decisions that cannot be undone. Pure.
//!
//! It advances with the monotonic clock and is stored beside the data that it guards. A jump and a downtime look the
//! same, so a difference to the wall clock is adopted only after it has lasted through a whole [`CONFIRMATION`].

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

/// A wall clock that is ahead by at most this is followed at once: a restart, or an ordinary correction.
pub const TOLERANCE: Duration = Duration::from_secs(15 * 60);
/// Running time through which a larger difference must last.
pub const CONFIRMATION: Duration = Duration::from_secs(24 * 3600);

const TOLERANCE_MS: i64 = TOLERANCE.as_millis() as i64;
const CONFIRMATION_MS: i64 = CONFIRMATION.as_millis() as i64;

/// The clock. Its text form is a stored format.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SteadyClock {
    unix_ms: i64,
    /// The lead of the wall clock that awaits confirmation; negative if it is behind, 0 for none.
    gap_ms: i64,
    /// The time on this clock at which the lead is adopted.
    due_ms: i64,
}

impl SteadyClock {
    /// A clock that trusts `unix_ms`.
    #[must_use]
    pub fn new(unix_ms: u64) -> Self {
        Self { unix_ms: signed(unix_ms), gap_ms: 0, due_ms: 0 }
    }

    /// Lets monotonic time pass.
    pub fn advance(&mut self, elapsed: Duration) {
        let elapsed_ms = i64::try_from(elapsed.as_millis()).unwrap_or(i64::MAX);
        self.unix_ms = self.unix_ms.saturating_add(elapsed_ms);
    }

    /// The stored clock, which other nodes write too, with the time that this copy of it has counted since.
    #[must_use]
    pub fn merged(self, stored: Self) -> Self {
        // This copy has missed the adoption of a clock that was behind.
        let is_outdated = self.gap_ms < 0 && stored.gap_ms == 0 && self.unix_ms >= self.due_ms;
        Self {
            unix_ms: if is_outdated { stored.unix_ms } else { self.unix_ms.max(stored.unix_ms) },
            ..stored
        }
    }

    /// Compares it with the wall clock.
    pub fn observe(&mut self, wall_ms: u64) {
        let gap_ms = self.lead_ms(wall_ms);
        let is_same_gap =
            self.gap_ms != 0 && gap_ms.abs_diff(self.gap_ms) <= TOLERANCE_MS.unsigned_abs();
        if (0..=TOLERANCE_MS).contains(&gap_ms) || (is_same_gap && self.unix_ms >= self.due_ms) {
            *self = Self::new(wall_ms);
        } else if !is_same_gap {
            (self.gap_ms, self.due_ms) = (gap_ms, self.unix_ms.saturating_add(CONFIRMATION_MS));
        }
    }

    /// A time that has certainly passed: the earlier of the two clocks.
    #[must_use]
    pub fn passed_ms(&self, wall_ms: u64) -> u64 {
        wall_ms.min(self.unix_ms.max(0).unsigned_abs())
    }

    /// Milliseconds by which the wall clock is ahead of this one; negative if it is behind.
    #[must_use]
    pub fn lead_ms(&self, wall_ms: u64) -> i64 {
        signed(wall_ms).saturating_sub(self.unix_ms)
    }
}

fn signed(ms: u64) -> i64 {
    i64::try_from(ms).unwrap_or(i64::MAX)
}

impl fmt::Display for SteadyClock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {} {}", self.unix_ms, self.gap_ms, self.due_ms)
    }
}

impl FromStr for SteadyClock {
    type Err = std::num::ParseIntError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let mut fields = text.split(' ');
        let mut next = || fields.next().unwrap_or_default().parse();
        Ok(Self { unix_ms: next()?, gap_ms: next()?, due_ms: next()? })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const START_MS: u64 = 1_800_000_000_000;
    const HOUR_MS: i64 = 3_600_000;

    /// The time that counts as passed after each hour, less the true time, in hours. The clock is stored and loaded
    /// every hour.
    fn errors(offsets_h: impl IntoIterator<Item = i64>) -> Vec<i64> {
        let (mut clock, mut true_ms) = (SteadyClock::new(START_MS), START_MS);
        let hour = |offset_h: i64| {
            true_ms += HOUR_MS as u64;
            let wall_ms = true_ms.saturating_add_signed(offset_h * HOUR_MS);
            clock = clock.to_string().parse().unwrap();
            clock.advance(Duration::from_secs(3600));
            clock.observe(wall_ms);
            (signed(clock.passed_ms(wall_ms)) - signed(true_ms)) / HOUR_MS
        };
        offsets_h.into_iter().map(hour).collect()
    }

    #[test]
    fn a_jump_that_is_corrected_leaves_no_trace() {
        assert_eq!(errors([0, 2400, 2400, 0, -2400, 0, 8]), [0, 0, 0, 0, -2400, 0, 0]);
    }

    #[test]
    fn a_difference_is_adopted_after_a_day() {
        assert_eq!(errors([72; 26])[23..], [0, 72, 72]);
        assert_eq!(errors([-8; 25].into_iter().chain([0]))[25], -8);
    }

    #[test]
    fn a_further_jump_begins_a_new_day() {
        assert_eq!(errors([1; 24].into_iter().chain([2400; 24])), [0; 48]);
    }

    #[test]
    fn a_short_downtime_is_followed_at_once() {
        let mut clock = SteadyClock::new(START_MS);
        clock.observe(START_MS + 900_000);
        assert_eq!(clock.to_string(), "1800000900000 0 0");
        clock.observe(START_MS + 1_800_001);
        assert_eq!(clock.to_string(), "1800000900000 900001 1800087300000");
    }

    #[test]
    fn one_right_clock_keeps_a_wrong_one_from_being_adopted() {
        let mut stored = SteadyClock::new(START_MS);
        let mut nodes = [(stored, 0), (stored, 2400 * HOUR_MS as u64)];
        for hour in 1..100 {
            let true_ms = START_MS + hour * HOUR_MS as u64;
            for (own, ahead_ms) in &mut nodes {
                own.advance(Duration::from_secs(3600));
                *own = own.merged(stored);
                own.observe(true_ms + *ahead_ms);
                stored = *own;
                assert_eq!(own.passed_ms(true_ms + *ahead_ms), true_ms);
            }
        }
    }
}
