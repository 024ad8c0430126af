//! The viewers that this edge has admitted, in the order of their arrival.
//!
//! In: connected viewers, who hold their [`Seat`] until they leave, and playlist requests. Out: whether an HLS viewer
//! was admitted before, and the newest viewers for shedding.
//!
//! HLS has no sessions, so one is inferred: it begins with a multivariant playlist, or with the first media playlist of
//! an unknown viewer, and is found again by its connection or by the viewer's key. Viewers that share a key, as behind
//! one NAT, are told apart by their connections.

use std::hash::{BuildHasher as _, RandomState};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use dashmap::DashMap;
use overload::{Admission, Ticket};
use parking_lot::Mutex;
use tokio::time::Instant;
use wire::RoomId;

use super::bandwidth::{Reservation, SETTLED};
use super::roster::Occupant;

/// Seconds without a playlist request after which an HLS session is over.
const SESSION_IDLE_S: u64 = 30;
/// Seconds without one after which it causes no load, so that shedding it gains nothing.
const ACTIVE_S: u64 = 6;
/// HLS sessions that are found by their key. Over it every media playlist request counts as an admitted viewer's.
const MAX_SESSIONS: usize = 500_000;
/// Seats that are listed. Further viewers are served, and never shed.
const MAX_SEATS: usize = 1_000_000;

/// An admitted viewer.
#[derive(Debug)]
pub(crate) struct Seat {
    admission: Admission,
    since: Instant,
    /// The bit rate of its room when it arrived; 0 if that does not count.
    bps: AtomicU64,
    /// Last second of the session, counted from [`Seats::started`].
    until_s: AtomicU64,
    is_shed: AtomicBool,
    /// Set once the back-end has allowed the viewer.
    occupant: OnceLock<Occupant>,
}

/// The last HLS session on a connection, with its key.
pub(crate) type ConnectionSession = Mutex<Option<(u64, Arc<Seat>)>>;

/// All seats of an edge.
#[derive(Debug)]
pub(crate) struct Seats {
    admission: Admission,
    started: Instant,
    /// Oldest first.
    all: Mutex<Vec<Weak<Seat>>>,
    sessions: DashMap<u64, Arc<Seat>>,
    /// Arrival and bit rate of HLS viewers whose key a later one has taken, as with a shared token. Their requests
    /// cannot be told apart, so they count as staying.
    displaced: Mutex<Vec<(Instant, u64)>>,
    keys: RandomState,
}

impl Seat {
    /// Whether the viewer must leave.
    pub(crate) fn is_shed(&self) -> bool {
        self.is_shed.load(Relaxed)
    }

    /// The admission that let it in.
    pub(crate) fn admission(&self) -> &Admission {
        &self.admission
    }

    pub(super) fn occupy(&self, occupant: Occupant) {
        self.occupant.get_or_init(|| occupant);
    }

    pub(super) fn occupant(&self) -> Option<&Occupant> {
        self.occupant.get()
    }

    /// Whether an operator has disconnected the viewer.
    pub(super) fn is_disconnected(&self) -> bool {
        self.occupant().is_some_and(Occupant::is_disconnected)
    }

    pub(super) fn is_polling(&self) -> bool {
        self.until_s.load(Relaxed) != u64::MAX
    }

    pub(super) fn age(&self) -> Duration {
        self.since.elapsed()
    }

    fn is_active(&self, now_s: u64) -> bool {
        self.is_taken(now_s + SESSION_IDLE_S - ACTIVE_S)
    }

    fn is_taken(&self, now_s: u64) -> bool {
        !self.is_shed() && now_s <= self.until_s.load(Relaxed)
    }
}

impl Seats {
    pub(crate) fn new(admission: Admission) -> Arc<Self> {
        let (all, sessions, displaced, keys) = Default::default();
        Arc::new(Self { admission, started: Instant::now(), all, sessions, displaced, keys })
    }

    /// Seats a viewer until the seat is dropped.
    pub(crate) fn take(&self, ticket: Ticket, share: Option<Reservation>) -> Arc<Seat> {
        ticket.begin();
        let seat = Arc::new(Seat {
            admission: self.admission.clone(),
            since: Instant::now(),
            bps: share.map_or(0, Reservation::settle).into(),
            until_s: AtomicU64::new(u64::MAX),
            is_shed: AtomicBool::new(false),
            occupant: OnceLock::new(),
        });
        let mut all = self.all.lock();
        if all.len() < MAX_SEATS {
            all.push(Arc::downgrade(&seat));
        }
        seat
    }

    /// The key of an HLS viewer's session in `room`.
    pub(crate) fn key(&self, room: &RoomId, viewer: u64) -> u64 {
        self.keys.hash_one((room, viewer))
    }

    /// Begins an HLS session.
    pub(crate) fn begin_session(&self, seat: Arc<Seat>, on: &ConnectionSession, key: u64) {
        seat.until_s.store(self.now_s() + SESSION_IDLE_S, Relaxed);
        self.remember(key, &seat);
        *on.lock() = Some((key, seat));
    }

    /// Continues the session that the connection has; returns whether there is one.
    pub(crate) fn continue_connection(&self, on: &ConnectionSession, key: u64) -> bool {
        let (now_s, session) = (self.now_s(), on.lock());
        let Some((_, seat)) =
            session.as_ref().filter(|(of, seat)| *of == key && seat.is_taken(now_s))
        else {
            return false;
        };
        let until_s = now_s + SESSION_IDLE_S;
        // The key's session may have been that of another viewer, who has left.
        if seat.until_s.swap(until_s, Relaxed) != until_s && self.find(key, now_s).is_none() {
            self.remember(key, seat);
        }
        true
    }

    /// Continues the session of `key` on this or a new connection; returns whether there is one.
    pub(crate) fn continue_session(&self, on: &ConnectionSession, key: u64) -> bool {
        if self.continue_connection(on, key) {
            return true;
        }
        let Some(seat) = self.find(key, self.now_s()) else {
            return self.sessions.len() >= MAX_SESSIONS;
        };
        *on.lock() = Some((key, seat));
        self.continue_connection(on, key)
    }

    /// The number of active viewers.
    pub(crate) fn count(&self) -> usize {
        self.active().len()
    }

    /// Their seats, the oldest first.
    pub(super) fn active(&self) -> Vec<Arc<Seat>> {
        let (now_s, all) = (self.now_s(), self.all.lock());
        all.iter().filter_map(Weak::upgrade).filter(|seat| seat.is_active(now_s)).collect()
    }

    /// The age and bit rate of the active viewers that the measured bandwidth does not fully show yet.
    pub(crate) fn recent(&self) -> Vec<(Duration, u64)> {
        let (now, now_s, all) = (Instant::now(), self.now_s(), self.all.lock());
        let newest = all.iter().rev().filter_map(Weak::upgrade);
        let recent = newest.take_while(|seat| now - seat.since < SETTLED);
        let active = recent.filter(|seat| seat.is_active(now_s));
        let mut displaced = self.displaced.lock();
        displaced.retain(|(since, _)| now - *since < SETTLED);
        let all = active.map(|seat| (seat.since, seat.bps.load(Relaxed)));
        all.chain(displaced.iter().copied()).map(|(since, bps)| (now - since, bps)).collect()
    }

    /// Sheds up to `count` of the newest viewers that are not older than `max_age`; returns how many.
    pub(crate) fn shed(&self, count: usize, max_age: Duration) -> usize {
        let (now_s, all) = (self.now_s(), self.all.lock());
        let newest =
            all.iter().rev().filter_map(Weak::upgrade).filter(|seat| seat.is_active(now_s));
        let recent = newest.take_while(|seat| seat.since.elapsed() <= max_age);
        recent.take(count).map(|seat| seat.is_shed.store(true, Relaxed)).count()
    }

    /// Removes the seats of viewers that have left.
    pub(crate) fn sweep(&self) {
        let now_s = self.now_s();
        self.sessions.retain(|_, seat| seat.is_taken(now_s));
        self.all.lock().retain(|seat| seat.upgrade().is_some_and(|seat| seat.is_taken(now_s)));
    }

    fn find(&self, key: u64, now_s: u64) -> Option<Arc<Seat>> {
        self.sessions.get(&key).map(|seat| Arc::clone(&seat)).filter(|seat| seat.is_taken(now_s))
    }

    fn remember(&self, key: u64, seat: &Arc<Seat>) {
        if self.sessions.len() < MAX_SESSIONS
            && let Some(other) = self.sessions.insert(key, Arc::clone(seat))
            && other.is_active(self.now_s())
            && let bps @ 1.. = other.bps.swap(0, Relaxed)
        {
            let mut displaced = self.displaced.lock();
            if displaced.len() < MAX_SEATS {
                displaced.push((other.since, bps));
            }
        }
    }

    fn now_s(&self) -> u64 {
        self.started.elapsed().as_secs()
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;
    use crate::session::bandwidth::Bandwidth;

    fn connections<const N: usize>() -> [ConnectionSession; N] {
        std::array::from_fn(|_| Mutex::default())
    }

    #[tokio::test(start_paused = true)]
    async fn a_session_continues_on_new_connections_until_it_is_idle() {
        let (seats, [first, second, other]) = (Seats::new(Admission::default()), connections());
        seats.begin_session(seats.take(Ticket::default(), None), &first, 1);
        assert!(!seats.continue_connection(&second, 1) && !seats.continue_session(&other, 2));
        for _ in 0..3 {
            advance(Duration::from_secs(SESSION_IDLE_S)).await;
            assert!(seats.continue_session(&second, 1));
        }
        assert_eq!(seats.count(), 1);
        advance(Duration::from_secs(SESSION_IDLE_S + 1)).await;
        assert!(!seats.continue_session(&second, 1));
        assert_eq!(seats.count(), 0);
    }

    #[tokio::test(start_paused = true)]
    async fn viewers_with_one_key_each_count_for_bandwidth() {
        let (seats, bandwidth) = (Seats::new(Admission::default()), Bandwidth::new(1000).unwrap());
        let kept = ConnectionSession::default();
        for on in [Some(&kept), None, None] {
            let seat = seats.take(Ticket::default(), bandwidth.reserve(10));
            seats.begin_session(seat, on.unwrap_or(&ConnectionSession::default()), 1);
        }
        assert_eq!(seats.recent().iter().map(|(_, bps)| bps).sum::<u64>(), 30);
        advance(SETTLED).await;
        assert!(seats.recent().is_empty());
    }

    #[tokio::test(start_paused = true)]
    async fn newest_viewers_are_shed() {
        let (seats, [old, new]) = (Seats::new(Admission::default()), connections());
        let old_flv = seats.take(Ticket::default(), None);
        seats.begin_session(seats.take(Ticket::default(), None), &old, 1);
        advance(Duration::from_secs(ACTIVE_S)).await;
        seats.begin_session(seats.take(Ticket::default(), None), &new, 1);
        let new_flv = seats.take(Ticket::default(), None);
        drop(seats.take(Ticket::default(), None));
        assert_eq!(seats.shed(1, Duration::MAX), 1);
        assert!(new_flv.is_shed() && seats.continue_connection(&new, 1));
        assert_eq!(seats.shed(9, Duration::from_secs(5)), 1);
        assert!(!seats.continue_session(&new, 1));
        assert!(!old_flv.is_shed() && seats.continue_session(&old, 1), "it has the same key");
    }
}
