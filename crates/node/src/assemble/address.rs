//! Addresses of nodes: resolving those of the control nodes, finding the own one, and looking again when they fail.
//!
//! In: names from the configuration, the cluster's node table. Out: socket addresses. Asks the resolver, the
//! routing table and, behind a NAT, a control node.

use std::{
    collections::{BTreeSet, HashMap},
    net::{IpAddr, Ipv4Addr, SocketAddr, UdpSocket},
    sync::{Arc, OnceLock},
    time::Duration,
};

use anyhow::{Context as _, bail};
use api::node_api::source_address;
use cluster::{Client, NodeTable};
use futures_util::{StreamExt as _, future::join_all, stream::FuturesUnordered};
use parking_lot::Mutex;
use tokio::{
    net::lookup_host,
    sync::watch,
    time::{Instant, timeout},
};
use tokio_util::task::AbortOnDropHandle;
use wire::{Links, NodeId, links::Addresses};

use super::Plan;
use crate::config::{
    Config, ControlNode,
    types::{Host, host_port},
};

/// Time for the names in `cluster.control` to resolve: in an orchestrator they appear with the nodes.
const RESOLVE_TIMEOUT: Duration = Duration::from_secs(30);
/// Interval at which an unresolved name is tried again.
const RESOLVE_EVERY: Duration = Duration::from_secs(1);
/// Time a resolved name is good for, when its last address has failed.
const FRESH_FOR: Duration = Duration::from_secs(1);
/// Longest a dial waits for the resolver. Its answer is kept for the next dial.
const LOOKUP_TIME: Duration = Duration::from_millis(400);

/// Longest a start waits for a control node to name the address of the NAT.
const NAT_TIMEOUT: Duration = Duration::from_secs(4);

/// Interval at which the node's own name is resolved again.
const OWN_CHECK_EVERY: Duration = Duration::from_secs(15);
/// Subject of the fault of an own name that leads elsewhere.
pub(super) const NAME: &str = "address";

/// Further addresses of nodes, for when the given one fails: for those of `cluster.control` the ones their names
/// resolve to now, then the address in the node table, then those of `cluster.public_addresses`.
#[derive(Default)]
pub(super) struct Directory {
    names: HashMap<NodeId, Arc<Name>>,
    nodes: OnceLock<watch::Receiver<Arc<NodeTable>>>,
    settings: OnceLock<watch::Receiver<Arc<Config>>>,
    /// The public addresses until there are settings.
    public: Vec<ControlNode>,
}

/// A configured `host:port` and what it last resolved to.
#[derive(Default)]
struct Name {
    text: String,
    last: Mutex<Lookup>,
}

#[derive(Default)]
struct Lookup {
    begun: Option<Instant>,
    found: Vec<SocketAddr>,
}

impl Directory {
    pub(super) fn new(control: &[ControlNode], public: &[ControlNode]) -> Self {
        let name = |node: &ControlNode| {
            let name = Name { text: node.address.clone(), last: Mutex::default() };
            (node.id.clone(), Arc::new(name))
        };
        Self {
            names: control.iter().map(name).collect(),
            public: public.to_vec(),
            ..Self::default()
        }
    }

    /// Takes addresses from this table and these settings, too. The first ones given stay.
    pub(super) fn follow(
        &self,
        nodes: watch::Receiver<Arc<NodeTable>>,
        settings: watch::Receiver<Arc<Config>>,
    ) {
        let _ = (self.nodes.set(nodes), self.settings.set(settings));
    }
}

impl wire::links::Directory for Directory {
    fn addresses<'a>(&'a self, node: &'a NodeId) -> Addresses<'a> {
        Box::pin(async move {
            let mut found = match self.names.get(node) {
                Some(name) => Name::resolve(name).await,
                None => Vec::new(),
            };
            let table = self.nodes.get().map(|nodes| Arc::clone(&nodes.borrow()));
            let listed = table.and_then(|table| table.get(node).map(|row| row.spec.addr));
            found.extend(listed.filter(|listed| !found.contains(listed)));
            found
        })
    }

    fn public_addresses<'a>(&'a self, node: &'a NodeId) -> Addresses<'a> {
        let config = self.settings.get().map(|settings| Arc::clone(&settings.borrow()));
        let listed = config.as_ref().map_or(&self.public, |it| &it.cluster.public_addresses).iter();
        let resolve = |it: &ControlNode| timeout(LOOKUP_TIME, lookup_host(it.address.clone()));
        let lookups = join_all(listed.filter(|it| it.id == *node).map(resolve));
        Box::pin(async { lookups.await.into_iter().flatten().flatten().flatten().collect() })
    }

    fn nodes(&self) -> Vec<NodeId> {
        let table = self.nodes.get().map(|nodes| Arc::clone(&nodes.borrow()));
        let listed = table.iter().flat_map(|table| table.up()).map(|row| &row.spec.id);
        BTreeSet::from_iter(listed.chain(self.names.keys())).into_iter().cloned().collect()
    }
}

impl Name {
    /// Addresses of the name, asked at most once in [`FRESH_FOR`].
    async fn resolve(name: &Arc<Self>) -> Vec<SocketAddr> {
        let is_due = {
            let mut last = name.last.lock();
            let is_due = last.begun.is_none_or(|begun| begun.elapsed() >= FRESH_FOR);
            if is_due {
                last.begun = Some(Instant::now());
            }
            is_due
        };
        if is_due {
            let asked = Arc::clone(name);
            // Goes on when the dial does not wait any longer; the resolver ends it.
            let lookup = tokio::spawn(async move {
                if let Ok(found) = lookup_host(&asked.text).await {
                    asked.last.lock().found = found.collect();
                }
            });
            let _ = timeout(LOOKUP_TIME, lookup).await;
        }
        name.last.lock().found.clone()
    }
}

/// The control nodes, and the address at which this one is reached. A node without a list is its own control node.
///
/// # Errors
/// A name that is needed and has no address, or an own address that must be configured.
pub(super) async fn find(
    plan: &Plan,
    bound: SocketAddr,
) -> anyhow::Result<(Vec<(NodeId, SocketAddr)>, SocketAddr)> {
    let mut control = resolve_all(&plan.control, &plan.id, bound).await?;
    let mut own = advertised(plan, bound, &control).await?;
    // Debian resolves a host's own name to 127.0.1.1.
    let mut others = control.iter().map(|(_, address)| *address);
    let remote = others.find(|other| !other.ip().is_loopback() && !other.ip().is_unspecified());
    if own.ip().is_loopback()
        && own_name(plan).is_some()
        && let Some(ip) = remote.and_then(|remote| route_to(remote).ok())
    {
        own.set_ip(ip);
        control.iter_mut().filter(|(id, _)| *id == plan.id).for_each(|(_, address)| *address = own);
    }
    if control.is_empty() {
        control.push((plan.id.clone(), own));
    }
    Ok((control, own))
}

/// The address at which the first control node that responds sees this one.
pub(super) async fn behind_nat(links: &Links, control: &[(NodeId, SocketAddr)]) -> Option<IpAddr> {
    // These connections are made before the node knows its cluster, so nothing else may use them.
    let links = &links.separate().direct();
    let request = async |(node, address): &(NodeId, SocketAddr)| {
        source_address(&*links.get(node, *address).await.ok()?).await
    };
    let responses: FuturesUnordered<_> = control.iter().map(request).collect();
    let found = timeout(NAT_TIMEOUT, responses.filter_map(std::future::ready).next()).await;
    links.clear("the address is known");
    found.ok().flatten()
}

/// The `host:port` from which this node takes its address, if the host is a name.
fn own_name(plan: &Plan) -> Option<&str> {
    let listed = plan.control.iter().find(|node| node.id == plan.id).map(|node| &node.address);
    let own = plan.advertise.as_ref().or(listed)?;
    own.parse::<SocketAddr>().is_err().then_some(own)
}

/// Reports a fault while the node's name does not resolve to `own`, as when DNS was stale at its start.
pub(super) fn watch_own(
    plan: &Plan,
    own: SocketAddr,
    client: &Client,
) -> Option<AbortOnDropHandle<()>> {
    let (name, client) = (own_name(plan)?.to_owned(), client.clone());
    Some(AbortOnDropHandle::new(tokio::spawn(async move {
        loop {
            tokio::time::sleep(OWN_CHECK_EVERY).await;
            let found: Vec<_> = lookup_host(&name).await.into_iter().flatten().collect();
            let other =
                found.iter().find(|address| !address.ip().is_loopback() && !found.contains(&own));
            let fault = other.map(|other| {
                format!("it advertises {own}, but {name} now resolves to {other}; restart the node")
            });
            client.report_fault(NAME, fault.as_deref());
        }
    })))
}

/// Resolves the list of control nodes. The own entry must have an address, or any entry where this node is not
/// listed; a name without one gets [`unresolved`], so that a host that is gone, name and all, does not keep the
/// rest from starting.
///
/// # Errors
/// The first entry whose name is needed and has no address within [`RESOLVE_TIMEOUT`].
async fn resolve_all(
    control: &[ControlNode],
    me: &NodeId,
    bound: SocketAddr,
) -> anyhow::Result<Vec<(NodeId, SocketAddr)>> {
    let is_listed = control.iter().any(|node| node.id == *me);
    let deadline = Instant::now() + RESOLVE_TIMEOUT;
    loop {
        let found = join_all(control.iter().map(|node| lookup(&node.address, bound))).await;
        let is_enough = control.is_empty()
            || control
                .iter()
                .zip(&found)
                .any(|(node, found)| found.is_ok() && (!is_listed || node.id == *me));
        let mut resolved = Vec::with_capacity(control.len());
        for (node, found) in control.iter().zip(found) {
            let (id, name) = (&node.id, &node.address);
            let is_needed = !is_listed || id == me;
            match found {
                Ok(address) => resolved.push((id.clone(), address)),
                Err(error) if !is_enough && is_needed && Instant::now() >= deadline => {
                    return Err(error.context(format!("cluster.control: {id}@{name}")));
                }
                Err(error) => {
                    tracing::warn!(node = %id, address = name, %error, "cannot resolve the name");
                    resolved.push((id.clone(), unresolved(name)));
                }
            }
        }
        if is_enough {
            return Ok(resolved);
        }
        tokio::time::sleep(RESOLVE_EVERY).await;
    }
}

/// Stands for the address of a name that has none: dialling it fails at once, and the [`Directory`] is
/// asked.
fn unresolved(name: &str) -> SocketAddr {
    let port = host_port(name).map_or(0, |(_, port)| port);
    (Ipv4Addr::UNSPECIFIED, port).into()
}

/// Resolves `host:port`, again and again for [`RESOLVE_TIMEOUT`].
async fn resolve(name: &str, bound: SocketAddr) -> anyhow::Result<SocketAddr> {
    let deadline = Instant::now() + RESOLVE_TIMEOUT;
    loop {
        match lookup(name, bound).await {
            Ok(address) => return Ok(address),
            Err(error) if Instant::now() >= deadline => return Err(error),
            Err(error) => {
                tracing::warn!(address = name, %error, "cannot resolve the name; trying again");
            }
        }
        tokio::time::sleep(RESOLVE_EVERY).await;
    }
}

async fn lookup(name: &str, bound: SocketAddr) -> anyhow::Result<SocketAddr> {
    let found = lookup_host(name).await.context("cannot resolve the name")?;
    best(found, bound).context("the name has no address")
}

/// The first of the addresses that a socket at `bound` can use; loopback only if it listens there or there is no other.
fn best(found: impl Iterator<Item = SocketAddr>, bound: SocketAddr) -> Option<SocketAddr> {
    found.min_by_key(|address| {
        (
            address.is_ipv6() && bound.is_ipv4(),
            address.ip().is_loopback() != bound.ip().is_loopback(),
        )
    })
}

/// The address at which this node is reached: as configured, else its own entry in the list of control nodes, else
/// what it listens on, else the address from which it reaches the first control node.
///
/// # Errors
/// When it cannot be found out and must be configured.
async fn advertised(
    plan: &Plan,
    bound: SocketAddr,
    control: &[(NodeId, SocketAddr)],
) -> anyhow::Result<SocketAddr> {
    if let Some(advertise) = &plan.advertise {
        return resolve(advertise, bound).await.context("cluster.advertise");
    }
    if let Some((_, address)) = control.iter().find(|(id, _)| *id == plan.id) {
        return Ok(*address);
    }
    if !bound.ip().is_unspecified() {
        return Ok(bound);
    }
    let Some((_, first)) = control.iter().find(|(_, address)| !address.ip().is_unspecified())
    else {
        // Alone: no other node needs to reach it.
        return Ok(SocketAddr::from(([127, 0, 0, 1], bound.port())));
    };
    match route_to(*first) {
        Ok(ip) => Ok(SocketAddr::new(ip, bound.port())),
        Err(error) => bail!(
            "cluster.advertise: set the address at which other nodes reach this node; it cannot \
             be detected because there is no route to {first}: {error}"
        ),
    }
}

/// Follows a machine that has started under another address than `init` or `join` detected: replaces that one in the
/// node's own entry of `cluster.control`, and in `public.host`.
pub(crate) fn relocate(config: &mut Config) {
    let cluster = &config.cluster;
    let is_own = |node: &ControlNode| Some(&node.id) == config.node.id.as_ref();
    let address = |node: &ControlNode| node.address.parse::<SocketAddr>().ok();
    let Some(old) = cluster.control.iter().find(|node| is_own(node)).and_then(address) else {
        return;
    };
    if !cluster.managed || cluster.advertise.is_some() || is_local(old.ip()) {
        return;
    }
    let mut others = cluster.control.iter().filter(|node| !is_own(node)).filter_map(address);
    let bound = Some(cluster.listen.ip()).filter(|ip| !ip.is_unspecified());
    let routed = || others.find_map(|other| route_to(other).ok()).or_else(default_route);
    let Some(ip) = bound.or_else(routed) else { return };
    let new = SocketAddr::new(ip, old.port());
    tracing::info!(%old, %new, "the machine has another address than at its set-up");
    let moved = |node: &ControlNode| match is_own(node) {
        true => ControlNode { id: node.id.clone(), address: new.to_string() },
        false => node.clone(),
    };
    config.cluster.control = cluster.control.iter().map(moved).collect();
    let host = |address: SocketAddr| Host::try_from(address.ip().to_string()).ok();
    if config.public.host == host(old) {
        config.public.host = host(new);
    }
}

/// Whether `ip` is an address of this machine.
pub(crate) fn is_local(ip: IpAddr) -> bool {
    UdpSocket::bind((ip, 0)).is_ok()
}

/// The local address of the default route.
pub(crate) fn default_route() -> Option<IpAddr> {
    // Addresses for documentation (RFC 5737, RFC 3849), which only the default routes lead to.
    ["192.0.2.1:9", "[2001:db8::1]:9"].iter().find_map(|target| route_to(target.parse().ok()?).ok())
}

/// The local address from which packets to `target` leave. Connecting a UDP socket sends nothing.
pub(crate) fn route_to(target: SocketAddr) -> std::io::Result<IpAddr> {
    let any: SocketAddr = match target {
        SocketAddr::V4(_) => ([0, 0, 0, 0], 0).into(),
        SocketAddr::V6(_) => (std::net::Ipv6Addr::UNSPECIFIED, 0).into(),
    };
    let socket = UdpSocket::bind(any)?;
    socket.connect(target)?;
    Ok(socket.local_addr()?.ip())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn usable_address_of_a_name_is_chosen() {
        for (found, bound, expected) in [
            (["[2001:db8::1]:1", "10.0.0.1:1"], "0.0.0.0:1", "10.0.0.1:1"),
            (["[2001:db8::1]:1", "10.0.0.1:1"], "[::]:1", "[2001:db8::1]:1"),
            (["127.0.1.1:1", "10.0.0.1:1"], "0.0.0.0:1", "10.0.0.1:1"),
            (["[::1]:1", "127.0.0.1:1"], "127.0.0.1:1", "127.0.0.1:1"),
        ] {
            let found = found.into_iter().map(|address| address.parse().unwrap());
            assert_eq!(best(found, bound.parse().unwrap()).unwrap().to_string(), expected);
        }
    }
}
