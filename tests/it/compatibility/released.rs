//! Data that a released build left on its disk: this build opens it whole. What is in `tests/released` was made by build
//! ee0f98a on 2026-12-18, and the clock of the nodes stands there: tokens and certificates in it have an end.

use std::collections::BTreeMap;
use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use testkit::process::{self, Tidewater};
use testkit::{addr, eventually, http, tool};
use tokio::process::Command;

/// Data, configurations, secrets and a backup of the release.
struct Released {
    dir: tempfile::TempDir,
    /// Addresses of o1 and o2.
    ips: [Ipv4Addr; 2],
}

impl Released {
    async fn unpack() -> Result<Self> {
        let dir = tempfile::tempdir()?;
        let archive = Path::new(env!("CARGO_MANIFEST_DIR")).join("released/ee0f98a.tar.gz");
        let (archive, to) = (archive.to_string_lossy(), dir.path().to_string_lossy());
        let arguments = ["--extract", "--file", &archive, "-C", &to, "--strip-components=1"];
        tool::run("tar", &arguments, Duration::from_secs(20)).await?;
        let ips = [addr::fresh(), addr::fresh()];
        for name in ["o1.toml", "o2.toml"] {
            let text = fs::read_to_string(dir.path().join(name))?;
            let text = text.replace("127.8.3.1:", &format!("{}:", ips[0]));
            fs::write(dir.path().join(name), text.replace("127.8.3.2:", &format!("{}:", ips[1])))?;
        }
        Ok(Self { dir, ips })
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    fn admin(&self, node: usize) -> SocketAddr {
        (self.ips[node - 1], 8081).into()
    }

    /// Starts a node at noon of the day on which the data was made.
    async fn start(&self, node: usize) -> Result<Tidewater> {
        let library = fs::read_dir("/usr/lib")?
            .filter_map(|entry| Some(entry.ok()?.path().join("faketime/libfaketimeMT.so.1")))
            .find(|library| library.exists())
            .context("libfaketime is needed: run make setup")?;
        let mut program = Command::new(process::binary());
        program.env("LD_PRELOAD", library).env("FAKETIME", "@2026-12-18 12:00:00").env("TZ", "UTC");
        program.env("FAKETIME_DONT_FAKE_MONOTONIC", "1").env("DONT_FAKE_MONOTONIC", "1");
        let config = self.path(&format!("o{node}.toml"));
        Tidewater::run_as(program, &config, self.admin(node)).await
    }

    /// Output of a command at o1.
    async fn command(&self, arguments: &[&str]) -> Result<String> {
        let config = self.path("o1.toml");
        let config = ["--config", &*config.to_string_lossy()];
        let (code, out, error) = Tidewater::command(&[arguments, &config].concat()).await?;
        ensure!(code == Some(0), "{arguments:?}: {error}");
        Ok(out)
    }

    async fn json(&self, arguments: &[&str]) -> Result<Value> {
        let out = self.command(&[arguments, &["--json"]].concat()).await?;
        serde_json::from_str(&out).with_context(|| format!("{arguments:?}: {out}"))
    }

    /// The value of a name in `made.txt`.
    fn secret(&self, name: &str) -> Result<String> {
        let text = fs::read_to_string(self.path("made.txt"))?;
        let found = text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix('='));
        Ok(found.with_context(|| format!("no {name}"))?.to_owned())
    }
}

fn length(list: &Value) -> usize {
    list.as_array().map_or(0, Vec::len)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn released_control_plane_opens_whole() -> Result<()> {
    let released = Released::unpack().await?;
    let o1 = released.start(1).await?;
    let status = released.json(&["cluster", "status"]).await?;
    ensure!(status["cluster"] == "6c18296a0cd22cf86e3b173baf3ee1d9", "{status}");
    ensure!(status["leader"] == "o1", "{status}");
    let rooms = released.json(&["room", "list"]).await?;
    let placed: Vec<_> = rooms.as_array().into_iter().flatten().collect();
    let placed: Vec<_> = placed.iter().map(|r| json!([r["room"], r["home"], r["epoch"]])).collect();
    let expected =
        json!([["live/ended", "o2", 33], ["live/one", "o2", 29], ["live/two", "o2", 31]]);
    ensure!(json!(placed) == expected, "{rooms}");
    for (list, expected) in
        [(["key", "list"], 10), (["room", "forbidden"], 2), (["token", "revoked"], 3)]
    {
        let found = released.json(&list).await?;
        ensure!(length(&found) == expected, "{list:?}: {found}");
    }
    for (token, status) in [("api_token", 200), ("api_token_revoked", 401)] {
        let bearer = format!("Bearer {}", released.secret(token)?);
        let headers = [("authorization", bearer.as_str())];
        let answer = http::request(released.admin(1), "GET", "/api/v1/rooms", &headers).await?;
        ensure!(answer.status == status, "{token}: {answer:?}");
    }
    o1.kill().await?;

    // Its backup, in a folder without a control store.
    fs::remove_file(released.path("data/o1/control.redb"))?;
    let backup = released.path("cluster.backup");
    released.command(&["cluster", "restore", &backup.to_string_lossy()]).await?;
    let o1 = released.start(1).await?;
    ensure!(length(&released.json(&["key", "list"]).await?) == 10);
    o1.kill().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn released_events_open_whole() -> Result<()> {
    let released = Released::unpack().await?;
    let o1 = released.start(1).await?;
    let out = released.command(&["events", "export", "--since", "2026-12-01"]).await?;
    let mut kinds = BTreeMap::new();
    for line in out.lines() {
        let event: Value = serde_json::from_str(line)?;
        *kinds.entry(event["type"].as_str().unwrap_or_default().to_owned()).or_insert(0) += 1;
    }
    // What the release stored; this build adds audit events of its own.
    for (kind, count) in [("chat", 4), ("gift", 3), ("moderation", 4), ("join", 3), ("publish", 4)]
    {
        ensure!(kinds.get(kind) == Some(&count), "{kind}: {kinds:?}");
    }
    ensure!(out.contains("你好 🎉"), "{out}");
    let sums = eventually("the sums of gifts", async || {
        let sums = released.json(&["events", "totals"]).await.ok()?;
        (sums["rows"] == 3).then_some(sums)
    })
    .await?;
    ensure!(sums["count"] == 8 && sums["duplicates"] == 0, "{sums}");

    // The same order within a day is the same gift, also for the next build.
    let o2 = released.start(2).await?;
    let bearer = format!("Bearer {}", released.secret("api_token")?);
    let gift = json!({"t": "gift", "c": "A-1", "u": {"id": "u7", "n": "u7", "r": "member"},
                      "g": "rose", "n": 2, "order": "A-1"});
    let again = eventually("the gift of the release", async || {
        let path = "/api/v1/rooms/live/one/messages";
        let headers = [("content-type", "application/json"), ("authorization", &*bearer)];
        let body = gift.to_string().into();
        let answer = http::send(released.admin(1), "POST", path, &headers, body).await.ok()?;
        let answer: Value = serde_json::from_slice(&answer.body).ok()?;
        (answer["t"] == "ok").then_some(answer)
    })
    .await?;
    ensure!(again["id"] == "g1", "{again}");
    ensure!(released.json(&["events", "totals"]).await?["rows"] == 3);
    o2.kill().await?;
    o1.kill().await
}
