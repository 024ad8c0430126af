//! Fast path for the requests of a crowd, answered from what is ready: media playlists, parts and segments.
//!
//! In: a plain GET, and the room as it is. Out: an answer shared with other requests, a place among the requests
//! that wait for the same document, or neither: then the handlers of all requests ([`crate::protocols::hls`]) answer,
//! which know every way in which something can be missing. They define the rules; this is only the short way.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use base::{FeedId, Protocol};
use bytes::Bytes;
use http::{HeaderMap, HeaderValue};
use media::feed::Part;
use media::fmp4;
use media::manifest::{Epoch, Msn, PartNumber};
use media::playlist::reload::{self, Decision, ReloadQuery};
use tokio::time::Instant;
use transport::socket::Transport;

use super::blocked::{self, PendingResponse};
use super::head::{FullRequest, PlainGet};
use crate::http::body::Body;
use crate::http::connection::Conn;
use crate::http::reply::{self, IMMUTABLE};
use crate::http::{client_info, range};
use crate::metrics::{RequestKind, Resource};
use crate::protocols::hls::lookup::{self, Absent, File};
use crate::protocols::hls::ready::Ready;
use crate::protocols::hls::rendering::{Coding, HlsRoom as _};
use crate::protocols::hls::sendfile::FileName;
use crate::protocols::hls::{Asset, playlist};
use crate::room::Room;
use crate::server::Route;
use crate::server::Server;
use crate::session::polling::GuestPoll;
use crate::session::{Content, ViewRequest};

/// Answers of the fast path.
pub(super) enum FastPath {
    /// Answered with this.
    Respond(Ready),
    /// To be answered when the document is published.
    Block(PendingResponse),
    /// To be answered by the handlers of all requests.
    Fallback,
}

/// The requested document.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Requested {
    Playlist(ReloadQuery, Coding),
    Part(Epoch, PartNumber),
    Segment(Epoch, Msn),
}

/// The state of the requested document.
#[derive(Debug, Clone)]
pub(super) enum Document {
    Ready(Ready),
    /// It is the next thing to come.
    Pending,
    /// For the handlers to find out.
    Unknown,
}

/// Answers `request`, which came on `stream`.
pub(super) fn answer(
    app: &Arc<Server>,
    conn: &Arc<Conn>,
    stream: &Arc<Transport>,
    request: &PlainGet<'_>,
) -> FastPath {
    if request.ranged || app.drain.is_cancelled() || *app.draining.borrow() {
        return FastPath::Fallback;
    }
    let Route::Hls(id, asset) = Route::parse(request.path) else { return FastPath::Fallback };
    let Some(requested) = Requested::read(&asset, request) else { return FastPath::Fallback };
    // The webhook may have to be called, or the viewer's credentials put into the playlist.
    if matches!(requested, Requested::Playlist(..)) && !app.sessions.is_open_to_all(&id.room) {
        return FastPath::Fallback;
    }
    if !app.sessions.has_open_files(&id.room) && !is_admitted(app, conn, &id, request) {
        return FastPath::Fallback;
    }
    let Some(room) = app.rooms.view_open(&id) else { return FastPath::Fallback };
    let began = Instant::now();
    let seen = room.feed().manifest();
    let is_first = matches!(requested, Requested::Playlist(query, _) if query.msn.is_none());
    if is_first && !playlist::is_long_enough(&seen) && playlist::is_apple_player(request.agent) {
        return FastPath::Fallback;
    }
    let found = requested.look(app, &room);
    if let (Requested::Playlist(..), Document::Ready(_) | Document::Pending) = (requested, &found) {
        let poll = GuestPoll {
            protocol: requested.protocol(),
            address: address(app, conn, request),
            query: request.query.unwrap_or_default(),
            agent: request.agent.unwrap_or_default(),
        };
        if !app.sessions.poll_again(conn.last_poll(), &room, poll) {
            return FastPath::Fallback;
        }
    }
    match found {
        Document::Ready(ready) => {
            requested.note(app, &ready, began);
            FastPath::Respond(ready)
        }
        Document::Pending => {
            FastPath::Block(blocked::join(app, room, conn, stream, requested, &seen))
        }
        Document::Unknown => FastPath::Fallback,
    }
}

/// The viewer's address, also behind a proxy.
fn address(app: &Server, conn: &Conn, request: &PlainGet<'_>) -> IpAddr {
    let peer = conn.peer().ip();
    if !app.proxies.contain(peer) {
        return peer;
    }
    let whole = FullRequest::read(&Bytes::copy_from_slice(request.head));
    whole.map_or(peer, |whole| app.proxies.viewer(peer, whole.request().headers))
}

/// Whether the viewer may fetch a file of the running stream, by decisions that are already made.
fn is_admitted(app: &Server, conn: &Conn, feed: &FeedId, get: &PlainGet<'_>) -> bool {
    let Some(whole) = FullRequest::read(&Bytes::copy_from_slice(get.head)) else { return false };
    let (request, peer) = (whole.request(), conn.peer());
    let request = ViewRequest {
        protocol: Protocol::HLS,
        feed: feed.clone(),
        credentials: client_info::credentials(request.query, request.headers),
        peer: SocketAddr::new(app.proxies.viewer(peer.ip(), request.headers), peer.port()),
        agent: get.agent.unwrap_or_default(),
    };
    app.sessions.authorize_now(request, Content::Live).is_some_and(|viewer| viewer.may_fetch_now())
}

impl Requested {
    fn read(asset: &Asset, request: &PlainGet<'_>) -> Option<Self> {
        match *asset {
            Asset::Playlist => {
                let query = ReloadQuery::parse(request.query.unwrap_or_default()).ok()?;
                let coding = if request.gzip { Coding::Gzip } else { Coding::Identity };
                Some(Self::Playlist(query, coding))
            }
            Asset::Part(epoch, number) => Some(Self::Part(epoch, number)),
            Asset::Segment(msn, epoch) => Some(Self::Segment(epoch, msn)),
            Asset::Multivariant | Asset::Init(_) | Asset::TsPlaylist | Asset::TsSegment(..) => None,
        }
    }

    fn protocol(self) -> Protocol {
        match self {
            Self::Playlist(query, _) if query.msn.is_some() => Protocol::LLHLS,
            Self::Part(..) => Protocol::LLHLS,
            Self::Playlist(..) | Self::Segment(..) => Protocol::HLS,
        }
    }

    /// The same as failures are counted.
    pub(super) fn request_kind(self) -> RequestKind {
        match self {
            Self::Playlist(..) => RequestKind::Playlist,
            Self::Part(..) => RequestKind::Part,
            Self::Segment(..) => RequestKind::Segment,
        }
    }

    /// Notes that `ready` answers a request that came at `began`.
    pub(super) fn note(self, app: &Server, ready: &Ready, began: Instant) {
        let resource = match self {
            Self::Playlist(..) => Resource::Playlist,
            Self::Part(..) => Resource::Part,
            Self::Segment(..) => Resource::Segment,
        };
        app.metrics.sent_bytes(self.protocol()).inc_by(ready.body_len() as u64);
        app.metrics.response(resource).observe(began.elapsed().as_secs_f64());
    }

    /// Looks for it in `room` as it is now.
    pub(super) fn look(self, app: &Server, room: &Room) -> Document {
        match self {
            Self::Playlist(query, coding) => {
                let manifest = room.feed().manifest();
                if !manifest.is_playable() || room.feed().is_starved() {
                    return Document::Unknown;
                }
                match reload::block(&manifest, query) {
                    Decision::Now => rendered(app, room, query, coding),
                    Decision::Wait { .. } => Document::Pending,
                    Decision::BadRequest(_) => Document::Unknown,
                }
            }
            Self::Part(epoch, number) => file(app, room, FileName::Part(epoch, number)),
            Self::Segment(epoch, msn) => file(app, room, FileName::Segment(epoch, msn)),
        }
    }
}

fn rendered(app: &Server, room: &Room, query: ReloadQuery, coding: Coding) -> Document {
    let rendering = room.playlists().of(room.feed());
    let form = query.form();
    let made = rendering.answer(form, coding).of(base::clock::unix_s(), || {
        let reply = playlist::shared(&rendering, form, coding, &app.metrics);
        reply.ok().and_then(|reply| Ready::new(reply, false)).ok_or(())
    });
    made.map_or(Document::Unknown, Document::Ready)
}

/// A part or segment, from the cache of files or from its parts.
fn file(app: &Server, room: &Room, name: FileName) -> Document {
    // TLS needs the bytes. Documents that the cache is not asked for are not put into it.
    if app.config.tls.is_none()
        && let Some(cached) = room.sendfile().request(name)
    {
        return Document::Ready(cached.into());
    }
    match lookup::file(room.feed(), name) {
        File::Ready(parts) => media(room, name, &parts).map_or(Document::Unknown, Document::Ready),
        File::Absent(Absent::Next) => Document::Pending,
        // Also where bytes may be lost, which the handlers have fetched again.
        File::Absent(_) => Document::Unknown,
    }
}

fn media(room: &Room, name: FileName, parts: &[Arc<Part>]) -> Option<Ready> {
    let tracks = room.tracks();
    let content_type = fmp4::content_type(&parts.first()?.config.select(tracks));
    let buffers = parts.iter().map(|part| part.rendition(tracks)).collect::<Result<Vec<_>, _>>();
    let reply =
        reply::ok(HeaderValue::from_static(content_type), IMMUTABLE, Body::list(buffers.ok()?));
    let ready = Ready::new(range::apply(&HeaderMap::new(), reply), false)?;
    Some(ready.offer_to(room.sendfile(), name))
}
