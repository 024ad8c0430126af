//! API calls whose commit takes longer than their caller, or their first attempt, waits.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use serde_json::json;
use testkit::process::Tidewater;
use testkit::{eventually, http};
use tokio::process::Command;

use super::stalled_io::single;
use crate::fixtures::places::Place;

/// Delays each `fdatasync` of a running node until it is dropped.
async fn slow_disk(node: &Tidewater, delay: Duration) -> Result<tokio::process::Child> {
    let pid = node.pid().context("it runs")?;
    let threads = std::fs::read_dir(format!("/proc/{pid}/task"))?.flatten();
    let is_raft = |task: &std::fs::DirEntry| {
        std::fs::read_to_string(task.path().join("comm"))
            .is_ok_and(|name| name.starts_with("control"))
    };
    let thread = threads.into_iter().find(is_raft).context("the thread of the control plane")?;
    let inject = format!("inject=fdatasync,fsync:delay_exit={}", delay.as_micros());
    let mut strace = Command::new("strace");
    strace
        .args(["-qq", "-o/dev/null", "-etrace=fdatasync,fsync", "-e", &inject, "-p"])
        .arg(thread.file_name());
    let strace = strace.kill_on_drop(true).spawn().context("make setup installs strace")?;
    let is_traced = || {
        !std::fs::read_to_string(thread.path().join("status"))
            .unwrap_or_default()
            .contains("TracerPid:\t0")
    };
    eventually("strace attaches", async || is_traced().then_some(())).await?;
    Ok(strace)
}

async fn create_key(place: &Place) -> Result<http::Answer> {
    let headers = [("idempotency-key", "k1"), ("content-type", "application/json")];
    http::send(
        place.at(8081),
        "POST",
        "/api/v1/keys",
        &headers,
        json!({"room": "live/a"}).to_string().into(),
    )
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs system tools"]
async fn commands_take_effect_once_on_a_slow_disk() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let place = single(dir.path()).await?;
    let node = place.start().await?;
    let old = place.json(&["key", "create", "live/b"]).await?;
    let disk = slow_disk(&node, Duration::from_millis(1500)).await?;
    // The caller hangs up while the key is being committed.
    ensure!(tokio::time::timeout(Duration::from_millis(700), create_key(&place)).await.is_err());
    eventually("the retry", async || create_key(&place).await.ok().filter(|it| it.status == 201))
        .await?;
    let path = format!("/api/v1/keys/{}", old["id"].as_str().context("id")?);
    let revoked = http::request(place.at(8081), "DELETE", &path, &[]).await?;
    ensure!(revoked.status == 204, "{}", revoked.text());
    drop(disk);
    let keys =
        http::json_when(place.at(8081), "/api/v1/keys", |keys| keys["keys"].is_array()).await?;
    ensure!(keys["keys"].as_array().map(Vec::len) == Some(1), "{keys}");
    Ok(())
}
