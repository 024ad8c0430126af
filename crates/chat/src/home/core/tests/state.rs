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
    ToHome::Moderate { request: 1, user: user("h", Role::Host), action }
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
fn records_that_are_read_again_join_a_write_in_flight() {
    let (mut other, mut records) = (core(Rules::default()), Records::new());
    act(&mut other, &mut records, ModerationAction::Sanction(ban("a")));
    let (mut home, mut out) = (core(Rules::default()), Vec::new());
    home.handle(at(0), 1, request(ModerationAction::Sanction(ban("b"))), &mut out);
    assert!(home.await_records() && !home.await_records());
    let read = records.values().cloned().collect();
    store(&mut home, 0, &mut out, &mut records);
    home.load(at(0), read, &mut out);
    assert_eq!(home.room_state().sanctions, [ban("a"), ban("b")]);
    home.poll(at(1_000), &mut out);
    store(&mut home, 1_000, &mut out, &mut records);
    assert_eq!(verdicts(&out), [&Verdict::Done]);
}

#[test]
fn stale_edges_do_not_undo_a_pardon() {
    let (mut old, mut records) = (core(Rules::default()), Records::new());
    act(&mut old, &mut records, ModerationAction::Sanction(ban("a")));
    act(&mut old, &mut records, ModerationAction::Sanction(ban("b")));
    let stale = old.room_state();
    act(&mut old, &mut records, ModerationAction::Pardon(ban("a").target));
    for records_first in [true, false] {
        assert_eq!(next_home(&records, &stale, records_first).room_state().sanctions, [ban("b")]);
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
        let next = next_home(&Records::new(), &old.room_state(), records_first);
        assert!(next.room_state().sanctions == [ban("a")] && next.has_unsaved());
    }
}

#[test]
fn keys_expire_at_the_next_home() {
    let (mut old, mut records) = (core(Rules::default()), Records::new());
    act(&mut old, &mut records, set("card", "tea", Some(5)));
    let mut next = next_home(&records, &old.room_state(), true);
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

#[test]
fn room_is_closed_until_its_records_are_read() {
    let (mut home, mut out) = (Core::new(at(0), room(), Epoch(9), false, Rules::default()), vec![]);
    assert_eq!(code(&send(&mut home, 0, chat(1, "a", "c", "hi"))), Some(Code::Unavailable));
    assert_eq!(code(&send(&mut home, 0, gift(2, "g", 1))), Some(Code::Unavailable));
    let pardon = ModerationAction::Pardon(ban("a").target);
    assert_eq!(home.moderate(at(0), "m", pardon, &mut out), Err(ModerationError::Busy));
    let states = |out: &[Output]| {
        Vec::from_iter(out.iter().filter_map(|output| match output {
            Output::To(_, FromHome::Entered { state, .. }) => Some(state.sanctions.clone()),
            Output::All(FromHome::State(state)) => Some(state.sanctions.clone()),
            _ => None,
        }))
    };
    home.enter(at(0), 1, enter(None), &mut out);
    home.stream(at(0), StreamState::Live, &mut out);
    home.poll(at(60_000), &mut out);
    assert!(states(&out).is_empty(), "edges would admit banned members");
    home.load(at(60_000), vec![Entry::from(ban("a"))], &mut out);
    home.poll(at(60_001), &mut out);
    assert_eq!(states(&out), [[ban("a")]]);
    assert_eq!(code(&send(&mut home, 60_002, chat(3, "a", "c", "hi"))), Some(Code::Forbidden));

    let mut next_task = Core::new(at(0), room(), Epoch(9), false, Rules::default());
    next_task.restore(at(0), home.retained());
    let said = send(&mut next_task, 0, chat(4, "b", "c", "hi"));
    assert!(matches!(verdicts(&said)[..], [Verdict::Placed { .. }]), "needs no control node");
}

#[test]
fn full_state_fails_additions_but_not_removals() {
    let (mut core, mut records) = (core(Rules::default()), Records::new());
    act(&mut core, &mut records, ModerationAction::Sanction(ban("a")));
    let mut act_when_full = |ms, action| {
        let mut out = Vec::new();
        core.handle(at(ms), 1, request(action), &mut out);
        while let Some(index) = out.iter().position(|output| matches!(output, Output::Store(..))) {
            let is_removal = matches!(out.remove(index), Output::Store(_, None));
            let written = if is_removal { Written::Stored } else { Written::Refused };
            core.written(at(ms), written, &mut out);
        }
        verdicts(&out).into_iter().cloned().collect::<Vec<_>>()
    };
    let full = Verdict::invalid(Code::BadRequest, STATE_FULL);
    assert_eq!(act_when_full(0, ModerationAction::Sanction(ban("b"))), [full]);
    assert_eq!(act_when_full(2_000, ModerationAction::Pardon(ban("a").target)), [Verdict::Done]);
    assert_eq!(core.room_state().sanctions, [ban("b")]);
}

#[test]
fn late_deletions_leave_the_restored_backlog() {
    let mut old = core(Rules::default());
    (1..=2).for_each(|n| drop(send(&mut old, n, chat(n, "u", &n.to_string(), "x"))));
    let mut items = old.backlog.encode();
    let mut next = next_home(&Records::new(), &RoomState::default(), true);
    let mut out = Vec::new();
    next.load_history(&items, &mut out);
    next.enter(at(0), 1, enter(None), &mut out);
    send(&mut next, 5, chat(3, "v", "c", "not stored yet"));
    next.poll(at(1_000), &mut out);
    let before = HistoryCursor { at_unix_ms: at(2).unix_ms, offset: 3 };
    assert!(out.contains(&Output::CheckHistory(before)), "{out:?}");
    let deleted = Item::decode_shared(&items.remove(0)).unwrap().id;
    out.clear();
    next.history_checked(
        at(1_001),
        Some(wire::events::StoredMessages { items, next: None }),
        &mut out,
    );
    let deletion = Body::Del(wire::room::model::Del { ids: vec![deleted] });
    assert_eq!(super::items(&out)[0].body, Some(deletion));
    assert_eq!(Vec::from_iter(next.backlog.all().map(|item| &item.id[..3])), ["5-2", "9-1"]);
}

#[test]
fn timed_bans_and_keys_keep_their_duration_through_jumps_of_the_clock() {
    const AHEAD_MS: u64 = 8 * 3_600_000;
    let ahead = |ms| Now { ms, unix_ms: at(ms).unix_ms + AHEAD_MS };
    let timed = |uid, until: Now| Sanction { until_unix_ms: Some(until.unix_ms), ..ban(uid) };
    let stored = ["stored", "pardoned"].map(|uid| Entry::from(timed(uid, at(60_000))));
    let (mut core, mut out) = (core(Rules::default()), Vec::new());
    core.load(at(0), stored.into(), &mut out);
    core.handle(at(0), 1, request(set("pin", "sale", Some(60))), &mut out);
    core.poll(at(0), &mut out);
    core.poll(ahead(1_000), &mut out);
    core.handle(
        ahead(1_000),
        1,
        request(ModerationAction::Sanction(timed("new", ahead(30_000)))),
        &mut out,
    );
    core.handle(
        ahead(1_000),
        1,
        request(ModerationAction::Pardon(ban("pardoned").target)),
        &mut out,
    );
    core.poll(at(2_000), &mut out);
    assert_eq!(
        core.room_state().sanctions,
        [timed("new", at(30_000)), timed("stored", at(60_000))]
    );
    assert_eq!(core.state.get("pin"), "sale");
    core.poll(at(60_000), &mut out);
    assert_eq!((core.room_state().sanctions.len(), core.state.get("pin")), (0, ""));
}

#[test]
fn ban_from_a_right_clock_outlives_a_home_whose_clock_is_ahead() {
    let ahead = Now { ms: 0, unix_ms: at(0).unix_ms + 100 * 86_400_000 };
    let bans =
        ["a", "b"].map(|uid| Sanction { until_unix_ms: Some(at(60_000).unix_ms), ..ban(uid) });
    let (mut core, mut records, mut out) = (core(Rules::default()), Records::new(), Vec::new());
    for ban in bans.clone() {
        core.handle(ahead, 1, request(ModerationAction::Sanction(ban)), &mut out);
    }
    // The second record is written after this.
    core.poll(ahead, &mut out);
    store(&mut core, 0, &mut out, &mut records);
    core.poll(at(1_000), &mut out);
    for ban in bans {
        assert!(core.room_state().sanctions.contains(&ban));
        let stored = &records[&Name::Sanction(ban.target.clone())];
        assert!(matches!(stored, Entry::Sanction { summary, .. } if *summary == ban));
    }
}
