//! Retried messages, private events, and counters that are closed.

use anyhow::{Context, Result, ensure};
use auth::Role;
use serde_json::{Value, json};
use testkit::http;

use super::{Cluster, items_so_far, send};
use crate::chat::applications::stored;
use crate::chat::members::ROOM;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn message_retried_at_a_new_home_appears_once() -> Result<()> {
    let mut cluster = Cluster::start("on_report").await?;
    let mut ann = cluster.join(0, Role::Member, "ann").await?;
    let mut bob = cluster.join(1, Role::Member, "bob").await?;
    let message = json!({"t": "chat", "c": "1", "x": "once"});
    let first = send(&mut ann, &message).await?;
    stored(cluster.edge(0).at(8081), json!(["once"])).await?;
    cluster.kill_home().await?;
    // A client that missed the answer does the same, here through another edge.
    let mut ann = cluster.join(1, Role::Member, "ann").await?;
    let again = send(&mut ann, &message).await?;
    ensure!((&again["id"], &again["o"]) == (&first["id"], &first["o"]), "{first} {again}");
    send(&mut bob, &json!({"t": "chat", "c": "1", "x": "once"})).await?;
    let seen = items_so_far(&cluster, &mut bob).await?;
    let senders = seen.iter().filter(|item| item["x"] == "once").map(|item| &item["u"]["id"]);
    ensure!(senders.eq(["ann", "bob"]), "{seen:?}");
    stored(cluster.edge(0).at(8081), json!(["once", "once"])).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn private_events_reach_only_the_back_end() -> Result<()> {
    let mut cluster = Cluster::start("on_private_event").await?;
    let mut ann = cluster.join(0, Role::Member, "ann").await?;
    let mut bob = cluster.join(1, Role::Member, "bob").await?;
    let answer = json!({"t": "app", "c": "1", "k": "answer", "d": "=6*7"});
    let key = json!({"action": "set", "key": "private_events", "value": "answer"});
    cluster.post("moderation", key, 204).await?;
    for _ in 0..2 {
        send(&mut ann, &answer).await?;
    }
    let hook = cluster.notification().await?;
    ensure!(hook["user"] == "ann" && hook["detail"]["d"] == "=6*7", "{hook}");
    let seen = Value::from(items_so_far(&cluster, &mut bob).await?);
    let path = format!("rooms/{ROOM}/history");
    let history = cluster.get(&path, |page| page["messages"][0].is_object()).await?;
    ensure!(!format!("{seen}{history}").contains("6*7"));
    cluster.get("events", |page| page.to_string().contains("6*7")).await?;
    let export = ["events", "export", "--since", "1h", "--format", "csv"];
    let (_, csv, error) = cluster.edge(0).command(&export).await?;
    let lines = Vec::from_iter(csv.lines().filter(|line| line.contains("6*7")));
    let [line] = lines[..] else { anyhow::bail!("{csv}{error}") };
    ensure!(line.contains(r#""private_event","live/c","ann","Name of ann""#), "{line}");
    ensure!(line.contains(r#""answer","'=6*7""#), "{line}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn closed_poll_keeps_its_other_rules() -> Result<()> {
    let (_data, node, ready) = crate::chat::members::closed(&[]).await?;
    let path = format!("/api/v1/rooms/{ROOM}/counters/poll");
    let call = async |method, body: Value| {
        let headers = [("content-type", "application/json")];
        let response =
            http::send(ready.admin, method, &path, &headers, body.to_string().into()).await?;
        anyhow::Ok((response.status, serde_json::from_slice::<Value>(&response.body)?))
    };
    ensure!(call("PATCH", json!({"max": 1})).await?.0 == 404);
    let rules = json!({"open_to": "members", "once": true, "options": ["a"], "max": 3, "ttl": 600});
    let (_, mut expected) = call("PUT", rules).await?;
    expected["open_to"] = "api".into();
    ensure!(call("PATCH", json!({"open_to": "api"})).await? == (200, expected.clone()));
    let update = ["room", "counter", ROOM, "poll", "--update", r#"{"max":5}"#, "--json"];
    let (_, out, error) = crate::api::backend::command(&ready, &update).await?;
    expected["max"] = 5.into();
    ensure!(serde_json::from_str::<Value>(&out).context(error)? == expected);
    ensure!(call("PATCH", json!({"ttl": 0})).await?.0 == 422);
    let (_, replaced) = call("PUT", json!({"once": true, "options": ["a"]})).await?;
    ensure!(replaced["open_to"] == "api" && replaced["max"].is_null(), "PUT replaces all rules");
    node.kill().await
}
