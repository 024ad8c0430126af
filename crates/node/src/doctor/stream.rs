//! The test stream: the test card is pushed to the public address and played from the public URL and from each edge.
//!
//! In: the addresses and credentials of one room. Out: a finding for the push and for each place of playback. It runs on
//! the operator's machine, so it also checks DNS, firewalls and certificates as clients there meet them.

use std::{net::SocketAddr, path::PathBuf, time::Duration};

use anyhow::{Context as _, bail, ensure};
use bytes::Bytes;
use futures_util::{StreamExt as _, future::join_all, stream};
use tokio::net::{TcpStream, lookup_host};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use transport::{http_client::HttpClient, http_url::HttpUrl, outbound::Outbound};
use wire::RoomId;

use super::media_ports;
use crate::admin::doctor::{Check, Finding, Status};
use crate::{
    admin::view::{Checkup, Cluster},
    demo::{self, Target, TestCard},
};

/// Time limit for a connection, and for playback from one edge.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
const PLAY_TIMEOUT: Duration = Duration::from_secs(20);
const POLL: Duration = Duration::from_millis(250);
/// Edges that are checked at a time.
const MAX_EDGES: usize = 64;
const MAX_RESPONSE_BYTES: usize = 8 << 20;

/// The test room and its addresses.
#[derive(Debug)]
pub(crate) struct Test {
    pub(crate) room: RoomId,
    /// The publish URL, with its key.
    pub(crate) push_url: String,
    /// The public base URL for viewers, if there is one.
    pub(crate) base: Option<String>,
    /// The viewer's credentials, with the `?`; empty for a guest.
    pub(crate) query: String,
    /// CA certificates for the public listeners, instead of the system's.
    pub(crate) ca: Option<PathBuf>,
}

/// A place to play from.
struct Place {
    node: Option<String>,
    base: String,
    /// The address to connect to, instead of those of the URL's host.
    address: Option<SocketAddr>,
    /// Whether it is an edge with a WebRTC port.
    has_webrtc: bool,
}

impl Test {
    /// Runs the test.
    pub(crate) async fn run(&self, cluster: &Cluster, checkup: &Checkup) -> Vec<Finding> {
        let server = self.push_url.split(&format!("/{}", self.room)).next().unwrap_or_default();
        let mut is_accepted = false;
        let pushed = async {
            let (stop, target) = (CancellationToken::new(), self.target(server).await?);
            demo::push(&TestCard::built_in(), &target, &stop, &mut is_accepted).await
        };
        let places = stream::iter(self.places(cluster, checkup)).map(|place| self.check(place));
        let played = async {
            // Playback that fails at once must not hide a push that fails.
            let findings = places.buffered(MAX_EDGES).concat().await;
            if findings.iter().all(|finding| finding.status != Status::Ok) {
                sleep(CONNECT_TIMEOUT).await;
            }
            findings
        };
        let result = tokio::select! {
            findings = played => Ok(findings),
            Err(error) = pushed => Err(format!("{error:#}")),
        };
        let why = match result {
            Ok(findings) if is_accepted => {
                let published = vec![Check::Stream.ok(format!("published to {server}"))];
                let srt =
                    media_ports::srt(host_and_port(server).map(|(host, _)| host), checkup).await;
                return [published, closed_addresses(server).await, srt, findings].concat();
            }
            Ok(_) => "no response".to_owned(),
            Err(why) => why,
        };
        let remedy =
            "check public.host, DNS and the firewall; an on_publish webhook must allow doctor/test";
        vec![Check::Stream.error(format!("cannot publish to {server}: {why}"), remedy)]
    }

    /// Connects to `server` as a publisher would, and returns the address that responded.
    async fn target(&self, server: &str) -> anyhow::Result<Target> {
        let (host, port) = host_and_port(server).context("the push URL has no host")?;
        let outbound = Outbound::new(true, self.ca.clone());
        let connected = outbound.connect(host, port, server.starts_with("rtmps:"));
        let rtmp =
            timeout(CONNECT_TIMEOUT, connected).await.context("no connection")??.server_addr()?;
        let token = self.push_url.split_once("?token=").map(|(_, key)| key.to_owned());
        Ok(Target { rtmp, room: self.room.clone(), token })
    }

    fn places(&self, cluster: &Cluster, checkup: &Checkup) -> Vec<Place> {
        let public = self.base.clone().map(|base| Place {
            node: None,
            base,
            address: None,
            has_webrtc: false,
        });
        let public_url = self.base.as_ref().and_then(|base| HttpUrl::parse(base).ok()?.uri().ok());
        let edges = cluster.nodes.iter().filter(|row| row.roles.iter().any(|role| role == "edge"));
        let edges = edges.filter_map(|row| {
            let report = checkup.nodes.iter().find(|report| report.node == row.id)?;
            let node = Some(row.id.clone());
            if let Some(url) = &report.http_advertise {
                return Some(Place {
                    node,
                    base: url.trim_end_matches('/').to_owned(),
                    address: None,
                    has_webrtc: report.webrtc,
                });
            }
            let mut address: SocketAddr = report.http_listen.as_ref()?.parse().ok()?;
            if address.ip().is_unspecified() {
                address.set_ip(row.address.parse::<SocketAddr>().ok()?.ip());
            }
            let base =
                match public_url.as_ref().and_then(|url| url.host()).filter(|_| report.http_tls) {
                    Some(host) => format!("https://{host}:{}", address.port()),
                    None => {
                        format!("{}://{address}", if report.http_tls { "https" } else { "http" })
                    }
                };
            Some(Place { node, base, address: Some(address), has_webrtc: report.webrtc })
        });
        public.into_iter().chain(edges).collect()
    }

    async fn check(&self, Place { node, base, address, has_webrtc }: Place) -> Vec<Finding> {
        let outbound = Outbound::new(true, self.ca.clone());
        let outbound = address.into_iter().fold(outbound, Outbound::pinned_to);
        let place = address.map_or(base.clone(), |address| address.to_string());
        let (client, mut last) =
            (HttpClient::new(outbound, Some(PLAY_TIMEOUT)), "no response".to_owned());
        let played = timeout(PLAY_TIMEOUT, self.play(&client, &base, &mut last)).await;
        let finding = match played.unwrap_or_else(|_| Err(anyhow::anyhow!("{last}"))) {
            Ok(()) => Check::Stream.ok(format!("played from {place}")),
            Err(error) if error.is::<Unauthorized>() && self.query.is_empty() => Check::Stream
                .warning(
                    format!("{place} requires a token, and the queried node cannot sign one"),
                    "set auth.token_secret to test playback",
                ),
            Err(error) => {
                let remedy = match (error.is::<Unauthorized>(), &node) {
                    (true, _) => {
                        "set the same auth.token_secret on all nodes; an on_play webhook must \
                         allow doctor/test"
                    }
                    (_, Some(_)) => {
                        "check its firewall, its certificate (use --ca for a private CA) and its \
                         links"
                    }
                    (_, None) => {
                        "check DNS, the load balancer and the certificate (use --ca for a private \
                         CA)"
                    }
                };
                Check::Stream.error(format!("cannot play from {place}: {error:#}"), remedy)
            }
        };
        let url = format!("{base}/whep/{}{}", self.room, self.query);
        let webrtc = match has_webrtc && finding.status == Status::Ok {
            true => Some(media_ports::whep(&client, &url, self.is_public().await).await),
            false => None,
        };
        [finding]
            .into_iter()
            .chain(webrtc)
            .map(|finding| Finding { node: node.clone(), ..finding })
            .collect()
    }

    async fn is_public(&self) -> bool {
        let Some(url) = self.base.as_ref().and_then(|base| base.parse().ok()) else { return false };
        media_ports::is_public(&url).await
    }

    /// Fetches the newest segment, once the playlist lists one. `last` describes the latest attempt.
    async fn play(&self, client: &HttpClient, base: &str, last: &mut String) -> anyhow::Result<()> {
        let folder = format!("{base}/{}", self.room);
        loop {
            let playlist = get(client, &format!("{folder}/main.m3u8{}", self.query)).await?;
            let playlist =
                String::from_utf8_lossy(playlist.as_deref().unwrap_or_default()).into_owned();
            if let Some(uri) =
                playlist.lines().rfind(|line| !line.is_empty() && !line.starts_with('#'))
                // The stream of the previous run has ended.
                && !playlist.contains("#EXT-X-ENDLIST")
            {
                let segment = get(client, &format!("{folder}/{uri}"))
                    .await?
                    .context("a listed segment is missing")?;
                ensure!(segment.windows(4).any(|name| name == b"mdat"), "a segment has no media");
                return Ok(());
            }
            "the stream does not reach it".clone_into(last);
            sleep(POLL).await;
        }
    }
}

fn host_and_port(server: &str) -> Option<(&str, u16)> {
    let (host, port) = base::authority::split(server.split_once("://")?.1)?;
    Some((host, port.unwrap_or(1935)))
}

/// The test stream uses one address of `server`, but publishers get any. These are only warnings, because this machine
/// may lack IPv6.
async fn closed_addresses(server: &str) -> Vec<Finding> {
    let Some((host, port)) = host_and_port(server) else { return Vec::new() };
    let addresses = lookup_host((host, port)).await.into_iter().flatten();
    let check = async |address: SocketAddr| {
        let connected = timeout(CONNECT_TIMEOUT, TcpStream::connect(address)).await;
        let message = format!("{address}, an address of {host}, accepts no RTMP connection");
        let remedy = "open the port, or remove the address from DNS";
        (!matches!(connected, Ok(Ok(_)))).then(|| Check::Stream.warning(message, remedy))
    };
    join_all(addresses.map(check)).await.into_iter().flatten().collect()
}

#[derive(Debug, thiserror::Error)]
#[error("access denied ({0})")]
struct Unauthorized(u16);

/// The body of `url`; none if it is not available yet.
async fn get(client: &HttpClient, url: &str) -> anyhow::Result<Option<Bytes>> {
    let request = http::Request::get(url).body(Bytes::new().into())?;
    let response = client.fetch(request, MAX_RESPONSE_BYTES).await?;
    match response.status().as_u16() {
        200 => Ok(Some(response.into_body())),
        404 | 503 => Ok(None),
        status @ (401 | 403) => Err(Unauthorized(status).into()),
        status => bail!("status {status}"),
    }
}
