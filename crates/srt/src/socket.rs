//! The handle of a connection, and its timer. The reader of its UDP socket feeds the connection directly.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::{Arc, LazyLock};
use std::time::{Duration, Instant};

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{MissedTickBehavior, interval, interval_at, sleep, timeout};
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use crate::handshake::Caller;
use crate::packet::Packet;
use crate::udp::{Path, ReadBuffer, Udp};
use crate::{Connection, Datagrams, Error, Options, Stats};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
const REQUEST_INTERVAL: Duration = Duration::from_millis(250);
/// Queued bytes from which [`Socket::send`] waits.
const MAX_UNSENT_BYTES: usize = 4 << 20;

/// A connection. Dropping it closes it at once.
pub struct Socket {
    link: Arc<Link>,
    _timer: AbortOnDropHandle<()>,
    /// Keeps its datagrams arriving.
    _reader: Box<dyn Send + Sync>,
}

/// What the handle, the timer and the reader share.
pub(crate) struct Link {
    state: Mutex<(Connection, Datagrams)>,
    udp: Arc<Udp>,
    path: Path,
    readable: Notify,
    ended: CancellationToken,
}

impl Socket {
    /// Calls a listener.
    ///
    /// # Errors
    /// [`Error::NoResponse`], [`Error::Rejected`] or [`Error::Io`].
    pub async fn connect(peer: SocketAddr, options: Options) -> Result<Self, Error> {
        let any = if peer.is_ipv4() {
            IpAddr::from(Ipv4Addr::UNSPECIFIED)
        } else {
            Ipv6Addr::UNSPECIFIED.into()
        };
        let (udp, path) = (Arc::new(Udp::bind((any, 0).into())?), Path { peer, local: None });
        let mut caller = Caller::new(Instant::now(), peer, options, rand::random());
        let (mut buffer, mut out, id) =
            (ReadBuffer::default(), Datagrams::default(), caller.socket_id());
        let is_ours =
            move |datagram: &[u8]| Packet::parse(datagram).is_some_and(|it| it.destination == id);
        let handshake = async {
            let (mut requests, mut result) = (interval(REQUEST_INTERVAL), None);
            loop {
                let read = udp.read(&mut buffer, |from, datagram| {
                    if result.is_none() && from.peer == peer && is_ours(datagram) {
                        result = caller.receive(Instant::now(), datagram, &mut out);
                    }
                });
                tokio::select! {
                    () = read => {}
                    _ = requests.tick() => caller.request(Instant::now(), &mut out),
                }
                match result {
                    Some(result) => return result,
                    None => udp.write(path, &mut out),
                }
            }
        };
        let connection =
            timeout(CONNECT_TIMEOUT, handshake).await.map_err(|_| Error::NoResponse)??;
        let link = Link::new(connection, Arc::clone(&udp), path);
        let fed = Arc::clone(&link);
        let reader = tokio::spawn(async move {
            let take = |from, datagram: &[u8]| {
                if is_ours(datagram) {
                    fed.receive(from, datagram);
                }
            };
            loop {
                udp.read(&mut buffer, take).await;
            }
        });
        Ok(Self::new(link, Box::new(AbortOnDropHandle::<()>::new(reader))))
    }

    pub(crate) fn new(link: Arc<Link>, reader: Box<dyn Send + Sync>) -> Self {
        let timer = AbortOnDropHandle::new(tokio::spawn(Arc::clone(&link).run_timer()));
        Self { link, _timer: timer, _reader: reader }
    }

    /// All bytes that are due. Cancel-safe.
    ///
    /// # Errors
    /// After the last bytes, [`Error::Closed`] or [`Error::TimedOut`].
    pub async fn recv(&self) -> Result<Vec<u8>, Error> {
        loop {
            match self.link.with(|connection, _, _| (connection.read(), connection.end())) {
                (bytes, _) if !bytes.is_empty() => return Ok(bytes),
                (_, Some(end)) => return Err(end),
                _ => self.link.readable.notified().await,
            }
        }
    }

    /// Queues whole MPEG-TS packets. It does not wait for a slow peer, which loses packets instead.
    ///
    /// # Errors
    /// As [`Self::recv`].
    pub async fn send(&self, bytes: Bytes) -> Result<(), Error> {
        self.link.with(|connection, _, _| connection.write(bytes));
        loop {
            match self.link.with(|connection, _, _| (connection.unsent_bytes(), connection.end())) {
                (_, Some(end)) => return Err(end),
                (..MAX_UNSENT_BYTES, None) => return Ok(()),
                _ => sleep(Connection::TICK).await,
            }
        }
    }

    /// Discards what the peer sends, until the connection ends. Cancel-safe.
    pub async fn closed(&self) -> Error {
        loop {
            if let Err(end) = self.recv().await {
                return end;
            }
        }
    }

    /// Waits until the peer has played what was sent. libsrt discards its buffer when a connection closes.
    pub async fn flush(&self) {
        let linger = self.link.with(|connection, _, _| connection.linger());
        let _ = timeout(linger, self.link.ended.cancelled()).await;
    }

    /// Statistics of the received packets.
    #[must_use]
    pub fn stats(&self) -> Stats {
        self.link.state.lock().0.stats()
    }

    /// The address of the other end.
    #[must_use]
    pub fn peer(&self) -> SocketAddr {
        canonical(self.link.path.peer)
    }
}

impl Drop for Socket {
    fn drop(&mut self) {
        self.link.with(Connection::close);
    }
}

impl Link {
    pub(crate) fn new(connection: Connection, udp: Arc<Udp>, path: Path) -> Arc<Self> {
        let state = Mutex::new((connection, Datagrams::default()));
        Arc::new(Self {
            state,
            udp,
            path,
            readable: Notify::new(),
            ended: CancellationToken::new(),
        })
    }

    pub(crate) fn receive(&self, from: Path, datagram: &[u8]) {
        if from.peer == self.path.peer {
            self.with(|connection, now, out| connection.receive(now, datagram, out));
        }
    }

    /// Runs a step of the connection, and sends its output.
    pub(crate) fn with<T>(
        &self,
        step: impl FnOnce(&mut Connection, Instant, &mut Datagrams) -> T,
    ) -> T {
        let (connection, out) = &mut *self.state.lock();
        let result = step(connection, Instant::now(), out);
        self.udp.write(self.path, out);
        result
    }

    async fn run_timer(self: Arc<Self>) {
        /// All connections tick together, so that they share a wake-up.
        static PHASE: LazyLock<Instant> = LazyLock::new(Instant::now);
        let mut ticks = interval_at((*PHASE).into(), Connection::TICK);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
        while !self.ended.is_cancelled() {
            ticks.tick().await;
            self.with(|connection, now, out| {
                connection.tick(now, out);
                if connection.is_readable() {
                    self.readable.notify_one();
                }
                connection.end().inspect(|_| self.ended.cancel());
            });
        }
    }
}

/// IPv4 as such, also on a socket for both families.
pub(crate) fn canonical(address: SocketAddr) -> SocketAddr {
    (address.ip().to_canonical(), address.port()).into()
}
