//! One RTMP connection: the actor that drives a [`Session`] with a socket, a clock and a room.
//!
//! In: an accepted socket. Out: a [`PublishRequest`], then packets to the room. When the
//! room is slow the socket is not read; when the encoder is slow, silent or wrong the connection
//! ends, and with it only this publish.

mod input;
mod play;

use std::{
    io,
    net::SocketAddr,
    pin::{Pin, pin},
    sync::Arc,
    time::Duration,
};

use auth::limits::LogLimit;
use bytes::Bytes;
use media::flv::{self, TagKind, reader::Tag};
use rtmp::address::{Address, AddressError, Naming, shown};
use rtmp::session::{Event, Session};
use rtmp::{Error, Reason, Refusal};
use tokio::{
    io::AsyncWriteExt,
    net::TcpStream,
    sync::watch,
    time::{Instant, Sleep, sleep_until, timeout},
};
use tokio_util::sync::CancellationToken;
use tracing::{debug, info, warn};
use transport::signal::Signal;
use transport::socket::Transport;
use wire::RoomId;

use self::input::Input;
use super::pacing::Pacing;
use super::{End, PlayerSocket, Players, Publication, PublishRequest, Publishes, ServePlayer};
use crate::ingest::Undelivered;
use crate::metrics::{Counted, Metrics};

/// Time limit for [`Publishes::open`]: 5 s for placement to settle, 3 s against an incumbent, and some slack. After
/// that the encoder is told to try again.
pub const OPEN_TIME: Duration = Duration::from_secs(10);
/// Time limit for a write: a peer that does not read our few answers is gone or hostile.
const WRITE_TIME: Duration = Duration::from_secs(10);
/// Time for the room to accept one message.
const ROOM_TIME: Duration = Duration::from_secs(10);
/// After our last word, how long input is read and thrown away, see [`Input::discard`].
const LINGER_TIME: Duration = Duration::from_millis(800);
/// Time for which a peer that is dropped for an error may read the reason.
const LAST_WORD_TIME: Duration = Duration::from_secs(2);
/// Bytes of a push that are acknowledged at once, its commands and first key frame. Encoders send those in small
/// writes, each of which the peer's kernel holds back until the one before is acknowledged, and ours takes 40 ms
/// for that (RFC 896, RFC 1122 section 4.2.3.2). Later nothing waits for it, and each costs a call.
const HURRIED_BYTES: u64 = 64 * 1024;
/// Setting of the timer while nothing is due.
const NEVER: Duration = Duration::from_secs(24 * 3600);

/// A connection before it runs.
pub(super) struct Connection<P> {
    pub(super) stream: Transport,
    pub(super) peer: SocketAddr,
    /// The reason why it may not publish, with any credentials; counted already.
    pub(super) refusal: Option<Refusal>,
    pub(super) publishes: Arc<P>,
    pub(super) players: Players,
    pub(super) metrics: Arc<Metrics>,
    pub(super) shutdown: CancellationToken,
    /// Whether the node is drained; only a change counts.
    pub(super) draining: watch::Receiver<bool>,
    /// For lines about refused peers.
    pub(super) log_limit: Arc<LogLimit>,
    pub(super) pacing: Pacing,
}

/// The connection while it runs.
struct Actor<P> {
    connection: Connection<P>,
    session: Session,
    input: Input,
    live: Option<Live>,
}

/// A publish under way.
struct Live {
    publication: Publication,
    room: RoomId,
    since: Instant,
    bytes: u64,
}

/// Reasons why the actor ended without an error.
enum Done {
    /// The peer closed the connection.
    Closed,
    /// We said our last word.
    Said(End),
    /// An edge takes the connection over.
    Plays(ServePlayer),
}

impl<P: Publishes> Connection<P> {
    /// Runs until the connection is over.
    pub(super) async fn run(self) {
        let metrics = Arc::clone(&self.metrics);
        let _counted = Counted::new(&metrics.rtmp_connections);
        let mut actor = Actor {
            session: Session::new(Instant::now().into_std()),
            input: Input::new(),
            live: None,
            connection: self,
        };
        let Self { publishes, players, .. } = &actor.connection;
        let any_for_players = players.get().is_some_and(|edge| edge.accepts_any_name());
        let naming = Naming { any_for_publishers: publishes.names().are_any, any_for_players };
        actor.session.set_naming(naming);
        let result = actor.run().await;
        metrics.skipped_messages.inc_by(actor.session.skipped_messages());
        let end = match &result {
            Ok(Done::Closed | Done::Plays(_)) => End::Disconnected,
            Ok(Done::Said(end)) => *end,
            Err(error) => end_of(error),
        };
        match result {
            Ok(Done::Plays(serve)) => return actor.hand_over(serve).await,
            Ok(_) => debug!("connection closed"),
            Err(error) if error.is_peer_gone() => debug!(%error, "connection lost"),
            Err(error) => actor.dismiss(&error).await,
        }
        actor.end_publish(end);
    }
}

impl<P: Publishes> Actor<P> {
    async fn run(&mut self) -> Result<Done, Error> {
        self.connection.stream.tcp().set_nodelay(true)?;
        let mut timer = Box::pin(sleep_until(self.deadline()));
        let mut shutdown = Signal::new(self.connection.shutdown.clone().cancelled_owned());
        let mut drain = Signal::new(drain_begins(self.connection.draining.clone()));
        loop {
            while let Some(event) = self.next_event()? {
                self.flush().await?;
                if let Some(done) = self.apply(event).await? {
                    return Ok(done);
                }
            }
            self.flush().await?;
            let connection = &mut self.connection;
            let is_under_way = self.live.as_ref().is_some_and(|live| live.bytes >= HURRIED_BYTES);
            let pause = |bytes| {
                let connections = connection.metrics.rtmp_connections.get() as usize;
                connection
                    .pacing
                    .next_read(Instant::now(), connections, bytes)
                    .filter(|_| is_under_way)
            };
            tokio::select! {
                biased;
                () = &mut shutdown => {
                    return self.last_word(Refusal::shutting_down(), End::ShuttingDown).await;
                }
                refusal = kicked(&mut self.live) => {
                    return self.last_word(refusal, End::Kicked).await;
                }
                draining = &mut drain, if self.live.is_some() => {
                    drain = Signal::new(drain_begins(draining));
                    let is_asked = self.session.request_reconnect();
                    info!(is_asked, "publisher asked to reconnect elsewhere");
                }
                () = timer.as_mut() => self.on_timer(timer.as_mut())?,
                read = self.input.read_paced(&mut connection.stream, pause) => {
                    let bytes = read?;
                    if bytes == 0 {
                        return Ok(Done::Closed);
                    }
                    connection.metrics.received_bytes.inc_by(bytes as u64);
                    if let Some(live) = &mut self.live {
                        live.bytes += bytes as u64;
                    }
                    if self.live.as_ref().is_none_or(|live| live.bytes < HURRIED_BYTES) {
                        acknowledge(connection.stream.tcp());
                    }
                }
            }
        }
    }

    fn next_event(&mut self) -> Result<Option<Event>, Error> {
        let mut rest = self.input.unread();
        let before = rest.len();
        let result = self.session.receive(Instant::now().into_std(), &mut rest);
        let taken = before - rest.len();
        self.input.advance(taken);
        result
    }

    /// The deadline of the session only ever moves back, so the timer is set anew when it fires
    /// rather than at each message.
    fn on_timer(&self, timer: Pin<&mut Sleep>) -> Result<(), Error> {
        self.session.on_deadline(Instant::now().into_std())?;
        timer.reset(self.deadline());
        Ok(())
    }

    fn deadline(&self) -> Instant {
        self.session.poll_deadline().map_or_else(|| Instant::now() + NEVER, Instant::from_std)
    }

    /// Sends the session's answers.
    async fn flush(&mut self) -> Result<(), Error> {
        let output = self.session.take_output();
        if output.is_empty() {
            return Ok(());
        }
        let stream = &mut self.connection.stream;
        let written = async {
            stream.write_all(&output).await?;
            stream.flush().await
        };
        match timeout(WRITE_TIME, written).await {
            Ok(written) => Ok(written?),
            Err(_) => Err(Error::Deaf { after: WRITE_TIME }),
        }
    }

    async fn apply(&mut self, event: Event) -> Result<Option<Done>, Error> {
        let (kind, timestamp_ms, body) = match event {
            // Boxed, because this future is made anew for every message, and would be moved with all that
            // finding a home takes.
            Event::PublishRequested { address } => return Box::pin(self.publish(address)).await,
            Event::Unpublished => {
                self.end_publish(End::Unpublished);
                return Ok(None);
            }
            Event::PlayRequested { address } => return Box::pin(self.play(address)).await,
            // Only while an edge has the connection.
            Event::Paused(_) | Event::Unplayed => return Ok(None),
            Event::Video { timestamp_ms, payload } => (TagKind::Video, timestamp_ms, payload),
            Event::Audio { timestamp_ms, payload } => (TagKind::Audio, timestamp_ms, payload),
            Event::Metadata { timestamp_ms, payload, .. }
            | Event::TimedData { timestamp_ms, payload } => {
                (TagKind::Script, timestamp_ms, payload)
            }
        };
        let Some(live) = &mut self.live else { return Ok(None) };
        for packet in flv::demux(&Tag { kind, timestamp_ms, body }) {
            let sent = tokio::select! {
                biased;
                sent = live.publication.send(packet.into(), ROOM_TIME) => sent,
                () = self.connection.shutdown.cancelled() => {
                    let done = self.last_word(Refusal::shutting_down(), End::ShuttingDown).await;
                    return done.map(Some);
                }
            };
            match sent {
                Ok(()) => {}
                Err(Undelivered::Kicked(refusal)) => {
                    return self.last_word(refusal, End::Kicked).await.map(Some);
                }
                Err(Undelivered::TimedOut) => return Err(Error::RoomStalled { after: ROOM_TIME }),
            }
        }
        if kind != TagKind::Script {
            self.session.delivered(Instant::now().into_std());
        }
        Ok(None)
    }

    async fn publish(
        &mut self,
        address: Result<Address, AddressError>,
    ) -> Result<Option<Done>, Error> {
        if let Some(refusal) = self.connection.refusal.take() {
            return self.say(refusal, End::Kicked).await.map(Some);
        }
        let encoder = self.session.connect().map(|c| c.encoder.clone()).unwrap_or_default();
        let peer = self.connection.peer;
        let (room, opened) = match address {
            Ok(Address { room, token, query }) => {
                let request = PublishRequest {
                    protocol: "rtmp",
                    room: room.clone(),
                    token,
                    query,
                    peer,
                    encoder: encoder.clone(),
                };
                (Some(room), self.open(request).await?)
            }
            Err(error) => (None, Err(Refusal::new(Reason::BadName, error.to_string()))),
        };
        let (room, publication) = match (room, opened) {
            (_, Ok(opened)) => opened,
            (room, Err(refusal)) => {
                let is_secret = self.connection.publishes.names().are_secret;
                self.log(room.as_ref().filter(|_| !is_secret), &refusal);
                return self.last_word(refusal, End::Kicked).await.map(Some);
            }
        };
        info!(%room, encoder, "push accepted");
        self.live = Some(Live { publication, room, since: Instant::now(), bytes: 0 });
        self.session.accept_publish(Instant::now().into_std());
        self.flush().await?;
        Ok(None)
    }

    /// Asks for the room.
    async fn open(
        &mut self,
        request: PublishRequest,
    ) -> Result<Result<(RoomId, Publication), Refusal>, Error> {
        let (publishes, client) =
            (Arc::clone(&self.connection.publishes), self.session.take_request());
        let opened = async {
            let why = "timed out finding a home for the room; try again";
            let late = |_| Err(Refusal::unavailable(why));
            timeout(OPEN_TIME, publishes.open_for(request, client)).await.unwrap_or_else(late)
        };
        self.settle(opened).await
    }

    /// Waits for a decision on what the peer asked. Meanwhile it is listened to only as far as there is buffer, to
    /// notice when it goes away.
    async fn settle<T>(
        &mut self,
        deciding: impl Future<Output = Result<T, Refusal>>,
    ) -> Result<Result<T, Refusal>, Error> {
        let Self { connection, input, .. } = self;
        let Connection { stream, shutdown, metrics, .. } = connection;
        let mut deciding = pin!(deciding);
        loop {
            tokio::select! {
                biased;
                decided = deciding.as_mut() => return Ok(decided),
                () = shutdown.cancelled() => return Ok(Err(Refusal::shutting_down())),
                read = input.read(stream), if input.has_space() => match read? {
                    0 => return Err(io::Error::from(io::ErrorKind::UnexpectedEof).into()),
                    bytes => metrics.received_bytes.inc_by(bytes as u64),
                },
            }
        }
    }

    /// Gives the connection to the edge that admitted its player.
    async fn hand_over(self, serve: ServePlayer) {
        let Self { connection, session, input, .. } = self;
        let unread = Bytes::copy_from_slice(input.unread());
        serve(PlayerSocket { stream: connection.stream, session, unread }).await;
    }

    /// Tells the peer why its publish is refused or over, and sees to it that it can hear it.
    async fn last_word(&mut self, refusal: Refusal, end: End) -> Result<Done, Error> {
        if end != End::ShuttingDown {
            self.connection.metrics.refuse(refusal.reason.label());
        }
        if self.live.is_some() {
            self.log(None, &refusal);
        }
        self.say(refusal, end).await
    }

    /// Ends the connection for an error: logs it, and tells the peer as far as it listens.
    async fn dismiss(&mut self, error: &Error) {
        let refusal = error.refusal();
        self.connection.metrics.refuse(refusal.reason.label());
        self.log(None, &refusal);
        if matches!(error, Error::RoomStalled { .. }) {
            warn!("home of the room is overloaded");
        }
        match error {
            Error::Deaf { .. } => {}
            // ffmpeg hears nothing before it has written a message of any length up to 16 MiB: only closing
            // without reading on, which resets the connection, ends it.
            Error::NotFlv { .. } => {
                self.session.close(rtmp::status_code(refusal.reason), &refusal.description);
                let _ = self.flush().await;
            }
            // A peer that does not take it in time is not waited for.
            _ => drop(timeout(LAST_WORD_TIME, self.say(refusal, end_of(error))).await),
        }
    }

    /// One line about a refusal, unless there are too many of them. `room` is the one asked for, where none
    /// is published.
    fn log(&self, room: Option<&RoomId>, refusal: &Refusal) {
        let Some(omitted) = self.connection.log_limit.admit(Instant::now()) else {
            return;
        };
        let encoder = self.session.connect().map_or("", |connect| &connect.encoder);
        let (code, reason) = (rtmp::status_code(refusal.reason), refusal.reason.label());
        let description = &refusal.description;
        let live = self.live.as_ref().map(|live| &live.room);
        let room = live.or(room).map(shown).unwrap_or_default();
        if live.is_some() {
            info!(%room, encoder, code, reason, description, omitted, "push ended by the server");
        } else {
            info!(%room, encoder, code, reason, description, omitted, "push refused");
        }
    }

    async fn say(&mut self, refusal: Refusal, end: End) -> Result<Done, Error> {
        self.end_publish(end);
        self.session.close(rtmp::status_code(refusal.reason), &refusal.description);
        self.flush().await?;
        let stream = &mut self.connection.stream;
        stream.shutdown().await?;
        // The peer may no longer read the answer.
        let _ = timeout(LINGER_TIME, self.input.discard(stream)).await;
        Ok(Done::Said(end))
    }

    /// Lets go of the publish under way, if there is one.
    fn end_publish(&mut self, end: End) {
        if let Some(Live { publication, room, since, bytes }) = self.live.take() {
            publication.end(end);
            let seconds = since.elapsed().as_secs();
            info!(%room, ?end, seconds, bytes, "push ended");
        }
    }
}

/// Waits until a drain begins; returns `draining` for the next wait.
async fn drain_begins(mut draining: watch::Receiver<bool>) -> watch::Receiver<bool> {
    while draining.changed().await.is_ok() {
        if *draining.borrow_and_update() {
            return draining;
        }
    }
    std::future::pending().await
}

/// Has the kernel acknowledge now what was read, where it can be told to.
fn acknowledge(stream: &TcpStream) {
    #[cfg(target_os = "linux")]
    if let Err(error) = socket2::SockRef::from(stream).set_tcp_quickack(true) {
        debug!(%error, "acknowledgements not requested early");
    }
    #[cfg(not(target_os = "linux"))]
    let _ = stream;
}

/// Waits for a kick of the publish under way; for ever without one.
async fn kicked(live: &mut Option<Live>) -> Refusal {
    match live {
        Some(live) => live.publication.kicked().await,
        None => std::future::pending().await,
    }
}

/// The end of a push as the room is told of an error.
fn end_of(error: &Error) -> End {
    match error {
        Error::TimedOut { .. } | Error::Deaf { .. } => End::Silent,
        Error::RoomStalled { .. } => End::RoomStalled,
        Error::Io(_) => End::Disconnected,
        _ => End::BadInput,
    }
}
