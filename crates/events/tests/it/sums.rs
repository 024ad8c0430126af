//! Totals are what the ledger's rows add up to: for any span and room, in a store of schema 2, while its gifts are
//! added up, after a kill in the middle of that, and with gifts that came since.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use events::Store;
use proptest::collection::{SizeRange, vec};
use proptest::prelude::*;
use proptest::strategy::ValueTree as _;
use proptest::test_runner::{Config, TestRunner};
use rusqlite::Connection;
use wire::events::{
    EventFilter, EventKind, GiftTotal, Name, REPEAT_WINDOW_MS, Record, Request, Response, Totals,
};

use crate::contract::{commit, export, gift, metrics, node, room};
use crate::postgres::server;

const SCHEMA_2: &str = include_str!("schema-2.sql");
/// Gifts are added up in blocks of so many ids.
const BLOCK: usize = 65_536;
const DAY_MS: u64 = 24 * 3_600_000;
const FILE: &str = "TIDEWATER_TEST_OLD_STORE";

/// A gift of a store of schema 2.
#[derive(Debug, Clone)]
struct Old {
    block: usize,
    at_ms: u64,
    room: u8,
    user: u8,
    gift: u8,
    count: u8,
    value: i64,
    has_place: bool,
}

/// Gifts of a few blocks, one a day, with clocks that were wrong now and then.
fn gifts(count: impl Into<SizeRange>) -> impl Strategy<Value = Vec<Old>> {
    let value = prop_oneof![0..1000_i64, Just(i64::MAX)];
    let at_ms = (0..6_usize, 0..DAY_MS, prop_oneof![9 => Just(0), 1 => 0..6 * DAY_MS]);
    let columns = (at_ms, 0..3_u8, 0..9_u8, 0..4_u8, 1..9_u8, value, any::<bool>());
    let gift =
        columns.prop_map(|((block, ms, wrong), room, user, gift, count, value, has_place)| {
            let at_ms = block as u64 * DAY_MS + ms + wrong;
            Old { block, at_ms, room, user, gift, count, value, has_place }
        });
    vec(gift, count).prop_map(|mut gifts| {
        gifts.sort_by_key(|gift| gift.block);
        gifts
    })
}

fn spans() -> impl Strategy<Value = EventFilter> {
    let since = prop_oneof![Just(0), 0..7 * DAY_MS];
    let until = prop_oneof![Just(u64::MAX >> 1), 0..7 * DAY_MS];
    (since, until, proptest::option::of(0..3_u8)).prop_map(|(since, until, name)| EventFilter {
        since_unix_ms: since,
        until_unix_ms: until,
        room: name.map(|name| room(&format!("r{name}"))),
    })
}

/// SQL that stores the gifts; all of a user have one client id. Ids are those at the beginning of even blocks and at
/// the end of odd ones.
fn inserted(gifts: &[Old], overriding: &str) -> String {
    let values = gifts.iter().enumerate().map(|(reuse, gift)| {
        let Old { block, at_ms, room, user, gift, count, value, has_place } = gift;
        let offset = match block {
            0 => 1,
            block if block % 2 == 0 => 0,
            _ => BLOCK - gifts.len(),
        };
        let id = block * BLOCK + offset + reuse;
        let place = if *has_place { "5, 1" } else { "NULL, NULL" };
        format!(
            "({id}, {at_ms}, 'live/r{room}', 'u{user}', 'c', {reuse}, 'g{gift}', {count}, '', {value}, \
             'eu', 0, 0, '', 'o1', 5, {place})"
        )
    });
    format!(
        "INSERT INTO gifts (id, at_ms, room, user_id, client_id, reuse, gift, count, order_id, value, \
         region, client, address, detail, node, asked_epoch, epoch, pos) {overriding} VALUES {}",
        values.collect::<Vec<_>>().join(", ")
    )
}

async fn sums(store: &Store, filter: &EventFilter) -> Totals {
    match store.handle(&node(), Request::Totals(filter.clone())).await {
        Ok(Response::Totals(totals)) => *totals,
        other => panic!("{other:?}"),
    }
}

async fn ledger(store: &Store) -> Vec<Record> {
    let all = EventFilter { since_unix_ms: 0, until_unix_ms: u64::MAX >> 1, room: None };
    let mut records = export(store, all, 500).await;
    records.retain(|record| record.event.kind == EventKind::GIFT);
    records
}

/// Sums of a span by its rows.
fn scanned(ledger: &[Record], filter: &EventFilter) -> Totals {
    let detail = |record: &Record| -> serde_json::Value {
        serde_json::from_str(record.event.detail.as_str()).unwrap()
    };
    let key = |record: &Record| {
        (record.event.room.clone(), record.event.user.clone(), detail(record)["client_id"].clone())
    };
    let mut totals = Totals::default();
    let mut by_gift: BTreeMap<String, [u128; 3]> = BTreeMap::new();
    for record in ledger {
        let at_ms = record.event.at_unix_ms;
        let is_in = (filter.since_unix_ms..filter.until_unix_ms).contains(&at_ms);
        if !is_in
            || filter.room.as_ref().is_some_and(|room| record.event.room.as_ref() != Some(room))
        {
            continue;
        }
        let detail = detail(record);
        let number = |name: &str| u128::from(detail[name].as_u64().unwrap());
        let sum = by_gift.entry(detail["gift"].as_str().unwrap().to_owned()).or_default();
        for (sum, more) in sum.iter_mut().zip([1, number("count"), number("value")]) {
            *sum += more;
        }
        totals.unsequenced += u64::from(detail.get("offset").is_none());
        let repeats = |other: &Record| {
            other.cursor.id < record.cursor.id
                && at_ms < other.event.at_unix_ms + REPEAT_WINDOW_MS
                && key(other) == key(record)
        };
        totals.duplicates += u64::from(ledger.iter().any(repeats));
    }
    let shown = |number: u128| u64::try_from(number).unwrap_or(u64::MAX);
    let all = |at: usize| shown(by_gift.values().map(|sum| sum[at]).sum());
    (totals.rows, totals.count, totals.value) = (all(0), all(1), all(2));
    let mut by_gift: Vec<_> = by_gift.into_iter().collect();
    by_gift.sort_by_key(|(_, sum)| std::cmp::Reverse(sum[2]));
    let total = |(gift, [rows, count, value]): (String, [u128; 3])| GiftTotal {
        gift: Name::new(gift).unwrap(),
        rows: shown(rows),
        count: shown(count),
        value: shown(value),
    };
    totals.by_gift = by_gift.into_iter().map(total).collect();
    totals
}

async fn agree(store: &Store, spans: &[EventFilter]) {
    let ledger = ledger(store).await;
    for filter in spans {
        assert_eq!(sums(store, filter).await, scanned(&ledger, filter), "{filter:?}");
    }
}

/// Blocks of the old store without sums, and its gifts that are in sums.
fn backlog(path: &Path) -> rusqlite::Result<(i64, i64)> {
    let sql = "SELECT (SELECT COUNT(*) FROM gift_blocks WHERE first_ms = -1), summed_id FROM gift_backlog";
    Connection::open(path)?.query_row(sql, [], |row| Ok((row.get(0)?, row.get(1)?)))
}

async fn summed(path: &Path) {
    while backlog(path).unwrap().0 > 0 {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
}

#[test]
fn totals_equal_a_full_scan() {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let cases = (gifts(1..60), vec(spans(), 12));
    let mut runner =
        TestRunner::new(Config { cases: 24, failure_persistence: None, ..Config::default() });
    let run = |(gifts, spans): (Vec<Old>, Vec<EventFilter>)| {
        runtime.block_on(async {
            let dir = tempfile::tempdir().unwrap();
            let path = dir.path().join("events.db");
            let old = Connection::open(&path).unwrap();
            old.execute_batch(&SCHEMA_2.replace("{serial}", "INTEGER PRIMARY KEY AUTOINCREMENT"))
                .unwrap();
            old.execute_batch(&inserted(&gifts, "")).unwrap();
            let store = Store::sqlite(&path, Duration::ZERO, metrics()).unwrap();
            for client_id in ["c1", "c2", "c1"] {
                commit(&store, gift("r0", client_id)).await.unwrap();
            }
            agree(&store, &spans).await;
            summed(&path).await;
            agree(&store, &spans).await;
            store.close().await;
        });
        Ok(())
    };
    runner.run(&cases, run).unwrap();
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn totals_in_postgresql_equal_a_full_scan() {
    let postgres = server();
    let mut runner = TestRunner::default();
    let cases = (gifts(200), vec(spans(), 30)).new_tree(&mut runner).unwrap();
    let (gifts, spans) = cases.current();
    while tokio_postgres::connect(&postgres.url(), tokio_postgres::NoTls).await.is_err() {
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    let serial = "BIGINT GENERATED ALWAYS AS IDENTITY PRIMARY KEY";
    postgres.execute(&SCHEMA_2.replace("{serial}", serial)).await;
    postgres.execute(&inserted(&gifts, "OVERRIDING SYSTEM VALUE")).await;
    postgres.execute("SELECT setval('gifts_id_seq', MAX(id)) FROM gifts").await;
    let (one, two) = tokio::join!(postgres.store(), postgres.store());
    // Again in other transactions, which changes nothing.
    for _ in 0..2 {
        let requests = (0..60).map(async |n| {
            let store = if n % 2 == 0 { &one } else { &two };
            commit(store, gift("r0", &format!("c{}", n % 40))).await
        });
        for response in futures_util::future::join_all(requests).await {
            response.unwrap();
        }
    }
    agree(&one, &spans).await;
    let wait = "DO $$ BEGIN WHILE EXISTS (SELECT 1 FROM gift_blocks WHERE first_ms = -1)
        LOOP PERFORM pg_sleep(0.01); END LOOP; END $$";
    postgres.execute(wait).await;
    agree(&two, &spans).await;
}

/// The child: opens the store until it is killed.
#[test]
#[ignore = "child process"]
fn child() {
    let Ok(path) = std::env::var(FILE) else { return };
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let _within = runtime.enter();
    let _store = Store::sqlite(path.as_ref(), Duration::ZERO, metrics()).unwrap();
    loop {
        std::thread::park();
    }
}

#[tokio::test]
async fn kill_during_summing_loses_no_gift() {
    let dir = tempfile::tempdir().unwrap();
    let old = dir.path().join("old.db");
    let connection = Connection::open(&old).unwrap();
    connection
        .execute_batch(&SCHEMA_2.replace("{serial}", "INTEGER PRIMARY KEY AUTOINCREMENT"))
        .unwrap();
    let many = "WITH RECURSIVE s(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM s WHERE n < 60000)
        INSERT INTO gifts (id, at_ms, room, user_id, client_id, reuse, gift, count, order_id, value,
            region, client, address, detail, node, asked_epoch)
        SELECT n + 30000, n * 9000, 'live/a', 'u', n, 0, 'rose', 2, '', 3, '', 0, 0, '', 'o1', 0 FROM s";
    connection.execute(many, []).unwrap();
    drop(connection);
    let path = dir.path().join("events.db");
    // Again if all are summed before the kill.
    loop {
        let _ = std::fs::remove_file(dir.path().join("events.db-wal"));
        std::fs::copy(&old, &path).unwrap();
        let mut child = Command::new(std::env::current_exe().unwrap())
            .args(["--exact", "sums::child", "--ignored"])
            .env(FILE, &path)
            .spawn()
            .unwrap();
        while !backlog(&path).is_ok_and(|(_, summed)| summed > 0) {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        child.kill().unwrap();
        child.wait().unwrap();
        if backlog(&path).unwrap().0 > 0 {
            break;
        }
    }
    let store = Store::sqlite(&path, Duration::ZERO, metrics()).unwrap();
    let filter = EventFilter { since_unix_ms: 9000, until_unix_ms: u64::MAX >> 1, room: None };
    let found = async || {
        let Totals { rows, count, value, .. } = sums(&store, &filter).await;
        (rows, count, value)
    };
    assert_eq!(found().await, (60_000, 120_000, 180_000));
    summed(&path).await;
    assert_eq!(found().await, (60_000, 120_000, 180_000));
}
