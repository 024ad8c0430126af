//! Counters, history and orders, which both stores keep alike.

use events::Store;
use serde_json::json;
use wire::events::{
    Adder, Addition, CounterChange, CounterRules, Detail, Event, EventKind, Gift, Id, Name,
    Request, Response,
};
use wire::room::{Code, Item};

use crate::contract::{commit, event, gift, node, room};

pub(crate) async fn check(store: &Store) {
    counters(store).await;
    history(store).await;
    deletions_before_their_messages(store).await;
    orders(store).await;
}

async fn ask(store: &Store, request: Request) -> Response {
    store.handle(&node(), request).await.unwrap()
}

async fn counters(store: &Store) {
    let change =
        async |change| match ask(store, Request::Counters { room: room("c"), change }).await {
            Response::Counters(found) => {
                Vec::from_iter(found.results.into_iter().map(|r| r.map_err(|refusal| refusal.code)))
            }
            other => panic!("{other:?}"),
        };
    let set = |rules| CounterChange::Set { name: "poll".into(), rules };
    let options = vec!["a".into(), "b".into()];
    let rules =
        CounterRules { open_to: Adder::Members, once: true, max: Some(2), options, ttl_s: 600 };
    let vote = |user, option: &str| Addition {
        name: "poll".into(),
        user: Id::clip(user),
        client_id: Id::clip(option),
        by: Adder::Members,
        option: option.into(),
        amount: 1,
    };
    assert_eq!(change(set(Some(rules.clone()))).await, [Ok(0)]);
    let (votes, expected): (Vec<_>, Vec<_>) = [
        (vote("u1", "a"), Ok(1)),
        (vote("u1", "a"), Ok(1)),
        (vote("u1", "b"), Err(Code::Duplicate)),
        (vote("u4", "c"), Err(Code::BadRequest)),
        (Addition { amount: 2, ..vote("u4", "a") }, Err(Code::BadRequest)),
        (Addition { by: Adder::Guests, ..vote("u4", "a") }, Err(Code::Unauthorised)),
        (Addition { by: Adder::Api, amount: -2, ..vote("u4", "a") }, Err(Code::Exhausted)),
        (vote("u2", "b"), Ok(2)),
        (vote("u3", "b"), Err(Code::Exhausted)),
    ]
    .into_iter()
    .unzip();
    for _ in 0..2 {
        assert_eq!(change(CounterChange::Add(votes.clone())).await, expected);
    }
    let page =
        Request::CounterEntries { room: room("c"), name: Name::clip("poll"), after: 1, limit: 9 };
    let Response::CounterEntries(entries) = ask(store, page).await else { panic!() };
    assert_eq!(Vec::from_iter(entries.iter().map(|e| (&*e.user, e.value))), [("u2", 2)]);
    let again = || CounterChange::Add(vec![vote("u2", "a")]);
    change(set(None)).await;
    assert_eq!(change(again()).await, [Err(Code::UnknownCounter)]);
    change(set(Some(rules))).await;
    assert_eq!(change(again()).await, [Ok(1)], "a new counter has no entries");

    change(CounterChange::Add(vec![vote("leaves", "b")])).await;
    ask(store, Request::Erase(Id::clip("leaves"))).await;
    let page =
        Request::CounterEntries { room: room("c"), name: Name::clip("poll"), after: 0, limit: 9 };
    let Response::CounterEntries(entries) = ask(store, page).await else { panic!() };
    assert_eq!(
        Vec::from_iter(entries.iter().map(|e| (&*e.user, e.value))),
        [("u2", 1), ("~erased", 2)]
    );
}

async fn history(store: &Store) {
    let of = |kind, user, detail: serde_json::Value| Event {
        room: Some(room("h")),
        user: Id::clip(user),
        detail: Detail::clip(&detail.to_string()),
        ..event(kind, 1 << 42)
    };
    let said =
        |o, user| of(EventKind::CHAT, user, json!({"id": format!("m{o}"), "o": o, "text": "x"}));
    let act = |action, target| {
        of(EventKind::MODERATION, "m", json!({"action": action, "target": target}))
    };
    let mut all = Vec::from_iter([1, 2, 3, 4, 4].map(|o| said(o, "a")));
    all.extend([said(5, "b"), act("delete", "m2 \0"), act("clear", "b")]);
    ask(store, Request::StoreEvents(all)).await;
    let mut before = None;
    for ids in [&["m3", "m4"][..], &["m1"]] {
        let Response::History(page) =
            ask(store, Request::History { room: room("h"), before, limit: 2 }).await
        else {
            panic!()
        };
        assert_eq!(
            Vec::from_iter(page.items.iter().map(|i| Item::decode_shared(i).unwrap().id)),
            ids
        );
        before = page.next;
    }
    assert_eq!(before, None);
}

async fn deletions_before_their_messages(store: &Store) {
    let an_hour_ago = base::clock::unix_ms() - 3_700_000;
    let of = |kind, at, user, detail: serde_json::Value| Event {
        room: Some(room("late")),
        user: Id::clip(user),
        detail: Detail::clip(&detail.to_string()),
        ..event(kind, an_hour_ago + at)
    };
    let said =
        |o, user| of(EventKind::CHAT, o, user, json!({"id": format!("m{o}"), "o": o, "text": "x"}));
    let act = |action, target| {
        of(EventKind::MODERATION, 4, "m", json!({"action": action, "target": target}))
    };
    ask(store, Request::StoreEvents(vec![act("delete", "m1"), act("clear", "b")])).await;
    let messages = vec![said(1, "a"), said(2, "a"), said(3, "b"), said(5, "b")];
    ask(store, Request::StoreEvents(messages)).await;
    // A new home stores what it has inherited.
    ask(store, Request::StoreEvents(vec![said(2, "a"), said(5, "b")])).await;
    let filter = wire::events::EventFilter { room: Some(room("late")), ..crate::cluster::all() };
    let all = ask(store, Request::Export { filter, after: None, limit: 99 }).await;
    assert!(matches!(&all, Response::Records(records) if records.len() == 6), "{all:?}");
    let page = ask(store, Request::History { room: room("late"), before: None, limit: 9 }).await;
    let Response::History(page) = page else { panic!("{page:?}") };
    let ids = page.items.iter().map(|item| Item::decode_shared(item).unwrap().id);
    assert_eq!(Vec::from_iter(ids), ["m2", "m5"]);
}

async fn orders(store: &Store) {
    commit(store, Gift { order: Id::clip("find-1"), ..gift("find", "c") }).await.unwrap();
    for (order, count) in [("find-1", 1), ("find-2", 0), ("", 0)] {
        let found = ask(store, Request::Order(Id::clip(order))).await;
        assert!(matches!(&found, Response::Records(all) if all.len() == count), "{found:?}");
    }
}
