//! Relates a sender's timestamps to the receiver's clock, through wraps, drift and changes of the path.
//!
//! The reference is the fastest recent packet. So no timestamp can hold a packet for longer than the latency.

use std::time::{Duration, Instant};

/// Time over which the fastest packet is found.
const WINDOW: Duration = Duration::from_secs(1);
/// Most by which delivery is postponed in each window.
const MAX_SLEW_US: u32 = 20_000;

pub(super) struct Clock {
    /// Arrival less timestamp of the reference.
    offset_us: Option<u32>,
    window_end: Instant,
    least_delay_us: u32,
    latency: Duration,
}

impl Clock {
    pub(super) fn new(now: Instant, latency: Duration) -> Self {
        Self { offset_us: None, window_end: now + WINDOW, least_delay_us: 0, latency }
    }

    /// The time at which to deliver a packet whose arrival less its timestamp is `offset_us`.
    pub(super) fn due(&mut self, now: Instant, offset_us: u32) -> Instant {
        let reference = self.offset_us.get_or_insert(offset_us);
        if offset_us.wrapping_sub(*reference).cast_signed() < 0 {
            *reference = offset_us;
        }
        let delay_us = offset_us.wrapping_sub(*reference);
        self.least_delay_us = self.least_delay_us.min(delay_us);
        if now >= self.window_end {
            let least_us = std::mem::replace(&mut self.least_delay_us, u32::MAX);
            // Otherwise no loss could be repaired until the slew has caught up.
            let are_all_late = u128::from(least_us) > self.latency.as_micros();
            let step_us = if are_all_late { least_us } else { least_us.min(MAX_SLEW_US) };
            (*reference, self.window_end) = (reference.wrapping_add(step_us), now + WINDOW);
        }
        now + self.latency.saturating_sub(Duration::from_micros(delay_us.into()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn latency_survives_drift_and_jumps() {
        let (start, latency) = (Instant::now(), Duration::from_millis(400));
        for (drift_us, jump_us) in [(100, 0), (-100, 0), (0, 60_000_000), (0, -60_000_000)] {
            let mut clock = Clock::new(start, latency);
            for step in 0..20_000_i32 {
                let now = start + Duration::from_millis(100) * step.cast_unsigned();
                let offset_us = step * drift_us + if step >= 100 { jump_us } else { 0 };
                let held = clock.due(now, offset_us.cast_unsigned()) - now;
                assert!(held <= latency && (step < 130 || held > latency * 99 / 100), "{step}");
            }
        }
    }
}
