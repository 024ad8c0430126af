//! Keys and sanctions on their way to the records and back.

use super::super::persistence::STORE_TIMEOUT_MS;
use super::*;
use crate::home::records::Written;

type Records = HashMap<Name, Entry>;

/// Performs the writes among `out`, and those that follow them.
pub(super) fn store(core: &mut Core, ms: u64, out: &mut Vec<Output>, records: &mut Records) {
    while let Some(index) = out.iter().position(|output| matches!(output, Output::Store(..))) {
        if let Output::Store(name, entry) = out.remove(index) {
            records.remove(&name);
            records.extend(entry.map(|entry| (name, entry)));
        }
        core.written(at(ms), Written::Stored, out);
    }
}

fn request(action: ModerationAction) -> ToHome {
    ToHome::Moderate { request: 1, user: user("m", Role::Mod), action }
}

fn act(core: &mut Core, records: &mut Records, action: ModerationAction) {
    let mut out = Vec::new();
    core.handle(at(0), 1, request(action), &mut out);
    assert!(verdicts(&out).is_empty(), "answered before it is stored");
    store(core, 0, &mut out, records);
    assert_eq!(verdicts(&out), [&Verdict::Done]);
}

fn set(key: &str, value: &str, ttl_s: Option<u32>) -> ModerationAction {
    ModerationAction::set(key.into(), value.into(), ttl_s)
}

fn ban(uid: &str) -> Sanction {
    Sanction { target: ModerationTarget::User(uid.into()), ban: true, until_unix_ms: None }
}

fn next_home(records: &Records, of_edges: &RoomState, records_first: bool) -> Core {
    let mut next = Core::new(at(0), room(), Epoch(9), false, Rules::default());
    if !records_first {
        next.inherit(Epoch(5), of_edges);
    }
    next.load(at(0), records.values().cloned().collect(), &mut Vec::new());
    if records_first {
        next.inherit(Epoch(5), of_edges);
    }
    next
}

#[test]
fn stale_edges_do_not_undo_a_pardon() {
    let (mut old, mut records) = (core(Rules::default()), Records::new());
    act(&mut old, &mut records, ModerationAction::Sanction(ban("a")));
    act(&mut old, &mut records, ModerationAction::Sanction(ban("b")));
    let stale = old.state.clone();
    act(&mut old, &mut records, ModerationAction::Pardon(ban("a").target));
    for records_first in [true, false] {
        assert_eq!(next_home(&records, &stale, records_first).state.sanctions, [ban("b")]);
    }
}

#[test]
fn unstored_bans_are_taken_from_edges() {
    let (mut old, mut out) = (core(Rules::default()), Vec::new());
    old.handle(at(0), 1, request(ModerationAction::Sanction(ban("a"))), &mut out);
    old.written(at(1), Written::Unavailable, &mut out);
    old.poll(at(STORE_TIMEOUT_MS), &mut out);
    assert_eq!(code(&out), Some(Code::Unavailable));
    for records_first in [true, false] {
        let next = next_home(&Records::new(), &old.state, records_first);
        assert!(next.state.sanctions == [ban("a")] && next.has_unsaved());
    }
}

#[test]
fn keys_expire_at_the_next_home() {
    let (mut old, mut records) = (core(Rules::default()), Records::new());
    act(&mut old, &mut records, set("card", "tea", Some(5)));
    let mut next = next_home(&records, &old.state, true);
    next.poll(at(4_999), &mut Vec::new());
    assert_eq!(next.state.get("card"), "tea");
    next.poll(at(5_000), &mut Vec::new());
    assert_eq!(next.state.keys, []);
    send(&mut next, 5_000, request(set("card", "cup", None)));
    assert_eq!(next.state.keys, [("card".into(), "cup".into(), 3)]);
}

#[test]
fn removed_keys_free_their_place() {
    let (mut core, mut ms) = (core(Rules::default()), 0);
    let mut refusal = |key: &str, value| {
        ms += 100;
        code(&send(&mut core, ms, request(set(key, value, None))))
    };
    (0..64).for_each(|n| assert_eq!(refusal(&n.to_string(), "v"), None));
    assert_eq!(refusal("more", "v"), Some(Code::BadRequest));
    for (key, value) in [("pin", "v"), ("mode", "{}"), ("1", "w"), ("0", ""), ("more", "v")] {
        assert_eq!(refusal(key, value), None, "{key}");
    }
}
