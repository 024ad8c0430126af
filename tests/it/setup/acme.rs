//! Certificates from an ACME CA: renewal for several edges behind one name, and failures.

use anyhow::{Result, ensure};
use testkit::{addr, eventually, http};

use super::machine::{CHALLENGE_PORT, DOMAIN, Machine, Site, now_s};
use super::pebble::Pebble;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs user namespaces"]
async fn certificate_is_renewed_through_another_edge() -> Result<()> {
    let site = Site::new()?;
    let pebble = Pebble::start(&site, 24).await?;
    let (mut n1, mut e2) = (site.machine("n1", &pebble.options)?, site.machine("e2", "")?);
    // The edge is set up first: a failed order is not repeated for minutes.
    n1.run("tidewater init").await?;
    n1.start().await?;
    let token = n1.token("").await?;
    site.point_at(&e2)?;
    e2.run(&format!("tidewater join {token} --domain {DOMAIN}")).await?;
    e2.start().await?;
    let first = e2.certificate_after(now_s()).await?;
    e2.certificate_after(first).await?;
    ensure!(n1.log().has(&["certificate issued"]) && !e2.log().has(&["ordering a certificate"]));
    ensure!(e2.run(&format!("curl -sSf https://{DOMAIN}:8443/healthz")).await?.contains("ok"));

    let port_80 = e2.at(CHALLENGE_PORT);
    let moved = http::get(port_80, "/watch/live/a?q=1").await?;
    ensure!(
        (moved.status, moved.header("location"))
            == (308, "https://live.example.org:8443/watch/live/a?q=1")
    );
    ensure!(http::get(port_80, "/.well-known/acme-challenge/unknown").await?.status == 404);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs user namespaces"]
async fn failed_order_is_explained_and_not_repeated_at_once() -> Result<()> {
    let site = Site::new()?;
    let pebble = Pebble::start(&site, 86_400).await?;
    let mut n1 = site.machine("n1", &pebble.options)?;
    site.point_at(&site.machine("elsewhere", "")?)?;
    n1.run(&format!("tidewater init --domain {DOMAIN}")).await?;
    n1.start().await?;
    let error = n1.has_error("certificates n1: no certificate for live.example.org").await?;
    ensure!(error.contains("connection refused"), "the CA's reason is missing: {error}");
    ensure!(
        n1.log().lines().iter().filter(|line| line.contains("ordering a certificate")).count() == 1
    );
    let errors = n1.findings("", "error").await?;
    ensure!(
        errors.iter().any(|error| error.starts_with("stream -: cannot publish to rtmps://")),
        "{errors:?}"
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs user namespaces"]
async fn name_that_cannot_be_added_leaves_the_others_working() -> Result<()> {
    let site = Site::new()?;
    let pebble = Pebble::start(&site, 86_400).await?;
    let mut n1 = site.machine("n1", &pebble.options)?;
    site.point_at(&n1)?;
    n1.run(&format!("tidewater init --domain {DOMAIN}")).await?;
    n1.start().await?;
    n1.certificate_after(now_s()).await?;
    n1.kill().await?;

    // Nothing listens at the new name, nor at the second address of the old one.
    let hosts = format!("{} {DOMAIN} new.example.org", addr::fresh());
    n1.run(&format!("echo {hosts} >> hosts")).await?;
    n1.run(r#"sed -i 's/^domains = \[/&"new.example.org", /' /etc/tidewater/node.toml"#).await?;
    n1.run(&format!("sed -i '1i public.host = \"{DOMAIN}\"' /etc/tidewater/node.toml")).await?;
    n1.start().await?;
    n1.has_error("certificates n1: no certificate for live.example.org, new.example.org").await?;
    ensure!(n1.run(&format!("curl -sSf https://{DOMAIN}:8443/healthz")).await?.contains("ok"));
    let warnings = n1.findings("", "warning").await?;
    ensure!(warnings.iter().any(|it| it.contains("accepts no RTMP connection")), "{warnings:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs user namespaces"]
async fn renewal_on_request_replaces_the_key_on_every_edge() -> Result<()> {
    let site = Site::new()?;
    let pebble = Pebble::start(&site, 86_400).await?;
    let (mut n1, mut e2) = (site.machine("n1", &pebble.options)?, site.machine("e2", "")?);
    site.point_at(&n1)?;
    n1.run(&format!("tidewater init --domain {DOMAIN}")).await?;
    n1.start().await?;
    n1.certificate_after(now_s()).await?;
    e2.join(&n1, "edge").await?;
    let mut key = shared_key(&n1, &e2, "").await?;
    for _ in 0..2 {
        ensure!(n1.run("tidewater certs renew").await?.contains("e2, n1"));
        key = shared_key(&n1, &e2, &key).await?;
    }
    ensure!(
        n1.log().lines().iter().filter(|it| it.contains("ordering a certificate")).count() == 3
    );
    Ok(())
}

/// Waits until both edges serve the same valid public key, which is not `old`.
async fn shared_key(one: &Machine, other: &Machine, old: &str) -> Result<String> {
    let served = async |edge: &Machine| {
        let connect = format!("-connect {} -verify_hostname {DOMAIN}", edge.at(8443));
        let client = format!("openssl s_client {connect} -CAfile roots.pem -verify_return_error");
        edge.run(&format!("set -o pipefail; {client} </dev/null | openssl x509 -noout -pubkey"))
            .await
            .ok()
    };
    eventually("a new key on both edges", async || {
        let key = served(one).await?;
        (key != old && served(other).await? == key).then_some(key)
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs user namespaces"]
async fn certificate_is_renewed_when_the_ca_advises_it() -> Result<()> {
    let site = Site::new()?;
    // Its own schedule would renew it after 80 s, when this test has given up.
    let pebble = Pebble::start(&site, 120).await?;
    let (_advisor, options) = pebble.advising_one_renewal(&site).await?;
    let mut n1 = site.machine("n1", &options)?;
    site.point_at(&n1)?;
    n1.run(&format!("tidewater init --domain {DOMAIN}")).await?;
    n1.start().await?;
    let first = n1.certificate_after(now_s()).await?;
    n1.certificate_after(first).await.map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs user namespaces"]
async fn edge_serves_the_shared_certificate_until_its_own_name_resolves() -> Result<()> {
    let site = Site::new()?;
    let pebble = Pebble::start(&site, 86_400).await?;
    let (mut n1, mut e2) = (site.machine("n1", &pebble.options)?, site.machine("e2", "")?);
    site.point_at(&n1)?;
    n1.run(&format!("echo {} e2.example.org >> hosts", addr::fresh())).await?;
    n1.run(&format!("tidewater init --domain {DOMAIN}")).await?;
    n1.start().await?;
    n1.certificate_after(now_s()).await?;
    e2.run(&format!("tidewater join {} --domain e2.example.org", n1.token("").await?)).await?;
    e2.launch()?;
    shared_key(&n1, &e2, "").await?;
    n1.has_error("certificates e2: no certificate for").await?;
    let route = format!("curl -sSf https://{DOMAIN}:8443/route/live/a");
    eventually("only n1 is offered", async || {
        n1.run(&route).await.ok().filter(|it| !it.contains("e2"))
    })
    .await?;

    // Without any valid certificate, it leaves the balancer too.
    e2.kill().await?;
    e2.run("rm /etc/tidewater/data/acme/*.pem").await?;
    e2.run(r#"sed -i 's/^domains = .*/domains = ["e2.example.org"]/' /etc/tidewater/node.toml"#)
        .await?;
    e2.launch()?;
    e2.is_unready("no valid certificate").await
}
