//! State that this control node has applied, for readers that need no leader: locate, list, watch.
//!
//! In: what the driver publishes. Out: locations, pages of rooms, events for watchers. It goes on answering while
//! the driver waits for its disk or starts anew, as placement then does not change.
//!
//! Answers may lag behind the leader's; each carries the revision it is of.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};
use wire::control::{
    Denial, DenialTarget, FactSheet, Grant, Location, NodeInfo, Record, RecordUsage, Response,
    WATCH_PROGRESS_MS, WatchEvent, WatchRequest,
};
use wire::{ClusterId, NodeId, Region, RoomId};

use crate::driver::Published;
use crate::injected_bugs::{Bug, is_injected};
use crate::record_space::{self, RecordSpace};
use crate::sources::SourceIndex;
use crate::watches::{Change, Value, WatcherId, Watches};

/// See [`WATCH_PROGRESS_MS`].
const PROGRESS: Duration = Duration::from_millis(WATCH_PROGRESS_MS);
/// Most events handed to a watcher at a time.
const MAX_EVENTS: usize = 256;

/// The read side of a control node.
#[derive(Debug, Default)]
pub(crate) struct View {
    inner: Mutex<Inner>,
}

#[derive(Debug, Default)]
struct Inner {
    revision: u64,
    rooms: BTreeMap<RoomId, Grant>,
    /// The relays of the rooms that have any.
    relays: BTreeMap<RoomId, Vec<(Region, NodeId)>>,
    /// The records of the rooms that have any.
    records: BTreeMap<RoomId, Vec<Record>>,
    record_space: RecordSpace,
    sources: SourceIndex,
    nodes: BTreeMap<NodeId, NodeInfo>,
    removed: BTreeSet<NodeId>,
    denylist: BTreeMap<DenialTarget, Denial>,
    facts: Option<(ClusterId, FactSheet)>,
    watches: Watches,
    wakers: BTreeMap<WatcherId, Arc<Notify>>,
}

impl View {
    /// Takes over what the driver published.
    pub(crate) fn update(&self, published: Published) {
        let mut inner = self.inner.lock();
        let inner = &mut *inner;
        inner.revision = published.revision;
        if published.facts.is_some() && published.facts != inner.facts {
            inner.facts = published.facts;
            inner.value_changed(Value::Facts);
        }
        if let Some(removed) = published.removed {
            inner.set_removed(removed);
        }
        if published.all {
            let rooms = published.rooms.into_iter();
            inner.rooms = rooms.filter_map(|(room, grant)| Some((room, grant?))).collect();
            inner.relays = published.relays.into_iter().collect();
            inner.records = published.records.into_iter().collect();
            inner.index_records();
            let nodes = published.nodes.into_iter();
            inner.nodes = nodes.filter_map(|(id, row)| Some((id, row?))).collect();
            let denylist = published.denylist.into_iter();
            inner.denylist = denylist.filter_map(|(on, denial)| Some((on, denial?))).collect();
            if is_injected(Bug::NoResync) {
                return;
            }
            let nodes = inner.nodes.keys().chain(&inner.removed).cloned();
            inner.watches.all_changed(nodes, inner.denylist.keys().cloned());
            inner.wakers.values().for_each(|waker| waker.notify_one());
            return;
        }
        for (room, grant) in published.rooms {
            for id in inner.watches.room_changed(&room) {
                if let Some(waker) = inner.wakers.get(&id) {
                    waker.notify_one();
                }
            }
            if !is_injected(Bug::StaleRelays) {
                inner.relays.remove(&room);
            }
            match grant {
                Some(grant) => drop(inner.rooms.insert(room, grant)),
                None => drop(inner.rooms.remove(&room)),
            }
        }
        inner.relays.extend(published.relays);
        for (room, records) in published.records {
            inner.set_records(room, records);
        }
        if !published.nodes.is_empty() {
            for (id, row) in published.nodes {
                inner.watches.node_changed(&id);
                match row {
                    Some(row) => drop(inner.nodes.insert(id, row)),
                    None => drop(inner.nodes.remove(&id)),
                }
            }
            inner.wakers.values().for_each(|waker| waker.notify_one());
        }
        if !published.denylist.is_empty() {
            for (on, denial) in published.denylist {
                inner.watches.denial_changed(&on);
                match denial {
                    Some(denial) => drop(inner.denylist.insert(on, denial)),
                    None => drop(inner.denylist.remove(&on)),
                }
            }
            inner.wakers.values().for_each(|waker| waker.notify_one());
        }
    }

    /// Whether anything has been published: not on a control node that is in no cluster.
    pub(crate) fn is_ready(&self) -> bool {
        self.inner.lock().revision > 0
    }

    pub(crate) fn has_records(&self) -> bool {
        !self.inner.lock().records.is_empty()
    }

    pub(crate) fn locate(&self, room: &RoomId) -> Location {
        self.inner.lock().locate(room)
    }

    /// Up to `limit` grants of rooms after `after`, and the revision they are of.
    pub(crate) fn rooms(&self, after: Option<&RoomId>, limit: usize) -> (u64, Vec<Grant>) {
        let inner = self.inner.lock();
        let from = after.map_or(Bound::Unbounded, Bound::Excluded);
        let page = inner.rooms.range::<RoomId, _>((from, Bound::Unbounded)).take(limit);
        (inner.revision, page.map(|(_, grant)| grant.clone()).collect())
    }

    /// The rooms that have a source, for a node that has the list with this digest.
    pub(crate) fn sources(&self, digest: u64) -> Response {
        self.inner.lock().sources.answer(digest)
    }

    /// The records of a room, and the revision they are of.
    pub(crate) fn records(&self, room: &RoomId) -> (u64, Vec<Record>) {
        let inner = self.inner.lock();
        (inner.revision, inner.records.get(room).cloned().unwrap_or_default())
    }

    /// Up to `limit` rooms after `after` that have records.
    pub(crate) fn record_usage(&self, after: Option<&RoomId>, limit: usize) -> Vec<RecordUsage> {
        let inner = self.inner.lock();
        let from = after.map_or(Bound::Unbounded, Bound::Excluded);
        let page = inner.records.range::<RoomId, _>((from, Bound::Unbounded)).take(limit);
        page.map(|(room, records)| record_space::usage(room, records)).collect()
    }

    /// Reads the totals over all records.
    pub(crate) fn record_space<T>(&self, read: impl FnOnce(&RecordSpace) -> T) -> T {
        read(&self.inner.lock().record_space)
    }

    /// Up to `limit` denials on what comes after `after`.
    pub(crate) fn denylist(
        &self,
        after: Option<&DenialTarget>,
        limit: usize,
    ) -> Vec<(DenialTarget, Denial)> {
        let inner = self.inner.lock();
        let from = after.map_or(Bound::Unbounded, Bound::Excluded);
        let page = inner.denylist.range::<DenialTarget, _>((from, Bound::Unbounded)).take(limit);
        page.map(|(on, denial)| (on.clone(), denial.clone())).collect()
    }

    pub(crate) fn watchers(&self) -> usize {
        self.inner.lock().watches.len()
    }

    /// A new watcher.
    pub(crate) fn watch(self: &Arc<Self>) -> Watcher {
        let mut inner = self.inner.lock();
        let inner = &mut *inner;
        let nodes = inner.nodes.keys().chain(&inner.removed).cloned();
        let id = inner.watches.add(nodes, inner.denylist.keys().cloned());
        let waker = Arc::new(Notify::new());
        waker.notify_one();
        inner.wakers.insert(id, Arc::clone(&waker));
        Watcher { view: Arc::clone(self), id, waker, report_at: None }
    }
}

impl Inner {
    fn index_records(&mut self) {
        self.sources = SourceIndex::default();
        self.record_space = RecordSpace::default();
        for (room, records) in &self.records {
            self.sources.update(room, records);
            self.record_space.update(room, &[], records);
        }
    }

    fn value_changed(&mut self, value: Value) {
        self.watches.value_changed(value);
        self.wakers.values().for_each(|waker| waker.notify_one());
    }

    fn set_removed(&mut self, removed: BTreeSet<NodeId>) {
        removed.symmetric_difference(&self.removed).for_each(|id| self.watches.node_changed(id));
        self.removed = removed;
        self.wakers.values().for_each(|waker| waker.notify_one());
    }

    fn set_records(&mut self, room: RoomId, records: Vec<Record>) {
        let sources = self.sources.digest();
        self.sources.update(&room, &records);
        if self.sources.digest() != sources {
            self.value_changed(Value::Sources);
        }
        let before = self.records.remove(&room).unwrap_or_default();
        self.record_space.update(&room, &before, &records);
        if !records.is_empty() {
            self.records.insert(room, records);
        }
    }

    fn locate(&self, room: &RoomId) -> Location {
        Location { revision: self.revision, placement: self.rooms.get(room).cloned() }
    }

    fn event(&self, change: Change) -> Option<WatchEvent> {
        let revision = self.revision;
        Some(match change {
            Change::Resync => WatchEvent::Resync { revision },
            Change::Node(id) => match self.nodes.get(&id) {
                Some(node) => WatchEvent::Node { revision, node: node.clone() },
                None if self.removed.contains(&id) => WatchEvent::NodeRemoved { revision, id },
                None => WatchEvent::NodeGone { revision, id },
            },
            Change::Room(room) => {
                let location = self.locate(&room);
                match self.relays.get(&room).cloned() {
                    Some(relays) => WatchEvent::Relays { room, location, relays },
                    None => WatchEvent::Room { room, location },
                }
            }
            Change::Denial(on) => {
                let denial = self.denylist.get(&on).cloned();
                WatchEvent::Denial { revision, on, denial }
            }
            Change::Records(room) => {
                let records = self.records.get(&room).cloned().unwrap_or_default();
                WatchEvent::Records { revision, room, records }
            }
            Change::Value(Value::Sources) => {
                WatchEvent::Sources { revision, rooms: self.sources.list() }
            }
            Change::Value(Value::Facts) => {
                let (cluster, sheet) = self.facts.clone()?;
                WatchEvent::Facts { revision: (cluster, revision), sheet }
            }
            Change::Synced => WatchEvent::Synced { revision },
        })
    }
}

/// One watcher; dropping it ends its subscriptions.
#[derive(Debug)]
pub(crate) struct Watcher {
    view: Arc<View>,
    id: WatcherId,
    waker: Arc<Notify>,
    report_at: Option<Instant>,
}

impl Watcher {
    /// Changes a subscription; a subscribed room is among the next events. Returns the refusal at the limit.
    pub(crate) fn request(&self, request: WatchRequest) -> Option<WatchEvent> {
        let watches = &mut self.view.inner.lock().watches;
        let (room, has_records) = match request {
            WatchRequest::Subscribe { room } => (room, false),
            WatchRequest::SubscribeWithRecords { room } => (room, true),
            WatchRequest::Unsubscribe { room } => {
                watches.unsubscribe(self.id, &room);
                return None;
            }
        };
        self.waker.notify_one();
        (!watches.subscribe(self.id, room.clone(), has_records))
            .then_some(WatchEvent::Refused { room })
    }

    /// The events there are, up to a limit.
    pub(crate) fn take(&self) -> Vec<WatchEvent> {
        let mut inner = self.view.inner.lock();
        let change = inner.watches.take(self.id, MAX_EVENTS);
        change.into_iter().filter_map(|change| inner.event(change)).collect()
    }

    /// Waits for events; never empty. Reports the current revision twice a second, when nothing else is pending.
    /// Cancel-safe: what is not returned stays pending.
    pub(crate) async fn next(&mut self) -> Vec<WatchEvent> {
        loop {
            // Read first: a later change must not count as sent.
            let (progress, events) = (self.progress(), self.take());
            if !events.is_empty() {
                return events;
            }
            let report_at = *self.report_at.get_or_insert_with(|| Instant::now() + PROGRESS);
            if Instant::now() >= report_at {
                self.report_at = None;
                return vec![progress];
            }
            let _ = timeout_at(report_at, self.waker.notified()).await;
        }
    }

    /// Progress of the view.
    pub(crate) fn progress(&self) -> WatchEvent {
        WatchEvent::Synced { revision: self.view.inner.lock().revision }
    }
}

impl Drop for Watcher {
    fn drop(&mut self) {
        let mut inner = self.view.inner.lock();
        inner.watches.remove(self.id);
        inner.wakers.remove(&self.id);
    }
}
