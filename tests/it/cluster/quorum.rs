//! Lost, removed and returning control nodes: what commands report, and what recovers by itself.

use std::time::Duration;

use anyhow::{Result, ensure};
use serde_json::Value;
use testkit::eventually;
use testkit::publisher::Publisher;

use crate::fixtures::places::{Place, lay_out};

/// Waits for a `cluster status` at `place` that satisfies `is_so`.
pub(crate) async fn status(
    place: &Place,
    what: &str,
    is_so: impl Fn(&Value) -> bool,
) -> Result<Value> {
    let look = async || place.json(&["cluster", "status"]).await.ok().filter(|seen| is_so(seen));
    eventually(what, look).await
}

/// Whether there is a leader and so many voters. A group that is founded grows for a moment.
pub(crate) fn votes(status: &Value, count: usize) -> bool {
    let members = status["members"].as_array().into_iter().flatten();
    !status["leader"].is_null()
        && members.filter(|member| member["part"] == "voter").count() == count
}

/// Makes `id` the leader, by commands at `place`.
async fn lead(place: &Place, id: &str) -> Result<()> {
    if place.json(&["cluster", "status"]).await?["leader"] != id {
        place.json(&["cluster", "transfer-leader", id]).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn status_without_majority_shows_local_view() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let places = lay_out(dir.path(), ["o1", "o2", "o3"]).await?;
    let [o1, o2, o3] = &places;
    let (first, second, third) = tokio::try_join!(o1.start(), o2.start(), o3.start())?;
    status(o1, "three voters", |seen| votes(seen, 3)).await?;
    second.kill().await?;
    third.kill().await?;
    status(o1, "no leader", |seen| seen["source"] == "member").await?;
    let (code, table, error) = o1.command(&["cluster", "status"]).await?;
    ensure!(code == Some(0), "{error}");
    ensure!(table.contains("3, but no majority responds: 1 up, 1 more required"), "{table}");
    let state = |id: &str| {
        let row = table.lines().find(|line| line.starts_with(id)).unwrap_or_default();
        row.split_whitespace().nth(1).unwrap_or_default().to_owned()
    };
    ensure!([state("o1"), state("o2"), state("o3")] == ["up", "?", "?"], "{table}");
    first.kill().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn room_ended_without_leader_is_released() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let places = lay_out(dir.path(), ["o1", "o2", "o3"]).await?;
    let [o1, o2, o3] = &places;
    let (first, second, third) = tokio::try_join!(o1.start(), o2.start(), o3.start())?;
    status(o1, "three voters", |seen| votes(seen, 3)).await?;
    let mut push = Publisher::connect(o1.at(1935), "live", "left").await?;
    push.send(Duration::from_secs(1)).await?;
    if o1.json(&["room", "show", "live/left"]).await?["home"] != "o1" {
        o1.json(&["room", "place", "live/left", "o1"]).await?;
    }
    // A lost leader takes the release along; a leader that stays would commit it later.
    lead(o1, "o3").await?;
    second.kill().await?;
    third.kill().await?;
    o1.json(&["room", "kick", "live/left"]).await?;
    // A new stream closes the room of the old one at once, and needs a leader.
    let again = Publisher::connect(o1.at(1935), "live", "left").await;
    ensure!(again.is_err(), "a push needs a leader");
    // Both the push and the closed room have given up: nothing but the retry can release it.
    eventually("the release has failed twice", async || {
        let lines = first.log().lines();
        let failed = lines.iter().filter(|line| line.contains("room not released;"));
        (failed.count() == 2).then_some(())
    })
    .await?;

    let second = o2.start().await?;
    eventually("the room is released", async || {
        o2.json(&["room", "list"]).await.ok().filter(|rooms| *rooms == serde_json::json!([]))
    })
    .await?;
    for node in [first, second] {
        node.kill().await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn removed_node_is_told_how_to_return() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let places = lay_out(dir.path(), ["o1", "o2", "o3"]).await?;
    let [o1, o2, o3] = &places;
    let (first, second, third) = tokio::try_join!(o1.start(), o2.start(), o3.start())?;
    status(o1, "three voters", |seen| votes(seen, 3)).await?;
    lead(o1, "o1").await?;
    o1.json(&["cluster", "remove", "o3"]).await?;
    third.log().says(&["control store", "former membership"]).await?;

    // `cluster add` and `cluster status` both name the remedy.
    let (code, told, error) = o1.command(&["cluster", "add", "o3", &o3.quic()]).await?;
    ensure!(code == Some(0) && told.contains("delete only control.redb"), "{told}{error}");
    let (_, table, _) = o1.command(&["cluster", "status"]).await?;
    ensure!(table.contains("delete only control.redb"), "{table}");
    third.kill().await?;
    std::fs::remove_file(o3.data().join("control.redb"))?;
    let third = o3.start().await?;
    status(o1, "o3 votes again", |seen| votes(seen, 3)).await?;

    // A voter with an empty store does not count as up.
    third.kill().await?;
    std::fs::remove_file(o3.data().join("control.redb"))?;
    let third = o3.start_empty().await?;
    eventually("o3 is shown as empty", async || {
        let (_, table, _) = o1.command(&["cluster", "status"]).await.ok()?;
        let row = table.lines().find(|line| line.starts_with("o3"))?;
        (row.contains("empty") && table.contains("3, 2 up; 0 more may be lost")).then_some(())
    })
    .await?;
    for node in [first, second, third] {
        node.kill().await?;
    }
    Ok(())
}
