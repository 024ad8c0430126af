//! The WebRTC port of a node, and the addresses at which clients are told to reach it.

use std::collections::HashSet;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use anyhow::Context as _;
use config::listeners::host_and_port;
use rtc::Port;
use tokio::net::lookup_host;
use tokio::time::{sleep, timeout};
use tokio_util::task::AbortOnDropHandle;

use super::{Plan, address, in_use};
use crate::config::Config;

/// Interval at which names are resolved again, and the time limit for each.
const RESOLVE_INTERVAL: Duration = Duration::from_secs(60);
const RESOLVE_TIMEOUT: Duration = Duration::from_secs(2);
/// Addresses in an answer. Behind NAT, the node's own may be any of those of a name that all edges share.
const MAX_ADDRESSES: usize = 32;

/// Opens the port if the node has one. Returns it, and the task that follows the advertised names. `own` is the
/// node's address in the cluster.
pub(super) async fn start(
    plan: &Plan,
    config: &Config,
    own: SocketAddr,
) -> anyhow::Result<Option<(Port, Option<AbortOnDropHandle<()>>)>> {
    let Some(listen) = config.webrtc_listener() else { return Ok(None) };
    if let Some(shared) = &plan.webrtc {
        return Ok(Some((shared.clone(), None)));
    }
    let bind = if config.webrtc.tcp { Port::bind } else { Port::bind_udp };
    let opened = match bind(listen) {
        Err(error) if plan.may_move(config, "webrtc.listen", &error) => {
            bind((listen.ip(), 0).into())
        }
        opened => opened,
    };
    let port = opened.with_context(|| in_use("webrtc.listen", &listen))?;
    let (hosts, mut known) = (hosts(config, port.local_addr(), own), Vec::new());
    advertise(&port, &hosts, &mut known).await;
    let (followed, inherited) = (port.clone(), inherited_host(config, port.local_addr()));
    let task = async move { follow(&followed, &hosts, inherited, &mut known).await };
    Ok(Some((port, Some(AbortOnDropHandle::new(tokio::spawn(task))))))
}

/// Keeps the port's addresses up to date. The one that `inherited` sees goes before that host.
async fn follow(
    port: &Port,
    hosts: &[(String, u16)],
    inherited: Option<SocketAddr>,
    known: &mut Vec<SocketAddr>,
) {
    let mut public = None;
    loop {
        let mut hosts = hosts.to_vec();
        if let Some(other) = inherited {
            public = port.address_seen_by(other).await.or(public);
            let at = hosts.iter().position(|(host, _)| host.parse() == Ok(other.ip())).unwrap_or(0);
            hosts.splice(at..at, public.map(|ip| (ip.to_string(), other.port())));
        }
        advertise(port, &hosts, known).await;
        sleep(RESOLVE_INTERVAL).await;
    }
}

/// The media port at `public.host`, if that is an IP address which `join` may have copied from another machine.
fn inherited_host(config: &Config, listen: SocketAddr) -> Option<SocketAddr> {
    let is_detected = config.webrtc.advertise.is_empty() && listen.ip().is_unspecified();
    let ip: IpAddr = config.public.host.as_ref()?.trim_matches(['[', ']']).parse().ok()?;
    (config.cluster.managed && is_detected && !address::is_local(ip))
        .then(|| SocketAddr::new(ip, listen.port()))
}

/// An address that does not lead here costs a client nothing but a check, so the default names all likely ones.
fn hosts(config: &Config, listen: SocketAddr, own: SocketAddr) -> Vec<(String, u16)> {
    let named = config.webrtc.advertise.iter().filter_map(|address| host_and_port(address));
    let named =
        Vec::from_iter(named.map(|(host, port)| (host.to_owned(), port.unwrap_or(listen.port()))));
    if !named.is_empty() {
        return named;
    }
    let hosts = match listen.ip().is_unspecified() {
        false => vec![listen.ip().to_string()],
        true => {
            let edge = config
                .http
                .advertise
                .as_ref()
                .and_then(|url| Some(url.uri().ok()?.host()?.to_owned()));
            edge.into_iter().chain(config.public_host()).chain([own.ip().to_string()]).collect()
        }
    };
    hosts.iter().map(|host| (host.trim_matches(['[', ']']).to_owned(), listen.port())).collect()
}

/// Browsers do not resolve names in candidates. A name that fails keeps the addresses in `known`.
async fn advertise(port: &Port, hosts: &[(String, u16)], known: &mut Vec<SocketAddr>) {
    let (mut addresses, mut is_complete) = (Vec::new(), true);
    for (host, number) in hosts {
        match timeout(RESOLVE_TIMEOUT, lookup_host((host.as_str(), *number))).await {
            Ok(Ok(found)) => addresses.extend(of_this_node(found.collect(), address::is_local)),
            _ => is_complete = false,
        }
    }
    if !is_complete {
        addresses.splice(..0, known.iter().copied());
    }
    // An IPv4 socket receives nothing at the IPv6 addresses of its host.
    addresses.retain(|address| address.is_ipv4() || port.local_addr().is_ipv6());
    // The order stays, since ffmpeg tries only the first candidate.
    let mut seen = HashSet::new();
    addresses.retain(|address| seen.insert(*address));
    if addresses.len() > MAX_ADDRESSES {
        tracing::warn!(
            ?hosts,
            "too many addresses for WebRTC; set webrtc.advertise to this node's"
        );
        // The last is the node's address in the cluster.
        addresses.drain(MAX_ADDRESSES - 1..addresses.len() - 1);
    }
    if port.advertise(&addresses) == 0 {
        tracing::warn!(
            ?hosts,
            "WebRTC clients cannot connect: no usable address; set webrtc.advertise"
        );
    } else if addresses != *known {
        tracing::info!(address = %port.local_addr(), advertised = ?addresses, "listening for WebRTC");
    }
    *known = addresses;
}

/// The addresses of a name that may lead to this node: in each family its own, or if a NAT hides that, all.
fn of_this_node(mut found: Vec<SocketAddr>, is_local: impl Fn(IpAddr) -> bool) -> Vec<SocketAddr> {
    found.sort();
    let own: Vec<_> = found.iter().copied().filter(|address| is_local(address.ip())).collect();
    found.retain(|it| own.contains(it) || own.iter().all(|own| own.is_ipv4() != it.is_ipv4()));
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn own_address_replaces_the_others_of_its_family() {
        let all =
            ["203.0.113.1:1", "203.0.113.2:1", "[2001:db8::1]:1"].map(|it| it.parse().unwrap());
        assert_eq!(of_this_node(all.into(), |ip| ip == all[1].ip()), all[1..]);
        assert_eq!(of_this_node(all.into(), |_| false), all);
    }

    #[tokio::test]
    async fn learnt_address_goes_before_the_inherited_one() {
        let [own, first] =
            ["127.0.0.1:0", "127.0.0.9:0"].map(|it| Port::bind(it.parse().unwrap()).unwrap());
        let (inherited, mut known) = (first.local_addr(), Vec::new());
        let hosts = ["192.0.2.1", "127.0.0.9"].map(|host| (host.to_owned(), inherited.port()));
        let _ = timeout(RESOLVE_TIMEOUT, follow(&own, &hosts, Some(inherited), &mut known)).await;
        let known = Vec::from_iter(known.iter().map(|address| address.ip().to_string()));
        assert_eq!(known, ["192.0.2.1", "127.0.0.1", "127.0.0.9"]);
    }
}
