//! The thread that runs a member: it has the clock and the disk that the driver does without.
//!
//! In: requests and inputs through one bounded queue. Out: answers to their senders, messages to
//! the transport, changes to the view. A thread of its own, as a write to disk blocks it; what
//! comes in meanwhile shares the next write.
//!
//! A fault or a panic of the raft crate ends the driver, not the process: it is reported as an
//! error, counted, and the driver starts again from its disk. Storage faults are retried for as long
//! as they last, as a full disk may get room again; a member that keeps panicking has a damaged log
//! and is given up, which the process is told through [`Health::failed`].

use std::collections::{HashMap, VecDeque};
use std::net::SocketAddr;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::{Duration, Instant};

use base::Backoff;
use base::clock::unix_ms;
use tokio::sync::{mpsc, oneshot, watch};
use wire::control::{Disk as DiskContent, Refusal, Request, Response};
use wire::{ClusterId, Endpoint, NodeId};

use crate::driver::{Driver, Input, Leadership, Now, PeerRequest, Stats, Token};
use crate::facts::{self, Facts};
use crate::metrics::Metrics;
use crate::raft::ready::Fault;
use crate::storage::redb::RedbDisk;
use crate::storage::{Disk as _, Identity, StorageError};
use crate::transport::Transport;
use crate::view::View;

/// Most requests and inputs waiting for the driver; a further request is refused as overloaded,
/// a further message is dropped as the network might.
pub(crate) const QUEUE: usize = 16_384;
/// Most of them taken in one step.
pub(crate) const MAX_BATCH: usize = 2048;
/// The reason why a control node on an empty disk answers nothing.
const NO_CLUSTER: &str = "the control node has not joined a cluster yet";
/// Time for which an empty node founds no cluster after a probe of a control node with a lower id. That node may be
/// first in its own list, and about to found one; this is twice the time limit of its probes.
const YIELD_FOR: Duration = Duration::from_secs(4);
/// Pauses before a member starts again, by the number of earlier faults within [`FAULT_WINDOW`].
const RESTART: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(2));
/// Time for which a fault counts.
const FAULT_WINDOW: Duration = Duration::from_secs(60);
/// So many panics within [`FAULT_WINDOW`] and the member is given up.
const MAX_PANICS: usize = 5;
/// A step that takes longer than this has waited for the disk for too long to lead.
const SLOW_STEP: Duration = Duration::from_millis(500);
/// So many slow steps within [`SLOW_WINDOW`], and a leader hands over.
const MAX_SLOW_STEPS: usize = 2;
/// See [`MAX_SLOW_STEPS`].
const SLOW_WINDOW: Duration = Duration::from_secs(5);

/// Messages to the thread.
pub(crate) enum Call {
    /// A request; the answer goes back through the channel, or none if the driver faults.
    Request {
        /// The same in every attempt.
        id: Option<crate::driver::RequestId>,
        peer: NodeId,
        request: Request,
        reply: oneshot::Sender<Result<Response, Refusal>>,
    },
    /// Anything else that happens to a member.
    Input(Input),
    /// The state, as bytes, and the log index it is of.
    Backup { reply: oneshot::Sender<Result<(u64, Vec<u8>), Refusal>> },
    /// All founders' disks are empty: found a cluster.
    Bootstrap,
    /// End.
    Stop,
}

/// State of a control node.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Health {
    /// The cluster and this member's raft id, once it is in one.
    pub member: Option<(ClusterId, u64)>,
    /// Whether its disk has been read and is empty: it waits to found a cluster or to be added.
    pub is_empty: bool,
    /// The current leader.
    pub leadership: Leadership,
    /// The fault that stopped the member, until it runs again.
    pub fault: Option<String>,
    /// Whether it has been given up: the process should end.
    pub failed: bool,
}

/// Conditions under which a node with an empty control store founds a cluster.
#[derive(Debug, Clone, Default)]
pub struct Founding {
    /// What the node remembers. With a memory it founds nothing, and runs no store of another cluster.
    pub memory: Option<Facts>,
    /// Time for which it first waits for members of an existing cluster to dial it: its disk may have been replaced.
    pub wait: Duration,
    /// Whether the cluster starts with its upgrade finished.
    pub skips_upgrade: bool,
    /// The release whose behaviour such a cluster has by default.
    pub baseline: base::Release,
}

/// State of the thread.
pub(crate) struct Runtime {
    pub(crate) me: NodeId,
    pub(crate) path: PathBuf,
    pub(crate) initial_members: Vec<(NodeId, SocketAddr)>,
    pub(crate) hub_edges: u32,
    pub(crate) calls: Receiver<Call>,
    pub(crate) view: Arc<View>,
    pub(crate) transport: Arc<Transport>,
    pub(crate) peer_requests: mpsc::Sender<PeerRequest>,
    pub(crate) health: watch::Sender<Health>,
    pub(crate) metrics: Metrics,
    pub(crate) founding: Founding,
    /// Told the member's cluster once that is known.
    pub(crate) endpoint: Endpoint,
}

/// Reasons why a driver ended without a fault.
enum Exit {
    /// The process ends.
    Stopped,
    /// The disk has become a member's.
    Joined,
}

impl Runtime {
    /// Runs until told to stop, or given up.
    pub(crate) fn run(self) {
        let mut faults: VecDeque<(Instant, bool)> = VecDeque::new();
        loop {
            let mut is_panic = false;
            let fault = match catch_unwind(AssertUnwindSafe(|| self.run_member())) {
                Ok(Ok(Exit::Stopped)) => return,
                Ok(Ok(Exit::Joined)) => continue,
                Ok(Err(fault)) => fault.to_string(),
                Err(panic) => {
                    is_panic = true;
                    format!("panic: {}", panic_text(panic.as_ref()))
                }
            };
            self.metrics.restarts.inc();
            faults.push_back((Instant::now(), is_panic));
            faults.retain(|(at, _)| at.elapsed() < FAULT_WINDOW);
            let failed = faults.iter().filter(|(_, is_panic)| *is_panic).count() >= MAX_PANICS;
            let pause = RESTART.pause_after(faults.len().saturating_sub(1) as u32);
            tracing::error!(%fault, failed, "control plane of this node failed");
            self.health.send_modify(|health| {
                health.fault = Some(fault.clone());
                health.leadership = Leadership::default();
                health.failed = failed;
            });
            if failed || self.refuse_all(&fault, pause) {
                return;
            }
        }
    }

    /// Refuses requests for a while. True if told to stop.
    fn refuse_all(&self, why: &str, pause: Duration) -> bool {
        let until = Instant::now() + pause;
        loop {
            match self.calls.recv_timeout(until.saturating_duration_since(Instant::now())) {
                Ok(Call::Request { reply, .. }) => {
                    // The receiver may have stopped waiting.
                    let _ = reply.send(Err(Refusal::Unavailable(why.to_owned())));
                }
                Ok(Call::Backup { reply }) => {
                    let _ = reply.send(Err(Refusal::Unavailable(why.to_owned())));
                }
                Ok(Call::Input(_) | Call::Bootstrap) => {}
                Ok(Call::Stop) | Err(RecvTimeoutError::Disconnected) => return true,
                Err(RecvTimeoutError::Timeout) => return false,
            }
        }
    }

    /// Opens the disk and runs what is on it.
    fn run_member(&self) -> Result<Exit, Fault> {
        let fresh = rand::random();
        let open = || RedbDisk::open(&self.path, fresh, self.metrics.sync_seconds.clone());
        let mut disk = open()?;
        let image = disk.load()?;
        match image.identity {
            Some(identity) => self.drive(disk, identity),
            None if self.founds_at_once() => {
                self.bootstrap(disk)?;
                Ok(Exit::Joined)
            }
            None => self.wait_for_cluster(disk, image.disk),
        }
    }

    fn founds_at_once(&self) -> bool {
        let Founding { memory, wait, .. } = &self.founding;
        self.initial_members.len() == 1 && memory.is_none() && wait.is_zero()
    }

    /// Whether `peer` is a control node by the configuration or by the memory.
    fn is_control_node(&self, peer: &NodeId) -> bool {
        let remembered = self.founding.memory.iter().flat_map(|facts| &facts.voters);
        self.initial_members.iter().chain(remembered).any(|(node, _)| node == peer)
    }

    /// Tells the endpoint the lineage of the state, unless the node remembers another, or a later state.
    fn announce(&self, driver: &Driver<RedbDisk>) -> Result<(), Fault> {
        let state = driver.state();
        // A member that waits for its first snapshot has none.
        if state.revision() == 0 {
            return Ok(());
        }
        let found = state.lineage();
        let remembered = self.founding.memory.as_ref().map(|facts| facts.lineage);
        if let Some(remembered) = remembered.filter(|remembered| *remembered != found) {
            return Err(StorageError::Foreign { found, remembered }.into());
        }
        // One of several voters may lag, and catches up from the others.
        if let Some(memory) =
            self.founding.memory.as_ref().filter(|facts| facts.is_only_voter(&self.me))
            && driver.last_index() < memory.revision
        {
            return Err(StorageError::Older {
                found: driver.last_index(),
                remembered: memory.revision,
            }
            .into());
        }
        self.endpoint.membership().set_lineage(found);
        Ok(())
    }

    fn bootstrap(&self, disk: RedbDisk) -> Result<(), Fault> {
        let cluster = ClusterId::random().map_err(|_| StorageError::Stopped("no randomness"))?;
        Driver::bootstrap_with(disk, cluster, &self.initial_members, |state| {
            if self.founding.skips_upgrade {
                state.preset([facts::upgraded(), facts::baseline(self.founding.baseline)]);
            }
        })?;
        tracing::info!(%cluster, initial_members = self.initial_members.len(), "cluster founded");
        Ok(())
    }

    /// Waits on an empty disk until the founders agree or a leader gives this node a raft id.
    fn wait_for_cluster(&self, disk: RedbDisk, name: u64) -> Result<Exit, Fault> {
        tracing::info!("no cluster yet; waiting for the other control nodes");
        self.metrics.empty.set(1);
        self.health.send_modify(|health| {
            (health.member, health.fault) = (None, None);
            health.is_empty = true;
        });
        let mut yields_until = Instant::now();
        while let Ok(call) = self.calls.recv() {
            let (peer, request, reply) = match call {
                Call::Request { peer, request, reply, .. } => (peer, request, reply),
                Call::Input(_) => continue,
                Call::Backup { reply } => {
                    let _ = reply.send(Err(Refusal::Unavailable(NO_CLUSTER.to_owned())));
                    continue;
                }
                Call::Bootstrap if Instant::now() < yields_until => continue,
                Call::Bootstrap => {
                    self.bootstrap(disk)?;
                    return Ok(Exit::Joined);
                }
                Call::Stop => return Ok(Exit::Stopped),
            };
            let response = match request {
                Request::Probe => {
                    if peer < self.me && self.is_control_node(&peer) {
                        yields_until = Instant::now() + YIELD_FOR;
                    }
                    Ok(Response::Probe(DiskContent::Empty { disk: name }))
                }
                Request::Adopt { cluster, raft_id, disk: meant } => {
                    if meant != name {
                        Err(Refusal::Conflict("the raft id belongs to another disk".to_owned()))
                    } else if !self.is_control_node(&peer) {
                        Err(Refusal::WrongNode { peer, claimed: self.me.clone() })
                    } else {
                        Driver::adopt(disk, Identity { cluster, raft_id })?;
                        tracing::info!(%cluster, raft_id, "joined a cluster");
                        let _ = reply.send(Ok(Response::Done));
                        return Ok(Exit::Joined);
                    }
                }
                _ => Err(Refusal::Unavailable(NO_CLUSTER.to_owned())),
            };
            let _ = reply.send(response);
        }
        Ok(Exit::Stopped)
    }

    /// Waits for something to happen until `until`, and takes what has. False if told to stop.
    fn collect_inputs(
        &self,
        driver: &Driver<RedbDisk>,
        identity: Identity,
        pending: &mut PendingRequests,
        until: Instant,
        inputs: &mut Vec<Input>,
    ) -> bool {
        let mut timeout = until.saturating_duration_since(Instant::now());
        while inputs.len() < MAX_BATCH {
            match self.calls.recv_timeout(timeout) {
                Ok(Call::Request { id, peer, request, reply }) => {
                    inputs.extend(pending.take(identity, id, peer, request, reply));
                }
                Ok(Call::Input(input)) => inputs.push(input),
                Ok(Call::Backup { reply }) => {
                    let state = driver.state().encode();
                    let state = state
                        .map(|bytes| (driver.state().revision(), bytes))
                        .map_err(|error| Refusal::Unavailable(error.to_string()));
                    // The receiver may have stopped waiting.
                    let _ = reply.send(state);
                }
                Ok(Call::Bootstrap) => {}
                Ok(Call::Stop) | Err(RecvTimeoutError::Disconnected) => return false,
                Err(RecvTimeoutError::Timeout) => return true,
            }
            timeout = Duration::ZERO;
        }
        true
    }

    /// Runs a member until it is told to stop or faults.
    fn drive(&self, disk: RedbDisk, identity: Identity) -> Result<Exit, Fault> {
        let Identity { cluster, raft_id } = identity;
        let mut driver = Driver::start(self.me.clone(), disk, rand::random())?;
        driver.set_relay_edges(self.hub_edges);
        self.announce(&driver)?;
        self.endpoint.set_cluster(cluster);
        self.metrics.empty.set(0);
        self.transport.set_identity(identity);
        self.health.send_modify(|health| {
            health.member = Some((cluster, raft_id));
            (health.is_empty, health.fault) = (false, None);
        });
        tracing::info!(%cluster, raft_id, revision = driver.state().revision(), "member started");
        let start = Instant::now();
        let mut pending = PendingRequests::default();
        let mut stats = Stats::default();
        let mut next_tick = start;
        let mut slow_steps: VecDeque<Instant> = VecDeque::new();
        loop {
            let mut inputs = Vec::new();
            if slow_steps.len() >= MAX_SLOW_STEPS {
                slow_steps.clear();
                inputs.push(Input::SlowDisk);
            }
            if !self.collect_inputs(&driver, identity, &mut pending, next_tick, &mut inputs) {
                return Ok(Exit::Stopped);
            }
            let at = Instant::now();
            if at >= next_tick {
                next_tick = at + Driver::<RedbDisk>::TICK;
            }
            let out = driver.step(Now { mono: at - start, unix_ms: unix_ms() }, inputs)?;
            if at.elapsed() > SLOW_STEP {
                slow_steps.push_back(at);
                slow_steps.retain(|at| at.elapsed() < SLOW_WINDOW);
            }
            if let Some(published) = out.published {
                self.view.update(published);
            }
            self.transport.send(out.messages, driver.state());
            for (token, response) in out.replies {
                pending.respond(token, response, &self.metrics);
            }
            for peer_request in out.peer_requests {
                // One that does not fit is sent again by the driver.
                let _ = self.peer_requests.try_send(peer_request);
            }
            let leadership = driver.leadership();
            self.health.send_if_modified(|health| {
                let changed = health.leadership != *leadership;
                if changed {
                    health.leadership = leadership.clone();
                }
                changed
            });
            let now = driver.stats();
            self.metrics.update(&now, &stats, self.view.watchers());
            stats = now;
        }
    }
}

/// Requests that wait for answers.
#[derive(Default)]
struct PendingRequests {
    next: Token,
    waiting: HashMap<Token, oneshot::Sender<Result<Response, Refusal>>>,
}

impl PendingRequests {
    /// Turns a request into an input, or answers it if it is about the disk.
    fn take(
        &mut self,
        identity: Identity,
        id: Option<crate::driver::RequestId>,
        peer: NodeId,
        request: Request,
        reply: oneshot::Sender<Result<Response, Refusal>>,
    ) -> Option<Input> {
        let Identity { cluster, raft_id } = identity;
        let response = match request {
            Request::Probe => Response::Probe(DiskContent::Member { cluster, raft_id }),
            Request::Adopt { cluster: other, raft_id: given, .. } => {
                if (other, given) == (cluster, raft_id) {
                    Response::Done
                } else {
                    let refusal = Refusal::Conflict(format!("member {raft_id} of {cluster}"));
                    let _ = reply.send(Err(refusal));
                    return None;
                }
            }
            request => {
                self.next += 1;
                self.waiting.insert(self.next, reply);
                return Some(Input::Request { token: self.next, id, peer, request });
            }
        };
        let _ = reply.send(Ok(response));
        None
    }

    fn respond(&mut self, token: Token, response: Result<Response, Refusal>, metrics: &Metrics) {
        if let Err(refusal) = &response {
            metrics.requests_refused.with_label_values(&[crate::metrics::reason(refusal)]).inc();
        }
        if let Some(reply) = self.waiting.remove(&token) {
            // The receiver may have stopped waiting.
            let _ = reply.send(response);
        }
    }
}

pub(crate) fn panic_text(panic: &(dyn std::any::Any + Send)) -> String {
    let text = panic.downcast_ref::<String>().cloned();
    text.or_else(|| panic.downcast_ref::<&str>().map(|text| (*text).to_owned()))
        .unwrap_or_else(|| "without a message".to_owned())
}
