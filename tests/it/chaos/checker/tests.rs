//! Each rule against a correct history with one change.

use std::ops::Range;

use super::*;
use crate::chaos::history::{Span, StoredGift};
use crate::chaos::schedule::{Kind, Parameter};

const END_S: u64 = 200;

fn s(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

fn paid(client: &str, order: &str, id: &str) -> Event {
    Event::GiftPaid { client: client.into(), order: Some(order.into()), id: id.into() }
}

fn refused(client: &str) -> Event {
    Event::GiftRefused { client: client.into(), why: "bad_order".into() }
}

fn probed(credential: u64, node: Node, at_s: u64, is_accepted: bool) -> Event {
    Event::Probed { credential, node, sent: s(at_s), is_accepted }
}

/// A run without faults, in which each workload does something every second.
fn correct() -> History {
    let mut history = History { observed: s(0)..s(END_S), ..History::default() };
    let mut stored =
        Stored { counter: Some(END_S), has_old_replay: true, recordings: 1, ..Stored::default() };
    for n in 0..END_S {
        let [client, order, id, message] =
            ["c", "order-", "g", "m"].map(|prefix| format!("{prefix}{n}"));
        let how = if n % 2 == 0 { Revocation::Ban } else { Revocation::Token };
        let events = [
            Event::GiftSent { client: client.clone() },
            paid(&client, &order, &id),
            refused(&format!("again-{n}")),
            Event::MessageRead { id: message.clone() },
            Event::CountSent,
            Event::Counted,
            probed(n, "e1", n, true),
            Event::Revoked { credential: n, how, node: "o1", sent: s(n) },
            probed(n.saturating_sub(3), "e1", n, false),
            Event::Fetched { url: format!("/s{n}"), node: "e1", digest: n },
            Event::Fetched { url: format!("/s{n}"), node: "e2", digest: n },
        ];
        history.events.extend(events.map(|event| (s(n), event)));
        stored.gifts.push(StoredGift { id, client, order: Some(order) });
        stored.messages.insert(message);
    }
    history.progress =
        history.services().into_iter().map(|it| (it, (0..END_S).map(s).collect())).collect();
    history.stored = Some(stored);
    history
}

impl History {
    fn with(mut self, at_s: u64, event: Event) -> Self {
        let index = self.events.partition_point(|(at, _)| *at <= s(at_s));
        self.events.insert(index, (s(at_s), event));
        self
    }

    fn fault(mut self, kind: Kind, node: impl Into<Option<Node>>, time_s: Range<u64>) -> Self {
        let (from, until) = (s(time_s.start), s(time_s.end));
        self.faults.push(Span { kind, node: node.into(), parameter: Parameter::None, from, until });
        self
    }

    fn silent(mut self, service: Service, node: Node, time_s: Range<u64>) -> Self {
        self.progress
            .get_mut(&(service, node))
            .unwrap()
            .retain(|at| !time_s.contains(&at.as_secs()));
        self
    }

    fn storing(mut self, change: impl FnOnce(&mut Stored)) -> Self {
        change(self.stored.as_mut().unwrap());
        self
    }

    #[track_caller]
    fn breaks(&self, rules: &[Rule]) {
        let violations = check(self).violations;
        assert!(violations.keys().eq(rules), "expected {rules:?}, found {violations:?}");
    }
}

/// o1 acknowledges a revocation at 50 s, and e2 accepts the credential later.
fn accepted(how: Revocation, at_s: u64) -> History {
    let revoked = Event::Revoked { credential: 999, how, node: "o1", sent: s(49) };
    correct().with(50, revoked).with(at_s, probed(999, "e2", at_s, true))
}

const ACCEPTED: &[Rule] = &[Rule::RevokedCredentialAccepted];
const STALLED: &[Rule] = &[Rule::HealthyNodeStalled];

#[test]
fn correct_history_passes() {
    correct().breaks(&[]);
    correct().with(9, paid("c1", "order-1", "g1")).breaks(&[]);
}

#[test]
fn acknowledged_gift_must_be_in_the_ledger_under_its_id() {
    correct().storing(|stored| drop(stored.gifts.remove(7))).breaks(&[Rule::GiftLost]);
    correct().storing(|stored| stored.gifts[7].id = "other".into()).breaks(&[Rule::GiftLost]);
}

#[test]
fn acknowledged_message_survives_one_outage() {
    let lost = || correct().with(50, Event::MessagePlaced { id: "lost".into(), sent: s(50) });
    lost().fault(Kind::Kill, "o2", 50..55).breaks(&[Rule::MessageLost]);
    lost().fault(Kind::Kill, "o2", 50..55).fault(Kind::Kill, "e1", 51..52).breaks(&[]);
    let upgrading = || History { has_release: true, ..lost() };
    upgrading().fault(Kind::Kill, "o2", 50..55).breaks(&[]);
    upgrading().fault(Kind::Kill, "o2", 55..58).breaks(&[Rule::MessageLost]);
    upgrading().fault(Kind::Kill, "e1", 50..55).breaks(&[Rule::MessageLost]);
}

#[test]
fn likes_neither_fall_nor_multiply() {
    let room = "live/a";
    let then = |total| {
        let sent = correct().with(1, Event::LikeSent { room }).with(2, Event::LikeSent { room });
        sent.with(3, Event::LikesShown { room, total: 1 })
            .with(9, Event::LikesShown { room, total })
    };
    then(2).breaks(&[]);
    then(3).breaks(&[Rule::LikesMiscounted]);
    then(0).fault(Kind::Kill, "o2", 4..5).breaks(&[Rule::LikesMiscounted]);
}

#[test]
fn late_audio_is_excused_only_after_the_release_took_a_room_over() {
    let moved = |home: &'static str| {
        let placed = Event::Placed { requested: home, home: home.into() };
        correct()
            .with(48, placed)
            .with(50, Event::AudioBehind { edge: "e1", ms: 3_000, frames: 50 })
    };
    moved("o2").breaks(&[Rule::AudioBehind]);
    let downgraded = |home| moved(home).fault(Kind::Build, "o2", 2..4);
    downgraded("o2").breaks(&[]);
    downgraded("o3").breaks(&[Rule::AudioBehind]);
    downgraded("o2").fault(Kind::Build, "o2", 6..8).breaks(&[Rule::AudioBehind]);
}

#[test]
fn falling_sequence_is_excused_only_in_a_cluster_of_the_release() {
    let fell = || correct().with(50, Event::SequenceFell { edge: "e1" });
    fell().breaks(&[Rule::SequenceFell]);
    History { has_release: true, ..fell() }.breaks(&[]);
}

#[test]
fn repeated_gift_is_one_gift() {
    let row = StoredGift { id: "other".into(), client: "c1".into(), order: None };
    correct().storing(|stored| stored.gifts.push(row)).breaks(&[Rule::GiftDuplicated]);
    correct().with(9, paid("c1", "order-1", "other")).breaks(&[Rule::GiftDuplicated]);
    correct().storing(|stored| stored.duplicates = 1).breaks(&[Rule::GiftDuplicated]);
}

#[test]
fn order_pays_once() {
    let row = |order: &str| StoredGift {
        id: "other".into(),
        client: "again".into(),
        order: Some(order.into()),
    };
    for (acknowledged, in_ledger) in [("order-1", "new"), ("new", "order-1")] {
        let history = correct().with(9, paid("again", acknowledged, "other"));
        history.storing(|stored| stored.gifts.push(row(in_ledger))).breaks(&[Rule::OrderPaidTwice]);
    }
}

#[test]
fn ban_holds() {
    accepted(Revocation::Ban, 51).breaks(&[]);
    accepted(Revocation::Ban, 150).fault(Kind::Kill, "o1", 140..145).breaks(&[Rule::BanLost]);
}

#[test]
fn revocation_applies_after_two_seconds_and_that_of_a_key_at_once() {
    accepted(Revocation::Token, 51).breaks(&[]);
    accepted(Revocation::Token, 52).breaks(ACCEPTED);
    accepted(Revocation::Key, 50).fault(Kind::Partition, "e2", 40..70).breaks(ACCEPTED);
}

#[test]
fn node_that_is_cut_off_is_excused_only_until_it_has_had_contact() {
    accepted(Revocation::Token, 79).fault(Kind::Partition, "e2", 40..70).breaks(&[]);
    accepted(Revocation::Token, 80).fault(Kind::Partition, "e2", 40..70).breaks(ACCEPTED);
    accepted(Revocation::Token, 60).fault(Kind::Partition, "e1", 40..70).breaks(ACCEPTED);
    accepted(Revocation::Token, 60).fault(Kind::Cut, "e2", 40..70).breaks(ACCEPTED);
    accepted(Revocation::Token, 60).fault(Kind::Partition, "e2", 55..70).breaks(ACCEPTED);
    let without_majority = accepted(Revocation::Token, 65).fault(Kind::Kill, "o1", 51..70);
    without_majority.fault(Kind::Freeze, "o2", 51..70).breaks(&[]);
}

#[test]
fn wrong_clock_excuses_timed_revocations_for_a_minute() {
    accepted(Revocation::Rotation, 89).fault(Kind::ClockStep, "o2", 20..30).breaks(&[]);
    accepted(Revocation::Rotation, 90).fault(Kind::ClockStep, "o2", 20..30).breaks(ACCEPTED);
    accepted(Revocation::Token, 55).fault(Kind::ClockStep, "e2", 40..60).breaks(ACCEPTED);
    accepted(Revocation::User, 150).fault(Kind::ClockStep, "o1", 40..60).breaks(&[]);
    accepted(Revocation::User, 150).fault(Kind::ClockStep, "o2", 40..60).breaks(ACCEPTED);
    accepted(Revocation::Rotation, 150).fault(Kind::ClockStep, "o1", 40..60).breaks(ACCEPTED);
}

#[test]
fn url_has_one_content() {
    let fetched = Event::Fetched { url: "/s1".into(), node: "e1", digest: 2 };
    correct().with(99, fetched).breaks(&[Rule::UrlWithTwoContents]);
}

#[test]
fn stored_data_outlives_a_clock_step() {
    let deletions: [fn(&mut Stored); 5] = [
        |stored| _ = stored.messages.remove("m3"),
        |stored| stored.counter = None,
        |stored| stored.counter = Some(END_S - 1),
        |stored| stored.has_old_replay = false,
        |stored| stored.recordings = 0,
    ];
    for delete in deletions {
        correct()
            .fault(Kind::BootClock, "o1", 20..30)
            .storing(delete)
            .breaks(&[Rule::StoredDataDeleted]);
    }
}

#[test]
fn room_that_is_switched_off_is_not_recorded() {
    correct().storing(|stored| stored.private_recordings = 1).breaks(&[Rule::PrivateRoomRecorded]);
}

#[test]
fn responses_are_true() {
    let failed = |status| Event::RevocationFailed {
        credential: 999,
        how: Revocation::Key,
        node: "o1",
        status,
    };
    correct().with(9, failed(503)).breaks(&[]);
    let placed = Event::Placed { requested: "o1", home: "o2".into() };
    for event in [failed(404), placed, refused("c1"), probed(999, "o1", 9, false)] {
        correct().with(9, event).breaks(&[Rule::UntrueResponse]);
    }
    let row = StoredGift { id: "other".into(), client: "again-1".into(), order: None };
    correct().storing(|stored| stored.gifts.push(row)).breaks(&[Rule::UntrueResponse]);
    correct().storing(|stored| stored.counter = Some(END_S + 1)).breaks(&[Rule::UntrueResponse]);
}

#[test]
fn healthy_nodes_take_gifts_within_ten_seconds_of_a_freeze() {
    let frozen = || correct().fault(Kind::FreezeWrite, "o1", 50..63);
    frozen().silent(Service::Gifts, "o2", 50..60).breaks(&[]);
    frozen().silent(Service::Gifts, "o2", 50..61).breaks(STALLED);
    frozen().silent(Service::Gifts, "o1", 50..70).breaks(&[]);
}

#[test]
fn service_is_not_owed_without_its_store_its_stream_or_a_majority() {
    let gifts = || correct().silent(Service::Gifts, "e1", 50..70);
    gifts().with(0, Event::Ledger("o1")).fault(Kind::Kill, "o1", 50..70).breaks(&[]);
    gifts().with(0, Event::Ledger("o2")).fault(Kind::Kill, "o1", 50..70).breaks(STALLED);
    gifts().fault(Kind::DatabaseRestart, None, 50..70).breaks(&[]);
    gifts().fault(Kind::Kill, "o1", 50..70).fault(Kind::Partition, "o2", 50..70).breaks(&[]);
    let video =
        |ingest| correct().silent(Service::Flv, "e1", 50..70).with(0, Event::Ingest(ingest));
    video("o1").fault(Kind::Freeze, "o1", 50..70).breaks(&[]);
    video("o2").fault(Kind::Freeze, "o1", 50..70).breaks(STALLED);
}

#[test]
fn node_with_a_stalled_log_keeps_serving() {
    let stalled = || correct().fault(Kind::StalledLog, "e1", 50..62);
    stalled().silent(Service::Hls, "e1", 50..62).breaks(STALLED);
    stalled().fault(Kind::Kill, "o1", 53..56).silent(Service::Api, "e1", 51..58).breaks(STALLED);
    stalled().fault(Kind::Freeze, "e1", 51..58).silent(Service::Api, "e1", 51..58).breaks(&[]);
}

#[test]
fn everything_works_ten_seconds_after_the_last_fault() {
    let killed = || correct().fault(Kind::Kill, "e1", 180..186);
    killed().silent(Service::Hls, "e1", 180..195).breaks(&[]);
    killed().silent(Service::Hls, "e1", 195..END_S).breaks(&[Rule::NotRecovered]);
    killed()
        .with(181, Event::GiftSent { client: "unanswered".into() })
        .breaks(&[Rule::NotRecovered]);
}

#[test]
fn unexpected_observation_fails_the_run() {
    correct().with(9, Event::Unexpected("video goes back".into())).breaks(&[Rule::Unexpected]);
}

#[test]
fn run_that_did_too_little_fails() {
    let mut history = correct();
    history.events.retain(|(at, event)| *at < s(5) || !matches!(event, Event::Fetched { .. }));
    history.breaks(&[Rule::TooLittleEvidence]);
    History { stored: None, ..correct() }.breaks(&[Rule::TooLittleEvidence]);
}

#[test]
fn silence_adds_up_across_short_outages_of_other_nodes() {
    let busy = || {
        (0..10)
            .fold(correct(), |history, n| history.fault(Kind::Kill, "e2", 50 + n * 8..54 + n * 8))
    };
    busy().silent(Service::Hls, "e1", 52..70).breaks(&[]);
    busy().silent(Service::Hls, "e1", 52..75).breaks(STALLED);
    // Half of this silence is e2's own outages.
    busy().silent(Service::Hls, "e2", 52..85).breaks(&[]);
}
