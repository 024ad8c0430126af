//! FLV for viewers, over HTTP, WebSocket and RTMP: one chunk per room and flush, shared by all of them.
//!
//! In: frames, read from the room's feed by one cursor. Out: [`chunk::Chunk`]s in a [`ring::Ring`],
//! from which every viewer is served: sockets by the room's [`writer`]s, HTTP/2 through hyper by a [`body`].
//!
//! A room's [`FlvBroadcast`] begins with its first FLV viewer and ends a while after the last, or when the
//! stream does. The rules are pure ([`chunker`], [`ring`], [`cursor`], [`outlet`]); this file is the task around
//! them: it waits for frames and decides when to flush.

pub(crate) mod body;
mod chunk;
mod chunker;
mod cursor;
pub(crate) mod http;
mod outlet;
mod player;
mod ring;
mod writer;

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use media::codec::Codec;
use media::feed::{Cursor as FeedCursor, Feed, Read, Start, Timed};
use media::flv::writer::TagForm;
use media::manifest::Config;
use media::track::{TrackId, Tracks};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use transport::signal::Signal;
use transport::socket::Socket;
use transport::workers::WorkerPool;

use crate::config::Timeouts;
use crate::metrics::{Close, Metrics};
use crate::room::{Room, Viewing};
use crate::session::{ViewError, ViewerSession};
pub(crate) use chunk::Framing;
use chunker::{Broken, Chunker};
use cursor::Cursor;
use outlet::Outlet;
pub(crate) use player::Player;
use ring::Ring;
use writer::Viewer;

/// Flush interval while few watch: about what one frame takes.
pub const MIN_FLUSH: Duration = Duration::from_millis(20);
/// FLV viewers per CPU up to which nothing is gained by waiting.
pub const RELAXED_VIEWERS: usize = 100;
/// FLV viewers per CPU from which chunks collect for `http.flv_max_flush`.
pub const CROWDED_VIEWERS: usize = 1000;

/// Time for which the feed's cursor waits for an older incomplete segment before it jumps to a later key frame.
const STALL_PATIENCE: Duration = Duration::from_millis(500);
/// Time a broadcast without viewers is kept, for players that reload.
const IDLE_GRACE: Duration = Duration::from_secs(5);
/// Interval between two checks whether a broadcast has viewers left.
const IDLE_CHECK: Duration = Duration::from_secs(1);
/// Frames read at a time, so that a long GOP does not hold the feed's lock.
const READ_FRAMES: usize = 256;

/// State shared by the FLV of all rooms.
#[derive(Debug)]
pub(crate) struct FlvContext {
    pub(crate) metrics: Arc<Metrics>,
    /// CPUs to spread over.
    cpus: usize,
    max_flush: Duration,
    timeouts: Timeouts,
    viewers: AtomicUsize,
    drain: CancellationToken,
    abort: CancellationToken,
    tasks: TaskTracker,
}

impl FlvContext {
    pub(crate) fn new(
        metrics: Arc<Metrics>,
        cpus: usize,
        max_flush: Duration,
        timeouts: Timeouts,
        drain: CancellationToken,
        abort: CancellationToken,
        tasks: TaskTracker,
    ) -> Arc<Self> {
        let cpus = cpus.max(1);
        Arc::new(Self {
            metrics,
            cpus,
            max_flush: max_flush.max(MIN_FLUSH),
            timeouts,
            viewers: AtomicUsize::new(0),
            drain,
            abort,
            tasks,
        })
    }

    pub(crate) fn cpus(&self) -> usize {
        self.cpus
    }

    /// Tasks that a shutdown waits for.
    pub(crate) fn tasks(&self) -> &TaskTracker {
        &self.tasks
    }

    /// Time for which a chunk may collect frames, by the number of viewers on this node.
    fn flush_interval(&self) -> Duration {
        let viewers = self.viewers.load(Ordering::Relaxed) / self.cpus;
        let over = viewers.saturating_sub(RELAXED_VIEWERS).min(CROWDED_VIEWERS - RELAXED_VIEWERS);
        let share = over as f64 / (CROWDED_VIEWERS - RELAXED_VIEWERS) as f64;
        MIN_FLUSH + (self.max_flush - MIN_FLUSH).mul_f64(share)
    }

    /// Joins the FLV of `room` and waits until its tracks are known, because the header of the stream lists them.
    /// None if that broadcast was replaced meanwhile.
    pub(crate) async fn prepare(
        self: &Arc<Self>,
        room: Viewing,
        form: TagForm,
    ) -> Result<Option<ViewerGuard>, ViewError> {
        let viewing_guard = self.enter(&room, if has_hevc(&room) { form } else { TagForm::FourCc });
        viewing_guard.broadcast.known().await;
        match viewing_guard.broadcast.ring().ended() {
            None => Ok(Some(viewing_guard)),
            Some(Close::Ended) => Err(ViewError::Ended),
            Some(Close::Shutdown) => {
                Err(ViewError::unavailable(1, "this node is shutting down; use another edge"))
            }
            Some(Close::Failed) => Err(ViewError::Unwritable("FLV")),
            Some(_) => Ok(None),
        }
    }

    /// Joins the FLV of `room`, beginning the broadcast if there is none.
    fn enter(self: &Arc<Self>, room: &Room, form: TagForm) -> ViewerGuard {
        let mut slot = room.state(Broadcasts::default).0[form as usize].lock();
        let broadcast = match slot.as_ref().filter(|broadcast| broadcast.admit()) {
            Some(broadcast) => Arc::clone(broadcast),
            None => Arc::clone(slot.insert(FlvBroadcast::begin(self, room, form))),
        };
        self.viewers.fetch_add(1, Ordering::Relaxed);
        ViewerGuard { context: Arc::clone(self), broadcast }
    }
}

/// The broadcasts of a room, one for each [`TagForm`].
#[derive(Default)]
struct Broadcasts([Mutex<Option<Arc<FlvBroadcast>>>; 2]);

/// Whether the forms of FLV differ for a room, or may.
fn has_hevc(room: &Room) -> bool {
    let manifest = room.feed().announced();
    let video = manifest.config().map(|config| config.track(TrackId::Video));
    video.is_none_or(|video| video.is_some_and(|video| video.codec == Codec::Hevc))
}

/// A viewer's place in a room's FLV, which keeps the broadcast running.
#[derive(Debug)]
pub(crate) struct ViewerGuard {
    context: Arc<FlvContext>,
    broadcast: Arc<FlvBroadcast>,
}

impl ViewerGuard {
    /// The output of a viewer that starts now: at the newest key frame if `gop`, else at the next one.
    pub(crate) fn outlet(
        &self,
        session: ViewerSession,
        framing: Framing,
        gop: bool,
        head: Bytes,
    ) -> Outlet {
        let cursor = Cursor::join(&self.broadcast.ring(), gop, Instant::now());
        Outlet::new(framing, cursor, head, session)
    }

    pub(crate) fn metrics(&self) -> &Metrics {
        &self.context.metrics
    }

    pub(crate) fn timeouts(&self) -> Timeouts {
        self.context.timeouts
    }

    /// Tasks that a shutdown waits for.
    pub(crate) fn tasks(&self) -> &TaskTracker {
        &self.context.tasks
    }
}

impl Drop for ViewerGuard {
    fn drop(&mut self) {
        self.broadcast.state.lock().viewers -= 1;
        self.context.viewers.fetch_sub(1, Ordering::Relaxed);
    }
}

/// Gives a connection that has said what it wants to the room's writers.
pub(crate) async fn serve(socket: Socket, viewing_guard: ViewerGuard, mut outlet: Outlet) {
    if outlet.received(&socket.ahead).is_none()
        && let Ok(viewer) = Viewer::new(socket.stream, socket.guard, viewing_guard, outlet)
    {
        writer::join(viewer).await;
    }
}

/// The FLV of one room, from its first viewer on.
#[derive(Debug)]
pub(crate) struct FlvBroadcast {
    state: Mutex<State>,
    /// Counts changes of the ring.
    changed: watch::Sender<u64>,
    /// Cancelled when its viewers are to come back elsewhere.
    dismissed: CancellationToken,
    writers: WorkerPool<writer::Viewer>,
}

#[derive(Debug)]
struct State {
    ring: Arc<Ring>,
    viewers: usize,
}

impl FlvBroadcast {
    /// Begins with one viewer.
    fn begin(context: &Arc<FlvContext>, room: &Room, form: TagForm) -> Arc<Self> {
        let broadcast = Arc::new(Self {
            state: Mutex::new(State { ring: Arc::new(Ring::default()), viewers: 1 }),
            changed: watch::Sender::new(0),
            dismissed: room.dismissal(),
            writers: writer::pool(context.cpus),
        });
        let mux_task = FlvMuxTask {
            broadcast: Arc::clone(&broadcast),
            context: Arc::clone(context),
            feed: room.feed().clone(),
            tracks: room.tracks(),
            retired: room.retired().clone(),
            form,
        };
        context.tasks.spawn(mux_task.run());
        broadcast
    }

    /// Counts a viewer in, unless this broadcast is over.
    fn admit(&self) -> bool {
        let mut state = self.state.lock();
        let open = state.ring.ended().is_none();
        state.viewers += usize::from(open);
        open
    }

    /// The ring as it is now.
    pub(crate) fn ring(&self) -> Arc<Ring> {
        Arc::clone(&self.state.lock().ring)
    }

    /// Wakes when the ring changes; the value only counts.
    pub(crate) fn changes(&self) -> watch::Receiver<u64> {
        self.changed.subscribe()
    }

    /// Waits until the tracks are known, so that the head of an answer can be written.
    pub(crate) async fn known(&self) {
        let mut changes = self.changes();
        loop {
            {
                let state = self.state.lock();
                if state.ring.preamble().is_some() || state.ring.ended().is_some() {
                    return;
                }
            }
            if changes.changed().await.is_err() {
                return;
            }
        }
    }

    fn update(&self, change: impl FnOnce(&mut Ring)) {
        change(Arc::make_mut(&mut self.state.lock().ring));
        self.changed.send_modify(|count| *count = count.wrapping_add(1));
    }

    /// Ends the broadcast if it has no viewers.
    fn end_if_empty(&self) -> bool {
        let mut state = self.state.lock();
        let empty = state.viewers == 0;
        if empty {
            Arc::make_mut(&mut state.ring).end(Close::Left);
        }
        empty
    }
}

/// Turns the feed's frames into chunks.
struct FlvMuxTask {
    broadcast: Arc<FlvBroadcast>,
    context: Arc<FlvContext>,
    feed: Feed,
    tracks: Tracks,
    retired: CancellationToken,
    form: TagForm,
}

/// State of the maker between two wake-ups.
struct MuxState {
    chunker: Chunker,
    cursor: Option<FeedCursor>,
    /// Time at which the open chunk is sent.
    flush_at: Option<Instant>,
    last_flush: Instant,
    stalled_since: Option<Instant>,
    /// The newest configuration, and what the viewers have of it.
    selected: Option<(Arc<Config>, Arc<Config>)>,
}

impl MuxState {
    /// The frame as it is shown with `tracks` alone, if it is.
    fn select(&mut self, tracks: Tracks, timed: Timed) -> Option<Timed> {
        if tracks == Tracks::All {
            return Some(timed);
        }
        let known = self.selected.take().filter(|(whole, _)| Arc::ptr_eq(whole, &timed.config));
        let (_, config) = self.selected.insert(known.unwrap_or_else(|| {
            let selected = timed.config.select(tracks);
            (Arc::clone(&timed.config), selected)
        }));
        let config = Arc::clone(config);
        (timed.frame.track == TrackId::Audio).then_some(Timed { config, ..timed })
    }
}

impl FlvMuxTask {
    async fn run(self) {
        let signal = |token: &CancellationToken| Signal::new(token.clone().cancelled_owned());
        let why = tokio::select! {
            biased;
            () = signal(&self.context.drain) => Close::Shutdown,
            () = signal(&self.retired) => Close::Changed,
            () = signal(&self.broadcast.dismissed) => Close::Shutdown,
            why = self.make() => why,
        };
        tracing::debug!(reason = why.label(), "FLV broadcast ended");
        self.broadcast.update(|ring| ring.end(why));
    }

    fn initial_state(&self) -> MuxState {
        MuxState {
            chunker: Chunker::new(self.form),
            cursor: None,
            flush_at: None,
            last_flush: Instant::now() - self.context.max_flush,
            stalled_since: None,
            selected: None,
        }
    }

    async fn make(&self) -> Close {
        let mut activity = self.feed.activity();
        let mut state = self.initial_state();
        let mut empty_since = None;
        // Postponing a timer is much cheaper than registering one.
        let mut timer = std::pin::pin!(tokio::time::sleep(IDLE_CHECK));
        loop {
            activity.mark_unchanged();
            if let Some(why) = self.take(&mut state) {
                return why;
            }
            let now = Instant::now();
            let occupied = self.broadcast.state.lock().viewers > 0;
            let since = *empty_since.get_or_insert(now);
            if occupied {
                empty_since = None;
            } else if now - since >= IDLE_GRACE && self.broadcast.end_if_empty() {
                return Close::Left;
            }
            let stall = state.stalled_since.map(|since| since + STALL_PATIENCE);
            let wake = [state.flush_at, stall].into_iter().flatten().min();
            timer.as_mut().reset(wake.unwrap_or(now + IDLE_CHECK).min(now + IDLE_CHECK));
            tokio::select! {
                changed = activity.changed() => {
                    if changed.is_err() {
                        return Close::Failed;
                    }
                }
                () = &mut timer => {}
            }
        }
    }

    /// Takes what the feed has and flushes what is due. Returns why it is over, if it is.
    fn take(&self, state: &mut MuxState) -> Option<Close> {
        let end = loop {
            if state.cursor.is_none() {
                state.cursor = self.feed.cursor(Start::LatestKey);
            }
            let now = Instant::now();
            let Some(cursor) = &mut state.cursor else { break None };
            let jump = match self.feed.read(cursor, READ_FRAMES) {
                Read::Frames(frames) => {
                    state.stalled_since = None;
                    let rate = self.feed.manifest().header().frame_rate_milli;
                    let pushed = frames.into_iter().try_for_each(|frame| {
                        match state.select(self.tracks, frame) {
                            Some(frame) => state.chunker.push(&frame, rate, now),
                            None => Ok(()),
                        }
                    });
                    match pushed {
                        Ok(()) => continue,
                        Err(broken) => break Some(broken.close()),
                    }
                }
                Read::Waiting => {
                    state.stalled_since = None;
                    break None;
                }
                Read::Ended => break Some(Close::Ended),
                Read::Behind => true,
                Read::Stalled => now - *state.stalled_since.get_or_insert(now) >= STALL_PATIENCE,
            };
            if !jump {
                break None;
            }
            // A deadline that has passed would wake this task at once, again and again.
            state.stalled_since = None;
            if !self.feed.skip(cursor) {
                break None;
            }
            state.chunker.jump();
            self.context.metrics.flv_jumps.inc();
        };
        self.flush(state, end);
        end
    }

    /// Puts finished chunks into the ring, and the open one when it is due or the last.
    fn flush(&self, state: &mut MuxState, end: Option<Close>) {
        let now = Instant::now();
        let mut chunks: Vec<_> = state.chunker.finished().collect();
        // A chunk that a key frame has closed goes out now, so the next one has a whole interval. A new broadcast
        // does not wait.
        if chunks.first().is_some_and(|chunk| chunk.sequence > 0) {
            state.last_flush = now;
        }
        if state.chunker.is_empty() {
            state.flush_at = None;
        } else {
            let due = state.last_flush + self.context.flush_interval();
            state.flush_at = Some(due);
            if due <= now || end.is_some() {
                state.chunker.seal(now);
                state.last_flush = now;
                state.flush_at = None;
            }
        }
        chunks.extend(state.chunker.finished());
        if !chunks.is_empty() {
            self.broadcast
                .update(|ring| chunks.into_iter().for_each(|chunk| ring.push(chunk, now)));
        }
    }
}

impl Broken {
    fn close(&self) -> Close {
        match self {
            Self::Tracks | Self::Timeline => Close::Changed,
            Self::Unwritable(error) => {
                tracing::error!(%error, "stream cannot be written as FLV");
                Close::Failed
            }
        }
    }
}

#[cfg(test)]
mod tests;
