//! Tokens of an issuer of one's own: its keys are found, change, and stay when it is away.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Result, ensure};
use serde_json::{Value, json};
use testkit::issuer::Issuer;
use testkit::process::{Ready, Tidewater};
use testkit::publisher::Publisher;
use testkit::{eventually, http};

fn claims(role: &str) -> Result<Value> {
    let now_s = SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs();
    Ok(json!({"room": "live/*", "role": role, "sub": "u7", "aud": ["tv", "x"], "exp": now_s + 600}))
}

async fn start(data: &std::path::Path, more: &[String]) -> Result<(Tidewater, Ready)> {
    let closed = ["auth.publish=key", "auth.allow_guests=false"].map(str::to_owned);
    let settings: Vec<&String> = closed.iter().chain(more).collect();
    let args: Vec<&str> = settings.iter().flat_map(|setting| ["--set", setting.as_str()]).collect();
    Tidewater::dev(data, &args).await
}

/// The answer to a request for a room without a publisher, for this token: 404 accepts it.
async fn status(ready: &Ready, token: &str) -> Result<u16> {
    Ok(http::get(ready.http[0], &format!("/live/none.m3u8?token={token}")).await?.status)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn issuer_keys_are_renewed() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let issuer = Issuer::start(dir.path(), "one").await?;
    let settings = [
        format!("auth.jwks_url={}/.well-known/openid-configuration", issuer.url),
        format!("auth.jwks_ca={}", issuer.ca.display()),
        "auth.jwks_allow_private=true".to_owned(),
        format!("auth.issuer={}", issuer.url),
        "auth.audience=tv".to_owned(),
    ];
    let data = dir.path().join("data");
    let (node, ready) = start(&data, &settings).await?;
    let first = issuer.sign(&claims("host")?);
    let mut publisher = Publisher::connect(ready.rtmp, "live", &format!("c?token={first}")).await?;
    publisher.send(Duration::from_millis(100)).await?;
    publisher.finish().await?;
    ensure!(status(&ready, &first).await? != 401);

    // The first token of a new key waits for the keys, and made-up ones cost the issuer nothing.
    issuer.rotate("two")?;
    let second = issuer.sign(&claims("member")?);
    ensure!(status(&ready, &second).await? != 401, "the new key is not known");
    ensure!(status(&ready, &first).await? == 401, "the old key is gone");
    let asked = issuer.asked();
    for made_up in 0..50 {
        let token = issuer.sign_as(&made_up.to_string(), &claims("member")?);
        ensure!(status(&ready, &token).await? == 401);
    }
    ensure!(issuer.asked() <= asked + 1, "asked {} times", issuer.asked() - asked);

    // Away, it is still believed, also by a node that starts meanwhile.
    issuer.be_away(true);
    ensure!(status(&ready, &second).await? != 401);
    ensure!(node.terminate().await? == Some(0));
    let (node, ready) = start(&data, &settings).await?;
    ensure!(status(&ready, &second).await? != 401, "{:?}", node.log().lines());
    node.log().says(&["the issuer's keys are unchanged"]).await?;
    node.kill().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn key_file_is_reloaded() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let issuer = Issuer::start(dir.path(), "one").await?;
    let file = dir.path().join("keys.json");
    std::fs::write(&file, issuer.jwks())?;
    let settings = [format!("auth.jwks={}", file.display())];
    let (node, ready) = start(&dir.path().join("data"), &settings).await?;
    ensure!(status(&ready, &issuer.sign(&claims("member")?)).await? != 401);
    std::fs::write(&file, "no keys")?;
    node.log().says(&["keys of tokens are unchanged"]).await?;
    ensure!(status(&ready, &issuer.sign(&claims("member")?)).await? != 401, "the old ones stay");
    issuer.rotate("two")?;
    std::fs::write(&file, issuer.jwks())?;
    let token = issuer.sign(&claims("member")?);
    eventually("the new key is known", async || {
        (status(&ready, &token).await.ok()? != 401).then_some(())
    })
    .await?;
    ensure!(issuer.asked() == 0);
    node.kill().await
}
