//! Content of a watch stream: homes and records of rooms, nodes, denials, sources and facts.

use serde::{Deserialize, Serialize};

use super::{Denial, DenialTarget, FactSheet, Location, NodeInfo, PullMode, Record};
use crate::{ClusterId, NodeId, Region, RoomId};

/// From the watcher, on a watch stream.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum WatchRequest {
    /// Tell me where this room is, now and whenever that changes.
    Subscribe {
        /// The room; it need not exist.
        room: RoomId,
    },
    /// No longer.
    Unsubscribe {
        /// The room.
        room: RoomId,
    },
    /// As [`WatchRequest::Subscribe`], with the room's records. Since 0.3.0.
    SubscribeWithRecords {
        /// The room.
        room: RoomId,
    },
}

/// To the watcher. A stream begins with [`WatchEvent::Resync`], the node table and
/// [`WatchEvent::Synced`]. Several changes of one thing may come as one event with the last of them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum WatchEvent {
    /// The whole node table and every subscribed room follow; forget nodes not in it.
    Resync {
        /// The log index up to which the sender knows.
        revision: u64,
    },
    /// A row of the node table.
    Node {
        /// The log index up to which the sender knew.
        revision: u64,
        /// The row.
        node: NodeInfo,
    },
    /// A node left the table.
    NodeGone {
        /// The log index up to which the sender knew.
        revision: u64,
        /// The node.
        id: NodeId,
    },
    /// Place of a subscribed room.
    Room {
        /// The room.
        room: RoomId,
        /// The location of its home.
        location: Location,
    },
    /// Everything up to this revision has been sent. Ends a resync, and comes at least every
    /// [`super::WATCH_PROGRESS_MS`] as a sign of life: a watcher that knows from the leader of a higher
    /// revision sees by it that this control node lags, and watches at another.
    Synced {
        /// The log index up to which the sender knew.
        revision: u64,
    },
    /// The subscription is not held: the stream is at its limit of rooms. Ask by locate instead.
    Refused {
        /// The room.
        room: RoomId,
    },
    /// Something is denied, or, without a denial, allowed again. A resync brings all denials in force.
    Denial {
        /// The log index up to which the sender knew.
        revision: u64,
        /// The denied room, token, user or key.
        on: DenialTarget,
        /// For how long.
        denial: Option<Denial>,
    },
    /// As [`WatchEvent::Room`], which means that the room has no relays.
    Relays {
        /// The room.
        room: RoomId,
        /// Its home.
        location: Location,
        /// The relay of each region that has one.
        relays: Vec<(Region, NodeId)>,
    },
    /// All records of a room, after each event about it.
    Records {
        /// The log index up to which the sender knew.
        revision: u64,
        /// The room.
        room: RoomId,
        /// The records, by kind and id. Those that have ended may be among them.
        records: Vec<Record>,
    },
    /// All rooms that have a source. Since 0.3.0.
    Sources {
        /// The log index up to which the sender knew.
        revision: u64,
        /// At most [`super::MAX_SOURCES`].
        rooms: Vec<(RoomId, PullMode)>,
    },
    /// All facts. Since 0.3.0.
    Facts {
        /// The cluster, and the log index up to which the sender knew.
        revision: (ClusterId, u64),
        /// The facts.
        sheet: FactSheet,
    },
    /// As [`WatchEvent::NodeGone`], for a node that an operator has removed. A resync brings all of them. Since 0.3.0.
    NodeRemoved {
        /// The log index up to which the sender knew.
        revision: u64,
        /// The node.
        id: NodeId,
    },
}
