//! Work of a leader on its own: notice deaths and returns, move rooms, grow and shrink the group.
//!
//! In: the replicated state, the leases, the time. Out: commands to propose and steps of membership to take. Pure:
//! the driver proposes what comes out and says when a proposal has ended, so that nothing is proposed twice at a
//! time.
//!
//! Runs on a leader that knows everything committed before its term; its decisions carry the epoch or incarnation
//! they were made against, so that a decision overtaken by events changes nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use wire::control::{Load, NodeInfo, NodeState, Roles};
use wire::{NodeId, Region, RoomId};

use crate::command::Command;
use crate::leases::Leases;
use crate::moves::Moves;
use crate::placement::{self, Candidate};
use crate::relays::RelayScheduler;
use crate::state::State;

/// Most rooms being placed at a time; the rest wait for the next round.
const MAX_PLACING: usize = 1024;
/// Most rooms being moved off draining nodes at a time: each is a hand-over with live viewers.
const MAX_DRAINING: usize = 16;
/// A node that has been down for this long, has no room and no vote is dropped from the table, so
/// that edges that come and go under ever new names do not fill it.
const FORGET_AFTER: Duration = Duration::from_secs(3600);
/// Number of rooms' ingests remembered beyond the rooms there are, before a sweep.
const SPARE_INGESTS: usize = 1024;

/// The leader's proposals under way, and the soft facts it decides by.
#[derive(Debug, Default)]
pub(crate) struct Scheduler {
    nodes: BTreeSet<NodeId>,
    rooms: BTreeSet<RoomId>,
    /// The node that last claimed a room, i.e. has its publisher. Bounded by the rooms placed.
    ingests: BTreeMap<RoomId, NodeId>,
    down_since: BTreeMap<NodeId, Duration>,
    pub(crate) moves: Moves,
    pub(crate) relays: RelayScheduler,
}

/// Subject of a proposal of the scheduler.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Subject {
    /// A row of the node table.
    Node(NodeId),
    /// The placement of a room.
    Room(RoomId),
    /// The relay of a room in a region.
    Relay(RoomId, Region),
    /// The group's membership.
    Members,
    /// Cluster-wide settings.
    Facts,
    /// The steady clock, or a redating.
    Time,
}

impl Scheduler {
    /// Forgets everything, at a change of leadership.
    pub(crate) fn clear(&mut self) {
        let mut relays = std::mem::take(&mut self.relays);
        relays.clear();
        *self = Self { relays, ..Self::default() };
    }

    /// A proposal has ended, one way or the other.
    pub(crate) fn ended(&mut self, subject: &Subject) {
        match subject {
            Subject::Node(node) => drop(self.nodes.remove(node)),
            Subject::Room(room) => drop(self.rooms.remove(room)),
            Subject::Relay(room, region) => self.relays.ended(room, region),
            Subject::Members | Subject::Facts | Subject::Time => {}
        }
    }

    /// `ingest` claimed the room.
    pub(crate) fn claimed(&mut self, room: &RoomId, ingest: &NodeId) {
        if self.ingests.get(room) != Some(ingest) {
            self.ingests.insert(room.clone(), ingest.clone());
        }
    }

    /// Everything due now, with what it is about.
    pub(crate) fn due(
        &mut self,
        now: Duration,
        state: &State,
        leases: &Leases,
    ) -> Vec<(Subject, Command)> {
        let mut due = Vec::new();
        if self.ingests.len() > state.room_count() + SPARE_INGESTS {
            self.ingests.retain(|room, _| state.room(room).is_some());
        }
        self.down_since.retain(|node, _| {
            let is_silent = |state| state == NodeState::Down || !leases.is_alive(node, now);
            state.node(node).is_some_and(|row| is_silent(row.state))
        });
        for row in state.nodes() {
            self.watch_node(row, now, state, leases, &mut due);
        }
        for row in state.nodes() {
            // The rooms of a silent node follow its change of state in the log, without waiting for that to commit.
            if row.state == NodeState::Down || !leases.is_alive(&row.spec.id, now) {
                self.move_rooms(row, MAX_PLACING, now, state, leases, &mut due);
            } else if row.state == NodeState::Draining {
                self.move_rooms(row, MAX_DRAINING, now, state, leases, &mut due);
            }
        }
        let relays = self.relays.due(now, state, leases).into_iter();
        due.extend(relays.map(|((room, region), command)| (Subject::Relay(room, region), command)));
        due
    }

    fn watch_node(
        &mut self,
        row: &NodeInfo,
        now: Duration,
        state: &State,
        leases: &Leases,
        due: &mut Vec<(Subject, Command)>,
    ) {
        let id = &row.spec.id;
        if self.nodes.contains(id) {
            return;
        }
        let set = |state| Command::SetState {
            node: id.clone(),
            incarnation: row.spec.incarnation,
            state,
        };
        let command = match row.state {
            NodeState::Up if !leases.is_alive(id, now) => set(NodeState::Down),
            // Silent, it is out of service as it was, and goes on draining when it is heard again: it is
            // not called down before it has long been gone.
            NodeState::Draining if !leases.is_alive(id, now) => {
                if now < *self.down_since.entry(id.clone()).or_insert(now) + FORGET_AFTER {
                    return;
                }
                set(NodeState::Down)
            }
            NodeState::Down if leases.has_heartbeat(id, now) => set(NodeState::Up),
            NodeState::Down => {
                let since = *self.down_since.entry(id.clone()).or_insert(now);
                let is_member = state.members().values().any(|member| member.node == *id);
                if now < since + FORGET_AFTER || is_member || state.rooms_of(id).len() > 0 {
                    return;
                }
                Command::Forget { node: id.clone() }
            }
            NodeState::Up | NodeState::Draining => return,
        };
        self.nodes.insert(id.clone());
        due.push((Subject::Node(id.clone()), command));
    }

    /// Places up to `most` rooms of a node elsewhere: where their publisher is, if that can be.
    fn move_rooms(
        &mut self,
        from: &NodeInfo,
        most: usize,
        now: Duration,
        state: &State,
        leases: &Leases,
        due: &mut Vec<(Subject, Command)>,
    ) {
        let old = &from.spec.id;
        let is_planned = from.state == NodeState::Draining && leases.is_alive(old, now);
        let homes_added: &mut BTreeMap<NodeId, u32> = &mut BTreeMap::new();
        for room in state.rooms_of(old) {
            if self.rooms.len() >= most {
                return;
            }
            let Some(placed) = state.room(room) else { continue };
            let is_moving = is_planned && !self.moves.remaining(room, now).is_zero();
            if is_moving || self.rooms.contains(room) {
                continue;
            }
            let ingest = self.ingests.get(room).or(placed.ingest.as_ref());
            let nodes = origins(now, state, leases).map(|mut node| {
                node.homes += homes_added.get(&node.info.spec.id).copied().unwrap_or(0);
                node
            });
            let Some(home) = placement::home(room, ingest, Some(old), nodes) else { return };
            if home == *old {
                return;
            }
            *homes_added.entry(home.clone()).or_default() += 1;
            self.rooms.insert(room.clone());
            if is_planned {
                self.moves.begin(room, now, leases.longest_allowance());
            }
            let command = Command::Place {
                room: room.clone(),
                home,
                ingest: ingest.cloned(),
                replaces: Some(placed.epoch),
                msn_floor: leases.head_msn(),
            };
            due.push((Subject::Room(room.clone()), command));
        }
    }
}

/// The origins of the node table as placement sees them. A large cluster has a thousand edges for a
/// few origins, and a death or a storm of activations asks this for thousands of rooms.
pub(crate) fn origins<'a>(
    now: Duration,
    state: &'a State,
    leases: &'a Leases,
) -> impl Iterator<Item = Candidate<'a>> {
    candidates(Roles::ORIGIN, now, state, leases)
}

/// The nodes that have `role`, as placement sees them.
pub(crate) fn candidates<'a>(
    role: Roles,
    now: Duration,
    state: &'a State,
    leases: &'a Leases,
) -> impl Iterator<Item = Candidate<'a>> {
    state.nodes().filter(move |info| info.spec.roles.has(role)).map(move |info| {
        let id = &info.spec.id;
        let load: Load = leases.load(id).unwrap_or_default();
        let homes = u32::try_from(state.rooms_of(id).len()).unwrap_or(u32::MAX);
        let conditions = leases.conditions(id, now);
        Candidate { info, load, conditions, homes, alive: leases.is_alive(id, now) }
    })
}

#[cfg(test)]
mod tests {
    use wire::ClusterId;
    use wire::control::{Capacity, Grant, NodeSpec, Response, Versions};

    use super::*;
    use crate::command::Stamped;
    use crate::state::Changes;

    fn id(text: &str) -> NodeId {
        NodeId::new(text).unwrap()
    }

    fn run(state: &mut State, command: Command) -> Response {
        let stamped = Stamped { at_s: 0, command };
        state.apply(state.revision() + 1, stamped, &mut Changes::default()).unwrap()
    }

    fn cluster() -> State {
        let founder = (id("o1"), "127.0.0.1:1".parse().unwrap());
        let mut state = State::bootstrap(ClusterId::from_bits(1), &[founder], 7);
        for node in ["o1", "o2", "o3"] {
            let spec = NodeSpec {
                id: id(node),
                incarnation: 1,
                roles: Roles::ORIGIN,
                region: Region::default(),
                capacity: Capacity::default(),
                addr: "127.0.0.1:1".parse().unwrap(),
                viewer_urls: Vec::new(),
                versions: Versions::default(),
            };
            run(&mut state, Command::Register { spec });
        }
        state
    }

    fn place(state: &mut State, i: usize, home: &str, ingest: &str) -> Grant {
        let room = RoomId::new("live", &format!("r{i}")).unwrap();
        let ingest = Some(id(ingest));
        let command = Command::Place { room, home: id(home), ingest, replaces: None, msn_floor: 0 };
        match run(state, command) {
            Response::Grant(grant) => grant,
            other => panic!("{other:?}"),
        }
    }

    const NOW: Duration = Duration::from_secs(10);

    fn leases(alive: &[&str]) -> Leases {
        let mut leases = Leases::default();
        for node in alive {
            leases.renew(&id(node), None, NOW);
        }
        leases
    }

    #[test]
    fn rooms_of_a_dead_node_move_to_their_ingest() {
        let mut state = cluster();
        for i in 0..4 {
            place(&mut state, i, "o1", "o3");
        }
        let leases = leases(&["o2", "o3"]);
        let mut scheduler = Scheduler::default();
        let due = scheduler.due(NOW, &state, &leases);
        assert!(scheduler.due(NOW, &state, &leases).is_empty(), "not twice at a time");
        let mut moves = due.into_iter();
        let (subject, down) = moves.next().unwrap();
        assert!(matches!(down, Command::SetState { state: NodeState::Down, .. }), "{down:?}");
        run(&mut state, down);
        scheduler.ended(&subject);
        assert_eq!(moves.len(), 4, "without waiting for that to commit");
        for (subject, command) in moves {
            match run(&mut state, command) {
                Response::Grant(grant) => assert_eq!(grant.home, id("o3")),
                other => panic!("{other:?}"),
            }
            scheduler.ended(&subject);
        }
        assert!(scheduler.due(NOW, &state, &leases).is_empty());
    }

    #[test]
    fn last_ingest_is_preferred_as_home() {
        let mut state = cluster();
        let grant = place(&mut state, 0, "o1", "o2");
        let mut scheduler = Scheduler::default();
        scheduler.claimed(&grant.room, &id("o3"));
        let down = Command::SetState { node: id("o1"), incarnation: 1, state: NodeState::Down };
        run(&mut state, down);
        let due = scheduler.due(NOW, &state, &leases(&["o2", "o3"]));
        assert!(
            matches!(&due[..], [(_, Command::Place { home, .. })] if *home == id("o3")),
            "{due:?}"
        );
    }

    #[test]
    fn rooms_stay_without_another_origin() {
        let mut state = cluster();
        place(&mut state, 0, "o1", "o1");
        for node in ["o1", "o2", "o3"] {
            let command =
                Command::SetState { node: id(node), incarnation: 1, state: NodeState::Down };
            run(&mut state, command);
        }
        let mut scheduler = Scheduler::default();
        assert!(scheduler.due(NOW, &state, &leases(&[])).is_empty());
        let due = scheduler.due(NOW, &state, &leases(&["o1"]));
        assert!(
            matches!(&due[..], [(_, Command::SetState { state: NodeState::Up, .. })]),
            "{due:?}"
        );
    }

    #[test]
    fn drain_moves_a_bounded_number_of_rooms() {
        let mut state = cluster();
        for i in 0..40 {
            place(&mut state, i, "o1", "o1");
        }
        let drain =
            Command::SetState { node: id("o1"), incarnation: 1, state: NodeState::Draining };
        run(&mut state, drain);
        let mut scheduler = Scheduler::default();
        let all = leases(&["o1", "o2", "o3"]);
        assert_eq!(scheduler.due(NOW, &state, &all).len(), MAX_DRAINING);
        assert!(scheduler.due(NOW, &state, &all).is_empty());
        scheduler.clear();
        let due = scheduler.due(NOW, &state, &leases(&["o1"]));
        assert!(due.iter().all(|(subject, _)| matches!(subject, Subject::Node(_))), "{due:?}");
    }

    #[test]
    fn second_drain_waits_for_the_move_and_a_failover_does_not() {
        for (alive, ms, is_moved) in [(3, 1_000, false), (3, 2_000, true), (2, 1_000, true)] {
            let (mut state, mut scheduler) = (cluster(), Scheduler::default());
            let room = place(&mut state, 0, "o1", "o3").room;
            for (node, alive, ms) in [("o1", 3, 0), ("o3", alive, ms)] {
                let (now, mut leases) = (NOW + Duration::from_millis(ms), Leases::default());
                leases.set_allowances([(id("o2"), Duration::from_millis(600))].into());
                ["o1", "o2", "o3"][..alive].iter().for_each(|it| leases.renew(&id(it), None, now));
                let state_of = NodeState::Draining;
                run(
                    &mut state,
                    Command::SetState { node: id(node), incarnation: 1, state: state_of },
                );
                for (subject, command) in scheduler.due(now, &state, &leases) {
                    run(&mut state, command);
                    scheduler.ended(&subject);
                }
            }
            let home = &state.room(&room).unwrap().home;
            assert_eq!(*home, id(if is_moved { "o2" } else { "o3" }), "{alive}, {ms}");
        }
    }

    #[test]
    fn silent_node_continues_to_drain() {
        let mut state = cluster();
        for i in 0..40 {
            place(&mut state, i, "o1", "o1");
        }
        let drain =
            Command::SetState { node: id("o1"), incarnation: 1, state: NodeState::Draining };
        run(&mut state, drain);
        let mut scheduler = Scheduler::default();
        for leases in [leases(&["o2", "o3"]), leases(&["o1", "o2", "o3"])] {
            for (subject, command) in scheduler.due(NOW, &state, &leases) {
                run(&mut state, command);
                scheduler.ended(&subject);
            }
            assert_eq!(state.node(&id("o1")).unwrap().state, NodeState::Draining);
            assert_eq!(state.rooms_of(&id("o1")).len(), 0, "silent, it loses all rooms at once");
        }
    }

    #[test]
    fn node_is_removed_after_a_long_absence() {
        let mut state = cluster();
        let down = Command::SetState { node: id("o3"), incarnation: 1, state: NodeState::Down };
        run(&mut state, down);
        let mut scheduler = Scheduler::default();
        let mut leases = leases(&["o1", "o2"]);
        assert!(scheduler.due(NOW, &state, &leases).is_empty());
        let later = NOW + FORGET_AFTER;
        leases.renew(&id("o1"), None, later);
        leases.renew(&id("o2"), None, later);
        let due = scheduler.due(later, &state, &leases);
        assert!(
            matches!(&due[..], [(_, Command::Forget { node })] if *node == id("o3")),
            "{due:?}"
        );
    }
}
