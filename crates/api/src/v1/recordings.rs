//! Recordings: lists, labels, legal holds and erasure. [`settings`] has those of rooms, [`content`] what staff read,
//! [`archive`] the audit trail and the catalog.
//!
//! In: requests that the guard let through, at any node that has the store. Out: JSON of [`view`].

mod archive;
mod content;
mod settings;

use std::{sync::Arc, time::Duration};

use auth::AdminScope::{Cluster, Read, Rooms};
use axum::{
    Extension, Json,
    body::Bytes,
    extract::{Path, Query, State, rejection::QueryRejection},
    response::{IntoResponse, Response},
};
use base::clock;
use config::timestamp;
use http::{HeaderMap, StatusCode};
use recording::{
    Error, audit,
    changes::{self, Change},
    deletion,
    labels::{Act, MAX_TITLE_CHARS},
    library::Library,
    names::{RecordingId, number},
    visibility::Visibility,
};
use serde::Deserialize;
use utoipa::IntoParams;
use wire::{
    RoomId,
    events::{CatalogFilter, Name},
    node_api::RoomState,
};

use super::{
    ApiResult, Page, Routes, control, json, limit, pushes, require_finished, room_id, room_of,
    router,
};
use crate::{
    AdminState, CONTROL_TIMEOUT,
    guard::Principal,
    problem::Problem,
    view::{self, format},
};

/// Time for which a caller waits for the objects of an erased recording to be gone.
const ERASURE_WAIT: Duration = Duration::from_secs(10);

type RecordingPath = Path<(String, String, String)>;

pub(super) fn routes() -> Routes {
    router!("Recordings": list, show, update_recording, erase, hold, release)
        .merge(settings::routes())
        .merge(content::routes())
        .merge(archive::routes())
}

/// Selects recordings.
#[derive(Debug, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
struct ListQuery {
    /// Maximum number of items.
    #[param(value_type = Option<format::Limit>)]
    limit: Option<u16>,
    #[param(value_type = Option<format::RoomName>)]
    room: Option<String>,
    #[param(value_type = Option<format::RecordingCursor>)]
    after: Option<String>,
    /// Only recordings that end at or after this time.
    #[param(value_type = Option<format::Time>)]
    since: Option<String>,
    /// Only recordings that start before this time.
    #[param(value_type = Option<format::Time>)]
    until: Option<String>,
    /// Only recordings whose title contains this text; case-insensitive.
    #[param(value_type = Option<format::Title>)]
    title: Option<String>,
    /// Only recordings under legal hold.
    hold: Option<bool>,
    /// Only recordings with lost media, including broadcasts that were lost entirely.
    incomplete: Option<bool>,
}

/// List recordings, at most 25 per page.
#[utoipa::path(get, path = "/recordings", security(("bearer" = [Read])), params(ListQuery),
    responses((status = 200, body = view::Recordings)))]
async fn list(
    State(state): State<AdminState>,
    wanted: Result<Query<ListQuery>, QueryRejection>,
) -> ApiResult<Json<view::Recordings>> {
    let wanted = query(wanted)?;
    let limit = limit(&Page { after: None, limit: wanted.limit, room: None })?;
    let after = wanted.after.as_deref().map(|after| {
        let (room, broadcast) = after.rsplit_once('/').unwrap_or_default();
        recording_id(&room_id(room)?, broadcast)
    });
    let time = |text: &str| timestamp::parse(text, clock::unix_ms()).map_err(Problem::bad_request);
    let filter = CatalogFilter {
        room: wanted.room.as_deref().map(room_id).transpose()?,
        since_ms: wanted.since.as_deref().map(time).transpose()?.unwrap_or(0),
        until_ms: wanted.until.as_deref().map(time).transpose()?,
        is_held: wanted.hold.unwrap_or(false),
        is_incomplete: wanted.incomplete.unwrap_or(false),
        title: Name::clip(&title(wanted.title.unwrap_or_default())?.to_lowercase()),
    };
    let (after, library) = (after.transpose()?, library(&state)?);
    let (found, policy) = (library.list(filter, after, limit).await?, library.policy());
    let recordings =
        found.items.into_iter().map(|item| view::Recording::new(item, &policy)).collect();
    Ok(Json(view::Recordings { recordings, next: found.next.map(|id| id.to_string()) }))
}

/// Get a recording.
#[utoipa::path(get, path = "/rooms/{app}/{name}/recordings/{broadcast}", security(("bearer" = [Read])),
    params(("broadcast" = format::BroadcastId, Path)), responses((status = 200, body = view::Recording)))]
async fn show(
    State(state): State<AdminState>,
    path: RecordingPath,
) -> ApiResult<Json<view::Recording>> {
    let (id, library) = (id_of(path)?, library(&state)?);
    Ok(Json(view::Recording::new(library.item(&id).await?, &library.policy())))
}

/// Set the title or the visibility of a recording.
#[utoipa::path(patch, path = "/rooms/{app}/{name}/recordings/{broadcast}", security(("bearer" = [Rooms])),
    params(("broadcast" = format::BroadcastId, Path)), request_body = view::RecordingChange,
    responses((status = 200, body = view::Recording)))]
async fn update_recording(
    State(state): State<AdminState>,
    Extension(caller): Extension<Principal>,
    path: RecordingPath,
    headers: HeaderMap,
    body: Bytes,
) -> ApiResult<Json<view::Recording>> {
    let (id, change): (_, view::RecordingChange) = (id_of(path)?, json(&headers, &body)?);
    let title = match change.title.map(title).transpose()? {
        None => Change::Keep,
        Some(title) if title.is_empty() => Change::Reset,
        Some(title) => Change::Set(title),
    };
    let (act, library) = (act(&caller, change.reason)?, library(&state)?);
    let visibility = visibility_change(&state, change.visibility.as_deref())?;
    // An earlier release would leave the title behind when it deletes the recording.
    require_upgrade(&state)?;
    let item = changes::update(library, &id, title, visibility, act).await?;
    Ok(Json(view::Recording::new(item, &library.policy())))
}

/// The reason for a change whose request has no body.
#[derive(Debug, Default, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
struct ReasonQuery {
    /// Reason to record in the audit trail.
    #[param(value_type = Option<format::Reason>)]
    reason: Option<String>,
}

/// Delete a recording with its chat and clips.
///
/// The recording is hidden immediately. Status 202 means that some objects remain: the sweeper deletes them later, and
/// retries locked objects.
#[utoipa::path(delete, path = "/rooms/{app}/{name}/recordings/{broadcast}", security(("bearer" = [Rooms])),
    params(("broadcast" = format::BroadcastId, Path), ReasonQuery),
    responses((status = 204), (status = 202, body = view::PendingErasure)))]
async fn erase(
    State(state): State<AdminState>,
    Extension(caller): Extension<Principal>,
    path: RecordingPath,
    reason: Result<Query<ReasonQuery>, QueryRejection>,
) -> ApiResult<Response> {
    let (id, act, library) = (id_of(path)?, act(&caller, query(reason)?.reason)?, library(&state)?);
    if is_live(&state, &id).await? {
        return Err(Problem::new(
            StatusCode::CONFLICT,
            "the broadcast has not ended; stop the stream first",
        ));
    }
    deletion::erase(library, &id, act).await?;
    tracing::info!(recording = %id, "recording erased by the operator");
    let finished = tokio::time::timeout(
        ERASURE_WAIT,
        deletion::finish(library.store(), &id, clock::unix_ms()),
    );
    let locked_versions = match finished.await.ok().transpose()? {
        Some(remains) if remains.locked_versions == 0 => {
            return Ok(StatusCode::NO_CONTENT.into_response());
        }
        remains => remains.map_or(0, |remains| remains.locked_versions),
    };
    Ok((StatusCode::ACCEPTED, Json(view::PendingErasure { locked_versions })).into_response())
}

/// Place a legal hold on a recording and its chat.
#[utoipa::path(put, path = "/rooms/{app}/{name}/recordings/{broadcast}/hold", security(("bearer" = [Rooms])),
    params(("broadcast" = format::BroadcastId, Path), ReasonQuery), responses((status = 200, body = view::Recording)))]
async fn hold(
    State(state): State<AdminState>,
    Extension(caller): Extension<Principal>,
    path: RecordingPath,
    reason: Result<Query<ReasonQuery>, QueryRejection>,
    body: Bytes,
) -> ApiResult<Json<view::Recording>> {
    // Any body is accepted, as in earlier releases. One with a reason must not lose it.
    let in_body = serde_json::from_slice::<ReasonQuery>(&body).unwrap_or_default().reason;
    let (id, act, library) =
        (id_of(path)?, act(&caller, query(reason)?.reason.or(in_body))?, library(&state)?);
    Ok(Json(view::Recording::new(changes::hold(library, &id, act).await?, &library.policy())))
}

/// Release a legal hold.
#[utoipa::path(delete, path = "/rooms/{app}/{name}/recordings/{broadcast}/hold",
    security(("bearer" = [Cluster])), params(("broadcast" = format::BroadcastId, Path), ReasonQuery),
    responses((status = 204)))]
async fn release(
    State(state): State<AdminState>,
    Extension(caller): Extension<Principal>,
    path: RecordingPath,
    reason: Result<Query<ReasonQuery>, QueryRejection>,
) -> ApiResult<StatusCode> {
    let (id, act) = (id_of(path)?, act(&caller, query(reason)?.reason)?);
    changes::release(library(&state)?, &id, act).await?;
    Ok(StatusCode::NO_CONTENT)
}

fn title(text: String) -> ApiResult<String> {
    match text.chars().count() > MAX_TITLE_CHARS || text.chars().any(char::is_control) {
        true => Err(Problem::bad_request(format!(
            "title: must be at most {MAX_TITLE_CHARS} characters, without control characters"
        ))),
        false => Ok(text),
    }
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
    let broadcast = number(broadcast)
        .ok_or_else(|| Problem::bad_request("the broadcast id must be a number"))?;
    Ok(RecordingId::new(room, broadcast))
}

fn query<T>(query: Result<Query<T>, QueryRejection>) -> ApiResult<T> {
    query.map(|Query(query)| query).map_err(|error| Problem::bad_request(error.body_text()))
}

fn act(caller: &Principal, reason: Option<String>) -> ApiResult<Act> {
    reason.as_deref().map(pushes::check_reason).transpose()?;
    Ok(Act {
        at_ms: clock::unix_ms(),
        by: caller.name.clone(),
        reason: reason.filter(|it| !it.is_empty()),
    })
}

/// Writes a change of cluster-wide recording settings to the audit trail. The change stands if that fails.
pub(super) async fn audit_settings(state: &AdminState, caller: &Principal, changes: &[String]) {
    let own = changes
        .iter()
        .filter(|change| change.starts_with("record."))
        .filter_map(|it| it.split_once('='));
    let detail: serde_json::Map<_, _> =
        own.map(|(key, value)| (key.to_owned(), value.into())).collect();
    if let (Some(library), Ok(act), false) = (&state.library, act(caller, None), detail.is_empty())
    {
        let entry = audit::Entry::new("settings", None, act, detail.into());
        let written =
            tokio::time::timeout(CONTROL_TIMEOUT, audit::write(library.store(), None, &entry))
                .await;
        if !matches!(written, Ok(Ok(()))) {
            tracing::warn!("change of recording settings not written to the audit trail");
        }
    }
}

fn visibility_change(state: &AdminState, name: Option<&str>) -> ApiResult<Change<Visibility>> {
    let change = match name {
        None => return Ok(Change::Keep),
        Some("inherit") => Change::Reset,
        Some(name) => Change::Set(Visibility::parse(name).ok_or_else(|| {
            Problem::bad_request("visibility: must be public, private or inherit")
        })?),
    };
    // An edge of an earlier release would go on serving it.
    require_upgrade(state).map(|()| change)
}

fn require_upgrade(state: &AdminState) -> ApiResult<()> {
    let facts = state.client.facts().borrow().clone();
    require_finished(
        &*facts.ok_or_else(|| Problem::unavailable("this node has not joined the cluster yet"))?,
    )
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
