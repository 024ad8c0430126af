//! The chat of the shipped page, in a real browser, through every trouble that networks and restarts make.

use std::time::Duration;

use anyhow::{Result, bail, ensure};
use testkit::process::Tidewater;
use testkit::{addr, tool};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;

use crate::fixtures::places::{Place, lay_out};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Chromium"]
async fn page_chat_survives_bad_networks() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let places = lay_out(dir.path(), ["o1", "e1"]).await?;
    let [o1, e1] = &places;
    let (home, edge) = tokio::try_join!(o1.start(), e1.start())?;
    let control = TcpListener::bind((addr::fresh(), 0)).await?;
    let restart = format!("http://{}", control.local_addr()?);
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/../web/e2e/chat.mjs");
    let page = format!("http://{}/watch/live/troubles", e1.at(8080));
    let args = [script, &page, "--restart", &restart];
    tokio::select! {
        walked = tool::run("node", &args, Duration::from_secs(240)) => drop(walked?),
        ended = restarts(&control, e1, edge) => bail!("the edge cannot be restarted: {ended:?}"),
    }
    home.kill().await
}

/// Restarts a node for each request, and answers when it is ready.
async fn restarts(control: &TcpListener, place: &Place, mut node: Tidewater) -> Result<()> {
    loop {
        let (mut caller, _) = control.accept().await?;
        ensure!(caller.read(&mut [0; 1024]).await? > 0, "the caller left without a request");
        node.kill().await?;
        node = place.start().await?;
        caller.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n").await?;
    }
}
