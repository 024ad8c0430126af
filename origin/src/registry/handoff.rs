//! Handoff of a room that placement has given to another home.
//!
//! In: such rooms. Out: an offer to their next homes. A live room is served on until its next home has the subscribers
//! and the publisher, and asks for the manifest. Any room is then kept until that home has fetched what it lacks, so it
//! keeps its past without viewers too. A home that dies leaves nothing but its subscribers.

use std::sync::Arc;
use std::time::Duration;

use cluster::{Grant, RoomWatch};
use dashmap::DashMap;
use media::manifest::{Manifest, Msn, Status};
use replication::{Error, position};
use tokio::time::{Instant, sleep, sleep_until, timeout, timeout_at};
use tracing::{debug, info};
use wire::links::Links;
use wire::replica::{FromHome, LIVE_OFFER, MAX_CONTROL_BYTES, Move, OFFER, Resume, Subscribe};
use wire::service::StreamKind;
use wire::version::V0_3;
use wire::{NodeId, RoomId};

use super::takeover::candidates::PREPARE_MS;
use crate::room::{Room, State};

/// Time for which a room that was given up is kept for its next home, in all. Their number is bounded by the rooms
/// of the node.
const KEEP_TIME: Duration = Duration::from_secs(5);

/// Allowances for the round trip to the next home that are added to [`KEEP_TIME`]: enough for a window of segments.
const KEEP_ALLOWANCES: u32 = 8;

/// Time for the next home to accept: it waits for other donors, too.
const ACCEPT_TIMEOUT: Duration = Duration::from_secs(3);

/// Time for the next home to respond to the offer of a live room. Less than that home waits for its first donor.
const LIVE_OFFER_TIMEOUT: Duration = Duration::from_secs(1);

/// Time for it to take over then. Two allowances are added.
const TAKEOVER_TIMEOUT: Duration = Duration::from_millis(PREPARE_MS + 500);

/// Pause before the offer is repeated to a next home that does not know of its grant yet.
const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// Silence of the next home after which it has all it wants.
const QUIET_TIME: Duration = Duration::from_millis(250);

/// Allowances that are added to [`QUIET_TIME`]: one for the next request, one for a segment in slow start.
const QUIET_ALLOWANCES: u32 = 2;

/// The rooms that are kept for their next homes.
#[derive(Debug)]
pub(crate) struct Handoff {
    node: NodeId,
    links: Links,
    kept: DashMap<RoomId, KeptRoom>,
}

#[derive(Debug)]
struct KeptRoom {
    room: Arc<Room>,
    asked: Instant,
}

impl Handoff {
    pub(crate) fn new(node: NodeId, links: Links) -> Self {
        Self { node, links, kept: DashMap::new() }
    }

    /// Number of kept rooms.
    pub(crate) fn count(&self) -> usize {
        self.kept.len()
    }

    /// Streams of rooms that were given up, for new homes that ask.
    pub(crate) fn holder(self: &Arc<Self>) -> replication::Holder {
        let this = Arc::downgrade(self);
        Box::new(move |id| {
            let this = this.upgrade()?;
            let mut kept = this.kept.get_mut(&id.room)?;
            kept.asked = Instant::now();
            let room = &kept.room;
            id.rendition
                .map_or_else(|| Some(room.feed().clone()), |name| room.renditions().get(name))
        })
    }

    /// Gives a room up when its next home asks for the manifest.
    pub(crate) fn stopper(self: &Arc<Self>) -> replication::Stopper {
        let this = Arc::downgrade(self);
        Box::new(move |id| {
            let room = this.upgrade().and_then(|this| Some(Arc::clone(&this.kept.get(id)?.room)));
            Box::pin(async move {
                if let Some(room) = room {
                    room.yield_stream().await;
                }
            })
        })
    }

    /// Gives a room up to the home that `watch` names, and keeps it until that one has what it wants.
    pub(crate) async fn hand_over(&self, room: &Arc<Room>, mut watch: RoomWatch) {
        self.kept
            .insert(room.id().clone(), KeptRoom { room: Arc::clone(room), asked: Instant::now() });
        let successor = watch.current().and_then(|location| location.placement);
        if let Some(successor) =
            successor.filter(|it| it.home != self.node && room.facts().state == State::Live)
        {
            // The home after that one waits for donors from now on, and not for long.
            let is_superseded = async {
                while watch.changed().await.placement.is_none_or(|it| it.epoch <= successor.epoch) {
                }
            };
            tokio::select! {
                () = room.closed().cancelled() => {}
                () = self.serve_until_takeover(room, &successor) => {}
                () = is_superseded => {}
            }
        }
        room.fence().await;
        let asked = Instant::now();
        let taken = async {
            let Some(resume) = resume(room).or_else(|| without_stream(room)) else { return Ok(()) };
            let offer = timeout(KEEP_TIME, self.offer(room, resume, watch));
            let Some(successor) = offer.await?.filter(|_| resume.has_stream()) else {
                return Ok(());
            };
            info!(room = %room.id(), %successor, "stream handed over");
            // The next home fetches one segment after the other, each of which takes several round trips.
            let allowance = self.links.patience(&successor, Duration::ZERO);
            let until = asked + KEEP_TIME + allowance * KEEP_ALLOWANCES;
            timeout_at(until, self.quiet(room.id(), QUIET_TIME + allowance * QUIET_ALLOWANCES))
                .await
        };
        if taken.await.is_err() {
            debug!(room = %room.id(), "stream not handed over in time");
        }
        self.kept.remove_if(room.id(), |_, kept| Arc::ptr_eq(&kept.room, room));
    }

    /// Sends the subscribers to `successor`, and waits for it to take over. Returns when it will not.
    async fn serve_until_takeover(&self, room: &Room, successor: &Grant) {
        room.announce(Move::Announced);
        let offered = async {
            loop {
                match self.ask(successor, LIVE_OFFER, resume(room)?).await.ok()? {
                    FromHome::Preparing => return Some(()),
                    FromHome::NotHome { .. } => sleep(RETRY_PAUSE).await,
                    _ => return None,
                }
            }
        };
        let home = &successor.home;
        if let Ok(Some(())) = self.links.within(home, LIVE_OFFER_TIMEOUT, offered).await {
            info!(room = %room.id(), successor = %home, "next home prepares to take over");
            room.announce(Move::Ready(home.clone(), successor.home_addr));
            sleep(TAKEOVER_TIMEOUT + self.links.patience(home, Duration::ZERO) * 2).await;
        }
        info!(room = %room.id(), successor = %home, "room moves with a pause");
    }

    /// Offers until a home accepts; none if that home takes no such offer.
    ///
    /// Never returns if the room comes back here, so that it stays kept: the home in between may still ask for it.
    async fn offer(&self, room: &Room, resume: Resume, mut watch: RoomWatch) -> Option<NodeId> {
        loop {
            let placed = watch.current().and_then(|location| location.placement);
            let Some(successor) = placed.filter(|grant| grant.epoch > room.epoch()) else {
                watch.changed().await;
                continue;
            };
            if successor.home == self.node {
                return std::future::pending().await;
            }
            let asked = self.ask(&successor, OFFER, resume);
            match self.links.within(&successor.home, ACCEPT_TIMEOUT, asked).await {
                Ok(Ok(FromHome::Accepted { .. })) => return Some(successor.home),
                Ok(Ok(_)) => {}
                Ok(Err(Error::NotServed)) => return None,
                Ok(Err(error)) => debug!(successor = %successor.home, %error, "handoff failed"),
                Err(_) => debug!(successor = %successor.home, "handoff timed out"),
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    async fn ask(
        &self,
        successor: &Grant,
        subscription: u64,
        resume: Resume,
    ) -> Result<FromHome, Error> {
        let peer = self.links.get(&successor.home, successor.home_addr).await?;
        if (subscription == LIVE_OFFER || !resume.has_stream()) && peer.version() < V0_3 {
            return Err(Error::NotServed);
        }
        let (mut sender, mut receiver) = peer.open_bi(StreamKind::Subscribe).await?;
        let feed = successor.room.clone().into();
        let offer = Subscribe { feed, subscription, resume: Some(resume) };
        sender.write_message(&offer).await?;
        Ok(receiver.read_response(MAX_CONTROL_BYTES, ACCEPT_TIMEOUT).await?)
    }

    /// Ends when the next home has asked for nothing for `time`.
    async fn quiet(&self, room: &RoomId, time: Duration) {
        let due = || self.kept.get(room).map(|kept| kept.asked + time);
        while let Some(due) = due().filter(|due| *due > Instant::now()) {
            sleep_until(due).await;
        }
    }
}

/// The room's position, as a subscriber reports it; none if nothing of it can be continued.
fn resume(room: &Room) -> Option<Resume> {
    let feed = room.feed();
    let (announced, head) = (feed.announced(), feed.manifest().head());
    // The date of the stream is that of this home.
    let age_ms = age_by_date_ms(&announced, head.msn, base::clock::unix_ms())
        .filter(|_| announced.status() != Status::Ended)?;
    position(feed, age_ms, subscribers(room))
}

/// Time since the end of a segment's last part, by the date of the stream.
pub(super) fn age_by_date_ms(manifest: &Manifest, msn: Msn, unix_ms: u64) -> Option<u64> {
    let segment = manifest.segment(msn)?;
    let length: u64 = segment.parts.iter().map(|part| u64::from(part.duration)).sum();
    Some(unix_ms.saturating_sub(segment.open.pdt_ms + length / 90))
}

/// The position of a room whose stream has ended or not begun. Without it, the next home would wait for donors, and
/// might continue what a stale one has. A room that still lacks the bytes of its past has a stream.
fn without_stream(room: &Room) -> Option<Resume> {
    let announced = room.feed().announced();
    let is_idle = announced.last().is_none() || announced.status() == Status::Ended;
    is_idle.then(|| Resume::without_stream(room.epoch(), subscribers(room)))
}

/// The nodes that come to the next home: the subscribers, and this one.
fn subscribers(room: &Room) -> u32 {
    let subscribers = room.subscribers().load(std::sync::atomic::Ordering::Relaxed);
    u32::try_from(subscribers).unwrap_or(u32::MAX).saturating_add(1)
}
