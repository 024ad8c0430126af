//! Keys of a room's state: their limits, versions and ends.

use wire::room::Body;
use wire::room::model::Set;
use wire::room::relay::{Rank, RoomState};

use super::{Core, Now, Output};
use crate::home::records::Name;

/// Keys of a room, besides [`BUILT_IN`]; a further one is refused.
const MAX_KEYS: usize = 64;
/// Keys that Tidewater itself reads.
const BUILT_IN: [&str; 5] = ["mode", "pin", "level", "delay_s", "events"];
/// The longest key, in bytes.
const MAX_KEY_BYTES: usize = 64;
/// The longest value, in bytes.
const MAX_VALUE_BYTES: usize = 4096;

impl Core {
    /// Sets a key; an empty value removes it.
    pub(super) fn set(
        &mut self,
        now: Now,
        by: Rank,
        key: &str,
        value: String,
        ttl_s: Option<u32>,
        out: &mut Vec<Output>,
    ) -> Result<(), &'static str> {
        if key.is_empty() || key.len() > MAX_KEY_BYTES || value.len() > MAX_VALUE_BYTES {
            return Err("a key must be 1 to 64 bytes long, and a value at most 4096");
        }
        if ttl_s == Some(0) {
            return Err("ttl must be at least 1 second");
        }
        let counted = self
            .state
            .keys
            .iter()
            .filter(|(known, ..)| known != key && !BUILT_IN.contains(&known.as_str()));
        if !value.is_empty() && !BUILT_IN.contains(&key) && counted.count() >= MAX_KEYS {
            return Err("the room already has 64 keys; remove one by setting an empty value");
        }
        let floor = (by < Rank::Host).then(|| self.protected_value(key).to_owned());
        let set = self.change_key(now, key, value, out);
        if let Some(floor) = floor.filter(|_| !set.v.is_empty()) {
            self.persistence.key_floors.insert(key.to_owned(), floor);
        }
        if let Some(ttl_s) = ttl_s.filter(|_| !set.v.is_empty()) {
            self.persistence.key_ends.insert(key.to_owned(), now.unix_ms + u64::from(ttl_s) * 1000);
        }
        self.place(now, None, Body::Set(set), out);
        Ok(())
    }

    /// The value that the host or the back-end gave a key; empty if only moderators have set it.
    pub(super) fn protected_value(&self, key: &str) -> &str {
        self.persistence.key_floors.get(key).map_or_else(|| self.state.get(key), String::as_str)
    }

    /// Removes keys whose time is over.
    pub(super) fn expire_keys(&mut self, now: Now, out: &mut Vec<Output>) {
        let ended = self.persistence.key_ends.iter().filter(|(_, end)| **end <= now.unix_ms);
        for key in ended.map(|(key, _)| key.clone()).collect::<Vec<_>>() {
            let set = self.change_key(now, &key, String::new(), out);
            self.announce(now, set, out);
        }
    }

    /// Tells members of the keys that differ from a state they have seen.
    pub(super) fn announce_keys(&mut self, now: Now, seen: &RoomState, out: &mut Vec<Output>) {
        let changed = self.state.keys.iter().filter(|(key, value, _)| seen.get(key) != value);
        let removed = seen
            .keys
            .iter()
            .filter(|(key, value, _)| !value.is_empty() && self.state.get(key).is_empty());
        let removed = removed.map(|(key, _, version)| (key.clone(), String::new(), version + 1));
        for (k, v, ver) in changed.cloned().chain(removed).collect::<Vec<_>>() {
            self.announce(now, Set { k, v, ver }, out);
        }
    }

    fn announce(&mut self, now: Now, set: Set, out: &mut Vec<Output>) {
        // An order that has not begun stays so: edges may still bring its past.
        if !self.edges.is_empty() || self.ring.head() > 0 {
            self.place(now, None, Body::Set(set), out);
        }
    }

    fn change_key(&mut self, now: Now, key: &str, value: String, out: &mut Vec<Output>) -> Set {
        let known = self.state.keys.iter().find(|(known, ..)| known == key);
        let ver = known.map_or(self.persistence.last_removal.version, |(.., ver)| *ver) + 1;
        let set = Set { k: key.to_owned(), v: value, ver };
        self.state.set(&set);
        self.drop_empty_keys();
        self.persistence.key_ends.remove(key);
        self.persistence.key_floors.remove(key);
        match set.v.is_empty() {
            true => self.mark_removed(now, Name::Key(set.k.clone())),
            false => self.persistence.mark(Name::Key(set.k.clone())),
        }
        // Current edges take the change from its item.
        out.push(Output::StateForOlderEdges);
        set
    }

    /// Forgets removed keys; set again, they go on above their versions.
    pub(super) fn drop_empty_keys(&mut self) {
        let highest = &mut self.persistence.last_removal.version;
        for (.., version) in self.state.keys.extract_if(.., |(_, value, _)| value.is_empty()) {
            *highest = version.max(*highest);
        }
    }
}
