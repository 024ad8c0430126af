//! Publish keys: hashes of secrets, each for one room, and the terms of those that have some.
//!
//! In: commands from [`State::apply`], requests of the leader. Out: whether a secret opens a room. Time
//! comes in with the commands and requests.

use std::net::IpAddr;

use serde::{Deserialize, Serialize};
use wire::RoomId;
use wire::control::{
    KeyDetails, KeyId, KeyInfo, KeyTerms, KeyVerdict, Refusal, Response, SecretHash,
};

use super::{MAX_KEYS, MAX_KEYS_PER_ROOM, State};
use crate::command::CLOCK_START_UNIX_S;

/// A key that is kept.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Key {
    pub(super) room: RoomId,
    pub(super) hash: SecretHash,
    pub(super) created_s: u64,
}

impl Key {
    pub(super) const fn created_unix_s(&self) -> u64 {
        self.created_s.saturating_add(CLOCK_START_UNIX_S)
    }
}

/// The terms of a key, and the push that has used it if it is for one.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Terms {
    pub(super) terms: KeyTerms,
    pub(super) used_by: Option<u64>,
}

/// Verdict on a push that brings a secret.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum KeyCheck {
    /// This is the answer.
    Decided(KeyVerdict),
    /// The key is for one push; the answer comes once it is used up.
    Consumes(KeyId),
}

impl State {
    /// Up to `limit` keys after `after`, of one room or of all.
    #[must_use]
    pub fn keys(&self, room: Option<&RoomId>, after: Option<KeyId>, limit: usize) -> Vec<KeyInfo> {
        let from = after.map_or(Some(0), |id| id.0.checked_add(1));
        let Some(from) = from.map(KeyId) else { return Vec::new() };
        let info = |(id, key): (&KeyId, &Key)| self.key_info(*id, key);
        match room {
            None => self.keys.range(from..).take(limit).map(info).collect(),
            Some(room) => {
                let ids = self.room_keys.get(room).into_iter().flat_map(|ids| ids.range(from..));
                ids.filter_map(|id| self.keys.get_key_value(id)).take(limit).map(info).collect()
            }
        }
    }

    /// The key of the room whose secret has this hash. Compares with every key of the room, each in constant
    /// time.
    #[must_use]
    pub fn find_key(&self, room: &RoomId, hash: &SecretHash) -> Option<KeyInfo> {
        let ids = self.room_keys.get(room).into_iter().flatten();
        let found = ids.fold(None, |found, id| match self.keys.get(id) {
            Some(key) if key.hash == *hash => Some((*id, key)),
            _ => found,
        });
        found.map(|(id, key)| self.key_info(id, key))
    }

    fn key_info(&self, id: KeyId, key: &Key) -> KeyInfo {
        KeyInfo {
            id,
            room: key.room.clone(),
            created_unix_s: self.creation_time(key, self.redating()),
        }
    }

    /// Whether a secret with this hash opens the room on no terms. Compares with every key of the room,
    /// each in constant time.
    #[must_use]
    pub fn accepts_key(&self, room: &RoomId, hash: &SecretHash) -> bool {
        let ids = self.room_keys.get(room).into_iter().flatten();
        let keys = ids.filter(|id| !self.terms.contains_key(id)).filter_map(|id| self.keys.get(id));
        keys.fold(false, |found, key| found | (key.hash == *hash))
    }

    /// As [`State::keys`], with their terms.
    #[must_use]
    pub fn key_details(
        &self,
        room: Option<&RoomId>,
        after: Option<KeyId>,
        limit: usize,
    ) -> Vec<KeyDetails> {
        let details = |info: KeyInfo| match self.key_terms(info.id, self.redating()) {
            None => KeyDetails { info, terms: KeyTerms::default(), is_used: false },
            Some(Terms { terms, used_by }) => {
                KeyDetails { info, terms, is_used: used_by.is_some() }
            }
        };
        self.keys(room, after, limit).into_iter().map(details).collect()
    }

    /// Verdict on the push `push` from `address` with a secret of this hash at `now_s`, in seconds since 1970.
    /// Compares with every key of the room, each in constant time.
    #[must_use]
    pub fn check_key(
        &self,
        room: &RoomId,
        hash: &SecretHash,
        now_s: u64,
        address: IpAddr,
        push: u64,
    ) -> KeyCheck {
        let ids = self.room_keys.get(room).into_iter().flatten();
        // All of them are looked at; of twins, which are never made, the last one counts.
        let found = ids.fold(None, |found, id| match self.keys.get(id) {
            Some(key) if key.hash == *hash => Some(id),
            _ => found,
        });
        let Some(id) = found else { return KeyCheck::Decided(KeyVerdict::Unknown) };
        let Some(Terms { terms, used_by }) = self.key_terms(*id, self.redating()) else {
            return KeyCheck::Decided(KeyVerdict::Opens);
        };
        match (terms.verdict(now_s, address), used_by) {
            (KeyVerdict::Opens, Some(by)) if terms.once && by != push => {
                KeyCheck::Decided(KeyVerdict::Used)
            }
            (KeyVerdict::Opens, None) if terms.once => KeyCheck::Consumes(*id),
            (verdict, _) => KeyCheck::Decided(verdict),
        }
    }

    pub(super) fn create_key(
        &mut self,
        id: KeyId,
        room: RoomId,
        hash: SecretHash,
        now_s: u64,
    ) -> Result<Response, Refusal> {
        if let Some(key) = self.keys.get(&id) {
            return if key.room == room && key.hash == hash {
                Ok(Response::Done)
            } else {
                Err(Refusal::Conflict(format!("publish key {id} exists")))
            };
        }
        if self.keys.len() >= MAX_KEYS {
            return Err(Refusal::Overloaded(format!(
                "the cluster has reached its limit of {MAX_KEYS} publish keys"
            )));
        }
        let of_room = self.room_keys.get(&room).map_or(0, |ids| ids.len());
        if of_room >= MAX_KEYS_PER_ROOM {
            return Err(Refusal::Conflict(format!(
                "room {room} has reached its limit of {MAX_KEYS_PER_ROOM} publish keys; revoke \
                 one first"
            )));
        }
        self.room_keys.entry(room.clone()).or_default().insert(id);
        self.keys
            .insert(id, Key { room, hash, created_s: now_s.saturating_sub(CLOCK_START_UNIX_S) });
        Ok(Response::Done)
    }

    pub(super) fn store_key(
        &mut self,
        id: KeyId,
        room: RoomId,
        hash: SecretHash,
        terms: KeyTerms,
        replaces: Option<(KeyId, u32)>,
        now_s: u64,
    ) -> Result<Response, Refusal> {
        terms.check().map_err(Refusal::Invalid)?;
        let is_repeat = self.keys.contains_key(&id);
        if let Some((old, _)) = replaces
            && !is_repeat
            && self.keys.get(&old).is_none_or(|key| key.room != room)
        {
            return Err(Refusal::UnknownKey(old));
        }
        self.create_key(id, room, hash, now_s)?;
        if is_repeat {
            return Ok(Response::Done);
        }
        if terms != KeyTerms::default() {
            self.terms.insert(id, Terms { terms, used_by: None });
        }
        if let Some((old, overlap_s)) = replaces {
            let until_s = now_s.saturating_add(overlap_s.into());
            let old = self
                .terms
                .entry(old)
                .or_insert_with(|| Terms { terms: KeyTerms::default(), used_by: None });
            let until = old.terms.until_unix_s.get_or_insert(until_s);
            *until = (*until).min(until_s);
        }
        Ok(Response::Done)
    }

    pub(super) fn use_key(&mut self, id: KeyId, push: u64) -> Result<Response, Refusal> {
        if !self.keys.contains_key(&id) {
            return Ok(Response::Key(KeyVerdict::Unknown));
        }
        match self.terms.get_mut(&id) {
            Some(Terms { terms, used_by }) if terms.once => {
                let by = *used_by.get_or_insert(push);
                let verdict = if by == push { KeyVerdict::Opens } else { KeyVerdict::Used };
                Ok(Response::Key(verdict))
            }
            _ => Ok(Response::Key(KeyVerdict::Opens)),
        }
    }

    pub(super) fn revoke_key(&mut self, id: KeyId) -> Result<Response, Refusal> {
        let key = self.keys.remove(&id).ok_or(Refusal::UnknownKey(id))?;
        self.terms.remove(&id);
        if let Some(ids) = self.room_keys.get_mut(&key.room) {
            ids.remove(&id);
            if ids.is_empty() {
                self.room_keys.remove(&key.room);
            }
        }
        Ok(Response::Done)
    }
}
