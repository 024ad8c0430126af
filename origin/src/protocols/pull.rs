//! Pulling: a room's home plays the stream of another server and publishes it as an encoder would.
//!
//! In: the room's [`Source`], and its viewers. Out: a push into the room, and a status. Rooms are opened for this by
//! the registry. A publisher that has the room keeps it.

mod player;
mod url;

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use cluster::Client;
use media::flv::reader::Tag;
use media::flv::{self, TagKind};
use meter::Meter as _;
use prometheus::{IntCounter, Registry};
use tokio::time::{Instant, sleep, timeout};
use tracing::{Instrument as _, info, info_span};
use transport::outbound::Outbound;
use wire::RoomId;
use wire::contribute::Admission;
use wire::control::{PullMode, RecordKind, Source};

use self::player::{Failure, Player};
pub use self::url::SourceUrl;
use crate::ingest::Undelivered;
use crate::ingest::conversion::Converters;
use crate::ingest::{self, PublisherInfo, Pushed};
use crate::ingest::{IngestMessage, Publication};
use crate::room::task_status::{OFFLINE_PAUSE, Records, Status};
use crate::room::{Room, State};

/// Interval at which the viewers are looked at.
pub(crate) const POLL: Duration = Duration::from_millis(500);

/// Time for a server to begin and to send more, and for the room to take it.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Further time for which a connection without a stream is kept: nginx-rtmp sends on it once a publisher arrives.
const MAX_IDLE: Duration = Duration::from_secs(50);

/// Data messages kept from before the first media; older ones are dropped.
const MAX_EARLY_TAGS: usize = 4;

/// The encoder of a pulled stream, as the API shows it.
const ENCODER: &str = "(pulled)";

/// Pulls the rooms at home here.
#[derive(Debug)]
pub(crate) struct Puller {
    client: Client,
    outbound: Outbound,
    linger: Duration,
    converters: Arc<Converters>,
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
        Ok(Self { client, outbound, linger, converters, received, failures })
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
        if std::mem::take(&mut self.has_stream) && !self.has_publisher() {
            info!("pull ended");
            self.room.stop(ingest::closing()).await;
        }
    }

    fn has_publisher(&self) -> bool {
        let facts = self.room.facts();
        facts.state == State::Live && facts.encoder.is_some_and(|name| name != ENCODER)
    }

    async fn keep_pulling(&mut self, url: &str, status: &Status) {
        let mut was_offline = false;
        loop {
            if self.has_publisher() {
                self.has_stream = false;
                status.idle();
                sleep(POLL).await;
                continue;
            }
            status.connecting();
            let failure = match self.open(url, status).await {
                Err(failure) if failure.is_offline() => {
                    if !std::mem::replace(&mut was_offline, true) {
                        self.puller.failures.inc();
                        info!(reason = %failure, "the source is offline");
                    }
                    sleep(status.offline(&failure)).await;
                    continue;
                }
                Err(failure) => failure,
                Ok((player, tags)) => {
                    let Err(failure) = self.pull(player, tags, status).await;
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
    async fn open(&self, url: &str, status: &Status) -> Result<(Player, Vec<Tag>), Failure> {
        let Puller { client, outbound, .. } = self.puller;
        let url = SourceUrl::parse(url).map_err(Failure::Url)?;
        let mut player =
            timeout(TIMEOUT, Player::open(outbound, url, &client.user_agent())).await??;
        let mut begun = pin!(async move {
            let mut tags: Vec<Tag> = Vec::new();
            while tags.last().is_none_or(|tag| tag.kind == TagKind::Script) {
                tags.drain(..tags.len().saturating_sub(MAX_EARLY_TAGS));
                tags.push(player.next().await?);
            }
            Ok((player, tags))
        });
        match timeout(TIMEOUT, &mut begun).await {
            Ok(begun) => begun,
            Err(silence) => {
                status.offline(&Failure::Silent(silence));
                timeout(MAX_IDLE, begun).await?
            }
        }
    }

    /// Publishes `first`, and what the connection delivers after it.
    async fn pull(
        &mut self,
        mut player: Player,
        first: Vec<Tag>,
        status: &Status,
    ) -> Result<std::convert::Infallible, Failure> {
        let Puller { client, received, .. } = self.puller;
        let (mut publication, intake) = Publication::new();
        publication.convert(self.puller.converters.for_push(self.room.id()));
        let publisher = PublisherInfo {
            ingest: client.node().clone(),
            source: player.server,
            encoder: ENCODER.to_owned(),
            since_unix_ms: base::clock::unix_ms(),
            publish: rand::random::<u64>().max(1),
            priority: 0,
            admission: Admission::default(),
            details: Arc::default(),
        };
        let pushed = Pushed { intake, publisher, has_past: false };
        self.room.publish(pushed).await.map_err(|refusal| Failure::Room(refusal.description))?;
        self.has_stream = true;
        info!(server = %player.server, "pull started");
        status.live();
        deliver(&mut publication, IngestMessage::Numbered { next: 0 }).await?;
        let (mut first, mut deadline) = (first.into_iter(), Instant::now() + TIMEOUT);
        loop {
            let tag = match first.next() {
                Some(tag) => tag,
                None => tokio::time::timeout_at(deadline, player.next()).await??,
            };
            received.inc_by(tag.body.len() as u64);
            status.transferred(tag.body.len());
            for packet in flv::demux(&tag) {
                deliver(&mut publication, packet.into()).await?;
            }
            if tag.kind != TagKind::Script {
                deadline = Instant::now() + TIMEOUT;
            }
        }
    }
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
