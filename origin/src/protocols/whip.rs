//! WHIP (RFC 9725): admits WebRTC publishers and owns the tasks of their sessions.
//!
//! In: offers that edges have received, and then frames at this node's media port. Out: answers, and packets for the
//! room. `frames` turns one into the other.

mod frames;
mod key_frames;
mod layers;
mod order;
mod simulcast;
mod sync;

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use auth::limits::LogLimit;
use base::{Reason, Refusal, RoomId, stream_name};
use futures_util::future::BoxFuture;
use media::packet::Packet;
use rtc::{Connection, Direction, Event, Offer, Port};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tracing::{Instrument as _, Span, field, info, info_span};
use wire::webrtc::{Publish, Response};

use self::frames::Frames;
use super::entrance::{Entrance, Opened};
use crate::LiveSettings;
use crate::ingest::{End, Publication, PublishRequest};
use crate::metrics::Counted;

/// Time limit for the room to take a packet.
const ROOM_TIME: Duration = Duration::from_secs(10);
/// Time for which a connected publisher may send no media. A shared screen that stands still sends few frames.
const SILENT_TIME: Duration = Duration::from_secs(30);
/// Longest name of an encoder.
const MAX_ENCODER_CHARS: usize = 64;
/// Period of the limit on lines about refused publishers.
const LOG_PERIOD: Duration = Duration::from_secs(1);

/// The WHIP sessions of an origin.
#[derive(Debug)]
pub(crate) struct Whip {
    entrance: Arc<Entrance>,
    settings: LiveSettings,
    log_limit: LogLimit,
    tasks: TaskTracker,
    shutdown: CancellationToken,
}

impl Whip {
    pub(crate) fn new(entrance: Arc<Entrance>, settings: LiveSettings) -> Arc<Self> {
        let (tasks, shutdown) = (TaskTracker::new(), CancellationToken::new());
        Arc::new(Self { entrance, settings, log_limit: LogLimit::new(LOG_PERIOD), tasks, shutdown })
    }

    /// Closes all sessions.
    pub(crate) async fn shutdown(&self) {
        self.shutdown.cancel();
        self.tasks.close();
        self.tasks.wait().await;
    }

    /// The offer is checked first, so that a bad one costs no single-use key.
    async fn admit(&self, port: &Port, request: Publish) -> Result<Response, (u16, Refusal)> {
        let Publish { room, offer, token, query, peer, agent } = request;
        let answered = Offer::parse(&offer, Direction::Publish)
            .and_then(|offer| port.answer(offer, &room, peer.ip()));
        let (mut connection, response) = answered.map_err(|error| {
            (error.status(), Refusal::new(Reason::Connection(error.label()), error.to_string()))
        })?;
        let has_credentials = token.is_some() || !query.is_empty();
        let encoder = encoder_name(&agent);
        let (room, path) = self.name(room, &query).map_err(|refusal| (400, refusal))?;
        let request = PublishRequest { protocol: "webrtc", room, token, query, peer, encoder };
        let opened = self.shutdown.run_until_cancelled(self.entrance.open(request, path)).await;
        let opened = opened.unwrap_or_else(|| Err(Refusal::shutting_down()));
        let (room, opened) =
            opened.map_err(|refusal| (status(refusal.reason, has_credentials), refusal))?;
        info!(%room, "push accepted");
        connection.restart_timeout();
        let keeps_layers = self.settings.borrow().webrtc.adapt;
        let entrance = Arc::clone(&self.entrance);
        let session = Session { entrance, connection, is_connected: false, keeps_layers };
        self.tasks.spawn(session.run(opened, self.shutdown.clone()).instrument(Span::current()));
        Ok(response)
    }

    /// The room of an offer, and its [`base::ClientRequest::path`]. The edge has derived `room` from the parameters of
    /// an SRS URL, if it has those.
    fn name(
        &self,
        room: RoomId,
        query: &str,
    ) -> Result<(RoomId, Option<(String, String)>), Refusal> {
        if !self.entrance.names.are_any {
            return Ok((room, None));
        }
        let sent = rtc::signal::stream_in_query(query);
        let is_sent = stream_name::viewer_room(&sent.0, &sent.1).is_ok_and(|it| it == room);
        let (app, name) = if is_sent { sent } else { (room.app().into(), room.name().into()) };
        let room = stream_name::publisher_room(&app, &name);
        Ok((
            room.map_err(|error| Refusal::new(Reason::BadName, error.to_string()))?,
            Some((app, name)),
        ))
    }
}

impl rtc::signal::Publishers for Whip {
    fn publish<'a>(&'a self, port: &'a Port, request: Publish) -> BoxFuture<'a, Response> {
        let (key, user) = (field::Empty, field::Empty);
        let span = info_span!("whip", peer = %request.peer, key, user);
        let respond = async move {
            self.admit(port, request).await.unwrap_or_else(|(status, refusal)| {
                self.entrance.count_refusal(&refusal);
                if let Some(omitted) = self.log_limit.admit(Instant::now()) {
                    info!(
                        reason = refusal.reason.label(),
                        description = refusal.description,
                        omitted,
                        "push refused"
                    );
                }
                Response::new(status, refusal.description)
            })
        };
        Box::pin(respond.instrument(span))
    }
}

fn status(reason: Reason, has_credentials: bool) -> u16 {
    match reason {
        Reason::Denied if !has_credentials => 401,
        Reason::Denied | Reason::Forbidden | Reason::Kicked => 403,
        Reason::Busy | Reason::Replaced => 409,
        Reason::RateLimited(_) => 429,
        _ => 503,
    }
}

/// The start of `User-Agent` says nothing about a browser.
fn encoder_name(agent: &str) -> String {
    let products = agent.rsplit_once(") ").map_or(agent, |(_, products)| products);
    format!("WHIP {products}")
        .trim()
        .chars()
        .filter(|c| !c.is_control())
        .take(MAX_ENCODER_CHARS)
        .collect()
}

/// The end of a push, with the reason if it is the server's decision.
type Ending = (End, Option<Refusal>);

fn ending(end: &rtc::End) -> Ending {
    let refusal = end.label().map(|label| Refusal::new(Reason::Connection(label), end.to_string()));
    (if matches!(end, rtc::End::Closed) { End::Unpublished } else { End::Disconnected }, refusal)
}

struct Session {
    entrance: Arc<Entrance>,
    connection: Box<Connection>,
    is_connected: bool,
    /// Whether the smaller layers of simulcast become renditions, in place of a transcoder's.
    keeps_layers: bool,
}

impl Session {
    async fn run(mut self, opened: Opened, shutdown: CancellationToken) {
        let _counted = Counted::new(&self.entrance.metrics.whip_sessions);
        let started = Instant::now();
        let (end, refusal) = match shutdown.run_until_cancelled(self.enter(opened)).await {
            None => (End::ShuttingDown, None),
            Some(Err(ending)) => ending,
            Some(Ok(mut publication)) => {
                let carried = shutdown.run_until_cancelled(self.carry(&mut publication)).await;
                let ending = carried.unwrap_or((End::ShuttingDown, None));
                publication.end(ending.0);
                ending
            }
        };
        self.connection.close();
        if let Some(refusal) = refusal {
            self.entrance.count_refusal(&refusal);
            info!(
                reason = refusal.reason.label(),
                description = refusal.description,
                "push ended by the server"
            );
        }
        info!(?end, seconds = started.elapsed().as_secs(), "push ended");
    }

    async fn enter(&mut self, opened: Opened) -> Result<Publication, Ending> {
        if matches!(opened, Opened::Deferred(_)) {
            self.connect().await?;
        }
        opened.publication().await.map_err(|refusal| (End::Kicked, Some(refusal)))
    }

    async fn connect(&mut self) -> Result<(), Ending> {
        while !self.is_connected {
            let event = self.connection.next().await.map_err(|end| ending(&end))?;
            self.is_connected = matches!(event, Event::Connected);
        }
        Ok(())
    }

    /// A node's first push waits for a test of its ffmpeg, which takes seconds on a busy machine. Clients allow less
    /// for the handshake.
    async fn prepare_audio(&mut self, publication: &mut Publication) -> Result<(), Ending> {
        let mut prepared = pin!(publication.convert_webrtc_audio());
        tokio::select! {
            biased;
            () = &mut prepared => return Ok(()),
            connected = self.connect() => connected?,
        }
        prepared.await;
        Ok(())
    }

    async fn carry(&mut self, publication: &mut Publication) -> Ending {
        if let Err(ending) = self.prepare_audio(publication).await {
            return ending;
        }
        let (mut frames, mut packets) = (Frames::new(self.keeps_layers), Vec::<Packet>::new());
        let mut last_media = Instant::now();
        loop {
            let event = tokio::select! {
                biased;
                refusal = publication.kicked() => return (End::Kicked, Some(refusal)),
                event = self.connection.next() => event,
            };
            let metrics = &self.entrance.metrics;
            match event {
                Ok(Event::Connected | Event::PictureLoss) => {}
                Ok(Event::Frame(frame)) => {
                    last_media = Instant::now();
                    metrics.received_bytes.inc_by(frame.data.len() as u64);
                    metrics
                        .unrecovered
                        .inc_by(frames.take(frame, last_media.into_std(), &mut packets).into());
                }
                Ok(Event::Quality { .. }) if last_media.elapsed() > SILENT_TIME => {
                    return (
                        End::Silent,
                        Some(Refusal::bad_media("no video or audio received for 30 s")),
                    );
                }
                Ok(Event::Quality { rtt, loss }) => packets.push(frames.uplink(rtt, loss)),
                Err(end) => return ending(&end),
            }
            if frames
                .key_frames
                .is_due(Instant::now().into_std(), self.connection.is_receiving_key_frame())
            {
                self.connection.request_key_frame();
            }
            for packet in packets.drain(..) {
                if let Err(undelivered) = publication.send(packet.into(), ROOM_TIME).await {
                    let (end, refusal) = undelivered.into_end();
                    return (end, Some(refusal));
                }
            }
        }
    }
}
