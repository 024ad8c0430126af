//! Viewers of a room at this edge: by protocol and kind of program.
//!
//! In: viewers that connect and leave; of HLS, which has no sessions, a key for each playlist poll: the token,
//! or else address and user agent. Out: counts. HLS viewers are the distinct keys seen within a window of 10 to 20
//! s. Viewers behind one address with one kind of player count as one; a viewer that changes its address counts
//! twice for a window.
//!
//! Memory is bounded: keys are kept as they are up to [`EXACT`] of a protocol and kind of program, above that a
//! HyperLogLog takes over with a standard error of 1.6 %.

use std::collections::HashSet;
use std::hash::{BuildHasherDefault, Hasher};
use std::time::Duration;

use base::Protocol;
use tokio::time::Instant;
use wire::audience::Count;
use wire::events::ClientKind;

/// Distinct keys counted exactly.
const EXACT: usize = 4096;
/// A player polls at least this often: every target duration.
const GENERATION: Duration = Duration::from_secs(10);
/// Index bits of the HyperLogLog: 4096 registers of a byte.
const PRECISION: u32 = 12;

/// Viewers of one room, by protocol and kind of program: closed sets both.
#[derive(Debug, Default)]
pub(super) struct Audience {
    /// Viewers that poll playlists.
    polls: Vec<((Protocol, ClientKind), Window)>,
    /// Viewers that are connected.
    seats: Vec<((Protocol, ClientKind), u32)>,
}

impl Audience {
    /// Notes a poll. `viewer` must be a well-mixed hash.
    ///
    /// A player of LL-HLS begins with a plain poll; it counts there no longer.
    pub(super) fn saw(&mut self, kind: (Protocol, ClientKind), viewer: u64, now: Instant) {
        if kind.0 == Protocol::LLHLS
            && let Some((_, plain)) =
                self.polls.iter_mut().find(|(known, _)| *known == (Protocol::HLS, kind.1))
        {
            plain.current.remove(viewer);
            plain.previous.remove(viewer);
        }
        let window = entry(&mut self.polls, kind);
        window.turn(now);
        window.current.insert(viewer);
    }

    /// A viewer has connected.
    pub(super) fn joined(&mut self, kind: (Protocol, ClientKind)) {
        *entry(&mut self.seats, kind) += 1;
    }

    /// Removes a viewer that was connected.
    pub(super) fn left(&mut self, kind: (Protocol, ClientKind)) {
        let seats = entry(&mut self.seats, kind);
        *seats = seats.saturating_sub(1);
    }

    /// Viewers of one protocol.
    pub(super) fn count(&mut self, protocol: Protocol, now: Instant) -> u64 {
        let of = |count: &Count| count.protocol == protocol;
        self.counts(now)
            .iter()
            .filter(|count| of(count))
            .map(|count| u64::from(count.viewers))
            .sum()
    }

    /// All that are not zero.
    pub(super) fn counts(&mut self, now: Instant) -> Vec<Count> {
        self.polls.retain_mut(|(_, window)| {
            window.turn(now);
            !window.is_empty()
        });
        self.seats.retain(|(_, seats)| *seats > 0);
        let polls = self.polls.iter().map(|(kind, window)| {
            let viewers = window.current.union_count(&window.previous);
            (*kind, u32::try_from(viewers).unwrap_or(u32::MAX))
        });
        let counts = polls
            .chain(self.seats.iter().copied())
            .map(|((protocol, client), viewers)| Count { protocol, client, viewers });
        counts.collect()
    }
}

fn entry<T: Default>(
    table: &mut Vec<((Protocol, ClientKind), T)>,
    kind: (Protocol, ClientKind),
) -> &mut T {
    let at = table.iter().position(|(known, _)| *known == kind).unwrap_or_else(|| {
        table.push((kind, T::default()));
        table.len() - 1
    });
    &mut table[at].1
}

/// This generation and the one before.
#[derive(Debug, Default)]
struct Window {
    current: Distinct,
    previous: Distinct,
    since: Option<Instant>,
}

impl Window {
    fn turn(&mut self, now: Instant) {
        let age = now.saturating_duration_since(*self.since.get_or_insert(now));
        if age >= GENERATION * 2 {
            self.previous = Distinct::default();
            self.current = Distinct::default();
            self.since = Some(now);
        } else if age >= GENERATION {
            self.previous = std::mem::take(&mut self.current);
            self.since = Some(now);
        }
    }

    fn is_empty(&self) -> bool {
        self.current.is_empty() && self.previous.is_empty()
    }
}

/// Keys are hashes already: they are not hashed again.
type Keys = HashSet<u64, BuildHasherDefault<AsItIs>>;

/// The hash of a key, which is the key.
#[derive(Debug, Default)]
struct AsItIs(u64);

impl Hasher for AsItIs {
    fn finish(&self) -> u64 {
        self.0
    }

    fn write(&mut self, _: &[u8]) {
        debug_assert!(false, "keys are whole numbers");
    }

    fn write_u64(&mut self, key: u64) {
        self.0 = key;
    }
}

/// A set that counts its distinct members.
#[derive(Debug)]
enum Distinct {
    Exact(Keys),
    Estimated(Box<Registers>),
}

impl Default for Distinct {
    fn default() -> Self {
        Self::Exact(Keys::default())
    }
}

impl Distinct {
    fn insert(&mut self, key: u64) {
        match self {
            Self::Exact(keys) => {
                keys.insert(key);
                if keys.len() > EXACT {
                    *self = Self::Estimated(Box::new(self.registers()));
                }
            }
            Self::Estimated(registers) => registers.insert(key),
        }
    }

    /// Whether there are no viewers; an estimate begins with many.
    fn is_empty(&self) -> bool {
        matches!(self, Self::Exact(keys) if keys.is_empty())
    }

    /// Takes a member out; an estimate cannot.
    fn remove(&mut self, key: u64) {
        if let Self::Exact(keys) = self {
            keys.remove(&key);
        }
    }

    fn registers(&self) -> Registers {
        match self {
            Self::Exact(keys) => {
                let mut registers = Registers::default();
                keys.iter().for_each(|key| registers.insert(*key));
                registers
            }
            Self::Estimated(registers) => Registers::clone(registers),
        }
    }

    fn union_count(&self, other: &Self) -> u64 {
        if let (Self::Exact(a), Self::Exact(b)) = (self, other) {
            return a.union(b).count() as u64;
        }
        let mut union = self.registers();
        union.merge(&other.registers());
        union.estimate()
    }
}

/// HyperLogLog (Flajolet, Fusy, Gandouet, Meunier 2007, figure 3) over 64-bit hashes, for which no
/// large-range correction is needed.
#[derive(Debug, Clone)]
struct Registers([u8; 1 << PRECISION]);

impl Default for Registers {
    fn default() -> Self {
        Self([0; 1 << PRECISION])
    }
}

impl Registers {
    fn insert(&mut self, hash: u64) {
        let index = usize::try_from(hash >> (u64::BITS - PRECISION)).unwrap_or(0);
        // The sentinel bit bounds the rank when all other bits are zero.
        let rest = hash << PRECISION | 1 << (PRECISION - 1);
        let rank = u8::try_from(rest.leading_zeros() + 1).unwrap_or(u8::MAX);
        if let Some(register) = self.0.get_mut(index) {
            *register = (*register).max(rank);
        }
    }

    fn merge(&mut self, other: &Self) {
        for (mine, theirs) in self.0.iter_mut().zip(&other.0) {
            *mine = (*mine).max(*theirs);
        }
    }

    fn estimate(&self) -> u64 {
        let m = self.0.len() as f64;
        let alpha = 0.7213 / (1.0 + 1.079 / m);
        let sum: f64 = self.0.iter().map(|r| (-f64::from(*r)).exp2()).sum();
        let raw = alpha * m * m / sum;
        let empty = self.0.iter().filter(|r| **r == 0).count();
        let corrected = if raw <= 2.5 * m && empty > 0 { m * (m / empty as f64).ln() } else { raw };
        corrected.round() as u64
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hash(n: u64) -> u64 {
        // splitmix64
        let mut z = n.wrapping_add(0x9e37_79b9_7f4a_7c15);
        z = (z ^ z >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ z >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ z >> 31
    }

    const WEB: (Protocol, ClientKind) = (Protocol::HLS, ClientKind::WEB);
    const LOW: (Protocol, ClientKind) = (Protocol::LLHLS, ClientKind::WEB);

    #[test]
    fn polls_of_a_viewer_count_once() {
        let mut audience = Audience::default();
        let start = Instant::now();
        for second in 0..9 {
            audience.saw(LOW, hash(1), start + Duration::from_secs(second));
            audience.saw(LOW, hash(2), start + Duration::from_secs(second));
        }
        audience.saw(WEB, hash(3), start);
        audience.saw(WEB, hash(4), start);
        audience.saw(LOW, hash(4), start);
        audience.saw(LOW, hash(2), start + Duration::from_secs(9));
        let at = |s| start + Duration::from_secs(s);
        assert_eq!(audience.count(Protocol::LLHLS, at(9)), 3);
        assert_eq!(audience.count(Protocol::HLS, at(9)), 1);
        assert_eq!(audience.count(Protocol::LLHLS, at(15)), 3, "the generation before counts");
        assert_eq!(audience.count(Protocol::LLHLS, at(26)), 0);
        assert!(audience.polls.is_empty(), "nothing is kept of who has gone");
    }

    #[test]
    fn viewers_are_counted_by_protocol() {
        let mut audience = Audience::default();
        let now = Instant::now();
        let phone = (Protocol::FLV, ClientKind::MINI_PROGRAM);
        audience.saw(WEB, hash(1), now);
        audience.saw((Protocol::HLS, ClientKind::APP), hash(2), now);
        audience.joined(phone);
        audience.joined(phone);
        audience.left(phone);
        let mut found = audience.counts(now);
        found.sort_by_key(|count| (count.protocol, count.client));
        let found = found.iter().map(|c| (c.protocol.name(), c.client.name(), c.viewers));
        let expected = [("hls", "web", 1), ("hls", "app", 1), ("flv", "miniprogram", 1)];
        assert_eq!(found.collect::<Vec<_>>(), expected);
        audience.left(phone);
        assert_eq!(audience.count(Protocol::FLV, now), 0);
        assert!(audience.seats.is_empty());
    }

    #[test]
    fn a_crowd_is_estimated_in_bounded_memory() {
        let mut audience = Audience::default();
        let start = Instant::now();
        for viewer in 0..EXACT as u64 {
            audience.saw(WEB, hash(viewer), start);
        }
        assert_eq!(audience.count(Protocol::HLS, start), EXACT as u64);
        for blocked in [10_000_u64, 100_000] {
            for viewer in 0..blocked {
                audience.saw(WEB, hash(viewer), start);
            }
            let count = audience.count(Protocol::HLS, start);
            let error = (count as f64 - blocked as f64).abs() / blocked as f64;
            assert!(error < 0.06, "{count} for {blocked}");
        }
        assert!(matches!(audience.polls[0].1.current, Distinct::Estimated(_)));
    }
}
