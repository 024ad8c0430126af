//! Restreaming: a room's stream at another server, its status, and what becomes of it when nodes die.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use testkit::process::Tidewater;
use testkit::publisher::Publisher;
use testkit::{eventually, flv, http};

use crate::fixtures::crowd::{keep_pushing, room, settle_at};
use crate::fixtures::places::lay_out;

const ALLOW: [&str; 2] = ["--set", "forward.allow_private=true"];

/// The target `id` of `room`, once `is_it` holds for it.
async fn target(
    admin: SocketAddr,
    room: &str,
    id: &str,
    is_it: impl Fn(&Value) -> bool,
) -> Result<Value> {
    http::json_when(admin, &format!("/api/v1/rooms/{room}/targets/{id}"), is_it).await
}

async fn set(admin: SocketAddr, room: &str, id: &str, target: &Value) -> Result<http::Answer> {
    http::put(admin, &format!("/api/v1/rooms/{room}/targets/{id}"), target).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn room_is_pushed_to_other_servers() -> Result<()> {
    let (data, other) = (tempfile::tempdir()?, tempfile::tempdir()?);
    let (node, here) = Tidewater::dev(data.path(), &ALLOW).await?;
    let (elsewhere, there) = Tidewater::dev(other.path(), &[]).await?;

    // One that works, one with a closed port, and this cluster itself.
    let url = format!("rtmp://{}/live", there.rtmp);
    let good = json!({"url": url, "key": "copy?sign=s3cret"});
    let answer = set(here.admin, "live/a", "one", &good).await?;
    ensure!(answer.status == 200, "{}", answer.text());
    let dead = json!({"url": format!("rtmp://{}/live/dead", here.cluster)});
    ensure!(set(here.admin, "live/a", "dead", &dead).await?.status == 200);
    let own = json!({"url": format!("rtmp://{}/live/own", here.rtmp)});
    ensure!(set(here.admin, "live/a", "own", &own).await?.status == 200);
    let wrong = set(here.admin, "live/a", "x", &json!({"url": "udp://host/live/x"})).await?;
    ensure!(wrong.status == 422 && wrong.text().contains("rtmp://"), "{}", wrong.text());
    target(here.admin, "live/a", "one", |target| target["state"] == "idle").await?;

    let pushing = keep_pushing(Publisher::connect(here.rtmp, "live", "a").await?);
    let mut viewer = flv::Viewer::when_live(there.http[0], "/live/copy.flv").await?;
    viewer.watch(|seen| seen.video > 50 && seen.audio > 50).await?;
    let live = target(here.admin, "live/a", "one", |target| target["state"] == "live").await?;
    ensure!(live["bytes"].as_u64() > Some(0) && live["url"] == url, "{live}");
    let failed = target(here.admin, "live/a", "dead", |target| target["state"] == "failed").await?;
    ensure!(failed["reason"].as_str().is_some_and(|why| why.contains("connection")), "{failed}");
    target(here.admin, "live/a", "own", |target| {
        target["reason"].as_str().is_some_and(|why| why.contains("cannot be its own target"))
    })
    .await?;

    // The key is nowhere to be read.
    let all = http::get(here.admin, "/api/v1/rooms/live/a/targets").await?.text();
    ensure!(!all.contains("s3cret") && !all.contains("copy"), "{all}");
    ensure!(!node.log().has(&["s3cret"]), "the key is in the log");

    // Removed, it ends at once; the room goes on.
    let path = "/api/v1/rooms/live/a/targets/one";
    ensure!(http::request(here.admin, "DELETE", path, &[]).await?.status == 204);
    ensure!(http::request(here.admin, "DELETE", path, &[]).await?.status == 404);
    eventually("the other server has lost its publisher", async || {
        let room = http::get(there.admin, "/api/v1/rooms/live/copy").await.ok()?;
        room.text().contains(r#""state":"grace""#).then_some(())
    })
    .await?;
    ensure!(!pushing.is_finished(), "the publisher never noticed");

    // Targets are there again after a restart of the whole cluster.
    let answer = set(here.admin, "live/a", "one", &json!({"url": url, "key": "again"})).await?;
    ensure!(answer.status == 200, "{}", answer.text());
    pushing.abort();
    ensure!(node.terminate().await? == Some(0));
    let (node, here) = Tidewater::dev(data.path(), &ALLOW).await?;
    let pushing = keep_pushing(Publisher::connect(here.rtmp, "live", "a").await?);
    let mut viewer = flv::Viewer::when_live(there.http[0], "/live/again.flv").await?;
    viewer.watch(|seen| seen.video > 25).await?;
    pushing.abort();
    ensure!(node.terminate().await? == Some(0) && elsewhere.terminate().await? == Some(0));
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn origin_without_control_role_refuses_own_stream() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let [control, origin] = lay_out(dir.path(), ["o1", "p1"]).await?;
    for place in [&control, &origin] {
        let text = std::fs::read_to_string(&place.config)?.replace("[\"edge\"]", "[\"origin\"]");
        std::fs::write(&place.config, text + "[forward]\nallow_private = true\n")?;
    }
    let _nodes = (control.start().await?, origin.start().await?);
    let own = json!({"url": format!("rtmp://{}/live/own", origin.at(1935))});
    ensure!(set(control.at(8081), "live/a", "own", &own).await?.status == 200);
    let pushing = keep_pushing(Publisher::connect(origin.at(1935), "live", "a").await?);
    target(control.at(8081), "live/a", "own", |target| {
        target["reason"].as_str().is_some_and(|why| why.contains("cannot be its own target"))
    })
    .await?;
    pushing.abort();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn forwarding_resumes_when_the_home_dies() -> Result<()> {
    let (dir, other) = (tempfile::tempdir()?, tempfile::tempdir()?);
    let (elsewhere, there) = Tidewater::dev(other.path(), &[]).await?;
    let places = lay_out(dir.path(), ["o1", "o2", "o3"]).await?;
    for place in &places {
        let text = std::fs::read_to_string(&place.config)?;
        std::fs::write(&place.config, text + "[forward]\nallow_private = true\n")?;
    }
    let [o1, o2, o3] = &places;
    let (first, second, third) = tokio::try_join!(o1.start(), o2.start(), o3.start())?;

    // Set at one node, pushed at another, at home on a third.
    let url = format!("rtmp://{}/live/copy", there.rtmp);
    let set = o3.json(&["room", "forward", "live/a", "one", &url]).await?;
    ensure!(set["id"] == "one", "{set}");
    let pushing = keep_pushing(Publisher::connect(o2.at(1935), "live", "a").await?);
    settle_at(o1, "live/a").await?;
    let mut viewer = flv::Viewer::when_live(there.http[0], "/live/copy.flv").await?;
    viewer.watch(|seen| seen.video > 50).await?;
    let by_home = |target: &Value| target["state"] == "live";
    target(o2.at(8081), "live/a", "one", by_home).await?;

    first.kill().await?;
    let died = tokio::time::Instant::now();
    eventually("another home pushes on", async || {
        let told = room(o2, "live/a").await?;
        let targets = o2.json(&["room", "forward", "live/a"]).await.ok()?;
        (told["home"] != "o1" && targets[0]["state"] == "live").then_some(())
    })
    .await?;
    println!("pushed on {:.1} s after the home's death", died.elapsed().as_secs_f64());
    let so_far = viewer.seen().video;
    let seen = viewer.watch(|seen| seen.video > so_far + 100).await.context("the copy goes on")?;
    ensure!(!seen.ended, "viewers of the copy stay");

    pushing.abort();
    let removed = o2.command(&["room", "forward", "live/a", "one", "--remove"]).await?;
    ensure!(removed.0 == Some(0), "{removed:?}");
    ensure!(o3.json(&["room", "forward", "live/a"]).await? == json!([]));
    tokio::time::timeout(Duration::from_secs(30), async {
        ensure!(second.terminate().await? == Some(0) && third.terminate().await? == Some(0));
        ensure!(elsewhere.terminate().await? == Some(0));
        Ok(())
    })
    .await?
}
