//! Takes events from all roles, without ever making one wait.
//!
//! In: events, one at a time. Out: batches to the ledger's node. What does not fit into the queue is
//! dropped, and so is a batch that could not be delivered for [`MAX_DELIVERY_TIME`]; both are counted. Gifts do
//! not come this way, and moderation, audit and private events go through the [`outbox`] where there is one.

mod outbox;

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::sync::{mpsc, watch};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout_at};
use tokio_util::sync::CancellationToken;
use wire::events::{Event, MAX_BATCH, Refusal};

use self::outbox::Outbox;
use crate::batches::is_durable;
use crate::{Client, Metrics};

/// Events that wait to be sent; a further one is dropped and counted.
const QUEUE: usize = 8192;
/// Time for which the first event of a batch waits for more.
const LINGER: Duration = Duration::from_millis(250);
/// Time for which a batch is tried before it is dropped and counted.
const MAX_DELIVERY_TIME: Duration = Duration::from_secs(30);
/// The pause after a failed try.
const RETRY_PAUSE: Duration = Duration::from_millis(500);
/// Time for the last events at a shutdown.
const FLUSH: Duration = Duration::from_secs(2);

/// Input of events. Clones are the same.
#[derive(Debug, Clone)]
pub struct Recorder {
    lossy: LossyQueue,
    outbox: Option<Outbox>,
}

/// The queue in memory.
#[derive(Debug, Clone)]
struct LossyQueue {
    queue: mpsc::Sender<Event>,
    client: Client,
    /// Number of events that have entered it.
    entered: Arc<AtomicU64>,
    /// Number of those that are delivered or dropped.
    passed: watch::Receiver<u64>,
}

/// The sending behind a [`Recorder`].
#[derive(Debug)]
pub struct RecorderTask {
    task: JoinHandle<()>,
    outbox: Option<JoinHandle<()>>,
    stop: CancellationToken,
}

impl Recorder {
    /// Sends events through `client`.
    #[must_use]
    pub fn new(client: Client) -> (Self, RecorderTask) {
        Self::with_limits(client, QUEUE, MAX_DELIVERY_TIME)
    }

    /// As [`Self::new`], with an outbox in the node's data folder. Events that an earlier run left there are sent.
    #[must_use]
    pub fn with_outbox(client: Client, data: &Path, metrics: Metrics) -> (Self, RecorderTask) {
        let (Self { lossy, .. }, task) = Self::new(client.clone());
        let (path, stop) = (data.join("outbox.db"), task.stop.clone());
        let (outbox, work) = Outbox::new(path, client, lossy.clone(), metrics, stop);
        let task = RecorderTask { outbox: Some(tokio::spawn(work)), ..task };
        (Self { lossy, outbox: Some(outbox) }, task)
    }

    /// As [`Self::new`], with another length of the queue and another time for which a batch is tried.
    #[must_use]
    pub fn with_limits(client: Client, queue: usize, patience: Duration) -> (Self, RecorderTask) {
        let (queue, inbox) = mpsc::channel(queue);
        let stop = CancellationToken::new();
        let (progress, passed) = watch::channel(0);
        let task = tokio::spawn(run(client.clone(), inbox, progress, patience, stop.clone()));
        let lossy = LossyQueue { queue, client, entered: Arc::default(), passed };
        (Self { lossy, outbox: None }, RecorderTask { task, outbox: None, stop })
    }

    /// Keeps an event if there is room for it; never waits.
    pub fn emit(&self, event: Event) {
        match &self.outbox {
            Some(outbox) if is_durable(&event) => outbox.push(event),
            _ => self.lossy.push(event),
        }
    }

    /// Waits until the moderation and audit events emitted so far are in the outbox.
    pub async fn sync(&self) {
        if let Some(outbox) = &self.outbox {
            outbox.sync().await;
        }
    }
}

impl LossyQueue {
    fn push(&self, event: Event) {
        match self.queue.try_send(event) {
            Ok(()) => drop(self.entered.fetch_add(1, Ordering::Relaxed)),
            Err(_) => self.client.note_dropped("queue_full", 1),
        }
    }

    /// The end of the queue, for [`Self::passed`].
    fn position(&self) -> u64 {
        self.entered.load(Ordering::Relaxed)
    }

    /// Waits until the events before `position` have left the queue.
    async fn passed(&self, position: u64) {
        // An error means that the queue has ended.
        let _ = self.passed.clone().wait_for(|passed| *passed >= position).await;
    }
}

impl RecorderTask {
    /// Sends what waits, for [`FLUSH`] at most, and takes nothing more.
    pub async fn finish(mut self) {
        self.stop.cancel();
        let deadline = Instant::now() + FLUSH;
        if timeout_at(deadline, &mut self.task).await.is_err() {
            tracing::warn!(
                "last events dropped: the event store did not take them before shutdown"
            );
            self.task.abort();
        }
        // What is left in the outbox is sent after the next start.
        if let Some(mut outbox) = self.outbox
            && timeout_at(deadline, &mut outbox).await.is_err()
        {
            outbox.abort();
        }
    }
}

async fn run(
    client: Client,
    mut inbox: mpsc::Receiver<Event>,
    progress: watch::Sender<u64>,
    patience: Duration,
    stop: CancellationToken,
) {
    let mut is_dropping = false;
    loop {
        let first = tokio::select! {
            biased;
            // Events in the queue still come out of it.
            () = stop.cancelled(), if !inbox.is_closed() => {
                inbox.close();
                continue;
            }
            first = inbox.recv() => first,
        };
        let Some(first) = first else { return };
        let mut batch = vec![first];
        let full = Instant::now() + LINGER;
        while batch.len() < MAX_BATCH
            && let Ok(Some(event)) = timeout_at(full, inbox.recv()).await
        {
            batch.push(event);
        }
        let count = batch.len();
        let delivered = deliver(&client, batch, patience).await;
        if let Err(refusal) = &delivered {
            client.note_dropped("unavailable", count);
            // Once per outage; the metric has the total.
            if !is_dropping {
                tracing::warn!(%refusal, count, "cannot store events; dropping them");
            }
        }
        is_dropping = delivered.is_err();
        progress.send_modify(|passed| *passed += count as u64);
    }
}

async fn deliver(client: &Client, batch: Vec<Event>, patience: Duration) -> Result<(), Refusal> {
    let deadline = Instant::now() + patience;
    loop {
        match client.store_events(batch.clone()).await {
            Err(refusal) if refusal.is_retryable() && Instant::now() < deadline => {
                sleep(RETRY_PAUSE).await;
            }
            stored => return stored,
        }
    }
}
