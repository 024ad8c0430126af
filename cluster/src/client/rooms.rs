//! The rooms that this node's roles watch: their locations, relays and records.
//!
//! In: events of the node's [watch](super::watch). Out: the latest value for each role, and the subscriptions that the
//! watch needs. A value older than one already seen is left out, so nothing goes back.

use std::collections::{HashMap, HashSet};

use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use wire::control::{Location, Record, WatchRequest};
use wire::{NodeId, Region, RoomId};

use super::{Client, compat};

/// The relay of a room in each region that has one.
pub(super) type Relays = Vec<(Region, NodeId)>;

/// The rooms watched on this node. Each is subscribed to once, however many watch it.
#[derive(Default)]
pub(super) struct Registry {
    rooms: Mutex<HashMap<RoomId, Entry>>,
    /// Rooms whose subscription may have to change.
    touched: Mutex<HashSet<RoomId>>,
    /// Notified when there are [`Self::changes`].
    pub(super) wake: Notify,
}

#[derive(Default)]
struct Entry {
    location: watch::Sender<Option<Location>>,
    relays: watch::Sender<Relays>,
    /// With their revision; none if an older control node has only reported a change.
    records: watch::Sender<(u64, Option<Vec<Record>>)>,
    wants_records: bool,
    watchers: usize,
}

impl Registry {
    fn touch(&self, room: &RoomId) {
        self.touched.lock().insert(room.clone());
        self.wake.notify_one();
    }

    /// Has everything subscribed again, for a new watch stream.
    pub(super) fn touch_all(&self) {
        let watched: Vec<RoomId> = self.rooms.lock().keys().cloned().collect();
        self.touched.lock().extend(watched);
        self.wake.notify_one();
    }

    /// Requests that make a stream's `subscribed` rooms those watched.
    pub(super) fn changes(&self, subscribed: &mut HashSet<RoomId>) -> Vec<WatchRequest> {
        let touched = std::mem::take(&mut *self.touched.lock());
        let request = |room: RoomId| {
            let wants_records = self.rooms.lock().get(&room).map(|entry| entry.wants_records);
            let Some(wants_records) = wants_records else {
                return subscribed.remove(&room).then_some(WatchRequest::Unsubscribe { room });
            };
            // Also if it is subscribed already: a watch that ended and began anew knows nothing.
            subscribed.insert(room.clone());
            Some(match wants_records {
                true => WatchRequest::SubscribeWithRecords { room },
                false => WatchRequest::Subscribe { room },
            })
        };
        touched.into_iter().filter_map(request).collect()
    }

    pub(super) fn note_records(&self, room: &RoomId, revision: u64, records: Option<Vec<Record>>) {
        if let Some(entry) = self.rooms.lock().get(room) {
            entry.records.send_if_modified(|known| {
                let is_newer = revision > known.0;
                if is_newer {
                    *known = (revision, records);
                }
                is_newer
            });
        }
    }

    /// Takes note of a location, unless it is older than the one known.
    pub(super) fn note(&self, room: &RoomId, location: Location, relays: Relays) {
        let rooms = self.rooms.lock();
        let Some(entry) = rooms.get(room) else { return };
        let known = entry.location.borrow().as_ref().map_or(0, |known| known.revision);
        if location.revision >= known {
            entry.relays.send_if_modified(|known| {
                let is_changed = *known != relays;
                *known = relays;
                is_changed
            });
        }
        entry.location.send_if_modified(|known| {
            let is_changed = known.as_ref().is_none_or(|known| {
                location.revision >= known.revision && location.placement != known.placement
            });
            match known {
                Some(known) if !is_changed => {
                    known.revision = known.revision.max(location.revision);
                }
                _ => *known = Some(location),
            }
            is_changed
        });
    }
}

/// A watch on one room. Dropping it ends it.
pub struct RoomWatch {
    client: Client,
    room: RoomId,
    location: watch::Receiver<Option<Location>>,
    relays: watch::Receiver<Relays>,
}

impl RoomWatch {
    /// Waits for the room's location: at first the one it has, or has not, when a control node
    /// answers; then each time it comes, moves or goes. Of several changes in a row, the last one
    /// is returned. Cancel-safe.
    pub async fn changed(&mut self) -> Location {
        loop {
            // The sender lives in the registry for as long as this watch does.
            if self.location.changed().await.is_err() {
                std::future::pending::<()>().await;
            }
            if let Some(location) = self.location.borrow_and_update().clone() {
                return location;
            }
        }
    }

    /// The location as last heard; none before a control node has answered.
    #[must_use]
    pub fn current(&self) -> Option<Location> {
        self.location.borrow().clone()
    }

    /// The edge of `region` that passes the room's stream on to the other edges there, if one is named.
    #[must_use]
    pub fn relay(&self, region: &Region) -> Option<NodeId> {
        let relays = self.relays.borrow();
        relays.iter().find(|(at, _)| at == region).map(|(_, relay)| relay.clone())
    }

    /// Waits until the room's relays have changed. Cancel-safe.
    pub async fn relays_changed(&mut self) {
        // The sender lives in the registry for as long as this watch does.
        if self.relays.changed().await.is_err() {
            std::future::pending::<()>().await;
        }
    }

    /// The room.
    #[must_use]
    pub const fn room(&self) -> &RoomId {
        &self.room
    }
}

impl Drop for RoomWatch {
    fn drop(&mut self) {
        let registry = &self.client.shared.rooms;
        let mut rooms = registry.rooms.lock();
        if let Some(entry) = rooms.get_mut(&self.room) {
            entry.watchers -= 1;
            if entry.watchers == 0 {
                rooms.remove(&self.room);
                drop(rooms);
                registry.touch(&self.room);
            }
        }
    }
}

impl std::fmt::Debug for RoomWatch {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("RoomWatch").field("room", &self.room).finish_non_exhaustive()
    }
}

/// A watch on the records of one room. Dropping it ends it.
#[derive(Debug)]
pub struct RecordWatch {
    room: RoomWatch,
    records: watch::Receiver<(u64, Option<Vec<Record>>)>,
    /// The lowest revision that is news.
    wanted: u64,
}

impl RecordWatch {
    /// Waits for all records of the room: at first until they are known, then until they may have changed. Cancel-safe.
    pub async fn next(&mut self) -> Vec<Record> {
        let wanted = self.wanted;
        let news =
            self.records.wait_for(|(revision, _)| *revision >= wanted).await.map(|it| it.clone());
        // The sender lives in the registry for as long as this watch does.
        let Ok((revision, records)) = news else { return std::future::pending().await };
        let records = match records {
            Some(records) => records,
            None => compat::read_records(&self.room.client, &self.room.room, revision).await,
        };
        self.wanted = revision + 1;
        records
    }
}

impl Client {
    /// Watches where the room is. The room need not exist: its appearance is a change, too.
    #[must_use]
    pub fn watch_room(&self, room: &RoomId) -> RoomWatch {
        self.watch(room, false).room
    }

    /// Watches the room's records, from the revision of a grant of the room on, such as its generation: a control node
    /// that has not seen the grant may lack records that were set before it.
    #[must_use]
    pub fn watch_records(&self, room: &RoomId, revision: u64) -> RecordWatch {
        let mut watch = self.watch(room, true);
        watch.wanted = revision.max(1);
        watch
    }

    fn watch(&self, room: &RoomId, wants_records: bool) -> RecordWatch {
        let registry = &self.shared.rooms;
        let mut rooms = registry.rooms.lock();
        let entry = rooms.entry(room.clone()).or_default();
        let is_new = entry.watchers == 0 || wants_records && !entry.wants_records;
        entry.watchers += 1;
        entry.wants_records |= wants_records;
        let mut location = entry.location.subscribe();
        if location.borrow().is_some() {
            // A location that is known already is news to a new watch.
            location.mark_changed();
        }
        let (relays, records) = (entry.relays.subscribe(), entry.records.subscribe());
        drop(rooms);
        if is_new {
            registry.touch(room);
        }
        let room = RoomWatch { client: self.clone(), room: room.clone(), location, relays };
        RecordWatch { room, records, wanted: 1 }
    }
}
