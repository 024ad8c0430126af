//! What a home has acknowledged reaches its successor.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use futures_util::future::try_join_all;
use serde_json::json;
use testkit::eventually;
use testkit::member::Member;
use testkit::publisher::Publisher;

use super::events::export;
use crate::fixtures::crowd::{keep_pushing, settle_at};
use crate::fixtures::places::{Place, lay_out};

const ROOM: &str = "live/show";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn messages_are_answered_and_stored_once_when_their_home_dies() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let places = lay_out(dir.path(), ["o1", "o2", "o3", "e1"]).await?;
    let [o1, o2, _, e1] = &places;
    let mut nodes = try_join_all(places.iter().map(Place::start)).await?;
    let pushing = keep_pushing(Publisher::connect(o1.at(1935), "live", "show").await?);
    settle_at(o2, ROOM).await?;
    let secrets = Vec::from_iter((0..9).map(|number| format!("the secret of member {number}")));
    let mut members =
        try_join_all(secrets.iter().map(|it| Member::join(e1.at(8080), ROOM, it, None))).await?;
    let (mut ids, mut home) = (Vec::new(), Some(nodes.remove(1)));
    for (number, member) in members.iter_mut().enumerate() {
        match number {
            // The home stores the messages so far.
            3 => tokio::time::sleep(Duration::from_secs(1)).await,
            6 => home.take().context("the home")?.kill().await?,
            _ => {}
        }
        let response = member.say("c1", &format!("message {number}")).await?;
        ensure!(response["t"] == "ok", "message {number}: {response}");
        ids.push(response["id"].as_str().context("an id")?.to_owned());
    }
    let admin = format!("admin.listen={}", o1.at(8081));
    let stored = eventually("the last message is stored", async || {
        let events = export(&admin, &[]).await.ok()?;
        let chat = events.iter().filter(|event| event["type"] == "chat");
        let stored = Vec::from_iter(chat.map(ToString::to_string));
        stored.iter().any(|event| event.contains("message 8")).then_some(stored)
    })
    .await?;
    let counts =
        Vec::from_iter(ids.iter().map(|id| stored.iter().filter(|it| it.contains(id)).count()));
    ensure!(counts == [1; 9], "{counts:?}: {stored:#?}");
    pushing.abort();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn chat_does_not_wait_for_a_stream_that_nobody_has() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let places = lay_out(dir.path(), ["o1", "o2", "o3", "e1"]).await?;
    let [o1, o2, _, e1] = &places;
    let mut nodes = try_join_all(places.iter().map(Place::start)).await?;
    let join = async || Member::join(e1.at(8080), ROOM, "the secret of a member", None).await.ok();
    let mut member = eventually("a member joins", join).await?;
    settle_at(o2, ROOM).await?;
    let mut other = Member::join(e1.at(8080), ROOM, "the secret of another", None).await?;
    ensure!(other.say("c1", "before").await?["t"] == "ok");
    nodes.remove(1).kill().await?;
    let response = member.say("c2", "after").await?;
    ensure!(response["t"] == "ok", "{response}");
    ensure!(nodes.iter().any(|node| node.log().has(&["chat starts before the stream", ROOM])));

    let pushing = keep_pushing(Publisher::connect(o1.at(1935), "live", "show").await?);
    let change = member.item(|item| item["t"] == "stream").await?;
    ensure!(change["s"] == "live", "{change}");
    pushing.abort();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn likes_move_with_a_room_that_has_no_members() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let places = lay_out(dir.path(), ["o1", "o2", "o3", "e1"]).await?;
    let [o1, o2, _, e1] = &places;
    let mut nodes = try_join_all(places.iter().map(Place::start)).await?;
    let pushing = keep_pushing(Publisher::connect(o1.at(1935), "live", "show").await?);
    settle_at(o1, ROOM).await?;
    let mut member = Member::join(e1.at(8080), ROOM, "the secret of a member", None).await?;
    member.send(&json!({"t": "like", "n": 5})).await?;
    member.counters(|counters| counters["like"] == 5).await?;
    drop(member);
    nodes.pop().context("the edge")?.terminate().await?;
    eventually("the likes are stored", async || {
        let records = o1.json(&["room", "records", ROOM]).await.ok()?;
        records.to_string().contains("likes").then_some(())
    })
    .await?;
    settle_at(o2, ROOM).await?;
    let _edge = e1.start().await?;
    let member = Member::join(e1.at(8080), ROOM, "the secret of a member", None).await?;
    ensure!(member.welcome["s"]["like"] == 5, "{}", member.welcome);
    pushing.abort();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn likes_outlast_a_home_that_had_all_members() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let places = lay_out(dir.path(), ["o1", "o2", "o3", "e1"]).await?;
    let [o1, o2, _, e1] = &places;
    let config = std::fs::read_to_string(&o2.config)?;
    std::fs::write(&o2.config, config.replace(r#""origin"]"#, r#""origin", "edge"]"#))?;
    let mut nodes = try_join_all(places.iter().map(Place::start)).await?;
    let pushing = keep_pushing(Publisher::connect(o1.at(1935), "live", "show").await?);
    settle_at(o2, ROOM).await?;
    let mut member = Member::join(o2.at(8080), ROOM, "the secret of a member", None).await?;
    member.send(&json!({"t": "like", "n": 5})).await?;
    eventually("the likes are stored", async || {
        let records = o1.json(&["room", "records", ROOM]).await.ok()?;
        records.to_string().contains("likes").then_some(())
    })
    .await?;
    nodes.remove(1).kill().await?;
    let member = eventually("a member joins", async || {
        Member::join(e1.at(8080), ROOM, "the secret of a member", None).await.ok()
    })
    .await?;
    ensure!(member.welcome["s"]["like"] == 5, "{}", member.welcome);
    pushing.abort();
    Ok(())
}
