//! Audience of a room, at its home: now, at most, and watch time in all.
//!
//! In: the viewers of each subscriber, when a broadcast begins and ends. Out: the sums, and of a broadcast its
//! [`AudienceStats`]. A broadcast goes on while its publisher is away for the grace time, and so do its viewers. One
//! that changes its home has a share at each: they add up.

use std::collections::{BTreeMap, HashMap, VecDeque};

use chat::home::ledger::AudienceStats;
use parking_lot::Mutex;
use tokio::time::Instant;
use wire::Region;
use wire::audience::{Audience, Count, Protocol};
use wire::events::ClientKind;

/// Time for which an audience must last to be a peak. A viewer that reconnects or changes its edge is counted twice
/// until its old connection is seen closed, which takes up to a second, and that is reported, which takes another.
const PEAK_LASTS_MS: u64 = 2_500;

/// The viewers of one room.
#[derive(Debug)]
pub(crate) struct AudienceTracker {
    started: Instant,
    book: Mutex<Book>,
}

/// The current audience, and that of the broadcast so far.
#[derive(Debug, Clone, Default)]
pub struct Viewers {
    /// By region, protocol and kind of program.
    pub groups: Vec<(Region, Count)>,
    /// Of the broadcast that is on.
    pub audience: Option<AudienceStats>,
}

/// The figures, over time. Pure.
#[derive(Debug, Default)]
struct Book {
    /// By subscription.
    seats: HashMap<u64, Audience>,
    next_seat: u64,
    viewers: u64,
    /// Up to when `watched_ms` counts.
    counted_ms: u64,
    broadcast: Option<Broadcast>,
}

#[derive(Debug, Default)]
struct Broadcast {
    since_unix_ms: u64,
    peak: Peak,
    /// Viewers times milliseconds.
    watched_ms: u128,
}

/// The largest audience, without viewers that were counted twice.
#[derive(Debug, Default)]
struct Peak {
    highest: u64,
    /// Since when there have been at least so many viewers, in ascending order of both; only audiences that have not
    /// lasted yet.
    rising: VecDeque<(u64, u64)>,
}

impl Peak {
    /// Takes the number of viewers from now on.
    fn note(&mut self, now_ms: u64, viewers: u64) {
        let has_lasted = |(since_ms, _): &mut (u64, u64)| now_ms >= *since_ms + PEAK_LASTS_MS;
        while let Some((_, lasting)) = self.rising.pop_front_if(has_lasted) {
            self.highest = self.highest.max(lasting);
        }
        // Nobody is counted more than twice, so a short visit is still a peak of one.
        self.highest = self.highest.max(viewers.div_ceil(2));
        let mut since_ms = now_ms;
        while let Some((earlier_ms, _)) = self.rising.pop_back_if(|(_, more)| *more >= viewers) {
            since_ms = earlier_ms;
        }
        self.rising.push_back((since_ms, viewers));
    }
}

impl Default for AudienceTracker {
    fn default() -> Self {
        Self { started: Instant::now(), book: Mutex::default() }
    }
}

impl AudienceTracker {
    /// A name for a subscription's share.
    pub(crate) fn seat(&self) -> u64 {
        let mut book = self.book.lock();
        book.next_seat += 1;
        book.next_seat
    }

    /// Sets the viewers behind a subscription; zero without an audience.
    pub(crate) fn set(&self, seat: u64, audience: Option<Audience>) {
        self.book.lock().set(self.now_ms(), seat, audience);
    }

    /// Number of current viewers.
    pub(crate) fn count(&self) -> u64 {
        self.book.lock().viewers
    }

    /// The current viewers.
    pub(crate) fn viewers(&self) -> Viewers {
        self.book.lock().tell(self.now_ms())
    }

    /// A broadcast begins, or goes on: then nothing changes.
    pub(crate) fn begin(&self) {
        self.book.lock().begin(self.now_ms(), base::clock::unix_ms());
    }

    /// The broadcast is over here, if one was on.
    pub(crate) fn end(&self) -> Option<AudienceStats> {
        self.book.lock().end(self.now_ms())
    }

    fn now_ms(&self) -> u64 {
        u64::try_from(self.started.elapsed().as_millis()).unwrap_or(u64::MAX)
    }
}

impl Book {
    fn set(&mut self, now_ms: u64, seat: u64, audience: Option<Audience>) {
        self.count_to(now_ms);
        let of = |audience: &Audience| audience.viewers();
        let now = audience.as_ref().map_or(0, of);
        let before = match audience {
            Some(audience) => self.seats.insert(seat, audience),
            None => self.seats.remove(&seat),
        };
        let before = before.as_ref().map_or(0, of);
        self.viewers = (self.viewers + now).saturating_sub(before);
        if let Some(broadcast) = &mut self.broadcast {
            broadcast.peak.note(now_ms, self.viewers);
        }
    }

    fn count_to(&mut self, now_ms: u64) {
        let passed = now_ms.saturating_sub(std::mem::replace(&mut self.counted_ms, now_ms));
        if let Some(broadcast) = &mut self.broadcast {
            broadcast.watched_ms += u128::from(passed) * u128::from(self.viewers);
            broadcast.peak.note(now_ms, self.viewers);
        }
    }

    fn begin(&mut self, now_ms: u64, since_unix_ms: u64) {
        if self.broadcast.is_none() {
            self.count_to(now_ms);
            let peak = Peak { highest: self.viewers, ..Peak::default() };
            self.broadcast = Some(Broadcast { since_unix_ms, peak, watched_ms: 0 });
        }
    }

    fn end(&mut self, now_ms: u64) -> Option<AudienceStats> {
        self.count_to(now_ms);
        self.broadcast.take().map(|broadcast| broadcast.audience(self.viewers))
    }

    fn tell(&mut self, now_ms: u64) -> Viewers {
        self.count_to(now_ms);
        let mut groups: BTreeMap<(Region, Protocol, ClientKind), u32> = BTreeMap::new();
        for Audience { region, counts } in self.seats.values() {
            for Count { protocol, client, viewers } in counts {
                let group = groups.entry((region.clone(), *protocol, *client)).or_default();
                *group = group.saturating_add(*viewers);
            }
        }
        let groups = groups.into_iter().map(|((region, protocol, client), viewers)| {
            (region, Count { protocol, client, viewers })
        });
        let audience = self.broadcast.as_ref().map(|broadcast| broadcast.audience(self.viewers));
        Viewers { groups: groups.collect(), audience }
    }
}

impl Broadcast {
    /// Its peak is never below the current `viewers`.
    fn audience(&self, viewers: u64) -> AudienceStats {
        let watched_s = u64::try_from(self.watched_ms / 1000).unwrap_or(u64::MAX);
        let peak = self.peak.highest.max(viewers);
        AudienceStats { since_unix_ms: self.since_unix_ms, peak, watched_s }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn audience(region: &str, viewers: &[(Protocol, u32)]) -> Option<Audience> {
        let count = |(protocol, viewers): &(Protocol, u32)| Count {
            protocol: *protocol,
            client: ClientKind::WEB,
            viewers: *viewers,
        };
        let counts = viewers.iter().map(count).collect();
        Some(Audience { region: Region::new(region).unwrap(), counts })
    }

    #[test]
    fn audience_stats_have_peak_or_watch_time() {
        let mut book = Book::default();
        book.set(0, 1, audience("eu", &[(Protocol::HLS, 10)]));
        book.begin(10_000, 7);
        book.begin(11_000, 9);
        book.set(20_000, 2, audience("us", &[(Protocol::HLS, 5), (Protocol::FLV, 5)]));
        book.set(30_000, 1, None);
        let told = book.tell(40_000);
        let audience = AudienceStats { since_unix_ms: 7, peak: 20, watched_s: 100 + 200 + 100 };
        assert_eq!(told.audience, Some(audience));
        assert_eq!(told.groups.len(), 2, "{told:?}");
        assert_eq!(book.end(40_000), Some(audience));
        book.set(90_000, 2, None);
        assert_eq!((book.end(90_000), book.viewers), (None, 0));
    }

    #[test]
    fn viewers_that_reconnect_raise_no_peak() {
        let peak = |counts: &[(u64, u32)]| {
            let mut book = Book::default();
            book.begin(0, 7);
            for (at_ms, viewers) in counts {
                book.set(*at_ms, 1, audience("eu", &[(Protocol::FLV, *viewers)]));
            }
            book.end(60_000).unwrap().peak
        };
        assert_eq!(peak(&[(0, 10), (9_000, 20), (10_000, 14), (11_000, 10), (30_000, 0)]), 10);
        assert_eq!(peak(&[(0, 10), (9_000, 20), (10_000, 14), (11_000, 12), (12_000, 0)]), 12);
        assert_eq!(peak(&[(1_000, 1), (2_000, 0)]), 1);
        assert_eq!(peak(&[(1_000, 3), (59_000, 5)]), 5);
    }

    #[test]
    fn audience_is_grouped_by_region() {
        let mut book = Book::default();
        book.set(0, 1, audience("eu", &[(Protocol::HLS, 1)]));
        book.set(0, 2, audience("eu", &[(Protocol::HLS, 2)]));
        book.set(0, 2, audience("eu", &[(Protocol::HLS, 3)]));
        let told = book.tell(0);
        assert_eq!((told.groups.len(), told.groups[0].1.viewers, book.viewers), (1, 4, 4));
    }
}
