//! The requests that each release's manual shows get their documented responses from a node that requires tokens.

use std::collections::BTreeMap;
use std::fs;
use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use futures_util::{SinkExt, StreamExt};
use serde_json::{Value, json};
use testkit::events::Events;
use testkit::member::Member;
use testkit::player::Player;
use testkit::process::{self, Ready, Tidewater};
use testkit::publisher::{Publisher, Refused};
use testkit::{PATIENCE, flv, http, json_server};
use tokio::net::TcpStream;
use tokio::process::Command;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, timeout};
use tokio_websockets::{ClientBuilder, MaybeTlsStream, Message, WebSocketStream};

use super::fixture;
use super::transcript::{self, Step, Variables};

const ADMIN_TOKEN: &str = "the-admin-token-of-this-test";
/// Pause between the attempts of an `until` step: within the request rates that a node allows.
const RETRY: Duration = Duration::from_millis(250);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn requests_of_ee0f98a_get_their_responses() -> Result<()> {
    replay("ee0f98a", &["common", "ee0f98a"]).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn requests_of_6562e98_get_their_responses() -> Result<()> {
    replay("6562e98", &["common", "6562e98"]).await
}

async fn replay(release: &str, transcripts: &[&str]) -> Result<()> {
    let (node, mut client) = Client::start(release).await?;
    let mut failures = Vec::new();
    for name in transcripts {
        let name = format!("{name}.requests");
        for step in transcript::parse(&fs::read_to_string(fixture(&name))?)? {
            if let Err(error) = client.run(&step).await {
                eprintln!("{name}:{}: {}\n    {error:#}", step.line, step.request);
                failures.push(format!("{name}:{}", step.line));
            }
        }
    }
    ensure!(failures.is_empty(), "undocumented responses at {}", failures.join(", "));
    node.kill().await
}

/// A WebSocket of a room, and the frames that no step has matched yet.
struct Chat {
    socket: WebSocketStream<MaybeTlsStream<TcpStream>>,
    unmatched: Vec<Value>,
}

/// An application, its users and an operator.
struct Client {
    dir: tempfile::TempDir,
    ready: Ready,
    variables: Variables,
    chats: BTreeMap<String, Chat>,
    webhooks: mpsc::Receiver<(String, Value)>,
}

impl Client {
    async fn start(release: &str) -> Result<(Tidewater, Self)> {
        let dir = tempfile::tempdir()?;
        let (backend, webhooks) = json_server::start(|request| {
            let is_held = request["text"].as_str().is_some_and(|text| text.starts_with("review"));
            (200, if is_held { r#"{"hold":true}"# } else { "" })
        })
        .await?;
        let settings = [
            &format!("admin.token={ADMIN_TOKEN}"),
            &format!("hooks.url=http://{backend}/hooks"),
            "hooks.secret=between Tidewater and the back-end",
            "hooks.allow_private=true",
            "hooks.events=on_publish,on_unpublish,on_message_review",
            "hooks.review_timeout=5s",
            "auth.token_secret=a secret of thirty-two bytes, here",
            "auth.tx_push_key=e12c46f2612d5106e2034781ab261ca3",
            "auth.tx_play_key=e12c46f2612d5106e2034781ab261ca3",
            "auth.publish=key",
            "auth.allow_guests=false",
            "room.open_gifts=false",
            "room.shop_key=the shop signs its orders with this key",
            "room.publish_grace=1s",
            "record.store=file",
            "record.min_free=1MiB",
            "analytics.interval=5s",
            "forward.allow_private=true",
        ];
        let arguments: Vec<_> = settings.iter().flat_map(|setting| ["--set", setting]).collect();
        let (node, ready) = Tidewater::dev(&dir.path().join("node"), &arguments).await?;
        let mut variables = Variables::default();
        variables.set("edge", ready.http[0]);
        variables.set("rtmp", ready.rtmp);
        variables.set("unused", SocketAddr::from((testkit::addr::fresh(), 1935)));
        // Paths in a configuration are relative to its file, and the samples name the folder of an installation.
        for sample in fs::read_dir(fixture(&format!("{release}.config")))? {
            let sample = sample?;
            let text = fs::read_to_string(sample.path())?.replace("/etc/tidewater/", "");
            fs::write(dir.path().join(sample.file_name()), text)?;
        }
        Ok((node, Self { dir, ready, variables, chats: BTreeMap::new(), webhooks }))
    }

    async fn run(&mut self, step: &Step) -> Result<()> {
        let request = self.variables.expand(&step.request)?;
        let pattern = pattern(&self.variables.expand(&step.response)?)?;
        let (request, deadline) = match request.strip_prefix("until ") {
            Some(request) => (request, Instant::now() + PATIENCE),
            None => (&*request, Instant::now()),
        };
        loop {
            let response = self.send(request, &pattern).await?;
            let checked = self.variables.check(&pattern, &response);
            match (checked, &step.known_break) {
                (Ok(()), None) | (Err(_), Some(_)) => return Ok(()),
                (Ok(()), Some(why)) => bail!("this known break is fixed; remove its line: {why}"),
                (Err(_), None) if Instant::now() < deadline => sleep(RETRY).await,
                (Err(error), None) => return Err(error.context(format!("got {response}"))),
            }
        }
    }

    async fn send(&mut self, request: &str, pattern: &Value) -> Result<Value> {
        let (kind, rest) = first_word(request);
        let Ready { admin, rtmp, .. } = self.ready;
        let edge = self.ready.http[0];
        let rest = rest.replace(&format!("http://{edge}/"), "/");
        Ok(match kind {
            "api" => fetch(admin, &rest, Some(ADMIN_TOKEN)).await?,
            "edge" => fetch(edge, &rest, None).await?,
            "tidewater" => self.command(&rest).await?,
            "ws" => json!({"body": self.chat(&rest, &pattern["body"]).await?}),
            "sse" => json!({"body": Events::open(edge, &rest).await?.next().await?.1}),
            "webhook" => {
                let (head, body) =
                    timeout(PATIENCE, self.webhooks.recv()).await?.context("ended")?;
                let headers = head.lines().filter_map(|line| line.split_once(": "));
                json!({"headers": headers.collect::<BTreeMap<_, _>>(), "body": body})
            }
            _ => match media(kind, &rest, rtmp, edge).await {
                Ok(()) => json!({"body": "accepted"}),
                Err(error) => {
                    json!({"body": format!("refused: {}", error.downcast::<Refused>()?.0)})
                }
            },
        })
    }

    async fn command(&self, line: &str) -> Result<Value> {
        let mut command = Command::new(process::binary());
        for (index, piece) in line.split('\'').enumerate() {
            let is_quoted = index % 2 == 1;
            command.args(if is_quoted { vec![piece] } else { piece.split_whitespace().collect() });
        }
        if !["certs", "check-config"].contains(&first_word(line).0) {
            command.env("TIDEWATER_ADMIN__LISTEN", self.ready.admin.to_string());
            command.env("TIDEWATER_ADMIN__TOKEN", ADMIN_TOKEN);
        }
        let output = command.current_dir(&self.dir).kill_on_drop(true).output();
        let output = timeout(PATIENCE, output).await??;
        let stderr = String::from_utf8_lossy(&output.stderr);
        Ok(json!({"status": output.status.code(), "body": body(&output.stdout), "stderr": stderr}))
    }

    /// Sends a frame, if the step has one, and waits for a frame that matches `pattern`.
    async fn chat(&mut self, step: &str, pattern: &Value) -> Result<Value> {
        let (name, frame) = first_word(step);
        if !self.chats.contains_key(name) {
            let socket = Member::open(self.ready.http[0]).await?;
            self.chats.insert(name.to_owned(), Chat { socket, unmatched: Vec::new() });
        }
        let Chat { socket, unmatched } = self.chats.get_mut(name).context("it was inserted")?;
        if !frame.is_empty() {
            socket.send(Message::text(frame.to_owned())).await?;
        }
        let deadline = Instant::now() + PATIENCE;
        while !pattern.is_null() {
            let mut frames = unmatched.iter();
            if let Some(frame) = frames.find(|frame| self.variables.check(pattern, frame).is_ok()) {
                return Ok(frame.clone());
            }
            let Ok(Some(message)) = tokio::time::timeout_at(deadline, socket.next()).await else {
                bail!("no frame is {pattern} among {}", json!(unmatched));
            };
            let message = message?;
            if let Some((code, _)) = message.as_close() {
                unmatched.push(json!({"close": u16::from(code)}));
            } else if let Some(text) = message.as_text() {
                if text == r#"{"t":"ping"}"# {
                    socket.send(Message::text(r#"{"t":"pong"}"#)).await?;
                }
                unmatched.push(serde_json::from_str(text)?);
            }
        }
        Ok(Value::Null)
    }
}

/// Publishes or plays `url`.
async fn media(kind: &str, url: &str, rtmp: SocketAddr, edge: SocketAddr) -> Result<()> {
    let stream = || url.strip_prefix(&format!("rtmp://{rtmp}/live/")).context("not an RTMP URL");
    match kind {
        "push" => {
            let mut publisher = Publisher::connect(rtmp, "live", stream()?).await?;
            tokio::spawn(async move { publisher.send(Duration::from_secs(3600)).await });
        }
        "rtmp" => Player::connect(rtmp, "live", stream()?).await?.watch(5).await?,
        "flv" => {
            let mut viewer = flv::Viewer::connect(edge, url).await?;
            ensure!(!viewer.watch(|seen| seen.video >= 5).await?.ended, "the stream has ended");
        }
        "wsflv" => {
            let (mut socket, _) = ClientBuilder::new().uri(url)?.connect().await?;
            let first = timeout(PATIENCE, socket.next()).await?.context("no message")??;
            ensure!(first.as_payload().starts_with(b"FLV"), "no FLV header");
        }
        _ => bail!("unknown kind of request: {kind}"),
    }
    Ok(())
}

/// Sends `METHOD PATH [NAME:VALUE]… [BODY]`.
async fn fetch(to: SocketAddr, request: &str, token: Option<&str>) -> Result<Value> {
    let (method, rest) = first_word(request);
    let (path, rest) = first_word(rest);
    let (mut headers, content) = headers(rest);
    if let Some(token) = token {
        headers.entry("authorization").or_insert(format!("Bearer {token}"));
    }
    if !content.is_empty() {
        headers.entry("content-type").or_insert("application/json".to_owned());
    }
    let headers: Vec<_> = headers.iter().map(|(name, value)| (*name, value.as_str())).collect();
    let response = http::send(to, method, path, &headers, content.to_owned().into()).await?;
    let names = response.headers.keys().map(|name| name.as_str());
    let headers: BTreeMap<_, _> = names.map(|name| (name, response.header(name))).collect();
    Ok(json!({"status": response.status, "headers": headers, "body": body(&response.body)}))
}

/// Reads `[STATUS] [NAME:VALUE]… [BODY]`.
fn pattern(response: &str) -> Result<Value> {
    let mut pattern = json!({});
    let (first, mut rest) = first_word(response);
    match first.parse::<u16>() {
        Ok(status) => pattern["status"] = status.into(),
        Err(_) => rest = response,
    }
    let (headers, body) = headers(rest);
    if !headers.is_empty() {
        pattern["headers"] = json!(headers);
    }
    if !body.is_empty() {
        pattern["body"] = serde_json::from_str(body).with_context(|| format!("pattern {body}"))?;
    }
    Ok(pattern)
}

/// Splits leading words of the form `name:value` from the rest. A `~` in a value is a space.
fn headers(mut text: &str) -> (BTreeMap<&str, String>, &str) {
    let mut headers = BTreeMap::new();
    while let (word, rest) = first_word(text)
        && let Some((name, value)) = word.split_once(':')
        && name.bytes().all(|b| b.is_ascii_lowercase() || b == b'-')
    {
        headers.insert(name, value.replace('~', " "));
        text = rest;
    }
    (headers, text)
}

/// JSON as it is; other text as an array of lines, each of which may be JSON.
fn body(bytes: &[u8]) -> Value {
    serde_json::from_slice(bytes).unwrap_or_else(|_| {
        let Ok(text) = str::from_utf8(bytes) else { return json!("binary") };
        text.lines()
            .map(|line| serde_json::from_str(line).unwrap_or_else(|_| json!(line)))
            .collect()
    })
}

fn first_word(text: &str) -> (&str, &str) {
    text.split_once(' ').unwrap_or((text, ""))
}
