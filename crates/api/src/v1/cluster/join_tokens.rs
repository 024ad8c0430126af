//! `/api/v1/cluster/tokens`: the tokens with which nodes join.

use std::{net::SocketAddr, time::Duration};

use auth::AdminScope::{Cluster, Read};
use axum::{
    Json,
    body::Bytes,
    extract::{Path, State},
    response::{IntoResponse, Response},
};
use cluster::NewKey;
use config::{Config, Role};
use http::{HeaderMap, StatusCode};
use wire::{
    NodeId,
    control::{KeyId, Roles},
    identity::enrol::{Fingerprint, Invitation, JoinToken},
};

use super::node_id;
use crate::v1::{ApiResult, Routes, control, json, router};
use crate::{AdminState, problem::Problem, view};

/// Longest life of a single-use token: a week, as the state machine has it.
const MAX_TTL_S: u32 = 7 * 86_400;
/// Longest life of a reusable one.
const MAX_REUSABLE_TTL_S: u32 = 365 * 86_400;
/// The roles that hold no secret with which a further role could be gained.
const REUSABLE_ROLES: Roles = Roles::EDGE.with(Roles::TRANSCODE);

pub(super) fn routes() -> Routes {
    router!("Cluster": create_token, list_join_tokens, revoke_join_token)
}

/// Create a join token, which a new node exchanges for its certificate.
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
    let max_ttl_s = if new.uses.is_some() { MAX_REUSABLE_TTL_S } else { MAX_TTL_S };
    if !(1..=max_ttl_s).contains(&new.ttl_s) {
        return Err(Problem::bad_request(format!("ttl_s: must be from 1 to {max_ttl_s} seconds")));
    }
    let config = state.config.borrow().clone();
    let ca = fingerprint(&config).await?;
    // Only a node that signs can say where: its own QUIC address, by TCP.
    let own = state.client.nodes().borrow().get(state.client.node()).map(|row| row.spec.addr);
    let join = own.filter(|_| config.cluster.ca_key.is_some());
    let wanted = Role::set(new.roles.iter().copied().map(Role::from));
    let wanted = (!new.roles.is_empty()).then_some(wanted);
    let invitation = invitation(&config, join, wanted, default_roles(&state, node.as_ref()))?;
    let (ttl, roles) = (Duration::from_secs(new.ttl_s.into()), invitation.map(|it| it.roles));
    let NewKey { id, key } = match new.uses {
        None => control(state.client.create_join_token(node.as_ref(), roles, ttl)).await?,
        Some(uses) => {
            let roles = check_reusable(&state, &new, roles)?;
            control(state.client.create_reusable_token(roles, uses, ttl)).await?
        }
    };
    let (only, roles) =
        (node.as_ref().map(tracing::field::display), roles.map(tracing::field::debug));
    let (ttl_s, uses) = (new.ttl_s, new.uses);
    tracing::info!(token = %id, node = only, roles, ttl_s, uses, "join token created");
    let created = view::CreatedJoinToken {
        token: JoinToken { id, secret: key, ca, invitation }.to_string(),
        ttl_s,
        join: join.map(|address| address.to_string()),
        id: uses.map(|_| id.to_string()),
    };
    Ok((StatusCode::CREATED, Json(created)).into_response())
}

/// List the reusable join tokens.
#[utoipa::path(get, path = "/cluster/tokens", security(("bearer" = [Read])),
    responses((status = 200, body = view::JoinTokens)))]
async fn list_join_tokens(State(state): State<AdminState>) -> ApiResult<Json<view::JoinTokens>> {
    let tokens = control(state.client.reusable_tokens()).await?.into_iter();
    let tokens = tokens.map(|(id, token)| view::JoinTokenInfo {
        id: id.to_string(),
        roles: token.roles.names().map(str::to_owned).collect(),
        expires_unix_s: token.expires_unix_s,
        uses: token.uses,
        used: token.used,
    });
    Ok(Json(view::JoinTokens { tokens: tokens.collect() }))
}

/// Revoke a reusable join token. Nodes that have joined with it stay.
#[utoipa::path(delete, path = "/cluster/tokens/{id}", security(("bearer" = [Cluster])),
    params(("id" = String, Path, description = "The token's ID, as the list has it.")),
    responses((status = 204)))]
async fn revoke_join_token(
    State(state): State<AdminState>,
    Path(id): Path<String>,
) -> ApiResult<StatusCode> {
    let unknown = || Problem::not_found(format!("no reusable join token has the ID {id:?}"));
    let id: KeyId = id.parse().map_err(|_| unknown())?;
    if !control(state.client.revoke_reusable_token(id)).await? {
        return Err(unknown());
    }
    tracing::info!(token = %id, "join token revoked");
    Ok(StatusCode::NO_CONTENT)
}

/// The fingerprint of the CA that the new node must trust.
async fn fingerprint(config: &Config) -> ApiResult<Fingerprint> {
    let Some(ca) = config.cluster.ca.clone() else {
        return Err(not_configured(
            "this cluster has no CA file (cluster.ca); tidewater dev generates its own certificates",
        ));
    };
    match tokio::task::spawn_blocking(move || Fingerprint::of_file(&ca)).await {
        Ok(read) => read.map_err(|error| Problem::unavailable(format!("cluster.ca: {error}"))),
        Err(_) => Err(Problem::unavailable("cluster.ca could not be read")),
    }
}

/// A voter that is set up again keeps its roles and its vote. Under limits by role, other nodes keep theirs too.
fn default_roles(state: &AdminState, node: Option<&NodeId>) -> Roles {
    let Some(node) = node else { return Roles::EDGE };
    let row = state.client.nodes().borrow().get(node).map(|row| row.spec.roles);
    let roles = row.map_or(Roles::EDGE, |roles| Roles::named(roles.names()));
    let facts = state.client.facts().borrow().clone();
    let is_voter = facts.is_some_and(|facts| facts.voters.iter().any(|(voter, _)| voter == node));
    match is_voter {
        true => roles.with(Roles::CONTROL),
        false if state.config.borrow().cluster.role_limits => roles,
        false => Roles::EDGE,
    }
}

/// What a token of this node, which signs at `address`, permits beyond a certificate.
fn invitation(
    config: &Config,
    address: Option<SocketAddr>,
    wanted: Option<Roles>,
    default: Roles,
) -> ApiResult<Option<Invitation>> {
    match (config.cluster.managed && config.cluster.ca_key.is_some(), address) {
        (true, Some(address)) => Ok(Some(Invitation { roles: wanted.unwrap_or(default), address })),
        (true, None) => Err(Problem::unavailable("this node has not joined its cluster yet")),
        _ if wanted.is_none() => Ok(None),
        _ => Err(not_configured(
            "roles: create the token on a control node with cluster.managed and cluster.ca_key",
        )),
    }
}

fn check_reusable(
    state: &AdminState,
    new: &view::NewJoinToken,
    roles: Option<Roles>,
) -> ApiResult<Roles> {
    if new.uses == Some(0) || new.node.is_some() {
        return Err(Problem::unprocessable("uses: must be at least 1, and excludes node"));
    }
    let roles = roles.ok_or_else(|| {
        not_configured(
            "uses: create the token on a control node with cluster.managed and cluster.ca_key",
        )
    })?;
    if !REUSABLE_ROLES.has(roles) {
        return Err(Problem::unprocessable("uses: only edges and transcoders can share a token"));
    }
    if !state.client.facts().borrow().as_ref().is_some_and(|facts| facts.is_upgraded()) {
        let why = "reusable tokens require: tidewater cluster upgrade finish";
        return Err(Problem::new(StatusCode::CONFLICT, why).with_code("upgrade_not_finished"));
    }
    Ok(roles)
}

fn not_configured(why: &str) -> Problem {
    Problem::new(StatusCode::CONFLICT, why).with_code("not_configured")
}
