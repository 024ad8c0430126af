//! Ranks, penalties and receipts of moderation, as homes store them and send them to edges.
//!
//! Encoded by position, like the messages that carry them.

use serde::{Deserialize, Serialize};

/// Authority in a room.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Rank {
    /// A member or guest.
    Member,
    /// A moderator.
    Moderator,
    /// The streamer.
    Host,
    /// The application, through the API.
    Backend,
}

/// The effect of a penalty.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum PenaltyKind {
    /// The target cannot send.
    Mute,
    /// The target cannot join.
    Ban,
}

/// One ban or mute. A target can have several, each with its own end.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Penalty {
    /// Its effect.
    pub kind: PenaltyKind,
    /// Its end, in milliseconds since 1970; none if it lasts until a pardon.
    pub until_unix_ms: Option<u64>,
    /// The rank that imposed it; none if an older release did.
    pub by: Option<Rank>,
    /// Of an address: the user that it was imposed with, whose pardon lifts it.
    pub user: Option<String>,
    /// The name of the API's caller that imposed it. Stored by the home, and not sent to edges.
    #[serde(skip)]
    pub caller: Option<String>,
}

/// Identifies a moderation frame, so that its repetition has no effect.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct FrameId {
    /// Hash of the user and the client id.
    pub key: u64,
    /// Hash of the content.
    pub digest: u64,
}

/// Proof that a moderation frame has taken effect.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Receipt {
    /// The frame.
    pub frame: FrameId,
    /// Time of the effect, in milliseconds since 1970.
    pub at_unix_ms: u64,
}

impl Rank {
    /// Its name in frames and in the API.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Member => "member",
            Self::Moderator => "mod",
            Self::Host => "host",
            Self::Backend => "api",
        }
    }
}

impl PenaltyKind {
    /// Its name in frames, events and the API.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Mute => "mute",
            Self::Ban => "ban",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::{FromHome, ModerationAction, ModerationTarget, ToHome};
    use super::*;

    fn bytes(message: &impl Serialize) -> Vec<u8> {
        postcard::to_vec(message).unwrap()
    }

    #[test]
    fn messages_have_these_bytes() {
        let (target, kind) = (ModerationTarget::User("u".into()), PenaltyKind::Ban);
        let (by, caller) = (Some(Rank::Host), Some("ops".to_owned()));
        let penalty = Penalty { kind, until_unix_ms: Some(3), by, user: None, caller };
        let penalties = FromHome::Penalties(vec![(target.clone(), vec![penalty])]);
        assert_eq!(bytes(&penalties), [14, 1, 0, 1, b'u', 1, 1, 1, 3, 1, 2, 0]);
        let frame = FrameId { key: 4, digest: 5 };
        let receipts = vec![Receipt { frame, at_unix_ms: 6 }];
        assert_eq!(bytes(&FromHome::Receipts(receipts.clone())), [15, 1, 4, 5, 6]);
        assert_eq!(bytes(&ToHome::Receipts(receipts)), [10, 1, 4, 5, 6]);
        let (address, action) = ([127, 0, 0, 1].into(), ModerationAction::Lift(target, kind));
        let once =
            ToHome::ModerateOnce { request: 2, user: vec![9].into(), address, frame, action };
        assert_eq!(bytes(&once), [9, 2, 1, 9, 0, 127, 0, 0, 1, 4, 5, 11, 0, 1, b'u', 1]);
    }
}
