//! Recordings that play as live rooms.

use std::net::SocketAddr;
use std::time::{Duration, UNIX_EPOCH};

use anyhow::{Result, ensure};
use serde_json::{Value, json};
use testkit::member::Member;
use testkit::publisher::Publisher;
use testkit::{flv, http};

use super::pictures::Feed;
use super::{dev, room};
use crate::fixtures::crowd;
use crate::fixtures::places::lay_out;

const API: &str = "/api/v1/rooms/live/c/playout";

/// Records the feed, and returns the recording's name.
async fn record(feed: &Feed, rtmp: SocketAddr, admin: SocketAddr) -> Result<String> {
    ensure!(feed.send(&format!("-f flv rtmp://{rtmp}/live/show"))?.wait().await?.success());
    let has_ended = |list: &Value| list["recordings"][0]["state"] == "ready";
    let list = http::json_when(admin, "/api/v1/recordings?room=live/show", has_ended).await?;
    Ok(format!("live/show/{}", list["recordings"][0]["broadcast"]))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs ffmpeg"]
async fn plays_once_at_its_time_and_a_loop_yields_to_a_publisher() -> Result<()> {
    let (data, dir) = (tempfile::tempdir()?, tempfile::tempdir()?);
    let feed = Feed::encode(dir.path(), 3).await?;
    let settings = ["record.store=file", "record.min_free=1MiB", "room.publish_grace=5s"];
    let (node, ready) = dev(data.path(), &settings).await?;
    let (admin, edge) = (ready.admin, ready.http[0]);
    let recording = record(&feed, ready.rtmp, admin).await?;
    let start = UNIX_EPOCH.elapsed()? + Duration::from_secs(4);
    for (body, status) in [
        (json!({"recording": "live/show/99999"}), 404),
        (json!({"recording": recording, "start_unix_ms": start.as_secs()}), 422),
        (json!({"recording": recording, "start_unix_ms": start.as_millis()}), 200),
    ] {
        let response = http::put(admin, API, &body).await?;
        ensure!(response.status == status, "{body}: {}", response.text());
    }
    let mut viewer = flv::Viewer::when_live(edge, "/live/c.flv").await?.keeping_bytes();
    viewer.watch(|seen| seen.video > 0).await?;
    ensure!(UNIX_EPOCH.elapsed()? >= start, "it has started early");
    let frames = viewer.watch(|_| false).await?.video;
    ensure!((feed.continues_for(&viewer).await?, frames) == (0, 75), "{frames} frames");

    ensure!(
        http::put(admin, API, &json!({"recording": recording, "loop": true})).await?.status == 200
    );
    let plays_out =
        |room: &Value| room["state"] == "live" && room["stream"]["video"]["width"] == 160;
    room(admin, plays_out).await?;
    let mut viewer = flv::Viewer::when_live(edge, "/live/c.flv").await?;
    let mut member = Member::join(edge, "live/c", "the secret of a guest", None).await?;
    let mut publisher = Publisher::connect(ready.rtmp, "live", "c").await?;
    let is_replaced = |room: &Value| room["stream"]["video"]["width"].as_u64() > Some(160);
    tokio::try_join!(publisher.send(Duration::from_secs(3)), room(admin, is_replaced))?;
    // The loop also covers a publisher that hangs.
    room(admin, plays_out).await?;
    tokio::try_join!(publisher.send(Duration::from_secs(3)), room(admin, is_replaced))?;
    publisher.finish().await?;
    room(admin, plays_out).await?;
    ensure!(member.say("1", "still here").await?["t"] == "ok");
    ensure!(!viewer.watch(|seen| seen.video > 150).await?.ended);
    ensure!(http::request(admin, "DELETE", API, &[]).await?.status == 204);
    viewer.watch(|_| false).await?;
    node.kill().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs ffmpeg"]
async fn loop_loses_no_picture_when_its_home_moves_or_dies() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let feed = Feed::encode(dir.path(), 4).await?;
    let places = lay_out(dir.path(), ["o1", "o2", "o3", "e1"]).await?;
    for place in &places {
        place.append("[record]\nstore = \"file:store\"\nmin_free = \"1MiB\"\n[room]\npublish_grace = \"5s\"\n")?;
    }
    let [o1, o2, o3, e1] = &places;
    let (home, _o2, _o3, _e1) = tokio::try_join!(o1.start(), o2.start(), o3.start(), e1.start())?;
    let recording = record(&feed, o2.at(1935), e1.at(8081)).await?;
    e1.json(&["room", "playout", "live/c", &recording, "--loop"]).await?;
    crowd::settle_at(o2, "live/c").await?;
    let mut viewer = flv::Viewer::when_live(e1.at(8080), "/live/c.flv").await?.keeping_bytes();
    viewer.watch(|seen| seen.video > 40).await?;
    tokio::try_join!(crowd::settle_at(o1, "live/c"), viewer.watch(|seen| seen.video > 130))?;
    home.kill().await?;
    let seen = viewer.watch(|seen| seen.video > 320).await?;
    ensure!(!seen.ended && seen.audio > 550, "{seen:?}");
    feed.continues_for(&viewer).await.map(drop)
}
