//! Feeds that are already running when they connect: viewers get the pictures that ffmpeg decodes from the same bytes.

mod conversion;
pub(super) mod transport_stream;

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use futures_util::future::try_join_all;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use rsrt::SrtOptions;
use serde_json::Value;
use testkit::process::Ready;
use testkit::{PATIENCE, eventually, flv, http, tool};

use self::transport_stream::{Packet, encode, position, restart_counters, send};
use super::{H264, dev, plays_with_audio, push_srt, room};

const RECORDED: [&str; 3] = ["record.store=file", "record.min_free=1MiB", "room.publish_grace=3s"];

/// Room, and options of ffmpeg.
const VIDEO_FEEDS: [(&str, &str); 5] = [
    ("closed", "-bf 2"),
    ("open", "-x264-params open-gop=1:bframes=3:b-adapt=0"),
    ("refresh", "-bf 0 -x264-params intra-refresh=1"),
    ("restarts", "-bf 0"),
    ("hevc", "-c:v libx265 -preset ultrafast -x265-params log-level=none:scenecut=0"),
];
const AUDIO_FEEDS: [(&str, &str); 6] = [
    ("latm", "-mpegts_flags latm"),
    ("ac3", "-c:a ac3 -ar 44100"),
    ("eac3", "-c:a eac3 -mpegts_flags system_b"),
    ("opus", "-c:a libopus"),
    ("surround", "-c:a libopus -ac 6"),
    ("programs", "-map 0:v -map 1:a -map 1:a -program st=1 -program st=0:st=2"),
];

async fn pictures(input: &str) -> Result<BTreeSet<String>> {
    Ok(BTreeSet::from_iter(super::pictures::decode(input, "").await?))
}

async fn pictures_of(file: &Path, bytes: &[u8]) -> Result<BTreeSet<String>> {
    std::fs::write(file, bytes)?;
    pictures(&file.display().to_string()).await
}

/// The URL of a room's replay, once its broadcast has ended.
async fn replay(ready: &Ready, name: &str) -> Result<String> {
    let path = format!("/api/v1/recordings?room=live/{name}");
    let has_ended = |list: &Value| list["recordings"][0]["state"] == "ready";
    let list = http::json_when(ready.admin, &path, has_ended).await?;
    let playlist = list["recordings"][0]["playlist"].as_str().context("a playlist")?;
    Ok(format!("http://{}{playlist}", ready.http[0]))
}

/// Sends `parts` in a connection each, and returns what the first FLV viewer got.
async fn broadcast(ready: &Ready, name: &str, parts: &[&[Packet]]) -> Result<Vec<u8>> {
    let publish = async {
        for part in parts {
            let options = SrtOptions::default().streamid(format!("live/{name}"));
            send(ready.srt.context("SRT")?, options, part).await?;
        }
        anyhow::Ok(())
    };
    let watch = async {
        let viewer = flv::Viewer::when_live(ready.http[0], &format!("/live/{name}.flv")).await?;
        let mut viewer = viewer.keeping_bytes();
        viewer.watch(|_| false).await?;
        Ok(viewer.bytes().to_vec())
    };
    Ok(tokio::try_join!(publish, watch)?.1)
}

async fn compare(ready: &Ready, dir: &Path, name: &str, feed: &[Packet], seed: u64) -> Result<()> {
    let mut rng = StdRng::seed_from_u64(seed);
    let mut cut = |from, to| rng.random_range(position(feed, from)..position(feed, to));
    let parts = [&feed[cut(100, 900)..cut(6_100, 6_500)], &feed[cut(6_600, 7_800)..]];
    let flv = broadcast(ready, name, &parts).await?;

    let file = dir.join(format!("{name}.part"));
    let intact = pictures_of(&file, feed.as_flattened()).await?;
    let mut expected = BTreeSet::new();
    for part in parts {
        expected.extend(&pictures_of(&file, part.as_flattened()).await? & &intact);
    }
    ensure!(expected.len() > 100, "ffmpeg decodes only {} pictures", expected.len());
    let mut seen = vec![("the replay", pictures(&replay(ready, name).await?).await?)];
    // ffmpeg before 6.1 reads no H.265 in FLV.
    if name != "hevc" {
        seen.push(("FLV", pictures_of(&file, &flv).await?));
    }
    for (output, seen) in seen {
        let (missing, all) = (expected.difference(&seen).count(), expected.len());
        println!("{name}: {output} has {} of {all} pictures", all - missing);
        ensure!(missing == 0, "{name}: {output} lacks {missing} of {all} pictures");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs ffmpeg"]
async fn viewers_get_the_pictures_that_ffmpeg_decodes() -> Result<()> {
    let seed = std::env::var("FEEDS_SEED").map_or(Ok(1), |seed| seed.parse::<u64>())?;
    let (data, dir) = (tempfile::tempdir()?, tempfile::tempdir()?);
    let mut feeds = Vec::new();
    for (name, options) in VIDEO_FEEDS {
        let mut feed = encode(&dir.path().join(name), 13, options).await?;
        if name == "restarts" {
            restart_counters(&mut feed);
        }
        feeds.push((name, feed));
    }
    let (node, ready) = dev(data.path(), &RECORDED).await?;
    let compared = feeds.iter().zip(seed * 10..);
    let compared =
        compared.map(|((name, feed), seed)| compare(&ready, dir.path(), name, feed, seed));
    try_join_all(compared).await?;
    node.kill().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs ffmpeg"]
async fn broadcast_audio_and_a_second_program_play() -> Result<()> {
    let (data, dir) = (tempfile::tempdir()?, tempfile::tempdir()?);
    // With a store of its own, too, `dev` is a cluster of this release.
    let store = format!("record.store=file:{}/store", dir.path().display());
    let (node, ready) = dev(data.path(), &[&store, RECORDED[1], RECORDED[2]]).await?;
    let srt = ready.srt.context("SRT")?;
    let mut feeds = Vec::new();
    for (name, options) in AUDIO_FEEDS {
        feeds.push((name, encode(&dir.path().join(name), 6, options).await?));
    }
    let play = async |(name, feed): &(&str, Vec<Packet>)| {
        let options = SrtOptions::default().streamid(format!("live/{name}"));
        send(srt, options, &feed[position(feed, 700)..]).await?;
        plays_with_audio(&replay(&ready, name).await?).await.context(name.to_string())
    };
    let radio = async {
        let options = SrtOptions::default().streamid("live/c?program=1");
        let is_radio = |room: &Value| {
            room["stream"]["audio"]["codec"] == "aac" && room["stream"]["video"].is_null()
        };
        tokio::try_join!(send(srt, options, &feeds[5].1), room(ready.admin, is_radio))
    };
    tokio::try_join!(try_join_all(feeds.iter().map(play)), radio)?;
    node.log().says(&["additional track ignored", "program"]).await?;
    node.kill().await
}

/// Releases up to 0.2.0 recorded each feed so that connected long before a key frame.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs ffmpeg"]
async fn replay_plays_although_it_began_without_video() -> Result<()> {
    let (data, dir) = (tempfile::tempdir()?, tempfile::tempdir()?);
    let radio = encode(&dir.path().join("radio"), 2, "-vn").await?;
    let feed = encode(&dir.path().join("feed"), 5, "").await?;
    let (node, ready) = dev(data.path(), &RECORDED).await?;
    for part in [&radio, &feed] {
        send(ready.srt.context("SRT")?, SrtOptions::default().streamid("live/c"), part).await?;
    }
    let expected = pictures(&dir.path().join("feed").display().to_string()).await?;
    ensure!(pictures(&replay(&ready, "c").await?).await?.is_superset(&expected));
    node.kill().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs ffmpeg"]
async fn publisher_with_a_long_latency_is_not_replaced_before_its_media_arrives() -> Result<()> {
    let data = tempfile::tempdir()?;
    let (node, ready) = dev(data.path(), &[]).await?;
    let push = || push_srt(ready.srt.context("SRT")?, "streamid=live/c&latency=5000000", H264);
    let mut main = push()?;
    node.log().says(&["push accepted"]).await?;
    let _backup = push()?;
    flv::Viewer::when_live(ready.http[0], "/live/c.flv").await?.watch(|it| it.video > 25).await?;
    node.log().says(&["push refused"]).await?;
    ensure!(main.try_wait()?.is_none() && !node.log().has(&["publisher replaced"]));
    ensure!(!node.log().has(&["starved"]), "{:?}", node.log().lines());
    node.kill().await
}

/// The buffer holds 19,000 packets when the sender closes.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs ffmpeg"]
async fn latency_of_8_s_at_25_mbit_loses_nothing() -> Result<()> {
    let (data, dir) = (tempfile::tempdir()?, tempfile::tempdir()?);
    let feed = encode(&dir.path().join("feed"), 10, "-muxrate 25M").await?;
    let (node, ready) = dev(data.path(), &RECORDED).await?;
    let options = SrtOptions::default().streamid("live/c");
    let options = SrtOptions { peer_latency: Duration::from_secs(8), ..options };
    send(ready.srt.context("SRT")?, options, &feed).await?;
    let expected = pictures(&dir.path().join("feed").display().to_string()).await?;
    let missing = expected.difference(&pictures(&replay(&ready, "c").await?).await?).count();
    ensure!(missing == 0, "{missing} pictures are missing");
    node.kill().await
}

/// Chromium's software decoder cannot start without an IDR picture.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs ffmpeg"]
async fn renditions_of_feeds_without_idr_pictures_have_them() -> Result<()> {
    let (data, dir) = (tempfile::tempdir()?, tempfile::tempdir()?);
    let settings = ["transcode.ladder=144p", "transcode.viewers=0", "transcode.open_gop=false"];
    let (node, ready) = dev(data.path(), &settings).await?;
    let plays = VIDEO_FEEDS[1..3].iter().map(async |(name, options)| {
        let feed = encode(&dir.path().join(name), 30, &format!("{options} -s 320x180")).await?;
        let options = SrtOptions::default().streamid(format!("live/{name}"));
        let sending = send(ready.srt.context("SRT")?, options, &feed[position(&feed, 700)..]);
        let watching = async {
            let path = format!("/live/{name}.flv?q=144p");
            let mut viewer = flv::Viewer::when_live(ready.http[0], &path).await?.keeping_bytes();
            viewer.watch(|seen| seen.keys >= 3).await?;
            let file = dir.path().join(format!("{name}.flv"));
            std::fs::write(&file, viewer.bytes())?;
            let line =
                format!("-v fatal -show_entries frame=key_frame,height -of csv {}", file.display());
            let (out, _) = tool::run("ffprobe", &Vec::from_iter(line.split(' ')), PATIENCE).await?;
            ensure!(out.matches("frame,1,144").count() >= 2, "{name}: {out}");
            Ok(())
        };
        tokio::select! {
            sent = sending => sent.and(Err(anyhow::anyhow!("{name}: no rendition"))),
            watched = watching => watched,
        }
    });
    try_join_all(plays).await?;
    node.kill().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs ffmpeg"]
async fn interlaced_video_is_reported_and_its_renditions_are_deinterlaced() -> Result<()> {
    let data = tempfile::tempdir()?;
    let (node, ready) = dev(data.path(), &["transcode.ladder=180p", "transcode.viewers=0"]).await?;
    // Stripes that move between the fields. The height is nearly kept, so that scaling does not hide their combing.
    let stripes =
        "-vf fps=50,scale=192x184,geq=128+100*sin(X/3+N):128:128,interlace -flags +ildct+ilme";
    let options = format!("-c:v libx264 -preset ultrafast {stripes}");
    let _pushing = push_srt(ready.srt.context("SRT")?, "streamid=live/c", &options)?;
    room(ready.admin, |room| room["warnings"].to_string().contains("interlaced")).await?;
    let is_listed = async || {
        http::get(ready.http[0], "/live/c.m3u8").await.ok()?.text().contains("180p").then_some(())
    };
    eventually("the rendition is listed", is_listed).await?;
    let url = format!("http://{}/live/c.flv?q=180p", ready.http[0]);
    let line = format!("-v error -i {url} -frames:v 20 -vf idet,metadata=print:file=- -f null -");
    let (out, _) = tool::run("ffmpeg", &Vec::from_iter(line.split(' ')), PATIENCE).await?;
    let count = |kind| out.matches(&format!("single.current_frame={kind}")).count();
    ensure!(count("") >= 20 && count("tff") + count("bff") == 0, "{out}");
    node.kill().await
}
