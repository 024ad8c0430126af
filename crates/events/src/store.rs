//! The keeping side of the ledger and the events: one front for both engines.
//!
//! In: requests of this node and of other ones. Out: answers; those to gifts after their commit. Behind it run a writer
//! and a reader, of [`crate::sqlite`] or [`crate::postgres`]. Every queue is bounded, every answer is waited for at
//! most [`RESPONSE_TIMEOUT`]; past either, the request is refused as unavailable.

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use parking_lot::{Mutex, RwLock};
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinHandle;
use tokio::time::timeout;
use wire::NodeId;
use wire::events::{Gift, GiftRow, LogRequest, REPEAT_WINDOW_MS, Refusal, Request, Response};

use crate::metrics::Metrics;
use crate::query::Query;
use crate::rows::{StoredGift, unsigned};
use crate::write_queue::{Batch, Job, WriteSender, events_of, queues};
use crate::{Error, Server, batches, counters, history, postgres, sqlite, stats};

/// Queries that wait for the reader; a further one is refused as unavailable.
const QUERIES: usize = 256;
/// Time for which an answer of the engine is waited for.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);
/// Milliseconds after which a refused request may be repeated.
pub(crate) const RETRY_MS: u32 = 1000;
/// Interval at which the writer looks for events that are past their retention.
pub(crate) const PRUNE_EVERY: Duration = Duration::from_secs(600);
/// Most events forgotten in one transaction.
pub(crate) const PRUNE_BATCH: i64 = 2000;
/// Time for which the epoch of a room's last take-over is remembered. A home that has heard nothing for longer is
/// none.
const FENCE_LIFE: Duration = Duration::from_secs(30 * 24 * 3600);
/// Time for which a batch of events is recognised: longer than any is retried.
const BATCH_LIFE: Duration = Duration::from_secs(6 * 3600);

/// A store. Clones are the same; the last one dropped closes it.
#[derive(Clone)]
pub struct Store {
    shared: Arc<Shared>,
}

struct Shared {
    /// None once closed.
    queues: RwLock<Option<Queues>>,
    metrics: Metrics,
    engine: Mutex<Vec<JoinHandle<()>>>,
}

#[derive(Clone)]
struct Queues {
    write_sender: WriteSender,
    queries: mpsc::Sender<Job>,
}

/// Settings of an engine.
pub(crate) struct Context {
    pub(crate) metrics: Metrics,
    /// Time for which events are kept; zero is for ever. Gifts are.
    pub(crate) retention: Duration,
}

impl Store {
    /// Keeps everything in the SQLite file at `path`, which is made if it is not there. Needs a Tokio
    /// runtime around it.
    ///
    /// # Errors
    /// If the path can never be one. A disk that cannot be written now is no error: gifts are refused
    /// as unavailable until it can.
    pub fn sqlite(path: &Path, retention: Duration, metrics: Metrics) -> Result<Self, Error> {
        metrics.show_store()?;
        metrics.show_backups(path)?;
        let (write_sender, write_queue) = queues();
        let (queries, inbox) = mpsc::channel(QUERIES);
        let context = Context { metrics: metrics.clone(), retention };
        let engine = sqlite::start(path, write_queue, inbox, context)?;
        Ok(Self::new(write_sender, queries, metrics, engine))
    }

    /// Keeps everything in a PostgreSQL database. Needs a Tokio runtime around it.
    ///
    /// # Errors
    /// If the node keeps a store already: a server that cannot be reached is tried again.
    pub fn postgres(server: Server, retention: Duration, metrics: Metrics) -> Result<Self, Error> {
        metrics.show_store()?;
        let (write_sender, write_queue) = queues();
        let (queries, inbox) = mpsc::channel(QUERIES);
        let context = Context { metrics: metrics.clone(), retention };
        let engine = postgres::start(&server, write_queue, inbox, context);
        Ok(Self::new(write_sender, queries, metrics, engine))
    }

    fn new(
        write_sender: WriteSender,
        queries: mpsc::Sender<Job>,
        metrics: Metrics,
        engine: Vec<JoinHandle<()>>,
    ) -> Self {
        let engine = Mutex::new(engine);
        let queues = RwLock::new(Some(Queues { write_sender, queries }));
        Self { shared: Arc::new(Shared { queues, metrics, engine }) }
    }

    /// Answers a request of node `from`.
    ///
    /// # Errors
    /// The refusal to tell it.
    pub async fn handle(&self, from: &NodeId, request: Request) -> Result<Response, Refusal> {
        let is_gift = matches!(request, Request::Commit(_));
        let response = self.request_engine(from, request).await;
        if is_gift {
            let outcome = match &response {
                Ok(Response::Gift { is_repeat: true, .. }) => "repeated",
                Ok(_) => "committed",
                Err(refusal) if refusal.is_retryable() => "unavailable",
                Err(Refusal::Stale { .. }) => "stale",
                Err(_) => "refused",
            };
            self.shared.metrics.gifts.with_label_values(&[outcome]).inc();
        }
        response
    }

    async fn request_engine(&self, from: &NodeId, request: Request) -> Result<Response, Refusal> {
        request.check()?;
        let closing = || Refusal::unavailable("the store is closing", RETRY_MS);
        let queues = self.shared.queues.read().clone().ok_or_else(closing)?;
        let queue = match &request {
            Request::Log(LogRequest::Save { .. }) => queues.write_sender.ledger,
            Request::Export { .. }
            | Request::Stats { .. }
            | Request::StatsByProtocol { .. }
            | Request::Reports { .. }
            | Request::Log(_)
            | Request::Totals(_)
            | Request::Broadcasts { .. }
            | Request::CounterEntries { .. }
            | Request::History { .. }
            | Request::Order(_) => queues.queries,
            Request::StoreEvents(_) => queues.write_sender.events,
            _ => queues.write_sender.ledger,
        };
        let (reply, response) = oneshot::channel();
        let job = Job { from: from.clone(), request, reply };
        queue
            .try_send(job)
            .map_err(|_| Refusal::unavailable("the request queue is full", RETRY_MS))?;
        // Held on, it would keep the engine of a closed store alive.
        drop(queue);
        match timeout(RESPONSE_TIMEOUT, response).await {
            Ok(Ok(response)) => response,
            Ok(Err(_)) => Err(closing()),
            Err(_) => Err(Refusal::unavailable("the store does not respond in time", RETRY_MS)),
        }
    }

    /// Finishes what waits and closes. Other clones get refusals from then on.
    pub async fn close(self) {
        let engine = std::mem::take(&mut *self.shared.engine.lock());
        *self.shared.queues.write() = None;
        for task in engine {
            // An error is a panic, which has been reported where it happened.
            let _ = task.await;
        }
    }
}

impl std::fmt::Debug for Store {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Store").finish_non_exhaustive()
    }
}

impl Context {
    /// Events from before this time are forgotten.
    pub(crate) fn events_since_ms(&self) -> Option<i64> {
        (!self.retention.is_zero()).then(|| unix_ms_before(self.retention))
    }

    /// Statements that delete a portion of old history, statistics and batches, and of ended counters.
    pub(crate) fn room_prunes(&self) -> impl Iterator<Item = Query> + use<> {
        // Not at once: a counter has not ended yet for a node whose clock is behind.
        let counters = counters::prune(unix_ms_before(PRUNE_EVERY));
        let since_ms = self.events_since_ms();
        counters
            .into_iter()
            .chain([batches::prune(unix_ms_before(BATCH_LIFE))])
            .chain(since_ms.map(history::prune))
            .chain(since_ms.into_iter().flat_map(stats::prune))
    }

    /// Fences from before this time are forgotten.
    pub(crate) fn fences_since_ms() -> i64 {
        unix_ms_before(FENCE_LIFE)
    }

    /// Counts what a transaction has written.
    pub(crate) fn note_commit(&self, batch: &Batch) {
        self.metrics.up.set(1);
        if !batch.ledger.is_empty() {
            self.metrics.batch.observe(batch.ledger.len() as f64);
        }
        for event in batch.events.iter().flat_map(events_of) {
            self.metrics.stored.with_label_values(&[event.kind.name()]).inc();
        }
    }
}

/// Whether a gift of the same key is the same gift: it is younger than the window, or the clock has
/// gone back since.
pub(crate) fn is_repeat_of(found: &StoredGift, now_ms: i64) -> bool {
    unsigned(now_ms) < found.row.at_unix_ms.saturating_add(REPEAT_WINDOW_MS)
}

/// The answer to a gift that was not there before.
pub(crate) fn new_gift(id: i64, gift: &Gift, now_ms: i64) -> Response {
    let row = GiftRow {
        id: unsigned(id),
        at_unix_ms: unsigned(now_ms),
        gift: gift.clone(),
        position: None,
    };
    Response::Gift { row: Box::new(row), is_repeat: false }
}

/// Milliseconds since the Unix epoch.
pub(crate) fn unix_ms() -> i64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(now.as_millis()).unwrap_or(i64::MAX)
}

fn unix_ms_before(filter: Duration) -> i64 {
    unix_ms().saturating_sub(i64::try_from(filter.as_millis()).unwrap_or(i64::MAX))
}
