//! Discovery and metrics of all nodes for Prometheus, through one node.
//!
//! Metrics travel over the cluster's own links, so a scraper needs one address and one credential, and nodes need no
//! further open port.

use std::collections::BTreeMap;

use auth::AdminScope::Read;
use axum::{
    Json,
    extract::{Path, State},
    response::{IntoResponse, Response},
};
use http::{HeaderMap, Uri, header};
use wire::control::{NodeInfo, NodeState};

use super::node_id;
use crate::v1::{ApiResult, Routes, router};
use crate::view::{self, MissingReason, format};
use crate::{AdminState, problem::Problem};

pub(super) fn routes() -> Routes {
    router!("Cluster": scrape_targets, node_metrics)
}

/// List the nodes for Prometheus' HTTP service discovery. Edges and transcoders that are down are left out.
#[utoipa::path(get, path = "/cluster/targets", security(("bearer" = [Read])),
    responses((status = 200, body = Vec<view::ScrapeTarget>)))]
async fn scrape_targets(
    State(state): State<AdminState>,
    uri: Uri,
    headers: HeaderMap,
) -> ApiResult<Json<Vec<view::ScrapeTarget>>> {
    let host = headers.get(header::HOST).and_then(|host| host.to_str().ok());
    let host = host.or(uri.authority().map(http::uri::Authority::as_str));
    let host = host.ok_or_else(|| Problem::bad_request("the request has no Host header"))?;
    // The local copy of the node table: monitoring matters most when there is no leader.
    let table = state.client.nodes().borrow().clone();
    if table.nodes.is_empty() {
        return Err(Problem::unavailable("this node has not received the node table yet"));
    }
    let is_expected = |row: &&NodeInfo| row.state != NodeState::Down || !row.spec.roles.is_scaled();
    let target = |NodeInfo { spec, .. }: &NodeInfo| {
        let labels = [
            ("__metrics_path__", format!("/api/v1/cluster/nodes/{}/metrics", spec.id)),
            ("instance", spec.id.to_string()),
            ("roles", Vec::from_iter(spec.roles.names()).join(",")),
            ("__meta_tidewater_region", spec.region.to_string()),
        ];
        let labels = BTreeMap::from(labels.map(|(name, value)| (name.to_owned(), value)));
        view::ScrapeTarget { targets: vec![host.to_owned()], labels }
    };
    Ok(Json(table.nodes.values().filter(is_expected).map(target).collect()))
}

/// Get a node's metrics, as its `/metrics` has them.
#[utoipa::path(get, path = "/cluster/nodes/{id}/metrics", security(("bearer" = [Read])),
    params(("id" = format::NodeId, Path)), responses((status = 200, content_type = "text/plain")))]
async fn node_metrics(
    State(state): State<AdminState>,
    Path(id): Path<String>,
) -> ApiResult<Response> {
    let id = node_id(&id)?;
    let row = state.client.nodes().borrow().get(&id).cloned().ok_or_else(|| {
        Problem::not_found(format!("node {id} is not in the cluster")).with_code("unknown_node")
    })?;
    if id != *state.client.node() && state.config.borrow().is_limited_by_roles() {
        return Err(Problem::role_forbidden(
            "the metrics of other nodes require an operator's token",
        ));
    }
    let text = state.node_api.metrics(&row).await.map_err(|reason| {
        Problem::unavailable(match reason {
            MissingReason::OlderRelease => {
                format!("{id} runs an older release; scrape its /metrics")
            }
            _ => format!("{id} does not respond"),
        })
    })?;
    Ok(([(header::CONTENT_TYPE, prometheus::TEXT_FORMAT)], text).into_response())
}
