//! Changes of the host's speed. Pure.
//!
//! A virtual CPU is often one of two threads of a core, and is a third slower while a neighbour uses the other. The
//! kernel reports that as neither waiting nor stolen time. It shows in the duration of a fixed computation.

use std::collections::VecDeque;
use std::time::Duration;

/// Samples in a row that show a speed; fewer may be interrupts.
const STREAK: usize = 3;
/// Samples over which the present speed is averaged: as many as for usage.
const RECENT: usize = 30;
/// The slowest speed is remembered for one to two times this many samples: ten minutes of load.
const PERIOD: u32 = 6000;
/// Greatest slowdown for which a reserve is kept. The rest is made up for: a busier process does more with each system
/// call.
const MAX_SLOWDOWN: f64 = 1.35;

/// Durations of the fixed computation.
#[derive(Debug, Default)]
pub(super) struct Speed {
    /// Newest first.
    recent: VecDeque<Duration>,
    /// The longest that lasted, in this period and the one before.
    longest: [Duration; 2],
    samples: u32,
}

impl Speed {
    pub(super) fn sample(&mut self, took: Duration) {
        self.recent.truncate(RECENT - 1);
        self.recent.push_front(took);
        self.samples = (self.samples + 1) % PERIOD;
        if self.samples == 0 {
            self.longest = [Duration::ZERO, self.longest[0]];
        }
        if self.recent.len() >= STREAK {
            let lasting = self.recent.iter().take(STREAK).fold(took, |least, it| least.min(*it));
            self.longest[0] = self.longest[0].max(lasting);
        }
    }

    /// The factor by which the work of the last `count` samples would cost more at the host's slowest.
    pub(super) fn slowdown(&self, count: usize) -> f64 {
        let recent = self.recent.iter().take(count);
        let mean = recent.clone().sum::<Duration>() / recent.len().max(1) as u32;
        let longest = self.longest[0].max(self.longest[1]);
        if mean.is_zero() { 1.0 } else { longest.div_duration_f64(mean).clamp(1.0, MAX_SLOWDOWN) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slowdown_follows_speeds_that_last_and_expires() {
        let mut speed = Speed::default();
        let mut after = |samples: u32, micros| {
            (0..samples).for_each(|_| speed.sample(Duration::from_micros(micros)));
            (speed.slowdown(RECENT) * 100.0).round()
        };
        assert_eq!([after(0, 0), after(2, 90), after(30, 10)], [100.0; 3], "an interrupt");
        assert_eq!([after(30, 12), after(PERIOD, 10)], [100.0, 120.0]);
        assert_eq!([after(PERIOD, 10), after(3, 90), after(30, 10)], [100.0, 135.0, 135.0]);
    }
}
