//! Writes chunks to sockets that have left hyper: a few tasks per room walk all its viewers.
//!
//! In: viewers with their sockets, and a ring that wakes the walk. Out: one `send` per viewer and chunk.
//! No task is woken per viewer and no buffer is kept for one: between walks a viewer is its
//! socket and its place in the ring. A socket that takes nothing is tried again when tokio's reactor
//! has seen it become writable, which costs the walk a flag and no system call.

use std::io::{self, IoSlice};
use std::sync::Arc;
use std::time::Duration;

use base::Protocol;
use futures_util::future::BoxFuture;
use socket2::SockRef;
use tokio::time::Instant;
use transport::congestion;
use transport::signal::Signal;
use transport::socket::{ConnectionGuard, Transport};
use transport::workers::{PoolSettings, WorkerPool, WorkerQueue};

use super::chunk::{Chunk, Framing};
use super::outlet::{MAX_BATCH_BYTES, MAX_SLICES, Outlet};
use super::ring::Ring;
use super::{Broadcast, PushContext};
use crate::metrics::Close;

/// Viewers of a room per writer before another writer begins, up to one per CPU.
const VIEWERS_PER_WRITER: usize = 64;
/// Viewers that have joined and wait for their writer; over it joining waits.
const JOIN_QUEUE: usize = 256;
/// Interval between two tries to write to a socket that was full.
const RETRY: Duration = Duration::from_millis(10);
/// Interval between full checks of each viewer: whether it has left, sent something, or may stay. In between new
/// chunks are only sent to viewers that are up to date.
const SWEEP: Duration = Duration::from_secs(1);
/// Viewers served before other tasks get the CPU.
const YIELD_EVERY: usize = 64;
/// Time that a walk may take on a node that keeps up, unless chunks may collect for longer.
const WALK_BUDGET: Duration = Duration::from_millis(350);
/// Unsent bytes the kernel keeps per viewer beyond what is in flight: what is more shows as lag here,
/// where it can be acted on.
const NOTSENT_LOWAT_BYTES: u32 = 64 * 1024;
/// The same for a viewer that may switch down: 64 KiB are 0.7 s on the link that makes it.
const ADAPTIVE_NOTSENT_LOWAT_BYTES: u32 = 16 * 1024;
/// Protocols in the order of [`Framing`].
const BY_FRAMING: [Protocol; 5] =
    [Protocol::FLV, Protocol::WSFLV, Protocol::RTMP, Protocol::STREAM, Protocol::TS];

/// Size of a room's pool of writers.
pub(super) fn pool(cpus: usize) -> WorkerPool<Viewer> {
    let (clients_per_worker, queue) = (VIEWERS_PER_WRITER, JOIN_QUEUE);
    WorkerPool::new(PoolSettings { max_workers: cpus, clients_per_worker, queue })
}

/// Gives a viewer to one of its room's writers. If that has just ended, the viewer is dropped and reconnects.
pub(super) async fn join(viewer: Viewer) {
    let outlet = &viewer.rest.outlet;
    let (broadcast, context) = (Arc::clone(outlet.broadcast()), Arc::clone(outlet.context()));
    let start = |joined| {
        let writer = Writer {
            broadcast: Arc::clone(&broadcast),
            context: Arc::clone(&context),
            joined,
            viewers: Vec::new(),
            swept: Instant::now(),
            scratch: vec![0; 4096].into(),
        };
        context.tasks.spawn(writer.run());
    };
    broadcast.writers.assign(viewer, start).await;
}

/// [`join`] for a writer's own task. Boxed, because joining may start a writer.
fn rejoin(viewer: Viewer) -> BoxFuture<'static, ()> {
    Box::pin(join(viewer))
}

/// One socket and its place in the stream. What a new chunk needs of it lies in one cache line: a walk over thousands
/// finds none of them in its caches.
#[derive(Debug)]
pub(crate) struct Viewer {
    stream: Transport,
    /// The chunk it awaits, if it is in step; its [`Outlet`] is told when that is needed.
    awaits: Option<Awaited>,
    rest: Box<Rest>,
}

/// The next chunk of a viewer in step, and its form.
#[derive(Debug, Clone, Copy)]
struct Awaited {
    sequence: u64,
    framing: Framing,
}

/// A walk reads one cache line of each viewer in step.
const _: () = assert!(size_of::<Viewer>() <= 64);

/// State that only a full check needs.
#[derive(Debug)]
struct Rest {
    _guard: ConnectionGuard,
    outlet: Outlet,
    /// Its socket was full at the last try, or it waits for something else than a chunk.
    blocked: bool,
    /// Closes once everything pending is taken.
    closing: Option<Close>,
}

impl Viewer {
    /// A viewer whose response begins with `head`; `ahead` is what it sent behind its request.
    pub(crate) fn new(
        stream: Transport,
        guard: ConnectionGuard,
        outlet: Outlet,
    ) -> io::Result<Self> {
        let unsent =
            if outlet.is_adaptive() { ADAPTIVE_NOTSENT_LOWAT_BYTES } else { NOTSENT_LOWAT_BYTES };
        SockRef::from(stream.tcp()).set_tcp_notsent_lowat(unsent)?;
        let rest = Rest { _guard: guard, outlet, blocked: false, closing: None };
        Ok(Self { stream, awaits: None, rest: Box::new(rest) })
    }

    /// Sends `chunk`, a [`Ring::follower`], if the viewer needs just that: its form and the bytes taken, or none if the
    /// viewer needs a full step.
    fn hand(&mut self, chunk: &Chunk, now: Instant) -> Option<(Framing, usize)> {
        let awaited = self.awaits.as_mut().filter(|awaited| awaited.sequence == chunk.sequence)?;
        let (framing, bytes) = (awaited.framing, chunk.bytes(awaited.framing));
        let sent = self.stream.send(bytes).ok()?;
        awaited.sequence += 1;
        if sent < bytes.len() {
            let rest = Some(bytes.slice(sent..));
            self.rest.outlet.resume(awaited.sequence, rest, now);
            self.rest.outlet.note_sent(chunk);
            self.rest.blocked = true;
            self.awaits = None;
        }
        Some((framing, sent))
    }

    /// Looks at everything there is to do.
    fn serve(&mut self, ring: &Ring, now: Instant, scratch: &mut [u8]) -> Served {
        if let Some(awaited) = self.awaits.take() {
            self.rest.outlet.resume(awaited.sequence, None, now);
        }
        let served = self.write(ring, now, scratch);
        self.rest.blocked |= self.rest.outlet.is_busy(now);
        let (outlet, is_closing) = (&self.rest.outlet, self.rest.closing.is_some());
        let awaited = outlet.awaits(now).filter(|_| !is_closing);
        self.awaits = awaited.map(|sequence| Awaited { sequence, framing: outlet.framing() });
        served
    }

    fn write(&mut self, ring: &Ring, now: Instant, scratch: &mut [u8]) -> Served {
        let ended = self.receive(scratch, now).or_else(|| self.rest.outlet.revoked());
        let mut served = Served { bytes: 0, close: ended, has_moved: false };
        if ended.is_none() && self.rest.outlet.tend(now) {
            congestion::restart(self.stream.tcp());
        }
        while served.close.is_none() {
            if self.rest.outlet.is_empty() {
                let broadcast = Arc::as_ptr(self.rest.outlet.broadcast());
                served.close = self.rest.outlet.fill(ring, now);
                served.has_moved = broadcast != Arc::as_ptr(self.rest.outlet.broadcast());
                if served.has_moved {
                    break;
                }
                if self.rest.outlet.is_empty() {
                    self.rest.blocked = false;
                    break;
                }
                // Pending bytes go out before the end.
                self.rest.closing = served.close.take();
            }
            let mut slices = [IoSlice::new(&[]); MAX_SLICES];
            let count = self.rest.outlet.slices(&mut slices);
            match self.stream.try_write_vectored(&slices[..count]) {
                Ok(0) if slices.iter().any(|slice| !slice.is_empty()) => {
                    served.close = Some(Close::Left);
                }
                Ok(n) => {
                    self.rest.outlet.advance(n, now);
                    served.bytes += n;
                    if self.rest.outlet.is_empty() && self.rest.closing.is_some() {
                        served.close = self.rest.closing;
                    } else if served.bytes >= MAX_BATCH_BYTES {
                        self.rest.blocked = true; // goes on at the next turn
                        break;
                    }
                }
                Err(e) if e.kind() == io::ErrorKind::WouldBlock => {
                    self.rest.blocked = true;
                    if self.rest.outlet.untaken_for(now)
                        >= self.rest.outlet.context().timeouts.write
                    {
                        served.close = Some(Close::Stuck);
                    }
                    break;
                }
                Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
                Err(_) => served.close = Some(Close::Left),
            }
        }
        if let (Some(why), Some(farewell)) = (served.close, self.rest.outlet.farewell(served.close))
        {
            // As much as the socket takes: the peer may be gone, or the reason for closing.
            if why != Close::Left || self.rest.outlet.is_adaptive() {
                let _ = self.stream.send(&farewell);
            }
        }
        // The kernel would go on sending the backlog, beside the connection for which the viewer has left.
        let outlet = &self.rest.outlet;
        if served.close == Some(Close::Left) && outlet.is_adaptive() && !outlet.is_empty() {
            let _ = SockRef::from(self.stream.tcp()).set_linger(Some(Duration::ZERO));
        }
        if served.close.is_some() {
            self.stream.finish();
        }
        served
    }

    /// Reads what the viewer has to say, which is little.
    fn receive(&mut self, scratch: &mut [u8], now: Instant) -> Option<Close> {
        loop {
            match self.stream.try_read(scratch) {
                Ok(0) => return Some(Close::Left),
                Ok(n) => {
                    if let Some(why) =
                        self.rest.outlet.received(scratch.get(..n).unwrap_or_default(), now)
                    {
                        return Some(why);
                    }
                }
                Err(e) if e.kind() == io::ErrorKind::WouldBlock => return None,
                Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
                Err(_) => return Some(Close::Left),
            }
        }
    }
}

/// Result of a pass for one viewer.
#[derive(Debug)]
struct Served {
    bytes: usize,
    close: Option<Close>,
    /// It belongs to another broadcast now.
    has_moved: bool,
}

/// One task that walks sockets.
struct Writer {
    broadcast: Arc<Broadcast>,
    context: Arc<PushContext>,
    joined: WorkerQueue<Viewer>,
    viewers: Vec<Viewer>,
    /// Time of the last full check.
    swept: Instant,
    scratch: Box<[u8]>,
}

/// The viewers that a pass serves.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Walk {
    All,
    /// Viewers that joined since.
    From(usize),
    /// Viewers whose sockets were full.
    Blocked,
}

impl Writer {
    async fn run(mut self) {
        let mut changes = self.broadcast.changes();
        let mut any_blocked = false;
        // Both outlive the loop's turns: registering them for every chunk costs a small room more than its viewers.
        let mut abort = Signal::new(self.context.abort.clone().cancelled_owned());
        let mut sweep = std::pin::pin!(tokio::time::sleep(SWEEP));
        loop {
            let walk = tokio::select! {
                biased;
                () = &mut abort => return self.leave(Close::Shutdown),
                changed = changes.changed() => {
                    debug_assert!(changed.is_ok(), "the broadcast is held here");
                    Walk::All
                }
                viewer = self.joined.messages.recv() => match viewer {
                    Some(viewer) => {
                        let from = self.viewers.len();
                        self.viewers.push(viewer);
                        Walk::From(from)
                    }
                    None => return self.leave(Close::Shutdown),
                },
                () = tokio::time::sleep(RETRY), if any_blocked => Walk::Blocked,
                () = &mut sweep => Walk::All,
            };
            while let Ok(viewer) = self.joined.messages.try_recv() {
                self.viewers.push(viewer);
            }
            any_blocked = self.walk(walk).await;
            if walk == Walk::All {
                sweep.as_mut().reset(Instant::now() + SWEEP);
            }
            if self.viewers.is_empty() && self.broadcast.ring().ended().is_some() {
                self.joined.messages.close();
                // Viewers that joined in the meantime are served what is there, and then end.
                while let Ok(viewer) = self.joined.messages.try_recv() {
                    self.viewers.push(viewer);
                }
                if self.viewers.is_empty() {
                    return;
                }
            }
        }
    }

    /// Serves viewers; returns whether any socket is full.
    async fn walk(&mut self, walk: Walk) -> bool {
        let ring = self.broadcast.ring();
        let began = Instant::now();
        let mut now = began;
        let mut sent = [0_u64; BY_FRAMING.len()];
        let mut index = match walk {
            Walk::From(index) => index,
            Walk::All | Walk::Blocked => 0,
        };
        let mut any_blocked = walk != Walk::All && self.viewers.iter().any(|v| v.rest.blocked);
        let mut turns = 0;
        let sweeps = walk == Walk::All && now - self.swept >= SWEEP;
        if sweeps {
            self.swept = now;
        }
        let newest = ring.follower().filter(|_| !sweeps && ring.ended().is_none());
        while let Some(viewer) = self.viewers.get_mut(index) {
            if walk == Walk::Blocked && !viewer.rest.blocked {
                index += 1;
                continue;
            }
            if let Some((framing, bytes)) = newest.and_then(|chunk| viewer.hand(chunk, now)) {
                sent[framing as usize] += bytes as u64;
                any_blocked |= viewer.awaits.is_none();
                index += 1;
            } else {
                let served = viewer.serve(&ring, now, &mut self.scratch);
                sent[viewer.rest.outlet.framing() as usize] += served.bytes as u64;
                if let Some(why) = served.close {
                    viewer.rest.outlet.metrics().closed(why);
                    drop(self.viewers.swap_remove(index));
                    self.joined.client_left();
                } else if served.has_moved {
                    self.context.tasks.spawn(rejoin(self.viewers.swap_remove(index)));
                    self.joined.client_left();
                } else {
                    any_blocked |= viewer.rest.blocked;
                    index += 1;
                }
            }
            turns += 1;
            if turns % YIELD_EVERY == 0 {
                tokio::task::yield_now().await;
                now = Instant::now();
            }
        }
        for (protocol, bytes) in BY_FRAMING.into_iter().zip(sent) {
            self.context.metrics.sent_bytes(protocol).inc_by(bytes);
        }
        // Because a walk yields, other tasks are on time even when it takes too long.
        let took = now - began;
        if let Some(late) = took.checked_sub(WALK_BUDGET.max(self.context.max_flush))
            && let Some(viewer) = self.viewers.first()
        {
            viewer.rest.outlet.session().seat().admission().report_delay(late, took);
        }
        any_blocked
    }

    fn leave(mut self, why: Close) {
        for viewer in self.viewers.drain(..) {
            viewer.rest.outlet.metrics().closed(why);
        }
    }
}
