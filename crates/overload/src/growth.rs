//! The memory that young rooms will still take. Pure.
//!
//! In: the feeds of the process, about once a second. Out: a [`Forecast`].

use std::collections::HashMap;
use std::time::Duration;

use base::RoomId;

/// Time for which a room grows, and the duration of the media that its memory then equals: the playlist's window,
/// expired segments and rendered forms.
const GROWTH: Duration = Duration::from_secs(60);
/// Bit rate assumed while no room is measured.
const ASSUMED_BPS: u64 = 4_000_000;

/// A room's stream in memory.
#[derive(Debug, Clone)]
pub struct FeedSize {
    /// The room.
    pub room: RoomId,
    /// Its mean bit rate; 0 until it is known.
    pub bps: u64,
    /// Bytes held now.
    pub bytes: u64,
    /// The most bytes that it may hold.
    pub max_bytes: u64,
}

/// Memory that rooms will take, in bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Forecast {
    /// Growth that is left of the measured rooms.
    pub(crate) growth: u64,
    /// Final size of an average room.
    pub(crate) typical: u64,
    /// Rooms whose bit rate is known.
    pub(crate) measured: u64,
    /// Rooms that are too new for that.
    pub(crate) unmeasured: u64,
}

impl Default for Forecast {
    fn default() -> Self {
        Self { growth: 0, typical: bytes(ASSUMED_BPS, GROWTH), measured: 0, unmeasured: 0 }
    }
}

/// Time at which each feed was first seen and its bytes then, by workload and room.
#[derive(Debug, Default)]
pub(crate) struct Ages(HashMap<(usize, RoomId), (Duration, u64)>);

impl Ages {
    /// Takes all feeds, each with the number of its workload, and forgets the others.
    pub(crate) fn forecast(&mut self, now: Duration, feeds: Vec<(usize, FeedSize)>) -> Forecast {
        let known = std::mem::replace(&mut self.0, HashMap::with_capacity(feeds.len()));
        let (mut forecast, mut sizes) = (Forecast::default(), 0_u64);
        for (workload, feed) in feeds {
            let key = (workload, feed.room);
            let (since, first_bytes) = known.get(&key).copied().unwrap_or((now, feed.bytes));
            self.0.insert(key, (since, first_bytes));
            let left = (since + GROWTH).saturating_sub(now);
            // The first segment, which gives the bit rate, may take many seconds.
            let grown_bits = feed.bytes.saturating_sub(first_bytes) as f64 * 8.0;
            let bps = match feed.bps {
                0 if now > since => (grown_bits / (now - since).as_secs_f64()) as u64,
                bps => bps,
            };
            if bps == 0 {
                forecast.unmeasured += u64::from(now == since);
                continue;
            }
            let size = bytes(bps, GROWTH).min(feed.max_bytes);
            forecast.growth += bytes(bps, left).min(size.saturating_sub(feed.bytes));
            forecast.measured += 1;
            sizes += size;
        }
        forecast.typical = sizes.checked_div(forecast.measured).unwrap_or(forecast.typical);
        forecast
    }

    /// Age of a workload's room; zero for one that is too young to have been seen.
    pub(crate) fn of(&self, now: Duration, workload: usize, room: &RoomId) -> Duration {
        self.0.get(&(workload, room.clone())).map_or(Duration::ZERO, |(since, _)| now - *since)
    }
}

fn bytes(bps: u64, time: Duration) -> u64 {
    (bps / 8).saturating_mul(time.as_secs())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn feed(name: &str, bps: u64, bytes: u64) -> (usize, FeedSize) {
        let room = RoomId::new("live", name).unwrap();
        (0, FeedSize { room, bps, bytes, max_bytes: 100_000_000 })
    }

    #[test]
    fn rooms_grow_for_a_minute() {
        let (mut ages, at) = (Ages::default(), Duration::from_secs);
        let first = ages.forecast(at(100), vec![feed("a", 0, 0)]);
        assert_eq!(first, Forecast { unmeasured: 1, ..Forecast::default() });
        assert_eq!(ages.forecast(at(101), vec![feed("a", 0, 0)]), Forecast::default(), "no media");
        assert_eq!(ages.forecast(at(102), vec![feed("a", 0, 2_000_000)]).growth, 58_000_000);
        let young = ages.forecast(at(110), vec![feed("a", 8_000_000, 10_000_000)]);
        assert_eq!((young.growth, young.typical), (50_000_000, 60_000_000));
        assert_eq!(ages.forecast(at(160), vec![feed("a", 8_000_000, 35_000_000)]).growth, 0);
        ages.forecast(at(161), Vec::new());
        let again = ages.forecast(at(162), vec![feed("a", 8_000_000, 0)]);
        assert_eq!(again.growth, 60_000_000, "a room that returns is young");
    }

    #[test]
    fn growth_excludes_backfill_and_ends_at_the_cache_limit() {
        let growth = |feed| Ages::default().forecast(Duration::ZERO, vec![feed]).growth;
        assert_eq!(growth(feed("a", 8_000_000, 30_000_000)), 30_000_000);
        assert_eq!(growth(feed("a", 80_000_000, 30_000_000)), 70_000_000);
    }
}
