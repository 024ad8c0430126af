//! An established connection, which can send and receive. Pure.
//!
//! In: datagrams, bytes to send, and a tick. Out: datagrams, and the peer's bytes once their latency has passed.

mod clock;
mod receiver;
mod sender;

use std::time::{Duration, Instant};

use bytes::Bytes;

pub(crate) use self::receiver::MAX_BUFFERED_PACKETS;
use self::receiver::Receiver;
pub use self::receiver::Stats;
use self::sender::Sender;
use crate::crypto::Keys;
use crate::packet::{HIGH_BIT, Packet, Writer, control};
use crate::{Datagrams, Error};

const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(1);
/// Time without any packet after which the peer is gone, as in libsrt. Its last message may have been lost.
const PEER_TIMEOUT: Duration = Duration::from_secs(5);
/// The same beyond a long latency, within which an outage can be repaired.
const LATENCY_MARGIN: Duration = Duration::from_secs(2);
/// Copies of the last message, which is not acknowledged.
const SHUTDOWN_COPIES: usize = 3;

/// The result of a handshake.
pub(crate) struct Agreement {
    pub(crate) peer_socket_id: u32,
    pub(crate) first_index: i64,
    pub(crate) mtu: u32,
    /// Of this end as a receiver.
    pub(crate) latency: Duration,
    pub(crate) peer_latency: Duration,
    pub(crate) keys: Option<Keys>,
    /// A listener's final message.
    pub(crate) response: Option<Vec<u8>>,
}

/// One end of a connection.
pub struct Connection {
    receiver: Receiver,
    sender: Sender,
    peer_socket_id: u32,
    response: Option<Vec<u8>>,
    /// The zero of its timestamps.
    started: Instant,
    heard: Instant,
    timeout: Duration,
    next_keepalive: Instant,
    end: Option<End>,
}

#[derive(Clone, Copy)]
enum End {
    Closed,
    TimedOut,
}

impl Connection {
    /// Interval of [`Self::tick`], which is that of acknowledgements (section 4.8.1).
    pub const TICK: Duration = Duration::from_millis(10);

    pub(crate) fn new(started: Instant, now: Instant, agreement: Agreement) -> Self {
        Self {
            receiver: Receiver::new(now, &agreement),
            sender: Sender::new(now, &agreement),
            peer_socket_id: agreement.peer_socket_id,
            response: agreement.response,
            started,
            heard: now,
            timeout: PEER_TIMEOUT
                .max(agreement.latency.max(agreement.peer_latency) + LATENCY_MARGIN),
            next_keepalive: now + KEEPALIVE_INTERVAL,
            end: None,
        }
    }

    /// Takes a datagram of the peer.
    pub fn receive(&mut self, now: Instant, datagram: &[u8], out: &mut Datagrams) {
        let Some(packet) = Packet::parse(datagram).filter(|_| self.end.is_none()) else { return };
        self.heard = now;
        let writer = &mut self.writer(now, out);
        match packet.kind {
            ..HIGH_BIT => self.receiver.on_data(now, packet, writer),
            control::ACKACK => self.receiver.on_ackack(now, packet.info),
            control::DROP_REQUEST => self.receiver.on_drop_request(packet.body),
            control::KEY_REQUEST => self.receiver.on_keys(packet.body, writer),
            control::ACK => self.sender.on_ack(packet, writer),
            control::NAK => self.sender.on_nak(now, packet.body, writer),
            control::KEY_RESPONSE => self.sender.on_key_response(packet.body),
            control::SHUTDOWN => self.finish(End::Closed),
            _ => {}
        }
    }

    /// Sends what is due, and releases received bytes to [`Self::read`].
    pub fn tick(&mut self, now: Instant, out: &mut Datagrams) {
        if self.end.is_some() {
            return;
        }
        let writer = &mut self.writer(now, out);
        if now >= self.heard + self.timeout {
            writer.empty(control::SHUTDOWN, 0);
            return self.finish(End::TimedOut);
        }
        self.receiver.tick(now, writer);
        self.sender.tick(now, writer);
        if now >= self.next_keepalive {
            self.next_keepalive = now + KEEPALIVE_INTERVAL;
            writer.empty(control::KEEPALIVE, 0);
        }
    }

    /// Queues whole MPEG-TS packets.
    pub fn write(&mut self, bytes: Bytes) {
        self.sender.write(bytes);
    }

    /// The received bytes that are due. What was lost for good is left out.
    pub fn read(&mut self) -> Vec<u8> {
        std::mem::take(&mut self.receiver.released)
    }

    /// Tells the peer that the connection is over.
    pub fn close(&mut self, now: Instant, out: &mut Datagrams) {
        if self.end.is_none() {
            (0..SHUTDOWN_COPIES).for_each(|_| self.writer(now, out).empty(control::SHUTDOWN, 0));
            self.end = Some(End::Closed);
        }
    }

    /// Why it is over, if it is.
    #[must_use]
    pub fn end(&self) -> Option<Error> {
        self.end.map(|end| match end {
            End::Closed => Error::Closed,
            End::TimedOut => Error::TimedOut,
        })
    }

    /// Statistics of the received packets.
    #[must_use]
    pub fn stats(&self) -> Stats {
        self.receiver.stats
    }

    /// Sends a listener's final message of the handshake.
    pub fn confirm(&self, now: Instant, out: &mut Datagrams) {
        self.response.iter().for_each(|it| self.writer(now, out).bytes(control::HANDSHAKE, 0, it));
    }

    pub(crate) fn is_readable(&self) -> bool {
        !self.receiver.released.is_empty() || self.end.is_some()
    }

    pub(crate) fn unsent_bytes(&self) -> usize {
        self.sender.unsent_bytes
    }

    /// Time after which the peer has played all that was written.
    pub(crate) fn linger(&self) -> Duration {
        self.sender.linger()
    }

    fn finish(&mut self, end: End) {
        self.end = Some(end);
        self.receiver.release(None);
    }

    fn writer<'a>(&self, now: Instant, out: &'a mut Datagrams) -> Writer<'a> {
        let timestamp_us = (now - self.started).as_micros() as u32;
        Writer { out, timestamp_us, destination: self.peer_socket_id }
    }
}
