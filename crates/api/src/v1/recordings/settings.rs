//! The recording settings of rooms, and what a retention would delete.

use std::time::Duration;

use auth::AdminScope::{Read, Rooms};
use axum::{
    Extension, Json,
    body::Bytes,
    extract::{Path, Query, State, rejection::QueryRejection},
};
use base::clock;
use http::{HeaderMap, StatusCode};
use recording::{
    changes::{self, Change},
    settings,
    visibility::Settings,
};
use serde::Deserialize;
use utoipa::IntoParams;

use super::{act, library, query, visibility_change};
use crate::{
    AdminState,
    guard::Principal,
    problem::Problem,
    v1::{ApiResult, Routes, control, json, room_id, room_of, router},
    view::{self, format},
};

type RoomPath = Path<(String, String)>;

pub(super) fn routes() -> Routes {
    router!("Recordings": show_settings, set, reset, preview_retention)
}

/// Get a room's recording settings.
#[utoipa::path(get, path = "/rooms/{app}/{name}/recording", security(("bearer" = [Read])),
    responses((status = 200, body = view::RecordingSettings)))]
async fn show_settings(
    State(state): State<AdminState>,
    Path((app, name)): RoomPath,
) -> ApiResult<Json<view::RecordingSettings>> {
    let (room, library) = (room_of(&app, &name)?, library(&state)?);
    let (policy, store) = (library.policy(), library.store());
    let enabled = control(policy.records(&state.client, &room, 0)).await?;
    let retention_s = policy.retention(store, &room).await?.as_secs();
    let visibility = Settings::read(store, &room).await?.of(&policy, &room, None).name().to_owned();
    Ok(Json(view::RecordingSettings { enabled, retention_s, visibility }))
}

/// Start or stop recording a room, or set its retention or visibility.
#[utoipa::path(put, path = "/rooms/{app}/{name}/recording", security(("bearer" = [Rooms])),
    request_body = view::NewRecordingSettings, responses((status = 200, body = view::RecordingSettings)))]
async fn set(
    State(state): State<AdminState>,
    Extension(caller): Extension<Principal>,
    Path((app, name)): RoomPath,
    headers: HeaderMap,
    body: Bytes,
) -> ApiResult<Json<view::RecordingSettings>> {
    let room = room_of(&app, &name)?;
    let view::NewRecordingSettings { enabled, retention_s, visibility, reason } =
        json(&headers, &body)?;
    let (library, act) = (library(&state)?, act(&caller, reason)?);
    let visibility = visibility_change(&state, visibility.as_deref())?;
    // Before the switch: a room that is switched on as private must not be public for a moment.
    if visibility != Change::Keep {
        changes::set_room(library, &room, Change::Keep, visibility, act.clone()).await?;
    }
    if enabled.is_some() {
        control(settings::set_enabled(&state.client, &library.policy(), &room, enabled)).await?;
    }
    if let Some(seconds) = retention_s {
        changes::set_room(library, &room, Change::Set(seconds), Change::Keep, act).await?;
    }
    show_settings(State(state), Path((app, name))).await
}

/// Reset a room's `enabled` and retention settings to the configured defaults. Its visibility is unchanged.
#[utoipa::path(delete, path = "/rooms/{app}/{name}/recording", security(("bearer" = [Rooms])),
    responses((status = 204)))]
async fn reset(
    State(state): State<AdminState>,
    Extension(caller): Extension<Principal>,
    Path((app, name)): RoomPath,
) -> ApiResult<StatusCode> {
    let (room, library) = (room_of(&app, &name)?, library(&state)?);
    control(settings::set_enabled(&state.client, &library.policy(), &room, None)).await?;
    changes::set_room(library, &room, Change::Reset, Change::Keep, act(&caller, None)?).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// A retention change to preview. Omitted settings keep their current values.
#[derive(Debug, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
struct PreviewQuery {
    /// The room whose retention to preview. If omitted, the cluster-wide rules are previewed.
    #[param(value_type = Option<format::RoomName>)]
    room: Option<String>,
    /// Retention of the room, in seconds; by default that of its app. Without a room, the value of `record.retention`.
    #[param(value_type = Option<format::Unsigned>)]
    retention_s: Option<u64>,
    /// Value of `record.app_retention`, such as `shop=90d,live=7d`.
    #[param(value_type = Option<format::AppRetention>)]
    app_retention: Option<String>,
}

/// Count the recordings that a retention change would delete or trim now.
#[utoipa::path(get, path = "/recordings/expiring", security(("bearer" = [Read])), params(PreviewQuery),
    responses((status = 200, body = view::ExpiringRecordings)))]
async fn preview_retention(
    State(state): State<AdminState>,
    wanted: Result<Query<PreviewQuery>, QueryRejection>,
) -> ApiResult<Json<view::ExpiringRecordings>> {
    let PreviewQuery { room, retention_s, app_retention } = query(wanted)?;
    let (room, retention) =
        (room.as_deref().map(room_id).transpose()?, retention_s.map(Duration::from_secs));
    let library = library(&state)?;
    let mut policy = (*library.policy()).clone();
    if let Some(text) = app_retention {
        policy.app_retention =
            config::record::app_retention(&text).map_err(Problem::bad_request)?;
    }
    let room = room.as_ref().map(|room| (room, policy.of_room(retention, room)));
    policy.retention = retention.unwrap_or(policy.retention);
    let sum = library.catalog().preview(&policy, room, clock::unix_ms()).await?;
    Ok(Json(view::ExpiringRecordings { recordings: sum.count, bytes: sum.bytes }))
}
