//! `make faults`: one failure at a time, again and again, and a table of how long viewers waited.
//!
//! It uses the cluster, faults, viewers and history of a chaos run. It asserts no times, but fails if a viewer gets a
//! wrong result or does not play again.

use std::fs::{self, File};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use netlab::{ANY, Conditions};
use testkit::{PATIENCE, eventually, tool};
use tokio::time::sleep;

use super::cluster::Cluster;
use super::history::{Event, History, Recorder, Seen};
use super::schedule::{EDGES, Node, ORIGINS};
use super::workloads::{self, WATCHED};
use super::{Options, Store, checker, faults};

/// Name, failure, and the longest wait that viewers are promised.
const FAILURES: [(&str, &str, &str); 10] = [
    ("home", "kill -9 the home, ingest elsewhere", "≤ 3 s"),
    ("ingest", "kill -9 home and ingest, encoder back after 1 s", "≤ 3 s"),
    ("leader", "kill -9 the Raft leader", "nothing; new leader ≤ 2 s"),
    ("edge", "kill -9 an edge, its viewers go to another", "≤ 3 s"),
    ("stop", "SIGSTOP the home 4 s, ingest elsewhere", "≤ 3 s"),
    ("mute", "drop all the home sends 4 s, ingest elsewhere", "≤ 3 s"),
    ("disk", "the leader's disk is full 4 s", "nothing"),
    ("slow", "the leader's disk takes 0.45 s a write, 4 s", "nothing"),
    ("drain", "drain the home, ingest elsewhere", "≤ 1 s"),
    ("rolling", "restart all nodes one by one", "≤ 1 s beyond the encoder's absence"),
];
const HEAD: &str = "\
| failure | promise | runs | HTTP-FLV frame, p50 / p99 | LL-HLS part | encoder absent | new leader | FLV reconnects | 404s | other refusals |
|---|---|---|---|---|---|---|---|---|---|";
/// Length of a fault, and of the times before and after it.
const LENGTH: Duration = Duration::from_secs(4);
const MEDIA: [Seen; 2] = [Seen::Frame, Seen::Part];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "make faults"]
async fn measure_failures() -> Result<()> {
    let names = std::env::var("FAULTS").unwrap_or_default();
    let names = Vec::from_iter(names.split_whitespace());
    let known = FAILURES.map(|(name, ..)| name);
    ensure!(names.iter().all(|name| known.contains(name)), "FAULTS is {names:?}; use {known:?}");
    let runs = std::env::var("RUNS").map_or(Ok(10), |runs| runs.parse()).context("RUNS")?;
    let dir = std::env::var("FAULTS_DIR").context("FAULTS_DIR; run make faults")?;
    let options =
        Options { kinds: Vec::new(), is_measurement: true, ..Options::new(1, 0, Store::Sqlite) };
    let cluster = Arc::new(Cluster::new(Path::new(&dir), &options, &Recorder::new()).await?);
    cluster.start().await?;
    let _encoder = workloads::encoder(&cluster).await?;
    println!("{HEAD}");
    for (name, failure, promise) in
        FAILURES.into_iter().filter(|row| names.is_empty() || names.contains(&row.0))
    {
        let mut costs = Vec::new();
        for _ in 0..runs {
            costs.push(run(&cluster, name).await.context(name)?);
        }
        println!("| {failure} | {promise} | {runs} | {} |", cells(&costs).join(" | "));
    }
    let violations = checker::check_responses(&cluster.recorder.history()).violations;
    ensure!(violations.is_empty(), "{violations:#?}");
    Ok(())
}

async fn run(cluster: &Arc<Cluster>, name: &str) -> Result<Cost> {
    let recorder = &cluster.recorder;
    let ingest = eventually("a push", async || {
        recorder.history().events.iter().rev().find_map(|(_, event)| match event {
            Event::Ingest(node) => Some(*node),
            _ => None,
        })
    });
    let ingest = ingest.await?;
    let rest = Vec::from_iter(ORIGINS.into_iter().filter(|node| *node != ingest));
    let (leader, home) = (rest[0], if name == "ingest" { ingest } else { rest[1] });
    cluster.command(leader, &["cluster", "transfer-leader", leader]).await?;
    cluster.command(leader, &["room", "place", WATCHED, home]).await?;
    let _viewers = workloads::viewers(cluster);
    until_playing(recorder).await?;
    let from = recorder.now();
    inject(cluster, name, leader, home).await?;
    until_playing(recorder).await?;
    // A rolling restart reaches the leader seconds after its start.
    let cost = Cost::since(&recorder.history(), from, name != "rolling");
    cluster.until_whole().await.map(|_| cost)
}

async fn until_playing(recorder: &Recorder) -> Result<()> {
    sleep(LENGTH).await;
    let now = recorder.now();
    let has = |what| !times(&recorder.history(), now, |seen| seen == what).is_empty();
    eventually("viewers play", async || MEDIA.into_iter().all(has).then_some(())).await
}

async fn inject(cluster: &Cluster, name: &str, leader: Node, home: Node) -> Result<()> {
    let disk = cluster.place(leader).data();
    match name {
        "home" | "ingest" => faults::kill(cluster, home, LENGTH).await?,
        "leader" => faults::kill(cluster, leader, LENGTH).await?,
        "edge" => faults::kill(cluster, EDGES[0], LENGTH).await?,
        "stop" => faults::freeze(cluster, home, LENGTH).await?,
        "mute" => {
            cluster.wan.network.set(home, ANY, Conditions::CUT);
            sleep(LENGTH).await;
            cluster.wan.network.set(home, ANY, Conditions::CLEAN);
        }
        "disk" | "slow" if !disk.join("lost+found").exists() => {
            anyhow::bail!("{} is not a file system of its own; run make faults", disk.display());
        }
        "disk" => {
            let mut ballast = File::create(disk.join("ballast"))?;
            // Ends when the disk is full.
            let _ = std::io::copy(&mut std::io::repeat(0), &mut ballast);
            sleep(LENGTH).await;
            fs::remove_file(disk.join("ballast"))?;
        }
        "slow" => {
            for (action, ms) in [("--freeze", 450), ("--unfreeze", 20)].repeat(8) {
                tool::run("fsfreeze", &[action, &disk.to_string_lossy()], PATIENCE).await?;
                sleep(Duration::from_millis(ms)).await;
            }
        }
        "drain" => {
            cluster.command(leader, &["cluster", "drain", home]).await?;
            sleep(LENGTH).await;
            cluster.command(leader, &["cluster", "drain", home, "--undo"]).await?;
        }
        _ => {
            let followers = ORIGINS.into_iter().filter(|node| *node != leader);
            for node in EDGES.into_iter().chain(followers).chain([leader]) {
                cluster.command(leader, &["cluster", "drain", node]).await?;
                cluster.host(node).stop().await?;
                cluster.host(node).start().await?;
                cluster.until_whole().await?;
            }
        }
    }
    Ok(())
}

/// What one failure cost, in the order of the table's columns.
struct Cost {
    waits: [Option<Duration>; 4],
    counts: [usize; 3],
}

impl Cost {
    fn since(history: &History, from: Duration, times_election: bool) -> Self {
        let of = |what| times(history, from, |seen| seen == what);
        let longest_gap = |what| {
            let times = [vec![from], of(what)].concat();
            times.windows(2).map(|pair| pair[1] - pair[0]).max()
        };
        let absences = of(Seen::EncoderLeft).into_iter().zip(of(Seen::EncoderConnected));
        let absence = absences.map(|(left, back)| back.saturating_sub(left)).max();
        let election = of(Seen::Election).first().filter(|_| times_election).map(|at| *at - from);
        let refusals = times(history, from, |seen| matches!(seen, Seen::Refusal(_))).len();
        let missing = of(Seen::Refusal(404)).len();
        Self {
            waits: [longest_gap(Seen::Frame), longest_gap(Seen::Part), absence, election],
            counts: [of(Seen::FlvConnected).len(), missing, refusals - missing],
        }
    }
}

fn times(history: &History, from: Duration, is_wanted: impl Fn(Seen) -> bool) -> Vec<Duration> {
    let recent = &history.events[history.events.partition_point(|(at, _)| *at < from)..];
    let wanted =
        recent.iter().filter(|(_, event)| matches!(event, Event::Seen(seen) if is_wanted(*seen)));
    wanted.map(|(at, _)| *at).collect()
}

fn cells(costs: &[Cost]) -> Vec<String> {
    let waits = (0..4).map(|column| {
        let mut waits = Vec::from_iter(costs.iter().filter_map(|cost| cost.waits[column]));
        waits.sort_unstable();
        let at = |percent: usize| waits[(waits.len() * percent).div_ceil(100) - 1].as_secs_f64();
        if waits.is_empty() { String::new() } else { format!("{:.2} / {:.2} s", at(50), at(99)) }
    });
    let counts = (0..3).map(|column| costs.iter().map(|cost| cost.counts[column]).sum::<usize>());
    waits.chain(counts.map(|count| count.to_string())).collect()
}
