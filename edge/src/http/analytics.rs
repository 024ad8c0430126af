//! Reports of players: `POST /qoe/{app}/{name}`.

use audience::cmcd::{self, MAX_BODY_BYTES};
use auth::limits::Operation;
use base::{Protocol, RoomId};
use http::StatusCode;

use super::body::Body;
use super::reply::{self, NO_STORE, Reply};
use super::request_body::RequestBody;
use super::{App, Caller};
use crate::metrics::Refusal;
use crate::session::Content;

/// Takes the report of a player that may watch the room.
pub(crate) async fn report(
    app: &App,
    caller: &Caller<'_>,
    room: &RoomId,
    body: RequestBody,
) -> Reply {
    let Some(tracker) = app.config.audience.as_ref().filter(|tracker| tracker.takes_reports())
    else {
        // The status that makes a CMCD client stop.
        return reply::problem(
            StatusCode::GONE,
            NO_STORE,
            "reports are disabled; see analytics.qoe",
        );
    };
    let address = caller.peer.ip();
    if let Some(reply) = app.charge(Operation::Qoe, &[app.config.limits.address(address)]) {
        return reply;
    }
    let admit = async {
        let request = caller.view(Protocol::HLS, room.clone().into());
        let viewer = caller.authorize(app, request, Content::Live).await?;
        viewer.check().await.map(|()| viewer)
    };
    let viewer = match admit.await {
        Ok(viewer) => viewer,
        Err(error) => return app.refusal(&error),
    };
    let Some(body) = body.read(MAX_BODY_BYTES).await else {
        app.refuse(Refusal::BadRequest);
        return reply::bad_request("the request body must be at most 8 KiB");
    };
    // Invented names must not become rows of the store.
    let Some(open) = app.rooms.peek(room) else {
        app.refuse(Refusal::UnknownRoom);
        return reply::not_found("this edge does not serve the room");
    };
    viewer.touch(&open);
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
