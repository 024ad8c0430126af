//! A main and a backup encoder in one room.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use futures_util::future::try_join_all;
use serde_json::{Value, json};
use testkit::process::signal;
use testkit::publisher::Publisher;
use testkit::{PATIENCE, flv, http, json_server, tool};
use tokio::time::{Instant, sleep, timeout};

use super::{H264, dev, encoder, plays_with_audio, push_srt, push_whip, room};
use crate::fixtures::crowd::{self, Crowd, keep_pushing};
use crate::fixtures::places::lay_out;

/// Waits until `active` is on air in a room of `live`, and the other encoder is ready.
async fn paired(admin: SocketAddr, name: &str, active: &str) -> Result<Value> {
    let is_paired = |room: &Value| {
        room["encoders"]["active"] == active && room["encoders"]["standby"]["ready"] == true
    };
    http::json_when(admin, &format!("/api/v1/rooms/live/{name}"), is_paired).await
}

async fn switch(admin: SocketAddr, to: &str) -> Result<u16> {
    Ok(http::post(admin, "/api/v1/rooms/live/c/switch", &json!({"to": to})).await?.status)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs ffmpeg"]
async fn stall_recovery_command_and_loss_switch_within_one_recording() -> Result<()> {
    let (backend, mut events) = json_server::start(|_| (200, "")).await?;
    let (data, hook) = (tempfile::tempdir()?, format!("hooks.url=http://{backend}/"));
    let settings = [
        &*hook,
        "hooks.allow_private=true",
        "hooks.events=on_switch",
        "record.store=file",
        "record.min_free=1MiB",
    ];
    let (node, ready) = dev(data.path(), &settings).await?;
    let (admin, url) = (ready.admin, format!("rtmp://{}/live/c", ready.rtmp));
    let main = tool::start("ffmpeg", &encoder(&format!("{H264} -f flv"), &url))?;
    room(admin, |room| room["state"] == "live").await?;
    ensure!(switch(admin, "backup").await? == 409);
    let mut backup = push_srt(ready.srt.context("SRT")?, "streamid=live/c?a=1%26backup=1", H264)?;
    paired(admin, "c", "main").await?;
    let mut switches = async |to: &str, reason: &str| {
        let (_, event) = timeout(PATIENCE, events.recv()).await?.context("no webhook")?;
        ensure!(event["detail"]["to"] == to && event["detail"]["reason"] == reason, "{event}");
        Ok(())
    };
    let mut viewers = Crowd::gather(&ready.http, "live/c").await?;
    let show = async {
        signal(&main, "STOP")?;
        switches("backup", "stalled").await?;
        let resumed = Instant::now();
        signal(&main, "CONT")?;
        switches("main", "recovered").await?;
        ensure!(resumed.elapsed() >= Duration::from_secs(10), "the main has returned early");
        paired(admin, "c", "main").await?;
        ensure!(switch(admin, "backup").await? == 204);
        switches("backup", "manual").await?;
        paired(admin, "c", "backup").await?;
        backup.kill().await?;
        switches("main", "stalled").await?;
        room(admin, |room| room["warnings"].to_string().contains("backup_lost")).await.map(drop)
    };
    tokio::try_join!(show, viewers.watch(10))?;
    println!("{}", viewers.gaps());
    let metrics = http::get(admin, "/metrics").await?.text();
    ensure!(metrics.contains("tidewater_origin_lost_standby_encoders 1\n"));
    ensure!(events.is_empty(), "a further switch");
    let list =
        http::json_when(admin, "/api/v1/recordings", |it| it["recordings"][0].is_object()).await?;
    ensure!(list["recordings"][1].is_null(), "{list}");
    node.kill().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs ffmpeg"]
async fn backup_at_another_origin_takes_over_when_the_main_dies_with_the_home() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let [o1, o2, o3, e1] = &lay_out(dir.path(), ["o1", "o2", "o3", "e1"]).await?;
    let (home, _o2, _o3, _e1) = tokio::try_join!(o1.start(), o2.start(), o3.start(), e1.start())?;
    let _main = keep_pushing(Publisher::connect(o1.at(1935), "live", "c").await?);
    let backup = keep_pushing(Publisher::connect(o2.at(1935), "live", "c?backup=1").await?);
    let mut viewers = Crowd::gather(&[e1.at(8080)], "live/c").await?;
    let seams = viewers.hls.tally.discontinuities;
    for home in [o3, o1] {
        tokio::try_join!(crowd::settle_at(home, "live/c"), viewers.watch(2))?;
        paired(e1.at(8081), "c", "main").await?;
    }
    viewers.saw_no_seam(seams)?;
    home.kill().await?;
    let is_alone = |room: &Value| room["warnings"].to_string().contains("main_lost");
    tokio::try_join!(viewers.watch(4), room(e1.at(8081), is_alone))?;
    println!("{}", viewers.gaps());
    ensure!(!backup.is_finished(), "the backup was disconnected");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs ffmpeg"]
async fn webrtc_backup_is_heard_after_the_switch() -> Result<()> {
    let data = tempfile::tempdir()?;
    let (node, ready) = dev(data.path(), &[]).await?;
    let main = keep_pushing(Publisher::connect(ready.rtmp, "live", "c").await?);
    let _backup = push_whip(ready.http[0], "live/c?backup=1", "")?;
    paired(ready.admin, "c", "main").await?;
    main.abort();
    room(ready.admin, |room| room["encoders"]["active"] == "backup").await?;
    let mut viewer = flv::Viewer::connect(ready.http[0], "/live/c.flv").await?;
    viewer.watch(|seen| seen.keys >= 3).await?;
    plays_with_audio(&format!("http://{}/live/c.flv", ready.http[0])).await?;
    node.kill().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs ffmpeg"]
async fn publisher_above_the_bitrate_limit_is_refused() -> Result<()> {
    let data = tempfile::tempdir()?;
    let (node, ready) = dev(data.path(), &["room.max_bitrate=1Mbit/s"]).await?;
    let modest = keep_pushing(Publisher::connect(ready.rtmp, "live", "a").await?);
    let options = format!("{H264} -vf noise=alls=100:allf=t -b:v 3M");
    let mut pushing = push_srt(ready.srt.context("SRT")?, "streamid=live/c", &options)?;
    node.log().says(&["exceeds the limit of 1000 kbit/s"]).await?;
    ensure!(!timeout(PATIENCE, pushing.wait()).await??.success() && !modest.is_finished());
    node.kill().await
}

/// The longest time without a video frame until `change` is done.
async fn pause_at<T>(
    viewer: &mut flv::Viewer,
    change: impl Future<Output = Result<T>>,
) -> Result<Duration> {
    let (mut longest, mut last) = (Duration::ZERO, (Instant::now(), viewer.seen().video));
    let watch = viewer.watch(|seen| {
        if seen.video > last.1 {
            (longest, last) = (longest.max(last.0.elapsed()), (Instant::now(), seen.video));
        }
        false
    });
    tokio::select! {
        seen = watch => anyhow::bail!("the viewer was disconnected: {:?}", seen?),
        done = change => done?,
    };
    Ok(longest.max(last.0.elapsed()))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "make switches"]
async fn audit_of_50_failures_of_the_main() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let [o1, o2, o3, e1] = &lay_out(dir.path(), ["o1", "o2", "o3", "e1"]).await?;
    let _nodes = tokio::try_join!(o1.start(), o2.start(), o3.start(), e1.start())?;
    let admin = e1.at(8081);
    let rooms = (0..10_u64).map(async |index| {
        let (name, mut pauses) = (format!("r{index}"), Vec::new());
        let mut backup =
            Publisher::connect(o2.at(1935), "live", &format!("{name}?backup=1")).await?;
        let backup = tokio::spawn(async move { backup.send(Duration::from_secs(300)).await });
        let mut viewer = flv::Viewer::when_live(e1.at(8080), &format!("/live/{name}.flv")).await?;
        for round in 0..5 {
            let mut main = Publisher::connect(o1.at(1935), "live", &name).await?;
            // The failures fall on all phases of the key-frame interval.
            let sending = main.send(Duration::from_millis(15_000 + (index * 5 + round) * 40));
            let on_air = async { tokio::try_join!(sending, paired(admin, &name, "main")) };
            pauses.push(("return", pause_at(&mut viewer, on_air).await?));
            let frozen = ((index + round) % 2 == 0).then_some(main);
            let path = format!("/api/v1/rooms/live/{name}");
            let switched = async {
                sleep(Duration::from_secs(4)).await;
                http::json_when(admin, &path, |room| room["encoders"]["active"] == "backup").await
            };
            let kind = if frozen.is_some() { "freeze" } else { "disconnect" };
            pauses.push((kind, pause_at(&mut viewer, switched).await?));
        }
        ensure!(!backup.is_finished(), "the backup was disconnected");
        Ok(pauses)
    });
    let mut pauses = try_join_all(rooms).await?.concat();
    pauses.sort();
    for same in pauses.chunk_by(|a, b| a.0 == b.0) {
        let ((kind, median), (_, longest)) = (same[same.len() / 2], same[same.len() - 1]);
        println!(
            "{} × {kind}: median {median:.2?}, at most {longest:.2?} without a frame",
            same.len()
        );
    }
    Ok(())
}
