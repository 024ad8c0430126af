//! Chat without a WebSocket: server-sent events one way, POST the other (WHATWG HTML, 9.2).
//!
//! In: `GET /sse/{app}/{name}`, from a position in `Last-Event-ID` or `?pos=`; `POST` to the same path: a hello,
//! which opens the same stream as a GET, or a message. A token comes in the Authorization header, in a POST's body,
//! or, because an EventSource can do nothing else, as `?token=`.
//! Out: the frames of `tidewater.v1.json` as events whose id is the position, or one frame as the answer.

use std::time::Duration;

use chat::edge::{
    ChatRooms, ClientSource, CloseReason, JoinGate, JoinRejected, Requester, bearer, farewell,
    last_event,
};
use http::header::{ACCEPT, RETRY_AFTER};
use http::{HeaderValue, StatusCode};
use serde::Deserialize;
use transport::websocket;
use wire::RoomId;
use wire::room::model::{Form, Hello, Position};
use wire::room::{Client, Server};

use super::body::Body;
use super::chat_socket::OVERLOADED_RETRY;
use super::reply::{self, NO_STORE, Reply};
use super::request_body::RequestBody;
use super::{App, Caller};
use crate::metrics::Refusal;
use crate::query::Query;

/// Seconds after which a client with too many connections may retry.
const TOO_MANY_RETRY_S: u32 = 5;
/// The longest body of a POST: the longest frame of a WebSocket.
const MAX_BODY_BYTES: usize = 4 << 10;
/// Period over which rejected clients connect again, in milliseconds.
const RETRY_JITTER_MS: u32 = 2_000;

const EVENTS: HeaderValue = HeaderValue::from_static("text/event-stream");
const JSON: HeaderValue = HeaderValue::from_static("application/json");

/// Answers a request for a room's events.
pub(crate) async fn listen(app: &App, caller: &Caller<'_>, room: &RoomId) -> Reply {
    // An EventSource sends the last id it had, and gives up for good when that is refused.
    let last = caller.headers.get("last-event-id").and_then(|id| position(id.to_str().ok()?));
    let from = match Query::new(caller.query).get("pos").map(position) {
        _ if last.is_some() => last,
        Some(None) => return reply::bad_request("a position must have the form epoch-offset"),
        requests => requests.flatten(),
    };
    let token = Query::new(caller.query).get("token").map(str::to_owned);
    let reply = open(app, caller, room, Hello { token, pos: from, ..Hello::default() }).await;
    let is_event_source = caller.headers.get_all(ACCEPT).iter().any(|accept| *accept == EVENTS);
    match retry_event(app, &reply) {
        Some(mut retry) if is_event_source => {
            retry.extensions_mut().extend(reply.extensions().clone());
            retry.extensions_mut().insert(reply.status());
            retry
        }
        _ => reply,
    }
}

/// The same refusal for an EventSource, if it is temporary: any status but 200 ends an EventSource for good
/// (WHATWG HTML, 9.2.2), so it gets an event stream with nothing but the time of its next attempt.
fn retry_event(app: &App, reply: &Reply) -> Option<Reply> {
    let chat = app.chat.as_ref()?;
    let reason = match reply.status() {
        StatusCode::TOO_MANY_REQUESTS => CloseReason::TooMany,
        StatusCode::SERVICE_UNAVAILABLE if chat.is_draining() => CloseReason::Draining,
        StatusCode::SERVICE_UNAVAILABLE => CloseReason::Overloaded,
        _ => return None,
    };
    let retry_s: u32 = reply.headers().get(RETRY_AFTER)?.to_str().ok()?.parse().ok()?;
    let jitter_ms = rand::random::<u32>() % RETRY_JITTER_MS;
    let after_ms = retry_s.saturating_mul(1000).saturating_add(jitter_ms);
    Some(event_stream(Body::full(last_event(&farewell(chat, reason, after_ms), after_ms))))
}

fn event_stream(body: Body) -> Reply {
    let mut reply = reply::ok(EVENTS, NO_STORE, body);
    reply.headers_mut().insert("x-accel-buffering", HeaderValue::from_static("no"));
    reply
}

/// Opens the event stream of a member.
async fn open(app: &App, caller: &Caller<'_>, room: &RoomId, hello: Hello) -> Reply {
    if app.chat.as_ref().is_some_and(|chat| chat.is_overloaded()) {
        app.refuse(Refusal::Unavailable);
        return reply::unavailable(
            OVERLOADED_RETRY,
            "this node is too busy to accept more members",
        );
    }
    let chat = match admit(app, caller) {
        Ok(chat) => chat,
        Err(reply) => return *reply,
    };
    let gate = caller.gate(app);
    match chat.listen(room, hello, requester(caller, gate.as_deref())).await {
        Ok(events) => event_stream(Body::endless(events)),
        Err(rejected) => rejection(app, &rejected),
    }
}

/// Answers a POST: a hello or one message.
pub(crate) async fn post(
    app: &App,
    caller: &Caller<'_>,
    room: &RoomId,
    body: RequestBody,
) -> Reply {
    let Some(body) = body.read(MAX_BODY_BYTES).await else {
        app.refuse(Refusal::BadRequest);
        return reply::bad_request("send one frame of at most 4 KiB");
    };
    let sender = serde_json::from_slice::<Sender>(&body);
    let (message, sender) = match (Client::read(&body, Form::Json), sender) {
        (Ok(Some(Client::Hello(hello))), _) if hello.v == 1 => {
            return open(app, caller, room, hello).await;
        }
        (Ok(None | Some(Client::Hello(_) | Client::Pong(_) | Client::Token(_))), _) => {
            let allowed = "send a hello of version 1, or chat, like, gift, app, count, history, \
                           report, mod or who";
            return reply::bad_request(allowed);
        }
        (Ok(Some(message)), Ok(sender)) => (message, sender),
        (Err(error), _) => return reply::bad_request(&error.0),
        (_, Err(error)) => return reply::bad_request(&error.to_string()),
    };
    let Sender { guest, name: n, token } = sender;
    let hello = Hello { guest, n, token, ..Hello::default() };
    let chat = match admit(app, caller) {
        Ok(chat) => chat,
        Err(reply) => return *reply,
    };
    let gate = caller.gate(app);
    match chat.send(room, hello, requester(caller, gate.as_deref()), message).await {
        Ok(answer) => answer_reply(answer),
        Err(rejected) => rejection(app, &rejected),
    }
}

/// The answer to a message as a response.
fn answer_reply(answer: Option<Server>) -> Reply {
    let status = match &answer {
        Some(Server::Err(error)) => match error.code.as_str() {
            "rate_limited" | "slow_mode" | "duplicate" => StatusCode::TOO_MANY_REQUESTS,
            "unavailable" => StatusCode::SERVICE_UNAVAILABLE,
            "bad_request" | "too_long" | "unknown_gift" | "bad_order" | "unknown_counter" => {
                StatusCode::BAD_REQUEST
            }
            "exhausted" => StatusCode::CONFLICT,
            _ => StatusCode::FORBIDDEN,
        },
        Some(_) => StatusCode::OK,
        None => StatusCode::NO_CONTENT,
    };
    let body = answer.map_or_else(Body::empty, |answer| Body::full(answer.write(Form::Json)));
    let mut reply = reply::reply(status, JSON, body);
    reply.headers_mut().insert(http::header::CACHE_CONTROL, NO_STORE);
    reply
}

/// The sender of a message that comes by POST.
#[derive(Deserialize)]
struct Sender {
    #[serde(default)]
    guest: Option<String>,
    #[serde(default)]
    name: Option<String>,
    #[serde(default)]
    token: Option<String>,
}

/// The node's chat rooms, unless there are none or the page that asks may not use them.
fn admit<'a>(
    app: &'a App,
    caller: &Caller<'_>,
) -> Result<&'a std::sync::Arc<ChatRooms>, Box<Reply>> {
    let Some(chat) = &app.chat else {
        app.refuse(Refusal::Unavailable);
        let reply =
            reply::unavailable(Duration::from_secs(60), "this node does not serve chat rooms");
        return Err(Box::new(reply));
    };
    if websocket::is_foreign(&app.config.origins, caller.headers) {
        app.refuse(Refusal::Unauthorized);
        return Err(Box::new(reply::foreign()));
    }
    Ok(chat)
}

fn requester<'a>(caller: &Caller<'a>, gate: Option<&'a dyn JoinGate>) -> Requester<'a> {
    let source = ClientSource { address: caller.peer.ip(), client: caller.client_kind() };
    Requester { bearer: bearer(caller.headers), source, gate }
}

/// The response to a client that may not join.
fn rejection(app: &App, rejected: &JoinRejected) -> Reply {
    let JoinRejected { reason, description, retry_s } = rejected;
    let (refusal, reply) = match reason {
        CloseReason::Gone => (Refusal::UnknownRoom, reply::not_found(description)),
        CloseReason::Overloaded | CloseReason::Draining => {
            (Refusal::Unavailable, reply::unavailable(Duration::from_secs(2), description))
        }
        CloseReason::Unauthorised | CloseReason::Revoked => {
            (Refusal::Unauthorized, reply::unauthorized(description))
        }
        CloseReason::BadFrame => (Refusal::BadRequest, reply::bad_request(description)),
        CloseReason::TooMany => {
            let reply = reply::too_many(description, retry_s.unwrap_or(TOO_MANY_RETRY_S));
            if retry_s.is_some() {
                return reply; // it is counted
            }
            (Refusal::Address, reply)
        }
        _ => {
            let status = StatusCode::FORBIDDEN;
            (Refusal::Unauthorized, reply::problem(status, NO_STORE, description))
        }
    };
    app.refuse(refusal);
    reply
}

fn position(text: &str) -> Option<Position> {
    let (e, o) = text.rsplit_once('-')?;
    let position = Position { e: e.to_owned(), o: o.parse().ok()? };
    position.epoch().map(|_| position)
}
