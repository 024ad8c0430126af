//! Services of a home for other nodes: replication out to edges, and pushes taken from ingests.
//!
//! In: `Subscribe`, `Fetch`, `Opus` and `Contribute` streams from the cluster's QUIC endpoint. Out: each subscription is
//! served by [`replication::serve`]; a fetch is answered from the room's feed; a contribution is an ordinary push into
//! the room. The [`crate::registry`] knows the rooms of this node; nothing here decides it.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use base::{Compat, Release};
use futures_util::future::OptionFuture;
use tracing::{Instrument, debug, debug_span};
use wire::egress::Traffic;
use wire::endpoint::Peer;
use wire::replica::{
    Fetch, FetchReply, FromEdge, FromHome, LIVE_OFFER, MAX_REQUEST_BYTES, OFFER, Resume, Subscribe,
};
use wire::service::{Service, Serving, Stream, StreamKind};
use wire::stream::{Receiver, Sender};

use crate::contribute;
use crate::error::Error;
use crate::registry::{DonorOffer, Registry};
use crate::room::Metrics;
use crate::room::renditions::RenditionSource;
use crate::tasks::opus::Standby;

/// Time limit for a peer's request on a stream it opened.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// The service that feeds edges.
#[derive(Debug)]
pub(crate) struct Replicate {
    rooms: Arc<Registry>,
    standby: Arc<Standby>,
    compat: Compat,
    metrics: Arc<Metrics>,
}

impl Replicate {
    pub(crate) fn new(
        rooms: Arc<Registry>,
        standby: Arc<Standby>,
        compat: Compat,
        metrics: Arc<Metrics>,
    ) -> Self {
        Self { rooms, standby, compat, metrics }
    }

    async fn subscribe(
        &self,
        peer: Arc<Peer>,
        mut sender: Sender,
        mut receiver: Receiver,
    ) -> Result<(), Error> {
        let asked: Subscribe = receiver.read_response(MAX_REQUEST_BYTES, REQUEST_TIMEOUT).await?;
        let is_offer = matches!(asked.subscription, OFFER | LIVE_OFFER);
        let offer = DonorOffer::new(Arc::clone(&peer), &asked);
        let id = asked.feed.room.clone();
        let mut adopting = pin!(self.rooms.adopt(&id, offer.clone()));
        let adopted = tokio::select! {
            biased;
            adopted = &mut adopting => adopted,
            Some(true) = OptionFuture::from(offer.as_ref().map(DonorOffer::prepared)) => {
                sender.write_message(&FromHome::Preparing).await?;
                sender.finish();
                // That home sends an ordinary offer when it has stopped.
                drop(adopting.await);
                return Ok(());
            }
            Some(FromEdge::WantsOpus(true)) = receiver.peek_message(MAX_REQUEST_BYTES), if !is_offer => {
                self.standby.prepare(&id);
                adopting.await
            }
        };
        let room = match adopted {
            Ok(room) => room,
            Err(elsewhere) => {
                debug!(room = %asked.feed.room, "not the home");
                let epoch = elsewhere.as_ref().map_or(wire::Epoch(0), |grant| grant.epoch);
                let hint = elsewhere.map(|grant| grant.home);
                sender.write_message(&FromHome::NotHome { epoch, hint }).await?;
                sender.finish();
                return Ok(());
            }
        };
        if is_offer {
            let epoch = room.epoch();
            sender.write_message(&FromHome::Accepted { epoch }).await?;
            sender.finish();
            return Ok(());
        }
        // It shortens playlists below `hls.window`, which was a strict minimum before.
        if let Some(resume) = asked.resume.filter(Resume::has_stream)
            && self.compat.get() >= Release::V0_3
        {
            room.note_position(&resume).await;
        }
        // A next home of 0.2.0 would not wait for it after a planned move.
        let is_own_edge = peer.node() == self.rooms.client().node()
            && asked.feed.rendition.is_none()
            && self.rooms.is_upgraded_to(Release::V0_3);
        let _own_edge = is_own_edge.then(|| room.count_own_edge());
        let source: Arc<dyn replication::Source> = match asked.feed.rendition {
            None => room,
            Some(name) => match RenditionSource::find(&room, name) {
                Some(rendition) => Arc::new(rendition),
                None => {
                    debug!(feed = %asked.feed, "no such rendition");
                    let not_home = FromHome::NotHome { epoch: room.epoch(), hint: None };
                    sender.write_message(&not_home).await?;
                    sender.finish();
                    return Ok(());
                }
            },
        };
        let _gauge = self.metrics.subscription();
        Ok(replication::serve(source, asked, peer, sender, receiver).await?)
    }

    /// Serves an edge whose subscription cannot carry Opus, because it or its relay runs 0.2.0.
    async fn opus(&self, mut sender: Sender, mut receiver: Receiver) -> Result<(), Error> {
        let room = receiver.read_response(MAX_REQUEST_BYTES, REQUEST_TIMEOUT).await?;
        // In a move, this waits for the takeover.
        let room = self.rooms.adopt(&room, None).await.map_err(|_| Error::NotHome)?;
        let mut listener = room.opus().channel.listen();
        sender.carry_source();
        let send = async {
            loop {
                sender.write_message(&listener.next().await).await?;
            }
        };
        tokio::select! {
            () = room.closed().cancelled() => Ok(()),
            // The edge sends nothing more, and ends its side when it has no viewers.
            _ = receiver.read_frame(0) => Ok(()),
            sent = send => sent,
        }
    }

    async fn fetch(&self, mut sender: Sender, mut receiver: Receiver) -> Result<(), Error> {
        let fetch: Fetch = receiver.read_response(MAX_REQUEST_BYTES, REQUEST_TIMEOUT).await?;
        let feed = self.rooms.get(&fetch.feed.room).and_then(|room| match fetch.feed.rendition {
            None => Some(room.feed().clone()),
            Some(name) => room.renditions().get(name),
        });
        let msn = media::manifest::Msn(fetch.msn);
        let found = feed.filter(|feed| {
            let epoch = media::manifest::Epoch(fetch.epoch.0);
            feed.segment_frames(msn, u32::MAX).is_some_and(|s| s.is_named(epoch))
        });
        let Some(feed) = found else {
            sender.write_message(&FetchReply::Gone).await?;
            sender.finish();
            return Ok(());
        };
        sender.write_message(&FetchReply::Found).await?;
        sender.set_traffic(Traffic::Fetch);
        let sent = |bytes| self.metrics.sent(bytes);
        Ok(replication::pump(&feed, msn, fetch.first_frame, &mut sender, &sent).await?)
    }
}

impl Service for Replicate {
    fn kinds(&self) -> &'static [StreamKind] {
        &[StreamKind::Subscribe, StreamKind::Fetch, StreamKind::Contribute, StreamKind::Opus]
    }

    fn serve(self: Arc<Self>, peer: Arc<Peer>, stream: Stream) -> Serving {
        let kind = stream.kind;
        let span = debug_span!("replicate", peer = %peer.node(), %kind);
        Box::pin(
            async move {
                let served = match (kind, stream.both()) {
                    (StreamKind::Subscribe, Ok((sender, receiver))) => {
                        self.subscribe(peer, sender, receiver).await
                    }
                    (StreamKind::Contribute, Ok((sender, receiver))) => {
                        contribute::home::receive(&self.rooms, &peer, sender, receiver).await
                    }
                    (StreamKind::Opus, Ok((sender, receiver))) => self.opus(sender, receiver).await,
                    (_, Ok((sender, receiver))) => self.fetch(sender, receiver).await,
                    (_, Err(e)) => Err(e.into()),
                };
                if let Err(error) = served {
                    debug!(%error, "stream ended");
                }
            }
            .instrument(span),
        )
    }
}
