//! Checks from the operator's machine that the UDP ports of SRT and WebRTC can be reached.
//!
//! Failures are warnings: this machine's network may block UDP, and the cluster works without these ports.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use anyhow::{Context as _, ensure};
use bytes::Bytes;
use rtc::Kind;
use rtc::client::Player;
use tokio::time::timeout;
use transport::http_client::HttpClient;
use transport::outbound::Outbound;

use crate::admin::doctor::{Check, Finding};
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
        let outbound = Outbound::new(true, None);
        findings.push(
            match outbound.connect_with(host.trim_matches(['[', ']']), port, call).await {
                Ok(()) => Check::Stream.ok(format!("SRT responds at {host}:{port}")),
                Err(error) => Check::Stream.warning(
                    format!("no SRT handshake with {host}:{port}: {error}"),
                    format!("open UDP port {port} in firewalls and load balancers"),
                ),
            },
        );
    }
    findings
}

async fn call(listener: SocketAddr) -> anyhow::Result<()> {
    match srt::Socket::connect(listener, srt::Options::default()).await {
        // A listener with a passphrase has responded, too.
        Ok(_) | Err(srt::Error::Rejected(_)) => Ok(()),
        Err(error) => Err(error.into()),
    }
}

/// Plays the video of the test stream from the WHEP endpoint `url`. Viewers of a cluster that `is_public` cannot use
/// private addresses, though this machine may.
pub(super) async fn whep(client: &HttpClient, url: &str, is_public: bool) -> Finding {
    match play(client, url, is_public).await {
        Ok(true) => Check::Stream.ok("played over WebRTC"),
        Ok(false) => Check::Stream.ok("redirects WebRTC viewers to another edge"),
        Err(error) => Check::Stream.warning(
            format!("cannot play over WebRTC: {error:#}"),
            "check webrtc.advertise, and open the port of webrtc.listen for UDP and TCP",
        ),
    }
}

/// Returns false for a redirect.
async fn play(client: &HttpClient, url: &str, is_public: bool) -> anyhow::Result<bool> {
    let (offered, offer) = Player::offer(&[Kind::Video]);
    let request = http::Request::post(url).header(http::header::CONTENT_TYPE, "application/sdp");
    let response = client.fetch(request.body(Bytes::from(offer).into())?, MAX_ANSWER_BYTES).await?;
    if response.status().is_redirection() {
        return Ok(false);
    }
    ensure!(response.status().is_success(), "status {}", response.status().as_u16());
    let answer = String::from_utf8_lossy(response.body());
    let lines =
        answer.split_inclusive('\n').filter(|line| !is_public || !is_private_candidate(line));
    let mut player = offered.accept(&String::from_iter(lines)).await?;
    let played = timeout(PLAY_TIMEOUT, player.next()).await;
    let servers = Vec::from_iter(player.servers().iter().map(SocketAddr::to_string)).join(", ");
    player.close();
    played.ok().with_context(|| format!("no media from {servers}"))??;
    Ok(true)
}

fn is_private_candidate(line: &str) -> bool {
    let address = line.strip_prefix("a=candidate:").and_then(|fields| fields.split(' ').nth(4));
    address.and_then(|address| address.parse().ok()).is_some_and(is_private)
}

/// Whether the host of `url` has an address that is not private.
pub(super) async fn is_public(url: &http::Uri) -> bool {
    let host = url.host().unwrap_or_default().trim_matches(['[', ']']);
    let mut addresses = tokio::net::lookup_host((host, 0)).await.into_iter().flatten();
    addresses.any(|address| !is_private(address.ip()))
}

fn is_private(ip: IpAddr) -> bool {
    match ip {
        // With the shared address space of RFC 6598.
        IpAddr::V4(ip) => {
            ip.is_private() || ip.is_loopback() || matches!(ip.octets(), [100, 64..128, ..])
        }
        IpAddr::V6(ip) => ip.is_unique_local() || ip.is_loopback(),
    }
}
