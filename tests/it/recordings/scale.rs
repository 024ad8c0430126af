//! Store requests, time and memory of a node as its archive grows.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use recording::indexing::{self, Scope};
use recording::names::{DAY_MS, Object, RecordingId};
use recording::outline::Outline;
use recording::pack::{self, Segment};
use recording::store::{Disk, Store};
use recording::summary::Summary;
use testkit::process::{Ready, Tidewater};
use tokio::time::Instant;

use super::{found, json, uris};

/// Recordings of each room: one a day.
const DAYS: u64 = 1000;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn requests_do_not_grow_with_the_archive() -> Result<()> {
    measure(1).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "make recording-scale"]
async fn archive_of_the_requested_size() -> Result<()> {
    measure(std::env::var("RECORDINGS")?.parse::<u64>()?.div_ceil(DAYS)).await
}

/// Writes the archive of `rooms` rooms. They share their files, as hard links.
async fn generate(folder: &Path, rooms: u64) -> Result<()> {
    let store = Store::folder(Disk { folder: folder.to_owned(), min_free: 0 })?;
    for day in 1..=DAYS {
        let (id, start_ms) = (
            RecordingId::new(&"shop/r0".parse()?, day),
            cluster::unix_ms() - (DAYS + 1 - day) * DAY_MS,
        );
        let segment =
            Segment { msn: day, epoch: day, start_ms, duration: 90_000, ..Segment::default() };
        let (name, pieces) = pack::encode(&[(segment, Bytes::from_static(b"media"))]);
        let first = folder.join(format!("tidewater-v1/{id}"));
        fs::create_dir_all(&first)?;
        fs::write(first.join(Object::Pack(name).to_string()), pieces.concat())?;
        fs::write(
            first.join(Object::Chat(name.end_ms).to_string()),
            r#"[{"at_ms":1,"user":"ann"}]"#,
        )?;
        let mut outline = Outline { is_closed: true, is_quiet: true, ..Outline::default() };
        indexing::reconcile(&store, &id, &mut outline, &Scope::All).await?;
        ensure!(Summary::of(&outline).duration_ms == 1000);
        indexing::save(&store, &id, &outline).await?;
        let files = fs::read_dir(&first)?.collect::<Result<Vec<_>, _>>()?;
        for room in 1..rooms {
            let copy = folder.join(format!("tidewater-v1/shop/r{room}/{day}"));
            fs::create_dir_all(&copy)?;
            files
                .iter()
                .try_for_each(|file| fs::hard_link(file.path(), copy.join(file.file_name())))?;
        }
    }
    Ok(())
}

/// The sum of the samples of a metric.
async fn sum(ready: &Ready, name: &str) -> Result<f64> {
    let all = found(ready.admin, "/metrics").await?.text();
    let lines = all.lines().filter(|line| line.starts_with(name));
    Ok(lines.filter_map(|line| line.rsplit(' ').next()?.parse::<f64>().ok()).sum())
}

async fn requests(ready: &Ready) -> Result<f64> {
    sum(ready, "tidewater_record_store_requests_total").await
}

async fn measure(rooms: u64) -> Result<()> {
    let data = tempfile::tempdir()?;
    generate(&data.path().join("archive"), rooms).await?;
    let store = format!("record.store=file:{}", data.path().join("archive").display());
    let args =
        ["--set", &store, "--set", "record.retention=1096d", "--set", "record.min_free=1MiB"];
    let (node, ready) = Tidewater::dev(data.path(), &args).await?;
    let (started, mut progress) = (Instant::now(), (0.0, Instant::now()));
    while json(ready.admin, "/api/v1/recordings/catalog").await?["complete"] != true {
        tokio::time::sleep(std::time::Duration::from_millis(500)).await;
        let count = requests(&ready).await?;
        progress = if count > progress.0 + 100.0 { (count, Instant::now()) } else { progress };
        ensure!(progress.1.elapsed() < 4 * testkit::PATIENCE, "the catalog does not grow");
    }
    println!(
        "{} recordings; rebuild: {:.0?}, {} requests",
        rooms * DAYS,
        started.elapsed(),
        requests(&ready).await?
    );

    let (last, edge) = (format!("shop/r{}", rooms - 1), ready.http[0]);
    for (at, path, listed) in [
        (ready.admin, "/api/v1/recordings".to_owned(), 25),
        (ready.admin, format!("/api/v1/recordings?after={last}/500"), 25),
        (ready.admin, format!("/api/v1/recordings?room={last}&since=900d&until=898d"), 2),
        (ready.admin, "/api/v1/recordings?since=900d&until=800d".to_owned(), 25),
        (ready.admin, "/api/v1/recordings?title=none".to_owned(), 0),
        (ready.admin, "/api/v1/recordings?hold=true".to_owned(), 0),
        (edge, format!("/{last}/replays.json"), 25),
    ] {
        let (before, started) = (requests(&ready).await?, Instant::now());
        let (page, time) = (json(at, &path).await?, started.elapsed());
        let cost = requests(&ready).await? - before;
        println!("{path}: {time:.1?}, {cost} requests");
        let items =
            page["recordings"].as_array().or(page["replays"].as_array()).context("a list")?;
        ensure!(cost <= 5.0 && items.len() == listed, "{path}: {page}");
    }
    let (before, started) = (requests(&ready).await?, Instant::now());
    let segment = uris(&found(edge, &format!("/{last}/replay/3.m3u8")).await?.text()).remove(0);
    ensure!(found(edge, &segment.replace("..", &format!("/{last}"))).await?.body == "media");
    let (time, cost) = (started.elapsed(), requests(&ready).await? - before);
    println!("start of playback: {time:.1?}, {cost} requests");
    ensure!(cost <= 5.0);
    println!("memory: {:.0} MB", sum(&ready, "process_resident_memory_bytes").await? / 1e6);
    node.terminate().await?;

    let (node, ready) =
        Tidewater::dev(data.path(), &[&args[..], &["--set", "record.sweep_interval=4s"]].concat())
            .await?;
    // From the end of one sweep to the end of the next.
    let (marker, mut before) = (data.path().join("archive/tidewater-v1/_last-sweep.json"), 0.0);
    for _ in 0..2 {
        let last = fs::read(&marker).ok();
        before = requests(&ready).await?;
        testkit::eventually("a sweep", async || (fs::read(&marker).ok() != last).then_some(()))
            .await?;
        tokio::time::sleep(std::time::Duration::from_secs(1)).await;
    }
    ensure!(sum(&ready, "tidewater_record_stored_bytes").await? > 0.0);
    let cost = requests(&ready).await? - before;
    println!("a sweep with nothing due: {cost} requests");
    ensure!(cost <= 10.0);
    node.kill().await
}
