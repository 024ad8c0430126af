//! Viewers of a room, and of a broadcast, as the API reports them.

use std::time::Duration;

use anyhow::{Result, ensure};
use serde_json::{Value, json};
use testkit::process::Tidewater;
use testkit::publisher::Publisher;
use testkit::{eventually, flv, http};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn viewers_are_counted_behind_a_cdn() -> Result<()> {
    let data = tempfile::tempdir()?;
    let args = ["--edges", "2", "--set", "http.trusted_proxies=127.0.0.0/8"];
    let (node, ready) = Tidewater::dev(data.path(), &args).await?;
    let mut publisher = Publisher::connect(ready.rtmp, "live", "c").await?;
    let pushing = tokio::spawn(async move { publisher.send(Duration::from_secs(120)).await });
    let mut viewer = flv::Viewer::when_live(ready.http[0], "/live/c.flv").await?;
    let watching = tokio::spawn(async move { viewer.watch(|_| false).await.map(drop) });

    // Three viewers behind one CDN, one of them by two requests, and one that claims another address.
    let poll = async |edge: usize, from: &str, agent: &str| {
        let headers = [("x-forwarded-for", from), ("user-agent", agent)];
        http::request(ready.http[edge], "GET", "/live/c/main.m3u8", &headers).await
    };
    let (phone, web) = ("Mozilla/5.0 MicroMessenger/8.0", "Mozilla/5.0 Chrome/156.0");
    let seen = eventually("everybody is counted", async || {
        for (edge, from, agent) in [
            (0, "203.0.113.1", web),
            (0, "6.6.6.6, 203.0.113.1", web),
            (0, "203.0.113.2", web),
            (1, "203.0.113.3", phone),
        ] {
            poll(edge, from, agent).await.ok()?;
        }
        // The page of the FLV viewer is no viewer.
        http::get(ready.http[0], "/live/c/main.m3u8?tw_probe=1").await.ok()?;
        let seen = http::get(ready.admin, "/api/v1/rooms/live/c/viewers").await.ok()?;
        let seen: Value = serde_json::from_slice(&seen.body).ok()?;
        (seen["viewers"] == 4).then_some(seen)
    })
    .await?;
    ensure!(seen["by_protocol"] == json!({"flv": 1, "hls": 3}), "{seen}");
    ensure!(seen["by_client"]["web"] == 2 && seen["by_client"]["miniprogram"] == 1, "{seen}");

    let room = eventually("the stream is measured", async || {
        let room = http::get(ready.admin, "/api/v1/rooms/live/c").await.ok()?;
        let room: Value = serde_json::from_slice(&room.body).ok()?;
        room["stream"]["video"]["key_interval_ms"].is_u64().then_some(room)
    })
    .await?;
    let video = &room["stream"]["video"];
    ensure!(video["codec"] == "h264" && video["bitrate_bps"].as_u64() > Some(1000), "{room}");

    // An audience is a peak once it has lasted 2.5 s.
    tokio::time::sleep(Duration::from_secs(3)).await;
    http::post(ready.admin, "/api/v1/rooms/live/c/push/stop", &json!({})).await?;
    let past = eventually("the broadcast is on the list", async || {
        let list = http::get(ready.admin, "/api/v1/broadcasts?since=1h&room=live/c").await.ok()?;
        let list: Value = serde_json::from_slice(&list.body).ok()?;
        (list["totals"]["broadcasts"] == 1).then_some(list)
    })
    .await?;
    let broadcast = &past["broadcasts"][0];
    ensure!(broadcast["peak_viewers"] == 4 && broadcast["room"] == "live/c", "{past}");
    let lasted = broadcast["until_unix_ms"].as_u64() > broadcast["since_unix_ms"].as_u64();
    ensure!(lasted && past["next"].is_null(), "{past}");
    let admin = format!("admin.listen={}", ready.admin);
    let (_, totals, _) = Tidewater::command(&["events", "totals", "--set", &admin]).await?;
    ensure!(totals.contains("broadcasts: 1, ") && totals.contains(" 4 at a time"), "{totals}");
    pushing.abort();
    watching.abort();
    node.kill().await
}
