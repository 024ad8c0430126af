//! Checks from the operator's machine that the UDP ports of SRT and WebRTC can be reached.
//!
//! Failures are warnings: this machine's network may block UDP, and the cluster works without these ports.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use bytes::Bytes;
use rsrt::{SrtError, SrtOptions, SrtSocket};
use rtc::Kind;
use rtc::client::Player;
use tokio::time::timeout;
use transport::http_client::HttpClient;

use super::{Check, Finding};
use crate::admin::view::Checkup;

const PLAY_TIMEOUT: Duration = Duration::from_secs(8);
const MAX_ANSWER_BYTES: usize = 64 << 10;

/// Makes a handshake with each SRT port of the cluster at the publishers' `host`.
pub(super) async fn srt(host: Option<&str>, checkup: &Checkup) -> Vec<Finding> {
    let Some(host) = host else { return Vec::new() };
    let listeners = checkup
        .nodes
        .iter()
        .filter_map(|node| node.srt_listen.as_ref()?.parse::<SocketAddr>().ok());
    let mut findings = Vec::new();
    for port in BTreeSet::from_iter(listeners.map(|listen| listen.port())) {
        findings.push(match SrtSocket::connect((host, port), SrtOptions::default()).await {
            // A listener with a passphrase has responded, too.
            Ok(_) | Err(SrtError::EncryptionUnsupported) => {
                Check::Stream.ok(format!("SRT responds at {host}:{port}"))
            }
            Err(error) => Check::Stream.warning(
                format!("no SRT handshake with {host}:{port}: {error}"),
                format!("open UDP port {port} in firewalls and load balancers"),
            ),
        });
    }
    findings
}

/// Plays the video of the test stream from the WHEP endpoint `url`.
pub(super) async fn whep(client: &HttpClient, url: &str) -> Finding {
    match play(client, url).await {
        Ok(true) => Check::Stream.ok("played over WebRTC"),
        Ok(false) => Check::Stream.ok("redirects WebRTC viewers to another edge"),
        Err(error) => Check::Stream.warning(
            format!("cannot play over WebRTC: {error:#}"),
            "check webrtc.advertise, and open the port of webrtc.listen for UDP and TCP",
        ),
    }
}

/// Returns false for a redirect.
async fn play(client: &HttpClient, url: &str) -> anyhow::Result<bool> {
    let (offered, offer) = Player::offer(&[Kind::Video]);
    let request = http::Request::post(url).header(http::header::CONTENT_TYPE, "application/sdp");
    let response = client.fetch(request.body(Bytes::from(offer).into())?, MAX_ANSWER_BYTES).await?;
    if response.status().is_redirection() {
        return Ok(false);
    }
    ensure!(response.status().is_success(), "status {}", response.status().as_u16());
    let mut player = offered.accept(&String::from_utf8_lossy(response.body())).await?;
    let played = timeout(PLAY_TIMEOUT, player.next()).await;
    let servers = Vec::from_iter(player.servers().iter().map(SocketAddr::to_string)).join(", ");
    player.close();
    played.ok().with_context(|| format!("no media from {servers}"))??;
    Ok(true)
}
