//! Who may moderate whom, and whose decisions they may change. Pure.
//!
//! Whatever no rule here allows is denied: a decision of unknown origin counts as the host's.

use wire::room::Role;
use wire::room::model::Mode;
use wire::room::relay::Rank;

/// The rank that protects a member with this role.
pub(crate) fn of(role: Role) -> Rank {
    match role {
        Role::Guest | Role::Member => Rank::Member,
        Role::Mod => Rank::Moderator,
        Role::Host => Rank::Host,
    }
}

/// The rank of a member's moderation. A token may grant moderation to any role.
pub(crate) fn acting(role: Role) -> Rank {
    of(role).max(Rank::Moderator)
}

/// Whether a decision is out of the reach of moderators.
pub(crate) fn is_protected(author: Option<Rank>) -> bool {
    author.is_none_or(|author| author >= Rank::Host)
}

/// Whether `actor` may replace or undo a decision of `author`. Host and back-end share the room.
pub(crate) fn may_overrule(actor: Rank, author: Option<Rank>) -> bool {
    actor >= Rank::Host || (actor == Rank::Moderator && !is_protected(author))
}

/// Whether a penalty of `author` applies to a member of this rank. The member's token decides, so a moderator
/// that the room has never seen is safe from other moderators, too.
pub(crate) fn binds(author: Option<Rank>, member: Rank) -> bool {
    member < author.unwrap_or(Rank::Host).min(Rank::Host)
}

/// Whether `mode` keeps every restriction of `floor`.
pub(crate) fn is_as_strict(mode: &Mode, floor: &Mode) -> bool {
    let switches = |&Mode { followers, members, emotes, links, slow_s: _ }| {
        [followers, members, emotes, links]
    };
    mode.slow_s >= floor.slow_s
        && switches(mode).into_iter().zip(switches(floor)).all(|(is_on, must)| is_on || !must)
}
