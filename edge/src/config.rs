//! Settings of an edge.
//!
//! In: the node's configuration, which has the defaults, and the services that the node shares with the edge. A new
//! key needs no field here: read it from [`Config::settings`]. Limits that need no tuning are named constants where
//! they are enforced.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use auth::Access;
use auth::limits::Limits;
use chat::edge::PresenceLog;
use hooks::Hooks;
use transport::certificate::TlsFiles;
use wire::Region;
use wire::control::Network;

/// Configuration of the viewer side.
#[derive(Debug, Clone)]
pub struct Config {
    /// The node's configuration. The fields below override the keys that they are derived from.
    pub settings: Arc<config::Config>,
    /// Address of the viewer port; port 0 picks a free one.
    pub listen: SocketAddr,
    /// With it, `listen` speaks TLS and nothing else.
    pub tls: Option<TlsFiles>,
    /// Connections at once. Above it new ones wait in the kernel's backlog until one ends.
    pub max_connections: usize,
    /// Connections at once from one IPv4 address or IPv6 /64. Above it a new one is answered 429. Loopback
    /// is exempt: that is where reverse proxies and load generators come from.
    pub max_connections_per_address: u32,
    /// Networks of balancers whose connections begin with a PROXY header, which names the client.
    pub proxy_protocol: Vec<Network>,
    /// Rate limits by address, user and room.
    pub limits: Arc<Limits>,
    /// Webhooks of the application for viewers that come and leave.
    pub hooks: Option<Hooks>,
    /// Whether viewers without a token may watch and list the rooms that have no rule.
    pub allow_guests: auth::Guests,
    /// The release whose behaviour applies.
    pub compat: base::Compat,
    /// Keys and rules by which tokens and signed URLs admit viewers.
    pub access: Arc<Access>,
    /// Origins whose pages may connect to rooms, as `https://example.org`; empty is all. Programs other than
    /// browsers send no origin and may always connect.
    pub origins: Vec<String>,
    /// Region of this edge.
    pub region: Region,
    /// Record of members that join and leave.
    pub journal: Option<Arc<dyn PresenceLog>>,
    /// Sessions of viewers, and the reports of their players.
    pub audience: Option<Arc<audience::Tracker>>,
    /// The registry that limits a user's sessions on all edges.
    pub coordinator: Arc<dyn audience::Coordinator>,
    /// This node's name; without it viewers are not redirected.
    pub node: Option<String>,
    /// Address for publishers, shown on the page.
    pub push: Option<PushTarget>,
    /// The image of `pages.logo`.
    pub logo: Option<config::Logo>,
    /// The recordings, where there is a store.
    pub library: Option<Arc<recording::library::Library>>,
    /// Time for which a room's subscription outlives its last viewer. A playlist poll counts as a viewer for as
    /// long, so it must exceed the time between two polls of a classic HLS player.
    pub room_grace: Duration,
    /// Time limits for peers.
    pub timeouts: Timeouts,
    /// Tasks that write FLV per room at most; 0 stands for one per CPU.
    pub writers: usize,
    /// Admission of new viewers and rooms by the resources of the process.
    pub admission: overload::Admission,
    /// The state of other edges; without it refused viewers are not redirected.
    pub router: Option<cluster::Router>,
    /// The media port for WebRTC viewers, if there is one.
    pub webrtc: Option<rtc::Port>,
}

/// Address for publishers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PushTarget {
    /// To this host and port.
    Host(String),
    /// To this port of the host that the page came from.
    Port(u16),
}

impl Config {
    /// The settings of an edge with this configuration, without the services of a node.
    #[must_use]
    pub fn new(settings: config::Config) -> Self {
        let http = &settings.http;
        Self {
            listen: *http.listen,
            tls: http.tls().map(|tls| TlsFiles { cert: tls.cert, key: tls.key }),
            max_connections: *http.max_connections as usize,
            max_connections_per_address: *http.max_connections_per_address,
            proxy_protocol: http.proxy_protocol.to_vec(),
            origins: http.origins.to_vec(),
            allow_guests: auth::Guests::new(settings.auth.allow_guests),
            compat: base::Compat::new(settings.release(None)),
            timeouts: Timeouts {
                head: Duration::from_secs(5),
                idle: *http.keep_alive,
                write: Duration::from_secs(10),
                response: Duration::from_secs(120),
            },
            room_grace: Duration::from_secs(30),
            writers: 0,
            limits: Arc::default(),
            hooks: None,
            access: Arc::default(),
            region: Region::default(),
            journal: None,
            audience: None,
            coordinator: Arc::new(audience::Registry::default()),
            node: None,
            push: None,
            logo: None,
            library: None,
            admission: overload::Admission::default(),
            router: None,
            webrtc: None,
            settings: Arc::new(settings),
        }
    }

    /// Applies `http.congestion_control` to a viewer's connection.
    pub(crate) fn select_congestion_control(&self, tcp: &tokio::net::TcpStream) {
        if let Some(algorithm) = self.settings.http.congestion_control.algorithm() {
            transport::congestion::select(tcp, algorithm);
        }
    }

    /// Tasks that write FLV per room at most.
    pub(crate) fn writer_tasks(&self) -> usize {
        match self.writers {
            0 => std::thread::available_parallelism().map_or(1, usize::from),
            writers => writers,
        }
    }
}

impl Default for Config {
    fn default() -> Self {
        Self::new(config::Config::default())
    }
}

/// Time limits after which a peer's connection is closed and the reason counted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Timeouts {
    /// From the first byte of a request head to its last, from accept to the first request, and for
    /// a TLS handshake.
    pub head: Duration,
    /// Between two requests. Longer than balancers keep idle connections to reuse them: one that is closed
    /// here first fails the request that is just being sent on it. On an edge that is nearly full it is
    /// a minute at most.
    pub idle: Duration,
    /// To take the next byte of what is to be written.
    pub write: Duration,
    /// To take all of a response that has an end.
    pub response: Duration,
}

impl Default for Timeouts {
    fn default() -> Self {
        Config::default().timeouts
    }
}
