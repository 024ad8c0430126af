//! Check that other nodes can connect to this one. Heartbeats do not show it, since the node dials for them.
//!
//! Only origins and transcoders are checked. An edge works without accepting connections, and the leader sees whether
//! it reaches a voter.

use std::time::Duration;

use cluster::Client;
use tokio::time::sleep;
use tokio_util::task::AbortOnDropHandle;
use wire::control::{NodeInfo, NodeState, Roles};

use super::Plan;
use crate::{admin::doctor::REACHABILITY_FAULT, config::Role, node_api::NodeApi};

/// Interval of checks after a success, and otherwise.
const CHECK_EVERY: Duration = Duration::from_secs(20);
const RETRY_EVERY: Duration = Duration::from_secs(2);
/// Failed checks in a row that are a fault: the first may have met the connection to a former process.
const MAX_FAILURES: u32 = 2;
/// Nodes that are asked in turn until one connects, so that no single link decides.
const WITNESSES: usize = 3;

/// Reports a fault while no other node can connect. A node with it gets no new rooms or jobs.
pub(super) fn watch(plan: &Plan, client: &Client, api: &NodeApi) -> Option<AbortOnDropHandle<()>> {
    let is_dialled = plan.roles.contains(&Role::Origin) || plan.roles.contains(&Role::Transcode);
    let (client, api) = (client.clone(), api.clone());
    (is_dialled && !plan.is_dev).then(|| AbortOnDropHandle::new(tokio::spawn(run(client, api))))
}

async fn run(client: Client, api: NodeApi) {
    let mut failures = 0;
    loop {
        sleep(RETRY_EVERY).await;
        let table = client.nodes().borrow().clone();
        let Some(own) = table.get(client.node()).map(|row| &row.spec) else { continue };
        let is_witness = |row: &&NodeInfo| row.state != NodeState::Down && row.spec.id != own.id;
        let mut others: Vec<_> = table.nodes.values().filter(is_witness).collect();
        others.sort_by_key(|row| !row.spec.roles.has(Roles::CONTROL));
        others.truncate(WITNESSES);
        match is_reachable(&api, &others).await {
            Some(false) => failures += 1,
            None if !others.is_empty() => continue,
            result => {
                failures = 0;
                client.report_fault(REACHABILITY_FAULT, None);
                if result.is_some() {
                    sleep(CHECK_EVERY).await;
                }
            }
        }
        if failures >= MAX_FAILURES {
            let fault = format!(
                "other nodes cannot connect to it at {}/udp, so it gets no new work; open that \
                 port, or correct cluster.advertise and restart it",
                own.addr
            );
            client.report_fault(REACHABILITY_FAULT, Some(&fault));
        }
    }
}

/// Whether one of `others` can connect to this node; none if none of them responds.
async fn is_reachable(api: &NodeApi, others: &[&NodeInfo]) -> Option<bool> {
    let mut result = None;
    for other in others {
        match api.dial_back(other).await {
            Some(Ok(())) => return Some(true),
            Some(Err(error)) => {
                tracing::debug!(node = %other.spec.id, error, "the node cannot connect to this one");
                result = Some(false);
            }
            None => {}
        }
    }
    result
}
