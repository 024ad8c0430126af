//! The watch by which this node learns the cluster's state: nodes, denials, sources, facts and its watched rooms.
//!
//! In: events of one control node, in its process or over a watch stream. Out: the latest of each, by revision, so
//! that nothing goes back. A stream that is lost, or [lags](super::lag) behind another control node, is opened at the
//! next one and begins with everything anew, so nothing is missed.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use base::Backoff;
use tokio::time::{Instant, sleep};
use wire::control::{
    Denial, DenialTarget, MAX_RESPONSE_BYTES, NodeInfo, NodeState, Roles, WATCH_PROGRESS_MS,
    WatchEvent,
};
use wire::version::V0_3;
use wire::{NodeId, RoomId, StreamKind};

use super::lag::Lag;
use super::link::{Recipient, Target, jittered};
use super::rooms::Relays;
use super::{Shared, compat, facts};
use crate::view::Watcher;

/// Pauses after a lost watch, before jitter.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(1));
/// A watch that says nothing for this long is dead: it says how far it has come twice a second.
const SILENCE: Duration = Duration::from_secs(2);
/// The same for a node that is suspected of having failed.
const SUSPECT_SILENCE: Duration = Duration::from_millis(700);

/// The nodes of the cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct NodeTable {
    /// The log index up to which it is known; 0 before the first answer of a control node.
    pub revision: u64,
    /// The rows, by node.
    pub nodes: BTreeMap<NodeId, NodeInfo>,
}

impl NodeTable {
    /// The row of a node.
    #[must_use]
    pub fn get(&self, node: &NodeId) -> Option<&NodeInfo> {
        self.nodes.get(node)
    }

    /// The nodes that placement counts on.
    pub fn up(&self) -> impl Iterator<Item = &NodeInfo> + '_ {
        self.nodes.values().filter(|node| node.state == NodeState::Up)
    }
}

/// Keeps a watch for as long as the client lives.
pub(super) async fn run(shared: Arc<Shared>) {
    let mut backoff = BACKOFF;
    loop {
        let target = shared.link.target(Recipient::Any);
        let mut session = Session::new(&shared);
        let ended = match shared.link.local(&target.0) {
            Some(core) => session.follow_local(core.view.watch()).await,
            None => session.follow_remote(&target).await,
        };
        if session.has_synced {
            backoff.reset();
        }
        tracing::debug!(node = %target.0, error = %ended, "watch lost");
        shared.link.note_failure(&target, String::new());
        sleep(jittered(backoff.next_pause())).await;
    }
}

/// Keeps the metric of the state's age up to date for as long as the client lives.
pub(super) async fn export_age(shared: Arc<Shared>) {
    loop {
        shared.link.metrics.state_age.set(shared.state_age().as_secs_f64());
        sleep(Duration::from_millis(WATCH_PROGRESS_MS)).await;
    }
}

/// One watch stream, from its opening to its end.
struct Session<'a> {
    shared: &'a Shared,
    subscribed: HashSet<RoomId>,
    /// The node table and the denials while a resync is under way.
    incoming: Option<(NodeTable, Vec<(DenialTarget, Denial)>)>,
    /// The removed nodes of that resync.
    removed: HashSet<NodeId>,
    has_synced: bool,
    /// Whether the control node is of an older release.
    is_older: bool,
    lag: Lag,
}

/// Ends of a watch.
#[derive(Debug, thiserror::Error)]
enum WatchError {
    #[error(transparent)]
    Link(#[from] wire::Error),
    #[error("no events within the time limit")]
    Silent,
    #[error("the control node lags behind the leader")]
    Lagging,
    #[error("the control node does not respond to requests")]
    Unresponsive,
}

impl<'a> Session<'a> {
    fn new(shared: &'a Shared) -> Self {
        shared.rooms.touch_all();
        Self {
            shared,
            subscribed: HashSet::new(),
            incoming: None,
            removed: HashSet::new(),
            has_synced: false,
            is_older: false,
            lag: Lag::default(),
        }
    }

    async fn follow_local(&mut self, mut watcher: Watcher) -> WatchError {
        while !self.is_lagging() {
            let events = tokio::select! {
                () = self.shared.rooms.wake.notified() => {
                    let requests = self.shared.rooms.changes(&mut self.subscribed);
                    requests.into_iter().filter_map(|request| watcher.request(request)).collect()
                }
                events = watcher.next() => events,
            };
            events.into_iter().for_each(|event| self.take(event));
        }
        WatchError::Lagging
    }

    async fn follow_remote(&mut self, target: &Target) -> WatchError {
        let shared = self.shared;
        let opened = async {
            let peer = shared.link.links().get(&target.0, target.1).await?;
            Ok::<_, wire::Error>((peer.version(), peer.open_bi(StreamKind::Watch).await?))
        };
        let (version, (mut sender, mut receiver)) = match opened.await {
            Ok(opened) => opened,
            Err(error) => return error.into(),
        };
        self.is_older = version < V0_3;
        let mut polling = std::pin::pin!(compat::poll_sources(shared, target, version));
        let mut suspected = self.shared.suspected.subscribe();
        let mut unresponsive = self.shared.unresponsive.subscribe();
        let (mut heard, mut limit) = (Instant::now(), SILENCE);
        while !self.is_lagging() && !self.lag.is_stalled(self.allowance()) {
            let left = limit.saturating_sub(heard.elapsed());
            tokio::select! {
                never = &mut polling => match never {},
                Ok(()) = suspected.changed() => {
                    if suspected.borrow().as_ref() == Some(&target.0) {
                        limit = SUSPECT_SILENCE;
                    }
                }
                // One that only sends keeps reporting, but learns of no failover.
                Ok(()) = unresponsive.changed() => {
                    if unresponsive.borrow().as_ref() == Some(&target.0) {
                        return WatchError::Unresponsive;
                    }
                }
                () = self.shared.rooms.wake.notified() => {
                    for request in shared.rooms.changes(&mut self.subscribed) {
                        let request =
                            if self.is_older { compat::without_records(request) } else { request };
                        if let Err(error) = sender.write_message(&request).await {
                            return error.into();
                        }
                    }
                }
                event = receiver.read_response::<WatchEvent>(MAX_RESPONSE_BYTES, left) => {
                    match event {
                        Ok(event) => {
                            (heard, limit) = (Instant::now(), SILENCE);
                            self.shared.note_contact();
                            self.take(event);
                        }
                        Err(wire::Error::TimedOut { .. }) => return WatchError::Silent,
                        Err(error) => return error.into(),
                    }
                }
            }
        }
        WatchError::Lagging
    }

    /// Whether the control node has long been behind what the leader said it had applied.
    fn is_lagging(&self) -> bool {
        self.lag.is_lagging(Instant::now(), self.allowance())
    }

    fn allowance(&self) -> Duration {
        self.shared.link.patience(Duration::ZERO)
    }

    /// The watch has come as far as `revision`.
    fn note_progress(&mut self, revision: u64) {
        let leader = self.shared.leader_revision.load(Ordering::Relaxed);
        self.lag.note(revision, leader, Instant::now());
        self.shared.currency.lock().note_watch(revision);
    }

    fn take(&mut self, event: WatchEvent) {
        match event {
            WatchEvent::Resync { revision } => {
                let table = NodeTable { revision, nodes: BTreeMap::new() };
                self.incoming = Some((table, Vec::new()));
                self.removed.clear();
            }
            WatchEvent::Node { revision, node } => {
                self.change_node(revision, node.spec.id.clone(), Some(node), false);
            }
            WatchEvent::NodeGone { revision, id } => self.change_node(revision, id, None, false),
            WatchEvent::NodeRemoved { revision, id } => self.change_node(revision, id, None, true),
            WatchEvent::Room { room, location } => {
                self.take(WatchEvent::Relays { room, location, relays: Relays::new() });
            }
            WatchEvent::Relays { room, location, relays } => {
                if self.is_older {
                    self.shared.rooms.note_records(&room, location.revision, None);
                }
                self.shared.rooms.note(&room, location, relays);
            }
            WatchEvent::Records { revision, room, records } => {
                self.shared.rooms.note_records(&room, revision, Some(records));
            }
            WatchEvent::Sources { revision, rooms } => self.shared.note_sources(revision, rooms),
            WatchEvent::Facts { revision, sheet } => {
                facts::note_watched(self.shared, revision, sheet);
            }
            WatchEvent::Synced { revision } => {
                self.has_synced = true;
                self.note_progress(revision);
                if let Some((table, denylist)) = self.incoming.take() {
                    self.shared.denylist.replace(revision, denylist);
                    self.replace_table(table, revision);
                }
                // A control node without state reports revision 0 and no denials.
                if revision > 0 {
                    self.shared.denylist.mark_known();
                }
            }
            WatchEvent::Denial { revision, on, denial } => match (&mut self.incoming, denial) {
                (Some((_, denylist)), Some(denial)) => denylist.push((on, denial)),
                (Some(_), None) => {}
                (None, denial) => self.shared.denylist.set(revision, on, denial),
            },
            WatchEvent::Refused { room } => {
                tracing::warn!(%room, "room subscription rejected: the control node is at its limit");
            }
        }
    }

    /// Takes the result of a resync, unless its rows are older than the known ones.
    fn replace_table(&mut self, table: NodeTable, revision: u64) {
        if table.revision < self.shared.nodes.borrow().revision {
            return;
        }
        self.shared.nodes.send_replace(Arc::new(NodeTable { revision, ..table }));
        self.shared.link.note_table(&self.shared.nodes.borrow());
        if !self.is_older {
            let endpoint = self.shared.link.links().endpoint();
            endpoint.change_removed(|removed| *removed = std::mem::take(&mut self.removed));
        }
    }

    fn change_node(&mut self, revision: u64, id: NodeId, row: Option<NodeInfo>, is_removed: bool) {
        let has_control_role = |row: &NodeInfo| row.spec.roles.has(Roles::CONTROL);
        let is_control =
            row.iter().chain(self.shared.nodes.borrow().get(&id)).any(has_control_role);
        let apply = |table: &mut NodeTable| {
            table.revision = table.revision.max(revision);
            table.nodes.remove(&id);
            table.nodes.extend(row.map(|row| (id.clone(), row)));
        };
        let mark = |removed: &mut HashSet<NodeId>| {
            removed.remove(&id);
            removed.extend(is_removed.then(|| id.clone()));
        };
        if let Some((table, _)) = &mut self.incoming {
            apply(table);
            mark(&mut self.removed);
        } else if revision >= self.shared.nodes.borrow().revision {
            self.shared.nodes.send_modify(|known| apply(Arc::make_mut(known)));
            if is_control {
                self.shared.link.note_table(&self.shared.nodes.borrow());
            }
            let endpoint = self.shared.link.links().endpoint();
            if endpoint.roster().is_removed(&id) != is_removed {
                endpoint.change_removed(mark);
            }
        }
    }
}
