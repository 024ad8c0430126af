//! `/api/v1/rooms/{app}/{name}/playout`: a recording that plays as a live room.

use std::ops::Range;

use auth::AdminScope::{Read, Rooms};
use axum::{
    Json,
    body::Bytes,
    extract::{Path, State},
};
use base::clock::unix_ms;
use http::{HeaderMap, StatusCode};
use recording::names::{ClipId, RecordingId, number};
use recording::playlist;
use wire::RoomId;
use wire::control::{NEVER_EXPIRES, Playout, RecordKind, Source};

use super::recordings::library;
use super::source::{check_limit, stored};
use super::{ApiResult, Routes, control, json, room_of, router, tasks::Statuses};
use crate::{AdminState, problem::Problem, view};

const KIND: RecordKind = RecordKind::SOURCE;
/// Default delay of the start, in which a home opens the room. A playout that is not due is noticed later.
const START_DELAY_MS: u64 = 2_000;
const REPLACEMENT_DELAY_MS: u64 = 6_000;
/// A start that is further away is probably in another unit.
const MAX_DISTANCE_MS: u64 = 366 * 86_400_000;
/// Time for which a playout is kept after its end.
const KEPT_S: u64 = 3_600;

pub(super) fn routes() -> Routes {
    router!("Publishing": show_playout, set_playout, remove_playout)
}

/// Get a room's playout.
#[utoipa::path(get, path = "/rooms/{app}/{name}/playout", security(("bearer" = [Read])),
    responses((status = 200, body = view::Playout)))]
async fn show_playout(
    State(state): State<AdminState>,
    Path((app, name)): Path<(String, String)>,
) -> ApiResult<Json<view::Playout>> {
    let room = room_of(&app, &name)?;
    let playout = playout(&state, &room).await?;
    Ok(view_of(&playout, Statuses::fetch(&state, &room, KIND).await?.get(Source::ID)))
}

/// Play a recording or a clip as a live room, at a set time or in a loop.
#[utoipa::path(put, path = "/rooms/{app}/{name}/playout", security(("bearer" = [Rooms])),
    request_body = view::NewPlayout, responses((status = 200, body = view::Playout)))]
async fn set_playout(
    State(state): State<AdminState>,
    Path((app, name)): Path<(String, String)>,
    headers: HeaderMap,
    body: Bytes,
) -> ApiResult<Json<view::Playout>> {
    let room = room_of(&app, &name)?;
    let view::NewPlayout { recording, start_unix_ms, loops } = json(&headers, &body)?;
    super::require_v0_3(&state).await?;
    let (recording, span_ms, duration_ms) = content(&state, &recording).await?;
    let delay_ms = match stored(&state, &room).await?.as_ref().map(Playout::from_source) {
        Some(None) => {
            let why = format!("room {room} has a pull source; remove it first");
            return Err(Problem::new(StatusCode::CONFLICT, why));
        }
        Some(Some(earlier)) if !earlier.is_due(unix_ms()) => REPLACEMENT_DELAY_MS,
        _ => START_DELAY_MS,
    };
    check_limit(&state, &room).await?;
    let start_unix_ms = start_unix_ms.unwrap_or(unix_ms() + delay_ms);
    let playout =
        Playout { id: rand::random(), recording, span_ms, duration_ms, start_unix_ms, loops };
    if start_unix_ms.abs_diff(unix_ms()) > MAX_DISTANCE_MS {
        return Err(Problem::unprocessable(
            "start_unix_ms: must be within a year of now, in milliseconds",
        ));
    }
    if playout.is_over(unix_ms()) {
        return Err(Problem::unprocessable(
            "start_unix_ms: the playout would be over already; choose a later time",
        ));
    }
    let until_s = playout.end_unix_ms().map_or(NEVER_EXPIRES, |end_ms| end_ms / 1000 + KEPT_S);
    let value = Some(playout.to_source().to_value());
    control(state.client.set_record_until(&room, KIND, Source::ID, value, until_s, 1)).await?;
    tracing::info!(%room, recording = %playout.recording, "playout set by the operator");
    Ok(view_of(&playout, view::TaskStatus::default()))
}

/// Stop or cancel a room's playout.
#[utoipa::path(delete, path = "/rooms/{app}/{name}/playout", security(("bearer" = [Rooms])),
    responses((status = 204)))]
async fn remove_playout(
    State(state): State<AdminState>,
    Path((app, name)): Path<(String, String)>,
) -> ApiResult<StatusCode> {
    let room = room_of(&app, &name)?;
    playout(&state, &room).await?;
    control(state.client.set_record(&room, KIND, Source::ID, None, 1)).await?;
    tracing::info!(%room, "playout removed by the operator");
    Ok(StatusCode::NO_CONTENT)
}

async fn playout(state: &AdminState, room: &RoomId) -> ApiResult<Playout> {
    let playout = stored(state, room).await?.as_ref().and_then(Playout::from_source);
    playout.ok_or_else(|| Problem::not_found(format!("room {room} has no playout")))
}

/// The recording of this name, and the span and playing time of what is stored of it now.
async fn content(state: &AdminState, name: &str) -> ApiResult<(RecordingId, Range<u64>, u64)> {
    let parsed = name.trim().rsplit_once('/').and_then(|(room, last)| {
        let clip = ClipId::parse(last);
        let broadcast = clip.map(|clip| clip.broadcast).or(number(last))?;
        Some((RecordingId::new(&RoomId::parse(room).ok()?, broadcast), clip))
    });
    let why = "recording: must be a room and the ID of a broadcast or a clip, such as live/show/17";
    let (id, clip) = parsed.ok_or_else(|| Problem::unprocessable(why))?;
    let library = library(state)?;
    let recording = library.recording(&id).await?;
    let segments = library.replay(&recording, clip.map(playlist::span_of).transpose()?).await?;
    let (first, last) = segments.first().zip(segments.last()).ok_or(recording::Error::NotFound)?;
    // Program times of neighbouring segments may overlap a little, so the span ends within its own.
    let span_ms =
        first.start_ms.midpoint(first.end_ms())..last.start_ms.midpoint(last.end_ms()) + 1;
    let segments = library.replay(&recording, Some(span_ms.clone())).await?;
    Ok((id, span_ms, playlist::duration_ms(&library.playable(&recording, segments).await)))
}

fn view_of(playout: &Playout, status: view::TaskStatus) -> Json<view::Playout> {
    let (Playout { start_unix_ms, duration_ms, loops, .. }, now_ms) = (playout.clone(), unix_ms());
    let elapsed_ms = now_ms.checked_sub(start_unix_ms).filter(|_| !playout.is_over(now_ms));
    let position_ms = elapsed_ms.and_then(|ms| ms.checked_rem(duration_ms));
    let recording = playout.recording.to_string();
    Json(view::Playout { recording, start_unix_ms, duration_ms, loops, position_ms, status })
}
