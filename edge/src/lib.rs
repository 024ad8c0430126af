//! The edge: serves streams to nearby viewers, from one subscription per room.
//!
//! The path through this crate: a [`room::Source`] fills a [`media::feed::Feed`] → [`room`] keeps it while it has
//! viewers, and what was rendered of it → [`http`] answers HLS and LL-HLS from it, and hands FLV viewers to
//! [`flv`], which serves them all from one ring of chunks per room, and members of rooms to [`chat::edge`].
//!
//! [`Edge::start`] opens the viewer port and begins everything; [`Edge::shutdown`] ends it in three steps: stop
//! accepting, finish what is in flight, stop.

pub mod assets;
mod config;
mod drain;
mod error;
mod gzip;
mod http;
mod metrics;
mod protocols;
mod query;
pub mod room;
mod server;
mod session;
mod shedder;
pub mod upstream;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use auth::limits::ConcurrencyLimits;
use chat::edge::home_link::HomeConnector;
use chat::edge::{ChatRooms, JoinPolicy, Lifecycle};
use prometheus::{IntCounterVec, Registry};
use tokio::sync::{Semaphore, watch};
use tokio::task::JoinHandle;
use tokio_util::task::TaskTracker;
use transport::certificate::Certificate;

pub use config::{Config, PushTarget, Timeouts};
pub use drain::Drain;
pub use error::Error;
pub use http::client_info::Proxies;
pub use protocols::flv;
pub use protocols::rtmp::{AdmittedPlayer, RtmpPlayers};
pub use shedder::Shedder;
pub use transport::certificate::TlsFiles;

use crate::http::App;
use crate::metrics::{Metrics, Protocol};
use crate::protocols::flv::FlvContext;
use crate::room::Source;
use crate::room::registry::Rooms;
use crate::server::ending::Ending;
use crate::server::listener::{Listener, Turned};
use crate::session::seats::Seats;
use crate::session::webhooks::PlaybackHooks;

/// The metric that says until when the viewers' certificate is valid.
const CERTIFICATE_EXPIRY: &str = "tidewater_edge_certificate_expiry_timestamp_seconds";
/// Time limit for an immediate end after the grace time: tasks only have to notice.
const ABORT_TIMEOUT: Duration = Duration::from_secs(1);

/// A running edge. Dropping it without [`Self::shutdown`] ends it at once.
#[derive(Debug)]
pub struct Edge {
    address: SocketAddr,
    ending: Ending,
    tasks: TaskTracker,
    listener: JoinHandle<()>,
    metrics: Arc<Metrics>,
    drain: Drain,
    players: RtmpPlayers,
    shedder: Shedder,
}

/// Asks an edge how busy it is. Cheap to clone; keeps nothing running.
#[derive(Debug, Clone)]
pub struct Usage {
    metrics: Arc<Metrics>,
}

impl Usage {
    /// Viewers now, over all protocols.
    #[must_use]
    pub fn viewers(&self) -> u64 {
        let viewers = |protocol| u64::try_from(self.metrics.viewers(protocol).get()).unwrap_or(0);
        Protocol::ALL.into_iter().map(viewers).sum()
    }

    /// Bytes of media and playlists sent since the start, over all protocols.
    #[must_use]
    pub fn sent_bytes(&self) -> u64 {
        Protocol::ALL.into_iter().map(|protocol| self.metrics.sent_bytes(protocol).get()).sum()
    }
}

impl Edge {
    /// Opens the viewer port and serves rooms from `source`.
    ///
    /// `refused` is the node's `tidewater_refused_total{role,reason}`, which this counts under the
    /// role `edge`. Must be called within a tokio runtime.
    ///
    /// # Errors
    /// When the port cannot be opened, a certificate cannot be used, or the registry already has an
    /// edge's metrics.
    pub fn start(
        config: Config,
        source: Arc<dyn Source>,
        registry: &Registry,
        refused: &IntCounterVec,
    ) -> Result<Self, Error> {
        Self::start_with(config, source, None, registry, refused)
    }

    /// As [`Self::start`], with the homes of rooms: members can join.
    ///
    /// # Errors
    /// As [`Self::start`].
    pub fn start_with(
        config: Config,
        source: Arc<dyn Source>,
        homes: Option<Arc<dyn HomeConnector>>,
        registry: &Registry,
        refused: &IntCounterVec,
    ) -> Result<Self, Error> {
        let load = |files| Certificate::load(files, &[b"h2", b"http/1.1"]);
        let certificate = config.tls.clone().map(load).transpose()?.map(Arc::new);
        let listen = |source| Error::Listen { address: config.listen, source };
        let tcp = server::listener::bind(config.listen).map_err(listen)?;
        let address = tcp.local_addr().map_err(listen)?;
        let metrics = Arc::new(Metrics::new(registry, refused)?);
        let ending = Ending::new(config.max_connections);
        let tasks = TaskTracker::new();
        let recorded = protocols::hls::recorded::Recorded::new(&config, &source);
        let rooms = Rooms::new(source, &config, Arc::clone(&metrics), ending.drain.clone());
        let shedder = Shedder { rooms, seats: Seats::new(config.admission.clone()) };
        let flv = flv_context(&config, &metrics, &ending, &tasks);
        let drain = Drain { sender: watch::Sender::default() };
        let playback = PlaybackHooks::new(config.hooks.clone());
        let chat = homes.map(|homes| {
            let chat = chat_config(&config, refused, &metrics);
            ChatRooms::new(chat, homes, lifecycle(&ending, &drain, &tasks), registry)
        });
        let chat = chat.transpose()?;
        let app = Arc::new(App {
            rooms: Arc::clone(&shedder.rooms),
            seats: Arc::clone(&shedder.seats),
            admission: config.admission.clone(),
            quick_refusals: Semaphore::new(http::overflow::MAX_QUICK_REFUSALS),
            router: config.router.clone(),
            metrics: Arc::clone(&metrics),
            flv,
            chat,
            timeouts: config.timeouts,
            allow_guests: config.allow_guests,
            access: Arc::clone(&config.access),
            drain: ending.drain.clone(),
            draining: drain.sender.clone(),
            node: config.node.clone(),
            redirect: config.redirect,
            steering: config.steering,
            is_tls: certificate.is_some(),
            proxies: config.proxies.clone(),
            limits: Arc::clone(&config.limits),
            playback: Arc::clone(&playback),
            audience: config.audience.clone(),
            origins: config.origins.clone(),
            push: config.push.clone(),
            recorded,
        });
        let addresses = ConcurrencyLimits::new(config.max_connections_per_address);
        let players = RtmpPlayers::new(&app, ending.capacity.permits(), &addresses);
        let listener = Listener {
            balancers: config.proxy_protocol.clone(),
            certificate: certificate.clone(),
            permits: ending.capacity.permits(),
            addresses,
            turned: Turned::new(tasks.clone(), config.tls.is_some()),
            app,
            ending: ending.clone(),
            tasks: tasks.clone(),
            protocols: Arc::default(),
        };
        let listener = tasks.spawn(listener.run(tcp));
        spawn_upkeep(&tasks, &ending, shedder.clone(), playback, &drain);
        if let Some(certificate) = certificate {
            certificate.register_expiry(CERTIFICATE_EXPIRY, registry)?;
            tasks.spawn(certificate.follow(ending.drain.clone()));
        }
        tracing::info!(%address, tls = config.tls.is_some(), "listening for viewers");
        Ok(Self { address, ending, tasks, listener, metrics, drain, players, shedder })
    }

    /// Address of the viewer port.
    #[must_use]
    pub fn local_addr(&self) -> SocketAddr {
        self.address
    }

    /// A handle to serve RTMP players by, whose connections come in elsewhere.
    #[must_use]
    pub fn rtmp_players(&self) -> RtmpPlayers {
        self.players.clone()
    }

    /// A handle to ask how busy this edge is by.
    #[must_use]
    pub fn usage(&self) -> Usage {
        Usage { metrics: Arc::clone(&self.metrics) }
    }

    /// A handle to count and drop its rooms and viewers.
    #[must_use]
    pub fn shedder(&self) -> Shedder {
        self.shedder.clone()
    }

    /// A handle to tell this edge by that its viewers should go elsewhere.
    #[must_use]
    pub fn draining(&self) -> Drain {
        self.drain.clone()
    }

    /// Whether the listener still accepts: it ends before [`Self::shutdown`] only by a bug.
    #[must_use]
    pub fn is_listening(&self) -> bool {
        !self.listener.is_finished()
    }

    /// Stops accepting, lets what is in flight finish for up to `grace`, and ends the rest. FLV ends
    /// at once and at a chunk's boundary, so that players go to another edge.
    pub async fn shutdown(self, grace: Duration) {
        self.ending.drain.cancel();
        self.tasks.close();
        if tokio::time::timeout(grace, self.tasks.wait()).await.is_err() {
            tracing::info!(left = self.tasks.len(), "unfinished viewer connections closed");
            self.ending.abort.cancel();
            let _ = tokio::time::timeout(ABORT_TIMEOUT, self.tasks.wait()).await;
        }
    }
}

/// Starts what runs beside the requests until the edge ends: leaving on a drain, closing of rooms without viewers,
/// removal of free seats, and renewal of playback approvals.
fn spawn_upkeep(
    tasks: &TaskTracker,
    ending: &Ending,
    Shedder { rooms, seats }: Shedder,
    playback: Arc<PlaybackHooks>,
    drain: &Drain,
) {
    let departing = drain::depart(Arc::clone(&rooms), drain.sender.subscribe());
    let until = ending.drain.clone();
    tasks.spawn(async move { until.run_until_cancelled(departing).await.unwrap_or(()) });
    tasks.spawn(rooms.tend());
    tasks.spawn(ending.drain.clone().run_until_cancelled_owned(seats.tend()));
    let until = ending.drain.clone();
    tasks.spawn(async move { until.run_until_cancelled(playback.tend()).await.unwrap_or(()) });
}

fn lifecycle(ending: &Ending, drain: &Drain, tasks: &TaskTracker) -> Lifecycle {
    let (drained, aborted) = ending.tokens();
    let (leaving, tasks) = (drain.sender.subscribe(), tasks.clone());
    Lifecycle { drain: drained, abort: aborted, leaving, tasks }
}

fn flv_context(
    config: &Config,
    metrics: &Arc<Metrics>,
    ending: &Ending,
    tasks: &TaskTracker,
) -> Arc<FlvContext> {
    let (drained, aborted) = ending.tokens();
    FlvContext::new(
        Arc::clone(metrics),
        config.writer_tasks(),
        config.flv_max_flush,
        config.timeouts,
        drained,
        aborted,
        tasks.clone(),
    )
}

fn chat_config(config: &Config, refused: &IntCounterVec, metrics: &Metrics) -> chat::edge::Config {
    let policy = JoinPolicy {
        allow_guests: config.allow_guests,
        access: Arc::clone(&config.access),
        guests: ConcurrencyLimits::new(config.max_guests_per_address),
        limits: Arc::clone(&config.limits),
        refused: refused.clone(),
        log_limit: Arc::clone(&metrics.log_limit),
    };
    chat::edge::Config {
        policy,
        pace: config.rooms,
        region: config.region.clone(),
        presence_log: config.journal.clone(),
        max_shards: config.writer_tasks(),
        admission: config.admission.clone(),
    }
}

impl Drop for Edge {
    fn drop(&mut self) {
        self.ending.drain.cancel();
        self.ending.abort.cancel();
    }
}
