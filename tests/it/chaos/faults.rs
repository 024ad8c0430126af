//! Injects the faults of a round, repairs them as an operator would, and records when each was active.

use std::fs;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use futures_util::future::{join_all, try_join_all};
use netlab::Conditions;
use serde_json::Value;
use testkit::process::Tidewater;
use tokio::time::{sleep, timeout};

use super::cluster::{APP_RETENTION, Cluster, link};
use super::history::Event;
use super::schedule::{Fault, Impairment, Kind, NODES, Node, ORIGINS, Parameter, Round, Target};
use super::workloads::{FIRST_ORDER, WATCHED};
use crate::cluster::regional_relays::metric;
use crate::fixtures::postgres::Postgres;
use crate::fixtures::wan::PROXY_PORT;
use crate::state::{Gift, gift, replace};

/// Another fault may have frozen the node.
const METRICS_TIMEOUT: Duration = Duration::from_millis(200);
/// Mistakes in one node's file: the right text and the wrong one.
const MISTAKES: [(&str, &str); 3] = [
    (APP_RETENTION, "# no retention"),
    ("file:archive", "file:elsewhere"),
    ("[events]\n", "[events]\nnode = \"o3\"\nretention = \"1s\"\n"),
];
/// Time for which a node runs with a mistake: more than one sweep of the recordings.
const MISTAKE_TIME: Duration = Duration::from_secs(3);
/// Precedes a partition, so that commands are half done when it begins: revoking a key takes two round trips.
const SLOW_LINK: Impairment =
    Impairment { round_trip: Duration::from_millis(400), inbound_loss: 0.0, outbound_loss: 0.0 };
const SLOW_LINK_TIME: Duration = Duration::from_millis(550);

pub(super) async fn run_round(cluster: &Cluster, round: &Round) -> Result<()> {
    let nodes = resolve(cluster, round).await?;
    let faults = round.faults.iter().zip(nodes).map(async |(fault, node)| {
        sleep(fault.delay).await;
        inject(cluster, fault, node)
            .await
            .with_context(|| format!("{} at {node}", fault.kind.name()))
    });
    try_join_all(faults).await.map(drop)
}

/// Waits until the cluster is whole, and returns the node of each fault. No two faults get the same process.
async fn resolve(cluster: &Cluster, round: &Round) -> Result<Vec<Node>> {
    let status = cluster.until_whole().await?;
    let room =
        cluster.api("o1", "GET", &format!("/rooms/{WATCHED}"), None).await.unwrap_or_default().1;
    let position = |id: &Value| NODES.iter().position(|node| id == node).unwrap_or(0);
    let (mut nodes, mut taken) = (Vec::new(), Vec::new());
    for fault in &round.faults {
        let mut index = match fault.target {
            Target::Node(node) => position(&node.into()),
            Target::Leader => position(&status["leader"]),
            Target::Ledger => position(&status["ledger"]["node"]),
            Target::Home => position(&room["home"]),
        };
        if fault.kind == Kind::LedgerMove && status["ledger"]["node"] == NODES[index] {
            index = (index + 1) % NODES.len();
        }
        if fault.kind.stops_process() || fault.kind == Kind::BootClock {
            while taken.contains(&index) {
                index = (index + 1) % NODES.len();
            }
            taken.push(index);
        }
        nodes.push(NODES[index]);
    }
    Ok(nodes)
}

async fn inject(cluster: &Cluster, fault: &Fault, node: Node) -> Result<()> {
    let Fault { kind, parameter, length, .. } = *fault;
    // The release lacks the protections that these two test.
    if matches!(kind, Kind::Wipe | Kind::ChangedFile) && runs_release(cluster, node).await {
        return Ok(());
    }
    if kind == Kind::FreezeWrite {
        return freeze_in_write(cluster, node, length).await;
    }
    let work = async {
        match (kind, parameter) {
            (Kind::Kill, _) => kill(cluster, node, length).await,
            (Kind::Freeze, _) => freeze(cluster, node, length).await,
            (_, Parameter::Link(by)) => {
                if kind == Kind::Partition {
                    cluster.impair(node, SLOW_LINK, SLOW_LINK_TIME).await;
                }
                cluster.impair(node, by, length).await;
                Ok(())
            }
            (_, Parameter::Cut(places, directions)) => {
                cut(cluster, node, (places, directions), length).await;
                Ok(())
            }
            (_, Parameter::ClockOffsetS(offset_s)) => {
                step_clock(cluster, fault, node, offset_s).await
            }
            (Kind::StalledLog, _) => stall_log(cluster, node, length).await,
            (Kind::DatabaseRestart, Parameter::Variant(mode)) => {
                restart_database(cluster, mode, length).await
            }
            (Kind::ChangedFile, Parameter::Variant(mistake)) => {
                change_file(cluster, node, mistake).await
            }
            (Kind::Wipe, _) => wipe(cluster, node).await,
            (Kind::LedgerMove, _) => move_ledger(cluster, node).await,
            (Kind::Build, _) => change_build(cluster, node).await,
            _ => unreachable!("the schedule gives each kind its parameter: {fault:?}"),
        }
    };
    let is_of_store = matches!(kind, Kind::DatabaseRestart | Kind::LedgerMove);
    cluster.recorder.during((kind, (!is_of_store).then_some(node), parameter), work).await
}

pub(super) async fn kill(cluster: &Cluster, node: Node, length: Duration) -> Result<()> {
    cluster.host(node).kill().await?;
    sleep(length).await;
    cluster.host(node).start().await
}

pub(super) async fn freeze(cluster: &Cluster, node: Node, length: Duration) -> Result<()> {
    cluster.host(node).signal("STOP").await?;
    sleep(length).await;
    cluster.host(node).signal("CONT").await
}

async fn cut(
    cluster: &Cluster,
    node: Node,
    (places, directions): (usize, [bool; 2]),
    length: Duration,
) {
    let others = NODES.into_iter().cycle().skip_while(|it| *it != node).skip(1);
    let others = Vec::from_iter(others.take(NODES.len() - 1));
    let mut peer = others[places.saturating_sub(1)];
    for other in others.into_iter().filter(|_| places == 0) {
        let relays =
            timeout(METRICS_TIMEOUT, metric(cluster.place(other), "tidewater_edge_relays"));
        peer = if matches!(relays.await, Ok(Some(1.0..))) { other } else { peer };
    }
    let links =
        [(node, peer), (peer, node)].into_iter().zip(directions).filter(|(_, is_cut)| *is_cut);
    links.clone().for_each(|((a, b), _)| cluster.wan.network.set(a, b, Conditions::CUT));
    sleep(length).await;
    links.for_each(|((a, b), _)| cluster.wan.network.set(a, b, link(&cluster.options, a, b)));
}

/// Holds back the last statement of gift transactions, freezes the node that waits there, and lets its statement run.
/// That node then has all the locks of a write. If none writes in time, `fallback` gets an ordinary freeze.
async fn freeze_in_write(cluster: &Cluster, fallback: Node, length: Duration) -> Result<()> {
    const HOLD: &str = "-cBEGIN; LOCK gift_sums IN EXCLUSIVE MODE; SELECT pg_sleep(0.8); COMMIT";
    const WAITING: &str = "-cSELECT application_name FROM pg_locks JOIN pg_stat_activity USING (pid) \
        WHERE relation = 'gift_sums'::regclass AND NOT granted";
    let postgres = database(cluster)?;
    let find = async || loop {
        let names = postgres.run("psql", &["-At", WAITING]).await?;
        if let Some(node) = ORIGINS.into_iter().find(|node| names.contains(node)) {
            return anyhow::Ok(node);
        }
    };
    for _ in 0..10 {
        let mut hold = Box::pin(postgres.run("psql", &[HOLD]));
        let writer = tokio::select! {
            writer = find() => writer?,
            // It can lose a deadlock against a node's transaction.
            _ = &mut hold => continue,
        };
        let span = (Kind::FreezeWrite, Some(writer), Parameter::None);
        return tokio::join!(cluster.recorder.during(span, freeze(cluster, writer, length)), hold)
            .0;
    }
    let span = (Kind::Freeze, Some(fallback), Parameter::None);
    cluster.recorder.during(span, freeze(cluster, fallback, length)).await
}

async fn step_clock(cluster: &Cluster, fault: &Fault, node: Node, offset_s: i64) -> Result<()> {
    cluster.host(node).set_clock(offset_s)?;
    if fault.kind == Kind::BootClock {
        let span = (Kind::Kill, Some(node), Parameter::None);
        cluster.recorder.during(span, kill(cluster, node, Duration::ZERO)).await?;
    }
    sleep(fault.length).await;
    cluster.host(node).set_clock(0)
}

async fn stall_log(cluster: &Cluster, node: Node, length: Duration) -> Result<()> {
    cluster.host(node).stall_log().await?;
    // Each request logs a line. If logging blocks, there must be enough lines to block every worker thread.
    let threads = std::thread::available_parallelism()?.get();
    let lines =
        (0..2 * threads).map(|_| cluster.api(node, "DELETE", "/revocations?token=none", None));
    let _ = tokio::join!(timeout(length, join_all(lines)), sleep(length));
    cluster.host(node).resume_log();
    Ok(())
}

async fn restart_database(cluster: &Cluster, mode: usize, length: Duration) -> Result<()> {
    let postgres = database(cluster)?;
    postgres.run("pg_ctl", &["stop", "-Ddata", ["-mimmediate", "-mfast"][mode]]).await?;
    sleep(length).await;
    // Unlike `start`, it reuses the options of the last start.
    postgres.run("pg_ctl", &["restart", "-Ddata", "-llog"]).await.map(drop)
}

async fn change_file(cluster: &Cluster, node: Node, mistake: usize) -> Result<()> {
    let (host, (right, wrong)) = (cluster.host(node), MISTAKES[mistake]);
    host.stop().await?;
    replace(&host.place.config, right, wrong)?;
    host.start().await?;
    let is_mixed = join_all(NODES.map(|node| runs_release(cluster, node))).await.contains(&true);
    if right == APP_RETENTION && !is_mixed {
        cluster.until_status(other_origin(node), &[node, ": differs", "app_retention"]).await?;
    }
    sleep(MISTAKE_TIME).await;
    host.stop().await?;
    replace(&host.place.config, wrong, right)?;
    host.start().await
}

/// Replaces a disk. A ledger on it is restored from a backup, after the cluster has refused to continue without it.
async fn wipe(cluster: &Cluster, node: Node) -> Result<()> {
    let (host, other) = (cluster.host(node), other_origin(node));
    host.kill().await?;
    let has_ledger = host.place.data().join("events.db").exists();
    let backup = host.place.config.with_file_name("backup.db").display().to_string();
    if has_ledger {
        let config = host.place.config.display().to_string();
        let done = Tidewater::command(&["events", "backup", &backup, "--config", &config]).await?;
        ensure!(done.0 == Some(0), "{done:?}");
    }
    fs::remove_dir_all(host.place.data())?;
    host.start().await?;
    if ORIGINS.contains(&node) {
        cluster.until_readyz(node, 503, "is empty").await?;
        let address = host.place.at(PROXY_PORT).to_string();
        cluster.command(other, &["cluster", "add", node, &address]).await?;
    }
    cluster.until_whole().await?;
    if !has_ledger {
        return Ok(());
    }
    cluster.until_readyz(node, 200, "events.db is missing").await?;
    let client = format!("wiped-{}", cluster.recorder.now().as_millis());
    let response = gift(cluster.place(other).at(8081), &client, FIRST_ORDER).await;
    ensure!(response == Gift::Unavailable, "a gift without a ledger: {response:?}");
    if cluster.options.released.is_some() {
        // The release runs no ledger tasks.
        cluster.command(node, &["cluster", "transfer-leader", node]).await?;
    }
    cluster.command(node, &["cluster", "ledger", "restore", &backup]).await?;
    Ok(fs::remove_file(backup)?)
}

async fn move_ledger(cluster: &Cluster, node: Node) -> Result<()> {
    // Each move leaves a copy behind, which would fill the disk in a long run.
    for entry in NODES.iter().flat_map(|node| fs::read_dir(cluster.place(node).data())).flatten() {
        let path = entry?.path();
        if path.to_string_lossy().contains("events.db.moved-") {
            fs::remove_file(path)?;
        }
    }
    cluster.command(other_origin(node), &["cluster", "ledger", "move", node]).await?;
    cluster.recorder.record(Event::Ledger(node));
    Ok(())
}

pub(super) async fn change_build(cluster: &Cluster, node: Node) -> Result<()> {
    let (host, options) = (cluster.host(node), &cluster.options);
    let released = options.released.as_ref().context("a release")?;
    host.install(if runs_release(cluster, node).await { &options.binary } else { released }).await;
    host.stop().await?;
    host.start().await
}

async fn runs_release(cluster: &Cluster, node: Node) -> bool {
    Some(cluster.host(node).binary().await) == cluster.options.released
}

fn database(cluster: &Cluster) -> Result<&Postgres> {
    cluster.postgres.as_ref().context("the store is PostgreSQL")
}

fn other_origin(node: Node) -> Node {
    if node == "o1" { "o2" } else { "o1" }
}
