//! Imposes and lifts bans and mutes at the home, and sends the changes to edges.

use std::net::IpAddr;

use wire::room::relay::{
    FromHome, ModerationTarget, Penalty, PenaltyKind, Rank, RoomState, Sanction, Verdict,
};
use wire::room::{Code, Role, User};

use super::authority::{Actor, user_of};
use super::{Core, MAX_USER_BYTES, Now, Output, refused};
use crate::home::records::Name;
use crate::sanctions;

/// Banned targets of one room, and muted ones; beyond, a further one of that kind is refused.
const MAX_PER_KIND: usize = 10_000;
/// Targets in one message to an edge.
const TARGETS_PER_MESSAGE: usize = 1_000;

impl Core {
    /// Imposes a sanction, `with_address` also on the address that its user sent from last. Returns the targets.
    pub(super) fn impose(
        &mut self,
        now: Now,
        actor: Actor<'_>,
        sanction: &Sanction,
        with_address: bool,
        out: &mut Vec<Output>,
    ) -> Result<Vec<ModerationTarget>, &'static str> {
        let (target, penalty) = (&sanction.target, sanctions::penalty(sanction, Some(actor.rank)));
        let (uid, kind) = (user_of(target), penalty.kind);
        if !is_valid(target) {
            return Err("a user id must be at most 128 bytes");
        }
        if uid.is_some_and(|uid| self.counts.role_of(uid) == Role::Host) {
            return Err(
                "the host of a room cannot be muted or banned in it; revoke the host's token \
                 instead",
            );
        }
        let address = self.address_of(target).filter(|_| with_address);
        let targets = Vec::from_iter([target.clone()].into_iter().chain(address));
        let added = targets.iter().filter(|target| !self.sanctions.has(target, kind)).count();
        if added > 0 && self.sanctions.count(kind) + added > MAX_PER_KIND {
            return Err(match kind {
                PenaltyKind::Ban => "the room already has 10000 bans; remove some with pardon",
                PenaltyKind::Mute => "the room already has 10000 mutes; remove some with pardon",
            });
        }
        for each in &targets {
            let user = uid.filter(|_| each != target).map(str::to_owned);
            self.remove_penalties(actor.overrules_as, each, |known| known.kind == kind);
            self.expiry.start(now, each, &penalty);
            let caller = actor.caller.map(str::to_owned);
            self.sanctions.restore(each, Penalty { user, caller, ..penalty.clone() });
            self.persistence.mark(Name::Sanction(each.clone()));
        }
        self.send_penalties(&targets, out);
        if kind == PenaltyKind::Ban {
            out.push(Output::All(FromHome::Remove(targets.clone())));
        }
        Ok(targets)
    }

    /// Lifts the penalties of one kind, or all, from a target, and from a user's addresses.
    pub(super) fn pardon(
        &mut self,
        now: Now,
        by: Rank,
        target: &ModerationTarget,
        kind: Option<PenaltyKind>,
        out: &mut Vec<Output>,
    ) {
        let (uid, last_address) = (user_of(target), self.address_of(target));
        let is_meant = |of: &ModerationTarget, penalty: &Penalty| {
            let is_linked = uid.is_some() && penalty.user.as_deref() == uid;
            kind.is_none_or(|kind| penalty.kind == kind)
                && (of == target || Some(of) == last_address.as_ref() || is_linked)
        };
        let all = self.sanctions.iter().chain(self.expiry.ended().iter());
        let others = all.filter(|(of, all)| *of != target && all.iter().any(|it| is_meant(of, it)));
        let mut targets = Vec::from_iter(others.map(|(of, _)| of.clone()));
        targets.extend(is_valid(target).then(|| target.clone()));
        for each in &targets {
            self.remove_penalties(by, each, |penalty| is_meant(each, penalty));
            self.mark_removed(now, Name::Sanction(each.clone()));
        }
        self.send_penalties(&targets, out);
    }

    /// The refusal for a member that is banned or muted.
    pub(super) fn penalised(&self, now: Now, user: &User, address: IpAddr) -> Option<Verdict> {
        let penalty = self.sanctions.binding(user, address, now.unix_ms)?;
        let left_ms = penalty.until_unix_ms.map(|until| until.saturating_sub(now.unix_ms));
        let code = match penalty.kind {
            PenaltyKind::Ban => Code::Forbidden,
            PenaltyKind::Mute => Code::Muted,
        };
        Some(refused(code, left_ms.map(|ms| u32::try_from(ms).unwrap_or(u32::MAX))))
    }

    /// The keys and the summary of the sanctions.
    pub(crate) fn room_state(&self) -> RoomState {
        RoomState { sanctions: self.sanctions.summary(), ..self.state.clone() }
    }

    /// All penalties, for an edge that has just received [`Self::room_state`].
    pub(super) fn all_penalties(&self) -> Vec<FromHome> {
        self.penalties_of(&Vec::from_iter(self.sanctions.iter().map(|(target, _)| target.clone())))
    }

    /// Sends edges the penalties of targets that have changed.
    pub(super) fn send_penalties(&self, targets: &[ModerationTarget], out: &mut Vec<Output>) {
        // Edges that wait receive everything when they are admitted.
        if self.recovery.is_none() && !targets.is_empty() {
            out.extend(self.penalties_of(targets).into_iter().map(Output::All));
            out.push(Output::StateForOlderEdges);
        }
    }

    fn penalties_of(&self, targets: &[ModerationTarget]) -> Vec<FromHome> {
        let entry = |target: &ModerationTarget| (target.clone(), self.sanctions.get(target).into());
        let parts = targets.chunks(TARGETS_PER_MESSAGE);
        parts.map(|part| FromHome::Penalties(part.iter().map(entry).collect())).collect()
    }

    fn remove_penalties(
        &mut self,
        by: Rank,
        target: &ModerationTarget,
        matches: impl Fn(&Penalty) -> bool,
    ) {
        let lifted = self.sanctions.lift(by, target, &matches);
        self.expiry.forget(by, target, matches, &lifted);
    }

    /// The address that a user sent from last.
    fn address_of(&self, target: &ModerationTarget) -> Option<ModerationTarget> {
        let address = self.addresses.get(&user_of(target)?.to_owned())?;
        Some(ModerationTarget::Address(*address))
    }
}

fn is_valid(target: &ModerationTarget) -> bool {
    user_of(target).is_none_or(|uid| uid.len() <= MAX_USER_BYTES)
}
