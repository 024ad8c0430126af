//! A simulated control node: a process with a driver, a disk, a clock of its own, and watchers.
//!
//! In: what arrives at it. Out: what its driver says, when the disk has had its time. It does what
//! the runtime does on its thread, without the thread.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use wire::NodeId;
use wire::control::{Disk as DiskContent, Refusal, Request, Response};

use super::disk::{CRASH, SimDisk};
use super::net::Index;
use crate::driver::{Compaction, Driver, Input, Now, Outputs, Token};
use crate::raft::ready::Fault;
use crate::relays::{RelayScheduler, Timing};
use crate::state::Conf;
use crate::storage::{Identity, StorageError};
use crate::view::{View, Watcher};

/// Often, and with few entries kept, so that a member that lags needs a snapshot.
const COMPACTION: Compaction = Compaction { after_bytes: 1024, kept_entries: 6 };
/// Number of edges of a region that receive a room before it gets a relay there.
pub(super) const RELAY_EDGES: u32 = 3;
/// Shorter than in production, so that relays are assigned and removed within a run.
const RELAY_TIMING: Timing = Timing {
    check_interval: Duration::from_millis(250),
    assign_after: Duration::from_millis(300),
    remove_after: Duration::from_millis(1200),
};
/// Most inputs taken in one step.
const MAX_BATCH: usize = 64;

/// A control node.
pub(super) struct ControlNode {
    pub(super) id: NodeId,
    pub(super) disk: SimDisk,
    pub(super) driver: Option<Driver<SimDisk>>,
    /// Goes up with each start, so that what was meant for an earlier life is known.
    pub(super) starts: u64,
    pub(super) is_up: bool,
    /// The disk failed while the node took a raft id, which ends its process.
    pub(super) has_failed_adoption: bool,
    pub(super) paused_until: Duration,
    pub(super) busy_until: Duration,
    /// Duration of a durable write.
    pub(super) write_time: Duration,
    pub(super) view: Arc<View>,
    pub(super) watchers: BTreeMap<u64, Watcher>,
    inbox: Vec<Input>,
    next_token: Token,
    pending: BTreeMap<Token, (Index, u64)>,
    /// The last revision told to the checker and the view.
    pub(super) revision: u64,
    pub(super) conf: Conf,
}

/// Results of a wake-up of a control node.
pub(super) enum StepResult {
    /// Nothing runs there, or it sleeps.
    Idle,
    /// The driver stepped.
    Stepped(Box<Outputs>),
    /// The process died within a write.
    Crashed,
    /// The driver gave up and wants to be started again.
    Faulted,
}

impl ControlNode {
    pub(super) fn new(id: NodeId, disk_name: u64) -> Self {
        Self {
            id,
            disk: SimDisk::new(disk_name),
            driver: None,
            starts: 0,
            is_up: true,
            has_failed_adoption: false,
            paused_until: Duration::ZERO,
            busy_until: Duration::ZERO,
            write_time: Duration::from_micros(300),
            view: Arc::new(View::default()),
            watchers: BTreeMap::new(),
            inbox: Vec::new(),
            next_token: 0,
            pending: BTreeMap::new(),
            revision: 0,
            conf: Conf::default(),
        }
    }

    /// Starts the process, or the driver in it.
    pub(super) fn start(&mut self, seed: u64) -> Result<(), Fault> {
        self.is_up = true;
        self.starts += 1;
        self.inbox.clear();
        self.pending.clear();
        self.revision = 0;
        self.driver = None;
        if !self.disk.is_empty() {
            let mut driver = Driver::start(self.id.clone(), self.disk.clone(), seed)?;
            driver.set_compaction(COMPACTION);
            driver.set_relay_scheduler(RelayScheduler::with_timing(RELAY_EDGES, RELAY_TIMING));
            self.driver = Some(driver);
        }
        Ok(())
    }

    /// Ends the process.
    pub(super) fn stop(&mut self) {
        self.is_up = false;
        self.starts += 1;
        self.driver = None;
        self.inbox.clear();
        self.pending.clear();
        self.watchers.clear();
        // The memory of a process that is gone is gone, too.
        self.view = Arc::new(View::default());
    }

    pub(super) fn put(&mut self, input: Input) {
        self.inbox.push(input);
    }

    /// Takes a request, and answers it at once if it is not for the driver.
    pub(super) fn request(
        &mut self,
        from: Index,
        peer: NodeId,
        op: u64,
        request: Request,
    ) -> Option<Result<Response, Refusal>> {
        let member = self.driver.as_ref().map(|driver| driver.state().cluster());
        match (request, member) {
            (Request::Locate { room }, _) => Some(Ok(Response::Location(self.view.locate(&room)))),
            (Request::Probe, None) if self.disk.is_empty() => {
                Some(Ok(Response::Probe(DiskContent::Empty { disk: self.disk.name() })))
            }
            (Request::Probe, Some(cluster)) => {
                let raft_id = self.driver.as_ref().map_or(0, Driver::raft_id);
                Some(Ok(Response::Probe(DiskContent::Member { cluster, raft_id })))
            }
            (Request::Adopt { cluster, raft_id, disk }, None) if self.disk.is_empty() => {
                if disk != self.disk.name() {
                    return Some(Err(Refusal::Conflict("another disk".to_owned())));
                }
                let identity = Identity { cluster, raft_id };
                match Driver::adopt(self.disk.clone(), identity) {
                    Ok(()) => Some(Ok(Response::Done)),
                    Err(_) => {
                        self.has_failed_adoption = true;
                        None
                    }
                }
            }
            (Request::Adopt { cluster, raft_id, .. }, Some(own)) => {
                let same = own == cluster
                    && self.driver.as_ref().is_some_and(|driver| driver.raft_id() == raft_id);
                let refusal = || Err(Refusal::Conflict("a member already".to_owned()));
                Some(if same { Ok(Response::Done) } else { refusal() })
            }
            (_, None) => Some(Err(Refusal::Unavailable("no cluster".to_owned()))),
            (request, Some(_)) => {
                self.next_token += 1;
                self.pending.insert(self.next_token, (from, op));
                self.inbox.push(Input::Request { id: None, token: self.next_token, peer, request });
                None
            }
        }
    }

    /// The sender of the request with this token.
    pub(super) fn client_of(&mut self, token: Token) -> Option<(Index, u64)> {
        self.pending.remove(&token)
    }

    /// Lets the driver take what has come.
    pub(super) fn step(&mut self, now: Now) -> StepResult {
        if !self.is_up || now.mono < self.paused_until || now.mono < self.busy_until {
            return StepResult::Idle;
        }
        let Some(driver) = &mut self.driver else { return StepResult::Idle };
        let batch: Vec<Input> = self.inbox.drain(..self.inbox.len().min(MAX_BATCH)).collect();
        let writes = self.disk.writes();
        match driver.step(now, batch) {
            Ok(out) => {
                let written = self.disk.writes() - writes;
                self.busy_until = now.mono + self.write_time * u32::try_from(written).unwrap_or(1);
                StepResult::Stepped(Box::new(out))
            }
            Err(Fault::Storage(StorageError::Stopped(CRASH))) => StepResult::Crashed,
            Err(_) => {
                self.driver = None;
                self.inbox.clear();
                self.pending.clear();
                StepResult::Faulted
            }
        }
    }

    /// Whether something waits for the driver.
    pub(super) fn has_inputs(&self) -> bool {
        !self.inbox.is_empty()
    }
}
