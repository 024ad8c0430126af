//! Requests that wait for the same document of a room, answered by a few tasks that write to all their sockets.
//!
//! In: a request for what is about to be published. Out: its answer, written the moment it is published. The
//! connection's own task is not woken for it: it sleeps until the viewer's next request. So a waiting request costs
//! little more than its `send`, and a thousand have their answer a thousand sends later.
//!
//! What needs more than one `send` goes back to the connection's task: an answer that the socket did not take
//! whole, a room that has moved, a node that shuts down, a wait that took too long.
//!
//! An HTTP/2 connection owns its socket, so it is handed the documents and woken once for all of them.

use std::collections::VecDeque;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::task::AtomicWaker;
use media::manifest::Manifest;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{Notify, watch};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use transport::socket::Transport;

use super::fast_path::Admitted;
use crate::http::connection::Conn;
use crate::http::progress::InFlight;
use crate::http::reply::Reply;
use crate::protocols::hls;
use crate::protocols::hls::decision::{Document, Missing, Requested};
use crate::protocols::hls::ready::Ready;
use crate::protocols::hls::rendering::target_s;
use crate::server::Server;

/// Time for which waiters are served before other tasks get the CPU. Those are mostly the next requests of the
/// viewers just answered, which are in no hurry.
const YIELD_AFTER: Duration = Duration::from_millis(20);
/// Interval of the search for waits that take too long.
const SWEEP: Duration = Duration::from_secs(1);
/// Time for which a task without waiting requests stays.
const IDLE: Duration = Duration::from_secs(5);
/// Documents whose look-up a turn remembers; others are looked up for each request.
const MAX_REMEMBERED: usize = 8;

/// The results of a turn's look-ups.
type Memo = Vec<(Requested, Result<Arc<Document>, Missing>)>;

/// The waiters of one room, in a queue for each CPU. Bounded by the node's connections and their streams; cancelled ones
/// leave with the next turn.
#[derive(Debug)]
struct BlockedRequests(Vec<Arc<Queue>>);

/// The waiting requests of one task.
#[derive(Debug, Default)]
struct Queue {
    list: Mutex<List>,
    /// Something was published while a request joined.
    again: Notify,
}

#[derive(Debug, Default)]
struct List {
    requests: VecDeque<Arc<BlockedRequest>>,
    has_worker: bool,
}

/// One request that waits.
#[derive(Debug)]
struct BlockedRequest {
    state: Mutex<State>,
    /// The connection's.
    task: AtomicWaker,
}

#[derive(Debug)]
enum State {
    Waiting(Seat),
    /// Unless it is answered the request is still in progress.
    Ended(BlockEnd, Option<Seat>),
}

const ANSWERED: State = State::Ended(BlockEnd::Answered, None);

/// State of a request while it waits.
#[derive(Debug)]
pub(super) struct Seat {
    pub(super) request: Admitted,
    pub(super) in_flight: InFlight,
    /// The socket to which the response is written; none on HTTP/2.
    socket: Option<Arc<Transport>>,
    timeout: Duration,
    /// The connection has read a further request, so its socket will not wake it.
    is_pipelined: bool,
}

impl Seat {
    /// The response after [`BlockEnd::TimedOut`], counted.
    pub(super) fn timed_out(&self, app: &Server) -> Reply {
        let reply = app.refusal(&hls::nothing_new(self.timeout));
        app.metrics.count_error(self.request.requested.request_kind(), reply.status().as_u16());
        reply
    }
}

/// Ends of a wait.
#[derive(Debug)]
pub(super) enum BlockEnd {
    /// With the answer.
    Answered,
    /// With so many bytes of the answer.
    Partial(Ready, usize),
    /// With the document, for a request without a socket.
    Published(Arc<Document>),
    /// The handlers are to be asked.
    Fallback,
    /// Nothing came in time.
    TimedOut,
}

/// A connection's place in a crowd. Dropping it gives the place up.
#[derive(Debug)]
pub(super) struct PendingResponse(Arc<BlockedRequest>);

impl PendingResponse {
    /// The end of the wait. The task is woken only for what it has to do itself: for an answer it looks
    /// again when the viewer has sent something, unless a request `is_pipelined` behind this one. `last` gives the
    /// place up.
    pub(super) fn poll(
        &self,
        cx: &Context<'_>,
        last: bool,
        is_pipelined: bool,
    ) -> Poll<(BlockEnd, Option<Seat>)> {
        self.0.task.register(cx.waker());
        // Waits for a send in progress: the holder of this lock alone writes to the socket.
        let mut state = self.0.state.lock();
        if let State::Waiting(seat) = &mut *state
            && !last
        {
            seat.is_pipelined = is_pipelined;
            return Poll::Pending;
        }
        Poll::Ready(match std::mem::replace(&mut *state, ANSWERED) {
            State::Waiting(seat) => (BlockEnd::Fallback, Some(seat)),
            State::Ended(over, seat) => (over, seat),
        })
    }
}

impl Drop for PendingResponse {
    fn drop(&mut self) {
        *self.0.state.lock() = ANSWERED;
    }
}

/// Blocks a request for a document that `seen` does not have yet.
pub(super) fn join(
    app: &Arc<Server>,
    conn: &Arc<Conn>,
    socket: Option<Arc<Transport>>,
    request: Admitted,
    seen: &Arc<Manifest>,
) -> PendingResponse {
    let room = request.room.clone();
    let queues = || BlockedRequests(Vec::from_iter((0..app.push.cpus).map(|_| Arc::default())));
    let BlockedRequests(queues) = room.state(queues);
    // The requests of a connection stay together, so that it is woken once for all of them.
    let queue = Arc::clone(&queues[conn.number() % queues.len()]);
    let in_flight = InFlight::begin(conn);
    let seat = Seat { request, in_flight, socket, timeout: longest(seen), is_pipelined: false };
    let state = Mutex::new(State::Waiting(seat));
    let request = Arc::new(BlockedRequest { state, task: AtomicWaker::new() });
    let mut list = queue.list.lock();
    list.requests.push_back(Arc::clone(&request));
    let has_worker = std::mem::replace(&mut list.has_worker, true);
    drop(list);
    if !has_worker {
        let worker = Worker {
            app: Arc::clone(app),
            queue: Arc::clone(&queue),
            ahead: VecDeque::new(),
            behind: VecDeque::new(),
        };
        app.push.tasks.spawn(worker.run(room.feed().published(), room.retired().clone()));
    }
    if !Arc::ptr_eq(&room.feed().manifest(), seen) {
        queue.again.notify_one();
    }
    PendingResponse(request)
}

/// Time for which a request is held (RFC 8216bis, 6.2.5.2).
fn longest(manifest: &Manifest) -> Duration {
    Duration::from_secs(3 * target_s(manifest))
}

impl BlockedRequest {
    /// Leaves what is to be done to the connection's task, if it waits at all.
    fn release(&self, over: BlockEnd) {
        self.end(self.state.lock(), over);
    }

    fn end(&self, mut state: MutexGuard<'_, State>, over: BlockEnd) {
        match std::mem::replace(&mut *state, ANSWERED) {
            State::Waiting(seat) => *state = State::Ended(over, Some(seat)),
            other => {
                *state = other;
                return;
            }
        }
        drop(state);
        self.task.wake();
    }

    /// Whether it goes on waiting.
    fn serve(&self, app: &Server, now: Instant, memo: &mut Memo) -> bool {
        let mut state = self.state.lock();
        let State::Waiting(seat) = &*state else { return false };
        let over = match (look(memo, &seat.request), &seat.socket) {
            (Err(Missing::Next), _) if now < seat.request.since + seat.timeout => return true,
            (Err(Missing::Next), _) => BlockEnd::TimedOut,
            (Ok(document), None) => BlockEnd::Published(Arc::clone(document)),
            (Ok(document), Some(socket)) if let Some(ready) = seat.request.ready(app, document) => {
                // An error is found by the connection's task itself.
                let sent = ready.begin(socket).unwrap_or(0);
                document.count_wake(&app.metrics);
                if sent < ready.len() {
                    BlockEnd::Partial(ready, sent)
                } else if seat.is_pipelined {
                    BlockEnd::Answered
                } else {
                    *state = ANSWERED;
                    return false;
                }
            }
            _ => BlockEnd::Fallback,
        };
        // Still behind the lock: nothing else is sent in between.
        self.end(state, over);
        false
    }
}

fn look<'a>(memo: &'a mut Memo, request: &Admitted) -> &'a Result<Arc<Document>, Missing> {
    let known = memo.iter().position(|(requested, _)| *requested == request.requested);
    let index = known.unwrap_or_else(|| {
        memo.truncate(MAX_REMEMBERED);
        memo.push((request.requested, request.requested.decide(&request.room).map(Arc::new)));
        memo.len() - 1
    });
    &memo[index].1
}

/// The task of one walk.
struct Worker {
    app: Arc<Server>,
    queue: Arc<Queue>,
    /// Those not yet looked at in this turn.
    ahead: VecDeque<Arc<BlockedRequest>>,
    /// Requests that go on waiting after it.
    behind: VecDeque<Arc<BlockedRequest>>,
}

impl Worker {
    async fn run(
        mut self,
        mut published: watch::Receiver<Arc<Manifest>>,
        retired: CancellationToken,
    ) {
        let drain = self.app.drain.clone();
        let mut busy = Instant::now();
        loop {
            tokio::select! {
                biased;
                () = drain.cancelled() => return,
                () = retired.cancelled() => return,
                changed = published.changed() => {
                    if changed.is_err() {
                        return;
                    }
                }
                () = self.queue.again.notified() => {}
                () = tokio::time::sleep(SWEEP) => {}
            }
            if self.turn().await {
                busy = Instant::now();
            } else if busy.elapsed() >= IDLE && self.queue.list.lock().requests.is_empty() {
                return;
            }
        }
    }

    /// Looks at every waiter once; says whether there was any.
    async fn turn(&mut self) -> bool {
        std::mem::swap(&mut self.ahead, &mut self.queue.list.lock().requests);
        let any = !self.ahead.is_empty();
        let (mut now, mut memo) = (Instant::now(), Memo::new());
        while let Some(request) = self.ahead.pop_front() {
            if request.serve(&self.app, now, &mut memo) {
                self.behind.push_back(request);
                continue;
            }
            if now.elapsed() >= YIELD_AFTER {
                tokio::task::yield_now().await;
                (now, memo) = (Instant::now(), Memo::new());
            }
        }
        if !self.behind.is_empty() {
            self.queue.list.lock().requests.append(&mut self.behind);
        }
        any
    }
}

impl Drop for Worker {
    /// However it ends, its requests no longer wait for it.
    fn drop(&mut self) {
        let mut list = self.queue.list.lock();
        list.has_worker = false;
        let left = std::mem::take(&mut list.requests);
        drop(list);
        let left = left.iter().chain(&self.ahead).chain(&self.behind);
        left.for_each(|request| request.release(BlockEnd::Fallback));
    }
}
