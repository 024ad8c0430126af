//! `/api/v1/rooms/{app}/{name}/source`: the server that a room's stream is pulled from.

use auth::AdminScope::{Read, Rooms};
use axum::{
    Json,
    body::Bytes,
    extract::{Path, State},
};
use http::{HeaderMap, StatusCode};
use origin::SourceUrl;
use wire::{
    RoomId,
    control::{MAX_SOURCES, Playout, RecordKind, Source},
};

use super::{ApiResult, Routes, control, json, room_of, router, tasks::Statuses};
use crate::{AdminState, problem::Problem, view};

const KIND: RecordKind = RecordKind::SOURCE;

pub(super) fn routes() -> Routes {
    router!("Publishing": show, set, remove)
}

/// Get a room's pull source.
#[utoipa::path(get, path = "/rooms/{app}/{name}/source", security(("bearer" = [Read])),
    responses((status = 200, body = view::Source)))]
async fn show(
    State(state): State<AdminState>,
    Path((app, name)): Path<(String, String)>,
) -> ApiResult<Json<view::Source>> {
    let room = room_of(&app, &name)?;
    let Source { mode, url } = source(&state, &room).await?;
    let url = SourceUrl::parse(&url).map(|url| url.shown()).unwrap_or_default();
    let status = Statuses::fetch(&state, &room, KIND).await?.get(Source::ID);
    Ok(Json(view::Source { url, mode, status }))
}

/// Pull a room from another server over HTTP-FLV, HLS, RTMP, RTSP or SRT.
#[utoipa::path(put, path = "/rooms/{app}/{name}/source", security(("bearer" = [Rooms])),
    request_body = view::NewSource, responses((status = 200, body = view::Source)))]
async fn set(
    State(state): State<AdminState>,
    Path((app, name)): Path<(String, String)>,
    headers: HeaderMap,
    body: Bytes,
) -> ApiResult<Json<view::Source>> {
    let room = room_of(&app, &name)?;
    let new: view::NewSource = json(&headers, &body)?;
    let url =
        SourceUrl::parse(&new.url).map_err(|why| Problem::unprocessable(format!("url: {why}")))?;
    if matches!(url, SourceUrl::Rtsp(_) | SourceUrl::Srt(_)) {
        super::require_v0_3(&state).await?;
    }
    let url = url.shown();
    let playout = stored(&state, &room).await?.as_ref().and_then(Playout::from_source);
    if playout.is_some_and(|it| !it.is_over(base::clock::unix_ms())) {
        let why = format!("room {room} has a playout; remove it first");
        return Err(Problem::new(StatusCode::CONFLICT, why));
    }
    check_limit(&state, &room).await?;
    let source = Source { mode: new.mode.unwrap_or_default(), url: new.url };
    control(state.client.set_record(&room, KIND, Source::ID, Some(source.to_value()), 1)).await?;
    tracing::info!(%room, url, "source set by the operator");
    Ok(Json(view::Source { url, mode: source.mode, status: view::TaskStatus::default() }))
}

/// Delete a room's pull source.
#[utoipa::path(delete, path = "/rooms/{app}/{name}/source", security(("bearer" = [Rooms])),
    responses((status = 204)))]
async fn remove(
    State(state): State<AdminState>,
    Path((app, name)): Path<(String, String)>,
) -> ApiResult<StatusCode> {
    let room = room_of(&app, &name)?;
    source(&state, &room).await?;
    control(state.client.set_record(&room, KIND, Source::ID, None, 1)).await?;
    tracing::info!(%room, "source removed by the operator");
    Ok(StatusCode::NO_CONTENT)
}

async fn source(state: &AdminState, room: &RoomId) -> ApiResult<Source> {
    let source = stored(state, room).await?.filter(|it| Playout::from_source(it).is_none());
    source.ok_or_else(|| Problem::not_found(format!("room {room} has no source")))
}

/// The room's pull source or playout.
pub(super) async fn stored(state: &AdminState, room: &RoomId) -> ApiResult<Option<Source>> {
    Ok(Source::from_records(&control(state.client.records(room, KIND, 0)).await?))
}

pub(super) async fn check_limit(state: &AdminState, room: &RoomId) -> ApiResult<()> {
    let sources = control(state.client.sources()).await?;
    if sources.len() >= MAX_SOURCES && !sources.contains_key(room) {
        return Err(Problem::unprocessable(format!(
            "the limit of {MAX_SOURCES} rooms with a source has been reached; remove one"
        )));
    }
    Ok(())
}
