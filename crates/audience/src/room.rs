//! Sessions and sums of one room at one edge. Pure; times are monotonic.
//!
//! A session is a connection, except for HLS: there it lasts from the first poll of a playlist to the last, and
//! counts from the second: a single poll is a probe. The watch time of the sums is exactly that of the sessions.

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use base::Protocol;
use wire::events::{ClientInfo, Id, Location, RoomCounts, StatsShare};

/// Time without a playlist request after which a viewer has left: a little over twice the longest target duration.
pub const SILENCE: Duration = Duration::from_secs(25);
const SILENCE_MS: u64 = SILENCE.as_millis() as u64;
/// Locations that fit the detail of one event.
const LOCATIONS_PER_SHARE: usize = 12;

/// The key of a viewer, and a number for each of its connections.
pub(crate) type ConnectionId = (u64, u64);

/// One viewer's time in a room.
#[derive(Debug)]
pub(crate) struct Session {
    pub(crate) protocol: Protocol,
    pub(crate) user: Id,
    pub(crate) client_info: ClientInfo,
    pub(crate) location: Location,
    pub(crate) since_ms: u64,
    /// Time up to which it is in the sums.
    pub(crate) until_ms: u64,
}

#[derive(Debug, Default)]
pub(crate) struct Room {
    connected: BTreeMap<ConnectionId, Session>,
    polling: HashMap<u64, Session>,
    sums: Sums,
}

#[derive(Debug, Default)]
struct Sums {
    counts: RoomCounts,
    locations: BTreeMap<Location, u64>,
}

impl Room {
    pub(crate) fn connect(&mut self, id: ConnectionId, session: Session) {
        self.sums.join(&session);
        self.connected.insert(id, session);
    }

    pub(crate) fn disconnect(&mut self, now_ms: u64, id: ConnectionId) -> Option<Session> {
        let mut session = self.connected.remove(&id)?;
        self.sums.extend(&mut session, now_ms);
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
        let Some(session) = self.polling.get_mut(&key) else {
            // In a stall a player of FLV looks at the playlist.
            if self.connected.range((key, 0)..=(key, u64::MAX)).next().is_none() {
                self.polling.extend(begin().map(|session| (key, session)));
            }
            return;
        };
        // Players of LL-HLS send plain polls too.
        if protocol == Protocol::LLHLS {
            session.protocol = protocol;
        }
        if session.until_ms == session.since_ms && now_ms > session.since_ms {
            self.sums.join(session);
        }
        self.sums.extend(session, now_ms);
    }

    pub(crate) fn add(&mut self, counts: RoomCounts) {
        self.sums.counts.add(counts);
    }

    /// Ends the sessions that no longer poll.
    pub(crate) fn expire(&mut self, now_ms: u64) -> Vec<Session> {
        let silent = self.polling.extract_if(|_, session| now_ms >= session.until_ms + SILENCE_MS);
        let ended: Vec<_> = silent
            .map(|(_, session)| session)
            .filter(|session| session.until_ms > session.since_ms)
            .collect();
        self.sums.counts.leaves += ended.len() as u64;
        ended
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
        self.connected.values_mut().for_each(|session| self.sums.extend(session, now_ms));
        let Sums { mut counts, locations } = std::mem::take(&mut self.sums);
        let mut locations = locations.into_iter();
        let next = || StatsShare {
            protocols: counts.rows().collect(),
            counts: std::mem::take(&mut counts),
            locations: locations.by_ref().take(LOCATIONS_PER_SHARE).collect(),
        };
        std::iter::repeat_with(next).take_while(|share| *share != StatsShare::default()).collect()
    }

    /// Number of sessions of HLS.
    pub(crate) fn polling(&self) -> usize {
        self.polling.len()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.connected.is_empty()
            && self.polling.is_empty()
            && self.sums.counts == RoomCounts::default()
    }
}

impl Sums {
    fn join(&mut self, session: &Session) {
        self.counts.joins += 1;
        if !session.location.country.is_empty() {
            *self.locations.entry(session.location.clone()).or_default() += 1;
        }
    }

    fn extend(&mut self, session: &mut Session, now_ms: u64) {
        let passed_ms = now_ms.saturating_sub(session.until_ms);
        session.until_ms += passed_ms;
        self.counts.watch(session.protocol, passed_ms);
    }
}

#[cfg(test)]
mod tests {
    use wire::events::{BoundedText, Detail};

    use super::*;

    fn session(protocol: Protocol, now_ms: u64) -> Session {
        let (user, client_info, location) = Default::default();
        Session { protocol, user, client_info, location, since_ms: now_ms, until_ms: now_ms }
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
        let shares = room.take_shares(0);
        assert_eq!(shares.iter().flat_map(|share| &share.locations).count(), 100);
        assert!(
            shares.iter().all(|share| Detail::new(serde_json::to_string(share).unwrap()).is_ok())
        );
    }
}
