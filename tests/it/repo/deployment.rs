//! The files in `deploy/` against each other, the documentation and the binary.

use std::{
    collections::BTreeSet,
    fs::{self, File},
    path::{Path, PathBuf},
    process::Output,
    time::{Duration, SystemTime},
};

use anyhow::{Context, Result, ensure};
use testkit::{eventually, http, process, publisher::Publisher, tool};
use tokio::process::Command;

use crate::fixtures::places::lay_out;

/// Longest that a tool may take over the files.
const TOOL_TIME: Duration = Duration::from_secs(60);

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

fn read(path: &str) -> Result<String> {
    fs::read_to_string(root().join(path)).with_context(|| path.to_owned())
}

/// The rest of each line that begins with `start`, spaces before it aside.
fn after<'a>(text: &'a str, start: &str) -> BTreeSet<&'a str> {
    text.lines().filter_map(|line| line.trim_start().strip_prefix(start)).map(str::trim).collect()
}

/// Names of metrics in `text`.
fn metrics(text: &str) -> BTreeSet<&str> {
    let words = text.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
    words.filter(|word| word.starts_with("tidewater_") && !word.ends_with('_')).collect()
}

#[test]
fn every_alert_has_a_runbook_entry() -> Result<()> {
    let (rules, page) = (read("deploy/prometheus/alerts.yml")?, read("docs/runbook.md")?);
    let alerts = after(&rules, "- alert: ");
    ensure!(alerts.len() > 20, "only {} alerts were found", alerts.len());
    let entries = after(&page, "### ");
    let differing: Vec<_> = alerts.symmetric_difference(&entries).collect();
    ensure!(differing.is_empty(), "{differing:?} are only in one of alerts.yml and runbook.md");
    let manifest = read("Cargo.toml")?;
    let repository = after(&manifest, "repository = ").pop_first().context("a repository")?;
    for rule in rules.split("- alert: ").skip(1) {
        let name = rule.lines().next().unwrap_or_default();
        let page =
            format!("{}/docs/runbook.md#{}", repository.trim_matches('"'), name.to_lowercase());
        ensure!(after(rule, "runbook_url: ").contains(&*page), "{name} does not name {page}");
    }
    Ok(())
}

#[test]
fn alerts_keep_the_cluster_label() -> Result<()> {
    let rules = read("deploy/prometheus/alerts.yml")?;
    let code: String = rules.lines().filter(|line| !line.trim_start().starts_with('#')).collect();
    for grouping in [" by (", " on ("] {
        for rest in code.split(grouping).skip(1) {
            ensure!(rest.starts_with("cluster"), "{grouping}{rest:.60} loses the cluster");
        }
    }
    for aggregation in ["sum", "max", "min", "avg", "count", "absent"] {
        let bare = format!("{aggregation}(");
        ensure!(!code.contains(&bare), "{bare} loses the cluster: add by (cluster)");
    }
    Ok(())
}

#[test]
fn every_expiry_has_an_alert_and_a_panel() -> Result<()> {
    let page = read("docs/reference/metrics.md")?;
    let mut expiries = metrics(&page);
    expiries.retain(|name| name.ends_with("_expiry_timestamp_seconds"));
    ensure!(expiries.len() >= 4, "only {expiries:?} were found");
    for file in ["deploy/prometheus/alerts.yml", "deploy/grafana/control.json"] {
        let text = read(file)?;
        let used = metrics(&text);
        let missing: Vec<_> = expiries.difference(&used).collect();
        ensure!(missing.is_empty(), "{file} lacks {missing:?}");
    }
    Ok(())
}

#[test]
fn dashboards_use_existing_metrics() -> Result<()> {
    let page = read("docs/reference/metrics.md")?;
    let listed = metrics(&page);
    for file in [
        "deploy/grafana/fleet.json",
        "deploy/grafana/origin.json",
        "deploy/grafana/edge.json",
        "deploy/grafana/rooms.json",
        "deploy/grafana/control.json",
        "deploy/grafana/processing.json",
        "deploy/prometheus/alerts.yml",
    ] {
        let text = read(file)?;
        let used = metrics(&text);
        ensure!(used.len() > 8, "{file} names only {} metrics", used.len());
        let is_known = |name: &str| {
            listed.contains(name)
                || listed.contains(name.trim_end_matches("_bucket").trim_end_matches("_sum"))
        };
        let unknown: Vec<_> = used.into_iter().filter(|name| !is_known(name)).collect();
        ensure!(unknown.is_empty(), "{file} names {unknown:?}, which no node exports");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lost_voter_lowers_voters_reachable() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let places = lay_out(dir.path(), ["o1", "o2", "o3"]).await?;
    let [o1, o2, o3] = &places;
    let (first, second, third) = tokio::try_join!(o1.start(), o2.start(), o3.start())?;
    // Only the leader knows, and it may be any of them.
    let reachable = async |line: &str| {
        for place in &places {
            let answer = http::get(place.at(8081), "/metrics").await;
            if answer.is_ok_and(|answer| answer.text().lines().any(|found| found == line)) {
                return Some(());
            }
        }
        None
    };
    eventually("three voters", async || reachable("tidewater_raft_voters_reachable 3").await)
        .await?;
    third.kill().await?;
    eventually("two voters", async || reachable("tidewater_raft_voters_reachable 2").await).await?;
    first.kill().await?;
    second.kill().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn room_list_shows_lag_of_live_rooms() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let places = lay_out(dir.path(), ["o1", "e1"]).await?;
    let [o1, e1] = &places;
    let (origin, edge) = tokio::try_join!(o1.start(), e1.start())?;
    let mut publisher = Publisher::connect(o1.at(1935), "live", "a").await?;
    let pushing = tokio::spawn(async move { publisher.send(Duration::from_secs(60)).await });
    // Asked at another node than the home.
    eventually("the lag of the room", async || {
        let rooms = e1.json(&["room", "list", "--sort", "lag"]).await.ok()?;
        rooms[0]["lag_ms"].as_u64().map(drop)
    })
    .await?;
    pushing.abort();
    edge.kill().await?;
    origin.kill().await
}

/// Runs `deploy/tidewater-backup`, which keeps backups for four days.
async fn back_up(config: &Path, folder: &Path) -> Result<Output> {
    let binary = process::binary();
    let binaries = binary.parent().context("the binary is in a folder")?;
    let path = format!("{}:/usr/bin:/bin", binaries.display());
    let mut command = Command::new(root().join("deploy/tidewater-backup"));
    command.arg(config).arg(folder).env("PATH", path).env("KEEP_DAYS", "4");
    Ok(command.output().await?)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn backup_script_takes_the_ledger_only_on_its_node() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let [o1, o2, o3] = lay_out(dir.path(), ["o1", "o2", "o3"]).await?;
    let (first, second, _third) = tokio::try_join!(o1.start(), o2.start(), o3.start())?;
    for (place, files) in [(&o1, 2), (&o2, 1)] {
        eventually("the ledger's place is known", async || {
            let ledger = place.json(&["cluster", "ledger", "status"]).await.ok()?;
            (ledger["node"] == "o1").then_some(())
        })
        .await?;
        let backups = dir.path().join(format!("backups-{}", place.id));
        fs::create_dir(&backups)?;
        let done = back_up(&place.config, &backups).await?;
        ensure!(done.status.success(), "{}: {}", place.id, String::from_utf8_lossy(&done.stderr));
        ensure!(fs::read_dir(&backups)?.count() == files, "{} lacks {files} backups", place.id);
    }
    first.kill().await?;
    second.kill().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn backup_script_keeps_recent_backups() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let [o1] = lay_out(dir.path(), ["o1"]).await?;
    let node = o1.start().await?;
    let backups = dir.path().join("backups");
    fs::create_dir(&backups)?;
    let days_old = |name: &str, days: u64| -> Result<()> {
        let time = SystemTime::now() - Duration::from_secs(days * 86_400 + 60);
        Ok(File::create(backups.join(name))?.set_modified(time)?)
    };
    days_old("control-old.backup", 4)?;
    days_old("events-old.db", 4)?;
    days_old("control-recent.backup", 2)?;
    days_old("notes.txt", 400)?;
    let failed = back_up(&dir.path().join("missing.toml"), &backups).await?;
    ensure!(!failed.status.success());
    ensure!(backups.join("control-old.backup").exists(), "a failed backup deletes nothing");
    let done = back_up(&o1.config, &backups).await?;
    ensure!(done.status.success(), "{}", String::from_utf8_lossy(&done.stderr));
    let names = fs::read_dir(&backups)?.map(|entry| Ok(entry?.file_name().into_string().ok()));
    let names: Vec<_> = names.collect::<Result<Vec<_>>>()?.into_iter().flatten().collect();
    let count = |start: &str| names.iter().filter(|name| name.starts_with(start)).count();
    // The recent one and the new one, the new one, and what is no backup.
    ensure!([count("control-"), count("events-"), count("notes")] == [2, 1, 1], "{names:?}");
    node.kill().await
}

#[tokio::test]
#[ignore = "needs system tools"]
async fn systemd_units_are_valid() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let binary = process::binary();
    let script = root().join("deploy/tidewater-backup").canonicalize()?;
    let mut units = Vec::new();
    for name in ["tidewater@.service", "tidewater-backup@.service", "tidewater-backup@.timer"] {
        // The programs are not installed on the machine that runs the tests.
        let text = read(&format!("deploy/systemd/{name}"))?
            .replace("/usr/local/bin/tidewater-backup ", &format!("{} ", script.display()))
            .replace("/usr/local/bin/tidewater ", &format!("{} ", binary.display()));
        let unit = dir.path().join(name);
        fs::write(&unit, text)?;
        units.push(unit.to_string_lossy().into_owned());
    }
    let mut arguments = vec!["verify", "--man=no"];
    arguments.extend(units.iter().map(String::as_str));
    let (_, warnings) = tool::run("systemd-analyze", &arguments, TOOL_TIME).await?;
    ensure!(!warnings.contains("tidewater"), "{warnings}");
    Ok(())
}
