//! Cluster-wide settings: seeded by the files, set by command, changed by editing all files.

use anyhow::{Result, ensure};
use testkit::publisher::Publisher;
use testkit::{eventually, http};

use super::Cluster;

async fn value_is(cluster: &Cluster, key: &str, value: &str, source: &str) -> Result<()> {
    eventually(&format!("{key} is {value} by {source}"), async || {
        let setting = cluster.place("o1").json(&["cluster", "config", "get", key]).await.ok()?;
        (setting["value"] == value && setting["source"] == source).then_some(())
    })
    .await
}

async fn playlist(cluster: &Cluster, path: &str, status: u16) -> Result<String> {
    let get = async || {
        http::get(cluster.place("e1").at(8080), path).await.ok().filter(|it| it.status == status)
    };
    Ok(eventually(&format!("{path} responds {status}"), get).await?.text())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn set_values_take_effect_on_running_nodes_and_outlast_restarts() -> Result<()> {
    let mut cluster = Cluster::running(["o1", "e1"], "").await?;
    value_is(&cluster, "hls.part", "200ms", "files").await?;
    for (setting, words) in [
        ("hls.part=1500ms", "must not be longer than hls.segment"),
        ("hls.prat=1s", "did you mean hls.part"),
        ("node.region=us", "not a cluster-wide setting"),
        ("record.store=file", "only on a control node"),
        ("record.retention=30", "expected a duration"),
    ] {
        cluster.refuses("e1", &["cluster", "config", "set", setting], words).await?;
    }
    cluster
        .place("o1")
        .json(&["cluster", "config", "set", "hls.target_duration", "7000ms"])
        .await?;
    let _push = cluster.push("a");
    ensure!(playlist(&cluster, "/live/a/main.m3u8", 200).await?.contains("TARGETDURATION:7"));

    cluster
        .place("o1")
        .json(&["cluster", "config", "set", "auth.allow_guests=false", "auth.publish=key"])
        .await?;
    playlist(&cluster, "/live/a/main.m3u8", 401).await?;
    ensure!(Publisher::connect(cluster.place("o1").at(1935), "live", "b").await.is_err());
    cluster
        .shows("o1", "/api/v1/events?since=1h", "auth.allow_guests=false auth.publish=key")
        .await?;
    let (_, diff, _) = cluster.place("o1").command(&["cluster", "config", "diff"]).await?;
    let row: Vec<_> =
        diff.lines().find(|row| row.contains("guests")).unwrap_or("").split_whitespace().collect();
    ensure!(row == ["auth.allow_guests", "false", "true", "cluster", "e1"], "{diff}");

    cluster.stop("e1").await?;
    cluster.stop("o1").await?;
    cluster.spawn("e1")?;
    cluster.shows("e1", "/readyz", "has not joined").await?;
    let ready = http::get(cluster.admin("e1"), "/readyz").await?.text();
    ensure!(
        !ready.contains("allow_guests=true"),
        "the value is remembered without a leader: {ready}"
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn one_file_is_named_and_all_files_change_the_value() -> Result<()> {
    let mut cluster = Cluster::running(["o1", "e1", "e2"], "").await?;
    value_is(&cluster, "auth.allow_guests", "true", "files").await?;
    cluster.edit("e1", "allow_guests = true", "allow_guests = false").await?;
    cluster.status_says("o1", &["e1: differs", "auth.allow_guests"]).await?;
    cluster.shows("e1", "/metrics", "tidewater_cluster_config_differences 1").await?;
    value_is(&cluster, "auth.allow_guests", "true", "files").await?;
    playlist(&cluster, "/live/a/main.m3u8", 401).await?;
    cluster.edit("e2", "allow_guests = true", "allow_guests = false").await?;
    value_is(&cluster, "auth.allow_guests", "false", "files").await?;
    cluster.shows("e1", "/metrics", "tidewater_cluster_config_differences 0").await
}
