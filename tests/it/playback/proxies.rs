//! The examples of nginx and Caddy in front of an edge (`deploy/nginx`, `deploy/caddy`), run as operators copy them;
//! and balancers that send PROXY headers.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::Value;
use testkit::process::Tidewater;
use testkit::publisher::Publisher;
use testkit::{addr, eventually, flv, hls, http, tool};
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio::process::Child;

const EXAMPLE: &str = include_str!("../../../deploy/nginx/tidewater.conf");
const CADDYFILE: &str = include_str!("../../../deploy/caddy/Caddyfile");

/// Configuration around the example as in Debian's own `nginx.conf`, in one process and one folder.
fn around(dir: &Path) -> String {
    let dir = dir.display();
    let temporary = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"]
        .map(|kind| format!("{kind}_temp_path {dir}/{kind};"))
        .join(" ");
    format!(
        "daemon off; master_process off; pid {dir}/pid; error_log {dir}/error.log;\n\
         events {{}}\nhttp {{ access_log off; {temporary} include {dir}/tidewater.conf; }}\n"
    )
}

/// nginx in front of `edge`, by the example with other addresses and another folder.
pub(crate) async fn nginx(
    example: &str,
    dir: &Path,
    edge: SocketAddr,
) -> Result<(Child, SocketAddr)> {
    let listen = SocketAddr::from((addr::fresh(), 8000));
    let mut example = example.to_owned();
    for (from, to) in [
        ("listen 80;", format!("listen {listen};")),
        ("server 127.0.0.1:8080;", format!("server {edge};")),
        ("/var/cache/nginx/tidewater", format!("{}/cache", dir.display())),
    ] {
        ensure!(example.contains(from), "the example has no {from}");
        example = example.replace(from, &to);
    }
    std::fs::write(dir.join("tidewater.conf"), example)?;
    std::fs::write(dir.join("nginx.conf"), around(dir))?;
    let config = dir.join("nginx.conf");
    let config = config.to_str().context("the folder has a plain name")?;
    let process = tool::start("nginx", &["-c", config, "-e", "stderr"])?;
    eventually("nginx", async || http::get(listen, "/healthz").await.ok()).await?;
    Ok((process, listen))
}

/// Caddy in front of `edge`, by the example with other addresses, without certificates.
async fn caddy(dir: &Path, edge: SocketAddr) -> Result<(Child, SocketAddr)> {
    let listen = SocketAddr::from((addr::fresh(), 8000));
    let options = format!("{{\nadmin off\nstorage file_system {}\n}}\n", dir.display());
    let mut example = options + CADDYFILE;
    for (from, to) in [
        ("live.example.org {", format!("http://{listen} {{\nbind {}", listen.ip())),
        ("127.0.0.1:8080", edge.to_string()),
    ] {
        ensure!(example.contains(from), "the example has no {from}");
        example = example.replace(from, &to);
    }
    let config = dir.join("Caddyfile");
    std::fs::write(&config, example)?;
    let config = config.to_str().context("the folder has a plain name")?;
    let process = tool::start("caddy", &["run", "--adapter", "caddyfile", "--config", config])?;
    eventually("caddy", async || http::get(listen, "/healthz").await.ok()).await?;
    Ok((process, listen))
}

/// Blocking reloads and hinted parts, each held against the rules, then FLV.
async fn watch(front: SocketAddr) -> Result<()> {
    eventually("a playlist", async || {
        http::get(front, "/live/c.m3u8").await.ok().filter(|answer| answer.status == 200)
    })
    .await?;
    let mut viewer = hls::Viewer::new(&[front], "live/c");
    viewer.start().await?;
    viewer.watch(|tally, _| tally.parts >= 10).await?;
    let mut viewer = flv::Viewer::connect(front, "/live/c.flv").await?;
    viewer.watch(|seen| seen.video >= 30).await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs nginx or Caddy"]
async fn players_watch_through_the_caddy_example() -> Result<()> {
    let data = tempfile::tempdir()?;
    let proxies = format!("http.trusted_proxies={}/8", Ipv4Addr::LOCALHOST);
    let (node, ready) = Tidewater::dev(data.path(), &["--set", &proxies]).await?;
    let (_caddy, front) = caddy(data.path(), ready.http[0]).await?;
    let mut publisher = Publisher::connect(ready.rtmp, "live", "c").await?;
    let pushing = tokio::spawn(async move { publisher.send(Duration::from_secs(60)).await });
    watch(front).await?;

    let list = http::request(front, "GET", "/", &[("accept", "application/json")]).await?;
    let list: Value = serde_json::from_slice(&list.body)?;
    ensure!(list["push"] == format!("rtmp://{}:{}/live", front.ip(), ready.rtmp.port()), "{list}");
    pushing.abort();
    node.kill().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs nginx or Caddy"]
async fn players_watch_through_the_nginx_example() -> Result<()> {
    let data = tempfile::tempdir()?;
    let proxies = format!("http.trusted_proxies={}/8", Ipv4Addr::LOCALHOST);
    let (node, ready) = Tidewater::dev(data.path(), &["--set", &proxies]).await?;
    let (_nginx, front) = nginx(EXAMPLE, data.path(), ready.http[0]).await?;
    let mut publisher = Publisher::connect(ready.rtmp, "live", "c").await?;
    let pushing = tokio::spawn(async move { publisher.send(Duration::from_secs(60)).await });

    watch(front).await?;

    let list = http::get(front, "/live/c/main.m3u8").await?.text();
    let segment = list.lines().find(|line| line.starts_with("main/s")).context("no segment")?;
    let path = format!("/live/c/{segment}");
    let first = http::get(front, &path).await?;
    let second = http::get(front, &format!("{path}?utm_source=x")).await?;
    ensure!(first.status == 200 && first.body == second.body, "{first:?}");
    ensure!(second.header("x-cache-status") == "HIT", "{:?}", second.headers);
    let personal = http::get(front, &format!("{path}?token=x")).await?;
    ensure!(personal.header("x-cache-status") == "BYPASS", "{:?}", personal.headers);

    let list = http::request(front, "GET", "/", &[("accept", "application/json")]).await?;
    let list: Value = serde_json::from_slice(&list.body)?;
    let push = format!("rtmp://{}:{}/live", front.ip(), ready.rtmp.port());
    ensure!(list["push"] == push && list["rooms"][0]["room"] == "live/c", "{list}");
    pushing.abort();
    node.kill().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn broken_proxy_headers_are_logged() -> Result<()> {
    let data = tempfile::tempdir()?;
    let args = ["http", "rtmp"].map(|port| format!("{port}.proxy_protocol=127.0.0.0/8"));
    let (node, ready) =
        Tidewater::dev(data.path(), &["--set", &args[0], "--set", &args[1]]).await?;
    for (port, sent, problem) in [
        (ready.http[0], "GET / HTTP/1.1\r\n\r\n", "no PROXY header"),
        (ready.rtmp, "PROXY TCP4 nowhere\r\n", "malformed PROXY header"),
    ] {
        TcpStream::connect(port).await?.write_all(sent.as_bytes()).await?;
        node.log().says(&["connection refused", "proxy_header", problem]).await?;
    }
    node.kill().await
}
