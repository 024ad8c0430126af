//! Every route of an edge with every kind of credentials. A unit test of the router holds the table in
//! docs/play/paid-rooms.md to be complete; this one holds it to be true.

use std::net::SocketAddr;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use testkit::member::{Closed, Member};
use testkit::process::{Ready, Tidewater};
use testkit::{http, json_server};

use super::{last_segment, publish, responds, set_visibility, token};
use crate::chat::members::SECRET;

const MANUAL: &str = include_str!("../../../docs/play/paid-rooms.md");

/// A client: its name, its token, and the rights that it should have.
struct Client {
    name: &'static str,
    token: String,
    rights: &'static [&'static str],
}

/// The names in the URLs of a room that has a finished and a running broadcast.
struct Names {
    edge: SocketAddr,
    token: String,
    broadcast: u64,
    clip: String,
    stored_segment: String,
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn every_route_requires_its_right() -> Result<()> {
    let decide = |event: &Value| if event["user"] == "unpaid" { (403, "") } else { (200, "") };
    let (backend, mut events) = json_server::start(decide).await?;
    tokio::spawn(async move { while events.recv().await.is_some() {} });
    let data = tempfile::tempdir()?;
    let settings = format!(
        "auth.token_secret={SECRET};record.store=file;record.min_free=1MiB;hooks.url=http://{backend}/;\
         hooks.allow_private=true;hooks.events=on_play"
    );
    let args =
        Vec::from_iter(settings.split(';').flat_map(|it| ["--set", it]).chain(["--edges", "2"]));
    let (node, ready) = Tidewater::dev(data.path(), &args).await?;
    set_visibility(ready.admin, "paid/*", false).await?;
    let names = broadcast_twice(&ready).await?;
    let clients = clients(ready.admin).await?;

    // No client has played at this edge.
    let (edge, mut rows) = (ready.http[1], 0);
    for row in MANUAL.lines().filter(|row| row.starts_with("| `GET") || row.starts_with("| `POST"))
    {
        let cells = Vec::from_iter(row.split('|').map(|cell| cell.trim().replace('`', "")));
        let (request, right) = (names.fill(&cells[1]).await?, cells[2].as_str());
        for client in &clients {
            let status = status(edge, &request, &client.token).await?;
            let is_right = match client.refusal(right) {
                Some(refusal) => status == refusal,
                // The full token shows that the URL is real.
                None if client.name == "watch" && has_content(&request) => status == 200,
                None => !matches!(status, 401 | 403),
            };
            ensure!(is_right, "{request} with {}: {status}", client.name);
        }
        rows += 1;
    }
    ensure!(rows > 30, "{rows}");

    // Live and stored segments share their URLs, and the running broadcast is recorded too.
    let token_of =
        |name| clients.iter().find(|it| it.name == name).map_or("", |it| it.token.as_str());
    let playlist = responds(edge, &format!("/paid/c/main.m3u8?token={}", names.token), 200).await?;
    let live = format!("GET /paid/c/{}", without_query(last_segment(&playlist)?));
    let stored = format!("GET /paid/c/{}", names.stored_segment);
    let list =
        http::json_when(ready.admin, "/api/v1/recordings", |it| it["recordings"][1].is_object())
            .await?;
    let running =
        [0, 1].map(|at| list["recordings"][at]["broadcast"].as_u64()).into_iter().max().flatten();
    let running = format!("GET /paid/c/replay/{}.m3u8", running.context(list)?);
    for (request, client, expected) in [
        (&live, "live", 200),
        (&live, "replay", 401),
        (&stored, "live", 404),
        (&stored, "replay", 200),
        (&running, "replay", 401),
        (&running, "live and replay", 200),
    ] {
        let status = status(edge, request, token_of(client)).await?;
        ensure!(status == expected, "{request} with {client}: {status}");
    }
    node.kill().await
}

impl Client {
    /// The status with which a route that needs `right` must refuse it.
    fn refusal(&self, right: &str) -> Option<u16> {
        let has = |right| self.rights.contains(&right);
        let is_allowed = match right {
            "none" => return None,
            "any" => ["live", "replay", "download"].into_iter().any(has),
            _ if right.contains(" and ") => right.split(" and ").all(has),
            _ => right.split(" or ").any(has),
        };
        if is_allowed { (self.name == "unpaid").then_some(403) } else { Some(401) }
    }
}

async fn clients(admin: SocketAddr) -> Result<Vec<Client>> {
    const ALL: &[&str] = &["live", "replay", "download"];
    let mut clients = vec![
        Client { name: "nothing", token: String::new(), rights: &[] },
        Client { name: "no token", token: "a.b.c".to_owned(), rights: &[] },
    ];
    let kinds: [(_, _, &[&str]); 9] = [
        ("watch", json!({}), ALL),
        ("unpaid", json!({}), ALL),
        ("revoked", json!({}), &[]),
        ("other room", json!({"room": "free/c"}), &[]),
        ("publisher", json!({"role": "publisher"}), &["publish"]),
        ("live", json!({"caps": ["live", "chat"]}), &["live"]),
        ("replay", json!({"caps": ["replay", "chat"]}), &["replay"]),
        ("download", json!({"caps": ["download"]}), &["download"]),
        ("live and replay", json!({"caps": ["live", "replay"]}), &["live", "replay"]),
    ];
    for (name, fields, rights) in kinds {
        clients.push(Client { name, token: token(admin, name, fields).await?, rights });
    }
    http::post(admin, "/api/v1/revocations", &json!({"user": "revoked"})).await?;
    Ok(clients)
}

async fn broadcast_twice(ready: &Ready) -> Result<Names> {
    let (edge, token) = (ready.http[0], token(ready.admin, "staff", json!({})).await?);
    let first = publish(ready.rtmp, "paid", "c").await?;
    let is_recorded = |list: &Value| list["recordings"][0]["duration_ms"].as_u64() >= Some(1_000);
    http::json_when(ready.admin, "/api/v1/recordings", is_recorded).await?;
    http::post(ready.admin, "/api/v1/rooms/paid/c/push/stop", &json!({})).await?;
    first.abort();
    let path = format!("/paid/c/replays.json?token={token}");
    let replay =
        http::json_when(edge, &path, |it| it["replays"][0].is_object()).await?["replays"][0].take();
    let broadcast = replay["broadcast"].as_u64().context("a broadcast")?;
    let playlist =
        responds(edge, &format!("/paid/c/replay/{broadcast}.m3u8?token={token}"), 200).await?;
    let stored_segment =
        without_query(last_segment(&playlist)?).trim_start_matches("../").to_owned();
    publish(ready.rtmp, "paid", "c").await?;
    responds(edge, &format!("/paid/c/cover.jpg?token={token}"), 200).await?;
    let path = format!("/paid/c/recording.json?token={token}");
    http::json_when(edge, &path, |it| it["dvr"]["broadcast"].as_u64() > Some(broadcast)).await?;
    let clip = format!("{broadcast}-{}-1000", replay["start_ms"]);
    Ok(Names { edge, token, broadcast, clip, stored_segment })
}

impl Names {
    /// A request of the table with real names.
    async fn fill(&self, request: &str) -> Result<String> {
        let request = request
            .replace("{broadcast}", &self.broadcast.to_string())
            .replace("{clip}", &self.clip);
        let Some((list, file)) =
            request.strip_prefix("GET /paid/c/").and_then(|it| it.split_once('/'))
        else {
            return Ok(request);
        };
        if !file.contains('{') {
            return Ok(request);
        }
        if list == "main" && file.starts_with('s') {
            return Ok(format!("GET /paid/c/{}", self.stored_segment));
        }
        let playlist =
            responds(self.edge, &format!("/paid/c/{list}.m3u8?token={}", self.token), 200).await?;
        let prefix = format!("{list}/{}", &file[..1]);
        let mut listed = playlist
            .lines()
            .filter(|line| !line.contains("PRELOAD"))
            .flat_map(|line| line.split('"'));
        let uri = listed.rfind(|word| word.starts_with(&prefix)).context(playlist.clone())?;
        Ok(format!("GET /paid/c/{}", without_query(uri)))
    }
}

fn without_query(uri: &str) -> &str {
    uri.split('?').next().unwrap_or_default()
}

/// Whether the request, as the table has it, is answered with content.
fn has_content(request: &str) -> bool {
    request.starts_with("GET")
        && !["steering.json", "app.js", "/c/"].iter().any(|end| request.ends_with(end))
}

/// The status of a request; for the WebSocket, the one that corresponds to its close code.
async fn status(edge: SocketAddr, request: &str, token: &str) -> Result<u16> {
    let mut frame = if token.is_empty() { json!({}) } else { json!({"token": token}) };
    if request == "GET /ws" {
        (frame["t"], frame["v"], frame["room"]) = ("hello".into(), 1.into(), "paid/c".into());
        let Err(error) = Member::greet(Member::open(edge).await?, &frame).await else {
            return Ok(200);
        };
        return Ok(match error.downcast::<Closed>()?.0 {
            4003 => 401,
            4005 => 403,
            other => other,
        });
    }
    let query = if token.is_empty() { String::new() } else { format!("?token={token}") };
    if let Some(path) = request.strip_prefix("GET ").filter(|path| path.ends_with("/stream")) {
        let mut viewer = testkit::stream::Viewer::open(edge, &format!("{path}{query}")).await?;
        let Err(error) = viewer.part().await else { return Ok(200) };
        return Ok(error.downcast::<Closed>()?.0 - 4000);
    }
    if let Some(path) = request.strip_prefix("POST ").filter(|path| path.starts_with("/whep/")) {
        let (_, offer) = rtc::client::Player::offer(&[rtc::Kind::Video]);
        let (path, headers) = (format!("{path}{query}"), [("content-type", "application/sdp")]);
        return Ok(http::send(edge, "POST", &path, &headers, offer.into()).await?.status);
    }
    (frame["t"], frame["c"]) = ("history".into(), "1".into());
    let body = if request.starts_with("POST") { frame.to_string() } else { String::new() };
    let (status, _) = http::open(edge, &format!("{request}{query}"), &[], &body).await?;
    Ok(status)
}
