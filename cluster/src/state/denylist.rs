//! The denylist: pushes to rooms, and revoked tokens.
//!
//! In: commands from [`State::apply`]. Out: the table, and what of it changed, for the watchers. A denial that has
//! ended goes with a later command that sets one; until then its reader looks at its time.

use wire::control::{Denial, DenialTarget, MAX_DENIAL_BYTES, Refusal, Response};

use super::{Changes, State};
use crate::command::TimeOfDay;

/// Most denials; a further one is refused as overloaded. Every node holds them all, some 5 MiB.
pub const MAX_DENIALS: usize = 20_000;
/// Ended denials that go with one command: more than one command makes.
const MAX_FORGOTTEN: usize = 64;

impl State {
    /// All denials in order, as they apply.
    pub fn denylist(&self) -> impl Iterator<Item = (&DenialTarget, Denial)> + '_ {
        let redating = self.redating();
        self.denylist.iter().map(move |(on, denial)| (on, redating.denial(denial)))
    }

    /// The denial of something as it applies, if there is one.
    #[must_use]
    pub fn denial(&self, on: &DenialTarget) -> Option<Denial> {
        Some(self.redating().denial(self.denylist.get(on)?))
    }

    pub(super) fn set_denial(
        &mut self,
        on: DenialTarget,
        denial: Option<Denial>,
        time: TimeOfDay,
        changes: &mut Changes,
    ) -> Result<Response, Refusal> {
        on.check().map_err(Refusal::Invalid)?;
        let reason_bytes = denial.as_ref().map_or(0, |denial| denial.reason.len());
        if reason_bytes > MAX_DENIAL_BYTES {
            return Err(Refusal::Invalid(format!(
                "the reason has {reason_bytes} bytes, over the limit of {MAX_DENIAL_BYTES}"
            )));
        }
        // When the table is full, denials that have only just ended make room too.
        self.forget_ended(time.passed_s, changes);
        if self.denylist.len() >= MAX_DENIALS && time.passed_s < time.now_s {
            self.forget_ended(time.now_s, changes);
        }
        let is_new = !self.denylist.contains_key(&on);
        if denial.is_some() && is_new && self.denylist.len() >= MAX_DENIALS {
            return Err(Refusal::Overloaded(format!(
                "the denylist is full ({MAX_DENIALS} entries)"
            )));
        }
        let before = match denial {
            Some(denial) => {
                self.denial_ends.insert((denial.until_unix_s, on.clone()));
                let until = denial.until_unix_s;
                self.denylist.insert(on.clone(), denial).filter(|old| old.until_unix_s != until)
            }
            None => self.denylist.remove(&on),
        };
        if let Some(before) = before {
            self.denial_ends.remove(&(before.until_unix_s, on.clone()));
        }
        changes.denylist.insert(on);
        Ok(Response::Done)
    }

    /// Sets a denial, unless it has changed since it was seen. One that has ended is none.
    pub(super) fn change_denial(
        &mut self,
        on: DenialTarget,
        seen: Option<Denial>,
        denial: Option<Denial>,
        time: TimeOfDay,
        changes: &mut Changes,
    ) -> Result<Response, Refusal> {
        let is_active = |denial: &Denial| denial.until_unix_s >= time.now_s;
        if self.denial(&on).filter(is_active) != seen.filter(is_active) {
            return Err(Refusal::Conflict(
                "the denylist entry was modified concurrently".to_owned(),
            ));
        }
        self.set_denial(on, denial, time, changes)
    }

    fn forget_ended(&mut self, now_s: u64, changes: &mut Changes) {
        for _ in 0..MAX_FORGOTTEN {
            if self.denial_ends.first().is_none_or(|(until, _)| *until >= now_s) {
                return;
            }
            if let Some((_, on)) = self.denial_ends.pop_first() {
                self.denylist.remove(&on);
                changes.denylist.insert(on);
            }
        }
    }
}
