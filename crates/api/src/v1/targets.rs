//! `/api/v1/rooms/{app}/{name}/targets`: servers that a room's stream is pushed to.
//!
//! In: requests that the guard let through, at any node. Out: a record of the room in the replicated state, which its
//! home follows, and the status of each target as the home tells it. A stream key is taken and never shown again.

use auth::AdminScope::{Read, Rooms};
use axum::{
    Json,
    body::Bytes,
    extract::{Path, State},
};
use http::{HeaderMap, StatusCode};
use origin::{MAX_TARGETS, Target};
use wire::{
    RoomId,
    control::{Record, RecordKind},
};

use super::{ApiResult, Routes, control, json, room_of, router, tasks::Statuses};
use crate::{
    AdminState,
    problem::Problem,
    view::{self, format},
};

/// Longest id of a target, in characters.
const MAX_ID_CHARS: usize = 64;

pub(super) fn routes() -> Routes {
    router!("Restreaming": targets, target, set, remove)
}

/// List a room's restream targets with their status.
#[utoipa::path(get, path = "/rooms/{app}/{name}/targets", security(("bearer" = [Read])),
    responses((status = 200, body = view::Targets)))]
async fn targets(
    State(state): State<AdminState>,
    Path((app, name)): Path<(String, String)>,
) -> ApiResult<Json<view::Targets>> {
    let room = room_of(&app, &name)?;
    Ok(Json(view::Targets { targets: views(&state, &room).await? }))
}

/// Get a restream target.
#[utoipa::path(get, path = "/rooms/{app}/{name}/targets/{id}", security(("bearer" = [Read])),
    params(("id" = format::TargetId, Path)), responses((status = 200, body = view::Target)))]
async fn target(
    State(state): State<AdminState>,
    Path((app, name, id)): Path<(String, String, String)>,
) -> ApiResult<Json<view::Target>> {
    let room = room_of(&app, &name)?;
    let found = views(&state, &room).await?.into_iter().find(|target| target.id == id);
    found.map(Json).ok_or_else(|| unknown(&room, &id))
}

/// Create or replace a restream target.
#[utoipa::path(put, path = "/rooms/{app}/{name}/targets/{id}", security(("bearer" = [Rooms])),
    params(("id" = format::TargetId, Path)), request_body = view::NewTarget,
    responses((status = 200, body = view::Target)))]
async fn set(
    State(state): State<AdminState>,
    Path((app, name, id)): Path<(String, String, String)>,
    headers: HeaderMap,
    body: Bytes,
) -> ApiResult<Json<view::Target>> {
    let room = room_of(&app, &name)?;
    check_id(&id)?;
    let new: view::NewTarget = json(&headers, &body)?;
    let mut target = Target::new(&new.url, new.key.as_deref())
        .map_err(|error| Problem::unprocessable(format!("url: {error}")))?;
    if !new.rendition.as_deref().is_none_or(is_video_rendition) {
        return Err(Problem::unprocessable(
            "rendition: must be the name of a video rendition, such as 720p",
        ));
    }
    if target.is_srt() {
        super::require_v0_3(&state).await?;
    }
    (target.rendition, target.hevc_as_codec_12) = (new.rendition, new.hevc_as_codec_12);
    let (kind, value) = (RecordKind::TARGET, Some(target.to_value()));
    control(state.client.set_record(&room, kind, &id, value, MAX_TARGETS)).await?;
    tracing::info!(%room, target = id, url = target.shown(), "target set by the operator");
    Ok(Json(view_of(id, target, view::TaskStatus::default())))
}

/// Delete a restream target.
#[utoipa::path(delete, path = "/rooms/{app}/{name}/targets/{id}", security(("bearer" = [Rooms])),
    params(("id" = format::TargetId, Path)), responses((status = 204)))]
async fn remove(
    State(state): State<AdminState>,
    Path((app, name, id)): Path<(String, String, String)>,
) -> ApiResult<StatusCode> {
    let room = room_of(&app, &name)?;
    if !records(&state, &room).await?.iter().any(|record| record.id == id) {
        return Err(unknown(&room, &id));
    }
    let kind = RecordKind::TARGET;
    control(state.client.set_record(&room, kind, &id, None, MAX_TARGETS)).await?;
    tracing::info!(%room, target = id, "target removed by the operator");
    Ok(StatusCode::NO_CONTENT)
}

async fn records(state: &AdminState, room: &RoomId) -> ApiResult<Vec<Record>> {
    control(state.client.records(room, RecordKind::TARGET, 0)).await
}

/// The targets of a room with what its home tells of them.
async fn views(state: &AdminState, room: &RoomId) -> ApiResult<Vec<view::Target>> {
    let records = records(state, room).await?;
    let statuses = Statuses::fetch(state, room, RecordKind::TARGET).await?;
    let views = records.iter().filter_map(|record| {
        Some(view_of(record.id.clone(), Target::from_record(record)?, statuses.get(&record.id)))
    });
    // Those of `forward.targets` and of the back-end have no record.
    let of_push = statuses.0.iter().flatten().filter_map(|task| {
        let (id, url) = task.id.split_once(' ')?;
        let (id, url, status) = (id.to_owned(), url.to_owned(), task.clone().into());
        Some(view::Target { id, url, rendition: None, hevc_as_codec_12: false, status })
    });
    Ok(views.chain(of_push).collect())
}

fn view_of(id: String, target: Target, status: view::TaskStatus) -> view::Target {
    let url = target.shown();
    view::Target {
        id,
        url,
        rendition: target.rendition,
        hevc_as_codec_12: target.hevc_as_codec_12,
        status,
    }
}

/// Whether `name` is a size such as `720p`, with a number after it where an encoder has two tracks of that size.
fn is_video_rendition(name: &str) -> bool {
    let Some((lines, rest)) = name.split_once('p') else { return false };
    let is_size = (2..=4).contains(&lines.len())
        && !lines.starts_with('0')
        && lines.bytes().all(|b| b.is_ascii_digit());
    is_size && matches!(rest.as_bytes(), [] | [b'-', b'2'..=b'8'])
}

fn check_id(id: &str) -> ApiResult<()> {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
    if id.len() <= MAX_ID_CHARS && !id.is_empty() && id.chars().all(is_plain) {
        return Ok(());
    }
    let what = format!("a target id must be 1 to {MAX_ID_CHARS} characters from A-Z a-z 0-9 . _ -");
    Err(Problem::bad_request(what))
}

fn unknown(room: &RoomId, id: &str) -> Problem {
    Problem::not_found(format!("room {room} has no target {id:?}")).with_code("unknown_target")
}
