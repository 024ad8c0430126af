//! Statistics, the log and erasure, which both stores keep alike.

use std::time::Duration;

use events::Store;
use serde_json::{Value, json};
use wire::events::{
    Detail, Event, EventFilter, EventKind, Gift, Id, LogOffset, LogRequest, Name, Record, Request,
    Response, RoomCounts, RoomStats,
};

use crate::contract::{commit, event, gift, metrics, node, room, totals};
use crate::postgres;

/// The start of an hour that no retention reaches.
const HOUR_MS: u64 = 3_600_000_000_000;

#[tokio::test]
async fn sqlite_keeps_analytics() {
    let dir = tempfile::tempdir().unwrap();
    check(&Store::sqlite(&dir.path().join("events.db"), Duration::ZERO, metrics()).unwrap()).await;
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn postgres_keeps_analytics() {
    let server = postgres::server();
    check(&server.store().await).await;
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn log_does_not_end_beyond_an_open_transaction() {
    let server = postgres::server();
    let slow = server.store().await;
    let (client, connection) =
        tokio_postgres::connect(&server.url(), tokio_postgres::NoTls).await.unwrap();
    tokio::spawn(connection);
    // A message has drawn its id when it waits for this table.
    client.batch_execute("BEGIN; LOCK room_minutes IN SHARE MODE").await.unwrap();
    let overtake = async {
        let drawn =
            "SELECT 1 FROM pg_locks WHERE NOT granted AND relation = 'room_minutes'::regclass";
        while client.query(drawn, &[]).await.unwrap().is_empty() {}
        // If its start waited for the open transaction, that would time out and no longer be open.
        let fast = server.store().await;
        ask(&fast, Request::StoreEvents(vec![event(EventKind::JOIN, HOUR_MS)])).await;
        ask(&fast, Request::Log(LogRequest::Skip(LogOffset::default()))).await;
        assert!(fast.handle(&node(), Request::Log(LogRequest::End)).await.is_err());
        client.batch_execute("COMMIT").await.unwrap();
    };
    tokio::join!(ask(&slow, Request::StoreEvents(vec![event(EventKind::CHAT, HOUR_MS)])), overtake);
    assert_eq!(read_log(&slow).await.len(), 2);
}

async fn check(store: &Store) {
    minutes(store).await;
    cursors(store).await;
    erasure(store).await;
    erasure_of_addresses_and_late_events(store).await;
    attendance(store).await;
    inherited_messages(store).await;
}

/// Asks until the store is connected.
pub(crate) async fn ask(store: &Store, request: Request) -> Response {
    for _ in 0..200 {
        if let Ok(response) = store.handle(&node(), request.clone()).await {
            return response;
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    store.handle(&node(), request).await.unwrap()
}

fn with_detail(kind: EventKind, after_ms: u64, detail: &Value) -> Event {
    Event { detail: Detail::clip(&detail.to_string()), ..event(kind, HOUR_MS + after_ms) }
}

fn all_of(name: &str) -> EventFilter {
    EventFilter { since_unix_ms: 0, until_unix_ms: u64::MAX, room: Some(room(name)) }
}

async fn stats(store: &Store, name: &str, after: Option<u64>) -> RoomStats {
    match ask(store, Request::Stats { filter: all_of(name), after, limit: 1 }).await {
        Response::Stats(stats) => *stats,
        other => panic!("{other:?}"),
    }
}

/// The first page of the log, without the events by which the fixture waits for its connection.
async fn read_log(store: &Store) -> Vec<Record> {
    let Response::Offset(end) = ask(store, Request::Log(LogRequest::End)).await else { panic!() };
    let mut all = Vec::new();
    for end in [LogOffset { event: 0, ..end }, LogOffset { gift: 0, ..end }] {
        let Response::Records(page) =
            ask(store, Request::Log(LogRequest::Read(LogOffset::default()..end))).await
        else {
            panic!()
        };
        all.extend(page);
    }
    all.retain(|record| record.event.kind != EventKind::AUDIT);
    all
}

async fn minutes(store: &Store) {
    let place = json!({"country": "CN", "province": "Hubei"});
    let share = json!({"joins": 2, "flv_ms": 500, "locations": [[place, 2]]});
    // The second batch is the first again, as after a lost answer.
    for at_ms in [0, 0, 59_999, 60_000] {
        let batch =
            [EventKind::STATS, EventKind::CHAT].map(|kind| with_detail(kind, at_ms, &share));
        ask(store, Request::StoreEvents(batch.into())).await;
    }
    let first = stats(store, "e", None).await;
    assert_eq!(
        first.minutes,
        [(HOUR_MS, RoomCounts { joins: 4, messages: 2, flv_ms: 1000, ..RoomCounts::default() })]
    );
    assert_eq!((first.totals.flv_ms, json!(first.locations)), (1500, json!([[place, 6]])));
    assert_eq!(stats(store, "e", Some(HOUR_MS)).await.minutes[0].0, HOUR_MS + 60_000);
    for client_id in ["a", "a", "b"] {
        commit(store, Gift { user: Id::clip("u1"), ..gift("g", client_id) }).await.unwrap();
    }
    assert_eq!(
        stats(store, "g", None).await.totals,
        RoomCounts { gifts: 4, gift_value: 20, ..RoomCounts::default() }
    );
}

/// A room's next home sends recent messages again, in a batch of its own.
async fn inherited_messages(store: &Store) {
    let message = |o| Event {
        room: Some(room("moved")),
        ..with_detail(EventKind::CHAT, o, &json!({"id": format!("m{o}"), "o": o, "text": "x"}))
    };
    for batch in [1..3, 1..4] {
        ask(store, Request::StoreEvents(batch.map(message).collect())).await;
    }
    assert_eq!(stats(store, "moved", None).await.totals.messages, 3);
}

async fn cursors(store: &Store) {
    for (expected, state, changed) in [("", "a", 1), ("", "b", 0), ("a", "c", 1), ("a", "d", 0)] {
        let save = LogRequest::Save {
            name: Name::clip("r"),
            expected: Detail::clip(expected),
            state: Detail::clip(state),
        };
        assert_eq!(ask(store, Request::Log(save)).await, Response::Changed(changed), "{state}");
    }
    assert_eq!(
        ask(store, Request::Log(LogRequest::Load(Name::clip("r")))).await,
        Response::State(Detail::clip("c"))
    );
}

async fn erasure(store: &Store) {
    let events = vec![
        with_detail(EventKind::CHAT, 1, &json!({"id": "m", "o": 1, "text": "x"})),
        event(EventKind::MODERATION, HOUR_MS),
        Event { user: Id::clip("u2"), ..event(EventKind::REPORT, HOUR_MS) },
    ];
    ask(store, Request::StoreEvents(events)).await;
    while ask(store, Request::Erase(Id::clip("u1"))).await != Response::Changed(0) {}
    let left = read_log(store).await;
    let users = Vec::from_iter(
        left.iter().map(|record| (record.event.kind.name(), record.event.user.as_str())),
    );
    assert_eq!(
        users,
        [("gift", "~erased"), ("gift", "~erased"), ("moderation", "u1"), ("report", "u2")]
    );
    assert!(!format!("{left:?}").contains("Mei"));
    assert_eq!(totals(store, Some("g")).await.value, 20);
    let history = ask(store, Request::History { room: room("e"), before: None, limit: 9 }).await;
    assert!(matches!(history, Response::History(page) if page.items.is_empty()));
    let reports = ask(store, Request::Reports { filter: all_of("e"), after: None, limit: 9 }).await;
    assert_eq!(reports, Response::Records(left[3..].to_vec()));
}

async fn erasure_of_addresses_and_late_events(store: &Store) {
    let in_room = |kind, user, after_ms, detail: Value| Event {
        room: Some(room("late")),
        user: Id::clip(user),
        ..with_detail(kind, after_ms, &detail)
    };
    let ban = |after_ms, target| {
        in_room(EventKind::MODERATION, "m", after_ms, json!({"action": "ban", "target": target}))
    };
    let chat = |o| in_room(EventKind::CHAT, "a \"b", o, json!({"id": "m", "o": o, "text": "x"}));
    let before = vec![ban(1, "a \"b 192.0.2.7"), ban(2, "a \"b c 192.0.2.8")];
    ask(store, Request::StoreEvents(before)).await;
    while ask(store, Request::Erase(Id::clip("a \"b"))).await != Response::Changed(0) {}
    let erasure = Event { user: Id::clip("a \"b"), ..event(EventKind::ERASURE, HOUR_MS + 5) };
    ask(store, Request::StoreEvents(vec![erasure])).await;
    ask(store, Request::StoreEvents(vec![ban(3, "a \"b 2001:db8::1"), chat(4), chat(6)])).await;
    let export = Request::Export { filter: all_of("late"), after: None, limit: 9 };
    let Response::Records(left) = ask(store, export).await else { panic!() };
    let details = left.iter().map(|record| events::export::object(record)["detail"].take());
    assert_eq!(
        Vec::from_iter(details.map(|detail| detail.get("target").unwrap_or(&detail["o"]).clone())),
        [json!("a \"b"), json!("a \"b c 192.0.2.8"), json!("a \"b"), json!(6)]
    );
}

async fn attendance(store: &Store) {
    let view = |name, user, end_ms, detail: Value| Event {
        room: Some(room(name)),
        user: Id::clip(user),
        ..with_detail(EventKind::VIEW, end_ms, &detail)
    };
    let views = vec![
        view("class", "bob", 9_000, json!({"watched_ms": 2_000})),
        view("class", "bob", 5_000, json!({"watched_ms": 4_000, "paused_ms": 300})),
        view("class", "ann", 7_000, json!({})),
        view("class", "", 7_000, json!({"watched_ms": 1})),
        view("other", "bob", 7_000, json!({"watched_ms": 1})),
    ];
    ask(store, Request::StoreEvents(views)).await;
    for (after, expected) in [
        ("", vec![("ann", 1, 0, 7_000, 7_000)]),
        ("ann", vec![("bob", 2, 6_000, 700, 9_000)]),
        ("bob", vec![]),
    ] {
        let page =
            Request::Attendance { filter: all_of("class"), after: Id::clip(after), limit: 1 };
        let Response::Attendance(users) = ask(store, page).await else { panic!() };
        let found = users.iter().map(|it| {
            let (first, last) = (it.first_unix_ms - HOUR_MS, it.last_unix_ms - HOUR_MS);
            (it.user.as_str(), it.sessions, it.watched_ms, first, last)
        });
        assert_eq!(Vec::from_iter(found), expected);
    }
}
