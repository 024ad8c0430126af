//! The addresses that a session's client has proved to be its own, and the packets on their way to them.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::net::{IpAddr, SocketAddr};

use str0m::Candidate;
use str0m::net::{Protocol, Transmit};

use crate::port::udp::Udp;
use crate::port::{Registration, Way, is_stun};

/// Paths of a session; a further one replaces the one that was used longest ago.
const MAX_PATHS: usize = 8;
/// Paths over a session's life. The library keeps a candidate for each, so further ones are ignored.
const MAX_PATHS_EVER: usize = 256;
/// Packets that wait for the UDP socket; over it the oldest is dropped.
const MAX_QUEUED: usize = 2048;
/// Bytes of one call with segmentation offload, which is one datagram to the kernel.
const MAX_BATCH_BYTES: usize = 60_000;

thread_local! {
    static BATCH: RefCell<Vec<u8>> = const { RefCell::new(Vec::new()) };
}

#[derive(Debug)]
pub(super) struct Paths {
    candidates: Vec<(Protocol, SocketAddr)>,
    /// The most recently used last.
    known: Vec<(SocketAddr, Way)>,
    added: usize,
    /// The local address of the last check. Its response must come from there, wherever the media does.
    checked_at: Option<IpAddr>,
    queued: VecDeque<Datagram>,
}

#[derive(Debug)]
struct Datagram {
    to: SocketAddr,
    from: Option<IpAddr>,
    bytes: Vec<u8>,
}

impl Paths {
    pub(super) fn new(candidates: &[Candidate]) -> Self {
        let candidates = candidates.iter().map(|it| (it.proto(), it.addr())).collect();
        Self { candidates, known: Vec::new(), added: 0, checked_at: None, queued: VecDeque::new() }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.known.is_empty()
    }

    /// The candidate that a packet counts as sent to. Behind NAT, no candidate is the socket's own address.
    pub(super) fn local(&self, from: SocketAddr, way: &Way) -> Option<(Protocol, SocketAddr)> {
        let fitting = self.candidates.iter().filter(|(protocol, _)| *protocol == protocol_of(way));
        fitting.min_by_key(|(_, local)| local.is_ipv4() != from.is_ipv4()).copied()
    }

    /// Notes the arrival of a packet. Returns whether it is from the client.
    pub(super) fn note(
        &mut self,
        from: SocketAddr,
        way: Way,
        is_check: bool,
        is_verified: bool,
        registration: &mut Registration,
    ) -> bool {
        if let (Way::Udp(local), true) = (&way, is_check) {
            self.checked_at = *local;
        }
        match self.position(protocol_of(&way), from) {
            Some(at) => {
                let (_, old) = self.known.remove(at);
                let is_current =
                    matches!((&way, is_check), (Way::Udp(_), false) | (Way::Tcp(Some(_)), true));
                self.known.push((from, if is_current { way } else { old }));
            }
            None if is_verified && self.added < MAX_PATHS_EVER => {
                if self.known.len() == MAX_PATHS
                    && let (oldest, Way::Udp(_)) = self.known.remove(0)
                {
                    registration.remove_address(oldest);
                }
                if matches!(way, Way::Udp(_)) {
                    registration.add_address(from);
                }
                self.added += 1;
                self.known.push((from, way));
            }
            None => return false,
        }
        true
    }

    fn position(&self, protocol: Protocol, address: SocketAddr) -> Option<usize> {
        self.known
            .iter()
            .rposition(|(known, way)| *known == address && protocol_of(way) == protocol)
    }

    /// Hands a packet to its TCP connection, or keeps it for [`Self::flush`].
    pub(super) fn queue(&mut self, packet: Transmit) {
        let Some(at) = self.position(packet.proto, packet.destination) else { return };
        let bytes = Vec::from(packet.contents);
        match &self.known[at].1 {
            Way::Tcp(None) => {}
            Way::Tcp(Some(writer)) => drop(writer.try_send(bytes)),
            Way::Udp(local) => {
                let from = if is_stun(&bytes) { self.checked_at } else { *local };
                if self.queued.len() == MAX_QUEUED {
                    self.queued.pop_front();
                }
                self.queued.push_back(Datagram { to: packet.destination, from, bytes });
            }
        }
    }

    /// Sends the queued datagrams, those of one length together. Returns false if the socket is full.
    pub(super) fn flush(&mut self, udp: &Udp) -> bool {
        while let Some(Datagram { to, from, bytes: first }) = self.queued.front() {
            let (length, mut count) = (first.len(), 0);
            let is_sent = BATCH.with_borrow_mut(|batch| {
                batch.clear();
                for next in
                    self.queued.iter().take(udp.max_segments().min(MAX_BATCH_BYTES / length.max(1)))
                {
                    // Only the last segment may be shorter.
                    if (next.to, next.from) != (*to, *from)
                        || next.bytes.len() > length
                        || batch.len() != count * length
                    {
                        break;
                    }
                    batch.extend_from_slice(&next.bytes);
                    count += 1;
                }
                udp.try_send(*to, *from, batch, length)
            });
            if !is_sent {
                return false;
            }
            self.queued.drain(..count.max(1));
        }
        true
    }
}

fn protocol_of(way: &Way) -> Protocol {
    match way {
        Way::Udp(_) => Protocol::Udp,
        Way::Tcp(_) => Protocol::Tcp,
    }
}
