//! The archive as a whole: its audit trail and its catalog.

use auth::AdminScope::{Cluster, Read};
use axum::{
    Json,
    body::Bytes,
    extract::{Query, State, rejection::QueryRejection},
};
use http::HeaderMap;
use recording::{audit, library::Library};
use serde::Deserialize;
use utoipa::IntoParams;

use super::{library, query, require_upgrade};
use crate::{
    AdminState,
    v1::{ApiResult, Page, Routes, limit, next_page, optional_json, room_id, router},
    view::{self, format},
};

pub(super) fn routes() -> Routes {
    router!("Recordings": recording_audit, recording_catalog, reindex_recordings)
}

/// Selects entries of the audit trail.
#[derive(Debug, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
struct AuditQuery {
    /// Room name. If omitted, changes to the cluster-wide settings are listed.
    #[param(value_type = Option<format::RoomName>)]
    room: Option<String>,
    /// Only entries of this recording.
    #[param(value_type = Option<format::BroadcastId>)]
    broadcast: Option<u64>,
    /// Pagination cursor: `next` of the previous page.
    after: Option<String>,
    /// Maximum number of items.
    #[param(value_type = Option<format::Limit>)]
    limit: Option<u16>,
}

/// List the audit trail of holds, deletions and settings changes, newest first. Entries never expire.
#[utoipa::path(get, path = "/recordings/audit", security(("bearer" = [Read])), params(AuditQuery),
    responses((status = 200, body = view::RecordingAudit)))]
async fn recording_audit(
    State(state): State<AdminState>,
    wanted: Result<Query<AuditQuery>, QueryRejection>,
) -> ApiResult<Json<view::RecordingAudit>> {
    let AuditQuery { room, broadcast, after, limit: most } = query(wanted)?;
    let (room, limit) = (
        room.as_deref().map(room_id).transpose()?,
        limit(&Page { after: None, limit: most, room: None })?,
    );
    let found = audit::read(
        library(&state)?.store(),
        room.as_ref(),
        broadcast,
        after.as_deref(),
        limit.into(),
    )
    .await?;
    let next = next_page(&found, limit, |(name, _)| name.clone());
    let entry = |(_, audit::Entry { action, broadcast, act, detail }): (String, _)| {
        view::RecordingAuditEntry {
            at_unix_ms: act.at_ms,
            action,
            broadcast,
            by: act.by,
            reason: act.reason,
            detail,
        }
    };
    Ok(Json(view::RecordingAudit { entries: found.into_iter().map(entry).collect(), next }))
}

/// Get the status of the recording catalog.
#[utoipa::path(get, path = "/recordings/catalog", security(("bearer" = [Read])),
    responses((status = 200, body = view::RecordingCatalog)))]
async fn recording_catalog(
    State(state): State<AdminState>,
) -> ApiResult<Json<view::RecordingCatalog>> {
    catalog_view(library(&state)?).await
}

/// Rebuild the recording catalog from the store. The rebuild runs in the background on a recorder.
#[utoipa::path(post, path = "/recordings/catalog/rebuild", security(("bearer" = [Cluster])),
    request_body = Option<view::NewRecordingCatalog>, responses((status = 200, body = view::RecordingCatalog)))]
async fn reindex_recordings(
    State(state): State<AdminState>,
    headers: HeaderMap,
    body: Bytes,
) -> ApiResult<Json<view::RecordingCatalog>> {
    let view::NewRecordingCatalog { verify } = optional_json(&headers, &body)?;
    let library = library(&state)?;
    require_upgrade(&state)?;
    library.catalog().rebuild(verify).await?;
    catalog_view(library).await
}

async fn catalog_view(library: &Library) -> ApiResult<Json<view::RecordingCatalog>> {
    let complete = library.catalog().is_complete().await?;
    let walk = library.catalog().state().await?.and_then(|state| state.walk).filter(|_| !complete);
    Ok(Json(view::RecordingCatalog { complete, visited: walk.map(|walk| walk.count) }))
}
