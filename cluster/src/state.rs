//! The replicated state machine: nodes, rooms and their epochs, keys, settings, members.
//!
//! In: committed commands, in log order, each with its log index. Out: the answer to the proposer and the set of
//! things that changed. Pure and deterministic: the same log gives the same state on every replica, down to the
//! bytes of a snapshot. Time comes in with the commands only.
//!
//! Does not choose homes, judge liveness or know loads: that is soft state of the leader.

mod denylist;
mod join;
mod keys;
mod nodes;
mod records;
pub(crate) mod redating;
mod rooms;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use serde::{Deserialize, Serialize};
use wire::control::{Denial, DenialTarget, KeyId, NodeInfo, Refusal, Response};
use wire::{ClusterId, Epoch, NodeId, Region, RoomId};

use crate::codec::{self, CodecError};
use crate::command::{CLOCK_START_UNIX_S, Command, Stamped, TimeOfDay};

pub use self::denylist::MAX_DENIALS;
pub use self::keys::KeyCheck;
use self::keys::{Key, Terms};
use self::records::Records;
pub use self::records::{MAX_RECORDS_BYTES, MAX_ROOM_RECORD_BYTES, record_bytes};

/// The format of an encoded state. 1: first release. 2: denials, the terms of keys and join tokens at its
/// end. A state without any of them is written as format 1. Room records follow the end of format 2, where a build that
/// does not know them reads no further.
pub const STATE_FORMAT: u8 = 2;
/// End that format 1 lacks: three empty tables.
const ADDED_SINCE_1: [u8; 3] = [0; 3];
/// Most active rooms; a further one is refused as overloaded.
pub const MAX_ROOMS: usize = 250_000;
/// Most rows of the node table; a further node is refused as overloaded.
pub const MAX_NODES: usize = 10_000;
/// Most publish keys in all; a further one is refused as overloaded.
pub const MAX_KEYS: usize = 500_000;
/// Most publish keys of one room; a further one is refused as overloaded.
pub const MAX_KEYS_PER_ROOM: usize = 64;
/// Most node ids remembered as removed; a further removal is refused as overloaded.
pub const MAX_REMOVED: usize = 65_536;
/// Most cluster-wide settings.
pub const MAX_SETTINGS: usize = 256;
/// Longest name or value of a setting, in bytes.
pub const MAX_SETTING_BYTES: usize = 1024;
/// The setting with the lineage of a cluster that was restored.
pub(crate) const LINEAGE: &str = "fact.lineage";
/// Most members of the Raft group in any stage, those on their way in and out included.
pub const MAX_MEMBERS: usize = 32;
/// Growth of the media sequence numbers of rooms without a past, per second: more than a room uses up, as a segment
/// lasts at least a second.
const MSN_PER_SECOND: u64 = 4;
/// Number of media sequence numbers that a room can use up before a second has passed by the clock in commands, and
/// more: two grants of a room are at least this far apart.
const MSN_SPARE: u64 = 8;

/// The state after all entries up to [`State::revision`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct State {
    cluster: ClusterId,
    revision: u64,
    /// The latest time seen in any command: it never goes back, so it is not the time of day.
    clock_s: u64,
    /// Lowest media sequence number for an activation: above those of every removed room.
    msn_floor: u64,
    nodes: BTreeMap<NodeId, NodeInfo>,
    removed: BTreeSet<NodeId>,
    rooms: BTreeMap<RoomId, Room>,
    keys: BTreeMap<KeyId, Key>,
    settings: BTreeMap<String, String>,
    members: BTreeMap<u64, Member>,
    next_raft_id: u64,
    conf: Conf,
    /// The denylist, for good or until a time.
    denylist: BTreeMap<DenialTarget, Denial>,
    /// The keys that have terms, and whether they were used.
    terms: BTreeMap<KeyId, Terms>,
    /// Tokens with which new nodes get certificates.
    join_tokens: BTreeMap<KeyId, join::Token>,
    /// What others keep here for rooms. Written behind all else.
    #[serde(skip)]
    records: Records,
    /// Derived: when denials end, in seconds since 1970.
    #[serde(skip)]
    denial_ends: BTreeSet<(u64, DenialTarget)>,
    /// Derived: the rooms of each home.
    #[serde(skip)]
    homes: BTreeMap<NodeId, BTreeSet<RoomId>>,
    /// Derived: the rooms that have relays.
    #[serde(skip)]
    with_relays: BTreeSet<RoomId>,
    /// Derived: the keys of each room.
    #[serde(skip)]
    room_keys: BTreeMap<RoomId, BTreeSet<KeyId>>,
}

/// A placed room.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Room {
    /// The node that holds it.
    pub home: NodeId,
    /// The node that had its publisher when it was placed.
    pub ingest: Option<NodeId>,
    /// The right under which it is held.
    pub epoch: Epoch,
    /// The log index of its activation.
    pub generation: u64,
    /// Start of its media sequence numbers without a past.
    pub msn_base: u64,
    /// Its relay in each region that has one.
    pub relays: BTreeMap<Region, NodeId>,
}

/// A member of the Raft group, or one that shall be or has been.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    /// The node.
    pub node: NodeId,
    /// Address of its QUIC endpoint.
    pub addr: SocketAddr,
    /// The disk that took the raft id, once one has.
    pub disk: Option<u64>,
    /// Whether it shall be a voter; if not, it shall leave.
    pub wanted: bool,
}

/// The Raft configuration as of [`State::revision`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Conf {
    /// Raft ids that count for quorums.
    pub voters: BTreeSet<u64>,
    /// Raft ids that only receive the log.
    pub learners: BTreeSet<u64>,
    /// Raft ids of the outgoing half while two configurations hold at once.
    pub outgoing: BTreeSet<u64>,
}

impl Conf {
    /// Whether the id takes part in any way.
    #[must_use]
    pub fn contains(&self, raft_id: u64) -> bool {
        [&self.voters, &self.learners, &self.outgoing].iter().any(|set| set.contains(&raft_id))
    }
}

/// Changes made by entries, so that watchers are told.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Changes {
    /// Rooms that came, went or moved, or whose home has another address.
    pub rooms: BTreeSet<RoomId>,
    /// Nodes that came, went or changed.
    pub nodes: BTreeSet<NodeId>,
    /// Denials that were set or lifted.
    pub denylist: BTreeSet<DenialTarget>,
    /// A setting was written.
    pub settings: bool,
    /// Everything may have changed: a snapshot took the place of entries.
    pub all: bool,
}

/// Reasons why bytes are not a state.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StateError {
    /// There are no bytes.
    #[error("empty state")]
    Empty,
    /// Written by a newer build.
    #[error("state format {found} is newer than {STATE_FORMAT}, the highest this build supports")]
    Newer {
        /// The format byte.
        found: u8,
    },
    /// The bytes are damaged.
    #[error("malformed state: {0}")]
    Malformed(#[from] CodecError),
}

impl State {
    /// The first state of a cluster: `initial_members` become members in this order, under the raft ids
    /// from 1 on; the first of them is the only voter and has taken its id with `disk`.
    ///
    /// # Panics
    /// Without a founder.
    #[must_use]
    pub fn bootstrap(
        cluster: ClusterId,
        initial_members: &[(NodeId, SocketAddr)],
        disk: u64,
    ) -> Self {
        assert!(!initial_members.is_empty(), "a cluster has a first member");
        let members = initial_members.iter().zip(1..).map(|((node, addr), raft_id)| {
            let disk = (raft_id == 1).then_some(disk);
            (raft_id, Member { node: node.clone(), addr: *addr, disk, wanted: true })
        });
        Self {
            revision: 1,
            members: members.collect(),
            next_raft_id: initial_members.len() as u64 + 1,
            conf: Conf { voters: BTreeSet::from([1]), ..Conf::default() },
            ..Self::blank(cluster)
        }
    }

    /// Makes this state the first of a new cluster, of which `founder` is the only member. The
    /// revision jumps by `jump`, past whatever the former cluster may have granted after this state,
    /// and every room is granted anew with it. Returns the founder's raft id, which is a fresh one.
    pub fn start_new_cluster(
        &mut self,
        cluster: ClusterId,
        founder: (NodeId, SocketAddr),
        disk: u64,
        jump: u64,
    ) -> u64 {
        let raft_id = self.next_raft_id;
        self.next_raft_id += 1;
        self.settings.insert(LINEAGE.to_owned(), self.lineage().to_string());
        self.cluster = cluster;
        self.revision = self.revision.saturating_add(jump);
        self.removed.remove(&founder.0);
        let (node, addr) = founder;
        let member = Member { node, addr, disk: Some(disk), wanted: true };
        self.members = BTreeMap::from([(raft_id, member)]);
        self.conf = Conf { voters: BTreeSet::from([raft_id]), ..Conf::default() };
        let homes: Vec<NodeId> = self.homes.keys().cloned().collect();
        for home in homes {
            self.renew(&home, &mut Changes::default());
        }
        raft_id
    }

    /// State of a new member before it has received anything: the cluster's name.
    #[must_use]
    pub fn blank(cluster: ClusterId) -> Self {
        Self {
            cluster,
            revision: 0,
            clock_s: 0,
            msn_floor: 0,
            nodes: BTreeMap::new(),
            removed: BTreeSet::new(),
            rooms: BTreeMap::new(),
            keys: BTreeMap::new(),
            settings: BTreeMap::new(),
            members: BTreeMap::new(),
            next_raft_id: 1,
            conf: Conf::default(),
            denylist: BTreeMap::new(),
            terms: BTreeMap::new(),
            join_tokens: BTreeMap::new(),
            records: Records::default(),
            denial_ends: BTreeSet::new(),
            homes: BTreeMap::new(),
            with_relays: BTreeSet::new(),
            room_keys: BTreeMap::new(),
        }
    }

    /// Applies an entry that has no time of day.
    ///
    /// # Errors
    /// As [`Self::apply_at`].
    pub fn apply(
        &mut self,
        index: u64,
        stamped: Stamped,
        changes: &mut Changes,
    ) -> Result<Response, Refusal> {
        self.apply_at(index, stamped, None, changes)
    }

    /// Applies the entry at `index`. Without a `time` it has the effect that it has in older releases.
    ///
    /// # Errors
    /// The refusal for its proposer; the state is then as before, but for the revision and the clock.
    pub fn apply_at(
        &mut self,
        index: u64,
        stamped: Stamped,
        time: Option<TimeOfDay>,
        changes: &mut Changes,
    ) -> Result<Response, Refusal> {
        debug_assert!(index > self.revision, "entry {index} applied after {}", self.revision);
        self.revision = index;
        self.clock_s = self.clock_s.max(stamped.at_s);
        let clock_s = self.clock_s.saturating_add(CLOCK_START_UNIX_S);
        let (is_timed, time) =
            (time.is_some(), time.unwrap_or(TimeOfDay { now_s: clock_s, passed_s: clock_s }));
        match stamped.command {
            Command::Register { spec } => self.register(spec, changes),
            Command::SetState { node, incarnation, state } => {
                self.set_state(&node, incarnation, state, changes)
            }
            Command::Forget { node } => self.forget(&node, changes),
            Command::RemoveNode { node } => self.remove_node(node, changes),
            Command::Place { room, home, ingest, replaces, msn_floor } => {
                self.raise_msn_floor(msn_floor);
                self.place(room, home, ingest, replaces, changes)
            }
            Command::Release { room, epoch, next_msn } => {
                self.release(&room, epoch, next_msn, changes)
            }
            Command::Remove { room } => Ok(self.remove_room(&room, 0, changes)),
            Command::SetRelay { room, region, relay } => {
                self.set_relay(&room, region, relay, changes)
            }
            Command::Set { name, value } if name == redating::SETTING => {
                self.set_redating(value, changes)
            }
            Command::Set { name, value } => {
                changes.settings = true;
                self.set(name, value)
            }
            Command::CreateKey { id, room, hash } => self.create_key(id, room, hash, time.now_s),
            Command::RevokeKey { id } => self.revoke_key(id),
            Command::Admit { node, addr, lost } => self.admit(node, addr, lost),
            Command::Bind { raft_id, disk } => self.bind(raft_id, disk),
            Command::SetDenial { on, denial } => {
                if let (true, Some(denial)) = (is_timed, &denial) {
                    self.date_keys_before(&on, denial);
                }
                self.set_denial(on, denial, time, changes)
            }
            Command::ChangeDenial { on, seen, denial } => {
                self.change_denial(on, seen, denial, time, changes)
            }
            Command::StoreKey { id, room, hash, terms, replaces } => {
                self.store_key(id, room, hash, terms, replaces, time.now_s)
            }
            Command::UseKey { id, push } => self.use_key(id, push),
            Command::CreateJoinToken { id, hash, node, ttl_s } => {
                self.create_join_token(id, hash, node, ttl_s)
            }
            Command::RedeemJoinToken { id, hash, node, key } => {
                self.redeem_join_token(id, &hash, node, key)
            }
            Command::SetRecord { room, kind, id, value, until_unix_s, most } => {
                self.set_record(room, (kind, id, value), until_unix_s, most, time, changes)
            }
        }
    }

    /// Takes over the Raft configuration that the entry at `index` brought about. A member that
    /// shall leave and takes no part any more is forgotten.
    pub fn configure(&mut self, index: u64, conf: Conf) {
        self.revision = index;
        self.conf = conf;
        let conf = &self.conf;
        self.members.retain(|raft_id, member| member.wanted || conf.contains(*raft_id));
    }

    /// Passes an entry without effect.
    pub fn skip(&mut self, index: u64) {
        self.revision = index;
    }

    /// The bytes of a snapshot.
    ///
    /// # Errors
    /// [`StateError::Malformed`] if the state cannot be encoded, which no state does.
    pub fn encode(&self) -> Result<Vec<u8>, StateError> {
        let has_format_2 =
            !(self.denylist.is_empty() && self.terms.is_empty() && self.join_tokens.is_empty());
        if !has_format_2 && self.records.is_empty() {
            let mut bytes = codec::append(vec![1], self)?;
            bytes.truncate(bytes.len() - ADDED_SINCE_1.len());
            return Ok(bytes);
        }
        let bytes = codec::append(vec![STATE_FORMAT], self)?;
        if self.records.is_empty() { Ok(bytes) } else { Ok(self.records.encode(bytes)?) }
    }

    /// Reads a snapshot.
    ///
    /// # Errors
    /// [`StateError`] names what is wrong.
    pub fn decode(bytes: &[u8]) -> Result<Self, StateError> {
        let mut state: State = match bytes.split_first() {
            None => return Err(StateError::Empty),
            Some((&1, rest)) => codec::decode(&[rest, &ADDED_SINCE_1].concat())?,
            Some((&format, rest)) if format <= STATE_FORMAT => {
                let (mut state, records): (State, _) = codec::take(rest)?;
                if !records.is_empty() {
                    state.records = Records::decode(records)?;
                }
                state
            }
            Some((&found, _)) => return Err(StateError::Newer { found }),
        };
        for (room, placed) in &state.rooms {
            state.homes.entry(placed.home.clone()).or_default().insert(room.clone());
            if !placed.relays.is_empty() {
                state.with_relays.insert(room.clone());
            }
        }
        let ends = state.denylist.iter().map(|(on, denial)| (denial.until_unix_s, on.clone()));
        state.denial_ends = ends.collect();
        for (id, key) in &state.keys {
            state.room_keys.entry(key.room.clone()).or_default().insert(*id);
        }
        Ok(state)
    }

    /// The cluster.
    #[must_use]
    pub const fn cluster(&self) -> ClusterId {
        self.cluster
    }

    /// The id of the cluster's first incarnation, which a restore keeps.
    #[must_use]
    pub fn lineage(&self) -> ClusterId {
        self.settings.get(LINEAGE).and_then(|id| id.parse().ok()).unwrap_or(self.cluster)
    }

    /// Adds settings to the first state of a cluster, before it has a log.
    pub(crate) fn preset(&mut self, settings: impl IntoIterator<Item = (String, String)>) {
        self.settings.extend(settings);
    }

    /// The index of the last entry applied.
    #[must_use]
    pub const fn revision(&self) -> u64 {
        self.revision
    }

    /// The latest time any command carried, in seconds since
    /// [`CLOCK_START_UNIX_S`](crate::command::CLOCK_START_UNIX_S).
    #[must_use]
    pub const fn clock_s(&self) -> u64 {
        self.clock_s
    }

    /// The cluster-wide settings, by name.
    #[must_use]
    pub const fn settings(&self) -> &BTreeMap<String, String> {
        &self.settings
    }

    /// The Raft group and those on their way in or out, by raft id.
    #[must_use]
    pub const fn members(&self) -> &BTreeMap<u64, Member> {
        &self.members
    }

    /// The Raft configuration.
    #[must_use]
    pub const fn conf(&self) -> &Conf {
        &self.conf
    }

    fn set(&mut self, name: String, value: Option<String>) -> Result<Response, Refusal> {
        let Some(value) = value else {
            self.settings.remove(&name);
            return Ok(Response::Done);
        };
        if name.is_empty() || name.len() > MAX_SETTING_BYTES || value.len() > MAX_SETTING_BYTES {
            return Err(Refusal::Invalid(format!(
                "a setting's name must be 1 to {MAX_SETTING_BYTES} bytes long, and its value has \
                 the same maximum"
            )));
        }
        if self.settings.len() >= MAX_SETTINGS && !self.settings.contains_key(&name) {
            return Err(Refusal::Overloaded(format!(
                "the cluster has reached its limit of {MAX_SETTINGS} settings"
            )));
        }
        self.settings.insert(name, value);
        Ok(Response::Done)
    }
}
