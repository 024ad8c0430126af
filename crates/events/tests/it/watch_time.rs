//! Watch time of a protocol that this build has no constant for, in both stores and across a rollback.

use std::time::Duration;

use events::Store;
use rusqlite::Connection;
use serde_json::json;
use wire::audience::Protocol;
use wire::events::{Detail, Event, EventFilter, EventKind, MINUTE_MS, Request, Response};

use crate::analytics::ask;
use crate::contract::{event, metrics, room};
use crate::postgres;

/// What a released build does to the minute that [`watch`] begins with.
const RELEASED_WRITE: &str = "UPDATE room_minutes SET flv_ms = flv_ms + 1 WHERE at_ms = 0";

/// Stores 500 ms over FLV and 70 ms over protocol 9.
pub(crate) async fn watch(store: &Store, at_ms: u64) {
    let detail = Detail::clip(&json!({"flv_ms": 500, "protocols": [[9, 70]]}).to_string());
    ask(store, Request::StoreEvents(vec![Event { detail, ..event(EventKind::STATS, at_ms) }]))
        .await;
}

/// Milliseconds over FLV and protocol 9: of the first minute of a page, and of all minutes.
async fn watched(store: &Store, after: Option<u64>) -> [(u64, u64); 2] {
    let filter = EventFilter { since_unix_ms: 0, until_unix_ms: u64::MAX, room: Some(room("e")) };
    let request = Request::StatsByProtocol { filter, after, limit: 1 };
    let Response::StatsByProtocol(stats, rows) = ask(store, request).await else { panic!() };
    assert!(rows.iter().all(|row| row.protocol == Protocol(9)), "{rows:?}");
    let stats = stats.with_rows(&rows);
    [stats.minutes.first().map(|minute| minute.1).unwrap_or_default(), stats.totals]
        .map(|counts| (counts.flv_ms, counts.watched_ms() - counts.flv_ms))
}

async fn fill(store: &Store) {
    for at_ms in [0, 1, MINUTE_MS] {
        watch(store, at_ms).await;
    }
    assert_eq!(watched(store, None).await, [(1000, 140), (1500, 210)]);
    assert_eq!(watched(store, Some(0)).await, [(500, 70), (1500, 210)]);
}

#[tokio::test]
async fn sqlite_keeps_the_watch_time_of_any_protocol() {
    let dir = tempfile::tempdir().unwrap();
    let [path, copy] = ["events.db", "copy.db"].map(|name| dir.path().join(name));
    let open = |path| Store::sqlite(path, Duration::ZERO, metrics()).unwrap();
    open(&path).close().await;
    let released = Connection::open(&path).unwrap();
    released.execute("DROP TABLE room_watch_time", []).unwrap();

    let store = open(&path);
    fill(&store).await;
    store.close().await;
    let version = released.query_row("SELECT version FROM tidewater_schema", [], |row| row.get(0));
    assert_eq!(version, Ok(5), "released builds refuse a later one");
    released.execute(RELEASED_WRITE, []).unwrap();
    events::backup(&path, &copy).unwrap();
    assert_eq!(watched(&open(&copy), None).await, [(1001, 140), (1501, 210)]);

    let store = Store::sqlite(&path, Duration::from_secs(3600), metrics()).unwrap();
    let pruned = async { while watched(&store, None).await != [(0, 0); 2] {} };
    tokio::time::timeout(Duration::from_secs(20), pruned).await.unwrap();
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn postgres_keeps_the_watch_time_of_any_protocol() {
    let server = postgres::server();
    server.store().await.close().await;
    server.execute("DROP TABLE room_watch_time").await;
    fill(&server.store().await).await;
    server.execute(RELEASED_WRITE).await;
    assert_eq!(watched(&server.store().await, None).await, [(1001, 140), (1501, 210)]);
}
