//! Input of the [`audience`] tracker: `POST /qoe/{app}/{name}`, connections of viewers, and polls of playlists.

use audience::cmcd::{self, MAX_BODY_BYTES};
use auth::limits::Operation;
use http::StatusCode;
use hyper::body::Incoming;
use wire::RoomId;
use wire::audience::Protocol;
use wire::events::ClientKind;

use super::body::Body;
use super::client_info::client_kind;
use super::reply::{self, NO_STORE, Reply};
use super::{App, Caller, Query, authorize, request_body};
use crate::metrics::Refusal;
use crate::protocols::hls::recorded;
use crate::protocols::hls::{self, Asset};
use crate::room::RoomState;
use crate::server::Route;
use crate::session::webhooks::Viewer;

/// Takes the report of a player that may watch the room.
pub(crate) async fn report(
    app: &App,
    caller: &Caller<'_>,
    room: &RoomId,
    body: Option<Incoming>,
) -> Reply {
    let Some(tracker) = app.audience.as_ref().filter(|tracker| tracker.takes_reports()) else {
        // The status that makes a CMCD client stop.
        return reply::problem(StatusCode::GONE, NO_STORE, "reports are off: see analytics.qoe");
    };
    let address = caller.peer.ip();
    if let Some(reply) = app.charge(Operation::Qoe, &[app.limits.address(address)]) {
        return reply;
    }
    if let Err(reply) = authorize(app, room, caller.query, caller.headers, address).await {
        return reply;
    }
    let Some(body) = request_body::read(body, MAX_BODY_BYTES).await else {
        app.refuse(Refusal::BadRequest);
        return reply::bad_request("send a body of at most 8 KiB");
    };
    // Invented names must not become rows of the store.
    if app.rooms.peek(room).is_none() {
        app.refuse(Refusal::UnknownRoom);
        return reply::not_found("this edge does not serve the room");
    }
    match cmcd::parse(&body) {
        Ok(records) => tracker.report(room, &records),
        Err(error) => {
            app.refuse(Refusal::BadRequest);
            return reply::bad_request(&error.to_string());
        }
    }
    let mut reply = Reply::new(Body::empty());
    *reply.status_mut() = StatusCode::NO_CONTENT;
    reply::cors(reply.headers_mut());
    reply
}

/// Begins the session of an admitted viewer of FLV or RTMP.
pub(crate) fn connect(
    app: &App,
    viewer: Viewer<'_>,
    protocol: Protocol,
    client: ClientKind,
) -> Option<audience::Connection> {
    let (address, user, (_, agent)) = (viewer.address.ip(), viewer.user, viewer.marks);
    let key = hls::viewer(address, Some(viewer.query), Some(agent));
    Some(app.audience.as_ref()?.connect(
        viewer.room,
        key,
        audience::Viewer { protocol, client, address, user },
    ))
}

/// Notes a request that was served, if it is for the playlist of a running stream.
pub(crate) fn note_poll(app: &App, caller: &Caller<'_>, route: &Route<'_>, user: Option<&str>) {
    let room = match route {
        Route::Hls(feed, Asset::Playlist) => &feed.room,
        Route::Recorded(room, recorded::Resource::Dvr) => room,
        _ => return,
    };
    let Some(tracker) = &app.audience else { return };
    if app
        .rooms
        .peek(room)
        .is_some_and(|room| RoomState::of(&room.feed().manifest()) == RoomState::Idle)
    {
        return;
    }
    let protocol = if Query::new(caller.query).get("_HLS_msn").is_some() {
        Protocol::LLHLS
    } else {
        Protocol::HLS
    };
    let (address, client) = (caller.peer.ip(), client_kind(caller.headers));
    let key = hls::viewer(address, caller.query, hls::agent(caller));
    tracker.poll(room, key, audience::Viewer { protocol, client, address, user });
}
