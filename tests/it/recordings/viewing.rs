//! Recordings as viewers, editors and operators use them.

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use testkit::process::Ready;
use testkit::publisher::Publisher;
use testkit::{PATIENCE, eventually, http, tool};

use super::{
    Push, SECRET, answers, dev, ensure_complete, found, frames, json, metric, recording, text,
    token, uris,
};
use crate::api::backend::command;
use crate::fixtures::crowd::keep_pushing;

const ROOM: &str = "/api/v1/rooms/live/a";

async fn post(ready: &Ready, path: &str, body: Value) -> Result<Value> {
    let answer = http::post(ready.admin, &format!("{ROOM}/{path}"), &body).await?;
    ensure!(answer.status < 300, "{path}: {}", answer.text());
    Ok(serde_json::from_slice(&answer.body).unwrap_or_default())
}

async fn say(ready: &Ready, user: &str, text: &str) -> Result<Value> {
    post(ready, "messages", json!({"t": "chat", "c": text, "u": {"id": user}, "x": text})).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Chromium"]
async fn dvr_reaches_behind_the_live_window() -> Result<()> {
    let data = tempfile::tempdir()?;
    let (node, ready) = dev(data.path(), &["hls.window_time=20s"]).await?;
    let _push = Push::start(ready.rtmp, 0).await?;
    let live = async || anyhow::Ok(uris(&found(ready.http[0], "/live/a/main.m3u8").await?.text()));
    let first = live().await?.remove(0);
    say(&ready, "ann", "hello").await?;
    let bytes = found(ready.http[0], &format!("/live/a/{first}")).await?.body;
    recording(ready.admin, 9_000).await?;
    eventually("the window moves", async || (!live().await.ok()?.contains(&first)).then_some(()))
        .await?;

    let (web, server) =
        (concat!(env!("CARGO_MANIFEST_DIR"), "/../web"), format!("http://{}", ready.http[0]));
    tool::run(
        "npm",
        &[
            "--prefix",
            web,
            "run",
            "e2e:recording",
            "--",
            &server,
            "live/a",
            "--admin",
            &format!("http://{}", ready.admin),
        ],
        3 * PATIENCE,
    )
    .await?;
    for edge in &ready.http {
        let in_window = live().await?.remove(3);
        let dvr = uris(&found(*edge, "/live/a/dvr.m3u8").await?.text());
        ensure!(dvr[0] == first && dvr.contains(&in_window), "{dvr:?}");
        let stored = eventually("the store answers", async || {
            let answer = found(*edge, &format!("/live/a/{first}")).await.ok()?;
            (!answer.header("cache-control").contains("immutable")).then_some(answer.body)
        });
        ensure!(stored.await? == bytes);
        let delta = found(*edge, "/live/a/dvr.m3u8?_HLS_skip=YES").await?.text();
        ensure!(delta.contains("SKIPPED-SEGMENTS") && !delta.contains(&first), "{delta}");
    }
    node.kill().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs ffmpeg"]
async fn replay_ends_where_the_push_did() -> Result<()> {
    let data = tempfile::tempdir()?;
    let (node, ready) = dev(data.path(), &["room.publish_grace=6s"]).await?;
    let pushed = Push::start(ready.rtmp, 3).await?.finish().await?;
    node.log().says(&["recording stopped"]).await?;
    node.terminate().await?;
    let (node, ready) = dev(data.path(), &[]).await?;
    ensure_complete(ready.admin, ready.http[1], pushed).await?;
    let listed = json(ready.http[0], "/live/a/replays.json").await?;
    let (_, table, _) = command(&ready, &["recording", "list"]).await?;
    ensure!(
        table.contains(&format!("/live/a/replay/{}.m3u8", listed["replays"][0]["broadcast"])),
        "{table}"
    );
    node.kill().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replay_chat_omits_removed_messages() -> Result<()> {
    let data = tempfile::tempdir()?;
    let (node, ready) = dev(data.path(), &[]).await?;
    let push = Push::start(ready.rtmp, 0).await?;
    let mut viewer = testkit::flv::Viewer::when_live(ready.http[0], "/live/a.flv").await?;
    viewer.watch(|seen| seen.video > 25).await?;
    let before_ms = cluster::unix_ms();
    let rude = say(&ready, "bob", "rude").await?;
    say(&ready, "eve", "spam").await?;
    post(&ready, "moderation", json!({"action": "delete", "ids": [rude["id"]]})).await?;
    post(&ready, "moderation", json!({"action": "clear", "user": "eve"})).await?;
    say(&ready, "bob", "hello").await?;
    post(
        &ready,
        "messages",
        json!({"t": "gift", "c": "g", "u": {"id": "u7", "n": "Mei"}, "g": "rose", "n": 2}),
    )
    .await?;
    let sent = before_ms..=cluster::unix_ms();
    viewer.watch(|_| cluster::unix_ms() > sent.end() + 1_000).await?;
    push.finish().await?;
    let path = format!("/live/a/replay/{}.json", recording(ready.admin, 1).await?["broadcast"]);
    let wanted = [
        json!({"user": "bob", "text": "hello"}),
        json!({"user": "u7", "name": "Mei", "gift": "rose", "count": 2}),
    ];
    eventually("the message and the gift, at their times", async || {
        let mut messages = json(ready.http[0], &path).await.ok()?["messages"].as_array()?.clone();
        for message in &mut messages {
            message
                .as_object_mut()?
                .remove("at_ms")?
                .as_u64()
                .filter(|at_ms| sent.contains(at_ms))?;
        }
        (messages.len() == 2 && wanted.iter().all(|one| messages.contains(one))).then_some(())
    })
    .await?;
    node.kill().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs ffmpeg"]
async fn clip_file_has_the_frames_of_its_playlist() -> Result<()> {
    let data = tempfile::tempdir()?;
    let (node, ready) = dev(data.path(), &[]).await?;
    Push::start(ready.rtmp, 5).await?.finish().await?;
    let recorded = recording(ready.admin, 4_900).await?;
    let start_ms = recorded["start_unix_ms"].as_u64().context("start")?;
    let path = format!("recordings/{}/clips", recorded["broadcast"]);
    let clip =
        post(&ready, &path, json!({"start_unix_ms": start_ms + 2_200, "duration_ms": 1_500}))
            .await?;
    let url = |field| anyhow::Ok(format!("http://{}{}", ready.http[1], text(&clip, field)?));
    let (file, card) = (frames(&url("mp4")?).await?, frames(super::CARD).await?);
    ensure!(file == frames(&url("playlist")?).await?);
    let second = card[0].len() / 16;
    ensure!(file[0] == card[0][2 * second..4 * second], "{} frames", file[0].len());
    let (_, errors) =
        tool::run("ffmpeg", &["-v", "warning", "-i", &url("mp4")?, "-f", "null", "-"], PATIENCE)
            .await?;
    ensure!(errors.is_empty(), "{errors}");
    for (start_ms, duration_ms) in [(1, 1_000), (start_ms, 0), (start_ms, 3_600_001)] {
        let wanted = json!({"start_unix_ms": start_ms, "duration_ms": duration_ms});
        ensure!(
            http::post(ready.admin, &format!("{ROOM}/{path}"), &wanted).await?.status == 422,
            "{wanted}"
        );
    }
    node.kill().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs ffmpeg"]
async fn recordings_have_the_access_rules_of_live() -> Result<()> {
    let data = tempfile::tempdir()?;
    let (node, ready) = dev(data.path(), &["auth.allow_guests=false", SECRET]).await?;
    Push::start(ready.rtmp, 2).await?.finish().await?;
    let (edge, recorded) = (ready.http[0], recording(ready.admin, 1).await?);
    let (own, other) = (token(&ready, "live/a").await?, token(&ready, "live/b").await?);
    let replay = format!("replay/{}", recorded["broadcast"]);
    let clip = format!("clips/{}-{}-500", recorded["broadcast"], recorded["start_unix_ms"]);
    let files = format!(
        "cover.jpg dvr.m3u8 replays.json recording.json {replay}.m3u8 {replay}.json {clip}.m3u8 {clip}.mp4"
    );
    for file in files.split(' ') {
        found(edge, &format!("/live/a/{file}{own}")).await?;
        for query in ["", &other] {
            ensure!(
                http::get(edge, &format!("/live/a/{file}{query}")).await?.status == 401,
                "{file}"
            );
        }
    }
    let playlist = format!("/live/a/{replay}.m3u8{own}");
    ensure!(!frames(&format!("http://{edge}{playlist}")).await?[0].is_empty());
    post(&ready, "push/forbid", json!({})).await?;
    answers(edge, &playlist, 404).await?;
    node.kill().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn only_selected_rooms_are_recorded() -> Result<()> {
    let data = tempfile::tempdir()?;
    let settings = ["record.mode=selected", "record.apps=shop", "record.app_retention=shop=2d"];
    let (node, ready) = dev(data.path(), &settings).await?;
    let off =
        http::put(ready.admin, "/api/v1/rooms/shop/off/recording", &json!({"enabled": false}))
            .await?;
    ensure!(
        off.text() == r#"{"enabled":false,"retention_s":172800,"visibility":"public"}"#,
        "{}",
        off.text()
    );
    for (app, name) in [("shop", "off"), ("live", "b"), ("live", "a"), ("shop", "on")] {
        keep_pushing(Publisher::connect(ready.rtmp, app, name).await?);
    }
    metric(ready.admin, "tidewater_record_rooms", |rooms| rooms >= 2.0).await?;
    command(&ready, &["recording", "settings", "live/a", "--enabled", "true"]).await?;
    let listed = eventually("two recordings", async || {
        json(ready.admin, "/api/v1/recordings?limit=1")
            .await
            .ok()
            .filter(|page| page["next"].is_string())
    });
    let first = listed.await?;
    let rest =
        json(ready.admin, &format!("/api/v1/recordings?after={}", text(&first, "next")?)).await?;
    ensure!(text(&first, "next")?.starts_with("live/a/"), "{first}");
    ensure!(
        rest["recordings"].as_array().context("list")?.iter().all(|one| one["room"] == "shop/on"),
        "{rest}"
    );
    command(&ready, &["recording", "settings", "live/a", "--reset"]).await?;
    metric(ready.admin, "tidewater_record_rooms", |rooms| rooms == 2.0).await?;
    node.kill().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn legal_hold_defers_deletion() -> Result<()> {
    let data = tempfile::tempdir()?;
    let (node, ready) = dev(data.path(), &["record.sweep_interval=1s"]).await?;
    Push::start(ready.rtmp, 2).await?.finish().await?;
    let recorded = recording(ready.admin, 1).await?;
    let broadcast = recorded["broadcast"].to_string();
    let run = async |args: &[&str]| {
        command(&ready, &[&["recording"], args, &["live/a", &broadcast]].concat()).await
    };
    ensure!(run(&["delete"]).await?.2.contains("has not ended"));
    post(&ready, "push/stop", json!({})).await?;
    ensure!(run(&["hold", "--json"]).await?.1.contains(r#""hold":true"#));
    command(&ready, &["recording", "settings", "live/a", "--retention", "1s"]).await?;
    ensure!(run(&["delete"]).await?.2.contains("legal hold"));
    metric(ready.admin, "tidewater_record_stored_bytes", |bytes| bytes > 0.0).await?;
    found(ready.http[0], text(&recorded, "playlist")?).await?;
    run(&["hold", "--release"]).await?;
    answers(ready.http[0], text(&recorded, "playlist")?, 404).await?;
    node.kill().await
}
