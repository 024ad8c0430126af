//! The bytes of every message, pinned: a change here breaks clusters of mixed versions.

use std::fmt::Debug;

use proptest::prelude::*;
use serde::de::DeserializeOwned;

use super::*;
use crate::Region;

fn room() -> RoomId {
    RoomId::new("live", "a").unwrap()
}

fn node() -> NodeId {
    NodeId::new("o1").unwrap()
}

fn addr() -> SocketAddr {
    "10.0.0.1:7400".parse().unwrap()
}

fn grant() -> Grant {
    Grant {
        room: room(),
        home: node(),
        home_addr: addr(),
        epoch: Epoch(300),
        generation: 7,
        msn_base: 1000,
    }
}

fn info() -> NodeInfo {
    NodeInfo {
        spec: NodeSpec {
            id: node(),
            incarnation: 1,
            roles: Roles::CONTROL.with(Roles::ORIGIN),
            region: Region::new("eu").unwrap(),
            capacity: Capacity { rooms: 10, viewers: 20, egress_bps: 30 },
            addr: addr(),
            viewer_urls: vec!["http://e".to_owned()],
            versions: Versions { control: 1, log: 1, render: 1 },
        },
        state: NodeState::Draining,
    }
}

fn denial() -> Denial {
    Denial { before_unix_s: 1, until_unix_s: 2, set_unix_s: 3, reason: "no".to_owned() }
}

fn terms() -> KeyTerms {
    let networks = vec!["10.0.0.0/8".parse().unwrap()];
    KeyTerms { from_unix_s: None, until_unix_s: Some(9), once: true, networks }
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|b| format!("{b:02x}")).collect()
}

#[track_caller]
fn pinned<T: Serialize + DeserializeOwned + PartialEq + Debug>(value: &T, expected: &str) {
    let bytes = postcard::to_vec(value).unwrap();
    assert_eq!(hex(&bytes), expected, "{value:?}");
    assert_eq!(&postcard::from_bytes::<T>(&bytes).unwrap(), value);
}

const ROOM: &str = "066c6976652f61";
const NODE: &str = "026f31";
const BAR: &str = "010203026e6f";
const TERMS: &str = "0001090101000a00000008";
const ADDR: &str = "000a000001e839";
const GRANT: &str = "066c6976652f61026f31000a000001e839ac0207e807";
const INFO: &str = "026f3101030265750a141e000a000001e8390108687474703a2f2f6501010101";

#[test]
fn request_encoding_is_stable() {
    let (room, node) = (room(), node());
    let hash = SecretHash([0xab; 32]);
    let hash_hex = "ab".repeat(32);
    let NodeInfo { spec, .. } = info();
    let spec_hex = INFO[..INFO.len() - 2].to_owned();
    let load = Load { rooms: 1, viewers: 2, egress_bps: 3, cpu_permille: 4, head_msn: 5 };
    let epoch = Epoch(300);
    let cases = [
        (Request::Claim { room: room.clone(), ingest: node.clone() }, format!("00{ROOM}{NODE}")),
        (Request::Confirm { room: room.clone(), epoch }, format!("01{ROOM}ac02")),
        (Request::Locate { room: room.clone() }, format!("02{ROOM}")),
        (Request::Release { room: room.clone(), epoch, next_msn: 5 }, format!("03{ROOM}ac0205")),
        (Request::Register { spec }, format!("04{spec_hex}")),
        (
            Request::Heartbeat { node: node.clone(), incarnation: 9, load },
            format!("05{NODE}090102030405"),
        ),
        (
            Request::CreateKey { id: KeyId(1), room: room.clone(), hash },
            format!("0601{ROOM}{hash_hex}"),
        ),
        (
            Request::ListKeys { room: Some(room.clone()), after: None, limit: 2 },
            format!("0701{ROOM}0002"),
        ),
        (Request::RevokeKey { id: KeyId(1) }, "0801".to_owned()),
        (Request::CheckKey { room: room.clone(), hash }, format!("09{ROOM}{hash_hex}")),
        (Request::Status, "0a".to_owned()),
        (Request::Rooms { after: None, limit: 2 }, "0b0002".to_owned()),
        (
            Request::Place { room: room.clone(), to: Some(node.clone()) },
            format!("0c{ROOM}01{NODE}"),
        ),
        (Request::Remove { room }, format!("0d{ROOM}")),
        (Request::Drain { node: node.clone(), draining: true }, format!("0e{NODE}01")),
        (Request::AddMember { node: node.clone(), addr: addr() }, format!("0f{NODE}{ADDR}")),
        (Request::RemoveNode { node: node.clone() }, format!("10{NODE}")),
        (Request::TransferLeader { to: None }, "1100".to_owned()),
        (Request::Probe, "12".to_owned()),
        (
            Request::Adopt { cluster: ClusterId::from_bits(1), raft_id: 2, disk: 3 },
            format!("1320{}0203", hex(b"00000000000000000000000000000001")),
        ),
        (Request::Set { name: "a".into(), value: Some("b".into()) }, "140161010162".to_owned()),
        (Request::Settings, "15".to_owned()),
        (Request::Loads, "16".to_owned()),
        (Request::Clock { node, unix_ms: 300, round_trip_ms: 4 }, format!("22{NODE}ac0204")),
        (Request::Clocks, "23".to_owned()),
        (
            Request::SetRecord {
                room: self::room(),
                kind: RecordKind::TARGET,
                id: "a".into(),
                value: Some(RecordValue(bytes::Bytes::from_static(b"v"))),
                until_unix_s: 3,
                most: 4,
            },
            format!("24{ROOM}01016101017603 04").replace(' ', ""),
        ),
        (Request::Records { room: self::room() }, format!("25{ROOM}")),
        (Request::Transcoders { room: self::room() }, format!("26{ROOM}")),
        (Request::Sources { digest: 5 }, "2705".to_owned()),
        (
            Request::Conditions { conditions: Conditions::CPU.with(Conditions::STARVED) },
            "2809".to_owned(),
        ),
    ];
    for (request, expected) in cases {
        pinned(&RequestFrame { id: 1, request }, &format!("01{expected}"));
    }
}

#[test]
fn access_request_encoding_is_stable() {
    let hash = SecretHash([0xab; 32]);
    let hash_hex = "ab".repeat(32);
    let cases = [
        (
            Request::SetDenial {
                on: DenialTarget::Push(RoomId::new("live", "a").unwrap()),
                denial: Some(denial()),
            },
            format!("1700{ROOM}01{BAR}"),
        ),
        (
            Request::Denylist { after: Some(DenialTarget::Token("j".into())), limit: 2 },
            "180101016a02".to_owned(),
        ),
        (
            Request::StoreKey {
                id: KeyId(1),
                room: RoomId::new("live", "a").unwrap(),
                hash,
                terms: terms(),
                replaces: Some((KeyId(2), 3)),
            },
            format!("1901{ROOM}{hash_hex}{TERMS}010203"),
        ),
        (
            Request::KeyDetails { room: None, after: Some(KeyId(1)), limit: 2 },
            "1a00010102".to_owned(),
        ),
        (
            Request::UseKey {
                room: RoomId::new("live", "a").unwrap(),
                hash,
                from: addr().ip(),
                push: 4,
            },
            format!("1b{ROOM}{hash_hex}000a00000104"),
        ),
        (
            Request::ChangeDenial {
                on: DenialTarget::Token("j".into()),
                seen: Some(denial()),
                denial: None,
            },
            format!("1e01016a01{BAR}00"),
        ),
        (
            Request::Move { room: RoomId::new("live", "a").unwrap(), to: None, epoch: Epoch(3) },
            format!("1f{ROOM}0003"),
        ),
        (
            Request::FindKey { room: RoomId::new("live", "a").unwrap(), hash },
            format!("21{ROOM}{hash_hex}"),
        ),
    ];
    for (request, expected) in cases {
        pinned(&RequestFrame { id: 1, request }, &format!("01{expected}"));
    }
}

#[test]
fn response_encoding_is_stable() {
    let location = Location { revision: 8, placement: Some(grant()) };
    let cases = [
        (Response::Grant(grant()), format!("00{GRANT}")),
        (Response::Bool(true), "0101".to_owned()),
        (Response::Location(location), format!("020801{GRANT}")),
        (Response::Done, "03".to_owned()),
        (Response::Heartbeat { term: 1, revision: 2 }, "040102".to_owned()),
        (
            Response::Keys(vec![KeyInfo { id: KeyId(1), room: room(), created_unix_s: 3 }]),
            format!("050101{ROOM}03"),
        ),
        (Response::Rooms { revision: 1, rooms: vec![grant()] }, format!("070101{GRANT}")),
        (Response::Member { raft_id: 4 }, "0804".to_owned()),
        (Response::Probe(Disk::Empty { disk: 5 }), "090005".to_owned()),
        (Response::Settings(vec![("a".into(), "b".into())]), "0a0101610162".to_owned()),
        (
            Response::Loads(vec![(NodeId::new("e1").unwrap(), Load::default())]),
            "0b010265310000000000".to_owned(),
        ),
        (
            Response::Denylist(vec![(DenialTarget::Rooms("live/*".into()), denial())]),
            format!("0c0103066c6976652f2a{BAR}"),
        ),
        (
            Response::KeyDetails(vec![KeyDetails {
                info: KeyInfo { id: KeyId(1), room: room(), created_unix_s: 3 },
                terms: terms(),
                is_used: true,
            }]),
            format!("0d0101{ROOM}03{TERMS}01"),
        ),
        (Response::Key(KeyVerdict::Used), "0e04".to_owned()),
        (Response::Clock { ahead_ms: Some(-2) }, "0f0103".to_owned()),
        (Response::Clocks(vec![(node(), 300)]), format!("1001{NODE}d804")),
        (Response::Conditions(vec![(node(), Conditions::MEMORY)]), format!("1401{NODE}02")),
        (
            Response::Records {
                revision: 1,
                records: vec![Record {
                    kind: RecordKind::SOURCE,
                    id: "a".into(),
                    value: RecordValue(bytes::Bytes::from_static(b"v")),
                    until_unix_s: 3,
                }],
            },
            "11010102016101 7603".replace(' ', ""),
        ),
    ];
    for (response, expected) in cases {
        pinned(&ResponseFrame { id: 1, result: Ok(response) }, &format!("0100{expected}"));
    }
    let status = ClusterStatus {
        cluster: ClusterId::from_bits(1),
        leader: None,
        term: 2,
        revision: 3,
        members: vec![MemberInfo {
            raft_id: 1,
            node: node(),
            addr: addr(),
            role: RaftRole::Voter,
            matched: 3,
        }],
        nodes: vec![NodeStatus { info: info(), load: None, homes: 4 }],
        rooms: 5,
    };
    let id = hex(b"00000000000000000000000000000001");
    let expected = format!("01000620{id}0002030101{NODE}{ADDR}000301{INFO}000405");
    pinned(&ResponseFrame { id: 1, result: Ok(Response::Status(status)) }, &expected);
}

#[test]
fn refusal_encoding_is_stable() {
    let cases = [
        (Refusal::NotLeader { hint: None }, "0000".to_owned(), "not the leader"),
        (
            Refusal::NotLeader { hint: Some((node(), addr())) },
            format!("0001{NODE}{ADDR}"),
            "not the leader; o1 leads",
        ),
        (
            Refusal::Unregistered,
            "01".to_owned(),
            "this node is not registered under its incarnation",
        ),
        (Refusal::UnknownNode(node()), format!("02{NODE}"), "node o1 is unknown"),
        (Refusal::UnknownRoom(room()), format!("03{ROOM}"), "room live/a is not active"),
        (
            Refusal::UnknownKey(KeyId(1)),
            "0401".to_owned(),
            "publish key 0000000000000001 is unknown",
        ),
        (Refusal::NoHome, "05".to_owned(), "no origin is up"),
        (
            Refusal::StaleEpoch { current: Some(Epoch(3)) },
            "060103".to_owned(),
            "epoch is not current; the room's is 3",
        ),
        (Refusal::Removed(node()), format!("07{NODE}"), "node o1 was removed from the cluster"),
        (
            Refusal::WrongNode { peer: node(), claimed: node() },
            format!("08{NODE}{NODE}"),
            "node o1 may not act on behalf of o1",
        ),
        (Refusal::Overloaded("x".into()), "090178".to_owned(), "overloaded: x"),
        (Refusal::Unavailable("x".into()), "0a0178".to_owned(), "unavailable: x"),
        (Refusal::Invalid("x".into()), "0b0178".to_owned(), "invalid: x"),
        (Refusal::Conflict("x".into()), "0c0178".to_owned(), "conflict: x"),
    ];
    for (refusal, expected, text) in cases {
        assert_eq!(refusal.to_string(), text);
        pinned(&ResponseFrame { id: 1, result: Err(refusal) }, &format!("0101{expected}"));
    }
}

#[test]
fn watch_message_encoding_is_stable() {
    pinned(&WatchRequest::Subscribe { room: room() }, &format!("00{ROOM}"));
    pinned(&WatchRequest::Unsubscribe { room: room() }, &format!("01{ROOM}"));
    pinned(&WatchEvent::Resync { revision: 1 }, "0001");
    pinned(&WatchEvent::Node { revision: 1, node: info() }, &format!("0101{INFO}"));
    pinned(&WatchEvent::NodeGone { revision: 1, id: node() }, &format!("0201{NODE}"));
    let location = Location { revision: 1, placement: None };
    pinned(&WatchEvent::Room { room: room(), location }, &format!("03{ROOM}0100"));
    pinned(&WatchEvent::Synced { revision: 1 }, "0401");
    pinned(&WatchEvent::Refused { room: room() }, &format!("05{ROOM}"));
    let on = DenialTarget::User { user: "u".into(), rooms: "*".into() };
    pinned(
        &WatchEvent::Denial { revision: 1, on, denial: Some(denial()) },
        &format!("060102017501 2a01{BAR}").replace(' ', ""),
    );
    let location = Location { revision: 1, placement: None };
    let relays = vec![(Region::new("eu").unwrap(), node())];
    pinned(
        &WatchEvent::Relays { room: room(), location, relays },
        &format!("07{ROOM}0100 01 026575{NODE}").replace(' ', ""),
    );
    pinned(&WatchRequest::SubscribeWithRecords { room: room() }, &format!("02{ROOM}"));
    let records = WatchEvent::Records { revision: 1, room: room(), records: Vec::new() };
    pinned(&records, &format!("0801{ROOM}00"));
    let sources = WatchEvent::Sources { revision: 1, rooms: vec![(room(), PullMode::Always)] };
    pinned(&sources, &format!("090101{ROOM}01"));
    let count = RegionSubscribers { room: room(), region: Region::new("eu").unwrap(), edges: 300 };
    let (after, upto) = (None, Some(room()));
    pinned(
        &Request::Subscribers { node: node(), after, upto, subscribers: vec![count] },
        &format!("20{NODE} 00 01{ROOM} 01{ROOM}026575ac02").replace(' ', ""),
    );
    let frame = RaftFrame {
        cluster: ClusterId::from_bits(1),
        from: 1,
        to: 2,
        message: bytes::Bytes::from_static(b"m"),
    };
    pinned(&frame, &format!("20{}0102016d", hex(b"00000000000000000000000000000001")));
}

#[test]
fn largest_subscriber_report_fits_a_request() {
    let room = RoomId::new(&"a".repeat(64), &"b".repeat(64)).unwrap();
    let count =
        RegionSubscribers { room, region: Region::new(&"c".repeat(63)).unwrap(), edges: u32::MAX };
    let (after, upto) = (Some(count.room.clone()), Some(count.room.clone()));
    let node = NodeId::new(&"d".repeat(63)).unwrap();
    let request =
        Request::Subscribers { node, after, upto, subscribers: vec![count; MAX_SUBSCRIBER_COUNTS] };
    let bytes = postcard::to_vec(&RequestFrame { id: u64::MAX, request }).unwrap();
    assert!(bytes.len() <= MAX_REQUEST_BYTES, "{}", bytes.len());
}

#[test]
fn secrets_are_hidden_in_debug_output() {
    assert_eq!(format!("{:?}", SecretHash([1; 32])), "SecretHash(..)");
    assert_ne!(SecretHash([1; 32]), SecretHash([2; 32]));
    let value = RecordValue(bytes::Bytes::from_static(b"secret"));
    assert_eq!(format!("{value:?}"), "RecordValue(6 bytes)");
}

#[test]
fn roles_are_sets() {
    let both = Roles::CONTROL.with(Roles::EDGE);
    assert!(both.has(Roles::EDGE) && both.has(both) && !both.has(Roles::ORIGIN));
    assert_eq!(both.names().collect::<Vec<_>>(), ["control", "edge"]);
}

proptest! {
    #[test]
    fn any_bytes_decode_or_fail(bytes in proptest::collection::vec(any::<u8>(), 0..300)) {
        let _ = postcard::from_bytes::<RequestFrame>(&bytes);
        let _ = postcard::from_bytes::<ResponseFrame>(&bytes);
        let _ = postcard::from_bytes::<WatchRequest>(&bytes);
        let _ = postcard::from_bytes::<WatchEvent>(&bytes);
        let _ = postcard::from_bytes::<RaftFrame>(&bytes);
    }
}
