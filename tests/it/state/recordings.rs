//! One store of recordings, and one retention, whatever a single node's file says.

use std::fs;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::Value;
use testkit::publisher::Publisher;
use testkit::{PATIENCE, eventually, http, tool};

use super::{Cluster, replace};

/// A shared folder that is swept every second. Only the retention of the app keeps a recording.
pub(super) const RECORD: &str = r#"
[room]
publish_grace = "1s"

[record]
store = "file:archive"
min_free = "1MiB"
sweep_interval = "1s"
retention = "1s"
app_retention = ["live=1096d"]
"#;
/// The line that one node lacks.
pub(super) const KEEP: &str = "app_retention = [\"live=1096d\"]";

/// Records `live/old`, and returns the path of its replay.
pub(super) async fn record(cluster: &Cluster) -> Result<String> {
    let mut publisher = Publisher::connect(cluster.place("o1").at(1935), "live", "old").await?;
    publisher.send(Duration::from_secs(4)).await?;
    publisher.finish().await?;
    let listed = |page: &Value| page["recordings"][0]["duration_ms"].as_u64() > Some(2000);
    let page = eventually("the recording", async || {
        let page = http::get(cluster.admin("o1"), "/api/v1/recordings?room=live/old").await.ok()?;
        serde_json::from_slice(&page.body).ok().filter(listed)
    });
    Ok(page.await?["recordings"][0]["playlist"].as_str().context("a playlist")?.to_owned())
}

pub(super) async fn serves(cluster: &Cluster, edge: &str, path: &str, status: u16) -> Result<()> {
    let get = async || {
        http::get(cluster.place(edge).at(8080), path).await.ok().filter(|it| it.status == status)
    };
    eventually(&format!("{edge} responds {status} to {path}"), get).await.map(drop)
}

/// Waits until the store has been swept so many times more.
async fn sweeps(cluster: &Cluster, count: usize) -> Result<()> {
    let (file, mut seen) = (cluster.path("archive/tidewater-v1/_last-sweep.json"), None);
    for _ in 0..=count {
        seen = Some(
            eventually("a sweep", async || {
                fs::read(&file).ok().filter(|now| Some(now) != seen.as_ref())
            })
            .await?,
        );
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn edge_that_lacks_a_retention_deletes_nothing_until_all_files_agree() -> Result<()> {
    let mut cluster = Cluster::new(["o1", "e1", "e2"], RECORD).await?;
    cluster.start(&["o1", "e1"]).await?;
    let replay = record(&cluster).await?;
    replace(&cluster.place("e2").config, KEEP, "")?;
    cluster.start(&["e2"]).await?;
    cluster.stop("e1").await?;
    cluster.status_says("o1", &["e2: differs", "record.app_retention"]).await?;
    sweeps(&cluster, 4).await?;
    serves(&cluster, "e2", &replay, 200).await?;
    cluster.shows("e2", "/api/v1/rooms/live/old/recording", &(1096 * 86_400).to_string()).await?;

    replace(&cluster.place("e1").config, KEEP, "")?;
    cluster.start(&["e1"]).await?;
    cluster.edit("o1", KEEP, "").await?;
    serves(&cluster, "e2", &replay, 404).await?;
    let is_logged =
        || ["e1", "e2"].iter().any(|id| cluster.log(id).has(&["recording expired", "live/old"]));
    eventually("the deletion is logged", async || is_logged().then_some(())).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs system tools"]
async fn store_that_is_not_the_clusters_is_refused_until_accepted() -> Result<()> {
    let mut cluster = Cluster::new(["o1", "e1", "e2"], RECORD).await?;
    cluster.start(&["o1", "e1"]).await?;
    cluster.status_says("o1", &["for recordings"]).await?;
    let [archive, older, current] = ["archive", "older", "current"].map(|name| cluster.path(name));
    let [from, to] = [&archive, &older].map(|path| path.display().to_string());
    // Markers come and go meanwhile.
    eventually("a copy", async || tool::run("cp", &["-aT", &from, &to], PATIENCE).await.ok())
        .await?;
    let replay = record(&cluster).await?;
    replace(&cluster.place("e2").config, "file:archive", "file")?;
    cluster.start(&["e2"]).await?;
    cluster.status_says("o1", &["e2: record.store is empty", "cluster recordings accept"]).await?;
    serves(&cluster, "e2", &replay, 503).await?;
    serves(&cluster, "e1", &replay, 200).await?;
    let _push = cluster.push("a");
    cluster.plays("e2").await?;

    cluster.stop("e1").await?;
    cluster.stop("o1").await?;
    fs::rename(&archive, current)?;
    fs::rename(older, &archive)?;
    cluster.start(&["o1", "e1"]).await?;
    cluster.status_says("o1", &["e1: record.store is an older copy"]).await?;
    serves(&cluster, "e1", &replay, 503).await?;
    cluster.place("o1").json(&["cluster", "recordings", "accept"]).await?;
    serves(&cluster, "e1", &replay, 404).await?;
    ensure!(
        !cluster.place("e2").data().join("recordings/tidewater-v1").exists(),
        "nothing was written there"
    );
    Ok(())
}
