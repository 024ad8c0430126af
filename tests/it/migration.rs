//! Configurations, back-ends and URLs of nginx-rtmp and SRS.

mod backend;
mod cluster;
mod nginx;
mod secret_keys;
mod srs;

use std::net::Ipv4Addr;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result};
use testkit::process::Tidewater;
use testkit::{PATIENCE, eventually, http, tool};

/// Starts `dev --from` with the configuration `text`, whose listeners are at `ip`, and further `args`.
async fn dev_from(folder: &Path, text: &str, ip: Ipv4Addr, args: &[&str]) -> Result<Tidewater> {
    let (file, data) = (folder.join("server.conf"), folder.join("data"));
    std::fs::write(&file, text)?;
    let (admin, cluster) = (format!("admin.listen={ip}:8081"), format!("cluster.listen={ip}:0"));
    let (file, data) = (file.to_string_lossy(), data.to_string_lossy());
    let own = ["dev", "--from", &file, "--data", &data, "--set", &admin, "--set", &cluster];
    let node = Tidewater::start([&own, args].concat())?;
    let is_ready =
        async || http::get((ip, 8081).into(), "/readyz").await.ok().filter(|it| it.status == 200);
    eventually("a ready node", is_ready).await.with_context(|| node.log().lines().join("\n"))?;
    Ok(node)
}

/// Whether ffmpeg decodes video and audio from `url` without an error.
async fn decodes(url: &str) -> bool {
    let args = [
        "-v",
        "error",
        "-analyzeduration",
        "1M",
        "-i",
        url,
        "-frames:v",
        "5",
        "-f",
        "framecrc",
        "-",
    ];
    let decoded = tool::run("ffmpeg", &args, PATIENCE + Duration::from_secs(10)).await;
    decoded.is_ok_and(|(frames, errors)| {
        frames.contains("video") && frames.contains("audio") && errors.is_empty()
    })
}
