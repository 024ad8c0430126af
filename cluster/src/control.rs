//! The control role of a node: assembly of thread, transport and service, and the founding of a cluster.
//!
//! In: the list of control nodes, the node's data folder, its links. Out: a running member, the service for the
//! endpoint, and the core for clients in the same process.
//!
//! Founding: only if every listed control node answers that its disk is empty does the first of the list create the
//! cluster, as its only voter with the rest as wanted members; the leader then takes them in one by one, each under
//! the raft id the log gives it. So a founder that dies at any moment leaves either nothing or a cluster, and a
//! list that is edited later founds nothing. Nor does a node that remembers a cluster, or is dialled by a member of one.
//! Of two nodes that each list themselves first, the one with the higher id yields.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::mpsc::{SyncSender, sync_channel};
use std::thread::JoinHandle;
use std::time::Duration;

use tokio::runtime::Handle;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::JoinSet;
use wire::control::{Disk as DiskContent, Refusal, Request, Response};
use wire::{Links, NodeId, Service};

use crate::Error;
use crate::archive;
use crate::client::link::request_once;
use crate::client::{Client, ClientConfig};
use crate::driver::{Input, PeerRequest};
use crate::leases::Allowances;
use crate::metrics::Metrics;
use crate::runtime::{Call, Founding, Health, QUEUE, Runtime};
use crate::server::{ControlService, Core};
use crate::storage::{STORE_FILE, open_private};
use crate::transport::Transport;
use crate::view::View;

/// Interval at which the first listed node asks the rest whether all are empty.
const BOOTSTRAP_INTERVAL: Duration = Duration::from_millis(300);
/// Time limit for a request to another control node.
const PEER_TIMEOUT: Duration = Duration::from_secs(2);
/// Time for which a leader that ends waits for its successor.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(1);
/// Interval at which the driver is told the round trips to other nodes.
const ALLOWANCES_INTERVAL: Duration = Duration::from_millis(500);
/// Errands under way; further ones wait for the driver to send them again.
const MAX_PEER_REQUESTS: usize = 64;
/// Most control nodes in a list: five vote, a few more may be learners or on their way.
const MAX_LISTED: usize = 16;

/// Settings of a control node.
#[derive(Debug, Clone)]
pub struct ControlConfig {
    /// This node.
    pub node: NodeId,
    /// Its data folder.
    pub data: PathBuf,
    /// All control nodes and their addresses, the same list in the same order on all of them.
    pub control: Vec<(NodeId, SocketAddr)>,
    /// So many edges of a region that receive a room get a relay there; 0 is never. The leader's counts.
    pub hub_edges: u32,
}

/// A running control node.
pub struct Control {
    node: NodeId,
    core: Core,
    service: Arc<ControlService>,
    health: watch::Receiver<Health>,
    thread: Option<JoinHandle<()>>,
    _tasks: JoinSet<()>,
}

impl Control {
    /// Starts the control role. Needs a Tokio runtime around it. The endpoint must be given
    /// [`Control::service`] before other nodes can ask anything.
    ///
    /// # Errors
    /// [`Error::Config`] for a list that does not name this node or names one twice,
    /// [`Error::Store`] if the store's file may not be written, [`Error::Thread`]. What goes wrong with
    /// the store later is reported by [`Control::health`], as it may become usable again.
    pub fn start(config: ControlConfig, links: Links, metrics: Metrics) -> Result<Self, Error> {
        Self::start_with(config, Founding::default(), links, metrics)
    }

    /// As [`Self::start`], with conditions on founding.
    ///
    /// # Errors
    /// As [`Self::start`].
    pub fn start_with(
        config: ControlConfig,
        founding: Founding,
        links: Links,
        metrics: Metrics,
    ) -> Result<Self, Error> {
        check(&config)?;
        let path = config.data.join(STORE_FILE);
        let opened = std::fs::create_dir_all(&config.data).and_then(|()| open_private(&path));
        opened.map_err(|source| Error::Store { path: path.clone(), source })?;
        let (calls, queue) = sync_channel(QUEUE);
        let view = Arc::new(View::default());
        let transport =
            Transport::new(Handle::current(), links.clone(), calls.clone(), metrics.clone());
        let (peer_requests, peer_request_queue) = mpsc::channel(MAX_PEER_REQUESTS);
        let (health_sender, health) = watch::channel(Health::default());
        let endpoint = links.endpoint().clone();
        let runtime = Runtime {
            me: config.node.clone(),
            path,
            initial_members: config.control.clone(),
            hub_edges: config.hub_edges,
            calls: queue,
            view: Arc::clone(&view),
            transport: Arc::clone(&transport),
            peer_requests,
            health: health_sender,
            metrics,
            founding: founding.clone(),
            endpoint: endpoint.clone(),
        };
        let thread = std::thread::Builder::new()
            .name("control".to_owned())
            .spawn(move || runtime.run())
            .map_err(Error::Thread)?;
        let core = Core { view, calls: calls.clone() };
        let node = config.node.clone();
        let mut tasks = JoinSet::new();
        tasks.spawn(run_peer_requests(
            peer_request_queue,
            links.clone(),
            calls.clone(),
            health.clone(),
        ));
        tasks.spawn(report_allowances(links.clone(), calls.clone()));
        if founding.memory.is_none() && config.control[0].0 == config.node {
            tasks.spawn(bootstrap(config, founding.wait, links, calls, health.clone()));
        }
        let service = Arc::new(ControlService { core: core.clone(), transport, endpoint });
        Ok(Self { node, core, service, health, thread: Some(thread), _tasks: tasks })
    }

    /// The service for the endpoint: control, watch and raft streams.
    #[must_use]
    pub fn service(&self) -> Arc<dyn Service> {
        Arc::clone(&self.service) as Arc<dyn Service>
    }

    /// State of the control node, now and whenever that changes.
    #[must_use]
    pub fn health(&self) -> watch::Receiver<Health> {
        self.health.clone()
    }

    /// Waits until the control node has been given up: its log is damaged, and the process should
    /// end with what this returns. Pending as long as all is well.
    pub async fn failed(&self) -> String {
        let mut health = self.health.clone();
        let failed = health.wait_for(|health| health.failed).await;
        match failed {
            Ok(health) => health.fault.clone().unwrap_or_default(),
            Err(_) => "control plane thread has ended".to_owned(),
        }
    }

    /// A handle to take backups by.
    #[must_use]
    pub fn backups(&self) -> Backups {
        Backups { core: self.core.clone() }
    }

    async fn transfer_leadership(&self) {
        let mut health = self.health.clone();
        let leads = |health: &Health| health.leadership.is_leader;
        if !leads(&health.borrow()) {
            return;
        }
        let response = self.core.handle(&self.node, Request::TransferLeader { to: None });
        let transferred = async {
            // Refused by the only voter, which has no successor. The next leader need not be waited for: this
            // member is not needed for the election any more.
            tokio::select! {
                _ = response => {}
                _ = health.wait_for(|health| !leads(health)) => {}
            }
        };
        let _ = tokio::time::timeout(TRANSFER_TIMEOUT, transferred).await;
    }

    /// Ends the control node. A leader hands over first, so that placement goes on without an
    /// election. What it acknowledged is on disk.
    pub async fn stop(mut self) {
        let Some(thread) = self.thread.take() else { return };
        self.transfer_leadership().await;
        let calls = self.core.calls.clone();
        // The queue may be full, and a member that writes to a slow disk ends after that write.
        let ended = tokio::task::spawn_blocking(move || {
            let _ = calls.send(Call::Stop);
            thread.join()
        });
        if let Ok(Err(_)) = ended.await {
            tracing::error!("control plane thread panicked");
        }
    }
}

/// Takes backups of a control node. Clones are the same handle; it keeps nothing running.
#[derive(Clone)]
pub struct Backups {
    core: Core,
}

/// The replicated state at one moment.
#[derive(Clone, PartialEq, Eq)]
pub struct Backup {
    /// The log index it is of.
    pub revision: u64,
    /// Input of [`crate::restore`].
    pub bytes: Vec<u8>,
}

impl Backups {
    /// A backup of the replicated state, as of what this member has applied.
    ///
    /// # Errors
    /// [`Error::Refused`] while the member does not run.
    pub async fn take(&self) -> Result<Backup, Error> {
        let (reply, state) = oneshot::channel();
        let overloaded =
            || Refusal::Overloaded("request queue of the control node is full".to_owned());
        self.core.calls.try_send(Call::Backup { reply }).map_err(|_| overloaded())?;
        let restarts = || Refusal::Unavailable("the control node is restarting".to_owned());
        let (revision, state) = state.await.map_err(|_| restarts())??;
        Ok(Backup { revision, bytes: archive::encode(state) })
    }
}

impl Client {
    /// A client on a node that has the control role itself: asks it first, and the other control nodes when it does
    /// not lead.
    ///
    /// # Errors
    /// [`Error::NoControl`] without a control node.
    pub fn local(
        control: &Control,
        config: ClientConfig,
        links: Links,
        metrics: Metrics,
    ) -> Result<Self, Error> {
        Self::start(config, links, metrics, Some(control.core.clone()))
    }
}

impl Drop for Control {
    fn drop(&mut self) {
        if self.thread.is_some() {
            // Without waiting: the thread ends by itself, at the latest when the queue does.
            let _ = self.core.calls.try_send(Call::Stop);
        }
    }
}

fn check(config: &ControlConfig) -> Result<(), Error> {
    let listed = &config.control;
    if listed.is_empty() || listed.len() > MAX_LISTED {
        return Err(Error::Config(format!(
            "the list of control nodes has {} entries; it needs 1 to {MAX_LISTED}",
            listed.len()
        )));
    }
    for (i, (node, _)) in listed.iter().enumerate() {
        if listed[..i].iter().any(|(other, _)| other == node) {
            return Err(Error::Config(format!("the list of control nodes contains {node} twice")));
        }
    }
    if !listed.iter().any(|(node, _)| *node == config.node) {
        return Err(Error::Config(format!(
            "this node has the control role, but the list of control nodes does not include {}",
            config.node
        )));
    }
    Ok(())
}

/// Founds the cluster once all listed nodes say that they are empty. Ends when this node is in a
/// cluster, or another one is: then this node waits to be added.
async fn bootstrap(
    config: ControlConfig,
    wait: Duration,
    links: Links,
    calls: SyncSender<Call>,
    mut health: watch::Receiver<Health>,
) {
    if health.wait_for(|health| health.is_empty || health.member.is_some()).await.is_err() {
        return;
    }
    let mut every =
        tokio::time::interval_at(tokio::time::Instant::now() + wait, BOOTSTRAP_INTERVAL);
    let mut has_warned = false;
    while health.borrow().is_empty {
        every.tick().await;
        if let Some((node, cluster)) = links.endpoint().membership().stranger() {
            if !std::mem::replace(&mut has_warned, true) {
                tracing::warn!(%node, %cluster, "a member of an existing cluster has connected; not founding another");
            }
            continue;
        }
        let others = config.control.iter().filter(|(node, _)| *node != config.node);
        let mut probes = JoinSet::new();
        for (node, addr) in others.cloned() {
            let links = links.clone();
            probes.spawn(async move { (probe(&links, &node, addr).await, node) });
        }
        let mut empty = 0;
        while let Some(Ok((found, node))) = probes.join_next().await {
            match found {
                Some(DiskContent::Empty { .. }) => empty += 1,
                Some(DiskContent::Member { cluster, .. }) => {
                    tracing::warn!(
                        %node, %cluster,
                        "another control node is in a cluster; add this node with `tidewater cluster add`"
                    );
                    return;
                }
                None => {}
            }
        }
        if empty + 1 == config.control.len() && calls.try_send(Call::Bootstrap).is_ok() {
            // The node stays empty while it yields to another founder.
            let founded = health.wait_for(|health| !health.is_empty);
            let _ = tokio::time::timeout(PEER_TIMEOUT, founded).await;
        }
    }
}

async fn probe(links: &Links, node: &NodeId, addr: SocketAddr) -> Option<DiskContent> {
    match links.within(node, PEER_TIMEOUT, request_once(links, node, addr, Request::Probe)).await {
        Ok(Ok(Ok(Response::Probe(disk)))) => Some(disk),
        _ => None,
    }
}

/// Tells the driver how much longer than on a LAN each connected node may take.
async fn report_allowances(links: Links, calls: SyncSender<Call>) {
    loop {
        let mut allowances = Allowances::new();
        for link in links.endpoint().link_stats() {
            let known = allowances.entry(link.node).or_default();
            *known = wire::links::allowance(link.rtt_us).max(*known);
        }
        // If the queue is full, the previous report stays in effect.
        let _ = calls.try_send(Call::Input(Input::Allowances(allowances)));
        tokio::time::sleep(ALLOWANCES_INTERVAL).await;
    }
}

/// Sends the driver's requests to other control nodes, and passes it the responses.
async fn run_peer_requests(
    mut peer_requests: mpsc::Receiver<PeerRequest>,
    links: Links,
    calls: SyncSender<Call>,
    health: watch::Receiver<Health>,
) {
    let mut tasks = JoinSet::new();
    while let Some(peer_request) = peer_requests.recv().await {
        while tasks.try_join_next().is_some() {}
        if tasks.len() >= MAX_PEER_REQUESTS {
            continue;
        }
        let Some((cluster, _)) = health.borrow().member else { continue };
        let (links, calls) = (links.clone(), calls.clone());
        tasks.spawn(async move {
            let found = match peer_request {
                PeerRequest::Probe { raft_id, node, addr } => {
                    probe(&links, &node, addr).await.map(|disk| Input::Probed { raft_id, disk })
                }
                PeerRequest::Adopt { raft_id, node, addr, disk } => {
                    let request = Request::Adopt { cluster, raft_id, disk };
                    let response = request_once(&links, &node, addr, request);
                    match links.within(&node, PEER_TIMEOUT, response).await {
                        Ok(Ok(Ok(_))) => Some(Input::Adopted { raft_id, taken: true }),
                        Ok(Ok(Err(Refusal::Conflict(_)))) => {
                            Some(Input::Adopted { raft_id, taken: false })
                        }
                        // Unreachable or refused: retried later.
                        _ => None,
                    }
                }
            };
            if let Some(input) = found {
                // If the queue is full, the driver sends the errand again.
                let _ = calls.try_send(Call::Input(input));
            }
        });
    }
}
