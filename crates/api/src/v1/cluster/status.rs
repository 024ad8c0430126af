//! Cluster status: as the leader reports it, or without one as this node sees it.
//!
//! In: the status by a control node, and probes of the nodes. Out: [`view::Cluster`]. Without a leader the states
//! in the replicated table are old, so each row says whether its node answers.

use std::{collections::BTreeMap, time::Duration};

use recording::identity;
use tokio::time::timeout;
use wire::{
    NodeId,
    control::{
        ClusterStatus, Disk, FACTS_SINCE, MemberInfo, NodeState, NodeStatus, RaftRole, ReportGroup,
        Roles,
    },
};

use crate::node_api::probe::{Reachability, Target};
use crate::{AdminState, view};

type NodeReachability = BTreeMap<NodeId, Reachability>;

/// The version of all releases whose nodes do not report theirs.
const VERSION_BEFORE_REPORTS: &str = "0.1.0";
/// Time for the leader to return clock offsets or reports.
const CLOCKS_TIMEOUT: Duration = Duration::from_secs(1);

/// The cluster by the `status` of a control node.
pub(super) async fn from_status(state: &AdminState, status: &ClusterStatus) -> view::Cluster {
    let client = &state.client;
    let mut reachability = state.node_api.probe_nodes(client, members(status)).await;
    let is_reachable =
        |node| reachability.get(node).is_some_and(|found| *found != Reachability::Unreachable);
    let source = match &status.leader {
        Some(leader) if is_reachable(leader) => "leader",
        _ => "member",
    };
    if source == "member" {
        let others = status.nodes.iter().map(|node| target(node, &status.members));
        let others = others.filter(|target| !reachability.contains_key(&target.node)).collect();
        reachability.extend(state.node_api.probe_nodes(client, others).await);
    }
    let mut cluster = cluster_view(status, source, &reachability);
    if source == "leader" {
        let clocks = timeout(client.patience(CLOCKS_TIMEOUT), client.clocks()).await;
        show_clocks(&mut cluster, &clocks.ok().and_then(Result::ok).unwrap_or_default());
        let reports = timeout(client.patience(CLOCKS_TIMEOUT), client.reports()).await;
        show_reports(&mut cluster, &reports.ok().and_then(Result::ok).unwrap_or_default());
        for (id, conditions) in client.conditions().iter() {
            for node in cluster.nodes.iter_mut().filter(|node| node.id == id.as_str()) {
                node.conditions = conditions.names().map(str::to_owned).collect();
            }
        }
    }
    with_facts(state, cluster, &status.nodes)
}

fn show_reports(cluster: &mut view::Cluster, groups: &[ReportGroup]) {
    let of_node: BTreeMap<_, _> = groups
        .iter()
        .flat_map(|group| group.nodes.iter().map(move |node| (node.as_str(), group)))
        .collect();
    for node in &mut cluster.nodes {
        let Some(ReportGroup { report, differences, .. }) = of_node.get(node.id.as_str()) else {
            continue;
        };
        node.stopped = cluster::facts::is_stopped(report);
        if node.stopped {
            continue;
        }
        let faults = report.faults.iter().cloned();
        node.version = Some(report.version.clone());
        node.differences.clone_from(differences);
        node.faults = faults.map(|(subject, detail)| view::NodeFault { subject, detail }).collect();
    }
}

fn with_facts(state: &AdminState, cluster: view::Cluster, nodes: &[NodeStatus]) -> view::Cluster {
    let Some(facts) = state.client.facts().borrow().clone() else { return cluster };
    let recordings: Option<identity::Identity> = facts.get(identity::NAME).ok().flatten();
    view::Cluster {
        ledger: super::ledger::record(&facts).as_ref().map(super::ledger::ledger_view),
        recordings: recordings.map(|store| view::RecordingStore { id: store.id }),
        upgrade: Some(super::upgrade::upgrade_view(state, &facts, nodes)),
        warnings: super::ledger::warnings(&facts, nodes),
        ..cluster
    }
}

fn show_clocks(cluster: &mut view::Cluster, clocks: &BTreeMap<NodeId, i64>) {
    for node in &mut cluster.nodes {
        let id = NodeId::new(&node.id).ok();
        node.clock_offset_ms = id.and_then(|id| clocks.get(&id).copied());
    }
}

/// The cluster by the node table that this node heard last, for when no control node answers.
pub(super) async fn last_known(state: &AdminState) -> view::Cluster {
    let table = state.client.nodes().borrow().clone();
    let nodes = table.nodes.values();
    let nodes: Vec<_> =
        nodes.map(|info| NodeStatus { info: info.clone(), load: None, homes: 0 }).collect();
    let targets = nodes.iter().map(|node| target(node, &[])).collect();
    let reachability = state.node_api.probe_nodes(&state.client, targets).await;
    let cluster = view::Cluster {
        revision: table.revision,
        nodes: nodes.iter().map(|node| probed_node_view(node, &reachability)).collect(),
        source: Some("memory".to_owned()),
        ..view::Cluster::default()
    };
    with_facts(state, cluster, &nodes)
}

/// The control nodes, but for those that the leader calls down.
fn members(status: &ClusterStatus) -> Vec<Target> {
    let is_down = |node: &NodeId| {
        let row = status.nodes.iter().find(|row| row.info.spec.id == *node);
        status.leader.is_some() && row.is_some_and(|row| row.info.state == NodeState::Down)
    };
    let mut targets: BTreeMap<&NodeId, Target> = BTreeMap::new();
    for member in status.members.iter().filter(|member| !is_down(&member.node)) {
        let row = status.nodes.iter().find(|row| row.info.spec.id == member.node);
        let addr = row.map_or(member.addr, |row| row.info.spec.addr);
        targets.insert(&member.node, Target { node: member.node.clone(), addr, has_store: true });
    }
    targets.into_values().collect()
}

fn target(node: &NodeStatus, members: &[MemberInfo]) -> Target {
    let spec = &node.info.spec;
    let is_member = members.iter().any(|member| member.node == spec.id);
    let has_store = is_member || spec.roles.has(Roles::CONTROL);
    Target { node: spec.id.clone(), addr: spec.addr, has_store }
}

fn cluster_view(
    status: &ClusterStatus,
    source: &str,
    reachability: &NodeReachability,
) -> view::Cluster {
    let members = status.members.iter().map(|member| view::Member {
        id: member.node.to_string(),
        raft_id: member.raft_id,
        address: member.addr.to_string(),
        part: match member.role {
            RaftRole::Voter => "voter",
            RaftRole::Learner => "learner",
            RaftRole::Joining => "joining",
        }
        .to_owned(),
        store: store(status, member, reachability).map(str::to_owned),
    });
    view::Cluster {
        cluster: status.cluster.to_string(),
        leader: status.leader.as_ref().map(ToString::to_string),
        term: status.term,
        revision: status.revision,
        members: members.collect(),
        nodes: status.nodes.iter().map(|node| probed_node_view(node, reachability)).collect(),
        rooms: status.rooms,
        source: Some(source.to_owned()),
        ..view::Cluster::default()
    }
}

fn store(
    status: &ClusterStatus,
    member: &MemberInfo,
    reachability: &NodeReachability,
) -> Option<&'static str> {
    match reachability.get(&member.node)? {
        Reachability::Unreachable | Reachability::Reachable => None,
        Reachability::Store(Disk::Empty { .. }) => Some("empty"),
        Reachability::Store(Disk::Member { cluster, raft_id })
            if (*cluster, *raft_id) == (status.cluster, member.raft_id) =>
        {
            Some("member")
        }
        Reachability::Store(Disk::Member { .. }) => Some("former"),
    }
}

fn probed_node_view(node: &NodeStatus, reachability: &NodeReachability) -> view::Node {
    let answers =
        reachability.get(&node.info.spec.id).map(|found| *found != Reachability::Unreachable);
    view::Node { answers, ..node_view(node) }
}

pub(super) fn node_view(node: &NodeStatus) -> view::Node {
    let spec = &node.info.spec;
    view::Node {
        id: spec.id.to_string(),
        roles: spec.roles.names().map(str::to_owned).collect(),
        region: spec.region.to_string(),
        state: node.info.state.to_string(),
        address: spec.addr.to_string(),
        rooms: node.homes,
        viewers: node.load.map(|load| load.viewers),
        cpu_permille: node.load.map(|load| load.cpu_permille),
        egress_bps: node.load.map(|load| load.egress_bps),
        log: spec.versions.log,
        render: spec.versions.render,
        stopped: false,
        conditions: Vec::new(),
        answers: None,
        clock_offset_ms: None,
        version: (spec.versions.control < FACTS_SINCE).then(|| VERSION_BEFORE_REPORTS.to_owned()),
        differences: Vec::new(),
        faults: Vec::new(),
    }
}
