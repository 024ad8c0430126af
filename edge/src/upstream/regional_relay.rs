//! This edge as a regional relay: rooms that it passes on to the other edges of its region.
//!
//! In: `Relay` streams of edges. Out: the room's stream as it comes from the home, by the same code with which a home
//! serves ([`replication::serve`]), and the home's heartbeats as they come. A request is served for as long as the
//! stream comes whole from the home itself. Whether this edge is the one that placement names does not matter: edges
//! are ahead of each other while relays change, and take detours around bad links.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::future::BoxFuture;
use media::feed::Feed;
use prometheus::IntCounter;
use replication::Error;
use tokio::sync::watch;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tracing::debug;
use wire::audience::Audience;
use wire::endpoint::Peer;
use wire::replica::{FromHome, MAX_REQUEST_BYTES, Subscribe};
use wire::service::{Service, Serving, Stream, StreamKind};
use wire::stream::{Receiver, Sender};
use wire::{Epoch, Region};

use super::{Hold, Holder, Inner, Slot, Upstreams};

/// Time limit for an edge's request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// Time limit for a room that is not received yet: several round trips to a distant home.
pub(super) const OPEN_TIMEOUT: Duration = Duration::from_millis(2500);

/// The service for other edges.
#[derive(Debug)]
pub(super) struct RegionalRelay(pub(super) Weak<Inner>);

/// A room that is passed on.
struct RelayedRoom {
    feed: Feed,
    slot: Arc<Slot>,
    sent: IntCounter,
    /// The next number for a subscriber, of whichever room.
    next_subscriber: Arc<AtomicU64>,
    closed: CancellationToken,
    /// Keeps the room subscribed.
    _hold: Hold,
}

impl RegionalRelay {
    async fn answer(
        &self,
        peer: Arc<Peer>,
        mut sender: Sender,
        mut receiver: Receiver,
    ) -> Result<(), Error> {
        let request: Subscribe = receiver.read_response(MAX_REQUEST_BYTES, REQUEST_TIMEOUT).await?;
        let Some(inner) = self.0.upgrade() else { return Ok(()) };
        let (sent, next_subscriber) = (inner.relayed.clone(), Arc::clone(&inner.next_subscriber));
        let upstreams = Upstreams { inner };
        let opened = timeout(OPEN_TIMEOUT, upstreams.hold(&request.feed, Holder::Guest)).await.ok();
        drop(upstreams);
        let taken = opened.and_then(Result::ok).and_then(|(feed, hold)| {
            let role = hold.slot.role.serve_edge().filter(|_| !*hold.slot.is_cut_off.borrow())?;
            let (slot, closed) = (Arc::clone(&hold.slot), hold.slot.superseded.child_token());
            Some((role, RelayedRoom { feed, slot, sent, next_subscriber, closed, _hold: hold }))
        });
        let Some((_role, room)) = taken else {
            sender.write_message(&FromHome::NotHome { epoch: Epoch(0), hint: None }).await?;
            sender.finish();
            return Ok(());
        };
        let (mut is_cut_off, closed) = (room.slot.is_cut_off.subscribe(), room.closed.clone());
        let close_when_cut_off = async {
            drop(is_cut_off.wait_for(|is_cut_off| *is_cut_off).await);
            closed.cancel();
            std::future::pending().await
        };
        tokio::select! {
            served = replication::serve(Arc::new(room), request, peer, sender, receiver) => served,
            never = close_when_cut_off => never,
        }
    }
}

impl replication::Source for RelayedRoom {
    fn feed(&self) -> &Feed {
        &self.feed
    }

    fn opus(&self) -> &replication::OpusChannel {
        &self.slot.opus
    }

    fn epoch(&self) -> Epoch {
        Epoch(self.feed.announced().header().epoch.0)
    }

    fn subscribers(&self) -> &AtomicU64 {
        &self.slot.subscribers
    }

    fn subscriber_id(&self) -> u64 {
        self.next_subscriber.fetch_add(1, Ordering::Relaxed)
    }

    fn set_audience(&self, subscriber: u64, audience: Option<Audience>) {
        self.slot.behind.send_modify(|behind| {
            match audience {
                Some(audience) => behind.insert(subscriber, audience.counts),
                None => behind.remove(&subscriber),
            };
        });
    }

    fn closed(&self) -> &CancellationToken {
        &self.closed
    }

    fn serving(&self) -> BoxFuture<'_, ()> {
        Box::pin(std::future::ready(()))
    }

    fn beats(&self) -> Option<watch::Receiver<replication::Beat>> {
        Some(self.slot.beats.subscribe())
    }

    fn moves(&self) -> watch::Receiver<Option<wire::replica::Move>> {
        self.slot.moves.subscribe()
    }

    fn sent(&self, bytes: usize) {
        self.sent.inc_by(bytes as u64);
    }

    fn admit(&self, region: &Region) -> Box<dyn Send> {
        // Relays are named by the subscribers of the stream itself.
        let is_stream = self.slot.id.rendition.is_none();
        Box::new(is_stream.then(|| self.slot.subscriber_counts.add(&self.slot.id.room, region)))
    }
}

impl Service for RegionalRelay {
    fn kinds(&self) -> &'static [StreamKind] {
        &[StreamKind::Relay]
    }

    fn serve(self: Arc<Self>, peer: Arc<Peer>, stream: Stream) -> Serving {
        Box::pin(async move {
            let node = peer.node().clone();
            let answered = match stream.both() {
                Ok((sender, receiver)) => self.answer(peer, sender, receiver).await,
                Err(error) => Err(error.into()),
            };
            if let Err(error) = answered {
                debug!(edge = %node, %error, "relay to an edge ended");
            }
        })
    }
}
