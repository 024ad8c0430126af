//! `/api/v1/cluster/ledger` and `/cluster/recordings`: which stores are the cluster's, and tasks that change that.
//!
//! A task is only entered in the cluster's record here; the node that it names performs it.

use std::path::Path;
use std::sync::Arc;

use auth::AdminScope::{Cluster, Read};
use axum::{
    Extension, Json,
    body::Bytes,
    extract::State,
    response::{IntoResponse, Response},
};
use cluster::facts::Facts;
use config::shared::{LEDGER_ENGINE, LEDGER_NODE};
use http::{HeaderMap, StatusCode};
use ledger::{Action, NAME, Place, Record, Source, Task};
use recording::identity;
use wire::NodeId;
use wire::control::{FACTS_SINCE, NodeState, NodeStatus, Roles};

use super::node_id;
use crate::v1::require_finished;
use crate::v1::{ApiResult, Routes, control, json, optional_json, router};
use crate::{AdminState, audit::Subject, problem::Problem, view};

/// Longest path of a backup, in bytes: it is part of the cluster's record.
const MAX_PATH_BYTES: usize = 300;

pub(super) fn routes() -> Routes {
    router!("Cluster": ledger_status, move_ledger, restore_ledger, migrate_ledger, accept_ledger_loss, accept_recordings)
}

/// Get the ledger's ID, location and running task.
#[utoipa::path(get, path = "/cluster/ledger", security(("bearer" = [Read])),
    responses((status = 200, body = view::Ledger)))]
async fn ledger_status(State(state): State<AdminState>) -> ApiResult<Json<view::Ledger>> {
    let facts = control(state.client.refresh_facts()).await?;
    Ok(Json(ledger_view(&recorded(&facts)?)))
}

/// Start moving a SQLite ledger to another node. Gifts are rejected as unavailable during the copy.
#[utoipa::path(post, path = "/cluster/ledger/move", security(("bearer" = [Cluster])),
    request_body = view::LedgerMove, responses((status = 202, body = view::Ledger)))]
async fn move_ledger(
    State(state): State<AdminState>,
    headers: HeaderMap,
    body: Bytes,
) -> ApiResult<Response> {
    let node = node_id(&json::<view::LedgerMove>(&headers, &body)?.node)?;
    let facts = control(state.client.refresh_facts()).await?;
    let record = recorded(&facts)?;
    holder(&record)?;
    begin(&state, &facts, &record, Task { node, action: Action::Move }).await
}

/// Start restoring a SQLite ledger from a backup. The replaced file is kept under another name.
#[utoipa::path(post, path = "/cluster/ledger/restore", security(("bearer" = [Cluster])),
    request_body = view::LedgerRestore, responses((status = 202, body = view::Ledger)))]
async fn restore_ledger(
    State(state): State<AdminState>,
    headers: HeaderMap,
    body: Bytes,
) -> ApiResult<Response> {
    let view::LedgerRestore { node, file, accept_loss } = json(&headers, &body)?;
    let is_valid = |file: &String| Path::new(file).is_absolute() && file.len() <= MAX_PATH_BYTES;
    if file.as_ref().is_some_and(|file| !is_valid(file) || file.contains(char::is_control)) {
        return Err(Problem::unprocessable(format!(
            "file must be an absolute path of at most {MAX_PATH_BYTES} bytes"
        )));
    }
    let (facts, record, node) = recovery(&state, node.as_deref()).await?;
    let from = file.map_or(Source::Store, |file| Source::File(file.into()));
    begin(
        &state,
        &facts,
        &record,
        Task { node, action: Action::Restore { from, accepts_loss: accept_loss } },
    )
    .await
}

/// Start migrating a SQLite ledger to the PostgreSQL database set in `events.store` on the ledger's node.
#[utoipa::path(post, path = "/cluster/ledger/migrate", security(("bearer" = [Cluster])),
    responses((status = 202, body = view::Ledger)))]
async fn migrate_ledger(State(state): State<AdminState>) -> ApiResult<Response> {
    let facts = control(state.client.refresh_facts()).await?;
    require_finished(&facts)?;
    let record = recorded(&facts)?;
    let node = holder(&record)?.clone();
    if !names_postgres(&facts) {
        return Err(conflict(
            "set events.store to the PostgreSQL database on all control nodes, and restart them",
        ));
    }
    begin(&state, &facts, &record, Task { node, action: Action::Migrate }).await
}

/// Abandon a lost ledger and continue with a node's current `events.store`. Lost orders can be redeemed again.
#[utoipa::path(post, path = "/cluster/ledger/accept-loss", security(("bearer" = [Cluster])),
    request_body = Option<view::LedgerLoss>, responses((status = 202, body = view::Ledger)))]
async fn accept_ledger_loss(
    State(state): State<AdminState>,
    headers: HeaderMap,
    body: Bytes,
) -> ApiResult<Response> {
    let view::LedgerLoss { node } = optional_json(&headers, &body)?;
    let (facts, record, node) = recovery(&state, node.as_deref()).await?;
    if state.events.order(wire::events::Id::clip("-")).await.is_ok() {
        return Err(conflict("the ledger is available; there is no loss to accept"));
    }
    begin(&state, &facts, &record, Task { node, action: Action::Accept }).await
}

/// Accept the responding node's `record.store` as the cluster's. Nodes with a different store stop using theirs.
#[utoipa::path(post, path = "/cluster/recordings/accept", security(("bearer" = [Cluster])),
    responses((status = 200, body = view::RecordingStore)))]
async fn accept_recordings(
    State(state): State<AdminState>,
) -> ApiResult<Json<view::RecordingStore>> {
    let store = crate::v1::recordings::library(&state)?.store();
    let facts = control(state.client.refresh_facts()).await?;
    let is_refused = state.client.faults().iter().any(|(subject, _)| subject == identity::NAME);
    if let (false, Ok(Some(identity::Identity { id, .. }))) =
        (is_refused, facts.get(identity::NAME))
    {
        return Ok(Json(view::RecordingStore { id }));
    }
    let id = identity::accept(&state.client, store).await?.id;
    tracing::info!(id, "recording store accepted by the operator");
    Ok(Json(view::RecordingStore { id }))
}

/// The facts, the record and the node for a restore or an accepted loss. The ledger may never have been recorded.
async fn recovery(
    state: &AdminState,
    node: Option<&str>,
) -> ApiResult<(Arc<Facts>, Record, NodeId)> {
    let node = node.map(node_id).transpose()?;
    let facts = control(state.client.refresh_facts()).await?;
    let record =
        facts.get(NAME).map_err(|error| conflict(error.to_string()))?.unwrap_or_else(|| {
            let named = state.config.borrow().ledger_nodes().into_iter().next();
            let node = named.unwrap_or_else(|| state.client.node().clone());
            let place = if names_postgres(&facts) {
                Place::Postgres
            } else {
                Place::Sqlite { node, file: None }
            };
            Record::new("unknown".to_owned(), place, None)
        });
    let holder = record.holder().filter(|holder| is_running(state, holder));
    let node = node.or(holder.cloned()).unwrap_or_else(|| state.client.node().clone());
    Ok((facts, record, node))
}

async fn begin(
    state: &AdminState,
    facts: &Facts,
    record: &Record,
    task: Task,
) -> ApiResult<Response> {
    let Task { node, action } = &task;
    // Nodes of the previous release look for the ledger where their files name it.
    let is_named = state.config.borrow().ledger_nodes().contains(node);
    if record.holder().is_some_and(|holder| holder != node) && !is_named {
        require_finished(facts)?;
    }
    let Some(spec) = state.client.nodes().borrow().get(node).map(|row| row.spec.clone()) else {
        return Err(Problem::not_found(format!("node {node} is not in the cluster"))
            .with_code("unknown_node"));
    };
    if state.config.borrow().cluster.role_limits && !spec.roles.has(Roles::CONTROL) {
        let why = format!("{node} is not a control node, which cluster.role_limits requires");
        return Err(conflict(why));
    }
    if spec.versions.control < FACTS_SINCE {
        return Err(conflict(format!("node {node} runs an older release; upgrade it first")));
    }
    if !is_running(state, node) {
        return Err(conflict(format!("node {node} is down")));
    }
    let subject = Subject(format!("{} on {node}", action.name()));
    let record = record.begin(task);
    control(state.client.swap_fact(facts, NAME, &record)).await?;
    tracing::info!(task = subject.0, "ledger task requested");
    Ok((StatusCode::ACCEPTED, Extension(subject), Json(ledger_view(&record))).into_response())
}

pub(super) fn record(facts: &Facts) -> Option<Record> {
    facts.get(NAME).ok().flatten()
}

pub(super) fn ledger_view(record: &Record) -> view::Ledger {
    let node = record.holder().map(ToString::to_string);
    let task = |task: &Task| view::LedgerTask {
        action: task.action.name().to_owned(),
        node: task.node.to_string(),
    };
    view::Ledger {
        id: record.id.clone(),
        engine: if node.is_some() { "sqlite" } else { "postgres" }.to_owned(),
        single_point_of_failure: node.is_some(),
        node,
        generation: record.generation,
        task: record.task.as_ref().map(task),
        failure: record.failure.clone(),
    }
}

/// What keeps the ledger from being available or from being where the files name it.
pub(super) fn warnings(facts: &Facts, nodes: &[NodeStatus]) -> Vec<String> {
    let Some(record) = record(facts) else { return Vec::new() };
    let Some(holder) = record.holder() else { return Vec::new() };
    let lost = match nodes.iter().find(|node| node.info.spec.id == *holder) {
        None => (!nodes.is_empty()).then_some("was removed"),
        Some(node) => (node.info.state == NodeState::Down).then_some("is down"),
    };
    let lost = lost.map(|state| format!(
        "gifts, counters and history are unavailable: the ledger's node, {holder}, {state}; if it \
         is permanently lost, run tidewater cluster ledger restore with a backup file or --from-store"
    ));
    let named = facts.setting(LEDGER_NODE).ok().flatten().map(|named| named.value);
    let stuck =
        named.filter(|named| Some(named) != record.named.as_ref()).zip(record.failure.as_ref());
    let stuck = stuck.map(|(named, why)| {
        format!(
            "the configuration files assign the ledger to {named}, but it cannot be moved: {why}"
        )
    });
    let unmigrated = names_postgres(facts).then(|| {
        "events.store is set to PostgreSQL, but the ledger is still in SQLite; run: tidewater \
         cluster ledger migrate"
            .to_owned()
    });
    let is_down = |task: &&Task| {
        nodes.iter().any(|it| it.info.spec.id == task.node && it.info.state == NodeState::Down)
    };
    let stalled = record.task.as_ref().filter(is_down).filter(|task| task.node != *holder).map(|task| format!(
        "gifts may be refused: the ledger task is waiting for {}, which is down. To cancel it, \
         run: tidewater cluster ledger move {holder}",
        task.node
    ));
    [lost, stalled, stuck, unmigrated].into_iter().flatten().collect()
}

/// Logs that a removed node has taken the ledger with it.
pub(super) fn warn_if_holder(state: &AdminState, node: &NodeId) {
    let record = state.client.facts().borrow().as_deref().and_then(record);
    if record.is_some_and(|record| record.holder() == Some(node)) {
        tracing::warn!(%node, "the removed node has the ledger; restore it on another: tidewater cluster ledger restore");
    }
}

fn recorded(facts: &Facts) -> ApiResult<Record> {
    record(facts)
        .ok_or_else(|| conflict("the cluster has not recorded its ledger yet; see cluster status"))
}

fn holder(record: &Record) -> ApiResult<&NodeId> {
    record
        .holder()
        .ok_or_else(|| conflict("the ledger is in PostgreSQL, which all control nodes share"))
}

fn names_postgres(facts: &Facts) -> bool {
    facts.setting(LEDGER_ENGINE).ok().flatten().is_some_and(|engine| engine.value == "postgres")
}

fn is_running(state: &AdminState, node: &NodeId) -> bool {
    state.client.nodes().borrow().get(node).is_some_and(|row| row.state != NodeState::Down)
}

fn conflict(detail: impl Into<String>) -> Problem {
    Problem::new(StatusCode::CONFLICT, detail)
}
