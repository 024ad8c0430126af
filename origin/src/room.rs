//! The home of one room: owns its segmenter, its feed, and the choice of its publisher.
//!
//! In: pushes that want the room and the messages of the one that has it. Out: a feed that [`crate::replicate`]
//! serves to edges. This file is the handle; [`task`] is the loop behind it. The rules are in [`life`] and
//! [`media::segmenter`].

mod audience_stats;
mod authority;
mod core;
mod failover;
mod health;
mod life;
mod lifecycle_events;
mod metrics;
pub(crate) mod opus;
mod pace;
pub(crate) mod renditions;
#[cfg(test)]
mod sim;
pub(crate) mod stream_info;
mod task;
pub(crate) mod task_status;
mod title;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use base::Refusal;
use chat::home::RetainedState;
use chat::home::ledger::Handle;
use cluster::Grant;
use futures_util::future::BoxFuture;
use media::feed::{Feed, Limits};
use media::manifest::{Head, Msn};
use media::rendition::Transcoded;
use media::segmenter::Settings;
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tracing::{Instrument, info_span};
use wire::contribute::{Admission, PushDetails, PushRole};
use wire::replica::{Move, Resume};
use wire::{Epoch, NodeId, Region, RoomId};

pub(crate) use self::audience_stats::AudienceTracker;
pub use self::audience_stats::Viewers;
pub(crate) use self::authority::Authority;
use self::core::Core;
pub(crate) use self::core::Past;
pub use self::health::describe_warnings;
pub(crate) use self::life::{IN_FLIGHT_MS, SILENT_MS};
use self::lifecycle_events::LifecycleEvents;
pub(crate) use self::metrics::Metrics;
use self::opus::OpusSource;
use self::renditions::RenditionFeeds;
use self::task::Task;
use self::task_status::{Demand, Statuses};
use self::title::Title;
use crate::ingest::{self, Pushed};
pub use chat::home::ledger::AudienceStats;

/// Commands a room takes before their senders wait.
const COMMANDS: usize = 16;

/// Interval of checks whether a room may serve again after a pause of the process.
const CONFIRM_POLL: Duration = Duration::from_millis(20);

/// Settings of a room.
#[derive(Debug, Clone)]
pub(crate) struct Config {
    /// Segmentation of its stream.
    pub(crate) segmenter: Settings,
    /// Limits of its feed.
    pub(crate) feed: Limits,
    /// Time for which a publisher's return is awaited.
    pub(crate) publish_grace: Duration,
    /// The picture for that time.
    pub(crate) slate: Option<media::slate::Slate>,
    /// Store of events.
    pub(crate) ledger: Option<Handle>,
    /// Webhooks for rooms' beginnings and ends.
    pub(crate) hooks: Option<hooks::Hooks>,
    /// Region of this node.
    pub(crate) region: Region,
    /// Starts the spans of operations on rooms.
    pub(crate) tracer: wire::trace::Tracer,
    /// Admission of new streams by the resources of the process.
    pub(crate) admission: overload::Admission,
}

/// State of a room, for the API.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum State {
    /// The room had no publisher yet, or the stream is over.
    #[default]
    Idle,
    /// A publisher is sending.
    Live,
    /// The publisher has gone and its return is awaited.
    Grace,
}

impl State {
    /// The word the API uses.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Idle => "idle",
            Self::Live => "live",
            Self::Grace => "grace",
        }
    }
}

/// Facts about a room's stream, for the API.
#[derive(Debug, Clone, Default)]
pub struct Facts {
    /// Its state.
    pub state: State,
    /// The node its publisher is connected to.
    pub ingest: Option<NodeId>,
    /// The publisher's address.
    pub source: Option<std::net::SocketAddr>,
    /// Name of its encoder.
    pub encoder: Option<String>,
    /// Time at which the present push was accepted, in milliseconds since the Unix epoch.
    pub since_unix_ms: Option<u64>,
    /// The key or user that let the present push in.
    pub admission: Admission,
    /// The session of the present push in webhooks.
    pub publish: Option<u64>,
    /// Bytes of its media.
    pub received_bytes: u64,
    /// The details of the present push, or of the last one.
    pub details: Arc<PushDetails>,
    /// Advice for the streamer.
    pub warnings: Vec<media::Warning>,
    /// Quality of the publisher's connection, where its protocol measures it.
    pub uplink: Option<media::packet::Uplink>,
    /// The other encoder of a pair.
    pub standby: Option<wire::node_api::StandbyReport>,
}

/// What the cluster has stored about the encoders of a broadcast.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Pairing {
    /// The one that is on air while both work.
    pub(crate) preferred: PushRole,
    /// Time of the operator's choice, which tells one from the next.
    pub(crate) chosen_ms: u64,
    pub(crate) has_had_backup: bool,
}

impl Facts {
    /// Whether a publisher has the room, or its return is awaited.
    #[must_use]
    pub fn has_stream(&self) -> bool {
        self.state != State::Idle || self.ingest.is_some()
    }
}

/// Handle to a room's home; the task behind it ends by itself when the room closes.
#[derive(Debug)]
pub(crate) struct Room {
    tenure: Arc<Tenure>,
    feed: Feed,
    renditions: Arc<RenditionFeeds>,
    opus: Arc<OpusSource>,
    commands: mpsc::Sender<Command>,
    facts: watch::Receiver<Facts>,
    moves: watch::Sender<Option<Move>>,
    audience_tracker: Arc<AudienceTracker>,
    subscribers: AtomicU64,
    /// Has a further reference for each subscription of this node's own edge.
    own_edge: Arc<()>,
    metrics: Arc<Metrics>,
    authority: Arc<Authority>,
    /// The pauses of this process after which the leader has confirmed the epoch.
    confirmed: Arc<AtomicU64>,
    statuses: Statuses,
    demand: Demand,
    title: Title,
}

/// What a room has under one grant, even before its stream is recovered.
#[derive(Debug)]
pub(crate) struct Tenure {
    pub(crate) grant: Grant,
    /// Cancelled once the room is closed.
    pub(crate) closed: CancellationToken,
    /// Chat state that is kept while the room has no members.
    pub(crate) chat_state: Mutex<Option<RetainedState>>,
}

impl Tenure {
    pub(crate) fn new(grant: Grant) -> Arc<Self> {
        Arc::new(Self { grant, closed: CancellationToken::new(), chat_state: Mutex::default() })
    }
}

enum Command {
    Publish(Box<Pushed>, Answer),
    Stop(Refusal),
    Hold(bool),
    Pair(Pairing),
    RetireThrough(Msn),
    Transcoded(String, Transcoded),
    Fence { is_taking_over: bool },
    Close,
}

/// Accepted, a push is told which message the room wants first, see [`Room::publish`].
type Answer = oneshot::Sender<Result<Option<u64>, Refusal>>;

impl Room {
    /// Opens the room under `tenure`, on the past an earlier home left, and starts its task.
    pub(crate) fn start(
        tenure: Arc<Tenure>,
        past: Option<&Past>,
        config: &Config,
        metrics: &Arc<Metrics>,
        authority: Arc<Authority>,
    ) -> Arc<Self> {
        let (commands, inbox) = mpsc::channel(COMMANDS);
        let (facts_sender, facts) = watch::channel(Facts::default());
        let grant = &tenure.grant;
        let span = info_span!("room", room = %grant.room, epoch = %grant.epoch);
        let core = Core::new(grant, past, config, Arc::clone(metrics));
        let (ledger, region) = (config.ledger.clone(), config.region.clone());
        let audience_tracker = Arc::<AudienceTracker>::default();
        let lifecycle_events = LifecycleEvents::new(
            ledger,
            config.hooks.clone(),
            grant,
            Arc::clone(&audience_tracker),
            region,
        );
        let confirmed = Arc::new(AtomicU64::new(authority.pauses()));
        let room = Arc::new(Self {
            feed: core.feed().clone(),
            renditions: Arc::clone(core.rendition_feeds()),
            opus: Arc::clone(core.opus()),
            tenure,
            commands,
            facts,
            moves: watch::Sender::new(None),
            audience_tracker: Arc::clone(&audience_tracker),
            subscribers: AtomicU64::new(0),
            own_edge: Arc::default(),
            metrics: Arc::clone(metrics),
            authority,
            confirmed,
            statuses: Statuses::default(),
            demand: Demand::default(),
            title: Title::default(),
        });
        let task = Task::new(&room, core, inbox, facts_sender, lifecycle_events);
        tokio::spawn(task.run().instrument(span));
        room
    }

    /// The room.
    pub(crate) fn id(&self) -> &RoomId {
        &self.tenure.grant.room
    }

    /// The epoch this home serves under.
    pub(crate) fn epoch(&self) -> Epoch {
        self.tenure.grant.epoch
    }

    /// Names the broadcast at all its homes.
    pub(crate) fn generation(&self) -> u64 {
        self.tenure.grant.generation
    }

    /// The feed for its subscribers.
    pub(crate) fn feed(&self) -> &Feed {
        &self.feed
    }

    /// The feeds of its renditions.
    pub(crate) fn renditions(&self) -> &Arc<RenditionFeeds> {
        &self.renditions
    }

    /// Its audio for WebRTC viewers.
    pub(crate) fn opus(&self) -> &OpusSource {
        &self.opus
    }

    pub(crate) fn title(&self) -> &Title {
        &self.title
    }

    /// Statuses of its [tasks](crate::tasks).
    pub(crate) fn statuses(&self) -> &Statuses {
        &self.statuses
    }

    /// Demand for its source, if it has one.
    pub(crate) fn demand(&self) -> &Demand {
        &self.demand
    }

    /// Facts for the API.
    pub(crate) fn facts(&self) -> Facts {
        self.facts.borrow().clone()
    }

    /// Cancelled once the room is closed.
    pub(crate) fn closed(&self) -> &CancellationToken {
        &self.tenure.closed
    }

    /// Viewers on all edges, as they last said.
    pub(crate) fn audience_tracker(&self) -> &AudienceTracker {
        &self.audience_tracker
    }

    /// Subscriptions served now.
    pub(crate) fn subscribers(&self) -> &AtomicU64 {
        &self.subscribers
    }

    /// Leaves a subscription out of the heartbeats while the result lives, since it would die with this home.
    pub(crate) fn count_own_edge(&self) -> Arc<()> {
        Arc::clone(&self.own_edge)
    }

    /// Whether the stream is over, so that a new push needs a new epoch.
    pub(crate) fn is_over(&self) -> bool {
        self.tenure.closed.is_cancelled()
            || self.feed.announced().status() == media::manifest::Status::Ended
    }

    /// Chat state that is kept while the room has no members.
    pub(crate) fn chat_state(&self) -> &Mutex<Option<RetainedState>> {
        &self.tenure.chat_state
    }

    /// Waits until the room may serve: until the leader has confirmed its epoch after a pause of this
    /// process, or does not answer, or the room is closed.
    pub(crate) async fn serving(&self) {
        while !self.authority.is_confirmed(&self.confirmed) && !self.tenure.closed.is_cancelled() {
            tokio::time::sleep(CONFIRM_POLL).await;
        }
    }

    /// Contends for the room. On success the room reads the push's messages until one side ends:
    /// first a `IngestMessage::Numbered`, then from the message that this returns on; none leaves it
    /// to the push where to begin.
    ///
    /// # Errors
    /// The refusal to tell the publisher.
    pub(crate) async fn publish(&self, pushed: Pushed) -> Result<Option<u64>, Refusal> {
        let (answer, verdict) = oneshot::channel();
        let command = Command::Publish(Box::new(pushed), answer);
        self.commands.send(command).await.map_err(|_| ingest::closing())?;
        verdict.await.unwrap_or_else(|_| Err(ingest::closing()))
    }

    /// Whether the room has a past at another home.
    pub(crate) fn has_moved(&self) -> bool {
        self.tenure.grant.generation != self.tenure.grant.epoch.0
    }

    /// The facts whenever they change; ends with the room.
    pub(crate) fn watch_facts(&self) -> watch::Receiver<Facts> {
        self.facts.clone()
    }

    /// Keeps the room open without a publisher: it has members.
    pub(crate) async fn hold(&self, held: bool) {
        let _ = self.commands.send(Command::Hold(held)).await;
    }

    pub(crate) async fn set_pairing(&self, pairing: Pairing) {
        let _ = self.commands.send(Command::Pair(pairing)).await;
    }

    /// Takes a transcoder's output for a rendition.
    pub(crate) async fn transcoded(&self, rendition: &str, output: Transcoded) {
        let _ = self.commands.send(Command::Transcoded(rendition.to_owned(), output)).await;
    }

    /// Ends the stream at once: kicked or stopped by an operator.
    pub(crate) async fn stop(&self, reason: Refusal) {
        let _ = self.commands.send(Command::Stop(reason)).await;
    }

    /// Takes note of a new subscriber's position. If it has listed entries that are replaced here, its playlists will
    /// begin after them, and so shall those of all edges.
    pub(crate) async fn note_position(&self, resume: &Resume) {
        let epoch = media::manifest::Epoch(resume.epoch.0);
        let head = Head { epoch, msn: Msn(resume.msn), parts: resume.parts };
        if resume.epoch < self.tenure.grant.epoch && self.feed.announced().replaces(head) {
            let _ = self.commands.send(Command::RetireThrough(head.msn)).await;
        }
    }

    /// Tells subscribers the progress of a planned move.
    pub(crate) fn announce(&self, progress: Move) {
        self.moves.send_replace(Some(progress));
    }

    /// Gives the room up to another home: seals its stream, which is not over, and closes.
    pub(crate) async fn fence(&self) {
        self.give_up(false).await;
    }

    /// As [`Room::fence`], for a home that takes the stream over now, and seals it.
    pub(crate) async fn yield_stream(&self) {
        self.give_up(true).await;
    }

    async fn give_up(&self, is_taking_over: bool) {
        if self.commands.send(Command::Fence { is_taking_over }).await.is_ok() {
            self.tenure.closed.cancelled().await;
        }
    }

    /// Closes the room without waiting for anything.
    pub(crate) async fn close(&self) {
        if self.commands.send(Command::Close).await.is_ok() {
            self.tenure.closed.cancelled().await;
        }
    }
}

impl replication::Source for Room {
    fn feed(&self) -> &Feed {
        &self.feed
    }

    fn opus(&self) -> &replication::OpusChannel {
        &self.opus.channel
    }

    fn epoch(&self) -> Epoch {
        self.tenure.grant.epoch
    }

    fn subscribers(&self) -> &AtomicU64 {
        &self.subscribers
    }

    fn reported_subscribers(&self) -> u64 {
        let own = Arc::strong_count(&self.own_edge) as u64 - 1;
        self.subscribers.load(Ordering::Relaxed).saturating_sub(own)
    }

    fn subscriber_id(&self) -> u64 {
        self.audience_tracker.seat()
    }

    fn set_audience(&self, subscriber: u64, audience: Option<wire::audience::Audience>) {
        self.audience_tracker.set(subscriber, audience);
    }

    fn closed(&self) -> &CancellationToken {
        &self.tenure.closed
    }

    fn serving(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.serving())
    }

    fn beats(&self) -> Option<watch::Receiver<replication::Beat>> {
        None
    }

    fn moves(&self) -> watch::Receiver<Option<Move>> {
        self.moves.subscribe()
    }

    fn sent(&self, bytes: usize) {
        self.metrics.sent(bytes);
    }

    fn admit(&self, region: &Region) -> Box<dyn Send> {
        Box::new(self.authority.subscribers().add(&self.tenure.grant.room, region))
    }
}

/// Milliseconds since `started`.
pub(crate) fn elapsed_ms(started: Instant) -> u64 {
    u64::try_from(started.elapsed().as_millis()).unwrap_or(u64::MAX)
}
