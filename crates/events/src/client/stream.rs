//! One stream to a ledger node, with any number of requests on their way.
//!
//! In: requests. Out: their answers in whatever order they come. One task writes, one reads; when either ends all
//! waiting requests learn that their answer is lost, and the owner opens another stream.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot};
use tokio_util::task::AbortOnDropHandle;
use wire::events::{
    MAX_IN_FLIGHT, MAX_RESPONSE_BYTES, Refusal, Request, RequestFrame, Response, ResponseFrame,
};
use wire::{Links, NodeId, Receiver, Sender, StreamKind};

/// Asks that wait to be written; a further one waits with its sender.
const OUTBOX: usize = MAX_IN_FLIGHT;

/// A stream to a ledger node. Dropped, it ends.
pub(super) struct LedgerStream {
    outbox: mpsc::Sender<RequestFrame>,
    pending: Arc<Pending>,
    next: AtomicU64,
    /// The wire version spoken with the node.
    version: u16,
    _tasks: [AbortOnDropHandle<()>; 2],
}

#[derive(Default)]
struct Pending {
    is_closed: AtomicBool,
    requests: Mutex<HashMap<u64, oneshot::Sender<Result<Response, Refusal>>>>,
}

impl LedgerStream {
    pub(super) async fn open(
        links: &Links,
        ledger_node: &NodeId,
        address: SocketAddr,
    ) -> Result<Self, wire::Error> {
        let peer = links.get(ledger_node, address).await?;
        let (sender, receiver) = peer.open_bi(StreamKind::Events).await?;
        let pending = Arc::<Pending>::default();
        let (outbox, inbox) = mpsc::channel(OUTBOX);
        let writing = tokio::spawn(write(sender, inbox, Arc::clone(&pending)));
        let reading = tokio::spawn(read(receiver, Arc::clone(&pending)));
        let tasks = [writing, reading].map(AbortOnDropHandle::new);
        Ok(Self {
            outbox,
            pending,
            next: AtomicU64::new(1),
            version: peer.version(),
            _tasks: tasks,
        })
    }

    pub(super) fn is_closed(&self) -> bool {
        self.pending.is_closed.load(Ordering::Acquire)
    }

    /// Sends a request and waits for its response; `None` if the stream ends first. Dropping the future forgets the
    /// request.
    pub(super) async fn request(&self, request: Request) -> Option<Result<Response, Refusal>> {
        let Some(request) = request.for_version(self.version) else {
            let why = "the ledger node runs an older release";
            return Some(Err(Refusal::unavailable(why, crate::write_queue::RETRY_MS)));
        };
        let id = self.next.fetch_add(1, Ordering::Relaxed);
        let (reply, response) = oneshot::channel();
        self.pending.requests.lock().insert(id, reply);
        // Taken out again however this ends, so that no abandoned entry is kept.
        let _guard = PendingGuard { pending: &self.pending, id };
        if self.is_closed() {
            return None;
        }
        self.outbox.send(RequestFrame { id, request }).await.ok()?;
        response.await.ok()
    }
}

struct PendingGuard<'a> {
    pending: &'a Pending,
    id: u64,
}

impl Drop for PendingGuard<'_> {
    fn drop(&mut self) {
        self.pending.requests.lock().remove(&self.id);
    }
}

impl Pending {
    /// Tells all waiting requests that their answers are lost.
    fn close(&self) {
        self.is_closed.store(true, Ordering::Release);
        self.requests.lock().clear();
    }
}

async fn write(mut sender: Sender, mut inbox: mpsc::Receiver<RequestFrame>, pending: Arc<Pending>) {
    while let Some(request) = inbox.recv().await {
        // Given up while it waited: its sender asks again elsewhere.
        if !pending.requests.lock().contains_key(&request.id) {
            continue;
        }
        if let Err(error) = sender.write_message(&request).await {
            tracing::debug!(%error, "events stream lost");
            break;
        }
    }
    pending.close();
}

async fn read(mut receiver: Receiver, pending: Arc<Pending>) {
    loop {
        match receiver.read_message::<ResponseFrame>(MAX_RESPONSE_BYTES).await {
            Ok(Some(ResponseFrame { id, result })) => {
                if let Some(reply) = pending.requests.lock().remove(&id) {
                    // The receiver may have stopped waiting.
                    let _ = reply.send(result);
                }
            }
            Ok(None) => break,
            Err(error) => {
                tracing::debug!(%error, "events stream lost");
                break;
            }
        }
    }
    pending.close();
}
