//! Fast path for the most frequent requests, on HTTP/1.1 and HTTP/2: media playlists, parts and segments of viewers that
//! are already admitted.
//!
//! In: a GET, and the room as it is. Out: the document, a request to block, or neither: then the general handlers
//! ([`crate::protocols::hls`]) wait or refuse. Both apply [`Requested::decide`]. Nothing here waits.

use std::net::SocketAddr;
use std::sync::Arc;

use base::Protocol;
use http::HeaderMap;
use media::manifest::Manifest;
use tokio::time::Instant;

use crate::http::connection::Conn;
use crate::http::reply::Reply;
use crate::protocols::hls::decision::{Document, Missing, Requested};
use crate::protocols::hls::ready::Ready;
use crate::protocols::hls::rendering::{Coding, HlsRoom as _};
use crate::room::{RoomState, Viewing};
use crate::server::{Route, Server, alias};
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

/// Admits `get` by decisions that are already made; none if it is for the handlers.
pub(super) fn admit(app: &Server, conn: &Conn, get: &Get<'_>) -> Option<FastPath> {
    let aliased = alias::resolve(&app.config.settings, get.path, get.credentials.query);
    let path = aliased.as_ref().map_or(get.path, |aliased| &aliased.path);
    let Route::Hls(feed, asset) = Route::parse(path) else { return None };
    if *app.draining.borrow() {
        return None;
    }
    let coding = if get.gzip { Coding::Gzip } else { Coding::Identity };
    let requested = Requested::read(&asset, get.credentials.query, get.agent, coding).ok()??;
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
    let document = match requested.decide(&room) {
        Ok(document) => Some(document),
        Err(Missing::Next) => None,
        Err(_) => return None,
    };
    let mut file_query = None;
    if let Requested::Playlist(_) = requested {
        // A request for an idle room may have to start its source.
        let is_plain = RoomState::of(&seen) != RoomState::Idle;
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
        document.reply(&self.room, &HeaderMap::new(), self.file_query.as_deref(), &app.metrics).ok()
    }

    fn count(&self, app: &Server, bytes: u64) {
        app.metrics.sent_bytes(self.requested.protocol()).inc_by(bytes);
        app.metrics.response(self.requested.resource()).observe(self.since.elapsed().as_secs_f64());
    }
}
