//! `/api/v1/cluster`: the nodes, the leader, the voters.
//!
//! In: requests that the guard let through. Out: what the control plane says; changes go to its leader. A backup is
//! taken by the leader.

mod distribution;
mod findings;
mod join_tokens;
mod ledger;
mod monitoring;
mod settings;
mod status;
mod upgrade;

use auth::AdminScope::{Cluster, Read};
use axum::{
    Json,
    body::Bytes,
    extract::{Path, Query, State, rejection::QueryRejection},
    response::{IntoResponse, Response},
};
use http::{HeaderMap, HeaderValue, StatusCode, header};
use serde::Deserialize;
use utoipa::IntoParams;
use wire::NodeId;

use super::{
    ApiResult, Page, Routes, control, json, limit, next_page, optional_json, page, router,
};
use crate::{
    AdminState,
    problem::Problem,
    view::{self, format},
};

pub(super) fn routes() -> Routes {
    router!("Cluster":
        status, links, checkup, nodes, transfer_leader, add_member, backup, remove_node, drain, undo_drain)
        .merge(distribution::routes())
        .merge(findings::routes())
        .merge(join_tokens::routes())
        .merge(ledger::routes())
        .merge(monitoring::routes())
        .merge(settings::routes())
        .merge(upgrade::routes())
}

/// Options of the cluster status.
#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
struct StatusQuery {
    /// If no control node is reachable, return this node's last known state instead of an error.
    #[serde(default)]
    remembered: bool,
}

/// Get the cluster status: leader, Raft members and nodes.
#[utoipa::path(get, path = "/cluster", security(("bearer" = [Read])), params(StatusQuery),
    responses((status = 200, body = view::Cluster)))]
async fn status(
    State(state): State<AdminState>,
    query: Result<Query<StatusQuery>, QueryRejection>,
) -> ApiResult<Json<view::Cluster>> {
    let query = query.map_err(|e| Problem::bad_request(e.body_text()))?;
    match control(state.client.status()).await {
        Ok(status) => Ok(Json(status::from_status(&state, &status).await)),
        Err(_) if query.remembered => Ok(Json(status::last_known(&state).await)),
        Err(problem) => Err(problem),
    }
}

/// Filter for the list of links.
#[derive(Debug, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
struct LinksQuery {
    /// Only links from and to this node.
    #[param(value_type = Option<format::NodeId>)]
    node: Option<String>,
    /// Maximum number of links; 100 by default.
    #[param(value_type = Option<format::Limit>)]
    limit: Option<u16>,
}

/// List the links between nodes, worst first.
#[utoipa::path(get, path = "/cluster/links", security(("bearer" = [Read])), params(LinksQuery),
    responses((status = 200, body = view::Links)))]
async fn links(
    State(state): State<AdminState>,
    query: Result<Query<LinksQuery>, QueryRejection>,
) -> ApiResult<Json<view::Links>> {
    let Query(query) = query.map_err(|e| Problem::bad_request(e.body_text()))?;
    let only = query.node.as_deref().map(node_id).transpose()?;
    let limit = limit(&Page { after: None, limit: query.limit, room: None })?;
    // The local copy of the node table: links matter most when the control plane is hard to reach.
    let table = state.client.nodes().borrow().clone();
    if table.nodes.is_empty() {
        return Err(Problem::unavailable("this node has not received the node table yet"));
    }
    if let Some(node) = only.as_ref().filter(|node| table.get(node).is_none()) {
        let detail =
            format!("node {node} is not in the cluster; GET /api/v1/nodes lists all nodes");
        return Err(Problem::not_found(detail).with_code("unknown_node"));
    }
    Ok(Json(state.node_api.links(&table, only.as_ref(), limit).await))
}

#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
struct CheckupQuery {
    /// Check only this node.
    #[param(value_type = Option<format::NodeId>)]
    node: Option<String>,
}

/// Get each node's self-check: readiness, certificates, limits and backups. `tidewater doctor` evaluates it.
#[utoipa::path(get, path = "/cluster/checkup", security(("bearer" = [Read])), params(CheckupQuery),
    responses((status = 200, body = view::Checkup)))]
async fn checkup(
    State(state): State<AdminState>,
    query: Result<Query<CheckupQuery>, QueryRejection>,
) -> ApiResult<Json<view::Checkup>> {
    let query = query.map_err(|e| Problem::bad_request(e.body_text()))?;
    let mut table = ::cluster::NodeTable::clone(&state.client.nodes().borrow());
    if let Some(only) = query.node.as_deref().map(node_id).transpose()? {
        table.nodes.retain(|id, _| *id == only);
    }
    Ok(Json(state.node_api.checkup(&table).await))
}

/// List nodes with their roles, state and load.
#[utoipa::path(get, path = "/nodes", security(("bearer" = [Read])),
    params(Page, ("after" = Option<format::NodeId>, Query)), responses((status = 200, body = view::Nodes)))]
async fn nodes(
    State(state): State<AdminState>,
    query: Result<Query<Page>, QueryRejection>,
) -> ApiResult<Json<view::Nodes>> {
    let page = page(query)?;
    let after = page.after.as_deref().map(node_id).transpose()?.map(|id| id.to_string());
    let limit = limit(&page)?;
    let status = control(state.client.status()).await?;
    let mut nodes: Vec<_> = status.nodes.iter().map(status::node_view).collect();
    nodes.sort_by(|one, other| one.id.cmp(&other.id));
    nodes.retain(|node| after.as_ref().is_none_or(|after| node.id > *after));
    nodes.truncate(usize::from(limit));
    let next = next_page(&nodes, limit, |node| node.id.clone());
    Ok(Json(view::Nodes { nodes, next }))
}

/// Transfer Raft leadership.
#[utoipa::path(post, path = "/cluster/leader", security(("bearer" = [Cluster])),
    request_body = Option<view::NewLeader>, responses((status = 204)))]
async fn transfer_leader(
    State(state): State<AdminState>,
    headers: HeaderMap,
    body: Bytes,
) -> ApiResult<StatusCode> {
    let new: view::NewLeader = optional_json(&headers, &body)?;
    let to = new.to.as_deref().map(node_id).transpose()?;
    control(state.client.transfer_leader(to.as_ref())).await?;
    tracing::info!(to = to.map(tracing::field::display), "leadership handed on by the operator");
    Ok(StatusCode::NO_CONTENT)
}

/// Add a control node to the Raft voters.
#[utoipa::path(post, path = "/cluster/members", security(("bearer" = [Cluster])),
    request_body = view::NewMember, responses((status = 201, body = view::Admitted)))]
async fn add_member(
    State(state): State<AdminState>,
    headers: HeaderMap,
    body: Bytes,
) -> ApiResult<Response> {
    let new: view::NewMember = json(&headers, &body)?;
    let id = node_id(&new.id)?;
    let mut addresses = tokio::net::lookup_host(&new.address)
        .await
        .map_err(|e| Problem::unprocessable(format!("address {:?}: {e}", new.address)))?;
    let Some(address) = addresses.next() else {
        return Err(Problem::unprocessable(format!(
            "address {:?} does not resolve to an IP address",
            new.address
        )));
    };
    let raft_id = control(state.client.add_member(&id, address)).await?;
    tracing::info!(node = %id, %address, raft_id, "control node admitted");
    let admitted = view::Admitted { id: id.to_string(), raft_id };
    Ok((StatusCode::CREATED, Json(admitted)).into_response())
}

#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
struct RemoveQuery {
    /// Also bar an ID that the cluster does not know, as that of a node that has been down for over an hour.
    #[serde(default)]
    force: bool,
}

/// Remove a node permanently.
#[utoipa::path(delete, path = "/cluster/nodes/{id}", security(("bearer" = [Cluster])),
    params(("id" = format::NodeId, Path), RemoveQuery), responses((status = 204)))]
async fn remove_node(
    State(state): State<AdminState>,
    Path(id): Path<String>,
    query: Result<Query<RemoveQuery>, QueryRejection>,
) -> ApiResult<StatusCode> {
    let id = node_id(&id)?;
    if query.map_err(|e| Problem::bad_request(e.body_text()))?.force {
        control(state.client.recall_node(&id)).await?;
    }
    control(state.client.remove_node(&id)).await?;
    tracing::info!(node = %id, "node removed");
    ledger::warn_if_holder(&state, &id);
    Ok(StatusCode::NO_CONTENT)
}

/// Drain a node: move its rooms and viewers to other nodes.
#[utoipa::path(post, path = "/cluster/nodes/{id}/drain", security(("bearer" = [Cluster])),
    params(("id" = format::NodeId, Path)), responses((status = 204)))]
async fn drain(State(state): State<AdminState>, Path(id): Path<String>) -> ApiResult<StatusCode> {
    set_draining(&state, &id, true).await
}

/// Return a drained node to service.
#[utoipa::path(delete, path = "/cluster/nodes/{id}/drain", security(("bearer" = [Cluster])),
    params(("id" = format::NodeId, Path)), responses((status = 204)))]
async fn undo_drain(
    State(state): State<AdminState>,
    Path(id): Path<String>,
) -> ApiResult<StatusCode> {
    set_draining(&state, &id, false).await
}

async fn set_draining(state: &AdminState, id: &str, draining: bool) -> ApiResult<StatusCode> {
    let id = node_id(id)?;
    control(state.client.drain(&id, draining)).await?;
    tracing::info!(node = %id, draining, "drain set by the operator");
    Ok(StatusCode::NO_CONTENT)
}

/// Download a backup of the replicated state, for `cluster restore`.
#[utoipa::path(get, path = "/cluster/backup", security(("bearer" = [Cluster])),
    responses((status = 200, content_type = "application/octet-stream")))]
async fn backup(State(state): State<AdminState>) -> ApiResult<Response> {
    let status = control(state.client.status()).await?;
    let backup = state.node_api.backup(&status).await;
    let backup = backup.map_err(|error| Problem::unavailable(format!("backup failed: {error}")))?;
    state.metrics.note_backup();
    tracing::info!(revision = backup.revision, bytes = backup.bytes.len(), "backup taken");
    let headers = [
        (header::CONTENT_TYPE, HeaderValue::from_static("application/octet-stream")),
        (view::REVISION_HEADER, HeaderValue::from(backup.revision)),
    ];
    Ok((headers, backup.bytes).into_response())
}

pub(super) fn node_id(text: &str) -> ApiResult<NodeId> {
    NodeId::new(text).map_err(|e| Problem::bad_request(e.to_string()))
}
