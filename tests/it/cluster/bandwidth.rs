//! Viewers that arrive at one edge are served by a near one that has bandwidth for them.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use futures_util::future::try_join_all;
use serde_json::{Value, json};
use testkit::publisher::Publisher;
use testkit::{eventually, flv, http};
use tokio_util::task::AbortOnDropHandle;

use crate::analytics::mmdb;
use crate::cluster::regional_relays::metric;
use crate::fixtures::crowd::keep_pushing;
use crate::fixtures::places::{Place, lay_out};

/// Carries 21 viewers of the test card, which has about 280 kbit/s.
const BANDWIDTH: &str = "bandwidth = \"6Mbit/s\"";
const UPLINK_VIEWERS: u32 = 21;

async fn route(edge: &Place, headers: &[(&str, &str)]) -> Option<Vec<String>> {
    let response = http::request(edge.at(8080), "GET", "/route/live/a", headers).await.ok()?;
    let route: Value = serde_json::from_slice(&response.body).ok()?;
    route["edges"].as_array()?.iter().map(|edge| Some(edge["id"].as_str()?.to_owned())).collect()
}

/// Connects as a player does, which follows redirects. None if it is refused.
async fn join(mut edge: SocketAddr) -> Result<Option<(SocketAddr, AbortOnDropHandle<()>)>> {
    let mut path = "/live/a.flv".to_owned();
    loop {
        let head = match flv::Viewer::connect(edge, &path).await {
            Ok(mut viewer) => {
                let watch = async move {
                    let mut frames = 0;
                    while let Ok(seen) = viewer.watch(|seen| seen.video > frames).await
                        && !seen.ended
                    {
                        frames = seen.video;
                    }
                };
                return Ok(Some((edge, AbortOnDropHandle::new(tokio::spawn(watch)))));
            }
            Err(error) => error.to_string(),
        };
        let Some(url) = head.lines().find_map(|line| line.strip_prefix("location: http://")) else {
            ensure!(head.contains(" 503 "), "{head}");
            return Ok(None);
        };
        let (host, rest) = url.split_once('/').context("no path")?;
        (edge, path) = (host.parse()?, format!("/{rest}"));
    }
}

/// `count` viewers within ten seconds.
async fn crowd(edge: &Place, count: u32) -> Result<Vec<(SocketAddr, AbortOnDropHandle<()>)>> {
    let viewers = try_join_all((0..count).map(async |number| {
        tokio::time::sleep(Duration::from_secs(10) * number / count).await;
        join(edge.at(8080)).await
    }));
    Ok(viewers.await?.into_iter().flatten().collect())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn crowd_is_spread_and_then_refused() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let places = lay_out(dir.path(), ["o1", "e1", "e2"]).await?;
    let [o1, e1, e2] = &places;
    e2.set_region("us")?;
    for edge in [e1, e2] {
        edge.set("node", &format!("{BANDWIDTH}\noverload_protection = false"))?;
    }
    let _nodes = try_join_all(places.iter().map(Place::start)).await?;
    let mut publisher = Publisher::connect(o1.at(1935), "live", "a").await?;
    publisher.send(Duration::from_secs(4)).await?;
    let pushing = keep_pushing(publisher);
    eventually("both edges are offered", async || route(e1, &[]).await.filter(|it| it.len() == 2))
        .await?;

    let mut viewers = crowd(e1, UPLINK_VIEWERS * 3 / 2).await?;
    let shares = |viewers: &[(SocketAddr, _)]| {
        [e1, e2].map(|edge| viewers.iter().filter(|(at, _)| *at == edge.at(8080)).count() as u32)
    };
    let first = shares(&viewers);
    ensure!(first[0] + first[1] == UPLINK_VIEWERS * 3 / 2, "{first:?} are admitted");
    viewers.extend(crowd(e1, UPLINK_VIEWERS).await?);
    let all = shares(&viewers);
    println!("{first:?}, then {all:?}");
    ensure!(all.iter().all(|count| (16..=UPLINK_VIEWERS).contains(count)), "{all:?}");
    ensure!(metric(e1, "tidewater_edge_bandwidth_usage_ratio").await > Some(0.8));
    ensure!(http::get(e1.at(8081), "/readyz").await?.text().contains("node.bandwidth"));
    ensure!(o1.command(&["cluster", "status"]).await?.1.contains("e1: short of bandwidth"));

    let mut admitted = Vec::new();
    let refusal = loop {
        match flv::Viewer::connect(e2.at(8080), "/live/a.flv?via=e1").await {
            Ok(viewer) => admitted.push(viewer),
            Err(error) => break error.to_string(),
        }
    };
    ensure!(refusal.contains(&format!("{}/live/a.flv?via=e1&via=e2", e1.at(8080))), "{refusal}");

    drop(admitted);
    viewers.retain(|(at, _)| *at == e1.at(8080));
    eventually("only e2 is offered", async || route(e1, &[]).await.filter(|it| *it == ["e2"]))
        .await?;
    pushing.abort();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn viewer_is_sent_to_the_region_of_its_location() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let places = lay_out(dir.path(), ["o1", "e1", "e2"]).await?;
    let [_, e1, e2] = &places;
    let in_state = |name| json!({"country_code": "US", "region": name});
    let database = mmdb::database(&in_state("Maine"), &in_state("Hawaii"));
    std::fs::write(dir.path().join("city.mmdb"), database)?;
    e2.set_region("pacific")?;
    e1.set("http", "trusted_proxies = [\"127.0.0.0/8\"]")?;
    e1.append("[analytics]\nmmdb = \"city.mmdb\"\n[route]\nredirect = true\n")?;
    e1.append("locations = [\"*=pacific\", \"US=eu\", \"us/hawaii=pacific\"]\n")?;
    let _nodes = try_join_all(places.iter().map(Place::start)).await?;

    for (address, edges, status) in
        [("9.9.9.9", ["e1", "e2"], 404), ("203.0.113.1", ["e2", "e1"], 302)]
    {
        let headers = [("x-forwarded-for", address)];
        eventually(address, async || route(e1, &headers).await.filter(|it| *it == edges)).await?;
        let response = http::request(e1.at(8080), "GET", "/live/a.flv", &headers).await?;
        ensure!(response.status == status, "{address}: {}", response.status);
        ensure!(status != 302 || response.header("location").contains(&e2.at(8080).to_string()));
    }
    Ok(())
}
