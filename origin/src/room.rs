//! The home of one room: owns its segmenter, its feed, and the choice of its publisher.
//!
//! In: pushes that want the room and the messages of the one that has it. Out: a feed that [`crate::replicate`]
//! serves to edges. One task, one loop: wait for an input, apply it synchronously, publish the result. The rules
//! are in [`life`] and [`media::segmenter`]; this file only moves data between them.

mod audience_stats;
mod authority;
mod core;
mod health;
mod life;
mod lifecycle_events;
mod metrics;
mod pace;
pub(crate) mod renditions;
#[cfg(test)]
mod sim;
pub(crate) mod stream_info;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use chat::home::RetainedState;
use chat::home::ledger::Handle;
use cluster::Grant;
use futures_util::future::BoxFuture;
use media::feed::{Feed, Limits};
use media::rendition::Transcoded;
use media::segmenter::Settings;
use parking_lot::Mutex;
use rtmp::Refusal;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{Instant, sleep_until};
use tokio_util::sync::CancellationToken;
use tracing::{Instrument, info, info_span};
use wire::contribute::Admission;
use wire::{Epoch, NodeId, Region, RoomId};

pub(crate) use self::audience_stats::AudienceTracker;
pub use self::audience_stats::Viewers;
pub(crate) use self::authority::Authority;
pub(crate) use self::core::Past;
use self::core::{Core, Decision};
pub use self::health::describe_warnings;
use self::lifecycle_events::LifecycleEvents;
pub(crate) use self::metrics::Metrics;
use self::renditions::RenditionFeeds;
use crate::publish::{self, Pushed};
use crate::pull::Demand;
use crate::rtmp_server::IngestMessage;
use crate::tasks::Statuses;
pub use chat::home::ledger::AudienceStats;

/// Commands a room takes before their senders wait.
const COMMANDS: usize = 16;

/// Messages taken from a publisher before other inputs are looked at again.
const MESSAGES_PER_TURN: usize = 64;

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
    /// Advice for the streamer.
    pub warnings: Vec<media::Warning>,
}

/// Handle to a room's home; the task behind it ends by itself when the room closes.
#[derive(Debug)]
pub(crate) struct Room {
    grant: Grant,
    feed: Feed,
    renditions: Arc<RenditionFeeds>,
    commands: mpsc::Sender<Command>,
    facts: watch::Receiver<Facts>,
    closed: CancellationToken,
    audience_tracker: Arc<AudienceTracker>,
    subscribers: AtomicU64,
    metrics: Arc<Metrics>,
    authority: Arc<Authority>,
    /// The pauses of this process after which the leader has confirmed the epoch.
    confirmed: Arc<AtomicU64>,
    /// State of its interaction that is kept while the room has no members.
    chat_state: Mutex<Option<RetainedState>>,
    statuses: Statuses,
    demand: Demand,
}

enum Command {
    Publish(Box<Pushed>, Answer),
    Stop(Refusal),
    Hold(bool),
    Transcoded(String, Transcoded),
    Fence,
    Close,
}

/// Accepted, a push is told which message the room wants first, see [`Room::publish`].
type Answer = oneshot::Sender<Result<Option<u64>, Refusal>>;

impl Room {
    /// Opens the room under `grant`, on the past an earlier home left, and starts its task.
    pub(crate) fn start(
        grant: Grant,
        past: Option<&Past>,
        config: &Config,
        metrics: &Arc<Metrics>,
        authority: Arc<Authority>,
    ) -> Arc<Self> {
        let (commands, inbox) = mpsc::channel(COMMANDS);
        let (facts_sender, facts) = watch::channel(Facts::default());
        let span = info_span!("room", room = %grant.room, epoch = %grant.epoch);
        let core = Core::new(&grant, past, config, Arc::clone(metrics));
        let (ledger, region) = (config.ledger.clone(), config.region.clone());
        let audience_tracker = Arc::<AudienceTracker>::default();
        let lifecycle_events = LifecycleEvents::new(
            ledger,
            config.hooks.clone(),
            &grant,
            Arc::clone(&audience_tracker),
            region,
        );
        let confirmed = Arc::new(AtomicU64::new(authority.pauses()));
        let room = Arc::new(Self {
            feed: core.feed().clone(),
            renditions: Arc::clone(core.rendition_feeds()),
            grant,
            commands,
            facts,
            closed: CancellationToken::new(),
            audience_tracker: Arc::clone(&audience_tracker),
            subscribers: AtomicU64::new(0),
            metrics: Arc::clone(metrics),
            authority: Arc::clone(&authority),
            confirmed: Arc::clone(&confirmed),
            chat_state: Mutex::default(),
            statuses: Statuses::default(),
            demand: Demand::default(),
        });
        let task = Task {
            core,
            epoch: room.epoch(),
            pauses: authority.watch(),
            authority,
            confirmed,
            metrics: Arc::clone(metrics),
            inbox,
            incumbent: None,
            waiting: Vec::new(),
            facts: facts_sender,
            closed: room.closed.clone(),
            started: Instant::now(),
            lifecycle_events,
            _counted: metrics.room(),
        };
        tokio::spawn(task.run().instrument(span));
        room
    }

    /// The room.
    pub(crate) fn id(&self) -> &RoomId {
        &self.grant.room
    }

    /// The epoch this home serves under.
    pub(crate) fn epoch(&self) -> Epoch {
        self.grant.epoch
    }

    /// The feed for its subscribers.
    pub(crate) fn feed(&self) -> &Feed {
        &self.feed
    }

    /// The feeds of its renditions.
    pub(crate) fn renditions(&self) -> &RenditionFeeds {
        &self.renditions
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
        &self.closed
    }

    /// Viewers on all edges, as they last said.
    pub(crate) fn audience_tracker(&self) -> &AudienceTracker {
        &self.audience_tracker
    }

    /// Subscriptions served now.
    pub(crate) fn subscribers(&self) -> &AtomicU64 {
        &self.subscribers
    }

    /// Whether the stream is over, so that a new push needs a new epoch.
    pub(crate) fn is_over(&self) -> bool {
        self.closed.is_cancelled()
            || self.feed.announced().status() == media::manifest::Status::Ended
    }

    /// Chat state that is kept while the room has no members.
    pub(crate) fn chat_state(&self) -> &Mutex<Option<RetainedState>> {
        &self.chat_state
    }

    /// Waits until the room may serve: until the leader has confirmed its epoch after a pause of this
    /// process, or does not answer, or the room is closed.
    pub(crate) async fn serving(&self) {
        while !self.authority.is_confirmed(&self.confirmed) && !self.closed.is_cancelled() {
            tokio::time::sleep(CONFIRM_POLL).await;
        }
    }

    /// Contends for the room. On success the room reads the push's messages until one side ends:
    /// first a [`IngestMessage::Numbered`], then from the message that this returns on; none leaves it
    /// to the push where to begin.
    ///
    /// # Errors
    /// The refusal to tell the publisher.
    pub(crate) async fn publish(&self, pushed: Pushed) -> Result<Option<u64>, Refusal> {
        let (answer, verdict) = oneshot::channel();
        let command = Command::Publish(Box::new(pushed), answer);
        self.commands.send(command).await.map_err(|_| publish::closing())?;
        verdict.await.unwrap_or_else(|_| Err(publish::closing()))
    }

    /// Whether the room has a past at another home.
    pub(crate) fn has_moved(&self) -> bool {
        self.grant.generation != self.grant.epoch.0
    }

    /// The facts whenever they change; ends with the room.
    pub(crate) fn watch_facts(&self) -> watch::Receiver<Facts> {
        self.facts.clone()
    }

    /// Keeps the room open without a publisher: it has members.
    pub(crate) async fn hold(&self, held: bool) {
        let _ = self.commands.send(Command::Hold(held)).await;
    }

    /// Takes a transcoder's output for a rendition.
    pub(crate) async fn transcoded(&self, rendition: &str, output: Transcoded) {
        let _ = self.commands.send(Command::Transcoded(rendition.to_owned(), output)).await;
    }

    /// Ends the stream at once: kicked or stopped by an operator.
    pub(crate) async fn stop(&self, reason: Refusal) {
        let _ = self.commands.send(Command::Stop(reason)).await;
    }

    /// Gives the room up to another home: seals its stream, which is not over, and closes.
    pub(crate) async fn fence(&self) {
        if self.commands.send(Command::Fence).await.is_ok() {
            self.closed.cancelled().await;
        }
    }

    /// Closes the room without waiting for anything.
    pub(crate) async fn close(&self) {
        if self.commands.send(Command::Close).await.is_ok() {
            self.closed.cancelled().await;
        }
    }
}

impl replication::Source for Room {
    fn feed(&self) -> &Feed {
        &self.feed
    }

    fn epoch(&self) -> Epoch {
        self.grant.epoch
    }

    fn subscribers(&self) -> &AtomicU64 {
        &self.subscribers
    }

    fn subscriber_id(&self) -> u64 {
        self.audience_tracker.seat()
    }

    fn set_audience(&self, subscriber: u64, audience: Option<wire::audience::Audience>) {
        self.audience_tracker.set(subscriber, audience);
    }

    fn closed(&self) -> &CancellationToken {
        &self.closed
    }

    fn serving(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.serving())
    }

    fn beats(&self) -> Option<watch::Receiver<replication::Beat>> {
        None
    }

    fn sent(&self, bytes: usize) {
        self.metrics.sent(bytes);
    }

    fn admit(&self, region: &Region) -> Box<dyn Send> {
        Box::new(self.authority.subscribers().add(&self.grant.room, region))
    }
}

/// The room's one loop.
struct Task {
    core: Core,
    epoch: Epoch,
    authority: Arc<Authority>,
    pauses: watch::Receiver<u64>,
    confirmed: Arc<AtomicU64>,
    metrics: Arc<Metrics>,
    inbox: mpsc::Receiver<Command>,
    /// The push that has the room.
    incumbent: Option<(life::PublishId, Box<Pushed>)>,
    /// Pushes that contend for it.
    waiting: Vec<Waiting>,
    facts: watch::Sender<Facts>,
    closed: CancellationToken,
    started: Instant,
    lifecycle_events: LifecycleEvents,
    _counted: metrics::Gauged,
}

struct Waiting {
    id: life::PublishId,
    pushed: Box<Pushed>,
    answer: Answer,
}

impl Task {
    async fn run(mut self) {
        let mut batch = Vec::with_capacity(MESSAGES_PER_TURN);
        let mut decisions = Vec::new();
        while !self.core.is_closed() {
            let deadline =
                self.core.deadline_ms().map(|ms| self.started + Duration::from_millis(ms));
            if !self.authority.is_confirmed(&self.confirmed) {
                self.confirm(&mut decisions).await;
                continue;
            }
            tokio::select! {
                biased;
                _ = self.pauses.changed() => {}
                command = self.inbox.recv() => match command {
                    Some(command) => self.command(command, &mut decisions),
                    // Every handle is gone; the registry keeps one while the room is wanted.
                    None => self.core.close(&mut decisions),
                },
                count = messages(&mut self.incumbent, &mut batch) => {
                    // Stopped and resumed in this wait, the room may have another home by now.
                    if !self.authority.is_confirmed(&self.confirmed) {
                        self.confirm(&mut decisions).await;
                    }
                    if self.core.is_closed() {
                        break;
                    }
                    if count == 0 {
                        self.core.left(self.now_ms(), &mut decisions);
                        self.incumbent = None;
                    }
                    for message in batch.drain(..) {
                        self.message(message, &mut decisions);
                    }
                }
                () = until(deadline) => self.poll(&mut decisions),
            }
            for decision in std::mem::take(&mut decisions) {
                self.decide(decision);
            }
            self.forget_who_left();
            self.tell();
            let publisher = self.incumbent.as_ref().map(|(id, pushed)| (*id, pushed.source));
            self.lifecycle_events.see(publisher);
            self.lifecycle_events.follow(self.core.state());
            // The stream of a room that closes may go on at another home.
            if !self.core.is_closed() {
                self.lifecycle_events.report_health(&self.facts.borrow().warnings);
            }
        }
        self.closed.cancel();
    }

    fn now_ms(&self) -> u64 {
        u64::try_from(self.started.elapsed().as_millis()).unwrap_or(u64::MAX)
    }

    fn poll(&mut self, decisions: &mut Vec<Decision>) {
        let now_ms = self.now_ms();
        let absence = self.core.absence(now_ms);
        // A revoked stream must not be continued without its publisher.
        if absence.is_some_and(|time| self.authority.has_revoked(self.core.room(), time)) {
            info!("room revoked; its stream ends");
            return self.core.stop(now_ms, decisions);
        }
        self.core.poll(now_ms, decisions);
    }

    /// This process was stopped for a while: the room may have another home.
    async fn confirm(&mut self, decisions: &mut Vec<Decision>) {
        let pauses = self.authority.settled().await;
        if self.authority.confirm(self.core.room(), self.epoch).await {
            self.confirmed.store(pauses, Ordering::Release);
        } else {
            self.fence(decisions);
        }
    }

    /// Another home has the room, or will have it.
    fn fence(&mut self, decisions: &mut Vec<Decision>) {
        info!("room has another home; given up here");
        self.metrics.fenced();
        self.core.fence(decisions);
        if let Some((_, incumbent)) = self.incumbent.take() {
            incumbent.intake.kick(publish::closing());
        }
    }

    fn command(&mut self, command: Command, decisions: &mut Vec<Decision>) {
        let now_ms = self.now_ms();
        match command {
            Command::Publish(pushed, answer) => {
                let id =
                    self.core.request_publish(now_ms, pushed.publish, pushed.standing, decisions);
                self.waiting.push(Waiting { id, pushed, answer });
            }
            Command::Stop(reason) => {
                if let Some((_, incumbent)) = self.incumbent.take() {
                    incumbent.intake.kick(reason);
                }
                self.core.stop(now_ms, decisions);
            }
            Command::Hold(held) => self.core.hold(now_ms, held),
            Command::Transcoded(rendition, output) => self.core.transcoded(&rendition, output),
            Command::Fence => self.fence(decisions),
            Command::Close => self.core.close(decisions),
        }
    }

    fn message(&mut self, message: IngestMessage, decisions: &mut Vec<Decision>) {
        // The incumbent may have been refused by an earlier message of the same turn.
        if self.incumbent.is_none() {
            return;
        }
        if let Err(error) = self.core.message(self.now_ms(), message, decisions) {
            if let Some((_, incumbent)) = self.incumbent.take() {
                let remedy = match error {
                    media::Error::Unsupported { .. } => "; send H.264 video and AAC audio",
                    _ => "",
                };
                let why = format!("this stream cannot be served: {error}{remedy}");
                incumbent.intake.kick(Refusal::bad_media(why));
            }
            self.core.left(self.now_ms(), decisions);
        }
    }

    fn decide(&mut self, decision: Decision) {
        match decision {
            Decision::Accept { id, replaces, from } => {
                let Some(at) = self.waiting.iter().position(|w| w.id == id) else { return };
                let Waiting { pushed, answer, .. } = self.waiting.swap_remove(at);
                if let Some((old, incumbent)) = self.incumbent.take() {
                    let again = incumbent.publish == pushed.publish;
                    debug_assert!(again || Some(old) == replaces, "only the incumbent is replaced");
                    incumbent.intake.kick(Refusal::replaced(self.core.room()));
                }
                // A push that gave up in this very moment shows as an ended one.
                let _ = answer.send(Ok(from));
                self.incumbent = Some((id, pushed));
            }
            Decision::Refuse { id } => self.refuse(id, Refusal::busy(self.core.room())),
            Decision::Outrank { id } => self.refuse(id, Refusal::outranked(self.core.room())),
        }
    }

    fn refuse(&mut self, id: life::PublishId, refusal: Refusal) {
        let Some(at) = self.waiting.iter().position(|w| w.id == id) else { return };
        let _ = self.waiting.swap_remove(at).answer.send(Err(refusal));
    }

    fn forget_who_left(&mut self) {
        let core = &mut self.core;
        self.waiting.retain(|waiting| {
            let stays = !waiting.answer.is_closed();
            if !stays {
                core.withdraw(waiting.id);
            }
            stays
        });
    }

    fn tell(&self) {
        let pushed = self.incumbent.as_ref().map(|(_, pushed)| pushed);
        let state = self.core.state();
        let warnings = self.core.warnings();
        self.facts.send_if_modified(|facts| {
            let since = pushed.map(|p| p.since_unix_ms);
            let changed =
                facts.state != state || facts.since_unix_ms != since || facts.warnings != warnings;
            if changed {
                for warning in warnings.iter().filter(|found| !facts.warnings.contains(found)) {
                    info!(code = warning.code(), advice = %warning, "push served with a warning");
                }
                *facts = Facts {
                    state,
                    ingest: pushed.map(|p| p.ingest.clone()),
                    source: pushed.map(|p| p.source),
                    encoder: pushed.map(|p| p.encoder.clone()),
                    since_unix_ms: since,
                    admission: pushed.map(|p| p.admission.clone()).unwrap_or_default(),
                    warnings,
                };
            }
            changed
        });
    }
}

/// The incumbent's next messages; 0 once it has ended.
async fn messages(
    incumbent: &mut Option<(life::PublishId, Box<Pushed>)>,
    batch: &mut Vec<IngestMessage>,
) -> usize {
    match incumbent {
        Some((_, pushed)) => {
            batch.extend(pushed.intake.recv().await);
            while batch.len() < MESSAGES_PER_TURN
                && !batch.is_empty()
                && let Some(message) = pushed.intake.try_recv()
            {
                batch.push(message);
            }
            batch.len()
        }
        None => std::future::pending().await,
    }
}

async fn until(deadline: Option<Instant>) {
    match deadline {
        Some(at) => sleep_until(at).await,
        None => std::future::pending().await,
    }
}
