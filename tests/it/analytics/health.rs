//! Faults of real ffmpeg pushes, as the webhook, the command line and the streamer's page report them.

use std::collections::BTreeMap;
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use auth::Role;
use serde_json::{Value, json};
use testkit::process::{Ready, Tidewater};
use testkit::{PATIENCE, http, tool};
use tokio::process::Child;
use tokio::time::timeout;

use super::{backend, cluster, get, items, until};
use crate::chat::members::Token;

/// Code, speed of the input and options of the output. Faults that do not begin with the push begin after 2 s.
const FAULTS: &[(&str, &str, &str)] = &[
    ("slower_than_real_time", "0.6", ""),
    ("faster_than_real_time", "2", ""),
    ("bit_rate", "1", "-vf noise=alls=90:allf=t -b:v 20k -qmax 10"),
    ("frame_rate", "1", "-vf select=not(mod(n\\,3)) -vsync vfr -g 8"),
    ("key_frame_interval", "1", "-g 150"),
    ("no_key_frame", "1", "-g 2000"),
    ("open_gop", "1", "-g 50 -x264-params open-gop=1:bframes=3:b-adapt=0"),
    ("no_sound", "1", "-af atrim=end=2 -max_interleave_delta 100000"),
    ("no_picture", "1", "-vf trim=end=2 -max_interleave_delta 100000"),
    ("timestamp_jump", "1", "-an -bsf:v setts=ts=TS+gt(N\\,50)*30000"),
    ("equal_timestamps", "1", "-an -bsf:v setts=ts=0"),
    ("unsupported_track", "1", "-c:a libmp3lame"),
    ("rare_picture_format", "1", "-pix_fmt yuv444p"),
];

fn ffmpeg(ready: &Ready, room: &str, options: &str) -> Result<Child> {
    let line = format!("{options} rtmp://{}/live/{room}", ready.rtmp);
    tool::start("ffmpeg", &Vec::from_iter(line.split_whitespace()))
}

fn push(ready: &Ready, room: &str, speed: &str, options: &str) -> Result<Child> {
    let options = format!(
        "-readrate {speed} -f lavfi -i testsrc=s=64x64:r=25[out0];anullsrc=cl=mono[out1] -t 120 -threads 1
         -c:v libx264 -preset ultrafast -pix_fmt yuv420p -g 25 -c:a aac -b:a 16k {options} -f flv"
    );
    ffmpeg(ready, room, &options)
}

fn has(report: &Value, code: &str) -> bool {
    items(&report["warnings"]).any(|warning| warning["code"] == code)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs ffmpeg"]
async fn faults_of_encoders_reach_the_webhook() -> Result<()> {
    let (data, (hook, mut requests)) = (tempfile::tempdir()?, backend("on_health").await?);
    let (node, ready) = cluster(data.path(), &hook).await?;
    let mut healthy = push(&ready, "healthy", "1", "-bf 3 -g 50")?;
    let mut pushes = BTreeMap::new();
    for (code, speed, options) in FAULTS {
        pushes.insert(*code, push(&ready, code, speed, options)?);
    }
    // ffmpeg before 6.1 puts H.265 into FLV only if it is told that it is H.264.
    let hevc = data.path().join("hevc.mp4").display().to_string();
    let encode = format!("-f lavfi -i testsrc=s=64x64:d=1 -c:v libx265 -pix_fmt yuv420p {hevc}");
    tool::run("ffmpeg", &Vec::from_iter(encode.split(' ')), PATIENCE).await?;
    let copy = format!("-re -stream_loop 60 -c:v h264 -i {hevc} -c copy -f flv");
    pushes.insert("codec_support", ffmpeg(&ready, "codec_support", &copy)?);
    let card = concat!(env!("CARGO_MANIFEST_DIR"), "/../crates/node/assets/testcard.flv");
    let damage = format!("-re -i {card} -c copy -bsf:v noise=amount=gt(n\\,60) -f flv");
    pushes.insert("undecodable_track", ffmpeg(&ready, "undecodable_track", &damage)?);
    let mut began = BTreeMap::new();
    while !pushes.is_empty() {
        let request = timeout(PATIENCE, requests.recv()).await.ok().flatten();
        let (_, event) = request.with_context(|| format!("not reported: {:?}", pushes.keys()))?;
        let (room, detail) = (event["name"].as_str().context("a room")?, &event["detail"]);
        let since = began.entry(room.to_owned()).or_insert_with(Instant::now);
        if has(detail, room) && pushes.remove(room).is_some() {
            println!("{room}: {} {:.1?} after the push began", detail["health"], since.elapsed());
        }
        // Its pace depends on the machine's load.
        let is_faulty = FAULTS[2..].iter().any(|(code, ..)| has(detail, code));
        ensure!(room != "healthy" || !is_faulty, "{event}");
    }
    ensure!(healthy.try_wait()?.is_none() && began.contains_key("healthy"));
    node.kill().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs ffmpeg"]
async fn streamer_sees_connection_faults() -> Result<()> {
    let data = tempfile::tempdir()?;
    let (node, ready) = cluster(data.path(), "").await?;
    let path = |role| format!("/live/c/health.json?token={}", Token::new(role, "u").signed());
    let (edge, health) = (ready.http[0], path(Role::Host));
    for refused in ["/live/c/health.json", &path(Role::Mod), &health.replace("/c/", "/d/")] {
        ensure!(http::get(edge, refused).await?.status == 401, "{refused}");
    }
    let viewer = http::put(ready.admin, "/api/v1/rooms/live/c", &json!({"user": "v"})).await?;
    ensure!(viewer.status == 200 && !viewer.text().contains("health_url"));
    ensure!(get(edge, &health).await?["health"] == "offline");

    let encoder = push(&ready, "c", "1", "")?;
    until(edge, &health, |report| {
        report["health"] == "good" && report["stream"]["video"]["width"] == 64
    })
    .await?;
    tool::run("kill", &["-STOP", &encoder.id().context("ffmpeg runs")?.to_string()], PATIENCE)
        .await?;
    let stopped = Instant::now();
    until(edge, &health, |report| report["health"] == "bad" && has(report, "starved")).await?;
    println!("starved: after {:.1?}", stopped.elapsed());
    let (_, shown, _) = Tidewater::command(&[
        "room",
        "show",
        "live/c",
        "--set",
        &format!("admin.listen={}", ready.admin),
    ])
    .await?;
    ensure!(shown.contains("health   bad") && shown.contains("error    no media"), "{shown}");
    drop(encoder);
    until(edge, &health, |report| has(report, "disconnected")).await?;
    let _encoder = push(&ready, "c", "1", "")?;
    until(edge, &health, |report| report["health"] == "degraded" && has(report, "reconnects"))
        .await?;
    http::post(ready.admin, "/api/v1/rooms/live/c/push/stop", &json!({})).await?;
    until(ready.admin, "/api/v1/events", |page| {
        items(&page["events"]).any(|event| event["detail"]["health"] == "offline")
    })
    .await?;
    node.kill().await
}
