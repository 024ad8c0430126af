//! Upstreams: one subscription per room to its home or a regional relay, however many viewers ask.
//!
//! In: demand for rooms, of viewers and of edges to which this one relays them. Out: a [`Feed`] per room, kept filled
//! by a [`link`] task that finds the home, subscribes, follows moves and resumes after a loss. A room that placement
//! does not know is remembered for a moment, and watched, so that polls of it cost the control plane nothing and its
//! first publish is seen at once.

mod arbiter;
mod choice;
mod demand;
mod detour;
mod directory;
mod downlink;
mod fetch;
mod link;
mod recorder;
mod regional_relay;
mod registrar;
mod served;
mod session;
mod sink;
mod viewers;
mod webrtc;
mod withdrawal;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use dashmap::DashMap;
use dashmap::mapref::entry::Entry;
use futures_util::future::BoxFuture;
use media::feed::{Feed, Limits};
use parking_lot::Mutex;
use prometheus::IntCounter;
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use wire::audience::Count;
use wire::control::NodeInfo;
use wire::node_api::RoomReport;
use wire::webrtc::{Opus, Response, Signal};
use wire::{FeedId, NodeId, Region, RoomId};

use choice::{RelayRole, Target};
use directory::Directory;
pub use registrar::Registrar;
use withdrawal::is_withdrawn;

use crate::room::{Offer, OpenError, RoomState, RoomSummary, Source, Subscription};
use wire::links::Links;
use wire::service::Service;
use wire::trace::Tracer;

/// Rooms that placement does not know and that are remembered as such. One more is looked up anew
/// at every request.
pub const MAX_UNKNOWN: usize = 10_000;

/// Time for which an unknown room is remembered. It is watched meanwhile.
pub const UNKNOWN_TTL: Duration = Duration::from_secs(3);

/// Time for which a first request for a known room waits for its feed.
pub const OPEN_TIMEOUT: Duration = Duration::from_secs(10);

/// Rooms one edge carries at a time; one more is answered "unavailable".
pub const MAX_ROOMS: usize = 20_000;

/// Most edges offered to a viewer.
const MAX_OFFERED: usize = 3;

/// The answer for a room that cannot be had now.
const UNAVAILABLE: OpenError = OpenError::Unavailable { retry_after: Duration::from_secs(1) };

/// The rooms that this edge is subscribed to.
#[derive(Debug, Clone)]
pub struct Upstreams {
    inner: Arc<Inner>,
}

#[derive(Debug)]
struct Inner {
    client: cluster::Client,
    links: Links,
    limits: Limits,
    tracer: Tracer,
    rooms: DashMap<FeedId, Arc<Slot>>,
    unknown: AtomicUsize,
    served: Mutex<served::ServedEpochs>,
    sinks: Arc<sink::Sinks>,
    next_subscription: AtomicU64,
    /// Bytes of media passed on to other edges.
    relayed: IntCounter,
    /// The next number for a subscriber among those edges.
    next_subscriber: Arc<AtomicU64>,
    shutdown: CancellationToken,
    tasks: TaskTracker,
    /// Live rooms of the cluster.
    directory: Directory,
    demands: demand::Demands,
    slow_detours: detour::SlowDetours,
    arbiter: arbiter::Running,
    compat: OnceLock<base::Compat>,
    /// Router for viewers, and the region of this edge.
    router: OnceLock<(cluster::Router, Region)>,
}

/// Current state of a room.
#[derive(Debug, Clone)]
enum Phase {
    /// Asking placement, or dialling the home for the first time.
    Seeking,
    /// The feed is being filled, or was until the stream ended.
    Serving(Feed),
    /// Placement does not know it.
    Unknown,
    /// The link task is over; the next request for the room starts another.
    Closed,
}

#[derive(Debug)]
struct Slot {
    id: FeedId,
    phase: watch::Sender<Phase>,
    holders: watch::Sender<usize>,
    /// Those of the holders that are other edges.
    guests: AtomicUsize,
    /// Set while upstream is lost or has suspended the room: other edges are not served from here then.
    is_cut_off: watch::Sender<bool>,
    is_on_detour: AtomicBool,
    standing: arbiter::Standing,
    fetch_turns: fetch::Turns,
    /// Time that retransmissions may take on the subscription's path.
    allowance_ms: AtomicU64,
    viewers: watch::Sender<Vec<Count>>,
    /// The room's home, as placement said last.
    home: Mutex<Option<Target>>,
    links: Links,
    /// Whether the stream comes through a regional relay, or goes on to other edges.
    role: Arc<RelayRole>,
    /// The edges it is passed on to, and their viewers.
    subscribers: AtomicU64,
    behind: watch::Sender<BTreeMap<u64, Vec<Count>>>,
    subscriber_counts: cluster::SubscriberCounts,
    /// The home's last heartbeat.
    beats: watch::Sender<replication::Beat>,
    /// Set during a planned move, for the edges that it is passed on to.
    moves: watch::Sender<Option<wire::replica::Move>>,
    opus: replication::OpusChannel,
    /// Set when this feed will never go on: a later stream of the room has another feed.
    superseded: CancellationToken,
}

impl Slot {
    fn is_receiving(&self) -> bool {
        matches!(*self.phase.borrow(), Phase::Serving(_)) && !*self.is_cut_off.borrow()
    }

    /// The subscription for the viewer side.
    fn subscription(self: &Arc<Self>, feed: Feed, hold: Hold) -> Subscription {
        Subscription {
            feed: feed.clone(),
            fetch: Arc::new(fetch::Fetcher::new(Arc::clone(self), feed)),
            retired: self.superseded.clone(),
            viewers: self.viewers.clone(),
            keep: Box::new(hold),
        }
    }
}

impl Upstreams {
    /// Starts with no rooms. Register [`Self::services`] with the endpoint `links` dials from.
    ///
    /// # Panics
    /// Never: names are constants that the metrics library accepts.
    #[must_use]
    pub fn new(client: cluster::Client, links: Links, limits: Limits, tracer: Tracer) -> Self {
        Self {
            inner: Arc::new(Inner {
                demands: demand::Demands::default(),
                slow_detours: detour::SlowDetours::default(),
                arbiter: Arc::default(),
                compat: OnceLock::new(),
                directory: Directory::new(client.clone(), links.clone()),
                client,
                links,
                limits,
                tracer,
                rooms: DashMap::new(),
                unknown: AtomicUsize::new(0),
                served: Mutex::new(served::ServedEpochs::new(Instant::now())),
                sinks: Arc::default(),
                next_subscription: AtomicU64::new(1),
                relayed: IntCounter::new(
                    "tidewater_edge_relayed_bytes_total",
                    "Bytes of media relayed to other edges of the region",
                )
                .expect("a valid metric"),
                next_subscriber: Arc::default(),
                shutdown: CancellationToken::new(),
                tasks: TaskTracker::new(),
                router: OnceLock::new(),
            }),
        }
    }

    /// Lets this edge, which stands in `region`, tell viewers where to go. Once.
    pub fn set_router(&self, router: cluster::Router, region: Region) {
        let _ = self.inner.router.set((router, region));
    }

    /// Sets the release whose behaviour applies. From 0.3 on, rooms are ranked across links. Once.
    pub fn set_compat(&self, compat: base::Compat) {
        let _ = self.inner.compat.set(compat);
    }

    /// The services for streams that other nodes open to this one: those that carry segments, and those
    /// of edges that this one relays rooms to.
    #[must_use]
    pub fn services(&self) -> Vec<Arc<dyn Service>> {
        let relay = regional_relay::RegionalRelay(Arc::downgrade(&self.inner));
        let sinks = Arc::clone(&self.inner.sinks) as Arc<dyn Service>;
        vec![sinks, Arc::new(relay)]
    }

    /// The stored stream of a room, for new homes that ask.
    pub fn holder(&self) -> replication::Holder {
        let inner = Arc::downgrade(&self.inner);
        Box::new(move |id| {
            let slot = inner.upgrade()?.rooms.get(id).map(|slot| Arc::clone(&slot))?;
            match &*slot.phase.borrow() {
                Phase::Serving(feed) => Some(feed.clone()),
                _ => None,
            }
        })
    }

    /// The feed, subscribing first if necessary.
    ///
    /// # Errors
    /// [`OpenError`]; holds at most [`OPEN_TIMEOUT`].
    pub async fn open(&self, id: &FeedId) -> Result<Subscription, OpenError> {
        let held = tokio::time::timeout(OPEN_TIMEOUT, self.hold(id, Holder::Local)).await;
        let (feed, hold) = held.unwrap_or(Err(UNAVAILABLE))?;
        Ok(Arc::clone(&hold.slot).subscription(feed, hold))
    }

    /// Whether this node was removed from the cluster.
    #[must_use]
    pub fn is_removed(&self) -> bool {
        self.inner.client.registration().borrow().is_removed
    }

    /// The reason for `/readyz` if no control node responds and no room is received.
    #[must_use]
    pub fn cut_off(&self) -> Option<String> {
        let is_cut_off = self.inner.client.silence() > CUT_OFF_AFTER && !self.is_receiving();
        is_cut_off.then(|| "cut off: no control node responds".to_owned())
    }

    fn is_receiving(&self) -> bool {
        self.inner.rooms.iter().any(|slot| slot.is_receiving())
    }

    /// The feed, and what keeps it subscribed.
    async fn hold(&self, id: &FeedId, holder: Holder) -> Result<(Feed, Hold), OpenError> {
        loop {
            if self.is_removed() {
                return Err(UNAVAILABLE);
            }
            let hold = Hold::new(self.slot(id)?, holder);
            let mut phase = hold.slot.phase.subscribe();
            let known = phase.wait_for(|p| !matches!(p, Phase::Seeking)).await;
            let known = known.map_or(Phase::Closed, |p| p.clone());
            match known {
                Phase::Serving(feed) => {
                    let is_withdrawn =
                        is_withdrawn(&self.inner.client.denylist(), &id.room, &feed).await;
                    // The link ends such a subscription by itself.
                    return if is_withdrawn { Err(OpenError::Unknown) } else { Ok((feed, hold)) };
                }
                Phase::Unknown => return Err(OpenError::Unknown),
                Phase::Seeking | Phase::Closed => {
                    if self.inner.shutdown.is_cancelled() {
                        return Err(UNAVAILABLE);
                    }
                    // The task that ended takes its slot out of the table before it says so.
                }
            }
        }
    }

    /// The rooms whose feeds are being served, with their feeds.
    #[must_use]
    pub fn rooms(&self) -> Vec<(RoomId, Feed)> {
        let serving = |slot: &Slot| match &*slot.phase.borrow() {
            Phase::Serving(feed) if slot.id.rendition.is_none() => {
                Some((slot.id.room.clone(), feed.clone()))
            }
            _ => None,
        };
        self.inner.rooms.iter().filter_map(|slot| serving(&slot)).collect()
    }

    /// Number of feeds that upstream has suspended for lack of capacity.
    #[must_use]
    pub fn starved_rooms(&self) -> usize {
        let is_starved = |slot: &Slot| matches!(&*slot.phase.borrow(), Phase::Serving(feed) if feed.is_starved());
        self.inner.rooms.iter().filter(|slot| is_starved(slot)).count()
    }

    /// Number of feeds that come through another edge because the path to their home is cut or too slow.
    #[must_use]
    pub fn detours(&self) -> usize {
        self.inner.rooms.iter().filter(|slot| slot.is_on_detour.load(Ordering::Relaxed)).count()
    }

    /// Bytes of media passed on to other edges, to be registered with the node's metrics.
    #[must_use]
    pub fn relayed_bytes(&self) -> IntCounter {
        self.inner.relayed.clone()
    }

    /// Subscriptions of edges that receive rooms through this one.
    #[must_use]
    pub fn relayed(&self) -> u64 {
        self.inner.rooms.iter().map(|slot| slot.subscribers.load(Ordering::Relaxed)).sum()
    }

    /// One past the highest media sequence number of any room received here; 0 without one.
    #[must_use]
    pub fn next_msn(&self) -> u64 {
        let next =
            |(_, feed): (RoomId, Feed)| feed.manifest().last().map(|last| last.open.msn.0 + 1);
        self.rooms().into_iter().filter_map(next).max().unwrap_or(0)
    }

    /// Ends every link and waits for their tasks.
    pub async fn shutdown(&self) {
        self.inner.shutdown.cancel();
        self.inner.tasks.close();
        self.inner.tasks.wait().await;
    }

    fn slot(&self, id: &FeedId) -> Result<Arc<Slot>, OpenError> {
        if let Some(slot) = self.inner.rooms.get(id) {
            return Ok(Arc::clone(&slot));
        }
        if self.inner.rooms.len() >= MAX_ROOMS + MAX_UNKNOWN {
            return Err(UNAVAILABLE);
        }
        match self.inner.rooms.entry(id.clone()) {
            Entry::Occupied(taken) => Ok(Arc::clone(taken.get())),
            Entry::Vacant(free) => {
                let slot = Arc::new(Slot {
                    id: id.clone(),
                    phase: watch::Sender::new(Phase::Seeking),
                    holders: watch::Sender::new(0),
                    guests: AtomicUsize::new(0),
                    is_cut_off: watch::Sender::new(false),
                    moves: watch::Sender::new(None),
                    is_on_detour: AtomicBool::new(false),
                    standing: arbiter::Standing::default(),
                    fetch_turns: fetch::Turns::default(),
                    allowance_ms: AtomicU64::new(0),
                    viewers: watch::Sender::new(Vec::new()),
                    home: Mutex::new(None),
                    links: self.inner.links.clone(),
                    role: Arc::default(),
                    subscribers: AtomicU64::new(0),
                    behind: watch::Sender::default(),
                    subscriber_counts: self.inner.client.subscribers().clone(),
                    beats: watch::Sender::default(),
                    opus: replication::OpusChannel::default(),
                    superseded: CancellationToken::new(),
                });
                free.insert(Arc::clone(&slot));
                let inner = Arc::clone(&self.inner);
                self.inner.tasks.spawn(link::run(inner, Arc::clone(&slot)));
                Ok(slot)
            }
        }
    }
}

impl Inner {
    /// Takes the slot out of the table, so that the next demand starts anew.
    fn forget(&self, slot: &Arc<Slot>) {
        if let Phase::Serving(feed) = &*slot.phase.borrow() {
            let epoch = wire::Epoch(feed.announced().header().epoch.0);
            self.served.lock().insert(Instant::now(), slot.id.clone(), epoch);
        }
        self.rooms.remove_if(&slot.id, |_, known| Arc::ptr_eq(known, slot));
        slot.phase.send_replace(Phase::Closed);
    }

    fn subscription_id(&self) -> u64 {
        self.next_subscription.fetch_add(1, Ordering::Relaxed)
    }
}

impl Source for Upstreams {
    fn open<'a>(&'a self, feed: &'a FeedId) -> BoxFuture<'a, Result<Subscription, OpenError>> {
        Box::pin(self.open(feed))
    }

    fn demand<'a>(&'a self, room: &'a RoomId) -> BoxFuture<'a, ()> {
        Box::pin(self.demand(room))
    }

    fn is_own_agent(&self, agent: &str) -> bool {
        self.inner.client.is_own_agent(agent)
    }

    fn report<'a>(&'a self, room: &'a RoomId) -> BoxFuture<'a, Result<RoomReport, OpenError>> {
        Box::pin(self.inner.directory.report(room))
    }

    fn stored_title<'a>(&'a self, room: &'a RoomId) -> BoxFuture<'a, Option<String>> {
        Box::pin(self.inner.directory.stored_title(room))
    }

    fn thumbnail<'a>(&'a self, room: &'a RoomId) -> BoxFuture<'a, Option<bytes::Bytes>> {
        Box::pin(self.inner.directory.thumbnail(room))
    }

    fn signal(&self, node: Option<NodeId>, signal: Signal) -> BoxFuture<'_, Response> {
        Box::pin(webrtc::signal(&self.inner, node, signal))
    }

    fn setting(&self, key: &str) -> Option<String> {
        let facts = self.inner.client.facts().borrow().clone()?;
        Some(facts.setting(key).ok()??.value)
    }

    fn has_transcoder(&self) -> bool {
        let table = self.inner.client.nodes().borrow().clone();
        table.up().any(|node| node.spec.roles.has(cluster::Roles::TRANSCODE))
    }

    fn opus(&self, feed: FeedId, out: mpsc::Sender<Opus>) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let Ok((_, hold)) = self.hold(&feed, Holder::Local).await else { return };
            let mut listener = hold.slot.opus.listen();
            while out.send(listener.next().await).await.is_ok() {}
        })
    }

    fn route(&self, room: &RoomId, region: Option<&Region>) -> Vec<Offer> {
        let Some((router, own)) = self.inner.router.get() else { return Vec::new() };
        // An edge that does not say where viewers reach it can only be offered by itself.
        let may =
            |info: &NodeInfo| !info.spec.viewer_urls.is_empty() || info.spec.id == *router.node();
        let edges = router.edges(room, region.unwrap_or(own), MAX_OFFERED, may);
        edges.into_iter().map(offer_of).collect()
    }

    fn offer(&self, room: &RoomId, node: &NodeId) -> Option<Offer> {
        let (router, own) = self.inner.router.get()?;
        router.edges(room, own, 1, |info| info.spec.id == *node).pop().map(offer_of)
    }

    fn list(&self) -> BoxFuture<'_, Vec<RoomSummary>> {
        Box::pin(async {
            if let Some(rooms) = self.inner.directory.rooms().await {
                return rooms;
            }
            // Without a control plane, what is received here is known to be live.
            let summary = |(room, feed): (RoomId, Feed)| {
                let state = RoomState::of(&feed.manifest());
                (state != RoomState::Idle).then_some(RoomSummary {
                    room,
                    state,
                    viewers: None,
                    title: None,
                })
            };
            self.rooms().into_iter().filter_map(summary).collect()
        })
    }

    /// An edge that receives rooms goes on serving them, whatever has become of the control plane.
    fn unready(&self) -> Option<String> {
        if self.is_removed() {
            return Some("removed from the cluster".to_owned());
        }
        // With the cluster's state, an edge that starts while there is no leader can serve the running rooms.
        let client = &self.inner.client;
        let is_outside = !client.registration().borrow().is_registered
            && (client.rejection().is_some() || !client.denylist().is_known());
        if is_outside && !self.is_receiving() {
            return Some("has not joined the cluster yet".to_owned());
        }
        self.cut_off()
    }
}

fn offer_of(NodeInfo { spec, .. }: NodeInfo) -> Offer {
    Offer { url: spec.viewer_urls.into_iter().next(), node: spec.id, region: spec.region }
}

/// Silence of all control nodes after which an edge that receives no room cannot get any.
const CUT_OFF_AFTER: Duration = Duration::from_secs(5);

/// Kinds of holders.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Holder {
    /// Viewers or the recorder of this edge.
    Local,
    /// Another edge.
    Guest,
}

/// Counts as a holder of the slot for as long as it lives.
#[derive(Debug)]
struct Hold {
    slot: Arc<Slot>,
    holder: Holder,
}

impl Hold {
    fn new(slot: Arc<Slot>, holder: Holder) -> Self {
        slot.guests.fetch_add(usize::from(holder == Holder::Guest), Ordering::Relaxed);
        slot.holders.send_modify(|count| *count += 1);
        Self { slot, holder }
    }
}

impl Drop for Hold {
    fn drop(&mut self) {
        self.slot.holders.send_modify(|count| *count -= 1);
        self.slot.guests.fetch_sub(usize::from(self.holder == Holder::Guest), Ordering::Relaxed);
    }
}
