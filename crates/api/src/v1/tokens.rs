//! `/api/v1/tokens`: tokens signed with the cluster's secret; `/api/v1/admin-tokens`: those of callers of this
//! API, signed with the admin token.

use std::{collections::BTreeSet, time::Duration};

use auth::AdminScope::{Cluster, Keys, Read};
use auth::{AdminClaims, AdminScope, Audience, Capability, Claims, Role, Scope, sign, sign_admin};
use axum::{
    Extension, Json,
    body::Bytes,
    extract::{Query, State, rejection::QueryRejection},
    response::{IntoResponse, Response},
};
use base::clock;
use http::{HeaderMap, StatusCode};
use tokio::time::timeout;
use wire::RoomId;
use wire::room::model::MAX_PROFILE_BYTES;

use super::{ApiResult, Page, Routes, control, json, limit, next_page, page, router};
use crate::{AdminState, audit::Subject, problem::Problem, view};
use config::Config;

/// Longest life of a token: a leaked one is of use until then.
pub(super) const MAX_LIFETIME: Duration = Duration::from_secs(366 * 86_400);

/// Time for which a new token waits for its place in the list: without a leader it is handed out all the same.
const LISTING_TIMEOUT: Duration = Duration::from_secs(2);

/// Longest name of a token's holder: that of an event's column.
const MAX_NAME_BYTES: usize = 128;

pub(super) fn routes() -> Routes {
    router!("Access": create, create_admin, list_admin)
}

/// The holder of a token.
pub(super) struct Holder {
    pub(super) role: Role,
    pub(super) user: Option<String>,
    pub(super) name: Option<String>,
    /// JSON, or empty.
    pub(super) profile: String,
    pub(super) terms: view::TokenTerms,
}

/// Create a token for a publisher, viewer or chat member.
#[utoipa::path(post, path = "/tokens", security(("bearer" = [Keys])), params(("Idempotency-Key", Header)),
    request_body = view::NewToken, responses((status = 201, body = view::CreatedToken)))]
async fn create(
    State(state): State<AdminState>,
    headers: HeaderMap,
    body: Bytes,
) -> ApiResult<Response> {
    let new: view::NewToken = json(&headers, &body)?;
    let scope = Scope::try_from(new.room).map_err(Problem::bad_request)?;
    check_holder(new.user.as_deref(), new.name.as_deref())?;
    check_profile(&new.profile)?;
    let holder = Holder {
        role: role(&new.role)?,
        user: new.user,
        name: new.name,
        profile: new.profile,
        terms: new.terms,
    };
    let config = state.config.borrow().clone();
    let made = sign_token(&config, scope, holder, new.expires_unix_s)?;
    let subject = Subject(format!("token {}", made.id));
    Ok((StatusCode::CREATED, Extension(subject), Json(made)).into_response())
}

/// Checks the holder of a token.
///
/// # Errors
/// The problem to answer with.
pub(super) fn check_holder(user: Option<&str>, name: Option<&str>) -> ApiResult<()> {
    if user.is_some_and(|user| !(1..=MAX_NAME_BYTES).contains(&user.chars().count())) {
        return Err(Problem::bad_request(format!(
            "user: must be 1 to {MAX_NAME_BYTES} characters"
        )));
    }
    if user.is_some_and(|user| user.starts_with('~')) {
        return Err(Problem::unprocessable("user: ids that begin with ~ are reserved for guests"));
    }
    if name.is_some_and(|name| name.chars().count() > MAX_NAME_BYTES) {
        return Err(Problem::bad_request(format!(
            "name: must be at most {MAX_NAME_BYTES} characters"
        )));
    }
    Ok(())
}

/// Create a scoped token for this API.
#[utoipa::path(post, path = "/admin-tokens", security(("bearer" = [Cluster])),
    params(("Idempotency-Key", Header)), request_body = view::NewAdminToken,
    responses((status = 201, body = view::CreatedToken)))]
async fn create_admin(
    State(state): State<AdminState>,
    headers: HeaderMap,
    body: Bytes,
) -> ApiResult<Response> {
    let view::NewAdminToken { name, scopes, expires_unix_s } = json(&headers, &body)?;
    let now_s = clock::unix_s();
    let scopes = scopes.iter().map(|scope| scope.parse::<AdminScope>());
    let scopes = scopes.collect::<Result<BTreeSet<_>, _>>().map_err(Problem::bad_request)?;
    let is_name = (1..=MAX_NAME_BYTES).contains(&name.len()) && !name.contains(char::is_control);
    if !is_name || scopes.is_empty() {
        let what = format!(
            "specify scopes and a name of 1 to {MAX_NAME_BYTES} bytes without control characters"
        );
        return Err(Problem::bad_request(what));
    }
    if expires_unix_s <= now_s || expires_unix_s - now_s > MAX_LIFETIME.as_secs() {
        return Err(Problem::unprocessable(
            "expires_unix_s: must be in the future, and at most one year from now",
        ));
    }
    let config = state.config.borrow().clone();
    let Some(admin) = &config.admin.token else {
        let why =
            "admin.token is not set; these tokens are signed with it: set TIDEWATER_ADMIN__TOKEN";
        return Err(Problem::new(StatusCode::CONFLICT, why).with_code("not_configured"));
    };
    let id = auth::new_admin_id(admin.reveal(), rand::random());
    let claims = AdminClaims {
        name,
        scopes: scopes.into_iter().collect(),
        expires_s: expires_unix_s,
        issued_s: now_s,
        id: id.clone(),
    };
    let token = sign_admin(&claims, admin.reveal())
        .map_err(|error| unusable_secret("admin.token", &error))?;
    list_token(&state, &claims, now_s).await;
    tracing::info!(name = claims.name, id, expires_unix_s, "admin token created");
    let subject = Subject(format!("admin token {id} for {}", claims.name));
    let made = view::CreatedToken { token, id, expires_unix_s };
    Ok((StatusCode::CREATED, Extension(subject), Json(made)).into_response())
}

/// Enters a token in the cluster's list, if the control plane takes it in time.
async fn list_token(state: &AdminState, claims: &AdminClaims, now_s: u64) {
    let listed = timeout(LISTING_TIMEOUT, state.client.add_api_token(claims, now_s)).await;
    let error = match listed {
        Ok(Ok(())) => return,
        Ok(Err(error)) => error.to_string(),
        Err(_) => "the control plane is not responding".to_owned(),
    };
    tracing::warn!(id = claims.id, error, "admin token not listed; revoke it by this id");
}

/// List the metadata of scoped API tokens.
#[utoipa::path(get, path = "/admin-tokens", security(("bearer" = [Read])),
    params(Page, ("after" = Option<String>, Query, pattern = "^[0-9a-f]{32}$")),
    responses((status = 200, body = view::AdminTokens)))]
async fn list_admin(
    State(state): State<AdminState>,
    query: Result<Query<Page>, QueryRejection>,
) -> ApiResult<Json<view::AdminTokens>> {
    let page = page(query)?;
    let limit = limit(&page)?;
    let is_id =
        |text: &String| text.len() == 32 && text.bytes().all(|b| b"0123456789abcdef".contains(&b));
    if page.after.as_ref().is_some_and(|after| !is_id(after)) {
        return Err(Problem::bad_request(
            "invalid pagination cursor; pass the `next` value of the previous page",
        ));
    }
    let now_s = clock::unix_s();
    let mut claims = control(state.client.api_tokens(now_s)).await?;
    claims.retain(|claims| page.after.as_ref().is_none_or(|after| claims.id > *after));
    claims.truncate(usize::from(limit));
    let next = next_page(&claims, limit, |claims| claims.id.clone());
    let denylist = state.client.denylist();
    let token = |claims: AdminClaims| view::AdminToken {
        revoked: denylist.revokes_id(&claims.id, now_s),
        scopes: claims.scopes.iter().map(ToString::to_string).collect(),
        id: claims.id,
        name: claims.name,
        created_unix_s: claims.issued_s,
        expires_unix_s: claims.expires_s,
    };
    Ok(Json(view::AdminTokens { tokens: claims.into_iter().map(token).collect(), next }))
}

/// Signs a token with the cluster's secret. Each has an id of its own and says when it was issued, so that
/// it can be revoked.
///
/// # Errors
/// The problem to answer with.
pub(super) fn sign_token(
    config: &Config,
    scope: Scope,
    holder: Holder,
    expires_s: u64,
) -> ApiResult<view::CreatedToken> {
    let now_s = clock::unix_s();
    if expires_s <= now_s {
        return Err(Problem::unprocessable("expires_unix_s: must be in the future"));
    }
    if expires_s - now_s > MAX_LIFETIME.as_secs() {
        return Err(Problem::unprocessable("expires_unix_s: must be at most one year from now"));
    }
    let Some(secret) = &config.auth.token_secret else {
        let why = "auth.token_secret is not set on this node; set the same value on all nodes";
        return Err(Problem::new(StatusCode::CONFLICT, why).with_code("not_configured"));
    };
    let id = format!("{:032x}", rand::random::<u128>());
    let (room, role) = (String::from(scope.clone()), holder.role);
    let terms = holder.terms;
    let capabilities = terms.caps.as_deref().map(capabilities).transpose()?;
    // Any room and capability: what follows says them anew.
    let any_room = RoomId::new("live", "any").expect("a valid name");
    let claims = Claims {
        scope,
        role,
        capabilities,
        follows: terms.follows,
        level: terms.level,
        max_sessions: terms.max_sessions,
        ends_playback: terms.end_at_expiry,
        user: holder.user,
        name: holder.name,
        profile: holder.profile,
        issued_s: Some(now_s),
        id: Some(id.clone()),
        issuer: config.auth.issuer.clone(),
        audience: config.auth.audience.clone().map(Audience::One),
        is_signed_url: false,
        ..Claims::of_signed_url(&any_room, Capability::Watch, expires_s)
    };
    match sign(&claims, None, secret.reveal().as_bytes()) {
        Ok(token) => {
            let user = claims.user.as_deref().unwrap_or_default();
            tracing::info!(room, ?role, user, id, expires_unix_s = expires_s, "token created");
            Ok(view::CreatedToken { token, id, expires_unix_s: expires_s })
        }
        Err(error) => Err(unusable_secret("auth.token_secret", &error)),
    }
}

/// A secret that nothing can be signed with.
fn unusable_secret(key: &str, error: &dyn std::fmt::Display) -> Problem {
    Problem::new(StatusCode::CONFLICT, format!("{key}: {error}")).with_code("not_configured")
}

/// Reads a role.
///
/// # Errors
/// The problem to answer with.
pub(super) fn role(text: &str) -> ApiResult<Role> {
    serde_json::from_value::<Role>(text.into()).map_err(|_| {
        let forms = "expected guest, member, mod, host or publisher";
        Problem::bad_request(format!("role: {text:?}; {forms}"))
    })
}

fn capabilities(names: &[String]) -> ApiResult<Vec<Capability>> {
    let read = |name: &String| {
        serde_json::from_value(name.as_str().into()).map_err(|_| {
            let forms = "use watch, live, replay, download, chat, gift, moderate or publish";
            Problem::bad_request(format!("caps: unknown capability {name:?}; {forms}"))
        })
    };
    let mut rights = Vec::new();
    for right in names.iter().map(read) {
        let right = right?;
        rights.extend((!rights.contains(&right)).then_some(right));
    }
    Ok(rights)
}

/// Checks the size of a user's profile.
pub(super) fn check_profile(json: &str) -> ApiResult<()> {
    match json.len() {
        0..=MAX_PROFILE_BYTES => Ok(()),
        _ => Err(Problem::unprocessable(format!(
            "profile: must be at most {MAX_PROFILE_BYTES} bytes"
        ))),
    }
}
