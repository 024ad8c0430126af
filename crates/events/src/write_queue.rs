//! Queue of the writer, and the portions in which it is taken.
//!
//! In: requests, from the service and from this process. Out: batches for one transaction each. Two bounded queues, so
//! that no flood of events makes a gift wait or be refused: gifts, marks and take-overs first, as many as there
//! are, then at most [`MAX_EVENTS`] events. A full queue refuses; the client drops events that are refused, and
//! counts them.

use std::collections::VecDeque;
use std::iter::repeat;
use std::time::Duration;

use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;
use wire::NodeId;
use wire::events::{Event, Refusal, Request, Response};

/// Gifts, marks and take-overs that wait for the writer; a further one is refused as unavailable.
pub(crate) const LEDGER_QUEUE: usize = 4096;
/// Batches of events that wait for the writer; a further one is refused as unavailable.
pub(crate) const EVENTS_QUEUE: usize = 64;
/// Most requests of one transaction, besides events.
const MAX_LEDGER: usize = 1024;
/// Most events of one transaction: some ten milliseconds of writing.
const MAX_EVENTS: usize = 1024;
/// Milliseconds after which a refused request may be repeated.
pub(crate) const RETRY_MS: u32 = 1000;

/// The result of a request.
pub(crate) type Outcome = Result<Response, Refusal>;

/// A request and the receiver of its answer.
pub(crate) struct Job {
    /// The node that asks.
    pub(crate) from: NodeId,
    pub(crate) request: Request,
    pub(crate) reply: oneshot::Sender<Outcome>,
}

/// The sending side.
#[derive(Clone)]
pub(crate) struct WriteSender {
    pub(crate) ledger: mpsc::Sender<Job>,
    pub(crate) events: mpsc::Sender<Job>,
}

/// The writer's side.
pub(crate) struct WriteQueue {
    ledger: mpsc::Receiver<Job>,
    events: mpsc::Receiver<Job>,
    /// Batches of events taken off the queue that did not fit into the last transaction.
    remaining: VecDeque<Job>,
}

/// Content of one transaction.
#[derive(Default)]
pub(crate) struct Batch {
    /// Gifts, marks and take-overs in the order in which they came.
    pub(crate) ledger: Vec<Job>,
    /// Batches of events.
    pub(crate) events: Vec<Job>,
}

impl Batch {
    pub(crate) fn is_empty(&self) -> bool {
        self.ledger.is_empty() && self.events.is_empty()
    }

    /// Responds after the commit, with one outcome for each ledger request.
    pub(crate) fn respond(self, ledger: Vec<Outcome>) {
        self.send(ledger.into_iter().chain(repeat(Ok(Response::Done))));
    }

    /// Refuses all requests because the store is unavailable.
    pub(crate) fn refuse(self, why: &str) {
        self.send(repeat(Err(Refusal::unavailable(why, RETRY_MS))));
    }

    fn send(self, outcomes: impl Iterator<Item = Outcome>) {
        for (job, outcome) in self.ledger.into_iter().chain(self.events).zip(outcomes) {
            // The receiver may have stopped waiting.
            let _ = job.reply.send(outcome);
        }
    }
}

pub(crate) fn queues() -> (WriteSender, WriteQueue) {
    let (ledger, ledger_queue) = mpsc::channel(LEDGER_QUEUE);
    let (events, events_queue) = mpsc::channel(EVENTS_QUEUE);
    let write_queue =
        WriteQueue { ledger: ledger_queue, events: events_queue, remaining: VecDeque::new() };
    (WriteSender { ledger, events }, write_queue)
}

impl WriteQueue {
    /// Waits for something to write, at most for `max_wait`; `None` once there are no senders any more.
    /// Cancel-safe.
    pub(crate) async fn next_batch(&mut self, max_wait: Duration) -> Option<Batch> {
        let mut batch = Batch::default();
        if self.remaining.is_empty() {
            let first = async {
                tokio::select! {
                    biased;
                    job = self.ledger.recv() => (job, true),
                    Some(job) = self.events.recv() => (Some(job), false),
                }
            };
            match timeout(max_wait, first).await {
                Ok((Some(job), true)) => batch.ledger.push(job),
                Ok((Some(job), false)) => self.remaining.push_back(job),
                Ok((None, _)) => return None,
                Err(_) => return Some(batch),
            }
        }
        while batch.ledger.len() < MAX_LEDGER
            && let Ok(job) = self.ledger.try_recv()
        {
            batch.ledger.push(job);
        }
        let mut events = 0;
        while let Some(job) = self.remaining.pop_front().or_else(|| self.events.try_recv().ok()) {
            let count = events_of(&job).len();
            if events > 0 && events + count > MAX_EVENTS {
                self.remaining.push_front(job);
                break;
            }
            events += count;
            batch.events.push(job);
        }
        Some(batch)
    }

    /// Number of waiting requests.
    pub(crate) fn depth(&self) -> usize {
        self.ledger.len() + self.events.len() + self.remaining.len()
    }
}

/// The events of a job in the events queue.
pub(crate) fn events_of(job: &Job) -> &[Event] {
    match &job.request {
        Request::StoreEvents(events) => events,
        _ => &[],
    }
}

#[cfg(test)]
mod tests {
    use wire::events::{ClientInfo, Detail, EventKind, Id};

    use super::*;

    fn job(request: Request) -> (Job, oneshot::Receiver<Result<Response, Refusal>>) {
        let (reply, response) = oneshot::channel();
        (Job { from: NodeId::new("e1").unwrap(), request, reply }, response)
    }

    fn events(count: usize) -> Request {
        let event = Event {
            kind: EventKind::JOIN,
            at_unix_ms: 0,
            room: None,
            user: Id::default(),
            client_info: ClientInfo::default(),
            detail: Detail::default(),
        };
        Request::StoreEvents(vec![event; count])
    }

    #[tokio::test]
    async fn gifts_are_written_before_events() {
        let (write_sender, mut write_queue) = queues();
        for _ in 0..6 {
            write_sender.events.try_send(job(events(250)).0).ok().unwrap();
        }
        for _ in 0..MAX_LEDGER + 1 {
            write_sender.ledger.try_send(job(Request::SetPositions(vec![])).0).ok().unwrap();
        }
        let batch = write_queue.next_batch(Duration::from_secs(9)).await.unwrap();
        assert_eq!((batch.ledger.len(), batch.events.len()), (MAX_LEDGER, 4));
        let batch = write_queue.next_batch(Duration::from_secs(9)).await.unwrap();
        assert_eq!((batch.ledger.len(), batch.events.len()), (1, 2));
        assert_eq!(write_queue.depth(), 0);
        assert!(write_queue.next_batch(Duration::ZERO).await.unwrap().is_empty());
    }

    #[tokio::test]
    async fn full_event_queue_does_not_block_gifts() {
        let (write_sender, mut write_queue) = queues();
        for _ in 0..EVENTS_QUEUE {
            write_sender.events.try_send(job(events(1)).0).ok().unwrap();
        }
        assert!(write_sender.events.try_send(job(events(1)).0).is_err());
        assert!(write_sender.ledger.try_send(job(Request::SetPositions(vec![])).0).is_ok());
        drop(write_sender);
        assert_eq!(
            write_queue.next_batch(Duration::ZERO).await.unwrap().events.len(),
            EVENTS_QUEUE
        );
        assert!(write_queue.next_batch(Duration::from_secs(9)).await.is_none());
    }
}
