//! One connection after its hello: every stream the peer opens goes to the service of its kind.
//!
//! In: streams from quinn. Out: a task per stream, in a set that belongs to the connection. A
//! stream that no service wants, or beyond the limit, is reset and counted; it costs nothing else.

use std::{sync::Arc, time::Duration};

use quinn::VarInt;
use tokio::{
    task::{JoinError, JoinSet},
    time::timeout,
};
use tracing::Instrument;

use super::{
    Peer, Shared, gauge, metrics::Metrics, read, service::Stream, transport::first_stream_limits,
};
use crate::{
    Error, StreamKind,
    error::ResetCode,
    stream::{Receiver, Sender},
};

/// Time for which a stream may be open before its first byte.
pub const KIND_TIMEOUT: Duration = Duration::from_secs(5);
/// Time for which the tasks of a connection may go on after it has ended, before they are aborted.
pub const SERVICE_END_GRACE: Duration = Duration::from_secs(1);

/// Serves a connection until it has ended.
pub(super) async fn drive(shared: Arc<Shared>, peer: Arc<Peer>) {
    let direction = if peer.is_dialled() { "dialled" } else { "accepted" };
    let (node, address) = (peer.node(), peer.address());
    let span = tracing::debug_span!("peer", %node, %address);
    async {
        let connections = shared.metrics.connections.with_label_values(&[direction]);
        let _connected = ConnectedGauge::new(&connections);
        // Named here too: at this level the span is not shown.
        tracing::info!(%node, %address, direction, version = peer.version(), "node connected");
        let mut tasks = JoinSet::new();
        let listed = [shared.peers.add(&peer), shared.metrics.links.peers.add(&peer)];
        let background = async {
            tokio::join!(peer.egress().run(), shared.metrics.links.sample(&peer));
            std::future::pending().await
        };
        let ended = tokio::select! {
            biased;
            ended = dispatch(&shared, &peer, &mut tasks) => ended,
            never = background => never,
        };
        peer.egress().close();
        drop(listed);
        tracing::info!(%node, %address, direction, why = %ended, "node disconnected");
        let all_ended = async {
            while let Some(task) = tasks.join_next().await {
                note_failure(&shared.metrics, task);
            }
        };
        if timeout(SERVICE_END_GRACE, all_ended).await.is_err() {
            tracing::debug!("aborting services of a closed connection");
            tasks.shutdown().await;
        }
    }
    .instrument(span)
    .await;
}

async fn dispatch(shared: &Arc<Shared>, peer: &Arc<Peer>, tasks: &mut JoinSet<()>) -> Error {
    let max_tasks = shared.limits.max_tasks();
    let (connection, egress) = (peer.connection(), peer.egress());
    let [mut bidi, mut uni] = first_stream_limits(&shared.limits, peer.is_dialled())
        .map(|(limit, max)| StreamLimit { open: Arc::default(), limit, max });
    loop {
        let (sender, mut receiver) = tokio::select! {
            opened = connection.accept_bi() => match opened {
                Ok((sender, receiver)) => (Some(Sender::new(sender, egress)), Receiver::new(receiver, egress)),
                Err(error) => return Error::from_connection(&error),
            },
            opened = connection.accept_uni() => match opened {
                Ok(receiver) => (None, Receiver::new(receiver, egress)),
                Err(error) => return Error::from_connection(&error),
            },
            Some(task) = tasks.join_next() => {
                note_failure(&shared.metrics, task);
                continue;
            }
        };
        match &sender {
            Some(_) => {
                bidi.count(peer, &mut receiver, |n| connection.set_max_concurrent_bi_streams(n));
            }
            None => {
                uni.count(peer, &mut receiver, |n| connection.set_max_concurrent_uni_streams(n));
            }
        }
        if tasks.len() >= max_tasks {
            refuse(shared, sender, receiver, ResetCode::Busy, "busy");
            continue;
        }
        let serving = serve(Arc::clone(shared), Arc::clone(peer), sender, receiver);
        tasks.spawn(serving.in_current_span());
    }
}

/// The streams of one direction that the peer may have open. quinn reserves memory for each stream that it allows, so
/// the limit starts low and doubles when half of it is in use.
struct StreamLimit {
    /// Each open stream holds a clone.
    open: Arc<()>,
    limit: u32,
    max: u32,
}

impl StreamLimit {
    fn count(&mut self, peer: &Peer, receiver: &mut Receiver, raise: impl FnOnce(VarInt)) {
        receiver.count_in(&self.open);
        let open = Arc::strong_count(&self.open) - 1;
        if open > self.limit as usize / 2 && self.limit < self.max {
            self.limit = self.limit.saturating_mul(2).min(self.max);
            raise(VarInt::from_u32(self.limit));
        } else if open == self.max as usize {
            tracing::warn!(node = %peer.node(), limit = self.max, "stream limit of a link reached");
        }
    }
}

/// Reads the kind of a stream and runs its service.
async fn serve(
    shared: Arc<Shared>,
    peer: Arc<Peer>,
    sender: Option<Sender>,
    mut receiver: Receiver,
) {
    let byte = match timeout(KIND_TIMEOUT, receiver.read_kind()).await {
        Ok(Ok(Some(byte))) => byte,
        // Given up by the peer before it began, or lost with the connection: there is no one to tell.
        Ok(Ok(None) | Err(_)) => return,
        Err(_) => return refuse(&shared, sender, receiver, ResetCode::TimedOut, "no_kind"),
    };
    let Some(kind) = StreamKind::from_byte(byte) else {
        tracing::debug!(byte, "unknown stream kind");
        return refuse(&shared, sender, receiver, ResetCode::UnknownKind, "unknown_kind");
    };
    if kind.is_one_way() == sender.is_some() {
        tracing::debug!(%kind, "stream opened in the wrong direction");
        return refuse(&shared, sender, receiver, ResetCode::UnknownKind, "wrong_way");
    }
    if kind == StreamKind::Padding {
        return;
    }
    if kind != StreamKind::Control && !shared.membership.admits(peer.version()) {
        return refuse(&shared, sender, receiver, ResetCode::UnknownKind, "older_release");
    }
    // A control stream stays open to a removed node, to carry the reason.
    if kind != StreamKind::Control && peer.authorize(&kind).is_err() {
        return reset(sender, receiver, ResetCode::Forbidden);
    }
    if kind == StreamKind::Gauge
        && let Some(sender) = sender
    {
        // The peer ends a gauge by dropping its requests.
        let _ = gauge::serve(sender, receiver).await;
        return;
    }
    let service = read(&shared.services).of(kind);
    let Some(service) = service else {
        tracing::debug!(%kind, "no service for the stream");
        return refuse(&shared, sender, receiver, ResetCode::UnknownKind, "no_service");
    };
    service.serve(peer, Stream { kind, sender, receiver }).await;
}

fn refuse(
    shared: &Shared,
    sender: Option<Sender>,
    receiver: Receiver,
    code: ResetCode,
    reason: &'static str,
) {
    shared.metrics.streams_refused.with_label_values(&[reason]).inc();
    reset(sender, receiver, code);
}

fn reset(sender: Option<Sender>, mut receiver: Receiver, code: ResetCode) {
    receiver.stop(code);
    if let Some(mut sender) = sender {
        sender.reset(code);
    }
}

/// Counts a task that ended by a panic. Tasks are aborted on purpose only.
pub(super) fn note_failure(metrics: &Metrics, task: Result<(), JoinError>) {
    if let Err(error) = task
        && error.is_panic()
    {
        metrics.services_failed.inc();
        tracing::error!(%error, "connection task panicked");
    }
}

/// Counts a connection as up for as long as it is driven, aborted drivers included.
struct ConnectedGauge<'a> {
    gauge: &'a prometheus::IntGauge,
}

impl<'a> ConnectedGauge<'a> {
    fn new(gauge: &'a prometheus::IntGauge) -> Self {
        gauge.inc();
        Self { gauge }
    }
}

impl Drop for ConnectedGauge<'_> {
    fn drop(&mut self) {
        self.gauge.dec();
    }
}
