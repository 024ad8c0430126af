//! `cluster links` and its API: measured figures, filters, and nodes that do not report.

use anyhow::{Context, Result, ensure};
use futures_util::future::try_join_all;
use node::admin::routes;
use serde_json::{Value, json};
use testkit::publisher::Publisher;
use testkit::{eventually, flv, http};

use crate::fixtures::crowd::keep_pushing;
use crate::fixtures::places::{Place, lay_out};
use crate::fixtures::wan;

const ROUND_TRIP_MS: u64 = 80;

fn pairs(links: &Value) -> Vec<String> {
    let name = |end: &Value| end.as_str().unwrap_or_default().to_owned();
    let links = links["links"].as_array().into_iter().flatten();
    links.map(|link| format!("{}>{}", name(&link["from"]), name(&link["to"]))).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn links_are_gathered_from_all_nodes() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let places = lay_out(dir.path(), ["o1", "e1", "e2"]).await?;
    let [o1, e1, e2] = &places;
    let _wan =
        wan::between(&places, |a, b| if a == "e1" || b == "e1" { ROUND_TRIP_MS } else { 0 })?;
    let mut nodes = try_join_all(places.iter().map(Place::start)).await?;
    let pushing = keep_pushing(Publisher::connect(o1.at(1935), "live", "a").await?);
    let mut viewer = flv::Viewer::connect(e1.at(8080), "/live/a.flv").await?;
    viewer.watch(|seen| seen.video > 50).await?;

    // Asked at a node that is no end of the link with the room.
    let all = eventually("the link with the room is first, and has lost packets", async || {
        let all = e2.json(&["cluster", "links"]).await.ok()?;
        let first = &all["links"][0];
        (first["rooms"] == 1 && first["lost_bytes"] != 0 && all["total"] == 6).then_some(all)
    })
    .await?;
    ensure!(pairs(&all)[0] == "o1>e1" && all["missing"] == json!([]), "{all}");
    let first = all["links"][0].as_object().context("a link")?;
    let figure = |name: &str| first[name].as_u64().unwrap_or_default();
    ensure!(figure("rtt_us") >= ROUND_TRIP_MS * 1000 && figure("send_bps") > 50_000, "{all}");
    let schema = &routes::document()["components"]["schemas"]["Link"]["properties"];
    let of_direct_link = schema.as_object().context("a schema")?.keys().filter(|key| *key != "via");
    ensure!(first.keys().eq(of_direct_link), "{schema}");

    let mut of_e2 = pairs(&o1.json(&["cluster", "links", "--node", "e2"]).await?);
    of_e2.sort();
    ensure!(of_e2 == ["e1>e2", "e2>e1", "e2>o1", "o1>e2"], "{of_e2:?}");
    let (code, text, _) = o1.command(&["cluster", "links", "--limit", "1"]).await?;
    ensure!(code == Some(0) && text.contains("\no1    e1  "), "{text}");
    ensure!(text.contains("the worst 1 of 6 links"), "{text}");
    let (_, text, _) = o1.command(&["cluster", "links", "--node", "e2"]).await?;
    ensure!(text.contains("not listed have no connection to e2"), "{text}");
    for (query, status) in [("node=e9", 404), ("node=E!", 400), ("limit=501", 400), ("x=1", 400)] {
        let response = http::get(o1.at(8081), &format!("/api/v1/cluster/links?{query}")).await?;
        ensure!(response.status == status, "{query}: {}", response.text());
    }

    // A node that is down is asked only if it is named.
    nodes.pop().context("e2")?.kill().await?;
    eventually("e2 is down", async || {
        let all = o1.json(&["cluster", "links"]).await.ok()?;
        (all["missing"] == json!([{"node": "e2", "reason": "down"}])).then_some(())
    })
    .await?;
    let named = o1.json(&["cluster", "links", "--node", "e2"]).await?;
    ensure!(named["missing"] == json!([{"node": "e2", "reason": "unreachable"}]), "{named}");
    pushing.abort();
    Ok(())
}
