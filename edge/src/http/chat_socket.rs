//! Upgrade requests of chat members.
//!
//! In: `GET /ws`. Out: on HTTP/1.x the socket leaves hyper for [`chat::edge::serve`], which answers it.

use std::sync::Arc;
use std::time::Duration;

use chat::edge::Upgrade;
use http::header::UPGRADE;
use http::{HeaderValue, Method, StatusCode};
use transport::websocket;

use super::reply::{self, NO_STORE, Reply};
use super::{App, Caller};
use crate::metrics::Refusal;

/// Time after which members may retry at a busy node.
pub(crate) const OVERLOADED_RETRY: Duration = Duration::from_secs(10);

/// Answers `/ws`. Does not return when it succeeds.
pub(crate) async fn answer(app: &App, caller: &Caller<'_>) -> Reply {
    let Some(chat) = &app.chat else {
        app.refuse(Refusal::Unavailable);
        return reply::unavailable(Duration::from_secs(60), "this node does not serve chat rooms");
    };
    if !websocket::wants_upgrade(caller.headers) || caller.method != Method::GET {
        app.refuse(Refusal::BadRequest);
        let detail = "this endpoint requires a WebSocket upgrade over HTTP/1.1";
        let mut reply = reply::problem(StatusCode::UPGRADE_REQUIRED, NO_STORE, detail);
        reply.headers_mut().insert(UPGRADE, HeaderValue::from_static("websocket"));
        return reply;
    }
    if websocket::is_foreign(&app.config.origins, caller.headers) {
        app.refuse(Refusal::Unauthorized);
        return reply::foreign();
    }
    if chat.is_overloaded() {
        app.refuse(Refusal::Unavailable);
        return reply::unavailable(
            OVERLOADED_RETRY,
            "this node is too busy to accept more members",
        );
    }
    let upgrade = match Upgrade::read(caller.headers, caller.client_kind()) {
        Ok(upgrade) if caller.conn.can_hand_over() && !caller.has_body => {
            upgrade.with_gate(caller.gate(app))
        }
        Ok(_) => {
            app.refuse(Refusal::BadRequest);
            return reply::bad_request("a WebSocket handshake must use HTTP/1.1 and have no body");
        }
        Err(error) => {
            app.refuse(Refusal::BadRequest);
            return reply::bad_request(&error.to_string());
        }
    };
    let (chat, peer) = (Arc::clone(chat), caller.peer);
    let serve = move |socket| Box::pin(chat::edge::serve(chat, socket, peer, upgrade)) as _;
    caller.conn.hand_over(Box::new(serve));
    std::future::pending().await
}
