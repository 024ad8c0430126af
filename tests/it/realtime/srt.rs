//! Publishing over SRT with ffmpeg.

use std::net::SocketAddr;

use anyhow::{Context, Result, ensure};
use netlab::Conditions;
use serde_json::{Value, json};
use testkit::process::{Tidewater, binary};
use testkit::{PATIENCE, addr, flv, http, json_server, tool};
use tokio::process::Command;
use tokio::time::timeout;

use super::{H264, dev, encoder, plays_with_audio, push_srt, room};
use crate::fixtures::places::lay_out;
use crate::fixtures::wan;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs ffmpeg"]
async fn h264_and_h265_play_and_are_recorded() -> Result<()> {
    let hevc = "-c:v libx265 -preset ultrafast -x265-params log-level=none:open-gop=0";
    for (options, codec) in [("-c:v libx264 -preset veryfast", "avc1"), (hevc, "hvc1")] {
        let data = tempfile::tempdir()?;
        let (node, ready) =
            dev(data.path(), &["record.store=file", "record.min_free=1MiB"]).await?;
        let _pushing =
            push_srt(ready.srt.context("SRT")?, "streamid=#!::r=live/c,m=publish", options)?;
        let is_recorded = |list: &Value| list["recordings"][0]["duration_ms"].as_u64() > Some(0);
        http::json_when(ready.admin, "/api/v1/recordings", is_recorded).await?;
        let playlist = http::get(ready.http[0], "/live/c.m3u8").await?.text();
        ensure!(playlist.contains(codec), "{playlist}");
        plays_with_audio(&format!("http://{}/live/c.m3u8", ready.http[0])).await?;
        node.kill().await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs ffmpeg"]
async fn no_frame_is_lost_at_10_percent_loss() -> Result<()> {
    let data = tempfile::tempdir()?;
    let (node, ready) = dev(data.path(), &[]).await?;
    let relay = SocketAddr::from((addr::fresh(), 9000));
    let _link =
        wan::before(ready.srt.context("SRT")?, relay, Conditions::round_trip_ms(50).loss(0.1))?;
    let options = format!("{H264} -b:v 2M -minrate 2M -maxrate 2M -bufsize 1M -nal-hrd cbr");
    let _pushing = push_srt(relay, "streamid=live/c&connect_timeout=10000", &options)?;
    let mut viewer = flv::Viewer::when_live(ready.http[0], "/live/c.flv").await?;
    let seen = viewer.watch(|seen| seen.video >= 350).await?;
    ensure!(seen.largest_gap_ms < 70, "{seen:?}");
    let is_lossy = |room: &Value| room["uplink"]["loss_permille"].as_u64() > Some(50);
    let uplink = room(ready.admin, is_lossy).await?["uplink"].take();
    ensure!(uplink["unrecovered"] == 0, "{uplink}");
    ensure!(uplink["latency_ms"] == 400, "{uplink}");
    ensure!(uplink["rtt_ms"].as_u64() >= Some(50), "{uplink}");
    node.kill().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs ffmpeg"]
async fn passphrase_key_and_webhook_decide_and_revocation_ends_the_push() -> Result<()> {
    let (backend, mut events) = json_server::start(|_| (200, "")).await?;
    let data = tempfile::tempdir()?;
    let hook = format!("hooks.url=http://{backend}/");
    let settings = [
        "srt.passphrase=correct horse",
        "auth.publish=key",
        &hook,
        "hooks.allow_private=true",
        "hooks.events=on_publish",
    ];
    let (node, ready) = dev(data.path(), &settings).await?;
    let srt = ready.srt.context("SRT")?;
    let created = http::post(ready.admin, "/api/v1/keys", &json!({"room": "live/c"})).await?;
    let created: Value = serde_json::from_slice(&created.body)?;
    let key = created["key"].as_str().context(created.to_string())?;
    let (id, passphrase) = (format!("streamid=live/c?token={key}"), "passphrase=correct horse");
    for query in [
        id.clone(),
        format!("{id}&passphrase=wrong horse!"),
        format!("streamid=live/c?token=wrong&{passphrase}"),
    ] {
        let status = timeout(PATIENCE, push_srt(srt, &query, H264)?.wait()).await??;
        ensure!(!status.success(), "{query}");
    }
    node.log().says(&["connection refused", "passphrase"]).await?;
    let metrics = http::get(ready.admin, "/metrics").await?.text();
    ensure!(metrics.contains(r#"{reason="srt_passphrase",role="origin"} 2"#));

    let mut pushing = push_srt(srt, &format!("{id}&{passphrase}&pbkeylen=32"), H264)?;
    room(ready.admin, |room| room["key_id"] == created["id"] && room["state"] == "live").await?;
    let (_, event) = timeout(PATIENCE, events.recv()).await?.context("no webhook")?;
    ensure!(event["protocol"] == "srt", "{event}");
    let path = format!("/api/v1/keys/{}", created["id"].as_str().context("an id")?);
    let revoked = http::request(ready.admin, "DELETE", &path, &[]).await?;
    ensure!(revoked.status < 300, "{}", revoked.text());
    ensure!(!timeout(PATIENCE, pushing.wait()).await??.success());
    ensure!(!node.log().has(&[key]) && !node.log().has(&["horse"]), "a secret was logged");
    node.kill().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs ffmpeg"]
async fn other_containers_and_codecs_are_named() -> Result<()> {
    let data = tempfile::tempdir()?;
    let (node, ready) = dev(data.path(), &[]).await?;
    let srt = ready.srt.context("SRT")?;
    let _pushing = push_srt(srt, "streamid=live/c", "-c:v mpeg2video")?;
    let (options, url) = (format!("{H264} -f flv"), format!("srt://{srt}?streamid=live/flv"));
    ensure!(tool::run("ffmpeg", &encoder(&options, &url), PATIENCE).await.is_err());
    node.log().says(&["push ended by the server", "not MPEG-TS"]).await?;
    let room =
        room(ready.admin, |room| room["warnings"].to_string().contains("MPEG-2 video")).await?;
    ensure!(room["state"] == "live", "{room}");
    node.kill().await
}

/// MP2 is ffmpeg's default for MPEG-TS.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs ffmpeg"]
async fn transcoder_converts_mp2() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let [o1, e1, t1] = lay_out(dir.path(), ["o1", "e1", "t1"]).await?;
    o1.append(&format!("[srt]\nlisten = \"{}\"\n", o1.at(9000)))?;
    let _nodes = tokio::try_join!(o1.start(), e1.start(), t1.start())?;
    let _pushing = push_srt(o1.at(9000), "streamid=live/c", &format!("{H264} -c:a mp2"))?;
    room(o1.at(8081), |room| room["stream"]["audio"]["codec"] == "aac").await?;
    flv::Viewer::when_live(e1.at(8080), "/live/c.flv")
        .await?
        .watch(|seen| seen.audio > 100)
        .await?;
    plays_with_audio(&format!("http://{}/live/c.flv", e1.at(8080))).await
}

/// The kernel would respond to both from 10.0.0.1, which callers of the other address ignore.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs user namespaces"]
async fn floating_address_and_ipv6_are_served() -> Result<()> {
    let data = tempfile::tempdir()?;
    let mut host = Command::new("unshare");
    let setup = r#"ip link set lo up && ip address add 10.0.0.1/24 dev lo && exec "$@""#;
    host.args(["--map-root-user", "--net", "sh", "-c", setup, "sh"]).arg(binary());
    let dir = data.path().to_str().context("a path")?;
    let node = Tidewater::spawn(host, ["dev", "--data", dir, "--set", "srt.listen=[::]:9000"])?;
    node.log().says(&["listening for SRT"]).await?;
    let pid = node.pid().context("a process")?.to_string();
    let on_host = async |command: &str| {
        let enter = ["--target", &pid, "--user", "--net", "--preserve-credentials"];
        let arguments = Vec::from_iter(enter.into_iter().chain(command.split(' ')));
        tool::run("nsenter", &arguments, PATIENCE).await
    };
    on_host("ip address add 10.0.0.2/24 dev lo").await?;
    for (index, host) in ["10.0.0.1", "10.0.0.2", "[::1]"].iter().enumerate() {
        let url = format!("srt://{host}:9000?streamid=live/at{index}&connect_timeout=10000");
        on_host(&format!("ffmpeg -v error -re -f lavfi -i testsrc2 -t 1 {H264} -f mpegts {url}"))
            .await?;
    }
    node.kill().await
}
