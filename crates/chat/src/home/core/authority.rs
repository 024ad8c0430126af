//! Applies [`crate::ranks`] to a room: the ranks of its users and items, and which actions an actor may take.
//!
//! Ranks come from tokens. The room stores those of its host and moderators, so that they hold in their absence and
//! at the next home. The id of a message carries the rank of its author, so that it holds however old the message is.

use std::collections::BTreeMap;

use base::Release;
use wire::room::model::{App, Chat, Gift};
use wire::room::relay::{ModerationAction, ModerationTarget, PenaltyKind, Rank};
use wire::room::{Body, Item, Role, User};

use super::{Core, Now};
use crate::home::records::{Name, StaffMember};
use crate::ranks;

/// Hosts and moderators that a room remembers; further ones are protected while they are present.
const MAX_STAFF: usize = 1_000;
/// Time for which a rank is stored. A visit in the second half renews it.
const STAFF_LIFE_MS: u64 = 30 * 86_400_000;
/// Last characters of the ids of messages by hosts and by moderators.
const HOST_MARK: &str = "h";
const MODERATOR_MARK: &str = "m";

/// The hosts and moderators of a room, by user id.
pub(super) type Staff = BTreeMap<String, StaffMember>;

/// The source of a moderation action.
#[derive(Debug, Clone, Copy)]
pub(super) struct Actor<'a> {
    pub(super) id: &'a str,
    /// Decides whom it may moderate.
    pub(super) rank: Rank,
    /// Decides whose penalties, keys and events it may change.
    pub(super) overrules_as: Rank,
    /// The name of the API's caller, if known.
    pub(super) caller: Option<&'a str>,
}

impl Core {
    /// A member that moderates. 0.1 protects the staff from moderators, but not what the staff has decided.
    pub(super) fn actor<'a>(&self, user: &'a User) -> Actor<'a> {
        let rank = ranks::acting(user.r());
        let overrules_as = if self.rules.compat.get() == Release::V0_1 { Rank::Host } else { rank };
        Actor { id: &user.id, rank, overrules_as, caller: None }
    }

    /// Notes the role in a member's token.
    pub(super) fn observe(&mut self, now: Now, user: &User) {
        let (rank, known) = (ranks::of(user.r()), self.staff.get(&user.id).copied());
        let is_current = match known {
            None => rank == Rank::Member || self.staff.len() >= MAX_STAFF,
            Some(known) if known.rank == rank => {
                known.until_unix_ms > now.unix_ms + STAFF_LIFE_MS / 2
            }
            // Another connection of the user may still have the higher role.
            Some(known) => rank < known.rank && self.present_rank(&user.id) >= known.rank,
        };
        if is_current {
            return;
        }
        let has_moderator = |staff: &Staff| staff.values().any(|it| it.rank == Rank::Moderator);
        let was_stored = has_moderator(&self.staff);
        let member = StaffMember { rank, until_unix_ms: now.unix_ms + STAFF_LIFE_MS };
        match rank {
            Rank::Member => self.staff.remove(&user.id),
            _ => self.staff.insert(user.id.clone(), member),
        };
        // Most rooms have only a host, and should take no space in the control plane.
        if was_stored || rank == Rank::Member {
            self.persistence.mark(Name::Staff(user.id.clone()));
        } else if has_moderator(&self.staff) {
            self.staff.keys().for_each(|uid| self.persistence.mark(Name::Staff(uid.clone())));
        }
    }

    /// Whether the actor's rank allows the action.
    pub(super) fn permits(&self, now: Now, actor: Actor<'_>, action: &ModerationAction) -> bool {
        if actor.rank == Rank::Backend {
            return true;
        }
        let outranks = |uid: &str| uid != actor.id && self.rank_of(now, uid) < actor.rank;
        let may_lift = |target: &ModerationTarget, kind: Option<PenaltyKind>| {
            let penalties = self.sanctions.get(target).iter();
            let mut meant = penalties.filter(|it| kind.is_none_or(|kind| it.kind == kind));
            user_of(target).is_some_and(|uid| uid != actor.id || actor.rank >= Rank::Host)
                && meant.all(|penalty| ranks::may_overrule(actor.overrules_as, penalty.by))
        };
        match action {
            ModerationAction::Clear(uid) | ModerationAction::Kick(ModerationTarget::User(uid)) => {
                uid == actor.id || outranks(uid)
            }
            ModerationAction::Kick(ModerationTarget::Address(_)) => false,
            ModerationAction::Sanction(sanction)
            | ModerationAction::SanctionWithAddress(sanction) => {
                user_of(&sanction.target).is_some_and(outranks)
            }
            ModerationAction::Pardon(target) => may_lift(target, None),
            ModerationAction::Lift(target, kind) => may_lift(target, Some(*kind)),
            ModerationAction::Delete(ids) => ids.iter().all(|id| self.may_delete(actor, id)),
            ModerationAction::Mode(mode) => {
                let floor = serde_json::from_str(self.protected_value("mode")).unwrap_or_default();
                actor.overrules_as >= Rank::Host || ranks::is_as_strict(mode, &floor)
            }
            ModerationAction::Set(key, _) | ModerationAction::SetFor { key, .. } => {
                actor.overrules_as >= Rank::Host || self.protected_value(key).is_empty()
            }
            ModerationAction::Approve(_) | ModerationAction::Reject(_) => true,
        }
    }

    fn present_rank(&self, uid: &str) -> Rank {
        ranks::of(self.counts.role_of(uid))
    }

    fn rank_of(&self, now: Now, uid: &str) -> Rank {
        let stored = self.staff.get(uid).filter(|member| member.until_unix_ms > now.unix_ms);
        // The back-end can post as a host that never joins.
        let mut authors = self.backlog.all().filter_map(|item| author(item));
        match authors.any(|author| author.id == uid && author.r() == Role::Host) {
            true => Rank::Host,
            false => self.present_rank(uid).max(stored.map_or(Rank::Member, |it| it.rank)),
        }
    }

    fn may_delete(&self, actor: Actor<'_>, id: &str) -> bool {
        match self.find(id).map(|item| author(item)) {
            Some(Some(author)) => author.id == actor.id || ranks::of(author.r()) < actor.rank,
            // The back-end's events have no author.
            Some(None) => actor.overrules_as >= Rank::Host,
            None => actor.overrules_as >= Rank::Host || !is_protected_id(id),
        }
    }
}

/// The letter behind the offset in the id of a new message, which shows its author's rank.
pub(super) fn id_mark(body: &Body) -> &'static str {
    match body {
        Body::Chat(Chat { u: Some(user), .. }) if user.r() == Role::Host => HOST_MARK,
        Body::Chat(Chat { u: Some(user), .. }) if user.r() == Role::Mod => MODERATOR_MARK,
        _ => "",
    }
}

/// Whether an item that has left the memory is by the staff, or an application event, whose author is unknown.
fn is_protected_id(id: &str) -> bool {
    match id.split('-').nth(1) {
        Some(offset) => offset.ends_with(HOST_MARK) || offset.ends_with(MODERATOR_MARK),
        None => id.starts_with('a'),
    }
}

fn author(item: &Item) -> Option<&User> {
    match item.body.as_ref()? {
        Body::Chat(Chat { u, .. }) | Body::Gift(Gift { u, .. }) | Body::App(App { u, .. }) => {
            u.as_ref()
        }
        _ => None,
    }
}

pub(super) fn user_of(target: &ModerationTarget) -> Option<&str> {
    match target {
        ModerationTarget::User(uid) => Some(uid),
        ModerationTarget::Address(_) => None,
    }
}
