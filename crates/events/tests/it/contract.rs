//! Promises of both stores, and the tests' way to ask.

use events::{Metrics, Store};
use wire::events::{
    BroadcastShare, ClientInfo, ClientKind, Cursor, Detail, Event, EventFilter, EventKind, Gift,
    GiftRow, Id, Name, Position, PositionUpdate, REPEAT_WINDOW_MS, Record, Refusal, Request,
    Response, Totals,
};
use wire::{Epoch, NodeId, Region, RoomId};

pub(crate) fn node() -> NodeId {
    NodeId::new("o1").unwrap()
}

pub(crate) fn room(name: &str) -> RoomId {
    RoomId::new("live", name).unwrap()
}

pub(crate) fn metrics() -> Metrics {
    Metrics::register(&prometheus::Registry::new()).unwrap()
}

pub(crate) fn gift(room_name: &str, client_id: &str) -> Gift {
    Gift {
        room: room(room_name),
        user: Id::new("u7").unwrap(),
        client_id: Id::new(client_id).unwrap(),
        epoch: Epoch(5),
        gift: Name::new("rose").unwrap(),
        count: 2,
        order: Id::default(),
        value: 10,
        client_info: ClientInfo::new(
            Region::new("eu").unwrap(),
            ClientKind::WEB,
            "10.0.0.1".parse().unwrap(),
        ),
        detail: Detail::new(r#"{"n":"Mei"}"#).unwrap(),
    }
}

pub(crate) fn event(kind: EventKind, at_unix_ms: u64) -> Event {
    Event {
        kind,
        at_unix_ms,
        room: Some(room("e")),
        user: Id::new("u1").unwrap(),
        client_info: ClientInfo::default(),
        detail: Detail::default(),
    }
}

pub(crate) async fn commit(store: &Store, gift: Gift) -> Result<(GiftRow, bool), Refusal> {
    match store.handle(&node(), Request::Commit(gift)).await? {
        Response::Gift { row, is_repeat } => Ok((*row, is_repeat)),
        other => panic!("{other:?}"),
    }
}

pub(crate) async fn take_over(store: &Store, name: &str, epoch: u64) -> Result<Vec<u64>, Refusal> {
    let request = Request::TakeOver { room: room(name), epoch: Epoch(epoch), after: 0, limit: 500 };
    match store.handle(&node(), request).await? {
        Response::Rows(rows) => Ok(rows.iter().map(|row| row.id).collect()),
        other => panic!("{other:?}"),
    }
}

pub(crate) async fn totals(store: &Store, of: Option<&str>) -> Totals {
    let filter = EventFilter { since_unix_ms: 0, until_unix_ms: u64::MAX >> 1, room: of.map(room) };
    match store.handle(&node(), Request::Totals(filter)).await {
        Ok(Response::Totals(totals)) => *totals,
        other => panic!("{other:?}"),
    }
}

pub(crate) async fn export(store: &Store, filter: EventFilter, page: u16) -> Vec<Record> {
    let mut all = Vec::new();
    let mut after: Option<Cursor> = None;
    loop {
        let request = Request::Export { filter: filter.clone(), after, limit: page };
        match store.handle(&node(), request).await {
            Ok(Response::Records(records)) => {
                let is_full = records.len() == usize::from(page);
                after = records.last().map(|record| record.cursor);
                all.extend(records);
                if !is_full {
                    return all;
                }
            }
            other => panic!("{other:?}"),
        }
    }
}

/// Everything a store promises while all is well.
pub(crate) async fn keeps_its_promises(store: &Store) {
    a_gift_is_one_gift(store).await;
    a_later_home_gets_what_has_no_place(store).await;
    an_order_is_used_once(store).await;
    concurrent_repeats_are_one_gift(store).await;
    what_is_kept_is_exported_in_order(store).await;
    a_broadcast_is_one_whatever_homes_it_had(store).await;
    crate::rooms::check(store).await;
}

async fn a_gift_is_one_gift(store: &Store) {
    let (first, is_repeat) = commit(store, gift("a", "c1")).await.unwrap();
    assert!(!is_repeat && first.position.is_none() && first.at_unix_ms > 0);
    assert_eq!(first.gift, gift("a", "c1"), "what comes back is what was asked for");
    let changed = Gift { count: 9, ..gift("a", "c1") };
    assert_eq!(commit(store, changed).await.unwrap(), (first.clone(), true), "the first answer");
    for other in
        [gift("b", "c1"), gift("a", "c2"), Gift { user: Id::new("u8").unwrap(), ..gift("a", "c1") }]
    {
        let (row, is_repeat) = commit(store, other).await.unwrap();
        assert!(!is_repeat && row.id > first.id);
    }
    let find = async |client_id: &str| {
        let client_id = Id::new(client_id).unwrap();
        let request = Request::Find { room: room("a"), user: Id::new("u7").unwrap(), client_id };
        store.handle(&node(), request).await
    };
    assert_eq!(
        find("c1").await,
        Ok(Response::Rows(vec![first])),
        "found without being given again"
    );
    assert_eq!(find("c8").await, Ok(Response::Rows(vec![])));
    let none = Gift { count: 0, ..gift("a", "c9") };
    assert!(matches!(commit(store, none).await, Err(Refusal::Invalid(_))));
    let sums = totals(store, Some("a")).await;
    assert_eq!((sums.rows, sums.count, sums.value, sums.duplicates), (3, 6, 30, 0));
    assert_eq!((sums.unsequenced, sums.by_gift.len()), (3, 1));
}

async fn a_later_home_gets_what_has_no_place(store: &Store) {
    let (one, _) = commit(store, gift("m", "c1")).await.unwrap();
    let (two, _) = commit(store, gift("m", "c2")).await.unwrap();
    let at = |epoch, offset| Position { epoch: Epoch(epoch), offset };
    let set_positions = |id, position| Request::SetPositions(vec![PositionUpdate { id, position }]);
    store.handle(&node(), set_positions(one.id, at(5, 40))).await.unwrap();
    assert_eq!(take_over(store, "m", 6).await, Ok(vec![two.id]));
    assert_eq!(take_over(store, "m", 6).await, Ok(vec![two.id]), "again changes nothing");
    let stale = Err(Refusal::Stale { current: Epoch(6) });
    assert_eq!(commit(store, gift("m", "c3")).await, stale, "the earlier home commits no more");
    assert_eq!(take_over(store, "m", 5).await, Err(Refusal::Stale { current: Epoch(6) }));
    let theirs = Gift { epoch: Epoch(6), ..gift("m", "c2") };
    let (row, is_repeat) = commit(store, theirs.clone()).await.unwrap();
    assert!(is_repeat && row.position.is_none());
    // Both homes give it a place; the later one's stays.
    store.handle(&node(), set_positions(two.id, at(6, 3))).await.unwrap();
    store.handle(&node(), set_positions(two.id, at(5, 41))).await.unwrap();
    assert_eq!(commit(store, theirs).await.unwrap().0.position, Some(at(6, 3)));
    assert_eq!(take_over(store, "m", 7).await, Ok(vec![]));
}

async fn an_order_is_used_once(store: &Store) {
    let with = |client_id: &str| Gift { order: Id::new("A-1").unwrap(), ..gift("o", client_id) };
    let (row, _) = commit(store, with("c1")).await.unwrap();
    assert_eq!(commit(store, with("c2")).await, Err(Refusal::OrderUsed));
    assert_eq!(commit(store, with("c1")).await.unwrap(), (row, true), "a repeat is no second use");
}

async fn concurrent_repeats_are_one_gift(store: &Store) {
    let requests = (0..40).map(|n| commit(store, gift("r", &format!("c{}", n % 4))));
    let mut ids: Vec<_> = Vec::new();
    let mut firsts = 0;
    for response in futures_util::future::join_all(requests).await {
        let (row, is_repeat) = response.unwrap();
        firsts += usize::from(!is_repeat);
        ids.push(row.id);
    }
    ids.sort_unstable();
    ids.dedup();
    assert_eq!((ids.len(), firsts), (4, 4));
    let sums = totals(store, Some("r")).await;
    assert_eq!((sums.rows, sums.duplicates), (4, 0));
}

async fn what_is_kept_is_exported_in_order(store: &Store) {
    let events: Vec<_> = (0..7).map(|n| event(EventKind(n), 1000 + u64::from(n / 3))).collect();
    store.handle(&node(), Request::StoreEvents(events)).await.unwrap();
    let filter = EventFilter { since_unix_ms: 1000, until_unix_ms: 1002, room: None };
    let seen = export(store, filter.clone(), 2).await;
    let kinds: Vec<_> = seen.iter().map(|record| record.event.kind.0).collect();
    assert_eq!(kinds, [0, 1, 2, 3, 4, 5], "up to but without the end");
    assert!(seen.iter().all(|record| record.node == Some(node())));
    let other = EventFilter { room: Some(room("x")), ..filter };
    assert!(export(store, other, 100).await.is_empty());
    let all = EventFilter { since_unix_ms: 0, until_unix_ms: u64::MAX >> 1, room: None };
    let seen = export(store, all, 3).await;
    let gifts = seen.iter().filter(|record| record.event.kind == EventKind::GIFT).count() as u64;
    // One of the seven events is of the kind that gifts have, too.
    assert_eq!(gifts, totals(store, None).await.rows + 1);
    assert!(seen.windows(2).all(|pair| pair[0].cursor < pair[1].cursor));
    let lines: Vec<_> = seen.iter().map(events::export::line).collect();
    assert!(lines.iter().any(|line| line.contains(r#""sender":{"n":"Mei"}"#)), "{}", lines[9]);
}

async fn a_broadcast_is_one_whatever_homes_it_had(store: &Store) {
    let share = |(generation, epoch), since_ms, (peak, watched_s)| {
        let share = BroadcastShare { generation, epoch, since_ms, peak, watched_s };
        let detail = Detail::new(serde_json::to_string(&share).unwrap()).unwrap();
        Event { detail, ..event(EventKind::BROADCAST, since_ms + 500) }
    };
    let shares = vec![
        share((7, 7), 5_000, (10, 60)),
        share((7, 9), 6_000, (30, 600)),
        share((12, 12), 7_000, (5, 5)),
        // Told again because the answer was lost.
        share((7, 9), 6_000, (30, 600)),
    ];
    store.handle(&node(), Request::StoreEvents(shares)).await.unwrap();
    let list = async |after, limit| {
        let filter =
            EventFilter { since_unix_ms: 5_000, until_unix_ms: 8_000, room: Some(room("e")) };
        match store.handle(&node(), Request::Broadcasts { filter, after, limit }).await {
            Ok(Response::Broadcasts(found)) => *found,
            other => panic!("{other:?}"),
        }
    };
    let all = list(None, 10).await;
    assert_eq!((all.count, all.peak, all.watched_s), (2, 30, 665), "{all:?}");
    let [first, second] = all.page.as_slice() else { panic!("{all:?}") };
    assert_eq!((first.place.since_unix_ms, first.until_unix_ms), (5_000, 6_500));
    assert_eq!((first.peak, first.watched_s, second.place.generation), (30, 660, 12));
    let page = list(None, 1).await.page;
    assert_eq!(page, all.page[..1]);
    assert_eq!(list(Some(page[0].place.clone()), 10).await.page, all.page[1..]);
    assert!(list(Some(second.place.clone()), 10).await.page.is_empty());
}

/// A gift of the same key is another one once the window is over: what `age` does to the rows is
/// to make them a window older.
pub(crate) async fn keys_are_free_after_a_day(store: &Store, age: impl AsyncFn(u64)) {
    let (first, _) = commit(store, gift("day", "c1")).await.unwrap();
    age(REPEAT_WINDOW_MS - 3_600_000).await;
    assert!(commit(store, gift("day", "c1")).await.unwrap().1, "23 hours later it is the same");
    age(3_600_000).await;
    let (second, is_repeat) = commit(store, gift("day", "c1")).await.unwrap();
    assert!(!is_repeat && second.id > first.id);
    assert_eq!(commit(store, gift("day", "c1")).await.unwrap(), (second, true));
    assert_eq!(totals(store, Some("day")).await.duplicates, 0);
}

/// One gift is dated ten days early, and a later one eight hours early: that is the earliest of the repeat window.
pub(crate) async fn slow_clocks_do_not_hide_a_repeat(store: &Store, execute: impl AsyncFn(&str)) {
    commit(store, gift("slow", "c1")).await.unwrap();
    let (first, _) = commit(store, gift("slow", "c2")).await.unwrap();
    commit(store, gift("slow", "c3")).await.unwrap();
    for (client_id, early_ms) in [("c2", 864_000_000), ("c3", 28_800_000)] {
        let update = format!("SET at_ms = at_ms - {early_ms} WHERE client_id = '{client_id}'");
        execute(&format!("UPDATE gifts {update}")).await;
        let (again, is_repeat) = commit(store, gift("slow", "c2")).await.unwrap();
        assert_eq!((again.id, is_repeat), (first.id, true), "after dating {client_id}");
    }
}
