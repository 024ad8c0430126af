//! Settings of an edge, with their defaults.
//!
//! In: the node's configuration. Out: limits and switches for the listener, the router and the rooms. Limits that
//! need no tuning are named constants where they are enforced.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use auth::Access;
use auth::limits::Limits;
use chat::edge::{PresenceLog, RoomPace};
use hooks::Hooks;
use transport::certificate::TlsFiles;
use wire::Region;
use wire::control::Network;

use crate::http::client_info::Proxies;

/// Configuration of the viewer side.
#[derive(Debug, Clone)]
pub struct Config {
    /// Address of the viewer port; port 0 picks a free one.
    pub listen: SocketAddr,
    /// With it, `listen` speaks TLS and nothing else.
    pub tls: Option<TlsFiles>,
    /// Connections at once. Above it new ones wait in the kernel's backlog until one ends.
    pub max_connections: usize,
    /// Connections at once from one IPv4 address or IPv6 /64. Above it a new one is answered 429. Loopback
    /// is exempt: that is where reverse proxies and load generators come from.
    pub max_connections_per_address: u32,
    /// Proxies and CDNs whose `X-Forwarded-…` headers are trusted: address, scheme, host and path of a request.
    /// They have no limit of connections.
    pub proxies: Proxies,
    /// Networks of balancers whose connections begin with a PROXY header, which names the client.
    pub proxy_protocol: Vec<Network>,
    /// Rate limits by address, user and room.
    pub limits: Arc<Limits>,
    /// Webhooks of the application for viewers that come and leave.
    pub hooks: Option<Hooks>,
    /// Whether viewers without a token may watch and see which rooms there are.
    pub allow_guests: bool,
    /// Keys and rules by which tokens and signed URLs admit viewers.
    pub access: Arc<Access>,
    /// Origins whose pages may connect to rooms, as `https://example.org`; empty is all. Programs other than
    /// browsers send no origin and may always connect.
    pub origins: Vec<String>,
    /// Guests in rooms at once from one IPv4 address or IPv6 /64, loopback aside; 0 is no limit.
    pub max_guests_per_address: u32,
    /// Region of this edge.
    pub region: Region,
    /// Record of members that join and leave.
    pub journal: Option<Arc<dyn PresenceLog>>,
    /// Sessions of viewers, and the reports of their players.
    pub audience: Option<Arc<audience::Tracker>>,
    /// This node's name; without it viewers are not redirected.
    pub node: Option<String>,
    /// Redirects viewers that arrive at an edge that is not among the best for their room.
    pub redirect: bool,
    /// Offers HLS players other edges to fail over to, by content steering.
    pub steering: bool,
    /// Address for publishers, shown on the page.
    pub push: Option<PushTarget>,
    /// The recordings, where there is a store.
    pub library: Option<Arc<recording::library::Library>>,
    /// Time that the DVR playlist reaches back.
    pub dvr_window: Duration,
    /// Time for which a room's subscription outlives its last viewer. A playlist poll counts as a viewer for as
    /// long, so it must exceed the time between two polls of a classic HLS player.
    pub room_grace: Duration,
    /// Time limits for peers.
    pub timeouts: Timeouts,
    /// Tasks that write FLV per room at most; 0 stands for one per CPU.
    pub writers: usize,
    /// Pace of rooms.
    pub rooms: RoomPace,
    /// The longest an FLV chunk collects frames, on a full node. Larger writes cost the kernel less per
    /// byte; at the default the gain levels off.
    pub flv_max_flush: Duration,
    /// Admission of new viewers and rooms by the resources of the process.
    pub admission: overload::Admission,
    /// The state of other edges; without it refused viewers are not redirected.
    pub router: Option<cluster::Router>,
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
        Self {
            listen: SocketAddr::from((Ipv4Addr::UNSPECIFIED, 8080)),
            tls: None,
            max_connections: 100_000,
            proxies: Proxies::default(),
            proxy_protocol: Vec::new(),
            max_connections_per_address: 8192,
            limits: Arc::default(),
            hooks: None,
            allow_guests: false,
            access: Arc::default(),
            origins: Vec::new(),
            max_guests_per_address: 200,
            region: Region::default(),
            journal: None,
            audience: None,
            node: None,
            redirect: false,
            steering: false,
            push: None,
            library: None,
            dvr_window: Duration::ZERO,
            room_grace: Duration::from_secs(30),
            timeouts: Timeouts::default(),
            writers: 0,
            rooms: RoomPace::default(),
            flv_max_flush: Duration::from_millis(350),
            admission: overload::Admission::default(),
            router: None,
        }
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
        Self {
            head: Duration::from_secs(5),
            idle: Duration::from_secs(620),
            write: Duration::from_secs(10),
            response: Duration::from_secs(120),
        }
    }
}
