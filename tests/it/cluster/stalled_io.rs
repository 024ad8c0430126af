//! A log reader or a file that stalls must not stall a node.

use std::fs::{File, OpenOptions};
use std::io::{Read as _, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;
use std::time::Duration;

use anyhow::{Result, ensure};
use testkit::flv::Viewer;
use testkit::process::{self, Tidewater};
use testkit::publisher::Publisher;
use testkit::{eventually, http};
use tokio::process::Command;
use tokio_util::task::AbortOnDropHandle;

use crate::fixtures::places::{Place, lay_out};

/// `O_NONBLOCK` of Linux.
const NONBLOCK: i32 = 0o4000;

/// One node with all roles.
pub(super) async fn single(dir: &Path) -> Result<Place> {
    let [place] = lay_out(dir, ["o1"]).await?;
    let text = std::fs::read_to_string(&place.config)?.replace("roles = [", "roles = [\"edge\", ");
    std::fs::write(&place.config, text)?;
    Ok(place)
}

/// Publishes `live/{key}` at `place` until it is dropped.
pub(super) async fn push(place: &Place, key: &str) -> Result<AbortOnDropHandle<Result<()>>> {
    let mut publisher = Publisher::connect(place.at(1935), "live", key).await?;
    Ok(AbortOnDropHandle::new(tokio::spawn(async move {
        publisher.send(Duration::from_secs(600)).await
    })))
}

async fn plays(place: &Place, name: &str) -> Result<()> {
    let _push = push(place, name).await?;
    let mut viewer = Viewer::when_live(place.at(8080), &format!("/live/{name}.flv")).await?;
    viewer.watch(|seen| seen.video > 60).await.map(drop)
}

async fn make_fifo(path: &Path) -> Result<()> {
    ensure!(Command::new("mkfifo").arg(path).status().await?.success());
    Ok(())
}

/// A node whose log goes to a pipe that is full, and that pipe.
async fn with_stalled_log(dir: &Path) -> Result<(Place, Tidewater, File)> {
    let (place, fifo) = (single(dir).await?, dir.join("log"));
    make_fifo(&fifo).await?;
    let mut pipe = OpenOptions::new().read(true).write(true).custom_flags(NONBLOCK).open(&fifo)?;
    while pipe.write(b"\n").is_ok() {}
    let mut program = Command::new("sh");
    program.args(["-c", "exec \"$@\" 2>\"$0\""]).arg(&fifo).arg(process::binary());
    let node = Tidewater::run_as(program, &place.config, place.at(8081)).await?;
    Ok((place, node, pipe))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs system tools"]
async fn node_serves_and_stops_while_its_log_is_not_read() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let (place, node, _pipe) = with_stalled_log(dir.path()).await?;
    plays(&place, "a").await?;
    let metrics = http::get(place.at(8081), "/metrics").await?.text();
    ensure!(metrics.contains("tidewater_log_lines_dropped_total 0"), "{metrics}");
    ensure!(node.terminate().await? == Some(0));
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs system tools"]
async fn waiting_lines_are_written_before_the_exit() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let (place, node, mut pipe) = with_stalled_log(dir.path()).await?;
    node.signal("TERM").await?;
    eventually("the node has stopped", async || {
        place.data().join("stopped").exists().then_some(())
    })
    .await?;
    let log = std::cell::RefCell::new((Vec::new(), &mut pipe));
    eventually("the last line", async || {
        let (log, pipe) = &mut *log.borrow_mut();
        // It ends when the pipe is empty.
        let _ = pipe.read_to_end(log);
        let log = String::from_utf8_lossy(log);
        (log.contains("\"running\"") && log.contains("\"stopped\"")).then_some(())
    })
    .await
}

/// Opening a FIFO without a writer blocks as a file on a hung mount does.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs system tools"]
async fn node_serves_and_stops_while_its_files_hang() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let place = single(dir.path()).await?;
    let key = r#"{"keys": [{"kty": "oct", "kid": "a", "alg": "HS256", "k": "MDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY3ODlhYmNkZWY"}]}"#;
    std::fs::write(dir.path().join("jwks.json"), key)?;
    place.set("auth", "jwks = \"jwks.json\"")?;
    let mut program = Command::new(process::binary());
    program.env("TOKIO_WORKER_THREADS", "1");
    let node = Tidewater::run_as(program, &place.config, place.at(8081)).await?;
    for file in [dir.path().join("jwks.json"), place.config.clone()] {
        make_fifo(&dir.path().join("fifo")).await?;
        std::fs::rename(dir.path().join("fifo"), file)?;
    }
    node.signal("HUP").await?;
    // It succeeds once the node is opening the file, whose read then waits for this writer.
    let open = async || {
        OpenOptions::new()
            .write(true)
            .custom_flags(NONBLOCK)
            .open(dir.path().join("jwks.json"))
            .ok()
    };
    let _writer = eventually("the node reads its keys", open).await?;
    plays(&place, "a").await?;
    ensure!(node.terminate().await? == Some(0));
    Ok(())
}
