//! The bound on log lines that peers cause: some in a period, the rest only counted.
//!
//! In: the time of an event. Out: whether it gets its line, and how many went without one since the last.
//! `tidewater_refused_total` counts them all.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// Log lines in one period; further events are counted and reported with the next line.
const LINES: u32 = 5;

/// A bound on log lines, shared by all connections of a listener.
#[derive(Debug)]
pub struct LogLimit {
    period: Duration,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// Begin of the period; `None` before the first line.
    since: Option<Instant>,
    lines: u32,
    omitted: u64,
}

impl LogLimit {
    /// Five lines in each `period`.
    #[must_use]
    pub fn new(period: Duration) -> Self {
        Self { period, state: Mutex::default() }
    }

    /// Whether an event at `now` may be logged: the number of events left out before it, or `None`.
    pub fn admit(&self, now: Instant) -> Option<u64> {
        let state = &mut *self.state.lock();
        if state.since.is_none_or(|since| now.saturating_duration_since(since) >= self.period) {
            (state.since, state.lines) = (Some(now), 0);
        }
        if state.lines == LINES {
            state.omitted += 1;
            return None;
        }
        state.lines += 1;
        Some(std::mem::take(&mut state.omitted))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_over_the_limit_are_counted() {
        const PERIOD: Duration = Duration::from_secs(1);
        let (limit, start) = (LogLimit::new(PERIOD), Instant::now());
        let admitted = (0..100).filter_map(|_| limit.admit(start)).collect::<Vec<_>>();
        assert_eq!(admitted, [0; LINES as usize]);
        assert_eq!(limit.admit(start + PERIOD / 2), None);
        assert_eq!(limit.admit(start + PERIOD), Some(96));
        assert_eq!(limit.admit(start + PERIOD), Some(0));
    }
}
