//! `/api/v1/rooms/{app}/{name}/messages`: what an application says in a room by itself, and `…/history`.
//!
//! In: a chat message, gift, event or addition to a counter, under an id of the application's. Out: what the
//! room's home made of it. The same id again is the same message: a shop that got no answer asks again.
//! The application is trusted: its gifts need no signed order. Any node may be asked: it asks the home.

mod sale;

use auth::AdminScope::{Read, Rooms};
use axum::{
    Json,
    body::Bytes,
    extract::{Path, Query, State, rejection::QueryRejection},
    response::{IntoResponse, Response},
};
use http::{HeaderMap, StatusCode};
use prost::Message as _;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use utoipa::{IntoParams, ToSchema};
use wire::{
    RoomId,
    node_api::{NodeRequest, NodeResponse},
    room::{
        Code, Item, User,
        model::json_text,
        relay::{AppEvent, MessageContent, OLDER_HOME, Verdict},
        text,
    },
};

use super::{
    ApiResult, Routes,
    events::{event_query, page_limit, problem},
    json, room_of, router,
    talk::{ask_home, unexpected},
    tokens::check_profile,
};
use crate::{
    AdminState,
    problem::Problem,
    retry,
    view::{format, schemas},
};

/// The longest id of a message, in bytes: that of a ledger's column.
const MAX_ID_BYTES: usize = 128;
/// Items on a page of history, unless the caller says otherwise.
const HISTORY_PAGE: u16 = 50;

pub(super) fn routes() -> Routes {
    router!("Chat": post_message, history)
}

/// A message from the application's back-end.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(tag = "t", rename_all = "lowercase", deny_unknown_fields)]
enum Message {
    /// A chat message on behalf of a user.
    #[schema(title = "ChatMessage")]
    Chat {
        /// Client-assigned message ID, which makes retries idempotent. Required without an `Idempotency-Key`.
        #[schema(value_type = Option<format::Id>)]
        c: Option<String>,
        /// The sender.
        #[schema(value_type = schemas::User)]
        u: Option<User>,
        /// Text.
        x: String,
        /// Stream position that the message refers to, in milliseconds.
        #[schema(value_type = Option<format::Unsigned>)]
        pts: Option<u64>,
        /// ID of the message that this one replies to.
        #[schema(value_type = Option<format::Identifier>)]
        re: Option<String>,
    },
    /// A gift on behalf of a user.
    #[schema(title = "GiftMessage")]
    Gift {
        /// Client-assigned message ID, which makes retries idempotent. Required without an `Idempotency-Key`.
        #[schema(value_type = Option<format::Id>)]
        c: Option<String>,
        /// The sender.
        #[schema(value_type = schemas::User)]
        u: Option<User>,
        /// Gift name.
        #[schema(value_type = format::Id)]
        g: String,
        /// Quantity; 1 by default.
        #[schema(value_type = Option<format::U32>)]
        n: Option<u32>,
        /// ID of the shop order, which can be redeemed once.
        #[schema(value_type = Option<format::Id>)]
        order: Option<String>,
        /// Price paid for all `n` gifts, in the smallest unit of the shop's currency.
        #[schema(value_type = Option<format::Unsigned>)]
        value: Option<u64>,
        /// A signed order, in the format that members send. Its ID and value override `order` and `value`.
        auth: Option<String>,
    },
    /// An application event.
    #[schema(title = "AppMessage")]
    App {
        /// Client-assigned message ID, which makes retries idempotent. Required without an `Idempotency-Key`.
        #[schema(value_type = Option<format::Id>)]
        c: Option<String>,
        /// Read only to be rejected with a helpful error.
        #[schema(ignore)]
        u: Option<User>,
        /// Event kind.
        #[schema(value_type = format::Identifier)]
        k: String,
        /// Payload: any JSON of up to 2,048 bytes.
        #[serde(default, with = "json_text")]
        #[schema(value_type = Value)]
        d: String,
        /// Delivery priority, from 0 (never dropped; the default) to 3 (sampled like chat).
        #[schema(maximum = 3)]
        lane: Option<u32>,
        /// Seconds for which members who join later still receive the event.
        #[schema(value_type = Option<format::Lifetime>)]
        ttl: Option<u32>,
        /// The only user who receives the event.
        #[schema(value_type = Option<format::Id>)]
        to: Option<String>,
    },
    /// An addition to a counter.
    #[schema(title = "CountMessage")]
    Count {
        /// Client-assigned message ID, which makes retries idempotent. Required without an `Idempotency-Key`.
        #[schema(value_type = Option<format::Id>)]
        c: Option<String>,
        /// The user to attribute the addition to.
        #[schema(value_type = Option<schemas::User>)]
        u: Option<User>,
        /// Counter name.
        #[schema(value_type = format::Identifier)]
        k: String,
        /// Amount, which may be negative; 1 by default.
        #[schema(value_type = Option<format::Signed>)]
        n: Option<i64>,
        /// The chosen option, if the counter has options.
        opt: Option<String>,
    },
}

/// The result of sending a message.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = Said)]
struct MessageResult {
    /// `ok`, or `held` if the message was accepted without a position in the room's order.
    t: &'static str,
    /// Client-assigned message ID.
    c: String,
    /// The message ID that the room assigned.
    #[serde(skip_serializing_if = "Option::is_none")]
    id: Option<String>,
    /// Offset of the message in the room's order.
    #[serde(skip_serializing_if = "Option::is_none")]
    o: Option<u64>,
    /// Value of the counter after an addition.
    #[serde(skip_serializing_if = "Option::is_none")]
    v: Option<u64>,
    /// Fields of a gift that were ignored because of their type, so that its value is not booked.
    #[serde(skip_serializing_if = "Option::is_none")]
    warning: Option<String>,
}

/// Pagination of chat history.
#[derive(Debug, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
struct HistoryQuery {
    /// Pagination cursor: `next` of the previous page.
    #[param(pattern = "^[0-9]{1,15}-[0-9]{1,15}$")]
    before: Option<String>,
    /// Maximum number of items; 50 by default.
    #[param(value_type = Option<format::Limit>)]
    limit: Option<u16>,
}

/// A page of chat history.
#[derive(Debug, Serialize, ToSchema)]
struct History {
    /// Messages and events as items of the chat protocol, oldest first.
    #[schema(value_type = Vec<Object>)]
    messages: Vec<Item>,
    /// Value of `before` for the next older page; null on the last page.
    #[schema(required)]
    next: Option<String>,
}

/// Send a chat message, gift or application event to a room, or add to a counter.
#[utoipa::path(post, path = "/rooms/{app}/{name}/messages", security(("bearer" = [Rooms])),
    params(("Idempotency-Key", Header)), request_body = Message,
    responses((status = 200, body = MessageResult), (status = 202, body = MessageResult)))]
async fn post_message(
    State(state): State<AdminState>,
    Path((app, name)): Path<(String, String)>,
    headers: HeaderMap,
    body: Bytes,
) -> ApiResult<Response> {
    let room = RoomId::new(&app, &name).map_err(|e| Problem::bad_request(e.to_string()))?;
    let mut body = json(&headers, &body)?;
    let warning = remove_unbookable(&mut body);
    let what = message(body)?;
    super::pushes::require_open_chat(&state, &room)?;
    let (Message::Chat { c, u, .. }
    | Message::Gift { c, u, .. }
    | Message::App { c, u, .. }
    | Message::Count { c, u, .. }) = &what;
    let (c, u) = (c.clone(), u.clone());
    let key = retry::key(&headers)?.map(str::to_owned);
    let cid = c.or(key).filter(|id| (1..=MAX_ID_BYTES).contains(&id.len())).ok_or_else(|| {
        let what =
            "a message id of 1 to 128 bytes is required; set \"c\" or the Idempotency-Key header";
        Problem::unprocessable(what)
    })?;
    let user = match (u, &what) {
        (Some(_), Message::App { .. }) => {
            return Err(Problem::bad_request(
                "u is not allowed in an event; specify the user in d",
            ));
        }
        (Some(user), _) => checked(user)?,
        (None, Message::App { .. } | Message::Count { .. }) => User::default(),
        (None, _) => return Err(Problem::bad_request("body: missing field `u`")),
    };
    let ok = MessageResult { t: "ok", c: cid.clone(), id: None, o: None, v: None, warning };
    Ok(match send(&state, &room, cid, &user, content(what)?).await? {
        Verdict::Placed { id, offset } => {
            Json(MessageResult { id: Some(id), o: Some(offset), ..ok }).into_response()
        }
        Verdict::Counted { value } => Json(MessageResult { v: Some(value), ..ok }).into_response(),
        // Held for a moderator, or shown without a place: taken, and nothing to refer to.
        _ => (StatusCode::ACCEPTED, Json(MessageResult { t: "held", ..ok })).into_response(),
    })
}

/// Reads a message. Shops send fields of their own with chat and gifts, which the first release ignored. Events stay
/// strict: a misspelt `to` would show a private one to the whole room.
fn message(mut body: Map<String, Value>) -> ApiResult<Message> {
    let known: &[&str] = match body.get("t").and_then(Value::as_str) {
        // `to` stays, to be refused: chat is always public.
        Some("chat") => &["t", "c", "u", "x", "pts", "re", "to"],
        Some("gift") => &["t", "c", "u", "g", "n", "order", "value", "auth"],
        _ => &[],
    };
    body.retain(|name, _| known.is_empty() || known.contains(&name.as_str()));
    serde_json::from_value(body.into()).map_err(|e| Problem::bad_request(format!("body: {e}")))
}

/// Removes a gift's `value` and `auth` if they have another type, and says so. Such a gift is not refused, because shops
/// that were written for the first release may have fields of these names.
fn remove_unbookable(body: &mut Map<String, Value>) -> Option<String> {
    if body.get("t")? != "gift" {
        return None;
    }
    let mut remove = |name: &str, is_valid: fn(&Value) -> bool, expected: &str| {
        body.get(name).filter(|field| !field.is_null() && !is_valid(field))?;
        body.remove(name);
        Some(format!("{name} is ignored and not booked: it must be {expected}"))
    };
    let value = remove("value", Value::is_u64, "a whole number from 0, without quotes");
    let auth = remove("auth", Value::is_string, "a signed order, as a string");
    value.into_iter().chain(auth).reduce(|first, second| format!("{first}; {second}"))
}

fn checked(user: User) -> ApiResult<User> {
    if !(1..=MAX_ID_BYTES).contains(&user.id.len()) {
        return Err(Problem::bad_request("u.id must have 1 to 128 bytes"));
    }
    check_profile(&user.p)?;
    // The application is trusted with the length, and its names are never refused.
    Ok(User { n: text::normalise(&user.n).unwrap_or_default(), ..user })
}

fn content(what: Message) -> ApiResult<MessageContent> {
    Ok(match what {
        Message::Chat { re: Some(id), .. } if !text::is_identifier(&id) => {
            return Err(invalid(Code::BadRequest, "re must be a message id"));
        }
        Message::Chat { x, pts, re, .. } => {
            let text = text::normalise(&x)
                .map_err(|error| invalid(Code::BadRequest, &error.to_string()))?;
            MessageContent::chat(text, pts, re)
        }
        Message::Gift { g, n, order, value, auth, .. } => {
            let (gift, count) = (g, n.unwrap_or(1));
            match sale::payment(order.clone(), value, auth) {
                Some(payment) => MessageContent::Sale { gift, count, payment },
                None => MessageContent::Gift { gift, count, order },
            }
        }
        Message::App { k, d, lane, ttl, to, .. } => MessageContent::App(AppEvent {
            kind: k,
            data: d,
            lane: lane.unwrap_or(0),
            ttl_s: ttl,
            to,
        }),
        Message::Count { k, n, opt, .. } => MessageContent::Count {
            name: k,
            option: opt.unwrap_or_default(),
            amount: n.unwrap_or(1),
        },
    })
}

/// Sends something to the room's home; a refusal is a problem.
pub(super) async fn send(
    state: &AdminState,
    room: &RoomId,
    cid: String,
    user: &User,
    what: MessageContent,
) -> ApiResult<Verdict> {
    let mut verdict = post(state, room, &cid, user, what.clone()).await?;
    if let MessageContent::Sale { gift, count, payment } = what
        && verdict == Verdict::invalid(Code::Unavailable, OLDER_HOME)
    {
        let sale = sale::Sale { room, cid: &cid, user, gift: &gift, count };
        let order = sale.commit(state, payment).await?;
        verdict =
            post(state, room, &cid, user, MessageContent::Gift { gift, count, order }).await?;
    }
    match verdict {
        Verdict::Refused { code, retry_ms } => Err(rejection(code, retry_ms)),
        Verdict::Invalid { code: Code::Unavailable, why } => Err(Problem::unavailable(why)),
        Verdict::Invalid { code, why } => Err(invalid(code, &why)),
        verdict => Ok(verdict),
    }
}

async fn post(
    state: &AdminState,
    room: &RoomId,
    cid: &str,
    user: &User,
    what: MessageContent,
) -> ApiResult<Verdict> {
    let (cid, user) = (cid.to_owned(), user.encode_to_vec().into());
    let request = NodeRequest::PostMessage { room: room.clone(), cid, user, what };
    match ask_home(state, room, request).await? {
        NodeResponse::Posted { verdict } => Ok(verdict),
        other => Err(unexpected(&other)),
    }
}

/// List a room's messages and events, starting with the newest page.
#[utoipa::path(get, path = "/rooms/{app}/{name}/history", security(("bearer" = [Read])), params(HistoryQuery),
    responses((status = 200, body = History)))]
async fn history(
    State(state): State<AdminState>,
    Path((app, name)): Path<(String, String)>,
    query: Result<Query<HistoryQuery>, QueryRejection>,
) -> ApiResult<Json<History>> {
    let HistoryQuery { before, limit } = event_query(query)?;
    let before = before.as_deref().map(str::parse).transpose().map_err(Problem::bad_request)?;
    let limit = page_limit(limit.or(Some(HISTORY_PAGE)))?;
    let page = state.events.history(room_of(&app, &name)?, before, limit).await;
    let page = page.map_err(|refusal| problem(&refusal))?;
    let messages = page.items.iter().filter_map(|item| Item::decode_shared(item).ok()).collect();
    Ok(Json(History { messages, next: page.next.map(|next| next.to_string()) }))
}

fn invalid(code: Code, why: &str) -> Problem {
    Problem::unprocessable(format!("{}: {why}", code.label())).with_room_code(code)
}

fn rejection(code: Code, retry_ms: Option<u32>) -> Problem {
    let name = serde_json::to_value(code).ok();
    let name = name.as_ref().and_then(Value::as_str).unwrap_or("refused").to_owned();
    let what = match retry_ms {
        Some(ms) if ms < u32::MAX => format!("{name}; try again in {ms} ms"),
        _ => name,
    };
    let retry_s = retry_ms.unwrap_or(1000).div_ceil(1000);
    let problem = match code {
        Code::Unavailable => Problem::unavailable(what),
        Code::SlowMode | Code::RateLimited => {
            Problem::new(StatusCode::TOO_MANY_REQUESTS, what).after(retry_s)
        }
        _ => Problem::unprocessable(what),
    };
    problem.with_room_code(code)
}
