//! Recorded media and thumbnails: DVR, replays, clips, and segments that have left the live window.
//!
//! In: requests of viewers that may watch the room. Out: answers from the [`Library`]. Playlists are
//! rendered once for all viewers. A request that the live feed can answer never waits for the store.

use std::sync::Arc;
use std::time::Duration;

use auth::Capability;
use base::Protocol;
use bytes::Bytes;
use futures_util::StreamExt as _;
use http::{HeaderValue, StatusCode};
use media::feed::{Feed, Lookup};
use media::manifest::{self, Manifest};
use media::playlist::Form;
use media::playlist::reload::ReloadQuery;
use recording::cache::{Cache, Keep};
use recording::download::{self, response};
use recording::library::Library;
use recording::names::{ClipId, RecordingId, init_hash, number};
use recording::reader::Recording;
use recording::visibility::Visibility;
use recording::{Error, Result, chat, playlist, thumbnail};
use serde_json::{Value, json};
use std::ops::Range;
use wire::RoomId;

use super::rendering::Coding;
use crate::config::Config;
use crate::http::body::Body;
use crate::http::reply::{self, NO_STORE, ONE_SECOND, PRIVATE, Reply};
use crate::http::{App, Caller, accept, range};
use crate::metrics::Refusal;
use crate::protocols::hls::playlist::StoredPlaylist;
use crate::protocols::hls::{self, Asset};
use crate::query::Query;
use crate::room::{OpenError, Source, Viewing};
use crate::session::polling::RecordingAccess;
use crate::session::{Content, ViewError, Viewer};

/// Size of the cache of playlists.
const PLAYLIST_CACHE_BYTES: usize = 64 << 20;
/// Size from which a playlist is compressed apart from the threads that serve viewers.
const LARGE_PLAYLIST_BYTES: usize = 64 << 10;
/// Spans of replays that are rendered at once. Viewers choose them freely, so they share no cached playlist.
const MAX_SPANS: usize = 4;
/// Lifetime of a rendered playlist.
const PLAYLIST_TTL: Duration = Duration::from_millis(500);
/// Lifetime of a thumbnail here; its home keeps it for the configured interval.
const THUMBNAIL_TTL: Duration = Duration::from_secs(1);
/// Lifetime of a status: every watch page polls it.
const STATUS_TTL: Duration = Duration::from_secs(10);
/// Span of a replay that has a `from` and no `to`.
const DEFAULT_SPAN_MS: u64 = 12 * 3_600_000;
/// Stored media can be erased, so caches keep it for less time than live media.
const ONE_HOUR: HeaderValue = HeaderValue::from_static("public, max-age=3600");

/// A resource below `/{app}/{name}/`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[cfg_attr(test, derive(strum::EnumCount))]
pub(crate) enum Resource {
    /// `cover.jpg`
    Thumbnail,
    /// `recording.json`
    Status,
    /// `dvr.m3u8`
    Dvr,
    /// `replays.json`
    Replays,
    /// `replay/{broadcast}.m3u8`
    Replay(u64),
    /// `replay/{broadcast}.json`
    Chat(u64),
    /// `replay/{broadcast}.mp4`
    File(u64),
    /// `replay/{broadcast}.jpg`
    Cover(u64),
    /// `clips/{id}.m3u8`
    Clip(ClipId),
    /// `clips/{id}.mp4`
    ClipFile(ClipId),
}

impl Resource {
    /// The content that it shows.
    pub(crate) fn content(self) -> Content {
        match self {
            Self::Thumbnail | Self::Status | Self::Replays | Self::Cover(_) => Content::Summary,
            Self::Dvr => Content::Dvr,
            Self::Replay(_) | Self::Chat(_) | Self::Clip(_) => Content::Replay,
            Self::File(_) | Self::ClipFile(_) => Content::Download,
        }
    }

    /// Reads the one or two parts of a path after the room.
    pub(crate) fn parse(first: &str, second: Option<&str>) -> Option<Self> {
        match (first, second.map(|file| file.split_once('.').unwrap_or_default())) {
            ("cover.jpg", None) => Some(Self::Thumbnail),
            ("recording.json", None) => Some(Self::Status),
            ("dvr.m3u8", None) => Some(Self::Dvr),
            ("replays.json", None) => Some(Self::Replays),
            ("replay", Some((id, "m3u8"))) => number(id).map(Self::Replay),
            ("replay", Some((id, "json"))) => number(id).map(Self::Chat),
            ("replay", Some((id, "mp4"))) => number(id).map(Self::File),
            ("replay", Some((id, "jpg"))) => number(id).map(Self::Cover),
            ("clips", Some((id, "m3u8"))) => ClipId::parse(id).map(Self::Clip),
            ("clips", Some((id, "mp4"))) => ClipId::parse(id).map(Self::ClipFile),
            _ => None,
        }
    }
}

/// State of these routes.
pub(crate) struct Recorded {
    library: Option<Arc<Library>>,
    dvr_window_ms: u64,
    source: Arc<dyn Source>,
    playlists: Cache<PlaylistKey, Arc<StoredPlaylist>>,
    span_turns: Arc<tokio::sync::Semaphore>,
    thumbnails: Cache<RoomId, Bytes>,
    /// By room and live broadcast.
    statuses: Cache<(RoomId, Option<u64>), Status>,
}

/// Identifies a playlist; a replay also by its span.
type PlaylistKey = (RoomId, Resource, Form, Option<Range<u64>>);

/// The store's share of `recording.json`.
#[derive(Clone)]
struct Status {
    /// The newest that have a recording.
    broadcasts: Vec<u64>,
    dvr_ms: Option<Range<u64>>,
}

impl Recorded {
    pub(crate) fn new(config: &Config, source: &Arc<dyn Source>) -> Self {
        Self {
            library: config.library.clone(),
            dvr_window_ms: config.settings.record.dvr_window.as_millis() as u64,
            source: Arc::clone(source),
            playlists: Cache::new(PLAYLIST_CACHE_BYTES),
            span_turns: Arc::new(tokio::sync::Semaphore::new(MAX_SPANS)),
            thumbnails: Cache::new(thumbnail::CACHE_BYTES),
            statuses: Cache::new(usize::MAX),
        }
    }

    /// Responds to a request for a resource of the viewer's room.
    pub(crate) async fn answer(
        &self,
        app: &App,
        caller: &Caller<'_>,
        viewer: &Viewer<'_>,
        resource: Resource,
    ) -> std::result::Result<Reply, ViewError> {
        let access = match resource {
            Resource::Status | Resource::Replays => RecordingAccess::Listing,
            Resource::File(_) | Resource::ClipFile(_) => RecordingAccess::Download,
            Resource::Thumbnail | Resource::Chat(_) | Resource::Cover(_) => {
                RecordingAccess::Preview
            }
            Resource::Dvr | Resource::Replay(_) | Resource::Clip(_) => RecordingAccess::Playback,
        };
        viewer.access(access).await?;
        let request =
            Request { app, recorded: self, caller, viewer, room: &viewer.request.feed.room };
        if let Resource::Replay(broadcast)
        | Resource::Chat(broadcast)
        | Resource::File(broadcast)
        | Resource::Clip(ClipId { broadcast, .. })
        | Resource::ClipFile(ClipId { broadcast, .. }) = resource
        {
            request.refuse_running(broadcast).await?;
        }
        let response = match resource {
            Resource::Thumbnail => request.thumbnail().await,
            Resource::Status => request.status().await,
            Resource::Dvr => match request.library() {
                Ok(library) => request.dvr(library, &viewer.open().await?).await,
                Err(error) => Err(error),
            },
            Resource::Replays => request.replays().await,
            Resource::Replay(broadcast) => request.replay(broadcast).await,
            Resource::Chat(broadcast) => request.chat(broadcast).await,
            Resource::File(broadcast) => request.file(broadcast).await,
            Resource::Cover(broadcast) => request.cover(broadcast).await,
            Resource::Clip(clip) => request.clip(clip).await,
            Resource::ClipFile(clip) => request.clip_file(clip).await,
        };
        Ok(response.unwrap_or_else(|error| request.failure(&error)))
    }

    /// Responds to a request for HLS from the live feed, or for a segment that is not there from the store.
    pub(crate) async fn live_or_stored(
        &self,
        app: &App,
        caller: &Caller<'_>,
        viewer: &Viewer<'_>,
        asset: &Asset,
    ) -> std::result::Result<Reply, ViewError> {
        let feed = &viewer.request.feed;
        let request = Request { app, recorded: self, caller, viewer, room: &feed.room };
        if !asset.is_playlist() {
            viewer.fetch().await?;
        }
        if !viewer.may(Capability::Live) {
            return Box::pin(request.stored_only(asset)).await;
        }
        let may_be_stored = self.library.is_some()
            && viewer.may(Capability::Replay)
            && feed.rendition.is_none()
            && matches!(asset, Asset::Segment(..) | Asset::Init(_));
        // Boxed: requests of live viewers must stay small.
        if may_be_stored
            && request.is_past(asset)
            && let Ok(reply) = Box::pin(request.stored(asset)).await
        {
            return Ok(reply);
        }
        let live = hls::answer(app, caller, viewer, asset).await;
        let status = live.as_ref().map_or_else(ViewError::status, |reply| reply.status().as_u16());
        if !may_be_stored || !matches!(status, 404 | 503) {
            return live;
        }
        let stored = match Box::pin(request.stored(asset)).await {
            Ok(reply) => reply,
            Err(Error::NotFound) => return live,
            Err(error) => request.failure(&error),
        };
        if let Err(error) = live {
            error.count(&app.metrics);
        }
        Ok(stored)
    }
}

struct Request<'a> {
    app: &'a App,
    recorded: &'a Recorded,
    caller: &'a Caller<'a>,
    viewer: &'a Viewer<'a>,
    room: &'a RoomId,
}

impl Request<'_> {
    /// A forbidden room shows nothing, recorded or live.
    fn library(&self) -> Result<Arc<Library>> {
        let is_forbidden = self.app.sessions.is_forbidden(self.room);
        self.recorded.library.clone().filter(|_| !is_forbidden).ok_or(Error::NotFound)
    }

    /// Refuses the running broadcast to a viewer that may not watch live: its recording is only seconds behind.
    /// `index` is a broadcast or an epoch; both are positions in the cluster's log.
    async fn refuse_running(&self, index: u64) -> std::result::Result<(), ViewError> {
        if self.viewer.may(Capability::Live) {
            return Ok(());
        }
        let is_running = match self.app.rooms.view(&self.room.clone().into()).await {
            Ok(room) if room.has_stream().await => {
                let live = room.feed().announced();
                live.status() != manifest::Status::Ended && index >= live.header().generation
            }
            Ok(room) if !room.feed().is_starved() => false,
            Err(OpenError::Unknown) => false,
            Ok(_) | Err(_) => {
                return Err(ViewError::unavailable(1, "the room's state is unknown; try again"));
            }
        };
        if is_running { self.viewer.require(Capability::Live) } else { Ok(()) }
    }

    /// Responds with a segment of a finished broadcast.
    async fn stored_only(&self, asset: &Asset) -> std::result::Result<Reply, ViewError> {
        if let Asset::Segment(_, epoch) = asset {
            self.refuse_running(epoch.0).await?;
        }
        Ok(self.stored(asset).await.unwrap_or_else(|error| self.failure(&error)))
    }

    /// The feed of the room, if it has segments.
    async fn live(&self) -> Option<Feed> {
        let viewing = self.app.rooms.view(&self.room.clone().into()).await.ok()?;
        crate::room::registry::playable(&viewing).await.ok()?;
        Some(viewing.feed().clone())
    }

    /// Whether the viewer may know of a recording.
    async fn may_see(&self, broadcast: u64) -> Result<bool> {
        let id = RecordingId::new(self.room, broadcast);
        Ok(self.is_staff() || self.library()?.visibility(&id).await? == Visibility::Public)
    }

    fn is_staff(&self) -> bool {
        self.viewer.may(Capability::Archive)
    }

    /// A recording. One that the viewer may not see looks like one that does not exist.
    async fn recording(&self, broadcast: u64) -> Result<(Arc<Library>, Arc<Recording>)> {
        let (library, id) = (self.library()?, RecordingId::new(self.room, broadcast));
        let (may_see, recording) =
            tokio::try_join!(self.may_see(broadcast), library.recording(&id))?;
        if may_see { Ok((library, recording)) } else { Err(Error::NotFound) }
    }

    /// The feed, for a clip that is not stored to its end yet.
    async fn live_for(&self, recording: &Recording, clip: ClipId) -> Option<Feed> {
        let summary = &recording.summary;
        if summary.is_closed
            || summary.span_ms.end >= clip.start_ms.saturating_add(clip.duration_ms)
        {
            return None;
        }
        self.live().await.filter(|feed| feed.manifest().header().generation == clip.broadcast)
    }

    /// Whether a segment is stored and not in a feed of this edge. Viewers of a replay open no subscription.
    fn is_past(&self, asset: &Asset) -> bool {
        let Asset::Segment(msn, epoch) = *asset else { return false };
        let open = self.app.rooms.peek(self.room);
        open.is_none_or(|room| room.feed().segment(epoch, msn) == Lookup::Unknown)
            && self.library().is_ok_and(|library| library.knows(self.room, msn.0, epoch.0))
    }

    async fn stored(&self, asset: &Asset) -> Result<Reply> {
        let library = self.library()?;
        let bytes = match asset {
            Asset::Segment(msn, epoch) => {
                let (id, bytes) = library.segment(self.room, msn.0, epoch.0).await?;
                self.may_see(id.broadcast).await?.then_some(bytes).ok_or(Error::NotFound)?
            }
            Asset::Init(name) => {
                library.init(self.room, init_hash(name).ok_or(Error::NotFound)?).await?
            }
            _ => return Err(Error::NotFound),
        };
        Ok(self.media(bytes))
    }

    async fn thumbnail(&self) -> Result<Reply> {
        let (source, room) = (Arc::clone(&self.recorded.source), self.room.clone());
        let load = async move {
            let jpeg = source.thumbnail(&room).await.ok_or(Error::NotFound)?;
            Ok((jpeg.clone(), Keep { bytes: jpeg.len(), ttl: THUMBNAIL_TTL }))
        };
        match self.recorded.thumbnails.get(self.room.clone(), load).await {
            Err(Error::NotFound) => Ok(reply::not_found(
                "no thumbnail; thumbnails require a live stream with H.264 video",
            )),
            jpeg => Ok(reply::ok(
                HeaderValue::from_static("image/jpeg"),
                self.cache(),
                Body::full(jpeg?),
            )),
        }
    }

    async fn status(&self) -> Result<Reply> {
        let Ok(library) = self.library() else {
            return Ok(self.json(&json!({"enabled": false, "replays": false, "dvr": null})));
        };
        let live = self.live().await.map(|feed| feed.manifest());
        let broadcast = live.as_ref().map(|live| live.header().generation);
        let end_ms = live.as_ref().and_then(|live| live.live_edge_unix_ms());
        let load = status(library, self.room.clone(), live, self.recorded.dvr_window_ms);
        let status = self.recorded.statuses.get((self.room.clone(), broadcast), load).await?;
        let may_replay = self.viewer.may(Capability::Replay);
        let (mut has_replays, mut may_rewind) = (false, false);
        for known in status.broadcasts.iter().chain(&broadcast.filter(|_| status.dvr_ms.is_some()))
        {
            let may_see = may_replay && self.may_see(*known).await?;
            has_replays |= may_see;
            may_rewind |= may_see && Some(*known) == broadcast && self.viewer.may(Capability::Live);
        }
        let dvr = status.dvr_ms.filter(|_| may_rewind).map(|span| {
            let end_ms = end_ms.unwrap_or(span.end);
            json!({"broadcast": broadcast, "start_ms": span.start, "end_ms": end_ms})
        });
        Ok(self.json(&json!({"enabled": true, "replays": has_replays, "dvr": dvr})))
    }

    async fn dvr(&self, library: Arc<Library>, room: &Viewing) -> Result<Reply> {
        let (query, window_ms) = (self.caller.query, self.recorded.dvr_window_ms);
        self.viewer.count(self.caller.conn.last_poll(), room, Protocol::HLS);
        let live = crate::room::registry::playable(room).await.map_err(Error::unavailable)?;
        let id = RecordingId::new(self.room, live.header().generation);
        let form =
            ReloadQuery::parse(query.unwrap_or_default()).map_or(Form::Full, |query| query.form());
        if !self.may_see(id.broadcast).await? {
            return Err(Error::NotFound);
        }
        let render = async move {
            Ok(playlist::dvr(&library.window(&id, &live, window_ms).await?, &live, form))
        };
        self.playlist(Resource::Dvr, form, None, render).await
    }

    async fn replays(&self) -> Result<Reply> {
        let span_ms = self.number("from").unwrap_or(0)..self.number("to").unwrap_or(u64::MAX);
        let page = self.library()?.page(self.room, self.number("after"), span_ms).await?;
        let mut replays = Vec::new();
        for item in &page.items {
            if let Some(summary) = &item.summary
                && self.may_see(item.id.broadcast).await?
            {
                replays.push(json!({
                    "broadcast": item.id.broadcast,
                    "start_ms": summary.span_ms.start,
                    "end_ms": summary.span_ms.end,
                    "duration_ms": summary.duration_ms,
                    "title": item.labels.title,
                }));
            }
        }
        Ok(self
            .json(&json!({"replays": replays, "next": page.next.as_ref().map(|id| id.broadcast)})))
    }

    async fn replay(&self, broadcast: u64) -> Result<Reply> {
        let (library, recording) = self.recording(broadcast).await?;
        let span_ms = match (self.number("from"), self.number("to")) {
            (Some(from), to) => Some(from..to.unwrap_or(from.saturating_add(DEFAULT_SPAN_MS))),
            (None, to) => to.map(|to| to.saturating_sub(DEFAULT_SPAN_MS)..to),
        };
        let (wanted, turns) = (span_ms.clone(), Arc::clone(&self.recorded.span_turns));
        let render = async move {
            let _turn = if wanted.is_some() { Some(turns.acquire().await) } else { None };
            let segments = library.replay(&recording, wanted).await?;
            let segments = library.playable(&recording, segments).await;
            tokio::task::spawn_blocking(move || playlist::vod(&segments))
                .await
                .map_err(Error::unavailable)
        };
        self.playlist(Resource::Replay(broadcast), Form::Full, span_ms, render).await
    }

    async fn chat(&self, broadcast: u64) -> Result<Reply> {
        let (library, recording) = self.recording(broadcast).await?;
        let page = chat::page(&library, &recording, self.number("from").unwrap_or(0)).await?;
        let (mut messages, mut events) = (Vec::new(), Vec::new());
        for message in page.messages.into_iter().filter(|message| !message.removed) {
            match message.event {
                Some(event) => events.push(event),
                None => messages.push(chat::Message { id: None, erased: false, ..message }),
            }
        }
        Ok(self.json(&json!({"messages": messages, "events": events, "next": page.next})))
    }

    async fn cover(&self, broadcast: u64) -> Result<Reply> {
        let (library, recording) = self.recording(broadcast).await?;
        let body = Body::full(library.cover(&recording.id).await?);
        Ok(reply::ok(HeaderValue::from_static("image/jpeg"), self.cache(), body))
    }

    async fn file(&self, broadcast: u64) -> Result<Reply> {
        let (library, recording) = self.recording(broadcast).await?;
        let span_ms = self.number("from").unwrap_or(0)..self.number("to").unwrap_or(u64::MAX);
        self.download(&library, &download::files(&library, recording, span_ms, None).await?).await
    }

    async fn clip(&self, clip: ClipId) -> Result<Reply> {
        let (library, recording) = self.recording(clip.broadcast).await?;
        let live = self.live_for(&recording, clip).await.map(|feed| feed.manifest());
        let render = async move {
            let segments = library.clip(&recording, clip, live.as_deref()).await?;
            Ok(playlist::vod(&library.playable(&recording, segments).await))
        };
        self.playlist(Resource::Clip(clip), Form::Full, None, render).await
    }

    async fn clip_file(&self, clip: ClipId) -> Result<Reply> {
        let (library, recording) = self.recording(clip.broadcast).await?;
        let (span_ms, live) = (playlist::span_of(clip)?, self.live_for(&recording, clip).await);
        self.download(&library, &download::files(&library, recording, span_ms, live).await?).await
    }

    async fn download(
        &self,
        library: &Arc<Library>,
        files: &[Arc<download::File>],
    ) -> Result<Reply> {
        let number = self.number("file").unwrap_or(1);
        let (mut head, content) =
            response::respond(library, files, number, self.caller.headers).await?.into_parts();
        let len = head.headers.remove(http::header::CONTENT_LENGTH);
        let len = len.and_then(|len| len.to_str().ok()?.parse().ok()).unwrap_or(0);
        let content = content.scan((), |(), bytes| std::future::ready(bytes.ok())).boxed();
        let body = Body::download(content, len).counted(self.app.metrics.sent_bytes(Protocol::HLS));
        let mut reply = reply::ok(HeaderValue::from_static("video/mp4"), self.cache(), body);
        reply.headers_mut().extend(head.headers);
        *reply.status_mut() = head.status;
        Ok(reply)
    }

    async fn playlist(
        &self,
        resource: Resource,
        form: Form,
        span_ms: Option<Range<u64>>,
        render: impl Future<Output = Result<String>> + Send + 'static,
    ) -> Result<Reply> {
        let load = async move {
            let playlist = Arc::new(StoredPlaylist::new(render.await?));
            // With its compressed form and its template.
            let keep = Keep { bytes: 4 * playlist.len(), ttl: PLAYLIST_TTL };
            Ok((playlist, keep))
        };
        let playlist =
            self.recorded.playlists.get((self.room.clone(), resource, form, span_ms), load).await?;
        let coding =
            if accept::gzip(self.caller.headers) { Coding::Gzip } else { Coding::Identity };
        let (query, is_large) = (self.viewer.file_query(), playlist.len() > LARGE_PLAYLIST_BYTES);
        let respond = move || playlist.reply(coding, query.as_deref());
        let reply = match is_large {
            // Megabytes for a long replay: not on a thread that serves live viewers.
            true => tokio::task::spawn_blocking(respond).await.map_err(Error::unavailable)?,
            false => respond(),
        };
        Ok(reply.map(|body| body.counted(self.app.metrics.sent_bytes(Protocol::HLS))))
    }

    fn number(&self, name: &str) -> Option<u64> {
        Query::new(self.caller.query).get(name).and_then(number)
    }

    fn cache(&self) -> HeaderValue {
        if self.viewer.is_anyone() { ONE_SECOND } else { PRIVATE }
    }

    fn json(&self, value: &Value) -> Reply {
        reply::ok(
            HeaderValue::from_static("application/json"),
            self.cache(),
            Body::full(value.to_string()),
        )
    }

    fn media(&self, bytes: Bytes) -> Reply {
        // A CDN may serve a segment to any viewer of the room.
        let cache = if self.is_staff() { PRIVATE } else { ONE_HOUR };
        let body = Body::full(bytes).counted(self.app.metrics.sent_bytes(Protocol::HLS));
        range::apply(
            self.caller.headers,
            reply::ok(HeaderValue::from_static("video/mp4"), cache, body),
        )
    }

    fn failure(&self, error: &Error) -> Reply {
        let detail = match error {
            Error::NotFound => return reply::not_found("not recorded, or deleted"),
            Error::Invalid(why) => {
                return reply::problem(StatusCode::UNPROCESSABLE_ENTITY, NO_STORE, why);
            }
            Error::Limit(_) => format!("{error}; try again"),
            // The cause names the store's address.
            _ => "recordings are temporarily unavailable; try again".to_owned(),
        };
        if let Some(omitted) = self.app.metrics.log_limit.admit(tokio::time::Instant::now()) {
            tracing::warn!(room = %self.room, %error, omitted, "recording not served");
        }
        self.app.refuse(Refusal::Unavailable);
        reply::unavailable(Duration::from_secs(1), &detail)
    }
}

async fn status(
    library: Arc<Library>,
    room: RoomId,
    live: Option<Arc<Manifest>>,
    window_ms: u64,
) -> Result<(Status, Keep)> {
    let mut status = Status { broadcasts: library.newest_broadcasts(&room).await?, dvr_ms: None };
    if let Some(live) = live {
        let id = RecordingId { room, broadcast: live.header().generation };
        // Without a catalog a listing tells; with one, the outline may be ahead of it.
        let may_exist =
            library.catalog().is_upgraded() || status.broadcasts.contains(&id.broadcast);
        if may_exist
            && library.recording(&id).await.is_ok()
            && let [first, .., last] =
                &library.window(&id, &live, window_ms).await.unwrap_or_default()[..]
        {
            status.dvr_ms = Some(first.start_ms..last.end_ms());
        }
    }
    Ok((status, Keep { bytes: size_of::<Status>(), ttl: STATUS_TTL }))
}
