//! Conditions under which a node is ready, and faults it is ready with.
//!
//! In: handles of the control plane and of the roles. Out: conditions and warnings in [`Facts`], asked by each
//! `/readyz` of the admin listener.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use chat::home::ListStatus;
use cluster::{Client, Control, NodeTable};
use edge::{Edge, upstream::Upstreams};
use origin::Origin;
use tokio::sync::watch;
use tokio_util::task::AbortOnDropHandle;
use wire::{NodeId, control::NodeState};

use super::Plan;
use crate::{config::Role, facts::Facts};

/// Age from which a node reports its copy of the cluster's state as stale: longer than an election.
const STALE_AFTER: Duration = Duration::from_secs(5);

/// Adds what its origin and its edge need before the node is called ready.
pub(super) fn add_role_conditions(
    origin: Option<&Origin>,
    edge: Option<&(Edge, Arc<Upstreams>)>,
    facts: &Facts,
) {
    if let Some((edge, upstreams)) = edge {
        let usage = edge.usage();
        facts.add_warning(Box::new(move || {
            let warning = "viewers use most of node.bandwidth; add an edge";
            usage.is_crowded().then(|| warning.to_owned())
        }));
        add_edge_condition(Arc::clone(upstreams), facts);
    }
    if let Some(origin) = origin {
        add_filter_condition(&origin.rooms(), facts);
    }
}

/// An edge is ready as long as it can get streams.
fn add_edge_condition(upstreams: Arc<Upstreams>, facts: &Facts) {
    for (count, state) in [
        (
            Upstreams::starved_rooms as fn(&Upstreams) -> usize,
            "suspended for lack of link capacity",
        ),
        (Upstreams::detours, "rerouted around a bad path to their home"),
    ] {
        let upstreams = Arc::clone(&upstreams);
        facts.add_warning(Box::new(move || match count(&upstreams) {
            0 => None,
            rooms => Some(format!("rooms {state}: {rooms}")),
        }));
    }
    // A removal is reported for all roles alike.
    facts.add_condition(Box::new(move || upstreams.cut_off().filter(|_| !upstreams.is_removed())));
}

/// An origin is ready once the words of `room.filter` are in force.
fn add_filter_condition(rooms: &origin::Rooms, facts: &Facts) {
    let (strict, lenient) = (rooms.clone(), rooms.clone());
    facts.add_condition(Box::new(move || match strict.filter_status() {
        ListStatus::Unfiltered(why) => Some(format!("chat is not filtered: {why}")),
        _ => None,
    }));
    facts.add_warning(Box::new(move || match lenient.filter_status() {
        ListStatus::Outdated(why) => {
            Some(format!("chat is filtered with the previous word list: {why}"))
        }
        _ => None,
    }));
}

/// Adds what must hold before the node is called ready.
pub(super) fn add_conditions(
    plan: &Plan,
    control: Option<&Control>,
    client: &Client,
    facts: &Facts,
) {
    let (nodes, id) = (client.nodes(), plan.id.clone());
    let without_leader = Leaderless::of(&plan.roles);
    let fault = format!("{id} cannot reach the control plane's leader{}", without_leader.cost());
    let (registration, warning) = (client.registration(), fault.clone());
    if without_leader.is_ready() {
        facts.add_warning(Box::new(move || {
            let registration = *registration.borrow();
            let is_alone = registration.is_registered && !registration.sees_leader;
            is_alone.then(|| warning.clone())
        }));
    }
    add_staleness_warning(client.clone(), facts);
    let (registration, denylist, link) = (client.registration(), client.denylist(), client.clone());
    facts.add_condition(Box::new(move || {
        let registration = *registration.borrow();
        if registration.is_removed {
            Some(format!("{id} was removed from the cluster"))
        } else if !registration.is_registered {
            let why = link.unreachable_control_nodes().or_else(|| link.rejection());
            let why = why.map(|why| format!(": {why}"));
            Some(format!("{id} has not joined the cluster yet{}", why.unwrap_or_default()))
        } else if !denylist.is_known() {
            Some(format!("{id} has not received the denylist yet"))
        } else if !without_leader.is_ready() && !registration.sees_leader {
            Some(fault.clone())
        } else if is_draining(&nodes, &id) {
            Some(format!("{id} is draining"))
        } else {
            None
        }
    }));
    if let Some(control) = control {
        facts.add_warning(Box::new(client.record_space_check()));
        let (registration, id) = (client.registration(), plan.id.clone());
        facts.add_condition(Box::new(move || {
            let has_stale_store = registration.borrow().has_stale_store;
            has_stale_store.then(|| {
                format!(
                    "{id} has the control store of a former membership: stop it, delete only \
                     control.redb in its data folder, start it, and run tidewater cluster add \
                     {id} HOST:PORT"
                )
            })
        }));
        let (health, id) = (control.health(), plan.id.clone());
        facts.add_condition(Box::new(move || {
            let health = health.borrow();
            let empty = || {
                format!(
                    "{id} is empty: its control store belongs to no cluster; if a cluster is \
                     running, add the node again with tidewater cluster add {id} HOST:PORT"
                )
            };
            let fault = health.fault.as_ref().map(|fault| format!("control plane: {fault}"));
            fault.or_else(|| health.is_empty.then(empty))
        }));
    }
}

/// A node with stale state stays ready: if the cause is the control plane, all nodes have it.
fn add_staleness_warning(client: Client, facts: &Facts) {
    facts.add_warning(Box::new(move || {
        let age = client.state_age();
        let is_stale =
            client.registration().borrow().is_registered && age > client.patience(STALE_AFTER);
        is_stale.then(|| {
            let (id, seconds) = (client.node(), age.as_secs());
            format!(
                "{id} has stale state: it may lack revocations and rooms of the last {seconds} s"
            )
        })
    }));
}

/// Abilities of a node's roles without a leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Leaderless {
    serves_viewers: bool,
    refuses_pushes: bool,
}

impl Leaderless {
    fn of(roles: &BTreeSet<Role>) -> Self {
        Self {
            serves_viewers: roles.contains(&Role::Edge),
            refuses_pushes: roles.contains(&Role::Origin),
        }
    }

    /// An edge goes on serving what runs: were it taken from its viewers, the loss of the control plane
    /// would be an outage of everything.
    fn is_ready(self) -> bool {
        self.serves_viewers
    }

    fn cost(self) -> &'static str {
        if self.refuses_pushes { "; new pushes are refused until it does" } else { "" }
    }
}

/// Has viewers and publishers sent elsewhere when the operator drains the node.
pub(super) fn follow_drains(
    id: &NodeId,
    client: &Client,
    origin: Option<&Origin>,
    edge: Option<&(Edge, Arc<Upstreams>)>,
) -> Vec<AbortOnDropHandle<()>> {
    let of_edge = edge.map(|(edge, _)| {
        let drain = edge.draining();
        follow_drain(id, client, move |is_draining| drain.set(is_draining))
    });
    let of_origin = origin.map(|origin| {
        let drain = origin.rtmp().draining();
        follow_drain(id, client, move |is_draining| {
            drain.send_if_modified(|now| std::mem::replace(now, is_draining) != is_draining);
        })
    });
    of_edge.into_iter().chain(of_origin).collect()
}

/// Tells `set` when the operator drains the node, and when that is over.
fn follow_drain(
    id: &NodeId,
    client: &Client,
    set: impl Fn(bool) + Send + 'static,
) -> AbortOnDropHandle<()> {
    let (mut nodes, id) = (client.nodes(), id.clone());
    AbortOnDropHandle::new(tokio::spawn(async move {
        loop {
            set(is_draining(&nodes, &id));
            if nodes.changed().await.is_err() {
                return;
            }
        }
    }))
}

/// Whether the operator is draining the node, as far as it has heard.
fn is_draining(nodes: &watch::Receiver<Arc<NodeTable>>, id: &NodeId) -> bool {
    nodes.borrow().get(id).is_some_and(|row| row.state == NodeState::Draining)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn edges_are_ready_without_leader() {
        use Role::{Control, Edge, Origin};
        for (roles, is_ready, names_pushes) in [
            (vec![Edge], true, false),
            (vec![Edge, Origin], true, true),
            (vec![Control, Edge, Origin], true, true),
            (vec![Control, Origin], false, true),
            (vec![Control], false, false),
        ] {
            let found = Leaderless::of(&roles.iter().copied().collect());
            let names = found.cost().contains("pushes are refused");
            assert_eq!((found.is_ready(), names), (is_ready, names_pushes), "{roles:?}");
        }
    }
}
