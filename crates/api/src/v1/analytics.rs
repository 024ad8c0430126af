//! `/api/v1/rooms/{app}/{name}/stats` and `/api/v1/users/{id}`: statistics by the minute, and erasure.
//!
//! The node that keeps the event store answers, whichever node is asked; the room need not be active.

use std::collections::BTreeMap;

use auth::AdminScope::{Moderate, Read};
use axum::{
    Json,
    extract::{Path, Query, State, rejection::QueryRejection},
};
use http::StatusCode;
use serde::Serialize;
use utoipa::ToSchema;
use wire::events::{EventFilter, Id, MINUTE_MS, Refusal, RoomCounts, RoomStats};

use super::{ApiResult, Routes, events, next_page, room_of, router};
use crate::{AdminState, problem::Problem, view::format};

pub(super) fn routes() -> Routes {
    router!("Analytics": stats, erase)
}

/// The statistics of a room.
#[derive(Serialize, ToSchema)]
struct Stats {
    /// Room, as `app/name`.
    room: String,
    /// A page of the minutes with activity, oldest first.
    minutes: Vec<StatsMinute>,
    /// Totals of the whole time range.
    totals: StatsTotals,
    /// Joins by location, in the hours that overlap the time range; limited to the top 500.
    locations: Vec<Location>,
    /// Value of `after` for the next page; null on the last page.
    #[schema(required)]
    next: Option<u64>,
}

/// The statistics of one minute.
#[derive(Serialize, ToSchema)]
struct StatsMinute {
    /// Start of the minute, in Unix milliseconds.
    at_ms: u64,
    /// Average number of concurrent viewers.
    online: u64,
    #[serde(flatten)]
    counts: StatsTotals,
}

/// Totals over a time range.
#[derive(Serialize, ToSchema)]
struct StatsTotals {
    /// Viewer sessions started.
    joins: u64,
    /// Viewer sessions ended.
    leaves: u64,
    /// Number of chat messages.
    messages: u64,
    /// Number of likes.
    likes: u64,
    /// Number of gifts.
    gifts: u64,
    /// Total price paid for gifts.
    gift_value: u64,
    /// Watch time, in milliseconds.
    watched_ms: u64,
    /// Watch time by protocol, in milliseconds.
    watched_ms_by_protocol: BTreeMap<String, u64>,
    /// Quality of experience.
    qoe: Qoe,
}

/// Quality of experience, as reported by players.
#[derive(Serialize, ToSchema)]
struct Qoe {
    /// Number of playback starts.
    starts: u64,
    /// Sum of their startup times, in milliseconds.
    startup_ms: u64,
    /// Time spent playing, in milliseconds.
    played_ms: u64,
    /// Number of stalls.
    stalls: u64,
    /// Time spent stalled, in milliseconds.
    stalled_ms: u64,
    /// Number of latency measurements.
    latency_samples: u64,
    /// Sum of those measurements, in milliseconds.
    latency_ms: u64,
    /// Number of playback failures.
    errors: u64,
}

/// Joins from one location.
#[derive(Serialize, ToSchema)]
struct Location {
    /// ISO 3166-1 country code.
    country: String,
    /// English name of the province, or empty.
    province: String,
    /// Viewer sessions started.
    joins: u64,
}

/// Get a room's viewers, watch time, chat, gifts and quality of experience per minute.
#[utoipa::path(get, path = "/rooms/{app}/{name}/stats", security(("bearer" = [Read])),
    params(events::EventQuery, super::Page, ("after" = Option<format::Unsigned>, Query)),
    responses((status = 200, body = Stats)))]
async fn stats(
    State(state): State<AdminState>,
    Path((app, name)): Path<(String, String)>,
    query: Result<Query<events::EventQuery>, QueryRejection>,
) -> ApiResult<Json<Stats>> {
    let (room, query) = (room_of(&app, &name)?, events::event_query(query)?);
    let after = query.after.as_deref().map(str::parse).transpose();
    let after = after.map_err(|_| {
        Problem::bad_request(
            "invalid pagination cursor; pass the `next` value of the previous page",
        )
    })?;
    let (span, limit) =
        (EventFilter { room: Some(room.clone()), ..events::span(&query)? }, events::limit(&query)?);
    let found = state.events.stats(span, after, limit).await;
    let RoomStats { minutes, totals, locations } =
        found.map_err(|refusal| events::problem(&refusal))?;
    let locations = locations.iter().map(|(place, joins)| Location {
        country: place.country.to_string(),
        province: place.province.to_string(),
        joins: *joins,
    });
    Ok(Json(Stats {
        room: room.to_string(),
        minutes: minutes.iter().map(minute_view).collect(),
        totals: counts_view(totals),
        locations: locations.collect(),
        next: next_page(&minutes, limit, |(at_ms, _)| *at_ms),
    }))
}

fn minute_view(&(at_ms, counts): &(u64, RoomCounts)) -> StatsMinute {
    let counts = counts_view(counts);
    StatsMinute { at_ms, online: (counts.watched_ms + MINUTE_MS / 2) / MINUTE_MS, counts }
}

fn counts_view(counts: RoomCounts) -> StatsTotals {
    let by_protocol = counts.by_protocol().map(|(protocol, ms)| (protocol.name().to_owned(), ms));
    StatsTotals {
        joins: counts.joins,
        leaves: counts.leaves,
        messages: counts.messages,
        likes: counts.likes,
        gifts: counts.gifts,
        gift_value: counts.gift_value,
        watched_ms: counts.watched_ms(),
        watched_ms_by_protocol: by_protocol.collect(),
        qoe: Qoe {
            starts: counts.starts,
            startup_ms: counts.startup_ms,
            played_ms: counts.played_ms,
            stalls: counts.stalls,
            stalled_ms: counts.stalled_ms,
            latency_samples: counts.latency_samples,
            latency_ms: counts.latency_ms,
            errors: counts.errors,
        },
    }
}

/// Erase a user from the event store, open rooms, exports and chat replays.
#[utoipa::path(delete, path = "/users/{id}", security(("bearer" = [Moderate])),
    params(("id" = format::Id, Path)), responses((status = 204)))]
async fn erase(State(state): State<AdminState>, Path(id): Path<String>) -> ApiResult<StatusCode> {
    let user = Id::new(id).map_err(|error| Problem::unprocessable(format!("user: {error}")))?;
    if let Some(library) = &state.library {
        let not_copied = |error| {
            Problem::unavailable(format!(
                "chat under legal hold could not be copied first: {error}"
            ))
        };
        recording::chat::preserve_all(library).await.map_err(not_copied)?;
    }
    match state.events.erase(user.clone()).await {
        // After the store, from which a room that opens meanwhile reads its last messages.
        Ok(()) => match state.node_api.erase_user(&state.client, user.as_str()).await {
            Ok(()) => Ok(StatusCode::NO_CONTENT),
            Err(error) => Err(Problem::unavailable(format!(
                "not erased from all rooms: {error}; repeat the request"
            ))),
        },
        Err(Refusal::Invalid(why)) => Err(Problem::unprocessable(why)),
        Err(refusal) => Err(events::problem(&refusal)),
    }
}
