//! The media port of a node: one UDP socket and one TCP listener for all sessions.
//!
//! In: packets, and requests to sessions' URLs. Out: each to the inbox of its session, found by the user name of a STUN
//! request, or else by an address that the session has verified.

mod reflexive;
mod tcp;
pub(crate) mod udp;

use std::collections::HashMap;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Instant;

use auth::limits::{ConcurrencyLimits, ConcurrencySlot};
use parking_lot::RwLock;
use str0m::Candidate;
use str0m::ice::StunMessage;
use str0m::net::TcpType;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot};
use tokio_util::task::AbortOnDropHandle;
use wire::RoomId;
use wire::webrtc::{Change, Response};

use self::reflexive::Reflexive;
use self::udp::Udp;
use crate::{Direction, Error, crypto};

/// Sessions of each direction that have not connected yet, in all and from one address. Further offers are refused.
const MAX_PENDING: usize = 2048;
const MAX_PENDING_PER_ADDRESS: u32 = 256;
/// Attempts to find a port that is free for both UDP and TCP.
const FREE_PORT_ATTEMPTS: usize = 16;

/// An open media port. It closes when the last clone and the last session are dropped.
#[derive(Debug, Clone)]
pub struct Port(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    udp: Arc<Udp>,
    address: SocketAddr,
    candidates: RwLock<Vec<Candidate>>,
    routes: Arc<Routes>,
    /// By direction, so that viewers cannot keep publishers out.
    pending: [Arc<Semaphore>; 2],
    pending_by_address: Arc<ConcurrencyLimits<IpAddr>>,
    _reader: AbortOnDropHandle<()>,
    /// None without TCP.
    acceptor: Option<AbortOnDropHandle<()>>,
}

/// What a session receives.
pub(crate) enum Input {
    Packet(Packet),
    Change(Change, oneshot::Sender<Response>),
}

pub(crate) struct Packet {
    pub(crate) bytes: Vec<u8>,
    pub(crate) from: SocketAddr,
    pub(crate) way: Way,
    /// Time of its arrival, which the publisher's congestion control is told.
    pub(crate) at: Instant,
}

/// How a packet has arrived, and how to respond.
#[derive(Debug, Clone)]
pub(crate) enum Way {
    /// At this local address.
    Udp(Option<IpAddr>),
    /// The first packet of a connection has the queue of its writer. The connection closes when that is dropped.
    Tcp(Option<mpsc::Sender<Vec<u8>>>),
}

type Inbox = mpsc::Sender<Input>;

#[derive(Debug, Default)]
struct Routes {
    by_user: RwLock<HashMap<String, Inbox>>,
    by_address: RwLock<HashMap<SocketAddr, Inbox>>,
    by_secret: RwLock<HashMap<String, (RoomId, Inbox)>>,
    /// Receives the STUN packets of no session.
    reflexive: Reflexive,
}

/// A session's entries in the port's tables. They are removed when it is dropped.
#[derive(Debug)]
pub(crate) struct Registration {
    pub(crate) port: Port,
    pub(crate) secret: String,
    user: String,
    addresses: Vec<SocketAddr>,
    inbox: Inbox,
}

/// Counts a session until it has connected.
pub(crate) type Pending = (OwnedSemaphorePermit, ConcurrencySlot<IpAddr>);

impl Port {
    /// Opens `address` for UDP and TCP. Must be called within a tokio runtime.
    ///
    /// # Errors
    /// Those of the system.
    pub fn bind(address: SocketAddr) -> io::Result<Self> {
        let both = || {
            let tcp = transport::listen::bind(address)?;
            let address = tcp.local_addr()?;
            io::Result::Ok((Arc::new(Udp::bind(address)?), tcp, address))
        };
        let retries = if address.port() == 0 { FREE_PORT_ATTEMPTS } else { 0 };
        let (udp, tcp, address) = (0..retries).find_map(|_| both().ok()).map_or_else(both, Ok)?;
        Ok(Self::start(udp, Some(tcp), address))
    }

    /// Like [`Self::bind`], without TCP.
    ///
    /// # Errors
    /// Those of the system.
    pub fn bind_udp(address: SocketAddr) -> io::Result<Self> {
        let udp = Udp::bind(address)?;
        let address = udp.local_addr()?;
        Ok(Self::start(Arc::new(udp), None, address))
    }

    fn start(udp: Arc<Udp>, tcp: Option<tokio::net::TcpListener>, address: SocketAddr) -> Self {
        let routes = Arc::<Routes>::default();
        let reader = tokio::spawn(udp::read(Arc::clone(&udp), Arc::clone(&routes)));
        let acceptor = tcp.map(|tcp| tokio::spawn(tcp::accept(tcp, Arc::clone(&routes))));
        Self(Arc::new(Shared {
            udp,
            address,
            candidates: RwLock::default(),
            routes,
            pending: [(); 2].map(|()| Arc::new(Semaphore::new(MAX_PENDING))),
            pending_by_address: ConcurrencyLimits::new(MAX_PENDING_PER_ADDRESS),
            _reader: AbortOnDropHandle::new(reader),
            acceptor: acceptor.map(AbortOnDropHandle::new),
        }))
    }

    /// The address that it listens on, with the real port.
    #[must_use]
    pub fn local_addr(&self) -> SocketAddr {
        self.0.address
    }

    /// Sets the addresses at which new sessions are told to reach it. Returns how many of them ICE can use.
    pub fn advertise(&self, addresses: &[SocketAddr]) -> usize {
        let udp = addresses.iter().filter_map(|address| Candidate::host(*address, "udp").ok());
        let tcp = |it: &SocketAddr| {
            Candidate::builder().tcp().host(*it).tcptype(TcpType::Passive).build().ok()
        };
        let mut candidates = Vec::from_iter(udp);
        let usable = candidates.len();
        candidates.extend(addresses.iter().filter(|_| self.0.acceptor.is_some()).filter_map(tcp));
        *self.0.candidates.write() = candidates;
        usable
    }

    /// This port's address as the media port of another node at `other` sees it. None if there is no response within
    /// two seconds, or if `other` leads back to this port.
    pub async fn address_seen_by(&self, other: SocketAddr) -> Option<IpAddr> {
        self.0.routes.reflexive.request(&self.0.udp, other).await
    }

    /// Adds a session for a client at `from`, unless too many are connecting. `packets` is the size of its inbox.
    pub(crate) fn register(
        &self,
        direction: Direction,
        room: &RoomId,
        from: IpAddr,
        packets: usize,
    ) -> Result<(Registration, mpsc::Receiver<Input>, Pending), Error> {
        let pending = &self.0.pending[usize::from(direction == Direction::Play)];
        let permit = Arc::clone(pending).try_acquire_owned().ok();
        let pending = permit.zip(self.0.pending_by_address.enter(from)).ok_or(Error::Busy)?;
        let (sender, inbox) = mpsc::channel(packets);
        let secret = crypto::secret(32);
        self.0.routes.by_secret.write().insert(secret.clone(), (room.clone(), sender.clone()));
        let registration = Registration {
            port: self.clone(),
            secret,
            user: String::new(),
            addresses: Vec::new(),
            inbox: sender,
        };
        Ok((registration, inbox, pending))
    }

    /// Passes a request to the session with this secret.
    pub(crate) async fn change(
        &self,
        room: &RoomId,
        secret: &str,
        change: Change,
    ) -> Option<Response> {
        let found = self.0.routes.by_secret.read().get(secret).cloned();
        let (_, inbox) = found.filter(|(of, _)| of == room)?;
        let (respond, response) = oneshot::channel();
        inbox.send(Input::Change(change, respond)).await.ok()?;
        response.await.ok()
    }

    pub(crate) fn candidates(&self) -> Vec<Candidate> {
        self.0.candidates.read().clone()
    }

    pub(crate) fn udp(&self) -> &Udp {
        &self.0.udp
    }
}

impl Routes {
    /// The session that a STUN request names.
    fn named_by(&self, packet: &[u8]) -> Option<Inbox> {
        let message = is_stun(packet).then(|| StunMessage::parse(packet).ok())??;
        let (user, _) = message.split_username().filter(|_| message.is_binding_request())?;
        self.by_user.read().get(user).cloned()
    }
}

/// The response to a request for an unknown session.
#[must_use]
pub fn no_session() -> Response {
    Response::new(404, "no such session; it may have ended")
}

/// By the first byte (RFC 7983, 7).
pub(crate) fn is_stun(packet: &[u8]) -> bool {
    matches!(packet.first(), Some(0..=3))
}

impl Registration {
    /// Receives the STUN requests for this ICE user name, and no longer those for the last.
    pub(crate) fn set_user(&mut self, user: String) {
        let mut by_user = self.port.0.routes.by_user.write();
        by_user.remove(&self.user);
        by_user.insert(user.clone(), self.inbox.clone());
        self.user = user;
    }

    /// Receives all datagrams from `address`.
    pub(crate) fn add_address(&mut self, address: SocketAddr) {
        self.port.0.routes.by_address.write().insert(address, self.inbox.clone());
        self.addresses.push(address);
    }

    pub(crate) fn remove_address(&mut self, address: SocketAddr) {
        self.addresses.retain(|known| *known != address);
        let mut by_address = self.port.0.routes.by_address.write();
        // A later session may have the address by now.
        if by_address.get(&address).is_some_and(|inbox| inbox.same_channel(&self.inbox)) {
            by_address.remove(&address);
        }
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        std::mem::take(&mut self.addresses).into_iter().for_each(|it| self.remove_address(it));
        self.port.0.routes.by_user.write().remove(&self.user);
        self.port.0.routes.by_secret.write().remove(&self.secret);
    }
}

#[cfg(test)]
mod tests;
