//! `/api/v1/rooms/{app}/{name}/messages`: what an application says in a room by itself, and `…/history`.
//!
//! In: a chat message, gift, event or addition to a counter, under an id of the application's. Out: what the
//! room's home made of it. The same id again is the same message: a shop that got no answer asks again.
//! The application is trusted: its gifts need no signed order. Any node may be asked: it asks the home.

use axum::{
    Json, Router,
    body::Bytes,
    extract::{Path, Query, State, rejection::QueryRejection},
    response::{IntoResponse, Response},
    routing::{get, post},
};
use http::{HeaderMap, StatusCode};
use prost::Message as _;
use serde::{Deserialize, Serialize};
use wire::{
    RoomId,
    node_api::{NodeRequest, NodeResponse},
    room::{
        Code, Item, User,
        model::json_text,
        relay::{AppEvent, MessageContent, Verdict},
        text,
    },
};

use super::{
    ApiResult,
    events::{event_query, page_limit, problem},
    json, room_of,
    talk::{ask_home, unexpected},
    tokens::check_profile,
};
use crate::{AdminState, problem::Problem, retry};

/// The longest id of a message, in bytes: that of a ledger's column.
const MAX_ID_BYTES: usize = 128;
/// Items on a page of history, unless the caller says otherwise.
const HISTORY_PAGE: u16 = 50;

/// The routes, unguarded.
pub(super) fn routes() -> Router<AdminState> {
    Router::new()
        .route("/api/v1/rooms/{app}/{name}/messages", post(post_message))
        .route("/api/v1/rooms/{app}/{name}/history", get(history))
}

#[derive(Debug, Deserialize)]
struct Message {
    #[serde(flatten)]
    what: Content,
    /// The message's id, if the header does not give it.
    c: Option<String>,
    /// In whose name.
    u: Option<User>,
}

#[derive(Debug, Deserialize)]
#[serde(tag = "t", rename_all = "lowercase", deny_unknown_fields)]
enum Content {
    Chat {
        x: String,
        pts: Option<u64>,
        re: Option<String>,
    },
    Gift {
        g: String,
        #[serde(default = "default_count")]
        n: u32,
        order: Option<String>,
    },
    App {
        k: String,
        #[serde(default, with = "json_text")]
        d: String,
        #[serde(default)]
        lane: u32,
        ttl: Option<u32>,
        to: Option<String>,
    },
    Count {
        k: String,
        n: Option<i64>,
        opt: Option<String>,
    },
}

#[derive(Debug, Serialize)]
struct MessageResult {
    t: &'static str,
    c: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    id: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    o: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    v: Option<u64>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct HistoryQuery {
    before: Option<String>,
    limit: Option<u16>,
}

#[derive(Debug, Serialize)]
struct History {
    messages: Vec<Item>,
    next: Option<String>,
}

async fn post_message(
    State(state): State<AdminState>,
    Path((app, name)): Path<(String, String)>,
    headers: HeaderMap,
    body: Bytes,
) -> ApiResult<Response> {
    let room = RoomId::new(&app, &name).map_err(|e| Problem::bad_request(e.to_string()))?;
    let Message { what, c, u } = json(&headers, &body)?;
    let key = retry::key(&headers)?.map(str::to_owned);
    let cid = c.or(key).filter(|id| (1..=MAX_ID_BYTES).contains(&id.len())).ok_or_else(|| {
        let what = "give the message an id of 1 to 128 bytes: \"c\", or the header Idempotency-Key";
        Problem::unprocessable(what)
    })?;
    let user = match (u, &what) {
        (Some(_), Content::App { .. }) => {
            return Err(Problem::bad_request("an event has no u; name the user in d"));
        }
        (Some(user), _) => checked(user)?,
        (None, Content::App { .. } | Content::Count { .. }) => User::default(),
        (None, _) => return Err(Problem::bad_request("body: missing field `u`")),
    };
    let ok = MessageResult { t: "ok", c: cid.clone(), id: None, o: None, v: None };
    Ok(match send(&state, &room, cid, &user, content(what)?).await? {
        Verdict::Placed { id, offset } => {
            Json(MessageResult { id: Some(id), o: Some(offset), ..ok }).into_response()
        }
        Verdict::Counted { value } => Json(MessageResult { v: Some(value), ..ok }).into_response(),
        // Held for a moderator, or shown without a place: taken, and nothing to refer to.
        _ => (StatusCode::ACCEPTED, Json(MessageResult { t: "held", ..ok })).into_response(),
    })
}

fn checked(user: User) -> ApiResult<User> {
    if !(1..=MAX_ID_BYTES).contains(&user.id.len()) {
        return Err(Problem::bad_request("u.id must have 1 to 128 bytes"));
    }
    check_profile(&user.p)?;
    // The application is trusted with the length, and its names are never refused.
    Ok(User { n: text::normalise(&user.n).unwrap_or_default(), ..user })
}

fn content(what: Content) -> ApiResult<MessageContent> {
    Ok(match what {
        Content::Chat { re: Some(id), .. } if !text::is_identifier(&id) => {
            return Err(invalid(Code::BadRequest, "re is the id of a message"));
        }
        Content::Chat { x, pts, re } => {
            let text = text::normalise(&x)
                .map_err(|error| invalid(Code::BadRequest, &error.to_string()))?;
            MessageContent::chat(text, pts, re)
        }
        Content::Gift { g, n, order } => MessageContent::Gift { gift: g, count: n, order },
        Content::App { k, d, lane, ttl, to } => {
            MessageContent::App(AppEvent { kind: k, data: d, lane, ttl_s: ttl, to })
        }
        Content::Count { k, n, opt } => MessageContent::Count {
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
    let user = user.encode_to_vec().into();
    let post = NodeRequest::PostMessage { room: room.clone(), cid, user, what };
    match ask_home(state, room, post).await? {
        NodeResponse::Posted { verdict } => match verdict {
            Verdict::Refused { code, retry_ms } => Err(rejection(code, retry_ms)),
            Verdict::Invalid { code, why } => Err(invalid(code, &why)),
            verdict => Ok(verdict),
        },
        other => Err(unexpected(&other)),
    }
}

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
    let name = name.as_ref().and_then(serde_json::Value::as_str).unwrap_or("refused").to_owned();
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

fn default_count() -> u32 {
    1
}
