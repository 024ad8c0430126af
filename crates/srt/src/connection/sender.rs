//! The sending half: paces packets, retransmits those that can still arrive in time, and refreshes its key.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use bytes::Bytes;

use super::{Agreement, Connection, MAX_BUFFERED_PACKETS};
use crate::crypto::Keys;
use crate::packet::{HIGH_BIT, Packet, Writer, control, data, index, sequence_number, words};

const TS_PACKET_BYTES: usize = 188;
/// One fewer than usual, so that a datagram fits an MTU of 1,280 bytes.
const TS_PACKETS: usize = 6;
/// The headers of IPv6, UDP and SRT.
const OVERHEAD_BYTES: usize = 64;
/// Time over which a key frame is spread. Packets get their timestamps when they leave, so it costs no repair time.
const SPREAD: Duration = Duration::from_millis(200);
const MIN_BYTES_PER_SECOND: f64 = 250_000.0;
/// Ticks that a late one makes up for.
const MAX_BURST_TICKS: u32 = 5;
/// Time beyond the peer's latency for which a packet is kept.
const KEEP_MARGIN: Duration = Duration::from_millis(100);
/// Each new packet allows one retransmission, and so many can be saved. This at most doubles the load of a full link.
const MAX_SAVED_RETRANSMISSIONS: usize = 8192;
/// Packets that the loss reports of one tick may name; further ones are ignored.
const MAX_REPORTED_PACKETS: usize = 4096;
/// Packets for which a key is used (section 6.1.6).
const KEY_PACKETS: u32 = if cfg!(test) { 200 } else { 1 << 24 };
const KEY_REQUEST_INTERVAL: Duration = Duration::from_millis(250);

pub(super) struct Sender {
    unsent: VecDeque<Bytes>,
    pub(super) unsent_bytes: usize,
    bytes_per_second: f64,
    credit_bytes: f64,
    last_tick: Instant,
    /// Unacknowledged packets, from `first_index` on.
    sent: VecDeque<Sent>,
    first_index: i64,
    message_number: u32,
    retransmissions_left: usize,
    reported_packets: usize,
    payload_bytes: usize,
    keep: Duration,
    /// As the peer reports it.
    rtt: Duration,
    encryption: Option<Encryption>,
}

struct Sent {
    info: u32,
    timestamp_us: u32,
    payload: Bytes,
    at: Instant,
    repeated: Option<Instant>,
}

struct Encryption {
    keys: Keys,
    slot: usize,
    packets: u32,
    /// The key material that announces the next key, and when to send it again.
    request: Option<(Vec<u8>, Instant)>,
}

impl Sender {
    pub(super) fn new(now: Instant, agreement: &Agreement) -> Self {
        let fitting = (agreement.mtu as usize).saturating_sub(OVERHEAD_BYTES) / TS_PACKET_BYTES;
        let encryption =
            |keys: Keys| Encryption { slot: keys.first_slot(), keys, packets: 0, request: None };
        Self {
            unsent: VecDeque::new(),
            unsent_bytes: 0,
            bytes_per_second: MIN_BYTES_PER_SECOND,
            credit_bytes: 0.0,
            last_tick: now,
            sent: VecDeque::new(),
            first_index: agreement.first_index,
            message_number: 0,
            retransmissions_left: MAX_SAVED_RETRANSMISSIONS / 32,
            reported_packets: 0,
            payload_bytes: fitting.clamp(1, TS_PACKETS) * TS_PACKET_BYTES,
            keep: agreement.peer_latency + KEEP_MARGIN,
            rtt: Duration::from_millis(100),
            encryption: agreement.keys.clone().map(encryption),
        }
    }

    pub(super) fn write(&mut self, bytes: Bytes) {
        self.unsent_bytes += bytes.len();
        self.unsent.extend(Some(bytes).filter(|bytes| !bytes.is_empty()));
        let needed = self.unsent_bytes as f64 / SPREAD.as_secs_f64();
        self.bytes_per_second = self.bytes_per_second.max(needed);
    }

    pub(super) fn linger(&self) -> Duration {
        SPREAD + self.keep
    }

    pub(super) fn tick(&mut self, now: Instant, out: &mut Writer<'_>) {
        let elapsed = now - std::mem::replace(&mut self.last_tick, now);
        let elapsed = elapsed.min(Connection::TICK * MAX_BURST_TICKS);
        self.credit_bytes += self.bytes_per_second * elapsed.as_secs_f64();
        while self.credit_bytes > 0.0
            && let Some(next) = self.unsent.front_mut()
        {
            let payload = next.split_to(next.len().min(self.payload_bytes));
            self.unsent.pop_front_if(|rest| rest.is_empty());
            self.unsent_bytes -= payload.len();
            self.credit_bytes -= payload.len() as f64;
            self.send(now, payload, out);
        }
        if self.unsent.is_empty() {
            (self.bytes_per_second, self.credit_bytes) = (MIN_BYTES_PER_SECOND, 0.0);
        }
        let late = self.sent.partition_point(|sent| sent.at + self.keep < now);
        self.forget(late.max(self.sent.len().saturating_sub(MAX_BUFFERED_PACKETS)));
        // Only a later packet reveals a loss to the receiver.
        if self.sent.back().is_some_and(|last| now > last.at + self.rtt + 4 * Connection::TICK) {
            self.repeat(now, self.sent.len() - 1, out);
        }
        self.reported_packets = 0;
        self.encryption.iter_mut().for_each(|it| it.refresh(now, out));
    }

    fn send(&mut self, now: Instant, mut payload: Bytes, out: &mut Writer<'_>) {
        let number = sequence_number(self.first_index + self.sent.len() as i64);
        self.message_number = self.message_number % data::MAX_MESSAGE_NUMBER + 1;
        let mut info = data::WHOLE_MESSAGE | self.message_number;
        if let Some(Encryption { keys, slot, packets, .. }) = &mut self.encryption {
            let mut copy = payload.to_vec();
            keys.apply(*slot, number, &mut copy).expect("the slot in use has a key");
            info |= (*slot as u32 + 1) << data::KEY_SHIFT;
            (payload, *packets) = (copy.into(), packets.saturating_add(1));
        }
        out.bytes(number, info, &payload);
        let timestamp_us = out.timestamp_us;
        self.sent.push_back(Sent { info, timestamp_us, payload, at: now, repeated: None });
        self.retransmissions_left = MAX_SAVED_RETRANSMISSIONS.min(self.retransmissions_left + 1);
    }

    pub(super) fn on_ack(&mut self, packet: Packet<'_>, out: &mut Writer<'_>) {
        let mut fields = words(packet.body);
        let Some(next) = fields.next() else { return };
        self.forget(self.position(next));
        // A light acknowledgement has no further fields, and is not confirmed.
        if let Some(rtt_us) = fields.next() {
            self.rtt = Duration::from_micros(rtt_us.into());
            out.empty(control::ACKACK, packet.info);
        }
    }

    pub(super) fn on_nak(&mut self, now: Instant, body: &[u8], out: &mut Writer<'_>) {
        let (mut fields, mut dropped) = (words(body), None);
        while let Some(first) = fields.next() {
            let last = if first & HIGH_BIT == 0 { first } else { fields.next().unwrap_or(first) };
            if index(first, self.first_index) < self.first_index {
                let last = index(last, self.first_index).min(self.first_index - 1);
                dropped.get_or_insert([first & !HIGH_BIT, sequence_number(last)]);
            }
            let positions = self.position(first)..self.position(last.wrapping_add(1));
            for position in positions.take(MAX_REPORTED_PACKETS - self.reported_packets) {
                self.reported_packets += 1;
                self.repeat(now, position, out);
            }
        }
        dropped.inspect(|range| out.words(control::DROP_REQUEST, 0, range));
    }

    pub(super) fn on_key_response(&mut self, material: &[u8]) {
        if let Some(encryption) = &mut self.encryption
            && encryption.request.take_if(|(sent, _)| sent == material).is_some()
        {
            (encryption.slot, encryption.packets) = (encryption.slot ^ 1, 0);
        }
    }

    /// The number of kept packets before this one.
    fn position(&self, sequence_number: u32) -> usize {
        let offset = index(sequence_number, self.first_index) - self.first_index;
        offset.clamp(0, self.sent.len() as i64) as usize
    }

    fn forget(&mut self, count: usize) {
        self.sent.drain(..count);
        self.first_index += count as i64;
    }

    fn repeat(&mut self, now: Instant, position: usize, out: &mut Writer<'_>) {
        let sent = &mut self.sent[position];
        // While there is time, the result of the last attempt is awaited.
        let is_urgent = now + 4 * self.rtt > sent.at + self.keep;
        let pause = if is_urgent { self.rtt / 4 } else { self.rtt };
        if self.retransmissions_left == 0 || sent.repeated.is_some_and(|at| now < at + pause) {
            return;
        }
        (sent.repeated, self.retransmissions_left) = (Some(now), self.retransmissions_left - 1);
        out.out.push(Packet {
            kind: sequence_number(self.first_index + position as i64),
            info: sent.info | data::RETRANSMITTED,
            timestamp_us: sent.timestamp_us,
            destination: out.destination,
            body: &sent.payload,
        });
    }
}

impl Encryption {
    /// Announces the next key until the peer has confirmed it.
    fn refresh(&mut self, now: Instant, out: &mut Writer<'_>) {
        if self.packets < KEY_PACKETS {
            return;
        }
        let (material, due) = self.request.get_or_insert_with(|| {
            self.keys.renew(self.slot ^ 1);
            (self.keys.material(), now)
        });
        if now >= *due {
            *due = now + KEY_REQUEST_INTERVAL;
            out.bytes(control::KEY_REQUEST, 0, material);
        }
    }
}
