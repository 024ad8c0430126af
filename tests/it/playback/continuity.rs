//! What a transcoded rendition keeps of its source: every frame through changes of home and transcoder, and timed data.

use std::fmt::Write as _;
use std::net::SocketAddr;

use anyhow::{Context, Result, ensure};
use media::flv::TagKind;
use media::flv::reader::Reader;
use serde_json::{Value, json};
use testkit::process::Tidewater;
use testkit::{PATIENCE, eventually, flv, hls, http, tool};

use super::transcoding::ffmpeg_of;
use crate::fixtures::crowd::settle_at;
use crate::fixtures::places::lay_out;

const ENCODER: &str = "-v error -re -f lavfi -i testsrc2=size=256x144:rate=25";

fn words(text: &str) -> Vec<&str> {
    text.split_whitespace().collect()
}

async fn rendition_viewer(edge: SocketAddr) -> Result<flv::Viewer> {
    eventually("90p is listed", async || {
        http::get(edge, "/live/c.m3u8").await.ok()?.text().contains("c/90p.m3u8").then_some(())
    })
    .await?;
    flv::Viewer::connect(edge, "/live/c.flv?q=90p").await
}

/// Watches until 7 s of video have come beyond the source's newest key frame.
async fn watch_on(viewer: &mut flv::Viewer, edge: SocketAddr) -> Result<()> {
    let mut source = flv::Viewer::connect(edge, "/live/c.flv").await?;
    let now_ms = source.watch(|seen| seen.video > 0).await?.last_ms;
    ensure!(!viewer.watch(|seen| seen.last_ms > now_ms + 7_000).await?.ended);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs ffmpeg"]
async fn rendition_loses_no_frame_when_home_or_ffmpeg_changes() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let [o1, o2, o3, e1, t1] = &lay_out(dir.path(), ["o1", "o2", "o3", "e1", "t1"]).await?;
    for origin in [o1, o2, o3] {
        // A rendition waits for eight parts: long ones leave time for a busy machine.
        origin.append("[transcode]\nladder = [\"90p\"]\nviewers = 0\n[hls]\npart = \"600ms\"\n")?;
    }
    let (_first, _ingest, last, _edge, transcoder) =
        tokio::try_join!(o1.start(), o2.start(), o3.start(), e1.start(), t1.start())?;
    let push = format!("{ENCODER} -c:v libx264 -bf 2 -g 75 -f flv rtmp://{}/live/c", o2.at(1935));
    let _encoder = tool::start("ffmpeg", &words(&push))?;
    settle_at(o1, "live/c").await?;
    let edge = e1.at(8080);
    let mut viewer = rendition_viewer(edge).await?.keeping_bytes();
    let mut players = hls::Viewer::new(&[edge], "live/c").of("90p");
    let changes = async {
        watch_on(&mut viewer, edge).await?;
        settle_at(o3, "live/c").await?;
        watch_on(&mut viewer, edge).await?;
        let pid = ffmpeg_of(&transcoder).context("a process")?;
        tool::run("kill", &["-KILL", &pid], PATIENCE).await?;
        watch_on(&mut viewer, edge).await?;
        last.kill().await?;
        watch_on(&mut viewer, edge).await
    };
    tokio::select! {
        changed = changes => changed?,
        ended = players.watch(|_, _| false) => anyhow::bail!("HLS ended: {ended:?}"),
    }

    let file = dir.path().join("90p.flv");
    std::fs::write(&file, viewer.bytes())?;
    let count = viewer.seen().video - 1;
    let probe = format!(
        "-v error -select_streams v -read_intervals %+#{count} -show_frames -of json {}",
        file.display()
    );
    let (out, errors) = tool::run("ffprobe", &words(&probe), PATIENCE).await?;
    ensure!(errors.is_empty(), "{errors}");
    let probed: Value = serde_json::from_str(&out)?;
    let frames = probed["frames"].as_array().context("frames")?;
    ensure!(frames.len() > 400 && frames.iter().all(|frame| frame["height"] == 90));
    let times: Vec<_> = frames.iter().filter_map(|frame| frame["pts"].as_u64()).collect();
    let gaps: Vec<_> = times.array_windows().filter(|[before, at]| *at != before + 40).collect();
    ensure!(gaps.is_empty(), "{gaps:?}");
    Ok(())
}

/// The numbers of the cues in the script tags of an FLV stream. No other tag may have one.
fn cues(flv: &[u8]) -> Result<Vec<u32>> {
    let (mut reader, mut found) = (Reader::new(), Vec::new());
    reader.push(flv);
    while let Some(tag) = reader.next_tag()? {
        let text = String::from_utf8_lossy(&tag.body);
        if let Some((_, rest)) = text.split_once("cue number ") {
            ensure!(tag.kind == TagKind::Script && text.contains("onTextData"), "{:?}", tag.kind);
            found.push(rest[..3].parse()?);
        }
    }
    Ok(found)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs ffmpeg"]
async fn amf_data_arrives_once_in_source_rendition_and_restream() -> Result<()> {
    let (data, other) = (tempfile::tempdir()?, tempfile::tempdir()?);
    let settings =
        "--set transcode.ladder=90p --set transcode.viewers=0 --set forward.allow_private=true";
    let settings = words(settings);
    let ((node, here), (elsewhere, there)) = tokio::try_join!(
        Tidewater::dev(data.path(), &settings),
        Tidewater::dev(other.path(), &[])
    )?;
    let target = json!({"url": format!("rtmp://{}/live/c", there.rtmp)});
    ensure!(http::put(here.admin, "/api/v1/rooms/live/c/targets/t", &target).await?.status == 200);
    let (subtitles, mut text) = (data.path().join("cues.srt"), String::new());
    for n in 0..240 {
        let at = format!("00:{:02}:{:02},{}", n / 120, n / 2 % 60, n % 2 * 5);
        write!(text, "{n}\n{at}00 --> {at}99\ncue number {n:03}\n\n")?;
    }
    std::fs::write(&subtitles, text)?;
    let push = format!(
        "{ENCODER} -i {} -c:v libx264 -bf 2 -g 25 -c:s text -f flv rtmp://{}/live/c",
        subtitles.display(),
        here.rtmp
    );
    let _encoder = tool::start("ffmpeg", &words(&push))?;
    let viewers = [
        rendition_viewer(here.http[0]).await?,
        flv::Viewer::when_live(here.http[0], "/live/c.flv").await?,
        flv::Viewer::when_live(there.http[0], "/live/c.flv").await?,
    ];
    for (index, viewer) in viewers.into_iter().enumerate() {
        let mut viewer = viewer.keeping_bytes();
        viewer.watch(|seen| seen.video > 100).await?;
        let cues = cues(viewer.bytes())?;
        let is_each_once = cues.array_windows().all(|[before, next]| *next == before + 1);
        ensure!(cues.len() >= 6 && is_each_once, "viewer {index}: {cues:?}");
    }
    elsewhere.kill().await?;
    node.kill().await
}
