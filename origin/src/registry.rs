//! The rooms this node is the home of, how one becomes such, and how it ceases to be.
//!
//! In: demand for a room, from a push or from subscribers of the home before; and what placement says.
//! Out: the running [`Room`], claimed from the control plane first, and with the stream of an earlier
//! home where there was one ([`takeover`]). A room that placement gives to another home is handed over
//! ([`handoff`]). Activation of a room is single-flight; no lock of
//! the table is held across an await.

mod admission;
mod claim;
mod handoff;
mod opening;
pub(crate) mod pulled;
pub(crate) mod stranded;
pub(crate) mod stream_end;
pub(crate) mod takeover;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use cluster::{Client, Grant, RoomWatch};
use dashmap::DashMap;
use media::manifest::{CAPTIONS_SINCE, OLDEST_RENDER_VERSION, RENDER_VERSION};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;
use tracing::{Instrument as _, debug, info, warn};
use wire::links::Links;
use wire::trace::{Operation, Span};
use wire::{Epoch, NodeId, RoomId};

use self::handoff::Handoff;
use self::opening::Opening;
pub(crate) use self::takeover::DonorOffer;
use self::takeover::{Distance, Donors, RecoveredStream};
use crate::ingest;
use crate::room::{Authority, Config, Metrics, Room, Tenure};
use crate::tasks::RoomTasks;
use base::Refusal;

/// Interval at which members that wait for a room look whether its chat may start.
const OPENING_POLL: Duration = Duration::from_millis(50);

/// Requests about a room.
#[derive(Debug)]
pub(crate) struct Registry {
    node: NodeId,
    client: Client,
    config: Config,
    max_rooms: usize,
    metrics: Arc<Metrics>,
    authority: Arc<Authority>,
    pub(crate) tasks: Arc<RoomTasks>,
    /// The node shuts down: rooms that close keep their placement.
    leaving: CancellationToken,
    handoff: Arc<Handoff>,
    distance: Distance,
    slots: DashMap<RoomId, Arc<Slot>>,
    /// The highest spent epoch of the slots that have left the table.
    forgotten: AtomicU64,
}

/// A room's place in the table: the room, and the gate that makes its activation single-flight.
#[derive(Debug, Default)]
struct Slot {
    gate: Arc<tokio::sync::Mutex<()>>,
    room: Mutex<Option<Arc<Room>>>,
    /// The newest epoch under which the room was open here. It is not opened under it again, because
    /// what was made of its names is gone.
    spent: Mutex<Epoch>,
    /// Present while this node, as the home, recovers the stream of an earlier one.
    opening: Mutex<Option<Arc<Opening>>>,
    /// Donors that have something of an earlier home and have arrived here.
    donors: Donors,
}

/// The home of a room.
#[derive(Debug)]
pub(crate) enum Place {
    /// Here.
    Here(Arc<Room>),
    /// On another node.
    There(Grant),
}

impl Registry {
    pub(crate) fn new(
        node: NodeId,
        client: Client,
        links: Links,
        config: Config,
        max_rooms: usize,
        metrics: Arc<Metrics>,
        tasks: Arc<RoomTasks>,
    ) -> Arc<Self> {
        let authority = Arc::new(Authority::new(client.clone()));
        tokio::spawn(Authority::run(Arc::downgrade(&authority)));
        let distance = Distance::new(links.endpoint().clone());
        let handoff = Arc::new(Handoff::new(node.clone(), links));
        let (leaving, slots) = (CancellationToken::new(), DashMap::new());
        Arc::new(Self {
            node,
            client,
            config,
            max_rooms,
            metrics,
            authority,
            tasks,
            leaving,
            handoff,
            distance,
            slots,
            forgotten: AtomicU64::new(0),
        })
    }

    /// The room, if this node is its home now.
    pub(crate) fn get(&self, room: &RoomId) -> Option<Arc<Room>> {
        let slot = Arc::clone(&*self.slots.get(room)?);
        let found = slot.room.lock().clone();
        found.filter(|room| !room.closed().is_cancelled())
    }

    /// Every room this node is the home of.
    pub(crate) fn rooms(&self) -> Vec<Arc<Room>> {
        let slots: Vec<_> = self.slots.iter().map(|slot| Arc::clone(&slot)).collect();
        let open = |slot: Arc<Slot>| slot.room.lock().clone();
        slots.into_iter().filter_map(open).filter(|r| !r.closed().is_cancelled()).collect()
    }

    /// Whether a leader answered within the last lease.
    pub(crate) fn sees_leader(&self) -> bool {
        self.client.registration().borrow().sees_leader
    }

    /// The node's handle on the control plane.
    pub(crate) fn client(&self) -> &Client {
        &self.client
    }

    /// Whether no node of an earlier release can return.
    pub(crate) fn is_upgraded_to(&self, release: base::Release) -> bool {
        self.client.facts().borrow().as_ref().is_some_and(|facts| facts.is_upgraded_to(release))
    }

    /// Starts the span of an operation on a room.
    pub(crate) fn trace(&self, operation: Operation, room: &RoomId) -> Span {
        self.config.tracer.start(operation, room)
    }

    /// Follows where the room is.
    pub(crate) fn watch(&self, room: &RoomId) -> RoomWatch {
        self.client.watch_room(room)
    }

    /// Finds the room for a subscriber, which may have the stream of an earlier home: if placement has made this
    /// node the home, the room is opened on it. The error names the home, if there is one.
    ///
    /// # Errors
    /// The grant of another home, or none.
    pub(crate) async fn adopt(
        self: &Arc<Self>,
        room: &RoomId,
        offer: Option<DonorOffer>,
    ) -> Result<Arc<Room>, Option<Grant>> {
        self.find(room, offer, true).await
    }

    /// As [`Self::adopt`]; `is_told` says that the asker has heard that the room is here.
    async fn find(
        self: &Arc<Self>,
        room: &RoomId,
        offer: Option<DonorOffer>,
        is_told: bool,
    ) -> Result<Arc<Room>, Option<Grant>> {
        loop {
            if let Some(room) = self.get(room) {
                return Ok(room);
            }
            // A recovery waits for subscribers that arrive meanwhile.
            let is_recovering = |slot: &Arc<Slot>| slot.opening.lock().is_some();
            if !self.slots.get(room).is_some_and(|slot| is_recovering(&slot)) {
                self.own_grant(room, is_told).await?;
            }
            let slot = self.slot(room).map_err(|_| None)?;
            if let Some(offer) = &offer {
                slot.donors.add(offer.clone());
            }
            match self.activate_in(&slot, room, None).await {
                Some(Ok(Place::Here(room))) => return Ok(room),
                Some(Ok(Place::There(grant))) => return Err(Some(grant)),
                Some(Err(_)) => return Err(None),
                // Donors that have arrived must be known to the successor, too.
                None => {}
            }
        }
    }

    /// Finds the room for its members, or opens it for them if it is nowhere and they may.
    ///
    /// # Errors
    /// When it cannot be had now.
    pub(crate) async fn open(
        self: &Arc<Self>,
        room: &RoomId,
        may_open: bool,
    ) -> Result<Option<Place>, Refusal> {
        match self.find(room, None, false).await {
            Ok(room) => Ok(Some(Place::Here(room))),
            Err(Some(grant)) if grant.home != self.node => Ok(Some(Place::There(grant))),
            Err(_) if may_open => self.activate(room, Some(&self.node)).await.map(Some),
            Err(_) => Ok(None),
        }
    }

    /// Resolves when the room's chat may start although its stream is still being recovered, which may be never.
    /// It must not while an earlier home still serves the room, and orders its messages.
    pub(crate) async fn opening(&self, room: &RoomId) -> Arc<Opening> {
        loop {
            let found = self.slots.get(room).and_then(|slot| {
                let opening = slot.opening.lock().clone()?;
                let is_due = opening.offers_due <= Instant::now() && !slot.donors.has_live_home();
                is_due.then_some(opening)
            });
            match found {
                Some(opening) => return opening,
                None => sleep(OPENING_POLL).await,
            }
        }
    }

    fn slot(&self, room: &RoomId) -> Result<Arc<Slot>, Refusal> {
        if !self.slots.contains_key(room) && self.slots.len() >= self.max_rooms {
            return Err(Refusal::unavailable(
                "this node has reached its room limit; publish to another node",
            ));
        }
        Ok(Arc::clone(&*self.slots.entry(room.clone()).or_default()))
    }

    fn forget(&self, room: &RoomId, slot: &Arc<Slot>) {
        self.forgotten.fetch_max(slot.spent.lock().0, Ordering::AcqRel);
        self.slots.remove_if(room, |_, known| Arc::ptr_eq(known, slot));
    }

    /// Finds or makes the room's home for a push that arrived at `ingest`; without one, only takes a
    /// room that placement has given to this node.
    ///
    /// # Errors
    /// The refusal to tell the publisher, after [`PLACEMENT_TIMEOUT`] at most.
    pub(crate) async fn activate(
        self: &Arc<Self>,
        room: &RoomId,
        ingest: Option<&NodeId>,
    ) -> Result<Place, Refusal> {
        loop {
            let slot = self.slot(room)?;
            if ingest.is_some() {
                slot.donors.add_publisher();
            }
            if let Some(done) = self.activate_in(&slot, room, ingest).await {
                return done;
            }
        }
    }

    /// The same in a place of the table. None if it left that while this one waited for its turn: start
    /// over with its successor.
    async fn activate_in(
        self: &Arc<Self>,
        slot: &Arc<Slot>,
        room: &RoomId,
        ingest: Option<&NodeId>,
    ) -> Option<Result<Place, Refusal>> {
        let turn = Arc::clone(&slot.gate).lock_owned().await;
        if !self.slots.get(room).is_some_and(|known| Arc::ptr_eq(&known, slot)) {
            return None;
        }
        let (this, slot) = (Arc::clone(self), Arc::clone(slot));
        let (room, ingest) = (room.clone(), ingest.cloned());
        // A task of its own: an edge that asked may be restarted meanwhile, and what other donors have brought
        // must not go with it.
        let opening = async move {
            let _turn = turn;
            this.find_or_open(&slot, &room, ingest.as_ref()).await
        };
        let opened = tokio::spawn(opening.in_current_span()).await;
        Some(opened.unwrap_or_else(|_| Err(ingest::closing())))
    }

    /// To be called by the holder of the lock.
    async fn find_or_open(
        self: &Arc<Self>,
        slot: &Arc<Slot>,
        room: &RoomId,
        ingest: Option<&NodeId>,
    ) -> Result<Place, Refusal> {
        let current = slot.room.lock().clone();
        if let Some(current) = current {
            if !current.is_over() {
                if !current.facts().has_stream() && !current.has_moved() {
                    self.admit_home(ingest).await?;
                }
                return Ok(Place::Here(current));
            }
            // The stream is over: a new one needs an epoch and numbers of its own. A room that was
            // given up to another home is that one's.
            if !current.closed().is_cancelled() {
                current.close().await;
                self.give_back(&current).await;
            }
        }
        if self.leaving.is_cancelled() {
            // Placed here or not, the room goes on elsewhere, and its grant is not given back.
            return Err(ingest::closing());
        }
        let spent = *slot.spent.lock();
        let mut span = self.trace(Operation::Placement, room);
        let grant = match self.place(room, ingest, spent).await {
            Ok(grant) if grant.home == self.node => grant,
            other => {
                // A spent epoch must be remembered as long as it may come back.
                if other.is_ok() || spent == Epoch(0) {
                    self.forget(room, slot);
                }
                match &other {
                    // The home traces its placement.
                    Ok(_) => span.discard(),
                    Err(refusal) => span.finish(Some(refusal.reason.label())),
                }
                return other.map(Place::There);
            }
        };
        span.set_epoch(grant.epoch);
        span.event("granted");
        // The first grant of an activation has no past; later ones are of a room that has moved, or
        // that this node had before it was started anew.
        let is_first = grant.epoch.0 == grant.generation;
        if is_first && let Err(refusal) = self.admit_home(ingest).await {
            self.decline(slot, &grant).await;
            span.finish(Some(refusal.reason.label()));
            return Err(refusal);
        }
        Ok(Place::Here(self.start(slot, grant, span).await))
    }

    /// Opens the room under `grant`, with the stream of an earlier home if it had one.
    async fn start(self: &Arc<Self>, slot: &Arc<Slot>, grant: Grant, mut span: Span) -> Arc<Room> {
        let tenure = Tenure::new(grant);
        let Grant { room, epoch, generation, msn_base, .. } = &tenure.grant;
        let mut recovered = RecoveredStream::default();
        if epoch.0 != *generation {
            let opening = Opening::new(Arc::clone(&tenure), self.distance.offers_due());
            *slot.opening.lock() = Some(Arc::new(opening));
            span.set_operation(Operation::Failover);
            recovered = self.recover(room, slot).await;
            span.attribute("tidewater.donor", recovered.donor().map_or("", NodeId::as_str));
        }
        let past = recovered.past.as_ref();
        info!(%room, %epoch, msn_base, inherits = past.is_some(), "room opened at this home");
        *slot.spent.lock() = *epoch;
        let authority = Arc::clone(&self.authority);
        let mut config = self.config.clone();
        config.segmenter = crate::segmenter_settings(&self.tasks.settings.borrow().hls);
        config.segmenter.render_version = self.render_version();
        let opened = Room::start(tenure, past, &config, &self.metrics, authority);
        *slot.room.lock() = Some(Arc::clone(&opened));
        let opening = slot.opening.lock().take();
        slot.donors.forget_live_home();
        span.finish(None);
        tokio::spawn(recovered.fetch_bytes(Arc::clone(&opened)));
        tokio::spawn(Arc::clone(&self.tasks).serve(Arc::clone(&opened)));
        tokio::spawn(Arc::clone(self).watch_over(Arc::clone(slot), Arc::clone(&opened)));
        if let Some(opening) = opening {
            opening.complete(&opened).await;
        }
        opened
    }

    /// The stream of an earlier home, unless that is known to have ended.
    async fn recover(&self, room: &RoomId, slot: &Slot) -> RecoveredStream {
        let recovered = takeover::recover(room, &slot.donors, &self.distance).await;
        match &recovered.past {
            Some(past) if stream_end::has_ended(&self.client, room, past).await => {
                info!(%room, "donor has missed the end of the stream");
                RecoveredStream::default()
            }
            _ => recovered,
        }
    }

    /// The newest render version that all nodes know, those that are down included: they may return. Until the
    /// upgrade is finished, so may the previous release.
    fn render_version(&self) -> u16 {
        let nodes = self.client.nodes();
        let known = nodes.borrow().nodes.values().map(|node| node.spec.versions.render).min();
        let is_upgraded = self.is_upgraded_to(base::Release::V0_2);
        let newest = if is_upgraded { RENDER_VERSION } else { CAPTIONS_SINCE - 1 };
        known.unwrap_or_default().clamp(OLDEST_RENDER_VERSION, newest)
    }

    /// Waits for the room to close by itself, then gives its placement back; or for another home to be
    /// named, then gives the room up.
    async fn watch_over(self: Arc<Self>, slot: Arc<Slot>, room: Arc<Room>) {
        let mut watch = self.watch(room.id());
        let moved = async {
            loop {
                let placement = watch.changed().await.placement;
                if placement.is_some_and(|grant| grant.epoch > room.epoch()) {
                    return;
                }
            }
        };
        let noted = async {
            stream_end::store_when_ended(&self.client, &room).await;
            room.closed().cancelled().await;
        };
        let has_moved = tokio::select! {
            () = noted => false,
            () = room.closed().cancelled() => false,
            () = moved => true,
        };
        if has_moved {
            let closed = async {
                room.closed().cancelled().await;
                self.close(&slot, &room).await
            };
            tokio::join!(self.handoff.hand_over(&room, watch), closed);
        } else if !self.close(&slot, &room).await {
            let (id, epoch, next_msn) = (room.id().clone(), room.epoch(), next_msn(&room));
            // Frees the stream's memory: the next leader may take long to be elected.
            drop((slot, room, watch));
            self.release_later(&id, epoch, next_msn).await;
        }
    }

    /// Takes a closed room out of the table. False if its placement could not be released.
    async fn close(&self, slot: &Arc<Slot>, room: &Arc<Room>) -> bool {
        let _turn = slot.gate.lock().await;
        let is_current = slot.room.lock().as_ref().is_some_and(|r| Arc::ptr_eq(r, room));
        if !is_current {
            return true;
        }
        slot.room.lock().take();
        if !self.leaving.is_cancelled() && !self.give_back(room).await {
            return false;
        }
        self.forget(room.id(), slot);
        true
    }

    /// Returns whether the room is placed here no more.
    async fn give_back(&self, room: &Room) -> bool {
        let released = self.client.release_at(room.id(), room.epoch(), next_msn(room)).await;
        if let Err(cluster::Error::Refused(wire::control::Refusal::StaleEpoch { .. })) = released {
            debug!(room = %room.id(), "room has another home");
            true
        } else if let Err(error) = released {
            warn!(room = %room.id(), %error, "room not released; retrying when there is a leader");
            false
        } else {
            true
        }
    }

    /// Streams of rooms that were given up here, for new homes that ask.
    pub(crate) fn holder(&self) -> replication::Holder {
        self.handoff.holder()
    }

    /// Ends the stream of a room whose next home asks for it.
    pub(crate) fn stopper(&self) -> replication::Stopper {
        self.handoff.stopper()
    }

    /// Number of rooms that are kept for their next homes.
    pub(crate) fn kept_rooms(&self) -> usize {
        self.handoff.count()
    }

    /// Gives every room up, for a shutdown: their streams are not over, and go on where placement puts
    /// them.
    pub(crate) async fn leave(&self) {
        self.leaving.cancel();
        for room in self.rooms() {
            room.fence().await;
        }
    }
}

/// One past the highest media sequence number of the room; 0 without one.
fn next_msn(room: &Room) -> u64 {
    room.feed().announced().last().map_or(0, |last| last.open.msn.0 + 1)
}
