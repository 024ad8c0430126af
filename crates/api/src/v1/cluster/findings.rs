//! `/api/v1/cluster/findings`: the checks of `tidewater doctor` that change nothing.

use auth::AdminScope::Read;
use axum::{Json, extract::State};
use serde::Serialize;
use utoipa::ToSchema;

use super::status;
use crate::AdminState;
use crate::doctor::{self, Finding};
use crate::v1::{PAGE, Routes, control, router};

pub(super) fn routes() -> Routes {
    router!("Cluster": findings)
}

/// The results of the cluster's checks.
#[derive(Debug, Serialize, ToSchema)]
struct Findings {
    /// Errors first, then warnings.
    findings: Vec<Finding>,
}

/// List the findings of `tidewater doctor`, without its test stream and its reads of the stores.
#[utoipa::path(get, path = "/cluster/findings", security(("bearer" = [Read])),
    responses((status = 200, body = Findings)))]
async fn findings(State(state): State<AdminState>) -> Json<Findings> {
    let table = state.client.nodes().borrow().clone();
    let cluster = async {
        match control(state.client.status()).await {
            Ok(known) => status::from_status(&state, &known).await,
            Err(_) => status::last_known(&state).await,
        }
    };
    let (cluster, checkup, links) = tokio::join!(
        cluster,
        state.node_api.checkup(&table),
        state.node_api.links(&table, None, PAGE)
    );
    let mut findings = doctor::examine(&cluster, &checkup, base::clock::unix_s());
    if !doctor::is_isolated(&cluster, &checkup) {
        findings.extend(doctor::links(&links));
        doctor::add_passed(&mut findings, &cluster, &checkup);
    }
    findings.sort_by_key(|finding| (finding.status, finding.check));
    Json(Findings { findings })
}
