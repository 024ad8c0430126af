//! `/api/v1/rooms/{app}/{name}/transcoding`: a room's switch, and the status of each rendition.

use auth::AdminScope::{Read, Rooms};
use axum::{
    Json,
    body::Bytes,
    extract::{Path, State},
};
use http::HeaderMap;
use origin::transcoding::Switch;
use wire::{RoomId, control::RecordKind};

use super::{ApiResult, Routes, control, json, room_of, router, tasks::Statuses};
use crate::{AdminState, view};

const KIND: RecordKind = RecordKind::TRANSCODING;

pub(super) fn routes() -> Routes {
    router!("Transcoding": show, set)
}

/// Get a room's transcoding status and renditions.
#[utoipa::path(get, path = "/rooms/{app}/{name}/transcoding", security(("bearer" = [Read])),
    responses((status = 200, body = view::Transcoding)))]
async fn show(
    State(state): State<AdminState>,
    Path((app, name)): Path<(String, String)>,
) -> ApiResult<Json<view::Transcoding>> {
    let room = room_of(&app, &name)?;
    let records = control(state.client.records(&room, KIND, 0)).await?;
    answer(&state, &room, Switch::from_records(&records)).await
}

/// Enable or disable transcoding for a room.
#[utoipa::path(put, path = "/rooms/{app}/{name}/transcoding", security(("bearer" = [Rooms])),
    request_body = view::NewTranscoding, responses((status = 200, body = view::Transcoding)))]
async fn set(
    State(state): State<AdminState>,
    Path((app, name)): Path<(String, String)>,
    headers: HeaderMap,
    body: Bytes,
) -> ApiResult<Json<view::Transcoding>> {
    let room = room_of(&app, &name)?;
    let view::NewTranscoding { enabled } = json(&headers, &body)?;
    let switch = Switch(enabled);
    control(state.client.set_record(&room, KIND, Switch::ID, switch.to_value(), 1)).await?;
    answer(&state, &room, switch).await
}

async fn answer(
    state: &AdminState,
    room: &RoomId,
    Switch(enabled): Switch,
) -> ApiResult<Json<view::Transcoding>> {
    let tasks = Statuses::fetch(state, room, KIND).await?.0.into_iter().flatten();
    let renditions =
        tasks.map(|task| view::Rendition { name: task.id.clone(), status: task.into() });
    Ok(Json(view::Transcoding { enabled, renditions: renditions.collect() }))
}
