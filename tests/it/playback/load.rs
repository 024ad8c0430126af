//! The load generator's viewers and members against a node that speaks TLS.

use anyhow::{Result, ensure};
use bench::run::{Show, run};
use bench::scenario::{Options, Scenario};
use testkit::publisher::Publisher;
use testkit::{flv, hls, http};

use crate::fixtures::crowd::keep_pushing;
use crate::fixtures::places::lay_out;

async fn all_protocols_are_served(http2: bool) -> Result<()> {
    let dir = tempfile::tempdir()?;
    let [o1, e1, e2] = lay_out(dir.path(), ["o1", "e1", "e2"]).await?;
    e1.append("[http.tls]\ncert = 'certs/e1.pem'\nkey = 'certs/e1.key'\n")?;
    let _nodes = tokio::try_join!(o1.start(), e1.start(), e2.start())?;
    let pushing = keep_pushing(Publisher::connect(o1.at(1935), "live", "c").await?);
    flv::Viewer::when_live(e2.at(8080), "/live/c.flv").await?.watch(|seen| seen.video > 70).await?;
    let scenario = Scenario::new(Options {
        target: vec![format!("https://{}/live/c", e1.at(8080))],
        ca: Some(dir.path().join("certs/ca.pem")),
        http2,
        flv: Some(2),
        wsflv: Some(2),
        stream: Some(2),
        hls: Some(2),
        llhls: Some(2),
        members: Some(10),
        chat_rate: Some(4.0),
        warmup: Some(1.0),
        secs: Some(4.0),
        ..Options::default()
    })?;
    let report = tokio::task::spawn_blocking(move || run(&scenario, Show::Nothing)).await??;
    ensure!(report.rows.len() == 6);
    for row in &report.rows {
        ensure!(
            row.started == u64::from(row.viewers) && row.bytes > 0 && row.errors == 0,
            "{row:?}"
        );
    }
    pushing.abort();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn all_protocols_over_tls() -> Result<()> {
    all_protocols_are_served(false).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn all_protocols_over_http2() -> Result<()> {
    all_protocols_are_served(true).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn browsers_with_tokens_play_chat_and_report() -> Result<()> {
    const SECRET: &str = "a secret of thirty-two bytes, here";
    let dir = tempfile::tempdir()?;
    let [o1, e1, e2] = lay_out(dir.path(), ["o1", "e1", "e2"]).await?;
    for place in [&o1, &e1, &e2] {
        place.set("auth", &format!("token_secret = '{SECRET}'"))?;
    }
    e1.append("[http.tls]\ncert = 'certs/e1.pem'\nkey = 'certs/e1.key'\n")?;
    let config = std::fs::read_to_string(&e1.config)?;
    std::fs::write(&e1.config, config.replace("allow_guests = true", "allow_guests = false"))?;
    let _nodes = tokio::try_join!(o1.start(), e1.start(), e2.start())?;
    let pushing = keep_pushing(Publisher::connect(o1.at(1935), "live", "c").await?);
    flv::Viewer::when_live(e2.at(8080), "/live/c.flv").await?.watch(|seen| seen.video > 70).await?;
    for http2 in [true, false] {
        let scenario = Scenario::new(Options {
            target: vec![format!("https://{}/live/c", e1.at(8080))],
            ca: Some(dir.path().join("certs/ca.pem")),
            http2,
            browser: true,
            token_secret: Some(SECRET.into()),
            qoe: true,
            visit: Some(3.0),
            llhls: Some(4),
            members: Some(4),
            chat_every: Some(3.0),
            warmup: Some(0.0),
            secs: Some(4.0),
            ..Options::default()
        })?;
        let report = tokio::task::spawn_blocking(move || run(&scenario, Show::Nothing)).await??;
        ensure!(report.rows.len() == 2);
        for row in &report.rows {
            ensure!(row.started == 4 && row.bytes > 0 && row.errors == 0, "{row:?}");
        }
        ensure!(report.rows[1].latency_ms.is_some(), "no chat message was delivered");
    }
    let metrics = http::get(e1.at(8081), "/metrics").await?.text();
    let starts = r#"tidewater_qoe_startup_seconds_count{protocol="llhls""#;
    let is_counted = |line: &str| line.starts_with(starts) && !line.ends_with(" 0");
    ensure!(metrics.lines().any(is_counted), "no player report was counted: {metrics}");
    pushing.abort();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn an_outage_is_one_stall_for_each_viewer() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let [o1, e1] = lay_out(dir.path(), ["o1", "e1"]).await?;
    let (_origin, edge) = tokio::try_join!(o1.start(), e1.start())?;
    let pushing = keep_pushing(Publisher::connect(o1.at(1935), "live", "c").await?);
    flv::Viewer::when_live(e1.at(8080), "/live/c.flv").await?.watch(|seen| seen.video > 70).await?;
    let scenario = Scenario::new(Options {
        target: vec![format!("http://{}/live/c", e1.at(8080))],
        hls: Some(3),
        ramp: Some(0.0),
        warmup: Some(0.0),
        secs: Some(10.0),
        ..Options::default()
    })?;
    let running = tokio::task::spawn_blocking(move || run(&scenario, Show::Nothing));
    hls::Viewer::new(&[e1.at(8080)], "live/c").watch(|tally, _| tally.parts >= 15).await?;
    edge.kill().await?;
    let row = running.await??.rows.remove(0);
    ensure!(row.started == 3 && row.stalls == 3 && row.errors > 3, "{row:?}");
    pushing.abort();
    Ok(())
}
