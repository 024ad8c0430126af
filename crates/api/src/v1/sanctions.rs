//! `…/sanctions` and `…/state` of a room: its stored bans, mutes, restrictions and keys.
//!
//! They are read from the control plane, so the room needs no home. [`super::talk`] changes them.

use auth::AdminScope::Read;
use axum::{
    Json,
    extract::{Path, Query, State, rejection::QueryRejection},
};
use base::clock;
use chat::home::StoredState;
use serde::Deserialize;
use utoipa::IntoParams;
use wire::{
    control::RecordKind,
    room::relay::{ModerationTarget, Penalty},
};

use super::{ApiResult, Page, Routes, control, limit, room_of, router};
use crate::{
    AdminState,
    problem::Problem,
    view::{self, format},
};

pub(super) fn routes() -> Routes {
    router!("Chat": sanctions, chat_state)
}

/// Selects a page of sanctions.
#[derive(Debug, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
struct SanctionQuery {
    /// Pagination cursor: `next` of the previous page.
    after: Option<String>,
    /// Maximum number of users and addresses.
    #[param(value_type = Option<format::Limit>)]
    limit: Option<u16>,
    /// Only this user, and the addresses that were banned or muted together with the user.
    user: Option<String>,
}

/// List the bans and mutes of an active or inactive room.
#[utoipa::path(get, path = "/rooms/{app}/{name}/sanctions", security(("bearer" = [Read])),
    params(SanctionQuery), responses((status = 200, body = view::Sanctions)))]
async fn sanctions(
    State(state): State<AdminState>,
    Path((app, name)): Path<(String, String)>,
    query: Result<Query<SanctionQuery>, QueryRejection>,
) -> ApiResult<Json<view::Sanctions>> {
    let Query(query) = query.map_err(|error| Problem::bad_request(error.body_text()))?;
    let limit = usize::from(limit(&Page { after: None, limit: query.limit, room: None })?);
    let after = query.after.as_deref().map(parse_cursor).transpose()?;
    let mut all = stored(&state, &app, &name).await?.sanctions;
    if let Some(user) = &query.user {
        all.retain(|target, penalties| match target {
            ModerationTarget::User(uid) => uid == user,
            ModerationTarget::Address(_) => penalties.iter().any(|it| it.user == query.user),
        });
    }
    let mut rest = all.iter().filter(|(target, _)| Some(*target) > after.as_ref());
    let page = Vec::from_iter(rest.by_ref().take(limit));
    let next = rest.next().and(page.last()).map(|(target, _)| cursor(target));
    let sanctions = page.into_iter().map(|(target, all)| sanction_view(target, all)).collect();
    Ok(Json(view::Sanctions { sanctions, total: all.len() as u64, next }))
}

/// Get the chat restrictions and state keys of an active or inactive room.
#[utoipa::path(get, path = "/rooms/{app}/{name}/state", security(("bearer" = [Read])),
    responses((status = 200, body = view::ChatState)))]
async fn chat_state(
    State(state): State<AdminState>,
    Path((app, name)): Path<(String, String)>,
) -> ApiResult<Json<view::ChatState>> {
    let mut keys = stored(&state, &app, &name).await?.keys;
    let mode = keys.remove("mode").and_then(|mode| serde_json::from_str(&mode.value).ok());
    let keys = keys.into_iter().map(|(key, stored)| view::ChatKey {
        key,
        value: stored.value,
        version: stored.version,
        until_unix_ms: stored.until_unix_ms,
        protected: stored.is_protected,
    });
    Ok(Json(view::ChatState { mode: mode.unwrap_or_default(), keys: keys.collect() }))
}

async fn stored(state: &AdminState, app: &str, name: &str) -> ApiResult<StoredState> {
    let records = control(state.client.records(&room_of(app, name)?, RecordKind::CHAT, 0)).await?;
    Ok(StoredState::of(&records, clock::unix_ms()))
}

fn sanction_view(target: &ModerationTarget, penalties: &[Penalty]) -> view::Sanction {
    let (user, address) = match target {
        ModerationTarget::User(uid) => (Some(uid.clone()), None),
        ModerationTarget::Address(address) => (None, Some(address.to_string())),
    };
    let penalties = penalties.iter().map(|penalty| view::Penalty {
        kind: penalty.kind.name().to_owned(),
        until_unix_ms: penalty.until_unix_ms.map(|until| until.min(format::MAX_EXACT)),
        by: penalty.by.map(|rank| rank.name().to_owned()),
        caller: penalty.caller.clone(),
        with_user: penalty.user.clone(),
    });
    view::Sanction { user, address, penalties: penalties.collect() }
}

fn cursor(target: &ModerationTarget) -> String {
    match target {
        ModerationTarget::User(uid) => format!("user:{uid}"),
        ModerationTarget::Address(address) => format!("address:{address}"),
    }
}

fn parse_cursor(text: &str) -> ApiResult<ModerationTarget> {
    let target = match text.split_once(':') {
        Some(("user", uid)) => Some(ModerationTarget::User(uid.to_owned())),
        Some(("address", address)) => address.parse().ok().map(ModerationTarget::Address),
        _ => None,
    };
    let why = "invalid pagination cursor; pass the `next` value of the previous page";
    target.ok_or_else(|| Problem::bad_request(why))
}
