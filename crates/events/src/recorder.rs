//! Takes events from all roles, without ever making one wait.
//!
//! In: events, one at a time. Out: batches to the ledger's node. What does not fit into the queue is
//! dropped, and so is a batch that could not be delivered for [`MAX_DELIVERY_TIME`]; both are counted. Gifts do
//! not come this way.

use std::time::Duration;

use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout, timeout_at};
use tokio_util::sync::CancellationToken;
use wire::events::{Event, MAX_BATCH, Refusal};

use crate::Client;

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
    queue: mpsc::Sender<Event>,
    client: Client,
}

/// The sending behind a [`Recorder`].
#[derive(Debug)]
pub struct RecorderTask {
    task: JoinHandle<()>,
    stop: CancellationToken,
}

impl Recorder {
    /// Sends events through `client`.
    #[must_use]
    pub fn new(client: Client) -> (Self, RecorderTask) {
        Self::with_limits(client, QUEUE, MAX_DELIVERY_TIME)
    }

    /// As [`Self::new`], with another length of the queue and another time for which a batch is tried.
    #[must_use]
    pub fn with_limits(client: Client, queue: usize, patience: Duration) -> (Self, RecorderTask) {
        let (queue, inbox) = mpsc::channel(queue);
        let stop = CancellationToken::new();
        let task = tokio::spawn(run(client.clone(), inbox, patience, stop.clone()));
        (Self { queue, client }, RecorderTask { task, stop })
    }

    /// Keeps an event if there is room for it; never waits.
    pub fn emit(&self, event: Event) {
        if self.queue.try_send(event).is_err() {
            self.client.note_dropped("queue_full", 1);
        }
    }
}

impl RecorderTask {
    /// Sends what waits, for [`FLUSH`] at most, and takes nothing more.
    pub async fn finish(mut self) {
        self.stop.cancel();
        if timeout(FLUSH, &mut self.task).await.is_err() {
            tracing::warn!(
                "last events dropped: the event store did not take them before shutdown"
            );
            self.task.abort();
        }
    }
}

async fn run(
    client: Client,
    mut inbox: mpsc::Receiver<Event>,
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
