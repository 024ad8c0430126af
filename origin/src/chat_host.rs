//! The rooms at home on this node, as their chat needs them.

use std::sync::Arc;

use chat::home::{HomeRoom, Placement, RetainedState, RoomHost, StreamState};
use futures_util::future::BoxFuture;
use futures_util::stream::{BoxStream, StreamExt as _, unfold};
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;
use wire::{Epoch, RoomId};

use crate::registry::{Place, Registry};
use crate::room::{Room, State};

/// The registry, as what opens rooms for their chat.
#[derive(Debug)]
pub(crate) struct ChatHost(pub(crate) Arc<Registry>);

impl RoomHost for ChatHost {
    fn get(&self, room: &RoomId) -> Option<Arc<dyn HomeRoom>> {
        self.0.get(room).map(|room| room as Arc<dyn HomeRoom>)
    }

    fn adopt<'a>(&'a self, room: &'a RoomId) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            tokio::select! {
                _ = self.0.adopt(room, None) => {}
                _ = self.0.opening(room) => {}
            }
        })
    }

    fn open<'a>(&'a self, room: &'a RoomId, may_open: bool) -> BoxFuture<'a, Placement> {
        Box::pin(async move {
            let place = tokio::select! {
                place = self.0.open(room, may_open) => place,
                opening = self.0.opening(room) => return Placement::Here(opening),
            };
            match place {
                Ok(Some(Place::Here(room))) => Placement::Here(room),
                Ok(Some(Place::There(grant))) => Placement::Elsewhere(grant.home),
                Ok(None) => Placement::NotOpen,
                Err(_) => Placement::Unavailable,
            }
        })
    }
}

impl HomeRoom for Room {
    fn id(&self) -> &RoomId {
        self.id()
    }

    fn epoch(&self) -> Epoch {
        self.epoch()
    }

    fn generation(&self) -> u64 {
        self.generation()
    }

    fn has_moved(&self) -> bool {
        self.has_moved()
    }

    fn closed(&self) -> &CancellationToken {
        self.closed()
    }

    fn hold(&self, held: bool) -> BoxFuture<'_, ()> {
        Box::pin(self.hold(held))
    }

    fn stream_state(&self) -> Option<StreamState> {
        Some(match self.facts().state {
            State::Live => StreamState::Live,
            State::Grace => StreamState::Gap,
            State::Idle => StreamState::Ended,
        })
    }

    fn stream_changes(&self) -> BoxStream<'static, ()> {
        unfold(self.watch_facts(), |mut facts| async move {
            facts.changed().await.ok()?;
            Some(((), facts))
        })
        .boxed()
    }

    fn retained(&self) -> &Mutex<Option<RetainedState>> {
        self.chat_state()
    }
}
