//! A node that freezes while it writes to PostgreSQL: a proxy stops relaying its bytes and keeps its connection open.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use events::Store;
use futures_util::future::join_all;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio_util::task::AbortOnDropHandle;
use wire::events::{Gift, Id, Refusal};

use crate::contract::{commit, gift, totals};
use crate::deployments::pooler;
use crate::postgres::{Postgres, host, open, server};

struct Proxy {
    dir: tempfile::TempDir,
    /// Bytes that still reach the server.
    budget: Arc<AtomicUsize>,
    is_frozen: watch::Receiver<bool>,
    _task: AbortOnDropHandle<()>,
}

impl Proxy {
    fn new(server: PathBuf) -> Self {
        let (dir, budget) =
            (tempfile::tempdir_in("/tmp").unwrap(), Arc::new(AtomicUsize::new(usize::MAX)));
        let listener = UnixListener::bind(dir.path().join(".s.PGSQL.5432")).unwrap();
        let ((frozen, is_frozen), left) = (watch::channel(false), Arc::clone(&budget));
        let task = tokio::spawn(async move {
            let mut relays = JoinSet::new();
            while let Ok((client, _)) = listener.accept().await {
                relays.spawn(relay(client, server.clone(), Arc::clone(&left), frozen.clone()));
            }
        });
        Self { dir, budget, is_frozen, _task: AbortOnDropHandle::new(task) }
    }

    async fn store(&self, database: &str) -> Store {
        open(&format!("postgres://tide@{}/{database}?sslmode=disable", host(self.dir.path())), None)
            .await
    }
}

async fn relay(
    mut client: UnixStream,
    server: PathBuf,
    budget: Arc<AtomicUsize>,
    frozen: watch::Sender<bool>,
) -> std::io::Result<()> {
    let mut server = UnixStream::connect(server).await?;
    let (mut request, mut response) = ([0; 4096], [0; 4096]);
    while budget.load(Relaxed) > 0 {
        tokio::select! {
            read = client.read(&mut request) => {
                let length = std::num::NonZero::new(read?).ok_or(std::io::ErrorKind::UnexpectedEof)?.get();
                let length = length.min(budget.load(Relaxed));
                budget.fetch_sub(length, Relaxed);
                server.write_all(&request[..length]).await?;
            }
            read = server.read(&mut response) => match read? {
                0 => return Ok(()),
                length => client.write_all(&response[..length]).await?,
            },
        }
    }
    frozen.send_replace(true);
    std::future::pending().await
}

fn paid(client_id: &str, order: &str) -> Gift {
    Gift { order: Id::new(order).unwrap(), ..gift("a", client_id) }
}

/// Freezes a node after a share of the bytes of a gift, and has another node take the same gift.
async fn freeze_at(postgres: &Postgres, port: u16, case: usize, cases: usize) {
    let database = format!("d{port}_{case}");
    postgres.execute(&format!("CREATE DATABASE {database}")).await;
    let healthy =
        open(&format!("postgres://tide@{}:{port}/{database}", host(postgres.dir.path())), None)
            .await;
    let mut proxy = Proxy::new(postgres.dir.path().join(format!(".s.PGSQL.{port}")));
    let frozen = proxy.store(&database).await;
    // The least of several, because a ping may fall into one.
    let mut bytes = usize::MAX;
    for number in 0..3 {
        let before = proxy.budget.load(Relaxed);
        commit(&frozen, paid(&format!("w{number}"), &format!("W-{number}"))).await.unwrap();
        bytes = bytes.min(before - proxy.budget.load(Relaxed));
    }
    // The last case ends just before the 12 bytes of COMMIT.
    proxy.budget.store((bytes - 12) * case / cases, Relaxed);
    let _stuck =
        AbortOnDropHandle::new(tokio::spawn(
            async move { commit(&frozen, paid("c1", "A-1")).await },
        ));
    proxy.is_frozen.wait_for(|is_frozen| *is_frozen).await.unwrap();
    let mut refusals = Vec::new();
    while let Err(refusal) = commit(&healthy, paid("c1", "A-1")).await {
        refusals.push(refusal);
        assert!(refusals.len() < 3, "case {case}: {refusals:?}");
    }
    assert_eq!(commit(&healthy, paid("c2", "A-1")).await, Err(Refusal::OrderUsed));
    assert_eq!(totals(&healthy, Some("a")).await.rows, 4, "case {case}");
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn postgres_takes_gifts_wherever_another_node_freezes() {
    let postgres = server();
    postgres.store().await.close().await;
    join_all((1..=12).map(|case| freeze_at(&postgres, 5432, case, 12))).await;
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn pgbouncer_takes_gifts_wherever_another_node_freezes() {
    let postgres = server();
    postgres.store().await.close().await;
    let _pooler = pooler(&postgres);
    join_all((1..=6).map(|case| freeze_at(&postgres, 6432, case, 6))).await;
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn postgres_ends_the_transaction_of_a_frozen_node_unaided() {
    let postgres = server();
    let mut proxy = Proxy::new(postgres.dir.path().join(".s.PGSQL.5432"));
    let frozen = proxy.store("postgres").await;
    // Within the first statement after BEGIN.
    proxy.budget.store(150, Relaxed);
    let _stuck =
        AbortOnDropHandle::new(tokio::spawn(async move { commit(&frozen, gift("a", "c1")).await }));
    proxy.is_frozen.wait_for(|is_frozen| *is_frozen).await.unwrap();
    let (client, connection) =
        tokio_postgres::connect(&postgres.url(), tokio_postgres::NoTls).await.unwrap();
    let _driver = AbortOnDropHandle::new(tokio::spawn(connection));
    let idle = "SELECT 1 FROM pg_stat_activity WHERE state = 'idle in transaction'";
    for count in [1, 0] {
        let reached = async {
            while client.query(idle, &[]).await.unwrap().len() != count {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        };
        tokio::time::timeout(Duration::from_secs(30), reached).await.unwrap();
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn postgres_serves_the_first_requests_after_it_closed_the_connections() {
    let postgres = server();
    let store = postgres.store().await;
    for round in 0..5 {
        assert_eq!(totals(&store, Some("a")).await.rows, round);
        postgres
            .execute("SELECT pg_terminate_backend(pid, 5000) FROM pg_stat_activity WHERE application_name = 'tidewater'")
            .await;
        assert_eq!(totals(&store, Some("a")).await.rows, round);
        commit(&store, gift("a", &format!("c{round}"))).await.unwrap();
    }
}
