//! Requests that wait for the same document of a room, answered by a few tasks that write to all their sockets.
//!
//! In: a request for what is about to be published. Out: its answer, written the moment it is published. The
//! connection's own task is not woken for it: it sleeps until the viewer's next request. So a waiting request costs
//! little more than its `send`, and a thousand have their answer a thousand sends later.
//!
//! What needs more than one `send` goes back to the connection's task: an answer that the socket did not take
//! whole, a room that has moved, a node that shuts down, a wait that took too long.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::task::AtomicWaker;
use media::manifest::Manifest;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{Notify, watch};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use transport::socket::Transport;

use super::fast_path::{Document, Requested};
use crate::http::connection::Conn;
use crate::http::progress::InFlight;
use crate::protocols::hls::ready::Ready;
use crate::protocols::hls::rendering::target_s;
use crate::room::Viewing;
use crate::server::Server;

/// Waiters of a room per task before another task begins, up to one per CPU.
const PER_WALK: usize = 64;
/// Time for which waiters are served before other tasks get the CPU. Those are mostly the next requests of the
/// viewers just answered, which are in no hurry.
const YIELD_AFTER: Duration = Duration::from_millis(20);
/// Interval of the search for waits that take too long.
const SWEEP: Duration = Duration::from_secs(1);
/// Time for which a task without waiting requests stays.
const IDLE: Duration = Duration::from_secs(5);

/// The waiters of one room. Bounded by the node's connections, of which each is here once at most.
#[derive(Debug, Default)]
struct BlockedRequests(Mutex<Queues>);

#[derive(Debug, Default)]
struct Queues {
    all: Vec<Arc<Queue>>,
    next: usize,
}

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
    /// Its task has ended.
    over: bool,
}

/// One request that waits.
#[derive(Debug)]
struct BlockedRequest {
    requested: Requested,
    since: Instant,
    deadline: Instant,
    state: Mutex<State>,
    /// The connection's.
    task: AtomicWaker,
}

#[derive(Debug)]
enum State {
    Waiting(Seat),
    /// Unless it is answered the request is still in progress.
    Ended(BlockEnd, Option<InFlight>),
}

const ANSWERED: State = State::Ended(BlockEnd::Answered, None);

/// State of a request while it waits.
#[derive(Debug)]
struct Seat {
    stream: Arc<Transport>,
    room: Viewing,
    in_flight: InFlight,
    /// The connection has read a further request, so its socket will not wake it.
    is_pipelined: bool,
}

/// Ends of a wait.
#[derive(Debug)]
pub(super) enum BlockEnd {
    /// With the answer.
    Answered,
    /// With so many bytes of the answer.
    Partial(Ready, usize),
    /// The handlers are to be asked.
    Fallback,
    /// Nothing came in this time.
    TimedOut(Duration),
}

/// A connection's place in a crowd. Dropping it gives the place up.
#[derive(Debug)]
pub(super) struct PendingResponse(Arc<BlockedRequest>);

impl PendingResponse {
    pub(super) fn requested(&self) -> Requested {
        self.0.requested
    }

    /// The end of the wait. The task is woken only for what it has to do itself: for an answer it looks
    /// again when the viewer has sent something, unless a request `is_pipelined` behind this one. `last` gives the
    /// place up.
    pub(super) fn poll(
        &self,
        cx: &Context<'_>,
        last: &AtomicBool,
        is_pipelined: bool,
    ) -> Poll<(BlockEnd, Option<InFlight>)> {
        self.0.task.register(cx.waker());
        // Waits for a send in progress: the holder of this lock alone writes to the socket.
        let mut state = self.0.state.lock();
        if let State::Waiting(seat) = &mut *state
            && !last.load(Ordering::Relaxed)
        {
            seat.is_pipelined = is_pipelined;
            return Poll::Pending;
        }
        Poll::Ready(match std::mem::replace(&mut *state, ANSWERED) {
            State::Waiting(seat) => (BlockEnd::Fallback, Some(seat.in_flight)),
            State::Ended(over, in_flight) => (over, in_flight),
        })
    }
}

impl Drop for PendingResponse {
    fn drop(&mut self) {
        *self.0.state.lock() = ANSWERED;
    }
}

/// Has `requested`, which `seen` does not have yet, sent to `stream` once it is there.
pub(super) fn join(
    app: &Arc<Server>,
    room: Viewing,
    conn: &Arc<Conn>,
    stream: &Arc<Transport>,
    requested: Requested,
    seen: &Arc<Manifest>,
) -> PendingResponse {
    let since = Instant::now();
    let deadline = since + longest(seen);
    let queue = room.state(BlockedRequests::default).pick(app, &room);
    let feed = room.feed().clone();
    let seat = Seat {
        stream: Arc::clone(stream),
        room,
        in_flight: InFlight::begin(conn),
        is_pipelined: false,
    };
    let state = Mutex::new(State::Waiting(seat));
    let request =
        Arc::new(BlockedRequest { requested, since, deadline, state, task: AtomicWaker::new() });
    let mut list = queue.list.lock();
    if list.over {
        request.release(BlockEnd::Fallback);
    } else {
        list.requests.push_back(Arc::clone(&request));
    }
    drop(list);
    if !Arc::ptr_eq(&feed.manifest(), seen) {
        queue.again.notify_one();
    }
    PendingResponse(request)
}

/// Time for which a request is held (RFC 8216bis, 6.2.5.2).
fn longest(manifest: &Manifest) -> Duration {
    Duration::from_secs(3 * target_s(manifest))
}

impl BlockedRequests {
    /// The walk that the next waiter joins.
    fn pick(&self, app: &Arc<Server>, room: &Viewing) -> Arc<Queue> {
        let mut queues = self.0.lock();
        let Queues { all, next } = &mut *queues;
        *next = (*next + 1) % all.len().max(1);
        let may_grow = all.len() < app.flv.cpus();
        if let Some(queue) = all.get_mut(*next) {
            let list = queue.list.lock();
            let (over, full) = (list.over, list.requests.len() >= PER_WALK);
            drop(list);
            if over {
                *queue = begin(app, room);
            }
            if over || !full || !may_grow {
                return Arc::clone(queue);
            }
        }
        let queue = begin(app, room);
        all.push(Arc::clone(&queue));
        queue
    }
}

fn begin(app: &Arc<Server>, room: &Viewing) -> Arc<Queue> {
    let queue = Arc::new(Queue::default());
    let (app_, walk_) = (Arc::clone(app), Arc::clone(&queue));
    let worker =
        Worker { app: app_, queue: walk_, ahead: VecDeque::new(), behind: VecDeque::new() };
    app.flv.tasks().spawn(worker.run(room.feed().published(), room.retired().clone()));
    queue
}

impl BlockedRequest {
    /// Leaves what is to be done to the connection's task, if it waits at all.
    fn release(&self, over: BlockEnd) {
        self.end(self.state.lock(), over);
    }

    fn end(&self, mut state: MutexGuard<'_, State>, over: BlockEnd) {
        match std::mem::replace(&mut *state, ANSWERED) {
            State::Waiting(seat) => *state = State::Ended(over, Some(seat.in_flight)),
            other => {
                *state = other;
                return;
            }
        }
        drop(state);
        self.task.wake();
    }

    /// Whether it goes on waiting. `memo` is what was found for the one before.
    fn serve(&self, app: &Server, now: Instant, memo: &mut Option<(Requested, Document)>) -> bool {
        let mut state = self.state.lock();
        let State::Waiting(seat) = &*state else { return false };
        let found = match memo {
            Some((requested, found)) if *requested == self.requested => found,
            _ => &mut memo.insert((self.requested, self.requested.look(app, &seat.room))).1,
        };
        let over = match found {
            Document::Pending if now < self.deadline => return true,
            Document::Pending => BlockEnd::TimedOut(self.deadline - self.since),
            Document::Unknown => BlockEnd::Fallback,
            Document::Ready(ready) => {
                self.requested.note(app, ready, self.since);
                // An error is found by the connection's task itself.
                let sent = ready.begin(&seat.stream).unwrap_or(0);
                if sent < ready.len() {
                    BlockEnd::Partial(ready.clone(), sent)
                } else if seat.is_pipelined {
                    BlockEnd::Answered
                } else {
                    *state = ANSWERED;
                    return false;
                }
            }
        };
        // Still behind the lock: nothing else is sent in between.
        self.end(state, over);
        false
    }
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
            let news = tokio::select! {
                biased;
                () = drain.cancelled() => return,
                () = retired.cancelled() => return,
                changed = published.changed() => {
                    if changed.is_err() {
                        return;
                    }
                    true
                }
                () = self.queue.again.notified() => false,
                () = tokio::time::sleep(SWEEP) => false,
            };
            if self.turn(news).await {
                busy = Instant::now();
            } else if busy.elapsed() >= IDLE && self.queue.end_if_empty() {
                return;
            }
        }
    }

    /// Looks at every waiter once; says whether there was any.
    async fn turn(&mut self, news: bool) -> bool {
        std::mem::swap(&mut self.ahead, &mut self.queue.list.lock().requests);
        let any = !self.ahead.is_empty();
        let published = Instant::now();
        let (mut now, mut memo) = (published, None);
        while let Some(request) = self.ahead.pop_front() {
            if request.serve(&self.app, now, &mut memo) {
                self.behind.push_back(request);
                continue;
            }
            let served = Instant::now();
            if news && matches!(request.requested, Requested::Playlist(..)) {
                self.app.metrics.wake_seconds.observe((served - published).as_secs_f64());
            }
            if served - now >= YIELD_AFTER {
                tokio::task::yield_now().await;
                (now, memo) = (Instant::now(), None);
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
        list.over = true;
        let left = std::mem::take(&mut list.requests);
        drop(list);
        let left = left.iter().chain(&self.ahead).chain(&self.behind);
        left.for_each(|request| request.release(BlockEnd::Fallback));
    }
}

impl Queue {
    fn end_if_empty(&self) -> bool {
        let mut list = self.list.lock();
        list.over = list.requests.is_empty();
        list.over
    }
}
