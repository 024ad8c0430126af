//! `/api/v1/rooms/{app}/{name}/push` and `/api/v1/forbidden`: pushes ended, forbidden, allowed again.
//!
//! In: requests that the guard let through, at any node. Out: a denial in the replicated state, of which every
//! node hears by its watch, and the end of the push at the room's home, wherever that is.

use auth::AdminScope::{Read, Rooms};
use axum::{
    Json,
    body::Bytes,
    extract::{Path, Query, State, rejection::QueryRejection},
};
use base::clock;
use http::{HeaderMap, HeaderName, HeaderValue, StatusCode, header};
use wire::{
    RoomId,
    control::{Denial, DenialTarget, MAX_DENIAL_BYTES, NEVER_EXPIRES, RoomRule},
};

use super::{
    ApiResult, Page, Routes, condition, control, limit, next_page, not_active, optional_json, page,
    room_id, room_of, router, visibility,
};
use crate::{
    AdminState,
    problem::Problem,
    view::{self, format},
};

pub(super) fn routes() -> Routes {
    router!("Publishing": push, stop, kick, forbid, resume, all_forbidden)
}

/// Get a room's publishing ban.
#[utoipa::path(get, path = "/rooms/{app}/{name}/push", security(("bearer" = [Read])),
    responses((status = 200, body = view::Push, headers(("ETag" = String)))))]
async fn push(
    State(state): State<AdminState>,
    Path((app, name)): Path<(String, String)>,
) -> ApiResult<([(HeaderName, HeaderValue); 1], Json<view::Push>)> {
    let room = room_of(&app, &name)?;
    let denial = active_denial(&state, &room);
    let forbidden = denial.as_ref().map(|denial| forbidden_view(&state, &room, denial));
    let tag = (header::ETAG, condition::of_denial(denial.as_ref()));
    Ok(([tag], Json(view::Push { room: room.to_string(), forbidden })))
}

/// End a room's stream immediately. The publisher may reconnect.
#[utoipa::path(post, path = "/rooms/{app}/{name}/push/stop", security(("bearer" = [Rooms])),
    responses((status = 204)))]
async fn stop(
    State(state): State<AdminState>,
    Path((app, name)): Path<(String, String)>,
) -> ApiResult<StatusCode> {
    let room = room_of(&app, &name)?;
    if end_stream(&state, &room, "ended by the operator").await? {
        Ok(StatusCode::NO_CONTENT)
    } else {
        Err(not_active(&room))
    }
}

/// End a room's stream; an alias of `push/stop`.
#[utoipa::path(post, path = "/rooms/{app}/{name}/kick", security(("bearer" = [Rooms])),
    responses((status = 204)))]
async fn kick(state: State<AdminState>, path: Path<(String, String)>) -> ApiResult<StatusCode> {
    stop(state, path).await
}

/// End a room's stream and ban publishing, temporarily or permanently.
#[utoipa::path(post, path = "/rooms/{app}/{name}/push/forbid", security(("bearer" = [Rooms])),
    params(("If-Match", Header)), request_body = Option<view::NewForbidden>,
    responses((status = 200, body = view::Forbidden)))]
async fn forbid(
    State(state): State<AdminState>,
    Path((app, name)): Path<(String, String)>,
    headers: HeaderMap,
    body: Bytes,
) -> ApiResult<Json<view::Forbidden>> {
    let room = room_of(&app, &name)?;
    let new: view::NewForbidden = optional_json(&headers, &body)?;
    state.client.clock_checked().await;
    let now_s = clock::unix_s();
    let until_unix_s = match (new.seconds, new.until_unix_s) {
        (Some(_), Some(_)) => {
            return Err(Problem::unprocessable("specify seconds or until_unix_s, not both"));
        }
        (Some(0), None) => return Err(Problem::bad_request("seconds: must be at least 1")),
        (Some(seconds), None) => now_s.saturating_add(seconds),
        (None, Some(until)) if until <= now_s => {
            return Err(Problem::unprocessable("until_unix_s: must be in the future"));
        }
        (None, Some(until)) => until,
        (None, None) => NEVER_EXPIRES,
    };
    check_reason(&new.reason)?;
    let denial = Denial { before_unix_s: 0, until_unix_s, set_unix_s: now_s, reason: new.reason };
    let was_closed = state.client.denylist().is_closed(&room, now_s);
    let closes = new.close_chat.unwrap_or(was_closed);
    if closes {
        visibility::require_upgrade(&state).await?;
    }
    set_push_denial(&state, &room, &headers, Some(denial.clone())).await?;
    if closes || was_closed {
        close_chat(&state, &room, closes.then_some(until_unix_s)).await?;
    }
    tracing::info!(%room, until_unix_s, "pushes forbidden by the operator");
    let why = match denial.reason.as_str() {
        "" => format!("publishing to {room} is forbidden"),
        reason => format!("publishing to {room} is forbidden: {reason}"),
    };
    // The ingest ends it too when it hears of the denial; told here, the stream's end is at once.
    if end_stream(&state, &room, &why).await.is_err() {
        tracing::info!(%room, "home not reached; the ingest ends the forbidden stream");
    }
    Ok(Json(view::Forbidden { close_chat: closes, ..forbidden_view(&state, &room, &denial) }))
}

/// Lift a room's publishing ban, and reopen its chat.
#[utoipa::path(post, path = "/rooms/{app}/{name}/push/resume", security(("bearer" = [Rooms])),
    params(("If-Match", Header)), responses((status = 204)))]
async fn resume(
    State(state): State<AdminState>,
    Path((app, name)): Path<(String, String)>,
    headers: HeaderMap,
) -> ApiResult<StatusCode> {
    let room = room_of(&app, &name)?;
    set_push_denial(&state, &room, &headers, None).await?;
    // Without looking: this node may not have heard of a closure yet.
    if state
        .client
        .facts()
        .borrow()
        .as_ref()
        .is_some_and(|facts| facts.is_upgraded_to(base::Release::V0_2))
    {
        close_chat(&state, &room, None).await?;
    }
    tracing::info!(%room, "pushes allowed again by the operator");
    Ok(StatusCode::NO_CONTENT)
}

/// List publishing bans.
#[utoipa::path(get, path = "/forbidden", security(("bearer" = [Read])),
    params(Page, ("after" = Option<format::RoomName>, Query)),
    responses((status = 200, body = view::AllForbidden)))]
async fn all_forbidden(
    State(state): State<AdminState>,
    query: Result<Query<Page>, QueryRejection>,
) -> ApiResult<Json<view::AllForbidden>> {
    let page = page(query)?;
    let limit = limit(&page)?;
    let after = page.after.as_deref().map(room_id).transpose()?.map(DenialTarget::Push);
    let denylist = control(state.client.list_denials(after.as_ref(), limit)).await?;
    let now_s = clock::unix_s();
    let pushes = |on: &DenialTarget| match on {
        DenialTarget::Push(room) => Some(room.clone()),
        _ => None,
    };
    // Denials on pushes come first: a page that holds another kind is the last.
    let next = next_page(&denylist, limit, |(on, _)| pushes(on)).flatten();
    let active = denylist.iter().filter(|(_, denial)| denial.until_unix_s >= now_s);
    let forbidden =
        active.filter_map(|(on, denial)| Some(forbidden_view(&state, &pushes(on)?, denial)));
    let next = next.map(|room| room.to_string());
    Ok(Json(view::AllForbidden { forbidden: forbidden.collect(), next }))
}

/// Sets or lifts the denial on pushes to a room, under the condition that the request may have.
async fn set_push_denial(
    state: &AdminState,
    room: &RoomId,
    headers: &HeaderMap,
    denial: Option<Denial>,
) -> ApiResult<()> {
    let (on, seen) = (DenialTarget::Push(room.clone()), active_denial(state, room));
    if !condition::holds(headers, &condition::of_denial(seen.as_ref()))? {
        return control(state.client.set_denial(&on, denial)).await;
    }
    match control(state.client.change_denial(&on, seen, denial)).await {
        Err(problem) if problem.status() == StatusCode::CONFLICT => Err(condition::changed()),
        done => done,
    }
}

/// Closes the chat of a room until a time, or reopens it.
async fn close_chat(state: &AdminState, room: &RoomId, until_unix_s: Option<u64>) -> ApiResult<()> {
    visibility::set_rule(state, room.as_str(), RoomRule::Closed, until_unix_s).await?;
    let is_closed = until_unix_s.is_some();
    visibility::applied(state, |denylist| denylist.is_closed(room, clock::unix_s()) == is_closed)
        .await;
    Ok(())
}

/// Refuses a message or gift for a room whose chat is closed.
pub(super) fn require_open_chat(state: &AdminState, room: &RoomId) -> ApiResult<()> {
    if !state.client.denylist().is_closed(room, clock::unix_s()) {
        return Ok(());
    }
    let why = format!("room {room} is closed; reopen it with push/resume");
    Err(Problem::new(StatusCode::CONFLICT, why))
}

/// Checks a reason that people are told.
///
/// # Errors
/// The problem to answer with.
pub(super) fn check_reason(text: &str) -> ApiResult<()> {
    if text.chars().count() > MAX_DENIAL_BYTES || text.chars().any(char::is_control) {
        let what = format!(
            "reason: must be at most {MAX_DENIAL_BYTES} characters, without control characters"
        );
        return Err(Problem::bad_request(what));
    }
    if text.len() > MAX_DENIAL_BYTES {
        return Err(Problem::unprocessable(format!(
            "reason: must be at most {MAX_DENIAL_BYTES} bytes"
        )));
    }
    Ok(())
}

/// The denial on pushes to a room, as this node has heard.
fn active_denial(state: &AdminState, room: &RoomId) -> Option<Denial> {
    state.client.denylist().push(room, clock::unix_s())
}

/// The same as the API shows it.
pub(super) fn forbidden(state: &AdminState, room: &RoomId) -> Option<view::Forbidden> {
    Some(forbidden_view(state, room, &active_denial(state, room)?))
}

fn forbidden_view(state: &AdminState, room: &RoomId, denial: &Denial) -> view::Forbidden {
    view::Forbidden {
        room: room.to_string(),
        until_unix_s: Some(denial.until_unix_s).filter(|until| *until != NEVER_EXPIRES),
        since_unix_s: denial.set_unix_s,
        reason: denial.reason.clone(),
        close_chat: state.client.denylist().is_closed(room, clock::unix_s()),
    }
}

/// Ends the stream of a room, wherever its home is. Whether it was active.
pub(crate) async fn end_stream(state: &AdminState, room: &RoomId, why: &str) -> ApiResult<bool> {
    if state.node_api.stop_local(room, why).await {
        tracing::info!(%room, "stream ended by the operator");
        return Ok(true);
    }
    let Some(grant) = control(state.client.locate(room)).await?.placement else {
        return Ok(false);
    };
    match state.node_api.stop(&grant, why).await {
        Ok(true) => Ok(true),
        Ok(false) => {
            let what = format!(
                "room {room} has no stream at {}: it is moving, or ended while there was no \
                 leader; try again",
                grant.home
            );
            Err(Problem::unavailable(what))
        }
        Err(error) => Err(Problem::unavailable(format!("the home of {room}, {error}"))),
    }
}
