//! Secrets stay secret: whatever is brought to whichever entrance, no log, metric, answer or process list
//! has it.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result, ensure};
use auth::{Capability, Claims, Role, TxKeys, sign};
use serde_json::{Value, json};
use testkit::http;
use testkit::process::Tidewater;
use testkit::publisher::Publisher;
use testkit::raw::Raw;
use testkit::stream::Viewer;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use wire::RoomId;

use crate::fixtures::places::{Place, lay_out};
use crate::fixtures::realtime::{call_srt, offer, open_ports};

const ROOT: &str = "root-9f31c0aa51";
const SIGNER: &str = "signer-5b1d7e90c3a2418f9d02b7c6e1f5";
const TX_PUSH: &str = "txpush-77ad01be34";
const TX_PLAY: &str = "txplay-c5518e0f92";
const HOOK: &str = "hook-1c9e77d204";
const HOOK_URL: &str = "hookurl-8f20cc17d5";
const SHOP: &str = "shop-03fe61ab9d5c4e7788aa21bb43cc65dd";
const DATABASE: &str = "database-4d83c9a6f1";
const GUEST: &str = "guest-e2b8071d6c5f";
/// Brought where a token goes, and none.
const GARBAGE: &str = "garbage-60d4e8b7a1";

const CONFIGURED: [(&str, &str); 10] = [
    ("the admin token", ROOT),
    ("the secret that signs tokens", SIGNER),
    ("the key of push URLs", TX_PUSH),
    ("the key of play URLs", TX_PLAY),
    ("the secret of webhooks", HOOK),
    ("the query of the webhook's URL", HOOK_URL),
    ("the shop's key", SHOP),
    ("the password of the database", DATABASE),
    ("a guest's secret", GUEST),
    ("what is no token", GARBAGE),
];

async fn start(dir: &std::path::Path) -> Result<([Place; 2], [Tidewater; 2])> {
    let places = lay_out(dir, ["o1", "e1"]).await?;
    for place in &places {
        let text = std::fs::read_to_string(&place.config)?;
        let text = text.replace(r#"publish = "open""#, r#"publish = "key""#);
        let more = format!(
            r#"
[hooks]
url = "http://127.0.0.1:1/hooks?key={HOOK_URL}"
secret = "{HOOK}"
on_failure = "allow"
allow_private = true
events = ["on_publish", "on_unpublish", "on_play", "on_stop", "on_room_start", "on_room_end"]

[events]
store = "postgres://tide:{DATABASE}@127.0.0.1:1/tide"

[room]
shop_key = "{SHOP}"

[log]
filter = "debug"
"#
        );
        std::fs::write(&place.config, text + &more)?;
        let keys = format!("tx_push_key = \"{TX_PUSH}\"\ntx_play_key = \"{TX_PLAY}\"");
        place.set("auth", &format!("token_secret = \"{SIGNER}\"\n{keys}"))?;
        place.set("admin", &format!("token = \"{ROOT}\"\nrequire_token = true"))?;
    }
    open_ports(&places[0], &places[1])?;
    places[0].set("cluster", r#"ca_key = "certs/ca.key""#)?;
    let nodes = [places[0].start().await?, places[1].start().await?];
    Ok((places, nodes))
}

/// Sends bytes as they are and reads what comes for a while.
async fn raw(to: std::net::SocketAddr, bytes: &str) -> Result<Vec<u8>> {
    let mut socket = TcpStream::connect(to).await?;
    socket.write_all(bytes.as_bytes()).await?;
    let mut answer = vec![0; 64 * 1024];
    let read = tokio::time::timeout(testkit::PATIENCE, socket.read(&mut answer)).await??;
    answer.truncate(read);
    Ok(answer)
}

/// Calls the API of a node as its owner.
async fn call(to: &Place, method: &str, path: &str, body: &Value) -> Result<String> {
    let bearer = format!("Bearer {ROOT}");
    let headers = [("authorization", bearer.as_str()), ("content-type", "application/json")];
    let sent = body.to_string().into();
    Ok(http::send(to.at(8081), method, path, &headers, sent).await?.text())
}

/// Credentials to send, with their names, and the secrets that must not be found anywhere.
struct Papers {
    queries: Vec<String>,
    secrets: Vec<(&'static str, String)>,
}

async fn papers(origin: &Place) -> Result<Papers> {
    let make = async |path: &str, body: Value, key: &str| {
        let made: Value = serde_json::from_str(&call(origin, "POST", path, &body).await?)?;
        made[key].as_str().map(str::to_owned).with_context(|| format!("{key} in {made}"))
    };
    let now_s = SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs();
    let key = make("/api/v1/keys", json!({"room": "live/c"}), "key").await?;
    let scoped = json!({"name": "shop", "scopes": ["read"], "expires_unix_s": now_s + 600});
    let scoped = make("/api/v1/admin-tokens", scoped, "token").await?;
    let joins = make("/api/v1/cluster/tokens", json!({"ttl_s": 600}), "token").await?;
    let joins = joins.split('-').nth(2).context("the secret of a join token")?.to_owned();
    let room = RoomId::parse("live/c")?;
    let token = |role: Role, secret: &str| {
        let mut claims = Claims::of_signed_url(&room, Capability::Watch, now_s + 600);
        (claims.role, claims.capabilities) = (role, None);
        sign(&claims, None, secret.as_bytes())
    };
    let (push, watch) = (token(Role::Publisher, SIGNER)?, token(Role::Member, SIGNER)?);
    let foreign = token(Role::Host, &SIGNER.replace('5', "6"))?;
    let signed = |key: &str| {
        let keys = TxKeys { primary: key.to_owned(), backup: None, grace_s: 0 };
        keys.sign(&room, now_s + 600)
    };
    let signature = |query: &str| {
        let secret = query.split('&').find_map(|pair| pair.strip_prefix("txSecret="));
        secret.map(str::to_owned).context("a signature")
    };
    let (tx_push, tx_play) = (signed(TX_PUSH), signed(TX_PLAY));
    let mut queries: Vec<String> =
        [&key, &push, &watch, &foreign].map(|token| format!("token={token}")).into();
    queries.extend([format!("token={GARBAGE}"), format!("token=a.{GARBAGE}.c")]);
    let mut secrets = vec![
        ("a publish key", key),
        ("a token of the API", scoped),
        ("a join token", joins),
        ("a publisher's token", push),
        ("a viewer's token", watch),
        ("a token of another issuer", foreign),
        ("a signed push URL", signature(&tx_push)?),
        ("a signed play URL", signature(&tx_play)?),
    ];
    queries.extend([tx_push, tx_play]);
    secrets.extend(CONFIGURED.map(|(name, secret)| (name, secret.to_owned())));
    Ok(Papers { queries, secrets })
}

/// Brings one of them to every entrance, whether it belongs there or not; what was answered.
async fn bring(query: &str, origin: &Place, edge: &Place) -> Result<Vec<String>> {
    let (rtmp, viewers) = (origin.at(1935), edge.at(8080));
    let mut answers = Vec::new();
    for (app, name) in
        [("live".to_owned(), format!("c?{query}")), (format!("live?{query}"), "c".to_owned())]
    {
        if let Ok(mut publisher) = Publisher::connect(rtmp, &app, &name).await {
            publisher.send(Duration::from_millis(50)).await?;
            publisher.finish().await?;
        }
    }
    for path in ["/live/none.m3u8", "/live/none/main/s1-1.m4s", "/live/none.flv", "/nothing"] {
        answers.push(http::get(viewers, &format!("{path}?{query}")).await?.text());
    }
    for stream_id in [format!("live/c?{query}"), format!("#!::r=live/c?{query},m=request")] {
        call_srt(origin, &stream_id, || true).await?;
    }
    for path in ["/whip/live/c", "/whep/live/none"] {
        answers.push(offer(viewers, &format!("{path}?{query}")).await?.text());
    }
    let pushed = Viewer::open(viewers, &format!("/live/none/stream?{query}")).await?;
    answers.push(pushed.closed().await?.1);
    // Requests that are no HTTP, and paths that do not exist.
    raw(viewers, &format!("GET /live/c.flv?{query} HTTP/9.9\r\n\r\n")).await?;
    raw(viewers, &format!("PUT /live/c.flv?{query} HTTP/1.1\r\nhost: a\r\n\r\n")).await?;
    raw(viewers, &format!("GET /sse/live/none?{query} HTTP/1.1\r\nhost: a\r\n\r\n")).await?;
    raw(rtmp, &format!("GET /live/c?{query} HTTP/1.1\r\n\r\n")).await?;
    let mut member = Raw::open(viewers, "").await?;
    let token = query.trim_start_matches("token=");
    let hello = json!({"t": "hello", "v": 1, "room": "live/none", "token": token, "guest": GUEST});
    member.text(&hello.to_string()).await?;
    answers.push(String::from_utf8_lossy(&member.frame().await?.1).into_owned());
    let wrong = format!("Bearer {token}");
    for to in [origin, edge] {
        let headers = [("authorization", wrong.as_str())];
        let refused = http::request(to.at(8081), "GET", "/api/v1/rooms", &headers).await?;
        ensure!(refused.status == 401, "{refused:?}");
        answers.push(refused.text());
    }
    Ok(answers)
}

/// Output of both nodes for their operator.
async fn tell(origin: &Place, edge: &Place) -> Result<Vec<String>> {
    let mut answers = Vec::new();
    for path in [
        "rooms",
        "rooms/live/c",
        "keys",
        "revocations",
        "forbidden",
        "events",
        "cluster",
        "version",
        "openapi.json",
    ] {
        answers.push(call(origin, "GET", &format!("/api/v1/{path}"), &Value::Null).await?);
    }
    for node in [origin, edge] {
        for path in ["/metrics", "/readyz"] {
            answers.push(call(node, "GET", path, &Value::Null).await?);
        }
    }
    answers.push(http::get(edge.at(8080), "/readyz").await?.text());
    Ok(answers)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn secrets_are_never_exposed() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let ([origin, edge], nodes) = start(dir.path()).await?;
    let Papers { queries, secrets } = papers(&origin).await?;
    let mut answers = Vec::new();
    for query in &queries {
        answers.extend(bring(query, &origin, &edge).await.with_context(|| query.clone())?);
    }
    nodes[0].log().says(&["webhook failed"]).await?;
    answers.extend(tell(&origin, &edge).await?);
    let logs = nodes.iter().map(|node| node.log().lines()).collect::<Vec<_>>().concat();
    ensure!(logs.iter().any(|line| line.contains("DEBUG")), "there are no debug lines");
    let mut lists = Vec::new();
    for node in &nodes {
        let pid = node.pid().context("it runs")?;
        lists.push(std::fs::read_to_string(format!("/proc/{pid}/cmdline"))?);
    }
    let places = [("a log", logs), ("an answer", answers), ("the process list", lists)];
    let mut found = Vec::new();
    for (name, secret) in &secrets {
        for (place, texts) in &places {
            let has = texts.iter().filter(|text| text.contains(secret));
            found.extend(has.map(|text| format!("{name} in {place}: {text}")));
        }
    }
    ensure!(found.is_empty(), "{}", found.join("\n"));
    for node in nodes {
        node.kill().await?;
    }
    Ok(())
}
