//! Renditions of a stream: its sound alone, and the other video tracks of its encoder.

use std::time::Duration;

use anyhow::{Result, ensure};
use media::playlist::check::Checker;
use testkit::process::Tidewater;
use testkit::publisher::{Clip, Publisher};
use testkit::{eventually, flv, hls, http};

use crate::fixtures::crowd::{keep_pushing, settle_at};
use crate::fixtures::places::lay_out;

/// The test card's height is that of both tracks.
const RENDITION: &str = "720p";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn renditions_play_on_every_edge() -> Result<()> {
    let data = tempfile::tempdir()?;
    let (node, ready) = Tidewater::dev(data.path(), &["--edges", "2"]).await?;
    let pushing = keep_pushing(Publisher::connect(ready.rtmp, "live", "c").await?.with_rendition());
    let master = eventually("the renditions are listed", async || {
        let answer = http::get(ready.http[0], "/live/c.m3u8").await.ok()?;
        (answer.status == 200).then(|| answer.text())
    })
    .await?;
    let lists = master.lines().filter(|line| !line.starts_with('#'));
    ensure!(lists.eq(["c/main.m3u8", "c/720p.m3u8", "c/audio.m3u8"]), "{master}");

    let watch = async |list: &str| {
        let mut viewer = hls::Viewer::new(&ready.http, "live/c").of(list);
        viewer.watch(|tally, _| tally.segments >= 3 && tally.parts >= 10).await?;
        anyhow::Ok(viewer.playlist().cloned())
    };
    let lists = tokio::try_join!(watch("main"), watch(RENDITION), watch("audio"))?;
    let [main, low, audio] = <[_; 3]>::from(lists).map(Option::unwrap_or_default);
    for other in [&low, &audio] {
        for segment in &other.segments {
            let Some(same) = main.segments.iter().find(|known| known.msn == segment.msn) else {
                continue;
            };
            ensure!(segment.pdt_ms == same.pdt_ms, "{segment:?} {same:?}");
            let both = segment.duration.zip(same.duration);
            ensure!(both.is_none_or(|(one, other)| one == other), "{segment:?} {same:?}");
        }
    }
    let reported: Vec<_> = main.reports.iter().map(|report| report.uri.as_str()).collect();
    ensure!(reported == ["720p.m3u8", "audio.m3u8"], "{reported:?}");

    let mut low = flv::Viewer::connect(ready.http[1], "/live/c.flv?q=720p").await?;
    low.watch(|seen| seen.video > 50 && seen.audio > 50).await?;
    ensure!(low.seen().largest_gap_ms < 70, "{:?}", low.seen());
    let mut sound = flv::Viewer::connect(ready.http[1], "/live/c.flv?q=audio").await?;
    let seen = sound.watch(|seen| seen.audio > 50).await?;
    ensure!(seen.video == 0, "{seen:?}");
    for (path, status) in [
        ("/live/c/144p.m3u8", 404),
        ("/live/c.flv?q=144p", 404),
        ("/live/c.flv?q=../c", 400),
        ("/live/none/audio.m3u8", 404),
    ] {
        let answer = http::get(ready.http[0], path).await?;
        ensure!(answer.status == status, "{path}: {answer:?}");
    }
    pushing.abort();
    node.kill().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rendition_outlives_its_track() -> Result<()> {
    let data = tempfile::tempdir()?;
    let (node, ready) = Tidewater::dev(data.path(), &[]).await?;
    let mut first = Publisher::connect(ready.rtmp, "live", "c").await?.with_rendition();
    first.send(Duration::from_secs(2)).await?;
    let mut viewer = hls::Viewer::new(&ready.http, "live/c").of(RENDITION);
    tokio::select! {
        watched = viewer.watch(|tally, _| tally.segments >= 1) => watched?,
        sent = first.send(Duration::from_secs(60)) => sent?,
    }
    drop(first);
    // The encoder comes back, and sends one track only.
    let pushing = keep_pushing(Publisher::connect(ready.rtmp, "live", "c").await?);
    let listed = async || {
        let master = http::get(ready.http[0], "/live/c.m3u8").await.ok()?.text();
        (!master.contains(RENDITION)).then_some(())
    };
    eventually("the rendition is listed no more", listed).await?;
    let before = viewer.tally.segments;
    viewer.watch(|tally, _| tally.segments >= before + 3).await?;
    pushing.abort();
    node.kill().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn rendition_goes_on_at_the_next_home() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let [o1, o2, o3, e1] = &lay_out(dir.path(), ["o1", "o2", "o3", "e1"]).await?;
    let (first, second, third) = tokio::try_join!(o1.start(), o2.start(), o3.start())?;
    let edge = e1.start().await?;
    // The room comes to live on o1, and its publisher pushes through o2.
    let mut publisher = Publisher::connect(o1.at(1935), "live", "c").await?;
    publisher.send(Duration::from_secs(2)).await?;
    settle_at(o1, "live/c").await?;
    publisher.finish().await?;
    let again = Publisher::connect(o2.at(1935), "live", "c").await?.with_rendition();
    let pushing = keep_pushing(again);
    let newest = async || {
        let answer = http::get(e1.at(8080), "/live/c/720p.m3u8").await?;
        ensure!(answer.status == 200, "{answer:?}");
        let text = answer.text();
        let list = Checker::new().observe(&text).cloned();
        let list = list.map_err(|found| anyhow::anyhow!("{found:?} in\n{text}"))?;
        Ok(list.complete().next_back().map_or(0, |segment| segment.msn))
    };
    let before = eventually("the rendition is there", async || newest().await.ok()).await?;
    first.kill().await?;
    // Its playlist can be had all the time, and its numbers only go up.
    let mut last = before;
    while last < before + 8 {
        let next = newest().await?;
        ensure!(next >= last, "{next} after {last}");
        last = next;
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    pushing.abort();
    for node in [edge, third, second] {
        ensure!(node.terminate().await? == Some(0));
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn track_with_other_keyframes_gets_a_warning() -> Result<()> {
    let data = tempfile::tempdir()?;
    let (_node, ready) = Tidewater::dev(data.path(), &[]).await?;
    let late = Clip::card()?.map_frames(|tag| tag.timestamp_ms += 600).into_track(1);
    let clip = Clip::card()?.and(late);
    let _pushing = keep_pushing(Publisher::connect(ready.rtmp, "live", "c").await?.with_clip(clip));
    eventually("the room has the warning", async || {
        let room = http::get(ready.admin, "/api/v1/rooms/live/c").await.ok()?;
        room.text().contains("\"unaligned_track\"").then_some(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn player_of_two_renditions_is_one_viewer_in_the_gauge() -> Result<()> {
    let data = tempfile::tempdir()?;
    let (_node, ready) = Tidewater::dev(data.path(), &[]).await?;
    let _pushing =
        keep_pushing(Publisher::connect(ready.rtmp, "live", "c").await?.with_rendition());
    let counted = async || {
        for list in ["main.m3u8", "720p.m3u8"] {
            let playlist = http::get(ready.http[0], &format!("/live/c/{list}")).await.ok()?;
            (playlist.status == 200).then_some(())?;
        }
        let metrics = http::get(ready.admin, "/metrics").await.ok()?.text();
        let gauges = metrics.lines().filter(|line| line.starts_with("tidewater_edge_viewers{"));
        let counts = gauges.map(|line| line.rsplit_once(' ')?.1.parse::<u32>().ok());
        counts.sum::<Option<u32>>().filter(|count| *count > 0)
    };
    eventually("the player is counted", &counted).await?;
    // The first sample may have seen one rendition alone; there is one each second.
    for _ in 0..10 {
        tokio::time::sleep(Duration::from_millis(250)).await;
        let count = eventually("the player is counted", &counted).await?;
        ensure!(count == 1, "{count}");
    }
    Ok(())
}
