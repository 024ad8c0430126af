//! One member of the control plane: Raft, the state machine and the leader's soft state, as one
//! loop without sockets, tasks or clocks.
//!
//! In: [`Input`]s and the time. Out: [`Outputs`] — messages to peers, answers, what changed. The
//! disk is behind a trait, so that a simulation brings its own. [`Driver::step`] takes all inputs
//! that wait, then handles what Raft has ready: everything proposed in one step shares one write to
//! disk. A driver that returned a [`Fault`] is dropped and started again from its disk.
//!
//! Does not answer what needs no leader: locating and watching read the published view.

mod facts;
pub(crate) mod findings;
mod io;
mod leader_transfer;
mod members;
mod pending;
mod receipts;
mod replica;
mod requests;
#[cfg(test)]
mod tests;
mod time;

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

use wire::control::{ClusterStatus, NodeState, Refusal};
use wire::{NodeId, RoomId};

use crate::clocks::Clocks;
use crate::command::{CLOCK_START_UNIX_S, Command, Stamped};
use crate::identities::Identities;
use crate::injected_bugs::{Bug, is_injected};
use crate::leases::Leases;
use crate::ledger_writes::LedgerWrites;
use crate::raft::ready::{Fault, on_ready};
use crate::raft::{Node, TICK_MS};
use crate::relays::{RelayScheduler, relays_of};
use crate::reusable_tokens::Redemptions;
use crate::scheduler::{Scheduler, Subject};
use crate::state::{Changes, State};
use crate::storage::{Batch, Disk, Identity, Log, StorageError};

use facts::FactKeeper;
pub use io::Leadership;
pub(crate) use io::{Input, Now, Outputs, PeerRequest, Published, Stats, Token};
use leader_transfer::LeaderTransfer;
use members::Members;
use pending::{Deferred, Proposals, Proposer, Reads};
pub(crate) use receipts::RequestId;
use replica::Replica;
use time::TimeKeeper;

/// Content of a disk that begins with `state`, whose only voter is `raft_id`, in `term`.
pub(crate) fn bootstrap_batch(state: &State, raft_id: u64, term: u64) -> Result<Batch, Fault> {
    let index = state.revision();
    let mut snapshot = crate::raft::snapshot(state.encode()?, index, term);
    snapshot.mut_metadata().mut_conf_state().set_voters(vec![raft_id]);
    Ok(Batch {
        identity: Some(Identity { cluster: state.cluster(), raft_id }),
        hard_state: Some(crate::raft::hard_state(term, 0, index)),
        base: Some((index, term)),
        clear: true,
        snapshot: Some(snapshot),
        sync: true,
        ..Batch::default()
    })
}

/// Conditions of compaction.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Compaction {
    /// Entry bytes after the last snapshot that make the next one due, unless the state is larger:
    /// then as many as the state has, so that snapshots cost at most as much as the log.
    pub(crate) after_bytes: u64,
    /// Entries kept before a snapshot, for followers that lag a little.
    pub(crate) kept_entries: u64,
}

impl Default for Compaction {
    fn default() -> Self {
        Self { after_bytes: 2 * 1024 * 1024, kept_entries: 2048 }
    }
}

/// A driver that was not stepped for this long was asleep, and knows nothing of the other nodes.
const ASLEEP_AFTER: Duration = Duration::from_millis(500);
/// Interval of the scheduler.
const SCHEDULE_EVERY: Duration = Duration::from_millis(100);

/// A member.
pub(crate) struct Driver<D: Disk> {
    me: NodeId,
    node: Node<D>,
    replica: Replica,
    leases: Leases,
    clocks: Clocks,
    ledger_writes: LedgerWrites,
    identities: Identities,
    redemptions: Redemptions,
    /// Time of the last message of each member, and the start of this leadership.
    contacts: BTreeMap<u64, Duration>,
    led_since: Duration,
    /// Raft id of the last other leader, and the time of its last message.
    followed: Option<(u64, Duration)>,
    facts: FactKeeper,
    time: TimeKeeper,
    scheduler: Scheduler,
    members: Members,
    proposals: Proposals,
    reads: Reads,
    deferred: Deferred,
    leader_transfer: LeaderTransfer,
    leadership: Leadership,
    last_step: Option<Duration>,
    next_tick: Duration,
    next_schedule: Duration,
    /// The leader's clock: what the state had seen when it took over, and when that was.
    clock: (u64, Duration),
    compaction: Compaction,
    snapshot_bytes: u64,
    /// [`State::removal_version`] as of the last publication.
    published_removals: [u64; 3],
    stats: Stats,
}

impl<D: Disk> Driver<D> {
    /// Writes a first state to an empty disk: the first member of a new cluster.
    ///
    /// # Errors
    /// [`Fault`] if the disk is not empty or fails.
    #[cfg(any(test, feature = "sim"))]
    pub(crate) fn bootstrap(
        disk: D,
        cluster: wire::ClusterId,
        initial_members: &[(NodeId, SocketAddr)],
    ) -> Result<(), Fault> {
        Self::bootstrap_with(disk, cluster, initial_members, |_| {})
    }

    /// As [`Self::bootstrap`], with the first state as `prepare` leaves it.
    ///
    /// # Errors
    /// As [`Self::bootstrap`].
    pub(crate) fn bootstrap_with(
        disk: D,
        cluster: wire::ClusterId,
        initial_members: &[(NodeId, SocketAddr)],
        prepare: impl FnOnce(&mut State),
    ) -> Result<(), Fault> {
        let mut log = Log::open(disk)?;
        if log.image().identity.is_some() {
            return Err(StorageError::Damaged { what: "emptiness" }.into());
        }
        let mut state = State::bootstrap(cluster, initial_members, log.image().disk);
        prepare(&mut state);
        Ok(log.write(bootstrap_batch(&state, 1, 1)?)?)
    }

    /// Binds an empty disk to a raft id: a member that waits for its first snapshot.
    ///
    /// # Errors
    /// [`Fault`] if the disk is not empty or fails.
    pub(crate) fn adopt(disk: D, identity: Identity) -> Result<(), Fault> {
        let mut log = Log::open(disk)?;
        match log.image().identity {
            Some(taken) if taken == identity => Ok(()),
            Some(_) => Err(StorageError::Damaged { what: "emptiness" }.into()),
            None => {
                let identity = Some(identity);
                Ok(log.write(Batch { identity, sync: true, ..Batch::default() })?)
            }
        }
    }

    /// Starts from what the disk holds, which must be a member's. `seed` decides the election timeouts and must
    /// differ between members and starts, except in a replay.
    ///
    /// # Errors
    /// [`Fault`] if the disk fails, makes no sense or belongs to no member.
    pub(crate) fn start(me: NodeId, disk: D, seed: u64) -> Result<Self, Fault> {
        let log = Log::open(disk)?;
        let identity = log.image().identity.ok_or(StorageError::Damaged { what: "identity" })?;
        let snapshot = &log.image().snapshot;
        let state = if snapshot.is_empty() {
            State::blank(identity.cluster)
        } else {
            State::decode(snapshot.get_data())?
        };
        let snapshot_bytes = snapshot.get_data().len() as u64;
        let mut node = Node::start(log, identity.raft_id, seed)?;
        if let Some(member) = state.members().get(&identity.raft_id)
            && member.node != me
        {
            let owner = member.node.clone();
            return Err(StorageError::Owner { owner, me }.into());
        }
        let conf = state.conf();
        if conf.voters.len() == 1 && conf.voters.contains(&identity.raft_id) {
            // The only voter has no reason to wait for a timeout.
            node.campaign();
        }
        let changes = Changes { all: true, ..Changes::default() };
        Ok(Self {
            me,
            node,
            replica: Replica {
                is_restarted: state.revision() > 1,
                state,
                changes,
                ..Replica::default_for(identity)
            },
            leases: Leases::default(),
            clocks: Clocks::default(),
            ledger_writes: LedgerWrites::default(),
            followed: None,
            facts: FactKeeper::default(),
            time: TimeKeeper::default(),
            scheduler: Scheduler::default(),
            members: Members::default(),
            proposals: Proposals::new(seed),
            reads: Reads::default(),
            deferred: Deferred::default(),
            leader_transfer: LeaderTransfer::default(),
            leadership: Leadership::default(),
            last_step: None,
            next_tick: Duration::ZERO,
            next_schedule: Duration::ZERO,
            clock: (0, Duration::ZERO),
            compaction: Compaction::default(),
            snapshot_bytes,
            published_removals: [0; 3],
            identities: Identities::default(),
            redemptions: Redemptions::default(),
            contacts: BTreeMap::new(),
            led_since: Duration::ZERO,
            stats: Stats::default(),
        })
    }

    /// Takes all inputs that wait, lets a tick pass if one is due, and handles what follows. Call at least once in
    /// [`Driver::TICK`], with inputs or without.
    ///
    /// # Errors
    /// [`Fault`]: the driver must be dropped. Requests that wait get no answer.
    pub(crate) fn step(
        &mut self,
        now: Now,
        inputs: impl IntoIterator<Item = Input>,
    ) -> Result<Outputs, Fault> {
        let mut out = Outputs::default();
        self.notice_sleep(now);
        for input in inputs {
            self.take(now, input, &mut out);
        }
        if now.mono >= self.next_tick {
            self.next_tick = now.mono + Self::TICK;
            self.node.tick();
            self.expire(now, &mut out);
            self.advance_transfer(now, &mut out);
        }
        loop {
            self.follow_leadership(now, &mut out);
            self.reads.issue(&mut self.node);
            let was_ready = on_ready(&mut self.node, &mut self.replica, &mut out.messages)?;
            self.answer_applied(&mut out);
            self.answer_reads(now, &mut out);
            self.retry_deferred(now, &mut out);
            if !was_ready && self.schedule(now, &mut out) == 0 {
                break;
            }
        }
        self.compact()?;
        self.publish(&mut out);
        Ok(out)
    }

    /// Interval of calls of [`Driver::step`].
    pub(crate) const TICK: Duration = Duration::from_millis(TICK_MS);

    /// The current leader.
    pub(crate) const fn leadership(&self) -> &Leadership {
        &self.leadership
    }

    /// The replicated state, as far as this member has applied it.
    pub(crate) const fn state(&self) -> &State {
        &self.replica.state
    }

    /// The index of the last entry of the log.
    pub(crate) fn last_index(&self) -> u64 {
        self.node.last_index()
    }

    /// Names relays for rooms with `edges` subscribers or more in a region; 0 is never.
    pub(crate) fn set_relay_edges(&mut self, edges: u32) {
        self.scheduler.relays = RelayScheduler::new(edges);
    }

    /// Compacts the log at other times than usual.
    #[cfg(feature = "sim")]
    pub(crate) fn set_compaction(&mut self, compaction: Compaction) {
        self.compaction = compaction;
    }

    /// Names relays at another pace than usual.
    #[cfg(feature = "sim")]
    pub(crate) fn set_relay_scheduler(&mut self, relays: RelayScheduler) {
        self.scheduler.relays = relays;
    }

    /// This member's raft id.
    #[cfg(feature = "sim")]
    pub(crate) fn raft_id(&self) -> u64 {
        self.node.raft_id()
    }

    /// Figures for metrics.
    pub(crate) fn stats(&self) -> Stats {
        let log = self.node.log();
        Stats {
            term: self.node.term(),
            is_leader: self.node.is_leader(),
            voters: self.replica.state.conf().voters.len(),
            voters_reachable: self.node.voters_reachable(),
            duplicates: self.identities.duplicates(self.last_step.unwrap_or_default()).count(),
            committed: self.node.committed(),
            applied: self.replica.state.revision(),
            entries: log.last() + 1 - log.first(),
            ..self.stats
        }
    }

    /// The state of the control plane as this member sees it.
    pub(crate) fn status(&self) -> ClusterStatus {
        let now = self.last_step.unwrap_or_default();
        members::status(&self.replica.state, &self.node, &self.leases, now, &self.leadership)
    }

    fn take(&mut self, now: Now, input: Input, out: &mut Outputs) {
        match input {
            Input::Message(message) => {
                if self.replica.state.accepts_from(message.from) {
                    let from = message.from;
                    self.node.receive(*message);
                    self.heard(from, now);
                } else {
                    self.stats.refused_messages += 1;
                }
            }
            Input::Request { token, id, peer, request } => {
                if let Err(refusal) = self.request(now, token, id, &peer, request, out) {
                    out.replies.push((token, Err(refusal)));
                }
            }
            Input::Unreachable { raft_id } => self.node.unreachable(raft_id),
            Input::SnapshotSent { raft_id, arrived } => self.node.snapshot_sent(raft_id, arrived),
            Input::Allowances(allowances) => {
                let state = &self.replica.state;
                let voters = state.conf().voters.iter().filter_map(|id| state.members().get(id));
                let farthest = voters.filter_map(|voter| allowances.get(&voter.node)).max();
                self.node.set_allowance(farthest.copied().unwrap_or_default());
                self.leases.set_allowances(allowances);
            }
            Input::SlowDisk => {
                if self.node.is_leader()
                    && let Ok(successor) = self.successor(None)
                {
                    self.node.transfer_leader(successor);
                    tracing::warn!("slow disk; transferring leadership");
                }
            }
            Input::Probed { raft_id, disk } => self.probed(now, raft_id, disk, out),
            Input::Adopted { raft_id, taken } => self.adopted(now, raft_id, taken, out),
        }
    }

    /// Notes when a member was last heard, and the leader or the one before this node.
    fn heard(&mut self, from: u64, now: Now) {
        if self.replica.state.members().contains_key(&from) {
            self.contacts.insert(from, now.mono);
        }
        if self.node.leader() == Some(from)
            || self.followed.is_some_and(|(leader, _)| leader == from)
        {
            self.followed = Some((from, now.mono));
            self.leases.restore_grace();
        }
    }

    /// A step that comes late means this process was stopped or its disk hung, and heartbeats sent meanwhile may
    /// have been lost: they do not make a node dead.
    fn notice_sleep(&mut self, now: Now) {
        let asleep = self.last_step.is_some_and(|last| now.mono > last + ASLEEP_AFTER);
        if asleep {
            self.leases.grant_all(now.mono);
            self.followed = None;
        }
        self.last_step = Some(now.mono);
    }

    /// Takes note of elections won and lost. Answers given up here may still be committed; their
    /// senders retry, and the next leader knows the result by the id of the request.
    fn follow_leadership(&mut self, now: Now, out: &mut Outputs) {
        let leader =
            self.node.leader().and_then(|raft_id| self.replica.state.member_route(raft_id));
        let is_leader = self.node.is_leader();
        let seen = Leadership { term: self.node.term(), leader, is_leader };
        if seen == self.leadership {
            return;
        }
        let new_office =
            (seen.term, seen.is_leader) != (self.leadership.term, self.leadership.is_leader);
        if seen.is_leader && new_office {
            tracing::info!(term = seen.term, "elected leader of the control plane");
        }
        self.leadership = seen;
        self.settle_transfer(out);
        if !new_office {
            return;
        }
        let refusal = self.not_leader();
        let cancelled = self.proposals.cancel_all().into_iter().chain(self.reads.cancel_all());
        let cancelled = cancelled.chain(self.members.cancel_all());
        out.replies.extend(cancelled.map(|token| (token, Err(refusal.clone()))));
        self.scheduler.clear();
        self.leases.clear();
        self.clocks.clear();
        self.facts = FactKeeper::default();
        self.time = TimeKeeper::default();
        (self.identities, self.redemptions, self.contacts) = Default::default();
        self.led_since = now.mono;
        self.replica.receipts.uncommitted.clear();
        if is_leader {
            self.leases.grant_all(now.mono);
            if let Some((raft_id, heard)) = self.followed
                && let Some(leader) = self.replica.state.member_route(raft_id)
            {
                self.leases.shorten_grace(leader.0, heard, now.mono);
            }
            self.clock = (self.replica.state.clock_s(), now.mono);
        } else {
            let deferred = self.deferred.cancel_all();
            out.replies.extend(deferred.map(|token| (token, Err(refusal.clone()))));
        }
    }

    fn not_leader(&self) -> Refusal {
        let hint = self.leadership.leader.clone().filter(|_| !self.leadership.is_leader);
        Refusal::NotLeader { hint }
    }

    /// The time that goes into commands: never before any command, and going on while this member
    /// leads even if the wall clock stands still or jumps back.
    fn clock_s(&self, now: Now) -> u64 {
        let (at_s, since) = self.clock;
        let led = at_s.saturating_add(now.mono.saturating_sub(since).as_secs());
        now.unix_s().saturating_sub(CLOCK_START_UNIX_S).max(led).max(self.replica.state.clock_s())
    }

    fn propose(&mut self, now: Now, command: Command, waiting: Proposer) -> Result<(), Refusal> {
        self.propose_once(now, command, waiting, None)
    }

    /// Proposes a command whose result is kept for repetitions of the request `id`.
    fn propose_once(
        &mut self,
        now: Now,
        command: Command,
        waiting: Proposer,
        id: Option<RequestId>,
    ) -> Result<(), Refusal> {
        self.all_voters_know(&command)?;
        let time = self.time_of_day(now, &command);
        let stamped = Stamped { at_s: self.clock_s(now), command };
        let data = stamped.encode_at(time).map_err(|error| Refusal::Invalid(error.to_string()))?;
        if data.len() > crate::command::MAX_COMMAND_BYTES {
            return Err(Refusal::Invalid(format!(
                "a command of {} bytes is over the limit of {}",
                data.len(),
                crate::command::MAX_COMMAND_BYTES
            )));
        }
        let context = self.proposals.reserve()?;
        self.node.propose(receipts::encode_context(context, id), data).map_err(|_| {
            Refusal::Unavailable("the leader is not accepting proposals".to_owned())
        })?;
        if is_injected(Bug::AnswerBeforeCommit) {
            self.answer_early(context);
        }
        self.proposals.insert(context, waiting, now.mono);
        self.replica.receipts.uncommitted.extend(id.map(|id| (id, None)));
        self.stats.proposals += 1;
        Ok(())
    }

    /// Refuses what a member of an older build could not apply: it would stop at that entry.
    fn all_voters_know(&self, command: &Command) -> Result<(), Refusal> {
        let format = u16::from(command.format());
        if format == 1 {
            return Ok(());
        }
        let state = &self.replica.state;
        let rows = state.members().values().filter_map(|member| state.node(&member.node));
        match rows.into_iter().find(|row| row.spec.versions.log < format) {
            Some(row) => Err(Refusal::Conflict(format!(
                "control node {} runs an older release that does not support this; upgrade it first",
                row.spec.id
            ))),
            None => Ok(()),
        }
    }

    /// Answers a placement as if it were committed: [`Bug::AnswerBeforeCommit`].
    fn answer_early(&mut self, context: u128) {
        let mut guess = self.replica.state.clone();
        let index = self.node.last_index();
        let entry = self.node.log().image().entries.back().cloned();
        let data = self.node.unstable_data().or(entry.map(|entry| entry.data.to_vec()));
        if let Some(Ok(stamped)) = data.map(|data| Stamped::decode(&data))
            && matches!(stamped.command, Command::Place { .. })
            && index > guess.revision()
        {
            let result = guess.apply(index, stamped, &mut Changes::default());
            self.replica.outcomes.push((context, result));
        }
    }

    fn expire(&mut self, now: Now, out: &mut Outputs) {
        let expired =
            self.proposals.expire(now.mono).into_iter().flat_map(|waiting| match waiting {
                Proposer::Client(token) => Some(token),
                Proposer::Scheduler(subject) => {
                    self.scheduler.ended(&subject);
                    None
                }
            });
        let expired: Vec<Token> = expired.collect();
        let reads = self.reads.expire(now.mono);
        let deferred = self.deferred.expire(now.mono);
        for token in self.members.expire(now.mono) {
            let refusal = Refusal::Unavailable("the node to add is not responding".to_owned());
            out.replies.push((token, Err(refusal)));
        }
        for token in expired.into_iter().chain(reads).chain(deferred) {
            let refusal = Refusal::Unavailable("timed out waiting for a majority".to_owned());
            out.replies.push((token, Err(refusal)));
        }
    }

    fn answer_applied(&mut self, out: &mut Outputs) {
        for (context, result) in self.replica.outcomes.drain(..) {
            match self.proposals.remove(context) {
                Some(Proposer::Client(token)) => out.replies.push((token, result)),
                Some(Proposer::Scheduler(subject)) => {
                    if let Err(refusal) = result {
                        tracing::debug!(?subject, %refusal, "scheduled change rejected");
                    }
                    self.scheduler.ended(&subject);
                }
                None => {}
            }
        }
    }

    fn answer_reads(&mut self, now: Now, out: &mut Outputs) {
        let ready = self.replica.readable.drain(..);
        let done = self.reads.ready(ready, self.replica.state.revision());
        for (token, request) in done {
            match self.read(now, token, request) {
                Ok(Some(response)) => out.replies.push((token, Ok(response))),
                Ok(None) => {}
                Err(refusal) => out.replies.push((token, Err(refusal))),
            }
        }
    }

    fn retry_deferred(&mut self, now: Now, out: &mut Outputs) {
        if self.is_settled() {
            for (token, id, peer, request) in self.deferred.take() {
                if let Err(refusal) = self.request(now, token, id, &peer, request, out) {
                    out.replies.push((token, Err(refusal)));
                }
            }
        }
    }

    /// Whether this member leads and has applied all that was committed before its term.
    fn is_settled(&self) -> bool {
        self.node.is_settled_leader() && self.replica.state.revision() == self.node.committed()
    }

    /// Proposes what the scheduler finds due. Returns how much that was.
    fn schedule(&mut self, now: Now, out: &mut Outputs) -> usize {
        if now.mono < self.next_schedule || !self.is_settled() {
            return 0;
        }
        self.next_schedule = now.mono + SCHEDULE_EVERY;
        let state = &self.replica.state;
        self.leases.retain(|node| state.node(node).is_some());
        self.clocks.retain(|node| self.leases.has_heartbeat(node, now.mono));
        let due = match self.hears_majority(now) {
            true => self.scheduler.due(now.mono, state, &self.leases),
            false => Vec::new(),
        };
        let count = due.len();
        for (subject, command) in due {
            self.propose_scheduled(now, subject, command);
        }
        count + self.advance_members(now, out) + self.reconcile_settings(now) + self.keep_time(now)
    }

    fn propose_scheduled(&mut self, now: Now, subject: Subject, command: Command) {
        let down = match &command {
            Command::SetState { node, state: NodeState::Down, .. } => Some(node.clone()),
            _ => None,
        };
        if let Err(refusal) = self.propose(now, command, Proposer::Scheduler(subject.clone())) {
            tracing::debug!(?subject, %refusal, "scheduled change postponed");
            self.scheduler.ended(&subject);
        } else if let Some(node) = down {
            let allowance = self.leases.allowance(&node);
            tracing::info!(%node, ?allowance, "node's lease has expired");
        }
    }

    fn compact(&mut self) -> Result<(), Fault> {
        let applied = self.replica.state.revision();
        let log = self.node.log();
        let is_due = log.tail_bytes() >= self.compaction.after_bytes.max(self.snapshot_bytes);
        if !(is_due || log.wants_snapshot()) || applied <= log.snapshot_index() {
            return Ok(());
        }
        let data = self.replica.state.encode()?;
        self.snapshot_bytes = data.len() as u64;
        self.node.compact(applied, data, self.compaction.kept_entries)?;
        self.stats.snapshots += 1;
        Ok(())
    }

    fn publish(&mut self, out: &mut Outputs) {
        let state = &self.replica.state;
        let changes = std::mem::take(&mut self.replica.changes);
        changes.rooms.iter().for_each(|room| self.scheduler.relays.changed(room));
        let mut published =
            Published { revision: state.revision(), all: changes.all, ..Published::default() };
        if changes.all || changes.settings || !changes.nodes.is_empty() {
            published.facts = Some((state.cluster(), crate::facts::sheet(state)));
        }
        let removals = state.removal_version();
        if std::mem::replace(&mut self.published_removals, removals) != removals || changes.all {
            published.removed = Some(state.expelled().cloned().collect());
        }
        let relays = |room: &RoomId| {
            let relays = relays_of(state, room);
            (!relays.is_empty()).then(|| (room.clone(), relays))
        };
        if changes.all {
            let with_relays: BTreeSet<&RoomId> = state.relays().map(|(room, ..)| room).collect();
            published.relays = with_relays.into_iter().filter_map(relays).collect();
            let with_records = state.rooms_with_records();
            published.records =
                with_records.map(|room| (room.clone(), state.records(room))).collect();
            let grants = state.grants(None).map(|grant| (grant.room.clone(), Some(grant)));
            published.rooms = grants.collect();
            published.nodes =
                state.nodes().map(|node| (node.spec.id.clone(), Some(node.clone()))).collect();
            published.denylist =
                state.denylist().map(|(on, denial)| (on.clone(), Some(denial))).collect();
        } else {
            published.relays = changes.rooms.iter().filter_map(relays).collect();
            let records = changes.rooms.iter().map(|room| (room.clone(), state.records(room)));
            published.records = records.collect();
            let rooms = changes.rooms.into_iter().map(|room| {
                let grant = state.grant(&room);
                (room, grant)
            });
            published.rooms = rooms.collect();
            let nodes = changes.nodes.into_iter().map(|id| {
                let row = state.node(&id).cloned();
                (id, row)
            });
            published.nodes = nodes.collect();
            let denylist = changes.denylist.into_iter().map(|on| {
                let denial = state.denial(&on);
                (on, denial)
            });
            published.denylist = denylist.collect();
        }
        out.published = Some(published);
    }
}
