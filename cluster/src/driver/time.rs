//! The leader's time of day: the times in log entries, and the repair of what a clock that was ahead has dated.
//!
//! A [`SteadyClock`] in the replicated state decides what has certainly ended, and whether the clock can be trusted.

use std::time::Duration;

use base::clock::SteadyClock;
use base::clock::steady::TOLERANCE;
use wire::control::{FACTS_SINCE, NodeState};

use super::pending::Proposer;
use super::{Driver, Now};
use crate::command::{CLOCK_START_UNIX_S, Command, TimeOfDay};
use crate::scheduler::Subject;
use crate::state::redating::{self, Redating};
use crate::storage::Disk;

/// The setting that holds the steady clock, with the version of its value.
const SETTING: &str = "clock.1";
/// Interval at which it is stored: less than the jump that it follows after a restart.
const STORE_EVERY: Duration = Duration::from_secs(300);
/// Interval of the search for creation times in the future.
const CHECK_EVERY: Duration = Duration::from_secs(5);
/// Time for which they must be seen before they are redated: all nodes have compared their clocks by then.
const REDATE_AFTER: Duration = Duration::from_secs(15);
/// A creation time at most this far in the future is an ordinary difference between clocks.
const SLACK_S: u64 = 30;

/// Soft state of the leader.
#[derive(Debug, Default)]
pub(super) struct TimeKeeper {
    /// The steady clock at a monotonic time.
    steady: Option<(SteadyClock, Duration)>,
    next_store: Duration,
    next_check: Duration,
    /// Since when creation times lie in the future.
    future_since: Option<Duration>,
}

impl<D: Disk> Driver<D> {
    /// The time for a command; none while a member's release would apply it differently.
    pub(super) fn time_of_day(&mut self, now: Now, command: &Command) -> Option<TimeOfDay> {
        (command.needs_time() && self.members_keep_time()).then(|| {
            // The steady clock follows small jumps.
            let passed_s = (self.steady(now).passed_ms(now.unix_ms) / 1000)
                .saturating_sub(TOLERANCE.as_secs());
            TimeOfDay { now_s: now.unix_s(), passed_s }
        })
    }

    /// Proposes what is due about time. Returns the number of proposals.
    pub(super) fn keep_time(&mut self, now: Now) -> usize {
        if now.mono < self.time.next_check || !self.members_keep_time() {
            return 0;
        }
        self.time.next_check = now.mono + CHECK_EVERY;
        let steady = self.steady(now);
        let mut writes =
            Vec::from_iter(self.redating(now, steady).map(|value| (redating::SETTING, value)));
        if now.mono >= self.time.next_store {
            self.time.next_store = now.mono + STORE_EVERY;
            writes.push((SETTING, Some(steady.to_string())));
        }
        let count = writes.len();
        for (name, value) in writes {
            let command = Command::Set { name: name.to_owned(), value };
            if let Err(refusal) = self.propose(now, command, Proposer::Scheduler(Subject::Time)) {
                tracing::debug!(name, %refusal, "setting postponed");
            }
        }
        count
    }

    fn members_keep_time(&self) -> bool {
        let state = self.state();
        let keeps_time =
            |node| state.node(node).is_some_and(|row| row.spec.versions.control >= FACTS_SINCE);
        state.members().values().all(|member| keeps_time(&member.node))
    }

    fn steady(&mut self, now: Now) -> SteadyClock {
        let state = &self.replica.state;
        let (mut clock, at) = self.time.steady.unwrap_or_else(|| {
            let stored = state.settings().get(SETTING).and_then(|text| text.parse().ok());
            let last_ms = state.clock_s().saturating_add(CLOCK_START_UNIX_S).saturating_mul(1000);
            (stored.unwrap_or_else(|| SteadyClock::new(last_ms.min(now.unix_ms))), now.mono)
        });
        // The remainder below a millisecond stays for the next reading.
        let elapsed = Duration::from_millis(now.mono.saturating_sub(at).as_millis() as u64);
        clock.advance(elapsed);
        clock.observe(now.unix_ms);
        self.time.steady = Some((clock, at + elapsed));
        clock
    }

    /// The new value of the redating, if it has to change.
    #[expect(clippy::option_option, reason = "a change may clear the setting")]
    fn redating(&mut self, now: Now, steady: SteadyClock) -> Option<Option<String>> {
        let (state, now_s) = (&self.replica.state, now.unix_s());
        let current = state.redating();
        let is_alone =
            state.nodes().all(|row| row.spec.id == self.me || row.state == NodeState::Down);
        let ahead_ms = now.unix_ms.cast_signed().saturating_sub(now.mono.as_millis() as i64);
        let future = state
            .created_after(now_s + SLACK_S)
            .filter(|_| is_alone || self.clocks.confirms(ahead_ms));
        if future.is_none() {
            self.time.future_since = None;
            let is_over =
                current != Redating::default() && state.created_after(now_s + SLACK_S).is_none();
            return is_over.then_some(None);
        }
        let (first_s, last_s) = future?;
        if now.mono < *self.time.future_since.get_or_insert(now.mono) + REDATE_AFTER {
            return None;
        }
        let is_same = last_s <= current.last_s && current.to_s <= now_s;
        let redating =
            Redating { first_s, last_s, to_s: if is_same { current.to_s } else { now_s } };
        // A clock that is behind the steady one may be the wrong one.
        let is_permanent = steady.lead_ms(now.unix_ms) > -(SLACK_S.cast_signed() * 1000);
        if !is_permanent && redating == current {
            return None;
        }
        tracing::warn!(
            ahead_s = last_s - now_s,
            is_permanent,
            "keys or denials are dated in the future; redating them"
        );
        Some(Some(format!("{redating}{}", if is_permanent { redating::PERMANENT } else { "" })))
    }
}
