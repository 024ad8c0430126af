//! What edges tell of a room and the site besides media: captions, titles, the operator's name and logo.

use anyhow::{Result, ensure};
use media::flv::TagKind;
use serde_json::{Value, json};
use testkit::process::Tidewater;
use testkit::publisher::{Clip, Publisher};
use testkit::{eventually, http};

use crate::fixtures::crowd::{keep_pushing, settle_at};
use crate::fixtures::places::{Place, lay_out};

/// An SEI unit with its length: the characters "HI" as CEA-608.
const CAPTION: &[u8] = b"\0\0\0\x12\x06\x04\x0e\xb5\0\x31GA94\x03\x41\xff\xfc\xc8\x49\xff\x80";

async fn lists_title(edge: &Place, title: Value) -> Result<()> {
    eventually(&format!("the title is {title}"), async || {
        let response = http::request(edge.at(8080), "GET", "/", &[("accept", "application/json")])
            .await
            .ok()?;
        let list: Value = serde_json::from_slice(&response.body).ok()?;
        (list["rooms"][0]["room"] == "live/c" && list["rooms"][0]["title"] == title).then_some(())
    })
    .await
}

async fn playlist_has(edge: &Place, text: &str) -> Result<()> {
    eventually(text, async || {
        http::get(edge.at(8080), "/live/c.m3u8").await.ok()?.text().contains(text).then_some(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn captions_and_title_outlive_the_home() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let [o1, o2, o3, e1, e2] = &lay_out(dir.path(), ["o1", "o2", "o3", "e1", "e2"]).await?;
    let (home, _ingest, _third, _edge) =
        tokio::try_join!(o1.start(), o2.start(), o3.start(), e1.start())?;
    let clip = Clip::card()?.map_frames(|tag| {
        if tag.kind == TagKind::Video && (8_000..8_100).contains(&tag.timestamp_ms) {
            tag.body = [&tag.body[..5], CAPTION, &tag.body[5..]].concat().into();
        }
    });
    let pushing = keep_pushing(Publisher::connect(o2.at(1935), "live", "c").await?.with_clip(clip));
    playlist_has(e1, "CLOSED-CAPTIONS=NONE").await?;
    settle_at(o1, "live/c").await?;
    lists_title(e1, Value::Null).await?;
    let title = "<b>代数</b>, lesson 4";
    o3.json(&["room", "set", "live/c", "title", title]).await?;
    lists_title(e1, json!(title)).await?;
    playlist_has(e1, "#EXT-X-MEDIA:TYPE=CLOSED-CAPTIONS").await?;

    home.kill().await?;
    let _cold = e2.start().await?;
    playlist_has(e2, "CLOSED-CAPTIONS=\"cc\"").await?;
    lists_title(e2, json!(title)).await?;
    pushing.abort();
    Ok(())
}

#[tokio::test]
async fn edge_serves_name_and_logo() -> Result<()> {
    let data = tempfile::tempdir()?;
    let logo = data.path().join("logo.png");
    let settings =
        ["--set", "pages.name=茶 \"TV\"", "--set", &format!("pages.logo={}", logo.display())];
    std::fs::write(&logo, "<html>")?;
    let refused = Tidewater::dev(data.path(), &settings).await.err().map(|error| error.to_string());
    ensure!(refused.as_ref().is_some_and(|why| why.contains("not a PNG")), "{refused:?}");

    std::fs::write(&logo, "<svg/>")?;
    let (node, ready) = Tidewater::dev(data.path(), &settings).await?;
    let site: Value =
        serde_json::from_slice(&http::get(ready.http[0], "/assets/site.json").await?.body)?;
    let shown = [&site["name"], &site["logo"], &site["protocol"]];
    ensure!(shown == ["茶 \"TV\"", "logo", "auto"], "{site}");
    let image = http::get(ready.http[0], "/assets/logo").await?;
    ensure!(
        image.text() == "<svg/>" && image.header("content-type") == "image/svg+xml",
        "{image:?}"
    );
    ensure!(image.header("content-security-policy") == "sandbox", "{image:?}");
    node.kill().await
}
