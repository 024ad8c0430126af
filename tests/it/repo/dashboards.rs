//! The dashboards of `deploy/grafana`: each query is asked of a Prometheus that scrapes a cluster with viewers, members
//! and gifts, TLS, recording, transcoding and export, by the configuration in `deploy/prometheus`.

use std::fmt::Write as _;
use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use testkit::member::Member;
use testkit::process::Tidewater;
use testkit::publisher::Publisher;
use testkit::{addr, eventually, flv, hls, http, tool};
use tokio::process::Child;

use crate::fixtures::places::{Place, lay_out};

/// The admin token, which Prometheus shows.
const TOKEN: &str = "a-token-of-at-least-32-characters";

const DASHBOARDS: [&str; 6] = ["fleet", "origin", "edge", "rooms", "control", "processing"];

fn deploy(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../deploy").join(path)
}

/// Title of the panel and query, with Grafana's variables as its defaults fill them in.
fn queries(name: &str) -> Result<Vec<(String, String)>> {
    let text = fs::read_to_string(deploy(&format!("grafana/{name}.json")))?;
    let dashboard: Value = serde_json::from_str(&text)?;
    let panels = dashboard["panels"].as_array().context("no panels")?;
    let mut found = Vec::new();
    for panel in panels {
        for target in panel["targets"].as_array().into_iter().flatten() {
            let query = target["expr"].as_str().context("a query")?;
            let query = query.replace("$cluster", ".*").replace("$instance", ".*");
            let query = query.replace("$__rate_interval", "20s");
            ensure!(!query.contains('$'), "{query}");
            found.push((format!("{name}: {}", panel["title"]), query));
        }
    }
    Ok(found)
}

/// Prometheus by the configuration of the compose file, with other targets and less time between scrapes.
async fn prometheus(dir: &Path, origin: &Place, rest: [&Place; 3]) -> Result<(Child, SocketAddr)> {
    let rest = rest.map(|place| format!("\"{}\"", place.at(8081))).join(", ");
    let mut config = fs::read_to_string(deploy("prometheus/prometheus.yml"))?;
    let token = dir.join("token");
    fs::write(&token, TOKEN)?;
    let listen = SocketAddr::from((addr::fresh(), 9090));
    for (from, to) in [
        ("scrape_interval: 5s", "scrape_interval: 1s".to_owned()),
        ("\"o1:8081\", \"o2:8081\", \"o3:8081\"", format!("\"{}\"", origin.at(8081))),
        ("\"e1:8081\", \"e2:8081\"", rest),
        ("/run/secrets/admin_token", token.display().to_string()),
        ("- alerts.yml", format!("- {}", deploy("prometheus/alerts.yml").display())),
        ("\"alertmanager:9093\"", String::new()),
    ] {
        ensure!(config.contains(from), "prometheus.yml has no {from}");
        config = config.replace(from, &to);
    }
    let file = dir.join("prometheus.yml");
    fs::write(&file, config)?;
    let arguments = [
        format!("--config.file={}", file.display()),
        format!("--storage.tsdb.path={}", dir.join("tsdb").display()),
        format!("--web.listen-address={listen}"),
    ];
    let process = tool::start("prometheus", &arguments.each_ref().map(String::as_str))?;
    eventually("Prometheus", async || {
        http::get(listen, "/-/ready").await.ok().filter(|answer| answer.status == 200)
    })
    .await?;
    Ok((process, listen))
}

/// Whether a query has a figure now.
async fn has_data(prometheus: SocketAddr, query: &str) -> Result<bool> {
    let mut path = "/api/v1/query?query=".to_owned();
    query.bytes().try_for_each(|byte| write!(path, "%{byte:02X}"))?;
    let answer: Value = serde_json::from_slice(&http::get(prometheus, &path).await?.body)?;
    let samples = answer["data"]["result"].as_array().with_context(|| answer.to_string())?;
    Ok(samples.iter().any(|sample| sample["value"][1] != "NaN"))
}

/// What happens on a cluster in use: viewers, chat, a gift, a new key, a push to a room that has a publisher.
async fn load(origin: &Place, edge: &Place, ann: &mut Member, round: u32) -> Result<()> {
    let mut viewer = hls::Viewer::new(&[edge.at(8080)], "live/a");
    viewer.start().await?;
    viewer.watch(|tally, _| tally.parts >= 5).await?;
    flv::Viewer::connect(edge.at(8080), "/live/a.flv").await?.watch(|seen| seen.video > 5).await?;
    http::send(edge.at(8080), "POST", "/qoe/live/a", &[], "bsd=(400),ltc=700,msd=500".into())
        .await?;
    ann.say(&format!("c{round}"), "hello").await?;
    ann.ask(&json!({"t": "gift", "c": format!("g{round}"), "g": "rose", "n": 1})).await?;
    ensure!(Publisher::connect(origin.at(1935), "live", "a").await.is_err());
    let room = format!("live/b{round}");
    let (code, _, err) = origin.command(&["key", "create", &room]).await?;
    ensure!(code == Some(0), "{err}");
    Ok(())
}

/// Turns on the features that have metrics only when they are configured.
fn configure(dir: &Path, [o1, e1, e2, t1]: [&Place; 4]) -> Result<()> {
    let store = dir.join("recordings");
    fs::create_dir(&store)?;
    let record = format!("[record]\nstore = \"file:{}\"\nmin_free = \"1MiB\"\n", store.display());
    for place in [o1, e1, e2, t1] {
        place.set("admin", &format!("token = \"{TOKEN}\""))?;
    }
    for place in [o1, e1, e2] {
        place.append(&record)?;
    }
    // Only the expiry matters, so the nodes' own certificates will do.
    let tls = |id: &str| format!("tls.cert = \"certs/{id}.pem\"\ntls.key = \"certs/{id}.key\"");
    e2.set("http", &tls("e2"))?;
    o1.set("rtmp", &tls("o1"))?;
    o1.append(&format!("[api]\nlisten = \"{}\"\n{}\n", o1.at(8443), tls("o1")))?;
    // A back-end that does not answer: its questions are counted all the same.
    o1.append(
        "[hooks]\nurl = \"http://127.0.0.1:9/\"\nallow_private = true\non_failure = \"allow\"\n\
         [room]\nopen_gifts = true\n[export]\nparquet.enabled = true\n",
    )
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Prometheus"]
async fn dashboard_queries_return_data() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let [o1, e1, e2, t1] = lay_out(dir.path(), ["o1", "e1", "e2", "t1"]).await?;
    configure(dir.path(), [&o1, &e1, &e2, &t1])?;
    // The edge is first, so that its first dials fail and are counted.
    let edge = Tidewater::start(["run", "--config", &e1.config.to_string_lossy()])?;
    eventually("a failed dial", async || {
        let metrics = http::get(e1.at(8081), "/metrics").await.ok()?.text();
        metrics.contains("tidewater_wire_dials_failed_total{").then_some(())
    })
    .await?;
    let origin = o1.start().await?;
    let (tls_edge, transcoder) = tokio::try_join!(e2.start(), t1.start())?;
    let mut publisher = Publisher::connect(o1.at(1935), "live", "a").await?;
    let pushing = tokio::spawn(async move { publisher.send(Duration::from_secs(300)).await });
    let (_prometheus, address) = prometheus(dir.path(), &o1, [&e1, &e2, &t1]).await?;
    for (what, file) in [("cluster", "control.backup"), ("events", "events.backup")] {
        let file = dir.path().join(file);
        let arguments =
            [what, "backup", "--config", &o1.config.to_string_lossy(), &file.to_string_lossy()];
        let (code, _, err) = Tidewater::command(&arguments).await?;
        ensure!(code == Some(0), "{err}");
    }

    let mut missing = Vec::new();
    for name in DASHBOARDS {
        missing.extend(queries(name)?);
    }
    ensure!(missing.len() > 60, "only {} queries were found", missing.len());
    let mut ann = Member::join(e1.at(8080), "live/a", "ann's own secret", None).await?;
    for round in 0..40 {
        load(&o1, &e1, &mut ann, round).await?;
        let mut still = Vec::new();
        for (panel, query) in missing {
            if !has_data(address, &query).await? {
                still.push((panel, query));
            }
        }
        missing = still;
        if missing.is_empty() {
            break;
        }
    }
    ensure!(missing.is_empty(), "without data: {missing:#?}");
    pushing.abort();
    transcoder.kill().await?;
    tls_edge.kill().await?;
    edge.kill().await?;
    origin.kill().await
}
