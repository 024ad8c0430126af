//! The handle with which the other roles use the control plane, in its process or elsewhere.
//!
//! In: calls of origin, edge and admin. Out: answers of whichever control node can give them, the
//! node table, and the whereabouts of watched rooms. Behind it, one task keeps the node registered
//! and heartbeating, one keeps a watch stream. Retries live here and nowhere else: jittered,
//! within a deadline, through another control node each time, following hints to the leader.
//!
//! Does not remember answers: what a role knows of a room's place it has from a watch.

mod api_tokens;
mod clock;
mod compat;
mod conditions;
mod denylist;
mod facts;
mod heartbeat;
mod join_tokens;
mod keys;
mod lag;
pub(crate) mod link;
mod membership;
mod records;
mod rooms;
mod route;
mod sources;
mod subscribers;
mod watch;

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU16, AtomicU32, AtomicU64, Ordering};
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::Instant;
use wire::control::{
    ClusterStatus, Conditions, Disk, Grant, KeyId, KeyInfo, Load, Location, NodeSpec, Refusal,
    Request, Response,
};
use wire::{Epoch, Links, NodeId, Region, RoomId};

pub use conditions::ConditionTable;
pub use heartbeat::Registration;
pub use keys::NewKey;
pub use rooms::{RecordWatch, RoomWatch};
pub use route::Router;
#[cfg(feature = "sim")]
pub(crate) use route::{MAX_LOADS_AGE, choose};
pub use sources::SourceList;
#[cfg(feature = "sim")]
pub(crate) use subscribers::{REPORT_INTERVAL, SubscriberReporter};
pub use subscribers::{SubscriberCounts, SubscriberGuard};
pub use watch::NodeTable;

use crate::Error;
use crate::metrics::Metrics;
use crate::moves::Moves;
use crate::server::Core;
use auth::revoked_key;
use link::{ControlLink, Recipient};

/// Settings of a client.
#[derive(Debug, Clone)]
pub struct ClientConfig {
    /// This node, as it shall stand in the node table. [`fresh_incarnation`] makes its incarnation.
    pub spec: NodeSpec,
    /// All control nodes and their addresses.
    pub control: Vec<(NodeId, SocketAddr)>,
    /// The wall clock that is compared with those of other nodes: [`crate::unix_ms`], unless a test has a
    /// node whose clock is off.
    pub unix_ms: fn() -> u64,
}

/// An incarnation for this start of the process.
#[must_use]
pub fn fresh_incarnation() -> u64 {
    rand::random()
}

/// A handle on the control plane. Clones are the same handle; the last one dropped ends its tasks.
#[derive(Clone)]
pub struct Client {
    shared: Arc<Shared>,
    _tasks: Arc<JoinSet<()>>,
}

/// State shared by the handle and its tasks.
pub(crate) struct Shared {
    link: ControlLink,
    spec: NodeSpec,
    unix_ms: fn() -> u64,
    load: Arc<LoadCell>,
    own_conditions: tokio::sync::watch::Sender<Conditions>,
    conditions: parking_lot::Mutex<ConditionTable>,
    facts: facts::Replica,
    rooms: rooms::Registry,
    nodes: tokio::sync::watch::Sender<Arc<NodeTable>>,
    sources: tokio::sync::watch::Sender<SourceList>,
    /// The log index up to which the leader had applied at the last heartbeat; without one, any control node.
    leader_revision: AtomicU64,
    /// See [`Client::joined_at`].
    joined_at: std::sync::OnceLock<u64>,
    currency: parking_lot::Mutex<lag::Currency>,
    registration: tokio::sync::watch::Sender<Registration>,
    /// Why the leader has last rejected the registration.
    rejection: parking_lot::Mutex<Option<String>>,
    denylist: Arc<auth::Denylist>,
    record_support: records::SupportCache,
    subscribers: SubscriberCounts,
    /// The moves that this node has requested, by the time since `started`.
    moves: parking_lot::Mutex<Moves>,
    started: Instant,
    /// Time of the last message from a control node elsewhere.
    last_contact: parking_lot::Mutex<Instant>,
    /// See [`Client::clock_checked`].
    is_clock_checked: tokio::sync::watch::Sender<bool>,
    /// See [`Client::suspect`].
    suspected: tokio::sync::watch::Sender<Option<NodeId>>,
    /// The last control node that did not respond to a heartbeat while another one led.
    unresponsive: tokio::sync::watch::Sender<Option<NodeId>>,
}

impl Shared {
    fn state_age(&self) -> Duration {
        self.currency.lock().current_at.elapsed()
    }

    fn note_contact(&self) {
        *self.last_contact.lock() = Instant::now();
    }
}

/// Load of this node, written by its roles and sent with each heartbeat.
#[derive(Debug, Default)]
pub struct LoadCell {
    /// Rooms this node is home of.
    pub rooms: AtomicU32,
    /// Viewers this node serves.
    pub viewers: AtomicU32,
    /// Bits per second this node sends.
    pub egress_bps: AtomicU64,
    /// Share of all its cores in use, in thousandths.
    pub cpu_permille: AtomicU16,
    /// One past the highest media sequence number this node has made or shown, of any room. Raise
    /// it with [`LoadCell::raise_head`].
    pub head_msn: AtomicU64,
    /// Whether all CPU is reported as in use, for a leader that does not know conditions.
    reports_full: AtomicBool,
}

impl LoadCell {
    /// Takes note that media sequence numbers below `next_msn` have been made or shown here, so that
    /// no room that loses its past starts below them.
    pub fn raise_head(&self, next_msn: u64) {
        self.head_msn.fetch_max(next_msn, Ordering::Relaxed);
    }

    fn read(&self) -> Load {
        Load {
            rooms: self.rooms.load(Ordering::Relaxed),
            viewers: self.viewers.load(Ordering::Relaxed),
            egress_bps: self.egress_bps.load(Ordering::Relaxed),
            cpu_permille: match self.reports_full.load(Ordering::Relaxed) {
                true => 1000,
                false => self.cpu_permille.load(Ordering::Relaxed),
            },
            head_msn: self.head_msn.load(Ordering::Relaxed),
        }
    }
}

impl Client {
    /// A client of control nodes elsewhere. Registers this node and keeps it alive in the node
    /// table. Needs a Tokio runtime around it.
    ///
    /// # Errors
    /// [`Error::NoControl`] without a control node.
    pub fn connect(config: ClientConfig, links: Links, metrics: Metrics) -> Result<Self, Error> {
        Self::start(config, links, metrics, None)
    }

    pub(crate) fn start(
        config: ClientConfig,
        links: Links,
        metrics: Metrics,
        local: Option<Core>,
    ) -> Result<Self, Error> {
        if config.control.is_empty() {
            return Err(Error::NoControl);
        }
        let shared = Arc::new(Shared {
            link: ControlLink::new(config.spec.id.clone(), config.control, links, local, metrics),
            spec: config.spec,
            unix_ms: config.unix_ms,
            load: Arc::default(),
            own_conditions: tokio::sync::watch::Sender::default(),
            conditions: parking_lot::Mutex::default(),
            facts: facts::Replica::default(),
            rooms: rooms::Registry::default(),
            nodes: tokio::sync::watch::Sender::default(),
            sources: tokio::sync::watch::Sender::default(),
            leader_revision: AtomicU64::new(0),
            joined_at: std::sync::OnceLock::new(),
            currency: parking_lot::Mutex::new(lag::Currency::new(Instant::now())),
            registration: tokio::sync::watch::Sender::default(),
            rejection: parking_lot::Mutex::default(),
            denylist: Arc::new(auth::Denylist::unknown()),
            record_support: records::SupportCache::default(),
            subscribers: SubscriberCounts::default(),
            moves: parking_lot::Mutex::default(),
            started: Instant::now(),
            last_contact: parking_lot::Mutex::new(Instant::now()),
            is_clock_checked: tokio::sync::watch::Sender::default(),
            suspected: tokio::sync::watch::Sender::default(),
            unresponsive: tokio::sync::watch::Sender::default(),
        });
        let mut tasks = JoinSet::new();
        tasks.spawn(heartbeat::run(Arc::clone(&shared)));
        tasks.spawn(watch::run(Arc::clone(&shared)));
        tasks.spawn(watch::export_age(Arc::clone(&shared)));
        tasks.spawn(subscribers::run(Arc::clone(&shared)));
        tasks.spawn(records::report_space(Arc::clone(&shared)));
        tasks.spawn(clock::run(Arc::clone(&shared)));
        tasks.spawn(conditions::run(Arc::clone(&shared)));
        tasks.spawn(facts::run(Arc::clone(&shared)));
        tasks.spawn(membership::run(Arc::clone(&shared)));
        Ok(Self { shared, _tasks: Arc::new(tasks) })
    }

    /// Activates the room if it is not, and says where it lives. Idempotent: a room that is placed
    /// keeps its grant. `ingest` is the node that has the publisher; it is preferred as home.
    ///
    /// # Errors
    /// [`Error::Refused`] with `NoHome` while no origin is up; [`Error::TimedOut`].
    pub async fn claim(&self, room: &RoomId, ingest: &NodeId) -> Result<Grant, Error> {
        let request = Request::Claim { room: room.clone(), ingest: ingest.clone() };
        self.wait_registered().await?;
        match self.shared.link.request(request, Recipient::Leader).await? {
            Response::Grant(grant) => Ok(grant),
            _ => Err(Error::Unexpected { request: "claim" }),
        }
    }

    /// Whether `epoch` is still the room's, by the leader and a majority.
    ///
    /// # Errors
    /// [`Error::TimedOut`] while there is no leader.
    pub async fn confirm(&self, room: &RoomId, epoch: Epoch) -> Result<bool, Error> {
        let request = Request::Confirm { room: room.clone(), epoch };
        self.wait_registered().await?;
        self.request_bool(request, "confirm").await
    }

    /// The home of the room, as any control node knows it. One that lags behind the leader's last heartbeat is not
    /// believed when it says "nowhere".
    ///
    /// # Errors
    /// [`Error::TimedOut`] if no control node answers.
    pub async fn locate(&self, room: &RoomId) -> Result<Location, Error> {
        let location = self.locate_at(room, Recipient::Any).await?;
        let lags = location.revision < self.shared.leader_revision.load(Ordering::Relaxed);
        if location.placement.is_none() && lags {
            return self.locate_at(room, Recipient::LeaderFirst).await;
        }
        Ok(location)
    }

    /// The home of the room, as the leader knows it, if it answers: for a node that was told of a grant sooner than
    /// the control node beside it.
    ///
    /// # Errors
    /// As [`Client::locate`].
    pub async fn locate_first(&self, room: &RoomId) -> Result<Location, Error> {
        self.locate_at(room, Recipient::LeaderFirst).await
    }

    async fn locate_at(&self, room: &RoomId, to: Recipient) -> Result<Location, Error> {
        match self.shared.link.request(Request::Locate { room: room.clone() }, to).await? {
            Response::Location(location) => Ok(location),
            _ => Err(Error::Unexpected { request: "locate" }),
        }
    }

    /// Reports that a node has stopped responding in another role. If it is the control node in use, requests and the
    /// watch leave it without waiting for their own time limits, so that this node learns of a failover with the others.
    pub fn suspect(&self, node: &NodeId, address: SocketAddr) {
        if self.shared.link.local(node).is_none() {
            self.shared.link.note_failure(&(node.clone(), address), String::new());
            self.shared.suspected.send_replace(Some(node.clone()));
        }
    }

    /// Resolves when the leader declares a node down, which is seconds before a connection to it times out. Never
    /// resolves for a node that is down already: this table may be older than its return.
    pub async fn goes_down(&self, node: &NodeId) {
        let is_down = |table: &Arc<NodeTable>| {
            table.get(node).is_some_and(|row| row.state == wire::control::NodeState::Down)
        };
        let mut nodes = self.nodes();
        let was_down = is_down(&nodes.borrow());
        if was_down || nodes.wait_for(is_down).await.is_err() {
            std::future::pending::<()>().await;
        }
    }

    /// Resolves when this node learns that it was removed from the cluster.
    pub async fn removed(&self) {
        // The sender lives in `self`.
        let _ = self.registration().wait_for(|registration| registration.is_removed).await;
    }

    /// The node table, kept up to date.
    #[must_use]
    pub fn nodes(&self) -> tokio::sync::watch::Receiver<Arc<NodeTable>> {
        self.shared.nodes.subscribe()
    }

    /// Registration of this node with the control plane.
    #[must_use]
    pub fn registration(&self) -> tokio::sync::watch::Receiver<Registration> {
        self.shared.registration.subscribe()
    }

    /// The leader's revision at the first heartbeat of this process. No earlier process of the node knew a later grant.
    #[must_use]
    pub fn joined_at(&self) -> Option<u64> {
        self.shared.joined_at.get().copied()
    }

    /// The cluster that this node is in, once a leader has answered.
    #[must_use]
    pub fn cluster(&self) -> Option<wire::ClusterId> {
        self.shared.registration.borrow().cluster
    }

    /// Time since the last answer of any control node, leader or not. Zero on a control node.
    #[must_use]
    pub fn silence(&self) -> Duration {
        match self.shared.link.local(self.node()) {
            Some(_) => Duration::ZERO,
            None => self.shared.last_contact.lock().elapsed(),
        }
    }

    /// Time since the watched state was last known to have everything that the leader had. Normally under a second.
    #[must_use]
    pub fn state_age(&self) -> Duration {
        self.shared.state_age()
    }

    /// A time limit for a call of this client: `base` plus an allowance for the round trips to the control nodes.
    #[must_use]
    pub fn patience(&self, base: Duration) -> Duration {
        self.shared.link.patience(base)
    }

    /// Load of this node; the roles write it.
    #[must_use]
    pub fn load(&self) -> Arc<LoadCell> {
        Arc::clone(&self.shared.load)
    }

    /// To which regions this node sends rooms; the roles write it.
    #[must_use]
    pub fn subscribers(&self) -> &SubscriberCounts {
        &self.shared.subscribers
    }

    /// This node.
    #[must_use]
    pub fn node(&self) -> &NodeId {
        &self.shared.spec.id
    }

    /// The control node that this one takes for the leader.
    #[must_use]
    pub fn leader(&self) -> NodeId {
        self.shared.link.target(Recipient::Leader).0
    }

    /// The number that tells this process from earlier ones of its node.
    #[must_use]
    pub fn incarnation(&self) -> u64 {
        self.shared.spec.incarnation
    }

    /// Region of this node.
    #[must_use]
    pub fn region(&self) -> &Region {
        &self.shared.spec.region
    }

    /// Removes an idle room, if `epoch` is still its epoch. As [`Client::release_at`] without a
    /// number.
    ///
    /// # Errors
    /// [`Error::Refused`] with `StaleEpoch` if the room has moved; [`Error::TimedOut`].
    pub async fn release(&self, room: &RoomId, epoch: Epoch) -> Result<(), Error> {
        self.release_at(room, epoch, 0).await
    }

    /// Removes an idle room, if `epoch` is still its epoch. `next_msn` is one past the highest
    /// media sequence number the room used; a later activation starts at or above it.
    ///
    /// # Errors
    /// As [`Client::release`].
    pub async fn release_at(
        &self,
        room: &RoomId,
        epoch: Epoch,
        next_msn: u64,
    ) -> Result<(), Error> {
        let request = Request::Release { room: room.clone(), epoch, next_msn };
        self.request_done(request, "release").await
    }

    /// Makes a publish key for the room. The secret exists only in what this returns.
    ///
    /// # Errors
    /// [`Error::Refused`] with `Overloaded` if the room has too many; [`Error::TimedOut`].
    pub async fn create_key(&self, room: &RoomId) -> Result<NewKey, Error> {
        let key = NewKey::random()?;
        let request =
            Request::CreateKey { id: key.id, room: room.clone(), hash: keys::hash(&key.key) };
        self.request_done(request, "create key").await?;
        Ok(key)
    }

    /// Up to `limit` publish keys after `after`, of one room or of all.
    ///
    /// # Errors
    /// [`Error::TimedOut`].
    pub async fn list_keys(
        &self,
        room: Option<&RoomId>,
        after: Option<KeyId>,
        limit: u16,
    ) -> Result<Vec<KeyInfo>, Error> {
        let request = Request::ListKeys { room: room.cloned(), after, limit };
        match self.shared.link.request(request, Recipient::Leader).await? {
            Response::Keys(keys) => Ok(keys),
            _ => Err(Error::Unexpected { request: "list keys" }),
        }
    }

    /// Forgets a publish key, and ends the pushes that it let in, on all nodes. True if there was one.
    ///
    /// # Errors
    /// [`Error::TimedOut`].
    pub async fn revoke_key(&self, id: KeyId) -> Result<bool, Error> {
        let (on, denial) = revoked_key(id);
        if let Err(error) = self.set_denial(&on, Some(denial)).await {
            // The key matters more: without it the encoder does not come back.
            tracing::warn!(key = %id, %error, "cannot end the pushes of a revoked key");
        }
        match self.request_done(Request::RevokeKey { id }, "revoke key").await {
            Ok(()) => Ok(true),
            Err(Error::Refused(Refusal::UnknownKey(_))) => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Whether `key` opens the room to a publisher. Only its hash leaves this process, and it is
    /// compared in constant time.
    ///
    /// # Errors
    /// [`Error::TimedOut`] while there is no leader: a key is never taken for good on old news.
    pub async fn check_key(&self, room: &RoomId, key: &str) -> Result<bool, Error> {
        let request = Request::CheckKey { room: room.clone(), hash: keys::hash(key) };
        self.request_bool(request, "check key").await
    }

    /// The control nodes that did not respond to this node's last heartbeats, with their addresses and the errors.
    #[must_use]
    pub fn unreachable_control_nodes(&self) -> Option<String> {
        self.shared.link.unreachable()
    }

    /// The reason for which the leader has last rejected this node's registration.
    #[must_use]
    pub fn rejection(&self) -> Option<String> {
        self.shared.rejection.lock().clone()
    }

    /// The state of the control plane: the leader's view, or, without a leader, any control node's.
    ///
    /// # Errors
    /// [`Error::TimedOut`] if no control node answers.
    pub async fn status(&self) -> Result<ClusterStatus, Error> {
        match self.shared.link.request(Request::Status, Recipient::LeaderFirst).await? {
            Response::Status(status) => Ok(status),
            _ => Err(Error::Unexpected { request: "status" }),
        }
    }

    /// Asks one control node, once, what its control store holds. The caller sets the timeout.
    ///
    /// # Errors
    /// The outer one if the node cannot be reached, the inner one if it refuses.
    pub async fn probe(
        &self,
        node: &NodeId,
        addr: SocketAddr,
    ) -> Result<Result<Disk, Refusal>, wire::Error> {
        let link = &self.shared.link;
        let response = match link.local(node) {
            Some(core) => core.handle(node, Request::Probe).await,
            None => link::request_once(link.links(), node, addr, Request::Probe).await?,
        };
        Ok(response.and_then(|response| match response {
            Response::Probe(disk) => Ok(disk),
            _ => Err(Refusal::Invalid("unexpected response to a probe".to_owned())),
        }))
    }

    /// Up to `limit` placed rooms after `after`, by name. Fewer than asked for means no more.
    ///
    /// # Errors
    /// [`Error::TimedOut`] if no control node answers.
    pub async fn rooms(&self, after: Option<&RoomId>, limit: u16) -> Result<Vec<Grant>, Error> {
        let request = Request::Rooms { after: after.cloned(), limit };
        match self.shared.link.request(request, Recipient::Any).await? {
            Response::Rooms { rooms, .. } => Ok(rooms),
            _ => Err(Error::Unexpected { request: "rooms" }),
        }
    }

    /// Moves a room to a node, or to the best other one.
    ///
    /// # Errors
    /// [`Error::Refused`] if the room or node is unknown or the node cannot take it.
    pub async fn place(&self, room: &RoomId, to: Option<&NodeId>) -> Result<Grant, Error> {
        // A failover or a drain that is committed first leaves the command without effect.
        for _ in 0..2 {
            let request = Request::Place { room: room.clone(), to: to.cloned() };
            match self.request_move(room, request).await? {
                Response::Grant(grant) if to.is_some_and(|to| *to != grant.home) => {}
                Response::Grant(grant) => return Ok(grant),
                _ => return Err(Error::Unexpected { request: "place" }),
            }
        }
        Err(Refusal::Conflict(format!("room {room} is moving; try again")).into())
    }

    /// As [`Self::place`], but only while the room is held under `epoch`.
    ///
    /// # Errors
    /// [`Refusal::StaleEpoch`] by [`Error::Refused`] if it has moved since; else as [`Self::place`].
    pub async fn move_from(
        &self,
        room: &RoomId,
        to: Option<&NodeId>,
        epoch: Epoch,
    ) -> Result<Grant, Error> {
        let request = Request::Move { room: room.clone(), to: to.cloned(), epoch };
        match self.request_move(room, request).await? {
            Response::Grant(grant) if to.is_some_and(|to| *to != grant.home) => {
                Err(Refusal::StaleEpoch { current: Some(grant.epoch) }.into())
            }
            Response::Grant(grant) => Ok(grant),
            _ => Err(Error::Unexpected { request: "move" }),
        }
    }

    /// Sends the request once the last move of the room that this node requested has ended.
    async fn request_move(&self, room: &RoomId, request: Request) -> Result<Response, Error> {
        let Shared { link, moves, started, .. } = &*self.shared;
        let remaining = moves.lock().remaining(room, started.elapsed());
        tokio::time::sleep(remaining).await;
        let asked = started.elapsed();
        let response = link.request(request, Recipient::Leader).await?;
        moves.lock().begin(room, asked, link.longest_allowance());
        Ok(response)
    }

    /// Removes a room whatever its epoch.
    ///
    /// # Errors
    /// [`Error::TimedOut`].
    pub async fn remove_room(&self, room: &RoomId) -> Result<(), Error> {
        self.request_done(Request::Remove { room: room.clone() }, "remove room").await
    }

    /// Begins or ends the draining of a node: it takes no new room and its rooms move away. A
    /// restart of the node ends it, too.
    ///
    /// # Errors
    /// [`Error::Refused`] if the node is unknown or down.
    pub async fn drain(&self, node: &NodeId, draining: bool) -> Result<(), Error> {
        self.request_done(Request::Drain { node: node.clone(), draining }, "drain").await
    }

    /// Admits a control node to the Raft group; it catches up and votes by itself afterwards. A
    /// wiped one is admitted under a new raft id in its own place.
    ///
    /// # Errors
    /// [`Error::Refused`]; [`Error::TimedOut`].
    pub async fn add_member(&self, node: &NodeId, addr: SocketAddr) -> Result<u64, Error> {
        let request = Request::AddMember { node: node.clone(), addr };
        match self.shared.link.request(request, Recipient::Leader).await? {
            Response::Member { raft_id } => Ok(raft_id),
            _ => Err(Error::Unexpected { request: "add member" }),
        }
    }

    /// Lists a node that the cluster has forgotten again, without roles, so that it can be removed.
    ///
    /// # Errors
    /// [`Error::Refused`] under a leader of an older release; [`Error::TimedOut`].
    pub async fn recall_node(&self, node: &NodeId) -> Result<(), Error> {
        self.refresh_facts().await?;
        let leader = self.nodes().borrow().get(&self.leader()).map(|row| row.spec.versions.control);
        if leader.is_none_or(|version| version < wire::version::V0_3) {
            return Err(Refusal::Conflict("the leader runs an older release".to_owned()).into());
        }
        match self.request_done(Request::Recall { node: node.clone() }, "recall node").await {
            Err(Error::Refused(Refusal::Removed(_))) => Ok(()),
            result => result,
        }
    }

    /// Removes a node for good: from the Raft group and the node table. It must have no rooms.
    ///
    /// # Errors
    /// [`Error::Refused`]; [`Error::TimedOut`].
    pub async fn remove_node(&self, node: &NodeId) -> Result<(), Error> {
        match self.request_done(Request::RemoveNode { node: node.clone() }, "remove node").await {
            // A node that removes itself loses its connection, and perhaps the response.
            Err(Error::Refused(Refusal::Removed(removed))) if removed == *node => Ok(()),
            result => result,
        }
    }

    /// Hands leadership to a voter, or to the one that is furthest. Returns once that one leads.
    ///
    /// # Errors
    /// [`Error::Refused`]; [`Error::TimedOut`] if leadership did not pass.
    pub async fn transfer_leader(&self, to: Option<&NodeId>) -> Result<(), Error> {
        self.request_done(Request::TransferLeader { to: to.cloned() }, "transfer leader").await
    }

    /// The transcoders that the leader names for a room at home here, the best first.
    ///
    /// # Errors
    /// [`Error::TimedOut`] without a leader.
    pub async fn transcoders(&self, room: &RoomId) -> Result<Vec<(NodeId, SocketAddr)>, Error> {
        let request = Request::Transcoders { room: room.clone() };
        match self.shared.link.request(request, Recipient::Leader).await? {
            Response::Transcoders(nodes) => Ok(nodes),
            _ => Err(Error::Unexpected { request: "transcoders" }),
        }
    }

    /// Load of each edge by its last heartbeat to the leader.
    ///
    /// # Errors
    /// [`Error::TimedOut`] while there is no leader.
    pub async fn loads(&self) -> Result<Vec<(NodeId, Load)>, Error> {
        match self.shared.link.request(Request::Loads, Recipient::Leader).await? {
            Response::Loads(loads) => Ok(loads),
            _ => Err(Error::Unexpected { request: "loads" }),
        }
    }

    /// Sets a cluster-wide setting, or clears it.
    ///
    /// # Errors
    /// [`Error::Refused`] if it is too long; [`Error::TimedOut`].
    pub async fn set(&self, name: &str, value: Option<&str>) -> Result<(), Error> {
        let request = Request::Set { name: name.to_owned(), value: value.map(str::to_owned) };
        self.request_done(request, "set").await
    }

    /// The cluster-wide settings.
    ///
    /// # Errors
    /// [`Error::TimedOut`].
    pub async fn settings(&self) -> Result<Vec<(String, String)>, Error> {
        match self.shared.link.request(Request::Settings, Recipient::Leader).await? {
            Response::Settings(settings) => Ok(settings),
            _ => Err(Error::Unexpected { request: "settings" }),
        }
    }

    /// Waits until this start of the node is in the node table. Before that, the control plane may
    /// still answer with grants of its former life, whose contents died with it.
    async fn wait_registered(&self) -> Result<(), Error> {
        let mut registration = self.shared.registration.subscribe();
        let settled = registration
            .wait_for(|registration| registration.is_registered || registration.is_removed);
        match tokio::time::timeout(link::REQUEST_TIMEOUT, settled).await {
            Ok(Ok(registration)) if registration.is_removed => {
                Err(Refusal::Removed(self.node().clone()).into())
            }
            Ok(_) => Ok(()),
            Err(_) => Err(Error::TimedOut {
                after: link::REQUEST_TIMEOUT,
                last: "this node is not registered yet".to_owned(),
            }),
        }
    }

    async fn request_done(&self, request: Request, name: &'static str) -> Result<(), Error> {
        match self.shared.link.request(request, Recipient::Leader).await? {
            Response::Done => Ok(()),
            _ => Err(Error::Unexpected { request: name }),
        }
    }

    async fn request_bool(&self, request: Request, name: &'static str) -> Result<bool, Error> {
        match self.shared.link.request(request, Recipient::Leader).await? {
            Response::Bool(value) => Ok(value),
            _ => Err(Error::Unexpected { request: name }),
        }
    }
}

impl std::fmt::Debug for Client {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Client").field("node", &self.shared.spec.id).finish_non_exhaustive()
    }
}
