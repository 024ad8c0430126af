//! The rows of the table: a link, rooms, and what happens to them.

use std::fmt;
use std::time::Duration;

use netlab::{Conditions, REORDER_DELAY};

/// Rate of a link that is no bottleneck.
const AMPLE_BITS_PER_SECOND: f64 = 1e9;
/// Unless a row names a depth, a queue holds one round trip and at least this.
const SHALLOW_QUEUE_MS: u64 = 20;
const DEEP_QUEUE_MS: u64 = 1000;
const BURST: Duration = Duration::from_millis(100);

/// The course of a row.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum Kind {
    /// The link has enough capacity.
    Ample,
    /// The link loses capacity and regains it.
    Shortage,
    /// A TCP Cubic flow shares the link.
    Cubic,
    /// A further room gets its first viewer.
    LateViewer,
    /// The link is cut for this long.
    Cut(Duration),
    /// The servers get more rooms than their core carries. Origin and edge are one node, or two.
    TooManyRooms { nodes: u8 },
    /// The servers get more viewers than their core carries.
    TooManyViewers,
}

/// One row.
#[derive(Debug, Clone, Copy)]
pub(super) struct Row {
    pub(super) name: &'static str,
    pub(super) kind: Kind,
    /// Rooms that are watched from the start.
    pub(super) rooms: u32,
    pub(super) kbits: u64,
    /// Rate of the link as a multiple of the bit rate of those rooms, if it is a bottleneck.
    pub(super) capacity: Option<f64>,
    link: Conditions,
}

/// All rows, in the order in which they run.
pub(super) fn all() -> Vec<Row> {
    use Kind::{Ample, Cubic, Cut, LateViewer, Shortage, TooManyRooms, TooManyViewers};
    let cut = |seconds| Cut(Duration::from_secs(seconds));
    vec![
        Row::new("ample-clean", Ample, 150, 10),
        Row::new("ample-clean-30-rooms", Ample, 80, 30),
        Row::new("ample-loss-0.01", Ample, 80, 10).loss(0.01),
        Row::new("ample-loss-0.1-near", Ample, 30, 10).loss(0.1),
        Row::new("ample-loss-0.1-far", Ample, 80, 10).loss(0.1),
        Row::new("ample-loss-0.5", Ample, 150, 1).loss(0.5),
        Row::new("ample-loss-2", Ample, 200, 5).loss(2.0),
        Row::new("ample-reorder", Ample, 40, 10).reordered(1.0),
        Row::new("ample-jitter", Ample, 80, 10).jitter(20),
        Row::new("ample-bursts", Ample, 80, 10).bursts(2.0),
        Row::new("corner-loss-1-room", Ample, 250, 1).loss(2.0),
        Row::new("corner-loss-50-rooms", Ample, 250, 50).loss(2.0).kbits(2000),
        Row::new("corner-bursts", Ample, 250, 10).bursts(2.0),
        Row::new("corner-reorder", Ample, 40, 10).reordered(10.0),
        Row::new("corner-all", Ample, 250, 10).loss(2.0).jitter(20).reordered(10.0),
        Row::new("short-5-rooms", Shortage, 40, 5).capacity(0.8),
        Row::shortage("short-80-shallow", 0.8, SHALLOW_QUEUE_MS),
        Row::shortage("short-80-deep", 0.8, DEEP_QUEUE_MS),
        Row::shortage("short-50-shallow", 0.5, SHALLOW_QUEUE_MS),
        Row::shortage("short-50-deep", 0.5, DEEP_QUEUE_MS),
        Row::new("cubic-shallow", Cubic, 40, 10).kbits(2000).capacity(1.0),
        Row::new("cubic-deep", Cubic, 40, 10).kbits(2000).capacity(1.0).queue(DEEP_QUEUE_MS),
        Row::new("late-far", LateViewer, 150, 4).capacity(2.0),
        Row::new("late-near", LateViewer, 20, 1).capacity(5.0),
        Row::new("cut-3s", cut(3), 80, 1).kbits(2000).capacity(50.0),
        Row::new("cut-20s", cut(20), 80, 1).kbits(2000).capacity(50.0),
        Row::new("cut-70s", cut(70), 80, 1).kbits(2000).capacity(50.0),
        Row::new("overload-rooms", TooManyRooms { nodes: 1 }, 0, 0).kbits(2000),
        Row::new("overload-two-nodes", TooManyRooms { nodes: 2 }, 0, 0).kbits(2000),
        Row::new("overload-viewers", TooManyViewers, 0, 1).kbits(2000),
    ]
}

impl Row {
    fn new(name: &'static str, kind: Kind, round_trip_ms: u64, rooms: u32) -> Self {
        let link = Conditions::round_trip_ms(round_trip_ms);
        let row = Self { name, kind, rooms, kbits: 4000, capacity: None, link };
        row.queue(round_trip_ms.max(SHALLOW_QUEUE_MS))
    }

    fn shortage(name: &'static str, capacity: f64, queue_ms: u64) -> Self {
        Self::new(name, Kind::Shortage, 80, 20).kbits(2000).capacity(capacity).queue(queue_ms)
    }

    pub(super) fn kbits(self, kbits: u64) -> Self {
        Self { kbits, ..self }
    }

    pub(super) fn capacity(self, multiple: f64) -> Self {
        Self { capacity: Some(multiple), ..self }
    }

    fn queue(self, ms: u64) -> Self {
        Self { link: Conditions { queue: Duration::from_millis(ms), ..self.link }, ..self }
    }

    fn loss(self, percent: f64) -> Self {
        Self { link: Conditions { loss: percent / 100.0, ..self.link }, ..self }
    }

    fn bursts(self, percent: f64) -> Self {
        Self { link: Conditions { burst: BURST, ..self.link }, ..self }.loss(percent)
    }

    fn jitter(self, ms: u64) -> Self {
        Self { link: Conditions { jitter: Duration::from_millis(ms), ..self.link }, ..self }
    }

    fn reordered(self, percent: f64) -> Self {
        Self { link: Conditions { reordered: percent / 100.0, ..self.link }, ..self }
    }

    pub(super) fn link(&self) -> Conditions {
        let needed = f64::from(self.rooms) * self.kbits as f64 * 1000.0;
        let bits_per_second = self.capacity.map_or(AMPLE_BITS_PER_SECOND, |c| c * needed);
        Conditions { bits_per_second, ..self.link }
    }

    /// Whether the servers' core is the limit, not the link.
    pub(super) fn is_overload(&self) -> bool {
        matches!(self.kind, Kind::TooManyRooms { .. } | Kind::TooManyViewers)
    }

    /// Whether the name contains one of the words in `pattern`, which `,` or `|` separate.
    pub(super) fn matches(&self, pattern: &str) -> bool {
        pattern.split([',', '|']).any(|word| self.name.contains(word))
    }
}

/// The conditions, in words.
impl fmt::Display for Row {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (link, mbits) = (self.link(), self.kbits as f64 / 1000.0);
        if self.is_overload() {
            return write!(f, "loopback, {mbits} Mbit/s a room");
        }
        write!(f, "{} ms", (2 * link.delay).as_millis())?;
        if link.loss > 0.0 {
            write!(f, ", {} % loss", link.loss * 100.0)?;
        }
        if !link.burst.is_zero() {
            write!(f, " in bursts of {} ms", link.burst.as_millis())?;
        }
        if !link.jitter.is_zero() {
            write!(f, ", {} ms jitter", link.jitter.as_millis())?;
        }
        if link.reordered > 0.0 {
            write!(f, ", {} % {} ms late", link.reordered * 100.0, REORDER_DELAY.as_millis())?;
        }
        write!(f, ", {} × {mbits} Mbit/s", self.rooms)?;
        if self.capacity.is_some() {
            let (rate, queue) = (link.bits_per_second / 1e6, link.queue.as_millis());
            write!(f, " on {rate} Mbit/s, {queue} ms queue")?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn chosen(pattern: &str) -> Vec<Row> {
        all().into_iter().filter(|row| row.matches(pattern)).collect()
    }

    #[test]
    fn patterns_select_rows() {
        assert_eq!(chosen("").len(), all().len());
        let names: Vec<_> = chosen("cut-3,50-deep|late-f").iter().map(|row| row.name).collect();
        assert_eq!(names, ["short-50-deep", "late-far", "cut-3s"]);
    }

    #[test]
    fn a_bottleneck_follows_the_bit_rate() {
        let row = chosen("short-80-deep")[0].kbits(500);
        assert_eq!(row.to_string(), "80 ms, 20 × 0.5 Mbit/s on 8 Mbit/s, 1000 ms queue");
    }
}
