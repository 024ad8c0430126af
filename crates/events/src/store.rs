//! The keeping side of the ledger and the events: one front for both engines.
//!
//! In: requests of this node and of other ones. Out: answers; those to gifts after their commit. Behind it run a writer
//! and a reader, of [`crate::sqlite`] or [`crate::postgres`]. Every queue is bounded, every answer is waited for at
//! most [`RESPONSE_TIMEOUT`]; past either, the request is refused as unavailable.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, RwLock};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::JoinHandle;
use tokio::time::timeout;
use wire::NodeId;
use wire::events::{LogRequest, Refusal, Request, Response};

use crate::identity::{Expected, Guard, Progress};
use crate::metrics::Metrics;
use crate::retention::Retention;
use crate::write_queue::{Job, RETRY_MS, WriteSender, queues};
use crate::{Error, Location, Server, postgres, sqlite};

/// Queries that wait for the reader; a further one is refused as unavailable.
const QUERIES: usize = 256;
/// Time for which an answer of the engine is waited for.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);

/// A store. Clones are the same; the last one dropped closes it.
#[derive(Clone)]
pub struct Store {
    shared: Arc<Shared>,
}

struct Shared {
    /// While it is closed, the response to every request.
    queues: RwLock<Result<Queues, Refusal>>,
    retention: watch::Sender<Duration>,
    guard: Guard,
    metrics: Metrics,
    engine: Mutex<Vec<JoinHandle<()>>>,
}

#[derive(Clone)]
struct Queues {
    write_sender: WriteSender,
    queries: mpsc::Sender<Job>,
}

impl Store {
    /// Keeps everything in the SQLite file at `path`, which is made if it is not there. Needs a Tokio
    /// runtime around it.
    ///
    /// # Errors
    /// If the path can never be one. A disk that cannot be written now is no error: gifts are refused
    /// as unavailable until it can.
    pub fn sqlite(path: &Path, retention: Duration, metrics: Metrics) -> Result<Self, Error> {
        Self::unchecked(&Location::Sqlite(path.to_owned()), retention, metrics)
    }

    /// Keeps everything in a PostgreSQL database. Needs a Tokio runtime around it.
    ///
    /// # Errors
    /// If the node keeps a store already: a server that cannot be reached is tried again.
    pub fn postgres(server: Server, retention: Duration, metrics: Metrics) -> Result<Self, Error> {
        Self::unchecked(&Location::Postgres(Box::new(server)), retention, metrics)
    }

    fn unchecked(
        location: &Location,
        retention: Duration,
        metrics: Metrics,
    ) -> Result<Self, Error> {
        let store = Self::closed(metrics);
        store.set_retention(retention);
        store.open(location, None).map(|()| store)
    }

    /// A store that sends callers elsewhere until it is opened, and keeps events for ever until it is told otherwise.
    #[must_use]
    pub fn closed(metrics: Metrics) -> Self {
        let shared = Shared {
            queues: RwLock::new(Err(Refusal::NotHere)),
            retention: watch::Sender::default(),
            guard: Guard::default(),
            metrics,
            engine: Mutex::default(),
        };
        Self { shared: Arc::new(shared) }
    }

    /// Opens a closed store. With `expected`, every transaction checks it. Blocks while a file is migrated.
    ///
    /// # Errors
    /// As [`Self::sqlite`].
    pub fn open(&self, location: &Location, expected: Option<Expected>) -> Result<(), Error> {
        let Shared { metrics, guard, retention, .. } = &*self.shared;
        metrics.show_store(true, location.file())?;
        guard.0.send_replace(Progress { expected, is_rejected: false });
        let (write_sender, write_queue) = queues();
        let (queries, inbox) = mpsc::channel(QUERIES);
        let (retention, guard) = (Retention::new(retention.subscribe()), guard.clone());
        *self.shared.engine.lock() = match location {
            Location::Sqlite(path) => {
                sqlite::start(path, write_queue, inbox, retention, guard, metrics)?
            }
            Location::Postgres(server) => {
                postgres::start(server, write_queue, inbox, retention, guard, metrics)
            }
        };
        *self.shared.queues.write() = Ok(Queues { write_sender, queries });
        Ok(())
    }

    /// Closes the store. With a `fault`, this node should keep it and cannot; without, it is elsewhere.
    pub async fn suspend(&self, fault: Option<(&Location, &str)>) {
        self.stop(fault.map_or(Refusal::NotHere, |(_, why)| Refusal::unavailable(why, RETRY_MS)))
            .await;
        self.shared.metrics.up.set(0);
        if let Err(error) = self
            .shared
            .metrics
            .show_store(fault.is_some(), fault.and_then(|(location, _)| location.file()))
        {
            tracing::error!(%error, "cannot register the metrics of the event store");
        }
    }

    /// Sets the time for which events are kept; zero is for ever.
    pub fn set_retention(&self, retention: Duration) {
        self.shared
            .retention
            .send_if_modified(|known| std::mem::replace(known, retention) != retention);
    }

    /// Has later transactions reject a database with fewer writes: another node has made so many.
    pub fn expect_writes(&self, writes: u64) {
        self.shared.guard.note(writes);
    }

    /// The number of its writes that have failed.
    #[must_use]
    pub fn failed_writes(&self) -> u64 {
        self.shared.metrics.failures.get()
    }

    /// The state of its checks, now and whenever that changes.
    #[must_use]
    pub fn progress(&self) -> watch::Receiver<Progress> {
        self.shared.guard.0.subscribe()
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
        let queues = self.shared.queues.read().clone()?;
        let queue = match &request {
            Request::Log(LogRequest::Save { .. }) => queues.write_sender.ledger,
            Request::Export { .. }
            | Request::Stats { .. }
            | Request::StatsByProtocol { .. }
            | Request::Reports { .. }
            | Request::Attendance { .. }
            | Request::Log(_)
            | Request::ReadCatalog(_)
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
            Err(_) => Err(Refusal::unavailable("the store did not respond in time", RETRY_MS)),
        }
    }

    /// Finishes what waits and closes. Other clones get refusals from then on.
    pub async fn close(self) {
        self.stop(closing()).await;
    }

    async fn stop(&self, refusal: Refusal) {
        let engine = std::mem::take(&mut *self.shared.engine.lock());
        *self.shared.queues.write() = Err(refusal);
        for task in engine {
            // An error is a panic, which has been reported where it happened.
            let _ = task.await;
        }
    }
}

fn closing() -> Refusal {
    Refusal::unavailable("the store is closing", RETRY_MS)
}

impl std::fmt::Debug for Store {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Store").finish_non_exhaustive()
    }
}
