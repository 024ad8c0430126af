//! What one edge sees of one HLS viewer. Pure; times are monotonic.
//!
//! A visit lasts from the first playlist request to the last sign of life: a request, a report of the player, or the
//! close of its connection.

/// Spans that wait for the registry; with more, a return continues the last visit.
const MAX_PENDING: usize = 8;

/// A time in which the viewer was seen.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Seen {
    pub(crate) from_ms: u64,
    pub(crate) until_ms: u64,
    /// Whether the viewer has left at its end.
    pub(crate) is_last: bool,
}

#[derive(Debug)]
pub(crate) struct Poller {
    /// Not yet reported.
    pending: Vec<Seen>,
    polled_ms: u64,
    /// The last two times between requests.
    intervals_ms: [u64; 2],
    until_ms: u64,
    has_left: bool,
}

impl Poller {
    pub(crate) fn new(now_ms: u64) -> Self {
        let pending = vec![Seen { from_ms: now_ms, until_ms: now_ms, is_last: false }];
        Self { pending, polled_ms: now_ms, intervals_ms: [0; 2], until_ms: now_ms, has_left: false }
    }

    /// The last sign of life.
    pub(crate) fn until_ms(&self) -> u64 {
        self.until_ms
    }

    pub(crate) fn is_settled(&self) -> bool {
        self.pending.is_empty()
    }

    pub(crate) fn poll(&mut self, now_ms: u64) {
        if std::mem::take(&mut self.has_left) && self.pending.len() < MAX_PENDING {
            self.pending.push(Seen { from_ms: now_ms, until_ms: now_ms, is_last: false });
            self.intervals_ms = [0; 2];
        } else {
            self.intervals_ms = [now_ms.saturating_sub(self.polled_ms), self.intervals_ms[0]];
        }
        self.polled_ms = now_ms;
        self.extend(now_ms);
    }

    /// Notes another sign of life. It counts only while the next request is not overdue.
    pub(crate) fn touch(&mut self, now_ms: u64, has_left: bool) {
        if self.has_left {
            return;
        }
        self.has_left = has_left;
        let due_ms = self.polled_ms + self.intervals_ms[0].max(self.intervals_ms[1]) * 3 / 2;
        if now_ms <= due_ms {
            self.extend(now_ms);
        } else if has_left {
            self.extend(self.until_ms);
        }
    }

    pub(crate) fn take_pending(&mut self) -> Vec<Seen> {
        std::mem::take(&mut self.pending)
    }

    fn extend(&mut self, now_ms: u64) {
        let from_ms = self.pending.pop().map_or(self.until_ms, |seen| seen.from_ms);
        self.until_ms = self.until_ms.max(now_ms);
        self.pending.push(Seen { from_ms, until_ms: self.until_ms, is_last: self.has_left });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn close_ends_a_visit_unless_it_comes_late() {
        let mut poller = Poller::new(0);
        [2_000, 4_000].into_iter().for_each(|now_ms| poller.poll(now_ms));
        poller.touch(5_000, true);
        [12_000, 14_000].into_iter().for_each(|now_ms| poller.poll(now_ms));
        let seen = |from_ms, until_ms, is_last| Seen { from_ms, until_ms, is_last };
        assert_eq!(poller.take_pending(), [seen(0, 5_000, true), seen(12_000, 14_000, false)]);
        poller.touch(30_000, true);
        assert_eq!(poller.take_pending(), [seen(14_000, 14_000, true)], "a browser kept it open");
    }
}
