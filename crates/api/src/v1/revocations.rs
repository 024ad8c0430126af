//! `/api/v1/revocations`: tokens revoked one by one, by user or by room.
//!
//! In: requests that the guard let through, at any node. Out: denials in the replicated state, of which every node
//! hears by its watch: the token's sessions end, and it is rejected from then on.

use auth::AdminScope::{Cluster, Keys, Read};
use axum::{
    Extension, Json,
    body::Bytes,
    extract::{Query, State, rejection::QueryRejection},
    response::{IntoResponse, Response},
};
use base::clock;
use http::{HeaderMap, StatusCode};
use serde::Deserialize;
use utoipa::IntoParams;
use wire::control::{Denial, DenialTarget};

use super::{
    ApiResult, Page, Routes, control, json, limit, next_page, page, pushes, router,
    tokens::MAX_LIFETIME,
};
use crate::{
    AdminState,
    audit::Subject,
    guard::{self, Principal},
    problem::Problem,
    view::{self, format},
};

pub(super) fn routes() -> Routes {
    router!("Access": list, revoke, lift)
}

/// Identifies a revocation.
#[derive(Debug, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
struct RevocationQuery {
    /// ID (`jti`) of the revoked token.
    #[param(min_length = 1, max_length = 256)]
    token: Option<String>,
    /// The user whose tokens are revoked.
    #[param(min_length = 1, max_length = 256)]
    user: Option<String>,
    /// Affected rooms: `app/name` or `app/*`; with a user also `*`.
    #[param(value_type = Option<format::RoomSelector>)]
    room: Option<String>,
}

/// Revoke one token, the tokens of a user, or the tokens of a room.
///
/// Revoking another API token also requires the `cluster` scope.
#[utoipa::path(post, path = "/revocations", security(("bearer" = [Keys])), request_body = view::Revocation,
    responses((status = 201, body = view::Revocation)))]
async fn revoke(
    State(state): State<AdminState>,
    Extension(caller): Extension<Principal>,
    headers: HeaderMap,
    body: Bytes,
) -> ApiResult<Response> {
    let new: view::Revocation = json(&headers, &body)?;
    // It would revoke nothing, and a valid token would appear in the log and in the list of revocations.
    let is_jwt = |word: &str| word.starts_with("eyJ") && word.split('.').count() == 3;
    if new.token.as_ref().is_some_and(|id| id.split([' ', '=', '"']).any(is_jwt)) {
        return Err(Problem::unprocessable(
            "token is a complete JWT; pass its id (the jti claim) instead",
        ));
    }
    let on = denial_target(new.token, new.user, new.room)?;
    state.client.clock_checked().await;
    let now_s = clock::unix_s();
    let before_unix_s = match (&on, new.before_unix_s) {
        (DenialTarget::Token(_), Some(_)) => {
            return Err(Problem::unprocessable("before_unix_s applies only to users and rooms"));
        }
        (DenialTarget::Token(_), None) => 0,
        // A token of this very second goes too.
        (_, before) => before.unwrap_or(now_s + 1),
    };
    let until_unix_s = new.until_unix_s.unwrap_or(now_s + MAX_LIFETIME.as_secs());
    if until_unix_s <= now_s {
        return Err(Problem::unprocessable("until_unix_s: must be in the future"));
    }
    pushes::check_reason(&new.reason)?;
    if !matches!(&on, DenialTarget::Token(id) if caller.token.as_ref() == Some(id)) {
        authorize(&state, &caller, &on).await?;
    }
    let denial = Denial { before_unix_s, until_unix_s, set_unix_s: now_s, reason: new.reason };
    control(state.client.set_denial(&on, Some(denial.clone()))).await?;
    tracing::info!(?on, "tokens revoked by the operator");
    let subject = Subject(format!("{on:?}"));
    Ok((StatusCode::CREATED, Extension(subject), Json(revocation(&on, &denial))).into_response())
}

/// Lift a revocation.
///
/// Lifting the revocation of an API token also requires the `cluster` scope.
#[utoipa::path(delete, path = "/revocations", security(("bearer" = [Keys])), params(RevocationQuery),
    responses((status = 204)))]
async fn lift(
    State(state): State<AdminState>,
    Extension(caller): Extension<Principal>,
    query: Result<Query<RevocationQuery>, QueryRejection>,
) -> ApiResult<StatusCode> {
    let Query(query) = query.map_err(|error| Problem::bad_request(error.body_text()))?;
    let on = denial_target(query.token, query.user, query.room)?;
    authorize(&state, &caller, &on).await?;
    control(state.client.set_denial(&on, None)).await?;
    tracing::info!(?on, "revocation lifted by the operator");
    Ok(StatusCode::NO_CONTENT)
}

/// API tokens belong to the scope that creates them.
async fn authorize(state: &AdminState, caller: &Principal, on: &DenialTarget) -> ApiResult<()> {
    let DenialTarget::Token(id) = on else { return Ok(()) };
    if caller.has_scope(Cluster) {
        return Ok(());
    }
    let admin = state.config.borrow().admin.clone();
    let is_api_token = admin.tokens().any(|secret| auth::is_admin_id(id, secret.reveal()))
        || control(state.client.api_tokens(0)).await?.iter().any(|claims| claims.id == *id);
    if is_api_token { Err(guard::missing_scope(Cluster)) } else { Ok(()) }
}

/// List token revocations.
#[utoipa::path(get, path = "/revocations", security(("bearer" = [Read])),
    params(Page, ("after" = Option<String>, Query, pattern = "^[tr](?:[2-7][0-9a-e]){1,40}$")),
    responses((status = 200, body = view::Revocations)))]
async fn list(
    State(state): State<AdminState>,
    query: Result<Query<Page>, QueryRejection>,
) -> ApiResult<Json<view::Revocations>> {
    let page = page(query)?;
    let limit = limit(&page)?;
    // Denials on pushes come first; no token has an empty name.
    let first = DenialTarget::Token(String::new());
    let after = page.after.as_deref().map(cursor).transpose()?.unwrap_or(first);
    let mut denylist = control(state.client.list_denials(Some(&after), limit)).await?;
    // Rules come last.
    denylist.retain(|(on, _)| !matches!(on, DenialTarget::Rule { .. }));
    let next = next_page(&denylist, limit, |(on, _)| cursor_text(on));
    let now_s = clock::unix_s();
    let active = denylist.iter().filter(|(_, denial)| denial.until_unix_s >= now_s);
    let revocations = active.map(|(on, denial)| revocation(on, denial)).collect();
    Ok(Json(view::Revocations { revocations, next }))
}

fn denial_target(
    token: Option<String>,
    user: Option<String>,
    room: Option<String>,
) -> ApiResult<DenialTarget> {
    let on = match (token, user, room) {
        (Some(id), None, None) => DenialTarget::Token(id),
        (None, Some(user), rooms) => {
            DenialTarget::User { user, rooms: rooms.unwrap_or_else(|| "*".to_owned()) }
        }
        (None, None, Some(rooms)) if rooms == "*" => {
            return Err(Problem::unprocessable(
                "room: * is allowed only with a user; specify an app, such as live/*",
            ));
        }
        (None, None, Some(rooms)) => DenialTarget::Rooms(rooms),
        _ => {
            return Err(Problem::unprocessable(
                "specify a token, a user (optionally with a room), or a room",
            ));
        }
    };
    on.check().map_err(Problem::bad_request)?;
    Ok(on)
}

fn revocation(on: &DenialTarget, denial: &Denial) -> view::Revocation {
    let (token, user, room) = match on.clone() {
        DenialTarget::Token(id) => (Some(id), None, None),
        DenialTarget::User { user, rooms } => (None, Some(user), Some(rooms)),
        DenialTarget::Rooms(rooms) | DenialTarget::Rule { rooms, .. } => (None, None, Some(rooms)),
        DenialTarget::Push(room) => (None, None, Some(room.to_string())),
    };
    view::Revocation {
        token,
        user,
        room,
        before_unix_s: Some(denial.before_unix_s).filter(|before| *before > 0),
        until_unix_s: Some(denial.until_unix_s),
        reason: denial.reason.clone(),
    }
}

/// A place in the list, as text that callers hand back: the parts in hexadecimal.
fn cursor_text(on: &DenialTarget) -> String {
    let hex = |text: &str| text.bytes().map(|byte| format!("{byte:02x}")).collect::<String>();
    match on {
        DenialTarget::Push(room) => format!("p{}", hex(room.as_str())),
        DenialTarget::Token(id) => format!("t{}", hex(id)),
        DenialTarget::User { user, rooms } => format!("u{}-{}", hex(user), hex(rooms)),
        DenialTarget::Rooms(rooms) | DenialTarget::Rule { rooms, .. } => format!("r{}", hex(rooms)),
    }
}

fn cursor(text: &str) -> ApiResult<DenialTarget> {
    let hex = |text: &str| {
        let pairs = text.as_bytes().chunks(2).map(|pair| {
            let pair = std::str::from_utf8(pair).ok().filter(|pair| pair.len() == 2)?;
            u8::from_str_radix(pair, 16).ok()
        });
        String::from_utf8(pairs.collect::<Option<Vec<u8>>>()?).ok()
    };
    let read = || match (text.chars().next()?, text.get(1..)?) {
        ('t', id) => Some(DenialTarget::Token(hex(id)?)),
        ('u', both) => {
            let (user, rooms) = both.split_once('-')?;
            Some(DenialTarget::User { user: hex(user)?, rooms: hex(rooms)? })
        }
        ('r', rooms) => Some(DenialTarget::Rooms(hex(rooms)?)),
        _ => None,
    };
    read().ok_or_else(|| {
        Problem::bad_request(
            "invalid pagination cursor; pass the `next` value of the previous page",
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cursors_survive_their_text() {
        for on in [
            DenialTarget::Token("a-b é".to_owned()),
            DenialTarget::User { user: "u-7".to_owned(), rooms: "live/*".to_owned() },
            DenialTarget::Rooms("live/c".to_owned()),
        ] {
            assert_eq!(cursor(&cursor_text(&on)).ok(), Some(on));
        }
        for foul in ["", "t6", "tzz", "u6161", "x61", "é"] {
            assert!(cursor(foul).is_err(), "{foul}");
        }
    }
}
