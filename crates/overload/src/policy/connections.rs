//! The pace of new connections. Pure.
//!
//! A connection costs its handshake even if its viewer is refused, so a crowd that retries can take all the CPU of the
//! viewers that were admitted. While tasks are delayed, connections wait in the kernel's queue instead.

/// Connections per sample that are accepted in any case.
const MIN_PACE: f64 = 10.0;
/// Factors for the pace after a sample with a delay, and after one without.
const SLOWER: f64 = 0.6;
const FASTER: f64 = 1.1;
/// The same without a delay if the CPU is not busy either.
const MUCH_FASTER: f64 = 2.0;

#[derive(Debug, Default)]
pub(crate) struct Connections {
    /// Connections per sample; none without a limit.
    pace: Option<f64>,
    accepted: f64,
}

impl Connections {
    pub(super) fn sample(&mut self, is_busy: bool, is_delayed: bool) {
        let accepted = std::mem::take(&mut self.accepted);
        self.pace = match (is_busy, is_delayed) {
            (true, true) => Some((accepted * SLOWER).max(MIN_PACE)),
            (true, false) => self.pace.map(|pace| pace * FASTER),
            (false, _) => self.pace.filter(|pace| accepted >= *pace).map(|pace| pace * MUCH_FASTER),
        };
    }

    /// Whether one more may be accepted before the next sample.
    pub(crate) fn take(&mut self) -> bool {
        let is_free = self.pace.is_none_or(|pace| self.accepted < pace);
        self.accepted += f64::from(u8::from(is_free));
        is_free
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pace_falls_with_delays_and_ends_with_the_crowd() {
        let mut connections = Connections::default();
        for (is_busy, is_delayed, offered, accepted) in [
            (true, false, 1000, 1000),
            (true, true, 1000, 600),
            (true, true, 5, 5),
            (true, true, 1000, 10),
            (false, false, 5, 5),
            (false, false, 1000, 1000),
        ] {
            connections.sample(is_busy, is_delayed);
            assert_eq!((0..offered).filter(|_| connections.take()).count(), accepted);
        }
    }
}
