//! Order in a room from outside: the application reviews what is said, and takes tokens back.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use auth::Role;
use serde_json::{Value, json};
use testkit::events::Events;
use testkit::member::{Closed, Member};
use testkit::{addr, http as web};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use crate::chat::members::{ROOM, Token, closed, refused};

/// A back-end that says of a message what stands in it: `allow`, `deny`, `hold`, or nothing for long.
async fn reviewer() -> Result<SocketAddr> {
    let listener = TcpListener::bind((addr::fresh(), 0)).await?;
    let address = listener.local_addr()?;
    tokio::spawn(async move {
        while let Ok((socket, _)) = listener.accept().await {
            tokio::spawn(review(socket));
        }
    });
    Ok(address)
}

async fn review(mut socket: TcpStream) -> Result<()> {
    let mut asked = Vec::new();
    while !asked.ends_with(b"}") {
        ensure!(socket.read_buf(&mut asked).await? > 0);
    }
    let text = String::from_utf8(asked)?;
    let (_, body) = text.split_once("\r\n\r\n").context("a request")?;
    let said = serde_json::from_str::<Value>(body)?["text"].as_str().unwrap_or_default().to_owned();
    let answer = match said.split_whitespace().next() {
        Some("deny") => r#"{"allow":false}"#,
        Some("hold") => r#"{"hold":true}"#,
        Some("wait") => return std::future::pending().await,
        _ => r#"{"allow":true}"#,
    };
    let head = format!("HTTP/1.1 200 OK\r\ncontent-length: {}\r\n\r\n", answer.len());
    Ok(socket.write_all(format!("{head}{answer}").as_bytes()).await?)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn messages_are_reviewed_before_display() -> Result<()> {
    let url = format!("hooks.url=http://{}/", reviewer().await?);
    let settings = [
        url.as_str(),
        "hooks.allow_private=true",
        "hooks.events=on_message_review",
        "hooks.review_timeout=2s",
    ];
    let args: Vec<&str> = settings.iter().flat_map(|setting| ["--set", setting]).collect();
    let (_data, node, ready) = closed(&[&args[..], &["--edges", "2"]].concat()).await?;
    let (one, two) = (ready.http[0], ready.http[1]);
    let mut host = Member::with_token(one, ROOM, &Token::new(Role::Host, "h").signed()).await?;
    let mut reader = Member::with_token(two, ROOM, &Token::new(Role::Guest, "r").signed()).await?;
    let mut people = Vec::new();
    for (text, answer) in
        [("allow me", "ok"), ("deny me", "err"), ("hold me", "held"), ("wait", "held")]
    {
        let token = Token::new(Role::Member, text).signed();
        let mut member = Member::with_token(two, ROOM, &token).await?;
        let said = member.say("c1", text).await?;
        ensure!(said["t"] == answer, "{text}: {said}");
        ensure!(answer != "err" || said["code"] == "filtered", "{said}");
        people.push(member);
    }
    reader.item(|item| item["x"] == "allow me").await?;
    let held = host.item(|item| item["t"] == "wait" && item["x"] == "hold me").await?;
    let late = Member::with_token(two, ROOM, &Token::new(Role::Mod, "m").signed()).await?;
    let waiting = late.welcome["m"].as_array().context("what waits")?;
    ensure!(waiting.iter().filter(|item| item["t"] == "wait").count() == 2, "{}", late.welcome);

    let approve = json!({"t": "mod", "c": "m1", "a": "approve", "ids": [held["id"]]});
    ensure!(host.ask(&approve).await?["t"] == "ok");
    let shown = reader.item(|item| item["t"] == "chat").await?;
    ensure!(shown["x"] == "hold me" && shown["u"]["id"] == "hold me", "{shown}");
    let unseen = reader.take_items();
    ensure!(!unseen.iter().any(|item| item["t"] == "wait"), "{unseen:?}");
    let metrics = web::get(ready.admin, "/metrics").await?.text();
    ensure!(metrics.contains("tidewater_room_held_messages_total 2"), "{metrics}");
    node.kill().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn revoked_tokens_cut_members_on_every_edge() -> Result<()> {
    let (_data, node, ready) = closed(&["--edges", "2"]).await?;
    let (one, two) = (ready.http[0], ready.http[1]);
    let token = |user: &str| Token::new(Role::Member, user).signed();
    let here = Member::with_token(one, ROOM, &token("u7")).await?;
    let there = Member::with_token(two, ROOM, &token("u7")).await?;
    let mut other = Member::with_token(two, ROOM, &token("u8")).await?;
    let mut listens = Events::open(two, &format!("/sse/{ROOM}?token={}", token("u7"))).await?;
    listens.next().await?;
    let began = std::time::Instant::now();
    let revoke = json!({"user": "u7", "room": ROOM});
    let revoked = web::post(ready.admin, "/api/v1/revocations", &revoke).await?;
    ensure!(revoked.status == 201, "{}", revoked.text());
    for member in [here, there] {
        let Closed(code, reason) = member.closed().await?;
        ensure!(code == 4003 && reason.contains("revoked"), "{code} {reason}");
    }
    let bye = loop {
        let (_, frame) = listens.next().await?;
        if frame["t"] == "bye" {
            break frame;
        }
    };
    println!("members on two edges were cut after {:?}", began.elapsed());
    ensure!(bye["code"] == 4003, "{bye}");
    let hello = json!({"t": "hello", "v": 1, "room": ROOM, "token": token("u7")});
    ensure!(refused(one, &hello).await?.0 == 4003, "and does not come in again");
    ensure!(other.say("c1", "still here").await?["t"] == "ok");

    // All tokens of the room: all members are disconnected.
    let revoked = web::post(ready.admin, "/api/v1/revocations", &json!({"room": ROOM})).await?;
    ensure!(revoked.status == 201, "{}", revoked.text());
    ensure!(other.closed().await?.0 == 4003);
    tokio::time::timeout(Duration::from_secs(10), node.kill()).await?
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn kicked_member_may_return_at_once() -> Result<()> {
    let (_data, _node, ready) = closed(&[]).await?;
    let join = async |role, user| {
        Member::with_token(ready.http[0], ROOM, &Token::new(role, user).signed()).await
    };
    let (mut host, kicked) = (join(Role::Host, "h").await?, join(Role::Member, "u").await?);
    // The edge has reached the home.
    host.say("zero", "zero").await?;
    let kick = json!({"action": "kick", "user": "u"});
    let kick = web::post(ready.admin, &format!("/api/v1/rooms/{ROOM}/moderation"), &kick).await?;
    ensure!(kick.status < 300, "{}", kick.text());
    kicked.closed().await.context("the kick")?;
    let mut returned = join(Role::Member, "u").await?;
    for text in ["one", "two"] {
        let message = json!({"t": "chat", "c": text, "u": {"id": "shop", "r": "host"}, "x": text});
        let sent =
            web::post(ready.admin, &format!("/api/v1/rooms/{ROOM}/messages"), &message).await?;
        ensure!(sent.status == 200, "{}", sent.text());
        returned.item(|item| item["x"] == text).await?;
    }
    Ok(())
}
