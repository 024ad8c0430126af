//! Readiness for balancers: viewers go where they can be served, and stay where they are.

use anyhow::{Result, ensure};
use testkit::publisher::Publisher;
use testkit::{eventually, http};

use crate::cluster::quorum::{status, votes};
use crate::fixtures::crowd::{keep_pushing, settle_at};
use crate::fixtures::places::{Place, lay_out};

/// Waits until `/readyz` on a port has a status and contains `words`.
async fn says(place: &Place, port: u16, status: u16, words: &str) -> Result<()> {
    let what = format!("{} says {status} {words:?} on port {port}", place.id);
    eventually(&what, async || {
        let answer = http::get(place.at(port), "/readyz").await.ok()?;
        (answer.status == status && answer.text().contains(words)).then_some(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn edge_without_leader_is_ready() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let places = lay_out(dir.path(), ["o1", "o2", "o3", "e1"]).await?;
    let [o1, o2, o3, e1] = &places;
    let (one, two, three) = tokio::try_join!(o1.start(), o2.start(), o3.start())?;
    let edge = e1.start().await?;
    status(o1, "three voters", |seen| votes(seen, 3)).await?;
    let pushing = keep_pushing(Publisher::connect(o1.at(1935), "live", "show").await?);
    settle_at(o1, "live/show").await?;
    // The edge holds the room for this viewer after its home is gone.
    let (code, _viewer) = http::open(e1.at(8080), "GET /live/show.flv", &[], "").await?;
    ensure!(code == 200, "{code}");
    for lost in [two, three] {
        lost.kill().await?;
    }
    says(e1, 8081, 200, "cannot reach the control plane's leader").await?;
    says(e1, 8080, 200, "").await?;
    says(o1, 8081, 503, "cannot reach the control plane's leader").await?;
    let (code, table, error) = o1.command(&["cluster", "status"]).await?;
    ensure!(code == Some(0) && table.contains("no majority responds"), "{table}{error}");
    let row = table.lines().find(|line| line.starts_with("o2")).unwrap_or_default();
    ensure!(row.contains(" ? ") && !row.contains(" up "), "{table}");
    says(e1, 8081, 200, "stale state").await?;
    eventually("a new push is sent to another origin", async || {
        Publisher::connect(o1.at(1935), "live", "new").await.err()?;
        one.log().has(&["push refused", "try another origin"]).then_some(())
    })
    .await?;

    one.kill().await?;
    pushing.abort();
    says(e1, 8080, 503, "no control node responds").await?;
    says(e1, 8081, 503, "no control node responds").await?;
    let back = tokio::try_join!(o1.start(), o2.start())?;
    says(e1, 8080, 200, "").await?;
    for node in [back.0, back.1, edge] {
        node.kill().await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn stopping_edge_still_serves_viewers() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let [o1, e1] = lay_out(dir.path(), ["o1", "e1"]).await?;
    let text = std::fs::read_to_string(&e1.config)?;
    std::fs::write(&e1.config, text.replace("drain_delay = \"0s\"", "drain_delay = \"4s\""))?;
    let origin = o1.start().await?;
    let edge = e1.start().await?;
    edge.signal("TERM").await?;
    says(&e1, 8080, 503, "draining").await?;
    let viewer = http::get(e1.at(8080), "/live/none.m3u8").await?;
    ensure!(viewer.status == 404, "{viewer:?}");
    eventually("the listener closes", async || {
        http::get(e1.at(8080), "/readyz").await.is_err().then_some(())
    })
    .await?;
    for node in [edge, origin] {
        node.kill().await?;
    }
    Ok(())
}
