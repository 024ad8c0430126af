//! Renewal of node certificates, in clusters with hand-written configurations.

use std::path::Path;

use anyhow::{Result, ensure};
use testkit::process::{Tidewater, binary};
use testkit::{PATIENCE, eventually, http, tool};

use super::machine::{Site, now_s};
use crate::fixtures::places::{Place, lay_out};

const LIFETIME_S: i64 = 2 * 365 * 86_400;
const YEAR_S: f64 = 365.0 * 86_400.0;

/// Replaces the certificate of `place` by one that expires in `left_s`.
async fn age(dir: &Path, place: &Place, left_s: i64) -> Result<()> {
    let (offset, program, certs) =
        (format!("-{}", LIFETIME_S - left_s), binary(), dir.join("certs"));
    let (program, certs) = (program.display().to_string(), certs.display().to_string());
    let args = [
        "-f",
        &offset,
        &program,
        "certs",
        "node",
        "--replace",
        "--dir",
        &certs,
        place.id,
        "--host",
        "10.1.2.3",
    ];
    tool::run("faketime", &args, PATIENCE).await.map(drop)
}

async fn is_renewed(place: &Place) -> Option<()> {
    let text = http::get(place.at(8081), "/metrics").await.ok()?.text();
    let line = text
        .lines()
        .find_map(|line| line.strip_prefix("tidewater_wire_certificate_expiry_timestamp_seconds "));
    (line?.parse::<f64>().ok()? > now_s() + YEAR_S).then_some(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs libfaketime"]
async fn certificates_are_renewed_before_and_after_they_expire() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let [o1, e1] = &lay_out(dir.path(), ["o1", "e1"]).await?;
    o1.set("cluster", r#"ca_key = "certs/ca.key""#)?;
    age(dir.path(), o1, -3600).await?;
    age(dir.path(), e1, 3600).await?;
    // The unit runs this before every start.
    ensure!(
        Tidewater::command(&["check-config", &o1.config.display().to_string()]).await?.0 == Some(0)
    );
    let (_origin, edge) = (o1.start().await?, e1.start().await?);
    ensure!(is_renewed(o1).await.is_some());
    eventually("the edge uses a new certificate", || is_renewed(e1)).await?;
    let renewed = e1.data().join("renewed.pem").display().to_string();
    let (names, _) = tool::run(
        "openssl",
        &["x509", "-noout", "-ext", "subjectAltName", "-in", &renewed],
        PATIENCE,
    )
    .await?;
    ensure!(names.contains("DNS:e1, IP Address:10.1.2.3"), "{names}");
    edge.kill().await?;
    let _edge = e1.start().await?;
    ensure!(is_renewed(e1).await.is_some(), "the renewed certificate outlasts a restart");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs libfaketime"]
async fn expiry_without_a_signer_is_reported() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let [o1, e1] = &lay_out(dir.path(), ["o1", "e1"]).await?;
    age(dir.path(), e1, 9 * 86_400 - 60).await?;
    let (_origin, edge) = (o1.start().await?, e1.start().await?);
    let words = "the node's certificate expires within 9 days";
    edge.log().says(&[words]).await?;
    ensure!(http::get(e1.at(8081), "/readyz").await?.text().contains(words));
    eventually("doctor fails", async || {
        let (code, report, _) = o1.command(&["doctor", "--no-stream"]).await.ok()?;
        (code == Some(1) && report.contains(&format!("e1: {words}"))).then_some(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs user namespaces"]
async fn expiring_ca_is_reported_and_replaced_without_a_restart() -> Result<()> {
    let site = Site::new()?;
    let (mut n1, mut e2, mut e3) =
        (site.machine("n1", "")?, site.machine("e2", "")?, site.machine("e3", "")?);
    n1.run("tidewater init").await?;
    n1.run(
        "faketime -f -3550d tidewater certs init --dir old; tidewater certs node --dir old n1; cd /etc/tidewater/node
         cp ../../old/ca.pem cluster.ca; cp ../../old/ca.key cluster.ca_key
         cp ../../old/n1.pem cluster.cert; cp ../../old/n1.key cluster.key",
    )
    .await?;
    n1.start().await?;
    e2.join(&n1, "edge").await?;
    e2.has_error("certificates n1: the cluster's CA expires within").await?;

    n1.run("tidewater certs init --dir new").await?;
    for step in [
        "cat new/ca.pem >> NODE/cluster.ca",
        "tidewater certs node --dir new ID; cp new/ID.pem NODE/cluster.cert; cp new/ID.key NODE/cluster.key",
        "cp new/ca.pem NODE/cluster.ca; [ ! -e NODE/cluster.ca_key ] || cp new/ca.key NODE/cluster.ca_key",
    ] {
        for node in [&n1, &e2] {
            let reloads = || {
                node.log()
                    .lines()
                    .iter()
                    .filter(|line| line.contains("certificates reloaded"))
                    .count()
            };
            let before = reloads();
            node.run(&step.replace("ID", node.id).replace("NODE", "/etc/tidewater/node")).await?;
            eventually(step, async || (reloads() > before).then_some(())).await?;
            if node.id == "n1" && step.contains("NODE/cluster.ca") {
                n1.has_error("settings -: cluster.ca differs between").await?;
            }
        }
    }
    // New connections, to a node that has never seen the old CA.
    e3.join(&n1, "edge").await?;
    for node in [&n1, &e2] {
        let errors = async || node.findings("", "error").await;
        let is_clean =
            eventually("no error", async || errors().await.ok()?.is_empty().then_some(())).await;
        ensure!(is_clean.is_ok(), "{:?}", errors().await);
    }
    Ok(())
}
