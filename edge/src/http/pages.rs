//! Pages, the room list, and the health of this node as load balancers ask for it.

use std::time::Duration;

use bytes::Bytes;
use http::header::{
    ACCEPT, CONTENT_ENCODING, CONTENT_SECURITY_POLICY, LOCATION, REFERRER_POLICY, VARY,
    X_CONTENT_TYPE_OPTIONS,
};
use http::{HeaderMap, HeaderValue, StatusCode};
use serde::Serialize;
use wire::RoomId;

use super::body::Body;
use super::reply::{self, IMMUTABLE, NO_STORE, Reply};
use super::{App, Caller, accept};
use crate::assets::{self, File};
use crate::config::PushTarget;
use crate::gzip::gzip;

/// Rooms in one answer of the room list; the API has all of them.
const MAX_LISTED: usize = 1000;

/// The app that publishers are told to push to.
const DEFAULT_APP: &str = "live";

/// Name of the operator's logo under `/assets/`.
pub(crate) const LOGO: &str = "logo";

const FIVE_MINUTES: HeaderValue = HeaderValue::from_static("public, max-age=300");
const JSON: HeaderValue = HeaderValue::from_static("application/json");
const TEXT: HeaderValue = HeaderValue::from_static("text/plain; charset=utf-8");
/// Always asked for again: the page names the assets of its build.
const NO_CACHE: HeaderValue = HeaderValue::from_static("no-cache");
/// The outer bound. Each page narrows it to what it needs itself, with hashes for what is inline.
const POLICY: HeaderValue = HeaderValue::from_static(
    "default-src 'self' 'unsafe-inline'; media-src 'self' blob:; worker-src 'self' blob:; \
     connect-src 'self' http: https: ws: wss:; img-src 'self' data: http: https:; \
     object-src 'none'; base-uri 'none'; form-action 'self'",
);

#[derive(Serialize)]
struct RoomList {
    rooms: Vec<Entry>,
    /// The server that publishers push to, where this node knows one.
    #[serde(skip_serializing_if = "Option::is_none")]
    push: Option<String>,
    /// Whether anybody may push there; absent while that is unknown.
    #[serde(skip_serializing_if = "Option::is_none")]
    open_publishing: Option<bool>,
}

#[derive(Serialize)]
struct Entry {
    room: String,
    state: &'static str,
    viewers: u64,
    url: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    title: Option<String>,
}

/// `/`: the room list, for people or as JSON.
pub(crate) async fn room_list(app: &App, caller: &Caller<'_>) -> Reply {
    let accept = caller.headers.get(ACCEPT).and_then(|v| v.to_str().ok()).unwrap_or_default();
    let mut reply = if accept.contains("application/json") && !accept.contains("text/html") {
        rooms(app, push_url(app, caller)).await
    } else {
        page("index.html", caller.headers)
    };
    reply.headers_mut().insert(VARY, HeaderValue::from_static("Accept, Accept-Encoding"));
    reply
}

/// `/watch/{app}/{name}/`: the page's relative URLs need the address without the slash. The way there is
/// relative too, since a proxy may serve this edge below a path of its own.
pub(crate) fn without_slash(room: &RoomId, query: Option<&str>) -> Reply {
    let query = query.map_or(String::new(), |query| format!("?{query}"));
    let mut reply = reply::reply(StatusCode::PERMANENT_REDIRECT, TEXT, Body::empty());
    if let Ok(location) = HeaderValue::from_str(&format!("../{}{query}", room.name())) {
        reply.headers_mut().insert(LOCATION, location);
    }
    reply
}

/// `/assets/{path}`
pub(crate) fn file(path: &str, headers: &HeaderMap) -> Reply {
    let Some(file) = assets::asset(path) else {
        return reply::not_found("no such asset in this build");
    };
    compressed(path, file, IMMUTABLE, headers)
}

fn compressed(path: &str, file: File, cache: HeaderValue, headers: &HeaderMap) -> Reply {
    let packed = assets::gzipped(path, &file).filter(|_| accept::gzip(headers));
    encoded(file, packed, cache)
}

fn encoded(file: File, packed: Option<Bytes>, cache: HeaderValue) -> Reply {
    let is_packed = packed.is_some();
    let content_type = HeaderValue::from_static(file.content_type);
    let body = Body::full(packed.unwrap_or(file.bytes));
    let mut reply = reply::ok(content_type, cache, body);
    let headers = reply.headers_mut();
    headers.insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    headers.insert(VARY, HeaderValue::from_static("Accept-Encoding"));
    if is_packed {
        headers.insert(CONTENT_ENCODING, HeaderValue::from_static("gzip"));
    }
    reply
}

/// `/assets/site.json`: the operator's settings of the pages.
pub(crate) fn site(app: &App) -> Reply {
    let pages = &app.config.settings.pages;
    let site = serde_json::json!({
        "name": pages.name,
        "logo": app.config.logo.as_ref().map(|_| LOGO),
        "protocol": pages.protocol.name(),
        "checkout": pages.checkout.as_ref().map(|url| &***url),
        "open_gifts": app.rooms.setting("room.open_gifts").map(|value| value == "true"),
    });
    reply::ok(JSON, FIVE_MINUTES, Body::full(site.to_string()))
}

/// `/assets/logo`
pub(crate) fn logo(app: &App) -> Reply {
    let Some(logo) = &app.config.logo else { return reply::not_found("pages.logo is not set") };
    let content_type = HeaderValue::from_static(logo.content_type);
    let mut reply = reply::ok(content_type, FIVE_MINUTES, Body::full(logo.bytes.clone()));
    let headers = reply.headers_mut();
    headers.insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    // An SVG file that is opened by itself must not run scripts in this origin.
    headers.insert(CONTENT_SECURITY_POLICY, HeaderValue::from_static("sandbox"));
    reply
}

/// `/healthz`: the process answers.
pub(crate) fn healthz() -> Reply {
    reply::ok(TEXT, NO_STORE, Body::full("ok\n"))
}

/// `/readyz`: whether viewers should be sent here.
pub(crate) fn readyz(app: &App) -> Reply {
    let why = if app.drain.is_cancelled() {
        Some("shutting down".to_owned())
    } else if *app.draining.borrow() {
        Some("draining: use another edge".to_owned())
    } else {
        app.rooms.unready()
    };
    match why {
        Some(why) => reply::unavailable(Duration::from_secs(1), &why),
        None => reply::ok(TEXT, NO_STORE, Body::full("ready\n")),
    }
}

/// The RTMP server that publishers push to, as an encoder wants it.
fn push_url(app: &App, caller: &Caller<'_>) -> Option<String> {
    match app.config.push.as_ref()? {
        PushTarget::Host(host) => {
            Some(format!("{}://{host}/{DEFAULT_APP}", app.config.settings.push_scheme()))
        }
        PushTarget::Port(port) => {
            let here = app.proxies.base_url(
                caller.conn.peer().ip(),
                caller.headers,
                app.config.tls.is_some(),
            );
            let here: http::Uri = here.parse().ok()?;
            Some(format!("rtmp://{}:{port}/{DEFAULT_APP}", here.host()?))
        }
    }
}

async fn rooms(app: &App, push: Option<String>) -> Reply {
    let (config, denylist) = (&app.config, &app.config.access.denylist);
    let has_public = config.allow_guests.are_allowed() || denylist.rules() > 0;
    let listed = if has_public && config.settings.pages.room_list {
        app.rooms.list().await
    } else {
        Vec::new()
    };
    let mut rooms: Vec<_> = listed
        .into_iter()
        .filter(|summary| is_public(app, &summary.room))
        .take(MAX_LISTED)
        .map(|summary| Entry {
            state: summary.state.as_str(),
            viewers: summary
                .viewers
                .unwrap_or_else(|| app.rooms.peek(&summary.room).map_or(0, |r| r.viewers())),
            url: format!("/watch/{}", summary.room),
            room: summary.room.to_string(),
            title: summary.title,
        })
        .collect();
    rooms.sort_by(|a, b| a.room.cmp(&b.room));
    let open_publishing = app.rooms.setting("auth.publish").map(|value| value == "open");
    let text = serde_json::to_string(&RoomList { rooms, push, open_publishing })
        .unwrap_or_else(|_| "{}".into());
    reply::ok(JSON, NO_STORE, Body::full(text))
}

/// Whether anybody may learn the room's title.
pub(super) fn is_public(app: &App, room: &RoomId) -> bool {
    app.sessions.is_public(room) && app.sessions.is_for_any_address(room)
}

/// A page of `web/dist`. That of a room finds the room in its own address.
pub(crate) fn page(name: &str, headers: &HeaderMap) -> Reply {
    protected(compressed(name, assets::page(name), NO_CACHE, headers))
}

/// A page that was made for this request.
pub(super) fn generated(html: String, headers: &HeaderMap) -> Reply {
    let file = File { bytes: html.into(), content_type: "text/html; charset=utf-8" };
    let packed = accept::gzip(headers).then(|| gzip(&file.bytes));
    protected(encoded(file, packed, NO_CACHE))
}

fn protected(mut reply: Reply) -> Reply {
    let headers = reply.headers_mut();
    headers.insert(CONTENT_SECURITY_POLICY, POLICY);
    // The address of a page may hold a token.
    headers.insert(REFERRER_POLICY, HeaderValue::from_static("no-referrer"));
    reply
}
