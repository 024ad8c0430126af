//! Sessions and sums of one room at one edge. Pure; times are monotonic.
//!
//! A session is a connection, or a [`Poller`] of HLS, whose time counts as far as the registry credits it. No time
//! counts while the publisher is away. The watch time of the sums is exactly that of the sessions.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use base::Protocol;
use dashmap::DashMap;
use wire::events::{ClientInfo, Id, Location, RoomCounts, StatsShare};
use wire::sessions::Credit;

use crate::poller::{Poller, Seen};

/// Time without a playlist request after which a viewer has left: a little over twice the longest target duration.
pub const SILENCE: Duration = Duration::from_secs(25);
pub(crate) const SILENCE_MS: u64 = SILENCE.as_millis() as u64;
/// Longest time between two reports of a polling viewer to the registry.
pub(crate) const SETTLE_EVERY_MS: u64 = 10_000;
/// Locations that fit the detail of one event.
const LOCATIONS_PER_SHARE: usize = 12;

/// Locks over which a room's HLS viewers are spread.
pub const SHARDS: usize = 16;

/// The key of a viewer, and a number for each of its connections.
pub(crate) type ConnectionId = (u64, u64);

/// One viewer's time in a room.
#[derive(Debug)]
pub(crate) struct Session {
    pub(crate) protocol: Protocol,
    pub(crate) user: Id,
    pub(crate) client_info: ClientInfo,
    pub(crate) location: Location,
    /// Its share of the sums.
    pub(crate) watched_ms: u64,
    pub(crate) since_ms: u64,
    /// Time up to which it is in the sums.
    pub(crate) until_ms: u64,
}

#[derive(Debug)]
struct Polling {
    session: Session,
    poller: Poller,
    /// Its visits that this edge has counted as joins.
    joins: u64,
}

/// The sessions of HLS, which the requests of known viewers reach without the room.
#[derive(Debug)]
pub(crate) struct Pollers {
    sessions: DashMap<u64, Polling>,
    is_paused: AtomicBool,
}

impl Default for Pollers {
    fn default() -> Self {
        Self { sessions: DashMap::with_shard_amount(SHARDS), is_paused: AtomicBool::new(false) }
    }
}

impl Pollers {
    /// Notes a poll in a running session; false if that takes [`Room::poll`].
    pub(crate) fn poll(&self, now_ms: u64, key: u64, protocol: Protocol) -> bool {
        let known = self.sessions.get_mut(&key).filter(|_| !self.is_paused.load(Relaxed));
        let Some(mut polling) = known else { return false };
        // Players of LL-HLS send plain polls too.
        if protocol == Protocol::LLHLS {
            polling.session.protocol = protocol;
        }
        polling.poller.poll(now_ms);
        true
    }
}

#[derive(Debug, Default)]
pub(crate) struct Room {
    connected: BTreeMap<ConnectionId, Session>,
    pub(crate) pollers: Arc<Pollers>,
    sums: Sums,
    /// The broadcast that the sums belong to.
    broadcast: Option<u64>,
    /// The broadcast of the stream, which replaces the former once its sums are taken.
    current: Option<u64>,
    /// The time at which the publisher left.
    paused_ms: Option<u64>,
    /// Whether the sums may be the last of a broadcast, and should not wait.
    pub(crate) is_urgent: bool,
    /// The feeds of this edge that report the state of the stream.
    pub(crate) followers: usize,
}

#[derive(Debug, Default)]
struct Sums {
    counts: RoomCounts,
    locations: BTreeMap<Location, u64>,
    /// Whether a client has polled. The store must learn of it, even if nothing is counted.
    is_polled: bool,
}

impl Room {
    /// Whether [`Self::set_stream`] would change nothing.
    pub(crate) fn has_stream(&self, broadcast: u64, is_live: bool) -> bool {
        self.current == Some(broadcast) && self.paused_ms.is_none() == is_live
    }

    pub(crate) fn set_stream(&mut self, now_ms: u64, broadcast: u64, is_live: bool) {
        self.advance(now_ms);
        self.is_urgent |= *self.broadcast.get_or_insert(broadcast) != broadcast || !is_live;
        self.current = Some(broadcast);
        self.paused_ms = (!is_live).then(|| self.paused_ms.unwrap_or(now_ms));
        self.pollers.is_paused.store(!is_live, Relaxed);
    }

    pub(crate) fn connect(&mut self, id: ConnectionId, session: Session) {
        self.sums.join(&session);
        self.connected.insert(id, session);
    }

    pub(crate) fn disconnect(&mut self, now_ms: u64, id: ConnectionId) -> Option<Session> {
        let mut session = self.connected.remove(&id)?;
        self.sums.extend(&mut session, now_ms, self.paused_ms.is_none());
        self.sums.counts.leaves += 1;
        Some(session)
    }

    /// Notes a poll; `begin` is asked for the session of a new viewer.
    pub(crate) fn poll(
        &mut self,
        now_ms: u64,
        key: u64,
        protocol: Protocol,
        begin: impl FnOnce() -> Option<Session>,
    ) {
        if self.paused_ms.is_some() {
            return self.touch(now_ms, key, false);
        }
        if self.pollers.poll(now_ms, key, protocol) {
            return;
        }
        // In a stall a player of FLV looks at the playlist.
        if self.connected.range((key, 0)..=(key, u64::MAX)).next().is_none() {
            if let Some(session) = begin() {
                self.pollers
                    .sessions
                    .insert(key, Polling { session, poller: Poller::new(now_ms), joins: 0 });
            }
            self.sums.is_polled = true;
        }
    }

    /// Notes a sign of life of a polling viewer that is no poll.
    pub(crate) fn touch(&mut self, now_ms: u64, key: u64, has_left: bool) {
        let Some(mut polling) = self.pollers.sessions.get_mut(&key) else { return };
        let poller = &mut polling.poller;
        match self.paused_ms {
            None => poller.touch(now_ms, has_left),
            // It has stayed to the end of the stream.
            Some(paused_ms) => {
                poller.touch(paused_ms, true);
                self.is_urgent |= !poller.is_settled();
            }
        }
    }

    pub(crate) fn add(&mut self, counts: RoomCounts) {
        self.sums.counts.add(counts);
    }

    /// Takes the times of polling viewers that the registry has yet to credit.
    pub(crate) fn take_pending(&self) -> impl Iterator<Item = (u64, Seen)> {
        self.pollers.sessions.iter_mut().flat_map(|mut polling| {
            let key = *polling.key();
            polling.poller.take_pending().into_iter().map(move |seen| (key, seen))
        })
    }

    pub(crate) fn credit(&mut self, key: u64, credit: Credit) {
        let Some(mut polling) = self.pollers.sessions.get_mut(&key) else { return };
        let Polling { session, poller, joins } = &mut *polling;
        if credit.is_first {
            *joins += 1;
            self.sums.join(session);
        }
        session.until_ms = poller.until_ms();
        self.sums.watch(session, credit.ms.into());
    }

    /// Ends the sessions that no longer poll.
    pub(crate) fn expire(&mut self, now_ms: u64) -> Vec<Session> {
        let sessions = &self.pollers.sessions;
        let is_silent = |Polling { poller, .. }: &Polling| {
            now_ms >= poller.until_ms() + SILENCE_MS && (poller.is_settled() || now_ms == u64::MAX)
        };
        let keys = Vec::from_iter(sessions.iter().filter(|it| is_silent(it)).map(|it| *it.key()));
        let silent = keys.iter().filter_map(|key| sessions.remove_if(key, |_, it| is_silent(it)));
        let end = |(_, Polling { session, joins, .. })| {
            self.sums.counts.leaves += joins;
            (session.watched_ms > 0).then_some(session)
        };
        silent.filter_map(end).collect()
    }

    /// Ends all sessions.
    pub(crate) fn close(&mut self, now_ms: u64) -> Vec<Session> {
        let mut ended = self.expire(u64::MAX);
        let connected = Vec::from_iter(self.connected.keys().copied());
        ended.extend(connected.into_iter().filter_map(|id| self.disconnect(now_ms, id)));
        ended
    }

    /// Takes the sums since the last call, in pieces that fit an event.
    pub(crate) fn take_shares(&mut self, now_ms: u64) -> Vec<StatsShare> {
        self.advance(now_ms);
        let Sums { counts, locations, is_polled } = std::mem::take(&mut self.sums);
        let broadcast = std::mem::replace(&mut self.broadcast, self.current);
        let locations = Vec::from_iter(locations);
        let mut shares = Vec::from_iter(locations.chunks(LOCATIONS_PER_SHARE).map(|locations| {
            StatsShare { locations: locations.to_vec(), ..StatsShare::default() }
        }));
        if shares.is_empty()
            && (counts != RoomCounts::default() || is_polled && broadcast.is_some())
        {
            shares.push(StatsShare::default());
        }
        if let Some(first) = shares.first_mut() {
            (first.counts, first.protocols) = (counts, counts.rows().collect());
            first.broadcast = broadcast;
        }
        shares
    }

    /// Number of sessions of HLS.
    pub(crate) fn polling(&self) -> usize {
        self.pollers.sessions.len()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.connected.is_empty()
            && self.pollers.sessions.is_empty()
            && self.sums.counts == RoomCounts::default()
            && self.followers == 0
    }

    fn advance(&mut self, now_ms: u64) {
        let is_live = self.paused_ms.is_none();
        self.connected.values_mut().for_each(|session| self.sums.extend(session, now_ms, is_live));
    }
}

impl Sums {
    fn join(&mut self, session: &Session) {
        self.counts.joins += 1;
        if !session.location.country.is_empty() {
            *self.locations.entry(session.location.clone()).or_default() += 1;
        }
    }

    fn extend(&mut self, session: &mut Session, now_ms: u64, is_live: bool) {
        let passed_ms = now_ms.saturating_sub(session.until_ms);
        session.until_ms += passed_ms;
        self.watch(session, if is_live { passed_ms } else { 0 });
    }

    fn watch(&mut self, session: &mut Session, ms: u64) {
        session.watched_ms += ms;
        self.counts.watch(session.protocol, ms);
    }
}

#[cfg(test)]
mod tests {
    use wire::events::{BoundedText, Detail};

    use super::*;

    fn session(protocol: Protocol, now_ms: u64) -> Session {
        let (user, client_info, location) = Default::default();
        let (since_ms, until_ms) = (now_ms, now_ms);
        Session { protocol, user, client_info, location, watched_ms: 0, since_ms, until_ms }
    }

    /// Credits all that is pending, as for viewers that use no other edge.
    fn settle(room: &mut Room) {
        for (key, Seen { from_ms, until_ms, .. }) in Vec::from_iter(room.take_pending()) {
            room.credit(
                key,
                Credit { ms: (until_ms - from_ms) as u32, is_first: until_ms > from_ms },
            );
        }
    }

    #[test]
    fn time_without_a_publisher_does_not_count() {
        let mut room = Room::default();
        room.set_stream(0, 5, true);
        room.connect((7, 1), session(Protocol::FLV, 0));
        for now_ms in (0..60_000).step_by(2_000) {
            if now_ms == 6_000 {
                room.set_stream(5_000, 5, false);
            }
            room.poll(now_ms, 8, Protocol::HLS, || Some(session(Protocol::HLS, now_ms)));
        }
        room.set_stream(60_000, 6, true);
        settle(&mut room);
        assert!(room.is_urgent);
        let share = room.take_shares(60_000).remove(0);
        assert_eq!(
            (share.broadcast, share.counts.flv_ms, share.counts.hls_ms),
            (Some(5), 5_000, 5_000)
        );
        let share = room.take_shares(61_000).remove(0);
        assert_eq!((share.broadcast, share.counts.flv_ms), (Some(6), 1_000));
    }

    #[test]
    fn connections_are_counted_in_each_share() {
        let mut room = Room::default();
        room.connect((7, 1), session(Protocol::RTMP, 1_000));
        for now_ms in [2_000, 3_000] {
            room.poll(now_ms, 7, Protocol::HLS, || Some(session(Protocol::HLS, now_ms)));
        }
        assert_eq!(
            room.take_shares(30_000)[0].counts,
            RoomCounts { joins: 1, rtmp_ms: 29_000, ..RoomCounts::default() }
        );
        assert_eq!(room.disconnect(31_500, (7, 1)).unwrap().until_ms, 31_500);
        assert_eq!(
            room.take_shares(60_000)[0].counts,
            RoomCounts { leaves: 1, rtmp_ms: 1_500, ..RoomCounts::default() }
        );
        assert!(room.is_empty() && room.take_shares(90_000).is_empty());
    }

    #[test]
    fn hls_counts_from_first_to_last_poll() {
        let mut room = Room::default();
        let (plain, low) = (Protocol::HLS, Protocol::LLHLS);
        for (now_ms, key, protocol) in
            [(0, 1, plain), (0, 2, plain), (200, 1, low), (9_000, 1, plain)]
        {
            room.poll(now_ms, key, protocol, || Some(session(protocol, now_ms)));
        }
        settle(&mut room);
        assert!(room.expire(SILENCE_MS).is_empty(), "a single poll is no session");
        assert_eq!(room.expire(9_000 + SILENCE_MS).len(), 1);
        let counts = RoomCounts { joins: 1, leaves: 1, llhls_ms: 9_000, ..RoomCounts::default() };
        assert_eq!(room.take_shares(60_000)[0].counts, counts);
    }

    #[test]
    fn many_locations_fit_their_events() {
        let mut room = Room::default();
        for id in 0..100 {
            let location = Location {
                country: BoundedText::clip("CN"),
                province: BoundedText::clip(&format!("{id:\"<64}")),
            };
            room.connect((0, id), Session { location, ..session(Protocol::FLV, 0) });
        }
        room.sums.counts.values_mut().for_each(|value| *value = u64::MAX);
        room.sums.counts.rows_ms.fill(u64::MAX);
        room.broadcast = Some(u64::MAX);
        let shares = room.take_shares(0);
        assert_eq!(shares.iter().flat_map(|share| &share.locations).count(), 100);
        assert!(
            shares.iter().all(|share| Detail::new(serde_json::to_string(share).unwrap()).is_ok())
        );
    }
}
