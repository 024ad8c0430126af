//! Revocation of keys, tokens and signed URLs, and the terms of publish keys.
//!
//! A [`Denial`] stands in the replicated state under its subject, and every node is told of all of them on its watch
//! stream. Whether one applies to a push or a token is decided where that comes in. Pure data, bounded by
//! [`DenialTarget::check`] and [`KeyTerms::check`].

use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use super::KeyInfo;
pub use base::Network;

use crate::RoomId;

/// Longest name of a token or a user that can be denied, and longest reason, in bytes.
pub const MAX_DENIAL_BYTES: usize = 256;
/// Most networks a publish key may be used from.
pub const MAX_KEY_NETWORKS: usize = 16;
/// A denial that does not end by itself.
pub const NEVER_EXPIRES: u64 = u64::MAX;

/// Subject of a denial.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum DenialTarget {
    /// Pushes to this room, whatever they bring.
    Push(RoomId),
    /// The token of this id, its `jti`.
    Token(String),
    /// Tokens of a user.
    User {
        /// The user, as `sub` of tokens has it.
        user: String,
        /// In these rooms: `app/name`, or `app/*`, or `*` for all.
        rooms: String,
    },
    /// All tokens for these rooms: `app/name`, or `app/*`.
    Rooms(String),
    /// A rule of access. The previous release cannot read it: write it only after the upgrade is finished.
    Rule {
        /// `app/name`, or `app/*`.
        rooms: String,
        /// What applies to them.
        rule: RoomRule,
    },
}

/// A rule of access to rooms. Each is stored separately, so that none replaces another.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum RoomRule {
    /// Guests are refused. Overrides [`Self::Public`] for the same rooms.
    Private,
    /// Guests are admitted.
    Public,
    /// Chat, gifts and history are closed.
    Closed,
}

/// For how long and for which tokens something is denied.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Denial {
    /// Of a user's or a room's tokens, those issued before this time, in seconds since 1970; else 0.
    pub before_unix_s: u64,
    /// End of the denial, in seconds since 1970; [`NEVER_EXPIRES`] for never.
    pub until_unix_s: u64,
    /// Time at which it was set, in seconds since 1970.
    pub set_unix_s: u64,
    /// The reason, shown to the client; may be empty.
    pub reason: String,
}

impl Denial {
    /// The denial as if it had been set at the earlier time `to_s`, with the same duration.
    #[must_use]
    pub fn redated(&self, to_s: u64) -> Self {
        let until_unix_s = match self.until_unix_s {
            NEVER_EXPIRES => NEVER_EXPIRES,
            until_s => to_s.saturating_add(until_s.saturating_sub(self.set_unix_s)),
        };
        let is_until_now = (to_s..=self.set_unix_s.saturating_add(2)).contains(&self.before_unix_s);
        let before_unix_s = if is_until_now { to_s.saturating_add(2) } else { self.before_unix_s };
        Self { before_unix_s, until_unix_s, set_unix_s: to_s, reason: self.reason.clone() }
    }

    /// Whether it covers a token that was issued at `issued_s`. A redated denial also covers tokens from the future,
    /// which the same clock has issued. It is recognised by its two seconds from `set_unix_s` to `before_unix_s`,
    /// where the API sets one.
    #[must_use]
    pub const fn covers(&self, issued_s: u64, now_s: u64) -> bool {
        let is_redated = self.before_unix_s == self.set_unix_s.saturating_add(2);
        issued_s < self.before_unix_s || (is_redated && issued_s > now_s.saturating_add(30))
    }
}

impl DenialTarget {
    /// Checks what the types cannot.
    ///
    /// # Errors
    /// What is wrong, in words.
    pub fn check(&self) -> Result<(), String> {
        let named = |what: &str, text: &str| match text.len() {
            1..=MAX_DENIAL_BYTES => Ok(()),
            _ => Err(format!("{what} must have 1 to {MAX_DENIAL_BYTES} bytes")),
        };
        match self {
            Self::Push(_) => Ok(()),
            Self::Token(id) => named("the token's jti", id),
            Self::User { user, rooms } => named("the user", user).and_then(|()| match &**rooms {
                "*" => Ok(()),
                rooms => named_rooms(rooms),
            }),
            Self::Rooms(rooms) | Self::Rule { rooms, .. } => named_rooms(rooms),
        }
    }
}

/// Whether `rooms` is `app/name` or `app/*`.
fn named_rooms(rooms: &str) -> Result<(), String> {
    let named = match rooms.strip_suffix("/*") {
        // A room of that app is valid exactly when the app is.
        Some(app) => RoomId::new(app, "any"),
        None => RoomId::parse(rooms),
    };
    named.map(drop).map_err(|error| format!("room {rooms:?}: {error}"))
}

/// Times and networks in which a publish key opens its room. The default is always, from anywhere, any number of
/// times.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyTerms {
    /// Not before this time, in seconds since 1970.
    pub from_unix_s: Option<u64>,
    /// Not from this time on, in seconds since 1970.
    pub until_unix_s: Option<u64>,
    /// For one push only.
    pub once: bool,
    /// Only from these networks; empty is from anywhere.
    pub networks: Vec<Network>,
}

impl KeyTerms {
    /// Checks what the types cannot.
    ///
    /// # Errors
    /// What is wrong, in words.
    pub fn check(&self) -> Result<(), String> {
        if self.networks.len() > MAX_KEY_NETWORKS {
            return Err(format!("a key can have at most {MAX_KEY_NETWORKS} networks"));
        }
        match (self.from_unix_s, self.until_unix_s) {
            (Some(from), Some(until)) if from >= until => {
                Err("a key's validity must start before it ends".to_owned())
            }
            _ => Ok(()),
        }
    }

    /// Whether the key opens at `now_s` for a push from `address`, apart from having been used.
    #[must_use]
    pub fn verdict(&self, now_s: u64, address: IpAddr) -> KeyVerdict {
        if self.from_unix_s.is_some_and(|from| now_s < from) {
            KeyVerdict::NotYet
        } else if self.until_unix_s.is_some_and(|until| now_s >= until) {
            KeyVerdict::Expired
        } else if !self.networks.is_empty()
            && !self.networks.iter().any(|network| network.contains(address))
        {
            KeyVerdict::WrongAddress
        } else {
            KeyVerdict::Opens
        }
    }
}

/// Verdict on a push with a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum KeyVerdict {
    /// It opens the room.
    Opens,
    /// The room has no such key.
    Unknown,
    /// It opens later.
    NotYet,
    /// Its time is over.
    Expired,
    /// It was for one push, which has been.
    Used,
    /// It does not open for this address.
    WrongAddress,
}

/// A publish key as it may be shown, with its terms.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyDetails {
    /// Its name, room and age.
    pub info: KeyInfo,
    /// Its terms.
    pub terms: KeyTerms,
    /// Whether it was for one push, which has been.
    pub is_used: bool,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn network(text: &str) -> Network {
        text.parse().unwrap()
    }

    #[test]
    fn key_is_valid_within_its_terms() {
        let terms = KeyTerms {
            from_unix_s: Some(100),
            until_unix_s: Some(200),
            once: false,
            networks: vec![network("10.0.0.0/8")],
        };
        let verdict = |now_s, address: &str| terms.verdict(now_s, address.parse().unwrap());
        assert_eq!(verdict(99, "10.0.0.1"), KeyVerdict::NotYet);
        assert_eq!(verdict(100, "10.0.0.1"), KeyVerdict::Opens);
        assert_eq!(verdict(199, "11.0.0.1"), KeyVerdict::WrongAddress);
        assert_eq!(verdict(200, "10.0.0.1"), KeyVerdict::Expired);
        assert!(terms.check().is_ok());
        assert!(KeyTerms { until_unix_s: Some(100), ..terms.clone() }.check().is_err());
        let many = vec![network("10.0.0.1"); MAX_KEY_NETWORKS + 1];
        assert!(KeyTerms { networks: many, ..terms }.check().is_err());
    }

    #[test]
    fn denial_targets_are_validated() {
        let user =
            |user: &str, rooms: &str| DenialTarget::User { user: user.into(), rooms: rooms.into() };
        for good in [
            DenialTarget::Token("j".into()),
            user("u7", "*"),
            user("u7", "live/*"),
            DenialTarget::Rooms("live/c".into()),
        ] {
            assert_eq!(good.check(), Ok(()), "{good:?}");
        }
        for foul in [
            DenialTarget::Token(String::new()),
            DenialTarget::Token("x".repeat(MAX_DENIAL_BYTES + 1)),
            user("", "*"),
            user("u7", "live"),
            DenialTarget::Rooms("*".into()),
            DenialTarget::Rooms("api/*".into()),
        ] {
            assert!(foul.check().is_err(), "{foul:?}");
        }
    }
}
