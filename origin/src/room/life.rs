//! The publisher of a room, and the room's life cycle. Pure: `(now, input) → verdicts`.
//!
//! In: pushes that want the room, media that came, pushes that ended, the time. Out: which push is accepted,
//! refused or replaced, and when the stream ends and the room closes. Nothing here is written to Raft: the home
//! alone chooses the publisher.
//!
//! Times are milliseconds of the room's own monotonic clock.

use std::collections::VecDeque;

/// A push that sends nothing for so long is replaced by one that wants its place.
pub(crate) const SILENT_MS: u64 = 2_000;

/// Time for which a push waits for an incumbent to turn out silent before it is refused.
pub(crate) const CONTEND_MS: u64 = 3_000;

/// Media that comes so long after a challenge was sent after it: bytes that were under way from a
/// publisher already dead have arrived by then.
pub(crate) const IN_FLIGHT_MS: u64 = 1_000;

/// Pushes that may wait for one room at a time; one more is refused at once.
pub(crate) const MAX_CHALLENGERS: usize = 4;

/// Time for which an ended stream can be read (ENDLIST, the last segments).
pub(crate) const ENDED_LINGER_MS: u64 = 60_000;

/// Time for which a room without publisher stays before its placement is given back.
pub(crate) const IDLE_MS: u64 = 60_000;

/// Names one push; counts up in a room.
pub(crate) type PublishId = u64;

/// Decisions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// This push publishes from now on. `replaces` is the incumbent that lost its place.
    Accept {
        /// The push.
        id: PublishId,
        /// The one it replaces.
        replaces: Option<PublishId>,
    },
    /// Another push is sending, or too many wait.
    Refuse {
        /// The push.
        id: PublishId,
    },
    /// A push of higher priority has, or had, the stream.
    Outrank {
        /// The push.
        id: PublishId,
    },
    /// The grace time is over: the stream ends.
    End,
    /// Nothing is left to serve: the room closes.
    Close,
}

/// States of a room.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Phase {
    /// The room had no publisher yet.
    Idle {
        /// Since when.
        since_ms: u64,
    },
    /// A push is accepted.
    Live {
        /// The push.
        id: PublishId,
        /// Arrival of its last media.
        media_ms: u64,
    },
    /// The push has gone; its return is awaited.
    Grace {
        /// End of the wait.
        until_ms: u64,
    },
    /// The stream is over.
    Ended {
        /// Time at which the room closes.
        until_ms: u64,
    },
    /// Closed.
    Closed,
}

#[derive(Debug)]
struct Challenger {
    id: PublishId,
    priority: u64,
    since_ms: u64,
}

/// The life of one room at its home.
#[derive(Debug)]
pub(crate) struct Life {
    phase: Phase,
    /// That of the push that has the stream, or had it last.
    priority: u64,
    challengers: VecDeque<Challenger>,
    grace_ms: u64,
    /// Members keep the room open.
    held: bool,
}

impl Life {
    pub(crate) fn new(now_ms: u64, grace_ms: u64) -> Self {
        Self {
            phase: Phase::Idle { since_ms: now_ms },
            priority: 0,
            challengers: VecDeque::new(),
            grace_ms,
            held: false,
        }
    }

    /// A room taken over from an earlier home: its publisher is awaited.
    pub(crate) fn taken_over(now_ms: u64, grace_ms: u64) -> Self {
        let phase = Phase::Grace { until_ms: now_ms + grace_ms };
        Self { phase, ..Self::new(now_ms, grace_ms) }
    }

    pub(crate) fn phase(&self) -> Phase {
        self.phase
    }

    /// Since when the room waits for its publisher to return, if it does.
    pub(crate) fn away_since_ms(&self) -> Option<u64> {
        match self.phase {
            Phase::Grace { until_ms } => Some(until_ms.saturating_sub(self.grace_ms)),
            _ => None,
        }
    }

    /// A push wants the room. The verdict may come now or by [`Self::poll`].
    ///
    /// One of higher `priority` than the incumbent takes its place at once, and one of lower priority does not
    /// come back as long as the stream lives. All have the same where keys do not decide that.
    pub(crate) fn request_publish(
        &mut self,
        now_ms: u64,
        id: PublishId,
        priority: u64,
        out: &mut Vec<Verdict>,
    ) {
        let challenger = Challenger { id, priority, since_ms: now_ms };
        match self.phase {
            Phase::Live { .. } | Phase::Grace { .. } if priority < self.priority => {
                out.push(Verdict::Outrank { id });
            }
            Phase::Idle { .. } | Phase::Grace { .. } => self.accept(now_ms, &challenger, None, out),
            Phase::Live { id: incumbent, .. } if priority > self.priority => {
                self.accept(now_ms, &challenger, Some(incumbent), out);
            }
            Phase::Live { .. } if self.challengers.len() < MAX_CHALLENGERS => {
                self.challengers.push_back(challenger);
                self.poll(now_ms, out);
            }
            Phase::Live { .. } | Phase::Ended { .. } | Phase::Closed => {
                out.push(Verdict::Refuse { id });
            }
        }
    }

    /// Sets the priority that the next push must reach: each role has its own.
    pub(crate) fn set_priority(&mut self, priority: u64) {
        self.priority = priority;
    }

    /// A waiting push gave up.
    pub(crate) fn withdraw(&mut self, id: PublishId) {
        self.challengers.retain(|c| c.id != id);
    }

    /// The accepted push sent media.
    pub(crate) fn media(&mut self, now_ms: u64, out: &mut Vec<Verdict>) {
        if let Phase::Live { media_ms, .. } = &mut self.phase {
            *media_ms = now_ms;
            if !self.challengers.is_empty() {
                self.poll(now_ms, out);
            }
        }
    }

    /// The accepted push cannot send media before `at_ms`, so its silence counts from then.
    pub(crate) fn expect_media(&mut self, at_ms: u64) {
        if let Phase::Live { media_ms, .. } = &mut self.phase {
            *media_ms = at_ms;
        }
    }

    /// The accepted push ended, however it did.
    pub(crate) fn left(&mut self, now_ms: u64, out: &mut Vec<Verdict>) {
        if let Phase::Live { .. } = self.phase {
            self.phase = Phase::Grace { until_ms: now_ms + self.grace_ms };
            if let Some(next) = self.challengers.pop_front() {
                self.accept(now_ms, &next, None, out);
            }
        }
    }

    /// An operator ends the stream at once.
    pub(crate) fn stop(&mut self, now_ms: u64, out: &mut Vec<Verdict>) {
        for challenger in self.challengers.drain(..) {
            out.push(Verdict::Refuse { id: challenger.id });
        }
        match self.phase {
            Phase::Live { .. } | Phase::Grace { .. } | Phase::Idle { .. } => {
                self.phase = Phase::Ended { until_ms: now_ms + ENDED_LINGER_MS };
                out.push(Verdict::End);
            }
            Phase::Ended { .. } | Phase::Closed => {}
        }
    }

    /// A new stream of this room is to begin elsewhere or anew: closes without waiting.
    pub(crate) fn close(&mut self, out: &mut Vec<Verdict>) {
        if self.phase != Phase::Closed {
            self.phase = Phase::Closed;
            out.push(Verdict::Close);
        }
    }

    /// Members keep the room open, or no longer: it closes a while after they have gone, at the
    /// earliest.
    pub(crate) fn hold(&mut self, now_ms: u64, held: bool) {
        self.held = held;
        match &mut self.phase {
            Phase::Idle { since_ms } => *since_ms = now_ms,
            Phase::Ended { until_ms } => *until_ms = (*until_ms).max(now_ms),
            _ => {}
        }
    }

    /// Decisions that depend on time alone.
    pub(crate) fn poll(&mut self, now_ms: u64, out: &mut Vec<Verdict>) {
        match self.phase {
            Phase::Idle { since_ms } if !self.held && now_ms >= since_ms + IDLE_MS => {
                self.close(out);
            }
            Phase::Grace { until_ms } if now_ms >= until_ms => {
                self.phase = Phase::Ended { until_ms: now_ms + ENDED_LINGER_MS };
                out.push(Verdict::End);
            }
            Phase::Ended { until_ms } if !self.held && now_ms >= until_ms => self.close(out),
            Phase::Live { id, media_ms } => self.judge(now_ms, id, media_ms, out),
            _ => {}
        }
    }

    /// Time of the next call of [`Self::poll`].
    pub(crate) fn deadline_ms(&self) -> Option<u64> {
        match self.phase {
            Phase::Idle { .. } | Phase::Ended { .. } if self.held => None,
            Phase::Idle { since_ms } => Some(since_ms + IDLE_MS),
            Phase::Grace { until_ms } | Phase::Ended { until_ms } => Some(until_ms),
            Phase::Live { media_ms, .. } => {
                let first = self.challengers.front()?;
                Some((media_ms + SILENT_MS).min(first.since_ms + CONTEND_MS))
            }
            Phase::Closed => None,
        }
    }

    fn judge(&mut self, now_ms: u64, id: PublishId, media_ms: u64, out: &mut Vec<Verdict>) {
        if now_ms >= media_ms + SILENT_MS
            && let Some(next) = self.challengers.pop_front()
        {
            self.accept(now_ms, &next, Some(id), out);
            return;
        }
        // The incumbent is alive: what it sent came too late to have been under way already.
        while let Some(first) = self.challengers.front()
            && (media_ms >= first.since_ms + IN_FLIGHT_MS || now_ms >= first.since_ms + CONTEND_MS)
        {
            out.push(Verdict::Refuse { id: first.id });
            self.challengers.pop_front();
        }
    }

    fn accept(
        &mut self,
        now_ms: u64,
        &Challenger { id, priority, .. }: &Challenger,
        replaces: Option<PublishId>,
        out: &mut Vec<Verdict>,
    ) {
        self.phase = Phase::Live { id, media_ms: now_ms };
        self.priority = priority;
        out.push(Verdict::Accept { id, replaces });
        self.challengers.retain(|waiting| {
            let stays = waiting.priority >= priority;
            if !stays {
                out.push(Verdict::Outrank { id: waiting.id });
            }
            stays
        });
        // Pushes that waited behind it now contend with a publisher that has just arrived.
        for challenger in &mut self.challengers {
            challenger.since_ms = now_ms;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn run(life: &mut Life, f: impl FnOnce(&mut Life, &mut Vec<Verdict>)) -> Vec<Verdict> {
        let mut out = Vec::new();
        f(life, &mut out);
        out
    }

    fn live() -> Life {
        let mut life = Life::new(0, 10_000);
        let out = run(&mut life, |l, o| l.request_publish(0, 1, 0, o));
        assert_eq!(out, [Verdict::Accept { id: 1, replaces: None }]);
        life
    }

    #[test]
    fn a_sending_publisher_keeps_its_place() {
        let mut life = live();
        run(&mut life, |l, o| l.media(900, o));
        assert_eq!(run(&mut life, |l, o| l.request_publish(1_000, 2, 0, o)), []);
        assert_eq!(run(&mut life, |l, o| l.media(1_950, o)), [], "may have been under way");
        assert_eq!(run(&mut life, |l, o| l.media(2_000, o)), [Verdict::Refuse { id: 2 }]);
        assert_eq!(life.phase(), Phase::Live { id: 1, media_ms: 2_000 });
    }

    #[test]
    fn newer_key_takes_over_for_good() {
        let mut life = Life::new(0, 10_000);
        run(&mut life, |l, o| l.request_publish(0, 1, 100, o));
        run(&mut life, |l, o| l.media(900, o));
        assert_eq!(
            run(&mut life, |l, o| l.request_publish(950, 2, 100, o)),
            [],
            "as new: it waits"
        );
        assert_eq!(
            run(&mut life, |l, o| l.request_publish(1_000, 3, 200, o)),
            [Verdict::Accept { id: 3, replaces: Some(1) }, Verdict::Outrank { id: 2 }]
        );
        let outranked = |life: &mut Life, now_ms, id| {
            run(life, |l, o| l.request_publish(now_ms, id, 100, o)) == [Verdict::Outrank { id }]
        };
        assert!(outranked(&mut life, 1_001, 4));
        assert!(outranked(&mut life, 9_000, 5), "though the newer one is silent");
        run(&mut life, |l, o| l.left(9_100, o));
        assert!(outranked(&mut life, 9_200, 6), "though it is gone, and may come back");
        assert_eq!(
            run(&mut life, |l, o| l.request_publish(9_300, 7, 200, o)),
            [Verdict::Accept { id: 7, replaces: None }]
        );
    }

    #[test]
    fn silent_publisher_is_replaced() {
        let mut life = live();
        run(&mut life, |l, o| l.media(900, o));
        assert_eq!(run(&mut life, |l, o| l.request_publish(1_000, 2, 0, o)), []);
        run(&mut life, |l, o| l.media(1_100, o));
        assert_eq!(life.deadline_ms(), Some(3_100));
        assert_eq!(run(&mut life, |l, o| l.poll(3_099, o)), []);
        assert_eq!(
            run(&mut life, |l, o| l.poll(3_100, o)),
            [Verdict::Accept { id: 2, replaces: Some(1) }]
        );
    }

    #[test]
    fn long_silent_publisher_is_replaced_at_once() {
        let mut life = live();
        run(&mut life, |l, o| l.media(500, o));
        assert_eq!(
            run(&mut life, |l, o| l.request_publish(9_000, 2, 0, o)),
            [Verdict::Accept { id: 2, replaces: Some(1) }]
        );
    }

    #[test]
    fn no_challenge_waits_longer_than_three_seconds() {
        let mut life = live();
        run(&mut life, |l, o| l.request_publish(0, 2, 0, o));
        for now in (0..900).step_by(100) {
            assert_eq!(run(&mut life, |l, o| l.media(now, o)), []);
        }
        assert_eq!(life.deadline_ms(), Some(2_800));
        assert_eq!(
            run(&mut life, |l, o| l.poll(2_800, o)),
            [Verdict::Accept { id: 2, replaces: Some(1) }]
        );
    }

    #[test]
    fn too_many_challengers_are_refused_at_once() {
        let mut life = live();
        for id in 2..2 + MAX_CHALLENGERS as u64 {
            assert_eq!(run(&mut life, |l, o| l.request_publish(100, id, 0, o)), []);
        }
        assert_eq!(
            run(&mut life, |l, o| l.request_publish(100, 99, 0, o)),
            [Verdict::Refuse { id: 99 }]
        );
    }

    #[test]
    fn publisher_may_return_within_grace() {
        let mut life = live();
        run(&mut life, |l, o| l.left(5_000, o));
        assert_eq!(life.deadline_ms(), Some(15_000));
        assert_eq!(
            run(&mut life, |l, o| l.request_publish(14_999, 2, 0, o)),
            [Verdict::Accept { id: 2, replaces: None }]
        );
        run(&mut life, |l, o| l.left(20_000, o));
        assert_eq!(run(&mut life, |l, o| l.poll(30_000, o)), [Verdict::End]);
        assert_eq!(
            run(&mut life, |l, o| l.request_publish(31_000, 3, 0, o)),
            [Verdict::Refuse { id: 3 }],
            "an ended stream does not go on"
        );
        assert_eq!(run(&mut life, |l, o| l.poll(90_000, o)), [Verdict::Close]);
        assert_eq!(life.deadline_ms(), None);
    }

    #[test]
    fn waiting_push_replaces_one_that_leaves() {
        let mut life = live();
        run(&mut life, |l, o| l.request_publish(100, 2, 0, o));
        assert_eq!(
            run(&mut life, |l, o| l.left(200, o)),
            [Verdict::Accept { id: 2, replaces: None }]
        );
    }

    #[test]
    fn an_idle_room_closes_after_a_minute() {
        let mut life = Life::new(5, 10_000);
        assert_eq!(life.deadline_ms(), Some(60_005));
        assert_eq!(run(&mut life, |l, o| l.poll(60_005, o)), [Verdict::Close]);
    }

    #[test]
    fn stop_refuses_waiting_pushes() {
        let mut life = live();
        run(&mut life, |l, o| l.request_publish(100, 2, 0, o));
        assert_eq!(
            run(&mut life, |l, o| l.stop(200, o)),
            [Verdict::Refuse { id: 2 }, Verdict::End]
        );
    }
}
