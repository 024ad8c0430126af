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

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use base::Protocol;
use http::HeaderValue;
use media::feed::Part;
use media::manifest::{Epoch, Manifest, Msn, PartNumber, Status};
use media::playlist::reload::{self, BadQuery, Decision, ReloadQuery};
use media::playlist::{Form, query};
use media::{fmp4, ts};
use tokio::time::Instant;

use crate::http::body::Body;
use crate::http::reply::{self, IMMUTABLE, ONE_SECOND, PRIVATE, Reply};
use crate::http::{App, Caller, accept, range};
use crate::metrics::{RequestKind, Resource};
use crate::room::{Missed, Room};
use crate::session::{FIRST_HOLD, ViewError, Viewer};
use lookup::{Absent, File};
use rendering::{Coding, HlsRoom as _, Rendering, target_s};
use sendfile::FileName;

/// Time for the bytes of a listed document to arrive by themselves before they are fetched again: they normally
/// arrive together with their entry.
const FETCH_AFTER: Duration = Duration::from_millis(250);

/// Number of times a request opens a room anew that was retired under it.
const MAX_REOPENINGS: usize = 3;

/// The requested resource of a room.
#[derive(Debug, Clone, PartialEq, Eq)]
#[cfg_attr(test, derive(strum::EnumCount))]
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
    /// `ts.m3u8`
    TsPlaylist,
    /// `s{msn}-{epoch}.ts`
    TsSegment(Msn, Epoch),
}

impl Asset {
    pub(crate) fn is_playlist(&self) -> bool {
        matches!(self, Self::Multivariant | Self::Playlist | Self::TsPlaylist)
    }

    fn resource(&self) -> Resource {
        match self {
            Self::Multivariant => Resource::Multivariant,
            Self::Playlist | Self::TsPlaylist => Resource::Playlist,
            Self::Init(_) => Resource::Init,
            Self::Segment(..) | Self::TsSegment(..) => Resource::Segment,
            Self::Part(..) => Resource::Part,
        }
    }

    /// The same as failures are counted.
    pub(crate) fn request_kind(&self) -> RequestKind {
        match self {
            Self::Multivariant | Self::Playlist | Self::TsPlaylist => RequestKind::Playlist,
            Self::Init(_) | Self::Segment(..) | Self::TsSegment(..) => RequestKind::Segment,
            Self::Part(..) => RequestKind::Part,
        }
    }
}

/// Responds to a request for `asset` of the viewer's feed.
pub(crate) async fn answer(
    app: &App,
    caller: &Caller<'_>,
    viewer: &Viewer<'_>,
    asset: &Asset,
) -> Result<Reply, ViewError> {
    let (mut opened, began) = if asset.is_playlist() {
        let is_entry = *asset == Asset::Multivariant;
        let (room, began) = viewer.poll(caller.conn.last_poll(), is_entry).await?;
        (Some(room), began)
    } else {
        (None, Instant::now())
    };
    for _ in 0..MAX_REOPENINGS {
        let room = match opened.take() {
            Some(room) => room,
            None => viewer.open().await?,
        };
        let request =
            Request { app, caller, viewer, asset, room: &room, first_hold: began + FIRST_HOLD };
        let response = match request.respond().await {
            Ok(reply) => Ok(reply),
            Err(Interrupt::Refused(error)) => Err(error),
            Err(Interrupt::Retired) => continue,
        };
        app.metrics.response(asset.resource()).observe(began.elapsed().as_secs_f64());
        return response;
    }
    Err(ViewError::unavailable(1, "the room is moving to another home; try again"))
}

/// Reasons why a request of an open room has no response of its own.
enum Interrupt {
    Refused(ViewError),
    /// The room was retired meanwhile, and is to be opened again.
    Retired,
}

impl From<ViewError> for Interrupt {
    fn from(error: ViewError) -> Self {
        Self::Refused(error)
    }
}

/// The result of a wait; none if it timed out.
fn in_time<T>(waited: Result<T, Missed>) -> Result<Option<T>, Interrupt> {
    match waited {
        Ok(found) => Ok(Some(found)),
        Err(Missed::TimedOut) => Ok(None),
        Err(Missed::Retired) => Err(Interrupt::Retired),
    }
}

/// One request of an open room.
struct Request<'a> {
    app: &'a App,
    caller: &'a Caller<'a>,
    viewer: &'a Viewer<'a>,
    asset: &'a Asset,
    room: &'a Room,
    /// Until when it waits for the room's first playlist.
    first_hold: Instant,
}

impl Request<'_> {
    async fn respond(&self) -> Result<Reply, Interrupt> {
        match self.asset {
            Asset::Multivariant => {
                self.viewer.unless_starved(self.room, pin!(self.multivariant())).await?
            }
            Asset::Playlist => self.viewer.unless_starved(self.room, pin!(self.playlist())).await?,
            Asset::Init(name) => self.init(name).await,
            Asset::TsPlaylist => {
                self.viewer.unless_starved(self.room, pin!(self.ts_playlist())).await?
            }
            Asset::Segment(msn, epoch) | Asset::TsSegment(msn, epoch) => {
                self.file(FileName::Segment(*epoch, *msn)).await
            }
            Asset::Part(epoch, number) => self.file(FileName::Part(*epoch, *number)).await,
        }
    }

    async fn multivariant(&self) -> Result<Reply, Interrupt> {
        if let Some(refusal) = self.playable().await? {
            return Ok(refusal);
        }
        let rendering = self.room.playlists().of(self.room.feed());
        let query = self.caller.query.filter(|query| {
            !query::to_playlist(query).is_empty() || query.contains(query::NO_AUDIO_ONLY)
        });
        let is_shared = query.is_none() && self.viewer.is_anyone();
        Ok(match self.room.playlists().multivariant(&rendering, query) {
            Ok(mut text) => {
                if self.app.config.settings.route.steering
                    && steering::is_supported(&self.room.feed().manifest())
                {
                    text = steering::announce(&text, &self.room.id().room, query);
                }
                let sent = self.app.metrics.sent_bytes(Protocol::HLS);
                let cache = if is_shared { ONE_SECOND } else { PRIVATE };
                playlist::reply(text, cache).map(|body| body.counted(sent))
            }
            Err(error) => self.broken("multivariant playlist", &error),
        })
    }

    async fn playlist(&self) -> Result<Reply, Interrupt> {
        let query = ReloadQuery::parse(self.caller.query.unwrap_or_default())
            .map_err(|bad| bad_query(&bad))?;
        if let (None, Some(_)) = (query.msn, query.part) {
            return Err(bad_query(&BadQuery::PartWithoutMsn));
        }
        if let Some(refusal) = self.playable().await? {
            return Ok(refusal);
        }
        if query.msn.is_none() && playlist::is_apple_player(Some(self.caller.agent())) {
            self.long_enough().await?;
        }
        let protocol = if query.msn.is_some() { Protocol::LLHLS } else { Protocol::HLS };
        self.viewer.count(self.caller.conn.last_poll(), self.room, protocol);
        let held = self.block(query).await?;
        let rendering = self.room.playlists().of(self.room.feed());
        if held {
            let waited = rendering.since().elapsed();
            self.app.metrics.wake_seconds.observe(waited.as_secs_f64());
        }
        Ok(self.media_playlist(&rendering, query.form(), protocol))
    }

    async fn ts_playlist(&self) -> Result<Reply, Interrupt> {
        if let Some(refusal) = self.playable().await? {
            return Ok(refusal);
        }
        let manifest = self.room.feed().manifest();
        let mut listed = manifest.segments().iter();
        if let Err(error) = listed.try_for_each(|segment| ts::check(&segment.config)) {
            return Ok(not_in_ts(&error));
        }
        self.long_enough().await?;
        self.viewer.count(self.caller.conn.last_poll(), self.room, Protocol::HLS);
        let rendering = self.room.playlists().of(self.room.feed());
        Ok(self.media_playlist(&rendering, Form::MpegTs, Protocol::HLS))
    }

    /// Waits for a playlist of several segments. If that times out, a short one is better than none.
    async fn long_enough(&self) -> Result<(), Interrupt> {
        let long_enough = |m: &Arc<Manifest>| playlist::is_long_enough(m).then_some(());
        in_time(self.room.wait_for(self.first_hold, long_enough).await).map(drop)
    }

    fn media_playlist(&self, rendering: &Rendering, form: Form, protocol: Protocol) -> Reply {
        let query = self.viewer.file_query();
        match playlist::media(rendering, form, self.coding(), query.as_deref(), &self.app.metrics) {
            Ok(reply) => {
                let sent = self.app.metrics.sent_bytes(protocol);
                reply.map(|body| body.counted(sent))
            }
            Err(error) => self.broken("media playlist", &error),
        }
    }

    /// Waits as the delivery directives ask. `Ok(true)` when it had to.
    async fn block(&self, query: ReloadQuery) -> Result<bool, Interrupt> {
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
                let decided = in_time(self.room.wait_for(deadline, |m| decide(m)).await)?;
                let newest = self.room.feed().manifest();
                let decided = decided.or_else(|| match reload::block(&newest, query) {
                    // The stream has advanced, so this edge is not behind.
                    Decision::BadRequest(bad) if newest.head() != manifest.head() => Some(Err(bad)),
                    _ => None,
                });
                (decided.ok_or_else(|| nothing_new(longest))?, true)
            }
        };
        decided.map(|()| held).map_err(|bad| bad_query(&bad))
    }

    async fn init(&self, name: &str) -> Result<Reply, Interrupt> {
        let feed = self.room.feed();
        let look = |_: &Arc<Manifest>| self.room.playlists().init(&feed.announced(), name);
        let found = match look(&feed.manifest()) {
            Some(init) => Some(init),
            None => in_time(self.catch_up(Epoch(0), look).await)?,
        };
        Ok(match found {
            Some(init) => self.media(init.content_type, Protocol::HLS, vec![init.bytes]),
            None => reply::not_found("no segment in the playlist uses this init segment"),
        })
    }

    /// Responds with a part or segment. A starved room serves only what it has: a fetch would add to its link's load.
    async fn file(&self, name: FileName) -> Result<Reply, Interrupt> {
        let awaited = pin!(self.await_file(name));
        if matches!(lookup::file(self.room.feed(), name), File::Ready(_)) {
            return awaited.await;
        }
        self.viewer.unless_starved(self.room, awaited).await?
    }

    /// Answers with a part or segment, waiting for it by the rules for each way of being absent.
    async fn await_file(&self, name: FileName) -> Result<Reply, Interrupt> {
        let feed = self.room.feed();
        let (protocol, epoch) = match name {
            FileName::Part(epoch, _) => (Protocol::LLHLS, epoch),
            FileName::Segment(epoch, _) => (Protocol::HLS, epoch),
        };
        if let File::Ready(parts) = lookup::file(feed, name) {
            return Ok(self.parts(protocol, &parts));
        }
        self.manifest_received().await?;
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
        match in_time(waited)? {
            Some(Some(parts)) => Ok(self.parts(protocol, &parts)),
            Some(None) => Ok(gone()),
            None => match lookup::file(feed, name) {
                File::Ready(parts) => Ok(self.parts(protocol, &parts)),
                File::Absent(Absent::Pending(_) | Absent::Next) => {
                    Err(ViewError::unavailable(1, "not received from the home yet; try again")
                        .into())
                }
                File::Absent(Absent::Ahead | Absent::Gone) => Ok(gone()),
            },
        }
    }

    /// Waits until the room has a media playlist; returns the response if it never will.
    async fn playable(&self) -> Result<Option<Reply>, Interrupt> {
        let playable = |m: &Arc<Manifest>| {
            (m.is_playable() || m.status() == Status::Ended).then(|| m.is_playable())
        };
        let is_playable = in_time(self.room.wait_for(self.first_hold, playable).await)?;
        let has_ended = !is_playable.ok_or_else(ViewError::starting)?;
        Ok(has_ended.then(|| reply::not_found("the stream ended before its first segment")))
    }

    /// Waits until the home has said what there is. Its bytes may be on the way.
    async fn manifest_received(&self) -> Result<(), Interrupt> {
        let mut activity = self.room.feed().activity();
        let is_announced = || {
            let announced = self.room.feed().announced();
            !announced.segments().is_empty() || announced.status() == Status::Ended
        };
        let notifier = async { while !is_announced() && activity.changed().await.is_ok() {} };
        let received = in_time(self.room.hold(self.first_hold, notifier).await)?;
        Ok(received.ok_or_else(ViewError::starting)?)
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
        if let Asset::TsSegment(..) = self.asset {
            return match Part::ts_segment(parts) {
                Ok(segment) => self.media(ts::CONTENT_TYPE, protocol, vec![segment]),
                Err(error) => not_in_ts(&error),
            };
        }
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

    /// The home's segmenter never produces what cannot be rendered, so this is our bug.
    fn broken(&self, what: &'static str, error: &media::Error) -> Reply {
        tracing::error!(room = %self.room.id(), what, %error, "cannot be rendered");
        reply::problem(
            http::StatusCode::INTERNAL_SERVER_ERROR,
            reply::NO_STORE,
            "the stream is not available in this format",
        )
    }
}

/// The error for a request that has waited its longest for a stalled stream.
pub(crate) fn nothing_new(longest: Duration) -> ViewError {
    let seconds = longest.as_secs();
    ViewError::unavailable(1, format!("no new media for {seconds} s (three target durations)"))
}

fn not_in_ts(error: &media::Error) -> Reply {
    let detail = format!("{error}; publish H.264 or H.265 with AAC, or play main.m3u8");
    reply::problem(http::StatusCode::NOT_ACCEPTABLE, reply::NO_STORE, &detail)
}

fn gone() -> Reply {
    reply::not_found("not in the playlist, or expired")
}

fn bad_query(bad: &BadQuery) -> Interrupt {
    ViewError::Invalid(bad.to_string()).into()
}
