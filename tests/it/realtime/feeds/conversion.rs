//! Feeds without IDR pictures, converted by a transcoder: Chromium plays them, and viewers get all pictures.

use std::net::SocketAddr;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use futures_util::future::try_join_all;
use testkit::process::Ready;
use testkit::{PATIENCE, eventually, flv, http, tool};

use super::transport_stream::{encode, position};
use super::{RECORDED, VIDEO_FEEDS, broadcast, replay};
use crate::fixtures::browser::stock_player;
use crate::playback::transcoding::ffmpeg_of;
use crate::realtime::pictures::decode;
use crate::realtime::{dev, room};

const CONVERTS: &str = "transcode.open_gop=true";

/// Pictures before the first key frame of a connection that ffmpeg would show too, from a wrong reference.
const LEADING_PICTURES: usize = 3;

/// The number of each picture of `input` in `original`, by their likeness in 20 × 12 samples.
async fn numbers(dir: &Path, input: &str, original: &str) -> Result<Vec<usize>> {
    let small = async |input: &str| {
        let file = tempfile::NamedTempFile::new_in(dir)?;
        let line = format!(
            "-v fatal -y -i {input} -fps_mode passthrough -s 20x12 -pix_fmt rgb24 -f rawvideo {}",
            file.path().display()
        );
        tool::run("ffmpeg", &Vec::from_iter(line.split(' ')), PATIENCE).await?;
        anyhow::Ok(std::fs::read(file)?)
    };
    let (seen, all) = (small(input).await?, small(original).await?);
    let nearest = |picture: &[u8]| {
        let distance = |other: &[u8]| -> u32 {
            picture.iter().zip(other).map(|(a, b)| u32::from(a.abs_diff(*b)).pow(2)).sum()
        };
        all.chunks(720).enumerate().min_by_key(|(_, other)| distance(other)).map(|(at, _)| at)
    };
    Ok(seen.chunks(720).filter_map(nearest).collect())
}

async fn thumbnail(edge: SocketAddr, name: &str) -> Result<()> {
    eventually("a thumbnail", async || {
        let response = http::get(edge, &format!("/live/{name}/cover.jpg")).await.ok()?;
        (response.status == 200).then_some(())
    })
    .await
}

/// Joins the feed in its first GOP, and reconnects after losing one.
async fn plays(ready: &Ready, dir: &Path, name: &str, options: &str) -> Result<()> {
    let original = dir.join(name);
    let feed = encode(&original, 17, options).await?;
    let at = |ms| position(&feed, ms);
    let parts = [&feed[at(700)..at(7_300)], &feed[at(9_500)..]];
    let (flv, ()) =
        tokio::try_join!(broadcast(ready, name, &parts), thumbnail(ready.http[0], name),)?;
    let replay = replay(ready, name).await?;
    stock_player(&replay).await?;

    let file = dir.join(format!("{name}.part")).display().to_string();
    let mut expected = 0;
    for part in parts {
        std::fs::write(&file, part.as_flattened())?;
        expected += decode(&file, "").await?.len() - LEADING_PICTURES;
    }
    std::fs::write(&file, flv)?;
    for output in [file, replay] {
        let mut seen = numbers(dir, &output, &original.display().to_string()).await?;
        seen.dedup();
        println!("{name}: {} pictures for ffmpeg's {expected}", seen.len());
        ensure!(seen.len() >= expected, "{name}: {output} has {} of {expected}", seen.len());
        // Intra refresh has recovered by then.
        let whole = Vec::from_iter((100..175).chain(300..424));
        let missing = Vec::from_iter(whole.iter().filter(|number| !seen.contains(number)));
        ensure!(missing.is_empty(), "{name}: {output} lacks the pictures {missing:?}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs ffmpeg and Chromium"]
async fn chromium_plays_feeds_without_idr_pictures_across_a_reconnect() -> Result<()> {
    let (data, dir) = (tempfile::tempdir()?, tempfile::tempdir()?);
    let settings = [&RECORDED[..], &[CONVERTS, "transcode.jobs=4", "thumbnails.interval=1s"]];
    let (node, ready) = dev(data.path(), &settings.concat()).await?;
    let feeds = VIDEO_FEEDS[1..3].iter();
    try_join_all(feeds.map(|(name, options)| plays(&ready, dir.path(), name, options))).await?;
    node.kill().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs ffmpeg"]
async fn conversion_starts_after_an_idr_picture_and_survives_its_process() -> Result<()> {
    let data = tempfile::tempdir()?;
    let (node, ready) = dev(data.path(), &[CONVERTS]).await?;
    let push = |name, options| {
        let line = format!(
            "-v error -re -f lavfi -i testsrc2=size=160x96:rate=25 -f lavfi -i sine -c:v libx264 -preset superfast \
             -g 25 {options} -c:a aac -f flv rtmp://{}/live/{name}",
            ready.rtmp
        );
        tool::start("ffmpeg", &Vec::from_iter(line.split_whitespace()))
    };
    let _pushes = [push("c", VIDEO_FEEDS[1].1)?, push("closed", "")?];
    let mut viewer = flv::Viewer::when_live(ready.http[0], "/live/c.flv").await?;
    node.log().says(&["video conversion started"]).await?;
    let before = viewer.watch(|seen| seen.keys >= 4).await?.clone();
    ensure!(before.largest_gap_ms <= 160 && before.audio_lag_ms < 500, "{before:?}");
    ensure!(!node.log().has(&["served with a warning", "open_gop"]));

    let first = ffmpeg_of(&node).context("a process")?;
    tool::run("kill", &["-KILL", &first], PATIENCE).await?;
    node.log().says(&["video conversion failed"]).await?;
    // The source's own video passes meanwhile.
    room(ready.admin, |room| room["warnings"].to_string().contains("open_gop")).await?;
    eventually("another process", async || ffmpeg_of(&node).filter(|pid| *pid != first)).await?;
    let after = viewer.watch(|seen| seen.keys >= before.keys + 8).await?;
    ensure!(!after.ended && after.largest_gap_ms <= 1_300, "{after:?}");
    ensure!(!node.log().has(&["ffmpeg started", "live/closed"]));

    // This process has run for long enough to be replaced within its GOP.
    let keys = after.keys;
    viewer.watch(|seen| seen.keys >= keys + 11).await?;
    let second = ffmpeg_of(&node).context("a process")?;
    tool::run("kill", &["-KILL", &second], PATIENCE).await?;
    node.log().says(&["video conversion failed", "\"retry_s\":0"]).await?;
    let last = viewer.watch(|seen| seen.keys >= keys + 15).await?.clone();
    ensure!(ffmpeg_of(&node) != Some(second));
    ensure!(!last.ended && last.largest_gap_ms <= 1_300, "{last:?}");
    node.kill().await
}
