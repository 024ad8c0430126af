//! The sockets of some of a room's members, served by one task.
//!
//! In: members that have joined, ticks, answers, sockets that are ready. Out: bytes on sockets. No task is woken for
//! a single member: a socket that is ready queues the number of its slot and wakes this task, which looks at those
//! alone; a tick is written to all of them in one pass.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Wake, Waker};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, MissedTickBehavior, interval};
use transport::workers::{PoolSettings, WorkerPool, WorkerQueue};
use wire::room::{Code, Server};

use super::member::{Member, MemberSocket, Request, ServeContext, TickSent};
use super::{ChatRoom, ReplyTo, RoomRequest};
use crate::edge::metrics::{CloseReason, SentCounts};
use crate::edge::removals::Removal;
use crate::edge::tick::MAX_TICKS;

/// Members of a room per shard before another begins, up to one per CPU.
const MEMBERS_PER_SHARD: usize = 256;
/// Members that have joined, and answers, before their senders wait.
const QUEUE: usize = 1024;
/// Interval of checks of each member: pings, and sockets that take nothing.
const CHECK_EVERY: Duration = Duration::from_secs(1);
/// Members served before other tasks get the CPU.
const YIELD_EVERY: usize = 64;
/// Bytes read at once; one buffer for all members.
const SCRATCH_BYTES: usize = 8 << 10;
/// Period over which members of a node that shuts down reconnect, in milliseconds.
const RECONNECT_PERIOD_MS: u32 = 10_000;

/// Messages to a shard.
pub(crate) enum ShardMessage {
    /// A member that has joined.
    Join {
        member: Box<Member>,
        socket: MemberSocket,
        /// Bytes that it sent behind its hello.
        ahead: Vec<u8>,
    },
    /// An answer to the member in a slot, unless another one has the slot by now.
    Answer { slot: usize, generation: u64, answer: Server },
    /// This connection of this user has a successor.
    Replace { sid: String, uid: String },
}

/// The shards of one room.
pub(crate) struct Shards(WorkerPool<ShardMessage>);

impl Shards {
    pub(crate) fn new(cpus: usize) -> Self {
        let (clients_per_worker, queue) = (MEMBERS_PER_SHARD, QUEUE);
        Self(WorkerPool::new(PoolSettings { max_workers: cpus, clients_per_worker, queue }))
    }

    /// Members of all shards.
    pub(crate) fn members(&self) -> usize {
        self.0.clients()
    }

    /// Gives a member to the shard with the fewest, or to another one if all have enough.
    pub(crate) async fn add_member(
        &self,
        room: &Arc<ChatRoom>,
        mut member: Box<Member>,
        socket: MemberSocket,
        ahead: Vec<u8>,
    ) {
        member.start(room);
        room.shared.metrics.members.inc();
        let join = ShardMessage::Join { member, socket, ahead };
        let start = |queue| drop(room.shared.tasks.spawn(Shard::new(room, queue).run()));
        // A shard ends only with its node: the member is dropped with it.
        if !self.0.assign(join, start).await {
            room.shared.metrics.members.dec();
        }
    }

    /// Ends the connection of a user that has a successor, wherever it is. A shard that is too busy to be
    /// told keeps it until it is found dead.
    pub(crate) fn disconnect_replaced(&self, sid: &str, uid: &str) {
        self.0.broadcast(|| ShardMessage::Replace { sid: sid.to_owned(), uid: uid.to_owned() });
    }
}

/// Slots of members whose sockets are ready.
#[derive(Debug, Default)]
struct ReadyQueue {
    slots: Mutex<Vec<usize>>,
    notify: Notify,
}

/// Queues the slot of one member.
struct ReadyWaker {
    slot: usize,
    is_queued: AtomicBool,
    ready: Arc<ReadyQueue>,
}

impl Wake for ReadyWaker {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        if !self.is_queued.swap(true, Ordering::AcqRel) {
            self.ready.slots.lock().push(self.slot);
            self.ready.notify.notify_one();
        }
    }
}

/// A member's place in the shard.
struct Slot {
    socket: MemberSocket,
    connection: Box<Connection>,
}

/// A tick reads one cache line of each member.
const _: () = assert!(size_of::<Option<Slot>>() <= 64);

/// State that a tick does not need.
struct Connection {
    member: Box<Member>,
    ready: Arc<ReadyWaker>,
    waker: Waker,
    /// Distinguishes connections that had this slot one after the other.
    generation: u64,
}

struct Shard {
    room: Arc<ChatRoom>,
    queue: WorkerQueue<ShardMessage>,
    slots: Vec<Option<Slot>>,
    free: Vec<usize>,
    /// Slots by session id: after a network failure, every member replaces its connection.
    sessions: HashMap<Box<str>, usize>,
    ready: Arc<ReadyQueue>,
    generations: u64,
    /// The first tick whose removals have not been applied.
    next_removals: u64,
    scratch: Box<[u8]>,
    sent: SentCounts,
}

impl Shard {
    fn new(room: &Arc<ChatRoom>, queue: WorkerQueue<ShardMessage>) -> Self {
        Self {
            room: Arc::clone(room),
            queue,
            slots: Vec::new(),
            free: Vec::new(),
            sessions: HashMap::new(),
            ready: Arc::default(),
            generations: 0,
            next_removals: 0,
            scratch: vec![0; SCRATCH_BYTES].into(),
            sent: SentCounts::default(),
        }
    }

    async fn run(mut self) {
        let mut changes = self.room.changes.subscribe();
        let mut checks = interval(CHECK_EVERY);
        checks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let shared = Arc::clone(&self.room.shared);
        let (drain, abort) = (shared.drain.clone(), shared.abort.clone());
        let mut leaving = shared.leaving.clone();
        let mut denylist = shared.policy.access.denylist.changes();
        let mut draining = false;
        loop {
            // Each branch in its turn: endless ticks must not starve the input of members.
            tokio::select! {
                () = abort.cancelled() => break,
                () = drain.cancelled(), if !draining => {
                    draining = true;
                    self.disconnect_all().await;
                }
                () = shared.drain_requested(&mut leaving) => self.disconnect_all().await,
                Ok(()) = denylist.changed() => self.for_each(Member::check_grant).await,
                changed = changes.changed() => {
                    debug_assert!(changed.is_ok(), "the room is held here");
                    self.send_tick().await;
                }
                message = self.queue.messages.recv() => match message {
                    Some(message) => self.take_messages(message, draining).await,
                    None => break,
                },
                () = self.ready.notify.notified() => self.serve_ready().await,
                _ = checks.tick() => self.for_each(Member::check_timeouts).await,
            }
            shared.metrics.sent(std::mem::take(&mut self.sent));
            if draining && self.slots.iter().all(Option::is_none) {
                break;
            }
        }
        (0..self.slots.len()).for_each(|slot| self.remove(slot, CloseReason::Draining));
    }

    /// Handles `first` and all messages that wait behind it. On a busy node the next tick is always due, so one message
    /// per turn would leave joins and answers queued for seconds.
    async fn take_messages(&mut self, first: ShardMessage, draining: bool) {
        self.take_message(first, draining);
        for taken in 1..=self.queue.messages.len() {
            if taken % YIELD_EVERY == 0 {
                tokio::task::yield_now().await;
            }
            let Ok(message) = self.queue.messages.try_recv() else { break };
            self.take_message(message, draining);
        }
    }

    fn take_message(&mut self, message: ShardMessage, draining: bool) {
        match message {
            ShardMessage::Join { member, socket, ahead } => {
                self.add_member(member, socket, &ahead, draining);
            }
            ShardMessage::Answer { slot, generation, answer } => {
                self.answer(slot, generation, &answer);
            }
            ShardMessage::Replace { sid, uid } => self.replace(&sid, &uid),
        }
    }

    /// Writes the new ticks to all members.
    async fn send_tick(&mut self) {
        let started = Instant::now();
        let (removed, next) = self.removals_since(self.next_removals);
        self.next_removals = next;
        let newest =
            self.room.window.read().newest().map(|(number, tick)| (number, Arc::clone(tick)));
        let Some((number, tick)) = newest else { return };
        for slot in 0..self.slots.len() {
            let Some(Some(Slot { socket, .. })) = self.slots.get_mut(slot) else { continue };
            let sent = match removed.is_empty() {
                true => socket.send_tick(number, &tick, &mut self.sent),
                false => TickSent::Skipped,
            };
            match sent {
                TickSent::Complete => {}
                TickSent::Partial(rest) => {
                    self.with_member(slot, |member, ctx, _| member.send_first(ctx, rest));
                }
                TickSent::Skipped => self.with_member(slot, |member, ctx, _| {
                    // Messages until then are still sent.
                    let closed = member.flush(ctx);
                    let is_removed = !removed.is_empty() && member.is_targeted(&removed);
                    match is_removed && closed.is_none() {
                        true => member.close(ctx, CloseReason::Removed, None),
                        false => closed,
                    }
                }),
            }
            if slot % YIELD_EVERY == YIELD_EVERY - 1 {
                tokio::task::yield_now().await;
            }
        }
        self.room.shared.metrics.fanout_seconds.observe(started.elapsed().as_secs_f64());
    }

    /// The removals in the window from tick `first` on, and the number of the next tick.
    fn removals_since(&self, first: u64) -> (Vec<Removal>, u64) {
        let window = self.room.window.read();
        let next = window.next();
        let numbers = first.max(next.saturating_sub(MAX_TICKS as u64))..next;
        let ticks = numbers.filter_map(|number| window.get(number).ok()?);
        (ticks.flat_map(|tick| tick.remove.iter().cloned()).collect(), next)
    }

    async fn serve_ready(&mut self) {
        let slots = std::mem::take(&mut *self.ready.slots.lock());
        for (index, slot) in slots.into_iter().enumerate() {
            if let Some(Some(Slot { connection, .. })) = self.slots.get(slot) {
                connection.ready.is_queued.store(false, Ordering::Release);
            }
            self.with_member(slot, |member, ctx, forward| member.serve(ctx, forward));
            if index % YIELD_EVERY == YIELD_EVERY - 1 {
                tokio::task::yield_now().await;
            }
        }
    }

    async fn for_each(
        &mut self,
        check: fn(&mut Member, &mut ServeContext<'_>) -> Option<CloseReason>,
    ) {
        for slot in 0..self.slots.len() {
            self.with_member(slot, |member, ctx, _| check(member, ctx));
            if slot % YIELD_EVERY == YIELD_EVERY - 1 {
                tokio::task::yield_now().await;
            }
        }
    }

    /// Tells all members to connect to other edges.
    async fn disconnect_all(&mut self) {
        let edges = self.room.shared.homes.other_edges();
        for slot in 0..self.slots.len() {
            let edges = edges.clone();
            self.with_member(slot, |member, ctx, _| {
                let retry = (reconnect_delay_ms(member.sid()), edges);
                member.close(ctx, CloseReason::Draining, Some(retry))
            });
            if slot % YIELD_EVERY == YIELD_EVERY - 1 {
                tokio::task::yield_now().await;
            }
        }
    }

    fn add_member(
        &mut self,
        member: Box<Member>,
        socket: MemberSocket,
        ahead: &[u8],
        draining: bool,
    ) {
        let slot = self.free.pop().unwrap_or_else(|| {
            self.slots.push(None);
            self.slots.len() - 1
        });
        self.generations += 1;
        self.sessions.insert(member.sid().into(), slot);
        let queue = Arc::clone(&self.ready);
        let ready = Arc::new(ReadyWaker { slot, is_queued: AtomicBool::new(false), ready: queue });
        let waker = Waker::from(Arc::clone(&ready));
        let connection =
            Box::new(Connection { member, ready, waker, generation: self.generations });
        self.slots[slot] = Some(Slot { socket, connection });
        // It may have been removed while it waited in the queue.
        let (removed, _) = self.removals_since(0);
        self.with_member(slot, |member, ctx, forward| {
            if member.is_targeted(&removed) {
                return member.close(ctx, CloseReason::Removed, None);
            }
            if draining {
                let retry = (reconnect_delay_ms(member.sid()), Vec::new());
                return member.close(ctx, CloseReason::Draining, Some(retry));
            }
            // Its token may have been revoked since it was checked.
            let closed = member.check_grant(ctx);
            let closed = closed.or_else(|| match ahead.is_empty() {
                true => None,
                false => member.take(ahead, ctx, forward),
            });
            closed.or_else(|| member.serve(ctx, forward))
        });
    }

    fn replace(&mut self, sid: &str, uid: &str) {
        let Some(&slot) = self.sessions.get(sid) else { return };
        self.with_member(slot, |member, ctx, _| {
            member.is_session(sid, uid).then(|| member.close(ctx, CloseReason::Replaced, None))?
        });
    }

    fn answer(&mut self, slot: usize, generation: u64, answer: &Server) {
        let known = self.slots.get(slot).and_then(Option::as_ref);
        if known.is_some_and(|slot| slot.connection.generation == generation) {
            self.with_member(slot, |member, ctx, _| member.answer(ctx, answer));
        }
    }

    /// Runs `act` for a member, forwards its messages to the room's task, and removes it if its connection is over.
    fn with_member(
        &mut self,
        slot: usize,
        act: impl FnOnce(
            &mut Member,
            &mut ServeContext<'_>,
            &mut dyn FnMut(Request),
        ) -> Option<CloseReason>,
    ) {
        let Some(Some(Slot { socket, connection })) = self.slots.get_mut(slot) else { return };
        let mut ctx = ServeContext {
            room: &self.room,
            socket,
            waker: &connection.waker,
            now: Instant::now(),
            scratch: &mut self.scratch,
            sent: &mut self.sent,
        };
        let mut requests = Vec::new();
        let mut closed =
            act(&mut connection.member, &mut ctx, &mut |request| requests.push(request));
        for request in requests {
            let Request { user, source, cid, action } = request;
            let refused = cid.clone();
            let is_sent = self.queue.sender.upgrade().is_some_and(|shard| {
                let generation = connection.generation;
                let reply_to = ReplyTo::Member { shard, slot, generation };
                let request = RoomRequest::Forward { reply_to, user, source, cid, action };
                self.room.requests.try_send(request).is_ok()
            });
            if !is_sent && closed.is_none() {
                closed = connection.member.refuse(&mut ctx, refused, Code::Unavailable, Some(500));
            }
        }
        match closed {
            Some(reason) => self.remove(slot, reason),
            None => socket.update(&connection.member),
        }
    }

    /// Removes a member whose connection is over.
    fn remove(&mut self, slot: usize, reason: CloseReason) {
        let Some(removed) = self.slots.get_mut(slot).and_then(Option::take) else { return };
        let member = removed.connection.member;
        self.sessions.remove(member.sid());
        if !member.is_closing() {
            self.room.shared.metrics.ended(reason);
        }
        self.room.core.lock().disconnect(self.room.now_ms(), &member.user.id);
        self.room.shared.metrics.members.dec();
        self.queue.client_left();
        self.free.push(slot);
    }
}

/// Time after which one client among many connects again, so that they do not all connect at once.
pub(crate) fn reconnect_delay_ms(sid: &str) -> u32 {
    let hash = sid
        .bytes()
        .fold(0x811c_9dc5_u32, |hash, byte| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193));
    hash % RECONNECT_PERIOD_MS
}
