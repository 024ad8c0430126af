//! `/api/v1/rooms/{app}/{name}/stats` and `/api/v1/users/{id}`: statistics by the minute, and erasure.
//!
//! The node that keeps the event store answers, whichever node is asked; the room need not be active.

use axum::{
    Json, Router,
    extract::{Path, Query, State, rejection::QueryRejection},
    routing::{delete, get},
};
use http::StatusCode;
use serde_json::{Map, Value, json};
use wire::events::{EventFilter, Id, MINUTE_MS, Refusal, RoomCounts, RoomStats};

use super::{ApiResult, events, next_page, room_of};
use crate::{AdminState, problem::Problem};

/// The routes, unguarded.
pub(super) fn routes() -> Router<AdminState> {
    Router::new()
        .route("/api/v1/rooms/{app}/{name}/stats", get(stats))
        .route("/api/v1/users/{id}", delete(erase))
}

async fn stats(
    State(state): State<AdminState>,
    Path((app, name)): Path<(String, String)>,
    query: Result<Query<events::EventQuery>, QueryRejection>,
) -> ApiResult<Json<Value>> {
    let (room, query) = (room_of(&app, &name)?, events::event_query(query)?);
    let after = query.after.as_deref().map(str::parse).transpose();
    let after =
        after.map_err(|_| Problem::bad_request("after must be the next of an earlier page"))?;
    let (span, limit) =
        (EventFilter { room: Some(room.clone()), ..events::span(&query)? }, events::limit(&query)?);
    let found = state.events.stats(span, after, limit).await;
    let RoomStats { minutes, totals, locations } =
        found.map_err(|refusal| events::problem(&refusal))?;
    let locations = locations.iter().map(|(place, joins)| json!({ "country": place.country, "province": place.province, "joins": joins }));
    Ok(Json(json!({
        "room": room,
        "minutes": Vec::from_iter(minutes.iter().map(minute_view)),
        "totals": counts_view(totals),
        "locations": Vec::from_iter(locations),
        "next": next_page(&minutes, limit, |(at_ms, _)| *at_ms),
    })))
}

fn minute_view(&(at_ms, counts): &(u64, RoomCounts)) -> Value {
    let mut minute = counts_view(counts);
    minute["at_ms"] = at_ms.into();
    minute["online"] = ((counts.watched_ms() + MINUTE_MS / 2) / MINUTE_MS).into();
    minute
}

fn counts_view(counts: RoomCounts) -> Value {
    let by_protocol =
        counts.by_protocol().map(|(protocol, ms)| (protocol.name().to_owned(), ms.into()));
    json!({
        "joins": counts.joins,
        "leaves": counts.leaves,
        "messages": counts.messages,
        "likes": counts.likes,
        "gifts": counts.gifts,
        "gift_value": counts.gift_value,
        "watched_ms": counts.watched_ms(),
        "watched_ms_by_protocol": Map::from_iter(by_protocol),
        "qoe": {
            "starts": counts.starts,
            "startup_ms": counts.startup_ms,
            "played_ms": counts.played_ms,
            "stalls": counts.stalls,
            "stalled_ms": counts.stalled_ms,
            "latency_samples": counts.latency_samples,
            "latency_ms": counts.latency_ms,
            "errors": counts.errors,
        },
    })
}

async fn erase(State(state): State<AdminState>, Path(id): Path<String>) -> ApiResult<StatusCode> {
    let user = Id::new(id).map_err(|error| Problem::unprocessable(format!("user: {error}")))?;
    match state.events.erase(user).await {
        Ok(()) => Ok(StatusCode::NO_CONTENT),
        Err(Refusal::Invalid(why)) => Err(Problem::unprocessable(why)),
        Err(refusal) => Err(events::problem(&refusal)),
    }
}
