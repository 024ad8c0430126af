//! Reports of viewers, on their ways to moderators, the API and the back-end.

use anyhow::{Context, Result, ensure};
use auth::Role;
use serde_json::json;
use testkit::PATIENCE;
use testkit::member::Member;
use testkit::present;

use super::{backend, cluster, items, until};
use crate::chat::members::{ROOM, Token};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reports_reach_moderators_api_and_webhook() -> Result<()> {
    let (data, (hook, mut requests)) = (tempfile::tempdir()?, backend("on_report").await?);
    let (node, ready) = cluster(data.path(), &format!("--edges=2 {hook}")).await?;
    let join = async |edge: usize, role, user| {
        Member::with_token(ready.http[edge], ROOM, &Token::new(role, user).signed()).await
    };
    let (mut ann, mut bob) =
        (join(0, Role::Guest, "ann").await?, join(0, Role::Member, "bob").await?);
    let mut host = join(0, Role::Host, "host").await?;
    let id = bob.say("1", "buy pills").await?["id"].take();
    for cid in ["1", "2"] {
        let report =
            json!({"t": "report", "c": cid, "reason": "spam", "message": id, "note": "again"});
        ensure!(ann.ask(&report).await?["t"] == "ok");
    }
    ensure!(
        ann.ask(&json!({"t": "report", "c": "3", "reason": "a b"})).await?["code"] == "bad_request"
    );
    ensure!(ann.ask(&json!({"t": "report", "c": "4", "reason": "fraud"})).await?["t"] == "ok");

    let item = host.item(|item| item["t"] == "report").await?;
    ensure!(
        item["x"] == "buy pills"
            && item["u"]["id"] == "bob"
            && !item.to_string().contains("\"ann\""),
        "{item}"
    );
    join(1, Role::Mod, "late").await?.item(|late| *late == item).await?;
    host.say("1", "noted").await?;
    ensure!(bob.item(|item| item["t"] == "report" || item["x"] == "noted").await?["t"] == "chat");
    let (_, hook) = tokio::time::timeout(PATIENCE, requests.recv()).await?.context("a webhook")?;
    ensure!(hook["user"] == "ann" && hook["detail"]["author"] == "bob", "{hook}");
    let page = until(ready.admin, "/api/v1/reports?room=live/c", |page| {
        page["events"][1]["detail"]["reason"] == "fraud"
    })
    .await?;
    ensure!(
        items(&page["events"]).count() == 2
            && page["events"][0]["detail"] == *present(&hook["detail"])?,
        "{page}"
    );

    for number in 1..=6 {
        let answer = bob
            .ask(&json!({"t": "report", "c": format!("r{number}"), "reason": format!("r{number}")}))
            .await?;
        ensure!((answer["code"] == "rate_limited") == (number == 6), "{answer}");
    }
    node.kill().await
}
