//! Nodes whose wall clock is wrong, by libfaketime.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use serde_json::json;
use testkit::member::Member;
use testkit::process::{self, Tidewater};
use testkit::publisher::Publisher;
use testkit::{eventually, http};
use tokio::process::Command;

use super::quorum::{status, votes};
use super::stalled_io::{push, single};
use crate::fixtures::places::{Place, lay_out};

/// The wall clock of the nodes that it starts.
struct Clock(PathBuf);

impl Clock {
    fn new(dir: &Path, offset: &str) -> Result<Self> {
        let clock = Self(dir.join("offset"));
        clock.set(offset).map(|()| clock)
    }

    fn set(&self, offset: &str) -> Result<()> {
        let staged = self.0.with_extension("new");
        std::fs::write(&staged, offset)?;
        Ok(std::fs::rename(staged, &self.0)?)
    }

    async fn start(&self, place: &Place) -> Result<Tidewater> {
        let library =
            format!("/usr/lib/{}-linux-gnu/faketime/libfaketimeMT.so.1", std::env::consts::ARCH);
        ensure!(Path::new(&library).exists(), "make setup installs libfaketime");
        let mut program = Command::new(process::binary());
        program.env("LD_PRELOAD", library).env("FAKETIME_TIMESTAMP_FILE", &self.0);
        program.env("FAKETIME_CACHE_DURATION", "1").env("FAKETIME_DONT_FAKE_MONOTONIC", "1");
        Tidewater::run_as(program, &place.config, place.at(8081)).await
    }
}

async fn join(place: &Place) -> Result<Member> {
    eventually("a member joins", async || {
        Member::join(place.at(8080), "live/a", "0123456789abcdef", None).await.ok()
    })
    .await
}

async fn finds(place: &Place, path: &str, text: &str) -> Result<()> {
    let found =
        async || http::get(place.at(8081), path).await.ok()?.text().contains(text).then_some(());
    eventually(&format!("{path} has {text}"), found).await
}

/// Seconds by which the end of a new ban of a minute differs from the true one.
async fn error_of_a_ban(place: &Place) -> Option<u64> {
    let ban =
        http::post(place.at(8081), "/api/v1/rooms/live/b/push/forbid", &json!({"seconds": 60}))
            .await
            .ok()?;
    let until_s =
        serde_json::from_slice::<serde_json::Value>(&ban.body).ok()?["until_unix_s"].as_u64()?;
    Some(until_s.abs_diff(std::time::UNIX_EPOCH.elapsed().ok()?.as_secs() + 60))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs libfaketime"]
async fn single_node_that_runs_100_days_ahead_deletes_nothing() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let (place, clock) = (single(dir.path()).await?, Clock::new(dir.path(), "+0")?);
    place.append("[record]\nstore = \"file:archive\"\nmin_free = \"1MiB\"\nretention = \"7d\"\nsweep_interval = \"1s\"\n")?;
    let (node, live) = (clock.start(&place).await?, push(&place, "a").await?);
    join(&place).await?.say("c1", "kept").await?;
    let counter = "/api/v1/rooms/live/a/counters/stock";
    ensure!(http::put(place.at(8081), counter, &json!({"open_to": "members"})).await?.status < 300);
    place.json(&["room", "forbid", "live/c", "--for", "30m"]).await?;
    let kept = [
        ("/api/v1/events?since=1h", "kept"),
        ("/api/v1/forbidden", "live/c"),
        (counter, "members"),
        ("/api/v1/recordings", "duration_ms"),
    ];
    for (path, text) in kept {
        finds(&place, path, text).await?;
    }
    drop(live);
    node.terminate().await?;

    clock.set("+100d")?;
    let (swept, node) =
        (dir.path().join("archive/tidewater-v1/_last-sweep.json"), clock.start(&place).await?);
    place.json(&["room", "forbid", "live/d", "--for", "30m"]).await?;
    for _ in 0..3 {
        let last = std::fs::read(&swept).ok();
        eventually("a sweep", async || (std::fs::read(&swept).ok() != last).then_some(())).await?;
    }
    let log = node.log();
    node.terminate().await?;

    clock.set("+0")?;
    let (_node, _member) = (clock.start(&place).await?, join(&place).await?);
    for (path, text) in kept {
        finds(&place, path, text).await?;
    }
    log.says(&["retention is delayed"]).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs libfaketime"]
async fn key_that_was_rotated_under_a_fast_clock_ends_after_the_correction() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let (place, clock) = (single(dir.path()).await?, Clock::new(dir.path(), "+8h")?);
    let text =
        std::fs::read_to_string(&place.config)?.replace("publish = \"open\"", "publish = \"key\"");
    std::fs::write(&place.config, text)?;
    let node = clock.start(&place).await?;
    let old = place.json(&["key", "create", "live/a"]).await?;
    let new = place
        .json(&["key", "rotate", old["id"].as_str().context("id")?, "--overlap", "1s"])
        .await?;
    node.terminate().await?;
    clock.set("+0")?;
    let node = clock.start(&place).await?;
    node.log().says(&["dated in the future"]).await?;
    let [old, new] =
        [old, new].map(|key| format!("a?token={}", key["key"].as_str().unwrap_or_default()));
    let now_s = || std::time::UNIX_EPOCH.elapsed().map_or(0, |since| since.as_secs());
    let has_ended = |key: &serde_json::Value| {
        key["until_unix_s"].as_u64().is_some_and(|until_s| until_s < now_s())
    };
    let is_over = |keys: &serde_json::Value| {
        keys["keys"].as_array().is_some_and(|keys| keys.iter().any(has_ended))
    };
    http::json_when(place.at(8081), "/api/v1/keys", is_over).await?;
    let refusal = Publisher::connect(place.at(1935), "live", &old)
        .await
        .err()
        .context("the old key opens")?;
    ensure!(format!("{refusal:#}").contains("Denied"), "{refusal:#}");
    push(&place, &new).await.map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs libfaketime"]
async fn node_with_a_wrong_clock_uses_the_time_of_the_majority() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let ([o1, o2, o3], clock) =
        (lay_out(dir.path(), ["o1", "o2", "o3"]).await?, Clock::new(dir.path(), "+8h")?);
    // The founder leads.
    let _nodes = tokio::try_join!(clock.start(&o1), o2.start(), o3.start())?;
    for (offset, offset_s) in [("+8h", 28_800.0), ("-2h", -7_200.0), ("+0", 0.0)] {
        clock.set(offset)?;
        eventually("the offset is reported", async || {
            let metrics = http::get(o1.at(8081), "/metrics").await.ok()?.text();
            let reported = metrics
                .lines()
                .find_map(|line| line.strip_prefix("tidewater_node_clock_offset_seconds "))?;
            ((reported.parse::<f64>().ok()? - offset_s).abs() < 3.0).then_some(())
        })
        .await?;
        eventually("the right time", async || {
            error_of_a_ban(&o1).await.filter(|error_s| *error_s < 60)
        })
        .await?;
        ensure!(error_of_a_ban(&o2).await.context("a ban")? < 60, "{offset} has spread");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs libfaketime"]
async fn first_ban_after_a_start_with_a_slow_clock_has_the_right_end() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let ([o1, o2, o3], clock) =
        (lay_out(dir.path(), ["o1", "o2", "o3"]).await?, Clock::new(dir.path(), "-8h")?);
    let (leader, _second, _third) = tokio::try_join!(o1.start(), o2.start(), o3.start())?;
    status(&o1, "three voters", |status| votes(status, 3)).await?;
    leader.kill().await?;
    let _restarted = clock.start(&o1).await?;
    let error_s = eventually("a ban", async || error_of_a_ban(&o1).await).await?;
    ensure!(error_s < 60, "it is {error_s} s off");
    Ok(())
}
