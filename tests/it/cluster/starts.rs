//! Starts that fail: each names its reason and ends the process, and so does SIGTERM before the end of one.

use std::net::{TcpListener, UdpSocket};

use anyhow::{Result, ensure};
use testkit::process::Tidewater;
use tokio::time::{Duration, timeout};

use crate::fixtures::places::{Place, lay_out};

/// Ten times what a failed start may take, for a machine that is busy with other tests.
const SOON: Duration = Duration::from_secs(10);

/// Starts a node that cannot run: it exits with code 1 and its last line holds `words`.
async fn fails(place: &Place, words: &[&str]) -> Result<()> {
    let config = place.config.to_str().unwrap_or_default();
    let ran = timeout(SOON, Tidewater::command(&["run", "--config", config])).await;
    let (code, _, err) =
        ran.map_err(|_| anyhow::anyhow!("hangs instead of saying {words:?}"))??;
    let last = err.lines().last().unwrap_or_default();
    ensure!(code == Some(1), "{words:?}: exit {code:?}: {err}");
    ensure!(last.starts_with("error: "), "{err}");
    ensure!(words.iter().all(|word| last.contains(word)), "{words:?} not in: {last}");
    ensure!(last.matches("os error").count() <= 1, "the cause is repeated: {last}");
    Ok(())
}

#[tokio::test]
async fn failed_starts_report_their_reason() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let [o1, e1] = lay_out(dir.path(), ["o1", "e1"]).await?;
    for (place, port, key) in
        [(&o1, 8081, "admin.listen"), (&o1, 1935, "rtmp.listen"), (&e1, 8080, "http.listen")]
    {
        let taken = TcpListener::bind(place.at(port))?;
        fails(place, &[key, &place.at(port).to_string(), "in use"]).await?;
        drop(taken);
    }
    let taken = UdpSocket::bind(o1.at(7400))?;
    fails(&o1, &["cluster.listen", "in use"]).await?;
    drop(taken);

    let running = o1.start().await?;
    fails(&o1, &["in use"]).await?;
    ensure!(running.terminate().await? == Some(0));

    let store = o1.data().join("control.redb");
    std::fs::rename(&store, o1.data().join("kept"))?;
    std::fs::create_dir(&store)?;
    fails(&o1, &["node.data", "control.redb"]).await?;
    std::fs::remove_dir(&store)?;
    std::fs::remove_dir_all(o1.data())?;
    std::fs::write(o1.data(), "a file where a folder should be")?;
    fails(&o1, &["node.data"]).await?;
    std::fs::remove_file(o1.data())?;

    o1.set("admin", "token = \"a token of thirty-two bytes, here\"")?;
    let text = std::fs::read_to_string(&o1.config)?;
    let api = "[api]\nlisten = \"127.0.0.1:0\"\ntls.cert = \"no.pem\"\ntls.key = \"no.key\"\n";
    std::fs::write(&o1.config, format!("{text}\n{api}"))?;
    fails(&o1, &["api.tls.cert", "no.pem"]).await
}

#[tokio::test]
async fn sigterm_ends_a_start_that_waits() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let [o1] = lay_out(dir.path(), ["o1"]).await?;
    // Too long for a host name, so that no resolver is asked.
    let name = "x".repeat(64);
    let text = std::fs::read_to_string(&o1.config)?;
    let advertise = format!("advertise = \"{}\"", o1.quic());
    std::fs::write(&o1.config, text.replace(&advertise, &format!("advertise = \"{name}:7400\"")))?;
    let node = Tidewater::start(["run", "--config", o1.config.to_str().unwrap_or_default()])?;
    node.log().says(&["cannot resolve the name"]).await?;
    ensure!(timeout(SOON, node.terminate()).await?? == Some(0));
    Ok(())
}
