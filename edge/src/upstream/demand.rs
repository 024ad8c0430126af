//! Pulls on demand: asks the home of a room without a stream to pull it from its source.
//!
//! Every node has the list of such rooms, so requests for other names cost the cluster nothing. Viewers of a room share
//! one request, and a failed one is not repeated at once.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use wire::node_api::{NodeRequest, NodeResponse};
use wire::version::V0_1;
use wire::{FeedId, RoomId};

use super::directory::request;
use super::{Holder, OPEN_TIMEOUT, Upstreams};
use crate::room::RoomState;

/// Least time between two requests for a room.
const PAUSE: Duration = Duration::from_secs(1);

/// Interval of checks whether the stream has arrived.
const POLL: Duration = Duration::from_millis(20);

/// The requests for rooms that have a source; each token is cancelled with its answer.
#[derive(Debug, Default)]
pub(super) struct Demands {
    requests: Mutex<BTreeMap<RoomId, CancellationToken>>,
}

impl Upstreams {
    /// Has `room` pulled if it has a source, and waits until its stream is here or the attempt has failed.
    pub(super) async fn demand(&self, room: &RoomId) {
        let demands = &self.inner.demands;
        if !self.inner.client.watch_sources().borrow().rooms.contains_key(room) {
            return;
        }
        let start = || {
            let answered = CancellationToken::new();
            let (this, room, guard) = (self.clone(), room.clone(), answered.clone().drop_guard());
            let request = async move {
                let _ = timeout(OPEN_TIMEOUT, this.pull(&room)).await;
                drop(guard);
                sleep(PAUSE).await;
                this.inner.demands.requests.lock().remove(&room);
            };
            self.inner.tasks.spawn(self.inner.shutdown.clone().run_until_cancelled_owned(request));
            answered
        };
        let answered = demands.requests.lock().entry(room.clone()).or_insert_with(start).clone();
        answered.cancelled().await;
    }

    async fn pull(&self, room: &RoomId) -> Option<()> {
        let client = &self.inner.client;
        let (lacks_source, location) = tokio::join!(client.lacks_source(room), client.locate(room));
        if lacks_source {
            return None;
        }
        let grant = match location.ok()?.placement {
            Some(grant) => grant,
            None => client.claim(room, client.node()).await.ok()?,
        };
        let home = self.inner.links.get(&grant.home, grant.home_addr).await.ok();
        let home = home.filter(|home| home.version() >= V0_1)?;
        let answer =
            request(&home, NodeRequest::Pull { room: room.clone() }, OPEN_TIMEOUT).await.ok()?;
        if answer != (NodeResponse::Pulled { is_live: true }) {
            return None;
        }
        // This edge may still know the room as unknown, or its last stream.
        let id = FeedId::from(room.clone());
        while !self
            .hold(&id, Holder::Local)
            .await
            .is_ok_and(|(feed, _)| RoomState::of(&feed.announced()) != RoomState::Idle)
        {
            sleep(POLL).await;
        }
        Some(())
    }
}
