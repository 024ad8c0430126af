//! Features wait for the end of an upgrade, and the end waits for older nodes. `make upgrade` uses the real release.

use anyhow::{Result, ensure};

use super::Cluster;
use crate::chat::protections::older_control_node;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn features_wait_until_the_upgrade_is_finished() -> Result<()> {
    let mut cluster = Cluster::new(["o1", "e1", "x1"], "").await?;
    cluster.start(&["o1", "e1"]).await?;
    let older = older_control_node(cluster.place("x1"), cluster.place("o1")).await?;
    let waiting = [
        &["cluster", "config", "set", "hls.window=9"][..],
        &["cluster", "ledger", "move", "e1"],
        &["room", "forward", "live/a", "out", "srt://127.0.0.1:9"],
        &["room", "pull", "live/b", "srt://127.0.0.1:9"],
        &["room", "pull", "live/c", "rtsp://127.0.0.1:9/camera"],
    ];
    for command in waiting {
        cluster.refuses("e1", command, "tidewater cluster upgrade finish").await?;
    }
    cluster
        .refuses("e1", &["room", "playout", "live/d", "live/a/1"], "cluster upgrade finish")
        .await?;
    cluster
        .place("e1")
        .json(&["room", "forward", "live/a", "old", "rtmp://127.0.0.1:9/a/b"])
        .await?;
    cluster.status_says("e1", &["is not finished", "older release: x1"]).await?;
    cluster.refuses("e1", &["cluster", "upgrade", "finish"], "upgrade these nodes first").await?;

    drop(older);
    let place = cluster.place("e1");
    place.json(&["cluster", "remove", "x1"]).await?;
    ensure!(place.json(&["cluster", "upgrade", "finish"]).await?["finished"] == true);
    for command in waiting {
        place.json(command).await?;
    }
    cluster.shows("o1", "/metrics", "tidewater_cluster_upgrade_finished 1").await
}
