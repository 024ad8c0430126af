//! Viewers of a room at this edge: by protocol and kind of program.
//!
//! In: viewers that connect and leave; of HLS, which has no sessions, a key for each playlist request. Out: counts,
//! and the same facts for the tracker of watch time. An HLS viewer counts until it closes its connection or its next
//! request is overdue.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use audience::Tracker;
use base::{Protocol, RoomId};
use parking_lot::Mutex;
use tokio::time::Instant;
use wire::audience::Count;
use wire::events::ClientKind;

/// HLS viewers of a room that are counted; further ones are served without.
const MAX_POLLING: usize = 200_000;
/// Assumed time between two requests of a new viewer: half the longest target duration.
const FIRST_INTERVAL: Duration = Duration::from_secs(5);
/// Shortest time for which a request counts, so that a short stall does not empty the room.
const MIN_LIFETIME: Duration = Duration::from_secs(3);

type Kind = (Protocol, ClientKind);

/// The audience of a room's feed.
#[derive(Debug)]
pub(crate) struct RoomAudience {
    room: RoomId,
    tracker: Option<Arc<Tracker>>,
    pub(super) present: Mutex<Audience>,
}

impl RoomAudience {
    pub(super) fn new(room: RoomId, tracker: Option<Arc<Tracker>>) -> Arc<Self> {
        Arc::new(Self { room, tracker, present: Mutex::default() })
    }

    /// Notes a playlist request, which is watch time if the room `has_stream`.
    pub(super) fn saw(&self, key: u64, viewer: audience::Viewer<'_>, has_stream: bool) {
        self.present.lock().saw((viewer.protocol, viewer.client), key, Instant::now());
        match &self.tracker {
            Some(tracker) if has_stream => tracker.poll(&self.room, key, viewer),
            Some(tracker) => tracker.touch(&self.room, key, true),
            None => {}
        }
    }

    /// Notes another sign of life of an HLS viewer; with `has_left`, its last.
    pub(crate) fn touch(&self, key: u64, has_left: bool) {
        if has_left {
            self.present.lock().polling.remove(&key);
        }
        self.tracker.iter().for_each(|tracker| tracker.touch(&self.room, key, has_left));
    }
}

/// The viewers that are present. Pure.
#[derive(Debug, Default)]
pub(super) struct Audience {
    polling: HashMap<u64, Poller>,
    connected: BTreeMap<Kind, u32>,
}

#[derive(Debug)]
struct Poller {
    kind: Kind,
    polled: Instant,
    /// The last two times between its requests.
    intervals: [Duration; 2],
}

impl Audience {
    fn saw(&mut self, kind: Kind, viewer: u64, now: Instant) {
        if let Some(poller) = self.polling.get_mut(&viewer) {
            poller.intervals = [now.saturating_duration_since(poller.polled), poller.intervals[0]];
            poller.polled = now;
            // Players of LL-HLS send plain requests too.
            if kind.0 == Protocol::LLHLS {
                poller.kind = kind;
            }
        } else if self.polling.len() < MAX_POLLING {
            self.polling
                .insert(viewer, Poller { kind, polled: now, intervals: [FIRST_INTERVAL; 2] });
        }
    }

    /// A viewer has connected.
    pub(super) fn joined(&mut self, kind: Kind) {
        *self.connected.entry(kind).or_default() += 1;
    }

    /// Removes a viewer that was connected.
    pub(super) fn left(&mut self, kind: Kind) {
        self.connected.entry(kind).and_modify(|viewers| *viewers = viewers.saturating_sub(1));
    }

    /// Viewers of one protocol.
    pub(super) fn count(&mut self, protocol: Protocol, now: Instant) -> u64 {
        let counts = self.counts(now).into_iter().filter(|count| count.protocol == protocol);
        counts.map(|count| u64::from(count.viewers)).sum()
    }

    /// All that are not zero.
    pub(super) fn counts(&mut self, now: Instant) -> Vec<Count> {
        self.connected.retain(|_, viewers| *viewers > 0);
        let mut counts = self.connected.clone();
        self.polling.retain(|_, Poller { kind, polled, intervals: [last, before] }| {
            let lifetime = (2 * *last.max(before)).clamp(MIN_LIFETIME, audience::SILENCE);
            let is_present = now.saturating_duration_since(*polled) < lifetime;
            if is_present {
                *counts.entry(*kind).or_default() += 1;
            }
            is_present
        });
        self.polling.shrink_to(4 * self.polling.len());
        counts
            .into_iter()
            .map(|((protocol, client), viewers)| Count { protocol, client, viewers })
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const WEB: Kind = (Protocol::HLS, ClientKind::WEB);
    const LOW: Kind = (Protocol::LLHLS, ClientKind::WEB);

    #[test]
    fn viewer_counts_until_its_next_poll_is_overdue() {
        let (mut audience, start) = (Audience::default(), Instant::now());
        let at = |s| start + Duration::from_secs(s);
        for second in 0..=10 {
            audience.saw(if second == 1 { LOW } else { WEB }, 1, at(second));
        }
        [0, 5, 10].into_iter().for_each(|second| audience.saw(WEB, 2, at(second)));
        let mut counts = |s| [Protocol::LLHLS, Protocol::HLS].map(|it| audience.count(it, at(s)));
        assert_eq!([counts(12), counts(13), counts(20)], [[1, 1], [0, 1], [0, 0]]);
        assert!(audience.polling.is_empty());
    }

    #[test]
    fn viewers_are_counted_by_protocol() {
        let mut audience = Audience::default();
        let now = Instant::now();
        let phone = (Protocol::FLV, ClientKind::MINI_PROGRAM);
        audience.saw(WEB, 1, now);
        audience.saw((Protocol::HLS, ClientKind::APP), 2, now);
        audience.joined(phone);
        audience.joined(phone);
        audience.left(phone);
        let found = audience.counts(now);
        let found = found.iter().map(|c| (c.protocol.name(), c.client.name(), c.viewers));
        let expected = [("hls", "web", 1), ("hls", "app", 1), ("flv", "miniprogram", 1)];
        assert_eq!(found.collect::<Vec<_>>(), expected);
        audience.left(phone);
        assert_eq!(audience.count(Protocol::FLV, now), 0);
        assert!(audience.connected.is_empty());
    }

    #[test]
    fn memory_is_bounded() {
        let (mut audience, now) = (Audience::default(), Instant::now());
        (0..=MAX_POLLING as u64).for_each(|viewer| audience.saw(WEB, viewer, now));
        assert_eq!(audience.count(Protocol::HLS, now), MAX_POLLING as u64);
    }
}
