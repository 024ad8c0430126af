//! Every entrance with every kind of credentials: the table in docs/publish/access.md is what this test has seen.

use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result, bail, ensure};
use auth::{AdminClaims, AdminScope, Capability, Claims, Role, TxKeys, sign, sign_admin};
use serde_json::{Value, json};
use testkit::member::Closed;
use testkit::player::Player;
use testkit::process::Tidewater;
use testkit::publisher::{Publisher, Refused};
use testkit::raw::Raw;
use testkit::stream::Viewer;
use testkit::{eventually, http};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::task::JoinHandle;
use wire::RoomId;

use crate::fixtures::places::{Place, lay_out};
use crate::fixtures::realtime::{call_srt, offer, open_ports};

const SECRET: &str = "a secret of thirty-two bytes, here";
const OTHER_SECRET: &str = "a secret of somebody else's, as long";
const ROOT: &str = "the root of it all";
const TX_KEY: &str = "e12c46f2612d5106e2034781ab261ca3";

/// Credentials of a client.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Case {
    Nothing,
    Wrong,
    Expired,
    OtherRoom,
    OtherRole,
    Revoked,
    /// Credentials that were used before.
    Again,
}

const CASES: [Case; 7] = [
    Case::Nothing,
    Case::Wrong,
    Case::Expired,
    Case::OtherRoom,
    Case::OtherRole,
    Case::Revoked,
    Case::Again,
];

const HEAD: &str = "\
| entrance | nothing | wrong | expired | for another room | of another role | revoked | used before |
|---|---|---|---|---|---|---|---|
";
/// There is no such case here.
const NONE: &str = "–";

fn now_s() -> Result<u64> {
    Ok(SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs())
}

/// The token of a room for a case; the right role is `right`.
fn token(case: Case, room: &str, right: Role, other: Role) -> Result<String> {
    let now_s = now_s()?;
    let room = if case == Case::OtherRoom { "live/elsewhere" } else { room };
    let expires_s = if case == Case::Expired { now_s - 60 } else { now_s + 600 };
    let mut claims = Claims::of_signed_url(&RoomId::parse(room)?, Capability::Watch, expires_s);
    claims.capabilities = None;
    claims.role = if case == Case::OtherRole { other } else { right };
    claims.issued_s = Some(now_s - 100);
    claims.id = (case == Case::Revoked).then(|| "taken-back".to_owned());
    claims.user = Some("u7".to_owned());
    let secret = if case == Case::Wrong { OTHER_SECRET } else { SECRET };
    Ok(sign(&claims, None, secret.as_bytes())?)
}

/// The status of an answer that may have no end, and what it says if it is a refusal.
async fn ask(to: std::net::SocketAddr, path: &str, lines: &str) -> Result<String> {
    let mut socket = TcpStream::connect(to).await?;
    let request = format!("GET {path} HTTP/1.1\r\nhost: {to}\r\n{lines}\r\n");
    socket.write_all(request.as_bytes()).await?;
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        head.push(socket.read_u8().await?);
    }
    let head = String::from_utf8(head)?.to_ascii_lowercase();
    let status = head.split(' ').nth(1).context("a status")?.to_owned();
    if !status.starts_with('4') {
        return Ok(status);
    }
    let length = head.split("content-length: ").nth(1).and_then(|rest| rest.split('\r').next());
    let mut body = vec![0; length.context("a length")?.parse()?];
    socket.read_exact(&mut body).await?;
    refusal(&status, &body)
}

fn refusal(status: &str, body: &[u8]) -> Result<String> {
    let problem: Value = serde_json::from_slice(body)?;
    let detail = problem["detail"].as_str().unwrap_or_default();
    let detail = detail.strip_prefix("guest playback is not allowed: ").unwrap_or(detail);
    Ok(format!("{status}: {detail}"))
}

async fn row(entrance: &str, mut pass: impl AsyncFnMut(Case) -> Result<String>) -> Result<String> {
    let mut row = format!("| {entrance} |");
    for case in CASES {
        if case == Case::Again {
            pass(case).await?;
        }
        let outcome = pass(case).await.with_context(|| format!("{entrance}, {case:?}"))?;
        row.push_str(&format!(" {outcome} |"));
    }
    Ok(row + "\n")
}

async fn push(to: &Place, name: &str, token: Option<&str>) -> Result<String> {
    let key = token.map_or_else(|| name.to_owned(), |token| format!("{name}?{token}"));
    match Publisher::connect(to.at(1935), "live", &key).await {
        Ok(publisher) => {
            publisher.finish().await?;
            Ok("accepted".to_owned())
        }
        Err(error) => {
            let Refused(code) = error.downcast::<Refused>()?;
            Ok(format!("`{}`", code.trim_start_matches("NetStream.")))
        }
    }
}

/// Plays the room of [`stream`].
async fn play(from: &Place, case: Case) -> Result<String> {
    let name = format!("c{}", query(case, "live/c", Role::Guest, Role::Publisher)?);
    match Player::connect(from.at(1935), "live", &name).await {
        Ok(mut player) => {
            player.watch(1).await?;
            Ok("accepted".to_owned())
        }
        Err(error) => {
            let Refused(code) = error.downcast::<Refused>()?;
            Ok(format!("`{}`", code.trim_start_matches("NetStream.")))
        }
    }
}

/// The query with the token of a case.
fn query(case: Case, room: &str, right: Role, other: Role) -> Result<String> {
    let token = token(case, room, right, other)?;
    Ok(if case == Case::Nothing { String::new() } else { format!("?token={token}") })
}

async fn srt(origin: &Place, node: &Tidewater, case: Case) -> Result<String> {
    let id = format!("live/s{}", query(case, "live/s", Role::Publisher, Role::Member)?);
    let is_ours = |line: &&String| line.contains("push accepted") && line.contains("live/s");
    let accepted = || node.log().lines().iter().filter(is_ours).count();
    let before = accepted();
    Ok(if call_srt(origin, &id, || accepted() > before).await? { "accepted" } else { "closed" }
        .to_owned())
}

async fn webrtc(edge: &Place, path: &str) -> Result<String> {
    let response = offer(edge.at(8080), path).await?;
    let status = response.status.to_string();
    if response.status == 201 { Ok(status) } else { refusal(&status, &response.body) }
}

async fn whip(edge: &Place, case: Case) -> Result<String> {
    let query = query(case, "live/w", Role::Publisher, Role::Member)?;
    webrtc(edge, &format!("/whip/live/w{query}")).await
}

async fn whep(edge: &Place, case: Case) -> Result<String> {
    let query = query(case, "live/c", Role::Guest, Role::Publisher)?;
    webrtc(edge, &format!("/whep/live/c{query}")).await
}

async fn pushed(edge: &Place, case: Case) -> Result<String> {
    let path = format!("/live/c/stream{}", query(case, "live/c", Role::Guest, Role::Publisher)?);
    match Viewer::open(edge.at(8080), &path).await?.part().await {
        Ok(_) => Ok("accepted".to_owned()),
        Err(error) => {
            let Closed(code, why) = error.downcast()?;
            Ok(format!("{code}: {}", why.trim_start_matches("guest playback is not allowed: ")))
        }
    }
}

async fn members(edge: &Place, case: Case) -> Result<String> {
    let mut socket = Raw::open(edge.at(8080), "").await?;
    let mut hello = json!({"t": "hello", "v": 1, "room": "live/c"});
    if case != Case::Nothing {
        hello["token"] = token(case, "live/c", Role::Member, Role::Publisher)?.into();
    }
    socket.text(&hello.to_string()).await?;
    let (first, payload) = socket.frame().await?;
    if first == 0x88 {
        let code = payload.first_chunk().context("a close frame without a code")?;
        let why = String::from_utf8_lossy(&payload[2..]).into_owned();
        return Ok(format!("{}: {why}", u16::from_be_bytes(*code)));
    }
    let frame: Value = serde_json::from_slice(&payload)?;
    Ok(frame["t"].as_str().unwrap_or_default().to_owned())
}

fn admin(case: Case) -> Result<String> {
    let now_s = now_s()?;
    let scope = if case == Case::OtherRole { AdminScope::Moderate } else { AdminScope::Read };
    let claims = AdminClaims {
        name: "shop".to_owned(),
        scopes: vec![scope],
        expires_s: if case == Case::Expired { now_s - 60 } else { now_s + 600 },
        issued_s: now_s - 100,
        id: if case == Case::Revoked { "taken-back" } else { "good" }.to_owned(),
    };
    Ok(sign_admin(&claims, if case == Case::Wrong { "another root" } else { ROOT })?)
}

async fn operator(to: &Place, path: &str, case: Case) -> Result<String> {
    let header = match case {
        Case::Nothing => String::new(),
        Case::OtherRoom => return Ok(NONE.to_owned()),
        _ => format!("authorization: Bearer {}\r\n", admin(case)?),
    };
    let said = ask(to.at(8081), path, &header).await?;
    // The remedy is left to the caller.
    Ok(said.split(": send the admin token").next().unwrap_or_default().replace('"', ""))
}

/// Publish keys are kept by the cluster; the last case is of one that is for a single push.
async fn with_key(origin: &Place, case: Case, once: &str) -> Result<String> {
    let create = async |body: Value| {
        let made = call(origin, "POST", "/api/v1/keys", &body).await?;
        let text = |key: &str| made[key].as_str().map(str::to_owned).context(made.to_string());
        Ok::<_, anyhow::Error>((text("id")?, text("key")?))
    };
    let key = match case {
        Case::Nothing => return push(origin, "k", None).await,
        Case::OtherRole => return Ok(NONE.to_owned()),
        Case::Wrong => "0".repeat(40),
        Case::Again => once.to_owned(),
        Case::Expired => create(json!({"room": "live/k", "until_unix_s": now_s()? - 10})).await?.1,
        Case::OtherRoom => create(json!({"room": "live/elsewhere"})).await?.1,
        Case::Revoked => {
            let (id, key) = create(json!({"room": "live/k"})).await?;
            call(origin, "DELETE", &format!("/api/v1/keys/{id}"), &Value::Null).await?;
            key
        }
    };
    push(origin, "k", Some(&format!("token={key}"))).await
}

/// Calls the API as its owner.
async fn call(to: &Place, method: &str, path: &str, body: &Value) -> Result<Value> {
    let bearer = format!("Bearer {ROOT}");
    let headers = [("authorization", bearer.as_str()), ("content-type", "application/json")];
    let answer = http::send(to.at(8081), method, path, &headers, body.to_string().into()).await?;
    ensure!((200..300).contains(&answer.status), "{method} {path}: {}", answer.text());
    Ok(serde_json::from_slice(&answer.body).unwrap_or_default())
}

async fn join(origin: &Place, dir: &str, case: Case, used: &str) -> Result<String> {
    let token = async |more: &[&str]| {
        let root = format!("admin.token={ROOT}");
        let args = [&["cluster", "token", "--set", &root], more].concat();
        let made = origin.json(&args).await?;
        made["token"].as_str().map(str::to_owned).context("a token")
    };
    let token = match case {
        Case::Nothing => None,
        Case::OtherRole | Case::Revoked => return Ok(NONE.to_owned()),
        Case::Wrong => {
            let good = token(&[]).await?;
            let pieces: Vec<&str> = good.split('-').collect();
            Some([pieces[0], pieces[1], &"0".repeat(40), pieces[3]].join("-"))
        }
        Case::Expired => Some(token(&["--ttl", "1s"]).await?),
        Case::OtherRoom => Some(token(&["--node", "e3"]).await?),
        Case::Again => Some(used.to_owned()),
    };
    let at = origin.quic();
    let is_there = std::path::Path::new(dir).join("e2.pem").exists();
    let id = if is_there { "e4" } else { "e2" };
    let mut args = vec!["certs", "node", id, "--dir", dir, "--join", &at];
    args.extend(token.iter().flat_map(|token| ["--token", token]));
    if case == Case::Expired {
        // e1 is there already, so nothing is used up before the token's time is over.
        args[2] = "e1";
        return eventually("the token expires", async || {
            let (_, _, error) = Tidewater::command(&args).await.ok()?;
            error.contains("has expired").then(|| "refused".to_owned())
        })
        .await;
    }
    match Tidewater::command(&args).await? {
        (Some(0), ..) => Ok("a certificate".to_owned()),
        (Some(_), _, error) if error.to_lowercase().contains("token") => Ok("refused".to_owned()),
        other => bail!("{other:?}"),
    }
}

/// A cluster where nothing is open.
async fn closed(dir: &std::path::Path) -> Result<([Place; 2], [Tidewater; 2])> {
    let places = lay_out(dir, ["o1", "e1"]).await?;
    for place in &places {
        let text = std::fs::read_to_string(&place.config)?;
        let text = text.replace(r#"publish = "open""#, r#"publish = "key""#);
        std::fs::write(&place.config, text.replace("allow_guests = true", "allow_guests = false"))?;
        place.set("auth", &format!("token_secret = \"{SECRET}\"\ntx_play_key = \"{TX_KEY}\""))?;
        place.set("admin", &format!("token = \"{ROOT}\"\nrequire_token = true"))?;
    }
    places[1].set("rtmp", "play = true")?;
    open_ports(&places[0], &places[1])?;
    places[0].set("cluster", r#"ca_key = "certs/ca.key""#)?;
    let nodes = [places[0].start().await?, places[1].start().await?];
    Ok((places, nodes))
}

/// Has live/c streamed, and a token taken back; the push, and the name of a segment.
async fn stream(origin: &Place, edge: &Place) -> Result<(JoinHandle<Result<()>>, String)> {
    let streamer = token(Case::Again, "live/c", Role::Publisher, Role::Guest)?;
    let key = format!("c?token={streamer}");
    let mut publisher = Publisher::connect(origin.at(1935), "live", &key).await?;
    let pushing = tokio::spawn(async move { publisher.send(testkit::PATIENCE * 10).await });
    let guest = token(Case::Again, "live/c", Role::Guest, Role::Publisher)?;
    let list = format!("/live/c/main.m3u8?token={guest}");
    let segment = eventually("a segment", async || {
        let list = http::get(edge.at(8080), &list).await.ok()?.text();
        let segment = list.lines().rev().find(|line| line.starts_with("main/s"))?;
        // The playlist hands its token on; each case brings its own.
        segment.split('?').next().map(str::to_owned)
    })
    .await?;
    call(origin, "POST", "/api/v1/revocations", &json!({"token": "taken-back"})).await?;
    let revoked = token(Case::Revoked, "live/c", Role::Guest, Role::Publisher)?;
    eventually("the edge knows what is revoked", async || {
        let path = format!("/live/c.m3u8?token={revoked}");
        (http::get(edge.at(8080), &path).await.ok()?.status == 401).then_some(())
    })
    .await?;
    Ok((pushing, segment))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_entrance_checks_credentials() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let ([origin, edge], nodes) = closed(dir.path()).await?;
    let (pushing, segment) = stream(&origin, &edge).await?;
    let watch = async |path: &str, case, lines: &str| {
        let query = query(case, "live/c", Role::Guest, Role::Publisher)?;
        ask(edge.at(8080), &format!("{path}{query}"), lines).await
    };
    let upgrade = "connection: upgrade\r\nupgrade: websocket\r\nsec-websocket-version: 13\r\n\
         sec-websocket-key: dGhlIHNhbXBsZSBub25jZQ==\r\n";
    let tx = TxKeys { primary: TX_KEY.to_owned(), backup: None, grace_s: 0 };
    let signed = async |case| {
        let (room, other) = (RoomId::parse("live/c")?, RoomId::parse("live/elsewhere")?);
        let query = match case {
            Case::OtherRole | Case::Revoked => return Ok(NONE.to_owned()),
            Case::Nothing => String::new(),
            Case::Wrong => tx.sign(&room, now_s()? + 600).replace("txSecret=", "txSecret=0"),
            Case::Expired => tx.sign(&room, now_s()? - 60),
            Case::OtherRoom => tx.sign(&other, now_s()? + 600),
            Case::Again => tx.sign(&room, now_s()? + 600),
        };
        ask(edge.at(8080), &format!("/live/c.flv?{query}"), "").await
    };
    let once = json!({"room": "live/k", "once": true});
    let once = call(&origin, "POST", "/api/v1/keys", &once).await?;
    let once = once["key"].as_str().context("a key")?;
    let fresh = dir.path().join("fresh");
    let fresh = fresh.to_str().context("a path in UTF-8")?;
    let made = ["cluster", "token", "--set", &format!("admin.token={ROOT}")];
    let used = origin.json(&made).await?["token"].as_str().context("a token")?.to_owned();

    let mut table = HEAD.to_owned();
    let pushes = async |case| match case {
        Case::Nothing => push(&origin, "p", None).await,
        _ => {
            let token = token(case, "live/p", Role::Publisher, Role::Member)?;
            push(&origin, "p", Some(&format!("token={token}"))).await
        }
    };
    table += &row("RTMP, token", pushes).await?;
    table +=
        &row("RTMP, key for one push", async |case| with_key(&origin, case, once).await).await?;
    table += &row("SRT", async |case| srt(&origin, &nodes[0], case).await).await?;
    table += &row("WHIP", async |case| whip(&edge, case).await).await?;
    table += &row("RTMP, playing", async |case| play(&edge, case).await).await?;
    table += &row("HLS playlist", async |case| watch("/live/c.m3u8", case, "").await).await?;
    let file = format!("/live/c/{segment}");
    table += &row("HLS segment", async |case| watch(&file, case, "").await).await?;
    table += &row("HTTP-FLV", async |case| watch("/live/c.flv", case, "").await).await?;
    table += &row("HTTP-FLV, `txSecret`", signed).await?;
    table += &row("WS-FLV", async |case| watch("/live/c.flv", case, upgrade).await).await?;
    table += &row("the pushed stream", async |case| pushed(&edge, case).await).await?;
    table += &row("WHEP", async |case| whep(&edge, case).await).await?;
    table += &row("`/ws`", async |case| members(&edge, case).await).await?;
    table += &row("`/sse`", async |case| watch("/sse/live/c", case, "").await).await?;
    table += &row("API", async |case| operator(&origin, "/api/v1/rooms", case).await).await?;
    table += &row("metrics", async |case| operator(&edge, "/metrics", case).await).await?;
    table +=
        &row("joining the cluster", async |case| join(&origin, fresh, case, &used).await).await?;
    println!("{table}");
    let page = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/publish/access.md");
    let page = std::fs::read_to_string(page)?;
    ensure!(page.contains(&table), "docs/publish/access.md should have this table:\n{table}");
    pushing.abort();
    for node in nodes {
        node.kill().await?;
    }
    Ok(())
}
