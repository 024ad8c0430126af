//! Nodes under low limits of file descriptors and memory, set with `prlimit`.

use std::net::SocketAddr;

use anyhow::{Context, Result, ensure};
use bench::run::{Show, run};
use bench::scenario::{Options, Scenario};
use testkit::process::{Tidewater, binary};
use testkit::publisher::Publisher;
use testkit::{eventually, flv, http};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::process::Command;

use crate::fixtures::crowd::keep_pushing;
use crate::fixtures::places::{Place, lay_out};

/// Under a limit of 256 files, new work is refused from 184 on, and connections from 208 on.
const FEW_FILES: &str = "--nofile=256:256";

async fn start_limited(place: &Place, limit: &str) -> Result<Tidewater> {
    let mut prlimit = Command::new("prlimit");
    prlimit.arg(limit).arg(binary());
    Tidewater::run_as(prlimit, &place.config, place.at(8081)).await
}

/// A connection that has had a response and stays open, with the start of that response.
async fn hold(edge: SocketAddr) -> Result<(TcpStream, String)> {
    let mut socket = TcpStream::connect(edge).await?;
    socket.write_all(b"GET /healthz HTTP/1.1\r\nhost: edge\r\n\r\n").await?;
    let mut response = [0; 1024];
    let length = socket.read(&mut response).await.unwrap_or(0);
    Ok((socket, String::from_utf8_lossy(&response[..length]).into_owned()))
}

async fn metric(node: &Place, name: &str) -> Option<f64> {
    let text = http::get(node.at(8081), "/metrics").await.ok()?.text();
    text.lines().find_map(|line| line.strip_prefix(name)?.trim().parse().ok())
}

/// Opens connections until the node has too few files for new work, but enough for admitted viewers.
async fn use_up_files(edge: &Place) -> Result<Vec<TcpStream>> {
    let mut held = Vec::new();
    for _ in metric(edge, "process_open_fds").await.context("open files")? as u32..194 {
        held.push(hold(edge.at(8080)).await?.0);
    }
    Ok(held)
}

async fn is_short(node: &Place, resource: &str, expected: bool) -> Result<()> {
    let name = format!("tidewater_overload_active{{resource=\"{resource}\"}}");
    eventually(&name, async || (metric(node, &name).await? == f64::from(expected)).then_some(()))
        .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs system tools"]
async fn soft_file_limit_is_raised() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let [o1, e1] = lay_out(dir.path(), ["o1", "e1"]).await?;
    let (_origin, edge) = tokio::try_join!(o1.start(), start_limited(&e1, "--nofile=128:1000"))?;
    ensure!(edge.log().has(&["WARN", "http.max_connections", "1000"]), "{:?}", edge.log().lines());
    let mut held = Vec::new();
    for number in 0..300 {
        let (socket, response) = hold(e1.at(8080)).await?;
        ensure!(response.starts_with("HTTP/1.1 200"), "connection {number}: {response}");
        held.push(socket);
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs system tools"]
async fn full_edge_keeps_its_viewers_and_redirects_new_ones() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let [o1, e1, e2] = lay_out(dir.path(), ["o1", "e1", "e2"]).await?;
    e2.append("[route]\nsteering = true\n")?;
    let (_o1, full, _e2) = tokio::try_join!(o1.start(), start_limited(&e1, FEW_FILES), e2.start())?;
    let pushing = keep_pushing(Publisher::connect(o1.at(1935), "live", "c").await?);
    let mut viewer = flv::Viewer::when_live(e1.at(8080), "/live/c.flv").await?;
    ensure!(http::get(e1.at(8080), "/live/c.m3u8?token=old").await?.status == 200);
    let offers = async |count: usize| {
        let has_count =
            |route: &serde_json::Value| route["edges"].as_array().map(Vec::len) == Some(count);
        http::json_when(e2.at(8080), "/route/live/c", has_count).await
    };
    offers(2).await?;

    let held = use_up_files(&e1).await?;
    is_short(&e1, "files", true).await?;
    let playlist = http::get(e1.at(8080), "/live/c/main.m3u8?token=old").await?;
    ensure!(playlist.status == 200, "an admitted viewer on a new connection: {playlist:?}");
    for path in ["/live/c.flv", "/live/c.m3u8", "/live/c/main.m3u8", "/live/other/main/s1-1.m4s"] {
        let moved = http::get(e1.at(8080), &format!("{path}?token=new")).await?;
        let location = format!("http://{}{path}?token=new&via=e1", e2.at(8080));
        ensure!((moved.status, moved.header("location")) == (307, &location), "{path}: {moved:?}");
    }
    let refused = http::get(e1.at(8080), "/live/c.flv?via=e2").await?;
    ensure!(refused.status == 503 && !refused.header("retry-after").is_empty(), "{refused:?}");
    ensure!(refused.text().contains("short of file descriptors"), "{refused:?}");

    ensure!(offers(1).await?["edges"][0]["id"] == "e2");
    let steering = http::get(e2.at(8080), "/live/c/steering.json?_variants=main").await?;
    ensure!(steering.status == 200 && !steering.text().contains("edge-e1"), "{steering:?}");
    eventually("cluster status names the condition", async || {
        let (_, status, _) = o1.command(&["cluster", "status"]).await.ok()?;
        status.contains("e1: overloaded, short of file descriptors").then_some(())
    })
    .await?;
    let ready = http::get(e1.at(8081), "/readyz").await?;
    ensure!(ready.status == 200 && ready.text().contains("short of file"), "{ready:?}");
    ensure!(full.log().has(&["WARN", "node overloaded", "files"]));
    let seen = viewer.seen().video;
    ensure!(!viewer.watch(|now| now.video > seen + 60).await?.ended);

    drop(held);
    offers(2).await?;
    ensure!(http::get(e1.at(8080), "/live/c.m3u8?token=new").await?.status == 200);
    pushing.abort();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs system tools"]
async fn admin_listener_has_a_reserve_even_without_protection() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let [o1, e1] = lay_out(dir.path(), ["o1", "e1"]).await?;
    e1.set("node", "overload_protection = false")?;
    let _nodes = tokio::try_join!(o1.start(), start_limited(&e1, FEW_FILES))?;
    let pushing = keep_pushing(Publisher::connect(o1.at(1935), "live", "c").await?);
    let mut held = use_up_files(&e1).await?;
    flv::Viewer::when_live(e1.at(8080), "/live/c.flv").await?.watch(|seen| seen.video > 0).await?;

    let mut responses = String::new();
    for _ in 0..100 {
        let (socket, response) =
            tokio::time::timeout(testkit::PATIENCE, hold(e1.at(8080))).await??;
        held.push(socket);
        responses += &response;
    }
    ensure!(responses.contains("HTTP/1.1 503") && responses.contains("short of file descriptors"));
    ensure!(http::get(e1.at(8081), "/healthz").await?.status == 200);
    ensure!(e1.json(&["cluster", "status"]).await?["leader"] == "o1");
    pushing.abort();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs system tools"]
async fn pushes_are_refused_before_memory_runs_out() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let [o1, e1] = lay_out(dir.path(), ["o1", "e1"]).await?;
    let (origin, _edge) = tokio::try_join!(start_limited(&o1, "--data=536870912"), e1.start())?;
    let early = keep_pushing(Publisher::connect(o1.at(1935), "live", "c").await?);
    let mut viewer = flv::Viewer::when_live(e1.at(8080), "/live/c.flv").await?;

    // Each would take 60 MB within a minute.
    let scenario = Scenario::new(Options {
        target: vec![format!("http://{}", e1.at(8080))],
        rtmp: Some(format!("rtmp://{}", o1.at(1935))),
        room: Some("live/big".to_owned()),
        publishers: Some(5),
        bitrate: Some(8000),
        warmup: Some(1.0),
        secs: Some(5.0),
        ..Options::default()
    })?;
    let load = tokio::task::spawn_blocking(move || run(&scenario, Show::Nothing));
    is_short(&o1, "memory", true).await?;
    let refused =
        Publisher::connect(o1.at(1935), "live", "late").await.err().context("admitted")?;
    ensure!(refused.to_string().contains("NetStream.Publish.Rejected"), "{refused:#}");
    eventually("the reason is logged", async || {
        origin.log().has(&["short of memory"]).then_some(())
    })
    .await?;

    early.abort();
    let returned = keep_pushing(Publisher::connect(o1.at(1935), "live", "c").await?);
    is_short(&o1, "memory", true).await?;
    ensure!(!viewer.watch(|seen| seen.video > 200).await?.ended);
    load.await??;
    returned.abort();
    Ok(())
}
