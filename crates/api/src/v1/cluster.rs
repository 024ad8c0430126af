//! `/api/v1/cluster`: the nodes, the leader, the voters.
//!
//! In: requests that the guard let through. Out: what the control plane says; changes go to its leader. A backup is
//! taken by the leader.

mod ledger;
mod settings;
mod status;
mod upgrade;

use std::{net::SocketAddr, time::Duration};

use auth::AdminScope::{Cluster, Read};
use axum::{
    Json,
    body::Bytes,
    extract::{Path, Query, State, rejection::QueryRejection},
    response::{IntoResponse, Response},
};
use config::{Config, Role};
use http::{HeaderMap, HeaderValue, StatusCode, header};
use serde::Deserialize;
use utoipa::IntoParams;
use wire::{
    NodeId,
    control::Roles,
    identity::enrol::{Fingerprint, Invitation, JoinToken},
};

use super::{
    ApiResult, Page, Routes, control, json, limit, next_page, optional_json, page, router,
};
use crate::{
    AdminState,
    problem::Problem,
    view::{self, format},
};

/// Longest life of a join token: a week, as the state machine has it.
const MAX_JOIN_TTL_S: u32 = 7 * 86_400;

pub(super) fn routes() -> Routes {
    router!("Cluster":
        status, links, checkup, nodes, transfer_leader, add_member, backup, create_token, remove_node, drain, undo_drain)
        .merge(ledger::routes())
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

/// Get each node's self-check: readiness, certificates, limits and backups. `tidewater doctor` evaluates it.
#[utoipa::path(get, path = "/cluster/checkup", security(("bearer" = [Read])),
    responses((status = 200, body = view::Checkup)))]
async fn checkup(State(state): State<AdminState>) -> Json<view::Checkup> {
    let table = state.client.nodes().borrow().clone();
    Json(state.node_api.checkup(&table).await)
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

/// Create a single-use join token, which a new node exchanges for its certificate.
#[utoipa::path(post, path = "/cluster/tokens", security(("bearer" = [Cluster])),
    params(("Idempotency-Key", Header)), request_body = view::NewJoinToken,
    responses((status = 201, body = view::CreatedJoinToken)))]
async fn create_token(
    State(state): State<AdminState>,
    headers: HeaderMap,
    body: Bytes,
) -> ApiResult<Response> {
    let new: view::NewJoinToken = json(&headers, &body)?;
    let node = new.node.as_deref().map(node_id).transpose()?;
    if !(1..=MAX_JOIN_TTL_S).contains(&new.ttl_s) {
        return Err(Problem::bad_request(format!(
            "ttl_s: must be from 1 to {MAX_JOIN_TTL_S} seconds"
        )));
    }
    let config = state.config.borrow().clone();
    let Some(ca) = config.cluster.ca.clone() else {
        let why = "this cluster has no CA file (cluster.ca); tidewater dev generates its own \
                   certificates";
        return Err(Problem::new(StatusCode::CONFLICT, why).with_code("not_configured"));
    };
    // The token carries the fingerprint of the CA that the new node must trust.
    let read = tokio::task::spawn_blocking(move || Fingerprint::of_file(&ca)).await;
    let ca = match read {
        Ok(Ok(ca)) => ca,
        Ok(Err(error)) => return Err(Problem::unavailable(format!("cluster.ca: {error}"))),
        Err(_) => return Err(Problem::unavailable("cluster.ca could not be read")),
    };
    // Only a node that signs can say where: its own QUIC address, by TCP.
    let own = state.client.nodes().borrow().get(state.client.node()).map(|row| row.spec.addr);
    let join = own.filter(|_| config.cluster.ca_key.is_some());
    let invitation = invitation(&config, join, &new.roles)?;
    let (ttl, roles) = (Duration::from_secs(u64::from(new.ttl_s)), invitation.map(|it| it.roles));
    let ::cluster::NewKey { id, key } =
        control(state.client.create_join_token(node.as_ref(), roles, ttl)).await?;
    let only = node.as_ref().map(tracing::field::display);
    let roles = roles.map(tracing::field::debug);
    tracing::info!(token = %id, node = only, roles, ttl_s = new.ttl_s, "join token created");
    let token = JoinToken { id, secret: key, ca, invitation }.to_string();
    let join = join.map(|address| address.to_string());
    let made = view::CreatedJoinToken { token, ttl_s: new.ttl_s, join };
    Ok((StatusCode::CREATED, Json(made)).into_response())
}

/// What a token of this node, which signs at `address`, permits beyond a certificate.
fn invitation(
    config: &Config,
    address: Option<SocketAddr>,
    roles: &[view::NodeRole],
) -> ApiResult<Option<Invitation>> {
    let wanted = Role::set(roles.iter().copied().map(Role::from));
    match (config.cluster.managed, config.cluster.ca_key.is_some(), address) {
        (true, true, Some(address)) => Ok(Some(Invitation {
            roles: if roles.is_empty() { Roles::EDGE } else { wanted },
            address,
        })),
        (true, true, None) => Err(Problem::unavailable("this node has not joined its cluster yet")),
        _ if roles.is_empty() => Ok(None),
        _ => {
            let why =
                "roles: create the token on a control node with cluster.managed and cluster.ca_key";
            Err(Problem::new(StatusCode::CONFLICT, why).with_code("not_configured"))
        }
    }
}

/// Remove a node permanently.
#[utoipa::path(delete, path = "/cluster/nodes/{id}", security(("bearer" = [Cluster])),
    params(("id" = format::NodeId, Path)), responses((status = 204)))]
async fn remove_node(
    State(state): State<AdminState>,
    Path(id): Path<String>,
) -> ApiResult<StatusCode> {
    let id = node_id(&id)?;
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
