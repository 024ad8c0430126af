//! The examples in `docs/examples` do what the pages about them say, against a real node.

use std::net::SocketAddr;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use testkit::member::Member;
use testkit::process::{Ready, Tidewater};
use testkit::publisher::{Publisher, Refused};
use testkit::{eventually, flv, http, present, tool};
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::{Child, Command};

const HOOK_SECRET: &str = "between Tidewater and the back-end";
const SHOP_KEY: &str = "the shop signs its orders with this key";
const TOKEN_SECRET: &str = "a secret of thirty-two bytes, here";

/// The example's back-end as a process.
struct Backend {
    _process: Child,
    address: SocketAddr,
}

impl Backend {
    async fn start(address: SocketAddr, ready: &Ready) -> Result<Self> {
        let server =
            Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/examples/backend/server.mjs");
        let mut process = Command::new("node")
            .arg(server)
            .env("HOST", address.ip().to_string())
            .env("PORT", address.port().to_string())
            .env("TIDEWATER_API", format!("http://{}", ready.admin))
            .env("HOOK_SECRET", HOOK_SECRET)
            .env("SHOP_KEY", SHOP_KEY)
            .env("SESSION_KEY", "of the app alone")
            .stdout(Stdio::piped())
            .kill_on_drop(true)
            .spawn()
            .context("node is needed: nodejs.org")?;
        let stdout = process.stdout.take().context("stdout is piped")?;
        let mut lines = BufReader::new(stdout).lines();
        let line = tokio::time::timeout(testkit::PATIENCE, lines.next_line()).await??;
        ensure!(line.as_deref().is_some_and(|line| line.contains("listening")), "{line:?}");
        Ok(Self { _process: process, address })
    }

    async fn ask(&self, path: &str, session: &str, body: &Value) -> Result<(u16, Value)> {
        let bearer = format!("Bearer {session}");
        let headers = [("authorization", bearer.as_str()), ("content-type", "application/json")];
        let answer =
            http::send(self.address, "POST", path, &headers, body.to_string().into()).await?;
        Ok((answer.status, serde_json::from_slice(&answer.body)?))
    }

    async fn done(&self, path: &str, session: &str, body: Value) -> Result<Value> {
        let (status, answer) = self.ask(path, session, &body).await?;
        ensure!(status == 200, "{path}: {status} {answer}");
        Ok(answer)
    }

    /// The list of live rooms, once `room` is its first.
    async fn listed(&self, room: &str) -> Result<Value> {
        eventually("the room is on the list", async || {
            let list = http::get(self.address, "/rooms").await.ok()?;
            let list: Value = serde_json::from_slice(&list.body).ok()?;
            (list[0]["room"] == room).then_some(list)
        })
        .await
    }
}

fn text(value: &Value, at: &str) -> Result<String> {
    let text = value.pointer(at).and_then(Value::as_str);
    Ok(text.with_context(|| format!("no {at} in {value}"))?.to_owned())
}

async fn pushed(ready: &Ready, push_url: &str) -> Result<Publisher> {
    let key = push_url.rsplit('/').next().context("a stream key")?;
    Publisher::connect(ready.rtmp, "live", key).await
}

/// A cluster with the settings of docs/start/app.md, and the back-end.
async fn start(data: &Path) -> Result<(Tidewater, Ready, Backend)> {
    let address = SocketAddr::from((testkit::addr::fresh(), 3000));
    let settings = [
        format!("hooks.url=http://{address}/hooks"),
        format!("hooks.secret={HOOK_SECRET}"),
        format!("room.shop_key={SHOP_KEY}"),
        format!("auth.token_secret={TOKEN_SECRET}"),
        "hooks.allow_private=true".to_owned(),
        "hooks.events=on_publish,on_unpublish,on_room_end,on_gift,on_moderation".to_owned(),
        "room.open_gifts=false".to_owned(),
        "auth.publish=key".to_owned(),
        "auth.allow_guests=false".to_owned(),
    ];
    let args: Vec<&str> = settings.iter().flat_map(|setting| ["--set", setting]).collect();
    let (node, ready) = Tidewater::dev(data, &args).await?;
    let backend = Backend::start(address, &ready).await?;
    Ok((node, ready, backend))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Chromium"]
async fn web_page_uses_all_features() -> Result<()> {
    let data = tempfile::tempdir()?;
    let (node, ready, backend) = start(data.path()).await?;
    let host = text(&backend.done("/login", "", json!({"name": "Mei"})).await?, "/session")?;
    let opened = backend.done("/rooms", &host, json!({"title": "Tea"})).await?;
    let mut publisher = pushed(&ready, &text(&opened, "/push_url")?).await?;
    let pushing = tokio::spawn(async move { publisher.send(Duration::from_secs(120)).await });
    backend.listed(&text(&opened, "/room")?).await?;
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/../web/e2e/example.mjs");
    let page = format!("http://{}", backend.address);
    tool::run("node", &[script, &page, &host], Duration::from_secs(100)).await?;
    pushing.abort();
    node.kill().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Node"]
async fn example_back_end_works() -> Result<()> {
    let data = tempfile::tempdir()?;
    let (node, ready, backend) = start(data.path()).await?;
    let address = backend.address;

    let host = backend.done("/login", "", json!({"name": "Mei"})).await?;
    let host = text(&host, "/session")?;
    let opened = backend.done("/rooms", &host, json!({"title": "Tea"})).await?;
    let (room, push_url) = (text(&opened, "/room")?, text(&opened, "/push_url")?);
    let mut publisher = pushed(&ready, &push_url).await?;
    let pushing = tokio::spawn(async move { publisher.send(Duration::from_secs(60)).await });
    let live = backend.listed(&room).await?;
    ensure!(live[0]["title"] == "Tea", "{live}");

    let guest = backend.done("/login", "", json!({"name": "Li"})).await?;
    let session = text(&guest, "/session")?;
    let seat = backend.done("/enter", &session, json!({ "room": room })).await?;
    let play = text(&seat, "/play/flv")?;
    let path = play.strip_prefix(&format!("http://{}", ready.http[0])).context("at the edge")?;
    let mut viewer = flv::Viewer::when_live(ready.http[0], path).await?;
    viewer.watch(|seen| seen.video >= 10).await?;
    let mut member = Member::with_token(ready.http[0], &room, &text(&seat, "/token")?).await?;
    ensure!(member.welcome["uid"] == *present(&guest["id"])?, "{}", member.welcome);
    ensure!(member.say("c1", "hello").await?["t"] == "ok", "talks");

    // A gift without an order is none; with one it is given once.
    let gift =
        |c: &str, order: &str| json!({"t": "gift", "c": c, "g": "rose", "n": 2, "auth": order});
    ensure!(member.ask(&gift("g0", "")).await?["code"] == "bad_order", "gifts cost something");
    let order = json!({"room": room, "gift": "rose", "count": 2});
    let order = backend.done("/orders", &session, order).await?;
    ensure!(order["coins"] == 980, "{order}");
    let order = text(&order, "/order")?;
    let given = member.ask(&gift("g1", &order)).await?;
    ensure!(given["t"] == "ok", "{given}");
    let again = member.ask(&gift("g2", &order)).await?;
    ensure!(again["why"] == "the order was used for another gift", "{again}");
    let dear = json!({"room": room, "gift": "rocket", "count": 1});
    ensure!(backend.ask("/orders", &session, &dear).await?.0 == 402);

    // The back-end hears of gifts and mutes by webhook, and answers the member directly.
    member.item(|item| item["d"]["text"] == "Thank you for 2 × rose").await?;
    let mute = json!({"action": "mute", "user": guest["id"]});
    http::post(ready.admin, &format!("/api/v1/rooms/{room}/moderation"), &mute).await?;
    member.item(|item| item["d"]["text"] == "A moderator has muted you").await?;

    // The back-end believes the cluster alone, and it decides about publishers.
    let forged = json!({"event": "on_unpublish", "room": room});
    ensure!(backend.ask("/hooks", "", &forged).await?.0 == 401);
    ensure!(backend.ask("/rooms", "x.y", &json!({})).await?.0 == 401);
    let wanted = json!({"push_ttl_s": 60});
    let stranger = http::put(ready.admin, "/api/v1/rooms/live/stranger", &wanted).await?;
    let stranger: Value = serde_json::from_slice(&stranger.body)?;
    let refused = pushed(&ready, &text(&stranger, "/push_url")?).await.err();
    refused.context("a room that nobody opened")?.downcast::<Refused>()?;
    node.log().says(&["open the room in the app first"]).await?;

    pushing.abort();
    eventually("the room is off the list", async || {
        let list = http::get(address, "/rooms").await.ok()?;
        (list.text() == "[]").then_some(())
    })
    .await?;
    node.kill().await
}
