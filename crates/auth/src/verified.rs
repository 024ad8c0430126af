//! Tokens whose signature was found good, so that a player that asks five times a second costs one check of its
//! signature and not one each time.
//!
//! In: tokens as they were sent. Out: their claims. Time, room and revocation are judged anew for each request;
//! only the result of the signature is kept, and only of good ones: without a key the table cannot be filled.
//! Bounded by two generations: when the younger is full it becomes the older, and what was in that and was not
//! asked for since is forgotten.

use std::collections::HashMap;
use std::sync::Arc;

use parking_lot::RwLock;

use crate::Claims;

/// Tokens in one generation; there are two.
const GENERATION: usize = 16_384;
/// The longest token that is kept: with those of our own and of most issuers the table stays under 32 MiB.
const MAX_KEPT_BYTES: usize = 1024;

/// Tokens and what they say.
#[derive(Debug, Default)]
pub(super) struct Verified {
    tables: RwLock<Tables>,
}

#[derive(Default)]
struct Tables {
    young: HashMap<Box<str>, Arc<Claims>>,
    old: HashMap<Box<str>, Arc<Claims>>,
    /// Counts how often all was forgotten.
    round: u64,
}

impl std::fmt::Debug for Tables {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        // Tokens are secrets.
        let kept = self.young.len() + self.old.len();
        f.debug_struct("Tables").field("kept", &kept).finish_non_exhaustive()
    }
}

impl Verified {
    /// Claims of a token, if it is known.
    pub(super) fn get(&self, token: &str) -> Option<Arc<Claims>> {
        let tables = self.tables.read();
        if let Some(claims) = tables.young.get(token) {
            return Some(Arc::clone(claims));
        }
        let claims = Arc::clone(tables.old.get(token)?);
        let round = tables.round;
        drop(tables);
        self.insert(token, Arc::clone(&claims), round);
        Some(claims)
    }

    /// Names the time since all was last forgotten.
    pub(super) fn round(&self) -> u64 {
        self.tables.read().round
    }

    /// Keeps what a token says, which was found out in `round`.
    pub(super) fn keep(&self, token: &str, claims: &Claims, round: u64) {
        if token.len() <= MAX_KEPT_BYTES {
            self.insert(token, Arc::new(claims.clone()), round);
        }
    }

    /// Forgets all: the keys have changed.
    pub(super) fn clear(&self) {
        let mut tables = self.tables.write();
        *tables = Tables { round: tables.round.wrapping_add(1), ..Tables::default() };
    }

    fn insert(&self, token: &str, claims: Arc<Claims>, round: u64) {
        let mut tables = self.tables.write();
        if tables.round != round {
            return;
        }
        if tables.young.len() >= GENERATION {
            tables.old = std::mem::take(&mut tables.young);
        }
        tables.young.insert(token.into(), claims);
    }
}

#[cfg(test)]
mod tests {
    use base::RoomId;

    use super::*;
    use crate::Capability;

    #[test]
    fn verified_table_keeps_recent_tokens() {
        let verified = Verified::default();
        let room = RoomId::parse("live/c").unwrap();
        let claims = |at: u64| Claims::of_signed_url(&room, Capability::Watch, at);
        verified.keep("mine", &claims(7), verified.round());
        for at in 0..5 * GENERATION as u64 {
            verified.keep(&at.to_string(), &claims(at), 0);
            if at % 1000 == 0 {
                assert_eq!(verified.get("mine").map(|claims| claims.expires_s), Some(7), "{at}");
            }
        }
        let tables = verified.tables.read();
        assert!(tables.young.len() + tables.old.len() <= 2 * GENERATION);
        drop(tables);
        assert!(verified.get("0").is_none(), "long not asked for");
        verified.clear();
        assert!(verified.get("mine").is_none());
        verified.keep("mine", &claims(7), 0);
        assert!(verified.get("mine").is_none(), "found good by keys that are gone");
        verified.keep(&"x".repeat(MAX_KEPT_BYTES + 1), &claims(1), 1);
        assert!(verified.tables.read().young.is_empty());
    }
}
