//! Ways to break a cluster, and the words with which `doctor`, `cluster status`, `/readyz` and the metrics name each.

use std::fs;
use std::net::SocketAddr;

use anyhow::{Context as _, Result, ensure};
use testkit::{addr, eventually, http, tool};
use tokio::process::Child;

use super::machine::{Machine, Site, text};

/// A control node, a second origin and an edge that accepts no connections.
struct Fleet {
    site: Site,
    n1: Machine,
    o2: Machine,
    e3: Machine,
    urls: serde_json::Value,
}

/// How a fault shows.
struct Signs {
    /// The start of `doctor`'s error.
    doctor: &'static str,
    /// Words of `cluster status`, if it concerns that.
    status: Option<&'static str>,
    /// Words of the affected node's `/readyz`, if it concerns that.
    readyz: Option<&'static str>,
    /// The series of an alert, and its value.
    metric: Option<(&'static str, f64)>,
}

impl Fleet {
    async fn start() -> Result<Self> {
        let site = Site::new()?;
        let (mut n1, mut o2) = (site.machine("n1", "")?, site.machine("o2", "")?);
        let mut e3 = site.machine("e3", &format!("--advertise {}", addr::fresh()))?;
        let urls = n1.json("tidewater init --public").await?;
        n1.start().await?;
        o2.join(&n1, "origin").await?;
        e3.join(&n1, "edge").await?;
        let errors = n1.findings("--no-stream", "error").await?;
        ensure!(errors.is_empty(), "a healthy cluster: {errors:?}");
        Ok(Self { site, n1, o2, e3, urls })
    }

    /// Requires `signs`. `affected` has the `/readyz`, and `measured` the metric.
    async fn shows(&self, affected: &Machine, measured: &Machine, signs: Signs) -> Result<()> {
        self.n1.has_error(signs.doctor).await?;
        let status = self.n1.run("tidewater cluster status").await?;
        ensure!(signs.status.is_none_or(|words| status.contains(words)), "{status}");
        let readyz = http::get(affected.at(8081), "/readyz").await?.text();
        ensure!(signs.readyz.is_none_or(|words| readyz.contains(words)), "{readyz}");
        if let Some((series, value)) = signs.metric {
            let is_met = async || measured.gauge(series).await.filter(|found| *found == value);
            eventually(series, is_met).await?;
        }
        Ok(())
    }

    async fn recovers(&self) -> Result<()> {
        let errors = async || self.n1.findings("--no-stream", "error").await;
        let is_quiet = eventually("no errors", async || errors().await.ok().filter(Vec::is_empty));
        let result = is_quiet.await.map(drop);
        let last = errors().await;
        result.with_context(|| format!("{last:?}"))
    }

    /// Pushes to `origin`, and plays from `edge`.
    async fn stream(&self, origin: &Machine, edge: &Machine) -> Result<Child> {
        let push = text(&self.urls["push_url"])?;
        let push = push.replace(&self.n1.ip.to_string(), &origin.ip.to_string());
        self.n1.stream(&push, &format!("http://{}/live/main.m3u8", edge.at(8443))).await
    }
}

/// Restarts a node with a changed `node.toml`.
async fn edit(machine: &mut Machine, change: impl FnOnce(String) -> String) -> Result<()> {
    let file = machine.dir.join("node.toml");
    let before = fs::read_to_string(&file)?;
    let after = change(before.clone());
    ensure!(after != before, "unchanged: {before}");
    machine.kill().await?;
    fs::write(file, after)?;
    machine.start().await
}

fn advertise(address: SocketAddr) -> impl FnOnce(String) -> String {
    move |file| file.replace("[cluster]\n", &format!("[cluster]\nadvertise = \"{address}\"\n"))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs user namespaces"]
async fn origin_that_cannot_be_reached_gets_no_rooms() -> Result<()> {
    let mut fleet = Fleet::start().await?;
    edit(&mut fleet.o2, advertise((addr::fresh(), 7400).into())).await?;
    let signs = Signs {
        doctor: "nodes o2: other nodes cannot connect to it",
        status: Some("o2: other nodes cannot connect to it"),
        readyz: Some("other nodes cannot connect to it"),
        metric: Some((r#"tidewater_cluster_fault{subject="reachability"}"#, 1.0)),
    };
    fleet.shows(&fleet.o2, &fleet.o2, signs).await?;
    let _encoder = fleet.stream(&fleet.o2, &fleet.e3).await?;
    let is_advertise = |line: &&str| line.starts_with("advertise");
    let without =
        |file: String| Vec::from_iter(file.lines().filter(|it| !is_advertise(it))).join("\n");
    edit(&mut fleet.o2, without).await?;
    fleet.recovers().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs user namespaces"]
async fn node_plays_its_own_rooms_whatever_it_advertises() -> Result<()> {
    let site = Site::new()?;
    let mut n1 = site.machine("n1", &format!("--advertise {}", addr::fresh()))?;
    let urls = n1.json("tidewater init --public").await?;
    n1.start().await?;
    n1.stream(&text(&urls["push_url"])?, &text(&urls["hls_url"])?).await.map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs user namespaces"]
async fn disk_that_starts_under_another_address_advertises_that() -> Result<()> {
    let mut fleet = Fleet::start().await?;
    let own = fleet.n1.ip;
    let earlier = |file: String| {
        let file = file.replace(&format!("n1@{own}"), "n1@192.0.2.77");
        file.replace(&format!("host = \"{own}\""), "host = \"192.0.2.77\"")
    };
    edit(&mut fleet.n1, earlier).await?;
    let key = fleet.n1.json("tidewater key create live/a").await?;
    ensure!(text(&key["push_url"])?.contains(&own.to_string()), "{key}");
    let _encoder = fleet.stream(&fleet.n1, &fleet.e3).await?;
    fleet.recovers().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs user namespaces"]
async fn new_node_gets_the_address_to_which_a_voter_has_moved() -> Result<()> {
    let site = Site::new()?;
    let (mut n1, mut n2) = (site.machine("n1", "")?, site.machine("n2", "")?);
    n1.run("tidewater init").await?;
    n1.start().await?;
    n2.join(&n1, "control").await?;
    // The quorum needs the voter that moves.
    n1.voters(2).await?;
    let (old, new) = (n2.at(7400).to_string(), format!("{}:7400", addr::fresh()));
    edit(&mut n2, |file| file.replace(&old, &new)).await?;
    let status = async || n1.run("tidewater cluster status").await.ok();
    eventually("the new address", async || status().await.filter(|it| it.contains(&new))).await?;
    let e4 = site.machine("e4", "")?;
    e4.run(&format!("tidewater join {}", n1.token("").await?)).await?;
    let file = fs::read_to_string(e4.dir.join("node.toml"))?;
    ensure!(file.contains(&format!("n2@{new}")), "{file}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs user namespaces"]
async fn voter_counts_only_while_it_votes() -> Result<()> {
    let fleet = Fleet::start().await?;
    let (mut n4, mut n5) = (fleet.site.machine("n4", "")?, fleet.site.machine("n5", "")?);
    n4.join(&fleet.n1, "control").await?;
    n5.join(&fleet.n1, "control").await?;
    fleet.n1.voters(3).await?;
    let replace = async |node: &mut Machine, options| {
        node.kill().await?;
        node.run(&format!("tidewater join {} --replace", fleet.n1.token(options).await?)).await?;
        node.start().await
    };
    replace(&mut n5, "--node n5 --roles edge").await?;
    let signs = Signs {
        doctor: "nodes n5: it is a voter but does not vote: it lacks the control role",
        status: Some("3, 2 up; 0 more may be lost"),
        readyz: Some("is a voter, but lacks the control role"),
        metric: Some(("tidewater_raft_voters_reachable", 2.0)),
    };
    fleet.shows(&n5, &fleet.n1, signs).await?;
    replace(&mut n5, "--node n5").await?;
    fleet.recovers().await?;
    let reachable = async || fleet.n1.gauge("tidewater_raft_voters_reachable").await;
    eventually("three votes", async || reachable().await.filter(|it| *it == 3.0)).await.map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs user namespaces"]
async fn clone_of_a_disk_is_refused() -> Result<()> {
    let fleet = Fleet::start().await?;
    let mut clone = fleet.site.machine("clone", "")?;
    let (original, copy) = (fleet.o2.dir.display(), clone.dir.display());
    let (from, to) = (fleet.o2.ip, clone.ip);
    clone
        .run(&format!("cp -a {original} {copy}; sed -i s/{from}:/{to}:/ {copy}/node.toml"))
        .await?;
    clone.launch()?;
    clone.is_unready("another running process has the ID o2").await?;
    let signs = Signs {
        doctor: "nodes o2: a second process uses its ID",
        status: Some("o2: a second process uses its ID"),
        readyz: Some(r#""ready":true"#),
        metric: Some(("tidewater_cluster_duplicate_nodes", 1.0)),
    };
    fleet.shows(&fleet.o2, &fleet.n1, signs).await?;
    clone.kill().await?;
    fleet.recovers().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs user namespaces"]
async fn clone_of_an_edge_leaves_the_original_blameless() -> Result<()> {
    let site = Site::new()?;
    let [mut n1, mut e2, mut clone] =
        [site.machine("n1", "")?, site.machine("e2", "")?, site.machine("clone", "")?];
    n1.run("tidewater init").await?;
    n1.start().await?;
    e2.join(&n1, "edge").await?;
    let (original, copy, from, to) = (e2.dir.display(), clone.dir.display(), e2.ip, clone.ip);
    clone
        .run(&format!("cp -a {original} {copy}; sed -i s/{from}:/{to}:/ {copy}/node.toml"))
        .await?;
    clone.launch()?;
    clone.is_unready("another running process has the ID e2").await?;
    n1.has_error("nodes e2: a second process uses its ID").await?;
    let errors = n1.findings("--no-stream", "error").await?;
    ensure!(errors.len() == 1, "{errors:?}");
    ensure!(!http::get(clone.at(8081), "/readyz").await?.text().contains("cluster forget"));
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs user namespaces"]
async fn edge_behind_a_nat_learns_its_address_at_each_start() -> Result<()> {
    let site = Site::new()?;
    let earlier = format!("--advertise {} --set cluster.follow_nat=true", addr::fresh());
    let (mut n1, mut e2) = (site.machine("n1", "")?, site.machine("e2", &earlier)?);
    n1.run("tidewater init").await?;
    n1.start().await?;
    e2.join(&n1, "edge").await?;
    let status = n1.run("tidewater cluster status").await?;
    ensure!(status.contains(&e2.at(7400).to_string()), "{status}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs user namespaces"]
async fn ledger_that_only_reads_is_an_outage() -> Result<()> {
    let fleet = Fleet::start().await?;
    let hold_lock = "import sqlite3, sys, time
ledger = sqlite3.connect(sys.argv[1])
ledger.execute('BEGIN IMMEDIATE')
time.sleep(120)";
    let file = fleet.n1.dir.join("data/events.db");
    let ledger = tool::start("python3", &["-c", hold_lock, &file.to_string_lossy()])?;
    let signs = Signs {
        doctor: "stores n1: the ledger takes no writes",
        status: Some("n1: the ledger takes no writes"),
        readyz: Some("the ledger takes no writes"),
        metric: Some(("tidewater_events_store_up", 0.0)),
    };
    fleet.shows(&fleet.n1, &fleet.n1, signs).await?;
    drop(ledger);
    fleet.recovers().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs user namespaces"]
async fn copied_settings_are_compared() -> Result<()> {
    let mut fleet = Fleet::start().await?;
    fs::write(fleet.o2.dir.join("words"), "forbidden\n")?;
    let hook = format!("http://{}/", SocketAddr::from((addr::fresh(), 9999)));
    edit(&mut fleet.o2, |file| {
        let hooks =
            format!("url = \"{hook}\"\nsecret = \"{}\"\nallow_private = true", "a".repeat(32));
        file.replace("[room]\n", "[room]\nfilter = \"words\"\n") + "\n[hooks]\n" + &hooks
    })
    .await?;
    let doctor = "settings -: hooks.url differs between";
    fleet
        .shows(&fleet.o2, &fleet.o2, Signs { doctor, status: None, readyz: None, metric: None })
        .await?;
    let warnings = fleet.n1.findings("--no-stream", "warning").await?;
    let differing = Vec::from_iter(warnings.iter().filter(|it| it.contains("differs")));
    ensure!(matches!(differing[..], [only] if only.contains("room.filter")), "{warnings:?}");
    Ok(())
}
