//! Findings from the cluster's status and links. Pure.

use std::collections::BTreeSet;

use super::{Check, Finding, REACHABILITY_FAULT, RELOAD_FAULT, Status, pass};
use crate::view::{Cluster, Links, Node};

/// Loss on a link from which viewers notice delays.
const LOSSY_PPM: u32 = 50_000;
/// Queue delay from which a link counts as full.
const QUEUED_US: u32 = 200_000;

/// Leader, voters, roles, clocks, versions and the ledger.
pub(super) fn status(cluster: &Cluster) -> Vec<Finding> {
    let mut findings = quorum(cluster);
    let is_up = |node: &&Node| node.state == "up" && !node.stopped;
    for role in ["origin", "edge"] {
        if !cluster.nodes.iter().filter(is_up).any(|node| node.roles.iter().any(|has| has == role))
        {
            let remedy =
                format!("start one, or add one with tidewater cluster token --roles {role}");
            findings.push(Check::Nodes.error(format!("no {role} is up"), remedy));
        }
    }
    for node in &cluster.nodes {
        findings.extend(of_node(node).into_iter().map(|finding| finding.at(&node.id)));
    }
    let versions: BTreeSet<_> =
        cluster.nodes.iter().filter(is_up).filter_map(|node| node.version.as_deref()).collect();
    let names = versions.iter().copied().collect::<Vec<_>>().join(", ");
    if versions.len() > 1 {
        let remedy = "upgrade the older nodes, which tidewater cluster status lists";
        findings.push(
            Check::Versions.warning(format!("nodes run different versions: {names}"), remedy),
        );
    } else if cluster.upgrade.as_ref().is_some_and(|upgrade| !upgrade.finished) {
        let remedy = "once you no longer need to roll back, run tidewater cluster upgrade finish";
        findings.push(Check::Versions.warning("the last upgrade is not finished", remedy));
    } else if !versions.is_empty() {
        // A node may be down because the cluster refuses its release.
        let are_all_up = cluster.nodes.iter().all(|node| is_up(&node));
        let nodes = if are_all_up { "all nodes" } else { "the nodes that are up" };
        findings.push(Check::Versions.ok(format!("{nodes} run {names}")));
    }
    // No warning: it is a valid choice, and scripts that expect a clean result must pass after an upgrade.
    if let Some(kept) = cluster.upgrade.as_ref().and_then(|upgrade| upgrade.earlier_behaviour()) {
        let advice =
            "raise compat.release once your back-end is ready; see docs/operate/upgrading.md";
        findings.push(Check::Settings.ok(format!("{kept}; {advice}")));
    }
    if let Some(node) = cluster.ledger.as_ref().and_then(|ledger| ledger.node.as_deref())
        && cluster.members.len() > 1
    {
        let remedy = "see \"Migrating to PostgreSQL\" in docs/operate/cluster-state.md";
        findings.push(
            Check::Stores
                .warning("gifts, counters and chat history depend on this node", remedy)
                .at(node),
        );
    }
    findings
}

fn quorum(cluster: &Cluster) -> Vec<Finding> {
    if cluster.leader.is_none()
        || cluster.source.as_deref().is_some_and(|source| source != "leader")
    {
        let remedy = "start a majority of the control nodes; if they run, check this node's network, \
                      cluster.ca and log; if they are lost, see docs/operate/recovery.md";
        return vec![
            Check::Nodes.error("no leader is reachable: new streams cannot start", remedy),
        ];
    }
    let mut findings = Vec::new();
    let voters = cluster.members.iter().filter(|member| member.part == "voter").count();
    if voters % 2 == 0 {
        let message =
            format!("{voters} voters tolerate no more failures than {}", voters.saturating_sub(1));
        findings.push(
            Check::Nodes.warning(message, "add one with tidewater cluster token --roles control"),
        );
    }
    for member in cluster.members.iter().filter(|member| member.part != "voter") {
        let remedy = format!(
            "start it and open {}/udp, or run tidewater cluster remove {}",
            member.address, member.id
        );
        findings.push(Check::Nodes.warning("it is not a voter yet", remedy).at(&member.id));
    }
    findings
}

fn of_node(node: &Node) -> Vec<Finding> {
    let (id, mut findings) = (&node.id, Vec::new());
    // Edges and transcoders come and go with the load.
    let is_scaled = node.roles.iter().all(|role| role == "edge" || role == "transcode");
    let if_gone = format!("if it is gone, run tidewater cluster remove {id}");
    if node.stopped {
        let finding = Check::Nodes.error("it is stopped", format!("start it; {if_gone}"));
        return Vec::from_iter((!is_scaled).then_some(finding));
    }
    if node.state == "down" {
        let remedy = format!(
            "start it with the cluster's release, and open UDP between {} and every control node; \
             {if_gone}",
            node.address
        );
        let status = if is_scaled { Status::Warning } else { Status::Error };
        let finding = Check::Nodes.error("it is down, or cut off from the leader", remedy);
        return vec![Finding { status, ..finding }];
    }
    if let Some(offset_ms) =
        node.clock_offset_ms.filter(|ms| ms.unsigned_abs() > ::cluster::MAX_CLOCK_OFFSET_MS)
    {
        let message = format!("its clock is off by {} s", offset_ms.unsigned_abs() / 1000);
        findings.push(
            Check::Nodes.warning(message, "enable time synchronisation: timedatectl set-ntp true"),
        );
    }
    if !node.differences.is_empty() {
        let message = format!("it differs from the cluster in {}", node.differences.join(", "));
        findings.push(
            Check::Settings
                .warning(message, "see tidewater cluster config diff, and correct its file"),
        );
    }
    // The node reports these itself.
    let has_own_report =
        |it: &&String| ["unreachable", "certificate", "bandwidth"].contains(&&***it);
    for condition in node.conditions.iter().filter(|it| !has_own_report(it)) {
        let remedy = "add nodes or capacity; see \"Overload\" in docs/operate/capacity.md";
        findings.push(Check::Limits.warning(format!("it refuses new work ({condition})"), remedy));
    }
    for fault in &node.faults {
        let (check, fallback) = match fault.subject.as_str() {
            "acme" => {
                (Check::Certificates, "see \"HTTPS certificates\" in docs/operate/production.md")
            }
            "certificate" => {
                (Check::Certificates, "see \"Node certificates\" in docs/operate/production.md")
            }
            "address" | "config" | credentials::settings::NAME | RELOAD_FAULT => {
                (Check::Settings, "see \"Cluster state\" in docs/runbook.md")
            }
            ::cluster::VOTE_FAULT | ::cluster::IDENTITY_FAULT | REACHABILITY_FAULT => {
                (Check::Nodes, "see docs/operate/fleets.md")
            }
            subject if subject == ledger::backups::NAME => {
                (Check::Backups, "see \"Backups\" in docs/operate/cluster-state.md")
            }
            _ => (Check::Stores, "see \"Cluster state\" in docs/runbook.md"),
        };
        let (message, remedy) = super::split_remedy(&fault.detail, fallback);
        findings.push(check.error(message, remedy));
    }
    findings
}

/// Cuts, loss and queues on the links between nodes.
#[must_use]
pub fn links(links: &Links) -> Vec<Finding> {
    let mut findings = Vec::new();
    for link in &links.links {
        let (to, remedy) =
            (&link.to, "add bandwidth or an edge in that region; see docs/operate/links.md");
        let finding = if link.suspended_rooms > 0 {
            Check::Links.error(
                format!("the link to {to} lacks capacity for {} rooms", link.suspended_rooms),
                remedy,
            )
        } else if let Some(via) = &link.via {
            Check::Links.warning(
                format!("the direct path to {to} has failed; using {via}"),
                "check routes and firewalls between the two; see docs/operate/links.md",
            )
        } else if link.queue_delay_us >= QUEUED_US {
            Check::Links.warning(
                format!(
                    "the link to {to} has a queueing delay of {} ms",
                    link.queue_delay_us / 1000
                ),
                remedy,
            )
        } else if link.loss_ppm >= LOSSY_PPM {
            let message =
                format!("the link to {to} loses {} % of its packets", link.loss_ppm / 10_000);
            Check::Links.warning(message, "check the path and its MTU; see docs/operate/links.md")
        } else {
            continue;
        };
        findings.push(finding.at(&link.from));
    }
    pass(&mut findings, Check::Links.ok(format!("{} links, none lossy or congested", links.total)));
    findings
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn verdicts(findings: &[Finding]) -> Vec<(Status, &str)> {
        findings.iter().map(|finding| (finding.status, finding.message.as_str())).collect()
    }

    #[test]
    fn worst_symptom_of_a_link_is_reported() {
        for (suspended, queue_us, loss_ppm, status, expected) in [
            (0, 199_999, 49_999, Status::Ok, "1 links, none lossy or congested"),
            (0, 0, 70_000, Status::Warning, "the link to e1 loses 7 % of its packets"),
            (0, 300_000, 70_000, Status::Warning, "the link to e1 has a queueing delay of 300 ms"),
            (2, 300_000, 70_000, Status::Error, "the link to e1 lacks capacity for 2 rooms"),
        ] {
            let link = json!({
                "from": "o1", "from_region": "eu", "to": "e1", "to_region": "us", "rtt_us": 0, "min_rtt_us": 0,
                "send_bps": 0, "sent_bytes": 0, "lost_bytes": 0, "rooms": 2, "skipped_ms": 0,
                "queue_delay_us": queue_us, "loss_ppm": loss_ppm, "suspended_rooms": suspended,
            });
            let all = serde_json::from_value(json!({ "links": [link], "total": 1, "missing": [] }));
            assert_eq!(verdicts(&links(&all.unwrap())), [(status, expected)]);
        }
    }

    #[test]
    fn version_is_claimed_only_of_nodes_that_are_up() {
        let node = |id, state, version| {
            json!({
                "id": id, "roles": ["edge"], "region": "eu", "state": state, "address": "10.0.0.1:7400",
                "rooms": 0, "log": 3, "render": 4, "version": version,
            })
        };
        for (second, expected) in [
            (node("e2", "up", "0.3.0"), "all nodes run 0.3.0"),
            (node("e2", "down", "0.2.0"), "the nodes that are up run 0.3.0"),
        ] {
            let cluster = json!({
                "cluster": "c", "leader": "o1", "term": 1, "revision": 1, "members": [], "rooms": 0,
                "nodes": [node("e1", "up", "0.3.0"), second],
            });
            let findings = status(&serde_json::from_value(cluster).unwrap());
            assert!(verdicts(&findings).contains(&(Status::Ok, expected)), "{findings:?}");
        }
    }

    #[test]
    fn absence_is_judged_by_role_and_cause() {
        let down = "it is down, or cut off from the leader";
        for (fields, expected) in [
            (json!({ "state": "down" }), Some((Status::Warning, down))),
            (json!({ "state": "down", "roles": ["origin"] }), Some((Status::Error, down))),
            (json!({ "state": "draining", "stopped": true }), None),
            (
                json!({ "stopped": true, "roles": ["control"] }),
                Some((Status::Error, "it is stopped")),
            ),
            (json!({ "clock_offset_ms": 20 }), None),
            (
                json!({ "clock_offset_ms": -90_000 }),
                Some((Status::Warning, "its clock is off by 90 s")),
            ),
        ] {
            let mut node = json!({
                "id": "n1", "roles": ["edge"], "region": "eu", "state": "up", "address": "10.0.0.1:7400",
                "rooms": 0, "log": 3, "render": 4,
            });
            node.as_object_mut().unwrap().extend(fields.as_object().cloned().unwrap());
            let findings = of_node(&serde_json::from_value::<Node>(node).unwrap());
            assert_eq!(verdicts(&findings), Vec::from_iter(expected), "{fields}");
        }
    }
}
