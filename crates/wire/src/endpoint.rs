//! The node's QUIC endpoint: one UDP socket for all links to other nodes, dialled and accepted.
//!
//! In: packets of other nodes; dials of [`crate::links`]. Out: [`Peer`]s that have proven their identity (mutual
//! TLS) and said hello, and their streams, each handed to the [`Service`] of its kind. The content of streams, the
//! nodes to dial and the time of retries are not decided here.
//!
//! Every task of an endpoint hangs on it: [`Endpoint::close`] ends them all within [`CLOSE_TIMEOUT`], and dropping
//! the last clone aborts them.

mod accept;
mod batching;
mod dispatch;
pub mod gauge;
mod membership;
pub mod metrics;
mod peer;
mod roster;
pub mod service;
pub(crate) mod socket;
mod stats;
pub(crate) mod transport;

use std::{
    collections::{BTreeSet, HashMap, HashSet},
    net::SocketAddr,
    sync::{Arc, Mutex, PoisonError, RwLock, Weak},
    time::{Duration, SystemTime},
};

use quinn::{AsyncUdpSocket, ClientConfig, Connection, Runtime, ServerConfig};
use tokio::{
    task::JoinSet,
    time::{MissedTickBehavior, timeout},
};

use self::{
    metrics::Metrics,
    peer::Greeting,
    service::{Service, Services},
    socket::Socket,
    stats::PeerSet,
};
pub use crate::link_stats::LinkStats;
use crate::{
    ClusterId, Error, NodeId, StreamKind,
    control::Roles,
    egress::Egress,
    error::CloseCode,
    file_version::FileVersion,
    frame,
    hello::{Hello, MAX_HELLO_BYTES},
    identity::{Identity, IdentityFiles, node_of_peer},
    stream::{Receiver, Sender},
};

pub use self::transport::dual_stack_socket;
pub use dispatch::{KIND_TIMEOUT, SERVICE_END_GRACE};
pub use membership::Membership;
pub use peer::{OPEN_TIMEOUT, Peer};
pub use roster::{KnownRoles, RoleLimits, Roster};
pub use transport::{DIALLER_KEEP_ALIVE, HANDSHAKE_TIMEOUT, IDLE_TIMEOUT, KEEP_ALIVE, Limits};

/// Time limit for the first response to a dial. The rest has [`HANDSHAKE_TIMEOUT`], because each lost packet of a new
/// connection costs three round trips.
pub const DIAL_TIMEOUT: Duration = Duration::from_secs(2);
/// Time for which [`Endpoint::close`] waits for tasks to end.
pub const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);
/// Time for which the endpoint stays after that for peers that have not heard: each is told again when it sends. A
/// connection that was only being dialled would keep it for seconds.
const CLOSE_LINGER: Duration = Duration::from_millis(500);
/// Interval of checks of an identity's files.
pub const IDENTITY_POLL: Duration = Duration::from_secs(10);

/// A node's endpoint. Clones are the same endpoint.
#[derive(Clone)]
pub struct Endpoint {
    inner: Arc<Inner>,
}

struct Inner {
    quinn: quinn::Endpoint,
    socket: Arc<Socket>,
    factory: transport::TransportFactory,
    dial_config: RwLock<DialConfig>,
    tasks: Mutex<Tasks>,
    shared: Arc<Shared>,
}

/// Parts of the current identity that a dial needs.
struct DialConfig {
    identity: Identity,
    client: ClientConfig,
}

/// Tasks that end with the endpoint.
#[derive(Default)]
struct Tasks {
    /// Whether the accept loop was started.
    serving: bool,
    /// The accept loop, and one driver for each dialled connection.
    connections: JoinSet<()>,
    /// Watching files: aborted first, as it never ends by itself.
    background: JoinSet<()>,
}

/// State shared by the tasks of an endpoint. They hold this and never [`Inner`], which holds them.
pub(crate) struct Shared {
    limits: Limits,
    metrics: Metrics,
    hello: RwLock<Hello>,
    membership: Membership,
    roster: Arc<Roster>,
    /// Each accepted connection gets a copy with its own congestion controller.
    server: RwLock<ServerConfig>,
    peers: PeerSet,
    services: RwLock<Arc<Services>>,
    /// Accepted connections by node; an entry goes with its last connection.
    accepted: Mutex<HashMap<NodeId, usize>>,
}

impl Endpoint {
    /// Binds `listen` (port 0 picks a free one). Nothing is accepted before [`Endpoint::serve`].
    /// Needs a Tokio runtime around it.
    ///
    /// # Errors
    /// [`Error::Listen`] if the address cannot be had, [`Error::Identity`] if the certificates
    /// cannot be used or are of another node than `hello` names.
    pub fn bind(
        listen: SocketAddr,
        identity: &Identity,
        hello: Hello,
        limits: Limits,
        metrics: &Metrics,
    ) -> Result<Self, Error> {
        let failed =
            |error: std::io::Error| Error::Listen { address: listen, why: error.to_string() };
        let runtime: Arc<dyn Runtime> = Arc::new(batching::BatchingRuntime);
        let socket = runtime.wrap_udp_socket(transport::bind_socket(listen)?).map_err(failed)?;
        let backend = UdpBackend { socket, runtime, seed: None };
        Self::bind_abstract(backend, identity, hello, limits, metrics)
    }

    /// As [`Endpoint::bind`], over a socket and clock of the caller's, for simulations.
    ///
    /// # Errors
    /// As [`Endpoint::bind`].
    pub fn bind_abstract(
        backend: UdpBackend,
        identity: &Identity,
        hello: Hello,
        limits: Limits,
        metrics: &Metrics,
    ) -> Result<Self, Error> {
        if hello.node != *identity.node() {
            let why = format!(
                "the certificate belongs to node {}, but this node is {}",
                identity.node(),
                hello.node
            );
            return Err(Error::Identity { why });
        }
        let factory = transport::TransportFactory::new()?;
        let server = factory.server(identity)?;
        let client = transport::TransportFactory::client(identity)?;
        let config = transport::endpoint_config(identity, backend.seed)?;
        let socket = Socket::new(backend.socket, metrics.forwarded_bytes.clone());
        let quinn = quinn::Endpoint::new_with_abstract_socket(
            config,
            Some(server.clone()),
            Arc::clone(&socket) as _,
            backend.runtime,
        )
        .map_err(|error| Error::Transport { why: error.to_string() })?;
        metrics.set_certificate_expiry(identity.not_after());
        let shared = Shared {
            limits,
            metrics: metrics.clone(),
            hello: RwLock::new(hello),
            membership: Membership::default(),
            roster: Arc::new(Roster::new(metrics.streams_refused.clone())),
            server: RwLock::new(server),
            peers: PeerSet::default(),
            services: RwLock::default(),
            accepted: Mutex::default(),
        };
        let inner = Inner {
            quinn,
            socket,
            factory,
            dial_config: RwLock::new(DialConfig { identity: identity.clone(), client }),
            tasks: Mutex::default(),
            shared: Arc::new(shared),
        };
        Ok(Self { inner: Arc::new(inner) })
    }

    /// Begins to accept connections, and gives the streams of all of them, dialled ones included,
    /// to `services`. Once; until then streams of peers are refused.
    ///
    /// # Errors
    /// [`Error::KindTaken`] if two services want the same kind, or on a second call.
    pub fn serve(&self, services: Vec<Arc<dyn Service>>) -> Result<(), Error> {
        let services = Services::new(services)?;
        let mut tasks = self.inner.tasks();
        if std::mem::replace(&mut tasks.serving, true) {
            return Err(Error::KindTaken { kind: StreamKind::Hello });
        }
        *write(&self.inner.shared.services) = Arc::new(services);
        let accepting = accept::run(self.inner.quinn.clone(), Arc::clone(&self.inner.shared));
        tasks.connections.spawn(accepting);
        Ok(())
    }

    /// Dials `node` at `address`: TLS both ways, then hello. Tries once; when to try again is the
    /// caller's to decide. [`crate::links::Links`] keeps one connection per node.
    ///
    /// # Errors
    /// [`Error::TimedOut`] (see [`DIAL_TIMEOUT`]), [`Error::Tls`] if certificates do not fit,
    /// [`Error::Refused`] or [`Error::Closed`] with the reason of the side that refused.
    pub async fn connect(&self, node: &NodeId, address: SocketAddr) -> Result<Arc<Peer>, Error> {
        match self.dial(node, address).await {
            Ok(peer) => {
                let driver = dispatch::drive(Arc::clone(&self.inner.shared), Arc::clone(&peer));
                let metrics = &self.inner.shared.metrics;
                self.inner.tasks().spawn_connection(driver, metrics);
                Ok(peer)
            }
            Err(error) => {
                let failed = &self.inner.shared.metrics.dials_failed;
                failed.with_label_values(&[error.reason()]).inc();
                Err(error)
            }
        }
    }

    /// The address bound.
    ///
    /// # Errors
    /// [`Error::Transport`] if the operating system will not say.
    pub fn local_addr(&self) -> Result<SocketAddr, Error> {
        self.inner.quinn.local_addr().map_err(|error| Error::Transport { why: error.to_string() })
    }

    /// The address at which it reaches itself, if `node` is this one.
    pub(crate) fn local_route(&self, node: &NodeId) -> Option<SocketAddr> {
        if read(&self.inner.shared.hello).node != *node {
            return None;
        }
        let bound = self.local_addr().ok()?;
        // A wildcard socket of either family takes IPv4.
        let is_wildcard = bound.ip().is_unspecified();
        Some(if is_wildcard { (std::net::Ipv4Addr::LOCALHOST, bound.port()).into() } else { bound })
    }

    /// This node.
    #[must_use]
    pub fn node(&self) -> NodeId {
        read(&self.inner.shared.hello).node.clone()
    }

    /// The figures of this endpoint.
    #[must_use]
    pub fn metrics(&self) -> &Metrics {
        &self.inner.shared.metrics
    }

    /// The state of all its connections, dialled and accepted.
    #[must_use]
    pub fn link_stats(&self) -> Vec<LinkStats> {
        self.inner.shared.peers.stats()
    }

    /// The connected nodes whose wire version is too old to be served.
    #[must_use]
    pub fn outdated_peers(&self) -> BTreeSet<NodeId> {
        let mut peers = self.inner.shared.peers.all();
        peers.retain(|peer| !self.membership().admits(peer.version()));
        peers.iter().map(|peer| peer.node().clone()).collect()
    }

    /// Bytes that each node has sent to it on their current connections.
    #[must_use]
    pub fn received_bytes(&self) -> HashMap<NodeId, u64> {
        self.inner.shared.peers.received_bytes()
    }

    /// Bytes that it has sent to other nodes on the current connections. The sum falls when one ends.
    #[must_use]
    pub fn sent_bytes(&self) -> u64 {
        let (peers, own) = (self.inner.shared.peers.all(), self.node());
        peers.iter().filter(|peer| *peer.node() != own).map(|peer| peer.sent_bytes()).sum()
    }

    /// The cluster this node is in, once that is known.
    #[must_use]
    pub fn cluster(&self) -> Option<ClusterId> {
        read(&self.inner.shared.hello).cluster
    }

    /// Tells the cluster's id in hellos from now on, and demands the same of peers that know one.
    pub fn set_cluster(&self, cluster: ClusterId) {
        write(&self.inner.shared.hello).cluster = Some(cluster);
    }

    /// The lineage and the oldest release that it accepts.
    #[must_use]
    pub fn membership(&self) -> &Membership {
        &self.inner.shared.membership
    }

    /// The rights of its peers.
    #[must_use]
    pub fn roster(&self) -> &Arc<Roster> {
        &self.inner.shared.roster
    }

    /// Changes the set of removed nodes, and closes their connections. They can connect again, to learn the reason.
    pub fn change_removed(&self, change: impl FnOnce(&mut HashSet<NodeId>)) {
        let (own, mut peers) = (self.node(), self.inner.shared.peers.all());
        peers.retain(|peer| !self.roster().is_removed(peer.node()));
        self.roster().change_removed(|removed| {
            change(removed);
            removed.remove(&own);
        });
        for peer in peers.iter().filter(|peer| self.roster().is_removed(peer.node())) {
            peer.close(CloseCode::Unneeded, "the node was removed from the cluster");
        }
    }

    /// A connection that `node` has dialled: the only way to a node that accepts none. One from its `advertised` host is
    /// preferred, because a clone connects under the same ID.
    #[must_use]
    pub fn accepted(&self, node: &NodeId, advertised: SocketAddr) -> Option<Arc<Peer>> {
        self.inner.shared.peers.accepted(node, advertised.ip())
    }

    /// Expiry of the current certificate.
    #[must_use]
    pub fn certificate_expiry(&self) -> SystemTime {
        read(&self.inner.dial_config).identity.not_after()
    }

    /// Takes another identity of the same node for the handshakes to come; live connections stay.
    ///
    /// # Errors
    /// [`Error::Identity`] if it is of another node or cannot be used; the former one stays.
    pub fn reload(&self, identity: &Identity) -> Result<(), Error> {
        let node = self.node();
        if *identity.node() != node {
            let why = format!(
                "the certificate belongs to node {}, but this node is {node}",
                identity.node()
            );
            return Err(Error::Identity { why });
        }
        let server = self.inner.factory.server(identity)?;
        let client = transport::TransportFactory::client(identity)?;
        self.inner.quinn.set_server_config(Some(server.clone()));
        *write(&self.inner.shared.server) = server;
        *write(&self.inner.dial_config) = DialConfig { identity: identity.clone(), client };
        self.inner.shared.metrics.set_certificate_expiry(identity.not_after());
        Ok(())
    }

    /// Looks at `files` every `every` ([`IDENTITY_POLL`] is a good choice) and takes the identity
    /// in them whenever they change. One that cannot be used is warned of, and looked at again.
    pub fn follow(&self, files: IdentityFiles, every: Duration) {
        let following = follow(Arc::downgrade(&self.inner), files, every);
        self.inner.tasks().background.spawn(following);
    }

    /// Closes every connection with `code` and `reason`, accepts and dials no more, and waits, in
    /// bounded time, until all tasks have ended and the peers have been told. Finishing what is in
    /// flight comes before, and is the caller's.
    pub async fn close(&self, code: CloseCode, reason: &str) {
        self.inner.quinn.close(code.varint(), reason.as_bytes());
        let mut tasks = std::mem::take(&mut *self.inner.tasks());
        tasks.background.shutdown().await;
        let ended = async { while tasks.connections.join_next().await.is_some() {} };
        if timeout(CLOSE_TIMEOUT, ended).await.is_err() {
            tracing::debug!("aborting services at close");
            tasks.connections.shutdown().await;
        }
        // A service may hold this endpoint; let go of it, or neither is ever freed.
        *write(&self.inner.shared.services) = Arc::default();
        // A peer that does not answer finds out by itself.
        let _ = timeout(CLOSE_LINGER, self.inner.quinn.wait_idle()).await;
    }

    pub(crate) fn socket(&self) -> &Arc<Socket> {
        &self.inner.socket
    }

    async fn dial(&self, node: &NodeId, address: SocketAddr) -> Result<Arc<Peer>, Error> {
        let egress = Egress::new();
        let mut client = read(&self.inner.dial_config).client.clone();
        client.transport_config(self.inner.shared.limits.transport(true, &egress)?);
        let mut connecting = self
            .inner
            .quinn
            .connect_with(client, address, node.as_str())
            .map_err(|error| Error::from_connect(address, &error))?;
        let timed_out = |after| Error::TimedOut { what: "dialling the node", after };
        let response = timeout(DIAL_TIMEOUT, connecting.handshake_data()).await;
        response
            .map_err(|_| timed_out(DIAL_TIMEOUT))?
            .map_err(|error| Error::from_connection(&error))?;
        let established =
            timeout(HANDSHAKE_TIMEOUT, self.establish(node, connecting, egress)).await;
        established.map_err(|_| timed_out(HANDSHAKE_TIMEOUT))?
    }

    async fn establish(
        &self,
        node: &NodeId,
        connecting: quinn::Connecting,
        egress: Arc<Egress>,
    ) -> Result<Arc<Peer>, Error> {
        let connection = connecting.await.map_err(|error| Error::from_connection(&error))?;
        let exchanged = self.exchange_hello(node, &connection, &egress).await;
        let greeting = exchanged.inspect_err(|error| refuse(&connection, error))?;
        Ok(Arc::new(Peer::new(greeting, true, connection, egress, Arc::clone(self.roster()))))
    }

    /// The dialler's half of the hello: speaks first.
    async fn exchange_hello(
        &self,
        node: &NodeId,
        connection: &Connection,
        egress: &Arc<Egress>,
    ) -> Result<Greeting, Error> {
        let (certified, roles) = certified_node(connection)?;
        // TLS has checked that the node's name is in the certificate; here it must be the node's
        // own name, not one more host of some other node.
        if certified != *node {
            let reason = format!("dialled {node}, reached {certified}");
            return Err(Error::Refused { code: CloseCode::WrongIdentity, reason });
        }
        let ours = read(&self.inner.shared.hello).clone();
        let opened = connection.open_bi().await.map_err(|error| Error::from_connection(&error))?;
        let (mut sender, mut receiver) =
            (Sender::new(opened.0, egress), Receiver::new(opened.1, egress));
        sender.write_kind(StreamKind::Hello).await?;
        sender.write_message(&(&ours, self.membership().lineage())).await?;
        sender.finish();
        let frame = read_hello(&mut receiver).await?;
        let (hello, version) = ours.negotiate(&frame, &certified)?;
        self.membership().check(&frame).map(|()| Greeting { hello, version, roles })
    }
}

impl std::fmt::Debug for Endpoint {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Endpoint").field("node", &self.node()).finish_non_exhaustive()
    }
}

/// Transport of an endpoint, where it is not a socket of the operating system.
#[derive(Debug)]
pub struct UdpBackend {
    /// Carries the packets.
    pub socket: Arc<dyn AsyncUdpSocket>,
    /// Tells the time and runs quinn's own tasks.
    pub runtime: Arc<dyn Runtime>,
    /// Makes what QUIC draws by lot repeatable.
    pub seed: Option<[u8; 32]>,
}

impl Inner {
    fn tasks(&self) -> std::sync::MutexGuard<'_, Tasks> {
        self.tasks.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for Inner {
    fn drop(&mut self) {
        // Peers handed out may outlive the endpoint, and would keep their connections up.
        self.quinn.close(CloseCode::Dropped.varint(), b"");
    }
}

impl Tasks {
    fn spawn_connection(
        &mut self,
        driver: impl Future<Output = ()> + Send + 'static,
        metrics: &Metrics,
    ) {
        // Reaping here keeps the set as large as the connections that live.
        while let Some(ended) = self.connections.try_join_next() {
            dispatch::note_failure(metrics, ended);
        }
        self.connections.spawn(driver);
    }
}

/// The peer's node id and roles, by its certificate.
fn certified_node(connection: &Connection) -> Result<(NodeId, Option<Roles>), Error> {
    node_of_peer(connection.peer_identity())
        .map_err(|reason| Error::Refused { code: CloseCode::WrongIdentity, reason })
}

async fn read_hello(receiver: &mut Receiver) -> Result<bytes::Bytes, Error> {
    match receiver.read_frame(MAX_HELLO_BYTES).await? {
        Some(frame) => Ok(frame),
        None => Err(Error::Truncated { what: "hello" }),
    }
}

/// Closes a connection with an unexpected peer, and tells it the reason.
fn refuse(connection: &Connection, error: &Error) {
    match error {
        Error::Refused { code, reason } => peer::close(connection, *code, reason),
        Error::TimedOut { .. } => {
            peer::close(connection, CloseCode::HelloTimeout, &error.to_string());
        }
        other => peer::close(connection, CloseCode::BadHello, &other.to_string()),
    }
}

async fn follow(endpoint: Weak<Inner>, files: IdentityFiles, every: Duration) {
    // The source of the current identity is not known, so the first check reads the files.
    let mut loaded = None;
    let mut warned = None;
    let mut ticks = tokio::time::interval(every);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        let paths = [&files.ca, &files.cert, &files.key].into_iter().chain(&files.renewed);
        let paths: Vec<_> = paths.cloned().collect();
        let now = tokio::task::spawn_blocking(|| FileVersion::read(paths)).await.ok();
        if now == loaded {
            continue;
        }
        let Some(inner) = endpoint.upgrade() else { return };
        match reload_files(&Endpoint { inner }, &files).await {
            Ok(is_new) => {
                if is_new {
                    tracing::info!(cert = %files.cert.display(), "certificates reloaded");
                }
                loaded = now;
            }
            Err(why) => {
                // Once per change: a pair of files being replaced is often half new for a moment.
                if warned != now {
                    tracing::warn!(
                        why,
                        "cannot use the changed certificates; keeping the old ones"
                    );
                }
                warned = now;
            }
        }
    }
}

/// Takes the identity in `files` into use; false if it is the one in use already.
async fn reload_files(endpoint: &Endpoint, files: &IdentityFiles) -> Result<bool, String> {
    let (node, files) = (endpoint.node(), files.clone());
    let loaded = tokio::task::spawn_blocking(move || files.load(&node)).await;
    let identity = loaded.map_err(|error| error.to_string())?.map_err(|error| error.to_string())?;
    if read(&endpoint.inner.dial_config).identity.is_same(&identity) {
        return Ok(false);
    }
    endpoint.reload(&identity).map_err(|error| error.to_string())?;
    Ok(true)
}

// A lock here guards plain values that are replaced whole, so a panic leaves nothing half done.

fn read<T>(lock: &RwLock<T>) -> std::sync::RwLockReadGuard<'_, T> {
    lock.read().unwrap_or_else(PoisonError::into_inner)
}

fn write<T>(lock: &RwLock<T>) -> std::sync::RwLockWriteGuard<'_, T> {
    lock.write().unwrap_or_else(PoisonError::into_inner)
}

const _: () = assert!(MAX_HELLO_BYTES <= frame::MAX_FRAME_BYTES, "a hello fits in a frame");
