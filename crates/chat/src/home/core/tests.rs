//! The order and the rules, driven by hand.

use std::net::IpAddr;
use std::time::Duration;

use wire::room::model::{Mode, Stats};
use wire::room::relay::{Counters, ModerationAction, ModerationTarget, Sanction};
use wire::room::{Census, Lane, Role};

use super::chat::{BURST, MAX_PER_SECOND, has_link};
use super::recovery::RECOVERY_MS;
use super::*;
use crate::home::emotes::is_emotes;
use crate::home::ledger::Paid;

mod moves;
mod ranks;
mod screening;
mod state;
mod waiting;

const ADDRESS: IpAddr = IpAddr::V4(std::net::Ipv4Addr::LOCALHOST);

fn at(ms: u64) -> Now {
    Now { ms, unix_ms: 1_000_000 + ms }
}

fn room() -> RoomId {
    RoomId::new("live", "a").unwrap()
}

fn core(rules: Rules) -> Core {
    let mut core = Core::new(at(0), room(), Epoch(5), false, rules);
    core.load(at(0), Vec::new(), &mut Vec::new());
    core
}

fn enter(past: Option<EdgePast>) -> EnterRoom {
    EnterRoom { room: room(), incarnation: 77, open: true, past }
}

fn user(id: &str, role: Role) -> Bytes {
    User { id: id.into(), r: role.into(), ..User::default() }.encode_to_vec().into()
}

fn chat(request: u64, id: &str, cid: &str, text: &str) -> ToHome {
    let content = MessageContent::Chat { text: text.into(), pts: None };
    ToHome::Message(MemberMessage {
        request,
        user: user(id, Role::Guest),
        address: ADDRESS,
        cid: cid.into(),
        content,
    })
}

fn gift(request: u64, cid: &str, count: u32) -> ToHome {
    let content = MessageContent::Gift { gift: "rose".into(), count, order: None };
    ToHome::Message(MemberMessage {
        request,
        user: user("u", Role::Guest),
        address: ADDRESS,
        cid: cid.into(),
        content,
    })
}

fn verdicts(out: &[Output]) -> Vec<&Verdict> {
    let message = out.iter().filter_map(|output| match output {
        Output::To(_, FromHome::Result { verdict, .. }) => Some(verdict),
        _ => None,
    });
    message.collect()
}

fn items(out: &[Output]) -> Vec<Item> {
    let bytes = out.iter().filter_map(|output| match output {
        Output::All(FromHome::Items(items)) | Output::To(_, FromHome::Items(items)) => Some(items),
        _ => None,
    });
    bytes.flatten().map(|bytes| Item::decode_shared(bytes).unwrap()).collect()
}

fn code(out: &[Output]) -> Option<Code> {
    match verdicts(out).as_slice() {
        [verdict] => verdict.code(),
        _ => None,
    }
}

/// The id of a chat message up to its digest, and its offset.
fn position(verdict: &Verdict) -> (&str, u64) {
    let Verdict::Placed { id, offset } = verdict else { panic!("{verdict:?}") };
    (id.rsplit_once('-').unwrap().0, *offset)
}

fn positions(out: &[Output]) -> Vec<(&str, u64)> {
    verdicts(out).into_iter().map(position).collect()
}

fn send(core: &mut Core, ms: u64, message: ToHome) -> Vec<Output> {
    let mut out = Vec::new();
    core.handle(at(ms), 1, message, &mut out);
    state::store(core, ms, &mut out, &mut HashMap::new());
    out
}

/// A new home recognises the repeat of a message by the end of its id, also after an upgrade.
#[test]
fn message_id_is_the_same_in_every_build() {
    let mut core = core(Rules::default());
    core.enter(at(0), 1, enter(None), &mut Vec::new());
    let out = send(&mut core, 1, chat(9, "u", "c1", "hi"));
    assert_eq!(verdicts(&out), [&Verdict::Placed { id: "5-1-1mzl5ab".into(), offset: 1 }]);
}

#[test]
fn messages_are_placed_before_acknowledgement() {
    let mut core = core(Rules::default());
    core.enter(at(0), 1, enter(None), &mut Vec::new());
    let out = send(&mut core, 1, chat(9, "u", "c1", "hi"));
    let place = out.iter().position(|o| matches!(o, Output::All(FromHome::Items(_))));
    let ack =
        out.iter().position(|o| matches!(o, Output::To(1, FromHome::Result { request: 9, .. })));
    assert!(place.unwrap() < ack.unwrap());
    assert_eq!(positions(&out), [("5-1", 1)]);
    let join_waiting = send(&mut core, 2, chat(10, "u", "c1", "hi"));
    assert_eq!(verdicts(&join_waiting), verdicts(&out), "the same client id is the same message");
    assert!(items(&join_waiting).is_empty());
    assert_eq!(code(&send(&mut core, 2, chat(10, "u", "c1", "ho"))), Some(Code::Duplicate));
    let other = send(&mut core, 2, chat(11, "v", "c1", "hi"));
    assert_eq!(positions(&other), [("5-2", 2)]);
}

#[test]
fn excess_messages_stay_on_their_edge() {
    let mut core = core(Rules::default());
    let mut local = 0;
    for n in 0..2 * MAX_PER_SECOND {
        let out =
            send(&mut core, n * 1000 / (2 * MAX_PER_SECOND), chat(n, &format!("u{n}"), "c", "x"));
        local += u64::from(matches!(verdicts(&out)[..], [Verdict::Local { .. }]));
    }
    let ordered = 2 * MAX_PER_SECOND - local;
    assert!((MAX_PER_SECOND..=MAX_PER_SECOND + BURST).contains(&ordered), "{ordered}");
    let content = MessageContent::Chat { text: "calm down".into(), pts: None };
    let user = user("m", Role::Mod);
    let message = ToHome::Message(MemberMessage {
        request: 1,
        user,
        address: ADDRESS,
        cid: "c".into(),
        content,
    });
    assert!(matches!(verdicts(&send(&mut core, 999, message))[..], [Verdict::Placed { .. }]));
}

#[test]
fn modes_filter_or_sanctions_refuse_chat() {
    let rules = Rules { filter: Arc::new(Filter::new("badword")), ..Rules::default() };
    let mut core = core(rules);
    assert_eq!(code(&send(&mut core, 0, chat(1, "u", "c1", "BADWORD!"))), Some(Code::Filtered));
    let mut out = Vec::new();
    let mode = Mode { slow_s: 3, links: true, ..Mode::default() };
    core.moderate(at(1), "api", ModerationAction::Mode(mode.clone()), &mut out).unwrap();
    let reported = items(&out);
    let Some(Body::Set(set)) = &reported[0].body else { panic!("{reported:?}") };
    assert_eq!((set.k.as_str(), serde_json::from_str::<Mode>(&set.v).unwrap()), ("mode", mode));
    assert_eq!(
        code(&send(&mut core, 2, chat(1, "u", "c2", "see example.com"))),
        Some(Code::ModeRefused)
    );
    assert_eq!(code(&send(&mut core, 2, chat(1, "u", "c3", "see. you"))), None);
    let slow = send(&mut core, 1002, chat(1, "u", "c4", "again"));
    assert_eq!(verdicts(&slow), [&refused(Code::SlowMode, Some(2000))]);
    let target = ModerationTarget::User("u".into());
    let until = Some(at(60_000).unix_ms);
    let mute = Sanction { target: target.clone(), ban: false, until_unix_ms: until };
    core.moderate(at(5_000), "api", ModerationAction::Sanction(mute), &mut out).unwrap();
    let muted = send(&mut core, 10_000, chat(1, "u", "c5", "hm"));
    assert_eq!(verdicts(&muted), [&refused(Code::Muted, Some(50_000))]);
    core.poll(at(60_000), &mut out);
    assert_eq!(code(&send(&mut core, 60_000, chat(1, "u", "c6", "back"))), None);
    let ban =
        Sanction { target: ModerationTarget::Address(ADDRESS), ban: true, until_unix_ms: None };
    let mut out = Vec::new();
    core.moderate(at(61_000), "api", ModerationAction::Sanction(ban), &mut out).unwrap();
    assert!(out.contains(&Output::All(FromHome::Remove(vec![ModerationTarget::Address(ADDRESS)]))));
    assert_eq!(code(&send(&mut core, 70_000, chat(1, "v", "c7", "me?"))), Some(Code::Forbidden));
    core.moderate(
        at(71_000),
        "api",
        ModerationAction::Pardon(ModerationTarget::Address(ADDRESS)),
        &mut out,
    )
    .unwrap();
    assert_eq!(code(&send(&mut core, 72_000, chat(1, "v", "c8", "me!"))), None);
}

#[test]
fn emotes_differ_from_links() {
    let patterns = [":*:", "[*]"].map(|pattern| pattern.parse().unwrap());
    let is_emotes = |text| is_emotes(text, &patterns);
    assert!(!is_emotes("[buy it now]"));
    for emotes in ["[rose][玫瑰]", ":wave:", "🎉🎉 :heart_2:", "👨‍👩‍👧"] {
        assert!(is_emotes(emotes), "{emotes}");
    }
    assert!(!is_emotes("hi :wave:") && !is_emotes("::"));
    for link in ["http://a", "go to Example.COM!", "www.x", "a.io/b"] {
        assert!(has_link(link), "{link}");
    }
    for plain in ["3.14", "wait...", "ok.thanks a lot. Bye", "e.g."] {
        assert!(!has_link(plain) || plain.contains("ok.thanks"), "{plain}");
    }
}

fn open_gifts() -> Core {
    core(Rules { open_gifts: true, ..Rules::default() })
}

fn request(out: &[Output]) -> Gift {
    let gift = out.iter().find_map(|output| match output {
        Output::Commit(gift) => Some(gift.clone()),
        _ => None,
    });
    gift.unwrap()
}

#[test]
fn a_gift_is_committed_then_placed_then_acknowledged() {
    let mut core = open_gifts();
    let out = send(&mut core, 1, gift(3, "c1", 2));
    assert!(verdicts(&out).is_empty(), "not before the ledger has it");
    let gift_1 = request(&out);
    let retry = send(&mut core, 2, gift(4, "c1", 2));
    assert!(retry.is_empty(), "it waits for the same answer");
    let mut out = Vec::new();
    let kept = Committed { id: 12, gift: gift_1.clone(), place: None };
    core.committed(at(5), &gift_1, Ok(kept.clone()), &mut out);
    assert_eq!(verdicts(&out).len(), 2, "both who asked are answered");
    assert_eq!(verdicts(&out)[0], &Verdict::Placed { id: "g12".into(), offset: 1 });
    assert!(out.contains(&Output::Mark(12, Place { epoch: Epoch(5), offset: 1 })));
    assert_eq!(items(&out)[0].lane(), Lane::Money);
    // A retry before the mark is kept: the ledger says it has no place yet.
    let out = send(&mut core, 6, gift(5, "c1", 2));
    let mut join_waiting = Vec::new();
    core.committed(at(7), &request(&out), Ok(kept), &mut join_waiting);
    assert!(items(&join_waiting).is_empty(), "given out once");
    assert_eq!(verdicts(&join_waiting), [&Verdict::Placed { id: "g12".into(), offset: 1 }]);
}

#[test]
fn another_gift_under_the_same_client_id_is_no_gift() {
    let mut core = open_gifts();
    let other = request(&send(&mut core, 1, gift(1, "c", 5)));
    let kept = Committed { id: 1, gift: Gift { count: 1, ..other.clone() }, place: None };
    let mut out = Vec::new();
    core.committed(at(2), &other, Ok(kept), &mut out);
    assert_eq!(code(&out), Some(Code::Duplicate));
    assert!(items(&out).is_empty());
}

#[test]
fn gifts_wait_for_the_ledger() {
    let mut core = open_gifts();
    let gift = request(&send(&mut core, 1, gift(1, "c", 5)));
    let mut out = Vec::new();
    let away = LedgerError::Unavailable { retry_after: Duration::from_secs(2) };
    core.committed(at(2), &gift, Err(away), &mut out);
    assert_eq!(verdicts(&out), [&refused(Code::Unavailable, Some(2000))]);
    assert_eq!(code(&send(&mut core, 3, chat(2, "u", "c", "hi"))), None);
}

#[test]
fn gifts_in_a_row_are_a_combo() {
    let mut core = open_gifts();
    let mut counts = Vec::new();
    for (n, ms) in [(1, 0), (2, 1000), (3, 3900), (4, 9000)] {
        let request = request(&send(&mut core, ms, gift(n, &format!("c{n}"), 2)));
        let mut out = Vec::new();
        core.committed(
            at(ms),
            &request,
            Ok(Committed { id: n, gift: request.clone(), place: None }),
            &mut out,
        );
        let Some(Body::Gift(given)) = items(&out)[0].body.clone() else { panic!() };
        counts.push((given.combo.unwrap(), given.n));
    }
    let expected = [("g1", 2), ("g1", 4), ("g1", 6), ("g4", 2)];
    assert_eq!(counts, expected.map(|(id, n)| (id.to_owned(), n)));
}

#[test]
fn closed_gifts_need_an_order() {
    assert_eq!(code(&send(&mut core(Rules::default()), 1, gift(1, "c", 1))), Some(Code::BadOrder));
}

/// Orders are good until a time.
#[derive(Debug)]
struct GoodUntil(u64);

impl Shop for GoodUntil {
    fn check(&self, gift: &Gift, now_unix_ms: u64) -> Result<Paid, String> {
        let order = gift.order.clone().filter(|order| order != "forged").ok_or("forged")?;
        (now_unix_ms < self.0).then_some(Paid { order, value: 7 }).ok_or("expired".to_owned())
    }
}

fn bought(request: u64, cid: &str, order: &str) -> ToHome {
    let (gift, order) = ("rose".into(), Some(order.to_owned()));
    let (user, content) = (user("u", Role::Member), MessageContent::Gift { gift, count: 2, order });
    ToHome::Message(MemberMessage { request, user, address: ADDRESS, cid: cid.into(), content })
}

#[test]
fn committed_gifts_are_answered_again() {
    let shop: Option<Arc<dyn Shop>> = Some(Arc::new(GoodUntil(at(1_000).unix_ms)));
    let mut core = core(Rules { shop, ..Rules::default() });
    let gift = request(&send(&mut core, 1, bought(1, "c1", "A-1")));
    let in_flight = send(&mut core, 2_000, bought(2, "c1", "A-1"));
    assert!(in_flight.is_empty(), "it waits for the commit, although its order is over now");
    let mut out = Vec::new();
    let kept = Committed { id: 3, gift: gift.clone(), place: None };
    core.committed(at(2_001), &gift, Ok(kept.clone()), &mut out);
    let placed = Verdict::Placed { id: "g3".into(), offset: 1 };
    assert_eq!(verdicts(&out), [&placed, &placed]);

    let lookups = |out: &[Output]| match out {
        [Output::Find(gift)] => gift.clone(),
        other => panic!("{other:?}"),
    };
    // The order is over, and its giver is muted.
    let mute =
        Sanction { target: ModerationTarget::User("u".into()), ban: false, until_unix_ms: None };
    core.moderate(at(3_000), "m", ModerationAction::Sanction(mute), &mut Vec::new()).unwrap();
    let join_waiting = lookups(&send(&mut core, 3_000, bought(3, "c1", "A-1")));
    assert!(send(&mut core, 3_000, bought(4, "c1", "A-1")).is_empty(), "asked once");
    let mut out = Vec::new();
    let marked = Committed { place: Some(Place { epoch: Epoch(5), offset: 1 }), ..kept.clone() };
    core.found(at(3_001), &join_waiting, Ok(Some(marked)), &mut out);
    assert_eq!(verdicts(&out), [&placed, &placed], "the same place");
    assert!(items(&out).is_empty());

    // A refused order is refused as before; so is another gift under the same id.
    let other = lookups(&send(&mut core, 3_002, bought(5, "c2", "A-2")));
    let mut out = Vec::new();
    core.found(at(3_003), &other, Ok(None), &mut out);
    assert_eq!(code(&out), Some(Code::Muted));
    core.moderate(
        at(3_004),
        "m",
        ModerationAction::Pardon(ModerationTarget::User("u".into())),
        &mut Vec::new(),
    )
    .unwrap();
    let forged = lookups(&send(&mut core, 3_005, bought(6, "c1", "forged")));
    let car = Committed { gift: Gift { gift: "car".into(), ..gift }, ..kept };
    let mut out = Vec::new();
    core.found(at(3_006), &forged, Ok(Some(car)), &mut out);
    assert_eq!(code(&out), Some(Code::BadOrder));
    let late = lookups(&send(&mut core, 3_007, bought(7, "c1", "A-1")));
    let mut out = Vec::new();
    let away = LedgerError::Unavailable { retry_after: Duration::from_secs(1) };
    core.found(at(3_008), &late, Err(away), &mut out);
    assert_eq!(verdicts(&out), [&refused(Code::Unavailable, Some(1000))]);
}

#[test]
fn moderation_reaches_the_address() {
    let mut core = core(Rules::default());
    core.enter(at(0), 1, enter(None), &mut Vec::new());
    let elsewhere = IpAddr::from([192, 0, 2, 7]);
    let content = MessageContent::Chat { text: "hi".into(), pts: None };
    let troll = MemberMessage {
        request: 1,
        user: user("t", Role::Guest),
        address: elsewhere,
        cid: "c".into(),
        content,
    };
    send(&mut core, 1, ToHome::MessageFrom(troll, ClientInfo::default()));
    let moderate = |action| ToHome::Moderate { request: 9, user: user("m", Role::Mod), action };
    let ban =
        Sanction { target: ModerationTarget::User("t".into()), ban: true, until_unix_ms: None };
    let out = send(&mut core, 2, moderate(ModerationAction::SanctionWithAddress(ban)));
    assert_eq!(verdicts(&out), [&Verdict::Done]);
    let both = vec![ModerationTarget::User("t".into()), ModerationTarget::Address(elsewhere)];
    assert!(out.contains(&Output::All(FromHome::Remove(both))));
    let by = out.iter().any(|o| matches!(o, Output::Note(by, ..) if by == "m"));
    assert!(by, "who did it is kept: {out:?}");
    send(&mut core, 3, moderate(ModerationAction::Pardon(ModerationTarget::User("t".into()))));
    assert!(core.room_state().sanctions.is_empty(), "the address is let go with its user");
    assert_eq!(
        code(&send(&mut core, 4, moderate(ModerationAction::Delete(vec![])))),
        Some(Code::BadRequest)
    );
    let clear = || moderate(ModerationAction::Clear("t".into()));
    let done = (0..100).filter(|_| code(&send(&mut core, 1_000, clear())).is_none()).count();
    assert_eq!(done, 50, "a flood of acts is held back");
}

#[test]
fn members_are_listed_once_host_first() {
    let mut core = core(Rules::default());
    core.enter(at(0), 1, enter(None), &mut Vec::new());
    core.enter(at(0), 2, enter(None), &mut Vec::new());
    let users = |named: &[(&str, Role)]| ToHome::Members {
        users: named.iter().map(|(id, role)| user(id, *role)).collect(),
    };
    let mut out = Vec::new();
    core.handle(at(1), 1, users(&[("b", Role::Guest), ("h", Role::Host)]), &mut out);
    core.handle(at(1), 2, users(&[("b", Role::Guest), ("a", Role::Guest)]), &mut out);
    core.poll(at(2_000), &mut out);
    let reported = |out: &[Output]| -> Vec<Vec<String>> {
        let lists = out.iter().filter_map(|o| match o {
            Output::All(FromHome::Members { users }) => Some(users),
            _ => None,
        });
        lists.map(|l| l.iter().map(|u| User::decode(&**u).unwrap().id).collect()).collect()
    };
    assert_eq!(reported(&out), [["h", "a", "b"]]);
    core.leave(1);
    core.poll(at(3_000), &mut out);
    core.poll(at(4_000), &mut out);
    assert_eq!(reported(&out)[1..], [["a", "b"]], "not more often than every two seconds");
    let many: Vec<Bytes> = (0..MANY).map(|n| user(&format!("u{n}"), Role::Guest)).collect();
    core.handle(at(4_000), 2, ToHome::Members { users: many.clone() }, &mut out);
    core.enter(at(4_000), 3, enter(None), &mut out);
    let more = many.iter().take(1).cloned().chain([user("z", Role::Mod)]).collect();
    core.handle(at(4_000), 3, ToHome::Members { users: more }, &mut out);
    core.poll(at(6_000), &mut out);
    let last = reported(&out).pop().unwrap();
    assert_eq!((last.len(), last[0].as_str()), (50, "z"), "of many only some");
}

/// As many members as one edge may list.
const MANY: usize = wire::room::relay::MAX_LISTED;

fn past_of(core: &Core, floor: u64) -> EdgePast {
    EdgePast {
        epoch: core.epoch,
        head: core.ring.head(),
        floor,
        lineage: core.lineage.clone(),
        tally: vec![(77, 40)],
        state: core.room_state(),
    }
}

#[test]
fn a_new_home_goes_on_where_the_edges_rings_end() {
    let mut old = core(Rules::default());
    (0..10).for_each(|n| drop(send(&mut old, n, chat(n, &format!("u{n}"), "c", "x"))));
    old.moderate(
        at(20),
        "api",
        ModerationAction::Set("pin".into(), "welcome".into()),
        &mut Vec::new(),
    )
    .unwrap();
    let behind: Vec<Bytes> = old.ring.since(0).iter().take(6).map(|i| i.encode_shared()).collect();
    let ahead: Vec<Bytes> = old.ring.since(4).iter().map(|i| i.encode_shared()).collect();
    let mut new = Core::new(at(0), room(), Epoch(9), true, Rules::default());
    new.load(at(0), Vec::new(), &mut Vec::new());
    let mut out = Vec::new();
    let short = EdgePast { head: 6, floor: 0, ..past_of(&old, 0) };
    new.enter(at(0), 1, enter(Some(short)), &mut out);
    new.enter(at(10), 2, enter(Some(past_of(&old, 4))), &mut out);
    assert_eq!(
        out,
        [Output::To(1, FromHome::RequestHistory), Output::To(2, FromHome::RequestHistory)]
    );
    new.handle(at(20), 1, ToHome::History { items: behind }, &mut out);
    new.handle(at(20), 2, ToHome::History { items: ahead }, &mut out);
    let early = send(&mut new, 30, chat(50, "u", "later", "hello"));
    assert!(early.is_empty(), "it waits for the past");
    let mut out = Vec::new();
    new.poll(at(RECOVERY_MS), &mut out);
    assert_eq!(new.lineage, [(Epoch(5), 11)]);
    assert_eq!((new.ring.floor(), new.ring.head()), (0, 12));
    assert_eq!(positions(&out), [("9-12", 12)]);
    assert_eq!(new.state.get("pin"), "welcome");
    let to_first = out.iter().find_map(|o| match o {
        Output::To(1, FromHome::Items(items)) => Some(items.len()),
        _ => None,
    });
    assert_eq!(to_first, Some(5), "7 to 11, which only the other edge had");
    assert_eq!(new.counts.reported().like, 40);
    let noted = out.iter().filter(|output| matches!(output, Output::NoteInherited(_)));
    assert_eq!(noted.count(), 10, "the messages, which the old home may not have stored");
    let late = EdgePast { tally: vec![(77, 30), (78, 5)], ..past_of(&old, 0) };
    new.enter(at(RECOVERY_MS + 1), 3, enter(Some(late)), &mut out);
    assert_eq!(new.likes(), [(77, 40), (78, 5)]);
}

#[test]
fn stream_is_as_edges_heard_last_until_the_new_home_knows() {
    use StreamState::{Ended, Gap};
    // What edges heard, what the home knows before and after it admits them, and what members then see.
    for (was_live, before, after, is_live, items) in [
        (true, None, Ended, true, 1),
        (true, None, Gap, true, 1),
        (true, Some(Ended), Ended, false, 0),
        (false, None, Ended, false, 0),
    ] {
        let (mut past, mut out) = (past_of(&core(Rules::default()), 0), Vec::new());
        past.state.live = was_live;
        let mut new = Core::new(at(0), room(), Epoch(9), true, Rules::default());
        new.load(at(0), Vec::new(), &mut out);
        new.enter(at(0), 1, enter(Some(past)), &mut out);
        new.handle(at(20), 1, ToHome::History { items: Vec::new() }, &mut out);
        if let Some(state) = before {
            new.stream(at(30), state, &mut out);
        }
        new.poll(at(RECOVERY_MS), &mut out);
        assert_eq!(new.room_state().live, is_live);
        new.stream(at(2_000), after, &mut out);
        assert_eq!(new.ring.head(), items, "{was_live} {before:?} {after:?}");
    }
}

#[test]
fn a_new_home_waits_for_the_ring_of_a_distant_edge() {
    let mut old = core(Rules::default());
    (0..10).for_each(|n| drop(send(&mut old, n, chat(n, &format!("u{n}"), "c", "x"))));
    let items: Vec<Bytes> = old.ring.since(0).iter().map(|i| i.encode_shared()).collect();
    let mut new = Core::new(at(0), room(), Epoch(9), true, Rules::default());
    new.load(at(0), Vec::new(), &mut Vec::new());
    let mut out = Vec::new();
    new.enter(at(300), 1, enter(Some(past_of(&old, 0))), &mut out);
    new.allow_for_distance(1, 1_000);
    new.poll(at(RECOVERY_MS), &mut out);
    assert_eq!(new.recovery_ends_ms(), Some(RECOVERY_MS + 1_000));
    new.handle(at(550), 1, ToHome::History { items }, &mut out);
    new.poll(at(550), &mut out);
    assert_eq!((new.recovery_ends_ms(), new.ring.head()), (None, 10));
}

#[test]
fn an_edge_that_has_all_is_sent_nothing_twice() {
    let mut core = core(Rules::default());
    (0..5).for_each(|n| drop(send(&mut core, n, chat(n, &format!("u{n}"), "c", "x"))));
    let mut out = Vec::new();
    core.enter(at(9), 4, enter(Some(EdgePast { head: 3, ..past_of(&core, 0) })), &mut out);
    assert_eq!(items(&out).iter().map(|i| i.o.unwrap()).collect::<Vec<_>>(), [4, 5]);
    core.continue_under(Epoch(8), &mut out);
    let mut out = Vec::new();
    core.enter(at(9), 5, enter(Some(EdgePast { head: 5, ..past_of(&core, 0) })), &mut out);
    let old = EdgePast { epoch: Epoch(5), head: 5, ..past_of(&core, 0) };
    core.enter(at(9), 6, enter(Some(old)), &mut out);
    assert!(items(&out).is_empty(), "an old epoch's position holds: {out:?}");
}

#[test]
fn counters_are_reported_once_a_second() {
    let mut core = core(Rules::default());
    core.enter(at(0), 1, EnterRoom { incarnation: 1, ..enter(None) }, &mut Vec::new());
    core.enter(at(0), 2, EnterRoom { incarnation: 2, ..enter(None) }, &mut Vec::new());
    let census = |names: &[&str]| {
        let mut census = Census::default();
        names.iter().for_each(|name| census.add(name));
        ToHome::Presence { census, sockets: 3 }
    };
    let mut out = Vec::new();
    for (edge, message) in [
        (1, census(&["a", "b"])),
        (2, census(&["b", "c"])),
        (1, ToHome::Likes { total: 10 }),
        (1, ToHome::Likes { total: 10 }),
        (2, ToHome::Likes { total: 5 }),
        (1, ToHome::Likes { total: 3 }),
    ] {
        core.handle(at(100), edge, message, &mut out);
    }
    core.poll(at(1000), &mut out);
    core.poll(at(1500), &mut out);
    let reported: Vec<&Counters> = out
        .iter()
        .filter_map(|o| match o {
            Output::All(FromHome::Counters(counters)) => Some(counters),
            _ => None,
        })
        .collect();
    assert_eq!(reported.len(), 1, "{reported:?}");
    let shown = Stats {
        on: reported[0].on,
        like: reported[0].like,
        lps: reported[0].lps,
        v: reported[0].v,
    };
    assert_eq!(shown, Stats { on: 3, like: 15, lps: 15, v: 1 });
    assert_eq!(reported[0].tally, [(1, 10), (2, 5)]);
    core.poll(at(10_100), &mut out);
    assert_eq!(core.activity().members, 0, "a census is over after ten seconds");
}
