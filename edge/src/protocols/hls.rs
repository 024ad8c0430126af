//! HLS and LL-HLS: playlists that block, parts that are waited for, segments made of shared parts.
//!
//! In: a request for a room's resource. Out: its answer, by RFC 8216bis (draft-pantos-hls-rfc8216bis-22)
//! section 6.2. What is said about a stream comes from its manifest alone; this file decides only when
//! to answer. A room's first request may be the one that opens it, and a viewer may have the request's
//! URL from another edge that is ahead of this one: both are held, not refused.

pub(crate) mod dated;
pub(crate) mod lookup;
pub(crate) mod playlist;
pub(crate) mod ready;
pub(crate) mod recorded;
pub(crate) mod rendering;
pub(crate) mod sendfile;
pub(crate) mod steering;

use std::net::IpAddr;
use std::pin::pin;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use auth::SessionGrant;
use http::HeaderValue;
use http::header::USER_AGENT;
use media::feed::Part;
use media::fmp4;
use media::manifest::{Epoch, Manifest, Msn, PartNumber, Status};
use media::playlist::query;
use media::playlist::reload::{self, BadQuery, Decision, ReloadQuery};
use overload::Ticket;
use tokio::time::Instant;
use wire::FeedId;

use lookup::{Absent, File};

use crate::http::body::Body;
use crate::http::client_info::client_kind;
use crate::http::reply::{self, IMMUTABLE, ONE_SECOND, PRIVATE, Reply};
use crate::http::{App, Caller, accept, overflow, range};
use crate::metrics::{Protocol, Refusal, RequestKind, Resource};
use crate::room::{Coding, Missed, OpenError, Room, Viewing, target_s};
use sendfile::FileName;

/// Time for which the first requests of a known room wait for its first playlist.
pub(crate) const FIRST_HOLD: Duration = Duration::from_secs(10);

/// Time for the bytes of a listed document to arrive by themselves before they are fetched again: they normally
/// arrive together with their entry.
const FETCH_AFTER: Duration = Duration::from_millis(250);

/// Number of times a request opens a room anew that was retired under it.
const MAX_REOPENINGS: usize = 3;

/// The requested resource of a room.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Asset {
    /// `{name}.m3u8`
    Multivariant,
    /// `main.m3u8`
    Playlist,
    /// An init segment, by its file name.
    Init(String),
    /// `s{msn}-{epoch}.m4s`
    Segment(Msn, Epoch),
    /// `p{epoch}-{part}.m4s`
    Part(Epoch, PartNumber),
}

impl Asset {
    fn resource(&self) -> Resource {
        match self {
            Self::Multivariant => Resource::Multivariant,
            Self::Playlist => Resource::Playlist,
            Self::Init(_) => Resource::Init,
            Self::Segment(..) => Resource::Segment,
            Self::Part(..) => Resource::Part,
        }
    }

    /// The same as failures are counted.
    pub(crate) fn request_kind(&self) -> RequestKind {
        match self {
            Self::Multivariant | Self::Playlist => RequestKind::Playlist,
            Self::Init(_) | Self::Segment(..) => RequestKind::Segment,
            Self::Part(..) => RequestKind::Part,
        }
    }
}

/// Answers a request for `asset` of `feed` with `grant`, if one is needed.
pub(crate) async fn answer(
    app: &App,
    caller: &Caller<'_>,
    feed: &FeedId,
    asset: &Asset,
    grant: Option<&SessionGrant>,
) -> Reply {
    let is_playlist = matches!(asset, Asset::Multivariant | Asset::Playlist);
    let viewer = viewer(caller.peer.ip(), caller.query, agent(caller));
    let mut new_session = None;
    if is_playlist {
        new_session = match admit(app, caller, viewer, feed, asset).await {
            Ok(session) => session,
            Err(reply) => return reply,
        };
        app.rooms.demand(feed).await;
    }
    let began = Instant::now();
    let first_hold = began + FIRST_HOLD;
    for _ in 0..MAX_REOPENINGS {
        let viewing = match open(app, feed).await {
            Ok(viewing) => viewing,
            Err(reply) => return reply,
        };
        if is_playlist && let Err(no) = app.playback.poll(caller.viewer(&feed.room, grant)).await {
            return app.denied(&no);
        }
        if let Some((ticket, key)) = new_session.take() {
            app.seats.begin_session(ticket, caller.conn.session(), key);
        }
        let request = Request { app, caller, room: &viewing, first_hold };
        let answered = match asset {
            Asset::Multivariant => {
                overflow::unless_starved(app, &viewing, viewer, pin!(request.multivariant()))
                    .await
                    .unwrap_or_else(Ok)
            }
            Asset::Playlist => {
                overflow::unless_starved(app, &viewing, viewer, pin!(request.playlist()))
                    .await
                    .unwrap_or_else(Ok)
            }
            Asset::Init(name) => request.init(name).await,
            Asset::Segment(msn, epoch) => {
                request.file(FileName::Segment(*epoch, *msn), viewer).await
            }
            Asset::Part(epoch, number) => {
                request.file(FileName::Part(*epoch, *number), viewer).await
            }
        };
        if let Ok(reply) = answered {
            app.metrics.response(asset.resource()).observe(began.elapsed().as_secs_f64());
            return reply;
        }
    }
    app.refuse(Refusal::Unavailable);
    reply::unavailable(Duration::from_secs(1), "the room is moving to another home; try again")
}

/// Admits the viewer that requests a playlist. Returns the ticket and key of its session if that is new.
async fn admit(
    app: &App,
    caller: &Caller<'_>,
    viewer: u64,
    feed: &FeedId,
    asset: &Asset,
) -> Result<Option<(Ticket, u64)>, Reply> {
    let key = app.seats.key(&feed.room, viewer);
    let is_admitted = match asset {
        // Players request it once, so a known key on another connection is another player.
        Asset::Multivariant => app.seats.continue_connection(caller.conn.session(), key),
        _ => app.seats.continue_session(caller.conn.session(), key),
    };
    if is_admitted {
        return Ok(None);
    }
    Ok(Some((overflow::admit(app, feed, viewer).await?, key)))
}

/// Opens `feed`, which has a stream, for a request.
pub(crate) async fn open(app: &App, feed: &FeedId) -> Result<Viewing, Reply> {
    match app.rooms.view(feed).await {
        // A room that is starved from its start has a stream that this edge has not seen.
        Ok(viewing) if viewing.has_stream().await || viewing.feed().is_starved() => Ok(viewing),
        Err(OpenError::Overloaded(why)) => Err(overflow::overloaded(app, why)),
        Err(OpenError::Unavailable { retry_after }) => {
            app.refuse(Refusal::Unavailable);
            Err(reply::unavailable(
                retry_after,
                &format!("{feed} is temporarily unavailable; try again"),
            ))
        }
        Ok(_) | Err(OpenError::Unknown) => {
            app.refuse(Refusal::UnknownRoom);
            let detail = match &feed.rendition {
                None => format!("room {} has no stream", feed.room),
                Some(name) => format!("room {} has no stream, or none called {name}", feed.room),
            };
            Err(reply::not_found(&detail))
        }
    }
}

/// One request of an open room. A method's error means the room was retired under it.
struct Request<'a> {
    app: &'a App,
    caller: &'a Caller<'a>,
    room: &'a Room,
    /// Until when it waits for the room's first playlist.
    first_hold: Instant,
}

impl Request<'_> {
    async fn multivariant(&self) -> Result<Reply, Missed> {
        if let Some(refusal) = self.playable().await? {
            return Ok(refusal);
        }
        let rendering = self.room.playlists().of(self.room.feed());
        let query = self.caller.query.filter(|query| !query::to_playlist(query).is_empty());
        let is_shared = query.is_none() && self.app.allow_guests;
        Ok(match self.room.playlists().multivariant(&rendering, query) {
            Ok(mut text) => {
                if self.app.steering && steering::is_supported(&self.room.feed().manifest()) {
                    text = steering::announce(&text, &self.room.id().room, query);
                }
                let sent = self.app.metrics.sent_bytes(Protocol::Hls);
                let cache = if is_shared { ONE_SECOND } else { PRIVATE };
                playlist::reply(text, cache).map(|body| body.counted(sent))
            }
            Err(error) => self.broken("multivariant playlist", &error),
        })
    }

    async fn playlist(&self) -> Result<Reply, Missed> {
        let query = match ReloadQuery::parse(self.caller.query.unwrap_or_default()) {
            Ok(query) => query,
            Err(bad) => return Ok(self.bad_query(&bad)),
        };
        if let (None, Some(_)) = (query.msn, query.part) {
            return Ok(self.bad_query(&BadQuery::PartWithoutMsn));
        }
        if let Some(refusal) = self.playable().await? {
            return Ok(refusal);
        }
        if query.msn.is_none() && playlist::is_apple_player(agent(self.caller)) {
            let long_enough = |m: &Arc<Manifest>| playlist::is_long_enough(m).then_some(());
            // A list that is shorter than wished is better than none.
            if let Err(Missed::Retired) = self.room.wait_for(self.first_hold, long_enough).await {
                return Err(Missed::Retired);
            }
        }
        let low_latency = query.msn.is_some();
        let protocol = if low_latency { Protocol::LlHls } else { Protocol::Hls };
        let viewer = viewer(self.caller.peer.ip(), self.caller.query, agent(self.caller));
        self.room.saw((protocol, client_kind(self.caller.headers)), viewer);
        let held = match self.block(query).await? {
            Ok(held) => held,
            Err(refusal) => return Ok(refusal),
        };
        let rendering = self.room.playlists().of(self.room.feed());
        if held {
            let waited = rendering.since().elapsed();
            self.app.metrics.wake_seconds.observe(waited.as_secs_f64());
        }
        let (form, coding) = (query.form(), self.coding());
        let made = if self.app.allow_guests {
            playlist::shared(&rendering, form, coding, &self.app.metrics)
        } else {
            let query = query::credentials(self.caller.query.unwrap_or_default());
            playlist::personal(&rendering, form, coding, &query, &self.app.metrics)
        };
        Ok(match made {
            Ok(reply) => {
                let sent = self.app.metrics.sent_bytes(protocol);
                reply.map(|body| body.counted(sent))
            }
            Err(error) => self.broken("media playlist", &error),
        })
    }

    /// Waits as the delivery directives ask. `Ok(true)` when it had to.
    async fn block(&self, query: ReloadQuery) -> Result<Result<bool, Reply>, Missed> {
        let manifest = self.room.feed().manifest();
        // An edge that has just opened the room may be behind the one the viewer comes from.
        let just_opened = self.room.is_younger_than(FIRST_HOLD);
        let decide = |manifest: &Manifest| match reload::block(manifest, query) {
            Decision::Now => Some(Ok(())),
            Decision::BadRequest(_) if just_opened => None,
            Decision::BadRequest(bad) => Some(Err(bad)),
            Decision::Wait { .. } => None,
        };
        let (decided, held) = match decide(&manifest) {
            Some(decided) => (decided, false),
            None => {
                let longest = Duration::from_secs(3 * target_s(&manifest));
                let deadline = Instant::now() + longest;
                match self.room.wait_for(deadline, |m| decide(m)).await {
                    Ok(decided) => (decided, true),
                    Err(Missed::Retired) => return Err(Missed::Retired),
                    Err(Missed::TimedOut) => return Ok(Err(nothing_new(self.app, longest))),
                }
            }
        };
        Ok(decided.map(|()| held).map_err(|bad| self.bad_query(&bad)))
    }

    async fn init(&self, name: &str) -> Result<Reply, Missed> {
        let feed = self.room.feed();
        let look = |_: &Arc<Manifest>| self.room.playlists().init(&feed.announced(), name);
        let found = match look(&feed.manifest()) {
            Some(init) => Some(init),
            None => match self.catch_up(Epoch(0), look).await {
                Ok(init) => Some(init),
                Err(Missed::Retired) => return Err(Missed::Retired),
                Err(Missed::TimedOut) => None,
            },
        };
        Ok(match found {
            Some(init) => self.media(init.content_type, Protocol::Hls, vec![init.bytes]),
            None => reply::not_found("no segment of the playlist needs this init segment"),
        })
    }

    /// Responds with a part or segment. A starved room serves only what it has: a fetch would add to its link's load.
    async fn file(&self, name: FileName, viewer: u64) -> Result<Reply, Missed> {
        let awaited = pin!(self.await_file(name));
        if matches!(lookup::file(self.room.feed(), name), File::Ready(_)) {
            return awaited.await;
        }
        overflow::unless_starved(self.app, self.room, viewer, awaited).await.unwrap_or_else(Ok)
    }

    /// Answers with a part or segment, waiting for it by the rules for each way of being absent.
    async fn await_file(&self, name: FileName) -> Result<Reply, Missed> {
        let feed = self.room.feed();
        let (protocol, epoch) = match name {
            FileName::Part(epoch, _) => (Protocol::LlHls, epoch),
            FileName::Segment(epoch, _) => (Protocol::Hls, epoch),
        };
        if let File::Ready(parts) = lookup::file(feed, name) {
            return Ok(self.parts(protocol, &parts));
        }
        if !self.manifest_received().await? {
            return Ok(self.starting());
        }
        // A file that is gone ends the wait, too.
        let look = |_: &Arc<Manifest>| match lookup::file(feed, name) {
            File::Ready(parts) => Some(Some(parts)),
            File::Absent(absent) => (absent == Absent::Gone).then_some(None),
        };
        let now = Instant::now();
        let long = now + Duration::from_secs(3 * target_s(&feed.manifest()));
        let waited = match lookup::file(feed, name) {
            File::Ready(parts) => Ok(Some(parts)),
            File::Absent(Absent::Gone) => Ok(None),
            File::Absent(Absent::Ahead) => self.catch_up(epoch, look).await,
            File::Absent(Absent::Next) => self.room.wait_for(long, look).await,
            File::Absent(Absent::Pending(msn)) => {
                match self.room.wait_for(now + FETCH_AFTER, look).await {
                    Err(Missed::TimedOut) => {
                        let fetched = self.room.fetch(epoch, msn);
                        match self.room.hold(long, fetched).await {
                            Ok(true) => {
                                self.room.wait_for(Instant::now() + FETCH_AFTER, look).await
                            }
                            Ok(false) => self.room.wait_for(long, look).await,
                            Err(missed) => Err(missed),
                        }
                    }
                    waited => waited,
                }
            }
        };
        match waited {
            Ok(Some(parts)) => Ok(self.parts(protocol, &parts)),
            Ok(None) => Ok(self.gone()),
            Err(Missed::Retired) => Err(Missed::Retired),
            Err(Missed::TimedOut) => Ok(match lookup::file(feed, name) {
                File::Ready(parts) => self.parts(protocol, &parts),
                File::Absent(Absent::Pending(_) | Absent::Next) => {
                    self.app.refuse(Refusal::Unavailable);
                    reply::unavailable(
                        Duration::from_secs(1),
                        "not received from the home yet; try again",
                    )
                }
                File::Absent(Absent::Ahead | Absent::Gone) => self.gone(),
            }),
        }
    }

    /// Waits until the room has a media playlist; the reply if it has none in time, or never will.
    async fn playable(&self) -> Result<Option<Reply>, Missed> {
        let playable = |m: &Arc<Manifest>| {
            (m.is_playable() || m.status() == Status::Ended).then(|| m.is_playable())
        };
        match self.room.wait_for(self.first_hold, playable).await {
            Ok(true) => Ok(None),
            Ok(false) => Ok(Some(reply::not_found("the stream ended before it had a segment"))),
            Err(Missed::TimedOut) => Ok(Some(self.starting())),
            Err(Missed::Retired) => Err(Missed::Retired),
        }
    }

    /// Waits until the home has said what there is. Its bytes may be on the way.
    async fn manifest_received(&self) -> Result<bool, Missed> {
        let mut activity = self.room.feed().activity();
        let is_announced = || {
            let announced = self.room.feed().announced();
            !announced.segments().is_empty() || announced.status() == Status::Ended
        };
        let notifier = async { while !is_announced() && activity.changed().await.is_ok() {} };
        match self.room.hold(self.first_hold, notifier).await {
            Ok(()) => Ok(true),
            Err(Missed::TimedOut) => Ok(false),
            Err(Missed::Retired) => Err(Missed::Retired),
        }
    }

    /// Waits for a file of `epoch` that only an edge ahead of this one can have listed: for two parts while the stream
    /// flows here, and as long as a blocking reload while it stands still or the file is of a later home.
    async fn catch_up<T>(
        &self,
        epoch: Epoch,
        look: impl Fn(&Arc<Manifest>) -> Option<T>,
    ) -> Result<T, Missed> {
        let (began, before) = (Instant::now(), self.room.feed().manifest());
        let part_target_ms = before.header().constants.map_or(500, |c| u64::from(c.part_target_ms));
        let found =
            self.room.wait_for(began + 2 * Duration::from_millis(part_target_ms), &look).await;
        let is_stalled =
            before.status() != Status::Ended && self.room.feed().manifest().head() == before.head();
        match found {
            Err(Missed::TimedOut) if is_stalled || epoch > before.header().epoch => {
                self.room.wait_for(began + Duration::from_secs(3 * target_s(&before)), &look).await
            }
            found => found,
        }
    }

    fn parts(&self, protocol: Protocol, parts: &[Arc<Part>]) -> Reply {
        let tracks = self.room.tracks();
        let content_type =
            parts.first().map_or("video/mp4", |p| fmp4::content_type(&p.config.select(tracks)));
        match parts.iter().map(|p| p.rendition(tracks)).collect::<Result<Vec<_>, _>>() {
            Ok(buffers) => self.media(content_type, protocol, buffers),
            Err(error) => self.broken("part", &error),
        }
    }

    fn media(
        &self,
        content_type: &'static str,
        protocol: Protocol,
        buffers: Vec<bytes::Bytes>,
    ) -> Reply {
        let body = Body::list(buffers).counted(self.app.metrics.sent_bytes(protocol));
        let reply = reply::ok(HeaderValue::from_static(content_type), IMMUTABLE, body);
        range::apply(self.caller.headers, reply)
    }

    fn coding(&self) -> Coding {
        if accept::gzip(self.caller.headers) { Coding::Gzip } else { Coding::Identity }
    }

    fn bad_query(&self, bad: &BadQuery) -> Reply {
        self.app.refuse(Refusal::BadRequest);
        reply::bad_request(&bad.to_string())
    }

    fn starting(&self) -> Reply {
        self.app.refuse(Refusal::Unavailable);
        reply::unavailable(Duration::from_secs(1), "the stream is starting; try again")
    }

    fn gone(&self) -> Reply {
        reply::not_found("not in the playlist, or expired")
    }

    /// The home's segmenter never produces what cannot be rendered, so this is our bug.
    fn broken(&self, what: &'static str, error: &media::Error) -> Reply {
        tracing::error!(room = %self.room.id(), what, %error, "cannot be rendered");
        reply::problem(
            http::StatusCode::INTERNAL_SERVER_ERROR,
            reply::NO_STORE,
            "the stream cannot be written in this form",
        )
    }
}

pub(crate) fn agent<'a>(caller: &Caller<'a>) -> Option<&'a [u8]> {
    caller.headers.get(USER_AGENT).map(HeaderValue::as_bytes)
}

/// The answer to a request that has waited its longest for a stream that stands still.
pub(crate) fn nothing_new(app: &App, longest: Duration) -> Reply {
    app.refuse(Refusal::Unavailable);
    let detail = format!("nothing new came in {} s, three target durations", longest.as_secs());
    reply::unavailable(Duration::from_secs(1), &detail)
}

/// Key that distinguishes viewers, hashed: the token, else address and user agent.
pub(crate) fn viewer(address: IpAddr, query: Option<&str>, agent: Option<&[u8]>) -> u64 {
    use std::hash::{BuildHasher as _, Hash as _, Hasher as _, RandomState};
    // With a random key for each process, clients cannot choose colliding keys.
    static KEY: LazyLock<RandomState> = LazyLock::new(RandomState::new);
    let mut hasher = KEY.build_hasher();
    match crate::query::Query::new(query).get("token") {
        Some(token) => token.hash(&mut hasher),
        None => (address, agent).hash(&mut hasher),
    }
    hasher.finish()
}
