//! Tokens whose signature was found good, so that a player that asks five times a second costs one check of its
//! signature and not one each time.
//!
//! In: tokens as they were sent. Out: their claims. Time, room and revocation are judged anew for each request;
//! only the result of the signature is kept, and only of good ones: without a key the table cannot be filled.
//! Bounded by two generations: when the younger is full and old enough, it becomes the older, and what was in that and was not
//! asked for since is forgotten.

use std::collections::HashMap;
use std::hash::{BuildHasher as _, RandomState};
use std::sync::Arc;

use parking_lot::RwLock;

use crate::Claims;

/// Locks over which tokens are spread, each with generations of its own.
const SHARDS: usize = 32;
/// Bytes at the end of a token that choose its shard: they are of its signature.
const SHARD_KEY_BYTES: usize = 16;
/// Size from which a generation is full, of all shards together.
const GENERATION_BYTES: usize = 8 << 20;
/// Least age at which a full generation ends. Every player sends its token sooner, so the table grows with the audience.
const GENERATION_S: u64 = 30;
/// Size at which a generation ends at any age: over 100,000 tokens of 300 bytes.
const MAX_GENERATION_BYTES: usize = 128 << 20;

/// Tokens and what they say.
#[derive(Debug, Default)]
pub(super) struct Verified {
    shards: [Shard; SHARDS],
    hasher: RandomState,
}

/// On a cache line of its own.
#[derive(Debug, Default)]
#[repr(align(64))]
struct Shard(RwLock<Tables>);

#[derive(Default)]
struct Tables {
    young: HashMap<Box<str>, Arc<Claims>>,
    old: HashMap<Box<str>, Arc<Claims>>,
    young_bytes: usize,
    young_since_s: u64,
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
    pub(super) fn get(&self, token: &str, now_s: u64) -> Option<Arc<Claims>> {
        let tables = self.shard(token).read();
        if let Some(claims) = tables.young.get(token) {
            return Some(Arc::clone(claims));
        }
        let claims = Arc::clone(tables.old.get(token)?);
        let round = tables.round;
        drop(tables);
        self.keep(token, Arc::clone(&claims), round, now_s);
        Some(claims)
    }

    /// Names the time since all was last forgotten.
    pub(super) fn round(&self, token: &str) -> u64 {
        self.shard(token).read().round
    }

    /// Forgets all: the keys have changed.
    pub(super) fn clear(&self) {
        for Shard(tables) in &self.shards {
            let mut tables = tables.write();
            *tables = Tables { round: tables.round.wrapping_add(1), ..Tables::default() };
        }
    }

    /// Keeps the claims of a token that was verified in `round`.
    pub(super) fn keep(&self, token: &str, claims: Arc<Claims>, round: u64, now_s: u64) {
        let mut tables = self.shard(token).write();
        if tables.round != round {
            return;
        }
        let is_old = now_s.abs_diff(tables.young_since_s) >= GENERATION_S;
        let mut forgotten = HashMap::new();
        if tables.young_bytes * SHARDS
            >= if is_old { GENERATION_BYTES } else { MAX_GENERATION_BYTES }
        {
            let young = std::mem::take(&mut tables.young);
            forgotten = std::mem::replace(&mut tables.old, young);
            (tables.young_bytes, tables.young_since_s) = (0, now_s);
        }
        // The strings of the claims are shorter than the token.
        tables.young_bytes += 2 * token.len() + size_of::<Claims>();
        tables.young.insert(token.into(), claims);
        // Freeing a generation takes milliseconds, so the lock is released first.
        drop((tables, forgotten));
    }

    fn shard(&self, token: &str) -> &RwLock<Tables> {
        let end = &token.as_bytes()[token.len().saturating_sub(SHARD_KEY_BYTES)..];
        &self.shards[self.hasher.hash_one(end) as usize % SHARDS].0
    }
}

#[cfg(test)]
mod tests {
    use base::RoomId;

    use super::*;
    use crate::{Capability, MAX_TOKEN_BYTES};

    fn claims() -> Arc<Claims> {
        Arc::new(Claims::of_signed_url(&RoomId::parse("live/c").unwrap(), Capability::Watch, 7))
    }

    #[test]
    fn tokens_of_a_large_audience_stay_verified() {
        for (viewers, length) in [(50_000, 300), (2_000, MAX_TOKEN_BYTES)] {
            let verified = Verified::default();
            let tokens: Vec<_> = (0..viewers).map(|n| format!("{n:0length$}")).collect();
            tokens.iter().for_each(|token| verified.keep(token, claims(), 0, 1_000));
            for now_s in [1_020, 1_040, 1_060] {
                assert!(tokens.iter().all(|token| verified.get(token, now_s).is_some()));
            }
        }
    }

    #[test]
    fn unused_tokens_are_forgotten() {
        for (step_s, limit) in [(1, GENERATION_BYTES), (0, MAX_GENERATION_BYTES)] {
            let (verified, padding) = (Verified::default(), "x".repeat(MAX_TOKEN_BYTES));
            verified.keep("unused", claims(), 0, 0);
            verified.keep("used", claims(), 0, 0);
            for n in 0..(2 * limit / MAX_TOKEN_BYTES) as u64 {
                verified.keep(&format!("{padding}{n}"), claims(), 0, n * step_s);
                assert!(verified.get("used", n * step_s).is_some());
            }
            assert!(verified.get("unused", 0).is_none());
        }
    }

    #[test]
    fn change_of_keys_forgets_all() {
        let verified = Verified::default();
        verified.keep("mine", claims(), 0, 0);
        verified.clear();
        assert!(verified.get("mine", 0).is_none());
        verified.keep("mine", claims(), 0, 0);
        assert!(verified.get("mine", 0).is_none(), "verified by keys that are gone");
    }
}
