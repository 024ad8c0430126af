//! The task of one dialled address: probes its paths, searches for an intermediary, and applies the [`Policy`].
//!
//! A connection whose packets are acknowledged gets only the rare probes of the [`SizeCheck`]. Other packets from the
//! peer prove nothing: they also arrive when only this node's direction is cut.

use std::sync::{Arc, Weak};
use std::time::Duration;

use prometheus::IntGauge;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use super::intermediary::Forward;
use super::policy::{CHECK_INTERVAL, Policy, Responses, Verdict};
use super::size::SizeCheck;
use super::{Bypasses, Target};
use crate::endpoint::socket::Path;
use crate::endpoint::transport::INITIAL_MTU;
use crate::links::Links;
use crate::version::V0_3;
use crate::{NodeId, Sender, StreamKind};

/// Interval of checks while the direct path works.
const REST_INTERVAL: Duration = Duration::from_millis(200);
/// The round trip that is assumed during a dial.
const UNKNOWN_RTT: Duration = Duration::from_millis(200);
/// Time for which an address without a connection keeps its bypass, and the pause between its searches.
const LINGER: Duration = Duration::from_secs(10);
/// Intermediaries that one search tries at once.
const AT_ONCE: usize = 4;
/// Interval and number of the probes through each.
const ATTEMPT_INTERVAL: Duration = Duration::from_millis(50);
const ATTEMPT_PROBES: u32 = 30;
/// Interval at which a bypassed node is looked for at another address.
const LOOK_INTERVAL: Duration = Duration::from_secs(5);
/// Time for which a bypass still delivers after the return to the direct path.
const OVERLAP: Duration = Duration::from_secs(1);

/// A path through an intermediary, which forwards it while the stream is open.
struct Bypass {
    via: NodeId,
    path: Path,
    _stream: Sender,
}

struct Monitor {
    target: Arc<Target>,
    direct: Path,
    size: SizeCheck,
    bypass: Option<Bypass>,
    policy: Policy,
    attempts: JoinSet<Option<Bypass>>,
    /// Short tasks, such as keeping a bypass for its [`OVERLAP`].
    chores: JoinSet<()>,
    looked_at: Instant,
    gauge: IntGauge,
}

/// Runs until the target has been unused for [`LINGER`].
pub(super) async fn run(bypasses: Weak<Bypasses>, target: Arc<Target>) {
    let Some(mut monitor) = bypasses.upgrade().and_then(|all| Monitor::new(&all, target)) else {
        return;
    };
    let (mut used_at, mut due) = (Instant::now(), Instant::now() + CHECK_INTERVAL);
    loop {
        tokio::select! {
            () = tokio::time::sleep_until(due) => {}
            Some(attempt) = monitor.attempts.join_next() => {
                attempt.into_iter().flatten().for_each(|bypass| monitor.adopt(bypass));
                continue;
            }
        }
        let Some(bypasses) = bypasses.upgrade() else { return };
        let target = &monitor.target;
        let is_used = target.is_dialled() || target.connection().is_some();
        if is_used {
            used_at = Instant::now();
        } else if used_at.elapsed() > LINGER && bypasses.release(target) {
            return;
        }
        let is_quiet = monitor.bypass.is_none() && !is_used || monitor.check(&bypasses);
        due = Instant::now() + if is_quiet { REST_INTERVAL } else { CHECK_INTERVAL };
    }
}

impl Monitor {
    fn new(bypasses: &Bypasses, target: Arc<Target>) -> Option<Self> {
        let endpoint = &bypasses.links.endpoint;
        Some(Self {
            direct: endpoint.socket().path(target.address, None)?,
            size: SizeCheck::new(endpoint.socket(), target.address)?,
            target,
            bypass: None,
            policy: Policy::default(),
            attempts: JoinSet::new(),
            chores: JoinSet::new(),
            looked_at: Instant::now(),
            gauge: endpoint.metrics().bypasses.clone(),
        })
    }

    /// Judges the paths and probes them. Returns whether the direct one is in use and works.
    fn check(&mut self, bypasses: &Arc<Bypasses>) -> bool {
        let peer = self.target.connection();
        let is_acknowledged = peer.as_ref().is_some_and(|peer| peer.egress().take_delivery());
        let is_wide = self.check_size();
        let direct = self.direct.take_response() && is_wide;
        let responses = match &self.bypass {
            None => Responses::Direct(direct || is_acknowledged && is_wide),
            Some(it) => {
                Responses::Bypassed { bypass: it.path.take_response() || is_acknowledged, direct }
            }
        };
        let verdict = self.policy.check(responses, peer.map_or(UNKNOWN_RTT, |peer| peer.rtt()));
        match verdict {
            Verdict::Working => self.attempts = JoinSet::new(),
            Verdict::Silent => {}
            Verdict::Search(number) => self.search(bypasses, number),
            Verdict::Return => self.return_to_direct(),
        }
        while self.chores.try_join_next().is_some() {}
        if let Some(bypass) = &self.bypass {
            bypass.path.select(self.mtu());
            bypass.path.probe();
            self.look_elsewhere(bypasses);
        } else if matches!(verdict, Verdict::Working | Verdict::Return) {
            return !self.size.is_in_doubt();
        }
        self.direct.probe();
        false
    }

    /// Whether the direct path carries full-size packets, as far as is known.
    fn check_size(&mut self) -> bool {
        let had_failed = self.size.has_failed();
        self.size.check();
        if self.size.has_failed() && !had_failed {
            let node = &self.target.node;
            tracing::warn!(%node, "direct path to the node drops large packets; it needs an MTU of 1280");
        }
        !self.size.has_failed()
    }

    fn mtu(&self) -> u16 {
        self.target.connection().map_or(INITIAL_MTU, |peer| peer.mtu())
    }

    fn search(&mut self, bypasses: &Arc<Bypasses>, number: u32) {
        let candidates = bypasses.candidates(&self.target.node);
        let groups = candidates.chunks(AT_ONCE);
        let turn = number as usize % groups.len().max(1);
        for via in groups.skip(turn).take(1).flatten() {
            let target = (self.target.node.clone(), self.target.address);
            self.attempts.spawn(attempt(bypasses.direct_links(), target, via.clone()));
        }
    }

    /// The intermediary uses its own address of the node. If the node has moved, this one's is the fault.
    fn look_elsewhere(&mut self, bypasses: &Arc<Bypasses>) {
        if self.looked_at.elapsed() >= LOOK_INTERVAL {
            self.looked_at = Instant::now();
            let (links, node) = (bypasses.direct_links(), self.target.node.clone());
            let bypassed = Some(self.target.address);
            self.chores.spawn(async move { links.look_elsewhere(&node, bypassed).await });
        }
    }

    fn adopt(&mut self, bypass: Bypass) {
        (self.attempts, self.policy) = (JoinSet::new(), Policy::default());
        // A node that was only paused responds on all paths at once.
        if self.bypass.is_none() && self.direct.take_response() && !self.size.has_failed() {
            return;
        }
        let (node, via) = (&self.target.node, bypass.via.clone());
        tracing::warn!(%node, %via, "direct path to the node has failed; using a bypass");
        bypass.path.select(self.mtu());
        self.announce_path();
        if self.bypass.replace(bypass).is_none() {
            self.gauge.inc();
        }
        self.target.via.send_replace(Some(via));
    }

    fn announce_path(&mut self) {
        let Some(peer) = self.target.connection() else { return };
        self.chores.spawn(async move { peer.note_new_path().await.unwrap_or_default() });
    }

    fn return_to_direct(&mut self) {
        let Some(bypass) = self.bypass.take() else { return };
        tracing::info!(node = %self.target.node, "direct path to the node works again");
        self.direct.select(self.mtu());
        self.announce_path();
        self.attempts = JoinSet::new();
        self.gauge.dec();
        self.target.via.send_replace(None);
        self.chores.spawn(async move {
            sleep(OVERLAP).await;
            drop(bypass);
        });
    }
}

impl Drop for Monitor {
    fn drop(&mut self) {
        self.gauge.sub(self.bypass.is_some().into());
    }
}

/// Requests a bypass at `via`. Returns it once a probe has come back through it.
async fn attempt(
    links: Links,
    (node, address): (NodeId, std::net::SocketAddr),
    via: NodeId,
) -> Option<Bypass> {
    let peer = match links.connected(&via) {
        Some(peer) => peer,
        None => links.get(&via, links.address_of(&via).await?).await.ok()?,
    };
    if peer.version() < V0_3 {
        return None;
    }
    let path = links.endpoint.socket().path(address, Some(peer.address()))?;
    let (mut stream, _) = peer.open_bi(StreamKind::Bypass).await.ok()?;
    stream.write_message(&Forward { to: node, label: path.label() }).await.ok()?;
    for _ in 0..ATTEMPT_PROBES {
        path.probe();
        sleep(ATTEMPT_INTERVAL).await;
        if path.take_response() {
            return Some(Bypass { via, path, _stream: stream });
        }
    }
    None
}
