//! Rooms that are pulled from another server: on demand, permanently, and from servers that may not be asked.

use std::net::SocketAddr;

use anyhow::{Result, ensure};
use serde_json::{Value, json};
use testkit::process::Tidewater;
use testkit::publisher::Publisher;
use testkit::tool::SERVERS;
use testkit::{addr, eventually, flv, hls, http, tool};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};

use crate::fixtures::crowd::{home, keep_pushing};
use crate::fixtures::places::lay_out;

const API: &str = "/api/v1/rooms/live/c/source";
const SETTINGS: [&str; 4] =
    ["--set", "forward.allow_private=true", "--set", "forward.pull_linger=5s"];

async fn set(admin: SocketAddr, url: &str, mode: &str) -> Result<()> {
    let answer = http::put(admin, API, &json!({"url": url, "mode": mode})).await?;
    ensure!(answer.status == 200, "{}", answer.text());
    Ok(())
}

async fn reaches(admin: SocketAddr, state: &str) -> Result<Value> {
    http::json_when(admin, API, |source| source["state"] == state).await
}

async fn fails_with(admin: SocketAddr, words: &str) -> Result<Value> {
    http::json_when(admin, API, |source| {
        source["reason"].as_str().is_some_and(|why| why.contains(words))
    })
    .await
}

/// A server that redirects every request to `location`.
async fn redirect(location: String) -> Result<SocketAddr> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let address = listener.local_addr()?;
    let answer = format!("HTTP/1.1 302 Found\r\nlocation: {location}\r\ncontent-length: 0\r\n\r\n");
    tokio::spawn(async move {
        while let Ok((mut socket, _)) = listener.accept().await {
            let _ = (socket.read(&mut [0; 4096]).await, socket.write_all(answer.as_bytes()).await);
        }
    });
    Ok(address)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn pull_on_demand_follows_its_viewers() -> Result<()> {
    let (data, other) = (tempfile::tempdir()?, tempfile::tempdir()?);
    // A recorder subscribes to every room, and is no viewer.
    let (node, here) =
        Tidewater::dev(data.path(), &[&SETTINGS[..], &["--set", "record.store=file"]].concat())
            .await?;
    let (_elsewhere, there) = Tidewater::dev(other.path(), &[]).await?;
    let pushing = keep_pushing(Publisher::connect(there.rtmp, "live", "a").await?);
    let cdn = redirect(format!("http://{}/live/a.flv", there.http[0])).await?;
    set(here.admin, &format!("http://{cdn}/live/a.flv?sign=s3cret"), "on_demand").await?;
    reaches(here.admin, "idle").await?;

    let mut viewer = flv::Viewer::when_live(here.http[0], "/live/c.flv").await?;
    ensure!(
        !viewer.watch(|seen| seen.video > 200 && seen.audio > 200).await?.ended,
        "beyond the linger"
    );
    let live = reaches(here.admin, "live").await?;
    ensure!(live["url"] == format!("http://{cdn}/live") && !node.log().has(&["s3cret"]), "{live}");
    drop(viewer);
    reaches(here.admin, "idle").await?;
    http::json_when(there.admin, "/api/v1/rooms/live/a", |room| room["viewers"] == 0).await?;

    // The first request of the next viewer is answered with the stream.
    let mut viewer = hls::Viewer::new(&here.http, "live/c");
    viewer.watch(|tally, _| tally.segments >= 2).await?;
    pushing.abort();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn removed_source_leaves_an_ended_playlist() -> Result<()> {
    let (data, other) = (tempfile::tempdir()?, tempfile::tempdir()?);
    let (_node, here) = Tidewater::dev(data.path(), &SETTINGS).await?;
    let (_elsewhere, there) = Tidewater::dev(other.path(), &[]).await?;
    let pushing = keep_pushing(Publisher::connect(there.rtmp, "live", "a").await?);
    for mode in ["on_demand", "always"] {
        set(here.admin, &format!("rtmp://{}/live/a", there.rtmp), mode).await?;
        flv::Viewer::when_live(here.http[0], "/live/c.flv").await?;
        eventually("the playlist of the previous stream is replaced", async || {
            let playlist = http::get(here.http[0], "/live/c/main.m3u8").await.ok()?;
            (playlist.status == 200 && !playlist.text().contains("#EXT-X-ENDLIST")).then_some(())
        })
        .await?;
        let mut viewer = hls::Viewer::new(&here.http, "live/c");
        viewer.watch(|tally, _| tally.segments >= 2).await?;
        ensure!(http::request(here.admin, "DELETE", API, &[]).await?.status == 204);
        viewer.watch(|_, list| list.ended).await?;

        // Slower players find the end too, for as long as the other stream takes for three segments.
        let mut clock = hls::Viewer::new(&there.http, "live/a");
        while clock.tally.segments < 3 {
            let playlist = http::get(here.http[0], "/live/c/main.m3u8").await?;
            ensure!(playlist.text().contains("#EXT-X-ENDLIST"), "{mode}: {}", playlist.text());
            clock.step().await?;
        }
    }
    pushing.abort();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn permanent_pull_outlives_its_home() -> Result<()> {
    let (dir, other) = (tempfile::tempdir()?, tempfile::tempdir()?);
    let (_elsewhere, there) = Tidewater::dev(other.path(), &[]).await?;
    let pushing = keep_pushing(Publisher::connect(there.rtmp, "live", "a").await?);
    let [o1, o2, o3, e1] = &lay_out(dir.path(), ["o1", "o2", "o3", "e1"]).await?;
    for origin in [o1, o2, o3] {
        origin.append("[forward]\nallow_private = true\n")?;
    }
    let (first, second, third, _edge) =
        tokio::try_join!(o1.start(), o2.start(), o3.start(), e1.start())?;
    e1.json(&["room", "pull", "live/c", &format!("rtmp://{}/live/a", there.rtmp), "--always"])
        .await?;
    reaches(e1.at(8081), "live").await?;

    // Without any viewer that would wake the next home.
    let old = home(e1, "live/c", |_| true).await?;
    for (place, node) in [(o1, &first), (o2, &second), (o3, &third)] {
        if place.id == old {
            node.signal("KILL").await?;
        }
    }
    home(e1, "live/c", |home| home != old).await?;
    reaches(e1.at(8081), "live").await?;
    let mut viewer = flv::Viewer::when_live(e1.at(8080), "/live/c.flv").await?;
    ensure!(!viewer.watch(|seen| seen.video > 50 && seen.audio > 50).await?.ended);

    let forbid = http::post(e1.at(8081), "/api/v1/rooms/live/c/push/forbid", &json!({})).await?;
    ensure!(forbid.status == 200, "{}", forbid.text());
    reaches(e1.at(8081), "idle").await?;
    pushing.abort();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn failed_pulls_name_their_reason() -> Result<()> {
    let data = tempfile::tempdir()?;
    let (_node, here) = Tidewater::dev(data.path(), &SETTINGS).await?;
    for (url, words) in [
        (format!("http://{}/live/c.flv", here.http[0]), "Loop Detected"),
        (format!("rtmp://{}/live/c", here.rtmp), "its own source"),
        (format!("http://{}/metrics", here.admin), "not FLV, MPEG-TS or HLS"),
        (format!("http://{}/none.flv", here.admin), "404"),
        (format!("http://{}/a.flv", redirect("/a.flv".to_owned()).await?), "redirects"),
    ] {
        set(here.admin, &url, "always").await?;
        fails_with(here.admin, words).await?;
    }
    ensure!(http::get(here.http[0], "/live/c.m3u8").await?.status == 404);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn private_sources_are_refused() -> Result<()> {
    let data = tempfile::tempdir()?;
    let (_node, here) = Tidewater::dev(data.path(), &[]).await?;
    set(here.admin, &format!("http://localhost:{}/metrics", here.admin.port()), "always").await?;
    fails_with(here.admin, "is private").await.map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs nginx or Caddy"]
async fn idle_nginx_rtmp_starts_no_broadcast_until_it_has_a_publisher() -> Result<()> {
    let data = tempfile::tempdir()?;
    let (source, config) =
        (SocketAddr::from((addr::fresh(), 1935)), data.path().join("nginx.conf"));
    let text = format!(
        "load_module {SERVERS}/usr/lib/nginx/modules/ngx_rtmp_module.so; daemon off; master_process off; pid {}/pid;
         events {{}} rtmp {{ access_log off; server {{ listen {source}; application live {{ live on; }} }} }}",
        data.path().display()
    );
    std::fs::write(&config, text)?;
    let _nginx = tool::start("nginx", &["-c", &config.to_string_lossy(), "-e", "stderr"])?;
    eventually("nginx listens", async || TcpStream::connect(source).await.ok()).await?;
    let (node, here) = Tidewater::dev(data.path(), &SETTINGS).await?;
    set(here.admin, &format!("rtmp://{source}/live/a"), "always").await?;

    fails_with(here.admin, "sent no stream").await?;
    ensure!(http::get(here.http[0], "/live/c.m3u8").await?.status == 404);
    ensure!(!node.log().has(&["pull started"]));
    let pushing = keep_pushing(Publisher::connect(source, "live", "a").await?);
    let live = reaches(here.admin, "live").await?;
    ensure!(live["failures"] == 1, "the idle connection was not kept: {live}");
    let mut viewer = flv::Viewer::when_live(here.http[0], "/live/c.flv").await?;
    ensure!(!viewer.watch(|seen| seen.video > 50 && seen.audio > 50).await?.ended);
    pushing.abort();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn offline_source_is_retried_until_it_is_live() -> Result<()> {
    let other = tempfile::tempdir()?;
    let (_elsewhere, there) = Tidewater::dev(other.path(), &[]).await?;
    let pull = async |url: String| {
        let data = tempfile::tempdir()?;
        let (node, here) = Tidewater::dev(data.path(), &SETTINGS).await?;
        set(here.admin, &url, "always").await?;
        // With growing pauses the seventh attempt would come after a minute, beyond this wait.
        http::json_when(here.admin, API, |source| source["failures"].as_u64() >= Some(7)).await?;
        anyhow::Ok((node, here, data))
    };
    let (by_http, by_rtmp) = tokio::try_join!(
        pull(format!("http://{}/live/a.flv", there.http[0])),
        pull(format!("rtmp://{}/live/a", there.rtmp)),
    )?;
    let pushing = keep_pushing(Publisher::connect(there.rtmp, "live", "a").await?);
    for (_, here, _) in [&by_http, &by_rtmp] {
        reaches(here.admin, "live").await?;
        let metrics = http::get(here.admin, "/metrics").await?.text();
        ensure!(metrics.contains("tidewater_pull_failures_total 1\n"), "one absence counts once");
    }
    pushing.abort();
    Ok(())
}
