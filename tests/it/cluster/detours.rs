//! An edge whose path to the home is cut or too slow, while another edge has a good one.

use anyhow::{Context, Result, ensure};
use netlab::{ANY, Conditions};
use testkit::publisher::Publisher;
use testkit::{eventually, flv};
use tokio::time::Instant;

use crate::cluster::regional_relays::metric;
use crate::fixtures::crowd::keep_pushing;
use crate::fixtures::places::{Place, lay_out};
use crate::fixtures::shows::{NARROW, ROOMS, Shows, warns};
use crate::fixtures::wan;

async fn relays(edge: &Place, count: f64) -> Result<()> {
    let is_reached = async || (metric(edge, "tidewater_edge_relays").await? == count).then_some(());
    eventually("the other edge relays so many rooms", is_reached).await
}

/// Watches `seconds` more of the stream on the same connection.
async fn watch(viewer: &mut flv::Viewer, seconds: u64) -> Result<()> {
    let frames = viewer.seen().video + 30 * seconds;
    ensure!(!viewer.watch(|seen| seen.video >= frames).await?.ended, "the response has ended");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn cut_edge_without_bypasses_takes_rooms_through_another_edge() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let places = lay_out(dir.path(), ["o1", "e1", "e2"]).await?;
    let [o1, e1, e2] = &places;
    e1.set("cluster", "bypass = false")?;
    let wan = wan::between(&places, |_, _| 0)?;
    let _origin = o1.start().await?;
    let _edges = (e2.start().await?, e1.start().await?);
    let first = keep_pushing(Publisher::connect(o1.at(1935), "live", "watched").await?);
    let second = keep_pushing(Publisher::connect(o1.at(1935), "live", "later").await?);
    let mut viewer = flv::Viewer::when_live(e1.at(8080), "/live/watched.flv").await?;
    watch(&mut viewer, 1).await?;

    // The home is also the only control node.
    wan.network.set_both("o1", "e1", Conditions::CUT);
    let cut_at = Instant::now();
    relays(e2, 1.0).await?;
    println!("detour after {:?}", cut_at.elapsed());
    warns(e1, "rerouted around a bad path to their home: 1").await?;
    ensure!(metric(e1, "tidewater_edge_detours").await == Some(1.0));
    watch(&mut viewer, 6).await?;
    let mut newcomer = flv::Viewer::when_live(e1.at(8080), "/live/later.flv").await?;
    watch(&mut newcomer, 1).await?;

    wan.network.set_both("o1", "e1", Conditions::CLEAN);
    relays(e2, 0.0).await?;
    viewer.watch(|seen| seen.last_ms >= cut_at.elapsed().as_millis() as u32).await?;
    watch(&mut viewer, 3).await?;
    first.abort();
    second.abort();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn suspended_room_comes_through_another_edge() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let places = lay_out(dir.path(), ["o1", "e1", "e2"]).await?;
    let [o1, e1, e2] = &places;
    let wan = wan::between(&places, |_, _| 0)?;
    let _origin = o1.start().await?;
    let _edges = (e2.start().await?, e1.start().await?);
    let mut shows = Shows::start(e1, |_| (o1, 1)).await?;

    wan.network.set("o1", "e1", NARROW);
    let slow_at = Instant::now();
    let is_relaying = async || (metric(e2, "tidewater_edge_relays").await? > 0.0).then_some(());
    eventually("a room takes a detour", is_relaying).await?;
    println!("first detour after {:?}", slow_at.elapsed());
    shows.all_reach(slow_at.elapsed().as_millis() as u32 + 8_000).await?;
    let relayed = metric(e2, "tidewater_edge_relays").await.context("no count of relays")?;
    ensure!(relayed < ROOMS.len() as f64, "the rooms that fit stay on the direct path");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn detours_end_on_a_full_downlink() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let places = lay_out(dir.path(), ["o1", "e1", "e2"]).await?;
    let [o1, e1, e2] = &places;
    let wan = wan::between(&places, |_, _| 0)?;
    let _origin = o1.start().await?;
    let (_other, edge) = (e2.start().await?, e1.start().await?);
    let mut shows = Shows::start(e1, |_| (o1, 1)).await?;
    shows.reach(ROOMS.len() - 1, 3_000).await?;

    wan.network.set(ANY, "e1", NARROW);
    let is_noticed = async || edge.log().has(&["downlink of this edge is full"]).then_some(());
    eventually("the edge notices", is_noticed).await?;
    relays(e2, 0.0).await?;
    warns(e1, "suspended for lack of link capacity").await?;
    ensure!(metric(e1, "tidewater_edge_starved_rooms").await >= Some(1.0));
    // Among equally watched rooms the oldest goes first.
    let seen = shows.reach(0, shows.after(10)).await?;
    let was_suspended = edge.log().has(&["room suspended", "live/a"]);
    let jumps = metric(e1, "tidewater_edge_flv_jumps_total").await;
    ensure!(seen.largest_gap_ms < 500, "{seen:?}; suspended: {was_suspended}; jumps: {jumps:?}");
    ensure!(metric(e1, "tidewater_edge_detours").await == Some(0.0), "detours have begun again");
    Ok(())
}
