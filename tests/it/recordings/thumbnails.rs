//! Thumbnails, their webhook, and the process that decodes them.

use std::fs;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::Value;
use testkit::member::Member;
use testkit::{PATIENCE, eventually, http, tool};

use super::{Push, dev, found, metric, text};
use crate::api::backend::backend;

/// The child process of a node.
fn decoder(node: u32) -> Option<String> {
    fs::read_dir("/proc").ok()?.flatten().find_map(|process| {
        let status = fs::read_to_string(process.path().join("status")).ok()?;
        let is_child =
            status.contains(&format!("PPid:\t{node}\n")) && status.contains("Seccomp:\t2");
        is_child.then(|| process.file_name().to_string_lossy().into_owned())
    })
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs ffmpeg"]
async fn thumbnails_outlive_their_decoder() -> Result<()> {
    let (data, (backend, mut told)) = (tempfile::tempdir()?, backend().await?);
    let url = format!("hooks.url=http://{backend}/");
    let settings = [
        "record.store=off",
        "thumbnails.interval=1s",
        &url,
        "hooks.allow_private=true",
        "hooks.secret=between us",
        "hooks.events=on_snapshot",
    ];
    let (node, ready) = dev(data.path(), &settings).await?;
    let (edge, path) = (ready.http[0], "/live/a/cover.jpg");
    ensure!(http::get(edge, path).await?.status == 404);
    let _push = Push::start(ready.rtmp, 0).await?;
    let first = found(edge, path).await?.body;
    let url = format!("http://{edge}{path}");
    let args = [
        "-i",
        &url,
        "-i",
        super::CARD,
        "-lavfi",
        "[0]format=yuv420p[a];[1]trim=end_frame=1,scale=640:360[b];[a][b]ssim",
        "-f",
        "null",
        "-",
    ];
    let (_, compared) = tool::run("ffmpeg", &args, PATIENCE).await?;
    ensure!(compared.contains("All:0.9") || compared.contains("All:0.8"), "{compared}");
    let (_, event) = tokio::time::timeout(PATIENCE, told.recv()).await?.context("a webhook")?;
    ensure!(event["room"] == "live/a" && text(&event, "image")?.starts_with("/9j/"), "{event}");
    metric(ready.admin, "tidewater_edge_upstreams", |count| count == 0.0).await?;

    let pid = node.pid().context("pid")?;
    let child = decoder(pid).context("a confined child")?;
    ensure!(fs::read_to_string(format!("/proc/{child}/limits"))?.contains("536870912"));
    tool::run("kill", &["-9", &child], PATIENCE).await?;
    eventually("another decoder", async || decoder(pid).filter(|next| *next != child)).await?;
    eventually("a newer picture", async || {
        (found(edge, path).await.ok()?.body != first).then_some(())
    })
    .await?;
    node.kill().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs ffmpeg"]
async fn recording_has_a_cover_if_viewers_came_long_before_the_publisher() -> Result<()> {
    let data = tempfile::tempdir()?;
    let (node, ready) = dev(data.path(), &[]).await?;
    let _member = Member::join(ready.http[0], "live/a", "a secret of this device", None).await?;
    // Longer than all attempts to take a cover.
    tokio::time::sleep(Duration::from_secs(12)).await;
    let _push = Push::start(ready.rtmp, 0).await?;
    let broadcast = eventually("the replay is listed", async || {
        let list = http::get(ready.http[0], "/live/a/replays.json").await.ok()?;
        serde_json::from_slice::<Value>(&list.body).ok()?["replays"][0]["broadcast"].as_u64()
    });
    found(ready.http[0], &format!("/live/a/replay/{}.jpg", broadcast.await?)).await?;
    node.kill().await
}
