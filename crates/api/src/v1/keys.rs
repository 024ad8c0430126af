//! `/api/v1/keys`: publish keys, made, listed, replaced and revoked.
//!
//! In: requests that the guard let through. Out: what the control plane keeps, which is hashes; a secret is
//! in the answer that makes it and nowhere else.

use auth::AdminScope::{Keys, Read};
use axum::{
    Extension, Json,
    body::Bytes,
    extract::{Path, Query, State, rejection::QueryRejection},
    response::{IntoResponse, Response},
};
use http::{HeaderMap, StatusCode};
use wire::{
    RoomId,
    control::{KeyDetails, KeyId, KeyTerms, Network},
};

use super::{
    ApiResult, Page, Routes, control, json, limit, next_page, optional_json, page, push_server,
    room_id, router,
};
use crate::{
    AdminState,
    audit::Subject,
    problem::Problem,
    view::{self, format},
};

/// Longest time that a key goes on opening after another took its place.
const MAX_OVERLAP_S: u32 = 30 * 86_400;

pub(super) fn routes() -> Routes {
    router!("Access": keys, create, rotate, revoke)
}

/// List publish keys, without their secrets.
#[utoipa::path(get, path = "/keys", security(("bearer" = [Read])),
    params(Page, ("room" = Option<format::RoomName>, Query), ("after" = Option<format::KeyId>, Query)),
    responses((status = 200, body = view::Keys)))]
async fn keys(
    State(state): State<AdminState>,
    query: Result<Query<Page>, QueryRejection>,
) -> ApiResult<Json<view::Keys>> {
    let page = page(query)?;
    let after = page.after.as_deref().map(key_id).transpose()?;
    let room = page.room.as_deref().map(room_id).transpose()?;
    let limit = limit(&page)?;
    let keys = control(state.client.key_details(room.as_ref(), after, limit)).await?;
    let next = next_page(&keys, limit, |key| key.info.id.to_string());
    let denylist = state.client.denylist();
    denylist.known().await.map_err(|unknown| Problem::unavailable(unknown.to_string()))?;
    let keys = keys.into_iter().map(|key| key_view(key, &denylist)).collect();
    Ok(Json(view::Keys { keys, next }))
}

/// Create a publish key. Only this response contains its secret.
#[utoipa::path(post, path = "/keys", security(("bearer" = [Keys])), params(("Idempotency-Key", Header)),
    request_body = view::NewKey, responses((status = 201, body = view::CreatedKey)))]
async fn create(
    State(state): State<AdminState>,
    headers: HeaderMap,
    body: Bytes,
) -> ApiResult<Response> {
    let new: view::NewKey = json(&headers, &body)?;
    let room = room_id(&new.room)?;
    let (terms, server) = (terms(&new.terms)?, push_server(&state, &headers).await?);
    let key = control(state.client.store_key(&room, terms, None)).await?;
    tracing::info!(%room, key = %key.id, "publish key created");
    Ok(created(&server, &room, key))
}

/// Replace a publish key with a new one that has the same restrictions, except that it is never single-use.
#[utoipa::path(post, path = "/keys/{id}/rotate", security(("bearer" = [Keys])),
    params(("id" = format::KeyId, Path), ("Idempotency-Key", Header)), request_body = Option<view::Rotation>,
    responses((status = 201, body = view::CreatedKey)))]
async fn rotate(
    State(state): State<AdminState>,
    Path(id): Path<String>,
    headers: HeaderMap,
    body: Bytes,
) -> ApiResult<Response> {
    let old = key_id(&id)?;
    let view::Rotation { overlap_s } = optional_json(&headers, &body)?;
    if overlap_s > MAX_OVERLAP_S {
        return Err(Problem::bad_request(format!("overlap_s: must be at most {MAX_OVERLAP_S}")));
    }
    // Keys are listed by id: the one before it, if there is one, leads to it.
    let before = old.0.checked_sub(1).map(KeyId);
    let found = control(state.client.key_details(None, before, 1)).await?.pop();
    let Some(found) = found.filter(|key| key.info.id == old) else {
        return Err(unknown(old));
    };
    let room = found.info.room;
    // The time that was the old key's end is the new one's, unless it is over.
    let terms = KeyTerms { once: false, ..found.terms };
    let server = push_server(&state, &headers).await?;
    let key = control(state.client.store_key(&room, terms, Some((old, overlap_s)))).await?;
    tracing::info!(%room, key = %key.id, replaces = %old, overlap_s, "publish key rotated");
    Ok(created(&server, &room, key))
}

/// Revoke a publish key.
#[utoipa::path(delete, path = "/keys/{id}", security(("bearer" = [Keys])),
    params(("id" = format::KeyId, Path)), responses((status = 204)))]
async fn revoke(State(state): State<AdminState>, Path(id): Path<String>) -> ApiResult<StatusCode> {
    let id = key_id(&id)?;
    if !control(state.client.revoke_key(id)).await? {
        return Err(unknown(id));
    }
    tracing::info!(key = %id, "publish key revoked");
    Ok(StatusCode::NO_CONTENT)
}

/// Nothing may fail once the key is stored: its secret would be lost.
fn created(server: &str, room: &RoomId, made: ::cluster::NewKey) -> Response {
    let ::cluster::NewKey { id, key } = made;
    let push_url = format!("{server}/{room}?token={key}");
    let created = view::CreatedKey { id: id.to_string(), room: room.to_string(), key, push_url };
    let subject = Subject(format!("{room} {id}"));
    (StatusCode::CREATED, Extension(subject), Json(created)).into_response()
}

fn terms(new: &view::KeyTerms) -> ApiResult<KeyTerms> {
    let networks = new.allow.iter().map(|text| text.parse::<Network>());
    let networks = networks.collect::<Result<Vec<_>, _>>();
    let terms = KeyTerms {
        from_unix_s: new.from_unix_s,
        until_unix_s: new.until_unix_s,
        once: new.once,
        networks: networks.map_err(|why| Problem::bad_request(format!("allow: {why}")))?,
    };
    terms.check().map_err(Problem::unprocessable)?;
    Ok(terms)
}

fn key_view(key: KeyDetails, denylist: &auth::Denylist) -> view::Key {
    let KeyDetails { info, terms, is_used } = key;
    view::Key {
        id: info.id.to_string(),
        room: info.room.to_string(),
        created_unix_s: info.created_unix_s,
        terms: view::KeyTerms {
            from_unix_s: terms.from_unix_s,
            until_unix_s: terms.until_unix_s,
            once: terms.once,
            allow: terms.networks.iter().map(ToString::to_string).collect(),
        },
        used: is_used,
        blocked: denylist.revokes_key(&info, base::clock::unix_s()),
    }
}

fn unknown(id: KeyId) -> Problem {
    Problem::not_found(format!("there is no publish key {id}")).with_code("unknown_key")
}

fn key_id(text: &str) -> ApiResult<KeyId> {
    let form = "a key id must be 16 hexadecimal digits";
    let is_whole = text.len() == 16 && !text.bytes().any(|byte| byte.is_ascii_uppercase());
    text.parse().ok().filter(|_| is_whole).ok_or_else(|| Problem::bad_request(form))
}
