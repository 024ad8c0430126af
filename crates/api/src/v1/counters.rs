//! `/api/v1/rooms/{app}/{name}/counters`: named counters and their entries.
//!
//! Changes go through the room's home, which tells the members; the ledger answers reads. Additions are messages.

use auth::AdminScope::{Read, Rooms};
use axum::{
    Json,
    body::Bytes,
    extract::{Path, Query, State, rejection::QueryRejection},
};
use http::{HeaderMap, StatusCode};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;
use wire::RoomId;
use wire::events::{
    Adder, Counter, CounterChange, CounterEntry, CounterRules, CounterUpdate, Name,
};
use wire::room::relay::MessageContent;
use wire::room::{Code, User};

use super::events::{event_query, page_limit, problem};
use super::{ApiResult, Routes, json, messages, optional_json, room_of, router};
use crate::{
    AdminState,
    problem::Problem,
    view::{format, schemas},
};

/// Life of a counter unless the caller says otherwise, in seconds.
const TTL_S: u32 = 7 * 86_400;

pub(super) fn routes() -> Routes {
    router!("Counters": list, show, set, update, remove, entries)
}

type CounterPath = Path<(String, String, String)>;

/// The rules of a counter.
#[derive(Debug, Default, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
struct NewCounter {
    /// Least privileged kind of sender that may add to the counter; `api` by default.
    #[schema(value_type = format::Adder)]
    open_to: Adder,
    /// Whether each user may add only once.
    once: bool,
    /// Maximum value.
    #[schema(value_type = Option<format::Unsigned>)]
    max: Option<u64>,
    /// Up to 16 options; each addition selects one.
    #[schema(value_type = Vec<format::Identifier>)]
    options: Vec<String>,
    /// Seconds until the counter is removed; 7 days by default.
    #[schema(value_type = Option<format::Lifetime>)]
    ttl: Option<u32>,
}

/// Changes to the rules of a counter. Omitted rules are unchanged.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct CounterChanges {
    /// Least privileged kind of sender that may add to the counter; `api` closes it.
    #[schema(value_type = Option<format::Adder>)]
    open_to: Option<Adder>,
    /// Maximum value.
    #[schema(value_type = Option<format::Unsigned>)]
    max: Option<u64>,
    /// Seconds from now until the counter is removed.
    #[schema(value_type = Option<format::Lifetime>)]
    ttl: Option<u32>,
}

/// The counters of a room.
#[derive(Debug, Serialize, ToSchema)]
struct Counters {
    /// All counters.
    #[schema(value_type = Vec<schemas::Counter>)]
    counters: Vec<Counter>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct EntryQuery {
    after: Option<u32>,
    limit: Option<u16>,
}

/// A page of additions to a counter.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = CounterEntries)]
struct Entries {
    /// Additions, oldest first.
    #[schema(value_type = Vec<schemas::CounterEntry>)]
    entries: Vec<CounterEntry>,
    /// Value of `after` for the next page; null on the last page.
    #[schema(required)]
    next: Option<u64>,
}

/// List a room's counters.
#[utoipa::path(get, path = "/rooms/{app}/{name}/counters", security(("bearer" = [Read])),
    responses((status = 200, body = Counters)))]
async fn list(
    State(state): State<AdminState>,
    Path((app, name)): Path<(String, String)>,
) -> ApiResult<Json<Counters>> {
    Ok(Json(Counters { counters: read(&state, &room_of(&app, &name)?).await? }))
}

/// Get a counter.
#[utoipa::path(get, path = "/rooms/{app}/{name}/counters/{id}", security(("bearer" = [Read])),
    params(("id" = format::Identifier, Path)), responses((status = 200, body = schemas::Counter)))]
async fn show(
    State(state): State<AdminState>,
    Path((app, name, id)): CounterPath,
) -> ApiResult<Json<Counter>> {
    find(&state, &room_of(&app, &name)?, &id).await.map(Json)
}

/// Create a counter, or replace all its rules.
#[utoipa::path(put, path = "/rooms/{app}/{name}/counters/{id}", security(("bearer" = [Rooms])),
    params(("id" = format::Identifier, Path)), request_body = Option<NewCounter>,
    responses((status = 200, body = schemas::Counter)))]
async fn set(
    State(state): State<AdminState>,
    Path((app, name, id)): CounterPath,
    headers: HeaderMap,
    body: Bytes,
) -> ApiResult<Json<Counter>> {
    let room = room_of(&app, &name)?;
    let NewCounter { open_to, once, max, options, ttl } = optional_json(&headers, &body)?;
    let rules = CounterRules { open_to, once, max, options, ttl_s: ttl.unwrap_or(TTL_S) };
    change(&state, &room, MessageContent::SetCounter { name: id.clone(), rules: Some(rules) })
        .await?;
    find(&state, &room, &id).await.map(Json)
}

/// Change some rules of a counter, for example to close it.
#[utoipa::path(patch, path = "/rooms/{app}/{name}/counters/{id}", security(("bearer" = [Rooms])),
    params(("id" = format::Identifier, Path)), request_body = CounterChanges,
    responses((status = 200, body = schemas::Counter)))]
async fn update(
    State(state): State<AdminState>,
    Path((app, name, id)): CounterPath,
    headers: HeaderMap,
    body: Bytes,
) -> ApiResult<Json<Counter>> {
    let room = room_of(&app, &name)?;
    let CounterChanges { open_to, max, ttl } = json(&headers, &body)?;
    find(&state, &room, &id).await?;
    let update = CounterUpdate { name: id.clone(), open_to, max, ttl_s: ttl };
    change(&state, &room, MessageContent::UpdateCounter(update)).await?;
    find(&state, &room, &id).await.map(Json)
}

/// Delete a counter and its entries.
#[utoipa::path(delete, path = "/rooms/{app}/{name}/counters/{id}", security(("bearer" = [Rooms])),
    params(("id" = format::Identifier, Path)), responses((status = 204)))]
async fn remove(
    State(state): State<AdminState>,
    Path((app, name, id)): CounterPath,
) -> ApiResult<StatusCode> {
    let room = room_of(&app, &name)?;
    find(&state, &room, &id).await?;
    change(&state, &room, MessageContent::SetCounter { name: id, rules: None }).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// List the additions to a counter.
#[utoipa::path(get, path = "/rooms/{app}/{name}/counters/{id}/entries", security(("bearer" = [Read])),
    params(("id" = format::Identifier, Path), super::Page, ("after" = Option<format::U32>, Query)),
    responses((status = 200, body = Entries)))]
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

async fn change(state: &AdminState, room: &RoomId, what: MessageContent) -> ApiResult<()> {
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
