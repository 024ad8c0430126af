//! Exports as real engines read them: the queries of the manual, erasure, kills, and the cost.
//!
//! The tests write to the node's SQLite file themselves, to have known events and many of them.

use std::ops::Range;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use events::{Metrics, Store};
use serde_json::{Value, json};
use testkit::process::{Ready, Tidewater};
use testkit::{eventually, http};
use wire::events::{
    ClientInfo, Detail, Event, EventKind, Gift, Id, LogRequest, MAX_BATCH, Name, Request, Response,
};

use super::cluster;
use super::engines::{ClickHouse, chdb};

/// 2026-01-01T00:00:00Z
const START_MS: u64 = 1_767_225_600_000;
const PARQUET: &str = "record.store=file record.min_free=1MiB export.parquet.enabled=true";
const WRITERS: [&str; 2] = ["write parquet", "write clickhouse tidewater"];
/// An id that needs quoting in SQL and in a URL.
const ANN: &str = "o'ann\\/安";

struct Fixture {
    dir: tempfile::TempDir,
    store: Store,
    clickhouse: ClickHouse,
}

impl Fixture {
    fn new() -> Result<Self> {
        let dir = tempfile::tempdir()?;
        let store = Store::sqlite(
            &dir.path().join("all.db"),
            Duration::ZERO,
            Metrics::register(&Default::default())?,
        )?;
        Ok(Self { dir, store, clickhouse: ClickHouse::new() })
    }

    async fn node(&self) -> Result<(Tidewater, Ready)> {
        self.node_with(&format!("{PARQUET} {}", self.clickhouse.settings())).await
    }

    async fn node_with(&self, sinks: &str) -> Result<(Tidewater, Ready)> {
        let options = format!(
            "{sinks} events.store=sqlite:{}/all.db events.retention=0s export.parquet.interval=1s
             export.clickhouse.interval=1s export.erasure_interval=1s",
            self.dir.path().display()
        );
        cluster(self.dir.path(), &options).await
    }

    fn recordings(&self) -> PathBuf {
        self.dir.path().join("recordings")
    }

    async fn ask(&self, request: Request) -> Result<Response> {
        let node = wire::NodeId::new("e9")?;
        // The node may hold the file's lock.
        eventually("the store answers", async || {
            self.store.handle(&node, request.clone()).await.ok()
        })
        .await
    }

    async fn give(&self, user: &str, value: u64) -> Result<()> {
        let gift = Gift {
            room: "live/a".parse()?,
            user: Id::clip(user),
            client_id: Id::clip(&value.to_string()),
            epoch: wire::Epoch(0),
            gift: Name::clip("rose"),
            count: 2,
            order: Id::default(),
            value,
            client_info: ClientInfo::default(),
            detail: Detail::clip(r#"{"n":"Mei"}"#),
        };
        self.ask(Request::Commit(gift)).await.map(drop)
    }

    /// Stores views with these watch times, at times out of order over three hours.
    async fn watch(&self, watched_ms: Range<u64>) -> Result<()> {
        for some in Vec::from_iter(watched_ms).chunks(MAX_BATCH) {
            let views = some
                .iter()
                .map(|ms| view(&format!("u{}", ms / 9), ms % 3 * 3_600_000 + ms, *ms, "Hubei"));
            self.ask(Request::StoreEvents(views.collect())).await?;
        }
        Ok(())
    }

    /// Whether a job is within a batch, and whether it is at the end of the log.
    async fn progress(&self, job: &str) -> Result<(bool, bool)> {
        let end = self.ask(Request::Log(LogRequest::End)).await?;
        let cursor = self.ask(Request::Log(LogRequest::Load(Name::clip(job)))).await?;
        let (Response::Offset(end), Response::State(cursor)) = (end, cursor) else {
            bail!("other answers")
        };
        let cursor: Value = serde_json::from_str(cursor.as_str()).unwrap_or_default();
        Ok((cursor["pending"].is_object(), cursor["done"] == json!(end)))
    }

    async fn finished(&self, jobs: &[&str]) -> Result<()> {
        for job in jobs {
            eventually(job, async || self.progress(job).await.ok().filter(|(_, is_done)| *is_done))
                .await?;
        }
        Ok(())
    }

    /// Runs queries on both exports, through the manual's views.
    async fn expect(&self, queries: &[&str], expected: &[&str]) -> Result<()> {
        let (statements, expected) = (manual(), expected.join("\n"));
        let files =
            chdb(&self.recordings(), &format!("{};{}", statements[1], queries.join(";"))).await?;
        ensure!(files == expected, "Parquet:\n{files}");
        self.clickhouse.query(statements[0]).await?;
        let mut table = Vec::new();
        for query in queries {
            table.push(self.clickhouse.query(query).await?);
        }
        ensure!(table.join("\n") == expected, "ClickHouse:\n{}", table.join("\n"));
        Ok(())
    }
}

/// The statements in docs/chat/export.md: two views, then queries.
fn manual() -> Vec<&'static str> {
    include_str!("../../../docs/chat/export.md")
        .split("```sql")
        .skip(1)
        .filter_map(|rest| rest.split("```").next())
        .collect()
}

fn event(kind: EventKind, user: &str, after_ms: u64, detail: &Value) -> Event {
    let (room, user, detail) =
        ("live/a".parse().ok(), Id::clip(user), Detail::clip(&detail.to_string()));
    Event {
        kind,
        at_unix_ms: START_MS + after_ms,
        room,
        user,
        client_info: ClientInfo::default(),
        detail,
    }
}

fn view(user: &str, after_ms: u64, watched_ms: u64, province: &str) -> Event {
    let session = format!("{:016x}", watched_ms.wrapping_mul(0x9e37_79b9_7f4a_7c15));
    let detail = json!({"session": session, "protocol": "flv", "watched_ms": watched_ms, "country": "CN", "province": province});
    event(EventKind::VIEW, user, after_ms, &detail)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs ClickHouse"]
async fn exports_answer_the_manual_and_erase_users() -> Result<()> {
    let fixture = Fixture::new()?;
    let stats =
        |after_ms, ms: u64| event(EventKind::STATS, "", after_ms, &json!({"watched_ms": ms}));
    let events = vec![
        view(ANN, 3_600_000, 3_600_000, "Hubei"),
        view("bob", 360_000, 360_000, "Hubei"),
        view("cy", 36_000, 36_000, "Hunan"),
        stats(0, 90_000),
        stats(30_000, 90_000),
        stats(60_000, 120_000),
        event(EventKind::CHAT, ANN, 5, &json!({"text": "a\n\"b\" 🌹"})),
        event(
            EventKind::MODERATION,
            "m",
            6,
            &json!({"action": "ban", "target": format!("{ANN} 192.0.2.7")}),
        ),
        event(EventKind::MODERATION, "m", 7, &json!({"action": "ban", "target": "bob 192.0.2.8"})),
    ];
    fixture.ask(Request::StoreEvents(events)).await?;
    fixture.give(ANN, 520).await?;
    fixture.give("bob", 80).await?;
    let (node, ready) = fixture.node().await?;
    node.log().says(&["export failed", "clickhouse"]).await?;
    let failing = r#"tidewater_export_failing{sink="clickhouse",task="write"} 1"#;
    ensure!(http::get(ready.admin, "/metrics").await?.text().contains(failing));
    let _server = fixture.clickhouse.start(fixture.dir.path()).await?;
    fixture.finished(&WRITERS).await?;
    ensure!(fixture.recordings().join("tidewater-events/dt=2026-01-01/hour=01").is_dir());
    let results = [
        r#""live/a","2026-01-01 00:00:00",3"#,
        r#""live/a","2026-01-01 00:01:00",2"#,
        r#""live/a",1,67"#,
        r#""live/a",5,67"#,
        r#""live/a",30,33"#,
        r#""live/a","flv",3,1.11"#,
        r#""live/a","rose",4,600"#,
        r#""CN","Hubei",2,1.1"#,
        r#""CN","Hunan",1,0.01"#,
    ];
    fixture.expect(&manual()[2..], &results).await?;

    let (code, _, error) = Tidewater::command(&[
        "events",
        "erase",
        ANN,
        "--set",
        &format!("admin.listen={}", ready.admin),
    ])
    .await?;
    ensure!(code == Some(0), "{error}");
    fixture.finished(&["erase parquet", "erase clickhouse tidewater", "erase replays"]).await?;
    let running = "SELECT count() FROM system.mutations WHERE NOT is_done";
    eventually("the mutations", async || {
        fixture.clickhouse.query(running).await.ok().filter(|count| count == "0")
    })
    .await?;
    let left = "SELECT type, user, value, detail LIKE '%Mei%' FROM events
                WHERE type IN ('chat', 'gift', 'view') ORDER BY type, user";
    let rows = [
        r#""gift","bob",80,1"#,
        r#""gift","~erased",520,0"#,
        r#""view","bob",0,0"#,
        r#""view","cy",0,0"#,
    ];
    fixture.expect(&[left], &rows).await?;
    let addresses = "SELECT detail LIKE '%192.0.2%', detail LIKE '%安\"}' FROM events
                     WHERE type = 'moderation' ORDER BY at_ms";
    fixture.expect(&[addresses], &["0,1", "1,0"]).await?;
    node.kill().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs ClickHouse"]
async fn exports_survive_kills() -> Result<()> {
    kills(3).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "make analytics-audit"]
async fn audit_of_a_hundred_kills() -> Result<()> {
    kills(100).await
}

async fn kills(rounds: u64) -> Result<()> {
    const VIEWS: u64 = 2_000;
    let fixture = Fixture::new()?;
    let _server = fixture.clickhouse.start(fixture.dir.path()).await?;
    // The batch of a node that died long ago.
    let batch =
        json!({"end": {"gift": 0, "event": 0}, "name": "b", "node": "o9", "leased_until_ms": 1});
    let state = Detail::clip(&json!({"done": batch["end"], "pending": batch}).to_string());
    fixture
        .ask(Request::Log(LogRequest::Save {
            name: Name::clip(WRITERS[0]),
            expected: Detail::default(),
            state,
        }))
        .await?;
    let mut interrupted = [0; 2];
    for round in 0..rounds {
        let (node, _) = fixture.node().await?;
        fixture.watch(round * VIEWS..(round + 1) * VIEWS).await?;
        fixture.give("bob", round).await?;
        eventually("a batch begins", async || {
            fixture
                .progress(WRITERS[0])
                .await
                .ok()
                .filter(|(is_within, is_done)| *is_within || *is_done)
        })
        .await?;
        // Spreads the kills over the steps of a batch.
        tokio::time::sleep(Duration::from_millis(round * 37 % 150)).await;
        node.kill().await?;
        for (count, job) in interrupted.iter_mut().zip(WRITERS) {
            *count += u32::from(fixture.progress(job).await?.0);
        }
    }
    let (node, _) = fixture.node().await?;
    fixture.finished(&WRITERS).await?;
    let rows = rounds * (VIEWS + 1);
    let sums =
        format!("{rows},{rows},{},{}", (0..rounds * VIEWS).sum::<u64>(), (0..rounds).sum::<u64>());
    fixture
        .expect(
            &["SELECT count(), uniqExact(id), sum(watched_ms), sum(value) FROM events"],
            &[&sums],
        )
        .await?;
    let inserted = fixture
        .clickhouse
        .query("SELECT value FROM system.events WHERE event = 'InsertedRows'")
        .await?;
    println!("{rounds} kills, within a batch of {WRITERS:?}: {interrupted:?}");
    println!("{rows} rows, each once in both exports; {inserted} were sent to ClickHouse");
    node.kill().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "make analytics-audit"]
async fn audit_of_a_million_events() -> Result<()> {
    let fixture = Fixture::new()?;
    let _server = fixture.clickhouse.start(fixture.dir.path()).await?;
    fixture.watch(0..1_000_000).await?;
    for (job, sink) in WRITERS.into_iter().zip([PARQUET, &fixture.clickhouse.settings()]) {
        let started = Instant::now();
        let (node, ready) = fixture.node_with(sink).await?;
        while let Err(error) = fixture.finished(&[job]).await {
            ensure!(!node.log().has(&["export failed"]), error);
        }
        let status =
            std::fs::read_to_string(format!("/proc/{}/status", node.pid().context("it runs")?))?;
        let figures = status + &http::get(ready.admin, "/metrics").await?.text();
        let is_cost =
            |line: &&str| line.starts_with("VmHWM") || line.starts_with("process_cpu_seconds");
        println!(
            "{job}: {:.1?}, {}",
            started.elapsed(),
            Vec::from_iter(figures.lines().filter(is_cost)).join(", ")
        );
        node.kill().await?;
    }
    let size = "SELECT sum(_size) FROM file('tidewater-events/*/*/*.parquet', One)";
    println!("bytes of Parquet: {}", chdb(&fixture.recordings(), size).await?);
    fixture.expect(&["SELECT count(), uniqExact(id) FROM events"], &["1000000,1000000"]).await
}
