//! Many edges of one region: the home sends each room there once, and viewers do not notice which edge passes it
//! on.

use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use testkit::publisher::Publisher;
use testkit::{eventually, flv, http};

use crate::fixtures::crowd::{Crowd, keep_pushing};
use crate::fixtures::places::{Place, lay_out};

/// The value of a metric without labels.
pub(crate) async fn metric(at: &Place, name: &str) -> Option<f64> {
    let text = http::get(at.at(8081), "/metrics").await.ok()?.text();
    let line = text.lines().find(|line| line.split(' ').next() == Some(name))?;
    line.split(' ').nth(1)?.parse().ok()
}

/// Number of checks for a relay, two segments apart.
const LOOKS: usize = 30;

/// Watches until the home serves one edge alone, which serves the rest of `edges`. Returns that one's place among
/// them.
async fn one_for_all(crowd: &mut Crowd, home: &Place, edges: &[&Place]) -> Result<usize> {
    for _ in 0..LOOKS {
        crowd.watch(2).await?;
        let direct = metric(home, "tidewater_origin_subscriptions").await;
        for (index, edge) in edges.iter().enumerate() {
            let relays = metric(edge, "tidewater_edge_relays").await;
            if direct == Some(1.0) && relays.map(|relays| relays as usize) == Some(edges.len() - 1)
            {
                return Ok(index);
            }
        }
    }
    bail!("no edge serves all others")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn regional_relay_failure_is_not_visible() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let places = lay_out(dir.path(), ["o1", "e1", "e2", "e3", "e4"]).await?;
    let [o1, e1, e2, e3, e4] = &places;
    o1.set("cluster", "hub_edges = 3")?;
    let origin = o1.start().await?;
    let (a, b, c, d) = tokio::try_join!(e1.start(), e2.start(), e3.start(), e4.start())?;
    let mut running = vec![a, b, c, d];
    let mut edges = vec![e1, e2, e3, e4];

    let mut publisher = Publisher::connect(o1.at(1935), "live", "crowded").await?;
    publisher.send(Duration::from_secs(3)).await?;
    let pushing = keep_pushing(publisher);
    // The list's checker compares every segment on all edges.
    let at = |edges: &[&Place]| edges.iter().map(|edge| edge.at(8080)).collect::<Vec<_>>();
    let mut crowd = Crowd::gather(&at(&edges), "live/crowded").await?;
    let relay = one_for_all(&mut crowd, o1, &edges).await?;
    crowd.saw_no_seam(0)?;

    // Four edges, one copy: what is sent is what comes in.
    let flow = async || {
        let sent = metric(o1, "tidewater_origin_sent_bytes_total").await.context("sent")?;
        let taken = metric(o1, "tidewater_origin_received_bytes_total").await.context("taken")?;
        anyhow::Ok((sent, taken))
    };
    let before = flow().await?;
    crowd.watch(6).await?;
    let after = flow().await?;
    let copies = (after.0 - before.0) / (after.1 - before.1);
    println!("the home sends {copies:.3} of the stream to 4 edges");
    ensure!((0.7..1.3).contains(&copies), "{copies} copies");
    // The crowd's HLS viewer counts once, whichever edges it polls.
    let mut viewers = Vec::new();
    for edge in at(&edges) {
        viewers.push(flv::Viewer::connect(edge, "/live/crowded.flv").await?);
    }
    eventually("the home knows of all viewers", async || {
        let told = crate::fixtures::crowd::room(o1, "live/crowded").await?;
        (told["viewers"].as_u64()? > viewers.len() as u64).then_some(())
    })
    .await?;

    // The relay dies: viewers at the remaining edges miss nothing.
    drop((crowd, viewers));
    let (dead, process) = (edges.remove(relay), running.remove(relay));
    let mut crowd = Crowd::gather(&at(&edges), "live/crowded").await?;
    crowd.watch(2).await?;
    crowd.forget_gaps();
    process.kill().await?;
    crowd.watch(5).await?;
    println!("relay {} killed: {}", dead.id, crowd.gaps());
    crowd.saw_no_seam(0)?;

    // Another takes its place, and is drained.
    let next = edges[one_for_all(&mut crowd, o1, &edges).await?];
    drop(crowd);
    let others: Vec<&Place> = edges.iter().copied().filter(|edge| edge.id != next.id).collect();
    let mut crowd = Crowd::gather(&at(&others), "live/crowded").await?;
    crowd.watch(1).await?;
    crowd.forget_gaps();
    let drained = o1.json(&["cluster", "drain", next.id]).await?;
    ensure!(drained["state"] == "draining", "{drained}");
    let mut relays = 1.0;
    while relays > 0.0 {
        crowd.watch(1).await?;
        relays = metric(next, "tidewater_edge_relays").await.context("relays")?;
    }
    crowd.watch(2).await?;
    println!("relay {} drained: {}", next.id, crowd.gaps());
    crowd.saw_no_seam(0)?;

    pushing.abort();
    for node in running.into_iter().chain([origin]) {
        ensure!(node.terminate().await? == Some(0));
    }
    Ok(())
}
