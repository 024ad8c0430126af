//! The socket under QUIC, which sends, forwards and opens [envelopes](crate::envelope).
//!
//! In: datagrams of quinn and of the network. Out: the same, so that a connection outlives a change of its path. To the
//! dialler its peer keeps its address; to the acceptor the dialler migrates (RFC 9000, 9). Which path to use is decided
//! in [`crate::links`].

use std::collections::hash_map::Entry;
use std::collections::{HashMap, VecDeque};
use std::io::{self, IoSliceMut};
use std::net::{IpAddr, SocketAddr};
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicU16, Ordering};
use std::sync::{Arc, Mutex, PoisonError, RwLock};
use std::task::{Context, Poll, ready};

use prometheus::IntCounter;
use quinn::udp::{RecvMeta, Transmit};
use quinn::{AsyncUdpSocket, UdpPoller};
use ring::rand::{SystemRandom, generate};

use super::transport::{INITIAL_MTU, MAX_MTU};
use super::{read, write};
use crate::egress::redundancy;
use crate::envelope::{HEADER_BYTES, Header, Label, Leg, Piece, Reassembly};

/// Paths that a node forwards; further ones are refused. A fleet of a thousand edges may all lose the same node.
const MAX_FORWARDED: usize = 4096;

#[derive(Debug)]
pub(crate) struct Socket {
    inner: Arc<dyn AsyncUdpSocket>,
    is_ipv6: bool,
    tables: RwLock<Tables>,
    received: Mutex<Received>,
    next_datagram: AtomicU16,
    forwarded_bytes: IntCounter,
}

#[derive(Debug, Default)]
struct Tables {
    /// The bypass in use for each dialled address that has one.
    routes: HashMap<SocketAddr, Route>,
    /// This node's own paths: the dialled address, and whether a probe has returned.
    own: HashMap<Label, (SocketAddr, Arc<AtomicBool>)>,
    forwarded: HashMap<Label, Ends>,
}

#[derive(Debug, Clone, Copy)]
struct Route {
    label: Label,
    intermediary: SocketAddr,
    max_bytes: usize,
}

/// The two ends of a path that this node forwards.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Ends {
    pub(crate) dialler: SocketAddr,
    /// The address at which the dialler reaches this node. Its NAT admits no other source.
    pub(crate) own_ip: Option<IpAddr>,
    pub(crate) acceptor: SocketAddr,
}

#[derive(Debug, Default)]
struct Received {
    /// Datagrams for quinn from the last batch that had envelopes.
    opened: VecDeque<(RecvMeta, Vec<u8>)>,
    pieces: Reassembly,
}

/// One path to a dialled address, direct or through an intermediary. It exists until it is dropped.
#[derive(Debug)]
pub(crate) struct Path {
    socket: Arc<Socket>,
    label: Label,
    address: SocketAddr,
    intermediary: Option<SocketAddr>,
    has_responded: Arc<AtomicBool>,
}

/// A path that this node forwards until it is dropped.
#[derive(Debug)]
pub(crate) struct Forwarding(Arc<Socket>, Label);

impl Socket {
    pub(super) fn new(inner: Arc<dyn AsyncUdpSocket>, forwarded_bytes: IntCounter) -> Arc<Self> {
        let is_ipv6 = inner.local_addr().is_ok_and(|address| address.is_ipv6());
        let (tables, received, next_datagram) = Default::default();
        Arc::new(Self { inner, is_ipv6, tables, received, next_datagram, forwarded_bytes })
    }

    /// A new path to `address`; none if the system has no random bytes.
    pub(crate) fn path(
        self: &Arc<Self>,
        address: SocketAddr,
        intermediary: Option<SocketAddr>,
    ) -> Option<Path> {
        let label = Label::new(u64::from_ne_bytes(generate(&SystemRandom::new()).ok()?.expose()));
        let (address, has_responded) = (self.in_own_family(address), Arc::default());
        write(&self.tables).own.insert(label, (address, Arc::clone(&has_responded)));
        Some(Path { socket: Arc::clone(self), label, address, intermediary, has_responded })
    }

    /// Begins to forward a path; none if its label is taken, or beyond [`MAX_FORWARDED`].
    pub(crate) fn forward(self: &Arc<Self>, label: Label, ends: Ends) -> Option<Forwarding> {
        let forwarded = &mut write(&self.tables).forwarded;
        let has_room = forwarded.len() < MAX_FORWARDED;
        let Entry::Vacant(entry) = forwarded.entry(label) else { return None };
        has_room.then(|| {
            entry.insert(ends);
            Forwarding(Arc::clone(self), label)
        })
    }

    /// The form that quinn uses: an IPv6 socket maps IPv4 addresses.
    fn in_own_family(&self, address: SocketAddr) -> SocketAddr {
        match address.ip() {
            IpAddr::V4(ip) if self.is_ipv6 => (ip.to_ipv6_mapped(), address.port()).into(),
            _ => address,
        }
    }

    fn send(
        &self,
        (header, content): (Header, &[u8]),
        to: SocketAddr,
        src_ip: Option<IpAddr>,
    ) -> io::Result<()> {
        let (destination, contents) = (self.in_own_family(to), &header.wrap(content));
        let transmit = Transmit { destination, ecn: None, contents, segment_size: None, src_ip };
        self.inner.try_send(&transmit)
    }

    fn send_on_path(&self, transmit: &Transmit<'_>) -> io::Result<()> {
        let Transmit { destination, contents, segment_size, src_ip, .. } = *transmit;
        let datagrams = contents.chunks(segment_size.unwrap_or(contents.len()).max(1));
        let up_to = |bytes: usize| datagrams.filter(move |datagram| datagram.len() <= bytes);
        if let Some((label, intermediary)) = Label::of(destination) {
            let header = Header { leg: Leg::Inbound, label, piece: Piece::WHOLE };
            return up_to(usize::from(MAX_MTU) - HEADER_BYTES)
                .try_for_each(|datagram| self.send((header, datagram), intermediary, None));
        }
        // Only accepted connections name their source. One from the same node has a path of that node's choice.
        let route = read(&self.tables).routes.get(&destination).copied();
        match route.filter(|_| src_ip.is_none()) {
            Some(route) => {
                up_to(route.max_bytes).try_for_each(|datagram| self.send_outbound(route, datagram))
            }
            None => self.inner.try_send(transmit),
        }
    }

    /// quinn cannot be told that a dialler's path has changed, so it keeps the MTU of the direct one. Pieces fit any.
    fn send_outbound(&self, route: Route, datagram: &[u8]) -> io::Result<()> {
        let number = self.next_datagram.fetch_add(1, Ordering::Relaxed);
        Piece::split(number, datagram).try_for_each(|(piece, content)| {
            let header = Header { leg: Leg::Outbound, label: route.label, piece };
            self.send((header, content), route.intermediary, None)
        })
    }

    /// Handles an envelope. Returns the datagram for quinn that it completes, and its source. What cannot be sent at
    /// once is lost, as at a router.
    fn open(
        &self,
        (header, content): (Header, &[u8]),
        meta: &RecvMeta,
        pieces: &mut Reassembly,
    ) -> Option<(SocketAddr, Vec<u8>)> {
        let tables = read(&self.tables);
        let on = |leg| (Header { leg, ..header }, content);
        let forward = |leg, to, src_ip| {
            if self.send(on(leg), to, src_ip).is_ok() {
                self.forwarded_bytes.inc_by((HEADER_BYTES + content.len()) as u64);
            }
        };
        match (header.leg, tables.forwarded.get(&header.label)) {
            (Leg::Outbound, ends) => forward(Leg::ToAcceptor, ends?.acceptor, None),
            (Leg::Inbound, Some(ends)) => forward(Leg::ToDialler, ends.dialler, ends.own_ip),
            (Leg::ToAcceptor, _) if header.piece == Piece::PROBE => {
                self.send(on(Leg::Inbound), meta.addr, meta.dst_ip).ok();
            }
            (Leg::ToAcceptor, _) => {
                return Some((header.label.behind(meta.addr), pieces.add(header, content)?));
            }
            // A probe of the direct path returns without a last leg.
            (Leg::Inbound | Leg::ToDialler, _) => {
                let (address, has_responded) = tables.own.get(&header.label)?;
                if header.piece != Piece::PROBE {
                    return Some((*address, content.to_vec()));
                }
                has_responded.store(true, Ordering::Relaxed);
            }
        }
        None
    }
}

impl AsyncUdpSocket for Socket {
    fn try_send(&self, transmit: &Transmit<'_>) -> io::Result<()> {
        let copy = redundancy::copy_of(transmit.contents, transmit.segment_size);
        self.send_on_path(transmit)?;
        if let Some(contents) = copy {
            self.send_on_path(&Transmit { contents, ..*transmit }).ok();
        }
        Ok(())
    }

    fn poll_recv(
        &self,
        cx: &mut Context<'_>,
        buffers: &mut [IoSliceMut<'_>],
        metas: &mut [RecvMeta],
    ) -> Poll<io::Result<usize>> {
        let mut received = self.received.lock().unwrap_or_else(PoisonError::into_inner);
        let Received { opened, pieces } = &mut *received;
        if !opened.is_empty() {
            let count = opened.len().min(buffers.len()).min(metas.len());
            for (at, (meta, datagram)) in opened.drain(..count).enumerate() {
                let len = datagram.len().min(buffers[at].len());
                buffers[at][..len].copy_from_slice(&datagram[..len]);
                metas[at] = meta;
                (metas[at].len, metas[at].stride) = (len, len);
            }
            return Poll::Ready(Ok(count));
        }
        let count = ready!(self.inner.poll_recv(cx, buffers, metas))?;
        for (buffer, meta) in buffers.iter().zip(metas).take(count) {
            // The kernel joins datagrams of one source and length, whether or not they are envelopes.
            let datagrams = buffer[..meta.len].chunks(meta.stride.max(1));
            if datagrams.clone().all(|datagram| Header::parse(datagram).is_none()) {
                continue;
            }
            for datagram in datagrams {
                let content = match Header::parse(datagram) {
                    Some(envelope) => self.open(envelope, meta, pieces),
                    None => Some((meta.addr, datagram.to_vec())),
                };
                let mut meta = *meta;
                opened.extend(content.map(|(source, datagram)| {
                    meta.addr = source;
                    (meta, datagram)
                }));
            }
            meta.len = 0;
        }
        Poll::Ready(Ok(count))
    }

    fn create_io_poller(self: Arc<Self>) -> Pin<Box<dyn UdpPoller>> {
        Arc::clone(&self.inner).create_io_poller()
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.inner.local_addr()
    }

    fn max_transmit_segments(&self) -> usize {
        self.inner.max_transmit_segments()
    }

    fn max_receive_segments(&self) -> usize {
        self.inner.max_receive_segments()
    }

    fn may_fragment(&self) -> bool {
        self.inner.may_fragment()
    }
}

impl Path {
    pub(crate) fn label(&self) -> Label {
        self.label
    }

    pub(crate) fn probe(&self) {
        self.send_probe(&[]);
    }

    /// Probes with the datagram size that each path must carry.
    pub(crate) fn probe_full_size(&self) {
        self.send_probe(&[0; INITIAL_MTU as usize - HEADER_BYTES]);
    }

    fn send_probe(&self, padding: &[u8]) {
        let leg = if self.intermediary.is_some() { Leg::Outbound } else { Leg::ToAcceptor };
        let header = Header { leg, label: self.label, piece: Piece::PROBE };
        self.socket.send((header, padding), self.intermediary.unwrap_or(self.address), None).ok();
    }

    /// Whether a probe has returned since the last call.
    pub(crate) fn take_response(&self) -> bool {
        self.has_responded.swap(false, Ordering::Relaxed)
    }

    /// Makes it the path of the connections that are dialled at its address. A bypass drops datagrams above `mtu`;
    /// otherwise MTU discovery would find that any size passes, in ever more pieces.
    pub(crate) fn select(&self, mtu: u16) {
        let routes = &mut write(&self.socket.tables).routes;
        let (label, max_bytes) = (self.label, mtu.into());
        match self.intermediary {
            Some(intermediary) => {
                routes.insert(self.address, Route { label, intermediary, max_bytes })
            }
            None => routes.remove(&self.address),
        };
    }
}

impl Drop for Path {
    fn drop(&mut self) {
        let mut tables = write(&self.socket.tables);
        tables.own.remove(&self.label);
        if tables.routes.get(&self.address).is_some_and(|route| route.label == self.label) {
            tables.routes.remove(&self.address);
        }
    }
}

impl Forwarding {
    pub(crate) fn set(&self, ends: Ends) {
        write(&self.0.tables).forwarded.insert(self.1, ends);
    }
}

impl Drop for Forwarding {
    fn drop(&mut self) {
        write(&self.0.tables).forwarded.remove(&self.1);
    }
}
