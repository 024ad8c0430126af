//! Deletion of expired events, and the warnings about background work that fails.

use std::sync::{Arc, LazyLock, Mutex};
use std::time::Duration;

use events::{Server, Store};
use wire::events::{EventFilter, EventKind, Request};

use crate::contract::{commit, event, gift, metrics, node};
use crate::postgres::{Postgres, available, server};

const HOUR: Duration = Duration::from_secs(3600);

#[derive(Clone, Default)]
struct Log(Arc<Mutex<Vec<u8>>>);

impl std::io::Write for Log {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        self.0.lock().unwrap().write(bytes)
    }

    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}

/// The warnings of this process: SQLite writes on a thread of its own.
static LOG: LazyLock<Log> = LazyLock::new(|| {
    let log = Log::default();
    let writer = log.clone();
    let warnings = tracing_subscriber::fmt().with_max_level(tracing::Level::WARN);
    warnings.with_writer(move || writer.clone()).init();
    log
});

/// Call it before the code under test runs.
pub(crate) fn capture_warnings() {
    LazyLock::force(&LOG);
}

pub(crate) fn warnings(message: &str, cause: &str) -> usize {
    let log = String::from_utf8(LOG.0.lock().unwrap().clone()).unwrap();
    log.lines().filter(|line| line.contains(message) && line.contains(cause)).count()
}

async fn until(condition: impl AsyncFn() -> bool) {
    let holds = async {
        while !condition().await {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(Duration::from_secs(30), holds).await.unwrap();
}

/// Waits for the warning, and checks that the store still takes gifts and does not repeat it.
async fn warns_once(store: &Store, message: &str, cause: &str) {
    until(async || warnings(message, cause) > 0).await;
    available(store).await;
    for client_id in ["c1", "c2", "c3"] {
        commit(store, gift("a", client_id)).await.unwrap();
    }
    assert_eq!(warnings(message, cause), 1);
}

async fn store_expired_event(store: Store) {
    store.handle(&node(), Request::StoreEvents(vec![event(EventKind::JOIN, 1)])).await.unwrap();
    store.close().await;
}

async fn sqlite_after(dir: &tempfile::TempDir, sql: &str) -> Store {
    capture_warnings();
    let path = dir.path().join("events.db");
    store_expired_event(Store::sqlite(&path, Duration::ZERO, metrics()).unwrap()).await;
    rusqlite::Connection::open(&path).unwrap().execute_batch(sql).unwrap();
    Store::sqlite(&path, HOUR, metrics()).unwrap()
}

async fn postgres_after(postgres: &Postgres, sql: &str) -> Store {
    capture_warnings();
    store_expired_event(postgres.store().await).await;
    postgres.execute(sql).await;
    Store::postgres(Server::new(&postgres.url(), None).unwrap(), HOUR, metrics()).unwrap()
}

/// A trigger that runs a statement whenever events are deleted.
fn on_delete(statement: &str) -> String {
    format!(
        "CREATE FUNCTION obstacle() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN {statement}; END $$;
         CREATE TRIGGER obstacle BEFORE DELETE ON events FOR EACH ROW EXECUTE FUNCTION obstacle()"
    )
}

#[tokio::test]
async fn sqlite_warns_about_a_failed_deletion() {
    let dir = tempfile::tempdir().unwrap();
    let trigger = "CREATE TRIGGER keep BEFORE DELETE ON events BEGIN SELECT RAISE(ABORT, 'kept in file'); END";
    let store = sqlite_after(&dir, trigger).await;
    warns_once(&store, "cannot delete expired events", "kept in file").await;
}

#[tokio::test]
async fn sqlite_warns_about_a_backlog_that_cannot_be_summed() {
    let dir = tempfile::tempdir().unwrap();
    let store = sqlite_after(&dir, "DROP TABLE gift_backlog").await;
    until(async || warnings("cannot sum stored gifts", "no such table: gift_backlog") > 0).await;
    store.close().await;
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn postgres_deletes_expired_events_once_connected() {
    let postgres = server();
    let store = postgres_after(&postgres, "").await;
    let filter = EventFilter { since_unix_ms: 0, until_unix_ms: 2, room: None };
    let request = Request::Export { filter, after: None, limit: 1 };
    let none = Ok(wire::events::Response::Records(Vec::new()));
    until(async || store.handle(&node(), request.clone()).await == none).await;
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn postgres_warns_about_a_failed_deletion() {
    let postgres = server();
    let store = postgres_after(&postgres, &on_delete("RAISE 'kept on server'")).await;
    warns_once(&store, "cannot delete expired events", "kept on server").await;
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn postgres_warns_about_a_deletion_that_times_out() {
    let postgres = server();
    let store = postgres_after(&postgres, &on_delete("PERFORM pg_sleep(600)")).await;
    warns_once(&store, "cannot delete expired events", "statement timeout").await;
}
