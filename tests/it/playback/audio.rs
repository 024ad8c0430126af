//! Conversion of audio to AAC by the real ffmpeg: which codecs, their timing, and failures of transcoder and home.

use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use futures_util::future::try_join_all;
use testkit::process::Tidewater;
use testkit::publisher::{Clip, Publisher};
use testkit::{PATIENCE, eventually, flv, http, tool};

use crate::fixtures::crowd::{keep_pushing, settle_at};
use crate::fixtures::places::lay_out;

const VIDEO: &str = "-pix_fmt yuv420p -c:v libx264 -preset ultrafast -g 25";

async fn ffmpeg(options: &str) -> Result<String> {
    Ok(tool::run("ffmpeg", &Vec::from_iter(options.split_whitespace()), PATIENCE).await?.1)
}

/// The number after each `label` in ffmpeg's log.
fn numbers(log: &str, label: &str) -> Vec<f64> {
    log.split(label)
        .skip(1)
        .filter_map(|rest| rest.split_whitespace().next()?.parse().ok())
        .collect()
}

/// Waits until the newest second of a room's FLV is AAC that is audible, or silent.
async fn hears(edge: SocketAddr, room: &str, is_audible: bool) -> Result<()> {
    let input = format!("-fpsprobesize 0 -analyzeduration 500000 -i http://{edge}/{room}.flv");
    eventually(&format!("{room} is audible: {is_audible}"), async || {
        let log = ffmpeg(&format!("{input} -t 1 -vn -af volumedetect -f null -")).await.ok()?;
        let decibels = *numbers(&log, "mean_volume:").first()?;
        (log.contains("Audio: aac") && (decibels > -60.0) == is_audible).then_some(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs ffmpeg"]
async fn mp3_and_g711_become_aac_in_sync_with_the_video() -> Result<()> {
    let data = tempfile::tempdir()?;
    let settings = ["transcode.viewers=50", "hls.window_time=60s", "room.publish_grace=0ms"];
    let settings = Vec::from_iter(settings.into_iter().flat_map(|it| ["--set", it]));
    let (node, ready) = Tidewater::dev(data.path(), &settings).await?;
    // A tone and a white picture in every odd second.
    let sources = "-f lavfi -i color=size=64x64:rate=25,geq=lum=255*mod(floor(T)\\,2):cb=128:cr=128 \
                   -f lavfi -i aevalsrc=sin(2000*t)*mod(floor(t)\\,2)";
    let check = async |(codec, rate): (&str, u32)| {
        let url = format!("rtmp://{}/live/{codec}", ready.rtmp);
        ffmpeg(&format!("-re {sources} -t 8.5 {VIDEO} -c:a {codec} -ar {rate} -f flv {url}"))
            .await?;
        let path = format!("/live/{codec}/main.m3u8");
        let playlist = eventually("the playlist ends", async || {
            Some(http::get(ready.http[0], &path).await.ok()?.text())
                .filter(|it| it.contains("ENDLIST"))
        })
        .await?;
        ensure!(!playlist.contains("#EXT-X-DISCONTINUITY\n"), "{playlist}");
        let filters = "-vf blackdetect=d=0.5 -af silencedetect=d=0.5:n=-30dB";
        let log =
            ffmpeg(&format!("-nostats -i http://{}{path} {filters} -f null -", ready.http[0]))
                .await?;
        let (flashes, tones) = (numbers(&log, "black_end:"), numbers(&log, "silence_end:"));
        ensure!(log.contains("Audio: aac") && flashes.len() >= 4, "{log}");
        // The first may come before ffmpeg has started.
        for flash in &flashes[1..4] {
            let is_in_sync = tones.iter().any(|tone| (tone - flash).abs() < 0.08);
            ensure!(is_in_sync, "{codec}: flashes at {flashes:?}, tones at {tones:?}");
        }
        Ok(())
    };
    try_join_all([("libmp3lame", 22_050), ("pcm_alaw", 8_000), ("pcm_mulaw", 8_000)].map(check))
        .await?;
    node.kill().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs ffmpeg"]
async fn other_codecs_are_converted_only_if_listed() -> Result<()> {
    let data = tempfile::tempdir()?;
    let (node, ready) =
        Tidewater::dev(data.path(), &["--set", "transcode.audio=Opus,AC-3,eac3"]).await?;
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../crates/media/testdata/codecs");
    let clip = |name: &str, length_ms| Clip::read(&folder.join(format!("{name}.flv")), length_ms);
    let check = async |(name, length_ms, codec): (&str, u64, &str)| {
        let publisher = Publisher::connect(ready.rtmp, "live", name).await?;
        let pushing =
            keep_pushing(publisher.with_clip(clip("h264", 80)?.and(clip(name, length_ms)?)));
        let playlist = eventually("a playlist", async || {
            let response = http::get(ready.http[0], &format!("/live/{name}.m3u8")).await.ok()?;
            (response.status == 200).then(|| response.text())
        })
        .await?;
        ensure!(playlist.contains(&format!(",{codec}\"")), "{name}: {playlist}");
        if codec != name {
            hears(ready.http[0], &format!("live/{name}"), true).await?;
        }
        pushing.abort();
        Ok(())
    };
    let aac = "mp4a.40.2";
    try_join_all(
        [("opus", 60, aac), ("ac3", 64, aac), ("eac3", 64, aac), ("flac", 96, "flac")].map(check),
    )
    .await?;
    node.kill().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs ffmpeg"]
async fn conversion_outlives_transcoder_and_home() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let [o1, o2, o3, e1, t1, t2] =
        &lay_out(dir.path(), ["o1", "o2", "o3", "e1", "t1", "t2"]).await?;
    let (home, ingest, _third, _edge, first) =
        tokio::try_join!(o1.start(), o2.start(), o3.start(), e1.start(), t1.start())?;
    let file = dir.path().join("mp3.flv");
    let sources = "-f lavfi -i testsrc=size=160x90:rate=25 -f lavfi -i sine=sample_rate=48000";
    ffmpeg(&format!("{sources} -t 16 {VIDEO} -c:a libmp3lame {}", file.display())).await?;
    let publisher = Publisher::connect(o2.at(1935), "live", "c").await?;
    let pushing = keep_pushing(publisher.with_clip(Clip::read(&file, 16_000)?));
    settle_at(o1, "live/c").await?;
    hears(e1.at(8080), "live/c", true).await?;

    let pid = super::transcoding::ffmpeg_of(&first).context("a process")?;
    tool::run("kill", &["-STOP", &pid], Duration::from_secs(5)).await?;
    ingest.log().says(&["audio conversion failed", "stalled"]).await?;
    first.kill().await?;
    hears(e1.at(8080), "live/c", false).await?;
    let warnings = http::json_when(o3.at(8081), "/api/v1/rooms/live/c", |room| {
        room.to_string().contains("conversion to AAC failed: no node with the transcode role")
    });
    ensure!(!warnings.await?.to_string().contains("microphone"));

    let _spare = t2.start().await?;
    hears(e1.at(8080), "live/c", true).await?;
    home.kill().await?;
    http::json_when(o3.at(8081), "/api/v1/rooms/live/c", |room| {
        room["state"] == "live" && room["home"] != "o1"
    })
    .await?;
    hears(e1.at(8080), "live/c", true).await?;
    pushing.abort();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs ffmpeg"]
async fn push_without_video_outlives_its_transcoder() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let [o1, o2, o3, e1, t1, t2] =
        &lay_out(dir.path(), ["o1", "o2", "o3", "e1", "t1", "t2"]).await?;
    let (_ingest, _second, _third, _edge, first) =
        tokio::try_join!(o1.start(), o2.start(), o3.start(), e1.start(), t1.start())?;
    let push = format!("-re -f lavfi -i sine -c:a libmp3lame -f flv rtmp://{}/live/c", o1.at(1935));
    let _encoder = tool::start("ffmpeg", &Vec::from_iter(push.split(' ')))?;
    hears(e1.at(8080), "live/c", true).await?;
    first.kill().await?;
    hears(e1.at(8080), "live/c", false).await?;
    // Longer than a push may bring nothing usable.
    let mut viewer = flv::Viewer::connect(e1.at(8080), "/live/c.flv").await?;
    ensure!(!viewer.watch(|seen| seen.audio > 7 * 47).await?.ended);
    let _spare = t2.start().await?;
    hears(e1.at(8080), "live/c", true).await
}
