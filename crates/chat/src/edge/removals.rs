//! Orders to close connections, after a ban or a kick. Pure.

use std::net::IpAddr;

use wire::room::User;
use wire::room::relay::{ModerationTarget, PenaltyKind, Rank};

use crate::ranks;
use crate::sanctions::Sanctions;

/// An order to close the connections that a target had when the order arrived.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Removal {
    target: ModerationTarget,
    /// The highest rank that it applies to.
    up_to: Rank,
    /// Its arrival, in milliseconds of the room.
    at_ms: u64,
}

impl Removal {
    /// The order for a target, whose ban, if that is the cause, is among `sanctions` already.
    pub(crate) fn new(target: ModerationTarget, sanctions: &Sanctions, at_ms: u64) -> Self {
        let bans = sanctions.get(&target).iter().filter(|it| it.kind == PenaltyKind::Ban);
        let is_by_moderators = bans.map(|ban| ranks::is_protected(ban.by)).max() == Some(false);
        // Staff may share an address with the member that is meant.
        let up_to = match target {
            ModerationTarget::User(_) => Rank::Host,
            ModerationTarget::Address(_) if is_by_moderators => Rank::Member,
            ModerationTarget::Address(_) => Rank::Moderator,
        };
        Self { target, up_to, at_ms }
    }

    /// Whether it closes a connection that was made at `joined_ms`.
    pub(crate) fn closes(&self, user: &User, address: IpAddr, joined_ms: u64) -> bool {
        joined_ms <= self.at_ms
            && self.target.is(&user.id, address)
            && ranks::of(user.r()) <= self.up_to
    }
}
