//! Fast path for the most frequent requests, on HTTP/1.1 and HTTP/2: media playlists, parts and segments of viewers that
//! are already admitted.
//!
//! In: a GET, and the room as it is. Out: the document, a request to block, or neither: then the general handlers
//! ([`crate::protocols::hls`]) respond, which define the rules and produce every refusal. Nothing here waits.

use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};

use base::Protocol;
use http::{HeaderMap, HeaderValue};
use media::feed::Part;
use media::fmp4;
use media::manifest::Manifest;
use media::playlist::Form;
use media::playlist::reload::{self, Decision, ReloadQuery};
use tokio::time::Instant;

use crate::http::body::Body;
use crate::http::connection::Conn;
use crate::http::range;
use crate::http::reply::{self, IMMUTABLE, Reply};
use crate::metrics::{RequestKind, Resource};
use crate::protocols::hls::lookup::{self, Absent, File};
use crate::protocols::hls::ready::Ready;
use crate::protocols::hls::rendering::{Coding, HlsRoom as _, Rendering};
use crate::protocols::hls::sendfile::FileName;
use crate::protocols::hls::{Asset, playlist};
use crate::room::{Room, RoomState, Viewing};
use crate::server::{Route, Server};
use crate::session::{Content, Credentials, ViewRequest};

/// A GET without a body or a range.
pub(super) struct Get<'a> {
    pub(super) path: &'a str,
    pub(super) credentials: Credentials<'a>,
    /// The viewer's address, also behind a proxy.
    pub(super) peer: SocketAddr,
    pub(super) agent: &'a [u8],
    pub(super) gzip: bool,
}

/// Outcomes of the fast path.
pub(super) enum FastPath {
    Respond(Admitted, Document),
    /// The document follows this manifest.
    Block(Admitted, Arc<Manifest>),
}

/// A request that has passed admission.
#[derive(Debug)]
pub(super) struct Admitted {
    pub(super) requested: Requested,
    pub(super) room: Viewing,
    pub(super) since: Instant,
    /// The query that the URIs of this viewer's playlists need.
    file_query: Option<String>,
}

/// The name of a document.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Requested {
    Playlist(ReloadQuery, Coding),
    File(FileName),
}

/// A published document, which the requests that waited for it share.
#[derive(Debug)]
pub(super) enum Document {
    Playlist(Arc<Rendering>, Form, Coding),
    /// With its response for HTTP/1.1.
    File(FileName, Vec<Arc<Part>>, OnceLock<Option<Ready>>),
}

/// Reasons why there is no document.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Missing {
    /// It is the next to be published.
    Pending,
    /// For the handlers to find out.
    Unknown,
}

/// Admits `get` by decisions that are already made; none if it is for the handlers.
pub(super) fn admit(app: &Server, conn: &Conn, get: &Get<'_>) -> Option<FastPath> {
    let Route::Hls(feed, asset) = Route::parse(get.path) else { return None };
    if app.drain.is_cancelled() || *app.draining.borrow() {
        return None;
    }
    let requested = Requested::read(&asset, get)?;
    let is_open =
        matches!(requested, Requested::File(_)) && app.sessions.has_open_files(&feed.room);
    let viewer = if is_open {
        None
    } else {
        let Get { credentials, peer, agent, .. } = *get;
        let (protocol, feed) = (Protocol::HLS, feed.clone());
        let request = ViewRequest { protocol, feed, credentials, peer, agent };
        Some(app.sessions.authorize_now(request, Content::Live)?)
    };
    let room = app.rooms.view_open(&feed)?;
    let (since, seen) = (Instant::now(), room.feed().manifest());
    let document = match requested.look(&room) {
        Err(Missing::Unknown) => return None,
        found => found.ok(),
    };
    let mut file_query = None;
    if let Requested::Playlist(query, _) = requested {
        let is_too_short = query.msn.is_none()
            && playlist::is_apple_player(Some(get.agent))
            && !playlist::is_long_enough(&seen);
        // A request for an idle room may have to start its source.
        let is_plain = !is_too_short && RoomState::of(&seen) != RoomState::Idle;
        let viewer = viewer.filter(|viewer| is_plain && viewer.may_poll_now(conn.last_poll()))?;
        viewer.count(conn.last_poll(), &room, requested.protocol());
        file_query = viewer.file_query();
    } else if viewer.is_some_and(|viewer| !viewer.may_fetch_now()) {
        return None;
    }
    let admitted = Admitted { requested, room, since, file_query };
    Some(match document {
        Some(document) => FastPath::Respond(admitted, document),
        None => FastPath::Block(admitted, seen),
    })
}

impl Admitted {
    /// The response for HTTP/2, counted as sent; none if the document cannot be rendered.
    pub(super) fn reply(&self, app: &Server, document: &Document) -> Option<Reply> {
        let reply = self.render(app, document)?;
        self.count(app, reply.body().len()?);
        Some(reply)
    }

    /// The same for HTTP/1.1, shared unless it contains credentials.
    pub(super) fn ready(&self, app: &Server, document: &Document) -> Option<Ready> {
        let render = || Ready::new(self.render(app, document)?, false);
        let ready = match document {
            Document::Playlist(..) if self.file_query.is_some() => render(),
            Document::Playlist(rendering, form, coding) => {
                let shared = rendering.answer(*form, *coding);
                shared.of(base::clock::unix_s(), || render().ok_or(())).ok()
            }
            // TLS needs the bytes.
            Document::File(.., shared) if app.config.tls.is_some() => {
                shared.get_or_init(render).clone()
            }
            Document::File(name, _, shared) => {
                let cache = self.room.sendfile();
                let offer = || Some(shared.get_or_init(render).clone()?.offer_to(cache, *name));
                cache.request(*name).map(Ready::from).or_else(offer)
            }
        }?;
        self.count(app, ready.body_len() as u64);
        Some(ready)
    }

    fn render(&self, app: &Server, document: &Document) -> Option<Reply> {
        match document {
            Document::Playlist(rendering, form, coding) => {
                let query = self.file_query.as_deref();
                playlist::media(rendering, *form, *coding, query, &app.metrics).ok()
            }
            Document::File(_, parts, _) => {
                let tracks = self.room.tracks();
                let content_type = fmp4::content_type(&parts.first()?.config.select(tracks));
                let buffers = parts.iter().map(|part| part.rendition(tracks).ok());
                let body = Body::list(buffers.collect::<Option<Vec<_>>>()?);
                let reply = reply::ok(HeaderValue::from_static(content_type), IMMUTABLE, body);
                Some(range::apply(&HeaderMap::new(), reply))
            }
        }
    }

    fn count(&self, app: &Server, bytes: u64) {
        let resource = match self.requested {
            Requested::Playlist(..) => Resource::Playlist,
            Requested::File(FileName::Part(..)) => Resource::Part,
            Requested::File(FileName::Segment(..)) => Resource::Segment,
        };
        app.metrics.sent_bytes(self.requested.protocol()).inc_by(bytes);
        app.metrics.response(resource).observe(self.since.elapsed().as_secs_f64());
    }
}

impl Document {
    /// Records the delay with which a blocked request has received it.
    pub(super) fn count_wake(&self, app: &Server) {
        if let Self::Playlist(rendering, ..) = self {
            app.metrics.wake_seconds.observe(rendering.since().elapsed().as_secs_f64());
        }
    }
}

impl Requested {
    fn read(asset: &Asset, get: &Get<'_>) -> Option<Self> {
        match *asset {
            Asset::Playlist => {
                let query = ReloadQuery::parse(get.credentials.query).ok()?;
                Some(Self::Playlist(query, if get.gzip { Coding::Gzip } else { Coding::Identity }))
            }
            Asset::Part(epoch, number) => Some(Self::File(FileName::Part(epoch, number))),
            Asset::Segment(msn, epoch) => Some(Self::File(FileName::Segment(epoch, msn))),
            Asset::Multivariant | Asset::Init(_) | Asset::TsPlaylist | Asset::TsSegment(..) => None,
        }
    }

    fn protocol(self) -> Protocol {
        match self {
            Self::Playlist(query, _) if query.msn.is_some() => Protocol::LLHLS,
            Self::File(FileName::Part(..)) => Protocol::LLHLS,
            Self::Playlist(..) | Self::File(FileName::Segment(..)) => Protocol::HLS,
        }
    }

    /// The kind of request, as failures are counted.
    pub(super) fn request_kind(self) -> RequestKind {
        match self {
            Self::Playlist(..) => RequestKind::Playlist,
            Self::File(FileName::Part(..)) => RequestKind::Part,
            Self::File(FileName::Segment(..)) => RequestKind::Segment,
        }
    }

    /// Looks for it in `room` as it is now.
    pub(super) fn look(self, room: &Room) -> Result<Document, Missing> {
        let feed = room.feed();
        match self {
            Self::Playlist(query, coding) => {
                let manifest = feed.manifest();
                if !manifest.is_playable() || feed.is_starved() {
                    return Err(Missing::Unknown);
                }
                match reload::block(&manifest, query) {
                    Decision::Now => {
                        Ok(Document::Playlist(room.playlists().of(feed), query.form(), coding))
                    }
                    Decision::Wait { .. } => Err(Missing::Pending),
                    Decision::BadRequest(_) => Err(Missing::Unknown),
                }
            }
            Self::File(name) => match lookup::file(feed, name) {
                File::Ready(parts) => Ok(Document::File(name, parts, OnceLock::new())),
                File::Absent(Absent::Next) if !feed.is_starved() => Err(Missing::Pending),
                // Also where bytes may be lost, which the handlers fetch again.
                File::Absent(_) => Err(Missing::Unknown),
            },
        }
    }
}
