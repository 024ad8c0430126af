//! The bans and mutes of a room. Pure; the home has the original and each edge a copy.
//!
//! A target has at most four penalties: a ban and a mute, each by moderators and by the host or back-end. They end
//! independently, so no penalty shortens one of another kind or of a higher rank.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::ops::Bound;

use wire::room::User;
use wire::room::relay::{ModerationTarget, Penalty, PenaltyKind, Rank, Sanction};

use crate::ranks;

/// Targets in a summary, which has to fit one message between nodes. Mutes are left out first.
const MAX_SUMMARY: usize = 10_000;

/// See the module.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Sanctions(BTreeMap<ModerationTarget, Vec<Penalty>>);

impl Sanctions {
    /// The sanctions of a summary, which does not name their ranks.
    pub(crate) fn from_summary(summary: &[Sanction]) -> Self {
        let mut sanctions = Self::default();
        for sanction in summary {
            sanctions.restore(&sanction.target, penalty(sanction, None));
        }
        sanctions
    }

    /// The strongest penalty of each target: the form that older releases know.
    pub(crate) fn summary(&self) -> Vec<Sanction> {
        let all = self.iter().filter_map(|(target, penalties)| summary(target, penalties));
        let mut all = Vec::from_iter(all);
        all.sort_by_key(|sanction| !sanction.ban);
        all.truncate(MAX_SUMMARY);
        all
    }

    pub(crate) fn get(&self, target: &ModerationTarget) -> &[Penalty] {
        self.0.get(target).map_or(&[], Vec::as_slice)
    }

    /// Replaces all penalties of a target.
    pub(crate) fn set(&mut self, target: ModerationTarget, penalties: Vec<Penalty>) {
        match penalties.is_empty() {
            true => self.0.remove(&target),
            false => self.0.insert(target, penalties),
        };
    }

    /// All targets in order, users first.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&ModerationTarget, &Vec<Penalty>)> {
        self.0.iter()
    }

    /// The users whose ids sort after `after`.
    pub(crate) fn users(&self, after: &str) -> impl Iterator<Item = (&String, &Vec<Penalty>)> {
        let from = Bound::Excluded(ModerationTarget::User(after.to_owned()));
        self.0.range((from, Bound::Unbounded)).map_while(|(target, penalties)| match target {
            ModerationTarget::User(uid) => Some((uid, penalties)),
            ModerationTarget::Address(_) => None,
        })
    }

    /// The number of targets.
    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    pub(crate) fn has(&self, target: &ModerationTarget, kind: PenaltyKind) -> bool {
        self.get(target).iter().any(|penalty| penalty.kind == kind)
    }

    /// The number of targets that have a penalty of this kind.
    pub(crate) fn count(&self, kind: PenaltyKind) -> usize {
        self.0.values().filter(|all| all.iter().any(|penalty| penalty.kind == kind)).count()
    }

    /// Adds a penalty, unless the target has one of the same kind and protection.
    pub(crate) fn restore(&mut self, target: &ModerationTarget, penalty: Penalty) {
        let penalties = self.0.entry(target.clone()).or_default();
        if penalties.iter().all(|known| slot(known) != slot(&penalty)) {
            penalties.push(penalty);
        }
    }

    /// Removes and returns the matching penalties of a target that `actor` may overrule.
    pub(crate) fn lift(
        &mut self,
        actor: Rank,
        target: &ModerationTarget,
        matches: impl Fn(&Penalty) -> bool,
    ) -> Vec<Penalty> {
        let is_lifted =
            |penalty: &Penalty| matches(penalty) && ranks::may_overrule(actor, penalty.by);
        let (lifted, kept) = self.get(target).iter().cloned().partition(is_lifted);
        self.set(target.clone(), kept);
        lifted
    }

    /// Removes and returns the penalties that have ended.
    pub(crate) fn expire(&mut self, now_unix_ms: u64) -> Vec<(ModerationTarget, Penalty)> {
        let mut ended = Vec::new();
        self.0.retain(|target, penalties| {
            let over = penalties.extract_if(.., |penalty| !is_active(penalty, now_unix_ms));
            ended.extend(over.map(|penalty| (target.clone(), penalty)));
            !penalties.is_empty()
        });
        ended
    }

    /// The strongest penalty that applies to a member now.
    pub(crate) fn binding(
        &self,
        user: &User,
        address: IpAddr,
        now_unix_ms: u64,
    ) -> Option<&Penalty> {
        let of_user = self.get(&ModerationTarget::User(user.id.clone()));
        let of_address = self.get(&ModerationTarget::Address(address.to_canonical()));
        let applies = |penalty: &&Penalty| {
            is_active(penalty, now_unix_ms) && ranks::binds(penalty.by, ranks::of(user.r()))
        };
        of_user.iter().chain(of_address).filter(applies).max_by_key(|penalty| strength(penalty))
    }
}

/// Distinguishes the penalties of one target: their kind, and whether they are protected from moderators.
pub(crate) type Slot = (PenaltyKind, bool);

pub(crate) fn slot(penalty: &Penalty) -> Slot {
    (penalty.kind, ranks::is_protected(penalty.by))
}

pub(crate) fn is_active(penalty: &Penalty, now_unix_ms: u64) -> bool {
    penalty.until_unix_ms.is_none_or(|until| until > now_unix_ms)
}

/// The penalty of a sanction that the rank `by` imposes.
pub(crate) fn penalty(sanction: &Sanction, by: Option<Rank>) -> Penalty {
    let kind = if sanction.ban { PenaltyKind::Ban } else { PenaltyKind::Mute };
    Penalty { kind, until_unix_ms: sanction.until_unix_ms, by, user: None, caller: None }
}

/// The strongest of these penalties, as older releases know it.
pub(crate) fn summary<'a>(
    target: &ModerationTarget,
    penalties: impl IntoIterator<Item = &'a Penalty>,
) -> Option<Sanction> {
    let strongest = penalties.into_iter().max_by_key(|penalty| strength(penalty))?;
    let (ban, until_unix_ms) = (strongest.kind == PenaltyKind::Ban, strongest.until_unix_ms);
    Some(Sanction { target: target.clone(), ban, until_unix_ms })
}

fn strength(penalty: &Penalty) -> (PenaltyKind, u64) {
    (penalty.kind, penalty.until_unix_ms.unwrap_or(u64::MAX))
}
