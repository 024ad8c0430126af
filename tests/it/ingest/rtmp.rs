//! RTMP beyond a plain push, with real clients: TLS and players.

use std::net::SocketAddr;
use std::time::{Duration, SystemTime};

use anyhow::{Context, Result, ensure};
use testkit::process::Tidewater;
use testkit::publisher::Publisher;
use testkit::{PATIENCE, eventually, hls, http, tool};
use wire::NodeId;
use wire::identity::authority::{Authority, Existing};

/// ffmpeg's arguments for a test picture and tone, pushed to `to`.
fn push(to: &str) -> Vec<&str> {
    let args = "-hide_banner -loglevel error -re -f lavfi -i testsrc2=size=320x180:rate=30 \
                -f lavfi -i sine=frequency=440:sample_rate=48000 \
                -c:v libx264 -preset ultrafast -pix_fmt yuv420p -g 30 -c:a aac -f flv";
    args.split_whitespace().chain([to]).collect()
}

/// Has ffmpeg decode two seconds, without a complaint.
async fn plays(url: &str) -> Result<()> {
    let args = ["-loglevel", "warning", "-i", url, "-t", "2", "-f", "null", "-"];
    let (_, complaints) = tool::run("ffmpeg", &args, PATIENCE).await?;
    ensure!(complaints.is_empty(), "{url}: {complaints}");
    Ok(())
}

async fn begins(edge: SocketAddr, room: &str) -> Result<()> {
    eventually(&format!("{room} begins"), async || {
        let answer = http::get(edge, &format!("/{room}/main.m3u8")).await.ok()?;
        (answer.status == 200).then_some(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs ffmpeg"]
async fn ffmpeg_pushes_over_tls() -> Result<()> {
    let data = tempfile::tempdir()?;
    let now = SystemTime::now();
    let issued = Authority::create(now)?.issue(
        &NodeId::new("o1")?,
        &[],
        now,
        Duration::from_secs(86_400),
    )?;
    let (cert, key) = issued.write(data.path(), Existing::Keep)?;
    let (cert, key) =
        (format!("rtmp.tls.cert={}", cert.display()), format!("rtmp.tls.key={}", key.display()));
    let extra = ["--set", "rtmp.tls.listen=127.0.0.1:0", "--set", &cert, "--set", &key];
    let (node, ready) = Tidewater::dev(data.path(), &extra).await?;
    let own = format!("rtmps://{}/live/own", ready.rtmps.context("an address for RTMPS")?);
    let shared = format!("rtmps://{}/live/shared", ready.rtmp);
    let plain = format!("rtmp://{}/live/plain", ready.rtmp);
    let mut encoders = Vec::new();
    for url in [&own, &shared, &plain] {
        encoders.push(tool::start("ffmpeg", &push(url))?);
    }
    for room in ["live/own", "live/shared", "live/plain"] {
        begins(ready.http[0], room).await?;
        let mut viewer = hls::Viewer::new(&ready.http, room);
        viewer.watch(|tally, _| tally.segments >= 2).await.context(room)?;
    }
    plays(&own).await?;
    plays(&shared).await?;
    for mut encoder in encoders {
        encoder.kill().await?;
    }
    node.kill().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs GStreamer"]
async fn players_watch_over_rtmp() -> Result<()> {
    let data = tempfile::tempdir()?;
    let (node, ready) = Tidewater::dev(data.path(), &[]).await?;
    let mut publisher = Publisher::connect(ready.rtmp, "live", "tv").await?;
    let pushing = tokio::spawn(async move { publisher.send(PATIENCE * 10).await });
    begins(ready.http[0], "live/tv").await?;
    let url = format!("rtmp://{}/live/tv", ready.rtmp);
    plays(&url).await?;
    let entries = ["-show_entries", "stream=codec_name", "-of", "csv=p=0", &url];
    let (codecs, _) =
        tool::run("ffprobe", &[&["-loglevel", "error"], &entries[..]].concat(), PATIENCE).await?;
    ensure!(codecs.lines().count() == 2 && codecs.contains("h264"), "{codecs}");
    let location = format!("location={url}");
    let pipeline = ["-q", "rtmp2src", &location, "num-buffers=100", "!", "fakesink"];
    tool::run("gst-launch-1.0", &pipeline, PATIENCE).await?;
    pushing.abort();
    node.kill().await
}
