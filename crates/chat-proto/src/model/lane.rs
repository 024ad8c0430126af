//! Priority of an item when not all can be sent, and names of refusals.

use serde::{Deserialize, Serialize};

use super::{Body, Item, Role};

/// Priority of an item: the lower one is shed later.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Lane {
    /// Deletions, modes, the stream's life: never shed.
    Control = 0,
    /// Gifts.
    Money = 1,
    /// The host and moderators.
    Trusted = 2,
    /// All other messages.
    Chat = 3,
    /// Arrivals, counters.
    Ambient = 4,
}

impl Lane {
    /// All of them, by number.
    pub const ALL: [Self; 5] =
        [Self::Control, Self::Money, Self::Trusted, Self::Chat, Self::Ambient];

    /// The number under which `d` counts it.
    #[must_use]
    pub const fn number(self) -> u32 {
        self as u32
    }

    /// The value of the label `lane`.
    #[must_use]
    pub const fn label(self) -> &'static str {
        match self {
            Self::Control => "control",
            Self::Money => "money",
            Self::Trusted => "trusted",
            Self::Chat => "chat",
            Self::Ambient => "ambient",
        }
    }
}

impl Item {
    /// The lane it goes in.
    #[must_use]
    pub fn lane(&self) -> Lane {
        match &self.body {
            Some(Body::Gift(_)) => Lane::Money,
            Some(Body::Chat(chat)) => match chat.u.as_ref().map(|user| user.r()) {
                Some(Role::Mod | Role::Host) => Lane::Trusted,
                _ => Lane::Chat,
            },
            Some(Body::App(app)) => Lane::ALL[app.lane.min(Lane::Chat.number()) as usize],
            Some(Body::Wait(_) | Body::Report(_)) => Lane::Chat,
            Some(Body::Join(_)) => Lane::Ambient,
            Some(Body::Del(_) | Body::Clear(_) | Body::Set(_) | Body::Stream(_)) | None => {
                Lane::Control
            }
        }
    }

    /// The user that sent or gave it.
    #[must_use]
    pub fn author(&self) -> Option<&str> {
        let user = match &self.body {
            Some(Body::Chat(chat) | Body::Wait(chat)) => chat.u.as_ref(),
            Some(Body::Gift(gift)) => gift.u.as_ref(),
            Some(Body::App(app)) => app.u.as_ref(),
            _ => None,
        };
        user.map(|user| user.id.as_str())
    }

    /// The only user that receives it, if it is a direct message.
    #[must_use]
    pub fn recipient(&self) -> Option<&str> {
        match &self.body {
            Some(Body::App(app)) => app.to.as_deref(),
            _ => None,
        }
    }

    /// Whether this user wrote it, is its only recipient, or is reported in it.
    #[must_use]
    pub fn involves(&self, uid: &str) -> bool {
        match &self.body {
            Some(Body::Report(report)) => report.u.as_ref().is_some_and(|user| user.id == uid),
            _ => self.author() == Some(uid) || self.recipient() == Some(uid),
        }
    }

    /// End of its time to live, in milliseconds since 1970.
    #[must_use]
    pub fn until_unix_ms(&self) -> Option<u64> {
        match &self.body {
            Some(Body::App(app)) => app.until,
            _ => None,
        }
    }

    /// Whether a user may be sent it now.
    #[must_use]
    pub fn is_visible_to(&self, uid: &str, now_unix_ms: u64) -> bool {
        self.recipient().is_none_or(|to| to == uid)
            && self.until_unix_ms().is_none_or(|until| until > now_unix_ms)
    }

    /// Whether it deletes another item. Clearing a user leaves its gifts; erasing it does not.
    #[must_use]
    pub fn deletes(&self, other: &Self) -> bool {
        match &self.body {
            Some(Body::Del(del)) => del.ids.contains(&other.id),
            Some(Body::Clear(clear)) if clear.erased => other.involves(&clear.uid),
            Some(Body::Clear(clear)) => {
                other.lane() != Lane::Money && other.author() == Some(clear.uid.as_str())
            }
            _ => false,
        }
    }
}

/// Reasons for a refusal.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[expect(
    missing_docs,
    reason = "the names are the protocol's; docs/chat/rooms.md says what each means"
)]
pub enum Code {
    BadRequest,
    Unauthorised,
    Forbidden,
    Muted,
    SlowMode,
    RateLimited,
    Duplicate,
    TooLong,
    Filtered,
    ModeRefused,
    UnknownGift,
    BadOrder,
    Unavailable,
    UnknownCounter,
    Exhausted,
}

impl Code {
    /// All of them.
    pub const ALL: [Self; 15] = [
        Self::BadRequest,
        Self::Unauthorised,
        Self::Forbidden,
        Self::Muted,
        Self::SlowMode,
        Self::RateLimited,
        Self::Duplicate,
        Self::TooLong,
        Self::Filtered,
        Self::ModeRefused,
        Self::UnknownGift,
        Self::BadOrder,
        Self::Unavailable,
        Self::UnknownCounter,
        Self::Exhausted,
    ];

    /// As the protocol writes it.
    #[must_use]
    pub const fn label(self) -> &'static str {
        match self {
            Self::BadRequest => "bad_request",
            Self::Unauthorised => "unauthorised",
            Self::Forbidden => "forbidden",
            Self::Muted => "muted",
            Self::SlowMode => "slow_mode",
            Self::RateLimited => "rate_limited",
            Self::Duplicate => "duplicate",
            Self::TooLong => "too_long",
            Self::Filtered => "filtered",
            Self::ModeRefused => "mode_refused",
            Self::UnknownGift => "unknown_gift",
            Self::BadOrder => "bad_order",
            Self::Unavailable => "unavailable",
            Self::UnknownCounter => "unknown_counter",
            Self::Exhausted => "exhausted",
        }
    }
}
