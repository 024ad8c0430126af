//! Attaches quinn endpoints without the kernel, so that a test runs in virtual time.

use std::collections::BTreeMap;
use std::fmt;
use std::io::{self, IoSliceMut};
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use parking_lot::Mutex;
use quinn::udp::{RecvMeta, Transmit};
use quinn::{AsyncUdpSocket, UdpPoller};
use tokio::sync::mpsc;
use tokio::time::sleep;

use crate::network::UDP_HEADER_BYTES;
use crate::{Name, Network};

/// The resolution of tokio's timers.
const TICK: Duration = Duration::from_millis(1);
/// Unread packets of a socket; further ones are dropped.
const MAX_UNREAD: usize = 1 << 16;

/// A payload and its source.
type Datagram = (SocketAddr, Vec<u8>);

/// A handle to the sockets of a network.
#[derive(Clone)]
pub struct Sockets {
    /// The links between the hosts.
    pub network: Network,
    /// By the address that peers see.
    bound: Arc<Mutex<BTreeMap<SocketAddr, Binding>>>,
}

struct Binding {
    host: Name,
    inbox: mpsc::Sender<Datagram>,
}

impl Sockets {
    /// Starts a network that lasts as long as the current runtime.
    #[must_use]
    pub fn start(seed: u64) -> Self {
        let network = Network::new(seed);
        let links = network.clone();
        tokio::spawn(async move {
            loop {
                sleep(TICK).await;
                links.deliver();
            }
        });
        Self { network, bound: Arc::default() }
    }

    /// Opens a socket on `host`. An earlier socket with this address falls silent, as after a crash.
    #[must_use]
    pub fn bind(&self, host: Name, address: SocketAddr) -> Arc<dyn AsyncUdpSocket> {
        let (inbox, unread) = mpsc::channel(MAX_UNREAD);
        self.bound.lock().insert(address, Binding { host, inbox: inbox.clone() });
        Arc::new(Socket { sockets: self.clone(), address, inbox, unread: Mutex::new(unread) })
    }

    /// Gives a socket another public address without its knowledge, as a NAT does.
    ///
    /// # Panics
    /// If no socket has the address `old`.
    pub fn rebind(&self, old: SocketAddr, new: SocketAddr) {
        let mut bound = self.bound.lock();
        let binding = bound.remove(&old).expect("a bound address");
        bound.insert(new, binding);
    }
}

struct Socket {
    sockets: Sockets,
    address: SocketAddr,
    inbox: mpsc::Sender<Datagram>,
    unread: Mutex<mpsc::Receiver<Datagram>>,
}

impl Socket {
    /// The public address of this socket, and the hosts at both ends.
    fn path(&self, to: SocketAddr) -> Option<(SocketAddr, (Name, Name))> {
        let bound = self.sockets.bound.lock();
        let (public, own) = bound.iter().find(|(_, own)| own.inbox.same_channel(&self.inbox))?;
        Some((*public, (own.host, bound.get(&to)?.host)))
    }
}

impl fmt::Debug for Socket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.address.fmt(f)
    }
}

impl AsyncUdpSocket for Socket {
    fn create_io_poller(self: Arc<Self>) -> Pin<Box<dyn UdpPoller>> {
        Box::pin(Writable)
    }

    fn try_send(&self, transmit: &Transmit<'_>) -> io::Result<()> {
        let Transmit { destination, contents, segment_size, .. } = *transmit;
        let Some((source, hosts)) = self.path(destination) else { return Ok(()) };
        for payload in contents.chunks(segment_size.unwrap_or(contents.len())) {
            let (bound, payload) = (Arc::clone(&self.sockets.bound), payload.to_vec());
            self.sockets.network.send(hosts, payload.len() + UDP_HEADER_BYTES, move || {
                if let Some(receiver) = bound.lock().get(&destination) {
                    let _ = receiver.inbox.try_send((source, payload));
                }
            });
        }
        Ok(())
    }

    fn poll_recv(
        &self,
        cx: &mut Context<'_>,
        buffers: &mut [IoSliceMut<'_>],
        meta: &mut [RecvMeta],
    ) -> Poll<io::Result<usize>> {
        self.unread.lock().poll_recv(cx).map(|datagram| {
            let (source, payload) = datagram.expect("the socket holds a sender");
            buffers[0][..payload.len()].copy_from_slice(&payload);
            meta[0] = RecvMeta::default();
            (meta[0].addr, meta[0].len, meta[0].stride) = (source, payload.len(), payload.len());
            meta[0].dst_ip = Some(self.address.ip());
            Ok(1)
        })
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(self.address)
    }

    fn max_transmit_segments(&self) -> usize {
        10
    }

    fn may_fragment(&self) -> bool {
        false
    }
}

#[derive(Debug)]
struct Writable;

impl UdpPoller for Writable {
    fn poll_writable(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}
