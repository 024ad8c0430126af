//! The packets of one source in order, and the requests for those that are missing (RFC 4585, 6.2.1).

use std::collections::VecDeque;
use std::time::{Duration, Instant};

/// Packets from the oldest missing one to the newest: over three seconds at 10 Mbit/s. More are a loss.
const MAX_WINDOW: u64 = 4_096;
/// Packets in one request, which then fits any path.
const MAX_REQUESTED: usize = 200;
/// Time for a packet that was only overtaken.
const FIRST_WAIT: Duration = Duration::from_millis(5);
/// Time that the publisher may take to respond, besides the round trip.
const RESPONSE_TIME: Duration = Duration::from_millis(20);

#[derive(Debug)]
pub(super) struct Packet {
    pub(super) marker: bool,
    pub(super) time: u32,
    pub(super) at: Instant,
    pub(super) payload: Box<[u8]>,
}

#[derive(Debug)]
enum Slot {
    Here(Packet),
    Missing { since: Instant, requested: Instant, requests: u32 },
}

/// What a packet was to the buffer.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Inserted {
    Original,
    /// With the time since its request, if there was only one.
    Repair(Option<Duration>),
    Duplicate,
}

#[derive(Debug, Default)]
pub(super) struct Repair {
    /// The index of the first slot; none before the first packet.
    first: Option<u64>,
    slots: VecDeque<Slot>,
    /// Whether packets before the first slot were given up.
    has_lost: bool,
}

impl Repair {
    /// The index after the newest packet.
    pub(super) fn end(&self) -> u64 {
        self.first.unwrap_or(0) + self.slots.len() as u64
    }

    /// Whether packets wait behind a missing one.
    pub(super) fn is_blocked(&self) -> bool {
        !self.slots.is_empty()
    }

    pub(super) fn is_missing(&self, index: u64) -> bool {
        let place = self.first.and_then(|first| index.checked_sub(first));
        matches!(place.and_then(|it| self.slots.get(it as usize)), Some(Slot::Missing { .. }))
    }

    pub(super) fn insert(&mut self, index: u64, packet: Packet) -> Inserted {
        let first = *self.first.get_or_insert(index);
        let Some(mut place) = index.checked_sub(first) else { return Inserted::Duplicate };
        if place >= MAX_WINDOW {
            (*self, place) = (Self { first: Some(index), slots: [].into(), has_lost: true }, 0);
        }
        let (place, at) = (place as usize, packet.at);
        let missing = || Slot::Missing { since: at, requested: at, requests: 0 };
        self.slots.resize_with(self.slots.len().max(place + 1), missing);
        let Slot::Missing { requested, requests, .. } = self.slots[place] else {
            return Inserted::Duplicate;
        };
        self.slots[place] = Slot::Here(packet);
        match requests {
            0 => Inserted::Original,
            _ => Inserted::Repair((requests == 1).then(|| at.saturating_duration_since(requested))),
        }
    }

    /// The next packet in order, and whether packets before it are lost. A missing one is awaited for `patience`.
    pub(super) fn pop(&mut self, now: Instant, patience: Duration) -> Option<(Packet, bool)> {
        loop {
            let slot = self.slots.pop_front_if(|slot| match slot {
                Slot::Here(_) => true,
                Slot::Missing { since, .. } => now >= *since + patience,
            })?;
            self.first = self.first.map(|first| first + 1);
            match slot {
                Slot::Here(packet) => return Some((packet, std::mem::take(&mut self.has_lost))),
                Slot::Missing { .. } => self.has_lost = true,
            }
        }
    }

    /// The sequence numbers to request now. Repeated requests slow down, since the link may be full.
    pub(super) fn requests(&mut self, now: Instant, rtt: Duration) -> Vec<u16> {
        let interval = rtt * 5 / 4 + RESPONSE_TIME;
        let due = (self.first.unwrap_or(0)..).zip(&mut self.slots).filter_map(|(index, slot)| {
            let Slot::Missing { requested, requests, .. } = slot else { return None };
            let wait = if *requests == 0 { FIRST_WAIT } else { interval * requests.div_ceil(3) };
            (now >= *requested + wait).then(|| {
                (*requested, *requests) = (now, *requests + 1);
                index as u16
            })
        });
        due.take(MAX_REQUESTED).collect()
    }
}
