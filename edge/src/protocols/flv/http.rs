//! HTTP-FLV and WS-FLV requests: checks them, waits for the tracks, and sends each viewer its way.
//!
//! In: `GET /{app}/{name}.flv`, with or without an upgrade to WebSocket. Out: on HTTP/1.x the socket
//! leaves hyper with its response head still to be written; on HTTP/2 a streamed body.

use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use auth::SessionGrant;
use auth::limits::{LimitScope, Operation};
use bytes::Bytes;
use futures_util::StreamExt as _;
use http::{HeaderValue, Method};
use media::codec::Codec;
use media::flv::writer::TagForm;
use media::track::TrackId;
use tokio::time::Instant;
use wire::events::ClientKind;
use wire::{FeedId, Rendition, RoomId};

use crate::http::body::Body;
use crate::http::client_info::client_kind;
use crate::http::reply::{self, NO_STORE, Reply};
use crate::http::{App, Caller, analytics, overflow};
use crate::metrics::{Close, Protocol, Refusal};
use crate::protocols::flv::{self, Cursor, Framing, Outlet, ViewerGuard, body};
use crate::protocols::hls::{self, FIRST_HOLD, open};
use crate::query::Query;
use crate::room::{Missed, Room};
use crate::session::seats::Seat;
use crate::session::webhooks::Viewer;
use transport::socket::Socket;
use transport::websocket;

/// Pause before a room is tried again that has just changed.
const AGAIN_AFTER: Duration = Duration::from_millis(50);

const FLV: HeaderValue = HeaderValue::from_static("video/x-flv");

/// Answers a request for a room's FLV with `grant`, if one is needed. On HTTP/1.x a successful call does not return.
pub(crate) async fn answer(
    app: &App,
    caller: &Caller<'_>,
    room: &RoomId,
    grant: Option<SessionGrant>,
) -> Reply {
    let upgrade = if websocket::wants_upgrade(caller.headers) {
        match websocket::accept(caller.headers) {
            Ok(accept) => Some(accept),
            Err(bad) => {
                app.refuse(Refusal::BadRequest);
                return reply::bad_request(&bad.to_string());
            }
        }
    } else {
        None
    };
    if caller.has_body {
        app.refuse(Refusal::BadRequest);
        return reply::bad_request("a request for a stream has no body");
    }
    if upgrade.is_some() && websocket::is_foreign(&app.origins, caller.headers) {
        app.refuse(Refusal::Unauthorized);
        return reply::foreign();
    }
    let protocol = if upgrade.is_some() { Protocol::WsFlv } else { Protocol::Flv };
    let client = client_kind(caller.headers);
    let query = Query::new(caller.query);
    let viewer = caller.viewer(room, grant.as_ref());
    let form =
        if query.get("hevc") == Some("12") { TagForm::HevcAsCodec12 } else { TagForm::FourCc };
    let (viewing_guard, seat) = match enter(app, &viewer, protocol, client, form).await {
        Ok(entered) => entered,
        Err(reply) => return reply,
    };
    if caller.method == Method::HEAD {
        return stream_reply(Body::endless(futures_util::stream::empty().boxed()));
    }
    let viewing_guard = match app.playback.begin(protocol.label(), viewer).await {
        Ok(notifier) => viewing_guard
            .with_session(analytics::connect(app, viewer, protocol.on_wire(), client))
            .with_grant(grant, notifier),
        Err(no) => return app.denied(&no),
    };
    let gop = query.get("gop") != Some("0");
    let framing = if upgrade.is_some() { Framing::WebSocket } else { Framing::Plain };
    if caller.conn.can_hand_over() {
        let head = match upgrade {
            Some(accept) => upgrade_head(&accept),
            None => response_head(),
        };
        caller.conn.hand_over(Box::new(move |socket| {
            Box::pin(serve(socket, viewing_guard, seat, framing, gop, head))
        }));
        return std::future::pending().await;
    }
    let cursor = Cursor::join(&viewing_guard.broadcast.ring(), gop, Instant::now());
    let outlet = Outlet::new(framing, cursor, Bytes::new(), seat);
    let sent = app.metrics.sent_bytes(protocol).clone();
    let body = Body::endless(body::stream(viewing_guard, outlet, caller.conn)).counted(&sent);
    stream_reply(body)
}

/// 200 with a stream that has no length.
fn stream_reply(body: Body) -> Reply {
    let mut reply = reply::ok(FLV, NO_STORE, body);
    reply.headers_mut().insert("x-accel-buffering", HeaderValue::from_static("no"));
    reply
}

/// Makes a client that may watch a viewer of its room's FLV, within the rate limits.
///
/// # Errors
/// The reply that says why not.
pub(crate) async fn enter(
    app: &App,
    viewer: &Viewer<'_>,
    protocol: Protocol,
    client: ClientKind,
    form: TagForm,
) -> Result<(ViewerGuard, Arc<Seat>), Reply> {
    if let Some(reply) = charge(app, viewer) {
        return Err(reply);
    }
    let feed = match Query::new(Some(viewer.query))
        .get("q")
        .map(|name| (name, Rendition::new(name)))
    {
        None | Some(("" | "main", _)) => FeedId::from(viewer.room.clone()),
        Some((_, Some(rendition))) => FeedId::of(viewer.room.clone(), rendition),
        Some((name, None)) => {
            app.refuse(Refusal::BadRequest);
            return Err(reply::bad_request(&format!("q={name} names no rendition, such as 480p")));
        }
    };
    if app.rooms.is_own_agent(viewer.marks.1) {
        app.refuse(Refusal::BadRequest);
        let detail = "this is the cluster that asks; it cannot be its own source";
        return Err(reply::problem(http::StatusCode::LOOP_DETECTED, NO_STORE, detail));
    }
    let key = hls::viewer(viewer.address.ip(), Some(viewer.query), Some(viewer.marks.1));
    let ticket = overflow::admit(app, &feed, key).await?;
    app.rooms.demand(&feed).await;
    Ok((admit(app, &feed, key, protocol, client, form).await?, app.seats.take(ticket)))
}

/// Charges a viewer's coming; the reply, if it is one too many.
fn charge(app: &App, viewer: &Viewer<'_>) -> Option<Reply> {
    let limits = &app.limits;
    let mut accounts = vec![limits.of(LimitScope::Room, viewer.room.as_str())];
    accounts.extend(viewer.user.map(|user| limits.of(LimitScope::User, user)));
    app.charge(Operation::Join, &[limits.address(viewer.address.ip()), limits.node()])
        .or_else(|| app.charge(Operation::Join, &accounts))
}

/// Opens the room and waits until its tracks are known: the head of the stream promises them.
async fn admit(
    app: &App,
    feed: &FeedId,
    viewer: u64,
    protocol: Protocol,
    client: ClientKind,
    form: TagForm,
) -> Result<ViewerGuard, Reply> {
    let deadline = Instant::now() + FIRST_HOLD;
    let starting = || {
        app.refuse(Refusal::Unavailable);
        reply::unavailable(Duration::from_secs(1), "the stream is starting; try again")
    };
    while Instant::now() < deadline {
        let viewing = open(app, feed).await?;
        let form = if has_hevc(&viewing) { form } else { TagForm::FourCc };
        let viewing_guard = app.flv.enter(viewing.clone(), protocol, client, form);
        let broadcast = Arc::clone(&viewing_guard.broadcast);
        let known = pin!(viewing.hold(deadline, broadcast.known()));
        match overflow::unless_starved(app, &viewing, viewer, known).await? {
            Ok(()) => match viewing_guard.broadcast.ring().ended() {
                None => return Ok(viewing_guard),
                Some(Close::Ended) => return Err(reply::not_found("stream ended")),
                Some(Close::Shutdown) => {
                    app.refuse(Refusal::Unavailable);
                    let detail = "this node is shutting down; ask another";
                    return Err(reply::unavailable(Duration::from_secs(1), detail));
                }
                Some(Close::Failed) => {
                    let detail = "stream cannot be written as FLV";
                    let status = http::StatusCode::INTERNAL_SERVER_ERROR;
                    return Err(reply::problem(status, NO_STORE, detail));
                }
                Some(_) => tokio::time::sleep(AGAIN_AFTER).await, // there is a new one
            },
            Err(Missed::Retired) => tokio::time::sleep(AGAIN_AFTER).await,
            Err(Missed::TimedOut) => return Err(starting()),
        }
    }
    Err(starting())
}

/// Whether the forms of FLV differ for a room, or may.
fn has_hevc(room: &Room) -> bool {
    let manifest = room.feed().announced();
    let video = manifest.config().map(|config| config.track(TrackId::Video));
    video.is_none_or(|video| video.is_some_and(|video| video.codec == Codec::Hevc))
}

/// Serves a socket that has left hyper.
async fn serve(
    socket: Socket,
    viewing_guard: ViewerGuard,
    seat: Arc<Seat>,
    framing: Framing,
    gop: bool,
    head: Bytes,
) {
    let cursor = Cursor::join(&viewing_guard.broadcast.ring(), gop, Instant::now());
    let outlet = Outlet::new(framing, cursor, head, seat);
    flv::serve(socket, viewing_guard, outlet).await;
}

/// The head of an HTTP-FLV response that ends with its connection (RFC 9112, 6.3).
fn response_head() -> Bytes {
    let reply = stream_reply(Body::empty());
    let mut head = b"HTTP/1.1 200 OK\r\n".to_vec();
    for (name, value) in reply.headers() {
        let line = [name.as_str().as_bytes(), b": ", value.as_bytes(), b"\r\n"];
        line.iter().for_each(|bytes| head.extend_from_slice(bytes));
    }
    let date = httpdate::fmt_http_date(SystemTime::now());
    head.extend_from_slice(format!("connection: close\r\ndate: {date}\r\n\r\n").as_bytes());
    head.into()
}

/// The head that opens a WebSocket (RFC 6455, 4.2.2).
fn upgrade_head(accept: &str) -> Bytes {
    format!(
        "HTTP/1.1 101 Switching Protocols\r\nupgrade: websocket\r\nconnection: Upgrade\r\n\
         sec-websocket-accept: {accept}\r\n\r\n"
    )
    .into()
}
