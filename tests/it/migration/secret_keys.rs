//! The native webhook with a stream key as the publisher's name, and rules by address.

use anyhow::{Result, ensure};
use testkit::process::Tidewater;
use testkit::publisher::Publisher;
use testkit::{eventually, flv, http};

use super::backend::Backend;
use crate::fixtures::crowd::keep_pushing;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn key_becomes_a_public_room_and_shows_nowhere() -> Result<()> {
    let backend = Backend::start(|request| {
        let body = match request {
            _ if request.contains("\"name\":\"_S3CRET/a=\"") => r#"{"room":"shop/anna"}"#,
            _ if request.contains("S3CRET-failure") => "not JSON",
            _ if request.contains("S3CRET-revoked") => r#"{"allow":false}"#,
            _ if request.contains("on_update") && request.contains("\"of\":\"play\"") => {
                r#"{"allow":false}"#
            }
            _ => "",
        };
        ("200 OK".to_owned(), body.to_owned())
    });
    let (backend, data) = (backend.await?, tempfile::tempdir()?);
    let url = format!("hooks.url=http://{}/", backend.address);
    let events = "hooks.events=on_publish,on_unpublish,on_update,on_room_start,on_health";
    let keys = [
        &*url,
        events,
        "hooks.allow_private=true",
        "hooks.rename=true",
        "hooks.update_interval=1s",
        "log.filter=debug",
    ];
    let (node, here) =
        Tidewater::dev(data.path(), &keys.map(|key| ["--set", key]).concat()).await?;
    for refused in ["S3CRET-revoked", "S3CRET-failure", "_not-renamed"] {
        ensure!(Publisher::connect(here.rtmp, "live", refused).await.is_err(), "{refused}");
    }
    let pushing = keep_pushing(Publisher::connect(here.rtmp, "live", "_S3CRET/a=").await?);
    let mut viewer = flv::Viewer::when_live(here.http[0], "/shop/anna.flv").await?;
    ensure!(viewer.watch(|seen| seen.ended).await?.video > 0, "a denied update ends the viewer");
    let mut shown = Vec::new();
    for path in ["/metrics", "/api/v1/rooms", "/api/v1/events"] {
        shown.push(http::get(here.admin, path).await?.text());
    }
    pushing.abort();
    ensure!(backend.receives("on_unpublish", 2).await?.contains("\"room\":\"shop/anna\""));
    shown.extend(backend.requests().into_iter().filter(|request| !request.contains("on_publish")));
    let leak = shown.into_iter().chain(node.log().lines()).find(|text| text.contains("S3CRET"));
    ensure!(leak.is_none(), "{leak:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn address_rules_cover_every_way_to_a_room() -> Result<()> {
    let rules = "auth.address_rules=staff deny play 127.0.0.0/8, live allow publish all, staff allow publish all, \
                 * deny publish all";
    let data = tempfile::tempdir()?;
    let (_node, here) = Tidewater::dev(data.path(), &["--set", rules]).await?;
    for (app, name) in [("other", "a"), ("doctor", "test")] {
        ensure!(Publisher::connect(here.rtmp, app, name).await.is_err(), "{app}");
    }
    let _staff = keep_pushing(Publisher::connect(here.rtmp, "staff", "a").await?);
    let _live = keep_pushing(Publisher::connect(here.rtmp, "live", "a").await?);
    flv::Viewer::when_live(here.http[0], "/live/a.flv").await?;
    for file in [".m3u8", ".flv", ".ts", "/main.m3u8", "/main/s1-1.m4s", "/cover.jpg"] {
        let status = http::get(here.http[0], &format!("/staff/a{file}")).await?.status;
        ensure!(status == 403, "{file}: {status}");
    }
    ensure!(testkit::player::Player::connect(here.rtmp, "staff", "a").await.is_err());
    let chat = http::get(here.http[0], "/sse/staff/a").await?.text();
    ensure!(chat.contains("is not allowed from"), "{chat}");
    let list = async || {
        http::request(here.http[0], "GET", "/", &[("accept", "application/json")]).await.ok()
    };
    let list =
        eventually("the list", async || list().await.filter(|it| it.text().contains("live/a")))
            .await?;
    ensure!(!list.text().contains("staff"), "{}", list.text());
    Ok(())
}
