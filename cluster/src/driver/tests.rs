//! A member by itself: answers, leadership, restarts. Groups are the simulation's.

mod clocks;
mod distance;
mod repetitions;
pub(super) mod trio;

use std::sync::{Arc, Mutex};

use wire::control::{
    Capacity, Grant, KeyId, Load, NodeSpec, NodeState, RaftRole, Request, Response, Roles,
    SecretHash, Versions,
};
use wire::{ClusterId, Epoch, Region, RoomId};

use super::*;
use crate::leases::LEASE;
use crate::storage::Image;

/// A disk in memory that can be opened again, and told to fail.
#[derive(Clone, Default)]
pub(super) struct Memory {
    image: Arc<Mutex<Image>>,
    fails: Arc<Mutex<bool>>,
}

impl Disk for Memory {
    fn load(&mut self) -> Result<Image, StorageError> {
        Ok(self.image.lock().unwrap().clone())
    }

    fn write(&mut self, batch: &Batch) -> Result<(), StorageError> {
        if *self.fails.lock().unwrap() {
            return Err(StorageError::Stopped("test"));
        }
        self.image.lock().unwrap().apply(batch.clone());
        Ok(())
    }
}

/// One member with its time and its disk.
struct SingleNode {
    disk: Memory,
    driver: Driver<Memory>,
    now: Now,
    seed: u64,
}

pub(super) fn id(text: &str) -> NodeId {
    NodeId::new(text).unwrap()
}

fn room(i: usize) -> RoomId {
    RoomId::new("live", &format!("r{i}")).unwrap()
}

fn spec(node: &str, incarnation: u64) -> NodeSpec {
    NodeSpec {
        id: id(node),
        incarnation,
        roles: Roles::ORIGIN,
        region: Region::default(),
        capacity: Capacity::default(),
        addr: "127.0.0.1:1".parse().unwrap(),
        viewer_urls: Vec::new(),
        versions: Versions::default(),
    }
}

impl SingleNode {
    fn new() -> Self {
        let disk = Memory::default();
        disk.image.lock().unwrap().disk = 99;
        let founder = (id("o1"), "127.0.0.1:1".parse().unwrap());
        Driver::bootstrap(disk.clone(), ClusterId::from_bits(5), &[founder]).unwrap();
        let driver = Driver::start(id("o1"), disk.clone(), 1).unwrap();
        let now = Now { mono: Duration::from_secs(1), unix_ms: (CLOCK_START_UNIX_S + 1000) * 1000 };
        let mut cluster = SingleNode { disk, driver, now, seed: 1 };
        cluster.step(Vec::new());
        cluster
    }

    fn restart(&mut self) {
        self.seed += 1;
        self.driver = Driver::start(id("o1"), self.disk.clone(), self.seed).unwrap();
        self.step(Vec::new());
    }

    fn step(&mut self, inputs: Vec<Input>) -> Outputs {
        self.now.mono += Driver::<Memory>::TICK;
        self.driver.step(self.now, inputs).unwrap()
    }

    fn wait(&mut self, time: Duration) {
        let until = self.now.mono + time;
        while self.now.mono < until {
            self.step(Vec::new());
        }
    }

    fn request_as(&mut self, peer: &str, request: Request) -> Result<Response, Refusal> {
        let mut out =
            self.step(vec![Input::Request { id: None, token: 7, peer: id(peer), request }]);
        assert_eq!(out.replies.len(), 1, "one voter answers within the step");
        let (token, result) = out.replies.remove(0);
        assert_eq!(token, 7);
        result
    }

    fn register(&mut self, node: &str, incarnation: u64) {
        let spec = spec(node, incarnation);
        assert_eq!(self.request_as(node, Request::Register { spec }), Ok(Response::Done));
    }

    fn heartbeat(&mut self, node: &str, incarnation: u64) -> Result<Response, Refusal> {
        let load = Load::default();
        self.request_as(node, Request::Heartbeat { node: id(node), incarnation, load })
    }

    fn claim(&mut self, i: usize, ingest: &str) -> Grant {
        match self.request_as("x", Request::Claim { room: room(i), ingest: id(ingest) }) {
            Ok(Response::Grant(grant)) => grant,
            other => panic!("{other:?}"),
        }
    }
}

#[test]
fn single_voter_places_rooms_at_their_ingest() {
    let mut cluster = SingleNode::new();
    assert!(cluster.driver.leadership().is_leader);
    let unregistered = cluster.request_as("o1", Request::Claim { room: room(0), ingest: id("o1") });
    assert_eq!(unregistered, Err(Refusal::Unregistered));
    cluster.register("o1", 1);
    cluster.register("o2", 1);
    let grant = cluster.claim(0, "o2");
    assert_eq!((&grant.home, grant.msn_base), (&id("o2"), 4000));
    assert_eq!(cluster.claim(0, "o1"), grant, "asked again, by another ingest: the same grant");
    assert_eq!(grant.epoch, Epoch(cluster.driver.state().revision()), "the epoch is the log index");
    let confirm = |epoch| Request::Confirm { room: room(0), epoch };
    assert_eq!(cluster.request_as("o2", confirm(grant.epoch)), Ok(Response::Bool(true)));
    assert_eq!(cluster.request_as("o2", confirm(Epoch(1))), Ok(Response::Bool(false)));
}

#[test]
fn epochs_increase_across_restarts() {
    let mut cluster = SingleNode::new();
    cluster.register("o1", 1);
    let mut last = cluster.claim(0, "o1");
    for i in 0..5 {
        cluster.restart();
        assert_eq!(cluster.claim(0, "o1"), last, "acknowledged before restart {i}");
        let release = Request::Release { room: room(0), epoch: last.epoch, next_msn: 0 };
        assert_eq!(cluster.request_as("o1", release), Ok(Response::Done));
        cluster.restart();
        let next = cluster.claim(0, "o1");
        assert!(next.epoch > last.epoch && next.msn_base > last.msn_base);
        assert!(next.generation > last.generation);
        last = next;
    }
}

#[test]
fn any_two_of_three_new_voters_elect_a_leader_after_a_crash() {
    for pair in [[1, 2], [1, 3], [2, 3]] {
        let mut trio = trio::Trio::new();
        trio.restart_only(pair);
        let what = format!("a leader among {pair:?}");
        trio.run_until(&what, |trio| pair.iter().any(|raft_id| trio.leads(*raft_id)));
    }
}

#[test]
fn snapshots_bound_the_log() {
    let mut cluster = SingleNode::new();
    cluster.register("o1", 1);
    let grant = cluster.claim(0, "o1");
    let value = Some("v".repeat(1000));
    for i in 0..2500 {
        let request = Request::Set { name: format!("s{}", i % 200), value: value.clone() };
        cluster.request_as("o1", request).unwrap();
    }
    let stats = cluster.driver.stats();
    assert!(stats.snapshots >= 1, "{stats:?}");
    assert!(stats.entries < 2 * Compaction::default().kept_entries + 500, "{stats:?}");
    let before = cluster.driver.state().clone();
    cluster.restart();
    let after = cluster.driver.state();
    assert_eq!(after.settings(), before.settings());
    assert_eq!(after.grant(&room(0)), Some(grant));
}

#[test]
fn count_of_ledger_writes_is_never_lowered() {
    let mut cluster = SingleNode::new();
    let mut report = |values: &[&str]| {
        let set = |(token, value): (u64, &&str)| {
            let (name, value) = (crate::LEDGER_WRITES.to_owned(), Some((*value).to_owned()));
            Input::Request {
                id: None,
                token,
                peer: id("o1"),
                request: Request::Set { name, value },
            }
        };
        cluster.step((1..).zip(values).map(set).collect());
        cluster.driver.state().settings()[crate::LEDGER_WRITES].clone()
    };
    assert_eq!(report(&["a 10", "a 9"]), "a 10");
    assert_eq!(report(&["a 2"]), "a 10");
    assert_eq!(report(&["b 1"]), "b 1", "another ledger");
}

#[test]
fn rooms_of_a_dead_home_are_moved() {
    let mut cluster = SingleNode::new();
    for node in ["o1", "o2"] {
        cluster.register(node, 1);
    }
    let grant = cluster.claim(0, "o1");
    let until = cluster.now.mono + LEASE + SCHEDULE_EVERY * 3;
    while cluster.now.mono < until {
        cluster.heartbeat("o2", 1).unwrap();
    }
    let moved = cluster.driver.state().grant(&room(0)).unwrap();
    assert_eq!(moved.home, id("o2"));
    assert!(moved.epoch > grant.epoch && moved.generation == grant.generation);
    assert_eq!(cluster.driver.state().node(&id("o1")).unwrap().state, NodeState::Down);
    assert!(cluster.heartbeat("o1", 1).is_ok());
    cluster.wait(SCHEDULE_EVERY * 2);
    assert_eq!(cluster.driver.state().node(&id("o1")).unwrap().state, NodeState::Up);
    cluster.restart();
    cluster.wait(LEASE - SCHEDULE_EVERY);
    assert_eq!(cluster.driver.state().node(&id("o2")).unwrap().state, NodeState::Up);
    cluster.wait(SCHEDULE_EVERY * 4);
    assert_eq!(cluster.driver.state().node(&id("o2")).unwrap().state, NodeState::Down);
}

#[test]
fn claim_replaces_a_dead_home_at_once() {
    let mut cluster = SingleNode::new();
    for node in ["o1", "o2"] {
        cluster.register(node, 1);
    }
    let grant = cluster.claim(0, "o1");
    cluster.wait(LEASE);
    // Both silent: with all nodes dead there is nowhere to go.
    let nowhere = cluster.request_as("o2", Request::Claim { room: room(0), ingest: id("o2") });
    assert_eq!(nowhere, Err(Refusal::NoHome));
    cluster.register("o2", 1);
    let moved = cluster.claim(0, "o2");
    assert!(moved.home == id("o2") && moved.epoch > grant.epoch);
}

#[test]
fn suspended_leader_renews_all_leases() {
    let mut cluster = SingleNode::new();
    cluster.register("o1", 1);
    cluster.now.mono += Duration::from_secs(60);
    cluster.step(Vec::new());
    cluster.wait(Duration::from_millis(300));
    assert_eq!(cluster.driver.state().node(&id("o1")).unwrap().state, NodeState::Up);
}

#[test]
fn requests_for_another_node_are_rejected() {
    let mut cluster = SingleNode::new();
    cluster.register("o1", 1);
    let spec = spec("o1", 2);
    let wrong = cluster.request_as("e1", Request::Register { spec });
    assert_eq!(wrong, Err(Refusal::WrongNode { peer: id("e1"), claimed: id("o1") }));
    let heartbeat = Request::Heartbeat { node: id("o1"), incarnation: 1, load: Load::default() };
    assert!(matches!(cluster.request_as("e1", heartbeat), Err(Refusal::WrongNode { .. })));
    assert_eq!(cluster.heartbeat("o1", 2), Err(Refusal::Unregistered), "another incarnation");
}

#[test]
fn repeated_registration_writes_no_entry() {
    let mut cluster = SingleNode::new();
    cluster.register("o1", 1);
    let before = cluster.driver.state().revision();
    for _ in 0..10 {
        cluster.register("o1", 1);
        cluster.heartbeat("o1", 1).unwrap();
        cluster.claim(0, "o1");
    }
    assert_eq!(cluster.driver.state().revision(), before + 1, "one write, for the room");
}

#[test]
fn rooms_move_on_request() {
    let mut cluster = SingleNode::new();
    for node in ["o1", "o2"] {
        cluster.register(node, 1);
    }
    let grant = cluster.claim(0, "o1");
    let place = |to: Option<&str>| Request::Place { room: room(0), to: to.map(id) };
    match cluster.request_as("x", place(Some("o1"))) {
        Ok(Response::Grant(same)) => assert_eq!(same, grant, "already there"),
        other => panic!("{other:?}"),
    }
    match cluster.request_as("x", place(None)) {
        Ok(Response::Grant(moved)) => assert_eq!(moved.home, id("o2")),
        other => panic!("{other:?}"),
    }
    let back = |epoch| Request::Move { room: room(0), to: Some(id("o1")), epoch };
    let Err(Refusal::StaleEpoch { current: Some(epoch) }) =
        cluster.request_as("x", back(grant.epoch))
    else {
        panic!("it has moved since")
    };
    assert!(
        matches!(cluster.request_as("x", back(epoch)), Ok(Response::Grant(g)) if g.home == id("o1"))
    );
    assert!(
        matches!(cluster.request_as("x", place(None)), Ok(Response::Grant(g)) if g.home == id("o2"))
    );
    assert_eq!(cluster.request_as("x", place(Some("o9"))), Err(Refusal::UnknownNode(id("o9"))));
}

#[test]
fn draining_node_hands_over_its_rooms() {
    let mut cluster = SingleNode::new();
    cluster.register("o2", 1);
    assert_eq!(cluster.claim(0, "o2").home, id("o2"));
    cluster.register("o1", 1);
    let drain = |draining| Request::Drain { node: id("o2"), draining };
    assert_eq!(cluster.request_as("x", drain(true)), Ok(Response::Done));
    for _ in 0..10 {
        cluster.heartbeat("o1", 1).unwrap();
        cluster.heartbeat("o2", 1).unwrap();
    }
    assert_eq!(cluster.driver.state().grant(&room(0)).unwrap().home, id("o1"));
    assert_eq!(cluster.claim(1, "o2").home, id("o1"), "a draining node takes no room");
    assert_eq!(cluster.request_as("x", drain(false)), Ok(Response::Done));
    assert_eq!(cluster.claim(2, "o2").home, id("o2"));
}

#[test]
fn created_key_opens_its_room() {
    let mut cluster = SingleNode::new();
    cluster.register("o1", 1);
    let hash = SecretHash([3; 32]);
    let create = Request::CreateKey { id: KeyId(1), room: room(0), hash };
    assert_eq!(cluster.request_as("x", create), Ok(Response::Done));
    let check = Request::CheckKey { room: room(0), hash };
    assert_eq!(cluster.request_as("x", check), Ok(Response::Bool(true)));
    let list = Request::ListKeys { room: None, after: None, limit: 10 };
    assert!(matches!(cluster.request_as("x", list), Ok(Response::Keys(keys)) if keys.len() == 1));
}

#[test]
fn status_names_the_leader_of_the_cluster() {
    let mut cluster = SingleNode::new();
    cluster.register("o1", 1);
    match cluster.request_as("x", Request::Status) {
        Ok(Response::Status(status)) => {
            assert_eq!(status.leader, Some(id("o1")));
            assert_eq!(status.members.len(), 1);
            assert_eq!(status.members[0].role, RaftRole::Voter);
            assert_eq!(status.members[0].matched, status.revision);
            assert_eq!(status.nodes[0].info.state, NodeState::Up);
        }
        other => panic!("{other:?}"),
    }
    let transfer = Request::TransferLeader { to: None };
    assert!(matches!(cluster.request_as("x", transfer), Err(Refusal::Conflict(_))));
}

#[test]
fn disk_failure_loses_no_acknowledged_entry() {
    let mut cluster = SingleNode::new();
    cluster.register("o1", 1);
    let grant = cluster.claim(0, "o1");
    *cluster.disk.fails.lock().unwrap() = true;
    let request = Request::Claim { room: room(1), ingest: id("o1") };
    let input = Input::Request { id: None, token: 1, peer: id("o1"), request };
    cluster.now.mono += Driver::<Memory>::TICK;
    assert!(matches!(cluster.driver.step(cluster.now, [input]), Err(Fault::Storage(_))));
    *cluster.disk.fails.lock().unwrap() = false;
    cluster.restart();
    assert_eq!(cluster.claim(0, "o1"), grant);
}

#[test]
fn claims_of_one_step_share_one_write() {
    let mut cluster = SingleNode::new();
    cluster.register("o1", 1);
    let claims = (0..1000).map(|i| {
        let request = Request::Claim { room: room(i), ingest: id("o1") };
        Input::Request { id: None, token: i as u64, peer: id("o1"), request }
    });
    let out = cluster.step(claims.collect());
    assert_eq!(out.replies.len(), 1000);
    let published = out.published.unwrap();
    assert_eq!(published.rooms.len(), 1000);
}

#[test]
fn control_store_of_another_node_is_rejected() {
    let cluster = SingleNode::new();
    let error = Driver::start(id("o2"), cluster.disk.clone(), 1).err().unwrap().to_string();
    assert_eq!(
        error,
        "control store belongs to node o1, this node is o2; check node.id and node.data"
    );
}

#[test]
fn member_without_a_leader_gives_no_hint() {
    let disk = Memory::default();
    let identity = Identity { cluster: ClusterId::from_bits(5), raft_id: 4 };
    Driver::adopt(disk.clone(), identity).unwrap();
    Driver::adopt(disk.clone(), identity).unwrap();
    let other = Identity { raft_id: 5, ..identity };
    assert!(Driver::adopt(disk.clone(), other).is_err(), "a disk takes one raft id for ever");
    let mut driver = Driver::start(id("o4"), disk, 1).unwrap();
    let now = Now { mono: Duration::from_secs(1), unix_ms: 0 };
    let request = Request::Claim { room: room(0), ingest: id("o4") };
    let out =
        driver.step(now, [Input::Request { id: None, token: 1, peer: id("o4"), request }]).unwrap();
    assert_eq!(out.replies, [(1, Err(Refusal::NotLeader { hint: None }))]);
}

#[test]
fn only_one_of_two_swaps_from_the_same_value_is_written() {
    let mut cluster = SingleNode::new();
    let swap = |value: &str| Request::Swap {
        name: "fact.a".to_owned(),
        seen: None,
        value: value.to_owned(),
    };
    let both = [(1, "one"), (2, "two")].map(|(token, value)| Input::Request {
        id: None,
        token,
        peer: id("o1"),
        request: swap(value),
    });
    let mut replies = cluster.step(both.into()).replies;
    replies.sort_by_key(|(token, _)| *token);
    assert!(
        matches!(&replies[..], [(1, Ok(Response::Done)), (2, Err(Refusal::Overloaded(_)))]),
        "{replies:?}"
    );
    assert!(matches!(cluster.request_as("o1", swap("two")), Err(Refusal::Conflict(_))));
    assert_eq!(cluster.request_as("o1", swap("one")), Ok(Response::Done), "a repetition");
}

#[test]
fn older_release_is_refused_where_it_would_do_harm() {
    let mut cluster = SingleNode::new();
    let register = |cluster: &mut SingleNode, node: &str, (control, log, render)| {
        let spec = NodeSpec {
            versions: Versions { control, log, render },
            ..spec(node, u64::from(control))
        };
        cluster
            .request_as(node, Request::Register { spec })
            .err()
            .map(|refusal| refusal.to_string())
    };
    let (first, previous, current) = ((3, 2, 1), (6, 3, 3), (crate::facts::CURRENT_LEVEL, 3, 3));
    for node in ["o1", "o2"] {
        assert_eq!(register(&mut cluster, node, current), None);
    }
    cluster.claim(0, "o1");
    assert!(register(&mut cluster, "o2", first).unwrap().contains("cannot serve the open rooms"));
    let value = Some(wire::control::RecordValue("ban".into()));
    let (kind, until_unix_s) = (wire::control::RecordKind::CHAT, wire::control::NEVER_EXPIRES);
    let ban = Request::SetRecord {
        room: room(0),
        kind,
        id: "u".to_owned(),
        value,
        until_unix_s,
        most: 1,
    };
    cluster.request_as("o1", ban).unwrap();
    assert!(
        register(&mut cluster, "o1", first).unwrap().contains("cannot store this cluster's bans")
    );
    assert_eq!(cluster.driver.state().records(&room(0)).len(), 1);

    let (name, value) = crate::facts::upgraded();
    let finish = Request::Swap { name, seen: None, value };
    assert_eq!(register(&mut cluster, "o2", previous), None);
    assert!(matches!(cluster.request_as("o1", finish.clone()), Err(Refusal::Conflict(_))));
    assert_eq!(register(&mut cluster, "o2", current), None);
    cluster.request_as("o1", finish).unwrap();
    assert!(register(&mut cluster, "o2", previous).unwrap().contains("has finished its upgrade"));
}
