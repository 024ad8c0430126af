//! Erasure of a user, checked by what members receive and by the bytes in the nodes' data folders.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use auth::Role;
use serde_json::{Value, json};
use testkit::{eventually, http};

use super::{Cluster, items_so_far, send};

/// The name, the profile and all texts of the user end in this; its id alone does not.
const TRACE: &str = "of ann";

fn files_with_trace(path: &Path) -> Vec<PathBuf> {
    if let Ok(entries) = std::fs::read_dir(path) {
        return entries.flatten().flat_map(|entry| files_with_trace(&entry.path())).collect();
    }
    let bytes = std::fs::read(path).unwrap_or_default();
    Vec::from_iter(String::from_utf8_lossy(&bytes).contains(TRACE).then(|| path.to_owned()))
}

/// Asserts that nobody who joins or resumes at an edge receives anything of the user.
async fn ensure_forgotten(cluster: &Cluster, start: &Value) -> Result<()> {
    for edge in 0..2 {
        items_so_far(cluster, &mut cluster.join(edge, Role::Member, "cy").await?).await?;
        for (role, user) in [(Role::Host, "host"), (Role::Mod, "mod"), (Role::Member, "ann")] {
            for from in [&Value::Null, start] {
                let welcome = cluster.resume(edge, role, user, from).await?.welcome;
                ensure!(!welcome.to_string().contains(TRACE), "{user} at {edge}: {welcome}");
                ensure!(welcome["state"]["pin"].is_null(), "{welcome}");
            }
        }
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn erasure_reaches_memory_and_disks() -> Result<()> {
    let mut cluster = Cluster::start("on_gift").await?;
    let mut ann = cluster.join(0, Role::Member, "ann").await?;
    let mut bob = cluster.join(1, Role::Member, "bob").await?;
    let start = bob.position.clone();
    let key = json!({"action": "set", "key": "private_events", "value": "answer"});
    cluster.post("moderation", key, 204).await?;
    // Rows of both users share pages, which are split as they fill.
    for number in 0..200 {
        let user = ["ann", "bob"][number % 2];
        let (u, x) = (json!({"id": user}), format!("{number} text of {user}"));
        cluster.post("messages", json!({"t": "chat", "c": x, "u": u, "x": x}), 200).await?;
    }
    let giver = json!({"id": "ann", "n": "Name of ann", "p": {"bio": "Profile of ann"}});
    for message in [
        json!({"t": "gift", "c": "g", "u": giver, "g": "rose", "value": 7}),
        json!({"t": "app", "c": "d", "k": "won", "d": "prize of ann", "to": "ann", "ttl": 600}),
    ] {
        cluster.post("messages", message, 200).await?;
    }
    send(&mut ann, &json!({"t": "app", "c": "1", "k": "answer", "d": "answer of ann"})).await?;
    send(&mut bob, &json!({"t": "chat", "c": "1", "x": "stays"})).await?;
    cluster.get("events", |page| page.to_string().contains("answer of ann")).await?;
    let data = cluster.dir.path().join("data");
    ensure!(!files_with_trace(&data).is_empty(), "the search finds nothing to begin with");
    // This one is still on its way to the store.
    send(&mut ann, &json!({"t": "chat", "c": "2", "x": "last word of ann"})).await?;
    drop(ann);

    erase(&cluster).await?;
    ensure!(bob.item(|item| item["t"] == "clear").await?["erased"] == true);
    // Events of one home are stored in their order.
    send(&mut bob, &json!({"t": "chat", "c": "2", "x": "afterwards"})).await?;
    let export = cluster.get("events", |page| page.to_string().contains("afterwards")).await?;
    ensure!(!export.to_string().contains(TRACE), "{export}");
    let clean =
        eventually("clean disks", async || files_with_trace(&data).is_empty().then_some(()));
    ensure!(clean.await.is_ok(), "{:?}", files_with_trace(&data));
    ensure_forgotten(&cluster, &start).await?;
    cluster.kill_home().await?;
    ensure_forgotten(&cluster, &start).await?;
    let welcome = cluster.join(0, Role::Host, "host").await?.welcome;
    ensure!(welcome["gifts"]["rose"]["value"] == 7, "sums stay: {welcome}");
    ensure!(welcome.to_string().contains("stays"), "{welcome}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn erasure_during_a_failover_reaches_pins_and_reports() -> Result<()> {
    let mut cluster = Cluster::start("on_gift").await?;
    let mut ann = cluster.join(0, Role::Member, "ann").await?;
    let mut bob = cluster.join(1, Role::Member, "bob").await?;
    let message = send(&mut ann, &json!({"t": "chat", "c": "1", "x": "text of ann"})).await?;
    cluster.post("moderation", json!({"action": "pin", "text": "text of ann"}), 204).await?;
    send(&mut bob, &json!({"t": "report", "c": "1", "reason": "spam", "message": message["id"]}))
        .await?;
    let welcome = cluster.join(1, Role::Mod, "mod").await?.welcome;
    ensure!(welcome["m"][0]["x"] == "text of ann", "{welcome}");
    drop(ann);
    cluster.kill_home().await?;
    erase(&cluster).await?;
    bob.item(|item| item["erased"] == true).await?;
    ensure_forgotten(&cluster, &Value::Null).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn erasure_reaches_a_room_whose_new_home_still_looks_for_its_stream() -> Result<()> {
    let mut cluster = Cluster::start("on_gift").await?;
    let mut ann = cluster.join(0, Role::Member, "ann").await?;
    let mut bob = cluster.join(1, Role::Member, "bob").await?;
    send(&mut ann, &json!({"t": "chat", "c": "1", "x": "text of ann"})).await?;
    drop(ann);
    let starts = || {
        let lines = cluster.others.iter().flat_map(|node| node.log().lines());
        lines.filter(|line| line.contains("chat starts before the stream is found")).count()
    };
    let before = starts();
    cluster.home.take().context("a home")?.kill().await?;
    eventually("chat starts at the new home", async || (starts() > before).then_some(())).await?;
    erase(&cluster).await?;
    bob.item(|item| item["erased"] == true).await?;
    ensure_forgotten(&cluster, &Value::Null).await
}

async fn erase(cluster: &Cluster) -> Result<()> {
    eventually("the erasure", async || {
        let response = http::request(cluster.edge(1).at(8081), "DELETE", "/api/v1/users/ann", &[]);
        (response.await.ok()?.status == 204).then_some(())
    })
    .await
}
