//! The end of timed bans, mutes and keys, whatever the wall clock does meanwhile.
//!
//! After a jump of the clock, what this home has timed keeps its remaining duration, and what seemed to have ended
//! applies again. Stored ends are not corrected: either reading of the clock may be the wrong one.

use std::collections::HashMap;

use wire::room::relay::{ModerationTarget, Penalty, Rank};

use super::{Core, Now, Output};
use crate::home::records::Name;
use crate::sanctions::{Sanctions, Slot, slot};

/// Change of the wall clock against the monotonic one that counts as a jump.
const JUMP_MS: u64 = 2_000;
/// Targets whose ended penalties are remembered; those of further ones are forgotten.
const MAX_ENDED: usize = 20_000;

#[derive(Debug, Clone, Default)]
pub(super) struct Expiry {
    /// The wall clock less the monotonic one.
    offset_ms: Option<i64>,
    /// Monotonic ends of the penalties that were imposed here.
    ends_ms: HashMap<(ModerationTarget, Slot), u64>,
    /// Other penalties that have ended by the wall clock.
    ended: Sanctions,
}

impl Expiry {
    /// The penalties that may only seem to have ended. Their records must stay.
    pub(super) fn ended(&self) -> &Sanctions {
        &self.ended
    }

    /// Times a new penalty.
    pub(super) fn start(&mut self, now: Now, target: &ModerationTarget, penalty: &Penalty) {
        // An end that has passed was computed by another clock, and this one may be the wrong one.
        if let Some(until) = penalty.until_unix_ms.filter(|until| *until > now.unix_ms) {
            let end_ms = now.ms.saturating_add(until - now.unix_ms);
            self.ends_ms.insert((target.clone(), slot(penalty)), end_ms);
        }
    }

    /// Forgets the `lifted` penalties of a target, and the ended ones that the same action lifts.
    pub(super) fn forget(
        &mut self,
        by: Rank,
        target: &ModerationTarget,
        matches: impl Fn(&Penalty) -> bool,
        lifted: &[Penalty],
    ) {
        self.ended.lift(by, target, matches);
        for penalty in lifted {
            self.ends_ms.remove(&(target.clone(), slot(penalty)));
        }
    }
}

impl Core {
    /// Follows a jump of the wall clock, and lifts the penalties that have ended.
    pub(super) fn expire_sanctions(&mut self, now: Now, out: &mut Vec<Output>) {
        let current_ms = now.unix_ms.wrapping_sub(now.ms).cast_signed();
        let before_ms = self.expiry.offset_ms.replace(current_ms).unwrap_or(current_ms);
        let jump_ms = current_ms.saturating_sub(before_ms);
        let mut changed = match jump_ms.unsigned_abs() >= JUMP_MS {
            true => self.follow_jump(now, jump_ms),
            false => Vec::new(),
        };
        let Expiry { ends_ms, ended, .. } = &mut self.expiry;
        for (target, penalty) in self.sanctions.expire(now.unix_ms) {
            let was_timed_here = ends_ms.remove(&(target.clone(), slot(&penalty))).is_some();
            if !was_timed_here && ended.len() < MAX_ENDED {
                ended.restore(&target, penalty);
            }
            // Older releases read only the strongest penalty of a record, which may be another one now.
            if !self.sanctions.get(&target).is_empty() {
                self.persistence.mark(Name::Sanction(target.clone()));
            }
            changed.push(target);
        }
        self.send_penalties(&changed, out);
    }

    /// Returns the targets whose penalties have changed.
    fn follow_jump(&mut self, now: Now, jump_ms: i64) -> Vec<ModerationTarget> {
        let mut changed = Vec::new();
        for (target, penalties) in std::mem::take(&mut self.expiry.ended).iter() {
            penalties.iter().for_each(|penalty| self.sanctions.restore(target, penalty.clone()));
            changed.push(target.clone());
        }
        for ((target, timed), end_ms) in &self.expiry.ends_ms {
            let mut penalties = self.sanctions.get(target).to_vec();
            for penalty in penalties.iter_mut().filter(|penalty| slot(penalty) == *timed) {
                let left_ms = end_ms.saturating_sub(now.ms);
                penalty.until_unix_ms = Some(now.unix_ms.saturating_add(left_ms));
            }
            self.sanctions.set(target.clone(), penalties);
            changed.push(target.clone());
        }
        let key_ends = self.persistence.key_ends.values_mut();
        key_ends.for_each(|end| *end = end.saturating_add_signed(jump_ms));
        self.counters.read_again(now);
        changed
    }
}
