//! Nodes: their role, capacity and load; rows of the replicated node table, and content of heartbeats.

use std::fmt;
use std::net::SocketAddr;

use serde::{Deserialize, Serialize};

use crate::{NodeId, Region, RoomId};

/// Parts of Tidewater that a node runs, as a set.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Roles(pub u8);

impl Roles {
    /// Votes on placement, or could.
    pub const CONTROL: Roles = Roles(1);
    /// Accepts publishers and may be the home of rooms.
    pub const ORIGIN: Roles = Roles(2);
    /// Serves viewers.
    pub const EDGE: Roles = Roles(4);
    /// An edge that records rooms. It has no name: `[record]` of the configuration decides it.
    pub const RECORDER: Roles = Roles(8);
    /// Makes renditions for the homes of rooms.
    pub const TRANSCODE: Roles = Roles(16);

    /// The roles of both sets.
    #[must_use]
    pub const fn with(self, other: Roles) -> Roles {
        Roles(self.0 | other.0)
    }

    /// Whether every role of `other` is in this set.
    #[must_use]
    pub const fn has(self, other: Roles) -> bool {
        self.0 & other.0 == other.0
    }

    /// Whether a node with these roles comes and goes with the load: an edge or a transcoder.
    #[must_use]
    pub const fn is_scaled(self) -> bool {
        !self.has(Roles::CONTROL) && !self.has(Roles::ORIGIN)
    }

    /// The names of the roles in the set, as the configuration writes them.
    pub fn names(self) -> impl Iterator<Item = &'static str> {
        Self::NAMES.into_iter().filter_map(move |(role, name)| self.has(role).then_some(name))
    }

    /// The roles with these names; unknown ones are ignored.
    pub fn named<'a>(names: impl Iterator<Item = &'a str>) -> Roles {
        let role = |name| Self::NAMES.into_iter().find(|(_, known)| *known == name);
        names.filter_map(role).fold(Roles::default(), |all, (role, _)| all.with(role))
    }

    const NAMES: [(Roles, &'static str); 4] = [
        (Roles::CONTROL, "control"),
        (Roles::ORIGIN, "origin"),
        (Roles::EDGE, "edge"),
        (Roles::TRANSCODE, "transcode"),
    ];
}

impl fmt::Debug for Roles {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.names()).finish()
    }
}

/// Capacity of a node. 0 means no limit.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Capacity {
    /// Rooms it may be home of.
    pub rooms: u32,
    /// Viewers it may serve.
    pub viewers: u32,
    /// Bits per second it may send.
    pub egress_bps: u64,
}

/// Versions that a node understands, so that the cluster uses those that all its nodes know.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Versions {
    /// Control messages: [`super::CONTROL_VERSION`] of its build.
    pub control: u16,
    /// Highest format of replicated commands it applies.
    pub log: u16,
    /// Highest render version it produces; it also produces the one before.
    pub render: u16,
}

/// A node's description of itself when it registers. Replicated.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeSpec {
    /// Its name, the SAN of its certificate.
    pub id: NodeId,
    /// Random, drawn at each start of the process: a new one means everything in its memory is gone.
    pub incarnation: u64,
    /// Its roles.
    pub roles: Roles,
    /// Its region.
    pub region: Region,
    /// Its capacity.
    pub capacity: Capacity,
    /// Address at which other nodes reach its QUIC endpoint.
    pub addr: SocketAddr,
    /// Base URLs under which viewers reach it, best first, at most [`super::MAX_VIEWER_URLS`].
    pub viewer_urls: Vec<String>,
    /// Versions that it understands.
    pub versions: Versions,
}

/// Whether placement counts on a node. Replicated.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum NodeState {
    /// It heartbeats and takes rooms.
    Up,
    /// It works, takes no new room, and its rooms are being moved away.
    Draining,
    /// It has not been heard of for longer than its lease.
    Down,
}

impl fmt::Display for NodeState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            NodeState::Up => "up",
            NodeState::Draining => "draining",
            NodeState::Down => "down",
        })
    }
}

/// One row of the node table.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeInfo {
    /// Its description of itself.
    pub spec: NodeSpec,
    /// Whether placement counts on it.
    pub state: NodeState,
}

/// Load of a node, sent with each heartbeat. Soft state of the leader, never replicated.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Load {
    /// Rooms it is home of.
    pub rooms: u32,
    /// Viewers it serves.
    pub viewers: u32,
    /// Bits per second it sends.
    pub egress_bps: u64,
    /// Share of all its cores in use, in thousandths.
    pub cpu_permille: u16,
    /// One past the highest media sequence number it has made or shown, of any room: a room that
    /// starts anew without a known past starts no lower.
    pub head_msn: u64,
}

/// Reasons why a node should get no new work. Soft state of the leader, never replicated. Bits that this build does not
/// know count as overload.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Conditions(u8);

impl Conditions {
    /// The wire version from which a control node knows [`super::Request::Conditions`].
    pub const SINCE: u16 = 4;
    /// It is short of CPU.
    pub const CPU: Self = Self(1);
    /// It is short of memory.
    pub const MEMORY: Self = Self(2);
    /// It is short of file descriptors.
    pub const FILES: Self = Self(4);
    /// It is an edge whose links cannot carry all its rooms.
    pub const STARVED: Self = Self(8);
    /// Other nodes cannot connect to it.
    pub const UNREACHABLE: Self = Self(16);
    /// It is an edge whose viewers use most of `node.bandwidth`.
    pub const BANDWIDTH: Self = Self(32);
    /// It is an edge that lacks a valid certificate for some of its names.
    pub const CERTIFICATE: Self = Self(64);

    /// The conditions of both sets.
    #[must_use]
    pub const fn with(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }

    /// Whether all conditions of `other` are in this set.
    #[must_use]
    pub const fn has(self, other: Self) -> bool {
        self.0 & other.0 == other.0
    }

    /// Whether there is no condition.
    #[must_use]
    pub const fn is_empty(self) -> bool {
        self.0 == 0
    }

    /// Whether the node is short of a resource of its own, or unreachable.
    #[must_use]
    pub const fn is_overloaded(self) -> bool {
        self.0 & !Self::STARVED.0 != 0
    }

    /// Whether the node does not receive all its rooms.
    #[must_use]
    pub const fn is_starved(self) -> bool {
        self.0 & Self::STARVED.0 != 0
    }

    /// The names of the conditions, as the API writes them.
    pub fn names(self) -> impl Iterator<Item = &'static str> {
        [
            (Self::CPU, "cpu"),
            (Self::MEMORY, "memory"),
            (Self::FILES, "files"),
            (Self::STARVED, "starved"),
            (Self::UNREACHABLE, "unreachable"),
            (Self::BANDWIDTH, "bandwidth"),
            (Self::CERTIFICATE, "certificate"),
        ]
        .into_iter()
        .filter_map(move |(condition, name)| (self.0 & condition.0 != 0).then_some(name))
    }
}

/// Number of subscribers in one region that receive a room from one node. Soft state of the leader, never
/// replicated.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RegionSubscribers {
    /// The room.
    pub room: RoomId,
    /// Their region.
    pub region: Region,
    /// Their number.
    pub edges: u32,
}
