//! The end of timed bans, mutes and keys, whatever the wall clock does meanwhile.
//!
//! After a jump of the clock, what this home has timed keeps its remaining duration, and what seemed to have ended
//! applies again. Records are not rewritten: either reading of the clock may be the wrong one.

use std::collections::{HashMap, VecDeque};

use wire::room::relay::{FromHome, ModerationTarget, Sanction};

use super::{Core, Now, Output};

/// Change of the wall clock against the monotonic one that counts as a jump.
const JUMP_MS: u64 = 2_000;
/// Ended sanctions that are remembered; the oldest leaves.
const MAX_ENDED: usize = 10_000;

#[derive(Debug, Clone, Default)]
pub(super) struct Expiry {
    /// The wall clock less the monotonic one.
    offset_ms: Option<i64>,
    /// Monotonic ends of the sanctions that were imposed here.
    ends_ms: HashMap<ModerationTarget, u64>,
    /// Other sanctions that have ended by the wall clock.
    ended: VecDeque<Sanction>,
}

impl Expiry {
    /// The sanctions that may only seem to have ended. Their records must stay.
    pub(super) fn ended(&self) -> impl Iterator<Item = &Sanction> {
        self.ended.iter()
    }

    /// Notes that the sanction on `target` is replaced by one that lasts `until_unix_ms`, or lifted.
    pub(super) fn replace(
        &mut self,
        now: Now,
        target: &ModerationTarget,
        until_unix_ms: Option<u64>,
    ) {
        self.ended.retain(|sanction| sanction.target != *target);
        // An end that has passed was computed by another clock, and this one may be the wrong one.
        match until_unix_ms.filter(|until| *until > now.unix_ms) {
            Some(until) => self
                .ends_ms
                .insert(target.clone(), now.ms.saturating_add(until.saturating_sub(now.unix_ms))),
            None => self.ends_ms.remove(target),
        };
    }
}

impl Core {
    /// Follows a jump of the wall clock, and lifts the sanctions that have ended.
    pub(super) fn expire_sanctions(&mut self, now: Now, out: &mut Vec<Output>) {
        let Expiry { offset_ms, ends_ms, ended } = &mut self.expiry;
        let sanctions = &mut self.state.sanctions;
        let current_ms = now.unix_ms.wrapping_sub(now.ms).cast_signed();
        let jump_ms =
            current_ms.saturating_sub(offset_ms.replace(current_ms).unwrap_or(current_ms));
        let mut is_changed = false;
        if jump_ms.unsigned_abs() >= JUMP_MS {
            sanctions.extend(ended.drain(..));
            for sanction in sanctions.iter_mut() {
                if let Some(end_ms) = ends_ms.get(&sanction.target) {
                    sanction.until_unix_ms =
                        Some(now.unix_ms.saturating_add(end_ms.saturating_sub(now.ms)));
                }
            }
            self.persistence
                .key_ends
                .values_mut()
                .for_each(|end| *end = end.saturating_add_signed(jump_ms));
            self.counters.read_again(now);
            is_changed = true;
        }
        for sanction in
            sanctions.extract_if(.., |s| s.until_unix_ms.is_some_and(|until| until <= now.unix_ms))
        {
            is_changed = true;
            if ends_ms.remove(&sanction.target).is_none() {
                ended.truncate(MAX_ENDED - 1);
                ended.push_front(sanction);
            }
        }
        if is_changed {
            out.push(Output::All(FromHome::State(self.state.clone())));
        }
    }
}
