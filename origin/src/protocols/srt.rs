//! The SRT port: accepts callers within limits and owns their tasks, a `connection` for a publisher or a `player`.
//!
//! Admission can take longer than a caller waits for its handshake, so it follows the handshake. A caller that it
//! refuses is closed without a reason; the log and `tidewater_refused_total` have it.

mod connection;
mod player;
pub mod stream_id;

use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use auth::limits::{ConcurrencyLimits, Limits, LogLimit, Operation};
use base::{Reason, Refusal, RoomId};
use prometheus::IntCounterVec;
use srt::{Call, Listener, Options, Rejection};
use tokio::task::JoinSet;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;
use tracing::{Instrument as _, error, field, info, info_span};

use self::connection::Connection;
pub(crate) use self::connection::{STATS_INTERVAL, unreadable, uplink};
pub use self::player::{PlayRequest, Plays};
use super::entrance::Entrance;
use crate::ingest::Names;
use crate::metrics::{Counted, Metrics};

/// Connections of one address; further ones are rejected.
const MAX_PER_ADDRESS: u32 = 256;
/// Period of the limit on lines about refused callers.
const LOG_PERIOD: Duration = Duration::from_secs(1);

/// A running SRT listener.
pub struct Server {
    address: SocketAddr,
    shared: Arc<Shared>,
    task: AbortOnDropHandle<()>,
}

/// What the connections of a listener share.
struct Shared {
    entrance: Arc<Entrance>,
    edge: OnceLock<Arc<dyn Plays>>,
    settings: config::sections::Srt,
    default_room: Option<RoomId>,
    log_limit: LogLimit,
    shutdown: CancellationToken,
}

impl Server {
    pub(crate) fn start(
        address: SocketAddr,
        settings: config::sections::Srt,
        entrance: Arc<Entrance>,
    ) -> io::Result<Self> {
        let listener = Listener::bind(address)?;
        let address = listener.local_addr()?;
        let shared = Arc::new(Shared {
            entrance,
            edge: OnceLock::new(),
            default_room: settings.default_room.as_ref().and_then(|room| RoomId::parse(room).ok()),
            settings,
            log_limit: LogLimit::new(LOG_PERIOD),
            shutdown: CancellationToken::new(),
        });
        let task = tokio::spawn(accept(listener, Arc::clone(&shared)));
        info!(%address, "listening for SRT callers");
        Ok(Self { address, shared, task: AbortOnDropHandle::new(task) })
    }

    /// Opens the port of an edge without an origin. `refused` is `tidewater_refused_total`.
    ///
    /// # Errors
    /// If the address cannot be bound.
    pub fn start_for_players(
        address: SocketAddr,
        settings: config::sections::Srt,
        limits: Arc<Limits>,
        refused: IntCounterVec,
    ) -> io::Result<Self> {
        let metrics = Arc::new(Metrics::of_an_edge(refused).map_err(io::Error::other)?);
        let why =
            "this node only serves playback; publish to an origin, or play with read:APP/NAME";
        let refuse = move || std::future::ready(Err(Refusal::new(Reason::PlayersOnly, why)));
        let entrance =
            Entrance::new(move |_, _| Box::pin(refuse()), Names::default(), limits, metrics);
        Self::start(address, settings, entrance)
    }

    /// Names the edge that serves players if `srt.play` is set. Only the first one counts.
    pub fn serve_players_by(&self, edge: Arc<dyn Plays>) {
        if self.shared.settings.play {
            let _ = self.shared.edge.set(edge);
        }
    }

    pub(crate) fn local_addr(&self) -> SocketAddr {
        self.address
    }

    /// Closes all connections.
    pub async fn shutdown(self) {
        self.shared.shutdown.cancel();
        let _ = self.task.await;
    }
}

impl std::fmt::Debug for Server {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Server").field("address", &self.address).finish_non_exhaustive()
    }
}

async fn accept(mut listener: Listener, shared: Arc<Shared>) {
    let (mut tasks, addresses) = (JoinSet::new(), ConcurrencyLimits::new(MAX_PER_ADDRESS));
    loop {
        let call = tokio::select! {
            biased;
            () = shared.shutdown.cancelled() => break,
            Some(ended) = tasks.join_next() => {
                if let Err(error) = ended {
                    error!(%error, "SRT connection panicked; please report this");
                }
                continue;
            }
            call = listener.next() => call,
        };
        let Some(call) = call else { break error!("SRT listener failed; please report this") };
        let (peer, id, key, user) = (call.peer(), call.stream_id(), field::Empty, field::Empty);
        let span = info_span!("srt", %peer, key, user);
        let has_room = tasks.len() < *shared.settings.max_connections as usize;
        let (slot, is_player) = (addresses.enter(peer.ip()), stream_id::is_of_player(&id));
        let socket = match shared.handshake(call, is_player, has_room && slot.is_some()) {
            Ok(socket) => socket,
            Err(refusal) => {
                span.in_scope(|| shared.note(&refusal, "connection refused"));
                continue;
            }
        };
        let shared = Arc::clone(&shared);
        let serve = async move {
            let _counted = (slot, Counted::new(&shared.entrance.metrics.srt_connections));
            match is_player {
                true => player::run(&shared, &socket, &id).await,
                false => Connection { socket, shared }.run(&id).await,
            }
        };
        tasks.spawn(serve.instrument(span));
    }
    while tasks.join_next().await.is_some() {}
}

impl Shared {
    /// The limits come first, because checking a passphrase is expensive.
    fn handshake(
        &self,
        call: Call<'_>,
        is_player: bool,
        has_room: bool,
    ) -> Result<srt::Socket, Refusal> {
        let (limits, settings) = (&self.entrance.limits, &self.settings);
        let accounts = [limits.address(call.peer().ip()), limits.node()];
        if let Err(limited) = limits.charge(Operation::Connect, &accounts, Instant::now()) {
            call.reject(Rejection::Busy);
            return Err(Refusal::new(Reason::RateLimited(limited.reason()), limited.to_string()));
        }
        if !has_room {
            call.reject(Rejection::Busy);
            let why =
                "too many SRT connections from this address, or srt.max_connections is reached";
            return Err(Refusal::new(Reason::TooManyConnections, why));
        }
        let passphrase = if is_player { &settings.play_passphrase } else { &settings.passphrase };
        let passphrase = passphrase.as_ref().map(|it| it.reveal().to_owned());
        call.accept(&Options { latency: *settings.latency, passphrase, ..Options::default() })
            .map_err(|why| Refusal::new(Reason::Connection(why.label()), why.to_string()))
    }

    /// Counts a refusal, and logs it.
    fn note(&self, refusal: &Refusal, what: &str) {
        self.entrance.count_refusal(refusal);
        self.log(refusal, what);
    }

    /// Logs a refusal unless there are too many.
    fn log(&self, Refusal { reason, description }: &Refusal, what: &str) {
        if let Some(omitted) = self.log_limit.admit(Instant::now()) {
            info!(reason = reason.label(), description, omitted, "{what}");
        }
    }
}
