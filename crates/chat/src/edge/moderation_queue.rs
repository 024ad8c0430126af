//! Messages for moderators alone: those that wait for review, and reports. Pure.
//!
//! In: what the home sends outside of the room's order. Out: what is new since the last tick, and all that waits,
//! for a moderator that joins.

use std::collections::VecDeque;
use std::sync::Arc;

use wire::room::{Body, Item};

/// Messages remembered; beyond, the oldest is forgotten. The home holds fewer.
const MAX_HELD: usize = 256;
/// Reports remembered, apart from messages so that they displace none.
const MAX_REPORTS: usize = 20;
/// Longest time for which one is remembered: the home says when it is over, unless it has gone.
const HELD_MS: u64 = 660_000;

/// See the module.
#[derive(Debug, Default)]
pub(crate) struct ModerationQueue {
    held: VecDeque<(u64, Arc<Item>)>,
    reports: VecDeque<(u64, Arc<Item>)>,
    new: Vec<Arc<Item>>,
}

impl ModerationQueue {
    /// Takes what is for moderators; gives back what is for all members.
    pub(crate) fn apply(&mut self, now_ms: u64, item: Arc<Item>) -> Option<Arc<Item>> {
        match &item.body {
            Some(body @ (Body::Wait(_) | Body::Report(_))) => {
                let (queue, limit) = match body {
                    Body::Wait(_) => (&mut self.held, MAX_HELD),
                    _ => (&mut self.reports, MAX_REPORTS),
                };
                if queue.iter().any(|(_, known)| known.id == item.id) {
                    return None;
                }
                queue.push_back((now_ms, Arc::clone(&item)));
                if queue.len() > limit {
                    queue.pop_front();
                }
            }
            // With an offset it would refer to a message that all members have seen.
            Some(Body::Del(del)) if item.o.is_none() => {
                self.held.retain(|(_, known)| !del.ids.contains(&known.id));
            }
            _ => return Some(item),
        }
        self.new.push(item);
        None
    }

    /// Forgets what no home remembers.
    pub(crate) fn expire(&mut self, now_ms: u64) {
        self.held.retain(|(at, _)| at + HELD_MS > now_ms);
        self.reports.retain(|(at, _)| at + HELD_MS > now_ms);
    }

    /// Forgets the messages of an erased user, and the reports that quote them.
    pub(crate) fn erase(&mut self, uid: &str) {
        self.held.retain(|(_, item)| !item.involves(uid));
        self.reports.retain(|(_, item)| !item.involves(uid));
        self.new.retain(|item| !item.involves(uid));
    }

    /// Whether there is something to tell.
    pub(crate) fn has_new(&self) -> bool {
        !self.new.is_empty()
    }

    /// Takes the items for the next tick.
    pub(crate) fn take_new(&mut self) -> Vec<Item> {
        self.new.drain(..).map(Arc::unwrap_or_clone).collect()
    }

    /// All that waits.
    pub(crate) fn pending(&self) -> impl Iterator<Item = Item> {
        self.held.iter().chain(&self.reports).map(|(_, item)| Item::clone(item))
    }
}

#[cfg(test)]
mod tests {
    use wire::room::model::{Chat, Del};

    use super::*;

    fn item(id: &str, body: Body) -> Arc<Item> {
        Arc::new(Item { body: Some(body), id: id.into(), o: None, ts: 0 })
    }

    #[test]
    fn held_messages_wait_for_decision() {
        let mut queue = ModerationQueue::default();
        let wait = |id| item(id, Body::Wait(Chat::default()));
        let chat = item("c", Body::Chat(Chat::default()));
        assert!(queue.apply(0, Arc::clone(&chat)).is_some_and(|item| item == chat));
        for id in ["a", "b", "a"] {
            assert_eq!(queue.apply(0, wait(id)), None);
        }
        assert_eq!((queue.take_new().len(), queue.has_new()), (2, false));
        let gone = item("d", Body::Del(Del { ids: vec!["a".into()] }));
        assert_eq!(queue.apply(1, gone), None);
        assert_eq!(queue.take_new().len(), 1);
        assert_eq!(queue.pending().map(|item| item.id).collect::<Vec<_>>(), ["b"]);
        queue.expire(HELD_MS);
        assert_eq!(queue.pending().count(), 0);
    }
}
