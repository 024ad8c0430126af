//! The chat rooms of an edge: their members, and what these are sent.
//!
//! ```text
//!  /ws ─▶ handshake ─▶ join ─▶ shard ── requests ─▶ room task ─▶ home
//!                                ▲                      │ ▲
//!                                └── window of ticks ◀──┘ └── items, counters
//! ```
//!
//! [`join`] admits members by their credentials ([`identity`]); a [`room::shard`] serves the sockets of some of them,
//! [`http_member`] those without a WebSocket. A [`room::task`] per room keeps the link to the home ([`home_link`]) and
//! makes the ticks, whose rules are in [`core`] and [`sampler`]. A tick is rendered once ([`tick`]) and shared by all.

mod core;
mod handshake;
pub mod home_link;
mod host_gifts;
mod http_member;
mod identity;
mod join;
mod load;
mod message_limits;
mod metrics;
mod moderation;
mod moderation_queue;
mod removals;
mod room;
mod sampler;
mod tick;
mod upgrade;

use std::fmt::Debug;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::time::Duration;

use auth::Access;
use auth::limits::{ConcurrencyLimits, Limits, LogLimit, Operation};
use dashmap::DashMap;
use dashmap::mapref::entry::Entry;
use prometheus::{IntCounterVec, Registry};
use tokio::sync::{Semaphore, watch};
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use wire::events::{AddressClass, ClientInfo, ClientKind, Event, EventKind, Id};
use wire::room::User;
use wire::{Region, RoomId};

pub use self::handshake::{farewell, serve};
use self::home_link::HomeConnector;
pub use self::http_member::last_event;
pub(crate) use self::identity::GUEST_MARK;
use self::identity::Permissions;
pub use self::join::{JoinGate, JoinRejected, Requester};
use self::load::LoadLevel;
pub use self::metrics::CloseReason;
use self::metrics::Metrics;
use self::room::task::RoomTask;
use self::room::{ChatRoom, Phase, RoomRequest};
pub use self::upgrade::{Upgrade, bearer};

/// Rooms that one edge serves at a time; one more is answered "overloaded".
pub const MAX_ROOMS: usize = 20_000;
/// Time for which a first member waits for its room: a home may be recovering its past.
const OPEN_TIMEOUT: Duration = Duration::from_secs(10);
/// Rooms that guests may have opened at one node.
const MAX_GUEST_ROOMS: usize = 1_000;

/// Record of members that join and leave. Never waits; what it has no room for it drops and counts.
pub trait PresenceLog: Debug + Send + Sync + 'static {
    /// Keeps an event.
    fn note(&self, event: Event);

    /// Adds likes to the statistics of a room.
    fn count_likes(&self, room: &RoomId, likes: u32);
}

/// Conditions under which members may join.
#[derive(Debug)]
pub struct JoinPolicy {
    /// Whether they need no token in rooms without a rule.
    pub allow_guests: auth::Guests,
    /// Keys and rules by which tokens admit members.
    pub access: Arc<Access>,
    /// Connections of guests by their addresses, loopback aside.
    pub guests: Arc<ConcurrencyLimits<IpAddr>>,
    /// Rate limits for joins.
    pub limits: Arc<Limits>,
    /// The node's `tidewater_refused_total{role,reason}`: counts joins that a rate limit rejects.
    pub refused: IntCounterVec,
    /// Bound on log lines about rejected members.
    pub log_limit: Arc<LogLimit>,
}

impl JoinPolicy {
    fn admits_guests(&self, room: &RoomId) -> bool {
        self.allow_guests.may_enter(&self.access.denylist, room)
    }
}

/// Rate and amount of what members are sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RoomPace {
    /// The longest messages are collected into one frame; large rooms collect as long, small ones less.
    pub max_tick: Duration,
    /// The most messages a second shown to each member; by the room's size where nothing is said.
    pub chat_per_second: Option<u32>,
}

impl Default for RoomPace {
    /// No limits: the size of the room alone decides.
    fn default() -> Self {
        Self { max_tick: Duration::MAX, chat_per_second: None }
    }
}

/// Settings of an edge's chat rooms.
#[derive(Debug)]
pub struct Config {
    /// Conditions under which members may join.
    pub policy: JoinPolicy,
    /// Rate and amount of what members are sent.
    pub pace: RoomPace,
    /// Region of this edge.
    pub region: Region,
    /// Record of members that join and leave.
    pub presence_log: Option<Arc<dyn PresenceLog>>,
    /// Shards per room at most.
    pub max_shards: usize,
    /// Source of the CPU and memory use of the process.
    pub admission: overload::Admission,
}

/// The life of the node that the rooms are part of.
#[derive(Debug)]
pub struct Lifecycle {
    /// Cancelled when the node shuts down: members are told to go elsewhere.
    pub drain: CancellationToken,
    /// Cancelled when nothing may be finished any more.
    pub abort: CancellationToken,
    /// Whether members should use other edges.
    pub leaving: watch::Receiver<bool>,
    /// Tasks that a shutdown waits for.
    pub tasks: TaskTracker,
}

/// Source of a member's connection, as far as it is kept.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ClientSource {
    /// The client's address.
    pub address: IpAddr,
    /// Its platform.
    pub client: ClientKind,
}

/// Reasons why a room cannot be joined at this edge.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum RoomUnavailable {
    /// The room is not open, and this client may not open it.
    NotOpen,
    /// Its home cannot be reached now, or this edge has too many rooms.
    Temporarily,
}

/// All chat rooms of an edge.
pub struct ChatRooms {
    homes: Arc<dyn HomeConnector>,
    metrics: Metrics,
    policy: JoinPolicy,
    pace: RoomPace,
    region: Region,
    presence_log: Option<Arc<dyn PresenceLog>>,
    drain: CancellationToken,
    abort: CancellationToken,
    leaving: watch::Receiver<bool>,
    tasks: TaskTracker,
    incarnation: u64,
    rooms: DashMap<RoomId, Arc<ChatRoom>>,
    /// A [`LoadLevel`].
    load_level: AtomicU8,
    /// Places of rejected sockets that may still answer.
    lingering: Semaphore,
    max_shards: usize,
}

impl ChatRooms {
    /// Rooms whose homes are reached by `homes`. Must be called within a tokio runtime.
    ///
    /// # Errors
    /// When the registry already has metrics of chat rooms.
    pub fn new(
        config: Config,
        homes: Arc<dyn HomeConnector>,
        lifecycle: Lifecycle,
        registry: &Registry,
    ) -> Result<Arc<Self>, prometheus::Error> {
        let Config { policy, pace, region, presence_log, max_shards, admission } = config;
        let Lifecycle { drain, abort, leaving, tasks } = lifecycle;
        let rooms = Arc::new(Self {
            homes,
            metrics: Metrics::register(registry)?,
            policy,
            pace,
            region,
            presence_log,
            drain,
            abort,
            leaving,
            tasks,
            incarnation: rand::random(),
            rooms: DashMap::new(),
            load_level: AtomicU8::new(LoadLevel::Normal as u8),
            lingering: Semaphore::new(handshake::MAX_LINGERING),
            max_shards,
        });
        rooms.tasks.spawn(load::monitor(Arc::clone(&rooms), admission));
        Ok(rooms)
    }

    /// The room, connected to its home.
    async fn open_room(
        self: &Arc<Self>,
        id: &RoomId,
        opener: IpAddr,
        permissions: Permissions,
    ) -> Result<Arc<ChatRoom>, RoomUnavailable> {
        let room = self.room(id, opener)?;
        let mut may_retry = permissions.opens && !room.is_named.swap(true, Ordering::AcqRel);
        loop {
            let mut phase = room.phase.subscribe();
            let known = phase.wait_for(|phase| *phase != Phase::Connecting);
            let known = timeout(OPEN_TIMEOUT, known).await;
            let known = known.ok().and_then(Result::ok).map(|phase| *phase);
            match known {
                Some(Phase::Connected) => return Ok(room),
                // The members before were not allowed to open it; this one is.
                Some(Phase::NotOpen) if may_retry => {
                    may_retry = false;
                    room.phase.send_replace(Phase::Connecting);
                    if room.requests.send(RoomRequest::OpenRoom).await.is_err() {
                        return Err(RoomUnavailable::Temporarily);
                    }
                }
                Some(Phase::NotOpen) => return Err(RoomUnavailable::NotOpen),
                _ => return Err(RoomUnavailable::Temporarily),
            }
        }
    }

    fn room(
        self: &Arc<Self>,
        id: &RoomId,
        opener: IpAddr,
    ) -> Result<Arc<ChatRoom>, RoomUnavailable> {
        if let Some(room) = self.rooms.get(id) {
            return Ok(Arc::clone(&room));
        }
        if self.rooms.len() >= MAX_ROOMS || self.drain.is_cancelled() {
            return Err(RoomUnavailable::Temporarily);
        }
        match self.rooms.entry(id.clone()) {
            Entry::Occupied(known) => Ok(Arc::clone(known.get())),
            Entry::Vacant(free) => {
                let (room, requests) = ChatRoom::new(self, id, opener);
                free.insert(Arc::clone(&room));
                self.metrics.rooms.inc();
                self.tasks.spawn(RoomTask::new(Arc::clone(&room), requests).run());
                Ok(room)
            }
        }
    }

    /// Removes a room whose task has ended.
    fn remove_room(&self, room: &Arc<ChatRoom>) {
        if self.rooms.remove_if(&room.id, |_, known| Arc::ptr_eq(known, room)).is_some() {
            self.metrics.rooms.dec();
        }
        room.phase.send_if_modified(|phase| {
            let waits = *phase == Phase::Connecting;
            if waits {
                *phase = Phase::Closed;
            }
            waits
        });
    }

    /// Whether a client at this address may open one more room that no token of its own names.
    fn may_open(&self, opener: IpAddr) -> bool {
        if self.rooms.len() > MAX_GUEST_ROOMS {
            return false;
        }
        let limits = &self.policy.limits;
        limits.charge(Operation::Open, &[limits.address(opener)], Instant::now()).is_ok()
    }

    /// Whether rooms are served less for want of CPU or memory: video comes first.
    fn is_reduced(&self) -> bool {
        self.load_level.load(Ordering::Relaxed) >= LoadLevel::Reduced as u8
    }

    /// Whether the node is too short of CPU or memory for new members.
    #[must_use]
    pub fn is_overloaded(&self) -> bool {
        self.load_level.load(Ordering::Relaxed) >= LoadLevel::Rejecting as u8
    }

    fn set_load_level(&self, level: LoadLevel) {
        self.metrics.load_level.set(level as i64);
        if self.load_level.swap(level as u8, Ordering::Relaxed) != level as u8 {
            tracing::info!(?level, "chat load level changed");
        }
    }

    fn now_unix_ms(&self) -> u64 {
        base::clock::unix_ms()
    }

    /// Whether members should join at another edge. Where there is none, they may stay.
    #[must_use]
    pub fn is_draining(&self) -> bool {
        *self.leaving.borrow() && self.homes.has_other_edges()
    }

    /// Resolves when members are to go elsewhere, once for each drain.
    async fn drain_requested(&self, leaving: &mut watch::Receiver<bool>) {
        loop {
            if leaving.changed().await.is_err() {
                std::future::pending::<()>().await;
            }
            if *leaving.borrow_and_update() && self.homes.has_other_edges() {
                return;
            }
        }
    }

    /// Records that a member joined or left.
    fn record_presence(&self, room: &RoomId, kind: EventKind, user: &User, source: ClientSource) {
        let Some(log) = &self.presence_log else { return };
        log.note(Event {
            kind,
            at_unix_ms: self.now_unix_ms(),
            room: Some(room.clone()),
            user: Id::clip(&user.id),
            client_info: self.client_info(source),
            detail: Default::default(),
        });
    }

    /// Source of a member's connection, for the records.
    fn client_info(&self, ClientSource { address, client }: ClientSource) -> ClientInfo {
        ClientInfo { region: self.region.clone(), client, address: AddressClass::of(address) }
    }
}
