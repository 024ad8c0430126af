//! Pulling: a room's home plays the stream of another server and publishes it as an encoder would.
//!
//! In: the room's [`Source`], and its viewers. Out: a push into the room, and a status. Rooms are opened for this by
//! the registry. A publisher that has the room keeps it.

mod failure;
mod hls;
mod http;
mod player;
mod playout;
mod rtmp;
mod rtsp;
mod srt;
mod url;

use std::net::SocketAddr;
use std::pin::pin;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use cluster::Client;
use media::packet::Packet;
use media::track::TrackId;
use meter::Meter as _;
use prometheus::{IntCounter, Registry};
use recording::library::Library;
use tokio::time::{Instant, sleep, timeout, timeout_at};
use tracing::{Instrument as _, info, info_span};
use transport::outbound::Outbound;
use wire::RoomId;
use wire::contribute::{Admission, PushDetails, PushRole};
use wire::control::{Playout, PullMode, RecordKind, Source};

use self::failure::Failure;
use self::player::Player;
pub use self::url::SourceUrl;
use crate::ingest::Undelivered;
use crate::ingest::conversion::Converters;
use crate::ingest::{self, PublisherInfo, Pushed};
use crate::ingest::{End, IngestMessage, Publication};
use crate::room::task_status::{OFFLINE_PAUSE, Records, Status};
use crate::room::{Room, State};

/// Interval at which the viewers are looked at.
pub(crate) const POLL: Duration = Duration::from_millis(500);

/// Time for a server to begin and to send more, and for the room to take it.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Further time for which a connection without a stream is kept: nginx-rtmp sends on it once a publisher arrives.
const MAX_IDLE: Duration = Duration::from_secs(50);

/// Data messages kept from before the first media; older ones are dropped.
const MAX_EARLY_PACKETS: usize = 4;

/// Stored media that is released at once, which saves wake-ups.
const PACE: Duration = Duration::from_millis(30);

/// The encoder of a pulled stream, as the API shows it.
const ENCODER: &str = "(pulled)";

/// Pulls the rooms at home here.
#[derive(Debug)]
pub(crate) struct Puller {
    client: Client,
    outbound: Outbound,
    linger: Duration,
    converters: Arc<Converters>,
    /// The recordings for playouts, if this node has a store.
    pub(crate) library: OnceLock<Arc<Library>>,
    received: IntCounter,
    failures: IntCounter,
}

impl Puller {
    /// A pull on demand goes on for `linger` without viewers.
    pub(crate) fn new(
        client: Client,
        outbound: Outbound,
        linger: Duration,
        converters: Arc<Converters>,
        registry: &Registry,
    ) -> prometheus::Result<Self> {
        let received = registry
            .counter("tidewater_pull_received_bytes_total", "Bytes pulled from other servers.")?;
        let failures =
            registry.counter("tidewater_pull_failures_total", "Failed or interrupted pulls.")?;
        Ok(Self {
            client,
            outbound,
            linger,
            converters,
            library: OnceLock::new(),
            received,
            failures,
        })
    }

    /// Serves a room as its source changes.
    pub(crate) async fn follow(&self, room: &Room, mut records: Records) {
        // Viewers of an earlier home are not counted here yet.
        if room.has_moved() && room.feed().announced().last().is_some() {
            room.demand().renew();
        }
        let mut task = Task { puller: self, room, has_stream: false };
        loop {
            let source = Source::from_records(&records.borrow_and_update());
            let changed = async {
                records.wait_for(|records| Source::from_records(records) != source).await.is_ok()
            };
            let span = info_span!("pull", room = %room.id());
            tokio::select! {
                () = task.run(source.as_ref()).instrument(span) => {}
                is_open = changed => if !is_open { return },
            }
        }
    }

    fn is_wanted(&self, room: &Room, mode: PullMode) -> bool {
        if room.audience_tracker().count() > 0 {
            room.demand().renew();
        }
        let has_demand = room.demand().is_within(self.linger);
        (mode == PullMode::Always || has_demand)
            && !room.is_over()
            && !is_forbidden(&self.client, room.id())
    }
}

/// The pull of one room.
struct Task<'a> {
    puller: &'a Puller,
    room: &'a Room,
    /// Whether the room's stream is the pulled one.
    has_stream: bool,
}

impl Task<'_> {
    async fn run(&mut self, source: Option<&Source>) {
        let Self { puller, room, .. } = *self;
        let Some(source) = source else {
            self.end_stream().await;
            return std::future::pending().await;
        };
        let status = room.statuses().add(RecordKind::SOURCE, Source::ID);
        if let Some(playout) = Playout::from_source(source) {
            Box::pin(self.play_out(&playout, &status)).await;
            return std::future::pending().await;
        }
        loop {
            let mut renewed = room.demand().renewed.notified();
            while !puller.is_wanted(room, source.mode) {
                self.end_stream().await;
                status.idle();
                let _ = timeout(POLL, renewed).await;
                // Before the check, so that demand right after it is not missed.
                renewed = room.demand().renewed.notified();
            }
            let unwanted = async {
                while puller.is_wanted(room, source.mode) {
                    sleep(POLL).await;
                }
            };
            tokio::select! {
                () = unwanted => {}
                // Boxed: most rooms are never pulled.
                () = Box::pin(self.keep_pulling(&source.url, &status)) => {}
            }
        }
    }

    /// Ends a pulled stream at once: no publisher will return to it.
    async fn end_stream(&mut self) {
        if std::mem::take(&mut self.has_stream)
            && !self.has_publisher()
            && self.room.facts().standby.is_none()
        {
            info!("pull ended");
            self.room.stop(ingest::closing()).await;
        }
    }

    fn has_publisher(&self) -> bool {
        let facts = self.room.facts();
        let is_own =
            facts.details.role == PushRole::Playout || facts.encoder.as_deref() == Some(ENCODER);
        facts.state == State::Live && !is_own
    }

    /// Whether a publisher has the place of the pull. Beside a backup encoder, the pull is the main one.
    fn is_displaced(&self) -> bool {
        let facts = self.room.facts();
        self.has_publisher() && (facts.details.role == PushRole::Main || facts.standby.is_some())
    }

    async fn keep_pulling(&mut self, url: &str, status: &Status) {
        let (mut was_offline, played) = (false, hls::Played::default());
        loop {
            if self.is_displaced() {
                self.has_stream = false;
                status.idle();
                sleep(POLL).await;
                continue;
            }
            status.connecting();
            let failure = match self.open(url, status, &played).await {
                Err(failure) if failure.is_offline() => {
                    if !std::mem::replace(&mut was_offline, true) {
                        self.puller.failures.inc();
                        info!(reason = %failure, "the source is offline");
                    }
                    sleep(status.offline(&failure)).await;
                    continue;
                }
                Err(failure) => failure,
                Ok((player, first)) => {
                    let Err(failure) = self.pull(player, first, status).await;
                    failure
                }
            };
            was_offline = false;
            self.puller.failures.inc();
            let pause = status.failed(&failure);
            info!(reason = %failure, retry_s = pause.as_secs(), "pull failed");
            let viewer_waits = async {
                sleep(OFFLINE_PAUSE).await;
                self.room.demand().renewed.notified().await;
            };
            tokio::select! {
                () = sleep(pause) => {}
                () = viewer_waits, if failure.is_outage() => {}
            }
        }
    }

    /// Connects, and reads up to the first audio or video. Servers send data messages without a stream too.
    async fn open(
        &self,
        url: &str,
        status: &Status,
        played: &hls::Played,
    ) -> Result<(Player, Vec<Packet>), Failure> {
        let Puller { client, outbound, .. } = self.puller;
        let url = SourceUrl::parse(url).map_err(Failure::Url)?;
        let mut player =
            timeout(TIMEOUT, Player::open(outbound, url, &client.user_agent(), played)).await??;
        let mut begun = pin!(async move {
            let mut packets = Vec::new();
            while !has_media(&packets) {
                packets.drain(..packets.len().saturating_sub(MAX_EARLY_PACKETS));
                player.read(&mut packets).await?;
            }
            Ok((player, packets))
        });
        match timeout(TIMEOUT, &mut begun).await {
            Ok(begun) => begun,
            Err(silence) => {
                status.offline(&Failure::Silent(silence));
                timeout(MAX_IDLE, begun).await?
            }
        }
    }

    /// Publishes `packets`, and what the connection delivers after them.
    async fn pull(
        &mut self,
        mut player: Player,
        mut packets: Vec<Packet>,
        status: &Status,
    ) -> Result<std::convert::Infallible, Failure> {
        let (mut publication, _) =
            self.publish(PushRole::Main, player.server, rand::random()).await?;
        publication.convert(self.puller.converters.for_push(self.room.id()));
        info!(server = %player.server, "pull started");
        status.live();
        deliver(&mut publication, IngestMessage::Numbered { next: 0 }).await?;
        let mut deadline = Instant::now();
        loop {
            let is_alive = has_media(&packets);
            for message in packets.drain(..).map(IngestMessage::from) {
                self.puller.received.inc_by(message.payload_bytes() as u64);
                status.transferred(message.payload_bytes());
                deliver(&mut publication, message).await?;
            }
            if is_alive {
                deadline = Instant::now() + TIMEOUT;
            }
            let read = async { timeout_at(deadline, player.read(&mut packets)).await? };
            if let Err(failure) = read.await {
                publication.end(End::Disconnected);
                return Err(failure);
            }
        }
    }

    /// Enters the room as the push `name`. Also returns the first message that the room wants of it.
    async fn publish(
        &mut self,
        role: PushRole,
        source: SocketAddr,
        name: u64,
    ) -> Result<(Publication, Option<u64>), Failure> {
        let (publication, intake) = Publication::new();
        let publisher = PublisherInfo {
            ingest: self.puller.client.node().clone(),
            source,
            encoder: if role == PushRole::Playout { "(playout)" } else { ENCODER }.to_owned(),
            since_unix_ms: base::clock::unix_ms(),
            publish: name.max(1),
            priority: 0,
            admission: Admission::default(),
            details: Arc::new(PushDetails { role, ..PushDetails::default() }),
        };
        let accepted = self.room.publish(Pushed { intake, publisher, has_past: false }).await;
        let from = accepted.map_err(|refusal| Failure::Room(refusal.description))?;
        self.has_stream = true;
        Ok((publication, from))
    }
}

fn has_media(packets: &[Packet]) -> bool {
    packets.iter().any(|packet| packet.track().is_some())
}

/// The start of a segment: the time of its first video frame, or else of its first frame.
fn start_us(packets: &[Packet]) -> Option<i64> {
    let mut video = packets.iter().filter(|it| it.track() == Some((TrackId::Video, 0)));
    video.find_map(Packet::time_us).or_else(|| packets.iter().find_map(Packet::time_us))
}

async fn deliver(publication: &mut Publication, message: IngestMessage) -> Result<(), Failure> {
    publication.send(message, TIMEOUT).await.map_err(|undelivered| match undelivered {
        Undelivered::Kicked(refusal) => Failure::Room(refusal.description),
        Undelivered::TimedOut => Failure::Room("the room is not accepting media".to_owned()),
    })
}

/// A room that may not be pushed to is not pulled either.
pub(crate) fn is_forbidden(client: &Client, room: &RoomId) -> bool {
    client.denylist().may_forbid(room, base::clock::unix_s())
}
