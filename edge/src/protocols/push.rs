//! Media that is pushed to connected viewers, in any format: one chunk per room, shared by all of them.
//!
//! In: [`Chunk`]s from a [`Format`]'s task, one task per room. Out: every viewer is served from the room's [`Ring`]:
//! sockets by a few [`writer`]s, HTTP/2 by a [`body`]. A viewer with a [`Pilot`] moves between the rings of a room's
//! renditions ([`switch`]).
//!
//! A [`Broadcast`] begins with its first viewer and ends a while after the last, or when the stream does.

pub(crate) mod body;
pub(super) mod chunk;
pub(super) mod cursor;
mod outlet;
mod player;
pub(super) mod ring;
pub(super) mod switch;
mod writer;

use std::fmt::Debug;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use media::feed::Feed;
use media::track::Tracks;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use transport::signal::Signal;
use transport::socket::Socket;
use transport::workers::WorkerPool;

use crate::config::Timeouts;
use crate::metrics::{Close, Metrics};
use crate::room::{Room, Viewing};
use crate::session::ViewError;
use chunk::Chunk;
pub(crate) use chunk::Framing;
pub(crate) use outlet::{Controls, Outlet, Pilot};
pub(crate) use player::Player;
use ring::Ring;
use writer::Viewer;

/// Time for which a broadcast without viewers is kept, for players that reload.
const IDLE_GRACE: Duration = Duration::from_secs(5);
/// Interval between two checks whether a broadcast has viewers left.
const IDLE_CHECK: Duration = Duration::from_secs(1);
/// Broadcasts of one room: two forms of FLV, fMP4 and MPEG-TS.
const SLOTS: usize = 4;

/// A container in which rooms are pushed.
pub(crate) trait Format: Debug + Sync {
    /// Its name in messages.
    fn name(&self) -> &'static str;

    /// The place of its broadcast in `room`, below [`SLOTS`]. Formats that give the same bytes may share one.
    fn slot(&self, room: &Room) -> usize;

    /// Whether players accept a span of time twice.
    fn may_repeat(&self) -> bool;

    /// Fills the ring of a slot until the stream cannot continue in it, and returns the reason.
    fn produce(&self, producer: Producer, slot: usize) -> BoxFuture<'static, Close>;
}

/// State shared by the broadcasts of all rooms.
#[derive(Debug)]
pub(crate) struct PushContext {
    pub(crate) metrics: Arc<Metrics>,
    /// CPUs to spread over.
    pub(crate) cpus: usize,
    /// The longest time for which a chunk collects frames.
    pub(crate) max_flush: Duration,
    pub(crate) timeouts: Timeouts,
    pub(crate) viewers: AtomicUsize,
    pub(crate) drain: CancellationToken,
    pub(crate) abort: CancellationToken,
    /// Tasks that a shutdown waits for.
    pub(crate) tasks: TaskTracker,
}

impl PushContext {
    /// Joins the broadcast of `room` and waits for its first chunk, which names the tracks. None if that broadcast was
    /// replaced meanwhile.
    pub(crate) async fn prepare(
        self: &Arc<Self>,
        room: Viewing,
        format: &'static dyn Format,
    ) -> Result<Option<ViewerGuard>, ViewError> {
        let guard = self.enter(room, format);
        let mut changes = guard.broadcast.changes();
        let is_known = |ring: &Ring| ring.preamble().is_some() || ring.ended().is_some();
        while !is_known(&guard.broadcast.ring()) && changes.changed().await.is_ok() {}
        match guard.broadcast.ring().ended() {
            None => Ok(Some(guard)),
            Some(Close::Ended) => Err(ViewError::Ended),
            Some(Close::Shutdown) => {
                Err(ViewError::unavailable(1, "this node is shutting down; use another edge"))
            }
            Some(Close::Failed) => Err(ViewError::Unwritable(format.name())),
            Some(_) => Ok(None),
        }
    }

    /// Joins the broadcast of `room`, and begins it if there is none.
    fn enter(self: &Arc<Self>, room: Viewing, format: &'static dyn Format) -> ViewerGuard {
        let index = format.slot(&room);
        let mut slot = room.state(Broadcasts::default).0[index].lock();
        let broadcast = match slot.as_ref().filter(|broadcast| broadcast.admit()) {
            Some(broadcast) => Arc::clone(broadcast),
            None => {
                let producer = Producer::new(self, &room);
                let broadcast = Arc::clone(&producer.broadcast);
                let (context, retired) = (Arc::clone(self), room.retired().clone());
                let chunks = format.produce(producer, index);
                self.tasks.spawn(Arc::clone(&broadcast).run(context, retired, chunks));
                Arc::clone(slot.insert(broadcast))
            }
        };
        drop(slot);
        self.viewers.fetch_add(1, Ordering::Relaxed);
        ViewerGuard { context: Arc::clone(self), broadcast, room, format }
    }
}

#[derive(Default)]
struct Broadcasts([Mutex<Option<Arc<Broadcast>>>; SLOTS]);

/// A viewer's place in a broadcast, which keeps that running.
#[derive(Debug)]
pub(crate) struct ViewerGuard {
    context: Arc<PushContext>,
    broadcast: Arc<Broadcast>,
    room: Viewing,
    format: &'static dyn Format,
}

impl ViewerGuard {
    pub(crate) fn ring(&self) -> Arc<Ring> {
        self.broadcast.ring()
    }

    /// The room or rendition that is broadcast.
    pub(crate) fn room(&self) -> &Viewing {
        &self.room
    }
}

impl Drop for ViewerGuard {
    fn drop(&mut self) {
        self.broadcast.state.lock().viewers -= 1;
        self.context.viewers.fetch_sub(1, Ordering::Relaxed);
    }
}

/// Gives a connection that has said what it wants to the room's writers.
pub(crate) async fn serve(socket: Socket, mut outlet: Outlet) {
    if outlet.received(&socket.ahead, Instant::now()).is_none()
        && let Ok(viewer) = Viewer::new(socket.stream, socket.guard, outlet)
    {
        writer::join(viewer).await;
    }
}

/// The head that opens a WebSocket (RFC 6455, 4.2.2).
pub(crate) fn upgrade_head(accept: &str) -> Bytes {
    format!(
        "HTTP/1.1 101 Switching Protocols\r\nupgrade: websocket\r\nconnection: Upgrade\r\n\
         sec-websocket-accept: {accept}\r\n\r\n"
    )
    .into()
}

/// The input and output of a [`Format`]'s task.
pub(crate) struct Producer {
    pub(crate) context: Arc<PushContext>,
    pub(crate) feed: Feed,
    pub(crate) tracks: Tracks,
    /// The name of the rendition, `main` for the stream itself.
    pub(crate) rendition: String,
    pub(super) broadcast: Arc<Broadcast>,
}

impl Producer {
    /// For a new broadcast with one viewer.
    pub(super) fn new(context: &Arc<PushContext>, room: &Room) -> Self {
        let broadcast = Arc::new(Broadcast {
            state: Mutex::new(State { ring: Arc::default(), viewers: 1 }),
            changed: watch::Sender::new(0),
            dismissed: room.dismissal(),
            writers: writer::pool(context.cpus),
        });
        let (feed, tracks, rendition) =
            (room.feed().clone(), room.tracks(), room.rendition().to_owned());
        Self { context: Arc::clone(context), feed, tracks, rendition, broadcast }
    }

    /// Sends chunks to all viewers.
    pub(crate) fn publish(&self, chunks: Vec<Chunk>, now: Instant) {
        if !chunks.is_empty() {
            self.broadcast
                .update(|ring| chunks.into_iter().for_each(|chunk| ring.push(chunk, now)));
        }
    }
}

/// One room in one format, from its first viewer on.
#[derive(Debug)]
pub(super) struct Broadcast {
    state: Mutex<State>,
    /// Counts changes of the ring.
    changed: watch::Sender<u64>,
    /// Cancelled when its viewers are to come back elsewhere.
    dismissed: CancellationToken,
    writers: WorkerPool<Viewer>,
}

#[derive(Debug)]
struct State {
    ring: Arc<Ring>,
    viewers: usize,
}

impl Broadcast {
    /// The ring as it is now.
    pub(super) fn ring(&self) -> Arc<Ring> {
        Arc::clone(&self.state.lock().ring)
    }

    /// Wakes when the ring changes; the value only counts.
    fn changes(&self) -> watch::Receiver<u64> {
        self.changed.subscribe()
    }

    /// Counts a viewer in, unless this broadcast is over.
    fn admit(&self) -> bool {
        let mut state = self.state.lock();
        let open = state.ring.ended().is_none();
        state.viewers += usize::from(open);
        open
    }

    fn update(&self, change: impl FnOnce(&mut Ring)) {
        change(Arc::make_mut(&mut self.state.lock().ring));
        self.changed.send_modify(|count| *count = count.wrapping_add(1));
    }

    async fn run(
        self: Arc<Self>,
        context: Arc<PushContext>,
        retired: CancellationToken,
        chunks: BoxFuture<'static, Close>,
    ) {
        let signal = |token: &CancellationToken| Signal::new(token.clone().cancelled_owned());
        let why = tokio::select! {
            biased;
            () = signal(&context.drain) => Close::Shutdown,
            () = signal(&retired) => Close::Changed,
            () = signal(&self.dismissed) => Close::Shutdown,
            why = chunks => why,
            () = Signal::new(Arc::clone(&self).abandoned()) => Close::Left,
        };
        tracing::debug!(reason = why.label(), "broadcast ended");
        self.update(|ring| ring.end(why));
    }

    /// Ends the broadcast once it has had no viewers for [`IDLE_GRACE`].
    async fn abandoned(self: Arc<Self>) {
        let mut occupied = Instant::now();
        loop {
            sleep(IDLE_CHECK).await;
            let mut state = self.state.lock();
            if state.viewers > 0 {
                occupied = Instant::now();
            } else if occupied.elapsed() >= IDLE_GRACE {
                // Under the lock, so that no viewer is admitted in between.
                return Arc::make_mut(&mut state.ring).end(Close::Left);
            }
        }
    }
}
