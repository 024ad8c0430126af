//! Rooms without a stream whose home is drained or lost: they raise no alarm, and do not stay.

use std::time::Duration;

use anyhow::{Result, ensure};
use serde_json::json;
use testkit::publisher::Publisher;
use testkit::{eventually, http};
use tokio::time::sleep;

use super::Cluster;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn ended_room_that_moves_is_not_unrecorded() -> Result<()> {
    let record = "[record]\nstore = \"file:store\"\nmin_free = \"1MiB\"\n";
    let cluster = Cluster::running(["o1", "o2", "o3"], record).await?;
    let o1 = cluster.place("o1");
    let mut push = Publisher::connect(o1.at(1935), "live", "a").await?;
    push.send(Duration::from_secs(1)).await?;
    o1.json(&["room", "place", "live/a", "o1"]).await?;
    o1.json(&["room", "kick", "live/a"]).await?;
    o1.json(&["room", "place", "live/a", "o2"]).await?;
    cluster.log("o2").says(&["room opened at this home"]).await?;
    // Until the room closes at its new home.
    for _ in 0..60 {
        let status = http::get(cluster.admin("o2"), "/api/v1/cluster").await?.text();
        ensure!(!status.contains("not being recorded"), "{status}");
        sleep(Duration::from_secs(1)).await;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn room_that_nobody_follows_to_its_new_home_is_released() -> Result<()> {
    let grace = "[room]\npublish_grace = \"2s\"\n";
    let mut cluster = Cluster::running(["o1", "o2", "o3"], grace).await?;
    let mut push = Publisher::connect(cluster.place("o2").at(1935), "live", "a").await?;
    push.send(Duration::from_secs(1)).await?;
    cluster.place("o1").json(&["room", "place", "live/a", "o2"]).await?;
    cluster.kill("o2").await?;
    cluster.status_says("o1", &["o2", "down"]).await?;
    let rooms = async |cluster: &Cluster| {
        let rooms = cluster.place("o1").json(&["room", "list"]).await.ok()?;
        Some(Vec::from_iter(rooms.as_array()?.iter().map(|room| room["room"].clone())))
    };
    // The lost home may only be cut off, and still have the stream.
    sleep(Duration::from_secs(22)).await;
    ensure!(rooms(&cluster).await == Some(vec![json!("live/a")]));

    cluster.start(&["o2"]).await?;
    http::put(cluster.admin("o1"), "/api/v1/rooms/live/later", &json!({"open": true})).await?;
    let kept = Some(vec![json!("live/later")]);
    sleep(Duration::from_secs(22)).await;
    eventually("only the room that was opened in advance is left", async || {
        (rooms(&cluster).await == kept).then_some(())
    })
    .await
}
