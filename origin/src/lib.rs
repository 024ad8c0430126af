//! The origin role: publishers in, the room's home, replication out.
//!
//! ```text
//!  encoder ─▶ protocols ─▶ publish ─▶ contribute ─▶ room ─▶ feed ─▶ replicate ─▶ edges
//!             packets      admission  to the home   segments        streams
//! ```
//!
//! A module of [`protocols`] demultiplexes its input and delivers it through [`ingest`]. `registry` claims rooms from
//! the control plane; `room` owns one room's stream; `tasks` restream, pull and transcode it; [`chat::home`] orders its
//! chat. Viewers are served by edges.

mod chat_host;
mod contribute;
mod error;
pub mod ingest;
pub mod metrics;
pub mod protocols;
mod publish;
mod registry;
mod replicate;
mod room;
mod tasks;
mod transcoders;

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use auth::Access;
use auth::limits::Limits;
use base::{Reason, Refusal};
use chat::home::{ChatError, RoomActivity, Sequencers};
use cluster::Client;
use prometheus::{IntCounterVec, Registry as MetricsRegistry};
use tokio_util::task::AbortOnDropHandle;
use wire::control::RecordKind;
use wire::links::Links;
use wire::room::User;
use wire::room::relay::{MessageContent, ModerationAction, Verdict};
use wire::service::Service;
use wire::trace::Tracer;
use wire::{NodeId, RoomId};

pub use config::PublishPolicy as Policy;
pub use error::Error;
pub use media::feed::Limits as FeedLimits;
pub use media::segmenter::Settings as HlsSettings;
pub use protocols::pull::SourceUrl;
pub use protocols::rtmp as rtmp_server;
pub use publish::Publisher;
pub use registry::stream_end::StreamEnd;
pub use room::describe_warnings;
pub use room::{AudienceStats, Facts, State, Viewers};
pub use tasks::pairing::EncoderRecord;
pub use tasks::restream::{MAX_TARGETS, Target};
pub use tasks::transcode as transcoding;

use crate::chat_host::ChatHost;
use crate::ingest::conversion::Converters;
use crate::metrics::Metrics;
use crate::protocols::rtmp::{Listener, Server};
use crate::protocols::{entrance::Entrance, srt, whip::Whip};
use crate::registry::Registry;
use crate::replicate::Replicate;
use crate::tasks::RoomTasks;

/// Rooms that a node may be the home of.
const MAX_ROOMS: usize = 10_000;

/// The configuration in force.
pub type LiveSettings = tokio::sync::watch::Receiver<Arc<config::Config>>;

/// The configuration of an origin, and the parts of its node that it uses.
#[derive(Debug, Clone)]
pub struct Config {
    /// The configuration in force; cluster-wide settings change while the node runs.
    pub settings: LiveSettings,
    /// The RTMP listener.
    pub rtmp: rtmp_server::Config,
    /// The image shown while a publisher is away; without one the last frame is held.
    pub slate: Option<media::slate::Slate>,
    /// Keys and rules by which tokens and signed URLs admit publishers, besides publish keys.
    pub access: Arc<Access>,
    /// Settings of chat, and the store of gifts.
    pub rooms: chat::home::Config,
    /// Region of this node.
    pub region: wire::Region,
    /// Webhooks.
    pub hooks: Option<hooks::Hooks>,
    /// Rate limits by address, key and room.
    pub limits: Arc<Limits>,
    /// Starts the spans of pushes, placements and failovers.
    pub tracer: Tracer,
    /// Admission of new pushes by the resources of the process.
    pub admission: overload::Admission,
    /// Converts the audio of WebRTC while the cluster has no transcoder.
    pub audio_worker: Option<Arc<transcode::Worker>>,
}

/// A room at home here, as the API shows it.
#[derive(Debug, Clone)]
pub struct RoomReport {
    /// The room.
    pub room: RoomId,
    /// The epoch it is held under.
    pub epoch: wire::Epoch,
    /// Its stream.
    pub facts: Facts,
    /// Viewers on all edges, as they last said.
    pub viewers: u64,
    /// Edges subscribed.
    pub subscribers: u64,
    /// Age of the newest part by its program date-time, in milliseconds; none unless the stream is live.
    pub lag_ms: Option<u64>,
}

/// A running origin.
#[derive(Debug)]
pub struct Origin {
    rooms: Arc<Registry>,
    replicate: Arc<Replicate>,
    sequencers: Arc<Sequencers>,
    publisher: Arc<Publisher>,
    rtmp: Server,
    srt: Option<srt::Server>,
    whip: Arc<Whip>,
    /// Opens the rooms that are pulled permanently, and releases abandoned ones.
    upkeep: AbortOnDropHandle<((), ())>,
}

impl Origin {
    /// Opens the RTMP listener. Register [`Self::service`] with the node's endpoint.
    ///
    /// # Errors
    /// When the listener cannot be opened, or a metric is registered already.
    pub async fn start(
        config: Config,
        node: NodeId,
        client: Client,
        links: Links,
        registry: &MetricsRegistry,
        refused: IntCounterVec,
    ) -> Result<Self, Error> {
        let metrics = Arc::new(Metrics::register(registry, refused)?);
        let room_metrics = Arc::new(room::Metrics::register(registry)?);
        let (settings, worker) = (config.settings.clone(), config.audio_worker);
        let converters =
            Converters::new(settings, client.clone(), links.clone(), worker, registry)?;
        let tasks = RoomTasks::new(&config.settings, &client, &links, &converters, registry)?;
        let standby = Arc::clone(&tasks.standby);
        let settings = Arc::clone(&config.settings.borrow());
        let room_config = room::Config {
            segmenter: segmenter_settings(&settings.hls),
            feed: FeedLimits { max_bytes: *settings.room.cache },
            publish_grace: *settings.room.publish_grace,
            slate: config.slate,
            ledger: config.rooms.ledger.clone(),
            hooks: config.hooks.clone(),
            region: config.region,
            tracer: config.tracer,
            admission: config.admission,
        };
        let rooms = Registry::new(
            node.clone(),
            client.clone(),
            links.clone(),
            room_config,
            MAX_ROOMS,
            Arc::clone(&room_metrics),
            tasks,
        );
        let compat = config.rooms.compat.clone();
        let replicate = Arc::new(Replicate::new(Arc::clone(&rooms), standby, compat, room_metrics));
        let sequencers = Sequencers::new(
            config.rooms,
            config.hooks.clone(),
            Arc::new(ChatHost(Arc::clone(&rooms))),
            client.clone(),
            registry,
        )?;
        let publisher = Arc::new(Publisher {
            node,
            settings: config.settings,
            access: config.access,
            client,
            links,
            rooms: Arc::clone(&rooms),
            converters,
            hooks: config.hooks,
            reconnects: Arc::default(),
            limits: Arc::clone(&config.limits),
            metrics: Arc::clone(&metrics),
        });
        let address = config.rtmp.listen;
        let listener = Listener::bind(config.rtmp, Arc::clone(&publisher), metrics)?;
        let rtmp = Server::start(listener.with_limits(config.limits));
        let rtmp = rtmp.map_err(|source| Error::Listen { address, source })?;
        let upkeep = AbortOnDropHandle::new(tokio::spawn(futures_util::future::join(
            registry::pulled::keep_open(Arc::clone(&rooms)),
            registry::stranded::release_abandoned(Arc::clone(&rooms)),
        )));
        let whip = Whip::new(entrance(&publisher), publisher.settings.clone());
        Ok(Self { rooms, replicate, sequencers, publisher, rtmp, srt: None, whip, upkeep })
    }

    /// Opens the SRT listener, with the settings of `[srt]`.
    ///
    /// # Errors
    /// If the address cannot be bound.
    pub async fn listen_srt(&mut self, address: SocketAddr) -> std::io::Result<()> {
        let settings = self.publisher.settings.borrow().srt.clone();
        self.srt = Some(srt::Server::start(address, settings, entrance(&self.publisher))?);
        Ok(())
    }

    /// The address of the SRT listener, if there is one.
    #[must_use]
    pub fn srt_addr(&self) -> Option<SocketAddr> {
        self.srt.as_ref().map(srt::Server::local_addr)
    }

    /// Gives playouts the recordings of the cluster. Only the first call counts.
    pub fn set_library(&self, library: Arc<recording::library::Library>) {
        let _ = self.rooms.tasks.puller.library.set(library);
    }

    /// The SRT port, if there is one.
    #[must_use]
    pub fn srt(&self) -> Option<&srt::Server> {
        self.srt.as_ref()
    }

    /// The entry for WHIP publishers.
    #[must_use]
    pub fn whip(&self) -> Arc<dyn rtc::signal::Publishers> {
        Arc::clone(&self.whip) as _
    }

    /// The entry for publishers: all that a further ingest protocol needs.
    #[must_use]
    pub fn publisher(&self) -> Arc<Publisher> {
        Arc::clone(&self.publisher)
    }

    /// The RTMP ports.
    #[must_use]
    pub fn rtmp(&self) -> &Server {
        &self.rtmp
    }

    /// The service that feeds edges.
    #[must_use]
    pub fn service(&self) -> Arc<dyn Service> {
        Arc::clone(&self.replicate) as Arc<dyn Service>
    }

    /// The service that takes edges into the interaction of rooms.
    #[must_use]
    pub fn interaction(&self) -> Arc<dyn Service> {
        Arc::clone(&self.sequencers) as Arc<dyn Service>
    }

    /// Stored streams of rooms that have other homes now, for those that ask.
    pub fn holder(&self) -> replication::Holder {
        self.rooms.holder()
    }

    /// Ends the stream of a room whose next home asks for it.
    pub fn stopper(&self) -> replication::Stopper {
        self.rooms.stopper()
    }

    /// A handle to ask about rooms by, which outlives nothing and blocks nothing.
    #[must_use]
    pub fn rooms(&self) -> Rooms {
        Rooms { registry: Arc::clone(&self.rooms), sequencers: Arc::clone(&self.sequencers) }
    }

    /// Stops accepting, ends every push and gives the rooms back. Edges keep what they have.
    pub async fn shutdown(self) {
        self.upkeep.abort();
        let srt = futures_util::future::OptionFuture::from(self.srt.map(srt::Server::shutdown));
        tokio::join!(self.rtmp.shutdown(), srt, self.whip.shutdown());
        self.rooms.leave().await;
    }
}

/// Asks an origin about its rooms.
#[derive(Debug, Clone)]
pub struct Rooms {
    registry: Arc<Registry>,
    sequencers: Arc<Sequencers>,
}

impl Rooms {
    /// The room, if this node is its home.
    #[must_use]
    pub fn get(&self, room: &RoomId) -> Option<RoomReport> {
        self.registry.get(room).map(|room| report(&room))
    }

    /// Accepts or refuses gifts without a shop order from now on.
    pub fn set_open_gifts(&self, is_open: bool) {
        self.sequencers.set_open_gifts(is_open);
    }

    /// Properties of the room's stream, if this node is its home and the stream has begun.
    #[must_use]
    pub fn stream_info(&self, room: &RoomId) -> Option<wire::node_api::StreamInfo> {
        room::stream_info::of(self.registry.get(room)?.feed())
    }

    /// Statuses of the room's tasks of a kind; empty if this node is not its home.
    #[must_use]
    pub fn tasks(&self, room: &RoomId, kind: RecordKind) -> Vec<wire::node_api::TaskStatus> {
        self.registry.get(room).map(|room| room.statuses().of(kind)).unwrap_or_default()
    }

    /// Has a room that is placed here pulled for a viewer. Returns whether it has a stream then.
    pub async fn pull(&self, room: &RoomId) -> bool {
        registry::pulled::for_viewer(&self.registry, room).await
    }

    /// The feed of the room, if this node is its home.
    #[must_use]
    pub fn feed(&self, room: &RoomId) -> Option<media::feed::Feed> {
        self.registry.get(room).map(|room| room.feed().clone())
    }

    /// The title of the room, if this node is its home.
    #[must_use]
    pub fn title(&self, room: &RoomId) -> Option<String> {
        self.registry.get(room)?.title().get(base::clock::unix_ms())
    }

    /// The feeds of all rooms at home here.
    #[must_use]
    pub fn feeds(&self) -> Vec<(RoomId, media::feed::Feed)> {
        self.registry.rooms().iter().map(|room| (room.id().clone(), room.feed().clone())).collect()
    }

    /// The feeds of the rooms at home here that have a stream.
    #[must_use]
    pub fn streams(&self) -> Vec<(RoomId, media::feed::Feed)> {
        let live = self.registry.rooms().into_iter().filter(|room| room.facts().has_stream());
        live.map(|room| (room.id().clone(), room.feed().clone())).collect()
    }

    /// Ends the room's stream for lack of a resource, if this node is its home. Needs a Tokio runtime.
    pub fn shed(&self, room: &RoomId, why: overload::Overloaded) {
        self.registry.shed(room, why);
    }

    /// Viewers of the room, if this node is its home.
    #[must_use]
    pub fn viewers(&self, room: &RoomId) -> Option<Viewers> {
        self.registry.get(room).map(|room| room.audience_tracker().viewers())
    }

    /// Every room at home here.
    #[must_use]
    pub fn all(&self) -> Vec<RoomReport> {
        self.registry.rooms().iter().map(|room| report(room)).collect()
    }

    /// Whether the words of `room.filter` are in force.
    #[must_use]
    pub fn filter_status(&self) -> chat::home::ListStatus {
        self.sequencers.list_status()
    }

    /// Number of rooms whose next home has not taken their stream over yet.
    #[must_use]
    pub fn bequeathed(&self) -> usize {
        self.registry.kept_rooms()
    }

    /// One past the highest media sequence number in any room at home here; 0 without one.
    #[must_use]
    pub fn next_msn(&self) -> u64 {
        let rooms = self.registry.rooms();
        let next =
            |room: &Arc<room::Room>| room.feed().manifest().last().map(|last| last.open.msn.0 + 1);
        rooms.iter().filter_map(next).max().unwrap_or(0)
    }

    /// Ends the room's stream at once and tells its publisher why; a room that is placed here without a stream is
    /// given back. Returns whether this node is its home.
    pub async fn stop(&self, room: &RoomId, why: &str) -> bool {
        let Some(open) = self.registry.get(room) else { return self.registry.discard(room).await };
        open.stop(Refusal::new(Reason::Kicked, why)).await;
        true
    }

    /// Says something in a room in the name of the application, opening the room if need be. The same
    /// `cid` of the same user again is the same.
    ///
    /// # Errors
    /// [`ChatError`].
    pub async fn post(
        &self,
        room: &RoomId,
        cid: String,
        user: User,
        what: MessageContent,
    ) -> Result<Verdict, ChatError> {
        self.sequencers.post(room, cid, user, what).await
    }

    /// Moderates a room, opening it if need be.
    ///
    /// # Errors
    /// [`ChatError`].
    pub async fn moderate(
        &self,
        room: &RoomId,
        by: &str,
        action: ModerationAction,
    ) -> Result<(), ChatError> {
        self.sequencers.moderate(room, by, action).await
    }

    /// Erases a user from the chat of all rooms at home here.
    ///
    /// # Errors
    /// [`ChatError`].
    pub async fn erase_user(&self, uid: &str) -> Result<(), ChatError> {
        let rooms = self.registry.rooms().iter().map(|room| room.id().clone()).collect();
        self.sequencers.erase(rooms, uid).await
    }

    /// Activity of a room's members, if it is ordered here.
    pub async fn activity(&self, room: &RoomId) -> Option<RoomActivity> {
        self.sequencers.activity(room).await
    }
}

fn segmenter_settings(hls: &config::sections::Hls) -> HlsSettings {
    HlsSettings {
        part_ms: hls.part.as_millis() as u32,
        segment_ms: hls.segment.as_millis() as u32,
        target_duration_s: hls.target_duration.as_secs() as u32,
        max_target_duration_s: hls.max_target_duration.as_secs() as u32,
        window: *hls.window as usize,
        window_ms: hls.window_time.as_millis() as u32,
        ..HlsSettings::default()
    }
}

fn report(room: &room::Room) -> RoomReport {
    let now_ms = base::clock::unix_ms();
    let live_edge_ms = room.feed().manifest().live_edge_unix_ms();
    RoomReport {
        room: room.id().clone(),
        epoch: room.epoch(),
        facts: room.facts(),
        viewers: room.audience_tracker().count(),
        subscribers: room.subscribers().load(Ordering::Relaxed),
        lag_ms: live_edge_ms.map(|edge_ms| now_ms.saturating_sub(edge_ms)),
    }
}

fn entrance(publisher: &Arc<Publisher>) -> Arc<Entrance> {
    let (limits, metrics) = (Arc::clone(&publisher.limits), Arc::clone(&publisher.metrics));
    let (names, publisher) = (ingest::Publishes::names(&**publisher), Arc::clone(publisher));
    Entrance::new(
        move |request, client| Box::pin(Arc::clone(&publisher).open_reversibly(request, client)),
        names,
        limits,
        metrics,
    )
}
