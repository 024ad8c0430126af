//! The rooms of this node, as their chat needs them: their homes and the state of their streams.
//!
//! Implemented by the origin. A chat room exists for as long as its room is open, and is ordered under its epoch.

use std::fmt::Debug;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use futures_util::stream::BoxStream;
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;
use wire::{Epoch, NodeId, RoomId};

use super::core::{RetainedState, StreamState};

/// Rooms whose home this node is, or may become.
pub trait RoomHost: Debug + Send + Sync + 'static {
    /// The room, if this node is its home.
    fn get(&self, room: &RoomId) -> Option<Arc<dyn HomeRoom>>;

    /// Finds the home of a room; this node becomes it if there is none and `may_open`.
    fn open<'a>(&'a self, room: &'a RoomId, may_open: bool) -> BoxFuture<'a, Placement>;

    /// Takes the room if the leader has placed it here, which the control node beside this one may not know yet.
    fn adopt<'a>(&'a self, _room: &'a RoomId) -> BoxFuture<'a, ()> {
        Box::pin(async {})
    }
}

/// The home of a room.
#[derive(Debug)]
pub enum Placement {
    /// This node.
    Here(Arc<dyn HomeRoom>),
    /// Another node.
    Elsewhere(NodeId),
    /// The room is not open.
    NotOpen,
    /// Not known now.
    Unavailable,
}

/// A room at its home.
pub trait HomeRoom: Debug + Send + Sync + 'static {
    /// The room.
    fn id(&self) -> &RoomId;

    /// The epoch under which this node is its home.
    fn epoch(&self) -> Epoch;

    /// Names the room's broadcast at all its homes.
    fn generation(&self) -> u64;

    /// Whether the room has a past at another home.
    fn has_moved(&self) -> bool;

    /// Cancelled when this node is no longer its home.
    fn closed(&self) -> &CancellationToken;

    /// Keeps the room open without a publisher while it has members.
    fn hold(&self, held: bool) -> BoxFuture<'_, ()>;

    /// The state of its stream; none while that of an earlier home is being recovered.
    fn stream_state(&self) -> Option<StreamState>;

    /// An item whenever the stream may have changed its state; ends with the room.
    fn stream_changes(&self) -> BoxStream<'static, ()>;

    /// Chat state that is kept while the room has no members.
    fn retained(&self) -> &Mutex<Option<RetainedState>>;
}
