//! `GET /{app}/{name}/stream`: admits a viewer, chooses its first rendition, and hands its socket to the writers.
//!
//! Browsers do not show a script why a handshake failed. So a refused viewer gets the WebSocket too, and then a close
//! frame with the reason.

use std::sync::Arc;
use std::time::Duration;

use base::{Protocol, RoomId};
use bytes::Bytes;
use http::header::UPGRADE;
use http::{HeaderValue, Method, StatusCode};
use media::manifest::Manifest;
use tokio::io::AsyncWriteExt as _;
use tokio::time::{Instant, timeout};
use transport::socket::Socket;
use transport::websocket::{self, frame};

use super::conversation::{CLOSE_BASE, Conversation};
use super::{Parts, message};
use crate::http::reply::{self, NO_STORE, Reply};
use crate::http::{App, Caller, route};
use crate::metrics::{Refusal, RequestKind};
use crate::protocols::push::cursor::Cursor;
use crate::protocols::push::switch::{Rung, Switcher};
use crate::protocols::push::{self, Framing, Outlet, PushContext};
use crate::query::Query;
use crate::session::{Content, ViewError};

/// Time for which a refused viewer may take to read the reason and close.
const REFUSAL_LINGER: Duration = Duration::from_secs(2);

/// Responds to a request for a room's pushed stream. Does not return if that is a WebSocket handshake.
pub(crate) async fn answer(
    app: &App,
    push: &Arc<PushContext>,
    caller: &Caller<'_>,
    path: &str,
    room: &RoomId,
) -> Reply {
    if !websocket::wants_upgrade(caller.headers)
        || caller.method != Method::GET
        || !caller.conn.can_hand_over()
    {
        app.refuse(Refusal::BadRequest);
        let detail = "this endpoint requires a WebSocket upgrade over HTTP/1.1";
        let mut reply = reply::problem(StatusCode::UPGRADE_REQUIRED, NO_STORE, detail);
        reply.headers_mut().insert(UPGRADE, HeaderValue::from_static("websocket"));
        return reply;
    }
    let accept = match websocket::accept(caller.headers) {
        Ok(_) if caller.has_body => Err("a stream request must not have a body".to_owned()),
        accept => accept.map_err(|error| error.to_string()),
    };
    let accept = match accept {
        Ok(accept) => accept,
        Err(why) => return app.refusal(&ViewError::Invalid(why)),
    };
    if websocket::is_foreign(&app.config.origins, caller.headers) {
        app.refuse(Refusal::Unauthorized);
        return reply::foreign();
    }
    let offers = app.rooms.route(room, route::region_of(app, caller)).into_iter();
    let others = offers.filter(|offer| Some(offer.node.as_str()) != app.config.node.as_deref());
    let hello = message::hello(&Vec::from_iter(others.filter_map(|offer| offer.url)));
    let head = [push::upgrade_head(&accept), hello].concat();
    match admit(app, push, caller, room, &head).await {
        Ok(outlet) => {
            caller.conn.hand_over(Box::new(move |socket| Box::pin(push::serve(socket, outlet))));
        }
        Err(error) => {
            let (status, reason) = (error.status(), error.to_string());
            app.sessions.refuse(&error).await;
            app.metrics.count_error(RequestKind::Stream, status);
            app.metrics.log_failure(caller.peer, path, status, &reason);
            let bytes = [head, frame::close_with(CLOSE_BASE + status, &reason)].concat();
            caller.conn.hand_over(Box::new(move |socket| Box::pin(refuse(socket, bytes))));
        }
    }
    std::future::pending().await
}

async fn admit(
    app: &App,
    push: &Arc<PushContext>,
    caller: &Caller<'_>,
    room: &RoomId,
    head: &[u8],
) -> Result<Outlet, ViewError> {
    let viewer = caller
        .authorize(app, caller.view(Protocol::STREAM, room.clone().into()), Content::Live)
        .await?;
    // Browsers follow no redirect of a WebSocket; the player takes an edge of the greeting.
    if app.sessions.is_crowded() && route::spare_edge(app, caller, room).is_some() {
        return Err(ViewError::NoBandwidth);
    }
    let query = Query::new(caller.query);
    let number = |name| query.number(name).map_err(ViewError::Invalid);
    let (from_ms, bps) = (number("from")?, number("bps")?.filter(|_| query.get("q").is_none()));
    let first = |manifest: &Manifest| {
        let mut rungs = Rung::all(manifest);
        rungs.retain(|rung| rung.video().is_some());
        Rung::fitting(&rungs, bps?).cloned()
    };
    let (mut session, (switcher, guard)) =
        viewer.connect(|opened| Switcher::open(&app.rooms, push, opened, &Parts, first)).await?;
    session.move_to(guard.room());
    let (ring, now) = (guard.ring(), Instant::now());
    let cursor = match from_ms {
        Some(from_ms) => Cursor::continue_from(&ring, from_ms, now),
        None => Cursor::join(&ring, true, now),
    };
    let rungs = Rung::all(&switcher.manifest());
    let head = Bytes::from([head, &message::renditions(&rungs)].concat());
    let conversation = Conversation::new(caller.peer.ip(), &rungs, now);
    Ok(Outlet::new(guard, Framing::Messages, cursor, head, session)
        .with_pilot(conversation, switcher))
}

/// Sends `bytes`, and reads until the client closes: a reset could discard them.
async fn refuse(Socket { mut stream, guard: _guard, .. }: Socket, bytes: Vec<u8>) {
    let refused = async {
        stream.write_all(&bytes).await?;
        stream.shutdown().await?;
        tokio::io::copy(&mut stream, &mut tokio::io::sink()).await
    };
    let _ = timeout(REFUSAL_LINGER, refused).await;
}
