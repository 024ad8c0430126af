//! PostgreSQL as it is deployed: several hosts, a standby, a pooler, TLS, and abandoned queries.

use std::net::{Ipv4Addr, TcpListener};
use std::os::unix::fs::{PermissionsExt, chown};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use events::{Metrics, Server, Store};
use wire::events::{EventFilter, Request};

use crate::contract::{commit, gift, node, room, totals};
use crate::postgres::{NOBODY, Postgres, available, host, is_root, open, program, server, start};

/// A process that ends with the test.
pub(crate) struct Running(Child);

impl Drop for Running {
    fn drop(&mut self) {
        let pid = self.0.id().to_string();
        if Command::new("kill").args(["-QUIT", &pid]).status().is_ok_and(|ended| ended.success()) {
            let _ = self.0.wait();
        }
    }
}

/// Waits until `found` is true.
async fn until(what: &str, mut found: impl AsyncFnMut() -> bool) {
    for _ in 0..600 {
        if found().await {
            return;
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    panic!("{what}: not within 30 s");
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn unusable_hosts_are_skipped() {
    let postgres = server();
    drop(postgres.store().await);
    let standby = tempfile::Builder::new().prefix("tide-pg-").tempdir_in("/tmp").unwrap();
    if is_root() {
        chown(standby.path(), Some(NOBODY), Some(NOBODY)).unwrap();
    }
    let copied = program(&postgres.bin, "pg_basebackup", standby.path())
        .args(["-U", "tide", "--write-recovery-conf", "--no-sync", "--checkpoint=fast", "-h"])
        .arg(postgres.dir.path())
        .arg("-D")
        .arg(standby.path().join("data"))
        .output()
        .unwrap();
    assert!(copied.status.success(), "{}", String::from_utf8_lossy(&copied.stderr));
    let _standby = Running(start(&postgres.bin, standby.path()));
    let standby_url = format!("postgres://tide@{}/postgres", host(standby.path()));
    until("the standby answers", async || {
        tokio_postgres::connect(&standby_url, tokio_postgres::NoTls).await.is_ok()
    })
    .await;
    // Connects, and never says anything.
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!(
        "postgres://tide@{},{},{}/postgres?connect_timeout=1",
        silent.local_addr().unwrap(),
        host(standby.path()),
        host(postgres.dir.path()),
    );
    let store = open(&url, None).await;
    assert!(!commit(&store, gift("a", "c1")).await.unwrap().1);
}

/// pgbouncer in transaction mode, on port 6432 of the server's folder.
pub(crate) fn pooler(postgres: &Postgres) -> Running {
    let dir = postgres.dir.path();
    let settings = format!(
        "[databases]\n* = host={0} user=tide\n[pgbouncer]\nlisten_port = 6432\n\
         unix_socket_dir = {0}\nauth_type = any\npool_mode = transaction\ndefault_pool_size = 3\n",
        dir.display()
    );
    std::fs::write(dir.join("pool.ini"), settings).unwrap();
    let mut pooler = Command::new(testkit::tool::path("pgbouncer"));
    if is_root() {
        pooler.arg("--user=nobody");
    }
    let pooler = pooler.current_dir(dir).arg("pool.ini").stderr(Stdio::null()).spawn();
    Running(pooler.expect("pgbouncer is needed: run make setup"))
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn pgbouncer_in_transaction_mode_is_supported() {
    let postgres = server();
    let _pooler = pooler(&postgres);
    let dir = postgres.dir.path();
    let url = format!("postgres://tide@{}:6432/postgres", host(dir));
    let (one, two) = tokio::join!(open(&url, None), open(&url, None));
    for round in 0..10 {
        let requests = (0..8).map(async |n| {
            let store = if n % 2 == 0 { &one } else { &two };
            totals(store, Some("pool")).await;
            commit(store, gift("pool", &format!("{round}-{n}"))).await
        });
        for response in futures_util::future::join_all(requests).await {
            response.unwrap();
        }
    }
    assert_eq!(totals(&one, Some("pool")).await.rows, 80);
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn url_with_tls_channel_binding_connects() {
    let mut postgres = server();
    drop(postgres.store().await);
    postgres.execute("CREATE ROLE app SUPERUSER LOGIN PASSWORD 'p'").await;
    postgres.quit();
    let address = Ipv4Addr::new(127, 77, rand::random(), rand::random::<u8>() | 1);
    let data = postgres.dir.path().join("data");
    let key = rcgen::KeyPair::generate().unwrap();
    let certificate = rcgen::CertificateParams::new(vec![address.to_string()]).unwrap();
    let certificate = certificate.self_signed(&key).unwrap().pem();
    let ca = postgres.dir.path().join("ca.pem");
    for (path, text) in [
        (&ca, certificate.as_str()),
        (&data.join("server.crt"), certificate.as_str()),
        (&data.join("server.key"), key.serialize_pem().as_str()),
        (&data.join("pg_hba.conf"), "hostssl all all 127.0.0.0/8 scram-sha-256\n"),
    ] {
        std::fs::write(path, text).unwrap();
        std::fs::set_permissions(path, PermissionsExt::from_mode(0o600)).unwrap();
        if is_root() {
            chown(path, Some(NOBODY), Some(NOBODY)).unwrap();
        }
    }
    let settings = format!("\nssl = on\nlisten_addresses = '{address}'\n");
    std::fs::write(data.join("postgresql.auto.conf"), settings).unwrap();
    let encrypted = program(&postgres.bin, "postgres", postgres.dir.path())
        .arg("-D")
        .arg(&data)
        .args(["-c", "fsync=off", "-k", ""])
        .stderr(Stdio::null())
        .spawn();
    let _encrypted = Running(encrypted.unwrap());
    let url = format!(
        "postgresql://app:p@{address}/postgres?sslmode=verify-full&channel_binding=require\
         &sslrootcert={}",
        host(&ca)
    );
    let store = open(&url, None).await;
    assert!(!commit(&store, gift("a", "c1")).await.unwrap().1);
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn store_up_metric_falls_without_writes() {
    let mut postgres = server();
    let registry = prometheus::Registry::new();
    let server = Server::new(&postgres.url(), None).unwrap();
    let metrics = Metrics::register(&registry).unwrap();
    let store = Store::postgres(server, Duration::ZERO, metrics).unwrap();
    available(&store).await;
    let is_up = || {
        let found = registry.gather();
        let up = found.iter().find(|family| family.name() == "tidewater_events_store_up").unwrap();
        up.get_metric()[0].get_gauge().get_value() > 0.0
    };
    assert!(is_up());
    postgres.quit();
    until("the store is down", async || !is_up()).await;
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn abandoned_totals_are_cancelled_at_the_server() {
    let postgres = server();
    let store = postgres.store().await;
    // A row of one key is compared with all earlier ones of it.
    postgres
        .execute(
            "INSERT INTO gifts (at_ms, room, user_id, client_id, reuse, gift, count, order_id, value,
                region, client, address, detail, node, home_epoch)
            SELECT n::BIGINT * 100000000, 'live/slow', 'u', 'c', n, 'rose', 1, '', 0, '', 0, 0, '', 'o1', 0
            FROM generate_series(1, 60000) AS n",
        )
        .await;
    let (client, driver) =
        tokio_postgres::connect(&postgres.url(), tokio_postgres::NoTls).await.unwrap();
    let _driver = tokio_util::task::AbortOnDropHandle::new(tokio::spawn(driver));
    let running = async || {
        let sql = "SELECT 1 FROM pg_stat_activity
            WHERE state = 'active' AND pid <> pg_backend_pid() AND query LIKE '%EXISTS%'";
        !client.query(sql, &[]).await.unwrap().is_empty()
    };
    let filter =
        EventFilter { since_unix_ms: 0, until_unix_ms: u64::MAX >> 1, room: Some(room("slow")) };
    let asking = node();
    let asked = store.handle(&asking, Request::Totals(filter));
    tokio::select! {
        response = asked => panic!("answered before it was abandoned: {response:?}"),
        () = until("the query runs", &running) => {}
    }
    until("the query has ended", async || !running().await).await;
    assert_eq!(totals(&store, Some("other")).await.rows, 0);
}
