//! `/api/v1/rooms/{app}/{name}/counters`: named counters and their entries.
//!
//! Changes go through the room's home, which tells the members; the ledger answers reads. Additions are messages.

use axum::{
    Json, Router,
    body::Bytes,
    extract::{Path, Query, State, rejection::QueryRejection},
    routing::get,
};
use http::{HeaderMap, StatusCode};
use serde::{Deserialize, Serialize};
use wire::RoomId;
use wire::events::{Adder, Counter, CounterChange, CounterEntry, CounterRules, Name};
use wire::room::relay::MessageContent;
use wire::room::{Code, User};

use super::events::{event_query, page_limit, problem};
use super::{ApiResult, messages, optional_json, room_of};
use crate::{AdminState, problem::Problem};

/// Life of a counter unless the caller says otherwise, in seconds.
const TTL_S: u32 = 7 * 86_400;

/// The routes, unguarded.
pub(super) fn routes() -> Router<AdminState> {
    Router::new()
        .route("/api/v1/rooms/{app}/{name}/counters", get(list))
        .route("/api/v1/rooms/{app}/{name}/counters/{id}", get(show).put(set).delete(remove))
        .route("/api/v1/rooms/{app}/{name}/counters/{id}/entries", get(entries))
}

type CounterPath = Path<(String, String, String)>;

#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct NewCounter {
    open_to: Adder,
    once: bool,
    max: Option<u64>,
    options: Vec<String>,
    ttl: Option<u32>,
}

#[derive(Debug, Serialize)]
struct Counters {
    counters: Vec<Counter>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct EntryQuery {
    after: Option<u32>,
    limit: Option<u16>,
}

#[derive(Debug, Serialize)]
struct Entries {
    entries: Vec<CounterEntry>,
    next: Option<u64>,
}

async fn list(
    State(state): State<AdminState>,
    Path((app, name)): Path<(String, String)>,
) -> ApiResult<Json<Counters>> {
    Ok(Json(Counters { counters: read(&state, &room_of(&app, &name)?).await? }))
}

async fn show(
    State(state): State<AdminState>,
    Path((app, name, id)): CounterPath,
) -> ApiResult<Json<Counter>> {
    find(&state, &room_of(&app, &name)?, &id).await.map(Json)
}

async fn set(
    State(state): State<AdminState>,
    Path((app, name, id)): CounterPath,
    headers: HeaderMap,
    body: Bytes,
) -> ApiResult<Json<Counter>> {
    let room = room_of(&app, &name)?;
    let NewCounter { open_to, once, max, options, ttl } = optional_json(&headers, &body)?;
    let rules = CounterRules { open_to, once, max, options, ttl_s: ttl.unwrap_or(TTL_S) };
    change(&state, &room, &id, Some(rules)).await?;
    find(&state, &room, &id).await.map(Json)
}

async fn remove(
    State(state): State<AdminState>,
    Path((app, name, id)): CounterPath,
) -> ApiResult<StatusCode> {
    let room = room_of(&app, &name)?;
    find(&state, &room, &id).await?;
    change(&state, &room, &id, None).await?;
    Ok(StatusCode::NO_CONTENT)
}

async fn entries(
    State(state): State<AdminState>,
    Path((app, name, id)): CounterPath,
    query: Result<Query<EntryQuery>, QueryRejection>,
) -> ApiResult<Json<Entries>> {
    let (room, query) = (room_of(&app, &name)?, event_query(query)?);
    let (after, limit) = (query.after.unwrap_or(0).into(), page_limit(query.limit)?);
    let counter = find(&state, &room, &id).await?;
    let entries = state.events.counter_entries(room, Name::clip(&id), after, limit).await;
    let entries = entries.map_err(|refusal| problem(&refusal))?;
    let next = entries.last().map(|last| last.number).filter(|last| *last < counter.entries);
    Ok(Json(Entries { entries, next }))
}

async fn change(
    state: &AdminState,
    room: &RoomId,
    name: &str,
    rules: Option<CounterRules>,
) -> ApiResult<()> {
    let what = MessageContent::SetCounter { name: name.to_owned(), rules };
    messages::send(state, room, "counter".to_owned(), &User::default(), what).await.map(drop)
}

async fn read(state: &AdminState, room: &RoomId) -> ApiResult<Vec<Counter>> {
    let read = state.events.counters(room.clone(), CounterChange::Add(Vec::new())).await;
    Ok(read.map_err(|refusal| problem(&refusal))?.counters)
}

async fn find(state: &AdminState, room: &RoomId, name: &str) -> ApiResult<Counter> {
    let found = read(state, room).await?.into_iter().find(|counter| counter.name == name);
    found.ok_or_else(|| {
        Problem::not_found(format!("{room} has no such counter"))
            .with_room_code(Code::UnknownCounter)
    })
}
