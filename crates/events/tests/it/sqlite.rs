//! SQLite: the contract, and what goes wrong with files.

use std::path::Path;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use events::{Metrics, Store};
use prometheus::Registry;
use rusqlite::Connection;
use wire::events::{EventFilter, EventKind, Refusal, Request};

use crate::contract::{
    commit, event, export, gift, keeps_its_promises, keys_are_free_after_a_day, metrics, node,
    slow_clocks_do_not_hide_a_repeat, totals,
};

fn open(path: &Path) -> Store {
    Store::sqlite(path, Duration::ZERO, metrics()).unwrap()
}

#[tokio::test]
async fn sqlite_store_fulfils_the_contract() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("made/events.db");
    let store = open(&path);
    keeps_its_promises(&store).await;
    let before = totals(&store, None).await;
    store.close().await;
    let store = open(&path);
    assert_eq!(totals(&store, None).await, before);
    assert!(commit(&store, gift("a", "c1")).await.unwrap().1, "still the same gift");
}

#[tokio::test]
async fn repeat_of_a_gift_that_a_slow_clock_dated_is_recognised() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("events.db");
    slow_clocks_do_not_hide_a_repeat(&open(&path), async |sql| {
        Connection::open(&path).unwrap().execute(sql, []).unwrap();
    })
    .await;
}

#[tokio::test]
async fn client_id_is_reusable_after_a_day() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("events.db");
    let store = open(&path);
    keys_are_free_after_a_day(&store, async |by_ms| {
        let other = Connection::open(&path).unwrap();
        other.execute("UPDATE gifts SET at_ms = at_ms - ?1", [by_ms as i64]).unwrap();
    })
    .await;
}

#[tokio::test]
async fn gifts_are_rejected_while_the_file_is_locked() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("events.db");
    let store = open(&path);
    let (first, _) = commit(&store, gift("a", "c1")).await.unwrap();
    let other = Connection::open(&path).unwrap();
    other.execute_batch("BEGIN IMMEDIATE").unwrap();
    let refused = commit(&store, gift("a", "c2")).await.unwrap_err();
    assert!(matches!(refused, Refusal::Unavailable { retry_ms: 1.., .. }), "{refused}");
    assert_eq!(totals(&store, None).await.rows, 1, "reading does not wait");
    other.execute_batch("ROLLBACK").unwrap();
    let (second, is_repeat) = commit(&store, gift("a", "c2")).await.unwrap();
    assert!(!is_repeat && second.id > first.id);
}

#[tokio::test]
async fn retention_deletes_events_but_not_gifts() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("events.db");
    let store = open(&path);
    let old: Vec<_> = (0..200).map(|at| event(EventKind::JOIN, at)).collect();
    store.handle(&node(), Request::StoreEvents(old)).await.unwrap();
    commit(&store, gift("a", "c1")).await.unwrap();
    store.close().await;
    let other = Connection::open(&path).unwrap();
    other.execute("UPDATE gifts SET at_ms = 1", []).unwrap();
    let store = Store::sqlite(&path, Duration::from_secs(3600), metrics()).unwrap();
    let all = EventFilter { since_unix_ms: 0, until_unix_ms: 1 << 60, room: None };
    loop {
        let left = export(&store, all.clone(), 500).await;
        if left.iter().all(|record| record.event.kind == EventKind::GIFT) {
            assert_eq!(left.len(), 1);
            break;
        }
        tokio::task::yield_now().await;
    }
}

#[tokio::test]
async fn file_of_another_program_is_rejected() {
    let dir = tempfile::tempdir().unwrap();
    let error = Store::sqlite(dir.path(), Duration::ZERO, metrics()).unwrap_err();
    assert!(error.to_string().contains("is a folder"), "{error}");
    let path = dir.path().join("text");
    std::fs::write(&path, "This is not a database, however long it may be. ".repeat(50)).unwrap();
    let error = Store::sqlite(&path, Duration::ZERO, metrics()).unwrap_err();
    assert!(error.to_string().contains("not a database"), "{error}");
    let path = dir.path().join("newer.db");
    open(&path).close().await;
    let other = Connection::open(&path).unwrap();
    other.execute("UPDATE tidewater_schema SET version = 99", []).unwrap();
    let error = Store::sqlite(&path, Duration::ZERO, metrics()).unwrap_err();
    assert!(error.to_string().contains("schema 99"), "{error}");
}

#[tokio::test]
async fn full_queue_rejects_at_once() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("events.db");
    let store = open(&path);
    commit(&store, gift("a", "c0")).await.unwrap();
    let other = Connection::open(&path).unwrap();
    other.execute_batch("BEGIN IMMEDIATE").unwrap();
    // More than the queue holds while the writer waits for the lock.
    let requests = (0..6000).map(|n| commit(&store, gift("a", &format!("c{n}"))));
    let responses = futures_util::future::join_all(requests).await;
    let full = |refusal: &Refusal| refusal.to_string().contains("the request queue is full");
    let refused = responses.iter().filter(|response| response.as_ref().is_err_and(full)).count();
    assert!(refused > 800, "{refused}");
    other.execute_batch("ROLLBACK").unwrap();
    assert!(commit(&store, gift("a", "c0")).await.unwrap().1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn backup_under_traffic_can_be_restored() {
    let dir = tempfile::tempdir().unwrap();
    let (path, copy) = (dir.path().join("events.db"), dir.path().join("backup.db"));
    let store = open(&path);
    let (first, _) = commit(&store, gift("a", "first")).await.unwrap();
    let copying = tokio::task::spawn_blocking({
        let (path, copy) = (path.clone(), copy.clone());
        move || events::backup(&path, &copy)
    });
    let mut written = 0;
    while !copying.is_finished() || written == 0 {
        commit(&store, gift("a", &format!("c{written}"))).await.unwrap();
        written += 1;
    }
    let length = copying.await.unwrap().unwrap();
    assert_eq!(length, std::fs::metadata(&copy).unwrap().len());
    store.close().await;
    let again = events::backup(&path, &copy).unwrap_err().to_string();
    assert!(again.contains("already exists"), "{again}");

    // Restored as the documentation says.
    std::fs::copy(&copy, &path).unwrap();
    let restored = open(&path);
    assert_eq!(commit(&restored, gift("a", "first")).await.unwrap(), (first, true));
    let rows = totals(&restored, None).await.rows;
    assert!((1..=1 + written).contains(&rows), "{rows} of {written}");
    assert!(!commit(&restored, gift("a", "later")).await.unwrap().1);
    let nothing = events::backup(&dir.path().join("none.db"), &dir.path().join("b.db"));
    assert!(nothing.unwrap_err().to_string().contains("none.db"));
    assert!(!dir.path().join("b.db.partial").exists());
}

#[tokio::test]
async fn metrics_show_the_time_of_the_last_backup() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("events.db");
    let registry = Registry::new();
    let metrics = Metrics::register(&registry).unwrap();
    let _store = Store::sqlite(&path, Duration::ZERO, metrics).unwrap();
    let shown = || {
        let families = registry.gather();
        let name = "tidewater_events_backup_timestamp_seconds";
        let family = families.iter().find(|family| family.name() == name).unwrap();
        family.get_metric()[0].get_gauge().get_value()
    };
    assert_eq!(shown(), 0.0);
    let now = || SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs_f64();
    let before = now().floor();
    events::backup(&path, &dir.path().join("first.db")).unwrap();
    assert!((before..=now()).contains(&shown()), "{}", shown());
    events::backup(&path, &dir.path().join("second.db")).unwrap();
    let last = shown();
    events::backup(&path, &dir.path().join("second.db")).unwrap_err();
    assert_eq!(shown(), last, "a failed backup is none");
}

#[tokio::test]
async fn totals_count_rows_that_repeat_another() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("events.db");
    let store = open(&path);
    commit(&store, gift("a", "c1")).await.unwrap();
    commit(&store, gift("a", "c2")).await.unwrap();
    assert_eq!(totals(&store, None).await.duplicates, 0);
    // No writer makes such a row: the same key again, an hour later.
    let columns =
        "room, user_id, client_id, gift, count, order_id, value, region, client, address, detail,
        node, home_epoch";
    let repeat = format!(
        "INSERT INTO gifts (at_ms, reuse, {columns})
        SELECT at_ms + 3600000, 1, {columns} FROM gifts WHERE client_id = 'c1'"
    );
    Connection::open(&path).unwrap().execute(&repeat, []).unwrap();
    assert_eq!(totals(&store, None).await.duplicates, 1);
}

#[tokio::test]
async fn abandoned_totals_do_not_delay_the_next() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("events.db");
    let store = open(&path);
    commit(&store, gift("other", "c1")).await.unwrap();
    // A row of one key is compared with all earlier ones of it: minutes of work.
    let slow =
        "WITH RECURSIVE series(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM series WHERE n < 60000)
        INSERT INTO gifts (at_ms, room, user_id, client_id, reuse, gift, count, order_id, value,
            region, client, address, detail, node, home_epoch)
        SELECT n * 100000000, 'live/slow', 'u', 'c', n, 'rose', 1, '', 0, '', 0, 0, '', 'o1', 0
        FROM series";
    Connection::open(&path).unwrap().execute(slow, []).unwrap();
    let filter = EventFilter { since_unix_ms: 0, until_unix_ms: u64::MAX >> 1, room: None };
    let asking = node();
    let asked = store.handle(&asking, Request::Totals(filter));
    assert!(tokio::time::timeout(Duration::from_millis(200), asked).await.is_err());
    assert_eq!(totals(&store, Some("other")).await.rows, 1);
}
