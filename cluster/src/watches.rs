//! Watchers of rooms, and the changes that each has yet to receive.
//!
//! In: subscriptions and changes. Out, for each watcher, the names of changed items. Pure.
//!
//! Pending are names, not events: a room that changes five times before its watcher reads is pending once, and
//! sent in its newest state. So what is kept for a watcher is bounded by what it subscribed to, a slow one skips states
//! instead of losing rooms, and there is no queue to overflow.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use wire::control::DenialTarget;
use wire::{NodeId, RoomId};

/// Most rooms one watcher may subscribe to; a further one is refused.
pub(crate) const MAX_ROOMS_PER_WATCHER: usize = 65_536;

/// Names a watcher.
pub(crate) type WatcherId = u64;

/// All watchers of one control node.
#[derive(Debug, Default)]
pub(crate) struct Watches {
    next: WatcherId,
    watchers: BTreeMap<WatcherId, Watcher>,
    by_room: HashMap<RoomId, BTreeSet<WatcherId>>,
}

#[derive(Debug, Default)]
struct Watcher {
    /// Each with whether its records are watched too.
    rooms: BTreeMap<RoomId, bool>,
    changed_rooms: BTreeSet<RoomId>,
    changed_nodes: BTreeSet<NodeId>,
    changed_denials: BTreeSet<DenialTarget>,
    changed_values: BTreeSet<Value>,
    /// [`Change::Resync`] is pending.
    resync: bool,
    /// [`Change::Synced`] is pending.
    synced: bool,
}

/// Parts of the state that are sent whole.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Value {
    Sources,
    Facts,
}

impl Value {
    const ALL: [Self; 2] = [Self::Sources, Self::Facts];
}

/// A change to send to a watcher.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Change {
    /// Everything follows anew.
    Resync,
    /// This row of the node table.
    Node(NodeId),
    /// Whether this is denied.
    Denial(DenialTarget),
    /// Place of this room.
    Room(RoomId),
    /// Records of this room.
    Records(RoomId),
    Value(Value),
    /// Everything has followed.
    Synced,
}

impl Watches {
    /// Adds a watcher. Everything but rooms is pending for it.
    pub(crate) fn add(
        &mut self,
        nodes: impl Iterator<Item = NodeId>,
        denylist: impl Iterator<Item = DenialTarget>,
    ) -> WatcherId {
        self.next += 1;
        let watcher = Watcher {
            changed_nodes: nodes.collect(),
            changed_denials: denylist.collect(),
            changed_values: Value::ALL.into(),
            resync: true,
            synced: true,
            ..Watcher::default()
        };
        self.watchers.insert(self.next, watcher);
        self.next
    }

    pub(crate) fn remove(&mut self, id: WatcherId) {
        for room in
            self.watchers.remove(&id).into_iter().flat_map(|watcher| watcher.rooms.into_keys())
        {
            self.unlist(&room, id);
        }
    }

    /// Subscribes; the room is pending then. False if the watcher has too many.
    pub(crate) fn subscribe(&mut self, id: WatcherId, room: RoomId, has_records: bool) -> bool {
        let Some(watcher) = self.watchers.get_mut(&id) else { return false };
        if watcher.rooms.len() >= MAX_ROOMS_PER_WATCHER && !watcher.rooms.contains_key(&room) {
            return false;
        }
        watcher.rooms.insert(room.clone(), has_records);
        watcher.changed_rooms.insert(room.clone());
        self.by_room.entry(room).or_default().insert(id);
        true
    }

    pub(crate) fn unsubscribe(&mut self, id: WatcherId, room: &RoomId) {
        if let Some(watcher) = self.watchers.get_mut(&id) {
            watcher.rooms.remove(room);
            watcher.changed_rooms.remove(room);
            self.unlist(room, id);
        }
    }

    /// A room changed. Returns the watchers for which it is pending now.
    pub(crate) fn room_changed(
        &mut self,
        room: &RoomId,
    ) -> impl Iterator<Item = WatcherId> + use<> {
        let ids = self.by_room.get(room).cloned().unwrap_or_default();
        for id in &ids {
            if let Some(watcher) = self.watchers.get_mut(id) {
                watcher.changed_rooms.insert(room.clone());
            }
        }
        ids.into_iter()
    }

    /// A row of the node table changed: it is pending for all watchers.
    pub(crate) fn node_changed(&mut self, node: &NodeId) {
        for watcher in self.watchers.values_mut() {
            watcher.changed_nodes.insert(node.clone());
        }
    }

    /// A denial was set or lifted: it is pending for all watchers.
    pub(crate) fn denial_changed(&mut self, on: &DenialTarget) {
        for watcher in self.watchers.values_mut() {
            watcher.changed_denials.insert(on.clone());
        }
    }

    /// A value changed: it is pending for all watchers.
    pub(crate) fn value_changed(&mut self, value: Value) {
        for watcher in self.watchers.values_mut() {
            watcher.changed_values.insert(value);
        }
    }

    /// Everything may have changed: everything is pending for all watchers.
    pub(crate) fn all_changed(
        &mut self,
        nodes: impl Iterator<Item = NodeId>,
        denylist: impl Iterator<Item = DenialTarget>,
    ) {
        let (nodes, denylist): (BTreeSet<NodeId>, BTreeSet<DenialTarget>) =
            (nodes.collect(), denylist.collect());
        for watcher in self.watchers.values_mut() {
            watcher.changed_rooms = watcher.rooms.keys().cloned().collect();
            watcher.changed_values = Value::ALL.into();
            watcher.changed_nodes = nodes.clone();
            watcher.changed_denials = denylist.clone();
            (watcher.resync, watcher.synced) = (true, true);
        }
    }

    /// Takes about `most` pending changes of a watcher, in the order in which they are sent.
    pub(crate) fn take(&mut self, id: WatcherId, most: usize) -> Vec<Change> {
        let mut taken = Vec::new();
        let Some(watcher) = self.watchers.get_mut(&id) else { return taken };
        if std::mem::take(&mut watcher.resync) {
            taken.push(Change::Resync);
        }
        while taken.len() < most {
            if let Some(node) = watcher.changed_nodes.pop_first() {
                taken.push(Change::Node(node));
            } else if let Some(on) = watcher.changed_denials.pop_first() {
                taken.push(Change::Denial(on));
            } else if let Some(value) = watcher.changed_values.pop_first() {
                taken.push(Change::Value(value));
            } else if let Some(room) = watcher.changed_rooms.pop_first() {
                let records = (watcher.rooms.get(&room) == Some(&true)).then(|| room.clone());
                taken.push(Change::Room(room));
                taken.extend(records.map(Change::Records));
            } else if std::mem::take(&mut watcher.synced) {
                taken.push(Change::Synced);
            } else {
                break;
            }
        }
        taken
    }

    pub(crate) fn len(&self) -> usize {
        self.watchers.len()
    }

    fn unlist(&mut self, room: &RoomId, id: WatcherId) {
        if let Some(ids) = self.by_room.get_mut(room) {
            ids.remove(&id);
            if ids.is_empty() {
                self.by_room.remove(room);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn room(i: usize) -> RoomId {
        RoomId::new("live", &format!("r{i}")).unwrap()
    }

    fn node(text: &str) -> NodeId {
        NodeId::new(text).unwrap()
    }

    #[test]
    fn watcher_gets_each_change_once() {
        let mut watches = Watches::default();
        let on = DenialTarget::Token("j".to_owned());
        let id = watches.add([node("o1")].into_iter(), [on.clone()].into_iter());
        assert!(watches.subscribe(id, room(1), false));
        let first = watches.take(id, 10);
        assert_eq!(
            first,
            [
                Change::Resync,
                Change::Node(node("o1")),
                Change::Denial(on.clone()),
                Change::Value(Value::Sources),
                Change::Value(Value::Facts),
                Change::Room(room(1)),
                Change::Synced
            ]
        );
        watches.denial_changed(&on);
        watches.denial_changed(&on);
        assert_eq!(watches.take(id, 10), [Change::Denial(on)]);
        assert_eq!(watches.take(id, 10), []);
        for _ in 0..5 {
            assert_eq!(watches.room_changed(&room(1)).collect::<Vec<_>>(), [id]);
        }
        assert_eq!(watches.room_changed(&room(2)).count(), 0, "not subscribed");
        assert_eq!(watches.take(id, 10), [Change::Room(room(1))]);
    }

    #[test]
    fn remaining_changes_follow_in_the_next_batch() {
        let mut watches = Watches::default();
        let id = watches.add(std::iter::empty(), std::iter::empty());
        (0..100).for_each(|i| assert!(watches.subscribe(id, room(i), false)));
        let mut rooms = 0;
        loop {
            let taken = watches.take(id, 7);
            if taken.is_empty() {
                break;
            }
            rooms += taken.iter().filter(|change| matches!(change, Change::Room(_))).count();
        }
        assert_eq!(rooms, 100);
    }

    #[test]
    fn snapshot_causes_a_resync() {
        let mut watches = Watches::default();
        let id = watches.add(std::iter::empty(), std::iter::empty());
        watches.subscribe(id, room(1), true);
        watches.take(id, 10);
        watches.all_changed([node("o2")].into_iter(), std::iter::empty());
        assert_eq!(
            watches.take(id, 10),
            [
                Change::Resync,
                Change::Node(node("o2")),
                Change::Value(Value::Sources),
                Change::Value(Value::Facts),
                Change::Room(room(1)),
                Change::Records(room(1)),
                Change::Synced
            ]
        );
    }

    #[test]
    fn removed_watcher_leaves_no_state() {
        let mut watches = Watches::default();
        let id = watches.add(std::iter::empty(), std::iter::empty());
        watches.subscribe(id, room(1), false);
        watches.subscribe(id, room(2), false);
        watches.unsubscribe(id, &room(1));
        assert_eq!(watches.by_room.len(), 1);
        watches.remove(id);
        assert!(watches.by_room.is_empty() && watches.watchers.is_empty());
        assert!(!watches.subscribe(id, room(1), false));
        assert_eq!(watches.take(id, 10), []);
    }

    #[test]
    fn subscriptions_of_a_watcher_are_bounded() {
        let mut watches = Watches::default();
        let id = watches.add(std::iter::empty(), std::iter::empty());
        (0..MAX_ROOMS_PER_WATCHER).for_each(|i| assert!(watches.subscribe(id, room(i), false)));
        assert!(!watches.subscribe(id, room(MAX_ROOMS_PER_WATCHER), false));
        assert!(watches.subscribe(id, room(0), false), "what it has, it keeps");
    }
}
