//! The rooms open on this edge, by name.
//!
//! In: requests for rooms. Out: [`Viewing`]s. The first request opens the room through the source, all later ones
//! wait for the same answer; a room without requests during the grace time is dropped, and its subscription with
//! it.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use base::Protocol;
use dashmap::DashMap;
use dashmap::mapref::entry::Entry;
use futures_util::future::BoxFuture;
use media::manifest::Manifest;
use media::track::Tracks;
use overload::{Admission, Ticket, Work};
use tokio::sync::watch;
use tokio::time::{Instant, MissedTickBehavior};
use tokio_util::sync::CancellationToken;
use wire::node_api::RoomReport;
use wire::{FeedId, NodeId, Region, RoomId};

use super::{Offer, OpenError, Room, RoomState, RoomSummary, Source, Viewing, tracks_of};
use crate::metrics::Metrics;

/// Time limit for the source to open a room: as long as a viewer is held.
pub(crate) const OPEN_TIMEOUT: Duration = Duration::from_secs(10);

/// Rooms being opened at once. Over it a request for a further room is answered 503: this many only come from a
/// client that invents names.
pub(crate) const MAX_OPENING: usize = 10_000;

/// Time for which an ended room stays before it is asked for anew: as long as homes keep ended lists.
pub(crate) const ENDED_KEPT: Duration = Duration::from_secs(60);

/// Interval of evictions and of the figures that are sampled.
const JANITOR_INTERVAL: Duration = Duration::from_secs(1);

/// Time until the next attempt after a time-out or overload.
const RETRY_AFTER: Duration = Duration::from_secs(1);

type Opened = Option<Result<Arc<Room>, OpenError>>;

#[derive(Debug)]
enum Slot {
    Opening(watch::Receiver<Opened>),
    Open(Arc<Room>),
}

/// Handle to the rooms; one per edge.
pub(crate) struct Rooms {
    slots: DashMap<FeedId, Slot>,
    opening: AtomicUsize,
    source: Arc<dyn Source>,
    grace: Duration,
    admission: Admission,
    tracker: Option<Arc<audience::Tracker>>,
    metrics: Arc<Metrics>,
    drain: CancellationToken,
}

impl Rooms {
    pub(crate) fn new(
        source: Arc<dyn Source>,
        config: &crate::Config,
        metrics: Arc<Metrics>,
        drain: CancellationToken,
    ) -> Arc<Self> {
        Arc::new(Self {
            slots: DashMap::new(),
            opening: AtomicUsize::new(0),
            source,
            grace: config.room_grace,
            admission: config.admission.clone(),
            tracker: config.audience.clone(),
            metrics,
            drain,
        })
    }

    /// The room `id`, opened if it is not yet.
    pub(crate) async fn view(self: &Arc<Self>, id: &FeedId) -> Result<Viewing, OpenError> {
        if let Some(viewing) = self.view_open(id) {
            return Ok(viewing);
        }
        let mut opened = self.opening(id)?;
        let result = match opened.wait_for(Option::is_some).await {
            Ok(result) => result.clone(),
            Err(_) => None,
        };
        match result {
            Some(Ok(room)) => Ok(Viewing::new(&room)),
            Some(Err(error)) => Err(error),
            None => Err(OpenError::Unavailable { retry_after: RETRY_AFTER }),
        }
    }

    /// A viewer wants to watch `id`: see [`Source::demand`].
    pub(crate) async fn demand(&self, id: &FeedId) {
        let state = self.view_open(id).map(|room| RoomState::of(&room.feed().manifest()));
        if state.is_none_or(|state| state == RoomState::Idle) {
            self.source.demand(&id.room).await;
        }
    }

    /// Whether a player with this name is the cluster itself.
    pub(crate) fn is_own_agent(&self, agent: &[u8]) -> bool {
        str::from_utf8(agent).is_ok_and(|agent| self.source.is_own_agent(agent))
    }

    /// The room `id` if there is nothing to wait for.
    pub(crate) fn view_open(&self, id: &FeedId) -> Option<Viewing> {
        // Taken under the shard's lock, so that the janitor cannot evict in between.
        self.slots.get(id).and_then(|slot| match slot.value() {
            Slot::Open(room) if !room.retired().is_cancelled() => Some(Viewing::new(room)),
            _ => None,
        })
    }

    /// The room `id` if it is open: does not open it.
    pub(crate) fn peek(&self, id: &RoomId) -> Option<Viewing> {
        self.slots.get(&FeedId::from(id.clone())).and_then(|slot| match slot.value() {
            Slot::Open(room) => Some(Viewing::new(room)),
            Slot::Opening(_) => None,
        })
    }

    /// The rooms that are open now.
    pub(crate) fn all_open(&self) -> Vec<Arc<Room>> {
        let open = self.slots.iter().filter_map(|slot| match slot.value() {
            Slot::Open(room) => Some(Arc::clone(room)),
            Slot::Opening(_) => None,
        });
        open.collect()
    }

    /// Closes these rooms and their renditions, and dismisses their viewers.
    pub(crate) fn close(&self, rooms: &HashSet<&RoomId>) {
        self.slots.retain(|id, slot| match slot {
            Slot::Open(room) if rooms.contains(&id.room) => {
                room.dismiss();
                false
            }
            _ => true,
        });
    }

    pub(crate) fn source(&self) -> &Arc<dyn Source> {
        &self.source
    }

    pub(crate) async fn report(&self, room: &RoomId) -> Result<RoomReport, OpenError> {
        self.source.report(room).await
    }

    pub(crate) async fn stored_title(&self, room: &RoomId) -> Option<String> {
        self.source.stored_title(room).await
    }

    pub(crate) async fn list(&self) -> Vec<RoomSummary> {
        self.source.list().await
    }

    /// The best edges for a viewer.
    pub(crate) fn route(&self, room: &RoomId, region: Option<&Region>) -> Vec<Offer> {
        self.source.route(room, region)
    }

    /// The edge `node`, if it is alive and takes viewers.
    pub(crate) fn offer(&self, room: &RoomId, node: &NodeId) -> Option<Offer> {
        self.source.offer(room, node)
    }

    /// See [`Source::setting`].
    pub(crate) fn setting(&self, key: &str) -> Option<String> {
        self.source.setting(key)
    }

    pub(crate) fn unready(&self) -> Option<String> {
        self.source.unready()
    }

    /// Evicts and samples until `drain` is cancelled.
    pub(crate) async fn tend(self: Arc<Self>) {
        let mut tick = tokio::time::interval(JANITOR_INTERVAL);
        tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
        while self.drain.run_until_cancelled(tick.tick()).await.is_some() {
            self.sweep(Instant::now());
            self.sample();
        }
    }

    /// The opening of `id`, begun if it is not under way.
    fn opening(self: &Arc<Self>, id: &FeedId) -> Result<watch::Receiver<Opened>, OpenError> {
        let overloaded = self.opening.load(Ordering::Relaxed) >= MAX_OPENING;
        let (notifier, opened) = watch::channel(None);
        // Not new are a room that was retired under its viewers, and a rendition, whose room is admitted first.
        let mut is_new = false;
        match self.slots.entry(id.clone()) {
            Entry::Occupied(mut slot) => match slot.get() {
                Slot::Opening(under_way) => return Ok(under_way.clone()),
                Slot::Open(room) if !room.retired().is_cancelled() => {
                    notifier.send_replace(Some(Ok(Arc::clone(room))));
                    return Ok(opened);
                }
                Slot::Open(_) => {
                    slot.insert(Slot::Opening(opened.clone()));
                }
            },
            Entry::Vacant(_) if overloaded => {
                return Err(OpenError::Unavailable { retry_after: RETRY_AFTER });
            }
            Entry::Vacant(slot) => {
                is_new = id.rendition.is_none();
                slot.insert(Slot::Opening(opened.clone()));
            }
        }
        self.opening.fetch_add(1, Ordering::Relaxed);
        // Apart from the request, whose viewer may leave while other requests wait.
        tokio::spawn(Arc::clone(self).open(id.clone(), is_new, notifier));
        Ok(opened)
    }

    async fn open(self: Arc<Self>, id: FeedId, is_new: bool, notifier: watch::Sender<Opened>) {
        let mut guard = OpeningGuard { rooms: &self, id: &id, armed: true };
        let admitted = async {
            let ticket =
                if is_new { self.admission.admit(Work::Room).await? } else { Ticket::default() };
            self.subscribe(&id).await.inspect(|_| ticket.begin())
        };
        let opened = tokio::time::timeout(OPEN_TIMEOUT, admitted).await;
        let result = match opened {
            Ok(room) => room.map(Arc::new),
            Err(_) => Err(OpenError::Unavailable { retry_after: RETRY_AFTER }),
        };
        guard.armed = false;
        match &result {
            Ok(room) => {
                tracing::debug!(room = %id, "room opened");
                self.slots.insert(id.clone(), Slot::Open(Arc::clone(room)));
            }
            Err(error) => {
                tracing::debug!(room = %id, %error, "room not opened");
                self.slots.remove(&id);
            }
        }
        notifier.send_replace(Some(result));
    }

    /// Subscribes to `id`. Boxed, because a rendition opens its room first.
    fn subscribe<'a>(
        self: &'a Arc<Self>,
        id: &'a FeedId,
    ) -> BoxFuture<'a, Result<Room, OpenError>> {
        Box::pin(async move {
            if let Some(rendition) = &id.rendition {
                let stream = self.view(&id.room.clone().into()).await?;
                let manifest = playable(&stream).await?;
                if tracks_of(id) == Tracks::Audio {
                    let has_audio = media::playlist::has_audio(&manifest);
                    let room =
                        has_audio.then(|| Room::audio_of(&stream, id.clone(), self.drain.clone()));
                    return room.ok_or(OpenError::Unknown);
                }
                // Names that the home has not listed cause no requests to it.
                let mut known = manifest.renditions().video.iter();
                if !known.any(|known| known.name == rendition.as_str()) {
                    return Err(OpenError::Unknown);
                }
            }
            let subscription = self.source.open(id).await?;
            Ok(Room::new(id.clone(), subscription, self.drain.clone(), self.tracker.as_ref()))
        })
    }

    fn sweep(&self, now: Instant) {
        self.slots.retain(|id, slot| {
            let Slot::Open(room) = slot else { return true };
            let why = if room.retired().is_cancelled() {
                "retired"
            } else if room.idle_for() >= self.grace {
                "nobody watches"
            } else if room.ended_for(now).is_some_and(|since| since >= ENDED_KEPT) {
                "ended"
            } else {
                return true;
            };
            tracing::debug!(room = %id, why, "room closed");
            false
        });
    }

    fn sample(&self) {
        let (mut rooms, mut pollers, mut lag) = (0, HashMap::<RoomId, _>::new(), 0.0_f64);
        let unix_ms = base::clock::unix_ms();
        for slot in &self.slots {
            let Slot::Open(room) = slot.value() else { continue };
            rooms += 1;
            room.tell_viewers();
            if room.tracks() == Tracks::Audio {
                continue; // its viewers are among those of the stream
            }
            let of_room = pollers.entry(room.id.room.clone()).or_default();
            room.audience.present.add_pollers(of_room, Instant::now());
            if let Some(head_ms) = room.feed().manifest().live_edge_unix_ms() {
                lag = lag.max(unix_ms.saturating_sub(head_ms) as f64 / 1000.0);
            }
        }
        self.metrics.rooms.set(rooms);
        for (protocol, is_low_latency) in [(Protocol::HLS, false), (Protocol::LLHLS, true)] {
            let viewers = pollers.values().flat_map(HashMap::values);
            let count = viewers.filter(|it| **it == is_low_latency).count();
            self.metrics.viewers(protocol).set(count as i64);
        }
        self.metrics.media_lag_seconds.set(lag);
    }
}

/// The manifest of a stream once it has a playlist.
pub(crate) async fn playable(stream: &Room) -> Result<Arc<Manifest>, OpenError> {
    if !stream.has_stream().await {
        return Err(OpenError::Unknown);
    }
    let look = |manifest: &Arc<Manifest>| manifest.is_playable().then(|| Arc::clone(manifest));
    let unavailable = |_| OpenError::Unavailable { retry_after: RETRY_AFTER };
    stream.wait_for(Instant::now() + OPEN_TIMEOUT, look).await.map_err(unavailable)
}

/// Counts an opening, and takes its slot away if it panics, so that the room can be asked for again.
struct OpeningGuard<'a> {
    rooms: &'a Rooms,
    id: &'a FeedId,
    armed: bool,
}

impl Drop for OpeningGuard<'_> {
    fn drop(&mut self) {
        self.rooms.opening.fetch_sub(1, Ordering::Relaxed);
        if self.armed {
            self.rooms.slots.remove(self.id);
        }
    }
}
