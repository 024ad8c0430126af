//! Messages between a node and the control plane, and between voters.
//!
//! In: postcard bytes of one frame of a control, watch or raft stream. Out: values whose ids are
//! valid by construction. Lists are bounded by the frame ([`MAX_REQUEST_BYTES`], [`MAX_RESPONSE_BYTES`])
//! and by the named limits below; a declared length never allocates, since postcard reads from a
//! slice that is already there.
//!
//! Enum variants and struct fields are encoded by position: a new variant goes to the end of its
//! enum, a field is never added, moved or removed. [`CONTROL_VERSION`] counts what a node may send.
//!
//! Does not decide anything: answers are made by the cluster crate.

mod denylist;
mod facts;
mod key;
mod node;
mod playout;
mod record;
mod refusal;
mod status;
mod watch;

use std::net::IpAddr;
use std::net::SocketAddr;

use serde::{Deserialize, Serialize};

pub use self::denylist::{
    Denial, DenialTarget, KeyDetails, KeyTerms, KeyVerdict, MAX_DENIAL_BYTES, MAX_KEY_NETWORKS,
    NEVER_EXPIRES, Network, RoomRule,
};
pub use self::facts::{
    FACTS_SINCE, FactSheet, FactsUpdate, NodeReport, ReportGroup, ReportedSetting,
};
pub use self::key::{KeyId, KeyInfo, SecretHash};
pub use self::node::{
    Capacity, Conditions, Load, NodeInfo, NodeSpec, NodeState, RegionSubscribers, Roles, Versions,
};
pub use self::playout::Playout;
pub use self::record::{
    MAX_RECORD_BYTES, MAX_RECORD_ID_BYTES, MAX_SOURCES, PullMode, Record, RecordKind, RecordUsage,
    RecordValue, Source,
};
pub use self::refusal::{JoinTokenError, Refusal};
pub use self::status::{ClusterStatus, MemberInfo, NodeStatus, RaftRole};
pub use self::watch::{WatchEvent, WatchRequest};
use crate::{ClusterId, Epoch, NodeId, RoomId};

/// Version of these messages: the wire version. Earlier releases count separately: ee0f98a has 3, 0.1.0 has 5, and
/// 0.2.0 has 6.
pub const CONTROL_VERSION: u16 = crate::version::CURRENT;
/// From which version on a node knows of relays: before all nodes do, none is named and none is told of.
pub const RELAYS_SINCE: u16 = 3;
/// From which version on a control node answers [`Request::Clock`] and [`Request::Clocks`].
pub const CLOCKS_SINCE: u16 = 4;
/// From which version on a control node knows [`Request::SetRecord`] and [`Request::Records`].
pub const RECORDS_SINCE: u16 = 5;
/// Longest frame a control node accepts from a client.
pub const MAX_REQUEST_BYTES: usize = 16 * 1024;
/// Longest frame a client accepts from a control node: a status of a few thousand nodes.
pub const MAX_RESPONSE_BYTES: usize = 4 * 1024 * 1024;
/// Longest raft frame with a snapshot: about a million rooms.
pub const MAX_SNAPSHOT_BYTES: usize = 512 * 1024 * 1024;
/// Most entries in one page of rooms or keys.
pub const MAX_PAGE: u16 = 500;
/// Longest interval between two reports of a watch stream's progress, in milliseconds.
pub const WATCH_PROGRESS_MS: u64 = 500;
/// Most entries in one [`Request::Subscribers`]: with the longest names that fits [`MAX_REQUEST_BYTES`].
pub const MAX_SUBSCRIBER_COUNTS: usize = 64;
/// Most viewer URLs of one node.
pub const MAX_VIEWER_URLS: usize = 4;
/// Longest viewer URL, in bytes.
pub const MAX_VIEWER_URL_BYTES: usize = 256;

/// Home of a room, and its epoch.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Grant {
    /// The room.
    pub room: RoomId,
    /// The node that holds it.
    pub home: NodeId,
    /// Address of that node's QUIC endpoint.
    pub home_addr: SocketAddr,
    /// The right under which it holds the room.
    pub epoch: Epoch,
    /// The log index at which the room was activated: the same through all its moves, higher when
    /// it comes back after a removal.
    pub generation: u64,
    /// The media sequence number to start from when nothing of the room's past is known.
    pub msn_base: u64,
}

/// The answer to "where is this room": at `revision`, there or nowhere.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Location {
    /// The log index up to which the answering node knew.
    pub revision: u64,
    /// The grant, or none while the room is not active.
    pub placement: Option<Grant>,
}

/// A request to the control plane. The number comes back with the answer; a client uses each
/// number once a stream.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RequestFrame {
    /// Chosen by the sender.
    pub id: u64,
    /// The request.
    pub request: Request,
}

/// The answer to the request of the same number. Answers come in any order.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ResponseFrame {
    /// The number of the request.
    pub id: u64,
    /// The answer.
    pub result: Result<Response, Refusal>,
}

/// Requests to the control plane. All of them may be repeated after a lost answer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Request {
    /// Activate the room if it is not, and say where it lives. Leader only.
    Claim {
        /// The room.
        room: RoomId,
        /// The node that has the publisher, preferred as home if it is an origin.
        ingest: NodeId,
    },
    /// Is `epoch` still the room's? Leader only, linearizable.
    Confirm {
        /// The room.
        room: RoomId,
        /// The epoch asked about.
        epoch: Epoch,
    },
    /// Asks for the home of a room. Any node.
    Locate {
        /// The room.
        room: RoomId,
    },
    /// The room is idle: remove it if `epoch` is still its epoch. Leader only.
    Release {
        /// The room.
        room: RoomId,
        /// The epoch under which the sender holds it.
        epoch: Epoch,
        /// One past the highest media sequence number used; 0 if unknown.
        next_msn: u64,
    },
    /// Enter the node table or update one's row. Leader only.
    Register {
        /// The sender's row.
        spec: NodeSpec,
    },
    /// I am alive. Leader only.
    Heartbeat {
        /// The sender.
        node: NodeId,
        /// Its incarnation; another one than the registered gets [`Refusal::Unregistered`].
        incarnation: u64,
        /// Its load.
        load: Load,
    },
    /// Store a publish key. Leader only. The same id again changes nothing.
    CreateKey {
        /// Its public name, random.
        id: KeyId,
        /// The room it opens.
        room: RoomId,
        /// SHA-256 of the secret.
        hash: SecretHash,
    },
    /// One page of keys. Leader only.
    ListKeys {
        /// Only those of this room.
        room: Option<RoomId>,
        /// Only those after this one.
        after: Option<KeyId>,
        /// Most keys to return, at most [`MAX_PAGE`].
        limit: u16,
    },
    /// Forget a publish key. Leader only.
    RevokeKey {
        /// Its public name.
        id: KeyId,
    },
    /// Does a secret with this hash open the room? Leader only, linearizable.
    CheckKey {
        /// The room.
        room: RoomId,
        /// SHA-256 of the secret.
        hash: SecretHash,
    },
    /// The state of the control plane. Any node.
    Status,
    /// One page of active rooms, by name. Any node.
    Rooms {
        /// Only those after this one.
        after: Option<RoomId>,
        /// Most rooms to return, at most [`MAX_PAGE`].
        limit: u16,
    },
    /// Move a room to a node, or to the best one. Leader only.
    Place {
        /// The room.
        room: RoomId,
        /// The destination; without it placement chooses.
        to: Option<NodeId>,
    },
    /// Remove a room whatever its epoch. Leader only.
    Remove {
        /// The room.
        room: RoomId,
    },
    /// Begin or end the draining of a node. Leader only.
    Drain {
        /// The node.
        node: NodeId,
        /// False takes it back into service.
        draining: bool,
    },
    /// Admit a node to the Raft group, in place of a member of the same node id if there is one.
    /// Leader only.
    AddMember {
        /// The node.
        node: NodeId,
        /// Address of its QUIC endpoint.
        addr: SocketAddr,
    },
    /// Remove a node from the Raft group and the node table, for good. Leader only.
    RemoveNode {
        /// The node.
        node: NodeId,
    },
    /// Hand leadership on. Leader only.
    TransferLeader {
        /// The next leader; without it the leader chooses the member that is furthest.
        to: Option<NodeId>,
    },
    /// Asks for the content of the disk. Any control node, also one that is in no cluster yet.
    Probe,
    /// Join the cluster under this raft id. Only to a control node with an empty disk, only from a
    /// node of its own list.
    Adopt {
        /// The cluster.
        cluster: ClusterId,
        /// The fresh raft id.
        raft_id: u64,
        /// The disk it is meant for, from [`Disk::Empty`]; another disk refuses.
        disk: u64,
    },
    /// Set or, without a value, clear a cluster-wide setting. Leader only.
    Set {
        /// Its name, as in the configuration.
        name: String,
        /// Its value, as in the configuration.
        value: Option<String>,
    },
    /// The cluster-wide settings. Leader only.
    Settings,
    /// Asks for the load of each edge, by its last heartbeat. Leader only; a thousand edges are some 20 KiB.
    Loads,
    /// Deny something, or, without a denial, allow it again. Leader only.
    SetDenial {
        /// The denied room, token, user or key.
        on: DenialTarget,
        /// For how long.
        denial: Option<Denial>,
    },
    /// One page of denials, by what they are on. Any node.
    Denylist {
        /// Only those after this one.
        after: Option<DenialTarget>,
        /// Most denials to return, at most [`MAX_PAGE`].
        limit: u16,
    },
    /// Store a publish key with terms. Leader only. The same id again changes nothing.
    StoreKey {
        /// Its public name, random.
        id: KeyId,
        /// The room it opens.
        room: RoomId,
        /// SHA-256 of the secret.
        hash: SecretHash,
        /// Its terms.
        terms: KeyTerms,
        /// The key it takes the place of, and for how many seconds more that one opens.
        replaces: Option<(KeyId, u32)>,
    },
    /// One page of keys with their terms. Leader only.
    KeyDetails {
        /// Only those of this room.
        room: Option<RoomId>,
        /// Only those after this one.
        after: Option<KeyId>,
        /// Most keys to return, at most [`MAX_PAGE`].
        limit: u16,
    },
    /// A push brings a secret with this hash. Leader only, linearizable; uses up a key for one push.
    UseKey {
        /// The room.
        room: RoomId,
        /// SHA-256 of the secret.
        hash: SecretHash,
        /// The publisher's address.
        from: IpAddr,
        /// Names the push: asked again for the same one, the answer is the same.
        push: u64,
    },
    /// Store a token with which one new node gets a certificate. Leader only. The same id again
    /// changes nothing.
    CreateJoinToken {
        /// Its public name, random.
        id: KeyId,
        /// SHA-256 of the secret.
        hash: SecretHash,
        /// The only node it is for; without it, any node that the cluster does not know.
        node: Option<NodeId>,
        /// Its lifetime, in seconds.
        ttl_s: u32,
    },
    /// Use such a token up, for this node and this public key. Leader only. The same again changes
    /// nothing.
    RedeemJoinToken {
        /// The token's public name.
        id: KeyId,
        /// SHA-256 of its secret.
        hash: SecretHash,
        /// The node that joins.
        node: NodeId,
        /// SHA-256 of its public key.
        key: SecretHash,
    },
    /// As [`Request::SetDenial`], but only while what stands there is what the sender has seen. Leader only;
    /// [`Refusal::Conflict`] if it is not.
    ChangeDenial {
        /// The denied room, token, user or key.
        on: DenialTarget,
        /// The denial that the sender has seen there; none is no denial.
        seen: Option<Denial>,
        /// The new denial.
        denial: Option<Denial>,
    },
    /// As [`Request::Place`], but only while the room is held under this epoch. Leader only;
    /// [`Refusal::StaleEpoch`] if it is not.
    Move {
        /// The room.
        room: RoomId,
        /// The destination; without it placement chooses.
        to: Option<NodeId>,
        /// The epoch that the sender has seen.
        epoch: Epoch,
    },
    /// Edges by region that receive rooms from the sender: complete for the rooms after `after`, up to `upto`.
    /// Leader only.
    Subscribers {
        /// The sender.
        node: NodeId,
        /// Rooms up to this one are not meant.
        after: Option<RoomId>,
        /// Nor those after this one.
        upto: Option<RoomId>,
        /// At most [`MAX_SUBSCRIBER_COUNTS`], ordered by room.
        subscribers: Vec<RegionSubscribers>,
    },
    /// The publish key of a room whose secret has this hash. Leader only. Answered by
    /// [`Response::Keys`], with none if there is no such key.
    FindKey {
        /// The room.
        room: RoomId,
        /// SHA-256 of the secret.
        hash: SecretHash,
    },
    /// Offset of the sender's clock from those of the other nodes. Leader only, from [`CLOCKS_SINCE`] on.
    Clock {
        /// The sender.
        node: NodeId,
        /// Its wall clock as it asks, in milliseconds since 1970.
        unix_ms: u64,
        /// Its last round trip to a leader, in milliseconds; half of it has passed when this arrives.
        round_trip_ms: u32,
    },
    /// Clock offsets of all nodes that have asked [`Request::Clock`] lately. Leader only, from
    /// [`CLOCKS_SINCE`] on.
    Clocks,
    /// Set or, without a value, remove a record of a room. Leader only, from [`RECORDS_SINCE`] on.
    SetRecord {
        /// The room; it need not be active.
        room: RoomId,
        /// The record's reader.
        kind: RecordKind,
        /// The record's name among those of its kind.
        id: String,
        /// Its value.
        value: Option<RecordValue>,
        /// Its last second, since 1970; [`NEVER_EXPIRES`] if it stays.
        until_unix_s: u64,
        /// A new one is refused if the room has so many of this kind.
        most: u16,
    },
    /// All records of a room. Any node, from [`RECORDS_SINCE`] on.
    Records {
        /// The room.
        room: RoomId,
    },
    /// The transcoders that the sender should use for a room. Leader only, from [`RECORDS_SINCE`] on.
    Transcoders {
        /// The room.
        room: RoomId,
    },
    /// The rooms that have a [`Source`]. Any node, from [`RECORDS_SINCE`] on.
    Sources {
        /// The digest of the list that the sender has; 0 is that of the empty one.
        digest: u64,
    },
    /// The sender's conditions, for those of all nodes. Leader only, from wire version [`Conditions::SINCE`] on.
    Conditions {
        /// Reasons why the sender should get no new work.
        conditions: Conditions,
    },
    /// The sender's report, for the facts. Leader only, from [`FACTS_SINCE`] on.
    Facts {
        /// The sender's incarnation.
        incarnation: u64,
        /// Its report, if it has changed or the leader lacks it.
        report: Option<NodeReport>,
        /// Digest of the facts that the sender has.
        digest: u64,
    },
    /// As [`Request::Set`], if the value is still the one that the sender has seen; [`Refusal::Conflict`] if not.
    /// Leader only, from [`FACTS_SINCE`] on.
    Swap {
        /// The name.
        name: String,
        /// The value that the sender has seen.
        seen: Option<String>,
        /// The new value.
        value: String,
    },
    /// The reports of all nodes. Leader only, from [`FACTS_SINCE`] on.
    Reports,
    /// One page of the rooms that have records, by name. Any node, from wire version [`RecordUsage::SINCE`] on.
    RecordUsage {
        /// Only rooms after this one.
        after: Option<RoomId>,
        /// Most rooms to return, at most [`MAX_PAGE`].
        limit: u16,
    },
    /// Lists a node that is not in the table, without roles, so that it can be removed. Leader only, since 0.3.0.
    Recall {
        /// The node.
        node: NodeId,
    },
}

/// Result of an [`Request::Probe`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Disk {
    /// No cluster: a new node, or one whose disk was wiped.
    Empty {
        /// Random, drawn when the empty disk was first opened: a wiped disk has another one, so that
        /// no raft id is ever used from two disks.
        disk: u64,
    },
    /// Member of this cluster.
    Member {
        /// The cluster.
        cluster: ClusterId,
        /// Its raft id.
        raft_id: u64,
    },
}

/// A positive answer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Response {
    /// To [`Request::Claim`] and [`Request::Place`].
    Grant(Grant),
    /// To [`Request::Confirm`], [`Request::CheckKey`].
    Bool(bool),
    /// To [`Request::Locate`].
    Location(Location),
    /// It is done, or was already.
    Done,
    /// To [`Request::Heartbeat`]: the leader knows the node.
    Heartbeat {
        /// The leader's term.
        term: u64,
        /// The log index up to which it has applied.
        revision: u64,
    },
    /// To [`Request::ListKeys`]; fewer than asked for means no more.
    Keys(Vec<KeyInfo>),
    /// To [`Request::Status`].
    Status(ClusterStatus),
    /// To [`Request::Rooms`]; fewer than asked for means no more.
    Rooms {
        /// The log index up to which the answering node knew.
        revision: u64,
        /// The page.
        rooms: Vec<Grant>,
    },
    /// To [`Request::AddMember`]: the raft id it was given.
    Member {
        /// The raft id.
        raft_id: u64,
    },
    /// To [`Request::Probe`].
    Probe(Disk),
    /// To [`Request::Settings`].
    Settings(Vec<(String, String)>),
    /// To [`Request::Loads`].
    Loads(Vec<(NodeId, Load)>),
    /// To [`Request::Denylist`]; fewer than asked for means no more.
    Denylist(Vec<(DenialTarget, Denial)>),
    /// To [`Request::KeyDetails`]; fewer than asked for means no more.
    KeyDetails(Vec<KeyDetails>),
    /// To [`Request::UseKey`].
    Key(KeyVerdict),
    /// To [`Request::Clock`].
    Clock {
        /// Milliseconds by which the sender's clock is ahead of the others, negative if it is behind; none
        /// while no other node has told its time.
        ahead_ms: Option<i64>,
    },
    /// To [`Request::Clocks`]: milliseconds by which each node's clock is ahead of the others.
    Clocks(Vec<(NodeId, i64)>),
    /// To [`Request::Records`], by kind and id. Those that have ended may be among them.
    Records {
        /// The log index up to which the answering node knew.
        revision: u64,
        /// The records.
        records: Vec<Record>,
    },
    /// To [`Request::Transcoders`], the best first.
    Transcoders(Vec<(NodeId, SocketAddr)>),
    /// To [`Request::Sources`]; [`Response::Done`] if the sender's list is the same.
    Sources {
        /// The digest of the list.
        digest: u64,
        /// At most [`MAX_SOURCES`].
        rooms: Vec<(RoomId, PullMode)>,
    },
    /// To [`Request::Conditions`]: the nodes that have any.
    Conditions(Vec<(NodeId, Conditions)>),
    /// To [`Request::Facts`].
    Facts(FactsUpdate),
    /// To [`Request::Reports`].
    Reports(Vec<ReportGroup>),
    /// To [`Request::RecordUsage`]; fewer than asked for means no more.
    RecordUsage(Vec<RecordUsage>),
}

/// One message between voters. The message itself is the raft crate's protobuf, opaque here.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RaftFrame {
    /// The sender's cluster; another one is refused.
    pub cluster: ClusterId,
    /// The raft id of the sender.
    pub from: u64,
    /// The raft id it is meant for; a node that has another refuses.
    pub to: u64,
    /// Protobuf `eraftpb.Message`.
    pub message: bytes::Bytes,
}

#[cfg(test)]
mod tests;
