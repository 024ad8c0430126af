//! A node's entry into its cluster: what it remembers, whether it may found one, and what `/readyz` says about that.

use std::{net::SocketAddr, time::Duration};

use anyhow::Context as _;
use base::Release;
use cluster::{
    Client, ClientConfig, Control, ControlConfig, Founding, Memory, facts::Facts as ClusterFacts,
};
use tokio_util::task::AbortOnDropHandle;
use wire::control::{NodeSpec, NodeState, Roles};
use wire::{
    Endpoint, Links, NodeId,
    endpoint::{KnownRoles, Membership},
};

use super::Plan;
use crate::{
    config::{Config, Role},
    facts::Facts,
    telemetry::NodeMetrics,
};

/// Time for which a node with an empty disk waits for members of an existing cluster before it founds one. They redial
/// a lost control node more often.
const FOUNDING_WAIT: Duration = Duration::from_millis(2500);

/// The file in the data folder by which `join` asks a control node to become a voter.
pub(crate) const WANTS_VOTE: &str = "wants-vote";
/// Pause before a request to become a voter is repeated.
const VOTE_RETRY: Duration = Duration::from_secs(1);

/// Takes part in the control plane: with a control role of its own, or as a client.
pub(super) fn join(
    plan: &Plan,
    config: &Config,
    spec: NodeSpec,
    control: Vec<(NodeId, SocketAddr)>,
    links: &Links,
    metrics: &NodeMetrics,
) -> anyhow::Result<(Option<Control>, Client)> {
    let metrics = cluster::Metrics::register(&metrics.registry)?;
    let memory = (!plan.is_dev).then(|| Memory::of(&plan.data));
    let remembered = memory.as_ref().map(Memory::load).transpose();
    let remembered = remembered
        .context("node.data: to continue without this file, run: tidewater cluster forget")?
        .flatten();
    if let Some(facts) = &remembered {
        links.endpoint().membership().set_lineage(facts.lineage);
    }
    let client = ClientConfig { spec, control: control.clone(), unix_ms: base::clock::system_ms };
    let (control, client) = if plan.roles.contains(&Role::Control) {
        let hub_edges = *config.cluster.hub_edges;
        let own =
            ControlConfig { node: plan.id.clone(), data: plan.data.clone(), control, hub_edges };
        // Nobody can know a port that was just chosen.
        let is_known = !plan.is_dev && plan.cluster_listen.port() != 0;
        let wait = if is_known { FOUNDING_WAIT } else { Duration::ZERO };
        // A file that `init` did not write may be from any release, and must not become less strict.
        let is_new = plan.is_dev || config.cluster.managed;
        let baseline = if is_new { Release::CURRENT } else { Release::V0_2 };
        let founding = Founding { memory: remembered.clone(), wait, skips_upgrade: true, baseline };
        let control = Control::start_with(own, founding, links.clone(), metrics.clone())?;
        let client = Client::local(&control, client, links.clone(), metrics)?;
        (Some(control), client)
    } else {
        (None, Client::connect(client, links.clone(), metrics)?)
    };
    client.report_settings(env!("CARGO_PKG_VERSION"), config.reported_settings());
    if let Some(memory) = memory {
        client.remember(memory, remembered);
    }
    let (roster, facts) = (links.endpoint().roster(), client.facts().borrow().clone());
    roster.follow(known_roles(plan, &client));
    roster.set_limits(config.effective(facts.as_deref()).config.role_limits(facts.as_deref()));
    Ok((control, client))
}

/// The roles of nodes by the cluster's state, or until that is known by `cluster.control`.
fn known_roles(plan: &Plan, client: &Client) -> KnownRoles {
    let listed: Vec<_> = plan.control.iter().map(|node| node.id.clone()).collect();
    let (facts, nodes) = (client.facts(), client.nodes());
    Box::new(move |node| {
        let is_voter = match &*facts.borrow() {
            Some(facts) => facts.voters.iter().any(|(voter, _)| voter == node),
            None => listed.contains(node),
        };
        let registered = nodes.borrow().get(node).map(|row| row.spec.roles);
        if is_voter {
            Some(registered.unwrap_or_default().with(Roles::CONTROL))
        } else {
            registered
        }
    })
}

/// Has the node added to the voters if `join` asked for that. It first registers, because a member of unknown version
/// blocks all changes of keys, tokens and revocations.
pub(super) fn request_vote(
    plan: &Plan,
    address: SocketAddr,
    control: Option<&Control>,
    client: &Client,
) -> Option<AbortOnDropHandle<()>> {
    let marker = Some(plan.data.join(WANTS_VOTE)).filter(|marker| marker.exists())?;
    let (mut health, client) = (control?.health(), client.clone());
    Some(AbortOnDropHandle::new(tokio::spawn(async move {
        let _ = client.registration().wait_for(|registration| registration.is_registered).await;
        let _ = health.wait_for(|health| health.is_empty || health.member.is_some()).await;
        while health.borrow().is_empty
            && let Err(error) = client.add_member(client.node(), address).await
        {
            tracing::warn!(%error, "not added to the voters; retrying");
            tokio::time::sleep(VOTE_RETRY).await;
        }
        if let Err(error) = tokio::fs::remove_file(&marker).await {
            tracing::warn!(%error, file = %marker.display(), "file not removed");
        }
    })))
}

/// Adds the conditions and warnings that follow from the cluster's facts.
pub(super) fn add_conditions(
    plan: &Plan,
    config: &Config,
    endpoint: &Endpoint,
    control: Option<&Control>,
    client: &Client,
    facts: &Facts,
) {
    let (known, registration, id) = (client.facts(), client.registration(), plan.id.clone());
    let (endpoint, health) = (endpoint.clone(), control.map(Control::health));
    let (stranger, refusing, own) = (endpoint.clone(), endpoint.clone(), client.clone());
    facts.add_condition(Box::new(move || {
        let membership = endpoint.membership();
        let lineage =
            membership.lineage().or_else(|| membership.stranger().map(|(_, lineage)| lineage));
        if registration.borrow().is_registered {
            return known
                .borrow()
                .is_none()
                .then(|| format!("{id} has not received the cluster's settings yet"));
        }
        // A leader that refuses it is of its own cluster.
        let is_refused = registration.borrow().is_removed || own.rejection().is_some();
        let lineage = lineage.filter(|_| !is_refused)?;
        match &health {
            Some(health) if health.borrow().is_empty => Some(format!(
                "{id} will not create a cluster, because {lineage} exists. If one of its control \
                 nodes is running, list that node in cluster.control and add {id} there; \
                 otherwise stop {id} and run tidewater cluster restore, or without a backup \
                 tidewater cluster reset --id {lineage}"
            )),
            Some(_) => None,
            None => own.unreachable_control_nodes()?.contains(Membership::WRONG_CLUSTER).then(|| {
                format!(
                    "{id} can only join the cluster {lineage}; to move it to another, stop it and \
                     run tidewater cluster forget"
                )
            }),
        }
    }));
    facts.add_warning(Box::new(move || {
        let (node, lineage) = stranger.membership().stranger()?;
        Some(format!("{node} has connected, but belongs to another cluster, {lineage}"))
    }));
    facts.add_warnings(Box::new(move || {
        refusing.outdated_peers().iter().map(cluster::facts::too_old).collect()
    }));
    // After a disk loss, a managed node joins again and gets the current list.
    let listed = plan.control.iter().map(|node| node.id.clone());
    let listed: Option<Vec<_>> = (!config.cluster.managed).then(|| listed.collect());
    let (client, id) = (client.clone(), plan.id.clone());
    facts.add_warnings(Box::new(move || warnings(&client, &id, listed.as_deref())));
}

fn warnings(client: &Client, id: &NodeId, listed: Option<&[NodeId]>) -> Vec<String> {
    let mut warnings: Vec<_> = client.faults().into_iter().map(|(_, fault)| fault).collect();
    // The mark of an orderly stop has no text.
    warnings.retain(|fault| !fault.is_empty());
    let differences = client.differences();
    if !differences.is_empty() {
        let keys = differences.join(", ");
        warnings.push(format!(
            "{id} differs from the cluster in {keys}; see tidewater cluster config diff"
        ));
    }
    let Some(facts) = client.facts().borrow().clone() else { return warnings };
    warnings.extend(lost_ledger(client, &facts));
    let roles = client.nodes().borrow().get(id).map(|row| row.spec.roles);
    let is_voter = facts.voters.iter().any(|(voter, _)| voter == id);
    if is_voter && roles.is_some_and(|roles| !roles.has(Roles::CONTROL)) {
        warnings.push(format!("{id} {}", api::doctor::VOTER_WITHOUT_ROLE));
    }
    let Some(listed) = listed else { return warnings };
    let is_listed = |node: &NodeId| listed.contains(node) || listed.is_empty() && node == id;
    let unlisted: Vec<_> = facts.voters.iter().filter(|(node, _)| !is_listed(node)).collect();
    if let Some((node, _)) = unlisted.first() {
        warnings.push(format!("cluster.control of {id} lacks the control node {node}, which it needs after a disk loss"));
    }
    warnings
}

fn lost_ledger(client: &Client, facts: &ClusterFacts) -> Option<String> {
    let record: ledger::Record = facts.get(ledger::NAME).ok()??;
    let (holder, table) = (record.holder()?, client.nodes().borrow().clone());
    let is_lost =
        table.get(holder).map_or(!table.nodes.is_empty(), |row| row.state == NodeState::Down);
    is_lost.then(|| format!("gifts, counters and history are unavailable: the ledger's node, {holder}, is down or removed; if it is lost, see \"Copies of the ledger\" in docs/operate/cluster-state.md"))
}
