//! The receiving half: orders packets, requests lost ones, and releases them after the latency (sections 4.5 to 4.10).

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::time::{Duration, Instant};

use super::clock::Clock;
use super::{Agreement, Connection};
use crate::crypto::Keys;
use crate::packet::{HIGH_BIT, Packet, Writer, control, data, first_words, index, sequence_number};

/// Packets that wait for their time: 8 s at 25 Mbit/s are 19,000. Over it, the oldest are released early.
pub(crate) const MAX_BUFFERED_PACKETS: usize = 32_768;
/// Longer payloads are ignored.
const MAX_PAYLOAD_BYTES: usize = 1500;
/// Released bytes that wait for their reader; further ones count as unrecovered.
const MAX_RELEASED_BYTES: usize = MAX_BUFFERED_PACKETS * MAX_PAYLOAD_BYTES;
/// A packet that is further ahead is ignored: no outage that a connection survives explains it.
const MAX_GAP_PACKETS: i64 = 1 << 20;
/// Ranges in the loss report of one tick; further ones wait for the next.
const MAX_REPORTED_RANGES: usize = 128;
/// Acknowledgements that wait for their confirmation; older ones give no round trip.
const MAX_OPEN_ACKS: usize = 512;
const MIN_REPORT_INTERVAL: Duration = Duration::from_millis(20);
/// The round trip and its variance that mean "not measured" to libsrt.
const UNKNOWN_RTT: [Duration; 2] = [Duration::from_millis(100), Duration::from_millis(50)];

/// Totals of what a connection has received.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Stats {
    /// Bytes of payload, without duplicates.
    pub bytes: u64,
    /// Packets that the peer has sent, without retransmissions.
    pub packets: u64,
    /// Those that did not arrive in order.
    pub lost: u64,
    /// Those that were never delivered.
    pub unrecovered: u64,
    /// The smoothed round trip, once it is measured.
    pub rtt: Option<Duration>,
    /// The agreed latency.
    pub latency: Duration,
}

pub(super) struct Receiver {
    /// By index, with the time at which each is due.
    buffer: BTreeMap<i64, (Instant, Vec<u8>)>,
    /// Missing ranges by their start, with their end and the time of their last report.
    losses: BTreeMap<i64, (i64, Instant)>,
    /// From the next index to release to the one after the highest that has arrived.
    window: Range<i64>,
    clock: Clock,
    keys: Option<Keys>,
    /// Number, time and index of each.
    open_acks: VecDeque<(u32, Instant, i64)>,
    ack_number: u32,
    /// The index that the sender knows to be acknowledged.
    confirmed: i64,
    has_news: bool,
    rtt_variance: Duration,
    rates: Rates,
    pub(super) released: Vec<u8>,
    pub(super) stats: Stats,
}

impl Receiver {
    pub(super) fn new(now: Instant, agreement: &Agreement) -> Self {
        let Agreement { first_index, latency, .. } = *agreement;
        Self {
            buffer: BTreeMap::new(),
            losses: BTreeMap::new(),
            window: first_index..first_index,
            clock: Clock::new(now, latency),
            keys: agreement.keys.clone(),
            open_acks: VecDeque::new(),
            ack_number: 0,
            confirmed: first_index,
            has_news: false,
            rtt_variance: UNKNOWN_RTT[1],
            rates: Rates { since: now, in_tick: 0, counted: [0; 3], reported: [0; 3] },
            released: Vec::new(),
            stats: Stats { latency, ..Stats::default() },
        }
    }

    pub(super) fn on_data(&mut self, now: Instant, packet: Packet<'_>, out: &mut Writer<'_>) {
        let (index, end) = (index(packet.kind, self.window.end), self.window.end);
        self.has_news = true;
        let is_wanted = (self.window.start..end + MAX_GAP_PACKETS).contains(&index)
            && packet.body.len() <= MAX_PAYLOAD_BYTES
            && (index >= end || !self.buffer.contains_key(&index));
        // A packet whose key has not arrived counts as lost, and is requested again.
        let Some(payload) = is_wanted.then(|| self.decrypt(packet)).flatten() else { return };
        if index > end {
            self.losses.insert(end, (index, now));
            self.stats.lost += index.abs_diff(end);
            out.words(control::NAK, 0, &Vec::from_iter(loss_words(end..index)));
        }
        if index >= end {
            self.stats.packets += index.abs_diff(end) + 1;
            self.window.end = index + 1;
        } else {
            self.forget_losses(index..index + 1);
        }
        self.stats.bytes += payload.len() as u64;
        self.rates.count(payload.len());
        let due = self.clock.due(now, out.timestamp_us.wrapping_sub(packet.timestamp_us));
        self.buffer.insert(index, (due, payload));
        if self.buffer.len() > MAX_BUFFERED_PACKETS {
            self.release_first();
        }
    }

    fn decrypt(&self, packet: Packet<'_>) -> Option<Vec<u8>> {
        let mut payload = packet.body.to_vec();
        match (&self.keys, (packet.info >> data::KEY_SHIFT & 3).checked_sub(1)) {
            (Some(keys), Some(slot)) => keys.apply(slot as usize, packet.kind, &mut payload)?,
            (None, None) => {}
            _ => return None,
        }
        Some(payload)
    }

    pub(super) fn on_keys(&mut self, material: &[u8], out: &mut Writer<'_>) {
        if self.keys.as_mut().is_some_and(|keys| keys.update(material).is_ok()) {
            out.bytes(control::KEY_RESPONSE, 0, material);
        }
    }

    pub(super) fn on_drop_request(&mut self, body: &[u8]) {
        if let Some([first, last]) = first_words(body) {
            self.forget_losses(index(first, self.window.end)..index(last, self.window.end) + 1);
        }
    }

    pub(super) fn on_ackack(&mut self, now: Instant, number: u32) {
        let Some(at) = self.open_acks.iter().position(|ack| ack.0 == number) else { return };
        let (_, sent, index) = self.open_acks[at];
        self.open_acks.drain(..=at);
        let sample = now - sent;
        let (rtt, variance) = self.stats.rtt.map_or((sample, sample / 2), |rtt| {
            ((rtt * 7 + sample) / 8, (self.rtt_variance * 3 + rtt.abs_diff(sample)) / 4)
        });
        (self.stats.rtt, self.rtt_variance, self.confirmed) = (Some(rtt), variance, index);
    }

    pub(super) fn tick(&mut self, now: Instant, out: &mut Writer<'_>) {
        self.release(Some(now));
        self.rates.tick(now);
        self.acknowledge(now, out);
        // libsrt waits 300 ms before its first repetition, and so loses packets at the start of a connection.
        let rtt = self.stats.rtt.unwrap_or(UNKNOWN_RTT[0].min(self.stats.latency / 4));
        let interval = (rtt / 2).max(MIN_REPORT_INTERVAL);
        let due = self.losses.iter_mut().filter(|(_, (_, reported))| now >= *reported + interval);
        let report = Vec::from_iter(due.take(MAX_REPORTED_RANGES).flat_map(|(start, loss)| {
            loss.1 = now;
            loss_words(*start..loss.0)
        }));
        if !report.is_empty() {
            out.words(control::NAK, 0, &report);
        }
    }

    fn acknowledge(&mut self, now: Instant, out: &mut Writer<'_>) {
        let next = self.losses.keys().next().copied().unwrap_or(self.window.end);
        let rtt = self.stats.rtt.unwrap_or(UNKNOWN_RTT[0]);
        let is_overdue =
            next != self.confirmed && self.open_acks.back().is_none_or(|ack| now > ack.1 + 2 * rtt);
        if !std::mem::take(&mut self.has_news) && !is_overdue {
            return;
        }
        self.ack_number = self.ack_number % (HIGH_BIT - 1) + 1;
        if self.open_acks.len() == MAX_OPEN_ACKS {
            self.open_acks.pop_front();
        }
        self.open_acks.push_back((self.ack_number, now, next));
        let [rtt_us, variance_us] = [rtt, self.rtt_variance].map(|it| it.as_micros() as u32);
        // A full buffer makes room itself, so the sender need not wait.
        let fields = [sequence_number(next), rtt_us, variance_us, MAX_BUFFERED_PACKETS as u32];
        out.words(control::ACK, self.ack_number, &[&fields[..], &self.rates.reported].concat());
    }

    /// Releases the packets that are due at `now`, or all.
    pub(super) fn release(&mut self, now: Option<Instant>) {
        while self.buffer.values().next().is_some_and(|it| now.is_none_or(|now| it.0 <= now)) {
            self.release_first();
        }
    }

    fn release_first(&mut self) {
        let Some((index, (_, payload))) = self.buffer.pop_first() else { return };
        self.forget_losses(self.window.start..index);
        self.stats.unrecovered += index.abs_diff(self.window.start);
        self.window.start = index + 1;
        match self.released.len() < MAX_RELEASED_BYTES {
            true => self.released.extend_from_slice(&payload),
            false => self.stats.unrecovered += 1,
        }
    }

    fn forget_losses(&mut self, range: Range<i64>) {
        while !range.is_empty()
            && let Some((&start, &(end, reported))) = self.losses.range(..range.end).next_back()
            && end > range.start
        {
            self.losses.remove(&start);
            // Requests to drop single packets must not split ranges without a limit.
            let has_room = self.losses.len() < MAX_BUFFERED_PACKETS;
            let rests = [start..range.start, range.end..end].into_iter();
            let rests = rests.filter(|rest| has_room && !rest.is_empty());
            self.losses.extend(rests.map(|rest| (rest.start, (rest.end, reported))));
        }
    }
}

/// A range in a loss report (appendix A).
fn loss_words(range: Range<i64>) -> impl Iterator<Item = u32> {
    let [first, last] = [range.start, range.end - 1].map(sequence_number);
    (first != last).then_some(first | HIGH_BIT).into_iter().chain([last])
}

/// The rates that encoders show: packets a second, the same in the busiest tick as the link's capacity, and bytes.
struct Rates {
    since: Instant,
    in_tick: u32,
    counted: [u32; 3],
    reported: [u32; 3],
}

impl Rates {
    fn count(&mut self, bytes: usize) {
        let [packets, capacity, total] = &mut self.counted;
        self.in_tick = self.in_tick.saturating_add(1000 / Connection::TICK.subsec_millis());
        *capacity = self.in_tick.max(*capacity);
        (*packets, *total) = (packets.saturating_add(1), total.saturating_add(bytes as u32));
    }

    fn tick(&mut self, now: Instant) {
        self.in_tick = 0;
        if now >= self.since + Duration::from_secs(1) {
            (self.since, self.reported) = (now, std::mem::take(&mut self.counted));
        }
    }
}
