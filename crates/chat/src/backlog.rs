//! Items for new members: the last messages however old, application events within their time to live, and gifts
//! for hosts. Pure.
//!
//! The home and every edge keep one from the room's items. A new home unites those of the edges with the stored
//! history.

use std::collections::{HashSet, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use prost::Message as _;
use wire::room::{Body, Item};

use crate::gift_log::GiftLog;

/// Limits of messages; beyond them the oldest goes, here and below.
const CHAT: Limit = Limit { items: 50, bytes: 48 << 10 };
/// Limits of events for all members.
const EVENTS: Limit = Limit { items: 50, bytes: 32 << 10 };
/// Limits of events for one member, in the whole room.
const DIRECT: Limit = Limit { items: 2_000, bytes: 512 << 10 };

#[derive(Debug, Clone, Copy)]
struct Limit {
    items: usize,
    bytes: usize,
}

/// See the module.
#[derive(Debug, Clone, Default)]
pub(crate) struct Backlog {
    chat: Queue,
    events: Queue,
    direct: Queue,
    pub(crate) gifts: GiftLog,
    /// The message whose text is pinned, so that its author is known after it has left `chat`.
    pinned: Option<Arc<Item>>,
}

#[derive(Debug, Clone, Default)]
struct Queue {
    items: VecDeque<Arc<Item>>,
    bytes: usize,
}

impl Backlog {
    /// Takes the next item of the room.
    pub(crate) fn push(&mut self, item: &Arc<Item>) {
        self.gifts.push(item);
        match &item.body {
            Some(Body::Set(set)) if set.k == "pin" => {
                self.pinned = self.chat.items.iter().rfind(|it| has_text(it, &set.v)).cloned();
            }
            Some(Body::Chat(_)) => self.chat.push(item, CHAT),
            Some(Body::App(app)) if app.until.is_some() => match app.to {
                Some(_) => self.direct.push(item, DIRECT),
                None => self.events.push(item, EVENTS),
            },
            Some(Body::Del(_) | Body::Clear(_)) => {
                for queue in [&mut self.chat, &mut self.events, &mut self.direct] {
                    queue.retain(|kept| !item.deletes(kept));
                }
            }
            _ => {}
        }
    }

    /// Takes items of any age and order, deletions among them.
    pub(crate) fn merge(&mut self, items: impl IntoIterator<Item = Arc<Item>>) {
        let mut all: Vec<_> = self.all().cloned().chain(items).collect();
        self.clear_queues();
        all.sort_by_key(|item| (item.ts, item.o));
        let mut seen = HashSet::new();
        all.iter().filter(|item| seen.insert(&item.id)).for_each(|item| self.push(item));
    }

    /// Takes the backlog of the home. Gifts are merged, because homes of earlier releases send none.
    pub(crate) fn replace(&mut self, items: &[Bytes]) {
        self.clear_queues();
        decode(items).for_each(|item| self.push(&item));
    }

    fn clear_queues(&mut self) {
        (self.chat, self.events, self.direct) = Default::default();
    }

    /// The message that was pinned last, if it was known then.
    pub(crate) fn pinned(&self) -> Option<&Arc<Item>> {
        self.pinned.as_ref()
    }

    /// The last messages, oldest first.
    pub(crate) fn chat(&self) -> Vec<Item> {
        self.chat.items.iter().map(|item| Item::clone(item)).collect()
    }

    /// The events that a user is sent when it joins, oldest first.
    pub(crate) fn events(&self, uid: &str, now_unix_ms: u64) -> Vec<Item> {
        let all = self.events.items.iter().chain(&self.direct.items);
        let visible = all.filter(|item| item.is_visible_to(uid, now_unix_ms));
        let mut events: Vec<_> = visible.map(|item| Item::clone(item)).collect();
        events.sort_by_key(|item| (item.ts, item.o));
        events
    }

    pub(crate) fn all(&self) -> impl Iterator<Item = &Arc<Item>> {
        let queues = [&self.chat, &self.events, &self.direct].into_iter();
        queues.flat_map(|queue| &queue.items).chain(self.gifts.combos())
    }

    /// All items, for another node.
    pub(crate) fn encode(&self) -> Vec<Bytes> {
        let totals = self.gifts.totals_as_items().map(|item| item.encode_shared());
        self.all().map(|item| item.encode_shared()).chain(totals).collect()
    }
}

impl Queue {
    fn push(&mut self, item: &Arc<Item>, limit: Limit) {
        if item.until_unix_ms().is_some() {
            self.retain(|kept| kept.until_unix_ms() > Some(item.ts));
        }
        self.bytes += item.encoded_len();
        self.items.push_back(Arc::clone(item));
        while (self.items.len() > limit.items || self.bytes > limit.bytes)
            && let Some(oldest) = self.items.pop_front()
        {
            self.bytes -= oldest.encoded_len();
        }
    }

    fn retain(&mut self, stays: impl Fn(&Item) -> bool) {
        self.items.retain(|item| {
            let stays = stays(item);
            self.bytes -= if stays { 0 } else { item.encoded_len() };
            stays
        });
    }
}

/// Whether an item is a chat message with this text.
pub(crate) fn has_text(item: &Item, text: &str) -> bool {
    matches!(&item.body, Some(Body::Chat(chat)) if chat.x == text)
}

/// The items of another node that can be read.
pub(crate) fn decode(items: &[Bytes]) -> impl Iterator<Item = Arc<Item>> {
    items.iter().filter_map(|bytes| Item::decode_shared(bytes).ok()).map(Arc::new)
}

#[cfg(test)]
mod tests {
    use wire::room::model::{App, Chat, Del};

    use super::*;

    fn item(o: u64, body: Body) -> Arc<Item> {
        Arc::new(Item { body: Some(body), id: o.to_string(), o: Some(o), ts: o })
    }

    fn chat(o: u64, bytes: usize) -> Arc<Item> {
        item(o, Body::Chat(Chat { x: "x".repeat(bytes), ..Chat::default() }))
    }

    fn times(items: &[Item]) -> Vec<u64> {
        items.iter().map(|item| item.ts).collect()
    }

    #[test]
    fn messages_are_bounded() {
        let mut backlog = Backlog::default();
        (1..=60).for_each(|o| backlog.push(&chat(o, 1)));
        assert_eq!(times(&backlog.chat()), Vec::from_iter(11..=60));
        (61..=63).for_each(|o| backlog.push(&chat(o, 20_000)));
        assert_eq!(times(&backlog.chat()), [62, 63]);
    }

    #[test]
    fn merged_deletions_remove_older_messages() {
        let mut backlog = Backlog::default();
        backlog.push(&chat(3, 1));
        let deletion = item(4, Body::Del(Del { ids: vec!["2".into()] }));
        backlog.merge([deletion, chat(3, 1), chat(2, 1), chat(1, 1)]);
        assert_eq!(times(&backlog.chat()), [1, 3]);
    }

    #[test]
    fn events_reach_their_recipient_until_their_end() {
        let mut backlog = Backlog::default();
        for (o, until, to) in [(1, Some(10), None), (2, Some(20), Some("a")), (3, None, None)] {
            backlog.push(&item(
                o,
                Body::App(App { until, to: to.map(str::to_owned), ..App::default() }),
            ));
        }
        assert_eq!(times(&backlog.events("a", 9)), [1, 2]);
        assert_eq!(times(&backlog.events("b", 9)), [1]);
        assert_eq!(times(&backlog.events("a", 10)), [2]);
    }
}
