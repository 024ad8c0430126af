//! The pages in Chromium: the player's states, its quality menu, tokens, and playback from another site.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context, Result};
use serde_json::{Value, json};
use testkit::process::Tidewater;
use testkit::publisher::{Clip, LOOP_MS, Publisher};
use testkit::{PATIENCE, eventually, http, tool};

use crate::fixtures::crowd::keep_pushing;

/// Runs a script of `web/e2e`. Each of its steps has its own time limit.
async fn browser(script: &str, arguments: &[&str]) -> Result<()> {
    let script = format!("{}/../web/e2e/{script}", env!("CARGO_MANIFEST_DIR"));
    tool::run("node", &[&[&*script], arguments].concat(), Duration::from_secs(450)).await?;
    Ok(())
}

#[tokio::test]
#[ignore = "needs Chromium"]
async fn player_shows_every_state() -> Result<()> {
    browser("states.mjs", &["--untimed"]).await
}

/// Runs `watch` with the address of an edge whose live/c has the rendition 144p.
async fn with_rendition(watch: impl AsyncFnOnce(SocketAddr) -> Result<()>) -> Result<()> {
    let data = tempfile::tempdir()?;
    let small = data.path().join("small.flv");
    // The frame rate and key frames of the test card.
    let options = "-v error -f lavfi -i testsrc2=size=256x144:rate=30:duration=16 -c:v libx264 \
                   -preset ultrafast -pix_fmt yuv420p -g 30";
    let arguments: Vec<_> = options.split_whitespace().chain(small.to_str()).collect();
    tool::run("ffmpeg", &arguments, PATIENCE).await?;
    let clip = Clip::card()?.and(Clip::read(&small, LOOP_MS)?.into_track(1));

    let (node, ready) = Tidewater::dev(&data.path().join("node"), &[]).await?;
    let pushing = keep_pushing(Publisher::connect(ready.rtmp, "live", "c").await?.with_clip(clip));
    eventually("the rendition is listed", async || {
        http::get(ready.http[0], "/live/c.m3u8").await.ok()?.text().contains("144p").then_some(())
    })
    .await?;
    watch(ready.http[0]).await?;
    pushing.abort();
    node.kill().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Chromium"]
async fn quality_menu_switches_renditions() -> Result<()> {
    with_rendition(async |edge| {
        let base = format!("http://{edge}");
        for protocol in ["llhls", "stream"] {
            let arguments =
                ["--base", &base, "--room", "live/c", "--protocol", protocol, "--untimed"];
            browser("quality.mjs", &arguments).await?;
        }
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Chromium"]
async fn auto_connects_early_reconnects_falls_back_and_follows_the_edges_choice() -> Result<()> {
    with_rendition(async |edge| {
        let (web, edge) = (concat!(env!("CARGO_MANIFEST_DIR"), "/../web"), edge.to_string());
        let arguments = ["--prefix", web, "run", "e2e:auto", "--", &edge];
        tool::run("npm", &arguments, Duration::from_secs(300)).await.map(drop)
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Chromium"]
async fn another_site_plays_with_a_token() -> Result<()> {
    let data = tempfile::tempdir()?;
    let secret = "--set=auth.token_secret=a secret of thirty-two bytes, here";
    let settings = [secret, "--set=auth.allow_guests=false"];
    let (node, ready) = Tidewater::dev(data.path(), &settings).await?;
    let pushing = keep_pushing(Publisher::connect(ready.rtmp, "live", "c").await?);
    let opened = http::put(ready.admin, "/api/v1/rooms/live/c", &json!({"user": "u7"})).await?;
    let opened: Value = serde_json::from_slice(&opened.body)?;
    let url = opened["play"]["hls"].as_str().context("no playback URL")?;
    let path = url.strip_prefix(&format!("http://{}", ready.http[0])).context("not at the edge")?;
    eventually("the room is live", async || {
        http::get(ready.http[0], path).await.ok().filter(|response| response.status == 200)
    })
    .await?;
    browser("elsewhere.mjs", &["--url", url, "--seconds", "3"]).await?;
    pushing.abort();
    node.kill().await
}

/// Runs an npm script of `web` against a node that may pull from the script's own source.
async fn with_source(script: &str, settings: &[&str]) -> Result<()> {
    let data = tempfile::tempdir()?;
    let settings = [&["--set=forward.allow_private=true"], settings].concat();
    let (node, ready) = Tidewater::dev(data.path(), &settings).await?;
    let web = concat!(env!("CARGO_MANIFEST_DIR"), "/../web");
    let (edge, admin) = (format!("http://{}", ready.http[0]), format!("http://{}", ready.admin));
    let arguments = ["--prefix", web, "run", script, "--", &edge, &admin];
    tool::run("npm", &arguments, Duration::from_secs(450)).await?;
    node.kill().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Chromium"]
async fn player_shows_captions() -> Result<()> {
    with_source("e2e:captions", &[]).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Chromium"]
async fn pages_explain_a_missing_decoder() -> Result<()> {
    let settings =
        ["--set=transcode.ladder=144p", "--set=record.store=file", "--set=record.min_free=1MiB"];
    with_source("e2e:codecs", &settings).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Chromium"]
async fn pages_renew_tokens_and_show_refusals() -> Result<()> {
    let data = tempfile::tempdir()?;
    let settings = [
        "--demo",
        "--set=auth.token_secret=a secret of thirty-two bytes, here",
        "--set=auth.allow_guests=false",
        "--set=record.store=file",
        "--set=record.min_free=1MiB",
    ];
    let (node, ready) = Tidewater::dev(data.path(), &settings).await?;
    let web = concat!(env!("CARGO_MANIFEST_DIR"), "/../web");
    let (edge, admin) = (format!("http://{}", ready.http[0]), format!("http://{}", ready.admin));
    let arguments = ["--prefix", web, "run", "e2e:access", "--", &edge, &admin];
    tool::run("npm", &arguments, Duration::from_secs(450)).await?;
    node.kill().await
}
