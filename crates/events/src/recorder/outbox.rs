//! Moderation and audit events on their way to the store: kept on this node's disk until it has confirmed them.
//!
//! In: events. Out: batches in the order of arrival, repeated for as long as it takes. A batch is fixed on disk before
//! it is sent, so that the store recognises it after a crash too. An event that the disk cannot take is counted, and
//! goes through the lossy queue instead.

mod file;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{Notify, mpsc, oneshot};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use tracing::{error, info, warn};
use wire::events::{Event, EventKind, MAX_BATCH};

use self::file::{File, FileError};
use super::{LossyQueue, RETRY_PAUSE};
use crate::Client;
use crate::metrics::Metrics;

/// Size of the waiting events, about a million; further ones overflow.
const MAX_BYTES: usize = 256 << 20;
/// Events that wait for the disk; further ones overflow.
const QUEUE: usize = 8192;
/// Time for which a batch waits for more events. Equal events of one millisecond must not form two equal batches,
/// which the store would take for a repetition.
const LINGER: Duration = Duration::from_millis(20);
/// Time for which a caller waits for the disk, and a deletion for the messages before it.
const MAX_WAIT: Duration = Duration::from_secs(2);
/// Pause after a failure of the file.
const FILE_PAUSE: Duration = Duration::from_secs(5);

/// Input of the outbox. Clones are the same.
#[derive(Debug, Clone)]
pub(super) struct Outbox {
    inputs: mpsc::Sender<Input>,
    shared: Arc<Shared>,
}

#[derive(Debug)]
enum Input {
    Event(Event),
    /// Dropped when all before it is written.
    Sync(#[expect(dead_code, reason = "its drop is the signal")] oneshot::Sender<()>),
}

#[derive(Debug)]
struct Shared {
    file: Mutex<File>,
    written: Notify,
    lossy: LossyQueue,
    metrics: Metrics,
}

impl Outbox {
    /// The outbox in `path`, and its work, which ends after `stop` once all is delivered.
    pub(super) fn new(
        path: PathBuf,
        client: Client,
        lossy: LossyQueue,
        metrics: Metrics,
        stop: CancellationToken,
    ) -> (Self, impl Future<Output = ()> + Send) {
        let file = Mutex::new(File::new(path, MAX_BYTES));
        let shared = Arc::new(Shared { file, written: Notify::new(), lossy, metrics });
        let (inputs, inbox) = mpsc::channel(QUEUE);
        let outbox = Self { inputs, shared: Arc::clone(&shared) };
        let work = async move {
            let all_written = CancellationToken::new();
            let write = async {
                shared.write(inbox, &stop).await;
                all_written.cancel();
            };
            tokio::join!(write, shared.deliver(&client, &all_written));
        };
        (outbox, work)
    }

    pub(super) fn push(&self, event: Event) {
        match self.inputs.try_reserve() {
            Ok(slot) => slot.send(Input::Event(event)),
            Err(_) => self.shared.overflow(vec![event]),
        }
    }

    /// Waits until the events pushed so far are on disk or have overflowed, unless the disk hangs.
    pub(super) async fn sync(&self) {
        let (signal, written) = oneshot::channel();
        let synced = async {
            // Either way `signal` is dropped in the end.
            let _ = self.inputs.send(Input::Sync(signal)).await;
            let _ = written.await;
        };
        let _ = timeout(MAX_WAIT, synced).await;
    }
}

impl Shared {
    /// Writes all waiting events in one transaction, again and again.
    async fn write(self: &Arc<Self>, mut inbox: mpsc::Receiver<Input>, stop: &CancellationToken) {
        let mut was_overflowing = false;
        loop {
            let mut inputs = Vec::new();
            tokio::select! {
                biased;
                () = stop.cancelled(), if !inbox.is_closed() => inbox.close(),
                count = inbox.recv_many(&mut inputs, MAX_BATCH) => if count == 0 {
                    return;
                },
            }
            let events = inputs.iter().filter_map(|input| match input {
                Input::Event(event) => Some(event.clone()),
                Input::Sync(_) => None,
            });
            let events = Vec::from_iter(events);
            if events.is_empty() {
                continue;
            }
            let all = events.clone();
            let (left, why) = match self.with_file(move |file| file.append(events)).await {
                Ok(left) => (left, "it is full".to_owned()),
                Err(error) => (all, error.to_string()),
            };
            if !left.is_empty() && !was_overflowing {
                warn!(why, "cannot write the outbox; moderation and audit events may be lost");
            }
            was_overflowing = !left.is_empty();
            self.overflow(left);
            self.written.notify_one();
        }
    }

    fn overflow(&self, events: Vec<Event>) {
        self.metrics.outbox_overflow.inc_by(events.len() as u64);
        events.into_iter().for_each(|event| self.lossy.push(event));
    }

    async fn deliver(self: &Arc<Self>, client: &Client, all_written: &CancellationToken) {
        let mut was_failing = false;
        loop {
            let is_last = all_written.is_cancelled();
            let delivered = self.deliver_batch(client).await;
            if let (Err(error), false) = (&delivered, was_failing) {
                warn!(%error, "cannot read the outbox; its events are not delivered");
            }
            was_failing = delivered.is_err();
            match delivered {
                Ok(true) => None,
                _ if is_last => return,
                Ok(false) => all_written.run_until_cancelled(self.written.notified()).await,
                Err(_) => all_written.run_until_cancelled(sleep(FILE_PAUSE)).await,
            };
        }
    }

    /// Delivers the oldest events. Returns whether there were any.
    async fn deliver_batch(self: &Arc<Self>, client: &Client) -> Result<bool, FileError> {
        if self.with_file(File::is_empty).await? {
            return Ok(false);
        }
        sleep(LINGER).await;
        let (batch, unreadable) = self.with_file(File::batch).await?;
        let has_moderation = batch.iter().any(|event| event.kind == EventKind::MODERATION);
        let (earlier, mut has_warned) = (self.lossy.position(), false);
        while !batch.is_empty() {
            // A ledger node of a release without tombstones needs a message before its deletion.
            if has_moderation {
                let _ = timeout(MAX_WAIT, self.lossy.passed(earlier)).await;
            }
            match client.store_events(batch.clone()).await {
                Ok(()) if has_warned => info!("the event store takes the outbox again"),
                Ok(()) => {}
                Err(refusal) if refusal.is_retryable() => {
                    if !std::mem::replace(&mut has_warned, true) {
                        warn!(%refusal, "moderation and audit events wait in the outbox");
                    }
                    sleep(RETRY_PAUSE).await;
                    continue;
                }
                // Kept, it would hold up all later events for ever.
                Err(refusal) => {
                    error!(%refusal, count = batch.len(), "events of the outbox rejected");
                    client.note_dropped("rejected", batch.len());
                }
            }
            break;
        }
        if unreadable > 0 {
            error!(count = unreadable, "unreadable events of the outbox dropped");
            client.note_dropped("rejected", unreadable);
        }
        self.with_file(File::remove_batch).await?;
        Ok(true)
    }

    async fn with_file<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce(&mut File) -> Result<T, FileError> + Send + 'static,
    ) -> Result<T, FileError> {
        let shared = Arc::clone(self);
        let blocking = tokio::task::spawn_blocking(move || {
            let mut file = shared.file.lock();
            let result = work(&mut file);
            shared.metrics.outbox_bytes.set(i64::try_from(file.bytes()).unwrap_or(i64::MAX));
            result
        });
        blocking.await.map_err(std::io::Error::other)?
    }
}
