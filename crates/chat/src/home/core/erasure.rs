//! Erasure of a user from the memory of a room's home and, by a `clear` item, from its edges and members.
//!
//! Only rooms that hold something of the user get that item: it names the user.

use std::sync::Arc;

use wire::room::model::Clear;
use wire::room::{Body, Item};

use super::{Core, Now, Output, RetainedState};
use crate::backlog::has_text;

/// An erased user.
#[derive(Debug, Clone)]
pub(crate) struct Erasure {
    pub(crate) uid: String,
    /// Time of the erasure, in milliseconds since 1970.
    pub(crate) at_unix_ms: u64,
}

impl RetainedState {
    /// Whether it holds items of this user.
    pub(crate) fn involves(&self, uid: &str) -> bool {
        self.backlog.all().chain(self.backlog.pinned()).any(|item| item.involves(uid))
    }
}

impl Core {
    /// Erases a user. Returns false while the room is not ready for it.
    pub(crate) fn erase(&mut self, now: Now, uid: &str, out: &mut Vec<Output>) -> bool {
        if self.recovery.is_some() || !self.knows_state() {
            return false;
        }
        let pin = self.state.get("pin");
        let is_pinned = self.items_of(uid).any(|item| has_text(item, pin));
        let has_items = self.items_of(uid).next().is_some();
        let has_reports = self.reports.erase(uid);
        self.drop_held(now, uid, out);
        self.gifts.erase(uid);
        self.inherited.erase(uid);
        self.cids.remove_keys(|(user, _)| user == uid);
        self.addresses.remove_keys(|user| user == uid);
        self.last_spoke_ms.remove_keys(|user| user == uid);
        if has_items || has_reports {
            self.announce_erasure(now, uid.to_owned(), out);
        }
        if is_pinned {
            // Removing a key cannot fail.
            let _ =
                self.set(now, wire::room::relay::Rank::Backend, "pin", String::new(), None, out);
        }
        true
    }

    /// Takes the recent erasures of this node, before an edge brings the room's past, which may have missed them.
    pub(crate) fn set_missed_erasures(&mut self, erasures: Vec<Erasure>) {
        self.missed_erasures = erasures;
    }

    /// Applies those to the past that the edges have brought.
    pub(super) fn erase_missed(&mut self, now: Now, out: &mut Vec<Output>) {
        for Erasure { uid, at_unix_ms } in std::mem::take(&mut self.missed_erasures) {
            if self.items_of(&uid).any(|item| item.ts <= at_unix_ms) {
                self.erase(now, &uid, out);
            }
        }
    }

    /// Announces those that concern `items`, which only a late edge and its members have.
    pub(super) fn erase_late(&mut self, now: Now, items: &[Arc<Item>], out: &mut Vec<Output>) {
        for Erasure { uid, at_unix_ms } in std::mem::take(&mut self.missed_erasures) {
            let is_erased = |item: &Arc<Item>| item.involves(&uid) && item.ts <= at_unix_ms;
            // The item would also erase what the user has said since.
            if items.iter().any(is_erased) && self.items_of(&uid).next().is_none() {
                self.announce_erasure(now, uid, out);
            }
        }
    }

    fn announce_erasure(&mut self, now: Now, uid: String, out: &mut Vec<Output>) {
        self.place(now, None, Body::Clear(Clear { uid, erased: true }), out);
    }

    fn items_of<'a>(&'a self, uid: &'a str) -> impl Iterator<Item = &'a Arc<Item>> {
        let all = self.ring.iter().chain(self.backlog.all()).chain(self.backlog.pinned());
        all.filter(move |item| item.involves(uid))
    }
}
