//! `tidewater cluster status`: leader, voters, the state of each node, and the remedy for members that cannot join.

use cluster::{MAX_CLOCK_OFFSET_MS, VOTE_FAULT};

use super::Ask;
use crate::{
    admin::view::{Cluster, Member, Node},
    cli::{
        client::Client,
        table::{or_dash, table},
    },
    config::Sources,
};

/// Whether the status is by a leader. Nodes of older builds do not name the source.
fn is_led(cluster: &Cluster) -> bool {
    cluster.source.as_ref().map_or(cluster.leader.is_some(), |source| source == "leader")
}

pub(super) fn show(ask: &Ask, sources: Sources) -> anyhow::Result<()> {
    let cluster: Cluster = Client::new(ask, sources)?.get("/api/v1/cluster?remembered=true")?;
    match ask.json {
        true => println!("{}", serde_json::to_string(&cluster)?),
        false => print!("{}", text(&cluster)),
    }
    Ok(())
}

fn text(cluster: &Cluster) -> String {
    let is_remembered = cluster.source.as_deref() == Some("memory");
    let known = |value: String| if is_remembered { "?".to_owned() } else { value };
    let leader = cluster.leader.as_ref().filter(|_| is_led(cluster));
    let mut lines = vec![
        format!("cluster   {}", known(cluster.cluster.clone())),
        format!("leader    {}", or_dash(leader)),
        format!("term      {}", known(cluster.term.to_string())),
        format!("revision  {}", cluster.revision),
        format!("voters    {}", voters(cluster)),
        format!("rooms     {}", known(cluster.rooms.to_string())),
    ];
    lines.extend(
        cluster.ledger.iter().map(|ledger| format!("ledger    {}", super::ledger::text(ledger))),
    );
    lines.extend(
        cluster.recordings.iter().map(|store| format!("store     {} for recordings", store.id)),
    );
    lines.push(String::new());
    let row = |node: &Node| {
        [
            node.id.clone(),
            state(cluster, node).to_owned(),
            part(cluster, &node.id),
            node.roles.join(","),
            node.region.clone(),
            known(node.rooms.to_string()),
            or_dash(node.viewers),
            or_dash(node.cpu_permille.map(|permille| format!("{}%", permille / 10))),
            node.address.clone(),
            or_dash(node.version.as_ref()),
        ]
    };
    let rows: Vec<_> = cluster.nodes.iter().map(row).collect();
    let head = [
        "NODE", "STATE", "RAFT", "ROLES", "REGION", "ROOMS", "VIEWERS", "CPU", "ADDRESS", "VERSION",
    ];
    lines.push(table(head, &rows).trim_end().to_owned());
    // Members that have not joined have no row of their own yet.
    let is_listed = |member: &&Member| cluster.nodes.iter().any(|node| node.id == member.id);
    let unheard = cluster.members.iter().filter(|member| !is_listed(member));
    lines.extend(unheard.map(|member| {
        format!("{} is {} at {}, but has not registered", member.id, member.part, member.address)
    }));
    lines.extend(cluster.members.iter().filter(|m| is_latest(cluster, m)).filter_map(advice));
    lines.extend(cluster.nodes.iter().filter_map(clock));
    lines.extend(cluster.nodes.iter().flat_map(conditions));
    lines.extend(cluster.nodes.iter().flat_map(faults));
    lines.extend(cluster.warnings.iter().cloned());
    lines.extend(
        cluster.upgrade.iter().filter(|upgrade| !upgrade.finished).map(super::upgrade::text),
    );
    lines.join("\n") + "\n"
}

/// Without a leader the table holds old states: only what answers now is known to be up.
fn state<'a>(cluster: &Cluster, node: &'a Node) -> &'a str {
    match (is_led(cluster), node.answers, node.state.as_str()) {
        (true, ..) if node.stopped => "stopped",
        (true, ..) => &node.state,
        (false, Some(true), "draining") => "draining",
        (false, Some(true), _) => "up",
        (false, ..) => "?",
    }
}

fn part(cluster: &Cluster, id: &str) -> String {
    if is_led(cluster) && cluster.leader.as_deref() == Some(id) {
        return "leader".to_owned();
    }
    if cluster.source.as_deref() == Some("memory") {
        return "?".to_owned();
    }
    match cluster.members.iter().rfind(|member| member.id == id) {
        // One that joins is empty until the leader has reached it.
        Some(member) if member.part != "joining" && has_lost_store(member) => "empty".to_owned(),
        member => or_dash(member.map(|member| &member.part)),
    }
}

fn has_lost_store(member: &Member) -> bool {
    matches!(member.store.as_deref(), Some("empty" | "former"))
}

/// A node that is being replaced is a member twice; the latest raft id is the one to act on.
fn is_latest(cluster: &Cluster, member: &Member) -> bool {
    let latest = cluster.members.iter().rfind(|other| other.id == member.id);
    latest.is_some_and(|latest| latest.raft_id == member.raft_id)
}

/// Remedy for a member that cannot join by itself.
fn advice(member: &Member) -> Option<String> {
    let Member { id, address, part, .. } = member;
    match (part.as_str(), member.store.as_deref()) {
        (_, Some("former")) => Some(former_store(id)),
        ("joining", _) | (_, None | Some("member")) => None,
        _ => Some(format!(
            "{id} has lost its control store and does not vote: tidewater cluster add {id} {address}"
        )),
    }
}

/// Remedy for a clock that is off.
fn clock(node: &Node) -> Option<String> {
    let ahead_ms = node.clock_offset_ms.filter(|ms| ms.unsigned_abs() > MAX_CLOCK_OFFSET_MS)?;
    let seconds = ahead_ms.unsigned_abs() as f64 / 1000.0;
    let side = if ahead_ms > 0 { "ahead of" } else { "behind" };
    Some(format!(
        "{}: the clock is {seconds:.1} s {side} the other nodes; check its time synchronisation",
        node.id
    ))
}

/// Faults of a node, and the settings on which it differs.
fn faults(node: &Node) -> impl Iterator<Item = String> {
    let differences = (!node.differences.is_empty()).then(|| {
        format!(
            "differs from the cluster in {}; see tidewater cluster config diff",
            node.differences.join(", ")
        )
    });
    let faults = node.faults.iter().map(|fault| fault.detail.clone()).chain(differences);
    faults.map(|fault| format!("{}: {fault}", node.id))
}

/// Reasons why a node gets no new work.
fn conditions(node: &Node) -> impl Iterator<Item = String> {
    let is_fault = |condition: &str| ["unreachable", "certificate"].contains(&condition);
    node.conditions.iter().filter(move |condition| !is_fault(condition)).map(|condition| {
        let resource = match condition.as_str() {
            "starved" => {
                return format!(
                    "{}: starved, its links lack capacity for all its rooms; new viewers are sent \
                     to other edges",
                    node.id
                );
            }
            "bandwidth" => {
                return format!(
                    "{}: short of bandwidth; new viewers are sent to other edges, or refused",
                    node.id
                );
            }
            "cpu" => "CPU",
            "files" => "file descriptors",
            other => other,
        };
        format!("{}: overloaded, short of {resource}; it refuses new work", node.id)
    })
}

/// Remedy for a node that was removed, or was in another cluster, and kept its store.
pub(super) fn former_store(id: &str) -> String {
    format!(
        "{id} cannot join with the control store of a former membership: stop it, delete only \
         control.redb in its data folder, and start it"
    )
}

/// Number of control nodes that vote, and how many more may be lost, or must come back.
fn voters(cluster: &Cluster) -> String {
    const WAITS: &str = "new rooms, moves and keys are blocked";
    let voters: Vec<_> = cluster.members.iter().filter(|member| member.part == "voter").collect();
    let (all, majority) = (voters.len(), voters.len() / 2 + 1);
    if is_led(cluster) {
        let is_up = |member: &&&Member| {
            let row = cluster.nodes.iter().find(|node| node.id == member.id);
            let votes = |node: &Node| node.faults.iter().all(|fault| fault.subject != VOTE_FAULT);
            row.is_some_and(|node| node.state != "down" && votes(node)) && !has_lost_store(member)
        };
        let up = voters.iter().filter(is_up).count();
        return format!("{all}, {up} up; {} more may be lost", up.saturating_sub(majority));
    }
    let answers = voters.iter().filter(|voter| voter.store.as_deref() == Some("member")).count();
    match cluster.source.as_deref() {
        Some("memory") => format!("?, no control node responds: {WAITS}"),
        Some(_) if answers >= majority => {
            format!(
                "{all}, {answers} respond, but there is no leader yet: {WAITS}, unless only this \
                 node is cut off from the leader"
            )
        }
        Some(_) => {
            let missing = majority - answers;
            format!(
                "{all}, but no majority responds: {answers} up, {missing} more required; {WAITS}"
            )
        }
        None => format!("{all}, but no majority responds: {WAITS}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(id: &str, store: Option<&str>) -> Member {
        let (address, part) = ("10.0.0.1:7400".to_owned(), "voter".to_owned());
        Member { id: id.to_owned(), raft_id: 1, address, part, store: store.map(str::to_owned) }
    }

    /// Three voters of which the first `up` answer, and the rest is down or, with no leader, silent.
    fn cluster(up: usize, source: Option<&str>) -> Cluster {
        let led = source.is_none_or(|source| source == "leader");
        let ids = ["o1", "o2", "o3"];
        let node = |(at, id): (usize, &&str)| {
            let state = if led && at >= up { "down" } else { "up" };
            let node = serde_json::json!({"id": id, "roles": [], "region": "", "state": state,
                "address": "", "rooms": 0, "log": 2, "render": 1, "answers": at < up});
            serde_json::from_value(node).unwrap()
        };
        let members = ids.iter().enumerate();
        let members = members.map(|(at, id)| member(id, (at < up).then_some("member")));
        Cluster {
            cluster: "c".to_owned(),
            leader: led.then(|| "o1".to_owned()),
            term: 1,
            revision: 1,
            members: members.collect(),
            nodes: ids.iter().enumerate().map(node).collect(),
            rooms: 0,
            source: source.map(str::to_owned),
            ..Cluster::default()
        }
    }

    #[test]
    fn tolerated_voter_failures_are_counted() {
        assert_eq!(voters(&cluster(3, None)), "3, 3 up; 1 more may be lost");
        assert_eq!(voters(&cluster(2, Some("leader"))), "3, 2 up; 0 more may be lost");
        let alone = voters(&cluster(1, Some("member")));
        assert!(alone.starts_with("3, but no majority responds: 1 up, 1 more required"), "{alone}");
        let electing = voters(&cluster(2, Some("member")));
        assert!(electing.starts_with("3, 2 respond, but there is no leader yet"), "{electing}");
        let mut wiped = cluster(3, Some("leader"));
        wiped.members[2] = member("o3", Some("empty"));
        assert_eq!(voters(&wiped), "3, 2 up; 0 more may be lost");
    }

    #[test]
    fn reachable_nodes_are_up_without_leader() {
        let seen = |cluster: &Cluster| {
            let states = cluster.nodes.iter().map(|node| state(cluster, node).to_owned());
            states.collect::<Vec<_>>()
        };
        assert_eq!(seen(&cluster(2, Some("leader"))), ["up", "up", "down"]);
        assert_eq!(seen(&cluster(1, Some("member"))), ["up", "?", "?"]);
    }

    #[test]
    fn clock_offsets_are_reported() {
        let mut cluster = cluster(3, Some("leader"));
        let offsets_ms = [Some(3_000), Some(-62_050), Some(3_100)];
        for (node, offset_ms) in cluster.nodes.iter_mut().zip(offsets_ms) {
            node.clock_offset_ms = offset_ms;
        }
        let text = text(&cluster);
        assert!(!text.contains("o1: the clock"), "{text}");
        assert!(text.contains("o2: the clock is 62.0 s behind the other nodes"), "{text}");
        assert!(text.contains("o3: the clock is 3.1 s ahead of the other nodes"), "{text}");
    }

    #[test]
    fn members_without_store_get_advice() {
        let mut cluster = cluster(3, Some("leader"));
        assert!(!text(&cluster).contains("control store"));
        cluster.members[1] = member("o2", Some("empty"));
        cluster.members[2] = Member { part: "joining".to_owned(), ..member("o3", Some("former")) };
        let text = text(&cluster);
        let part = |id: &str| part(&cluster, id);
        assert_eq!([part("o1"), part("o2"), part("o3")], ["leader", "empty", "joining"]);
        assert!(text.contains("tidewater cluster add o2 10.0.0.1:7400"), "{text}");
        assert!(text.contains("o3 cannot join"), "{text}");
    }
}
