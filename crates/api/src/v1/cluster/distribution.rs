//! What control nodes distribute to all nodes: settings and secrets, restarts, and renewals of certificates.

use std::sync::Arc;

use auth::AdminScope::Cluster;
use axum::extract::{Path, State};
use base64::{Engine as _, prelude::BASE64_STANDARD};
use cluster::facts::{Facts, RESTART, Restart};
use config::distributed::{self, Input};
use credentials::settings::{ChangeError, Distributor};
use http::StatusCode;
use wire::control::NodeState;

use super::node_id;
use crate::v1::{ApiResult, Routes, control, router};
use crate::view::{self, format};
use crate::{AdminState, problem::Problem};

pub(super) fn routes() -> Routes {
    router!("Cluster": restart_node, renew_certificates)
}

/// Restart a node as on a signal: its rooms and viewers move first. It has restarted once the `incarnation` in its
/// self-check differs.
#[utoipa::path(post, path = "/cluster/nodes/{id}/restart", security(("bearer" = [Cluster])),
    params(("id" = format::NodeId, Path)), responses((status = 202)))]
async fn restart_node(
    State(state): State<AdminState>,
    Path(id): Path<String>,
) -> ApiResult<StatusCode> {
    let node = node_id(&id)?;
    let row = state.client.nodes().borrow().get(&node).cloned().ok_or_else(|| {
        Problem::not_found(format!("node {node} is not in the cluster")).with_code("unknown_node")
    })?;
    let facts = control(state.client.refresh_facts()).await?;
    distributor(&state, &facts)?;
    if row.state == NodeState::Down {
        return Err(Problem::new(StatusCode::CONFLICT, format!("node {node} is down")));
    }
    let restart = Restart { node, incarnation: row.spec.incarnation };
    control(state.client.swap_fact(&facts, RESTART, &restart)).await?;
    tracing::info!(node = %restart.node, "restart requested by the operator");
    Ok(StatusCode::ACCEPTED)
}

/// Replace all certificates of the ACME CA and their keys now, as after the loss of an edge.
#[utoipa::path(post, path = "/cluster/certificates/renew", security(("bearer" = [Cluster])),
    responses((status = 202, body = view::Renewal)))]
async fn renew_certificates(
    State(state): State<AdminState>,
) -> ApiResult<(StatusCode, axum::Json<view::Renewal>)> {
    let facts = control(state.client.refresh_facts()).await?;
    distributor(&state, &facts)?;
    let generation = control(credentials::acme::renew_all(&state.client, &facts)).await?;
    tracing::info!(generation, "renewal of certificates requested by the operator");
    Ok((StatusCode::ACCEPTED, axum::Json(view::Renewal { generation })))
}

/// Takes the changes of distributed keys out of `new`.
pub(super) fn take_changes(new: &mut view::NewClusterConfig) -> ApiResult<Vec<(String, Input)>> {
    let texts = new.settings.extract_if(.., |key, _| distributed::is_distributed(key));
    let mut changes: Vec<_> = texts.map(|(key, text)| (key, Input::Text(text))).collect();
    for (key, content) in std::mem::take(&mut new.files) {
        let content = BASE64_STANDARD.decode(content);
        let content =
            content.map_err(|_| Problem::unprocessable(format!("{key:?} is not Base64")))?;
        changes.push((key, Input::File(content)));
    }
    changes.extend(new.unset.drain(..).map(|key| (key, Input::Unset)));
    Ok(changes)
}

/// Distributes `changes`, all or none.
pub(super) async fn distribute(
    state: &AdminState,
    facts: &Facts,
    changes: Vec<(String, Input)>,
) -> ApiResult<()> {
    let distributor = distributor(state, facts)?;
    if facts.is_unconfirmed() {
        let why = "the settings come from a backup; first run: tidewater cluster config confirm";
        return Err(Problem::new(StatusCode::CONFLICT, why));
    }
    let version = distributor.prepare(facts, changes).await.map_err(|error| match error {
        ChangeError::Invalid(_) => Problem::unprocessable(error.to_string()),
        _ => Problem::unavailable(error.to_string()),
    })?;
    control(distributor.announce(facts, version)).await
}

/// The distributed settings, without their secrets.
pub(super) async fn settings(
    state: &AdminState,
    facts: &Facts,
) -> ApiResult<Vec<view::ClusterSetting>> {
    let Some(distributor) = state.facts.distributor() else { return Ok(Vec::new()) };
    let values = distributor.values(facts).await;
    let values = values.map_err(|error| Problem::unavailable(format!("{error:#}")))?;
    let setting = |(key, value)| view::ClusterSetting {
        key,
        value: Some(distributed::shown(&value)),
        source: Some("set".to_owned()),
        overrides: true,
        files: Vec::new(),
    };
    Ok(values.into_iter().map(setting).collect())
}

fn distributor(state: &AdminState, facts: &Facts) -> ApiResult<Arc<Distributor>> {
    let conflict = |why| Problem::new(StatusCode::CONFLICT, why);
    if !facts.is_upgraded() {
        let why = "nodes of the previous release would ignore this; upgrade all nodes, then run: \
                   tidewater cluster upgrade finish";
        return Err(conflict(why).with_code("upgrade_not_finished"));
    }
    let in_dev = "tidewater dev does not support this; start it again, with --set for a key";
    state.facts.distributor().ok_or_else(|| conflict(in_dev))
}
