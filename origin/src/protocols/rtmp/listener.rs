//! The RTMP port: accepts connections within limits and owns their tasks.
//!
//! In: sockets. Out: one task per connection ([`super::connection`]). Balancers that send PROXY headers name the
//! encoder, whose address then counts. With a certificate both ports take RTMPS, the second one nothing else. A panic in a task costs that connection only.

use std::{
    fmt::Display,
    io,
    net::{IpAddr, SocketAddr},
    sync::Arc,
    time::Duration,
};

use auth::limits::{ConcurrencyLimits, Limits, LogLimit, Operation, client_prefix};
use overload::{Descriptor, Overloaded, Resource};
use rtmp::{Reason, Refusal};
use tokio::{
    net::{TcpListener, TcpStream},
    sync::{Semaphore, watch},
    task::{JoinError, JoinSet},
    time::{Instant, sleep_until},
};
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;
use tracing::{Instrument, error, field, info, info_span, warn};
use transport::certificate::Certificate;
use transport::listen;
use transport::proxy_header;
use wire::control::Network;

pub use super::connection::OPEN_TIME;
use super::{Players, Publishes, connection::Connection, pacing::Pacing, tls, tls::Port};
use crate::{error::Error, metrics::Metrics};

/// Pause after a failed accept, doubled up to the second value: it fails when the process or the system is out of
/// sockets, which passes only when open ones are closed.
const ACCEPT_PAUSE: (Duration, Duration) = (Duration::from_millis(10), Duration::from_secs(1));
/// Connections over a limit that are served at once until they have heard why they are refused; further
/// ones are closed without a word.
const MAX_TOLD: usize = 64;
/// Period of the limit on lines about refused peers.
const LOG_PERIOD: Duration = Duration::from_secs(1);
/// Time limit for a balancer's PROXY header.
const HEADER_TIME: Duration = Duration::from_secs(5);

/// The `[rtmp]` section.
#[derive(Debug, Clone)]
pub struct Config {
    /// Address to listen on. Port 0 picks a free one.
    pub listen: SocketAddr,
    /// Most open connections. At the limit no more are accepted; they wait in the system's queue.
    pub max_connections: usize,
    /// Most connections of one address; an IPv6 /64 counts as one. 0 is no limit, for listeners behind a TCP load
    /// balancer. Over the limit an encoder is told so when it wants to publish.
    pub max_connections_per_ip: usize,
    /// Networks of balancers whose connections begin with a PROXY header, which names the encoder.
    pub proxy_protocol: Vec<Network>,
    /// Interval at which publishers are read while there are many; zero for none.
    pub read_interval: Duration,
    /// With it, RTMPS is taken too.
    pub tls: Option<Tls>,
    /// Keeps the reserve of file descriptors.
    pub admission: overload::Admission,
}

/// RTMPS.
#[derive(Debug, Clone)]
pub struct Tls {
    /// The certificate, for both ports.
    pub certificate: Arc<Certificate>,
    /// Address of a port for TLS alone.
    pub listen: Option<SocketAddr>,
}

impl From<&config::sections::Rtmp> for Config {
    fn from(rtmp: &config::sections::Rtmp) -> Self {
        Self {
            listen: *rtmp.listen,
            max_connections: *rtmp.max_connections as usize,
            max_connections_per_ip: *rtmp.max_connections_per_address as usize,
            proxy_protocol: rtmp.proxy_protocol.to_vec(),
            read_interval: *rtmp.read_interval,
            tls: None,
            admission: overload::Admission::default(),
        }
    }
}

/// The bound RTMP ports.
#[derive(Debug)]
pub struct Listener<P> {
    tcp: TcpListener,
    /// The port for TLS alone.
    tls: Option<TcpListener>,
    admission: Admission<P>,
}

/// Rules by which connections are admitted.
#[derive(Debug)]
struct Admission<P> {
    config: Config,
    publishes: Arc<P>,
    metrics: Arc<Metrics>,
    limits: Arc<Limits>,
    addresses: Arc<ConcurrencyLimits<IpAddr>>,
    /// For connections that are only told why they are refused.
    turned: Arc<Semaphore>,
    /// For lines about refused peers.
    log_limit: Arc<LogLimit>,
    draining: watch::Sender<bool>,
    players: Players,
    pacing: Pacing,
}

/// A connection that was just accepted.
struct Incoming {
    tcp: TcpStream,
    peer: SocketAddr,
    port: Port,
}

/// The connections of a running listener.
#[derive(Default)]
struct Connections {
    tasks: JoinSet<()>,
    accepted: u64,
}

impl<P: Publishes> Listener<P> {
    /// Binds the ports.
    ///
    /// # Errors
    /// If an address cannot be bound.
    pub fn bind(config: Config, publishes: Arc<P>, metrics: Arc<Metrics>) -> Result<Self, Error> {
        let tcp = bind(config.listen)?;
        let tls = match config.tls.as_ref().and_then(|tls| tls.listen) {
            Some(address) => Some(bind(address)?),
            None => None,
        };
        let most = u32::try_from(config.max_connections_per_ip).unwrap_or(u32::MAX);
        let (limits, addresses) = (Arc::default(), ConcurrencyLimits::new(most));
        let turned = Arc::new(Semaphore::new(MAX_TOLD));
        let (log_limit, draining) = (Arc::new(LogLimit::new(LOG_PERIOD)), watch::Sender::default());
        let cpus = std::thread::available_parallelism().map_or(1, usize::from);
        let admission = Admission {
            pacing: Pacing::new(Instant::now(), config.read_interval, cpus),
            config,
            publishes,
            metrics,
            limits,
            addresses,
            turned,
            log_limit,
            draining,
            players: Players::default(),
        };
        Ok(Self { tcp, tls, admission })
    }

    /// As this, with limits on how often connections may come.
    #[must_use]
    pub fn with_limits(self, limits: Arc<Limits>) -> Self {
        Self { admission: Admission { limits, ..self.admission }, ..self }
    }

    /// Set to true when the node is drained: publishers connected at that moment are asked to connect again, if
    /// their encoders know such requests. Those that come later may stay.
    #[must_use]
    pub fn draining(&self) -> watch::Sender<bool> {
        self.admission.draining.clone()
    }

    /// The edge that serves players, to be set.
    pub(super) fn players(&self) -> Players {
        self.admission.players.clone()
    }

    /// The address it listens on, with the real port.
    ///
    /// # Errors
    /// If the system does not say.
    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        self.tcp.local_addr()
    }

    /// The address of the port for TLS alone, if there is one.
    ///
    /// # Errors
    /// If the system does not say.
    pub fn tls_addr(&self) -> io::Result<Option<SocketAddr>> {
        self.tls.as_ref().map(TcpListener::local_addr).transpose()
    }

    /// Accepts until `shutdown` is cancelled; then tells all encoders to go elsewhere and returns
    /// once their connections are closed, which takes some seconds at most. Dropping the future
    /// closes all connections at once.
    pub async fn run(self, shutdown: CancellationToken) {
        let Self { tcp, tls, admission } = self;
        let admission = Arc::new(admission);
        let certificate = admission.config.tls.as_ref().map(|tls| Arc::clone(&tls.certificate));
        // Ends with `shutdown`, too.
        let _renewal = certificate.map(|certificate| {
            AbortOnDropHandle::new(tokio::spawn(certificate.follow(shutdown.clone())))
        });
        let mut connections = Connections::default();
        let mut pause: Option<(Instant, Duration)> = None;
        loop {
            let full = connections.tasks.len() >= admission.config.max_connections;
            let paused_until = pause.map(|(until, _)| until).filter(|at| *at > Instant::now());
            tokio::select! {
                biased;
                () = shutdown.cancelled() => break,
                Some(ended) = connections.tasks.join_next() => self::ended(ended),
                () = sleep_until(paused_until.unwrap_or_else(Instant::now)),
                    if paused_until.is_some() => {}
                accepted = accept(&tcp, tls.as_ref()), if !full && paused_until.is_none() => match accepted {
                    Ok(incoming) => {
                        pause = None;
                        admission.start(&mut connections, incoming, &shutdown);
                    }
                    // The peer gave up while it waited.
                    Err(error) if error.kind() == io::ErrorKind::ConnectionAborted => {}
                    Err(error) => {
                        let length = pause.map_or(ACCEPT_PAUSE.0, |(_, length)| {
                            (2 * length).min(ACCEPT_PAUSE.1)
                        });
                        warn!(%error, pause_ms = length.as_millis(), "RTMP connections not accepted; retrying");
                        pause = Some((Instant::now() + length, length));
                    }
                },
            }
        }
        drop((tcp, tls));
        while let Some(ended) = connections.tasks.join_next().await {
            self::ended(ended);
        }
    }
}

impl<P: Publishes> Admission<P> {
    fn start(
        self: &Arc<Self>,
        connections: &mut Connections,
        mut incoming: Incoming,
        shutdown: &CancellationToken,
    ) {
        // A refusal in words takes a handshake, for which the descriptor would be held too long.
        if self.config.admission.classify(&incoming.tcp) >= Descriptor::Last {
            let (reason, why) = (Reason::Overloaded.label(), Overloaded(Resource::Files));
            return note_refused(&self.metrics, &self.log_limit, incoming.peer, reason, &why);
        }
        connections.accepted += 1;
        let (number, shutdown) = (connections.accepted, shutdown.clone());
        let address = incoming.peer.ip();
        if self.config.proxy_protocol.iter().any(|network| network.contains(address)) {
            let this = Arc::clone(self);
            connections.tasks.spawn(async move {
                let client = shutdown.run_until_cancelled(this.client(&mut incoming)).await;
                let Some(Some(peer)) = client else { return };
                if let Some(served) = this.admit(Incoming { peer, ..incoming }, number, shutdown) {
                    served.await;
                }
            });
        } else if let Some(served) = self.admit(incoming, number, shutdown) {
            connections.tasks.spawn(served);
        }
        if connections.tasks.len() == self.config.max_connections {
            let limit = self.config.max_connections;
            warn!(limit, "RTMP connection limit reached; raise rtmp.max_connections");
        }
    }

    /// The encoder that a balancer names, or the balancer if it names none; `None` closes the connection.
    async fn client(&self, balancer: &mut Incoming) -> Option<SocketAddr> {
        match proxy_header::read(&mut balancer.tcp, HEADER_TIME).await {
            Ok(client) => Some(client.unwrap_or(balancer.peer)),
            // Health checks connect and leave.
            Err(proxy_header::Error::Io(_)) => None,
            Err(error) => {
                note_refused(&self.metrics, &self.log_limit, balancer.peer, "proxy_header", &error);
                None
            }
        }
    }

    /// The task of a connection from `peer`; `None` closes it without a word.
    fn admit(
        &self,
        incoming: Incoming,
        number: u64,
        shutdown: CancellationToken,
    ) -> Option<impl Future<Output = ()> + Send + use<P>> {
        let Incoming { tcp, peer, port } = incoming;
        let share = self.addresses.take(client_prefix(peer.ip()));
        let refusal = self.refusal(peer.ip(), share.is_some());
        let turned = refusal.as_ref().map(|refusal| {
            let (reason, description) = (refusal.reason.label(), &refusal.description);
            note_refused(&self.metrics, &self.log_limit, peer, reason, description);
            Arc::clone(&self.turned).try_acquire_owned()
        });
        // An error means that enough are being told why.
        let turned = turned.transpose().ok()?;
        // The credential of a push is recorded once it is known.
        let (key, user) = (field::Empty, field::Empty);
        let span = info_span!("rtmp", conn = number, %peer, key, user);
        let (publishes, draining) = (Arc::clone(&self.publishes), self.draining.subscribe());
        let players = self.players.clone();
        let (metrics, log_limit) = (Arc::clone(&self.metrics), Arc::clone(&self.log_limit));
        let certificate = self.config.tls.as_ref().map(|tls| Arc::clone(&tls.certificate));
        // Both are given back with the task, also when it panics.
        let held = (share, turned);
        let pacing = self.pacing.of(number);
        let run = async move {
            let _held = held;
            let accepted = tls::accept(tcp, certificate.as_deref(), port);
            let stream = match shutdown.run_until_cancelled(accepted).await {
                Some(Ok(stream)) => stream,
                Some(Err(error)) if !error.is_peer_gone() => {
                    return note_refused(&metrics, &log_limit, peer, error.reason(), &error);
                }
                Some(Err(_)) | None => return,
            };
            let connection = Connection {
                stream,
                peer,
                refusal,
                publishes,
                players,
                metrics,
                shutdown,
                draining,
                log_limit,
                pacing,
            };
            connection.run().await;
        };
        Some(run.instrument(span))
    }

    /// The reason why a connection from `address` is not served, if so; it has its share, or has not.
    fn refusal(&self, address: IpAddr, has_share: bool) -> Option<Refusal> {
        let accounts = [self.limits.address(address), self.limits.node()];
        match self.limits.charge(Operation::Connect, &accounts, Instant::now()) {
            Err(limited) => {
                let reason = Reason::RateLimited(limited.reason());
                Some(Refusal::new(reason, limited.to_string()))
            }
            Ok(()) if !has_share => {
                let description = "too many connections from this address; close others first";
                Some(Refusal::new(Reason::TooManyConnections, description))
            }
            Ok(()) => None,
        }
    }
}

fn bind(address: SocketAddr) -> Result<TcpListener, Error> {
    listen::bind(address).map_err(|source| Error::Listen { address, source })
}

/// The next connection to either port. Cancel-safe.
async fn accept(plain: &TcpListener, tls: Option<&TcpListener>) -> io::Result<Incoming> {
    let on_tls = async {
        match tls {
            Some(tls) => listen::accept(tls).await,
            None => std::future::pending().await,
        }
    };
    let ((tcp, peer), port) = tokio::select! {
        accepted = listen::accept(plain) => (accepted?, Port::Plain),
        accepted = on_tls => (accepted?, Port::Tls),
    };
    Ok(Incoming { tcp, peer, port })
}

/// Counts a connection that is not served, and logs it unless there are too many of them.
fn note_refused(
    metrics: &Metrics,
    log_limit: &LogLimit,
    peer: SocketAddr,
    reason: &'static str,
    description: &dyn Display,
) {
    metrics.refuse(reason);
    if let Some(omitted) = log_limit.admit(Instant::now()) {
        info!(%peer, reason, %description, omitted, "connection refused");
    }
}

fn ended(ended: Result<(), JoinError>) {
    if let Err(error) = ended
        && error.is_panic()
    {
        error!(%error, "RTMP connection panicked; please report this");
    }
}
