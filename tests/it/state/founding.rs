//! Nodes remember their cluster: a lost disk founds no second one.

use std::fs;

use anyhow::{Context, Result, ensure};
use testkit::{eventually, http};

use super::Cluster;
use crate::fixtures::wan;

async fn id_at(cluster: &Cluster, node: &str) -> Result<String> {
    let status = cluster.place(node).json(&["cluster", "status"]).await?;
    Ok(status["cluster"].as_str().context("an id")?.to_owned())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn first_node_and_edge_that_list_one_node_stay_in_the_grown_cluster() -> Result<()> {
    let mut cluster = Cluster::new(["o1", "o2", "o3", "e1"], "").await?;
    for id in ["o1", "e1"] {
        cluster.place(id).listing(&[cluster.place("o1")])?;
    }
    cluster.start(&["o1", "e1"]).await?;
    for id in ["o2", "o3"] {
        cluster.spawn(id)?;
        cluster.place("o1").json(&["cluster", "add", id, &cluster.place(id).quic()]).await?;
    }
    cluster.status_says("o2", &["voters", "3, 3 up"]).await?;
    cluster.shows("e1", "/readyz", "lacks the control node o2").await?;
    let (id, memory) =
        (id_at(&cluster, "o2").await?, cluster.place("e1").data().join("cluster.json"));
    eventually("e1 remembers", async || {
        fs::read_to_string(&memory).ok().filter(|it| it.contains("o3"))
    })
    .await?;
    cluster.kill("o1").await?;
    cluster.kill("e1").await?;
    cluster.start(&["e1"]).await?;

    fs::remove_dir_all(cluster.place("o1").data())?;
    cluster.spawn("o1")?;
    cluster.log("o1").says(&["not founding another"]).await?;
    cluster
        .shows("o1", "/readyz", &format!("will not create a cluster, because {id} exists"))
        .await?;
    ensure!(!cluster.log("o1").has(&["cluster founded"]) && id_at(&cluster, "e1").await? == id);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lost_cluster_is_replaced_only_by_command() -> Result<()> {
    let mut cluster = Cluster::running(["o1", "e1"], "").await?;
    let _push = cluster.push("a");
    cluster.pay("o1", &["A-1"]).await?;
    let id = id_at(&cluster, "o1").await?;
    cluster.stop("o1").await?;
    fs::remove_file(cluster.place("o1").data().join("control.redb"))?;
    cluster.spawn("o1")?;
    cluster.shows("o1", "/readyz", &format!("tidewater cluster reset --id {id}")).await?;
    cluster.kill("o1").await?;
    fs::remove_file(cluster.place("o1").data().join("control.redb"))?;

    cluster.offline("o1", &["cluster", "reset"]).await?;
    cluster.start(&["o1"]).await?;
    cluster.status_says("o1", &["e1", "up"]).await?;
    cluster.plays("e1").await?;
    cluster.ensure_used("o1", &["A-1"]).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn edge_joins_another_cluster_only_after_forgetting_its_own() -> Result<()> {
    let mut cluster = Cluster::running(["o1", "e1"], "").await?;
    let id = id_at(&cluster, "o1").await?;
    cluster.stop("e1").await?;
    cluster.stop("o1").await?;
    cluster.spawn("e1")?;
    cluster.shows("e1", "/readyz", "has not joined the cluster yet").await?;
    let waiting = http::get(cluster.place("e1").at(8081), "/readyz").await?.text();
    ensure!(!waiting.contains("forget"), "its own cluster may return: {waiting}");
    cluster.kill("e1").await?;
    fs::remove_dir_all(cluster.place("o1").data())?;
    cluster.start(&["o1"]).await?;
    cluster.spawn("e1")?;
    cluster
        .shows("o1", "/readyz", &format!("e1 has connected, but belongs to another cluster, {id}"))
        .await?;
    cluster.shows("e1", "/readyz", "tidewater cluster forget").await?;
    cluster.kill("e1").await?;
    cluster.offline("e1", &["cluster", "forget"]).await?;
    cluster.start(&["e1"]).await?;
    ensure!(id_at(&cluster, "e1").await? != id);
    let upgrade = cluster.place("e1").json(&["cluster", "upgrade", "status"]).await?;
    ensure!(upgrade["finished"] == true, "a new cluster needs no final step: {upgrade}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn restored_cluster_returns_to_no_former_ledger_or_retention() -> Result<()> {
    let mut cluster = Cluster::running(["o1", "e1"], "").await?;
    let (_push, data) = (cluster.push("a"), cluster.place("o1").data());
    let backup = cluster.path("control.backup").display().to_string();
    let o1 = async |cluster: &Cluster, args: &[&str]| {
        cluster.place("o1").json(&[&["cluster"], args].concat()).await
    };
    o1(&cluster, &["ledger", "move", "e1"]).await?;
    o1(&cluster, &["config", "set", "events.retention=1h"]).await?;
    cluster.pay("o1", &["A-1"]).await?;
    o1(&cluster, &["backup", &backup]).await?;
    cluster.stop("e1").await?;
    let ledger = cluster.back_up("e1", "ledger.db").await?;
    o1(&cluster, &["ledger", "restore", &ledger, "--node", "o1"]).await?;
    o1(&cluster, &["config", "set", "events.retention=365d"]).await?;
    cluster.start(&["e1"]).await?;
    cluster.pay("o1", &["A-2"]).await?;

    for remembers in [true, false] {
        cluster.stop("o1").await?;
        fs::remove_file(data.join("control.redb"))?;
        if !remembers {
            fs::remove_file(data.join("cluster.json"))?;
        }
        cluster.offline("o1", &["cluster", "restore", &backup]).await?;
        cluster.start(&["o1"]).await?;
        if remembers {
            ensure!(o1(&cluster, &["config", "get", "events.retention"]).await?["value"] == "365d");
        } else {
            cluster
                .status_says("o1", &["retention is suspended", "cluster config confirm"])
                .await?;
            cluster.status_says("o1", &["e1: ", "events.db is missing"]).await?;
            o1(&cluster, &["ledger", "move", "o1"]).await?;
        }
        cluster.ensure_used("o1", &["A-1", "A-2"]).await?;
    }
    o1(&cluster, &["config", "confirm"]).await?;
    cluster.shows("o1", "/metrics", "tidewater_cluster_fault{subject=\"config\"} 0").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn older_control_store_of_the_only_voter_is_refused() -> Result<()> {
    let mut cluster = Cluster::running(["o1"], "").await?;
    let (store, copy) =
        (cluster.place("o1").data().join("control.redb"), cluster.path("older.redb"));
    cluster.stop("o1").await?;
    fs::copy(&store, &copy)?;
    cluster.start(&["o1"]).await?;
    cluster.place("o1").json(&["cluster", "config", "set", "events.retention=365d"]).await?;
    let memory = store.with_file_name("cluster.json");
    eventually("it is remembered", async || {
        fs::read_to_string(&memory).ok().filter(|it| it.contains("365d"))
    })
    .await?;
    cluster.stop("o1").await?;
    fs::copy(copy, store)?;
    cluster.spawn("o1")?;
    cluster.shows("o1", "/readyz", "control store is an older copy").await?;
    cluster.kill("o1").await?;
    cluster.offline("o1", &["cluster", "recover", "--sole-survivor"]).await?;
    cluster.start(&["o1"]).await?;
    ensure!(
        cluster.place("o1").json(&["cluster", "config", "get", "events.retention"]).await?["value"]
            == "365d"
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn nodes_that_each_list_themselves_first_found_one_cluster() -> Result<()> {
    let mut cluster = Cluster::new(["o1", "o2", "o3"], "").await?;
    cluster.place("o2").listing(&["o2", "o1", "o3"].map(|id| cluster.place(id)))?;
    // The probes of o1 and o2 cross on the way, so that each finds the other empty.
    let _wan = wan::between(&cluster.places, |_, _| 600)?;
    cluster.start(&["o1", "o2", "o3"]).await?;
    let founders = ["o1", "o2", "o3"].map(|id| cluster.log(id).has(&["cluster founded"]));
    ensure!(founders.iter().filter(|has_founded| **has_founded).count() == 1, "{founders:?}");
    ensure!(id_at(&cluster, "o1").await? == id_at(&cluster, "o2").await?);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn edge_gets_no_viewers_before_it_has_joined() -> Result<()> {
    let mut cluster = Cluster::new(["o1", "o2", "o3", "e1"], "").await?;
    for id in ["o1", "e1"] {
        cluster.spawn(id)?;
    }
    cluster.shows("e1", "/readyz", "has not joined").await?;
    let viewers = cluster.place("e1").at(8080);
    let ready = http::get(viewers, "/readyz").await?;
    ensure!(ready.status == 503 && ready.text().contains("has not joined"), "{}", ready.text());

    cluster.start(&["o2", "o3"]).await?;
    let is_ready = async || http::get(viewers, "/readyz").await.ok().filter(|it| it.status == 200);
    eventually("the edge is ready", is_ready).await.map(drop)
}
