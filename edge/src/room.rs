//! A room as this edge serves it: its feed, its viewers, and the state that protocols keep for it.
//!
//! In: a [`Subscription`] from a [`Source`], once per room however many viewers ask at once. Out: a [`Viewing`] for
//! each request, through which a protocol waits for media, fetches missing bytes and reaches its shared state. A
//! room leaves, and its subscription with it, a grace time after its last viewer ([`registry`]).
//!
//! A rendition is a room of its own here: a video rendition with a feed of its own, the sound alone with that of the
//! stream.
//!
//! Does not know where a room's home is (that is the source's business) nor how a request looks.

mod audience;
pub(crate) mod counting;
pub(crate) mod registry;

use std::any::{Any, TypeId};
use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::future::Future;
use std::ops::Deref;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use base::Protocol;
use futures_util::future::BoxFuture;
use media::feed::Feed;
use media::manifest::{Epoch, Manifest, Msn, Status};
use media::playlist::Playlist;
use media::track::Tracks;
use parking_lot::Mutex;
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;
use wire::audience::{Count, total};
use wire::events::ClientKind;
use wire::node_api::RoomReport;
use wire::webrtc::{Opus, Response, Signal};
use wire::{FeedId, NodeId, Region, RoomId};

pub(crate) use self::audience::RoomAudience;
use self::audience::Scope;

/// Fetches of lost segments that one room runs at once. Over it a request is still held, and the next
/// one that comes after a fetch has ended starts another.
pub const MAX_FETCHES: usize = 16;

/// Time in which the home of a publisher that was just accepted announces its tracks. A room without a stream is
/// offline after it.
const BEGIN_HOLD: Duration = Duration::from_millis(media::segmenter::TRACKS_MS + 500);

/// Time for which requests are still held once the node shuts down: a part is due well within it.
const SHUTDOWN_HOLD: Duration = Duration::from_secs(1);

/// Types of state that the protocols keep in a room.
const MAX_STATES: usize = 2 * Protocol::ALL.len();

/// Source of rooms: subscribes to the home on first demand.
///
/// The edge calls [`Self::open`] once per room, however many viewers ask at the same time, and again after the
/// subscription was dropped or retired. Answers to unknown rooms may be polled by the thousand: the source keeps
/// the negative cache.
pub trait Source: Send + Sync + 'static {
    /// Subscribes to `feed`. The edge gives up after 10 s, as long as a viewer is held.
    ///
    /// # Errors
    /// [`OpenError`].
    fn open<'a>(&'a self, feed: &'a FeedId) -> BoxFuture<'a, Result<Subscription, OpenError>>;

    /// Has a room without a stream pulled from another server, if it is set up for that, and waits for the result.
    fn demand<'a>(&'a self, _room: &'a RoomId) -> BoxFuture<'a, ()> {
        Box::pin(async {})
    }

    /// Whether a player with this name is the cluster itself.
    fn is_own_agent(&self, _agent: &str) -> bool {
        false
    }

    /// The live rooms that a viewer of this edge may find in its room list.
    fn list(&self) -> BoxFuture<'_, Vec<RoomSummary>>;

    /// The report of a room's home.
    fn report<'a>(&'a self, _room: &'a RoomId) -> BoxFuture<'a, Result<RoomReport, OpenError>> {
        Box::pin(async { Err(OpenError::Unknown) })
    }

    /// The title of a room, also while it has no stream.
    fn stored_title<'a>(&'a self, _room: &'a RoomId) -> BoxFuture<'a, Option<String>> {
        Box::pin(async { None })
    }

    /// The thumbnail of a room as JPEG, if its home has one.
    fn thumbnail<'a>(&'a self, _room: &'a RoomId) -> BoxFuture<'a, Option<bytes::Bytes>> {
        Box::pin(async { None })
    }

    /// Sends a WebRTC request to `node`, or an offer to publish to an origin that takes it.
    fn signal(&self, _node: Option<NodeId>, _signal: Signal) -> BoxFuture<'_, Response> {
        Box::pin(async { rtc::signal::disabled() })
    }

    /// The cluster's value of a cluster-wide setting, which only other roles may have in their files.
    fn setting(&self, _key: &str) -> Option<String> {
        None
    }

    /// Whether the cluster has a transcoder that is up.
    fn has_transcoder(&self) -> bool {
        false
    }

    /// Receives the audio of a feed's room as Opus, until the future is dropped.
    fn opus(&self, _feed: FeedId, out: mpsc::Sender<Opus>) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            drop(out.send(Opus::Unavailable("the room has no home".to_owned())).await);
        })
    }

    /// The best edges for a viewer of `room` in `region` (none: this edge's own), best first.
    fn route(&self, room: &RoomId, region: Option<&Region>) -> Vec<Offer> {
        let _ = (room, region);
        Vec::new()
    }

    /// The edge `node`, if it is alive and takes viewers.
    fn offer(&self, _room: &RoomId, _node: &NodeId) -> Option<Offer> {
        None
    }

    /// The reason why this edge should get no traffic now, if so: the answer of `/readyz`.
    fn unready(&self) -> Option<String> {
        None
    }
}

/// An edge to send a viewer to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Offer {
    /// The edge.
    pub node: NodeId,
    /// Its region.
    pub region: Region,
    /// Under which base URL viewers reach it; none for this edge itself, reached already.
    pub url: Option<String>,
}

/// A room's stream as it is received. The edge drops it when the room has no viewers.
pub struct Subscription {
    /// Filled by the source.
    pub feed: Feed,
    /// Gets bytes again that were lost on the way.
    pub fetch: Arc<dyn Fetch>,
    /// Cancelled by the source when `feed` will never tell anything again and another would: the
    /// room has moved to a home that knows no past, or was removed. FLV viewers are let go so that
    /// they reconnect, and the next request opens the room anew.
    pub retired: CancellationToken,
    /// Viewers of the room at this edge, reported about once a second: the home adds them up.
    pub viewers: watch::Sender<Vec<Count>>,
    /// Whatever keeps the upstream alive; dropped with the room.
    pub keep: Box<dyn Any + Send + Sync>,
}

impl std::fmt::Debug for Subscription {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Subscription").field("feed", &self.feed).finish_non_exhaustive()
    }
}

/// Gets bytes of a segment again.
pub trait Fetch: Send + Sync + 'static {
    /// Asks the home for the missing bytes of a listed segment and puts them into the feed. Returns
    /// whether they are there now. At most one runs per segment.
    fn fetch(&self, epoch: Epoch, msn: Msn) -> BoxFuture<'static, bool>;

    /// Time by which retransmissions may delay the bytes of live media behind their manifest entry.
    fn allowance(&self) -> Duration {
        Duration::ZERO
    }
}

/// Reasons why a room is unavailable.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum OpenError {
    /// Placement says there is no such room.
    #[error("no such room")]
    Unknown,
    /// The room exists, or may exist, and cannot be had now.
    #[error("room temporarily unavailable")]
    Unavailable {
        /// Time until the next attempt.
        retry_after: Duration,
    },
    /// This edge has no resources for another room.
    #[error(transparent)]
    Overloaded(#[from] overload::Overloaded),
}

/// A line of the room list.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RoomSummary {
    /// The room.
    pub room: RoomId,
    /// Its state.
    pub state: RoomState,
    /// Viewers in the whole cluster where that is known; else this edge's own are shown.
    pub viewers: Option<u64>,
    /// The key `title` of its state.
    pub title: Option<String>,
}

/// State of a room, as viewers are told.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RoomState {
    /// A publisher is sending.
    Live,
    /// The publisher has gone and may be back any moment.
    Grace,
    /// The room has no publisher.
    Idle,
}

impl RoomState {
    /// The word of the API.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Live => "live",
            Self::Grace => "grace",
            Self::Idle => "idle",
        }
    }

    /// The state of the room with this manifest.
    #[must_use]
    pub fn of(manifest: &Manifest) -> Self {
        match manifest.status() {
            Status::Live if manifest.is_idle() => Self::Idle,
            Status::Live => Self::Live,
            Status::Grace => Self::Grace,
            Status::Ended => Self::Idle,
        }
    }
}

/// Reasons why a wait ended without success.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Missed {
    /// The time was up.
    TimedOut,
    /// The room was retired: opening it again may help.
    Retired,
}

/// One open room.
#[derive(Debug)]
pub(crate) struct Room {
    id: FeedId,
    subscription: Subscription,
    /// Cancelled when the node shuts down.
    drain: CancellationToken,
    opened: Instant,
    /// Milliseconds after `opened` of the last request.
    interest_ms: AtomicU64,
    /// Requests and streams in progress.
    holders: AtomicU32,
    /// See [`Self::state`].
    states: [OnceLock<(TypeId, Box<dyn Any + Send + Sync>)>; MAX_STATES],
    /// See [`Self::dismissal`].
    dismissal: Mutex<CancellationToken>,
    /// That of the stream, where this is its sound alone.
    audience: Arc<RoomAudience>,
    /// Reports the state of the stream to the tracker of watch time.
    _follower: Option<AbortOnDropHandle<()>>,
    /// Fetches in progress; the value turns true at the end.
    fetching: Mutex<HashMap<(Epoch, Msn), watch::Receiver<bool>>>,
    /// Time at which the janitor first saw the stream ended.
    ended: Mutex<Option<Instant>>,
}

impl Room {
    fn new(
        id: FeedId,
        subscription: Subscription,
        drain: CancellationToken,
        tracker: Option<&Arc<::audience::Tracker>>,
    ) -> Self {
        let follower = tracker.map(|tracker| tracker.follow(&id.room));
        let spawn = |follower| tokio::spawn(follow(follower, subscription.feed.clone()));
        Self {
            audience: RoomAudience::new(follower.as_ref().map(::audience::Follower::polls)),
            _follower: follower.map(spawn).map(AbortOnDropHandle::new),
            id,
            subscription,
            drain,
            opened: Instant::now(),
            interest_ms: AtomicU64::new(0),
            holders: AtomicU32::new(0),
            states: [const { OnceLock::new() }; MAX_STATES],
            dismissal: Mutex::default(),
            fetching: Mutex::new(HashMap::new()),
            ended: Mutex::new(None),
        }
    }

    /// The sound of `stream` alone, from the same feed.
    fn audio_of(stream: &Viewing, id: FeedId, drain: CancellationToken) -> Self {
        let audience = Arc::clone(&stream.audience);
        let of_stream = &stream.subscription;
        let subscription = Subscription {
            feed: of_stream.feed.clone(),
            fetch: Arc::clone(&of_stream.fetch),
            retired: of_stream.retired.clone(),
            viewers: of_stream.viewers.clone(),
            keep: Box::new(stream.clone()),
        };
        Self { audience, ..Self::new(id, subscription, drain, None) }
    }

    pub(crate) fn id(&self) -> &FeedId {
        &self.id
    }

    /// The name of its rendition; `main` for the stream itself.
    pub(crate) fn rendition(&self) -> &str {
        self.id.rendition.as_ref().map_or(Playlist::MAIN.name, |name| name.as_str())
    }

    /// The tracks of its feed that it shows.
    pub(crate) fn tracks(&self) -> Tracks {
        tracks_of(&self.id)
    }

    pub(crate) fn feed(&self) -> &Feed {
        &self.subscription.feed
    }

    /// The room's `T`, created on first use: what the viewers of a protocol share. Takes no lock once it exists.
    pub(crate) fn state<T: Any + Send + Sync>(&self, create: impl Fn() -> T) -> &T {
        let id = TypeId::of::<T>();
        let mut states =
            self.states.iter().map(|slot| slot.get_or_init(|| (id, Box::new(create()))));
        let state = states.find(|(of, _)| *of == id).and_then(|(_, state)| state.downcast_ref());
        state.expect("there are fewer types of state than slots")
    }

    pub(crate) fn retired(&self) -> &CancellationToken {
        &self.subscription.retired
    }

    /// Whether it was opened less than this long ago.
    pub(crate) fn is_younger_than(&self, age: Duration) -> bool {
        self.opened.elapsed() < age
    }

    /// Ends the sessions of its connected viewers, which then reconnect to the edge they are routed to.
    pub(crate) fn dismiss(&self) {
        std::mem::take(&mut *self.dismissal.lock()).cancel();
    }

    /// A token that the next [`Self::dismiss`] cancels.
    pub(crate) fn dismissal(&self) -> CancellationToken {
        self.dismissal.lock().clone()
    }

    /// Waits until `look` finds what it looks for in the published manifest.
    pub(crate) async fn wait_for<T>(
        &self,
        deadline: Instant,
        mut look: impl FnMut(&Arc<Manifest>) -> Option<T>,
    ) -> Result<T, Missed> {
        // Most find it here: only requests that wait are put on the list of those to wake.
        if let Some(found) = look(&self.feed().manifest()) {
            return Ok(found);
        }
        let look_again = async {
            let mut published = self.feed().published();
            published.mark_changed();
            while published.changed().await.is_ok() {
                let manifest = Arc::clone(&published.borrow_and_update());
                if let Some(found) = look(&manifest) {
                    return found;
                }
            }
            // The feed outlives the wait: this room holds it.
            std::future::pending().await
        };
        self.hold(deadline, look_again).await
    }

    /// Whether there is a stream, or was: a room may be open for its members alone.
    pub(crate) async fn has_stream(&self) -> bool {
        let feed = self.feed();
        if feed.manifest().is_playable() || !feed.announced().is_idle() {
            return true;
        }
        let mut activity = feed.activity();
        let begun =
            async { while feed.announced().is_idle() && activity.changed().await.is_ok() {} };
        // The request itself finds out that a room was retired.
        !matches!(self.hold(Instant::now() + BEGIN_HOLD, begun).await, Err(Missed::TimedOut))
    }

    /// Runs `until` no longer than to `deadline`, to the retirement of the room, or to shortly after
    /// the node begins to shut down.
    pub(crate) async fn hold<T>(
        &self,
        deadline: Instant,
        until: impl Future<Output = T>,
    ) -> Result<T, Missed> {
        let shutdown = async {
            self.drain.cancelled().await;
            tokio::time::sleep(SHUTDOWN_HOLD).await;
        };
        tokio::select! {
            biased;
            found = until => Ok(found),
            () = self.retired().cancelled() => Err(Missed::Retired),
            () = tokio::time::sleep_until(deadline) => Err(Missed::TimedOut),
            () = shutdown => Err(Missed::TimedOut),
        }
    }

    /// Time for which the missing bytes of a segment may still be on their way as live media.
    pub(crate) fn allowance(&self, msn: Msn) -> Duration {
        let is_live = msn >= self.feed().manifest().head().msn;
        if is_live { self.subscription.fetch.allowance() } else { Duration::ZERO }
    }

    /// Has the source get a segment's bytes again unless that is being done, and waits for the end of
    /// it. Returns false at once when too many fetches run.
    pub(crate) async fn fetch(&self, epoch: Epoch, msn: Msn) -> bool {
        let mut done = {
            let mut fetching = self.fetching.lock();
            fetching.retain(|_, done| !*done.borrow());
            let full = fetching.len() >= MAX_FETCHES;
            match fetching.entry((epoch, msn)) {
                Entry::Occupied(running) => running.get().clone(),
                Entry::Vacant(_) if full => return false,
                Entry::Vacant(slot) => {
                    let (end, done) = watch::channel(false);
                    let fetch = self.subscription.fetch.fetch(epoch, msn);
                    let retired = self.retired().clone();
                    tokio::spawn(async move {
                        let got = retired.run_until_cancelled(fetch).await;
                        tracing::debug!(%epoch, %msn, ?got, "segment fetched again");
                        end.send_replace(true);
                    });
                    slot.insert(done).clone()
                }
            }
        };
        // An error means the task is gone, which is an end too.
        let _ = done.wait_for(|done| *done).await;
        true
    }

    /// Notes a playlist poll of the HLS viewer with this key.
    pub(crate) fn saw(&self, key: u64, viewer: ::audience::Viewer<'_>) {
        self.audience.saw(key, viewer, RoomState::of(&self.feed().manifest()) != RoomState::Idle);
    }

    pub(crate) fn audience(&self) -> &Arc<RoomAudience> {
        &self.audience
    }

    /// The viewers on this edge.
    pub(crate) fn viewers(&self) -> u64 {
        total(&self.audience.present.counts(Scope::Present, Instant::now()))
    }

    /// Reports this edge's share of the audience to the source, if it has changed.
    fn tell_viewers(&self) {
        let counts = self.audience.present.counts(Scope::Granted, Instant::now());
        self.subscription.viewers.send_if_modified(|notifier| {
            let changed = *notifier != counts;
            *notifier = counts;
            changed
        });
    }

    pub(crate) fn joined(&self, kind: (Protocol, ClientKind)) {
        self.audience.present.joined(kind);
    }

    pub(crate) fn left(&self, kind: (Protocol, ClientKind)) {
        self.audience.present.left(kind);
    }

    fn touch(&self) {
        let ms = u64::try_from(self.opened.elapsed().as_millis()).unwrap_or(u64::MAX);
        self.interest_ms.fetch_max(ms, Ordering::Relaxed);
    }

    /// Time since the last request; zero while the room is held.
    fn idle_for(&self) -> Duration {
        if self.holders.load(Ordering::Acquire) > 0 {
            return Duration::ZERO;
        }
        let last = Duration::from_millis(self.interest_ms.load(Ordering::Relaxed));
        self.opened.elapsed().saturating_sub(last)
    }

    /// Time since the end of the stream, by the calls of this function.
    fn ended_for(&self, now: Instant) -> Option<Duration> {
        let over = self.feed().manifest().status() == Status::Ended;
        let mut ended = self.ended.lock();
        *ended = over.then(|| ended.unwrap_or(now));
        ended.map(|since| now - since)
    }
}

/// Reports the broadcast in `feed`, and whether its publisher is present.
async fn follow(follower: ::audience::Follower, feed: Feed) {
    let mut published = feed.published();
    loop {
        let manifest = Arc::clone(&published.borrow_and_update());
        if !manifest.segments().is_empty() {
            follower.set_stream(manifest.header().generation, manifest.status() == Status::Live);
        }
        if published.changed().await.is_err() {
            return;
        }
    }
}

/// The tracks of the stream that `id` selects.
pub(crate) fn tracks_of(id: &FeedId) -> Tracks {
    let is_audio = id.rendition.as_ref().is_some_and(|name| name.as_str() == Playlist::AUDIO.name);
    if is_audio { Tracks::Audio } else { Tracks::All }
}

/// A hold on a room: while it lives the room stays.
#[derive(Debug)]
pub(crate) struct Viewing(Arc<Room>);

impl Viewing {
    fn new(room: &Arc<Room>) -> Self {
        room.holders.fetch_add(1, Ordering::AcqRel);
        Self(Arc::clone(room))
    }
}

impl Clone for Viewing {
    fn clone(&self) -> Self {
        Self::new(&self.0)
    }
}

impl Drop for Viewing {
    fn drop(&mut self) {
        self.0.touch();
        self.0.holders.fetch_sub(1, Ordering::AcqRel);
    }
}

impl Deref for Viewing {
    type Target = Room;

    fn deref(&self) -> &Room {
        &self.0
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use media::feed::Limits;
    use media::manifest::Header;

    use super::*;

    struct NoFetch;

    impl Fetch for NoFetch {
        fn fetch(&self, _: Epoch, _: Msn) -> BoxFuture<'static, bool> {
            Box::pin(async { false })
        }
    }

    /// A room without media.
    pub(crate) fn empty_room() -> Room {
        let header = Header {
            epoch: Epoch(1),
            generation: 1,
            render_version: 1,
            constants: None,
            bandwidth_bps: 0,
            average_bandwidth_bps: 0,
            frame_rate_milli: None,
        };
        let subscription = Subscription {
            feed: Feed::new(header, Limits::default()),
            fetch: Arc::new(NoFetch),
            retired: CancellationToken::new(),
            viewers: watch::Sender::default(),
            keep: Box::new(()),
        };
        Room::new(
            RoomId::parse("live/c").unwrap().into(),
            subscription,
            CancellationToken::new(),
            None,
        )
    }

    /// What is published between the first look and the subscription to changes wakes no one.
    #[tokio::test(start_paused = true)]
    async fn waiter_looks_again_after_subscribing() {
        let mut found = [None, Some("published")].into_iter();
        let (room, deadline) = (empty_room(), Instant::now() + Duration::from_secs(1));
        assert_eq!(room.wait_for(deadline, |_| found.next()?).await, Ok("published"));
    }
}
