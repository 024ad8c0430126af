//! The viewer port: its connections, and every route in one table.
//!
//! In: requests from [`connection`]s that [`listener`] accepted. Out: the responses of [`crate::http`] and
//! [`crate::protocols`]. A path is parsed into a [`Route`] here and nowhere else; a new route is a variant, a line in
//! [`Route::parse`], one in [`respond`], and a row in the access matrix of `docs/play/paid-rooms.md`, which tests hold
//! it to.
//!
//! GET, HEAD and OPTIONS only, except for chat, player reports and WebRTC: the bodies of other requests are not read.

mod alias;
mod blocked;
mod connection;
pub(crate) mod direct;
pub(crate) mod ending;
mod fast_path;
mod http2;
pub(crate) mod listener;
mod stream;

use std::net::SocketAddr;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;

use base::Protocol;
use futures_util::FutureExt as _;
use http::header::CONNECTION;
use http::{HeaderMap, HeaderValue, Method, StatusCode, request};
use media::manifest::{Epoch, Msn, PartNumber};
use media::playlist::TS_NAME;
use tokio_util::task::TaskTracker;
use wire::{FeedId, Rendition, RoomId};

use crate::http::connection::Conn;
use crate::http::reply::{self, Reply};
use crate::http::request_body::RequestBody;
use crate::http::{
    App, Caller, analytics, chat_events, chat_socket, link_preview, pages, refusal, route,
    stream_health,
};
use crate::metrics::{Refusal, RequestKind};
use crate::protocols::hls::recorded::{self, Recorded};
use crate::protocols::hls::{Asset, steering};
use crate::protocols::push::PushContext;
use crate::protocols::{self, flv, webrtc};
use crate::query::canonical;
use crate::session::{Content, ViewError};

/// The state of all handlers: what they share, and that of the protocols.
pub(crate) struct Server {
    pub(crate) app: App,
    pub(crate) push: Arc<PushContext>,
    pub(crate) recorded: Recorded,
    /// Runs the sessions of WebRTC viewers.
    pub(crate) tasks: TaskTracker,
}

impl std::ops::Deref for Server {
    type Target = App;

    fn deref(&self) -> &App {
        &self.app
    }
}

/// A request of any HTTP version.
struct RequestHead<'a> {
    method: &'a Method,
    path: &'a str,
    query: Option<&'a str>,
    headers: &'a HeaderMap,
    body: RequestBody,
}

impl<'a> RequestHead<'a> {
    fn new(head: &'a request::Parts, body: RequestBody) -> Self {
        let request::Parts { method, uri, headers, .. } = head;
        Self { method, path: uri.path(), query: uri.query(), headers, body }
    }
}

/// The resource of a path.
#[derive(Debug, Clone, PartialEq, Eq)]
#[cfg_attr(test, derive(strum::EnumCount))]
enum Route<'a> {
    /// `/`
    RoomList,
    /// `/watch/{app}/{name}`
    Watch(RoomId),
    /// `/watch/{app}/{name}/`
    WatchFolder(RoomId),
    /// `/studio/{app}/{name}`
    Studio,
    /// `/whip/{app}/{name}`, `/whep/{app}/{name}`, and their sessions.
    WebRtc(webrtc::Resource<'a>),
    /// `/assets/{path}`
    File(&'a str),
    /// `/healthz`
    Healthz,
    /// `/readyz`
    Readyz,
    /// HLS of a room, or of a rendition.
    Hls(FeedId, Asset),
    /// `/{app}/{name}/steering.json`
    Steering(RoomId),
    /// `/{app}/{name}.flv`
    Flv(RoomId),
    /// `/{app}/{name}.ts`
    Ts(RoomId),
    /// `/{app}/{name}/stream`
    Stream(RoomId),
    /// DVR, replays, clips and the thumbnail of a room.
    Recorded(RoomId, recorded::Resource),
    /// `/{app}/{name}/replay`
    ReplayPage,
    /// `/{app}/{name}/health`
    HealthPage,
    /// `/{app}/{name}/health.json`
    Health(RoomId),
    /// `POST /qoe/{app}/{name}`
    Qoe(RoomId),
    /// `/ws`
    Talk,
    /// `/sse/{app}/{name}`
    Events(RoomId),
    /// `/route/{app}/{name}`
    Where(RoomId),
    /// Nothing, and why not.
    None(String),
}

impl<'a> Route<'a> {
    /// The route of a request, unless the path does not allow its method. `qoe`, `whip`, `whep` and `studio` are not
    /// reserved apps, so the files of a room come first.
    fn find(method: &Method, path: &'a str) -> Option<Self> {
        let qoe = path.strip_prefix("/qoe/").and_then(|room| room.split_once('/'));
        let webrtc = || webrtc::Resource::parse(path).map(Self::WebRtc);
        match (method, qoe) {
            (&Method::GET | &Method::HEAD, _) => Some(match Self::parse(path) {
                Self::None(_)
                    if path
                        .strip_prefix("/studio/")
                        .is_some_and(|room| RoomId::parse(room).is_ok()) =>
                {
                    Self::Studio
                }
                // These were the studio and the WebRTC endpoints of rooms named `stream` first.
                Self::Stream(room)
                    if room.app() == "studio" && RoomId::new(room.name(), "stream").is_ok() =>
                {
                    Self::Studio
                }
                Self::Stream(_) if let Some(route) = webrtc() => route,
                Self::None(why) => webrtc().unwrap_or(Self::None(why)),
                route => route,
            }),
            _ if let Some(route) = webrtc() => Some(route),
            (&Method::POST, Some((app, name))) => Some(room(app, name, Self::Qoe)),
            (&Method::POST, None) => {
                Some(Self::parse(path)).filter(|route| matches!(route, Self::Events(_)))
            }
            _ => None,
        }
    }

    fn parse(path: &'a str) -> Self {
        let mut parts = path.strip_prefix('/').unwrap_or(path).splitn(5, '/');
        let fields = [parts.next(), parts.next(), parts.next(), parts.next(), parts.next()];
        match fields {
            [Some(""), None, ..] => Self::RoomList,
            [Some("healthz"), None, ..] => Self::Healthz,
            [Some("readyz"), None, ..] => Self::Readyz,
            [Some("ws"), None, ..] => Self::Talk,
            [Some("assets"), ..] => Self::File(path.strip_prefix("/assets/").unwrap_or_default()),
            [Some("watch"), Some(app), Some(name), None, None] => room(app, name, Self::Watch),
            [Some("watch"), Some(app), Some(name), Some(""), None] => {
                room(app, name, Self::WatchFolder)
            }
            [Some("sse"), Some(app), Some(name), None, None] => room(app, name, Self::Events),
            [Some("route"), Some(app), Some(name), None | Some(""), None] => {
                room(app, name, Self::Where)
            }
            [Some(app), Some(file), None, ..] => {
                if let Some(name) = file.strip_suffix(".m3u8") {
                    room(app, name, |room| Self::Hls(room.into(), Asset::Multivariant))
                } else if let Some(name) = file.strip_suffix(".flv") {
                    room(app, name, Self::Flv)
                } else if let Some(name) = file.strip_suffix(".ts") {
                    room(app, name, Self::Ts)
                } else {
                    Self::nothing()
                }
            }
            [Some(app), Some(name), Some(steering::FILE), None, _] => {
                room(app, name, Self::Steering)
            }
            [Some(app), Some(name), Some("stream"), None, _] => room(app, name, Self::Stream),
            [Some(app), Some(name), Some("replay"), None, _] => {
                room(app, name, |_| Self::ReplayPage)
            }
            [Some(app), Some(name), Some("health"), None, _] => {
                room(app, name, |_| Self::HealthPage)
            }
            [Some(app), Some(name), Some("health.json"), None, _] => room(app, name, Self::Health),
            [Some(app), Some(name), Some(first), second, None]
                if let Some(resource) = recorded::Resource::parse(first, second) =>
            {
                room(app, name, |room| Self::Recorded(room, resource))
            }
            [Some(app), Some(name), Some(file), None, _] => match file.strip_suffix(".m3u8") {
                Some(TS_NAME) => Self::hls(app, name, "main", Asset::TsPlaylist),
                Some(list) => Self::hls(app, name, list, Asset::Playlist),
                None => Self::nothing(),
            },
            [Some(app), Some(name), Some(TS_NAME), Some(file), None] => {
                match file.strip_suffix(".ts").and_then(numbered_file) {
                    Some(Asset::Segment(msn, epoch)) => {
                        Self::hls(app, name, "main", Asset::TsSegment(msn, epoch))
                    }
                    _ => Self::nothing(),
                }
            }
            [Some(app), Some(name), Some(list), Some(file), None] => match media_file(file) {
                Some(asset) => Self::hls(app, name, list, asset),
                None => Self::nothing(),
            },
            _ => Self::nothing(),
        }
    }

    /// A file of the playlist with this name.
    fn hls(app: &str, name: &str, list: &str, asset: Asset) -> Self {
        let rendition = match list {
            "main" => None,
            _ if let Some(rendition) = Rendition::new(list) => Some(rendition),
            _ => return Self::nothing(),
        };
        room(app, name, |room| Self::Hls(FeedId { room, rendition }, asset))
    }

    fn nothing() -> Self {
        Self::None("not found".into())
    }

    /// The kind of request, as failures are counted.
    fn request_kind(&self) -> RequestKind {
        match self {
            Self::Hls(_, asset) => asset.request_kind(),
            Self::Steering(_) => RequestKind::Playlist,
            Self::Flv(_) | Self::Ts(_) => RequestKind::Flv,
            Self::Stream(_) => RequestKind::Stream,
            Self::WebRtc(_) => RequestKind::WebRtc,
            Self::Recorded(..) | Self::ReplayPage | Self::Studio => RequestKind::Page,
            Self::HealthPage | Self::Health(_) | Self::Qoe(_) => RequestKind::Page,
            Self::Talk | Self::Events(_) => RequestKind::Chat,
            Self::Healthz | Self::Readyz => RequestKind::Health,
            Self::RoomList | Self::Watch(_) | Self::WatchFolder(_) | Self::File(_) => {
                RequestKind::Page
            }
            Self::Where(_) | Self::None(_) => RequestKind::Page,
        }
    }
}

fn room<'a>(app: &str, name: &str, route: impl FnOnce(RoomId) -> Route<'a>) -> Route<'a> {
    match RoomId::new(app, name) {
        Ok(room) => route(room),
        Err(error) => Route::None(error.to_string()),
    }
}

/// Reads the name of a file under `main/`.
fn media_file(file: &str) -> Option<Asset> {
    if file.starts_with("init-") && file.ends_with(".mp4") {
        return Some(Asset::Init(file.to_owned()));
    }
    numbered_file(file.strip_suffix(".m4s")?)
}

/// Reads the name of a segment or part without its extension. A number has one spelling.
fn numbered_file(stem: &str) -> Option<Asset> {
    let kind = stem.chars().next()?;
    let (first, second) = stem.strip_prefix(kind)?.split_once('-')?;
    let (first, second) = (canonical(first)?, canonical(second)?);
    match kind {
        's' => Some(Asset::Segment(Msn(first), Epoch(second))),
        'p' => Some(Asset::Part(Epoch(first), PartNumber(second))),
        _ => None,
    }
}

/// Responds to a request; none if its handler has panicked, which is counted and logged.
async fn respond_isolated(
    app: &Server,
    conn: &Arc<Conn>,
    request: RequestHead<'_>,
) -> Option<Reply> {
    // Handlers keep their shared state consistent behind locks that do not poison.
    let reply = AssertUnwindSafe(respond(app, conn, request)).catch_unwind().await.ok();
    if reply.is_none() {
        app.metrics.panics.inc();
        tracing::error!(peer = %conn.peer(), "request handler panicked");
    }
    reply
}

async fn respond(app: &Server, conn: &Arc<Conn>, request: RequestHead<'_>) -> Reply {
    let method = request.method;
    let aliased = alias::translate(app, request.path, request.query.unwrap_or_default()).await;
    let own_path = aliased.as_ref().map_or(request.path, |aliased| &aliased.path);
    if method == Method::OPTIONS {
        return webrtc::with_methods(reply::options(request.headers), own_path);
    }
    let Some(route) = Route::find(method, own_path) else {
        app.refuse(Refusal::Method);
        return finish(method, reply::method_not_allowed(method));
    };
    let peer = conn.peer();
    let caller = Caller {
        peer: SocketAddr::new(app.proxies.viewer(peer.ip(), request.headers), peer.port()),
        method,
        headers: request.headers,
        query: request.query,
        conn,
        has_body: !request.body.is_empty(),
        aliased: aliased.as_ref(),
    };
    let (viewer, kind) = (caller.peer, route.request_kind());
    let path =
        if let Route::WebRtc(resource) = &route { resource.shown(app) } else { request.path };
    let reply = match route {
        Route::Hls(FeedId { ref room, .. }, _)
        | Route::Steering(ref room)
        | Route::Flv(ref room)
        | Route::Ts(ref room)
        | Route::Recorded(ref room, _) => match media(app, &caller, path, room, &route).await {
            Ok(reply) => reply,
            Err(error) => refusal::refuse(app, &caller, path, room, &error).await,
        },
        Route::WebRtc(resource) => {
            Box::pin(webrtc::answer(app, &app.tasks, &caller, &resource, request.body)).await
        }
        Route::Stream(room) => {
            Box::pin(protocols::stream::http::answer(app, &app.push, &caller, path, &room)).await
        }
        Route::Studio => pages::page("studio.html", caller.headers),
        Route::Where(room) => route::answer(app, &caller, &room),
        Route::Events(room) if method == Method::POST => {
            chat_events::post(app, &caller, &room, request.body).await
        }
        Route::Events(room) => chat_events::listen(app, &caller, &room).await,
        Route::Talk => chat_socket::answer(app, &caller).await,
        Route::RoomList => pages::room_list(app, &caller).await,
        Route::Watch(room) => Box::pin(link_preview::watch_page(app, &caller, &room)).await,
        Route::ReplayPage => pages::page("replay.html", caller.headers),
        Route::HealthPage => pages::page("health.html", caller.headers),
        Route::Health(room) => Box::pin(stream_health::answer(app, &caller, &room)).await,
        Route::Qoe(room) => Box::pin(analytics::report(app, &caller, &room, request.body)).await,
        Route::WatchFolder(room) => pages::without_slash(&room, caller.query),
        Route::File("site.json") => pages::site(app),
        Route::File(pages::LOGO) => pages::logo(app),
        Route::File(path) => pages::file(path, caller.headers),
        Route::Healthz => pages::healthz(),
        Route::Readyz => pages::readyz(app),
        Route::None(why) => reply::not_found(&why),
    };
    app.metrics.count_error(kind, reply.status().as_u16());
    // A refused EventSource receives 200; its reply carries the status of the refusal.
    let status = reply.extensions().get().copied().unwrap_or(reply.status());
    app.metrics.log_failure(viewer, path, status.as_u16(), reply::detail(&reply));
    close_if_draining(app, conn, finish(method, reply))
}

fn close_if_draining(app: &Server, conn: &Conn, mut reply: Reply) -> Reply {
    let stays = reply.status() == StatusCode::SWITCHING_PROTOCOLS;
    if !stays && *app.draining.borrow() {
        // A viewer that reconnects is sent to an edge anew.
        if conn.is_http1() {
            reply.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
        } else {
            conn.dismiss();
        }
    }
    reply
}

/// Responds to a request for the media of `room`.
async fn media(
    app: &Server,
    caller: &Caller<'_>,
    path: &str,
    room: &RoomId,
    route: &Route<'_>,
) -> Result<Reply, ViewError> {
    let request = match route {
        Route::Hls(feed, _) => caller.view(Protocol::HLS, feed.clone()),
        Route::Flv(_) => caller.view(flv::http::protocol(caller), room.clone().into()),
        Route::Ts(_) => caller.view(Protocol::TS, room.clone().into()),
        _ => caller.view(Protocol::HLS, room.clone().into()),
    };
    let content = match route {
        Route::Hls(FeedId { rendition: None, .. }, Asset::Segment(..) | Asset::Init(_)) => {
            Content::Segment
        }
        Route::Recorded(_, resource) => resource.content(),
        _ => Content::Live,
    };
    let viewer = caller.authorize(app, request, content).await?;
    if matches!(route, Route::Hls(_, Asset::Multivariant) | Route::Flv(_) | Route::Ts(_))
        && let Some(redirect) = route::redirect(app, caller, path, room)
    {
        return Ok(redirect);
    }
    match route {
        Route::Hls(_, asset) => app.recorded.live_or_stored(app, caller, &viewer, asset).await,
        Route::Flv(_) | Route::Ts(_) => flv::http::answer(app, &app.push, caller, viewer).await,
        Route::Steering(_) => viewer.check().await.map(|()| steering::answer(app, caller, room)),
        Route::Recorded(_, resource) => {
            Box::pin(app.recorded.answer(app, caller, &viewer, *resource)).await
        }
        _ => Ok(reply::not_found("not found")),
    }
}

fn finish(method: &Method, reply: Reply) -> Reply {
    if method == Method::HEAD { reply::without_body(reply) } else { reply }
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;
    use std::mem::discriminant;

    use proptest::prelude::*;
    use strum::EnumCount as _;

    use super::*;

    fn demo() -> RoomId {
        RoomId::parse("live/demo").unwrap()
    }

    #[test]
    fn every_url_of_a_room_is_routed() {
        let hls = |asset| Route::Hls(demo().into(), asset);
        let low = |asset| Route::Hls(FeedId::of(demo(), Rendition::new("480p").unwrap()), asset);
        for (path, route) in [
            ("/", Route::RoomList),
            ("/healthz", Route::Healthz),
            ("/readyz", Route::Readyz),
            ("/ws", Route::Talk),
            ("/sse/live/demo", Route::Events(demo())),
            ("/assets/a/b.js", Route::File("a/b.js")),
            ("/route/live/demo", Route::Where(demo())),
            ("/watch/live/demo", Route::Watch(demo())),
            ("/watch/live/demo/", Route::WatchFolder(demo())),
            ("/live/demo.m3u8", hls(Asset::Multivariant)),
            ("/live/demo/main.m3u8", hls(Asset::Playlist)),
            ("/live/demo/main/init-0a.mp4", hls(Asset::Init("init-0a.mp4".into()))),
            ("/live/demo/main/s7-3.m4s", hls(Asset::Segment(Msn(7), Epoch(3)))),
            ("/live/demo/main/p3-70.m4s", hls(Asset::Part(Epoch(3), PartNumber(70)))),
            ("/live/demo/ts.m3u8", hls(Asset::TsPlaylist)),
            ("/live/demo/ts/s7-3.ts", hls(Asset::TsSegment(Msn(7), Epoch(3)))),
            ("/live/demo/480p.m3u8", low(Asset::Playlist)),
            ("/live/demo/480p/s7-3.m4s", low(Asset::Segment(Msn(7), Epoch(3)))),
            ("/live/demo.flv", Route::Flv(demo())),
            ("/live/demo.ts", Route::Ts(demo())),
            ("/live/demo/stream", Route::Stream(demo())),
        ] {
            assert_eq!(Route::parse(path), route, "{path}");
        }
    }

    #[test]
    fn rooms_of_apps_named_like_webrtc_keep_their_files() {
        let find = |method: &str, path| Route::find(&method.parse().unwrap(), path);
        assert!(matches!(find("GET", "/whep/a/main.m3u8"), Some(Route::Hls(..))));
        assert_eq!(find("GET", "/studio/a/health"), Some(Route::HealthPage));
        assert_eq!(find("GET", "/studio/live/a"), Some(Route::Studio));
        assert_eq!(find("GET", "/studio/live/stream"), Some(Route::Studio));
        assert!(matches!(find("GET", "/whep/live/stream"), Some(Route::WebRtc(_))));
        for (method, path) in
            [("POST", "/whip/a/health"), ("GET", "/whep/live/a"), ("DELETE", "/whep/a/main/x.e1")]
        {
            assert!(matches!(find(method, path), Some(Route::WebRtc(_))), "{method} {path}");
        }
        assert_eq!(find("DELETE", "/live/a/b"), None);
    }

    /// `tests/it/access/routes.rs` sends every kind of credentials to each row of this table.
    #[test]
    fn every_route_has_a_row_in_the_access_matrix() {
        let manual = include_str!("../../docs/play/paid-rooms.md");
        let requests = manual
            .lines()
            .filter_map(|row| row.strip_prefix("| `")?.split_once('`')?.0.split_once(" /"));
        let (mut routes, mut assets, mut resources) =
            (HashSet::new(), HashSet::new(), HashSet::new());
        for (method, path) in requests {
            let path = format!("/{path}").replace("{clip}", "1-2-3");
            let path = ["{broadcast}", "{epoch}", "{n}"]
                .iter()
                .fold(path, |path, it| path.replace(it, "1"));
            let route = Route::find(&method.parse().unwrap(), path.leak()).unwrap();
            routes.insert(discriminant(&route));
            match &route {
                Route::Hls(_, asset) => drop(assets.insert(discriminant(asset))),
                Route::Recorded(_, resource) => drop(resources.insert(discriminant(resource))),
                Route::None(why) => panic!("{why}"),
                _ => {}
            }
        }
        let all = (Route::COUNT - 1, Asset::COUNT, recorded::Resource::COUNT);
        assert_eq!(
            (routes.len(), assets.len(), resources.len()),
            all,
            "add the new route to docs/play/paid-rooms.md"
        );
    }

    #[test]
    fn everything_else_is_nothing() {
        for path in [
            "",
            "//",
            "/live",
            "/live/",
            "/live/demo",
            "/live/.m3u8",
            "/live/demo.m3u8/",
            "/live/demo.m3u8/main.m3u8",
            "/live/demo/480P.m3u8",
            "/live/demo/.m3u8",
            "/live/demo/-/s7-3.m4s",
            "/live/demo/main/",
            "/live/demo/main/x7-3.m4s",
            "/live/demo/main/s7.m4s",
            "/live/demo/main/s07-3.m4s",
            "/live/demo/main/s+7-3.m4s",
            "/live/demo/main/s7-3.mp4",
            "/live/demo/main/s7-3.ts",
            "/live/demo/ts/p3-70.ts",
            "/live/demo/ts/s7-3.m4s",
            "/live/demo/main/é7-3.m4s",
            "/live/demo/main/s7-3.m4s/x",
            "/live/demo/main/p1-99999999999999999999999.m4s",
            "/watch/demo",
            "/watch/live/demo/x",
            "/healthz/x",
            "/api/demo.m3u8",
            "/ws/",
            "/route/live",
            "/live/de%6do.m3u8",
        ] {
            let route = Route::parse(path);
            let nothing = matches!(route, Route::None(_)) || path.is_empty();
            assert!(nothing, "{path}: {route:?}");
        }
    }

    proptest! {
        #[test]
        fn any_path_is_something_or_nothing(path in "(/(live|main|watch|[a-zé%.-]{0,6}|[sp][0-9]{0,25}-[0-9]{0,25}\\.m4s)){0,7}") {
            let route = Route::parse(&path);
            if let Route::Hls(FeedId { room, .. }, _) | Route::Flv(room) = route {
                prop_assert!(path.contains(room.app()) && path.contains(room.name()));
            }
        }
    }
}
