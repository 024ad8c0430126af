//! One live connection per remote node, dialled when first asked for.
//!
//! In: a node id and its address, from placement. Out: a [`Peer`] that is up. However many ask at once, one of them
//! dials. A failed dial is remembered for [`FAILURE_MEMORY`], so that many requests for one dead node cost one
//! dial; backing off beyond that, with jitter, is the caller's.
//!
//! Placement may know an address that is out of date, and cannot learn a better one while it has no leader. So a
//! [`Directory`] may name further ones: they are dialled beside the first one, and the first to answer counts.
//! Certificates prove that it is the node, whatever its address.
//!
//! A node reaches itself at the address that it has bound, since its advertised one may be a NAT's, or outdated.
//!
//! Time limits of requests follow the measured round trip of their link: see [`Links::within`]. A node whose direct path
//! has failed is reached through a third one: see [`Links::with_bypasses`].

mod bypass;

use std::{
    collections::HashMap,
    net::SocketAddr,
    pin::Pin,
    sync::{Arc, Mutex, PoisonError, Weak},
    time::Duration,
};

use tokio::{
    task::JoinSet,
    time::{Instant, sleep, timeout},
};

use self::bypass::{Bypasses, Intermediary};
use crate::{
    Error, NodeId, Service,
    endpoint::{Endpoint, Peer},
    error::CloseCode,
};

/// Time for which all callers are given the last dial's error instead of a new dial.
pub const FAILURE_MEMORY: Duration = Duration::from_millis(250);
/// Most nodes linked to or remembered; beyond, [`Error::Full`]. Far above any cluster's size.
pub const MAX_LINKS: usize = 4096;

/// Head start of each address before the next one is dialled too (RFC 8305, section 5).
pub const HEAD_START: Duration = Duration::from_millis(250);
/// Most addresses of a directory that are tried in one dial; further ones are left out.
pub const MAX_OTHERS: usize = 8;
/// Most addresses remembered as those of a live connection; the oldest is forgotten.
const MAX_STALE: usize = 8;

/// Other addresses of nodes, for when the one from placement does not answer.
pub trait Directory: Send + Sync {
    /// The addresses a node may have now, best first. Answers within a fraction of a second.
    fn addresses<'a>(&'a self, node: &'a NodeId) -> Addresses<'a>;

    /// The addresses at which it is reached from other networks. They are valid beside the others, and dialled last.
    fn public_addresses<'a>(&'a self, _node: &'a NodeId) -> Addresses<'a> {
        Box::pin(async { Vec::new() })
    }

    /// The nodes that may serve as intermediaries.
    fn nodes(&self) -> Vec<NodeId> {
        Vec::new()
    }
}

/// Answer of a [`Directory`].
pub type Addresses<'a> = Pin<Box<dyn Future<Output = Vec<SocketAddr>> + Send + 'a>>;

/// The outgoing connections of a node. Clones share them.
#[derive(Clone)]
pub struct Links {
    endpoint: Endpoint,
    directory: Option<Arc<dyn Directory>>,
    links: Arc<Mutex<HashMap<NodeId, Arc<Link>>>>,
    bypasses: Option<Arc<Bypasses>>,
    /// Whether a dial that gets no response fails, without a search for a bypass.
    dials_directly: bool,
}

/// The way to one node.
#[derive(Debug, Default)]
struct Link {
    /// Locked while dialling: further callers wait for the outcome.
    state: Arc<tokio::sync::Mutex<State>>,
    /// The latest connection, for readers that cannot wait for a dial.
    latest: Mutex<Weak<Peer>>,
}

impl Link {
    fn latest(&self) -> std::sync::MutexGuard<'_, Weak<Peer>> {
        self.latest.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[derive(Debug, Default)]
enum State {
    /// Never dialled.
    #[default]
    Fresh,
    /// Connected, at least when last looked at. `known` are the addresses given for the node so far: one
    /// of them again is no news, and does not end the connection.
    Up { peer: Arc<Peer>, known: Vec<SocketAddr> },
    /// The last dial failed.
    Failed { error: Error, address: SocketAddr, at: Instant },
}

impl Links {
    /// Links over `endpoint`.
    #[must_use]
    pub fn new(endpoint: Endpoint) -> Self {
        Self {
            endpoint,
            directory: None,
            links: Arc::default(),
            bypasses: None,
            dials_directly: false,
        }
    }

    /// Links over `endpoint` that try the addresses of `directory` too.
    #[must_use]
    pub fn with_directory(endpoint: Endpoint, directory: Arc<dyn Directory>) -> Self {
        Self { directory: Some(directory), ..Self::new(endpoint) }
    }

    /// The same links, whose connections go through a third node while their direct path has failed. The service makes
    /// this node such an intermediary for others.
    #[must_use]
    pub fn with_bypasses(self) -> (Self, Arc<dyn Service>) {
        let bypasses = Bypasses::new(self.clone());
        let service = Arc::new(Intermediary(Arc::downgrade(&bypasses)));
        (Self { bypasses: Some(bypasses), ..self }, service)
    }

    /// Links with connections of their own, and the same directory and bypasses.
    #[must_use]
    pub fn separate(&self) -> Self {
        Self { links: Arc::default(), ..self.clone() }
    }

    /// The same links, whose dials search for no bypass.
    #[must_use]
    pub fn direct(&self) -> Self {
        Self { dials_directly: true, ..self.clone() }
    }

    /// Each node that is reached through an intermediary, with that intermediary.
    #[must_use]
    pub fn bypasses(&self) -> Vec<(NodeId, NodeId)> {
        self.bypasses.as_ref().map(|bypasses| bypasses.in_use()).unwrap_or_default()
    }

    /// The endpoint that dials.
    #[must_use]
    pub fn endpoint(&self) -> &Endpoint {
        &self.endpoint
    }

    /// The connection to `node`, dialled at `address` unless one is up. When placement gives an address for the
    /// first time, that one is dialled, and replaces the connection if the node answers there. A connection to a public
    /// address stays.
    ///
    /// A dial continues when the future is dropped, so that callers whose time limit is shorter than the handshake
    /// with a distant node find a connection when they retry.
    ///
    /// # Errors
    /// Those of [`Endpoint::connect`]; the same error again within [`FAILURE_MEMORY`]; [`Error::Full`]
    /// beyond [`MAX_LINKS`]; [`Error::Refused`] for a release that the cluster no longer admits.
    pub async fn get(&self, node: &NodeId, address: SocketAddr) -> Result<Arc<Peer>, Error> {
        let address = self.endpoint.local_route(node).unwrap_or(address);
        let peer = self.get_or_dial(node, address).await?;
        // Such a node may serve an empty ledger under the name of the ledger's node.
        if !self.endpoint.membership().admits(peer.version()) {
            // A connection has the lower version of its two ends.
            let reason = if self.endpoint.membership().admits(crate::version::CURRENT) {
                format!("{node} runs an older release, which this cluster refuses")
            } else {
                "this node runs an older release, and its cluster has finished its upgrade".into()
            };
            return Err(Error::Refused { code: CloseCode::Incompatible, reason });
        }
        Ok(peer)
    }

    async fn get_or_dial(&self, node: &NodeId, address: SocketAddr) -> Result<Arc<Peer>, Error> {
        let link = self.link(node)?;
        let mut state = Arc::clone(&link.state).lock_owned().await;
        match &mut *state {
            State::Up { peer, known } if !peer.is_closed() => {
                if remember(known, address)
                    && !self.public_addresses(node).await.contains(&peer.address())
                    && let Ok(moved) = self.connect(node, address).await
                {
                    peer.close(CloseCode::Replaced, "the node has moved to another address");
                    *link.latest() = Arc::downgrade(&moved);
                    *peer = moved;
                }
                return Ok(Arc::clone(peer));
            }
            State::Failed { error, address: failed, at }
                if *failed == address && at.elapsed() < FAILURE_MEMORY =>
            {
                return Err(error.clone());
            }
            _ => {}
        }
        let (links, node) = (self.clone(), node.clone());
        // The time limit of a dial ends this task.
        let dialling = tokio::spawn(async move {
            let dialled = links.dial(&node, address).await;
            *state = match &dialled {
                Ok(peer) => {
                    *link.latest() = Arc::downgrade(peer);
                    State::Up { peer: Arc::clone(peer), known: vec![address] }
                }
                Err(error) => State::Failed { error: error.clone(), address, at: Instant::now() },
            };
            dialled
        });
        dialling.await.unwrap_or(Err(Error::LocallyClosed))
    }

    /// The connection to `node` if one is up, without dialling.
    #[must_use]
    pub fn connected(&self, node: &NodeId) -> Option<Arc<Peer>> {
        let peer = self.links().get(node)?.latest().upgrade();
        peer.filter(|peer| !peer.is_closed())
    }

    /// Whether the connection to `node` has stopped receiving. It may still deliver, so a sender of heartbeats must
    /// withhold them: otherwise a node that only sends would keep its leadership and its rooms.
    #[must_use]
    pub fn is_silent(&self, node: &NodeId) -> bool {
        self.connected(node).is_some_and(|peer| peer.is_silent())
    }

    /// [`Peer::patience`] of the connection to `node`; `base` if there is none.
    #[must_use]
    pub fn patience(&self, node: &NodeId, base: Duration) -> Duration {
        self.connected(node).map_or(base, |peer| peer.patience(base))
    }

    /// Runs `call`, a request to `node` that may include the dial, for at most [`Links::patience`].
    ///
    /// # Errors
    /// [`Error::TimedOut`].
    pub async fn within<T>(
        &self,
        node: &NodeId,
        base: Duration,
        call: impl Future<Output = T>,
    ) -> Result<T, Error> {
        within(base, || self.patience(node, base), call).await
    }

    /// Looks for a node that has stopped answering at the address that the directory has for it now. Without this, the
    /// connection to a node that crashed and came back elsewhere is used until it times out.
    pub async fn look_again(&self, node: &NodeId) {
        self.look_elsewhere(node, None).await;
    }

    /// A connection to the `bypassed` address may also move to or from a public one.
    async fn look_elsewhere(&self, node: &NodeId, bypassed: Option<SocketAddr>) {
        let (Ok(link), None) = (self.link(node), self.endpoint.local_route(node)) else { return };
        let silent = match link.state.try_lock().as_deref() {
            Ok(State::Up { peer, .. }) => Arc::clone(peer),
            _ => return,
        };
        let mut public = self.public_addresses(node).await;
        if bypassed != Some(silent.address()) {
            if public.contains(&silent.address()) {
                return;
            }
            public.clear();
        }
        let best = self.address_of(node).await;
        let mut others = best.into_iter().chain(public).filter(|it| *it != silent.address());
        let (moved, address) = loop {
            let Some(address) = others.next() else { return };
            if let Ok(moved) = self.connect(node, address).await {
                break (moved, address);
            }
        };
        match &mut *link.state.lock().await {
            State::Up { peer, known } if Arc::ptr_eq(peer, &silent) => {
                silent.close(CloseCode::Replaced, "the node has moved to another address");
                *link.latest() = Arc::downgrade(&moved);
                *peer = moved;
                remember(known, silent.address());
                remember(known, address);
            }
            _ => moved.close(CloseCode::Unneeded, "another dial was first"),
        }
    }

    /// Dials `address` and, when it fails or is slow, those of the directory, one after the other and
    /// side by side. The error is that of `address`.
    async fn dial(&self, node: &NodeId, address: SocketAddr) -> Result<Arc<Peer>, Error> {
        let Some(directory) = &self.directory else {
            return self.connect(node, address).await;
        };
        let (mut dials, public) = (JoinSet::new(), directory.public_addresses(node).await);
        let dial = |dials: &mut JoinSet<_>, to: SocketAddr| {
            // From another network, a bypass to the private address could be faster than the public one.
            let may_bypass = public.is_empty() || public.contains(&to);
            let (links, node) =
                (if may_bypass { self.clone() } else { self.direct() }, node.clone());
            dials.spawn(async move { (links.connect(&node, to).await, to) });
        };
        dial(&mut dials, address);
        let mut others = None;
        let mut failure = None;
        let connected = loop {
            let has_more = others.as_ref().is_none_or(|others: &Vec<_>| !others.is_empty());
            tokio::select! {
                biased;
                Some(done) = dials.join_next() => match done {
                    Ok((Ok(peer), _)) => break Some(peer),
                    Ok((Err(error), at)) if at == address => failure = Some(error),
                    // Of another address, or a panic, which has been reported where it happened.
                    _ => {}
                },
                () = sleep(HEAD_START), if has_more => {}
                else => break None,
            }
            if others.is_none() {
                let mut found = directory.addresses(node).await;
                found.retain(|found| *found != address);
                found.truncate(MAX_OTHERS);
                found.extend(public.iter().filter(|it| **it != address).take(MAX_OTHERS));
                found.reverse();
                others = Some(found);
            }
            if let Some(next) = others.as_mut().and_then(Vec::pop) {
                dial(&mut dials, next);
            }
        };
        dials.abort_all();
        while let Some(late) = dials.join_next().await {
            if let Ok((Ok(peer), _)) = late {
                peer.close(CloseCode::Unneeded, "another address answered first");
            }
        }
        connected.ok_or(failure.unwrap_or(Error::LocallyClosed))
    }

    async fn connect(&self, node: &NodeId, address: SocketAddr) -> Result<Arc<Peer>, Error> {
        match &self.bypasses {
            Some(bypasses) if !self.dials_directly && !address.ip().is_unspecified() => {
                bypasses.connect(node, address).await
            }
            bypasses => {
                let peer = self.endpoint.connect(node, address).await?;
                bypasses.iter().for_each(|bypasses| bypasses.monitor(&peer, address));
                Ok(peer)
            }
        }
    }

    /// The directory's best address of `node`.
    async fn address_of(&self, node: &NodeId) -> Option<SocketAddr> {
        self.directory.as_ref()?.addresses(node).await.first().copied()
    }

    async fn public_addresses(&self, node: &NodeId) -> Vec<SocketAddr> {
        let Some(directory) = &self.directory else { return Vec::new() };
        directory.public_addresses(node).await
    }

    fn connections(&self) -> Vec<Arc<Peer>> {
        let links = self.links();
        let latest = links.values().filter_map(|link| link.latest().upgrade());
        latest.filter(|peer| !peer.is_closed()).collect()
    }

    /// Closes the connection to a node that has left the cluster, if there is one, and forgets it.
    pub fn forget(&self, node: &NodeId) {
        let link = self.links().remove(node);
        // While a caller dials, it holds the lock: that connection is its to close.
        if let Some(link) = link
            && let Ok(state) = link.state.try_lock()
            && let State::Up { peer, .. } = &*state
        {
            peer.close(CloseCode::Unneeded, "the node has left the cluster");
        }
    }

    /// Closes all connections and forgets them.
    pub fn clear(&self, reason: &str) {
        let links = std::mem::take(&mut *self.links());
        for peer in links.values().filter_map(|link| link.latest().upgrade()) {
            peer.close(CloseCode::Unneeded, reason);
        }
    }

    fn link(&self, node: &NodeId) -> Result<Arc<Link>, Error> {
        let mut links = self.links();
        if let Some(link) = links.get(node) {
            return Ok(Arc::clone(link));
        }
        if links.len() >= MAX_LINKS {
            return Err(Error::Full { what: "links to nodes", limit: MAX_LINKS });
        }
        let link = Arc::<Link>::default();
        links.insert(node.clone(), Arc::clone(&link));
        Ok(link)
    }

    fn links(&self) -> std::sync::MutexGuard<'_, HashMap<NodeId, Arc<Link>>> {
        self.links.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The time that a smoothed round trip of `rtt_us` adds to a time limit, as in [`Peer::patience`].
#[must_use]
pub fn allowance(rtt_us: u32) -> Duration {
    crate::egress::allowance(Duration::from_micros(rtt_us.into()))
}

/// Runs `call` for `base`, and then on until the limit that `patience` returns. That is evaluated late, because
/// `call` may have to dial before there is a round trip to measure.
///
/// # Errors
/// [`Error::TimedOut`].
pub async fn within<T>(
    base: Duration,
    patience: impl FnOnce() -> Duration,
    call: impl Future<Output = T>,
) -> Result<T, Error> {
    let mut call = std::pin::pin!(call);
    if let Ok(done) = timeout(base, &mut call).await {
        return Ok(done);
    }
    let after = patience();
    let late = timeout(after.saturating_sub(base), call).await;
    late.map_err(|_| Error::TimedOut { what: "the node's response", after })
}

/// Adds `address` to those of a connection; false if it is among them.
fn remember(known: &mut Vec<SocketAddr>, address: SocketAddr) -> bool {
    if known.contains(&address) {
        return false;
    }
    if known.len() >= MAX_STALE {
        known.remove(0);
    }
    known.push(address);
    true
}

impl std::fmt::Debug for Links {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Links").field("endpoint", &self.endpoint).finish_non_exhaustive()
    }
}
