//! An application's back-end: asked and told by webhooks, and calling the API with tokens of its own.

use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::Value;
use testkit::process::{Ready, Tidewater};
use testkit::publisher::{Publisher, Refused};
use testkit::{eventually, flv, http, json_server};
use tokio::net::{TcpSocket, TcpStream};
use tokio::sync::mpsc;

/// A back-end that refuses publishers of `live/no`, and passes on what it is asked and told.
pub(crate) async fn backend() -> Result<(SocketAddr, mpsc::Receiver<(String, Value)>)> {
    json_server::start(|event| match event["name"].as_str() {
        Some("no") => (200, r#"{"allow":false,"reason":"not tonight"}"#),
        _ => (200, r#"{"allow":true}"#),
    })
    .await
}

pub(crate) async fn command(ready: &Ready, args: &[&str]) -> Result<(Option<i32>, String, String)> {
    let admin = format!("admin.listen={}", ready.admin);
    Tidewater::command(&[args, &["--set", &admin]].concat()).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn publish_hooks_ask_before_each_push() -> Result<()> {
    let (backend, mut told) = backend().await?;
    let data = tempfile::tempdir()?;
    let url = format!("hooks.url=http://{backend}?k=1");
    let settings = [url.as_str(), "hooks.allow_private=true", "hooks.secret=between us"];
    let args: Vec<&str> = settings.iter().flat_map(|setting| ["--set", setting]).collect();
    let (node, ready) = Tidewater::dev(data.path(), &args).await?;

    let refused = Publisher::connect(ready.rtmp, "live", "no").await.err();
    let refused = refused.context("the push is not refused")?.downcast::<Refused>()?;
    ensure!(refused.0.contains("Denied"), "{refused}");
    node.log().says(&["not tonight"]).await?;
    let (head, asked) = told.recv().await.context("nothing was asked")?;
    ensure!(head.starts_with("POST /?k=1 HTTP/1.1\r\n"), "{head}");
    ensure!(head.contains("tidewater-signature: t="), "{head}");
    ensure!(asked["event"] == "on_publish" && asked["room"] == "live/no", "{asked}");

    let mut publisher = Publisher::connect(ready.rtmp, "live", "yes").await?;
    publisher.send(Duration::from_millis(100)).await?;
    publisher.finish().await?;
    let mut session = Value::Null;
    let mut seen = Vec::new();
    while !seen.contains(&"on_unpublish".to_owned()) || !seen.contains(&"on_room_start".to_owned())
    {
        let waited = tokio::time::timeout(testkit::PATIENCE, told.recv()).await;
        let (_, event) = waited.with_context(|| format!("after {seen:?}"))?.context("ended")?;
        match event["event"].as_str() {
            Some("on_publish") => session = event["session"].clone(),
            Some("on_unpublish") => ensure!(event["session"] == session, "{event}"),
            _ => {}
        }
        seen.push(event["event"].as_str().unwrap_or_default().to_owned());
    }
    ensure!(!node.log().has(&["between us"]), "the secret is logged");
    node.kill().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs user namespaces"]
async fn webhook_passes_over_silent_address_of_its_host() -> Result<()> {
    let (backend, mut told) = backend().await?;
    // Resolvers sort by the common prefix with the source (RFC 6724), so this address comes first. Its queue is
    // full: further connections get no answer, as from a machine that is off.
    let [_, _, y, n] = testkit::addr::fresh().octets();
    let silent = SocketAddr::from((Ipv4Addr::new(127, 0, y.max(1), n), backend.port()));
    let socket = TcpSocket::new_v4()?;
    socket.bind(silent)?;
    let _listener = socket.listen(0)?;
    let _queued = TcpStream::connect(silent).await?;
    let data = tempfile::tempdir()?;
    let hosts = data.path().join("hosts");
    let names =
        format!("127.0.0.1 localhost\n{} app.test\n{} app.test\n", silent.ip(), backend.ip());
    std::fs::write(&hosts, names)?;
    let url = format!("hooks.url=http://app.test:{}/hooks", backend.port());
    let args = ["--set", &url, "--set", "hooks.allow_private=true"];
    let (node, ready) = Tidewater::dev_with_hosts(&hosts, &data.path().join("node"), &args).await?;

    Publisher::connect(ready.rtmp, "live", "yes").await?.finish().await?;
    let (head, asked) = told.recv().await.context("nothing was asked")?;
    ensure!(head.contains("host: app.test:") && asked["event"] == "on_publish", "{head} {asked}");
    node.kill().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn play_hooks_ask_once_per_viewer() -> Result<()> {
    let (backend, mut told) = backend().await?;
    let data = tempfile::tempdir()?;
    let url = format!("hooks.url=http://{backend}/hooks");
    let settings = [url.as_str(), "hooks.allow_private=true", "hooks.events=on_play, on_stop"];
    let args: Vec<&str> = settings.iter().flat_map(|setting| ["--set", setting]).collect();
    let (node, ready) = Tidewater::dev(data.path(), &args).await?;
    let edge = ready.http[0];
    let push = async |name: &str| {
        let mut publisher = Publisher::connect(ready.rtmp, "live", name).await?;
        Ok::<_, anyhow::Error>(tokio::spawn(async move {
            publisher.send(Duration::from_secs(60)).await
        }))
    };
    let pushing = [push("yes").await?, push("no").await?];

    let mut viewer = flv::Viewer::when_live(edge, "/live/yes.flv").await?;
    viewer.watch(|seen| seen.video >= 5).await?;
    drop(viewer);
    for path in ["/live/no.flv", "/live/no.m3u8", "/live/no/main.m3u8"] {
        let answer = http::get(edge, path).await?;
        ensure!(
            answer.status == 403 && answer.text().contains("not tonight"),
            "{path}: {answer:?}"
        );
    }
    let mut checked = 0;
    for _ in 0..10 {
        let list = http::get(edge, "/live/yes/main.m3u8").await?;
        ensure!(list.status == 200, "{list:?}");
        let text = list.text();
        for file in text.lines().filter(|line| line.ends_with(".m4s")).take(3) {
            ensure!(http::get(edge, &format!("/live/yes/{file}")).await?.status == 200);
            checked += 1;
        }
    }
    ensure!(checked >= 10, "{checked}");
    // FLV came and went, and was refused; HLS was asked about once a viewer, whatever it fetched.
    let mut heard = Vec::new();
    while heard.len() < 5 {
        let event = tokio::time::timeout(testkit::PATIENCE, told.recv()).await;
        let (_, event) = event.with_context(|| format!("after {heard:?}"))?.context("ended")?;
        let word = |key: &str| event[key].as_str().unwrap_or_default().to_owned();
        heard.push([word("event"), word("protocol"), word("name")].join(" "));
    }
    heard.sort();
    let expected = [
        "on_play flv no",
        "on_play flv yes",
        "on_play hls no",
        "on_play hls yes",
        "on_stop flv yes",
    ];
    ensure!(heard == expected, "{heard:?}");
    ensure!(told.try_recv().is_err(), "asked again");
    pushing.iter().for_each(tokio::task::JoinHandle::abort);
    node.kill().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn api_token_is_limited_to_its_scopes() -> Result<()> {
    let data = tempfile::tempdir()?;
    let args = ["--set", "admin.token=the root of it all", "--set", "admin.require_token=true"];
    let (node, ready) = Tidewater::dev(data.path(), &args).await?;
    let root = "admin.token=the root of it all";
    let make = ["token", "admin", "shop", "--scope", "read", "--scope", "keys", "--set", root];
    let (code, token, error) = command(&ready, &make).await?;
    ensure!(code == Some(0), "{error}");
    let token = token.trim().to_owned();
    let shop = format!("admin.token={token}");

    let (code, _, error) = command(&ready, &["room", "list", "--set", &shop]).await?;
    ensure!(code == Some(0), "{error}");
    let (code, key, error) =
        command(&ready, &["key", "create", "live/c", "--json", "--set", &shop]).await?;
    ensure!(code == Some(0), "{error}");
    let key: Value = serde_json::from_str(&key)?;
    let secret = key["key"].as_str().context("a key")?;
    let (code, _, error) = command(&ready, &["room", "forbid", "live/c", "--set", &shop]).await?;
    ensure!(code == Some(1) && error.contains("lacks the scope rooms"), "{error}");
    let (code, _, error) = command(&ready, &["room", "list"]).await?;
    ensure!(code == Some(1) && error.contains("token"), "{error}");

    let id = command(&ready, &["token", "revoked", "--json", "--set", &shop]).await?.1;
    ensure!(id.trim() == "[]", "{id}");
    let trail = eventually("the audit", async || {
        let export = ["events", "export", "--since", "1h", "--set", root];
        let out = command(&ready, &export).await.ok()?.1;
        let lines = out.lines().filter(|line| line.contains("audit")).count();
        (lines >= 3).then_some(out)
    })
    .await?;
    for words in [["shop", "/api/v1/keys", "201"], ["shop", "push/forbid", "403"]] {
        let found = trail.lines().any(|line| words.iter().all(|word| line.contains(word)));
        ensure!(found, "{words:?} is not in\n{trail}");
    }
    let metrics = format!("{:?}", node.log().lines());
    for secret in [secret, &token, "the root of it all"] {
        ensure!(!trail.contains(secret) && !metrics.contains(secret), "a secret is shown");
    }
    node.kill().await
}
