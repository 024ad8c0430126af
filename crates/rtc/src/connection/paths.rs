//! The addresses that a session's client has proved to be its own, and the packets on their way to them.

use std::collections::VecDeque;
use std::net::{IpAddr, SocketAddr};
use std::time::{Duration, Instant};

use str0m::Candidate;
use str0m::net::{Protocol, Transmit};

use crate::port::udp::Udp;
use crate::port::{Registration, Way, is_stun};

/// Paths of a session; a further one replaces the one that was used longest ago.
const MAX_PATHS: usize = 8;
/// Paths over a session's life. The library keeps a candidate for each, so further ones are ignored.
const MAX_PATHS_EVER: usize = 256;
/// Calls that wait for the UDP socket; over it the oldest is dropped.
const MAX_QUEUED: usize = 512;
/// Bytes of one call with segmentation offload, which is one datagram to the kernel.
const MAX_BATCH_BYTES: usize = 60_000;
/// Silence of the path in use after which a check from another one takes the media there.
const ABANDONED_AFTER: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(super) struct Paths {
    candidates: Vec<(Protocol, SocketAddr)>,
    /// The most recently used last.
    known: Vec<(SocketAddr, Way)>,
    added: usize,
    /// The local address of the last check. Its response must come from there, wherever the media does.
    checked_at: Option<IpAddr>,
    /// The path of the media, and when the client last showed that it is there.
    selected: Option<(Protocol, SocketAddr, Instant)>,
    had_outage: bool,
    queued: VecDeque<Batch>,
    /// Datagrams that one call can send.
    max_segments: usize,
}

/// Datagrams of one length. Only the last may be shorter.
#[derive(Debug)]
struct Batch {
    to: SocketAddr,
    from: Option<IpAddr>,
    length: usize,
    bytes: Vec<u8>,
}

impl Paths {
    pub(super) fn new(candidates: &[Candidate], udp: &Udp) -> Self {
        let candidates = candidates.iter().map(|it| (it.proto(), it.addr())).collect();
        let (known, queued, max_segments) = (Vec::new(), VecDeque::new(), udp.max_segments());
        Self {
            candidates,
            known,
            added: 0,
            checked_at: None,
            selected: None,
            had_outage: false,
            queued,
            max_segments,
        }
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

    /// Whether the media has gone to a dead path for a while, and has left it since the last call.
    pub(super) fn take_outage(&mut self) -> bool {
        std::mem::take(&mut self.had_outage)
    }

    /// Sends the media to a path on which the client has sent some.
    pub(super) fn select(&mut self, protocol: Protocol, address: SocketAddr, at: Instant) {
        let is_dead = |(_, old, heard)| old != address && at > heard + ABANDONED_AFTER;
        self.had_outage |= self.selected.is_some_and(is_dead);
        self.selected = Some((protocol, address, at));
    }

    /// The same for a verified check, unless the path in use is alive: clients also check paths that they do not use.
    pub(super) fn select_checked(&mut self, protocol: Protocol, address: SocketAddr, at: Instant) {
        if self.selected.is_some_and(|(.., heard)| at > heard + ABANDONED_AFTER) {
            self.select(protocol, address, at);
        }
    }

    /// Hands a packet of the library to its TCP connection, or keeps it for [`Self::flush`].
    pub(super) fn queue(&mut self, Transmit { proto, destination, contents, .. }: Transmit) {
        let fill = |out: &mut Vec<u8>| out.extend_from_slice(&contents);
        self.queue_to(proto, destination, is_stun(&contents), contents.len(), fill);
    }

    /// The same for a packet of media with this length, which `fill` appends.
    pub(super) fn queue_media(&mut self, length: usize, fill: impl FnOnce(&mut Vec<u8>)) {
        if let Some((protocol, to, _)) = self.selected {
            self.queue_to(protocol, to, false, length, fill);
        }
    }

    fn queue_to(
        &mut self,
        protocol: Protocol,
        to: SocketAddr,
        is_check: bool,
        length: usize,
        fill: impl FnOnce(&mut Vec<u8>),
    ) {
        let from = match self.position(protocol, to).map(|at| &self.known[at].1) {
            Some(Way::Udp(_)) if is_check => self.checked_at,
            Some(Way::Udp(local)) => *local,
            Some(Way::Tcp(Some(writer))) => {
                let mut bytes = Vec::with_capacity(length);
                fill(&mut bytes);
                return drop(writer.try_send(bytes));
            }
            Some(Way::Tcp(None)) | None => return,
        };
        let has_room = |batch: &&mut Batch| {
            let most = MAX_BATCH_BYTES.min(batch.length * self.max_segments);
            (batch.to, batch.from) == (to, from)
                && length <= batch.length
                && batch.bytes.len().is_multiple_of(batch.length)
                && batch.bytes.len() + length <= most
        };
        if let Some(batch) = self.queued.back_mut().filter(has_room) {
            return fill(&mut batch.bytes);
        }
        if self.queued.len() == MAX_QUEUED {
            self.queued.pop_front();
        }
        let mut bytes = Vec::with_capacity(length);
        fill(&mut bytes);
        self.queued.push_back(Batch { to, from, length, bytes });
    }

    /// Sends the queued datagrams. Returns false if the socket is full.
    pub(super) fn flush(&mut self, udp: &Udp) -> bool {
        let send = |it: &mut Batch| udp.try_send(it.to, it.from, &it.bytes, it.length);
        while self.queued.pop_front_if(send).is_some() {}
        self.queued.is_empty()
    }
}

fn protocol_of(way: &Way) -> Protocol {
    match way {
        Way::Udp(_) => Protocol::Udp,
        Way::Tcp(_) => Protocol::Tcp,
    }
}
