//! `deploy/nginx/protected.conf`: a cache that all viewers share, and that admits only those whom the edge admits.

use std::net::SocketAddr;

use anyhow::{Context, Result, ensure};
use futures_util::future::try_join_all;
use serde_json::{Value, json};
use testkit::process::Tidewater;
use testkit::{http, json_server};

use super::{last_segment, publish, responds, set_visibility, token};
use crate::chat::members::SECRET;
use crate::fixtures::places::lay_out;
use crate::playback::proxies::nginx;

const EXAMPLE: &str = include_str!("../../../deploy/nginx/protected.conf");

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs nginx or Caddy"]
async fn nginx_caches_protected_media_and_checks_every_request() -> Result<()> {
    let decide = |event: &Value| if event["user"] == "unpaid" { (403, "") } else { (200, "") };
    let (backend, mut events) = json_server::start(decide).await?;
    tokio::spawn(async move { while events.recv().await.is_some() {} });
    let data = tempfile::tempdir()?;
    let settings = format!(
        "auth.token_secret={SECRET};http.trusted_proxies=127.0.0.0/8;hooks.url=http://{backend}/;\
         hooks.allow_private=true;hooks.events=on_play"
    );
    let args = Vec::from_iter(settings.split(';').flat_map(|it| ["--set", it]));
    let (node, ready) = Tidewater::dev(data.path(), &args).await?;
    set_visibility(ready.admin, "paid/*", false).await?;
    let (_nginx, front) = nginx(EXAMPLE, data.path(), ready.http[0]).await?;
    let _push = publish(ready.rtmp, "paid", "c").await?;
    let ann = token(ready.admin, "ann", json!({})).await?;
    let bob = token(ready.admin, "bob", json!({})).await?;

    let playlist = responds(front, &format!("/paid/c/main.m3u8?token={ann}"), 200).await?;
    let segment = format!("/paid/c/{}", last_segment(&playlist)?).replace(&ann, "");
    let first = http::get(front, &format!("{segment}{ann}")).await?;
    let second = http::get(front, &format!("{segment}{bob}")).await?;
    ensure!(second.status == 200 && first.body == second.body, "{:?}", second.headers);
    ensure!(second.header("x-cache-status") == "HIT", "{:?}", second.headers);

    for (credentials, status) in [
        (String::new(), 401),
        (token(ready.admin, "ann", json!({"room": "paid/other"})).await?, 401),
        (token(ready.admin, "ann", json!({"caps": ["replay"]})).await?, 401),
        (token(ready.admin, "unpaid", json!({})).await?, 403),
    ] {
        let refused = http::get(front, &format!("{segment}{credentials}")).await?;
        ensure!(refused.status == status, "{}: {:?}", refused.status, refused.headers);
        ensure!(refused.header("content-type") == "application/problem+json", "{refused:?}");
    }
    responds(front, &format!("/assets/..{segment}"), 404).await?;
    responds(front, &format!("/paid/c/main/s1-1.m4s?token={ann}"), 404).await?;

    let revocation = json!({"user": "bob", "room": "paid/c", "before_unix_s": u32::MAX});
    http::post(ready.admin, "/api/v1/revocations", &revocation).await?;
    responds(front, &format!("{segment}{bob}"), 401).await?;
    responds(front, &format!("{segment}{ann}"), 200).await?;
    testkit::eventually("a shared part", async || shares_hinted_part(front, &ann).await.ok())
        .await?;
    node.kill().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs nginx or Caddy"]
async fn nginx_caches_from_an_edge_with_tls() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let [o1, e1] = lay_out(dir.path(), ["o1", "e1"]).await?;
    e1.append("[http.tls]\ncert = 'certs/e1.pem'\nkey = 'certs/e1.key'\n")?;
    let _nodes = tokio::try_join!(o1.start(), e1.start())?;
    let ca = dir.path().join("certs/ca.pem");
    let example = EXAMPLE
        .replace("proxy_pass http:", "proxy_pass https:")
        .replace("#proxy_ssl", "proxy_ssl")
        .replace("/etc/ssl/certs/ca-certificates.crt", &ca.to_string_lossy())
        .replace("live.example.org", "e1");
    let (_nginx, front) = nginx(&example, dir.path(), e1.at(8080)).await?;
    let _push = publish(o1.at(1935), "live", "c").await?;

    let playlist = responds(front, "/live/c/main.m3u8", 200).await?;
    let segment = format!("/live/c/{}", last_segment(&playlist)?);
    for cache in ["MISS", "HIT"] {
        let response = http::get(front, &segment).await?;
        ensure!(response.status == 200, "{}", response.text());
        ensure!(response.header("x-cache-status") == cache, "{:?}", response.headers);
    }
    Ok(())
}

/// Viewers that wait for the same part cause one transfer from the edge.
async fn shares_hinted_part(front: SocketAddr, token: &str) -> Result<()> {
    let playlist = responds(front, &format!("/paid/c/main.m3u8?token={token}"), 200).await?;
    let hint = playlist.lines().find(|line| line.contains("PRELOAD-HINT"));
    let path = format!("/paid/c/{}", hint.and_then(|it| it.split('"').nth(1)).context("no hint")?);
    let parts = try_join_all((0..10).map(|_| http::get(front, &path))).await?;
    ensure!(parts.iter().filter(|part| part.header("x-cache-status") == "HIT").count() == 9);
    Ok(())
}
