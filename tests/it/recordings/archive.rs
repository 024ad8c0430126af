//! The archive as operators use it: visibility, search, holds, completeness, erasure and the catalog.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use testkit::process::Tidewater;
use testkit::publisher::Publisher;
use testkit::{PATIENCE, eventually, http, json_server, present};

use super::minio::{Kind, Minio};
use super::{Push, SECRET, answers, dev, found, json, metric, recording, text, token, uris};
use crate::api::backend::command;
use crate::fixtures::crowd::keep_pushing;
use crate::fixtures::places::lay_out;

const ROOM: &str = "/api/v1/rooms/live/a";

/// Stops the push to `live/a`, and returns its recording once that has been judged.
pub(super) async fn close(admin: SocketAddr) -> Result<Value> {
    let path = format!("{ROOM}/recordings/{}", recording(admin, 1).await?["broadcast"]);
    http::request(admin, "POST", &format!("{ROOM}/push/stop"), &[]).await?;
    let is_closed = |one: &Value| one["state"] != "recording";
    match http::json_when(admin, &path, is_closed).await {
        Err(_) => http::json_when(admin, &path, is_closed).await,
        closed => closed,
    }
}

async fn count(admin: SocketAddr, query: &str) -> Result<usize> {
    let page = json(admin, &format!("/api/v1/recordings?{query}")).await?;
    Ok(page["recordings"].as_array().context("a list")?.len())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn recording_takes_the_title_of_its_room() -> Result<()> {
    let data = tempfile::tempdir()?;
    let (node, ready) = dev(data.path(), &[]).await?;
    let admin = format!("admin.listen={}", ready.admin);
    Tidewater::command(&["room", "set", "live/a", "title", " Algebra, lesson 4", "--set", &admin])
        .await?;
    Push::start(ready.rtmp, 2).await?.finish().await?;
    let has_title = |page: &Value| page["recordings"][0]["title"] == "Algebra, lesson 4";
    http::json_when(ready.admin, "/api/v1/recordings?title=algebra", has_title).await?;
    node.kill().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn private_recording_is_for_staff_only() -> Result<()> {
    let data = tempfile::tempdir()?;
    let (node, ready) = dev(data.path(), &[SECRET, "room.publish_grace=1s"]).await?;
    Push::start(ready.rtmp, 4).await?.finish().await?;
    let recorded = close(ready.admin).await?;
    ensure!(recorded["state"] == "ready" && recorded["gaps"] == 0, "{recorded}");
    node.terminate().await?;
    // Without the live window.
    let (node, ready) = dev(data.path(), &[SECRET]).await?;
    let (edge, broadcast) = (ready.http[1], recorded["broadcast"].to_string());
    let segment =
        uris(&found(edge, text(&recorded, "playlist")?).await?.text())[0].replace("../", "");
    let clip = format!("clips/{broadcast}-{}-500", recorded["start_unix_ms"]);
    let replays = ["m3u8", "json", "mp4", "jpg"].map(|kind| format!("replay/{broadcast}.{kind}"));
    let files = [&replays[..], &[segment, format!("{clip}.m3u8"), format!("{clip}.mp4")]].concat();
    let wanted = json!({"room": "live/*", "role": "member", "user": "s", "caps": ["archive"], "expires_unix_s": cluster::unix_ms() / 1000 + 3600});
    let staff: Value =
        serde_json::from_slice(&http::post(ready.admin, "/api/v1/tokens", &wanted).await?.body)?;
    let (staff, member) =
        (format!("?token={}", text(&staff, "token")?), token(&ready, "live/a").await?);

    let set = ["recording", "set", "live/a", &broadcast];
    let steps: [(&[&str], bool); 4] = [
        (&["cluster", "config", "set", "record.app_visibility=live=private"], false),
        (&["recording", "settings", "live/a", "--visibility", "public"], true),
        (
            &[
                &set[..],
                &["--visibility", "private", "--title", "Spring 春 Sale", "--reason", "a & b"],
            ]
            .concat(),
            false,
        ),
        (&[&set[..], &["--visibility", "inherit"]].concat(), true),
    ];
    for (step, is_public) in steps {
        let (status, _, errors) = command(&ready, step).await?;
        ensure!(status == Some(0), "{step:?}: {errors}");
        for file in &files {
            for query in ["", &member] {
                answers(edge, &format!("/live/a/{file}{query}"), if is_public { 200 } else { 404 })
                    .await?;
            }
            let response = found(edge, &format!("/live/a/{file}{staff}")).await?;
            ensure!(is_public || response.header("cache-control").contains("private"), "{file}");
        }
        let playlist = found(edge, &format!("/live/a/{}{staff}", replays[0])).await?.text();
        ensure!(uris(&playlist).iter().all(|uri| uri.ends_with(&staff)), "{playlist}");
        for (query, is_listed) in [("", is_public), (&staff, true)] {
            let list = json(edge, &format!("/live/a/replays.json{query}")).await?;
            ensure!(list["replays"][0].is_object() == is_listed, "{step:?}: {list}");
        }
    }
    for (query, expected) in [
        ("title=SPRING", 1),
        ("title=%E6%98%A5", 1),
        ("title=%25", 0),
        ("since=1h", 1),
        ("until=1h", 0),
        ("hold=true", 0),
    ] {
        ensure!(count(ready.admin, query).await? == expected, "{query}");
    }
    let (_, audit, _) = command(&ready, &["recording", "audit", "live/a", &broadcast]).await?;
    ensure!(audit.lines().count() == 3 && audit.contains("a & b"), "{audit}");
    ensure!(command(&ready, &["recording", "audit"]).await?.1.contains("live=private"));
    node.kill().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn hold_keeps_chat_from_an_erasure() -> Result<()> {
    let data = tempfile::tempdir()?;
    let (node, ready) = dev(data.path(), &[]).await?;
    let push = Push::start(ready.rtmp, 0).await?;
    let broadcast = recording(ready.admin, 1).await?["broadcast"].to_string();
    let (_, held, _) =
        command(&ready, &["recording", "hold", "live/a", &broadcast, "--reason", "case 7"]).await?;
    ensure!(held.contains("by local: case 7"), "{held}");
    for item in [
        json!({"t": "chat", "c": "1", "u": {"id": "ann"}, "x": "hi"}),
        json!({"t": "app", "c": "2", "k": "product", "d": {"sku": 7}}),
    ] {
        let sent = http::post(ready.admin, &format!("{ROOM}/messages"), &item).await?;
        ensure!(sent.status < 300, "{}", sent.text());
    }
    http::json_when(ready.admin, "/api/v1/events?room=live/a", |page| {
        page.to_string().contains("sku")
    })
    .await?;
    ensure!(http::request(ready.admin, "DELETE", "/api/v1/users/ann", &[]).await?.status == 204);
    tokio::time::sleep(Duration::from_secs(1)).await;
    push.finish().await?;
    close(ready.admin).await?;
    let path = format!("/live/a/replay/{broadcast}.json");
    let chat = json(ready.http[0], &path).await?;
    ensure!(chat["messages"][0]["text"] == "hi" && chat["events"][0]["d"]["sku"] == 7, "{chat}");
    let preview = ["recording", "settings", "live/a", "--retention", "1s", "--dry-run", "--json"];
    ensure!(command(&ready, &preview).await?.1.contains(r#""recordings":0"#));

    command(&ready, &["recording", "hold", "live/a", &broadcast, "--release"]).await?;
    http::json_when(ready.http[0], &path, |chat| chat["messages"] == json!([])).await?;
    eventually("the preview has it", async || {
        command(&ready, &preview).await.ok().filter(|it| it.1.contains(r#""recordings":1"#))
    })
    .await?;
    ensure!(json(ready.admin, &format!("{ROOM}/recording")).await?["retention_s"] == 30 * 86_400);
    node.kill().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn time_that_was_switched_off_is_left_out() -> Result<()> {
    let data = tempfile::tempdir()?;
    let (node, ready) = dev(data.path(), &[]).await?;
    let push = Push::start(ready.rtmp, 0).await?;
    recording(ready.admin, 1).await?;
    let mut times_ms = Vec::new();
    for enabled in [false, true] {
        http::put(ready.admin, &format!("{ROOM}/recording"), &json!({ "enabled": enabled }))
            .await?;
        times_ms.push(cluster::unix_ms());
        tokio::time::sleep(Duration::from_secs(6)).await;
    }
    push.finish().await?;
    let recorded = close(ready.admin).await?;
    let [range] = &recorded["missing"].as_array().context("ranges")?[..] else {
        anyhow::bail!("{recorded}")
    };
    ensure!(recorded["state"] == "ready" && range["reason"] == "off", "{recorded}");
    ensure!(
        range["start_unix_ms"].as_u64().is_some_and(|ms| ms < times_ms[0] + 2_000),
        "{times_ms:?}: {recorded}"
    );
    ensure!(range["end_unix_ms"].as_u64() > Some(times_ms[1] - 1_000), "{times_ms:?}: {recorded}");
    node.kill().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn time_without_a_recorder_is_reported() -> Result<()> {
    let (backend, mut webhooks) = json_server::start(|_| (200, "")).await?;
    let dir = tempfile::tempdir()?;
    let [origin, edge] = lay_out(dir.path(), ["o1", "e1"]).await?;
    for place in [&origin, &edge] {
        let more = format!(
            "[record]\nstore = \"file:store\"\nmin_free = \"1MiB\"\n[hls]\nwindow_time = \"20s\"\n\
             [hooks]\nurl = \"http://{backend}/\"\nallow_private = true\nevents = [\"on_recording\"]\n"
        );
        place.append(&more)?;
    }
    let ((_origin, recorder), admin) =
        (tokio::try_join!(origin.start(), edge.start())?, origin.at(8081));
    http::json_when(admin, "/api/v1/recordings/catalog", |catalog| catalog["complete"] == true)
        .await?;
    recorder.kill().await?;

    let (started_ms, push) = (cluster::unix_ms(), Push::start(origin.at(1935), 0).await?);
    let mut short = Publisher::connect(origin.at(1935), "live", "b").await?;
    short.send(Duration::from_secs(6)).await?;
    // A recorder that returns would find all of it in the live window.
    http::post(admin, "/api/v1/rooms/live/b/push/forbid", &json!({})).await?;
    http::put(admin, "/api/v1/rooms/live/off/recording", &json!({"enabled": false})).await?;
    keep_pushing(Publisher::connect(origin.at(1935), "live", "off").await?);
    tokio::time::sleep(Duration::from_secs(35)).await;
    metric(admin, "tidewater_record_unrecorded_rooms", |rooms| rooms == 1.0).await?;
    ensure!(
        found(admin, "/api/v1/cluster")
            .await?
            .text()
            .contains("not being recorded, such as live/a")
    );

    let _recorder = edge.start().await?;
    metric(admin, "tidewater_record_unrecorded_rooms", |rooms| rooms == 0.0).await?;
    push.finish().await?;
    let recorded = close(admin).await?;
    let lost = &recorded["missing"][0];
    ensure!(
        recorded["gaps"] == 1
            && lost["reason"] == "lost"
            && lost["end_unix_ms"] == *present(&recorded["start_unix_ms"])?,
        "{recorded}"
    );
    ensure!(
        lost["start_unix_ms"].as_u64().context("start")?.abs_diff(started_ms) < 3_000,
        "{recorded}"
    );
    let mut rooms = Vec::new();
    while rooms.len() < 2 {
        let (_, event) =
            tokio::time::timeout(PATIENCE, webhooks.recv()).await?.context("a webhook")?;
        ensure!(event["detail"]["state"] == "incomplete", "{event}");
        rooms.push(text(&event, "room")?.to_owned());
    }
    rooms.sort();
    ensure!(rooms == ["live/a", "live/b"]);
    ensure!((count(admin, "incomplete=true").await?, count(admin, "").await?) == (2, 1));
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs an S3 server"]
async fn erasure_removes_versions_or_reports_their_lock() -> Result<()> {
    let minio = Minio::start().await?;
    for (bucket, kind, status) in
        [("versioned", Kind::Versioned, 204), ("locked", Kind::Locked, 202)]
    {
        minio.create(bucket, kind).await?;
        let (data, settings) = (tempfile::tempdir()?, minio.settings(bucket));
        let (node, ready) = dev(data.path(), &settings.each_ref().map(String::as_str)).await?;
        Push::start(ready.rtmp, 3).await?.finish().await?;
        let path = format!("{ROOM}/recordings/{}", close(ready.admin).await?["broadcast"]);
        let packs = async || {
            let versions = minio.versions(bucket).await?.into_iter();
            anyhow::Ok(Vec::from_iter(
                versions.filter(|it| it.key.ends_with(".pack") && !it.is_delete_marker),
            ))
        };
        let is_drained = |metrics: &str| {
            metrics
                .lines()
                .filter(|it| it.starts_with("tidewater_record_spool_bytes"))
                .all(|it| it.ends_with(" 0"))
        };
        eventually("both spools are empty", async || {
            is_drained(&found(ready.admin, "/metrics").await.ok()?.text()).then_some(())
        })
        .await?;
        let stored = packs().await?;
        ensure!(
            !stored.is_empty() && stored.iter().all(|pack| pack.is_latest),
            "uploaded twice: {stored:?}"
        );
        let erased = http::request(ready.admin, "DELETE", &path, &[]).await?;
        ensure!(erased.status == status, "{}", erased.text());
        ensure!(packs().await?.len() == if kind == Kind::Locked { stored.len() } else { 0 });
        answers(ready.admin, &path, 404).await?;
        node.kill().await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn archive_outlives_its_cluster() -> Result<()> {
    let store = tempfile::tempdir()?;
    let setting = format!("record.store=file:{}", store.path().display());
    let mut broadcasts = Vec::new();
    for run in 1..=2 {
        let data = tempfile::tempdir()?;
        let (node, ready) = dev(data.path(), &[&setting]).await?;
        Push::start(ready.rtmp, 2).await?.finish().await?;
        http::json_when(ready.admin, "/api/v1/recordings/catalog", |catalog| {
            catalog["complete"] == true
        })
        .await?;
        eventually("a recording for each run", async || {
            (count(ready.admin, "").await.ok()? == run).then_some(())
        })
        .await?;
        broadcasts.push(close(ready.admin).await?["broadcast"].to_string());
        command(&ready, &["recording", "hold", "live/a", &broadcasts[run - 1]]).await?;
        ensure!(count(ready.admin, "hold=true").await? == run);
        found(ready.http[0], &format!("/live/a/replay/{}.mp4", broadcasts[0])).await?;
        if run == 2 {
            std::fs::remove_dir_all(store.path().join("tidewater-v1/live/a").join(&broadcasts[0]))?;
            ensure!(command(&ready, &["recording", "reindex"]).await?.0 == Some(0));
            ensure!(count(ready.admin, "").await? == 1);
        }
        node.kill().await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn push_after_a_restore_is_a_new_recording() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let [origin, edge] = lay_out(dir.path(), ["o1", "e1"]).await?;
    for place in [&origin, &edge] {
        let more = "[record]\nstore = \"file:store\"\nmin_free = \"1MiB\"\n";
        place.append(more)?;
    }
    let ((node, _edge), admin) = (tokio::try_join!(origin.start(), edge.start())?, origin.at(8081));
    let push = Push::start(origin.at(1935), 2).await?;
    let (backup, config) =
        (dir.path().join("backup").display().to_string(), origin.config.display().to_string());
    origin.json(&["cluster", "backup", &backup]).await?;
    push.finish().await?;
    let first = close(admin).await?;
    node.kill().await?;
    std::fs::remove_file(origin.data().join("control.redb"))?;
    let (status, _, errors) =
        Tidewater::command(&["cluster", "restore", &backup, "--config", &config]).await?;
    ensure!(status == Some(0), "{errors}");
    let _node = origin.start().await?;
    let _push = Push::start(origin.at(1935), 0).await?;
    let list =
        http::json_when(admin, "/api/v1/recordings", |list| list["recordings"][1].is_object())
            .await?;
    ensure!(list["recordings"][1] == first, "{first}: {list}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn catalog_of_a_restored_ledger_is_rebuilt() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let [origin, edge] = lay_out(dir.path(), ["o1", "e1"]).await?;
    for place in [&origin, &edge] {
        let more =
            "[record]\nstore = \"file:store\"\nmin_free = \"1MiB\"\nsweep_interval = \"1s\"\n";
        place.append(more)?;
    }
    let (_nodes, admin) = (tokio::try_join!(origin.start(), edge.start())?, origin.at(8081));
    let is_complete = |catalog: &Value| catalog["complete"] == true;
    http::json_when(admin, "/api/v1/recordings/catalog", is_complete).await?;
    let (backup, config) =
        (dir.path().join("backup").display().to_string(), origin.config.display().to_string());
    let (status, _, errors) =
        Tidewater::command(&["events", "backup", "--config", &config, &backup]).await?;
    ensure!(status == Some(0), "{errors}");

    Push::start(origin.at(1935), 2).await?.finish().await?;
    let broadcast = close(admin).await?["broadcast"].to_string();
    // The sweeper visits a new entry of the journal, which would restore the row without a rebuild.
    let sequence = || std::fs::read(dir.path().join("store/tidewater-v1/_catalog.json")).ok();
    let before = sequence();
    let held = origin.json(&["recording", "hold", "live/a", &broadcast]).await?;
    eventually("the journal is read", async || (sequence() != before).then_some(())).await?;

    origin.json(&["cluster", "ledger", "restore", &backup, "--accept-loss"]).await?;
    eventually("the catalog has the held recording", async || {
        // An incomplete catalog is not used for lists.
        let catalog = json(admin, "/api/v1/recordings/catalog").await.ok()?;
        let list = json(admin, "/api/v1/recordings?hold=true").await.ok()?;
        (is_complete(&catalog) && list["recordings"][0] == held).then_some(())
    })
    .await
}
