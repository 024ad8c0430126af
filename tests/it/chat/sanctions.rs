//! Ranks, bans and mutes with tokens on separate nodes, through the death of the room's home.

use anyhow::{Result, ensure};
use auth::Role;
use serde_json::{Value, json};
use testkit::member::Member;
use testkit::{eventually, http};

use crate::chat::applications::{column, post};
use crate::chat::members::{ROOM, SECRET, Token, refused, until};
use crate::cluster::quorum::{status, votes};
use crate::fixtures::crowd::settle_at;
use crate::fixtures::places::{Place, lay_out};

async fn places<const N: usize>(
    dir: &std::path::Path,
    ids: [&'static str; N],
) -> Result<[Place; N]> {
    let places = lay_out(dir, ids).await?;
    for place in &places {
        place.set("auth", &format!("token_secret = \"{SECRET}\""))?;
    }
    Ok(places)
}

pub(crate) async fn join(edge: &Place, role: Role, user: &str) -> Result<Member> {
    let token = Token::new(role, user).signed();
    eventually(&format!("{user} joins"), async || {
        Member::with_token(edge.at(8080), ROOM, &token).await.ok()
    })
    .await
}

/// Sends a `mod` frame until the room takes it, and checks the result: `ok` or an error code.
async fn act(member: &mut Member, mut frame: Value, expected: &str) -> Result<Value> {
    (frame["c"], frame["t"]) = (format!("{:x}", rand::random::<u64>()).into(), "mod".into());
    resend(member, &frame, expected).await
}

async fn resend(member: &mut Member, frame: &Value, expected: &str) -> Result<Value> {
    let is_final = |it: &Value| it["code"] != "unavailable" && it["code"] != "rate_limited";
    let response = until(member, frame, is_final).await?;
    ensure!(response["code"].as_str().unwrap_or("ok") == expected, "{frame}: {response}");
    Ok(response)
}

pub(crate) async fn is_banned(edge: &Place, user: &str) -> Result<()> {
    let hello = json!({"t": "hello", "v": 1, "room": ROOM, "token": Token::new(Role::Member, user).signed()});
    eventually(&format!("{user} is refused"), async || {
        refused(edge.at(8080), &hello).await.ok().filter(|closed| closed.0 == 4005).map(drop)
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn ranks_and_sanctions_survive_a_failover() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let [o1, o2, o3, e1, e2] = &places(dir.path(), ["o1", "o2", "o3", "e1", "e2"]).await?;
    let (_first, _second, home) = tokio::try_join!(o1.start(), o2.start(), o3.start())?;
    let _edges = tokio::try_join!(e1.start(), e2.start())?;
    status(o1, "three voters", |status| votes(status, 3)).await?;
    let mut host = join(e1, Role::Host, "h").await?;
    settle_at(o3, ROOM).await?;
    let mut moderator = join(e2, Role::Mod, "m").await?;
    let mut absent = join(e1, Role::Mod, "n").await?;
    act(&mut absent, json!({"a": "mute", "uid": "loud"}), "ok").await?;
    drop(absent);
    act(&mut host, json!({"a": "ban", "uid": "troll"}), "ok").await?;
    act(&mut moderator, json!({"a": "mute", "uid": "troll", "s": 600}), "ok").await?;
    post(o1.at(8081), "moderation", json!({"action": "set", "key": "card", "value": "tea"}), 204)
        .await?;
    post(o1.at(8081), "moderation", json!({"action": "mute", "user": "spam"}), 204).await?;
    let lost = json!({"t": "mod", "c": "lost", "a": "ban", "uid": "u"});
    resend(&mut moderator, &lost, "ok").await?;
    act(&mut host, json!({"a": "pardon", "uid": "u"}), "ok").await?;

    home.kill().await?;
    resend(&mut moderator, &lost, "ok").await?;
    for frame in [
        json!({"a": "pardon", "uid": "troll"}),
        json!({"a": "ban", "uid": "n"}),
        json!({"a": "clear", "uid": "h"}),
        json!({"a": "set", "k": "card", "v": "mine"}),
    ] {
        act(&mut moderator, frame, "forbidden").await?;
    }
    // The next home stores the target again, with what it has read.
    act(&mut host, json!({"a": "ban", "uid": "spam"}), "ok").await?;
    let listed = e1.json(&["room", "sanctions", ROOM, "spam"]).await?;
    ensure!(column(&listed[0]["penalties"], "caller") == json!(["local", null]), "{listed}");
    post(o1.at(8081), "moderation", json!({"action": "pardon", "user": "spam"}), 204).await?;
    let listed = act(&mut moderator, json!({"a": "list"}), "ok").await?["sanctions"]["all"].take();
    ensure!(column(&listed, "uid") == json!(["loud", "troll", "troll"]), "{listed}");
    ensure!(column(&listed, "by") == json!(["mod", "host", "mod"]), "{listed}");
    act(&mut moderator, json!({"a": "unmute", "uid": "troll"}), "ok").await?;
    act(&mut moderator, json!({"a": "pardon", "uid": "loud"}), "ok").await?;
    for edge in [e1, e2] {
        is_banned(edge, "troll").await?;
    }
    let listed = e1.json(&["room", "sanctions", ROOM]).await?;
    ensure!(column(&listed, "user") == json!(["troll"]), "{listed}");
    ensure!(column(&listed[0]["penalties"], "kind") == json!(["ban"]), "{listed}");

    act(&mut host, json!({"a": "mute", "uid": "m"}), "ok").await?;
    for frame in [json!({"a": "pardon", "uid": "m"}), json!({"a": "pin", "v": "mine"})] {
        act(&mut moderator, frame, "muted").await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn old_removals_spare_new_connections() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let [o1, e1, e2] = &places(dir.path(), ["o1", "e1", "e2"]).await?;
    let _nodes = tokio::try_join!(o1.start(), e1.start(), e2.start())?;
    let (mut host, mut member) =
        (join(e1, Role::Host, "h").await?, join(e2, Role::Member, "u").await?);
    for action in ["ban", "kick"] {
        let frame = json!({"t": "mod", "c": action, "a": action, "uid": "u"});
        resend(&mut host, &frame, "ok").await?;
        ensure!(member.closed().await?.0 == 4005);
        act(&mut host, json!({"a": "pardon", "uid": "u"}), "ok").await?;
        member = join(e2, Role::Member, "u").await?;
        resend(&mut host, &frame, "ok").await?;
        // The second item follows a tick that would have closed the connection.
        for text in [format!("after the {action}"), format!("still here after the {action}")] {
            act(&mut host, json!({"a": "pin", "v": text}), "ok").await?;
            member.item(|item| item["v"] == text.as_str()).await?;
        }
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn commands_list_and_undo_while_the_room_has_no_home() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let [o1, o2] = &places(dir.path(), ["o1", "x2"]).await?;
    let origin = std::fs::read_to_string(&o2.config)?.replace(r#"["edge"]"#, r#"["origin"]"#);
    let control = std::fs::read_to_string(&o1.config)?.replace(r#", "origin""#, "");
    std::fs::write(&o2.config, origin)?;
    std::fs::write(&o1.config, control)?;
    let (_control, home) = tokio::try_join!(o1.start(), o2.start())?;
    post(o1.at(8081), "moderation", json!({"action": "pin", "text": "be kind"}), 204).await?;
    let commands: [&[&str]; 7] = [
        &["ban", ROOM, "a&\u{1b}[2J"],
        &["ban", ROOM, "b", "--for", "1h"],
        &["mute", ROOM, "b"],
        &["pardon", ROOM, "b", "--only", "ban"],
        &["ban", ROOM, "c"],
        &["pardon", ROOM, "c"],
        &["ban", ROOM, "--address", "192.0.2.7"],
    ];
    for command in commands {
        o1.json(&[&["room"], command].concat()).await?;
    }
    o1.json(&["room", "mode", ROOM, r#"{"slow_s":5}"#]).await?;
    home.kill().await?;

    let state = o1.json(&["room", "state", ROOM]).await?;
    ensure!(state["mode"]["slow_s"] == 5 && state["keys"][0]["value"] == "be kind", "{state}");
    let (_, table, _) = o1.command(&["room", "sanctions", ROOM]).await?;
    ensure!(table.lines().count() == 4 && table.contains(r"a&\u{1b}[2J"), "{table}");
    let get = async |query: &str| -> Result<Value> {
        let page =
            http::get(o1.at(8081), &format!("/api/v1/rooms/{ROOM}/sanctions?{query}")).await?;
        Ok(serde_json::from_slice(&page.body)?)
    };
    let first = get("limit=2").await?;
    ensure!(first["total"] == 3 && first["next"] == "user:b", "{first}");
    ensure!(column(&first["sanctions"][1]["penalties"], "kind") == json!(["mute"]), "{first}");
    let second = get("limit=2&after=user:b").await?;
    ensure!(column(&second["sanctions"], "address") == json!(["192.0.2.7"]), "{second}");
    ensure!(second["next"].is_null() && get("user=b").await?["total"] == 1);
    ensure!(get("after=b").await?["status"] == 400);
    Ok(())
}
