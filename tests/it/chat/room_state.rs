//! State and counters of a room through moves and the death of nodes.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use serde_json::{Value, json};
use testkit::member::Member;
use testkit::{eventually, http};
use tokio::task::JoinSet;

use crate::chat::applications::{column, post, stored};
use crate::chat::members::{ROOM, refused};
use crate::fixtures::crowd::settle_at;
use crate::fixtures::places::{Place, lay_out};

pub(super) fn secret(number: usize) -> String {
    format!("the secret of guest {number}")
}

pub(super) async fn join(edge: &Place, number: usize) -> Result<Member> {
    eventually("a member joins", async || {
        Member::join(edge.at(8080), ROOM, &secret(number), None).await.ok()
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn state_survives_the_death_of_all_nodes() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let [o1, e1] = &lay_out(dir.path(), ["o1", "e1"]).await?;
    let (origin, edge) = tokio::try_join!(o1.start(), e1.start())?;
    let (banned, mut muted, pardoned) =
        (join(e1, 0).await?, join(e1, 1).await?, join(e1, 2).await?);
    muted.say("1", "before").await?;
    stored(o1.at(8081), json!(["before"])).await?;
    for act in [
        json!({"action": "ban", "user": banned.welcome["uid"], "seconds": 86_400}),
        json!({"action": "mute", "user": muted.welcome["uid"]}),
        json!({"action": "ban", "user": pardoned.welcome["uid"]}),
        json!({"action": "pardon", "user": pardoned.welcome["uid"]}),
        json!({"action": "mode", "slow_s": 7}),
        json!({"action": "pin", "text": "be kind"}),
        json!({"action": "set", "key": "goal", "value": "x".repeat(4096), "ttl": 600}),
    ] {
        post(o1.at(8081), "moderation", act, 204).await?;
    }
    tokio::try_join!(origin.kill(), edge.kill())?;

    let _nodes = tokio::try_join!(o1.start(), e1.start())?;
    let state = eventually("the last messages are back", async || {
        let state = join(e1, 2).await.ok()?.welcome["state"].take();
        (column(&state["chat"], "x") == json!(["before"])).then_some(state)
    })
    .await?;
    ensure!(state["pin"] == "be kind" && state["mode"]["slow_s"] == 7, "{state}");
    ensure!(state["kv"]["goal"]["v"] == "x".repeat(4096));
    ensure!(join(e1, 1).await?.say("2", "after").await?["code"] == "muted");
    let hello = json!({"t": "hello", "v": 1, "room": ROOM, "guest": secret(0)});
    ensure!(refused(e1.at(8080), &hello).await?.0 == 4005);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn shares_are_given_once_through_failover() -> Result<()> {
    red_packet(100, 40).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "make red-packet"]
async fn red_packet_of_a_thousand_members() -> Result<()> {
    red_packet(1000, 100).await
}

/// The home is moved under the first claims, and the next one is killed under all the rest.
async fn red_packet(members: usize, shares: usize) -> Result<()> {
    let dir = tempfile::tempdir()?;
    let [o1, o2, o3, e1, e2] = &lay_out(dir.path(), ["o1", "o2", "o3", "e1", "e2"]).await?;
    let (_ledger, _second, third) = tokio::try_join!(o1.start(), o2.start(), o3.start())?;
    let _edges = tokio::try_join!(e1.start(), e2.start())?;
    crate::cluster::quorum::status(o1, "three voters", |status| {
        crate::cluster::quorum::votes(status, 3)
    })
    .await?;
    let mut crowd = vec![join(e1, 0).await?];
    let path = format!("/api/v1/rooms/{ROOM}/counters/packet");
    let rules = json!({"open_to": "guests", "once": true, "max": shares});
    ensure!(http::put(o1.at(8081), &path, &rules).await?.status == 200);
    settle_at(o2, ROOM).await?;
    for number in 1..members {
        crowd.push(join([e1, e2][number % 2], number).await?);
    }
    let mut claims: JoinSet<_> = crowd.drain(..shares / 4).map(claim).collect();
    settle_at(o3, ROOM).await?;
    let mut answers = std::mem::take(&mut claims).join_all().await;
    claims = crowd.into_iter().map(claim).collect();
    answers.push(claims.join_next().await.context("a claim")??);
    third.kill().await?;
    answers.extend(claims.join_all().await);

    let (mut won, mut retries) = (BTreeMap::new(), 0);
    for answer in answers {
        let Claim { member, share, attempts } = answer?;
        retries += attempts - 1;
        let Some(share) = share else { continue };
        ensure!(won.insert(share, member.welcome["uid"].clone()).is_none(), "{share} twice");
        ensure!(claim(member).await?.share == Some(share), "another share at the next home");
    }
    ensure!(won.keys().copied().eq(1..=shares as u64), "{won:?}");
    let entries = http::get(o1.at(8081), &format!("{path}/entries")).await?;
    let entries: Value = serde_json::from_slice(&entries.body)?;
    ensure!(column(&entries["entries"], "user") == Value::from_iter(won.into_values()));
    println!("{members} members, {shares} shares, each given once; {retries} claims repeated");
    Ok(())
}

struct Claim {
    member: Member,
    share: Option<u64>,
    attempts: u32,
}

async fn claim(mut member: Member) -> Result<Claim> {
    for attempts in 1..60 {
        let answer =
            member.ask(&json!({"t": "count", "c": attempts.to_string(), "k": "packet"})).await?;
        let Some(ms) = answer["retry_ms"].as_u64() else {
            ensure!(answer["t"] == "ok" || answer["code"] == "exhausted", "{answer}");
            return Ok(Claim { member, share: answer["v"].as_u64(), attempts });
        };
        tokio::time::sleep(Duration::from_millis(ms)).await;
    }
    bail!("the room stays unavailable")
}
