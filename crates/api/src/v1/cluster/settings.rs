//! `/api/v1/cluster/config`: cluster-wide settings, and the files that differ from them.

use std::collections::BTreeMap;

use auth::AdminScope::{Cluster, Read};
use axum::{
    Extension, Json,
    body::Bytes,
    extract::{DefaultBodyLimit, State},
    response::{IntoResponse, Response},
};
use cluster::facts::{Facts, RESTORE, Restore, Setting, Source};
use config::shared::{COMPAT_RELEASE, KEYS, Key, ROLE_LIMITS};
use credentials::settings::Distributor;
use http::HeaderMap;
use wire::control::{ReportGroup, Roles};

use super::distribution;
use crate::v1::{ApiResult, Routes, control, json, recordings, require_finished, router};
use crate::{AdminState, audit::Subject, guard::Principal, problem::Problem, view};

/// Largest request: one file of 5 MiB in Base64.
const MAX_BODY_BYTES: usize = 8 << 20;

pub(super) fn routes() -> Routes {
    let with_files = router!("Cluster": cluster_config, set_cluster_config);
    with_files
        .layer(DefaultBodyLimit::max(MAX_BODY_BYTES))
        .merge(router!("Cluster": confirm_cluster_config))
}

/// List the cluster-wide settings, and the nodes whose configuration differs from them.
#[utoipa::path(get, path = "/cluster/config", security(("bearer" = [Read])),
    responses((status = 200, body = view::ClusterConfig)))]
async fn cluster_config(State(state): State<AdminState>) -> ApiResult<Json<view::ClusterConfig>> {
    let mut groups = control(state.client.reports()).await?;
    groups.retain(|group| !cluster::facts::is_stopped(&group.report));
    let facts = control(state.client.refresh_facts()).await?;
    let settings = KEYS.iter().map(|key| setting_view(key, &facts, &groups));
    let mut settings = settings.collect::<ApiResult<Vec<_>>>()?;
    settings.retain(|setting| setting.value.is_some() || !setting.files.is_empty());
    let mut distributed = distribution::settings(&state, &facts).await?;
    distributed.retain(|new| settings.iter().all(|known| known.key != new.key));
    settings.extend(distributed);
    let version = Distributor::version(&facts).map(|version| format!("{version:x}"));
    Ok(Json(view::ClusterConfig { settings, version }))
}

/// Set cluster-wide settings. They reach all nodes within seconds, and override the nodes' files. A node's self-check
/// lists those that need a restart.
#[utoipa::path(put, path = "/cluster/config", security(("bearer" = [Cluster])),
    request_body = view::NewClusterConfig, responses((status = 200, body = view::ClusterConfig)))]
async fn set_cluster_config(
    State(state): State<AdminState>,
    Extension(caller): Extension<Principal>,
    headers: HeaderMap,
    body: Bytes,
) -> ApiResult<Response> {
    let mut new: view::NewClusterConfig = json(&headers, &body)?;
    let distributed = distribution::take_changes(&mut new)?;
    if let Some(facts) =
        state.client.facts().borrow().as_ref().filter(|facts| facts.source == Source::OlderLeader)
    {
        require_finished(facts)?;
    }
    let facts = control(state.client.refresh_facts()).await?;
    require_finished(&facts)?;
    let config = state.config.borrow().clone();
    let values = config.check_settings(&facts, &new.settings).map_err(Problem::unprocessable)?;
    if values.iter().any(|(key, value)| key.name == ROLE_LIMITS && value == "true") {
        check_role_limits(&state, &facts)?;
    }
    // Nodes of 0.2.0 would neither apply it nor show it after a rollback.
    let is_unlike_0_2 = |value: &str| !["auto", "0.2"].contains(&value);
    if values.iter().any(|(key, value)| key.name == COMPAT_RELEASE && is_unlike_0_2(value)) {
        require_upgraded(COMPAT_RELEASE, &facts)?;
    }
    // Their values may be secrets.
    let (mut changes, mut result) =
        (Vec::from_iter(distributed.iter().map(|it| it.0.clone())), Ok(()));
    if !distributed.is_empty() {
        distribution::distribute(&state, &facts, distributed).await?;
        tracing::info!(keys = changes.join(","), "cluster-wide settings distributed");
    }
    for (key, value) in values {
        let setting = facts.setting(key.name).ok().flatten().unwrap_or_default();
        let before = setting.value.clone();
        let (name, setting) = (Setting::name(key.name), setting.set(value));
        result = control(state.client.swap_fact(&facts, &name, &setting)).await;
        if result.is_err() {
            break;
        }
        tracing::info!(
            key = key.name,
            before,
            value = setting.value,
            "cluster-wide setting changed"
        );
        changes.push(format!("{}={}", key.name, setting.value));
    }
    // The audit has what was changed also if a later key failed.
    recordings::audit_settings(&state, &caller, &changes).await;
    let subject = Extension(Subject(changes.join(" ")));
    Ok(match result {
        Ok(()) => (subject, cluster_config(State(state)).await).into_response(),
        Err(problem) => (subject, problem).into_response(),
    })
}

fn require_upgraded(key: &str, facts: &Facts) -> ApiResult<()> {
    if facts.is_upgraded() {
        return Ok(());
    }
    let why = format!("{key} requires: tidewater cluster upgrade finish");
    Err(Problem::new(http::StatusCode::CONFLICT, why).with_code("upgrade_not_finished"))
}

/// Refuses limits by role that a node would ignore, or that would close the ledger.
fn check_role_limits(state: &AdminState, facts: &Facts) -> ApiResult<()> {
    let conflict = |why: String| Problem::new(http::StatusCode::CONFLICT, why);
    require_upgraded(ROLE_LIMITS, facts)?;
    let holder = super::ledger::record(facts).and_then(|record| record.holder().cloned());
    let table = state.client.nodes().borrow().clone();
    let row = holder.and_then(|holder| table.get(&holder));
    match row.filter(|row| !row.spec.roles.has(Roles::CONTROL)) {
        None => Ok(()),
        Some(row) => Err(conflict(format!(
            "{ROLE_LIMITS} requires the ledger on a control node, but it is on {}; run tidewater \
             cluster ledger move first",
            row.spec.id
        ))),
    }
}

/// Confirm settings that were restored from a backup, so that recordings and events expire again.
#[utoipa::path(post, path = "/cluster/config/confirm", security(("bearer" = [Cluster])),
    responses((status = 200, body = view::ClusterConfig)))]
async fn confirm_cluster_config(
    State(state): State<AdminState>,
) -> ApiResult<Json<view::ClusterConfig>> {
    let facts = control(state.client.refresh_facts()).await?;
    if facts.is_unconfirmed() {
        control(state.client.swap_fact(&facts, RESTORE, &Restore { is_confirmed: true })).await?;
        tracing::info!("restored settings confirmed");
    }
    cluster_config(State(state)).await
}

fn setting_view(
    key: &Key,
    facts: &Facts,
    groups: &[ReportGroup],
) -> ApiResult<view::ClusterSetting> {
    let setting =
        facts.setting(key.name).map_err(|error| Problem::unavailable(error.to_string()))?;
    let mut files: BTreeMap<&str, view::FileValue> = BTreeMap::new();
    for group in groups {
        let own = group.report.settings.iter().find(|own| own.key == key.name);
        let Some(own) = own.filter(|own| setting.as_ref().is_none_or(|it| it.value != own.value))
        else {
            continue;
        };
        let differs = setting.as_ref().is_none_or(|setting| !setting.accepts(&own.value));
        let file = files.entry(&own.value).or_insert_with(|| view::FileValue {
            value: own.value.clone(),
            nodes: Vec::new(),
            differs,
        });
        file.nodes.extend(group.nodes.iter().map(ToString::to_string));
        file.nodes.sort();
    }
    Ok(view::ClusterSetting {
        key: key.name.to_owned(),
        source: setting
            .as_ref()
            .map(|setting| if setting.is_set { "set" } else { "files" }.to_owned()),
        overrides: setting.as_ref().is_some_and(|setting| key.overrides(setting)),
        value: setting.map(|setting| setting.value),
        files: files.into_values().collect(),
    })
}
