//! `/{app}/{name}/health.json`: the health of a stream as its home sees it, for a client that may publish it.

use std::time::Duration;

use auth::limits::Operation;
use auth::{AuthError, Credentials};
use http::header::WWW_AUTHENTICATE;
use http::{HeaderValue, StatusCode};
use serde_json::json;
use wire::RoomId;
use wire::health::Health;
use wire::webrtc::Change;

use super::body::Body;
use super::reply::{self, NO_STORE, Reply};
use super::{App, Caller, webrtc_session};
use crate::metrics::Refusal;
use crate::query::Query;
use crate::room::OpenError;

pub(crate) async fn answer(app: &App, caller: &Caller<'_>, room: &RoomId) -> Reply {
    if let Some(reply) =
        app.charge(Operation::RouteLookup, &[app.config.limits.address(caller.peer.ip())])
    {
        return reply;
    }
    if let Err(error) = admit(app, caller, room).await {
        app.refuse(Refusal::Unauthorized);
        let detail = format!("only the host or publisher may see this: {error}");
        let mut reply = reply::problem(StatusCode::UNAUTHORIZED, NO_STORE, &detail);
        reply.headers_mut().insert(WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"));
        return reply;
    }
    let health = match app.rooms.report(room).await {
        Ok(report) => json!({
            "room": room,
            "health": report.health(),
            "warnings": report.warnings,
            "stream": report.stream,
            "uplink": report.uplink,
            "encoder": report.facts.encoder,
            "since_unix_ms": report.facts.since_unix_ms,
            "viewers": report.facts.viewers,
        }),
        Err(OpenError::Unknown) => {
            json!({ "room": room, "health": Health::Offline, "warnings": [] })
        }
        Err(error) => return reply::unavailable(Duration::from_secs(1), &error.to_string()),
    };
    reply::ok(
        HeaderValue::from_static("application/json"),
        NO_STORE,
        Body::full(health.to_string()),
    )
}

async fn admit(app: &App, caller: &Caller<'_>, room: &RoomId) -> Result<(), AuthError> {
    // Only the origin can check a publish key, and it has done so for a WHIP session.
    if let Some(id) = Query::new(caller.query).get("session")
        && webrtc_session::change(app, room, id, Change::CheckPublisher).await.status == 204
    {
        return Ok(());
    }
    let credentials = Credentials {
        token: chat::edge::bearer(caller.headers).or(Query::new(caller.query).get("token")),
        query: caller.query.unwrap_or_default(),
        from: Some(caller.peer.ip()),
    };
    let judge = || app.config.access.publish(room, credentials, base::clock::unix_s()).map(drop);
    match judge() {
        Err(AuthError::UnknownKey) if app.config.access.keyring.renewed().await => judge(),
        judged => judged,
    }
}
