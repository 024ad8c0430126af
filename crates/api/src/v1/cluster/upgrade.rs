//! `/api/v1/cluster/upgrade`: the last step of an upgrade, and what waits for it.

use std::time::Duration;

use auth::AdminScope::{Cluster, Read};
use axum::{Json, extract::State};
use base::Release;
use cluster::facts::{CURRENT_LEVEL, Facts, UPGRADE, Upgrade};
use http::StatusCode;
use wire::control::{NodeState, NodeStatus, Roles};

use crate::v1::{ApiResult, Routes, control, router};
use crate::{AdminState, problem::Problem, view};

/// Features whose effect a node of 0.1 would ignore or undo.
const WAITING_FOR_0_2: [&str; 6] = [
    "cluster config set",
    "moving the ledger to another node or to PostgreSQL",
    "room visibility",
    "room forbid --close-chat",
    "the catalog, states, titles and visibility of recordings",
    "captions in playlists",
];

/// Time after which every connected node has fetched the facts, and refuses older releases too.
const PROPAGATION: Duration = Duration::from_millis(1500);

pub(super) fn routes() -> Routes {
    router!("Cluster": upgrade_status, finish_upgrade)
}

/// Get the status of the upgrade to this release.
#[utoipa::path(get, path = "/cluster/upgrade", security(("bearer" = [Read])),
    responses((status = 200, body = view::Upgrade)))]
async fn upgrade_status(State(state): State<AdminState>) -> ApiResult<Json<view::Upgrade>> {
    let status = control(state.client.status()).await?;
    // A leader of an older release cannot refresh them.
    let refreshed = control(state.client.refresh_facts()).await;
    let facts =
        refreshed.or_else(|problem| state.client.facts().borrow().clone().ok_or(problem))?;
    Ok(Json(upgrade_view(&state, &facts, &status.nodes)))
}

/// Finish the upgrade. Nodes of older releases are rejected afterwards; this cannot be undone.
#[utoipa::path(post, path = "/cluster/upgrade/finish", security(("bearer" = [Cluster])),
    responses((status = 200, body = view::Upgrade)))]
async fn finish_upgrade(State(state): State<AdminState>) -> ApiResult<Json<view::Upgrade>> {
    let Json(upgrade) = upgrade_status(State(state.clone())).await?;
    if upgrade.finished {
        return Ok(Json(upgrade));
    }
    if !upgrade.older_nodes.is_empty() {
        let why = format!(
            "upgrade these nodes first, or remove them: {}",
            upgrade.older_nodes.join(", ")
        );
        return Err(Problem::new(StatusCode::CONFLICT, why));
    }
    let facts = control(state.client.refresh_facts()).await?;
    // Afterwards a cluster without a ledger counts as new, and would start an empty one.
    if super::ledger::record(&facts).is_none() {
        let why = "the cluster has not recorded its ledger yet; start the ledger's node, and see cluster status";
        return Err(Problem::new(StatusCode::CONFLICT, why));
    }
    control(state.client.swap_fact(&facts, UPGRADE, &Upgrade { level: CURRENT_LEVEL })).await?;
    tokio::time::sleep(PROPAGATION).await;
    tracing::info!("upgrade finished; nodes of older releases are refused");
    Ok(Json(view::Upgrade { finished: true, waiting: Vec::new(), ..upgrade }))
}

pub(super) fn upgrade_view(
    state: &AdminState,
    facts: &Facts,
    nodes: &[NodeStatus],
) -> view::Upgrade {
    let finished = facts.is_upgraded();
    let rows = nodes.iter().map(|node| &node.info).filter(|_| !finished);
    let rows =
        rows.filter(|row| row.state != NodeState::Down || row.spec.roles.has(Roles::CONTROL));
    let older = rows.filter(|row| row.spec.versions.control < CURRENT_LEVEL);
    let waiting = WAITING_FOR_0_2.iter().filter(|_| !facts.is_upgraded_to(Release::V0_2));
    view::Upgrade {
        version: env!("CARGO_PKG_VERSION").to_owned(),
        finished,
        older_nodes: older.map(|row| row.spec.id.to_string()).collect(),
        waiting: waiting.map(|&feature| feature.to_owned()).collect(),
        compat_release: Some(state.config.borrow().release(Some(facts)).to_string()),
    }
}
