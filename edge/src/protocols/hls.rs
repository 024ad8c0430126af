//! HLS and LL-HLS: playlists that block, parts that are waited for, segments made of shared parts.
//!
//! In: a request for a room's resource. Out: its answer, by RFC 8216bis (draft-pantos-hls-rfc8216bis-22)
//! section 6.2. What is said about a stream comes from its manifest alone; [`decision`] has the
//! rules, and this file waits for what they find missing. A room's first request may be the one that opens it, and a viewer may have the request's
//! URL from another edge that is ahead of this one: both are held, not refused.

pub(crate) mod dated;
pub(crate) mod decision;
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
use bytes::Bytes;
use media::feed::Part;
use media::manifest::{Epoch, Manifest, Msn, PartNumber, Status};
use media::playlist::query;
use media::playlist::reload::BadQuery;
use media::ts;
use tokio::time::{Instant, sleep};

use crate::http::reply::{self, ONE_SECOND, PRIVATE, Reply};
use crate::http::{Aliased, App, Caller, accept};
use crate::metrics::{RequestKind, Resource};
use crate::room::{Missed, Room};
use crate::session::{FIRST_HOLD, ViewError, Viewer};
use decision::{Document, Missing, PlaylistRequest, Requested};
use lookup::{Absent, FileName};
use rendering::{Coding, HlsRoom as _, target_s};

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
        let (query, agent) = (self.caller.query.unwrap_or_default(), self.caller.agent());
        let coding =
            if accept::gzip(self.caller.headers) { Coding::Gzip } else { Coding::Identity };
        let requested = Requested::read(self.asset, query, agent, coding);
        match (requested.map_err(|bad| bad_query(&bad))?, self.asset) {
            (Some(Requested::Playlist(request)), _) => self.playlist(request).await,
            (Some(Requested::File(name)), _) => self.file(name).await,
            (None, Asset::TsSegment(msn, epoch)) => {
                self.file(FileName::Segment(*epoch, *msn)).await
            }
            (None, Asset::Init(name)) => self.init(name).await,
            (None, _) => self.viewer.unless_starved(self.room, pin!(self.multivariant())).await?,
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
        let rendered = match self.caller.aliased {
            Some(aliased) => aliased_multivariant(&self.room.feed().manifest(), aliased, query),
            None => self.room.playlists().multivariant(&rendering, query),
        };
        Ok(match rendered {
            Ok(mut text) => {
                if self.app.config.settings.route.steering
                    && self.caller.aliased.is_none()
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

    async fn playlist(&self, mut request: PlaylistRequest) -> Result<Reply, Interrupt> {
        let has_begun = |_: &Arc<Manifest>| match Requested::Playlist(request).decide(self.room) {
            Err(Missing::Starting | Missing::Short) => None,
            _ => Some(()),
        };
        in_time(self.room.wait_for(self.first_hold, has_begun).await)?;
        // After that wait, a short playlist is better than none.
        request.needs_length = false;
        let requested = Requested::Playlist(request);
        let mut decided = requested.decide(self.room);
        if let Ok(_) | Err(Missing::Next | Missing::Directives(_)) = decided {
            self.viewer.count(self.caller.conn.last_poll(), self.room, requested.protocol());
        }
        // An edge that has just opened the room may be behind the one the viewer comes from.
        let just_opened = self.room.is_younger_than(FIRST_HOLD);
        let is_final = |decided: &Result<Document, Missing>| match decided {
            Err(Missing::Next) => false,
            Err(Missing::Directives(_)) => !just_opened,
            _ => true,
        };
        if !is_final(&decided) {
            let before = self.room.feed().manifest();
            let longest = Duration::from_secs(3 * target_s(&before));
            let decide = |_: &Arc<Manifest>| Some(requested.decide(self.room)).filter(is_final);
            let waited = in_time(self.room.wait_for(Instant::now() + longest, decide).await)?;
            decided = match waited.ok_or_else(|| requested.decide(self.room)) {
                Ok(decided) => decided,
                // The stream has advanced, so this edge is not behind.
                Err(bad @ Err(Missing::Directives(_)))
                    if self.room.feed().manifest().head() != before.head() =>
                {
                    bad
                }
                Err(_) => return Err(nothing_new(longest).into()),
            };
            decided.iter().for_each(|document| document.count_wake(&self.app.metrics));
        }
        self.reply(requested, decided)
    }

    /// The response for what was decided after all waits.
    fn reply(
        &self,
        requested: Requested,
        decided: Result<Document, Missing>,
    ) -> Result<Reply, Interrupt> {
        let (headers, metrics) = (self.caller.headers, &self.app.metrics);
        let reply = match decided {
            Ok(Document::File(_, parts, _)) if let Asset::TsSegment(..) = self.asset => {
                match Part::ts_segment(&parts) {
                    Ok(segment) => decision::media(ts::CONTENT_TYPE, vec![segment], headers),
                    Err(error) => return Ok(not_in_ts(&error)),
                }
            }
            Ok(document) => match document.reply(
                self.room,
                headers,
                self.viewer.file_query().as_deref(),
                metrics,
            ) {
                Ok(reply) => reply,
                Err(error) => return Ok(self.broken("playlist or part", &error)),
            },
            Err(Missing::Starved) => return Err(self.viewer.starved(self.room).into()),
            Err(Missing::Starting | Missing::Short) => return Err(ViewError::starting().into()),
            Err(Missing::Never) => return Ok(never_played()),
            Err(Missing::NotInTs(error)) => return Ok(not_in_ts(&error)),
            Err(Missing::Directives(bad)) => return Err(bad_query(&bad)),
            Err(Missing::File(Absent::Ahead | Absent::Gone)) => return Ok(gone()),
            Err(Missing::Next | Missing::File(Absent::Next | Absent::Pending(_))) => {
                return Err(
                    ViewError::unavailable(1, "not received from the home yet; try again").into()
                );
            }
        };
        Ok(self.counted(requested.protocol(), reply))
    }

    fn counted(&self, protocol: Protocol, reply: Reply) -> Reply {
        if !reply.status().is_success() {
            return reply;
        }
        reply.map(|body| body.counted(self.app.metrics.sent_bytes(protocol)))
    }

    async fn init(&self, name: &str) -> Result<Reply, Interrupt> {
        let feed = self.room.feed();
        let look = |_: &Arc<Manifest>| self.room.playlists().init(&feed.announced(), name);
        let found = match look(&feed.manifest()) {
            Some(init) => Some(init),
            None => in_time(self.catch_up(Epoch(0), look).await)?,
        };
        Ok(match found {
            Some(init) => self.counted(
                Protocol::HLS,
                decision::media(init.content_type, vec![init.bytes], self.caller.headers),
            ),
            None => reply::not_found("no segment in the playlist uses this init segment"),
        })
    }

    async fn file(&self, name: FileName) -> Result<Reply, Interrupt> {
        let requested = Requested::File(name);
        let decided = match requested.decide(self.room) {
            Err(Missing::Next | Missing::File(_)) => {
                self.viewer.unless_starved(self.room, pin!(self.await_file(name))).await??
            }
            decided => decided,
        };
        self.reply(requested, decided)
    }

    /// Waits for a part or segment, by the rules for each way of being absent.
    async fn await_file(&self, name: FileName) -> Result<Result<Document, Missing>, Interrupt> {
        let (FileName::Part(epoch, _) | FileName::Segment(epoch, _)) = name;
        self.manifest_received().await?;
        let decide = || Requested::File(name).decide(self.room);
        let is_final = |decided: &Result<Document, Missing>| {
            matches!(decided, Ok(_) | Err(Missing::Starved | Missing::File(Absent::Gone)))
        };
        let look = |_: &Arc<Manifest>| Some(decide()).filter(is_final);
        let long = Instant::now() + Duration::from_secs(3 * target_s(&self.room.feed().manifest()));
        let waited = match decide() {
            Err(Missing::File(Absent::Ahead)) => self.catch_up(epoch, look).await,
            Err(Missing::Next) => self.room.wait_for(long, look).await,
            // A fetch is of the whole segment and yields to live media, so the file often arrives before its end.
            Err(Missing::File(Absent::Pending(msn))) => tokio::select! {
                biased;
                waited = self.room.wait_for(long, look) => waited,
                () = self.refetch(epoch, msn) => Err(Missed::TimedOut),
            },
            decided => Ok(decided),
        };
        Ok(in_time(waited)?.unwrap_or_else(decide))
    }

    /// Fetches a segment whose bytes are overdue. Returns when nothing more is to be expected of that.
    async fn refetch(&self, epoch: Epoch, msn: Msn) {
        sleep(FETCH_AFTER + self.room.allowance(msn)).await;
        if !self.room.fetch(epoch, msn).await {
            return std::future::pending().await;
        }
        sleep(FETCH_AFTER).await;
    }

    /// Waits until the room has a media playlist; returns the response if it never will.
    async fn playable(&self) -> Result<Option<Reply>, Interrupt> {
        let playable = |m: &Arc<Manifest>| {
            (m.is_playable() || m.status() == Status::Ended).then(|| m.is_playable())
        };
        let is_playable = in_time(self.room.wait_for(self.first_hold, playable).await)?;
        let has_ended = !is_playable.ok_or_else(ViewError::starting)?;
        Ok(has_ended.then(never_played))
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

/// The multivariant playlist below an alias. A stream that MPEG-TS cannot carry has the usual variants.
fn aliased_multivariant(
    manifest: &Manifest,
    Aliased { folder, is_ts, .. }: &Aliased,
    query: Option<&str>,
) -> Result<Bytes, media::Error> {
    // An empty name would make the URIs absolute.
    let folder = if folder.is_empty() { "./" } else { folder };
    match manifest.config().filter(|config| *is_ts && ts::check(config).is_ok()) {
        Some(_) => Ok(media::playlist::ts_multivariant(manifest, folder, query).into()),
        None => media::playlist::multivariant(manifest, folder, query).map(Bytes::from),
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

fn never_played() -> Reply {
    reply::not_found("the stream ended before its first segment")
}

fn gone() -> Reply {
    reply::not_found("not in the playlist, or expired")
}

fn bad_query(bad: &BadQuery) -> Interrupt {
    ViewError::Invalid(bad.to_string()).into()
}
