//! Recording while nodes die, the store fails, or the disk is full.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use testkit::{flv, http};
use tokio::time::Instant;

use super::s3::{Fault, S3};
use super::{Push, answers, dev, ensure_complete, found, metric, recording, text, uris};
use crate::fixtures::crowd::{home, settle_at};
use crate::fixtures::places::lay_out;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs ffmpeg"]
async fn no_frame_is_lost_when_nodes_die() -> Result<()> {
    kills(3).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "make recording-audit"]
async fn audit_of_fifty_kills() -> Result<()> {
    kills(50).await
}

/// Kills a recorder and the home in turns. The publisher's own node stays; a recorder returns without its spool.
async fn kills(count: usize) -> Result<()> {
    let dir = tempfile::tempdir()?;
    let places = lay_out(dir.path(), ["o1", "o2", "o3", "e1", "e2"]).await?;
    for place in &places {
        let text = std::fs::read_to_string(&place.config)?;
        std::fs::write(
            &place.config,
            text + "[record]\nstore = \"file:store\"\nmin_free = \"1MiB\"\n",
        )?;
    }
    let nodes =
        futures_util::future::try_join_all(places.iter().map(|place| place.start())).await?;
    let mut nodes: Vec<_> = nodes.into_iter().map(Some).collect();
    let [ingest, _, _, e1, e2] = &places;
    let push = Push::start(ingest.at(1935), 0).await?;
    for victim in [3, 1, 4, 2].into_iter().cycle().take(count) {
        let (place, is_home) = (&places[victim], victim < 3);
        if is_home {
            settle_at(place, "live/a").await?;
        }
        for edge in [e1, e2] {
            metric(edge.at(8081), "tidewater_record_rooms", |rooms| rooms == 1.0).await?;
        }
        flows(e1.at(8080)).await?;
        nodes[victim].take().context("it runs")?.kill().await?;
        match is_home {
            true => drop(home(ingest, "live/a", |home| home != place.id).await?),
            false => std::fs::remove_dir_all(place.data().join("spool"))?,
        }
        nodes[victim] = Some(place.start().await?);
    }
    flows(e1.at(8080)).await?;
    ensure_complete(ingest.at(8081), e2.at(8080), push.finish().await?).await
}

/// Waits for more frames than a viewer gets on joining.
async fn flows(edge: std::net::SocketAddr) -> Result<()> {
    flv::Viewer::when_live(edge, "/live/a.flv").await?.watch(|seen| seen.video > 70).await.map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs an S3 server"]
async fn no_frame_is_lost_while_s3_fails() -> Result<()> {
    outage(Duration::from_secs(1)).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "make recording-audit"]
async fn audit_of_ten_minutes_without_s3() -> Result<()> {
    outage(Duration::from_secs(600)).await
}

/// A whole broadcast without the store, then the death of all nodes: only the spool has it.
async fn outage(length: Duration) -> Result<()> {
    let (data, s3) = (tempfile::tempdir()?, S3::start().await?);
    let settings = s3.settings();
    let settings = settings.each_ref().map(String::as_str);
    s3.set(Fault::Down);
    let (node, ready) = dev(data.path(), &settings).await?;
    let (push, until) = (Push::start(ready.rtmp, 3).await?, Instant::now() + length);
    while Instant::now() < until {
        flows(ready.http[0]).await?;
    }
    s3.set(Fault::Forbidden);
    let pushed = push.finish().await?;
    ensure!(answers(ready.admin, "/api/v1/recordings", 503).await?.text().contains("403"));
    http::request(ready.admin, "POST", "/api/v1/rooms/live/a/push/stop", &[]).await?;
    node.log().says(&["recording stopped"]).await?;
    metric(ready.admin, "tidewater_record_upload_errors_total", |errors| errors > 0.0).await?;
    node.kill().await?;

    s3.set(Fault::Slow);
    let (node, ready) = dev(data.path(), &settings).await?;
    // The packs of a recording are uploaded one at a time, so only progress has a time limit.
    let mut left = f64::MAX;
    while left > 0.0 {
        left = metric(ready.admin, "tidewater_record_spool_bytes", |bytes| bytes < left).await?;
    }
    s3.set(Fault::None);
    ensure_complete(ready.admin, ready.http[0], pushed).await?;
    let recorded = recording(ready.admin, 1).await?;
    let first = uris(&found(ready.http[1], text(&recorded, "playlist")?).await?.text()).remove(0);
    s3.set(Fault::Partial);
    ensure!(http::get(ready.http[1], &first.replace("..", "/live/a")).await?.status == 503);

    s3.set(Fault::None);
    let path = format!("/api/v1/rooms/live/a/recordings/{}", recorded["broadcast"]);
    let erased = http::request(ready.admin, "DELETE", &path, &[]).await?;
    ensure!(erased.status == 204, "{}", erased.text());
    let keys = found(s3.direct, "/media").await?.text();
    ensure!(keys.contains("<Key>tv/tidewater-v1/live/a/") && !keys.contains(".pack<"), "{keys}");
    node.kill().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn full_disk_stops_recording_not_live() -> Result<()> {
    let data = tempfile::tempdir()?;
    let (node, ready) = dev(data.path(), &["record.min_free=100000000GiB"]).await?;
    let _push = Push::start(ready.rtmp, 0).await?;
    node.log().says(&["segment not recorded", "full"]).await?;
    metric(ready.admin, "tidewater_record_spool_free_bytes", |bytes| bytes == 0.0).await?;
    flows(ready.http[0]).await?;
    http::put(
        ready.admin,
        "/api/v1/rooms/live/a/recording",
        &serde_json::json!({"enabled": false}),
    )
    .await?;
    metric(ready.admin, "tidewater_record_lost_segments_total", |lost| lost > 0.0).await?;
    node.kill().await
}
