//! The rest of a stream that has ended: all of it can be read, unless it was forbidden or its room revoked.

use std::net::SocketAddr;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result, ensure};
use auth::{Capability, Claims, sign};
use serde_json::json;
use testkit::process::{Ready, Tidewater};
use testkit::publisher::Publisher;
use testkit::{eventually, http};
use tokio::task::JoinHandle;
use wire::RoomId;

const SECRET: &str = "a secret of thirty-two bytes, here";

/// Pushes to a room of the app `live` until it is ended.
async fn push(ready: &Ready, name: &str) -> Result<JoinHandle<()>> {
    let room = RoomId::new("live", name)?;
    let now_s = SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs();
    let mut claims = Claims::of_signed_url(&room, Capability::Publish, now_s + 3600);
    (claims.is_signed_url, claims.issued_s) = (false, Some(now_s - 60));
    let key = format!("{name}?token={}", sign(&claims, None, SECRET.as_bytes())?);
    let mut publisher = Publisher::connect(ready.rtmp, "live", &key).await?;
    Ok(tokio::spawn(async move { while publisher.send(Duration::from_secs(1)).await.is_ok() {} }))
}

/// The first segment that each edge lists for a room.
async fn segments(edges: &[SocketAddr], name: &str) -> Result<Vec<(SocketAddr, String)>> {
    let mut found = Vec::new();
    for edge in edges {
        let path = format!("/live/{name}/main.m3u8");
        let segment = eventually("a segment is listed", async || {
            let list = http::get(*edge, &path).await.ok()?;
            list.text().lines().find(|line| line.starts_with("main/s")).map(str::to_owned)
        });
        found.push((*edge, format!("/live/{name}/{}", segment.await?)));
    }
    Ok(found)
}

/// The status of the playlist and of a segment at each edge.
async fn seen(segments: &[(SocketAddr, String)], name: &str) -> Result<Vec<(u16, u16)>> {
    let mut seen = Vec::new();
    for (edge, segment) in segments {
        let list = http::get(*edge, &format!("/live/{name}/main.m3u8")).await?;
        seen.push((list.status, http::get(*edge, segment).await?.status));
    }
    Ok(seen)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn forbidden_streams_leave_all_edges() -> Result<()> {
    let data = tempfile::tempdir()?;
    let secret = format!("auth.token_secret={SECRET}");
    let args = ["--edges", "2", "--set", "auth.publish=key", "--set", &secret];
    let (node, ready) = Tidewater::dev(data.path(), &args).await?;
    let names = ["kicked", "forbidden", "revoked"];
    let mut pushes = Vec::new();
    for name in names {
        pushes.push(push(&ready, name).await?);
    }
    let mut listed = Vec::new();
    for name in names {
        listed.push(segments(&ready.http, name).await?);
        ensure!(seen(&listed[listed.len() - 1], name).await? == [(200, 200); 2], "{name}");
    }
    let [kicked, forbidden, revoked] = &listed[..] else { anyhow::bail!("three rooms") };

    let ask = async |path: &str, body| {
        let answer = http::post(ready.admin, path, &body).await?;
        ensure!(answer.status < 300, "{path}: {}", answer.text());
        Ok(())
    };
    ask("/api/v1/rooms/live/kicked/push/stop", json!({})).await?;
    ask("/api/v1/rooms/live/forbidden/push/forbid", json!({"seconds": 3600})).await?;
    ask("/api/v1/revocations", json!({"room": "live/revoked"})).await?;
    for (name, segments) in [("forbidden", forbidden), ("revoked", revoked)] {
        eventually(&format!("{name}: gone from both edges"), async || {
            (seen(segments, name).await.ok()? == [(404, 404); 2]).then_some(())
        })
        .await?;
    }
    // Nor is the revoked stream continued without its publisher.
    eventually("the revoked stream is over", async || {
        let answer = http::get(ready.admin, "/api/v1/rooms/live/revoked").await.ok()?;
        (!answer.text().contains("\"grace\"")).then_some(())
    })
    .await?;
    // By then the edges have forgotten that they did not have it, and ask again.
    for _ in 0..12 {
        tokio::time::sleep(Duration::from_millis(400)).await;
        ensure!(seen(revoked, "revoked").await? == [(404, 404); 2]);
    }
    // An ordinary end leaves the stream readable.
    for edge in &ready.http {
        eventually("the list is closed", async || {
            let list = http::get(*edge, "/live/kicked/main.m3u8").await.ok()?;
            list.text().contains("#EXT-X-ENDLIST").then_some(())
        })
        .await?;
    }
    ensure!(seen(kicked, "kicked").await? == [(200, 200); 2]);
    for push in pushes {
        push.await.context("the push")?;
    }

    // Pushed again, the room is there again.
    ask("/api/v1/rooms/live/forbidden/push/resume", json!({})).await?;
    let again = push(&ready, "forbidden").await?;
    eventually("the room is shown again", async || {
        let list = http::get(ready.http[0], "/live/forbidden/main.m3u8").await.ok()?;
        (list.status == 200 && !list.text().contains("#EXT-X-ENDLIST")).then_some(())
    })
    .await?;
    again.abort();
    node.kill().await
}
