//! A room that has moved here and still looks for its stream, as its chat sees it.
//!
//! The search takes seconds when no donor comes, as for a room without a stream. Chat has a recovery of its own, and
//! runs meanwhile.

use std::sync::Arc;

use chat::home::{HomeRoom, RetainedState, StreamState};
use cluster::Grant;
use futures_util::future::BoxFuture;
use futures_util::stream::{BoxStream, StreamExt as _, once};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tracing::info;
use wire::{Epoch, RoomId};

use crate::room::{Room, Tenure};

/// See the module. Once the room is open, all calls go to it.
#[derive(Debug)]
pub(crate) struct Opening {
    tenure: Arc<Tenure>,
    /// Time by which an earlier home that still serves the room has offered it.
    pub(super) offers_due: Instant,
    room: watch::Sender<Option<Arc<Room>>>,
    /// Whether members keep the room open. Locked until the room has been told.
    is_held: tokio::sync::Mutex<bool>,
}

impl Opening {
    pub(super) fn new(tenure: Arc<Tenure>, offers_due: Instant) -> Self {
        Self { tenure, offers_due, room: watch::Sender::new(None), is_held: false.into() }
    }

    /// Takes the room that was opened under the tenure.
    pub(super) async fn complete(&self, room: &Arc<Room>) {
        let is_held = self.is_held.lock().await;
        self.room.send_replace(Some(Arc::clone(room)));
        if *is_held {
            room.hold(true).await;
        }
    }

    fn grant(&self) -> &Grant {
        &self.tenure.grant
    }

    fn room(&self) -> Option<Arc<Room>> {
        self.room.borrow().clone()
    }
}

impl HomeRoom for Opening {
    fn id(&self) -> &RoomId {
        &self.grant().room
    }

    fn epoch(&self) -> Epoch {
        self.grant().epoch
    }

    fn generation(&self) -> u64 {
        self.grant().generation
    }

    fn has_moved(&self) -> bool {
        true
    }

    fn closed(&self) -> &CancellationToken {
        &self.tenure.closed
    }

    fn hold(&self, held: bool) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let mut is_held = self.is_held.lock().await;
            *is_held = held;
            match self.room() {
                Some(room) => room.hold(held).await,
                None if held => info!(room = %self.id(), "chat starts before the stream is found"),
                None => {}
            }
        })
    }

    fn stream_state(&self) -> Option<StreamState> {
        self.room()?.stream_state()
    }

    fn stream_changes(&self) -> BoxStream<'static, ()> {
        let mut room = self.room.subscribe();
        let opened = async move { room.wait_for(Option::is_some).await.ok()?.clone() };
        let changes = |room: Arc<Room>| once(async {}).chain(room.stream_changes());
        once(opened).filter_map(std::future::ready).flat_map(changes).boxed()
    }

    fn retained(&self) -> &Mutex<Option<RetainedState>> {
        &self.tenure.chat_state
    }
}
