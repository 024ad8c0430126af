//! Back-ends and moderators that follow the manual of one release, under each value of `compat.release`.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use testkit::member::{Closed, Member};
use testkit::process::{Ready, Tidewater};
use testkit::publisher::Publisher;
use testkit::{http, json_server};
use tokio::sync::mpsc;
use tokio_util::task::AbortOnDropHandle;

const ROOM: &str = "live/a";

/// `dev` with a stream and a back-end.
struct Shop {
    ready: Ready,
    webhooks: mpsc::Receiver<(String, Value)>,
    _push: AbortOnDropHandle<Result<()>>,
    _node: Tidewater,
    _data: tempfile::TempDir,
}

impl Shop {
    async fn start(
        release: &str,
        settings: &[&str],
        back_end: impl FnMut(&Value) -> (u16, &'static str) + Send + 'static,
    ) -> Result<Self> {
        let (data, (address, webhooks)) =
            (tempfile::tempdir()?, json_server::start(back_end).await?);
        let common = [
            &format!("compat.release={release}"),
            &format!("hooks.url=http://{address}/"),
            "hooks.secret=between Tidewater and the back-end",
            "hooks.allow_private=true",
            "hooks.review_timeout=5s",
            "auth.token_secret=a secret of thirty-two bytes, here",
        ];
        let arguments = Vec::from_iter(common.iter().chain(settings).flat_map(|it| ["--set", it]));
        let (node, ready) = Tidewater::dev(data.path(), &arguments).await?;
        let mut publisher = Publisher::connect(ready.rtmp, "live", "a").await?;
        let push =
            tokio::spawn(async move { publisher.send(Duration::from_secs(600)).await.map(drop) });
        http::json_when(ready.admin, "/api/v1/rooms/live/a", |room| room["state"] == "live")
            .await?;
        Ok(Self { ready, webhooks, _push: AbortOnDropHandle::new(push), _node: node, _data: data })
    }

    fn edge(&self) -> SocketAddr {
        self.ready.http[0]
    }

    async fn token(&self, user: &str, role: &str) -> Result<String> {
        let body = json!({"user": user, "role": role});
        let response = http::put(self.ready.admin, "/api/v1/rooms/live/a", &body).await?;
        let room: Value = serde_json::from_slice(&response.body)?;
        Ok(room["token"].as_str().context("a token")?.to_owned())
    }

    /// Whether the chat admits the holder of `token`.
    async fn admits(&self, token: &str) -> Result<bool> {
        match Member::with_token(self.edge(), ROOM, token).await {
            Ok(_) => Ok(true),
            Err(error) if matches!(error.downcast_ref(), Some(Closed(4005, _))) => Ok(false),
            Err(error) => Err(error),
        }
    }

    async fn playlist(&self, query: &str) -> Result<u16> {
        Ok(http::get(self.edge(), &format!("/live/a.m3u8?{query}")).await?.status)
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn srs_back_end_checks_a_signature_in_the_playback_url() -> Result<()> {
    for (release, stranger_chats, viewer_chats) in
        [("0.1", true, true), ("0.2", false, false), ("auto", false, true)]
    {
        let back_end = |event: &Value| {
            let is_paid = event["param"].as_str().is_some_and(|query| query.contains("sign=paid"));
            (200, if is_paid { "0" } else { "1" })
        };
        let shop =
            Shop::start(release, &["hooks.format=srs", "hooks.events=on_play"], back_end).await?;
        ensure!(
            shop.admits(&shop.token("eve", "member").await?).await? == stranger_chats,
            "{release}"
        );
        ensure!(shop.playlist("sign=paid").await? == 200, "{release}");
        ensure!(
            shop.admits(&shop.token("ann", "member").await?).await? == viewer_chats,
            "{release}"
        );
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn back_end_spends_a_ticket_for_each_on_play() -> Result<()> {
    for (release, status, protocols) in
        [("0.1", 200, &["hls"][..]), ("0.2", 403, &["chat", "hls"]), ("auto", 200, &["chat"])]
    {
        let mut tickets = 1;
        let back_end = move |_: &Value| {
            tickets -= 1;
            (if tickets < 0 { 403 } else { 200 }, "")
        };
        let settings = ["hooks.events=on_play", "auth.allow_guests=false"];
        let mut shop = Shop::start(release, &settings, back_end).await?;
        let token = shop.token("ann", "member").await?;
        ensure!(shop.admits(&token).await?, "{release}");
        ensure!(shop.playlist(&format!("token={token}")).await? == status, "{release}");
        for protocol in protocols {
            let (_, event) = shop.webhooks.recv().await.context("on_play")?;
            ensure!(event["protocol"] == *protocol, "{release}: {event}");
        }
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn moderator_changes_what_the_back_end_has_prepared() -> Result<()> {
    let shop = Shop::start("auto", &["hooks.events=on_report"], |_| (200, "")).await?;
    let join = async |user, role| {
        Member::with_token(shop.edge(), ROOM, &shop.token(user, role).await?).await
    };
    let (_host, mut moderator) = (join("hal", "host").await?, join("max", "mod").await?);
    let mut muted = join("ann", "member").await?;
    let steps = [
        (json!({"action": "pin", "text": "Welcome!"}), json!({"a": "pin", "v": "Q&A starts now"})),
        (json!({"action": "mode", "slow_s": 5}), json!({"a": "mode", "mode": {}})),
        (
            json!({"action": "set", "key": "goal", "value": "1"}),
            json!({"a": "set", "k": "goal", "v": "2"}),
        ),
        (
            json!({"action": "mute", "user": "ann", "seconds": 600}),
            json!({"a": "pardon", "uid": "ann"}),
        ),
    ];
    let mut number = 0;
    let mut moderate = async |mut frame: Value| {
        number += 1;
        (frame["t"], frame["c"]) = ("mod".into(), number.to_string().into());
        // Moderators are limited to ten actions a second.
        tokio::time::sleep(Duration::from_millis(100)).await;
        let response = moderator.ask(&frame).await?;
        anyhow::Ok(response["code"].as_str().unwrap_or("ok").to_owned())
    };
    for (by_api, by_moderator) in &steps {
        let prepared =
            http::post(shop.ready.admin, "/api/v1/rooms/live/a/moderation", by_api).await?;
        ensure!(prepared.status == 204, "{prepared:?}");
        ensure!(moderate(by_moderator.clone()).await? == "forbidden", "{by_moderator}");
    }

    let admin = format!("http://{}", shop.ready.admin);
    let set = ["cluster", "config", "set", "compat.release=0.1", "--api-url", &admin];
    ensure!(Tidewater::command(&set).await?.0 == Some(0));
    http::json_when(shop.ready.admin, "/api/v1/cluster/upgrade", |it| {
        it["compat_release"] == "0.1"
    })
    .await?;
    for (_, by_moderator) in steps {
        ensure!(moderate(by_moderator.clone()).await? == "ok", "{by_moderator}");
    }
    ensure!(moderate(json!({"a": "mute", "uid": "hal"})).await? == "forbidden");
    ensure!(muted.say("1", "thanks").await?["t"] == "ok");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn back_end_leaves_every_message_to_moderators() -> Result<()> {
    for (release, gift_code, is_name_shown) in
        [("0.1", None, true), ("0.2", Some("filtered"), false)]
    {
        let hold = |_: &Value| (200, r#"{"hold":true}"#);
        let shop = Shop::start(release, &["hooks.events=on_message_review"], hold).await?;
        let hello = json!({"t": "hello", "v": 1, "room": ROOM, "guest": "a guest's own secret", "n": "Mei"});
        let mut guest = Member::greet(Member::open(shop.edge()).await?, &hello).await?;
        ensure!(guest.say("1", "hello").await?["t"] == "held", "{release}");
        let gift = guest.ask(&json!({"t": "gift", "c": "2", "g": "rose", "n": 1})).await?;
        ensure!(gift["code"].as_str() == gift_code, "{release}: {gift}");
        let chat = http::json_when(shop.ready.admin, "/api/v1/rooms/live/a/members", |chat| {
            chat["users"].as_array().is_some_and(|users| !users.is_empty())
        })
        .await?;
        ensure!(chat["users"].to_string().contains("Mei") == is_name_shown, "{release}: {chat}");
    }
    Ok(())
}
