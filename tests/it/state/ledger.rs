//! The ledger has one identity and one place, and changes them only by command.

use std::fs;

use anyhow::{Result, ensure};
use serde_json::Value;
use testkit::process::Tidewater;
use testkit::{eventually, http};

use super::{Cluster, Gift, gift, put_ledger, replace};
use crate::fixtures::postgres::Postgres;
use crate::fixtures::wan;
use crate::recordings::s3::S3;

const THREE: [&str; 4] = ["o1", "o2", "o3", "e1"];

/// The gifts and events up to a time, as the API exports them.
async fn export(cluster: &Cluster, id: &str, until_ms: u64) -> Result<String> {
    let args = ["events", "export", "--since", "1h", "--until", &until_ms.to_string()];
    let exported =
        async || cluster.place(id).command(&args).await.ok().filter(|done| done.0 == Some(0));
    let lines = eventually("an export", exported).await?.1;
    Ok(lines.lines().filter(|line| line.contains("rose")).collect())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn wiped_disk_is_refused_until_a_backup_is_restored() -> Result<()> {
    let mut cluster = Cluster::running(THREE, "").await?;
    let _push = cluster.push("a");
    cluster.pay("o2", &["A-1"]).await?;
    let older = cluster.back_up("o1", "older.db").await?;
    cluster.pay("o2", &["A-2"]).await?;
    cluster.refuses("o2", &["cluster", "ledger", "accept-loss"], "no loss to accept").await?;
    cluster.stop("o1").await?;
    let whole = cluster.back_up("o1", "whole.db").await?;
    cluster.status_says("o2", &["unavailable", "o1, is down"]).await?;
    fs::remove_dir_all(cluster.place("o1").data())?;
    cluster.readmit("o1", "o2").await?;

    cluster.status_says("o2", &["o1: ", "events.db is missing", "cluster ledger restore"]).await?;
    cluster.shows("o1", "/metrics", "tidewater_cluster_fault{subject=\"ledger\"} 1").await?;
    ensure!(gift(cluster.admin("o2"), "again", "A-1").await == Gift::Unavailable);
    cluster.plays("e1").await?;
    cluster.refuses("o2", &["cluster", "ledger", "restore", &older], "older copy").await?;
    let ledger =
        cluster.place("o2").json(&["cluster", "ledger", "restore", &whole, "--node", "o3"]).await?;
    ensure!(ledger["node"] == "o3", "{ledger}");
    cluster.ensure_used("o1", &["A-1", "A-2"]).await?;
    cluster.shows("o1", "/metrics", "tidewater_cluster_fault{subject=\"ledger\"} 0").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn older_empty_and_foreign_files_are_refused_until_the_loss_is_accepted() -> Result<()> {
    let other = Cluster::running(["o1"], "").await?;
    let foreign = other.back_up("o1", "foreign.db").await?;
    let mut cluster = Cluster::running(["o1"], "").await?;
    let (_push, data) = (cluster.push("a"), cluster.place("o1").data());
    cluster.pay("o1", &["A-1"]).await?;
    let (older, empty) = (cluster.back_up("o1", "older.db").await?, cluster.path("empty.db"));
    let lost = cluster.gift("o1", "lost", "A-2").await?;
    fs::write(&empty, "")?;
    let empty = empty.display().to_string();
    for (file, fault) in
        [(&foreign, "not the cluster's"), (&empty, "is empty"), (&older, "older copy")]
    {
        cluster.stop("o1").await?;
        put_ledger(&data, Some(file))?;
        cluster.start(&["o1"]).await?;
        cluster.shows("o1", "/readyz", fault).await?;
        cluster.shows("o1", "/metrics", "tidewater_events_store_up 0").await?;
        ensure!(gift(cluster.admin("o1"), "again", "A-2").await == Gift::Unavailable, "{fault}");
    }
    cluster.place("o1").json(&["cluster", "ledger", "accept-loss"]).await?;
    let next = cluster.gift("o1", "next", "A-3").await?;
    ensure!(
        matches!(next, Gift::Paid(_)) && next != lost,
        "the id of a lost gift is not reused: {next:?}"
    );
    cluster.ensure_used("o1", &["A-1"]).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn node_that_lists_itself_first_keeps_no_second_ledger() -> Result<()> {
    let mut cluster = Cluster::new(THREE, "").await?;
    cluster.place("o2").listing(&["o2", "o1", "o3"].map(|id| cluster.place(id)))?;
    // Only the first of a list founds.
    cluster.spawn("o3")?;
    cluster.start(&["o1", "o2", "e1"]).await?;
    let _push = cluster.push("a");
    for (home, order) in [("o1", "A-1"), ("o2", "A-2")] {
        let placed =
            async || cluster.place(home).json(&["room", "place", "live/a", home]).await.ok();
        eventually("the room moves", placed).await?;
        cluster.pay(home, &[order]).await?;
        cluster.ensure_used(home, &["A-1"]).await?;
    }
    cluster.status_says("o1", &["o2: differs", "events.node"]).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn ledger_moves_under_gifts_by_command_and_by_the_files() -> Result<()> {
    let mut cluster = Cluster::running(THREE, "[events]\n").await?;
    let _push = cluster.push("a");
    cluster.status_says("o2", &["ledger", "SQLite on o1", "single point of failure"]).await?;
    let (_, _, warning) =
        cluster.place("o2").command(&["cluster", "drain", "o1", "--no-wait"]).await?;
    ensure!(
        warning.contains("single point of failure") && warning.contains("ledger move"),
        "{warning}"
    );
    let orders: Vec<_> = (0..40).map(|number| format!("A-{number}")).collect();
    let orders: Vec<_> = orders.iter().map(String::as_str).collect();
    cluster.pay("o2", &orders[..5]).await?;
    let moved = cluster.place("o2").json(&["cluster", "ledger", "move", "e1"]);
    tokio::try_join!(cluster.pay("o3", &orders[5..]), moved)?;
    cluster.ensure_used("o2", &orders).await?;
    let former = cluster.place("o1").data().join("events.db");
    eventually("the former file is renamed", async || (!former.exists()).then_some(())).await?;

    for id in ["o1", "o2", "o3"] {
        cluster.status_says("e1", &["ledger", "SQLite on e1"]).await?;
        cluster.edit(id, "[events]\n", "[events]\nnode = \"o3\"\n").await?;
    }
    cluster.status_says("e1", &["ledger", "SQLite on o3"]).await?;
    cluster.kill("e1").await?;
    cluster.ensure_used("o2", &orders).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn ledger_and_settings_hold_on_long_lossy_links_through_a_failover() -> Result<()> {
    let mut cluster = Cluster::new(THREE, "").await?;
    let _wan = wan::between(&cluster.places, |from, to| if from == to { 0 } else { 150 })?;
    cluster.start(&THREE).await?;
    let _push = cluster.push("a");
    cluster.pay("o2", &["A-1"]).await?;
    cluster.place("o2").json(&["cluster", "config", "set", "events.retention=365d"]).await?;
    let moved = cluster.place("o2").json(&["cluster", "ledger", "move", "o3"]);
    let ((), ledger) = tokio::try_join!(cluster.pay("o2", &["A-2", "A-3", "A-4"]), moved)?;
    ensure!(ledger["node"] == "o3", "{ledger}");

    // The founder and former node of the ledger returns with an empty disk.
    cluster.kill("o1").await?;
    fs::remove_dir_all(cluster.place("o1").data())?;
    cluster.spawn("o1")?;
    cluster.ensure_used("o2", &["A-1", "A-2", "A-3", "A-4"]).await?;
    cluster.pay("o3", &["A-5"]).await?;
    cluster.shows("e1", "/api/v1/cluster/config", "365d").await?;
    cluster.plays("e1").await?;
    ensure!(!cluster.log("o1").has(&["cluster founded"]));
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs PostgreSQL"]
async fn ledger_migrates_to_postgres_and_survives_its_former_node() -> Result<()> {
    let postgres = Postgres::start().await?;
    let mut cluster =
        Cluster::running(["o1", "o2", "o3"], "[events]\nstore = \"sqlite\"\n").await?;
    let _push = cluster.push("a");
    cluster.pay("o2", &["A-1"]).await?;
    cluster.refuses("o2", &["cluster", "ledger", "migrate"], "set events.store").await?;
    for id in ["o1", "o2", "o3"] {
        cluster.edit(id, "\"sqlite\"", &format!("{:?}", postgres.url())).await?;
    }
    cluster.status_says("o2", &["still in SQLite", "cluster ledger migrate"]).await?;
    let last = cluster.gift("o2", "A-2", "A-2").await?;
    let until_ms = cluster::unix_ms() + 1;
    cluster.ensure_used("o2", &["A-1"]).await?;
    let before = export(&cluster, "o2", until_ms).await?;
    let ledger = cluster.place("o2").json(&["cluster", "ledger", "migrate"]).await?;
    ensure!(
        ledger["engine"] == "postgres" && ledger["single_point_of_failure"] == false,
        "{ledger}"
    );
    cluster.kill("o1").await?;
    let after = export(&cluster, "o2", until_ms).await?;
    ensure!(before.contains("A-2") && before == after, "{before}\n{after}");
    cluster.ensure_used("o3", &["A-1", "A-2"]).await?;
    ensure!(cluster.gift("o3", "A-3", "A-3").await? != last);

    // The database goes back in time under the running nodes.
    postgres.run("pg_dump", &["--clean", "-fdump.sql"]).await?;
    cluster.pay("o2", &["A-4"]).await?;
    // It can lose a deadlock against a node's transaction; by default psql would then roll back and exit with 0.
    let restore = async || postgres.run("psql", &["-1", "-vON_ERROR_STOP=1", "-fdump.sql"]).await;
    eventually("the dump is restored", async || {
        restore().await.inspect_err(|error| println!("not restored: {error:#}")).ok()
    })
    .await?;
    for id in ["o2: ", "o3: "] {
        cluster.status_says("o2", &[id, "PostgreSQL database is an older copy"]).await?;
    }
    ensure!(gift(cluster.admin("o3"), "again", "A-4").await == Gift::Unavailable);
    cluster.place("o2").json(&["cluster", "ledger", "accept-loss"]).await?;
    cluster.pay("o3", &["A-5"]).await?;
    cluster.ensure_used("o3", &["A-3"]).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs an S3 server"]
async fn scheduled_backups_go_to_s3_and_restore_the_ledger() -> Result<()> {
    let s3 = S3::start().await?;
    let mut sections = "[backup]\ninterval = \"1s\"\nkeep = 2\n[record]\n".to_owned();
    for (key, value) in
        s3.settings().iter().filter_map(|setting| setting.strip_prefix("record.")?.split_once('='))
    {
        sections += &if value == "true" {
            format!("{key} = true\n")
        } else {
            format!("{key} = {value:?}\n")
        };
    }
    let mut cluster = Cluster::running(["o1"], &sections).await?;
    let _push = cluster.push("a");
    cluster.pay("o1", &["A-1"]).await?;
    let stored = |kind| {
        cluster
            .log("o1")
            .lines()
            .iter()
            .filter(|it| it.contains("backup stored") && it.contains(kind))
            .count()
    };
    let before = stored("ledger-");
    eventually("more backups", async || {
        (stored("ledger-") >= before + 5 && stored("cluster-") > 0).then_some(())
    })
    .await?;
    let listing =
        http::get(s3.direct, "/media?prefix=tv/tidewater-backups-v1/ledger-").await?.text();
    ensure!((2..=3).contains(&listing.matches("<Key>").count()), "old ones are deleted: {listing}");
    cluster.stop("o1").await?;
    put_ledger(&cluster.place("o1").data(), None)?;
    cluster.start(&["o1"]).await?;
    cluster.place("o1").json(&["cluster", "ledger", "restore", "--from-store"]).await?;
    cluster.ensure_used("o1", &["A-1"]).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn failed_start_leaves_the_ledger_untouched() -> Result<()> {
    let cluster = Cluster::new(["o1"], "").await?;
    let (place, file) = (cluster.place("o1"), cluster.place("o1").data().join("events.db"));
    // The first start would create all tables in it.
    fs::create_dir_all(place.data())?;
    fs::write(&file, "")?;
    let taken = tokio::net::TcpListener::bind(place.at(0)).await?;
    replace(&place.config, &place.at(1935).to_string(), &taken.local_addr()?.to_string())?;
    let failed =
        Tidewater::command(&["run", "--config", &place.config.display().to_string()]).await?;
    ensure!(failed.0 == Some(1) && failed.2.contains("rtmp.listen"), "{failed:?}");
    ensure!(fs::metadata(&file)?.len() == 0);
    drop(taken);
    let _node = place.start().await?;
    let ledger: Value = place.json(&["cluster", "ledger", "status"]).await?;
    ensure!(ledger["node"] == "o1" && fs::metadata(&file)?.len() > 0, "{ledger}");
    Ok(())
}
