//! Edges that come and go: reusable tokens, and their discovery by Prometheus.

use std::fs;
use std::net::SocketAddr;

use anyhow::{Result, ensure};
use futures_util::future::join_all;
use serde_json::Value;
use testkit::{addr, eventually, http, tool};

use super::machine::{Machine, Site, text};

fn machines(site: &Site, count: usize) -> Result<Vec<Machine>> {
    (0..count).map(|number| site.machine(format!("e{number}").leak(), "")).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs user namespaces"]
async fn reusable_token_admits_exactly_its_number_at_once() -> Result<()> {
    let site = Site::new()?;
    let mut n1 = site.machine("n1", "")?;
    n1.run("tidewater init").await?;
    n1.start().await?;
    n1.refuses("tidewater cluster token --uses 2 --roles origin", "only edges").await?;
    let join = format!("tidewater join {}", n1.token("--uses 50 --ttl 90d").await?);
    let mut edges = machines(&site, 52)?;
    let results = join_all(edges.iter().map(|edge| edge.attempt(&join))).await;
    let results = results.into_iter().collect::<Result<Vec<_>>>()?;
    let errors = Vec::from_iter(results.iter().filter(|it| !it.0).map(|it| &it.2));
    ensure!(
        errors.len() == 2 && errors.iter().all(|it| it.contains("all of its 50")),
        "{errors:?}"
    );
    ensure!(n1.json("tidewater cluster token --list").await?["tokens"][0]["used"] == 50);
    let joined = results.iter().position(|it| it.0).unwrap_or_default();
    edges[joined].start().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs user namespaces"]
async fn reusable_token_takes_no_name_and_ends_with_its_revocation() -> Result<()> {
    let site = Site::new()?;
    let (mut n1, mut edges) = (site.machine("n1", "")?, machines(&site, 3)?);
    n1.run("tidewater init").await?;
    n1.start().await?;
    let created = n1.json("tidewater cluster token --uses 9").await?;
    let (token, id) = (text(&created["token"])?, text(&created["id"])?);
    let as_n1 =
        format!("tidewater certs node n1 --dir other --join {} --token {token}", n1.at(7400));
    edges[0].refuses(&as_n1, "already has a node n1").await?;
    edges[0]
        .refuses(&format!("tidewater join {}", token.replace("-04-", "-07-")), "unknown")
        .await?;

    let closed = SocketAddr::from((addr::fresh(), 7400));
    edges[0].refuses(&format!("tidewater join {token} --via {closed}"), "token is unused").await?;
    edges[0].run(&format!("tidewater join {token} --via {closed},{}", n1.at(7400))).await?;
    edges[0].start().await?;
    let (no_signer, signer) = (edges[0].at(7400), n1.at(7400));
    edges[2].run(&format!("tidewater join {token} --via {no_signer},{signer}")).await?;
    ensure!(n1.json("tidewater cluster token --list").await?["tokens"][0]["used"] == 2);
    n1.run(&format!("tidewater cluster token --revoke {id}")).await?;
    edges[1].refuses(&format!("tidewater join {token}"), "unknown to this cluster").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs user namespaces"]
async fn nodes_of_other_networks_are_reached_at_their_public_addresses() -> Result<()> {
    let site = Site::new()?;
    let private = |id| site.machine(id, &format!("--advertise {}", addr::fresh()));
    let (mut n1, mut o2, mut e3) = (private("n1")?, private("o2")?, private("e3")?);
    let urls = n1.json("tidewater init --public").await?;
    n1.start().await?;
    let public = format!("n1@{},o2@{}", n1.at(7400), o2.at(7400));
    n1.run(&format!("tidewater cluster config set cluster.public_addresses={public}")).await?;
    o2.run(&format!("tidewater join {} --via {}", n1.token("--roles origin").await?, n1.at(7400)))
        .await?;
    o2.start().await?;
    let printed = n1.run("tidewater cluster token --uses 9").await?;
    e3.run(printed.lines().last().unwrap_or_default()).await?;
    e3.start().await?;

    let push = text(&urls["push_url"])?;
    let push =
        format!("rtmp://{}/live/{}", o2.at(1935), push.rsplit('/').next().unwrap_or_default());
    let _encoder = n1.stream(&push, &format!("http://{}/live/main.m3u8", e3.at(8443))).await?;
    let to_origin = o2.at(7400).to_string();
    ensure!(e3.log().has(&["node connected", &to_origin, "dialled"]), "{:?}", e3.log().lines());
    ensure!(e3.gauge("tidewater_wire_bypasses").await == Some(0.0));
    Ok(())
}

/// The instances for which `query` has a sample, sorted.
async fn instances(prometheus: SocketAddr, query: &str) -> Option<Vec<String>> {
    let response = http::get(prometheus, &format!("/api/v1/query?query={query}")).await.ok()?;
    let response: Value = serde_json::from_slice(&response.body).ok()?;
    let samples = response["data"]["result"].as_array()?.iter();
    let mut found: Vec<_> = samples.filter_map(|it| text(&it["metric"]["instance"]).ok()).collect();
    found.sort();
    Some(found)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Prometheus"]
async fn prometheus_follows_the_fleet_with_one_read_only_token() -> Result<()> {
    let site = Site::new()?;
    let (mut n1, mut n2) = (site.machine("n1", "")?, site.machine("n2", "")?);
    let mut open = site.machine("open", "")?;
    let mut closed = site.machine("closed", &format!("--advertise {}", addr::fresh()))?;
    n1.run("tidewater init").await?;
    n1.start().await?;
    n2.join(&n1, "control").await?;
    let token = text(&n1.json("tidewater token admin prometheus --scope read").await?["token"])?;
    fs::write(site.path("token"), token)?;

    let mut config = include_str!("../../../deploy/prometheus/fleet.yml").to_owned();
    for (from, to) in [
        ("127.0.0.1:8081", n2.at(8081).to_string()),
        ("/etc/prometheus/tidewater.token", site.path("token").display().to_string()),
        ("interval: 15s", "interval: 1s".to_owned()),
        ("- alerts.yml", String::new()),
    ] {
        ensure!(config.contains(from), "fleet.yml has no {from}");
        config = config.replace(from, &to);
    }
    fs::write(site.path("prometheus.yml"), config)?;
    let listen = SocketAddr::from((addr::fresh(), 9090));
    let arguments = [
        format!("--config.file={}", site.path("prometheus.yml").display()),
        format!("--storage.tsdb.path={}", site.path("tsdb").display()),
        format!("--web.listen-address={listen}"),
    ];
    let _prometheus = tool::start("prometheus", &arguments.each_ref().map(String::as_str))?;
    open.join(&n1, "edge").await?;
    closed.join(&n1, "edge").await?;

    let has = async |query: &str, expected: &[&str]| {
        let is_met = async || instances(listen, query).await.filter(|found| found == expected);
        eventually(query, is_met).await
    };
    has("tidewater_control_state_age_seconds", &["closed", "n1", "n2", "open"]).await?;
    // Either voter may lead: a pause or a slow disk moves the leadership.
    let shows_leader = async || {
        let leader = text(&n2.json("tidewater cluster status").await.ok()?["leader"]).ok()?;
        instances(listen, "tidewater_raft_is_leader%3E0").await.filter(|found| *found == [leader])
    };
    eventually("the leader's own metrics", shows_leader).await?;
    open.kill().await?;
    has("up", &["closed", "n1", "n2"]).await.map(drop)
}
