//! Promises of the state machine, by example and by random logs.

use proptest::prelude::*;
use wire::control::{
    Capacity, Denial, DenialTarget, KeyTerms, KeyVerdict, NEVER_EXPIRES, NodeSpec, NodeState,
    RecordKind, RecordValue, Roles, SecretHash, Versions,
};

use super::*;
use crate::command::CLOCK_START_UNIX_S;

fn id(text: &str) -> NodeId {
    NodeId::new(text).unwrap()
}

fn room(i: u8) -> RoomId {
    RoomId::new("live", &format!("r{i}")).unwrap()
}

fn spec(node: &str, incarnation: u64) -> NodeSpec {
    NodeSpec {
        id: id(node),
        incarnation,
        roles: Roles::ORIGIN,
        region: Region::new("eu").unwrap(),
        capacity: Capacity::default(),
        addr: "127.0.0.1:1".parse().unwrap(),
        viewer_urls: Vec::new(),
        versions: Versions::default(),
    }
}

/// A state and the log position, so that tests read as a list of commands.
struct StateMachine {
    state: State,
    changes: Changes,
    at_s: u64,
}

impl StateMachine {
    fn new() -> Self {
        let founder = (id("o1"), "127.0.0.1:1".parse().unwrap());
        let state = State::bootstrap(ClusterId::from_bits(1), &[founder], 7);
        let mut machine = StateMachine { state, changes: Changes::default(), at_s: 1000 };
        for node in ["o1", "o2", "o3"] {
            machine.run(Command::Register { spec: spec(node, 1) }).unwrap();
        }
        machine
    }

    fn run(&mut self, command: Command) -> Result<Response, Refusal> {
        let stamped = Stamped { at_s: self.at_s, command };
        self.changes = Changes::default();
        let index = self.state.revision() + 1;
        self.state.apply(index, stamped, &mut self.changes)
    }

    fn place(&mut self, i: u8, home: &str, replaces: Option<Epoch>) -> wire::control::Grant {
        let command =
            Command::Place { room: room(i), home: id(home), ingest: None, replaces, msn_floor: 0 };
        match self.run(command).unwrap() {
            Response::Grant(grant) => grant,
            other => panic!("{other:?}"),
        }
    }
}

#[test]
fn concurrent_claims_get_one_home() {
    let mut machine = StateMachine::new();
    let first = machine.place(0, "o1", None);
    let second = machine.place(0, "o2", None);
    assert_eq!(first, second, "the later decision finds the earlier");
    assert_eq!(machine.changes, Changes::default(), "and changes nothing");
    let moved = machine.place(0, "o2", Some(first.epoch));
    assert!(moved.epoch > first.epoch && moved.home == id("o2"));
    assert_eq!(moved.generation, first.generation, "a move is not a new room");
    assert_eq!(machine.state.rooms_of(&id("o1")).len(), 0);
    assert_eq!(machine.state.rooms_of(&id("o2")).len(), 1);
}

#[test]
fn msn_base_increases_when_the_clock_goes_back() {
    let mut machine = StateMachine::new();
    let first = machine.place(0, "o1", None);
    assert_eq!(first.msn_base, 4000);
    let used = first.msn_base + 100;
    machine.at_s = 10;
    let release = Command::Release { room: room(0), epoch: first.epoch, next_msn: used };
    machine.run(release).unwrap();
    let second = machine.place(0, "o1", None);
    assert_eq!(second.msn_base, used);
    assert!(second.epoch > first.epoch && second.generation > first.generation);
    machine.run(Command::Remove { room: room(0) }).unwrap();
    assert_eq!(machine.place(0, "o1", None).msn_base, used + MSN_SPARE);
    machine.at_s = 2000;
    assert_eq!(machine.place(1, "o1", None).msn_base, 8000, "by the clock when it has moved on");
}

#[test]
fn implausible_msn_is_ignored() {
    let mut machine = StateMachine::new();
    let grant = machine.place(0, "o1", None);
    let release = Command::Release { room: room(0), epoch: grant.epoch, next_msn: u64::MAX };
    machine.run(release).unwrap();
    assert!(machine.place(0, "o1", None).msn_base <= 4000 + (1 << 32));
}

#[test]
fn new_room_starts_above_all_known_numbers() {
    let mut machine = StateMachine::new();
    let seen = 4100;
    let first = machine.place(0, "o1", None);
    let command = Command::Place {
        room: room(0),
        home: id("o2"),
        ingest: None,
        replaces: Some(first.epoch),
        msn_floor: seen,
    };
    machine.run(command).unwrap();
    assert_eq!(machine.state.grant(&room(0)).unwrap().msn_base, seen);
    let absurd = Command::Place {
        room: room(1),
        home: id("o2"),
        ingest: None,
        replaces: None,
        msn_floor: u64::MAX,
    };
    machine.run(absurd).unwrap();
    assert_eq!(machine.state.grant(&room(1)).unwrap().msn_base, seen);
}

#[test]
fn stale_release_is_rejected() {
    let mut machine = StateMachine::new();
    let first = machine.place(0, "o1", None);
    let moved = machine.place(0, "o2", Some(first.epoch));
    let stale = Command::Release { room: room(0), epoch: first.epoch, next_msn: 0 };
    assert_eq!(machine.run(stale), Err(Refusal::StaleEpoch { current: Some(moved.epoch) }));
    assert_eq!(machine.state.grant(&room(0)), Some(moved.clone()));
    let release = Command::Release { room: room(0), epoch: moved.epoch, next_msn: 0 };
    assert_eq!(machine.run(release.clone()), Ok(Response::Done));
    assert_eq!(machine.run(release), Ok(Response::Done), "asked again after a lost answer");
}

#[test]
fn restarted_home_gets_new_epochs() {
    let mut machine = StateMachine::new();
    let before = machine.place(0, "o1", None);
    let other = machine.place(1, "o2", None);
    machine.run(Command::Register { spec: spec("o1", 2) }).unwrap();
    let after = machine.state.grant(&room(0)).unwrap();
    assert!(after.epoch > before.epoch && after.msn_base > before.msn_base);
    assert_eq!(after.home, before.home);
    assert_eq!(machine.state.grant(&room(1)), Some(other));
    assert!(machine.changes.rooms.contains(&room(0)));
    machine.run(Command::Register { spec: spec("o1", 2) }).unwrap();
    assert_eq!(machine.changes, Changes::default(), "registering again changes nothing");
}

#[test]
fn new_node_address_changes_its_rooms() {
    let mut machine = StateMachine::new();
    let before = machine.place(0, "o1", None);
    let addr = "127.0.0.1:2".parse().unwrap();
    machine.run(Command::Register { spec: NodeSpec { addr, ..spec("o1", 1) } }).unwrap();
    assert_eq!(machine.changes.rooms, BTreeSet::from([room(0)]));
    let after = machine.state.grant(&room(0)).unwrap();
    assert_eq!((after.epoch, after.home_addr), (before.epoch, addr));
}

#[test]
fn node_state_requires_the_current_incarnation() {
    let mut machine = StateMachine::new();
    let set = |incarnation, state| Command::SetState { node: id("o1"), incarnation, state };
    machine.run(Command::Register { spec: spec("o1", 2) }).unwrap();
    assert!(matches!(machine.run(set(1, NodeState::Down)), Err(Refusal::Conflict(_))));
    machine.run(set(2, NodeState::Draining)).unwrap();
    machine.run(Command::Register { spec: spec("o1", 2) }).unwrap();
    assert_eq!(machine.state.node(&id("o1")).unwrap().state, NodeState::Draining);
    machine.run(Command::Register { spec: spec("o1", 3) }).unwrap();
    assert_eq!(machine.state.node(&id("o1")).unwrap().state, NodeState::Up);
}

#[test]
fn removed_node_must_be_added_again() {
    let mut machine = StateMachine::new();
    let grant = machine.place(0, "o2", None);
    let remove = Command::RemoveNode { node: id("o2") };
    assert!(matches!(machine.run(remove.clone()), Err(Refusal::Conflict(_))));
    machine.place(0, "o3", Some(grant.epoch));
    machine.run(remove).unwrap();
    let register = Command::Register { spec: spec("o2", 5) };
    assert_eq!(machine.run(register.clone()), Err(Refusal::Removed(id("o2"))));
    let addr = "127.0.0.1:1".parse().unwrap();
    machine.run(Command::Admit { node: id("o2"), addr, lost: None }).unwrap();
    machine.run(register).unwrap();
    let last = Command::RemoveNode { node: id("o9") };
    assert_eq!(machine.run(last), Err(Refusal::UnknownNode(id("o9"))));
}

#[test]
fn raft_id_is_bound_to_one_disk() {
    let mut machine = StateMachine::new();
    let addr = "127.0.0.1:1".parse().unwrap();
    let admit = |lost| Command::Admit { node: id("o2"), addr, lost };
    assert_eq!(machine.run(admit(None)), Ok(Response::Member { raft_id: 2 }));
    machine.run(Command::Bind { raft_id: 2, disk: 11 }).unwrap();
    assert_eq!(machine.run(admit(None)), Ok(Response::Member { raft_id: 2 }), "it has one");
    machine.run(Command::Bind { raft_id: 2, disk: 11 }).unwrap();
    assert!(machine.run(Command::Bind { raft_id: 2, disk: 12 }).is_err());
    let voters = BTreeSet::from([1, 2]);
    let index = machine.state.revision() + 1;
    machine.state.configure(index, Conf { voters: voters.clone(), ..Conf::default() });
    // The disk was wiped: the node comes back under a new id, the old one is on its way out.
    assert_eq!(machine.run(admit(Some(2))), Ok(Response::Member { raft_id: 3 }));
    assert!(!machine.state.members()[&2].wanted && machine.state.members()[&3].wanted);
    machine.state.configure(
        machine.state.revision() + 1,
        Conf { voters: BTreeSet::from([1, 3]), ..Conf::default() },
    );
    assert_eq!(machine.state.members().keys().copied().collect::<Vec<_>>(), [1, 3]);
    let remove = Command::RemoveNode { node: id("o1") };
    machine.run(remove).unwrap();
    let only = Command::RemoveNode { node: id("o2") };
    assert!(matches!(machine.run(only), Err(Refusal::Conflict(_))));
}

#[test]
fn publish_key_is_valid_until_revoked() {
    let mut machine = StateMachine::new();
    let hash = SecretHash([1; 32]);
    let create = Command::CreateKey { id: KeyId(5), room: room(0), hash };
    machine.run(create.clone()).unwrap();
    machine.run(create).unwrap();
    let other = Command::CreateKey { id: KeyId(5), room: room(1), hash };
    assert!(matches!(machine.run(other), Err(Refusal::Conflict(_))));
    assert!(machine.state.accepts_key(&room(0), &hash));
    assert!(!machine.state.accepts_key(&room(0), &SecretHash([2; 32])));
    assert!(!machine.state.accepts_key(&room(1), &hash));
    let listed = machine.state.keys(Some(&room(0)), None, 10);
    assert_eq!(listed.len(), 1);
    assert_eq!(listed[0].created_unix_s, CLOCK_START_UNIX_S + 1000);
    assert_eq!(machine.state.keys(None, Some(KeyId(5)), 10), []);
    assert_eq!(machine.state.keys(None, Some(KeyId(u64::MAX)), 10), []);
    machine.run(Command::RevokeKey { id: KeyId(5) }).unwrap();
    assert!(!machine.state.accepts_key(&room(0), &hash));
    assert!(machine.run(Command::RevokeKey { id: KeyId(5) }).is_err());
    for i in 0..MAX_KEYS_PER_ROOM as u64 {
        machine.run(Command::CreateKey { id: KeyId(i), room: room(0), hash }).unwrap();
    }
    let over = Command::CreateKey { id: KeyId(999), room: room(0), hash };
    assert!(matches!(machine.run(over), Err(Refusal::Conflict(_))));
}

#[test]
fn publish_key_is_valid_within_its_terms() {
    let mut machine = StateMachine::new();
    let now_s = CLOCK_START_UNIX_S + machine.at_s;
    let (one, two) = (SecretHash([1; 32]), SecretHash([2; 32]));
    let address = "10.0.0.9".parse().unwrap();
    let store = |id, hash, terms, replaces| Command::StoreKey {
        id: KeyId(id),
        room: room(0),
        hash,
        terms,
        replaces,
    };
    let once = KeyTerms { once: true, ..KeyTerms::default() };
    machine.run(store(1, one, once.clone(), None)).unwrap();
    machine.run(store(1, one, once, None)).unwrap();
    let request = |machine: &StateMachine, hash, at_s, push| {
        machine.state.check_key(&room(0), hash, at_s, address, push)
    };
    assert!(
        !machine.state.accepts_key(&room(0), &one),
        "whoever asks without telling more is refused"
    );
    assert_eq!(request(&machine, &one, now_s, 7), KeyCheck::Consumes(KeyId(1)));
    let used =
        |machine: &mut StateMachine, push| machine.run(Command::UseKey { id: KeyId(1), push });
    assert_eq!(used(&mut machine, 7), Ok(Response::Key(KeyVerdict::Opens)));
    assert_eq!(used(&mut machine, 7), Ok(Response::Key(KeyVerdict::Opens)), "the same push");
    assert_eq!(used(&mut machine, 8), Ok(Response::Key(KeyVerdict::Used)), "of two at once, one");
    assert_eq!(request(&machine, &one, now_s, 8), KeyCheck::Decided(KeyVerdict::Used));
    assert_eq!(request(&machine, &two, now_s, 8), KeyCheck::Decided(KeyVerdict::Unknown));

    // A newer key takes the place of the old one, which opens for a while yet.
    machine.run(Command::CreateKey { id: KeyId(2), room: room(0), hash: two }).unwrap();
    let three = SecretHash([3; 32]);
    let elsewhere = store(3, three, KeyTerms::default(), Some((KeyId(99), 60)));
    assert_eq!(machine.run(elsewhere), Err(Refusal::UnknownKey(KeyId(99))));
    machine.run(store(3, three, KeyTerms::default(), Some((KeyId(2), 60)))).unwrap();
    assert_eq!(request(&machine, &two, now_s + 59, 9), KeyCheck::Decided(KeyVerdict::Opens));
    assert_eq!(request(&machine, &two, now_s + 60, 9), KeyCheck::Decided(KeyVerdict::Expired));
    assert_eq!(request(&machine, &three, now_s + 60, 9), KeyCheck::Decided(KeyVerdict::Opens));

    let listed = machine.state.key_details(Some(&room(0)), None, 10);
    let shown: Vec<_> = listed.iter().map(|key| (key.info.id.0, key.is_used)).collect();
    assert_eq!(shown, [(1, true), (2, false), (3, false)]);
    machine.run(Command::RevokeKey { id: KeyId(1) }).unwrap();
    assert_eq!(request(&machine, &one, now_s, 7), KeyCheck::Decided(KeyVerdict::Unknown));
    let read = State::decode(&machine.state.encode().unwrap()).unwrap();
    assert_eq!(read, machine.state);
}

#[test]
fn expired_denials_are_removed() {
    let mut machine = StateMachine::new();
    let now_s = CLOCK_START_UNIX_S + machine.at_s;
    let denial = |until_unix_s| {
        Some(Denial { before_unix_s: 0, until_unix_s, set_unix_s: now_s, reason: String::new() })
    };
    let set = |on: &DenialTarget, denial| Command::SetDenial { on: on.clone(), denial };
    let push = DenialTarget::Push(room(0));
    machine.run(set(&push, denial(now_s + 5))).unwrap();
    assert_eq!(machine.changes.denylist, BTreeSet::from([push.clone()]));
    let read = State::decode(&machine.state.encode().unwrap()).unwrap();
    assert_eq!(read, machine.state);
    machine.run(set(&push, denial(now_s + 6))).unwrap();
    machine.run(set(&push, denial(now_s + 6))).unwrap();
    assert_eq!(machine.state.denial(&push).unwrap().until_unix_s, now_s + 6);

    let token = DenialTarget::Token("j".to_owned());
    machine.at_s += 6;
    machine.run(set(&token, denial(NEVER_EXPIRES))).unwrap();
    assert!(machine.state.denial(&push).is_some(), "its last second");
    machine.at_s += 1;
    machine.run(set(&token, None)).unwrap();
    assert_eq!(machine.changes.denylist, BTreeSet::from([push.clone(), token.clone()]));
    assert_eq!(machine.state.denylist().count(), 0);

    let nobody = DenialTarget::Token(String::new());
    assert!(matches!(machine.run(set(&nobody, denial(NEVER_EXPIRES))), Err(Refusal::Invalid(_))));
    for i in 0..MAX_DENIALS {
        machine.run(set(&DenialTarget::Token(i.to_string()), denial(NEVER_EXPIRES))).unwrap();
    }
    assert!(matches!(machine.run(set(&push, denial(NEVER_EXPIRES))), Err(Refusal::Overloaded(_))));
    machine.run(set(&DenialTarget::Token("0".to_owned()), denial(now_s))).unwrap();
}

#[test]
fn changed_denial_is_not_overwritten() {
    let mut machine = StateMachine::new();
    let now_s = CLOCK_START_UNIX_S + machine.at_s;
    let denial = |until_unix_s| {
        Some(Denial { before_unix_s: 0, until_unix_s, set_unix_s: now_s, reason: String::new() })
    };
    let on = DenialTarget::Push(room(0));
    let change = |seen, denial| Command::ChangeDenial { on: on.clone(), seen, denial };
    machine.run(change(None, denial(now_s + 5))).unwrap();
    assert!(matches!(machine.run(change(None, denial(now_s + 9))), Err(Refusal::Conflict(_))));
    assert!(matches!(machine.run(change(denial(now_s + 9), None)), Err(Refusal::Conflict(_))));
    assert_eq!(machine.state.denial(&on), denial(now_s + 5));
    machine.run(change(denial(now_s + 5), denial(now_s + 9))).unwrap();
    machine.at_s += 10;
    machine.run(change(None, None)).unwrap();
    assert!(machine.state.denial(&on).is_none(), "one that has ended is none");
}

fn set_record(i: u8, id: &str, value: Option<&[u8]>, until_unix_s: u64) -> Command {
    let value = value.map(|value| RecordValue(bytes::Bytes::copy_from_slice(value)));
    let (room, kind, id) = (room(i), RecordKind::TARGET, id.to_owned());
    Command::SetRecord { room, kind, id, value, until_unix_s, most: 3 }
}

#[test]
fn room_records_are_kept_within_limits() {
    let mut machine = StateMachine::new();
    for id in ["b", "a", "c", "a"] {
        machine.run(set_record(0, id, Some(id.as_bytes()), NEVER_EXPIRES)).unwrap();
        assert_eq!(machine.changes.rooms, BTreeSet::from([room(0)]), "watchers of the room hear");
    }
    let ids = |machine: &StateMachine, i| {
        machine.state.records(&room(i)).into_iter().map(|record| record.id).collect::<String>()
    };
    assert_eq!(ids(&machine, 0), "abc");
    let fourth = machine.run(set_record(0, "d", Some(b"d"), NEVER_EXPIRES));
    assert!(matches!(fourth, Err(Refusal::Conflict(_))), "{fourth:?}");
    machine.run(set_record(0, "b", None, 0)).unwrap();
    machine.run(set_record(0, "d", Some(b"d"), NEVER_EXPIRES)).unwrap();
    assert_eq!(ids(&machine, 0), "acd");
    for (id, bytes) in [("", 1), (&*"i".repeat(161), 1), ("x", 4225)] {
        let refused = machine.run(set_record(1, id, Some(&vec![0; bytes]), NEVER_EXPIRES));
        assert!(matches!(refused, Err(Refusal::Invalid(_))), "{refused:?}");
    }
    let read = State::decode(&machine.state.encode().unwrap()).unwrap();
    assert_eq!(read, machine.state);
}

#[test]
fn records_of_a_room_are_bounded_in_bytes() {
    let mut machine = StateMachine::new();
    let mut put = |i: usize| {
        let Command::SetRecord { room, kind, value, until_unix_s, .. } =
            set_record(0, "", Some(&[0; 4096]), NEVER_EXPIRES)
        else {
            unreachable!()
        };
        let id = i.to_string();
        machine.run(Command::SetRecord { room, kind, id, value, until_unix_s, most: u16::MAX })
    };
    let stored = (0..1000).take_while(|i| put(*i).is_ok()).count();
    assert_eq!(stored, 755);
    put(0).unwrap();
    assert!(matches!(put(999), Err(Refusal::Conflict(_))));
}

#[test]
fn ended_records_are_removed() {
    let mut machine = StateMachine::new();
    let now_s = CLOCK_START_UNIX_S + machine.at_s;
    machine.run(set_record(0, "a", Some(b"a"), now_s + 5)).unwrap();
    machine.at_s += 6;
    machine.run(set_record(1, "b", Some(b"b"), NEVER_EXPIRES)).unwrap();
    assert_eq!(machine.state.records(&room(0)), []);
    assert_eq!(machine.changes.rooms, BTreeSet::from([room(0), room(1)]));
}

#[test]
fn older_release_opens_a_state_with_records() {
    let mut machine = StateMachine::new();
    machine
        .run(Command::CreateKey { id: KeyId(5), room: room(0), hash: SecretHash([1; 32]) })
        .unwrap();
    machine.run(set_record(0, "a", Some(b"a"), NEVER_EXPIRES)).unwrap();
    let bytes = machine.state.encode().unwrap();
    // How that release reads a snapshot.
    let known: State = postcard::from_bytes(&bytes[1..]).unwrap();
    assert_eq!(bytes[0], 2);
    let keys = |state: &State| state.keys.clone();
    assert_eq!((keys(&known), known.revision), (keys(&machine.state), machine.state.revision));
    assert!(known.records.is_empty());
}

#[test]
fn member_of_an_older_release_ends_all_records() {
    let mut machine = StateMachine::new();
    let register = |node: &str, log| {
        let versions = Versions { log, ..Versions::default() };
        Command::Register { spec: NodeSpec { versions, ..spec(node, 2) } }
    };
    machine.run(set_record(0, "a", Some(b"a"), NEVER_EXPIRES)).unwrap();
    machine.run(register("o1", 3)).unwrap();
    machine.run(register("o2", 2)).unwrap();
    assert_eq!(machine.state.records(&room(0)).len(), 1, "o2 has no part in the log");
    machine.run(register("o1", 2)).unwrap();
    assert_eq!(machine.state.records(&room(0)), []);
    assert!(machine.changes.rooms.contains(&room(0)));
}

#[test]
fn damaged_snapshot_is_rejected() {
    let bytes = StateMachine::new().state.encode().unwrap();
    assert!(matches!(State::decode(&[]), Err(StateError::Empty)));
    assert!(matches!(State::decode(&[9]), Err(StateError::Newer { found: 9 })));
    assert!(matches!(State::decode(&bytes[..bytes.len() - 1]), Err(StateError::Malformed(_))));
}

#[test]
fn messages_of_removed_members_are_ignored() {
    let mut machine = StateMachine::new();
    let addr = "127.0.0.1:9".parse().unwrap();
    machine.run(Command::Admit { node: id("o2"), addr, lost: None }).unwrap();
    assert!(
        machine.state.accepts_from(1)
            && machine.state.accepts_from(2)
            && machine.state.accepts_from(3)
    );
    assert_eq!(machine.state.member_route(2), Some((id("o2"), spec("o2", 1).addr)));
    machine.run(Command::Admit { node: id("o2"), addr, lost: Some(2) }).unwrap();
    assert!(!machine.state.accepts_from(2), "its disk is lost");
    assert!(
        machine.state.accepts_from(3) && machine.state.accepts_from(4),
        "given, and perhaps given elsewhere"
    );
}

/// A state with something in every table, as format 1 writes it. Later builds must go on reading it.
const FIXTURE: &str = include_str!("../../testdata/state-format-1.hex");

#[test]
fn state_format_1_is_readable() {
    let mut machine = StateMachine::new();
    let grant = machine.place(0, "o1", None);
    let region = Region::new("eu").unwrap();
    let relay = Some(id("o3"));
    machine.run(Command::SetRelay { room: room(0), region, relay }).unwrap();
    machine.run(Command::Set { name: "a".to_owned(), value: Some("b".to_owned()) }).unwrap();
    let hash = SecretHash([1; 32]);
    machine.run(Command::CreateKey { id: KeyId(5), room: room(0), hash }).unwrap();
    machine.run(Command::RemoveNode { node: id("o2") }).unwrap();
    let addr = "127.0.0.1:9".parse().unwrap();
    machine.run(Command::Admit { node: id("o4"), addr, lost: None }).unwrap();
    let bytes = machine.state.encode().unwrap();
    let hex: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
    assert_eq!(hex, FIXTURE.trim());
    let read = State::decode(&bytes).unwrap();
    assert_eq!(read, machine.state);
    assert_eq!(read.grant(&room(0)), Some(grant));
    assert!(read.accepts_key(&room(0), &hash) && read.is_removed(&id("o2")));
}

fn any_command() -> impl Strategy<Value = Command> {
    let node = prop_oneof![Just("o1"), Just("o2"), Just("o3"), Just("o4")].prop_map(id);
    let rooms = (0..4_u8).prop_map(room);
    let epoch = proptest::option::of((1..60_u64).prop_map(Epoch));
    prop_oneof![
        3 => (rooms.clone(), node.clone(), epoch.clone()).prop_map(|(room, home, replaces)| {
            Command::Place { room, home, ingest: None, replaces, msn_floor: 0 }
        }),
        2 => (rooms.clone(), 1..60_u64, 0..9000_u64).prop_map(|(room, epoch, next_msn)| {
            Command::Release { room, epoch: Epoch(epoch), next_msn }
        }),
        1 => rooms.clone().prop_map(|room| Command::Remove { room }),
        2 => (node.clone(), 1..4_u64).prop_map(|(node, incarnation)| {
            Command::Register { spec: spec(node.as_str(), incarnation) }
        }),
        1 => (node.clone(), 1..4_u64).prop_map(|(node, incarnation)| {
            Command::SetState { node, incarnation, state: NodeState::Down }
        }),
        1 => node.clone().prop_map(|node| Command::Forget { node }),
        1 => node.prop_map(|node| Command::RemoveNode { node }),
        1 => (0..5_u64, rooms, 0..3_u8).prop_map(|(id, room, hash)| {
            Command::CreateKey { id: KeyId(id), room, hash: SecretHash([hash; 32]) }
        }),
        1 => (0..5_u64).prop_map(|id| Command::RevokeKey { id: KeyId(id) }),
    ]
}

proptest! {
    #[test]
    fn invariants_hold_for_any_log(
        log in proptest::collection::vec((any_command(), 0..3000_u64), 0..80),
    ) {
        let mut machine = StateMachine::new();
        let mut last: BTreeMap<RoomId, (Epoch, u64, u64)> = BTreeMap::new();
        for (command, at_s) in log {
            machine.at_s = at_s;
            let _ = machine.run(command);
            for i in 0..4 {
                let Some(grant) = machine.state.grant(&room(i)) else { continue };
                let seen = (grant.epoch, grant.generation, grant.msn_base);
                prop_assert_ne!(grant.home_addr.port(), 0, "a home is in the table");
                match last.insert(room(i), seen) {
                    None => {}
                    Some(before) if before.0 == seen.0 => prop_assert_eq!(before, seen),
                    Some(before) => {
                        prop_assert!(seen.0 > before.0, "epochs only go up");
                        prop_assert!(seen.1 >= before.1, "generations never go down");
                        prop_assert!(seen.2 > before.2, "msn bases only go up");
                        prop_assert!(machine.changes.rooms.contains(&room(i)), "watchers are told");
                    }
                }
            }
            // A snapshot is the state, the derived parts included.
            let bytes = machine.state.encode().unwrap();
            prop_assert_eq!(&State::decode(&bytes).unwrap(), &machine.state);
        }
    }

    #[test]
    fn any_bytes_decode_to_a_state_or_an_error(bytes in proptest::collection::vec(any::<u8>(), 0..400)) {
        let _ = State::decode(&bytes);
        let _ = Stamped::decode(&bytes);
    }
}

#[test]
fn full_table_is_a_permanent_refusal() {
    let mut machine = StateMachine::new();
    let value = RecordValue(vec![0; 4096].into());
    let refusal = (0..u16::MAX).find_map(|number| {
        let (room, id) = (room((number % 200) as u8), number.to_string());
        let (kind, value, until_unix_s) = (RecordKind::CHAT, Some(value.clone()), NEVER_EXPIRES);
        machine
            .run(Command::SetRecord { room, kind, id, value, until_unix_s, most: u16::MAX })
            .err()
    });
    let refusal = refusal.unwrap();
    assert!(!refusal.is_retryable() && refusal.to_string().contains("of the cluster"), "{refusal}");
}
