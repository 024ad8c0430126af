//! Viewers of a room at this edge: by protocol and kind of program.
//!
//! In: viewers that connect and leave; of HLS, which has no sessions, a key for each playlist request. Out: counts,
//! and the same facts for the tracker of watch time. An HLS viewer is present until it closes its connection or its next
//! request is overdue. It may be present at several edges, so the room's home learns of it only from the edge to which
//! the session registry has granted it.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use audience::{COUNT_LEASE, Polls};
use base::Protocol;
use dashmap::DashMap;
use parking_lot::Mutex;
use tokio::time::Instant;
use wire::audience::Count;
use wire::events::ClientKind;
use wire::sessions::Step;

/// HLS viewers of a room that are counted; further ones are served without.
const MAX_POLLING: usize = 200_000;
/// Assumed time between two requests of a new viewer: half the longest target duration.
const FIRST_INTERVAL: Duration = Duration::from_secs(5);
/// Shortest time for which a request counts, so that a short stall does not empty the room.
const MIN_LIFETIME: Duration = Duration::from_secs(3);
/// Interval of the claims for a viewer that is counted here, so that one may be lost.
const RENEW_AFTER: Duration = COUNT_LEASE.checked_div(3).unwrap();
/// The same for one that is counted elsewhere.
const RETRY_AFTER: Duration = Duration::from_secs(2);

type Kind = (Protocol, ClientKind);

/// The audience of a room's feed.
#[derive(Debug)]
pub(crate) struct RoomAudience {
    polls: Option<Polls>,
    pub(super) present: Audience,
}

impl RoomAudience {
    pub(super) fn new(polls: Option<Polls>) -> Arc<Self> {
        Arc::new(Self { polls, present: Audience::default() })
    }

    /// Notes a playlist request, which is watch time if the room `has_stream`.
    pub(super) fn saw(&self, key: u64, viewer: audience::Viewer<'_>, has_stream: bool) {
        self.present.saw((viewer.protocol, viewer.client), key, Instant::now());
        match &self.polls {
            Some(polls) if has_stream => polls.poll(key, viewer),
            Some(polls) => polls.touch(key, true),
            None => {}
        }
    }

    /// Notes another sign of life of an HLS viewer; with `has_left`, its last.
    pub(crate) fn touch(&self, key: u64, has_left: bool) {
        if let Some(mut poller) = self.present.polling.get_mut(&key) {
            poller.has_left |= has_left;
        }
        self.polls.iter().for_each(|polls| polls.touch(key, has_left));
    }
}

/// The viewers that are present. Time is an argument.
#[derive(Debug)]
pub(super) struct Audience {
    polling: DashMap<u64, Poller>,
    connected: Mutex<BTreeMap<Kind, u32>>,
}

/// The HLS viewers that a count includes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Scope {
    /// All that load this edge.
    Present,
    /// This edge's share of the room's audience.
    Granted,
}

#[derive(Debug)]
struct Poller {
    kind: Kind,
    polled: Instant,
    /// The last two times between its requests.
    intervals: [Duration; 2],
    has_left: bool,
    is_granted: bool,
    claim_at: Instant,
}

impl Poller {
    fn is_present(&self, now: Instant) -> bool {
        let lifetime =
            (2 * self.intervals[0].max(self.intervals[1])).clamp(MIN_LIFETIME, audience::SILENCE);
        !self.has_left && now.saturating_duration_since(self.polled) < lifetime
    }
}

impl Default for Audience {
    fn default() -> Self {
        Self { polling: DashMap::with_shard_amount(audience::SHARDS), connected: Mutex::default() }
    }
}

impl Audience {
    fn saw(&self, kind: Kind, viewer: u64, now: Instant) {
        if let Some(mut poller) = self.polling.get_mut(&viewer) {
            poller.intervals = [now.saturating_duration_since(poller.polled), poller.intervals[0]];
            (poller.polled, poller.has_left) = (now, false);
            // Players of LL-HLS send plain requests too.
            if kind.0 == Protocol::LLHLS {
                poller.kind = kind;
            }
            return;
        }
        if self.polling.len() < MAX_POLLING {
            let intervals = [FIRST_INTERVAL; 2];
            self.polling.insert(
                viewer,
                Poller {
                    kind,
                    polled: now,
                    intervals,
                    has_left: false,
                    is_granted: false,
                    claim_at: now,
                },
            );
        }
    }

    /// A viewer has connected.
    pub(super) fn joined(&self, kind: Kind) {
        *self.connected.lock().entry(kind).or_default() += 1;
    }

    /// Removes a viewer that was connected.
    pub(super) fn left(&self, kind: Kind) {
        self.connected
            .lock()
            .entry(kind)
            .and_modify(|viewers| *viewers = viewers.saturating_sub(1));
    }

    /// All that are not zero.
    pub(super) fn counts(&self, scope: Scope, now: Instant) -> Vec<Count> {
        let mut counts = self.connected.lock().clone();
        for poller in &self.polling {
            if poller.is_present(now) && (poller.is_granted || scope == Scope::Present) {
                *counts.entry(poller.kind).or_default() += 1;
            }
        }
        let counts = counts.into_iter().filter(|(_, viewers)| *viewers > 0);
        counts.map(|((protocol, client), viewers)| Count { protocol, client, viewers }).collect()
    }

    /// Adds its HLS viewers to those of the room's other renditions, with whether they use LL-HLS. A player that has
    /// switched is present in two for a while.
    pub(super) fn add_pollers(&self, all: &mut HashMap<u64, bool>, now: Instant) {
        for poller in self.polling.iter().filter(|poller| poller.is_present(now)) {
            *all.entry(*poller.key()).or_default() |= poller.kind.0 == Protocol::LLHLS;
        }
    }

    /// Forgets the HLS viewers that have left. Returns what the registry is to be told, by their keys.
    pub(super) fn take_claims(&self, now: Instant) -> Vec<(u64, Step)> {
        let mut claims = Vec::new();
        self.polling.retain(|key, poller| {
            let is_present = poller.is_present(now);
            if is_present && now >= poller.claim_at {
                claims.push((*key, Step::Count));
            } else if !is_present && poller.is_granted {
                claims.push((*key, Step::Uncount));
            }
            is_present
        });
        if self.polling.capacity() > 4 * (self.polling.len() + audience::SHARDS) {
            self.polling.shrink_to_fit();
        }
        claims
    }

    /// Takes the verdict on a claim of [`Step::Count`] that was made at this time. Returns whether it is a change.
    pub(super) fn settle(&self, viewer: u64, is_granted: bool, claimed: Instant) -> bool {
        self.polling.get_mut(&viewer).is_some_and(|mut poller| {
            poller.claim_at = claimed + if is_granted { RENEW_AFTER } else { RETRY_AFTER };
            std::mem::replace(&mut poller.is_granted, is_granted) != is_granted
        })
    }
}

#[cfg(test)]
mod tests {
    use wire::audience::total;

    use super::*;

    const WEB: Kind = (Protocol::HLS, ClientKind::WEB);
    const LOW: Kind = (Protocol::LLHLS, ClientKind::WEB);

    fn present(audience: &Audience, now: Instant) -> Vec<(&'static str, &'static str, u32)> {
        let counts = audience.counts(Scope::Present, now);
        counts.iter().map(|it| (it.protocol.name(), it.client.name(), it.viewers)).collect()
    }

    #[test]
    fn viewer_counts_until_its_next_poll_is_overdue() {
        let (audience, start) = (Audience::default(), Instant::now());
        let at = |s| start + Duration::from_secs(s);
        for second in 0..=10 {
            audience.saw(if second == 1 { LOW } else { WEB }, 1, at(second));
        }
        [0, 5, 10].into_iter().for_each(|second| audience.saw(WEB, 2, at(second)));
        assert_eq!(present(&audience, at(12)), [("hls", "web", 1), ("llhls", "web", 1)]);
        assert_eq!(present(&audience, at(13)), [("hls", "web", 1)]);
        assert_eq!(present(&audience, at(20)), []);
        assert!(audience.take_claims(at(20)).is_empty() && audience.polling.is_empty());
    }

    #[test]
    fn viewer_of_two_renditions_is_one_poller() {
        let ([main, low], now) = (<[Audience; 2]>::default(), Instant::now());
        low.saw(LOW, 1, now);
        [1, 2].into_iter().for_each(|viewer| main.saw(WEB, viewer, now));
        let mut all = HashMap::new();
        [low, main].iter().for_each(|audience| audience.add_pollers(&mut all, now));
        assert_eq!(all, HashMap::from([(1, true), (2, false)]));
    }

    #[test]
    fn viewers_are_counted_by_protocol() {
        let (audience, now) = (Audience::default(), Instant::now());
        let phone = (Protocol::FLV, ClientKind::MINI_PROGRAM);
        audience.saw(WEB, 1, now);
        audience.saw((Protocol::HLS, ClientKind::APP), 2, now);
        audience.joined(phone);
        audience.joined(phone);
        audience.left(phone);
        let expected = [("hls", "web", 1), ("hls", "app", 1), ("flv", "miniprogram", 1)];
        assert_eq!(present(&audience, now), expected);
        audience.left(phone);
        assert_eq!(present(&audience, now), expected[..2]);
    }

    #[test]
    fn share_follows_the_verdicts() {
        let (audience, start) = (Audience::default(), Instant::now());
        let share = |now| total(&audience.counts(Scope::Granted, now));
        [1, 2].into_iter().for_each(|viewer| audience.saw(WEB, viewer, start));
        assert_eq!((share(start), audience.take_claims(start).len()), (0, 2));
        assert!(audience.settle(1, true, start) && !audience.settle(2, false, start));
        assert_eq!((share(start), audience.take_claims(start)), (1, Vec::new()));
        assert_eq!(audience.take_claims(start + RETRY_AFTER), [(2, Step::Count)]);
        assert_eq!(audience.take_claims(start + RENEW_AFTER).len(), 2);
        assert_eq!(audience.take_claims(start + audience::SILENCE), [(1, Step::Uncount)]);
    }

    #[test]
    fn memory_is_bounded() {
        let (audience, now) = (Audience::default(), Instant::now());
        (0..=MAX_POLLING as u64).for_each(|viewer| audience.saw(WEB, viewer, now));
        assert_eq!(total(&audience.counts(Scope::Present, now)), MAX_POLLING as u64);
    }
}
