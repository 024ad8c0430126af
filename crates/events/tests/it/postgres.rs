//! PostgreSQL: a real server of the test's own, the contract, and what happens while it is away.

use std::os::unix::fs::chown;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use events::{Server, Store};
use wire::events::{EventKind, Refusal, Request};

use crate::contract::{
    commit, event, gift, keeps_its_promises, keys_are_free_after_a_day, metrics, node,
    slow_clocks_do_not_hide_a_repeat, take_over, totals,
};

/// The user `nobody`, which runs the server when the tests run as root: PostgreSQL refuses root.
pub(crate) const NOBODY: u32 = 65534;

/// A PostgreSQL server in a folder of its own, on a Unix socket.
pub(crate) struct Postgres {
    pub(crate) dir: tempfile::TempDir,
    pub(crate) bin: PathBuf,
    child: Child,
}

pub(crate) fn server() -> Postgres {
    let bin = testkit::tool::postgres_bin().unwrap();
    let dir = tempfile::Builder::new().prefix("tide-pg-").tempdir_in("/tmp").unwrap();
    if is_root() {
        chown(dir.path(), Some(NOBODY), Some(NOBODY)).unwrap();
    }
    let made = program(&bin, "initdb", dir.path())
        .args(["--no-sync", "--auth=trust", "--username=tide", "--encoding=UTF8", "--locale=C"])
        .arg("--pgdata")
        .arg(dir.path().join("data"))
        .output()
        .unwrap();
    assert!(made.status.success(), "{}", String::from_utf8_lossy(&made.stderr));
    let child = start(&bin, dir.path());
    Postgres { dir, bin, child }
}

pub(crate) fn is_root() -> bool {
    std::os::unix::fs::MetadataExt::uid(&std::fs::metadata("/proc/self").unwrap()) == 0
}

pub(crate) fn program(bin: &Path, name: &str, dir: &Path) -> Command {
    let mut command = Command::new(bin.join(name));
    command.current_dir(dir).stdin(Stdio::null()).env_remove("PGDATA");
    if is_root() {
        command.uid(NOBODY).gid(NOBODY);
    }
    command
}

pub(crate) fn start(bin: &Path, dir: &Path) -> Child {
    program(bin, "postgres", dir)
        .arg("-D")
        .arg(dir.join("data"))
        .arg("-k")
        .arg(dir)
        .args(["-c", "listen_addresses=", "-c", "fsync=off", "-c", "max_connections=80"])
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn()
        .unwrap()
}

impl Postgres {
    pub(crate) fn url(&self) -> String {
        format!("postgres://tide@{}/postgres", host(self.dir.path()))
    }

    /// A store whose connection is up.
    pub(crate) async fn store(&self) -> Store {
        open(&self.url(), None).await
    }

    pub(crate) async fn execute(&self, sql: &str) {
        let connecting = tokio_postgres::connect(&self.url(), tokio_postgres::NoTls).await;
        let (client, connection) = connecting.unwrap();
        let driver = tokio::spawn(connection);
        client.batch_execute(sql).await.unwrap();
        drop(client);
        driver.await.unwrap().unwrap();
    }

    /// Ends every process of the server at once, without a checkpoint: it recovers as from a crash.
    /// (SIGKILL would leave its other processes behind for a while, and they would keep the next one from starting.)
    pub(crate) fn quit(&mut self) {
        let pid = self.child.id().to_string();
        let killed = Command::new("kill").args(["-QUIT", &pid]).status();
        if killed.is_ok_and(|status| status.success()) {
            let _ = self.child.wait();
        }
    }

    fn restart(&mut self) {
        self.child = start(&self.bin, self.dir.path());
    }
}

impl Drop for Postgres {
    fn drop(&mut self) {
        self.quit();
    }
}

/// A folder with a socket, as the host of a URL.
pub(crate) fn host(dir: &Path) -> String {
    dir.display().to_string().replace('/', "%2F")
}

/// A store at `url` whose connection is up.
pub(crate) async fn open(url: &str, ca: Option<&Path>) -> Store {
    let server = Server::new(url, ca).unwrap();
    let store = Store::postgres(server, Duration::ZERO, metrics()).unwrap();
    available(&store).await;
    store
}

/// Waits until the store takes something.
pub(crate) async fn available(store: &Store) {
    for _ in 0..600 {
        let event = event(EventKind::AUDIT, 1);
        if store.handle(&node(), Request::StoreEvents(vec![event])).await.is_ok() {
            return;
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    panic!("the store does not become available");
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn postgres_store_fulfils_the_contract() {
    let postgres = server();
    let store = postgres.store().await;
    postgres.execute("DELETE FROM events").await;
    keeps_its_promises(&store).await;
    keys_are_free_after_a_day(&store, async |by_ms| {
        postgres.execute(&format!("UPDATE gifts SET at_ms = at_ms - {by_ms}")).await;
    })
    .await;
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn nodes_sharing_a_database_store_a_gift_once() {
    let postgres = server();
    let (one, two) = tokio::join!(postgres.store(), postgres.store());
    let requests = (0..400).map(async |n| {
        let client_id = format!("c{}", (n * 7) % 100);
        let store = if n % 2 == 0 { &one } else { &two };
        commit(store, gift("two", &client_id)).await
    });
    let mut ids = std::collections::BTreeSet::new();
    for response in futures_util::future::join_all(requests).await {
        ids.insert(response.unwrap().0.id);
    }
    assert_eq!(ids.len(), 100);
    let sums = totals(&one, Some("two")).await;
    assert_eq!((sums.rows, sums.duplicates), (100, 0));
    assert_eq!(take_over(&two, "two", 9).await.unwrap().len(), 100);
    assert!(matches!(commit(&one, gift("two", "late")).await, Err(Refusal::Stale { .. })));
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn gifts_are_rejected_during_a_server_outage() {
    let mut postgres = server();
    let store = postgres.store().await;
    let (first, _) = commit(&store, gift("a", "c1")).await.unwrap();
    postgres.quit();
    let refused = commit(&store, gift("a", "c2")).await.unwrap_err();
    assert!(matches!(refused, Refusal::Unavailable { retry_ms: 1.., .. }), "{refused}");
    postgres.restart();
    available(&store).await;
    assert_eq!(commit(&store, gift("a", "c1")).await.unwrap(), (first, true));
    assert!(!commit(&store, gift("a", "c2")).await.unwrap().1);
    store.close().await;
}

#[tokio::test]
async fn invalid_url_is_rejected_without_its_password() {
    for (url, why) in [
        ("postgres://u:hush@h/d?channel_binding=require", "needs sslmode=require"),
        ("postgres://u:hush@a,b,c/d?hostaddr=::1,::1", "one for each host"),
        ("postgres://u:hush@h/d?colour=red", "colour"),
        ("postgres:///d", "no host is specified"),
    ] {
        let error = Server::new(url, None).unwrap_err().to_string();
        assert!(error.contains(why) && !error.contains("hush"), "{error}");
    }
    let missing = Server::new("postgres://u@h/d", Some(Path::new("/none.pem"))).unwrap_err();
    assert!(missing.to_string().starts_with("/none.pem"), "{missing}");
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn postgres_recognises_the_repeat_of_a_gift_that_a_slow_clock_dated() {
    let postgres = server();
    let store = postgres.store().await;
    slow_clocks_do_not_hide_a_repeat(&store, async |sql| postgres.execute(sql).await).await;
}
