//! The raft crate behind one type: configuration, election timeouts, proposals, reads.
//!
//! In: ticks, messages and proposals from the driver. Out: through [`ready::on_ready`], messages to
//! peers and committed entries. This module, its children, `storage` and `transport` are the only
//! ones that name the raft crate, so that another implementation can take its place.
//!
//! The raft crate draws election timeouts from the thread's random generator; here they come from
//! the node's own, seeded one, so that a simulation replays.
//!
//! The raft crate's timeouts are fixed at its start. Between distant voters, where one lost packet delays a stream of
//! heartbeats by more than a round trip, its election clock is slowed instead; heartbeats keep their interval.

mod pre_votes;
pub(crate) mod ready;

use std::time::Duration;

use raft::eraftpb::{ConfChangeTransition, ConfChangeV2};
use raft::{Config, RawNode, ReadOnlyOption, StateRole};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

pub(crate) use raft::eraftpb::{
    ConfChangeSingle, ConfChangeType, ConfState, Entry, EntryType, HardState, Message, MessageType,
    Snapshot,
};

use self::pre_votes::PreVotes;
use crate::state::Conf;
use crate::storage::{Batch, Disk, Log};

/// Interval of the driver's Raft ticks, in milliseconds.
pub(crate) const TICK_MS: u64 = 25;
/// Ticks between two heartbeats of a leader: 100 ms.
const HEARTBEAT_TICKS: usize = 4;
/// A follower that hears nothing for at least this long stands for election: 500 ms.
const ELECTION_TICKS_MIN: usize = 20;
/// And at most this long: 1 s.
const ELECTION_TICKS_MAX: usize = 40;
/// Timeout of the first follower to stand. The others may have heard the leader a heartbeat later, and refuse their vote
/// until [`ELECTION_TICKS_MIN`] after that.
const FIRST_CANDIDATE_TICKS: usize = ELECTION_TICKS_MIN + HEARTBEAT_TICKS;
/// Timeout of the last one.
const LAST_CANDIDATE_TICKS: usize = ELECTION_TICKS_MAX - 3;
/// Allowance from which voters are distant: a round trip of 50 ms.
const DISTANT: Duration = Duration::from_millis(200);
/// The shortest election timeout on a LAN.
const ELECTION_MIN: Duration = Duration::from_millis(TICK_MS * ELECTION_TICKS_MIN as u64);
/// Most bytes of entries in one message to a follower.
const MAX_MESSAGE_BYTES: u64 = 1024 * 1024;
/// Most append messages on their way to one follower.
const MAX_IN_FLIGHT_MESSAGES: usize = 64;
/// Most bytes proposed but not committed; a further proposal is refused.
const MAX_UNCOMMITTED_BYTES: u64 = 16 * 1024 * 1024;
/// Most bytes of committed entries applied in one round, so that a long catch-up does not keep the
/// driver from ticking.
const MAX_COMMITTED_BYTES_PER_READY: u64 = 1024 * 1024;

/// The proposal was not taken: no leader, leadership is being handed on, or too much is pending.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Dropped;

/// One member of a Raft group.
pub(crate) struct Node<D: Disk> {
    raw: RawNode<Log<D>>,
    rng: StdRng,
    timeout_ticks: usize,
    /// Term, role and election clock at the last tick: a change of these means a new timeout.
    last: (u64, StateRole, usize),
    /// Voters that this leader had heard of at its last check of the quorum, itself included.
    active_voters: Vec<u64>,
    /// Time that the round trip to the most distant voter adds to [`ELECTION_MIN`].
    allowance: Duration,
    /// Grows by `allowance` with each tick of the election clock; each [`ELECTION_MIN`] of it stops that for a tick.
    delay: Duration,
    pre_votes: PreVotes,
}

impl<D: Disk> Node<D> {
    /// Starts from what the log holds. `seed` decides the election timeouts.
    pub(crate) fn start(log: Log<D>, raft_id: u64, seed: u64) -> raft::Result<Self> {
        let config = Config {
            id: raft_id,
            election_tick: ELECTION_TICKS_MIN,
            min_election_tick: ELECTION_TICKS_MIN,
            max_election_tick: ELECTION_TICKS_MAX,
            heartbeat_tick: HEARTBEAT_TICKS,
            applied: log.snapshot_index(),
            max_size_per_msg: MAX_MESSAGE_BYTES,
            max_inflight_msgs: MAX_IN_FLIGHT_MESSAGES,
            check_quorum: true,
            pre_vote: true,
            read_only_option: ReadOnlyOption::Safe,
            max_uncommitted_size: MAX_UNCOMMITTED_BYTES,
            max_committed_size_per_ready: MAX_COMMITTED_BYTES_PER_READY,
            ..Config::default()
        };
        let raw = RawNode::new(&config, log, &logger())?;
        let mut node = Self {
            raw,
            rng: StdRng::seed_from_u64(seed),
            timeout_ticks: ELECTION_TICKS_MIN,
            last: (0, StateRole::Follower, 0),
            active_voters: Vec::new(),
            allowance: Duration::ZERO,
            delay: Duration::ZERO,
            pre_votes: PreVotes::default(),
        };
        node.draw_timeout();
        Ok(node)
    }

    /// Lengthens the shortest election timeout and the leader's check of its quorum by `allowance`, and longer
    /// timeouts in proportion.
    pub(crate) fn set_allowance(&mut self, allowance: Duration) {
        self.allowance = allowance;
    }

    /// Lets one tick pass.
    pub(crate) fn tick(&mut self) {
        self.tick_clocks();
        self.pre_votes.tick(&mut self.raw.raft);
    }

    fn tick_clocks(&mut self) {
        if let Some(rest) = self.delay.checked_sub(ELECTION_MIN) {
            self.delay = rest;
            // From zero no election timeout is reached, so only the clock of heartbeats advances.
            let elapsed = std::mem::take(&mut self.raw.raft.election_elapsed);
            self.raw.tick();
            self.raw.raft.election_elapsed = elapsed;
            return;
        }
        self.delay += self.allowance;
        let (term, role, elapsed) = self.last;
        let raft = &self.raw.raft;
        if (term, role) != (raft.term, raft.state) || raft.election_elapsed < elapsed {
            self.draw_timeout();
        }
        if self.is_leader() && self.raw.raft.election_elapsed + 1 >= ELECTION_TICKS_MIN {
            // This tick checks the quorum, and the raft crate then forgets which voters it has heard.
            self.active_voters = self.recently_active_voters();
        } else if !self.is_leader() {
            self.active_voters.clear();
        }
        let raft = &mut self.raw.raft;
        // The raft crate redraws at every change of role, from a generator that has no seed.
        raft.set_randomized_election_timeout(self.timeout_ticks);
        self.raw.tick();
        let raft = &self.raw.raft;
        self.last = (raft.term, raft.state, raft.election_elapsed);
    }

    fn recently_active_voters(&self) -> Vec<u64> {
        let tracker = self.raw.raft.prs();
        let mut voters = tracker.conf().to_conf_state().voters;
        voters.retain(|id| {
            *id == self.raft_id() || tracker.get(*id).is_some_and(|voter| voter.recent_active)
        });
        voters
    }

    /// Voters that answer this leader; 0 where this node does not lead.
    pub(crate) fn voters_reachable(&self) -> usize {
        if self.is_leader() { self.active_voters.len() } else { 0 }
    }

    /// Distant followers of a leader stand one after the other. With random timeouts, about one of their elections in
    /// four splits the vote, and takes a second timeout.
    fn draw_timeout(&mut self) {
        let (own, leader) = (self.raft_id(), self.raw.raft.leader_id);
        let voters = self.raw.raft.prs().conf().voters().ids();
        let followers = || voters.iter().filter(|voter| *voter != leader);
        let (place, count) =
            (followers().filter(|voter| *voter < own).count(), followers().count());
        let is_follower = voters.contains(leader) && followers().any(|voter| voter == own);
        self.timeout_ticks = if is_follower && count > 1 && self.allowance >= DISTANT {
            FIRST_CANDIDATE_TICKS
                + place * (LAST_CANDIDATE_TICKS - FIRST_CANDIDATE_TICKS) / (count - 1)
        } else {
            self.rng.random_range(ELECTION_TICKS_MIN..ELECTION_TICKS_MAX)
        };
    }

    /// Stands for election at once. Only sensible for the only voter.
    pub(crate) fn campaign(&mut self) {
        // The only error is a storage error, which the log in memory does not give.
        let _ = self.raw.campaign();
    }

    /// Takes a message of a peer. One that does not fit is ignored, as if lost.
    pub(crate) fn receive(&mut self, message: Message) {
        self.pre_votes.before_step(&mut self.raw.raft, &message);
        let _ = self.raw.step(message);
    }

    pub(crate) fn propose(&mut self, context: Vec<u8>, data: Vec<u8>) -> Result<(), Dropped> {
        self.raw.propose(context, data).map_err(|_| Dropped)
    }

    /// Proposes a membership change: joint if it has more than one step, left automatically. The
    /// raft crate turns it into an empty entry if another one is pending, so it is not proposed then.
    pub(crate) fn propose_change(&mut self, steps: Vec<ConfChangeSingle>) -> Result<(), Dropped> {
        if self.raw.raft.has_pending_conf() {
            return Err(Dropped);
        }
        let mut change = ConfChangeV2::default();
        change.set_transition(ConfChangeTransition::Auto);
        change.set_changes(steps.into());
        self.raw.propose_conf_change(Vec::new(), change).map_err(|_| Dropped)
    }

    /// Asks for a point in the log that everything acknowledged by now lies before.
    pub(crate) fn read_index(&mut self, context: Vec<u8>) {
        self.raw.read_index(context);
    }

    pub(crate) fn transfer_leader(&mut self, raft_id: u64) {
        self.raw.transfer_leader(raft_id);
    }

    /// Whether a transfer is under way that Raft has not given up.
    pub(crate) fn is_transferring(&self) -> bool {
        self.raw.raft.lead_transferee.is_some()
    }

    /// Whether a membership change is proposed and not applied, or a joint one not left.
    pub(crate) fn is_changing(&self) -> bool {
        let joint = !self.raw.raft.prs().conf().to_conf_state().voters_outgoing.is_empty();
        joint || self.raw.raft.has_pending_conf()
    }

    pub(crate) fn unreachable(&mut self, raft_id: u64) {
        self.raw.report_unreachable(raft_id);
    }

    pub(crate) fn snapshot_sent(&mut self, raft_id: u64, arrived: bool) {
        let status =
            if arrived { raft::SnapshotStatus::Finish } else { raft::SnapshotStatus::Failure };
        self.raw.report_snapshot(raft_id, status);
    }

    pub(crate) fn is_leader(&self) -> bool {
        self.raw.raft.state == StateRole::Leader
    }

    /// Whether this leader has committed an entry of its own term: only then is what it knows
    /// complete, and only then does the raft crate answer reads instead of dropping them.
    pub(crate) fn is_settled_leader(&self) -> bool {
        self.is_leader() && self.raw.raft.commit_to_current_term()
    }

    /// The raft id of the leader, if one is known.
    pub(crate) fn leader(&self) -> Option<u64> {
        Some(self.raw.raft.leader_id).filter(|id| *id != raft::INVALID_ID)
    }

    pub(crate) fn raft_id(&self) -> u64 {
        self.raw.raft.id
    }

    pub(crate) fn term(&self) -> u64 {
        self.raw.raft.term
    }

    pub(crate) fn committed(&self) -> u64 {
        self.raw.raft.raft_log.committed
    }

    pub(crate) fn last_index(&self) -> u64 {
        self.raw.raft.raft_log.last_index()
    }

    /// The index up to which a member is known to have the log, and whether it responds. Only a leader knows.
    ///
    /// For a round trip after each check of the quorum the raft crate has heard of nobody, so that check counts too.
    pub(crate) fn progress(&self, raft_id: u64) -> Option<(u64, bool)> {
        let progress = self.raw.raft.prs().get(raft_id)?;
        let is_active = progress.recent_active
            || raft_id == self.raft_id()
            || self.active_voters.contains(&raft_id);
        self.is_leader().then_some((progress.matched, is_active))
    }

    /// The data of the last entry that is not on disk yet.
    pub(crate) fn unstable_data(&self) -> Option<Vec<u8>> {
        self.raw.raft.raft_log.unstable_entries().last().map(|entry| entry.data.to_vec())
    }

    pub(crate) fn log(&self) -> &Log<D> {
        self.raw.store()
    }

    /// Makes `data`, the state as of `index`, the snapshot, and drops the log up to `kept` entries
    /// before it. `index` is the last entry applied.
    pub(crate) fn compact(
        &mut self,
        index: u64,
        data: Vec<u8>,
        kept: u64,
    ) -> Result<(), ready::Fault> {
        let mut snapshot = snapshot(data, index, raft::Storage::term(self.log(), index)?);
        let conf_state = self.raw.raft.prs().conf().to_conf_state();
        snapshot.mut_metadata().set_conf_state(conf_state);
        let base = index.saturating_sub(kept).max(self.log().image().base.0);
        let base_term = raft::Storage::term(self.log(), base)?;
        let batch = Batch {
            snapshot: Some(snapshot),
            base: Some((base, base_term)),
            sync: true,
            ..Batch::default()
        };
        Ok(self.raw.mut_store().write(batch)?)
    }
}

/// Whether an entry carries a command, and not a membership change or nothing.
pub(crate) fn is_command(entry: &Entry) -> bool {
    entry.get_entry_type() == EntryType::EntryNormal && !entry.data.is_empty()
}

/// A snapshot without its configuration.
pub(crate) fn snapshot(data: Vec<u8>, index: u64, term: u64) -> Snapshot {
    let mut snapshot = Snapshot { data: data.into(), ..Snapshot::default() };
    let metadata = snapshot.mut_metadata();
    (metadata.index, metadata.term) = (index, term);
    snapshot
}

/// A hard state with these values.
pub(crate) fn hard_state(term: u64, vote: u64, commit: u64) -> HardState {
    HardState { term, vote, commit, ..HardState::default() }
}

impl From<&ConfState> for Conf {
    fn from(state: &ConfState) -> Self {
        Conf {
            voters: state.voters.iter().copied().collect(),
            learners: state.learners.iter().chain(&state.learners_next).copied().collect(),
            outgoing: state.voters_outgoing.iter().copied().collect(),
        }
    }
}

/// One step of a membership change.
pub(crate) fn change_step(raft_id: u64, kind: ConfChangeType) -> ConfChangeSingle {
    let mut step = ConfChangeSingle { node_id: raft_id, ..ConfChangeSingle::default() };
    step.set_change_type(kind);
    step
}

/// The raft crate's log, passed on to tracing. What it calls information is detail to an operator.
fn logger() -> slog::Logger {
    slog::Logger::root(ToTracing, slog::o!())
}

struct ToTracing;

impl slog::Drain for ToTracing {
    type Ok = ();
    type Err = slog::Never;

    fn log(
        &self,
        record: &slog::Record<'_>,
        values: &slog::OwnedKVList,
    ) -> Result<(), slog::Never> {
        match record.level() {
            slog::Level::Critical | slog::Level::Error => {
                tracing::error!(event = %record.msg(), detail = %Fields(record, values), "raft error");
            }
            slog::Level::Warning | slog::Level::Info => {
                tracing::debug!(event = %record.msg(), detail = %Fields(record, values), "raft event");
            }
            slog::Level::Debug | slog::Level::Trace => {
                tracing::trace!(event = %record.msg(), detail = %Fields(record, values), "raft event");
            }
        }
        Ok(())
    }
}

/// The fields of a record, written only if the level is enabled.
struct Fields<'a>(&'a slog::Record<'a>, &'a slog::OwnedKVList);

impl std::fmt::Display for Fields<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        use slog::KV as _;

        struct Writer<'a, 'b>(&'a mut std::fmt::Formatter<'b>);

        impl slog::Serializer for Writer<'_, '_> {
            fn emit_arguments(
                &mut self,
                key: slog::Key,
                value: &std::fmt::Arguments<'_>,
            ) -> slog::Result {
                write!(self.0, "{key}={value} ").map_err(slog::Error::from)
            }
        }

        let mut writer = Writer(f);
        let own = self.0.kv().serialize(self.0, &mut writer);
        own.and_then(|()| self.1.serialize(self.0, &mut writer)).map_err(|_| std::fmt::Error)
    }
}
