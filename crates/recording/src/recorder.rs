//! The recorder of a node: finds the rooms that it has to record, and runs their captures, the upload and the sweep.
//!
//! Each room has [`COPIES`] recorders, chosen by rendezvous hashing over the node table, so one goes on while the
//! other is replaced. They cut the same packs, and the second uploads what the first has not. A disagreement about the
//! table costs an upload and no frame. The first recorder of the key "sweep" is the cluster's sweeper.

mod capture;
mod due;
mod fetches;
mod sweep;
mod walk;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use cluster::{Client, Grant};
use futures_util::future::BoxFuture;
use media::feed::Feed;
use media::manifest::{Epoch, Msn};
use sha1::{Digest as _, Sha1};
use tokio::time::{Instant, sleep, timeout_at};
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;
use wire::RoomId;
use wire::control::{MAX_PAGE, NodeInfo, NodeState, Roles};

use crate::Result;
use crate::library::Library;
use crate::outline::Broadcast;
use crate::spool::Spool;
use crate::upload::Uploader;

/// Recorders of a room.
pub const COPIES: usize = 2;
/// Interval at which placement is read. A capture begins with the live window, which reaches further back.
const POLL: Duration = Duration::from_secs(1);
/// Time for which a capture overlaps with that of its successor.
const HANDOFF: Duration = Duration::from_secs(10);

/// Source of streams: the subscriptions of an edge, which limits their number.
pub trait Source: Send + Sync + 'static {
    /// Subscribes to a room; none if that is not possible now.
    fn subscribe<'a>(&'a self, room: &'a RoomId) -> BoxFuture<'a, Option<Box<dyn Stream>>>;
    /// A picture of a live room, as JPEG.
    fn cover<'a>(&'a self, room: &'a RoomId) -> BoxFuture<'a, Option<bytes::Bytes>>;
}

/// A subscription; it ends when it is dropped.
pub trait Stream: Send + Sync {
    /// The feed that it fills.
    fn feed(&self) -> &Feed;
    /// Whether the feed will not go on.
    fn is_retired(&self) -> bool;
    /// Asks the home for missing bytes of a segment.
    fn fetch(&self, epoch: Epoch, msn: Msn) -> BoxFuture<'static, bool>;
}

/// A running recorder.
pub struct Recorder {
    stop: CancellationToken,
    task: AbortOnDropHandle<()>,
}

struct Shared {
    client: Client,
    source: Arc<dyn Source>,
    library: Arc<Library>,
    uploader: Uploader,
    sweep_interval: Duration,
    /// The time by which the last sweep judged retention.
    swept_ms: parking_lot::Mutex<u64>,
}

struct Assignment {
    confirmed: Instant,
    stop: CancellationToken,
    task: AbortOnDropHandle<()>,
}

impl Recorder {
    /// Starts it, on a node that has registered with [`Roles::RECORDER`].
    #[must_use]
    pub fn start(
        client: Client,
        source: Arc<dyn Source>,
        library: Arc<Library>,
        spool: Spool,
        sweep_interval: Duration,
    ) -> Self {
        let (uploader, swept_ms) = (Uploader::new(spool, Arc::clone(&library)), 0.into());
        let shared =
            Arc::new(Shared { client, source, library, uploader, sweep_interval, swept_ms });
        let stop = CancellationToken::new();
        Self { task: AbortOnDropHandle::new(tokio::spawn(run(shared, stop.clone()))), stop }
    }

    /// Ends the captures and uploads until `deadline`. The rest stays in the spool for the next start.
    pub async fn stop(self, deadline: Instant) {
        self.stop.cancel();
        if timeout_at(deadline, self.task).await.is_err() {
            tracing::warn!(
                "recording uploads timed out; the rest stays in the spool until the next start"
            );
        }
    }
}

async fn run(shared: Arc<Shared>, stop: CancellationToken) {
    tokio::select! {
        () = assign(&shared, &stop) => {}
        () = shared.uploader.run() => {}
        () = Box::pin(sweep::run(&shared)) => {}
        () = Box::pin(due::run(&shared)) => {}
    }
    if let Err(error) = shared.uploader.upload_due().await {
        tracing::warn!(%error, "recordings stay in the spool until the next start");
    }
}

/// Keeps a capture running for each broadcast of this node. Without a control plane nothing changes.
async fn assign(shared: &Arc<Shared>, stop: &CancellationToken) {
    let mut assigned = HashMap::new();
    while let Some(placed) = stop.run_until_cancelled(placed(&shared.client)).await {
        if let Ok(placed) = placed {
            for Grant { room, generation, epoch, msn_base, .. } in placed {
                if let Some(rank) = shared.rank(room.as_str()).filter(|rank| *rank < COPIES) {
                    let id = crate::names::RecordingId { room, broadcast: generation };
                    let first_msn = (epoch.0 == generation).then_some(msn_base);
                    shared.uploader.assign(
                        &id,
                        rank > 0,
                        &Broadcast { first_msn, is_observed: true, ..Broadcast::default() },
                    );
                    let assignment = assigned.entry(id.clone()).or_insert_with(|| {
                        let stop = stop.child_token();
                        let task = tokio::spawn(capture::run(Arc::clone(shared), id, stop.clone()));
                        Assignment {
                            confirmed: Instant::now(),
                            stop,
                            task: AbortOnDropHandle::new(task),
                        }
                    });
                    assignment.confirmed = Instant::now();
                }
            }
            assigned.retain(|_, assignment| {
                if assignment.confirmed.elapsed() > HANDOFF {
                    assignment.stop.cancel();
                }
                !assignment.task.is_finished()
            });
        }
        stop.run_until_cancelled(sleep(POLL)).await;
    }
    for assignment in assigned.into_values() {
        let _ = assignment.task.await;
    }
}

async fn placed(client: &Client) -> std::result::Result<Vec<Grant>, cluster::Error> {
    let mut placed: Vec<Grant> = Vec::new();
    loop {
        let page = client.rooms(placed.last().map(|grant| &grant.room), MAX_PAGE).await?;
        let is_last = page.len() < usize::from(MAX_PAGE);
        placed.extend(page);
        if is_last {
            return Ok(placed);
        }
    }
}

impl Shared {
    fn is_sweeper(&self) -> bool {
        self.rank("sweep") == Some(0)
    }

    /// Counts and logs a failure of the sweeper's work on `key`.
    fn report<T>(&self, key: &str, result: Result<T>) -> Option<T> {
        if let Err(error) = &result {
            self.uploader.spool.metrics.sweep_errors.inc();
            tracing::warn!(key, %error, "recording sweep failed");
        }
        result.ok()
    }

    /// The place of this node among the recorders for `key`, from 0. Nodes that drain or are down come last.
    fn rank(&self, key: &str) -> Option<usize> {
        let score = |node: &NodeInfo| -> (NodeState, [u8; 20]) {
            (node.state, Sha1::digest(format!("{key} {}", node.spec.id)).0)
        };
        let table = Arc::clone(&self.client.nodes().borrow());
        let own = score(table.get(self.client.node())?);
        let recorders = table.nodes.values().filter(|node| node.spec.roles.has(Roles::RECORDER));
        Some(recorders.filter(|node| score(node) < own).count())
    }
}
