//! Building blocks of applications: events, direct messages, profiles, history, and their commands.

use std::net::SocketAddr;

use anyhow::{Result, ensure};
use auth::Role;
use serde_json::{Value, json};
use testkit::events::{self, Events};
use testkit::member::Member;
use testkit::process::{Ready, Tidewater};
use testkit::{PATIENCE, eventually, http, tool};

use crate::chat::members::{ROOM, Token, closed};

/// Posts to a route of the room until its home is there; the answer must have this status.
pub(crate) async fn post(
    admin: SocketAddr,
    route: &str,
    body: Value,
    status: u16,
) -> Result<Value> {
    let path = format!("/api/v1/rooms/{ROOM}/{route}");
    let answer = eventually(&path, async || {
        http::post(admin, &path, &body).await.ok().filter(|answer| answer.status != 503)
    })
    .await?;
    ensure!(answer.status == status, "{body}: {} {}", answer.status, answer.text());
    Ok(serde_json::from_slice(&answer.body).unwrap_or_default())
}

/// Waits until the stored history has these texts.
pub(crate) async fn stored(admin: SocketAddr, texts: Value) -> Result<()> {
    eventually("the history is stored", async || {
        let page = http::get(admin, &format!("/api/v1/rooms/{ROOM}/history")).await.ok()?;
        let page: Value = serde_json::from_slice(&page.body).ok()?;
        (column(&page["messages"], "x") == texts).then_some(())
    })
    .await
}

/// One field of all items that have it.
pub(crate) fn column(items: &Value, field: &str) -> Value {
    items.as_array().into_iter().flatten().filter_map(|item| item.get(field).cloned()).collect()
}

fn hello(user: &str, from: &Value) -> Value {
    let token =
        Token::new(Role::Member, user).with(|claims| claims.profile = r#"{"vip":1}"#.into());
    json!({"t": "hello", "v": 1, "room": ROOM, "token": token.signed(), "pos": from})
}

async fn join(edge: SocketAddr, user: &str, from: &Value) -> Result<Member> {
    Member::greet(Member::open(edge).await?, &hello(user, from)).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn direct_events_reach_only_their_recipient() -> Result<()> {
    let (_data, node, ready) = closed(&[]).await?;
    let (edge, new) = (ready.http[0], &Value::Null);
    let (mut ann, mut bob) = (join(edge, "ann", new).await?, join(edge, "bob", new).await?);
    let mut stream = Events::post(edge, &format!("/sse/{ROOM}"), &hello("ann", new)).await?;
    let (from, data) = (ann.position.clone(), json!({"coins": 5, "note": null}));
    let won = json!({"t": "app", "c": "1", "k": "won", "d": data, "to": "ann", "ttl": 600});
    for event in [won.clone(), won, json!({"t": "app", "c": "2", "k": "poll"})] {
        post(ready.admin, "messages", event, 200).await?;
    }
    ensure!(ann.item(|item| item["k"] == "won").await?["d"] == data);
    while column(&stream.next().await?.1["m"], "k")[0] != "won" {}
    ensure!(bob.item(|item| item["t"] == "app").await?["k"] == "poll");
    for (user, missed, kept) in
        [("ann", json!(["won", "poll"]), json!(["won"])), ("bob", json!(["poll"]), json!([]))]
    {
        ensure!(column(&join(edge, user, &from).await?.welcome["m"], "k") == missed, "{user}");
        ensure!(
            column(&join(edge, user, new).await?.welcome["state"]["app"], "k") == kept,
            "{user}"
        );
    }
    node.kill().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn events_are_checked() -> Result<()> {
    let (_data, node, ready) = closed(&[]).await?;
    for (body, status) in [
        (json!({"t": "chat", "c": "1", "u": {"id": "u"}, "x": "hi", "to": "u7"}), 400),
        (json!({"t": "app", "c": "2", "k": "k", "d": "x".repeat(2047)}), 422),
        (json!({"t": "app", "c": "3", "k": "k", "lane": 4}), 422),
        (json!({"t": "app", "c": "4", "k": "no kind"}), 422),
    ] {
        post(ready.admin, "messages", body, status).await?;
    }
    post(
        ready.admin,
        "moderation",
        json!({"action": "set", "key": "events", "value": "move"}),
        204,
    )
    .await?;
    let mut ann = join(ready.http[0], "ann", &Value::Null).await?;
    for event in [
        json!({"t": "app", "c": "1", "k": "won"}),
        json!({"t": "app", "c": "2", "k": "move", "to": "bob"}),
    ] {
        ensure!(ann.ask(&event).await?["code"] == "unauthorised", "{event}");
    }
    ann.send(&json!({"t": "app", "c": "3", "k": "move", "d": [1]})).await?;
    let event = ann.item(|item| item["t"] == "app").await?;
    ensure!(event["u"]["p"]["vip"] == 1 && event["lane"] == 3, "{event}");
    node.kill().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn members_page_through_history() -> Result<()> {
    let (_data, node, ready) = closed(&[]).await?;
    let say = |x| {
        post(ready.admin, "messages", json!({"t": "chat", "c": x, "u": {"id": "u"}, "x": x}), 200)
    };
    let (first, spam) = (say("first").await?, say("spam").await?);
    let mut ann = join(ready.http[0], "ann", &Value::Null).await?;
    ann.ask(&json!({"t": "chat", "c": "1", "x": "reply", "re": first["id"]})).await?;
    let reply = ann.item(|item| item["re"] == first["id"]).await?;
    post(ready.admin, "moderation", json!({"action": "delete", "ids": [spam["id"]]}), 204).await?;
    stored(ready.admin, json!(["first", "reply"])).await?;
    let page = ann.ask(&json!({"t": "history", "c": "2", "n": 1})).await?;
    ensure!(page["m"] == json!([reply]), "{page}");
    let token = Token::new(Role::Member, "bob").signed();
    let older = json!({"t": "history", "c": "3", "before": page["next"], "token": token});
    let (_, page) = events::post(ready.http[0], &format!("/sse/{ROOM}"), &older).await?;
    ensure!(column(&page["m"], "x") == json!(["first"]) && page["next"].is_null(), "{page}");
    node.kill().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn commands_reach_the_room() -> Result<()> {
    let (_data, node, ready) = closed(&[]).await?;
    let mut ann = join(ready.http[0], "ann", &Value::Null).await?;
    let gift = json!({"t": "gift", "c": "1", "u": {"id": "u"}, "g": "rose", "order": "A/1"});
    post(ready.admin, "messages", gift, 200).await?;
    for (command, says) in [
        (r#"room counter live/c stock {"max":9}"#, "stock"),
        ("room count live/c stock 9", "stock is 9"),
        ("room count live/c stock -2", "stock is 7"),
        ("room count live/c stock -8", "below 0"),
        ("room counter live/c stock --entries", r#""amount":-2"#),
        ("room event live/c card [1]", "sent as"),
        ("room set live/c title Tea --ttl 1s", "title is set"),
        ("room history live/c", "MESSAGE"),
        ("events order A/1", r#""gift":"rose""#),
        ("events order A-2", "no gift has used"),
    ] {
        let line = format!("{command} --set admin.listen={}", ready.admin);
        let (_, out, error) = Tidewater::command(&Vec::from_iter(line.split(' '))).await?;
        ensure!(out.contains(says) || error.contains(says), "{command}: {out}{error}");
    }
    while ann.frame().await?["n"]["stock"]["v"] != 7 {}
    ensure!(ann.item(|item| item["k"] == "card").await?["d"] == json!([1]));
    ann.item(|item| item["k"] == "title" && item["v"] == "").await?;
    node.kill().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Chromium"]
async fn page_works_on_a_phone() -> Result<()> {
    let (_data, node, ready) = closed(&["--set", "auth.allow_guests=true", "--demo"]).await?;
    script("phone.mjs", &ready).await?;
    node.kill().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Chromium"]
async fn packed_client_works_without_websocket() -> Result<()> {
    let (_data, node, ready) = closed(&[]).await?;
    script("package.mjs", &ready).await?;
    node.kill().await
}

async fn script(name: &str, ready: &Ready) -> Result<()> {
    let script = format!("{}/../web/e2e/{name}", env!("CARGO_MANIFEST_DIR"));
    let (edge, admin) = (format!("http://{}", ready.http[0]), format!("http://{}", ready.admin));
    tool::run("node", &[&script, &edge, &admin], 4 * PATIENCE).await.map(drop)
}
