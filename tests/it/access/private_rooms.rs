//! Public and private rooms in one cluster, closed rooms, and the application's decision on all of a room.

use anyhow::{Context, Result, ensure};
use auth::TxKeys;
use serde_json::{Value, json};
use testkit::member::{Closed, Member};
use testkit::process::Tidewater;
use testkit::{http, json_server};

use super::{ends, last_segment, publish, responds, set_visibility, token};
use crate::chat::members::{SECRET, refused};
use crate::fixtures::places::lay_out;

const GUEST: &str = "a guest's own secret";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn rules_reach_running_sessions_and_survive_restarts() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let [o1, e1] = &lay_out(dir.path(), ["o1", "e1"]).await?;
    for place in [o1, e1] {
        place.set("auth", &format!("token_secret = \"{SECRET}\"\ntx_play_key = \"key\""))?;
    }
    let (origin, edge_node) = tokio::try_join!(o1.start(), e1.start())?;
    let (admin, edge) = (o1.at(8081), e1.at(8080));
    for (app, name) in [("paid", "c"), ("paid", "trailer"), ("free", "c")] {
        publish(o1.at(1935), app, name).await?;
        responds(edge, &format!("/{app}/{name}.m3u8"), 200).await?;
    }
    let paying = token(admin, "ann", json!({})).await?;
    let (_, guest_stream) = http::open(edge, "GET /paid/c.flv", &[], "").await?;
    let mut paid_stream =
        testkit::flv::Viewer::connect(edge, &format!("/paid/c.flv?token={paying}")).await?;
    let guest = Member::join(edge, "paid/c", GUEST, None).await?;
    let mut ann = Member::with_token(edge, "paid/c", &paying).await?;

    o1.json(&["room", "visibility", "paid/trailer", "public"]).await?;
    o1.json(&["room", "visibility", "paid/*", "private"]).await?;
    ends(guest_stream).await?;
    let Closed(code, why) = guest.closed().await?;
    ensure!(code == 4003 && why.contains("a token is required"), "{code} {why}");
    let frames = paid_stream.seen().video + 90;
    ensure!(!paid_stream.watch(|seen| seen.video > frames).await?.ended);
    ensure!(ann.say("1", "still here").await?["t"] == "ok");
    let rules =
        json!([{"room": "paid/*", "public": false}, {"room": "paid/trailer", "public": true}]);
    ensure!(o1.json(&["room", "visibility"]).await? == rules);
    ensure!(o1.json(&["token", "revoked"]).await? == json!([]), "rules are no revocations");

    edge_node.kill().await?;
    let edge_node = e1.start().await?;
    let keys = TxKeys { primary: "key".to_owned(), backup: None, grace_s: 0 };
    let signed = |name| format!("/paid/c.m3u8?{}", keys.sign_name(name, u32::MAX.into()));
    for (path, status) in [("/paid/c.m3u8", 401), (&signed("c"), 401), (&signed("free/c"), 401)] {
        ensure!(http::get(edge, path).await?.status == status, "{path}");
    }
    for path in ["/paid/trailer.m3u8", "/free/c.m3u8?token=expired", &signed("paid/c")] {
        responds(edge, path, 200).await?;
    }
    let list = http::request(edge, "GET", "/", &[("accept", "application/json")]).await?.text();
    ensure!(list.contains("paid/trailer") && !list.contains("paid/c"), "{list}");
    let opened =
        http::put(admin, "/api/v1/rooms/paid/c", &json!({"user": "bob", "level": 3})).await?;
    let opened: Value = serde_json::from_slice(&opened.body)?;
    for kind in ["play", "play_tx"] {
        let url = opened[kind]["hls"].as_str().and_then(|url| url.split_once(":8080"));
        responds(edge, url.with_context(|| opened.to_string())?.1, 200).await?;
    }

    o1.json(&["room", "visibility", "paid/*", "default"]).await?;
    responds(edge, "/paid/c.m3u8", 200).await?;
    tokio::try_join!(origin.kill(), edge_node.kill()).map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn closed_room_takes_no_chat_or_gifts() -> Result<()> {
    let data = tempfile::tempdir()?;
    let (node, ready) =
        Tidewater::dev(data.path(), &["--set", &format!("auth.token_secret={SECRET}")]).await?;
    let (admin, edge) = (ready.admin, ready.http[0]);
    set_visibility(admin, "paid/c", false).await?;
    let token = token(admin, "ann", json!({})).await?;
    let mut ann = Member::with_token(edge, "paid/c", &token).await?;
    let forbid = async |body| http::post(admin, "/api/v1/rooms/paid/c/push/forbid", &body).await;

    forbid(json!({})).await?;
    ensure!(ann.say("1", "only the stream is forbidden").await?["t"] == "ok");
    forbid(json!({"close_chat": true})).await?;
    ensure!(ann.closed().await?.0 == 4004);
    ensure!(
        forbid(json!({"reason": "a new reason"})).await?.text().contains("\"close_chat\":true")
    );
    let hello = json!({"t": "hello", "v": 1, "room": "paid/c", "token": token});
    ensure!(refused(edge, &hello).await?.0 == 4004);
    let gift =
        json!({"t": "gift", "c": "2", "g": "rose", "n": 1, "token": token, "u": {"id": "ann"}});
    ensure!(http::post(edge, "/sse/paid/c", &gift).await?.status == 404);
    let gift = json!({"t": "gift", "c": "3", "g": "rose", "n": 1, "u": {"id": "ann"}});
    let sold = http::post(admin, "/api/v1/rooms/paid/c/messages", &gift).await?;
    ensure!(sold.status == 409, "{}", sold.text());

    http::post(admin, "/api/v1/rooms/paid/c/push/resume", &json!({})).await?;
    testkit::eventually("reopened", async || Member::with_token(edge, "paid/c", &token).await.ok())
        .await?;
    ensure!(Member::join(edge, "paid/c", GUEST, None).await.is_err(), "it is still private");
    node.kill().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn back_end_decides_where_guests_are_allowed() -> Result<()> {
    for (format, allowed) in [("tidewater", ""), ("srs", "0")] {
        let decide = move |event: &Value| {
            let has_ticket =
                event["param"].as_str().is_some_and(|query| query.contains("ticket=7"));
            if event["user"] == "ann" || has_ticket { (200, allowed) } else { (403, "") }
        };
        let (backend, mut events) = json_server::start(decide).await?;
        tokio::spawn(async move { while events.recv().await.is_some() {} });
        let data = tempfile::tempdir()?;
        let settings = format!(
            "auth.token_secret={SECRET};hooks.url=http://{backend}/;hooks.allow_private=true;hooks.events=on_play;\
             hooks.format={format}"
        );
        let args = Vec::from_iter(
            settings.split(';').flat_map(|it| ["--set", it]).chain(["--edges", "2"]),
        );
        let (node, ready) = Tidewater::dev(data.path(), &args).await?;
        publish(ready.rtmp, "paid", "c").await?;
        let token = token(ready.admin, "ann", json!({})).await?;
        let query = if format == "srs" { "ticket=7".to_owned() } else { format!("token={token}") };

        let playlist = responds(ready.http[0], &format!("/paid/c/main.m3u8?{query}"), 200).await?;
        let segment = format!("/paid/c/{}", last_segment(&playlist)?);
        let bare = segment.strip_suffix(&format!("?{query}")).context(playlist.clone())?;
        for &edge in &ready.http {
            let stranger =
                http::request(edge, "GET", bare, &[("user-agent", "another player")]).await?;
            ensure!(stranger.status == 403, "{format}: {stranger:?}");
            ensure!(http::get(edge, &segment).await?.status == 200, "{format}");
        }
        node.kill().await?;
    }
    Ok(())
}
