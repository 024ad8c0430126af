//! The slate: a picture of the operator's while a publisher is away.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use testkit::process::Tidewater;
use testkit::publisher::Publisher;
use testkit::{PATIENCE, eventually, hls, tool};

use crate::fixtures::crowd::keep_pushing;

async fn run(program: &str, args: &str) -> Result<String> {
    Ok(tool::run(program, &args.split(' ').collect::<Vec<_>>(), PATIENCE).await?.0)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs ffmpeg"]
async fn slate_stands_in_for_the_publisher() -> Result<()> {
    let data = tempfile::tempdir()?;
    let slate = data.path().join("slate.flv").display().to_string();
    run("ffmpeg", &format!("-f lavfi -i smptebars=size=320x180 -frames:v 1 -c:v libx264 {slate}"))
        .await?;
    let (node, ready) =
        Tidewater::dev(data.path(), &["--set", &format!("room.slate={slate}")]).await?;
    let probe = format!(
        "-v error -fpsprobesize 0 -analyzeduration 1 -select_streams v -read_intervals %+#1 -show_entries frame=width -of csv=p=0 http://{}/live/c.flv",
        ready.http[0]
    );
    let decodes = async |width: &str| {
        eventually(width, async || {
            run("ffprobe", &probe).await.ok().filter(|out| out.starts_with(width))
        })
        .await
    };
    Publisher::connect(ready.rtmp, "live", "c").await?.send(Duration::from_secs(2)).await?;
    let mut viewer = hls::Viewer::new(&ready.http, "live/c");
    viewer.watch(|tally, _| tally.discontinuities == 1).await?;
    decodes("320").await?;
    let pushing = keep_pushing(Publisher::connect(ready.rtmp, "live", "c").await?);
    viewer.watch(|tally, _| tally.discontinuities == 2).await?;
    decodes("1280").await?;
    pushing.abort();
    node.kill().await
}

#[tokio::test]
#[ignore = "needs ffmpeg"]
async fn unencoded_slate_is_refused_with_a_remedy() -> Result<()> {
    let data = tempfile::tempdir()?;
    let slate = data.path().join("slate.png").display().to_string();
    run("ffmpeg", &format!("-f lavfi -i smptebars -frames:v 1 {slate}")).await?;
    let started = Tidewater::dev(data.path(), &["--set", &format!("room.slate={slate}")]).await;
    let refused = started.err().context("it started")?.to_string();
    ensure!(refused.contains("room.slate") && refused.contains("ffmpeg -i"), "{refused}");
    Ok(())
}
