//! The JSON of the API, as the server writes it and the command line reads it.
//!
//! Field names are a public contract: append only. Doc comments become the descriptions in the OpenAPI document.

mod access;
mod checkup;
mod encoders;
mod fleet;
pub(crate) mod format;
mod links;
mod playout;
mod recordings;
mod records;
mod sanctions;
pub mod schemas;
mod state;
mod tasks;
mod watching;

pub use self::access::{
    AdminToken, AdminTokens, AllForbidden, CreatedKey, CreatedToken, Forbidden, Key, KeyTerms,
    Keys, NewAdminToken, NewForbidden, NewKey, NewToken, Obs, Play, Push, Revocation, Revocations,
    RoomOpened, RoomWanted, Rotation, TokenTerms, Visibilities, Visibility,
};
pub use self::checkup::{CertificateExpiry, Checkup, NodeCheckup};
pub use self::encoders::{EncoderRole, Encoders, NewEncoder, Standby};
pub use self::links::{Link, Links, MissingNode, MissingReason};
pub use self::playout::{NewPlayout, Playout};
pub use self::recordings::{
    Clip, ExpiringRecordings, MissingRange, NewClip, NewRecordingCatalog, NewRecordingSettings,
    PendingErasure, Recording, RecordingAudit, RecordingAuditEntry, RecordingCatalog,
    RecordingChange, RecordingChat, RecordingSettings, Recordings,
};
pub use self::records::{RecordUsage, RoomRecord, RoomRecords, RoomUsage};
pub use self::sanctions::{ChatKey, ChatState, Penalty, Sanction, Sanctions};
pub use self::state::{
    ClusterConfig, ClusterSetting, FileValue, Ledger, LedgerLoss, LedgerMove, LedgerRestore,
    LedgerTask, NewClusterConfig, NodeFault, RecordingStore, Renewal, Upgrade,
};
pub use self::tasks::{
    NewSource, NewTarget, NewTranscoding, Rendition, Source, Target, Targets, TaskState,
    TaskStatus, Transcoding,
};
pub use self::watching::{
    Audio, Broadcast, BroadcastTotals, Broadcasts, Group, Stream, Uplink, Video, Viewers,
};
pub use fleet::{JoinTokenInfo, JoinTokens, ScrapeTarget};
use http::HeaderName;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;
use wire::health::{Health, Severity};

/// Says the log index a backup is of.
pub const REVISION_HEADER: HeaderName = HeaderName::from_static("tidewater-revision");

/// Status of the cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Cluster {
    /// Cluster ID.
    pub cluster: String,
    /// The Raft leader, or null if none is known.
    #[schema(required)]
    pub leader: Option<String>,
    /// Raft term.
    pub term: u64,
    /// Last log index that the responding node has applied.
    pub revision: u64,
    /// The control nodes.
    pub members: Vec<Member>,
    /// All nodes, ordered by ID.
    pub nodes: Vec<Node>,
    /// Number of active rooms.
    pub rooms: u64,
    /// Source of this status: the `leader`, a `member` while there is no leader, or the `memory` of the responding
    /// node. Without a leader, node states are stale and `answers` shows reachability.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub source: Option<String>,
    /// The ledger. Absent until the cluster has recorded one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ledger: Option<Ledger>,
    /// The recording store. Absent until the cluster has registered one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recordings: Option<RecordingStore>,
    /// State of the upgrade. Absent while it is unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub upgrade: Option<Upgrade>,
    /// Cluster-wide faults, with their remedies. Absent if there are none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// A control node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = ClusterMember)]
pub struct Member {
    /// Node ID.
    pub id: String,
    /// Raft ID.
    pub raft_id: u64,
    /// QUIC endpoint, as `host:port`.
    pub address: String,
    /// Raft role: `voter`, `learner` or `joining`.
    pub part: String,
    /// State of the node's control store: `member` (current), `empty`, or `former` (an earlier membership that prevents
    /// it from participating). Absent if the node is unreachable.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub store: Option<String>,
}

/// A node of the cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Node {
    /// Node ID.
    pub id: String,
    /// Roles, such as `control`, `origin` and `edge`.
    pub roles: Vec<String>,
    /// Region.
    pub region: String,
    /// `up`, `draining` or `down`.
    pub state: String,
    /// QUIC endpoint, as `host:port`.
    pub address: String,
    /// Number of rooms whose home is this node.
    pub rooms: u32,
    /// Number of viewers; null unless the leader responded.
    #[schema(required)]
    pub viewers: Option<u32>,
    /// CPU usage, in thousandths of all cores; null unless the leader responded.
    #[schema(required)]
    pub cpu_permille: Option<u16>,
    /// Bits per second sent to viewers; null unless the leader responded.
    #[schema(required)]
    pub egress_bps: Option<u64>,
    /// Highest supported format version of the replicated log.
    pub log: u16,
    /// Highest supported format version of playlists and segments.
    pub render: u16,
    /// Whether the node was shut down gracefully. Absent if not, or if the leader has changed since.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub stopped: bool,
    /// Reasons why the node receives no new work: `cpu`, `memory`, `files`, `starved`, `unreachable`, `bandwidth`
    /// or `certificate`. Absent if there are none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub conditions: Vec<String>,
    /// Whether this node is reachable from the responding node. Absent if it was not probed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub answers: Option<bool>,
    /// Clock offset from the other nodes, in milliseconds; positive if ahead. Absent unless measured.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub clock_offset_ms: Option<i64>,
    /// Release version. Absent if it is unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
    /// Cluster-wide settings that differ from the node's configuration. Absent if there are none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub differences: Vec<String>,
    /// Faults of the node. Absent if there are none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub faults: Vec<NodeFault>,
}

/// A page of nodes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Nodes {
    /// Nodes, ordered by ID.
    pub nodes: Vec<Node>,
    /// Value of `after` for the next page; null on the last page.
    #[schema(required)]
    pub next: Option<String>,
}

/// A request to move a room.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewHome {
    /// Destination origin. By default the leader selects one.
    #[schema(value_type = Option<format::NodeId>)]
    pub to: Option<String>,
}

/// The placement of a room after a move.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Placed {
    /// Room, as `app/name`.
    pub room: String,
    /// The room's new home node.
    pub home: String,
    /// Placement epoch, which increases with every move.
    pub epoch: u64,
}

/// A request for a join token.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewJoinToken {
    /// The only node that may use the token. By default any new node may.
    #[schema(value_type = Option<format::NodeId>)]
    pub node: Option<String>,
    /// Lifetime, in seconds: up to a week, or with `uses` a year.
    #[schema(minimum = 1, maximum = 31536000)]
    pub ttl_s: u32,
    /// Makes the token reusable, for this many edges or transcoders.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(minimum = 1)]
    pub uses: Option<u32>,
    /// Roles that the node may request with `tidewater join`, and whose secrets it receives. Requires `cluster.managed`
    /// and `cluster.ca_key` on the responding node, in which case the default is `edge`; a voter named in `node`
    /// keeps its roles, and with `cluster.role_limits` any node does.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub roles: Vec<NodeRole>,
}

/// A role of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
#[expect(missing_docs, reason = "the OpenAPI document lists them by name")]
pub enum NodeRole {
    Control,
    Origin,
    Edge,
    Transcode,
}

impl From<NodeRole> for config::Role {
    fn from(role: NodeRole) -> Self {
        match role {
            NodeRole::Control => Self::Control,
            NodeRole::Origin => Self::Origin,
            NodeRole::Edge => Self::Edge,
            NodeRole::Transcode => Self::Transcode,
        }
    }
}

/// A single-use token that a new node exchanges for its certificate.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct CreatedJoinToken {
    /// The token. It is returned only once.
    pub token: String,
    /// Lifetime, in seconds.
    pub ttl_s: u32,
    /// `host:port` at which to redeem the token; null if the responding node cannot sign certificates.
    #[schema(required)]
    pub join: Option<String>,
    /// ID of a reusable token, for revoking it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub id: Option<String>,
}

/// A control node to add to the Raft group.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewMember {
    /// Node ID.
    #[schema(value_type = format::NodeId)]
    pub id: String,
    /// QUIC endpoint, as `host:port`.
    #[schema(pattern = "^[a-z0-9.-]{1,60}:[0-9]{1,4}$")]
    pub address: String,
}

/// A control node that was added to the Raft group.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Admitted {
    /// Node ID.
    pub id: String,
    /// Assigned Raft ID.
    pub raft_id: u64,
}

/// A request to transfer leadership.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewLeader {
    /// The voter that becomes leader. By default the most up-to-date one.
    #[schema(value_type = Option<format::NodeId>)]
    pub to: Option<String>,
}

/// State of a room.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum RoomState {
    /// The room has a publisher.
    Live,
    /// The publisher has disconnected, and the room is waiting for it to reconnect.
    Grace,
    /// The room has no publisher.
    Idle,
}

/// An active room. Fields that only its home node knows are absent while that node is unreachable.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Room {
    /// Room, as `app/name`.
    pub room: String,
    /// The room's key `title`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub title: Option<String>,
    /// The origin that hosts the room.
    pub home: String,
    /// The node that the publisher is connected to, or null.
    #[schema(required)]
    pub ingest: Option<String>,
    /// Placement epoch, which increases with every move.
    pub epoch: u64,
    /// `live` with a publisher, `grace` while waiting for it to reconnect, otherwise `idle`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub state: Option<RoomState>,
    /// Number of viewers, as last reported by the edges.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub viewers: Option<u64>,
    /// Number of subscribed edges.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub subscribers: Option<u64>,
    /// Age of the newest media at the home node, in milliseconds, while the room is live.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lag_ms: Option<u64>,
    /// Network address of the publisher.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub source: Option<String>,
    /// Name of the encoder.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub encoder: Option<String>,
    /// ID of the publish key that authorized the publisher.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key_id: Option<String>,
    /// The user whose token authorized the publisher.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
    /// Start of the current publishing session, in Unix milliseconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub since_unix_ms: Option<u64>,
    /// Duration of the current publishing session, in seconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub uptime_s: Option<u64>,
    /// Properties of the stream, once known.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stream: Option<Stream>,
    /// Quality of the publisher's connection, over SRT or WHIP.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub uplink: Option<Uplink>,
    /// The main and the backup encoder, while a backup is connected.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub encoders: Option<Encoders>,
    /// Overall health, derived from the most severe warning.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<format::Health>)]
    pub health: Option<Health>,
    /// Text of the first warning.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub advice: Option<String>,
    /// Problems with the stream, the most severe first.
    #[serde(default)]
    #[schema(required)]
    pub warnings: Vec<Warning>,
}

/// A problem with a stream that does not stop its delivery.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Warning {
    /// Stable, machine-readable code.
    pub code: String,
    /// The problem and its remedy.
    pub text: String,
    /// Impact on viewers.
    #[serde(default)]
    #[schema(value_type = format::Severity, required)]
    pub severity: Severity,
}

/// A page of active rooms.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Rooms {
    /// Rooms, ordered by name.
    pub rooms: Vec<Room>,
    /// Value of `after` for the next page; null on the last page.
    #[schema(required)]
    pub next: Option<String>,
}

/// `GET /readyz`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ready {
    /// Whether this node should be sent callers.
    pub ready: bool,
    /// The reasons.
    pub not_ready: Vec<String>,
    /// Settings that leave something open without credentials.
    pub warnings: Vec<String>,
}
