//! The rules of access to rooms, indexed so that a request needs no allocation to find its own. Pure.

use std::collections::HashMap;

use base::RoomId;
use wire::control::RoomRule;

/// Rules by `app/name`, or by `app` alone.
#[derive(Debug, Default)]
pub(crate) struct RoomRules(HashMap<String, Rules>);

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
struct Rules {
    is_private: bool,
    is_public: bool,
    /// The last second of a closure, since 1970.
    closed_until_s: Option<u64>,
}

impl RoomRules {
    /// Sets a rule until a time, or removes it. Only a closure expires.
    pub(crate) fn set(&mut self, rooms: &str, rule: RoomRule, until_s: Option<u64>) {
        let key = rooms.strip_suffix("/*").unwrap_or(rooms);
        let rules = self.0.entry(key.to_owned()).or_default();
        match rule {
            RoomRule::Private => rules.is_private = until_s.is_some(),
            RoomRule::Public => rules.is_public = until_s.is_some(),
            RoomRule::Closed => rules.closed_until_s = until_s,
        }
        if *rules == Rules::default() {
            self.0.remove(key);
        }
    }

    /// The visibility that is set for exactly these rooms.
    pub(crate) fn own_visibility(&self, rooms: &str) -> Option<bool> {
        let rules = self.0.get(rooms.strip_suffix("/*").unwrap_or(rooms))?;
        (rules.is_private || rules.is_public).then_some(!rules.is_private)
    }

    pub(crate) fn visibilities(&self) -> Vec<(String, bool)> {
        let name = |key: &String| if key.contains('/') { key.clone() } else { format!("{key}/*") };
        self.0.keys().filter_map(|key| Some((name(key), self.own_visibility(key)?))).collect()
    }

    pub(crate) fn is_public(&self, room: &RoomId) -> Option<bool> {
        self.own_visibility(room.as_str()).or_else(|| self.own_visibility(room.app()))
    }

    pub(crate) fn is_closed(&self, room: &RoomId, now_s: u64) -> bool {
        let until_s = self.0.get(room.as_str()).and_then(|rules| rules.closed_until_s);
        until_s.is_some_and(|until_s| now_s <= until_s)
    }

    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }
}

#[cfg(test)]
mod tests {
    use RoomRule::{Closed, Private, Public};

    use super::*;

    #[test]
    fn room_overrides_app_and_rules_are_independent() {
        let [free, paid, other] =
            ["shop/free", "shop/paid", "live/paid"].map(|room| RoomId::parse(room).unwrap());
        let mut rules = RoomRules::default();
        rules.set("shop/*", Private, Some(0));
        rules.set("shop/free", Public, Some(0));
        assert_eq!(
            [&free, &paid, &other].map(|it| rules.is_public(it)),
            [Some(true), Some(false), None]
        );

        rules.set("shop/free", Closed, Some(100));
        assert!(rules.is_closed(&free, 100) && !rules.is_closed(&free, 101));
        rules.set("shop/free", Closed, None);
        assert_eq!(rules.is_public(&free), Some(true), "reopening keeps the visibility");

        rules.set("shop/free", Private, Some(0));
        assert_eq!(rules.is_public(&free), Some(false), "between the two writes of a change");
        [Private, Public].into_iter().for_each(|rule| rules.set("shop/free", rule, None));
        assert_eq!(rules.len(), 1);
    }
}
