//! The SRT port: accepts callers within limits and owns their tasks.
//!
//! In: connections whose handshake the library has completed, with the passphrase. Out: one task for each
//! (`connection`). The stream ID is known only after the handshake, so a refused caller is closed without a reason;
//! the log and `tidewater_refused_total` have it.

mod connection;
mod listeners;
pub mod stream_id;

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use auth::limits::{ConcurrencyLimits, LogLimit, Operation};
use base::{Reason, Refusal, RoomId};
use rsrt::{SrtError, SrtOptions};
use tokio::task::JoinSet;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;
use tracing::{Instrument as _, error, field, info, info_span};

use self::connection::Connection;
use self::listeners::Listeners;
use super::entrance::Entrance;

/// Connections of one address; further ones are closed.
const MAX_PER_ADDRESS: u32 = 256;
/// Requested size of the kernel's buffer, which all publishers at an address share; the system's maximum caps it.
const KERNEL_BUFFER_BYTES: usize = 16 << 20;
/// Packets that a connection buffers: 8 s at 25 Mbit/s are 19,000. Memory is taken as they arrive.
const BUFFER_PACKETS: u16 = 32_768;
/// Time without any packet after which a caller is gone. Its last message may have been lost.
const PEER_TIMEOUT: Duration = Duration::from_secs(10);
/// Period of the limit on lines about refused callers.
const LOG_PERIOD: Duration = Duration::from_secs(1);

/// A running SRT listener.
#[derive(Debug)]
pub(crate) struct Server {
    address: SocketAddr,
    shutdown: CancellationToken,
    task: AbortOnDropHandle<()>,
}

/// What the connections of a listener share.
struct Shared {
    entrance: Arc<Entrance>,
    default_room: Option<RoomId>,
    log_limit: LogLimit,
    shutdown: CancellationToken,
}

impl Server {
    pub(crate) async fn start(
        address: SocketAddr,
        settings: config::sections::Srt,
        entrance: Arc<Entrance>,
    ) -> io::Result<Self> {
        let options =
            SrtOptions::default().latency(*settings.latency).peer_idle_timeout(PEER_TIMEOUT);
        let options = SrtOptions {
            udp_recv_buffer: Some(KERNEL_BUFFER_BYTES),
            recv_buffer_pkts: BUFFER_PACKETS.into(),
            flow_window: BUFFER_PACKETS.into(),
            ..options
        };
        let options =
            settings.passphrase.iter().fold(options, |options, it| options.passphrase(it.reveal()));
        let listener = Listeners::bind(address, options).await.map_err(|error| match error {
            SrtError::Io(error) => error,
            error => io::Error::other(error),
        })?;
        let (address, shutdown) = (listener.address(), CancellationToken::new());
        let shared = Shared {
            entrance,
            default_room: settings.default_room.and_then(|room| RoomId::parse(&room).ok()),
            log_limit: LogLimit::new(LOG_PERIOD),
            shutdown: shutdown.clone(),
        };
        let task =
            tokio::spawn(accept(listener, Arc::new(shared), *settings.max_connections as usize));
        info!(%address, "listening for SRT publishers");
        Ok(Self { address, shutdown, task: AbortOnDropHandle::new(task) })
    }

    pub(crate) fn local_addr(&self) -> SocketAddr {
        self.address
    }

    /// Closes all connections.
    pub(crate) async fn shutdown(self) {
        self.shutdown.cancel();
        let _ = self.task.await;
    }
}

async fn accept(mut listener: Listeners, shared: Arc<Shared>, max_connections: usize) {
    let (mut tasks, addresses) = (JoinSet::new(), ConcurrencyLimits::new(MAX_PER_ADDRESS));
    loop {
        let (socket, peer) = tokio::select! {
            biased;
            () = shared.shutdown.cancelled() => break,
            Some(ended) = tasks.join_next() => {
                if let Err(error) = ended {
                    error!(%error, "SRT connection panicked; please report this");
                }
                continue;
            }
            accepted = listener.accept() => match accepted {
                Ok((socket, peer)) => (socket, SocketAddr::from(peer)),
                Err(error) => break error!(%error, "SRT listener failed; please report this"),
            },
        };
        let (key, user) = (field::Empty, field::Empty);
        let span = info_span!("srt", %peer, key, user);
        let limits = &shared.entrance.limits;
        let charged = limits.charge(
            Operation::Connect,
            &[limits.address(peer.ip()), limits.node()],
            Instant::now(),
        );
        let refusal =
            match (charged, addresses.enter(peer.ip()).filter(|_| tasks.len() < max_connections)) {
                (Ok(()), Some(slot)) => {
                    let connection = Connection { socket, peer, shared: Arc::clone(&shared) };
                    tasks.spawn(connection.run(slot).instrument(span));
                    continue;
                }
                (Err(limited), _) => {
                    Refusal::new(Reason::RateLimited(limited.reason()), limited.to_string())
                }
                (Ok(()), None) => Refusal::new(
                    Reason::TooManyConnections,
                    "too many SRT connections from this address, or srt.max_connections is reached",
                ),
            };
        span.in_scope(|| shared.note(&refusal, "connection refused"));
    }
    drop(listener);
    while tasks.join_next().await.is_some() {}
}

impl Shared {
    /// Counts a refusal, and logs it unless there are too many.
    fn note(&self, refusal: &Refusal, what: &str) {
        self.entrance.count_refusal(refusal);
        if let Some(omitted) = self.log_limit.admit(Instant::now()) {
            info!(
                reason = refusal.reason.label(),
                description = refusal.description,
                omitted,
                "{what}"
            );
        }
    }
}
