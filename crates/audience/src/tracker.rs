//! The rooms of an edge, with the clock and the way to the event store. No call waits.

use std::collections::HashSet;
use std::hash::{BuildHasher as _, RandomState};
use std::net::IpAddr;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use base::clock::unix_ms;
use base::{Protocol, Region, RoomId};
use dashmap::DashMap;
use dashmap::mapref::multiple::RefMutMulti;
use parking_lot::Mutex;
use serde_json::{Value, json};
use wire::events::{ClientInfo, ClientKind, Detail, Event, EventKind, Id, MINUTE_MS, RoomCounts};
use wire::sessions::{Credit, Report, Span};

use crate::Locator;
use crate::cmcd::Record;
use crate::metrics::Metrics;
use crate::registry::{Coordinator, Registry, shared_hash};
use crate::room::{ConnectionId, Pollers, Room, SETTLE_EVERY_MS, Session};

/// Sessions of HLS at once; further viewers are served, and their polls counted as untracked.
const MAX_POLLING: usize = 200_000;
/// Records of players that are recognised when they come again, in each of two generations.
const MAX_RECENT_RECORDS: usize = 100_000;

/// Settings of a tracker.
pub struct Config {
    /// Region of this edge.
    pub region: Region,
    /// Longest time between two `stats` events of a room; there is one at the end of each minute, too.
    pub interval: Duration,
    /// Whether sessions become `view` events.
    pub views: bool,
    /// Whether reports of players are taken.
    pub qoe: bool,
    /// Finds the location of viewers.
    pub locator: Option<Arc<Locator>>,
    /// Takes the events.
    pub emit: Box<dyn Fn(Event) + Send + Sync>,
}

/// A client that watches.
#[derive(Debug, Clone, Copy)]
pub struct Viewer<'a> {
    /// Its protocol.
    pub protocol: Protocol,
    /// Its kind of program.
    pub client: ClientKind,
    /// Its address.
    pub address: IpAddr,
    /// The user of its token.
    pub user: Option<&'a str>,
}

/// Follows the viewers of an edge.
pub struct Tracker {
    config: Config,
    metrics: Metrics,
    rooms: DashMap<RoomId, Room>,
    coordinator: OnceLock<Arc<dyn Coordinator>>,
    /// Decides without a coordinator.
    registry: Registry,
    polling: AtomicUsize,
    next_connection: AtomicU64,
    recent_records: Mutex<[HashSet<u64>; 2]>,
    hasher: RandomState,
    started: Instant,
}

/// The session of a viewer with a connection; ends when it is dropped.
#[derive(Debug)]
pub struct Connection {
    tracker: Arc<Tracker>,
    room: RoomId,
    id: ConnectionId,
}

/// A feed of a room at this edge, which reports the state of its stream.
#[derive(Debug)]
pub struct Follower {
    tracker: Arc<Tracker>,
    room: RoomId,
    pollers: Arc<Pollers>,
}

/// Takes the playlist requests of a room while it has a [`Follower`].
#[derive(Debug)]
pub struct Polls {
    tracker: Arc<Tracker>,
    room: RoomId,
    pollers: Arc<Pollers>,
}

impl Tracker {
    /// The location of an address; none without a database.
    #[must_use]
    pub fn locate(&self, address: std::net::IpAddr) -> Option<wire::events::Location> {
        Some(self.config.locator.as_ref()?.locate(address))
    }

    /// A tracker without viewers. It needs [`Self::run`].
    ///
    /// # Errors
    /// If the registry has its metrics already.
    pub fn new(config: Config, registry: &prometheus::Registry) -> prometheus::Result<Arc<Self>> {
        Ok(Arc::new(Self {
            metrics: Metrics::register(registry, &config.region)?,
            config,
            rooms: DashMap::new(),
            coordinator: OnceLock::new(),
            registry: Registry::default(),
            polling: AtomicUsize::new(0),
            next_connection: AtomicU64::new(0),
            recent_records: Mutex::default(),
            hasher: RandomState::new(),
            started: Instant::now(),
        }))
    }

    /// Shares HLS viewers with the other edges. Once.
    pub fn set_coordinator(&self, coordinator: Arc<dyn Coordinator>) {
        let _ = self.coordinator.set(coordinator);
    }

    /// Begins to follow the stream of a room. Without a follower a room counts as live.
    #[must_use]
    pub fn follow(self: &Arc<Self>, room: &RoomId) -> Follower {
        let mut followed = self.rooms.entry(room.clone()).or_default();
        followed.followers += 1;
        Follower {
            tracker: Arc::clone(self),
            room: room.clone(),
            pollers: Arc::clone(&followed.pollers),
        }
    }

    /// Begins the session of a viewer with a connection, under the key that its polls would have.
    #[must_use]
    pub fn connect(self: &Arc<Self>, room: &RoomId, key: u64, viewer: Viewer<'_>) -> Connection {
        let (id, session) =
            ((key, self.next_connection.fetch_add(1, Relaxed)), self.session(viewer));
        self.rooms.entry(room.clone()).or_default().connect(id, session);
        Connection { tracker: Arc::clone(self), room: room.clone(), id }
    }

    /// Notes a poll of a playlist by the viewer with this key, which is the same on all edges.
    pub fn poll(&self, room: &RoomId, key: u64, viewer: Viewer<'_>) {
        let begin = || {
            let has_place = self.polling.fetch_add(1, Relaxed) < MAX_POLLING;
            self.metrics.untracked.inc_by((!has_place).into());
            has_place.then(|| self.session(viewer))
        };
        self.rooms.entry(room.clone()).or_default().poll(
            self.now_ms(),
            key,
            viewer.protocol,
            begin,
        );
    }

    /// Notes a sign of life of a polling viewer that is no poll; with `has_left`, its last.
    pub fn touch(&self, room: &RoomId, key: u64, has_left: bool) {
        if let Some(mut room) = self.rooms.get_mut(room) {
            room.touch(self.now_ms(), key, has_left);
        }
    }

    /// Counts likes.
    pub fn count_likes(&self, room: &RoomId, likes: u32) {
        self.rooms
            .entry(room.clone())
            .or_default()
            .add(RoomCounts { likes: likes.into(), ..RoomCounts::default() });
    }

    /// Whether reports of players are wanted.
    #[must_use]
    pub fn takes_reports(&self) -> bool {
        self.config.qoe
    }

    /// Counts what a player reports.
    pub fn report(&self, room: &RoomId, records: &[Record]) {
        for record in records.iter().filter(|record| self.is_new(record)) {
            self.metrics.observe(record);
            self.rooms.entry(room.clone()).or_default().add(record.counts());
        }
    }

    /// Ends silent sessions and sends the sums, until it is dropped.
    pub async fn run(self: Arc<Self>) {
        let interval_ms = (self.config.interval.as_millis() as u64).max(1);
        let period = |unix_ms: u64| (unix_ms / MINUTE_MS, unix_ms % MINUTE_MS / interval_ms);
        let (mut since_ms, mut settled_ms) = (unix_ms(), 0);
        loop {
            tokio::time::sleep(Duration::from_millis(1000 - unix_ms() % 1000)).await;
            let now_ms = unix_ms();
            let is_due = period(now_ms) != period(since_ms);
            let settles = is_due || self.now_ms() >= settled_ms + SETTLE_EVERY_MS;
            if settles {
                settled_ms = self.now_ms();
            }
            let take = |mut room: RefMutMulti<'_, RoomId, Room>| {
                std::mem::take(&mut room.is_urgent).then(|| room.key().clone())
            };
            let urgent: HashSet<RoomId> = self.rooms.iter_mut().filter_map(take).collect();
            self.settle(|room| settles || urgent.contains(room)).await;
            self.sweep(Room::expire, since_ms, |room| is_due || urgent.contains(room));
            if is_due {
                since_ms = now_ms;
            }
        }
    }

    /// As [`Self::close`], after a last report to the coordinator.
    pub async fn finish(&self) {
        self.settle(|_| true).await;
        self.close();
    }

    /// Ends all sessions and sends the last sums.
    pub fn close(&self) {
        let (viewers, report) = self.take_pending(|_| true);
        self.credit(viewers, self.registry.decide(&report).credits);
        self.sweep(Room::close, unix_ms(), |_| true);
    }

    /// Has the time of polling viewers credited.
    async fn settle(&self, is_due: impl Fn(&RoomId) -> bool) {
        let (viewers, report) = self.take_pending(is_due);
        let verdicts = match self.coordinator.get() {
            Some(coordinator) => coordinator.report(report).await,
            None => self.registry.decide(&report),
        };
        self.credit(viewers, verdicts.credits);
    }

    fn take_pending(&self, is_due: impl Fn(&RoomId) -> bool) -> (Vec<(RoomId, u64)>, Report) {
        let (mut viewers, mut report) = (Vec::new(), Report::default());
        for room in self.rooms.iter().filter(|room| is_due(room.key())) {
            let (id, now_ms) = (room.key().clone(), self.now_ms());
            let age = |at_ms| u32::try_from(now_ms.saturating_sub(at_ms)).unwrap_or(u32::MAX);
            for (key, seen) in room.take_pending() {
                report.spans.push(Span {
                    viewer: shared_hash(&[id.as_str().as_bytes(), &key.to_le_bytes()]),
                    from_age_ms: age(seen.from_ms),
                    until_age_ms: age(seen.until_ms),
                    is_last: seen.is_last,
                });
                viewers.push((id.clone(), key));
            }
        }
        (viewers, report)
    }

    fn credit(&self, viewers: Vec<(RoomId, u64)>, credits: Vec<Credit>) {
        for ((room, key), credit) in viewers.into_iter().zip(credits) {
            if let Some(mut room) = self.rooms.get_mut(&room) {
                room.credit(key, credit);
            }
        }
    }

    /// Ends sessions by `end`, and sends the sums that are due under the time `at_unix_ms`.
    fn sweep(
        &self,
        end: fn(&mut Room, u64) -> Vec<Session>,
        at_unix_ms: u64,
        is_due: impl Fn(&RoomId) -> bool,
    ) {
        let (now_ms, mut polling, mut ended) = (self.now_ms(), 0, Vec::new());
        self.rooms.retain(|id, room| {
            ended.extend(end(room, now_ms).into_iter().map(|session| (id.clone(), session)));
            polling += room.polling();
            if is_due(id) {
                for share in room.take_shares(now_ms) {
                    let mut detail = json!(share);
                    detail["watched_ms"] = share.counts.watched_ms().into();
                    (self.config.emit)(self.event(EventKind::STATS, at_unix_ms, id, detail));
                }
            }
            !room.is_empty()
        });
        self.polling.store(polling, Relaxed);
        // After the sums, which matter more where the queue is full.
        ended.into_iter().for_each(|(room, session)| self.emit_view(&room, session));
    }

    fn emit_view(&self, room: &RoomId, session: Session) {
        if !self.config.views {
            return;
        }
        let Session { protocol, user, client_info, location, watched_ms, since_ms, until_ms } =
            session;
        let detail = json!({
            "session": format!("{:016x}", rand::random::<u64>()),
            "protocol": protocol.name(),
            "watched_ms": watched_ms,
            "paused_ms": until_ms.saturating_sub(since_ms + watched_ms),
            "country": location.country,
            "province": location.province,
        });
        let at_unix_ms = unix_ms().saturating_sub(self.now_ms().saturating_sub(until_ms));
        (self.config.emit)(Event {
            user,
            client_info,
            ..self.event(EventKind::VIEW, at_unix_ms, room, detail)
        });
    }

    /// An event without the empty fields of its detail.
    fn event(&self, kind: EventKind, at_unix_ms: u64, room: &RoomId, mut detail: Value) -> Event {
        if let Some(fields) = detail.as_object_mut() {
            fields.retain(|_, value| *value != 0 && *value != "");
        }
        let client_info =
            ClientInfo { region: self.config.region.clone(), ..ClientInfo::default() };
        let detail = Detail::clip(&detail.to_string());
        Event {
            kind,
            at_unix_ms,
            room: Some(room.clone()),
            user: Id::default(),
            client_info,
            detail,
        }
    }

    fn session(&self, Viewer { protocol, client, address, user }: Viewer<'_>) -> Session {
        Session {
            protocol,
            user: Id::clip(user.unwrap_or_default()),
            client_info: ClientInfo::new(self.config.region.clone(), client, address),
            location: self.locate(address).unwrap_or_default(),
            watched_ms: 0,
            since_ms: self.now_ms(),
            until_ms: self.now_ms(),
        }
    }

    fn is_new(&self, record: &Record) -> bool {
        let Some(id) = record.id.as_ref().map(|id| self.hasher.hash_one(id)) else { return true };
        let [young, old] = &mut *self.recent_records.lock();
        if young.len() >= MAX_RECENT_RECORDS {
            *old = std::mem::take(young);
        }
        !old.contains(&id) && young.insert(id)
    }

    fn now_ms(&self) -> u64 {
        self.started.elapsed().as_millis() as u64
    }
}

impl std::fmt::Debug for Tracker {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Tracker").finish_non_exhaustive()
    }
}

impl Polls {
    /// As [`Tracker::poll`], without the room's lock for a known viewer.
    pub fn poll(&self, key: u64, viewer: Viewer<'_>) {
        if !self.pollers.poll(self.tracker.now_ms(), key, viewer.protocol) {
            self.tracker.poll(&self.room, key, viewer);
        }
    }

    /// As [`Tracker::touch`].
    pub fn touch(&self, key: u64, has_left: bool) {
        self.tracker.touch(&self.room, key, has_left);
    }
}

impl Follower {
    /// The way to the room's HLS sessions.
    #[must_use]
    pub fn polls(&self) -> Polls {
        Polls {
            tracker: Arc::clone(&self.tracker),
            room: self.room.clone(),
            pollers: Arc::clone(&self.pollers),
        }
    }

    /// Reports the current broadcast, and whether its publisher is present.
    pub fn set_stream(&self, broadcast: u64, is_live: bool) {
        let room = self.tracker.rooms.get_mut(&self.room);
        if let Some(mut room) = room.filter(|room| !room.has_stream(broadcast, is_live)) {
            room.set_stream(self.tracker.now_ms(), broadcast, is_live);
        }
    }
}

impl Drop for Follower {
    fn drop(&mut self) {
        if let Some(mut room) = self.tracker.rooms.get_mut(&self.room) {
            room.followers = room.followers.saturating_sub(1);
            // A stream that is withdrawn ends without a word.
            room.is_urgent |= room.followers == 0;
        }
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        let room = self.tracker.rooms.get_mut(&self.room);
        if let Some(session) =
            room.and_then(|mut room| room.disconnect(self.tracker.now_ms(), self.id))
        {
            self.tracker.emit_view(&self.room, session);
        }
    }
}
