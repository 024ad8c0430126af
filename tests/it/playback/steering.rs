//! HLS content steering: players in a browser leave edges that drain, hang and die.

use anyhow::{Context, Result, ensure};
use testkit::publisher::Publisher;
use testkit::{PATIENCE, eventually, http, tool};

use crate::fixtures::crowd::keep_pushing;
use crate::fixtures::places::{Place, lay_out};

const SECRET: &str = "the secret of the steering test, 32 bytes or more";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Chromium"]
async fn players_leave_failing_edges() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let [o1, edges @ ..] = &lay_out(dir.path(), ["o1", "e1", "e2", "e3", "e4"]).await?;
    let mut nodes = vec![o1.start().await?];
    let mut described = Vec::new();
    for edge in edges {
        let closed = format!("token_secret = \"{SECRET}\"\n[route]\nsteering = true");
        let config = std::fs::read_to_string(&edge.config)?;
        std::fs::write(&edge.config, config.replace("allow_guests = true", &closed))?;
        let node = edge.start().await?;
        let (host, pid) = (edge.at(8080).to_string(), node.pid());
        described.push(serde_json::json!({ "id": edge.id, "host": host, "pid": pid }));
        nodes.push(node);
    }
    let pushing = keep_pushing(Publisher::connect(o1.at(1935), "live", "c").await?);
    let made = edges[0].json(&["token", "create", "live/c"]).await?;
    let token = made["token"].as_str().context("a token")?;

    let playlist = async |edge: &Place| {
        let answer = http::get(edge.at(8080), &format!("/live/c.m3u8?token={token}")).await.ok()?;
        Some(answer.text()).filter(|text| text.contains("#EXT-X-CONTENT-STEERING"))
    };
    eventually("edges answer with the same steered playlist", async || {
        (playlist(&edges[0]).await? == playlist(&edges[1]).await?).then_some(())
    })
    .await?;
    let guest = http::get(edges[0].at(8080), "/live/c/steering.json?_variants=main").await?;
    ensure!(guest.status == 401, "{guest:?}");

    let web = concat!(env!("CARGO_MANIFEST_DIR"), "/../web");
    let (admin, edges) = (o1.at(8081).to_string(), serde_json::to_string(&described)?);
    let args = ["--prefix", web, "run", "e2e:steering", "--", &admin, token, &edges];
    let (said, _) = tool::run("npm", &args, 3 * PATIENCE).await?;
    eprintln!("{said}");
    pushing.abort();
    Ok(())
}
