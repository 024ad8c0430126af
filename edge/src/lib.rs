//! The edge: serves streams to nearby viewers, from one subscription per room.
//!
//! The path through this crate: a [`room::Source`] fills a [`media::feed::Feed`] → [`room`] keeps it while it has
//! viewers → [`session`] admits them → `protocols` serve HLS, FLV, RTMP and WebRTC from it. `server` owns the viewer port
//! and routes its requests, to those protocols, to the handlers in `http`, and to [`chat::edge`].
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
pub mod session;
mod shedder;
pub mod upstream;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use auth::limits::ConcurrencyLimits;
use chat::edge::home_link::HomeConnector;
use chat::edge::{ChatRooms, JoinPolicy, Lifecycle, RoomPace};
use prometheus::{IntCounterVec, Registry};
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio_util::task::TaskTracker;
use transport::certificate::Certificate;

pub use crate::config::{Config, PushTarget, Timeouts};
pub use crate::http::client_info::Proxies;
pub use drain::Drain;
pub use error::Error;
pub use protocols::flv;
pub use protocols::rtmp::{AdmittedPlayer, RtmpPlayers};
pub use protocols::srt::SrtPlayers;
pub use shedder::Shedder;
pub use transport::certificate::TlsFiles;

use crate::http::App;
use crate::metrics::Metrics;
use crate::protocols::hls::recorded::Recorded;
use crate::protocols::push::PushContext;
use crate::room::Source;
use crate::room::registry::Rooms;
use crate::server::Server;
use crate::server::ending::Ending;
use crate::server::listener::{Listener, Turned};
use crate::session::Sessions;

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
    sessions: Arc<Sessions>,
    players: RtmpPlayers,
    shedder: Shedder,
}

/// Asks an edge how busy it is. Cheap to clone; keeps nothing running.
#[derive(Debug, Clone)]
pub struct Usage {
    metrics: Arc<Metrics>,
    bandwidth: Option<(Arc<session::bandwidth::Bandwidth>, Arc<session::seats::Seats>)>,
}

impl Usage {
    /// Viewers now, over all protocols.
    #[must_use]
    pub fn viewers(&self) -> u64 {
        self.metrics.protocols().map(|(viewers, _)| u64::try_from(viewers.get()).unwrap_or(0)).sum()
    }

    /// Bytes of media and playlists sent since the start, over all protocols.
    #[must_use]
    pub fn sent_bytes(&self) -> u64 {
        self.metrics.protocols().map(|(_, sent)| sent.get()).sum()
    }

    /// Updates the forecast for `node.bandwidth`; to be called several times a second. `to_nodes` returns the bytes that
    /// the process has sent to other nodes.
    pub fn sample_bandwidth(&self, to_nodes: impl FnOnce() -> u64) {
        let Some((bandwidth, seats)) = &self.bandwidth else { return };
        let sent = [self.sent_bytes(), to_nodes()];
        bandwidth.sample(tokio::time::Instant::now(), sent, &seats.recent());
        self.metrics.bandwidth_usage.set(bandwidth.usage());
    }

    /// Whether new viewers should use other edges for lack of bandwidth.
    #[must_use]
    pub fn is_crowded(&self) -> bool {
        self.bandwidth.as_ref().is_some_and(|(bandwidth, _)| bandwidth.is_crowded())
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
        let tcp = transport::listen::bind(config.listen).map_err(listen)?;
        let address = tcp.local_addr().map_err(listen)?;
        let metrics = Arc::new(Metrics::new(registry, refused)?);
        let ending = Ending::new(config.max_connections);
        let tasks = TaskTracker::new();
        let config = Arc::new(config);
        let recorded = Recorded::new(&config, &source);
        let rooms = Rooms::new(source, &config, Arc::clone(&metrics), ending.drain.clone());
        let sessions = Sessions::new(
            &config,
            &rooms,
            &metrics,
            ending.capacity.permits(),
            ending.drain.clone(),
        );
        let shedder = Shedder { rooms: Arc::clone(&rooms), seats: Arc::clone(&sessions.seats) };
        let push = push_context(&config, &metrics, &ending, &tasks);
        let players = RtmpPlayers { sessions: Arc::clone(&sessions), push: Arc::clone(&push) };
        let drain = Drain { sender: watch::Sender::default() };
        let chat = homes.map(|homes| {
            let chat = chat_config(&config, refused, &metrics);
            ChatRooms::new(chat, homes, lifecycle(&ending, &drain, &tasks), registry)
        });
        let app = App {
            config: Arc::clone(&config),
            sessions: Arc::clone(&sessions),
            rooms: Arc::clone(&rooms),
            metrics: Arc::clone(&metrics),
            chat: chat.transpose()?,
            drain: ending.drain.clone(),
            draining: drain.sender.clone(),
            proxies: Proxies::new(config.settings.http.trusted_proxies.to_vec()),
        };
        let listener = Listener {
            balancers: config.proxy_protocol.clone(),
            certificate: certificate.clone(),
            permits: ending.capacity.permits(),
            addresses: Arc::clone(&sessions.addresses),
            turned: Turned::new(tasks.clone(), config.tls.is_some()),
            app: Arc::new(Server { app, push, recorded, tasks: tasks.clone() }),
            ending: ending.clone(),
            tasks: tasks.clone(),
        };
        let listener = tasks.spawn(listener.run(tcp));
        let departing = drain::depart(Arc::clone(&rooms), drain.sender.subscribe());
        tasks.spawn(ending.drain.clone().run_until_cancelled_owned(departing));
        tasks.spawn(ending.drain.clone().run_until_cancelled_owned(Arc::clone(&sessions).tend()));
        tasks.spawn(rooms.tend());
        if let Some(certificate) = certificate {
            certificate.register_expiry(CERTIFICATE_EXPIRY, registry)?;
            tasks.spawn(certificate.follow(ending.drain.clone()));
        }
        tracing::info!(%address, tls = config.tls.is_some(), "listening for viewers");
        Ok(Self { address, ending, tasks, listener, metrics, drain, sessions, players, shedder })
    }

    /// Address of the viewer port.
    #[must_use]
    pub fn local_addr(&self) -> SocketAddr {
        self.address
    }

    /// The admission of viewers, for a protocol with its own port.
    #[must_use]
    pub fn sessions(&self) -> Arc<Sessions> {
        Arc::clone(&self.sessions)
    }

    /// A handle to serve RTMP players by, whose connections come in elsewhere.
    #[must_use]
    pub fn rtmp_players(&self) -> RtmpPlayers {
        self.players.clone()
    }

    /// The entry for SRT players.
    #[must_use]
    pub fn srt_players(&self) -> SrtPlayers {
        let RtmpPlayers { sessions, push } = self.rtmp_players();
        SrtPlayers { sessions, push }
    }

    /// A handle to ask how busy this edge is by.
    #[must_use]
    pub fn usage(&self) -> Usage {
        let with_seats = |bandwidth| (bandwidth, Arc::clone(&self.sessions.seats));
        let bandwidth = self.sessions.bandwidth.clone().map(with_seats);
        Usage { metrics: Arc::clone(&self.metrics), bandwidth }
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

fn lifecycle(ending: &Ending, drain: &Drain, tasks: &TaskTracker) -> Lifecycle {
    let (drained, aborted) = ending.tokens();
    let (leaving, tasks) = (drain.sender.subscribe(), tasks.clone());
    Lifecycle { drain: drained, abort: aborted, leaving, tasks }
}

fn push_context(
    config: &Config,
    metrics: &Arc<Metrics>,
    ending: &Ending,
    tasks: &TaskTracker,
) -> Arc<PushContext> {
    let (drain, abort) = ending.tokens();
    Arc::new(PushContext {
        metrics: Arc::clone(metrics),
        cpus: config.writer_tasks(),
        max_flush: *config.settings.http.flv_max_flush,
        timeouts: config.timeouts,
        viewers: 0.into(),
        drain,
        abort,
        tasks: tasks.clone(),
    })
}

fn chat_config(config: &Config, refused: &IntCounterVec, metrics: &Metrics) -> chat::edge::Config {
    let room = &config.settings.room;
    let policy = JoinPolicy {
        allow_guests: config.allow_guests.clone(),
        access: Arc::clone(&config.access),
        guests: ConcurrencyLimits::new(*room.max_guests_per_address),
        limits: Arc::clone(&config.limits),
        refused: refused.clone(),
        log_limit: Arc::clone(&metrics.log_limit),
    };
    chat::edge::Config {
        policy,
        pace: RoomPace {
            max_tick: *room.max_tick,
            chat_per_second: Some(*room.chat_per_second).filter(|limit| *limit > 0),
        },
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
