//! `/api/v1/visibility`: public and private rooms and apps.
//!
//! Rules are entries of the denylist, so every node has them all, and admits nobody before it has received them.

use std::time::Duration;

use auth::AdminScope::{Read, Rooms};
use auth::{Denylist, Scope};
use axum::{
    Extension, Json,
    body::Bytes,
    extract::{Query, State, rejection::QueryRejection},
};
use base::clock;
use http::{HeaderMap, StatusCode};
use serde::Deserialize;
use utoipa::IntoParams;
use wire::control::{Denial, DenialTarget, NEVER_EXPIRES, RoomRule};

use super::require_finished;
use super::{ApiResult, Page, Routes, control, json, limit, next_page, page, router};
use crate::{
    AdminState,
    audit::Subject,
    problem::Problem,
    view::{self, format},
};

/// Rooms and apps with a rule: half of the denylist, so that revocations always find room.
const MAX_RULES: usize = 10_000;
/// Longest wait for a change to reach this node, whose next response may depend on it.
const APPLY_TIMEOUT: Duration = Duration::from_secs(2);

pub(super) fn routes() -> Routes {
    router!("Access": list_visibility, set_visibility, reset_visibility)
}

/// Identifies a rule.
#[derive(Debug, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
struct RuleQuery {
    /// The rooms of the rule, as `app/name` or `app/*`.
    #[param(value_type = Option<format::RoomOrApp>)]
    room: Option<String>,
}

/// Make a room, or all rooms of an application, public or private.
///
/// The rule of a room overrides that of its application, which overrides `auth.allow_guests`.
#[utoipa::path(put, path = "/visibility", security(("bearer" = [Rooms])), request_body = view::Visibility,
    responses((status = 200, body = view::Visibility)))]
async fn set_visibility(
    State(state): State<AdminState>,
    headers: HeaderMap,
    body: Bytes,
) -> ApiResult<(Extension<Subject>, Json<view::Visibility>)> {
    let new: view::Visibility = json(&headers, &body)?;
    change(&state, &new.room, Some(new.public)).await?;
    let subject =
        Subject(format!("{} {}", new.room, if new.public { "public" } else { "private" }));
    Ok((Extension(subject), Json(new)))
}

/// Remove the visibility rule of a room or application.
#[utoipa::path(delete, path = "/visibility", security(("bearer" = [Rooms])), params(RuleQuery),
    responses((status = 204)))]
async fn reset_visibility(
    State(state): State<AdminState>,
    query: Result<Query<RuleQuery>, QueryRejection>,
) -> ApiResult<(Extension<Subject>, StatusCode)> {
    let Query(RuleQuery { room }) =
        query.map_err(|error| Problem::bad_request(error.body_text()))?;
    let room =
        room.ok_or_else(|| Problem::unprocessable("room is missing; specify app/name or app/*"))?;
    change(&state, &room, None).await?;
    Ok((Extension(Subject(room)), StatusCode::NO_CONTENT))
}

/// List visibility rules.
#[utoipa::path(get, path = "/visibility", security(("bearer" = [Read])),
    params(Page, ("after" = Option<format::RoomOrApp>, Query)), responses((status = 200, body = view::Visibilities)))]
async fn list_visibility(
    State(state): State<AdminState>,
    query: Result<Query<Page>, QueryRejection>,
) -> ApiResult<Json<view::Visibilities>> {
    let page = page(query)?;
    let limit = limit(&page)?;
    page.after.as_deref().map(check).transpose()?;
    let denylist = state.client.denylist();
    denylist.known().await.map_err(|unknown| Problem::unavailable(unknown.to_string()))?;
    let rules = denylist.visibilities(page.after.as_deref().unwrap_or_default(), limit.into());
    let next = next_page(&rules, limit, |(room, _)| room.clone());
    let rules = rules.into_iter().map(|(room, public)| view::Visibility { room, public }).collect();
    Ok(Json(view::Visibilities { rules, next }))
}

fn check(rooms: &str) -> ApiResult<()> {
    Scope::try_from(rooms.to_owned()).map(drop).map_err(Problem::bad_request)
}

/// `Private` overrides `Public`, so in this order no step opens a room that should stay private.
async fn change(state: &AdminState, rooms: &str, is_public: Option<bool>) -> ApiResult<()> {
    check(rooms)?;
    let is_new = is_public.is_some() && state.client.denylist().own_visibility(rooms).is_none();
    if is_new && state.client.denylist().rules() >= MAX_RULES {
        let why = format!(
            "the limit of {MAX_RULES} rules is reached; remove some, or use rules for apps"
        );
        return Err(Problem::new(StatusCode::CONFLICT, why));
    }
    require_upgrade(state).await?;
    let steps = match is_public {
        Some(true) => [(RoomRule::Public, true), (RoomRule::Private, false)],
        Some(false) => [(RoomRule::Private, true), (RoomRule::Public, false)],
        None => [(RoomRule::Public, false), (RoomRule::Private, false)],
    };
    for (rule, is_set) in steps {
        set_rule(state, rooms, rule, is_set.then_some(NEVER_EXPIRES)).await?;
    }
    tracing::info!(rooms, is_public, "visibility changed");
    applied(state, |denylist| denylist.own_visibility(rooms) == is_public).await;
    Ok(())
}

/// Refuses a change of rules while nodes of the previous release may exist.
pub(super) async fn require_upgrade(state: &AdminState) -> ApiResult<()> {
    require_finished(&*control(state.client.refresh_facts()).await?)
}

/// Sets a rule until a time, or removes it. Needs [`require_upgrade`].
pub(super) async fn set_rule(
    state: &AdminState,
    rooms: &str,
    rule: RoomRule,
    until_unix_s: Option<u64>,
) -> ApiResult<()> {
    let set_unix_s = clock::unix_s();
    let denial =
        |until_unix_s| Denial { before_unix_s: 0, until_unix_s, set_unix_s, reason: String::new() };
    let on = DenialTarget::Rule { rooms: rooms.to_owned(), rule };
    control(state.client.set_denial(&on, until_unix_s.map(denial))).await
}

/// Waits briefly until this node's denylist has a change.
pub(super) async fn applied(state: &AdminState, has_change: impl Fn(&Denylist) -> bool) {
    let denylist = state.client.denylist();
    let mut changes = denylist.changes();
    let wait = async { while !has_change(&denylist) && changes.changed().await.is_ok() {} };
    let _ = tokio::time::timeout(APPLY_TIMEOUT, wait).await;
}
