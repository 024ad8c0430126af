//! Rooms that are pulled over RTSP, SRT and HLS from MediaMTX and ffmpeg.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;

use anyhow::{Context, Result, ensure};
use futures_util::future::try_join_all;
use serde_json::{Value, json};
use testkit::process::Ready;
use testkit::{addr, eventually, flv, http, tool};
use tokio::net::TcpStream;
use tokio::process::Child;

use super::pictures::Feed;
use super::{dev, encoder, plays_with_audio};
use crate::fixtures::crowd;
use crate::fixtures::places::lay_out;

const MEDIAMTX: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../target/mediamtx/bin/mediamtx");
const PRIVATE: &str = "forward.allow_private=true";
/// The password is `s3cret@1`.
const USER: &str = "viewer:s3cret%401";

/// Serves RTSP, SRT and HLS at their default ports. Readers need the password, except for the path `open`.
async fn mediamtx(dir: &Path) -> Result<(Child, Ipv4Addr)> {
    let (ip, file) = (addr::fresh(), dir.join("mediamtx.yml"));
    let users = json!([
        {"user": "any", "permissions": [{"action": "publish"}, {"action": "read", "path": "open"}]},
        {"user": "viewer", "pass": "s3cret@1", "permissions": [{"action": "read"}]},
    ]);
    let config = json!({
        "rtmp": false, "webrtc": false, "authInternalUsers": users, "paths": {"all_others": {}},
        "rtspAddress": format!("{ip}:8554"), "rtspTransports": ["tcp"], "rtspAuthMethods": ["digest"],
        "srtAddress": format!("{ip}:8890"),
        "hlsAddress": format!("{ip}:8888"), "hlsAlwaysRemux": true,
    });
    std::fs::write(&file, config.to_string())?;
    let server = tool::start(MEDIAMTX, &[&file.to_string_lossy()])?;
    eventually("MediaMTX listens", async || TcpStream::connect((ip, 8888)).await.ok()).await?;
    Ok((server, ip))
}

/// Publishes the paths `a` and `open`.
async fn cameras(feed: &Feed, ip: Ipv4Addr) -> Result<[Child; 2]> {
    let send = |path| feed.send(&format!("-f rtsp -rtsp_transport tcp rtsp://{ip}:8554/{path}"));
    let cameras = [send("a")?, send("open")?];
    let playlist = async || {
        http::get((ip, 8888).into(), "/open/index.m3u8").await.ok().filter(|it| it.status == 200)
    };
    eventually("MediaMTX has a playlist", playlist).await.map(|_| cameras)
}

fn urls_at(ip: Ipv4Addr) -> [(&'static str, String); 3] {
    [
        ("rtsp", format!("rtsp://{USER}@{ip}:8554/a")),
        ("srt", format!("srt://{ip}:8890?streamid=read:a:{USER}")),
        ("hls", format!("http://{ip}:8888/open/index.m3u8")),
    ]
}

async fn pull(admin: SocketAddr, name: &str, url: &str, mode: &str) -> Result<()> {
    let path = format!("/api/v1/rooms/live/{name}/source");
    let response = http::put(admin, &path, &json!({"url": url, "mode": mode})).await?;
    ensure!(response.status == 200 && !response.text().contains("s3cret"), "{}", response.text());
    Ok(())
}

async fn fails(ready: &Ready, name: &str, url: &str, words: &str) -> Result<()> {
    pull(ready.admin, name, url, "always").await?;
    let is_named = |source: &Value| source["reason"].as_str().is_some_and(|it| it.contains(words));
    let path = format!("/api/v1/rooms/live/{name}/source");
    let source = http::json_when(ready.admin, &path, is_named).await.context(url.to_owned())?;
    ensure!(!source.to_string().contains("s3cret"), "{source}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs ffmpeg"]
async fn every_picture_of_mediamtx_arrives_on_demand() -> Result<()> {
    let (data, dir) = (tempfile::tempdir()?, tempfile::tempdir()?);
    let (feed, (_server, ip)) =
        tokio::try_join!(Feed::encode(dir.path(), 50), mediamtx(dir.path()))?;
    let _cameras = cameras(&feed, ip).await?;
    let (node, ready) = dev(data.path(), &[PRIVATE, "log.filter=debug"]).await?;
    let plays = urls_at(ip).map(async |(name, url)| {
        pull(ready.admin, name, &url, "on_demand").await?;
        feed.plays_at(ready.http[0], name).await.context(name)
    });
    let failures = [
        ("a", format!("rtsp://viewer:s3cret@{ip}:8554/a"), "401"),
        ("b", format!("rtsp://{USER}@{ip}:8554/none"), "404"),
        ("c", format!("srt://{ip}:8890?streamid=read:a:viewer:s3cret"), "rejected"),
        ("d", format!("http://{ip}:8888/a/index.m3u8?sign=s3cret"), "401"),
    ];
    let failures = failures.map(async |(name, url, words)| fails(&ready, name, &url, words).await);
    tokio::try_join!(try_join_all(plays), try_join_all(failures))?;
    ensure!(!node.log().has(&["s3cret"]), "a password was logged");
    node.kill().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs ffmpeg"]
async fn every_picture_of_ffmpeg_arrives() -> Result<()> {
    let (data, dir, ip) = (tempfile::tempdir()?, tempfile::tempdir()?, addr::fresh());
    let (feed, root) = (Feed::encode(dir.path(), 50).await?, dir.path().display().to_string());
    let _files =
        tool::start("python3", &["-m", "http.server", "-b", &ip.to_string(), "-d", &root])?;
    eventually("a web server", async || TcpStream::connect((ip, 8000)).await.ok()).await?;
    std::fs::write(dir.path().join("key"), "sixteen bytes ok")?;
    std::fs::write(dir.path().join("key.txt"), format!("key\n{root}/key\n"))?;
    let hls = |name, options: &str| {
        let output = format!("-f hls -hls_time 1 {options} {root}/{name}.m3u8");
        (name, output, format!("http://{ip}:8000/{name}.m3u8"))
    };
    let srt = format!("srt://{ip}:9000?passphrase=a-long-s3cret&pbkeylen=24");
    let sources = [
        hls("ts", ""),
        hls("fmp4", "-hls_segment_type fmp4"),
        hls("aes", &format!("-hls_key_info_file {root}/key.txt")),
        ("srt", format!("-f mpegts {srt}&mode=listener"), srt.clone()),
    ];
    let (node, ready) = dev(data.path(), &[PRIVATE]).await?;
    try_join_all(sources.map(async |(name, output, url)| {
        let _source = feed.send(&output)?;
        pull(ready.admin, name, &url, "always").await?;
        feed.plays_at(ready.http[0], name).await.context(name)
    }))
    .await?;
    node.kill().await
}

/// What most cameras send by default.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs ffmpeg"]
async fn camera_with_h265_and_g711_plays() -> Result<()> {
    let (data, dir) = (tempfile::tempdir()?, tempfile::tempdir()?);
    let (_server, ip) = mediamtx(dir.path()).await?;
    let options = "-c:v libx265 -preset ultrafast -tune zerolatency -c:a pcm_alaw -ar 8000 -f rtsp -rtsp_transport tcp";
    let _camera = tool::start("ffmpeg", &encoder(options, &format!("rtsp://{ip}:8554/a")))?;
    let (node, ready) = dev(data.path(), &[PRIVATE, "transcode.ladder=360p"]).await?;
    pull(ready.admin, "c", &urls_at(ip)[0].1, "always").await?;
    flv::Viewer::when_live(ready.http[0], "/live/c.flv")
        .await?
        .watch(|seen| seen.audio > 150)
        .await?;
    plays_with_audio(&format!("http://{}/live/c.m3u8", ready.http[0])).await?;
    node.kill().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn private_addresses_are_refused_for_each_protocol() -> Result<()> {
    let data = tempfile::tempdir()?;
    let (node, ready) = dev(data.path(), &[]).await?;
    for scheme in ["rtsp", "srt"] {
        let url = format!("{scheme}://localhost:{}", ready.admin.port());
        fails(&ready, scheme, &url, "is private").await?;
    }
    node.kill().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs ffmpeg"]
async fn sources_and_an_srt_target_outlive_their_home() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let (_server, ip) = mediamtx(dir.path()).await?;
    let _cameras = cameras(&Feed::encode(dir.path(), 70).await?, ip).await?;
    let [o1, o2, o3, e1] = &lay_out(dir.path(), ["o1", "o2", "o3", "e1"]).await?;
    for origin in [o1, o2, o3] {
        origin.append("[forward]\nallow_private = true\n")?;
    }
    let (home, _o2, _o3, _e1) = tokio::try_join!(o1.start(), o2.start(), o3.start(), e1.start())?;
    let target = json!({"url": format!("srt://{ip}:8890?streamid=publish:copy")});
    let path = "/api/v1/rooms/live/rtsp/targets/copy";
    ensure!(http::put(e1.at(8081), path, &target).await?.status < 300);
    let viewers = urls_at(ip).map(async |(name, url)| {
        pull(e1.at(8081), name, &url, "always").await?;
        let mut viewer = flv::Viewer::when_live(e1.at(8080), &format!("/live/{name}.flv")).await?;
        viewer.watch(|seen| seen.video > 10).await?;
        crowd::settle_at(o1, &format!("live/{name}")).await?;
        viewer.watch(|seen| seen.video > 75).await?;
        anyhow::Ok((name, viewer))
    });
    let viewers = try_join_all(viewers).await?;
    home.kill().await?;
    try_join_all(viewers.into_iter().map(async |(name, mut viewer)| {
        crowd::home(e1, &format!("live/{name}"), |home| home != "o1").await?;
        let seen = viewer.watch(|seen| seen.video > 200 && seen.audio > 300).await.context(name)?;
        ensure!(!seen.ended, "{name}: {seen:?}");
        Ok(())
    }))
    .await?;
    http::json_when(e1.at(8081), path, |target| target["state"] == "live").await?;
    plays_with_audio(&format!("srt://{ip}:8890?streamid=read:copy:viewer:s3cret@1")).await
}
