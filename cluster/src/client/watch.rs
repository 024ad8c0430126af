//! Watch of this node: the node table and the rooms its roles care about.
//!
//! In: events of one control node, in its process or over a watch stream. Out: the node table and, for each watched
//! room, the latest location. A lost stream is opened at another control node and begins with everything anew, so
//! nothing is missed; a location older than one already seen is left out, so nothing goes back.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use base::Backoff;
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep};
use wire::control::{
    Denial, DenialTarget, Location, MAX_RESPONSE_BYTES, NodeInfo, NodeState, WatchEvent,
    WatchRequest,
};
use wire::{NodeId, Receiver, Region, RoomId, Sender, StreamKind};

use super::lag::Lag;
use super::link::{Recipient, Target, jittered};
use super::{Client, Shared};
use crate::view::Watcher;

/// Pauses after a lost watch, before jitter.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(1));
/// A watch that says nothing for this long is dead: it says how far it has come twice a second.
const SILENCE: Duration = Duration::from_secs(2);
/// The same for a node that is suspected of having failed.
const SUSPECT_SILENCE: Duration = Duration::from_millis(700);

/// The nodes of the cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct NodeTable {
    /// The log index up to which it is known; 0 before the first answer of a control node.
    pub revision: u64,
    /// The rows, by node.
    pub nodes: BTreeMap<NodeId, NodeInfo>,
}

impl NodeTable {
    /// The row of a node.
    #[must_use]
    pub fn get(&self, node: &NodeId) -> Option<&NodeInfo> {
        self.nodes.get(node)
    }

    /// The nodes that placement counts on.
    pub fn up(&self) -> impl Iterator<Item = &NodeInfo> + '_ {
        self.nodes.values().filter(|node| node.state == NodeState::Up)
    }
}

/// The relay of a room in each region that has one.
type Relays = Vec<(Region, NodeId)>;

/// The rooms watched on this node. Each is subscribed to once, however many watch it.
#[derive(Default)]
pub(super) struct Registry {
    rooms: Mutex<HashMap<RoomId, Entry>>,
    /// Rooms whose subscription may have to change.
    touched: Mutex<HashSet<RoomId>>,
    wake: Notify,
}

struct Entry {
    location: watch::Sender<Option<Location>>,
    relays: watch::Sender<Relays>,
    /// Revision of the last event about the room: its records may have changed.
    heard: watch::Sender<u64>,
    watchers: usize,
}

impl Registry {
    fn touch(&self, room: &RoomId) {
        self.touched.lock().insert(room.clone());
        self.wake.notify_one();
    }

    /// Takes note of a location, unless it is older than the one known.
    fn note(&self, room: &RoomId, location: Location, relays: Relays) {
        let rooms = self.rooms.lock();
        let Some(entry) = rooms.get(room) else { return };
        entry.heard.send_modify(|heard| *heard = (*heard).max(location.revision));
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
    heard: watch::Receiver<u64>,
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

    /// Waits until something about the room may have changed, its [records](Client::records) included; at first until
    /// it is known. Returns the revision of the change. Cancel-safe.
    pub async fn heard(&mut self) -> u64 {
        // The sender lives in the registry for as long as this watch does.
        if self.heard.changed().await.is_err() {
            std::future::pending::<()>().await;
        }
        *self.heard.borrow_and_update()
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

pub(super) fn watch_room(client: &Client, room: &RoomId) -> RoomWatch {
    let registry = &client.shared.rooms;
    let mut rooms = registry.rooms.lock();
    let mut is_new = false;
    let entry = rooms.entry(room.clone()).or_insert_with(|| {
        is_new = true;
        Entry {
            location: watch::Sender::new(None),
            relays: watch::Sender::default(),
            heard: watch::Sender::default(),
            watchers: 0,
        }
    });
    entry.watchers += 1;
    let (mut location, mut heard) = (entry.location.subscribe(), entry.heard.subscribe());
    if location.borrow().is_some() {
        // A location that is known already is news to a new watch.
        location.mark_changed();
        heard.mark_changed();
    }
    let relays = entry.relays.subscribe();
    drop(rooms);
    if is_new {
        registry.touch(room);
    }
    RoomWatch { client: client.clone(), room: room.clone(), location, relays, heard }
}

/// Keeps a watch for as long as the client lives.
pub(super) async fn run(shared: Arc<Shared>) {
    let mut backoff = BACKOFF;
    loop {
        let target = shared.link.target(Recipient::Any);
        let mut session = Session::new(&shared);
        let ended = match shared.link.local(&target.0) {
            Some(core) => session.follow_local(core.view.watch()).await,
            None => session.follow_remote(&target).await,
        };
        if session.has_synced {
            backoff.reset();
        }
        tracing::debug!(node = %target.0, error = %ended, "watch lost");
        shared.link.note_table(&shared.nodes.borrow());
        shared.link.note_failure(&target, String::new());
        sleep(jittered(backoff.next_pause())).await;
    }
}

/// One watch stream, from its opening to its end.
struct Session<'a> {
    shared: &'a Shared,
    subscribed: HashSet<RoomId>,
    /// The node table and the denials while a resync is under way.
    incoming: Option<(NodeTable, Vec<(DenialTarget, Denial)>)>,
    has_synced: bool,
    lag: Lag,
}

/// Ends of a watch.
#[derive(Debug, thiserror::Error)]
enum WatchError {
    #[error(transparent)]
    Link(#[from] wire::Error),
    #[error("no events within the time limit")]
    Silent,
    #[error("the control node lags behind the leader")]
    Lagging,
}

impl<'a> Session<'a> {
    fn new(shared: &'a Shared) -> Self {
        // A new session subscribes to everything that is watched.
        let watched: Vec<RoomId> = shared.rooms.rooms.lock().keys().cloned().collect();
        shared.rooms.touched.lock().extend(watched);
        shared.rooms.wake.notify_one();
        Self {
            shared,
            subscribed: HashSet::new(),
            incoming: None,
            has_synced: false,
            lag: Lag::default(),
        }
    }

    async fn follow_local(&mut self, watcher: Watcher) -> WatchError {
        while !self.is_lagging() {
            tokio::select! {
                () = self.shared.rooms.wake.notified() => {
                    for request in self.changes() {
                        match request {
                            WatchRequest::Subscribe { room } => {
                                if !watcher.subscribe(room.clone()) {
                                    self.take(WatchEvent::Refused { room });
                                }
                            }
                            WatchRequest::Unsubscribe { room } => watcher.unsubscribe(&room),
                        }
                    }
                }
                events = watcher.next() => {
                    for event in events {
                        self.take(event);
                    }
                }
            }
        }
        WatchError::Lagging
    }

    async fn follow_remote(&mut self, target: &Target) -> WatchError {
        let opened = async {
            let peer = self.shared.link.links().get(&target.0, target.1).await?;
            peer.open_bi(StreamKind::Watch).await
        };
        let (mut sender, mut receiver): (Sender, Receiver) = match opened.await {
            Ok(stream) => stream,
            Err(error) => return error.into(),
        };
        let mut suspected = self.shared.suspected.subscribe();
        let (mut heard, mut limit) = (Instant::now(), SILENCE);
        while !self.is_lagging() && !self.lag.is_stalled(self.allowance()) {
            let left = limit.saturating_sub(heard.elapsed());
            tokio::select! {
                Ok(()) = suspected.changed() => {
                    if suspected.borrow().as_ref() == Some(&target.0) {
                        limit = SUSPECT_SILENCE;
                    }
                }
                () = self.shared.rooms.wake.notified() => {
                    for request in self.changes() {
                        if let Err(error) = sender.write_message(&request).await {
                            return error.into();
                        }
                    }
                }
                event = receiver.read_response::<WatchEvent>(MAX_RESPONSE_BYTES, left) => {
                    match event {
                        Ok(event) => {
                            (heard, limit) = (Instant::now(), SILENCE);
                            self.shared.note_contact();
                            self.take(event);
                        }
                        Err(wire::Error::TimedOut { .. }) => return WatchError::Silent,
                        Err(error) => return error.into(),
                    }
                }
            }
        }
        WatchError::Lagging
    }

    /// Whether the control node has long been behind what the leader said it had applied.
    fn is_lagging(&self) -> bool {
        self.lag.is_lagging(Instant::now(), self.allowance())
    }

    fn allowance(&self) -> Duration {
        self.shared.link.patience(Duration::ZERO)
    }

    /// The watch has come as far as `revision`.
    fn note_progress(&mut self, revision: u64) {
        let leader = self.shared.leader_revision.load(Ordering::Relaxed);
        self.lag.note(revision, leader, Instant::now());
    }

    /// Requests that make the subscriptions those watched.
    fn changes(&mut self) -> Vec<WatchRequest> {
        let touched = std::mem::take(&mut *self.shared.rooms.touched.lock());
        let mut requests = Vec::new();
        for room in touched {
            let is_watched = self.shared.rooms.rooms.lock().contains_key(&room);
            if is_watched {
                // Also if it is subscribed already: a watch that ended and began anew knows nothing.
                self.subscribed.insert(room.clone());
                requests.push(WatchRequest::Subscribe { room });
            } else if self.subscribed.remove(&room) {
                requests.push(WatchRequest::Unsubscribe { room });
            }
        }
        requests
    }

    fn take(&mut self, event: WatchEvent) {
        match event {
            WatchEvent::Resync { revision } => {
                let table = NodeTable { revision, nodes: BTreeMap::new() };
                self.incoming = Some((table, Vec::new()));
            }
            WatchEvent::Node { revision, node } => self.change_table(revision, |nodes| {
                nodes.insert(node.spec.id.clone(), node);
            }),
            WatchEvent::NodeGone { revision, id } => self.change_table(revision, |nodes| {
                nodes.remove(&id);
            }),
            WatchEvent::Room { room, location } => {
                self.shared.rooms.note(&room, location, Relays::new());
            }
            WatchEvent::Relays { room, location, relays } => {
                self.shared.rooms.note(&room, location, relays);
            }
            WatchEvent::Synced { revision } => {
                self.has_synced = true;
                self.note_progress(revision);
                if let Some((table, denylist)) = self.incoming.take() {
                    self.shared.denylist.replace(revision, denylist);
                    self.shared.nodes.send_if_modified(|known| {
                        let is_changed = table.revision >= known.revision;
                        if is_changed {
                            *known = Arc::new(NodeTable { revision, ..table });
                        }
                        is_changed
                    });
                }
                // A control node without state reports revision 0 and no denials.
                if revision > 0 {
                    self.shared.denylist.mark_known();
                }
            }
            WatchEvent::Denial { revision, on, denial } => match (&mut self.incoming, denial) {
                (Some((_, denylist)), Some(denial)) => denylist.push((on, denial)),
                (Some(_), None) => {}
                (None, denial) => self.shared.denylist.set(revision, on, denial),
            },
            WatchEvent::Refused { room } => {
                tracing::warn!(%room, "room subscription rejected: the control node is at its limit");
            }
        }
    }

    fn change_table(
        &mut self,
        revision: u64,
        change: impl FnOnce(&mut BTreeMap<NodeId, NodeInfo>),
    ) {
        if let Some((table, _)) = &mut self.incoming {
            table.revision = table.revision.max(revision);
            change(&mut table.nodes);
            return;
        }
        self.shared.nodes.send_if_modified(|known| {
            if revision < known.revision {
                return false;
            }
            let mut table = NodeTable::clone(known);
            table.revision = revision;
            change(&mut table.nodes);
            *known = Arc::new(table);
            true
        });
    }
}
