//! Recordings: lists, settings of rooms, clips, legal holds and erasure.
//!
//! In: requests that the guard let through, at any node that has the store. Out: JSON of [`view`].

use std::sync::Arc;

use auth::AdminScope::{Cluster, Read, Rooms};
use axum::{
    Json,
    body::Bytes,
    extract::{Path, Query, State, rejection::QueryRejection},
};
use base::clock;
use http::{HeaderMap, StatusCode};
use recording::{
    Error, deletion,
    index::Index,
    library::{Library, Summary},
    names::{ClipId, RecordingId, number},
    playlist, settings,
};
use wire::{RoomId, node_api::RoomState};

use super::{ApiResult, Page, Routes, control, json, limit, page, room_id, room_of, router};
use crate::{
    AdminState,
    problem::Problem,
    view::{self, format},
};

/// Time by which the store may be behind a live broadcast; edges have the rest of a clip in their live window.
const STORE_LAG_MS: u64 = 20_000;

type RoomPath = Path<(String, String)>;
type RecordingPath = Path<(String, String, String)>;

pub(super) fn routes() -> Routes {
    router!("Recordings": list, show_settings, set, reset, show, erase, hold, release, clip)
}

/// List recordings, at most 25 per page.
#[utoipa::path(get, path = "/recordings", security(("bearer" = [Read])),
    params(Page, ("room" = Option<format::RoomName>, Query),
    ("after" = Option<format::RecordingCursor>, Query)), responses((status = 200, body = view::Recordings)))]
async fn list(
    State(state): State<AdminState>,
    query: Result<Query<Page>, QueryRejection>,
) -> ApiResult<Json<view::Recordings>> {
    let page = page(query)?;
    let (room, limit) = (page.room.as_deref().map(room_id).transpose()?, limit(&page)?);
    let after = page.after.as_deref().map(|after| {
        let (room, broadcast) = after.rsplit_once('/').unwrap_or_default();
        recording_id(&room_id(room)?, broadcast)
    });
    let after = after.transpose()?;
    let found = library(&state)?.list(room.as_ref(), after.as_ref(), limit.into()).await?;
    let recordings = found.recordings.into_iter().map(recording_view).collect();
    Ok(Json(view::Recordings { recordings, next: found.next.map(|id| id.to_string()) }))
}

/// Get a room's recording settings.
#[utoipa::path(get, path = "/rooms/{app}/{name}/recording", security(("bearer" = [Read])),
    responses((status = 200, body = view::RecordingSettings)))]
async fn show_settings(
    State(state): State<AdminState>,
    Path((app, name)): RoomPath,
) -> ApiResult<Json<view::RecordingSettings>> {
    let (room, library) = (room_of(&app, &name)?, library(&state)?);
    let enabled = control(library.policy().records(&state.client, &room, 0)).await?;
    let retention_s = library.policy().retention(library.store(), &room).await?.as_secs();
    Ok(Json(view::RecordingSettings { enabled, retention_s }))
}

/// Start or stop recording a room, or set its retention.
#[utoipa::path(put, path = "/rooms/{app}/{name}/recording", security(("bearer" = [Rooms])),
    request_body = view::NewRecordingSettings, responses((status = 200, body = view::RecordingSettings)))]
async fn set(
    State(state): State<AdminState>,
    Path((app, name)): RoomPath,
    headers: HeaderMap,
    body: Bytes,
) -> ApiResult<Json<view::RecordingSettings>> {
    let room = room_of(&app, &name)?;
    let view::NewRecordingSettings { enabled, retention_s } = json(&headers, &body)?;
    let store = library(&state)?.store();
    if enabled.is_some() {
        control(settings::set_enabled(&state.client, &room, enabled)).await?;
    }
    if retention_s.is_some() {
        settings::set_retention(store, &room, retention_s).await?;
    }
    show_settings(State(state), Path((app, name))).await
}

/// Reset a room's recording settings to the configured defaults.
#[utoipa::path(delete, path = "/rooms/{app}/{name}/recording", security(("bearer" = [Rooms])),
    responses((status = 204)))]
async fn reset(
    State(state): State<AdminState>,
    Path((app, name)): RoomPath,
) -> ApiResult<StatusCode> {
    let (room, store) = (room_of(&app, &name)?, library(&state)?.store());
    control(settings::set_enabled(&state.client, &room, None)).await?;
    settings::set_retention(store, &room, None).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Get a recording.
#[utoipa::path(get, path = "/rooms/{app}/{name}/recordings/{broadcast}", security(("bearer" = [Read])),
    params(("broadcast" = format::BroadcastId, Path)), responses((status = 200, body = view::Recording)))]
async fn show(
    State(state): State<AdminState>,
    path: RecordingPath,
) -> ApiResult<Json<view::Recording>> {
    let id = id_of(path)?;
    // Not from the cache: a caller sees its own changes.
    let index = Index::load(library(&state)?.store(), &id, None).await?;
    Ok(Json(recording_view(Summary::of(&index))))
}

/// Delete a recording and its clips.
#[utoipa::path(delete, path = "/rooms/{app}/{name}/recordings/{broadcast}", security(("bearer" = [Rooms])),
    params(("broadcast" = format::BroadcastId, Path)), responses((status = 204)))]
async fn erase(State(state): State<AdminState>, path: RecordingPath) -> ApiResult<StatusCode> {
    let (id, store) = (id_of(path)?, library(&state)?.store());
    if is_live(&state, &id).await? {
        return Err(Problem::new(
            StatusCode::CONFLICT,
            "the broadcast is not over; stop its push first",
        ));
    }
    deletion::erase(store, &id, clock::unix_ms()).await?;
    tracing::info!(recording = %id, "recording erased by the operator");
    Ok(StatusCode::NO_CONTENT)
}

/// Place a legal hold on a recording.
#[utoipa::path(put, path = "/rooms/{app}/{name}/recordings/{broadcast}/hold", security(("bearer" = [Rooms])),
    params(("broadcast" = format::BroadcastId, Path)), responses((status = 200, body = view::Recording)))]
async fn hold(
    State(state): State<AdminState>,
    path: RecordingPath,
) -> ApiResult<Json<view::Recording>> {
    let id = id_of(Path(path.0.clone()))?;
    deletion::set_hold(library(&state)?.store(), &id, true, clock::unix_ms()).await?;
    show(State(state), path).await
}

/// Release a legal hold.
#[utoipa::path(delete, path = "/rooms/{app}/{name}/recordings/{broadcast}/hold",
    security(("bearer" = [Cluster])), params(("broadcast" = format::BroadcastId, Path)),
    responses((status = 204)))]
async fn release(State(state): State<AdminState>, path: RecordingPath) -> ApiResult<StatusCode> {
    let id = id_of(path)?;
    deletion::set_hold(library(&state)?.store(), &id, false, clock::unix_ms()).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Create a clip of a recording, as an HLS playlist and an MP4 file.
#[utoipa::path(post, path = "/rooms/{app}/{name}/recordings/{broadcast}/clips", security(("bearer" = [Rooms])),
    params(("broadcast" = format::BroadcastId, Path)), request_body = view::NewClip,
    responses((status = 200, body = view::Clip)))]
async fn clip(
    State(state): State<AdminState>,
    path: RecordingPath,
    headers: HeaderMap,
    body: Bytes,
) -> ApiResult<Json<view::Clip>> {
    let id = id_of(path)?;
    let view::NewClip { start_unix_ms: start_ms, duration_ms } = json(&headers, &body)?;
    let clip = ClipId { broadcast: id.broadcast, start_ms, duration_ms };
    let index = library(&state)?.index(&id).await?;
    let std::ops::Range { start, end } = index.span_ms();
    let is_recent = (end..clock::unix_ms().min(end + STORE_LAG_MS)).contains(&start_ms);
    match playlist::clip(&index.segments, clip) {
        Ok(_) => {}
        Err(Error::NotFound) if is_recent && is_live(&state, &id).await? => {}
        Err(Error::NotFound) => {
            return Err(Problem::unprocessable(format!(
                "nothing is recorded in this span; the recording is from {start} to {end}"
            )));
        }
        Err(error) => return Err(error.into()),
    }
    let path = format!("/{}/clips/{clip}", id.room);
    Ok(Json(view::Clip {
        id: clip.to_string(),
        playlist: format!("{path}.m3u8"),
        mp4: format!("{path}.mp4"),
    }))
}

/// Whether the broadcast has a publisher or waits for one.
async fn is_live(state: &AdminState, id: &RecordingId) -> ApiResult<bool> {
    let placement = control(state.client.locate(&id.room)).await?.placement;
    let grant = placement.filter(|grant| grant.generation == id.broadcast);
    let reports = state.node_api.rooms(grant.as_slice()).await;
    Ok(reports.iter().flatten().any(|report| report.facts.state != RoomState::Idle))
}

pub(super) fn library(state: &AdminState) -> ApiResult<&Arc<Library>> {
    state.library.as_ref().ok_or_else(|| {
        Problem::new(StatusCode::CONFLICT, "recording is off on this node; set record.store")
            .with_code("not_configured")
    })
}

fn id_of(Path((app, name, broadcast)): RecordingPath) -> ApiResult<RecordingId> {
    recording_id(&room_of(&app, &name)?, &broadcast)
}

fn recording_id(room: &RoomId, broadcast: &str) -> ApiResult<RecordingId> {
    let broadcast =
        number(broadcast).ok_or_else(|| Problem::bad_request("a broadcast is a number"))?;
    Ok(RecordingId::new(room, broadcast))
}

fn recording_view(summary: Summary) -> view::Recording {
    let Summary { id: RecordingId { room, broadcast }, span_ms, duration_ms, bytes, gaps, is_held } =
        summary;
    view::Recording {
        playlist: format!("/{room}/replay/{broadcast}.m3u8"),
        room: room.to_string(),
        broadcast,
        start_unix_ms: span_ms.start,
        end_unix_ms: span_ms.end,
        duration_ms,
        bytes,
        gaps,
        hold: is_held,
    }
}

impl From<Error> for Problem {
    fn from(error: Error) -> Self {
        match error {
            Error::NotFound => Self::not_found("no such recording").with_code("unknown_recording"),
            Error::Held => {
                Self::new(StatusCode::CONFLICT, error.to_string()).with_code("legal_hold")
            }
            Error::Invalid(why) => Self::unprocessable(why),
            _ => Self::unavailable(format!("record.store: {error}")),
        }
    }
}
