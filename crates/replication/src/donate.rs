//! Donation of a room's stream to a new home that takes the room over.
//!
//! In: `Donate` streams that homes open. Out: the manifest of a feed, and the frames of its segments. The
//! owner of the feed does not matter here: an edge, which received the room, or a home that has given it up. Which
//! home may ask is not checked: every node of the cluster may see what viewers see.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use media::feed::{Feed, SegmentFrames};
use media::manifest::{Entry, Manifest, Msn, encode};
use tracing::debug;
use wire::egress::Traffic;
use wire::endpoint::Peer;
use wire::replica::{Donate, Donated, Fetch, MAX_REQUEST_BYTES};
use wire::service::{Service, Serving, Stream, StreamKind};
use wire::stream::{Receiver, Sender};
use wire::{FeedId, Rendition, RoomId};

use crate::receiver::decode_batch;
use crate::{Error, record};

/// Time limit for a home's request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// A role that may have something of a room or rendition.
pub type Holder = Box<dyn Fn(&FeedId) -> Option<Feed> + Send + Sync>;

/// Ends the stream of a room that this node serves until its next home takes over, so that the manifests are final.
pub type Stopper = Box<dyn Fn(&RoomId) -> BoxFuture<'static, ()> + Send + Sync>;

/// Answers homes.
pub struct Donations {
    holders: Vec<Holder>,
    stopper: Option<Stopper>,
}

impl Donations {
    /// Answers with what `holders` have. Register it with the node's endpoint.
    #[must_use]
    pub fn new(holders: Vec<Holder>, stopper: Option<Stopper>) -> Self {
        Self { holders, stopper }
    }

    /// The feed that reaches furthest.
    fn feed(&self, id: &FeedId) -> Option<Feed> {
        let feeds = self.holders.iter().filter_map(|holder| holder(id));
        feeds.max_by_key(|feed| feed.continuable().head())
    }

    /// The most frames that any role has of a segment. An edge that follows the new home is ahead of the room that this
    /// node has given up, but may lack its past.
    fn frames(&self, fetch: &Fetch) -> Option<SegmentFrames> {
        let feeds = self.holders.iter().filter_map(|holder| holder(&fetch.feed));
        feeds
            .filter_map(|feed| feed.segment_frames(Msn(fetch.msn), fetch.first_frame))
            .filter(|segment| segment.epoch.0 == fetch.epoch.0)
            .max_by_key(|segment| segment.frames.len())
    }

    async fn answer(&self, mut sender: Sender, mut receiver: Receiver) -> Result<(), Error> {
        let request = receiver.read_response(MAX_REQUEST_BYTES, REQUEST_TIMEOUT).await?;
        if let (Donate::Manifest(room) | Donate::Renditions(room), Some(stop)) =
            (&request, &self.stopper)
        {
            stop(room).await;
        }
        match request {
            Donate::Manifest(room) => {
                let donated = match self.feed(&room.into()) {
                    Some(feed) => Donated::Manifest(encoded(&feed)?),
                    None => Donated::Gone,
                };
                sender.write_message(&donated).await?;
            }
            Donate::Segment(fetch) => self.segment(fetch, &mut sender).await?,
            Donate::Renditions(room) => self.renditions(room, &mut sender).await?,
            _ => sender.write_message(&Donated::Gone).await?,
        }
        sender.finish();
        Ok(())
    }

    async fn renditions(&self, room: RoomId, sender: &mut Sender) -> Result<(), Error> {
        let Some(source) = self.feed(&room.clone().into()) else { return Ok(()) };
        for listed in &source.continuable().renditions().video {
            let Some(name) = Rendition::new(&listed.name) else { continue };
            let id = FeedId::of(room.clone(), name);
            if let Some(feed) = self.feed(&id) {
                sender.write_message(&Donated::Rendition(id, encoded(&feed)?)).await?;
            }
        }
        Ok(())
    }

    async fn segment(&self, fetch: Fetch, sender: &mut Sender) -> Result<(), Error> {
        let Some(segment) = self.frames(&fetch) else {
            sender.write_message(&Donated::Gone).await?;
            return Ok(());
        };
        sender.write_message(&Donated::Segment).await?;
        sender.set_traffic(Traffic::Fetch);
        for frame in segment.frames {
            let record = record(frame);
            sender.write_frame_parts(&[record.header(), record.payload]).await?;
        }
        Ok(())
    }
}

impl Service for Donations {
    fn kinds(&self) -> &'static [StreamKind] {
        &[StreamKind::Donate]
    }

    fn serve(self: Arc<Self>, peer: Arc<Peer>, stream: Stream) -> Serving {
        Box::pin(async move {
            let answered = match stream.both() {
                Ok((sender, receiver)) => self.answer(sender, receiver).await,
                Err(error) => Err(error.into()),
            };
            if let Err(error) = answered {
                debug!(home = %peer.node(), %error, "donation failed");
            }
        })
    }
}

fn encoded(feed: &Feed) -> Result<Vec<Bytes>, Error> {
    Ok(feed.continuable().dump().iter().map(encode).collect::<Result<_, _>>()?)
}

/// The manifest that a donor has sent; none if it is empty.
///
/// # Errors
/// When an entry cannot be read, or contradicts those before it.
pub fn donated_manifest(encoded: &[Bytes]) -> Result<Option<Manifest>, Error> {
    let mut entries = decode_batch(encoded)?.into_iter();
    let Some(Entry::Header(header)) = entries.next() else { return Ok(None) };
    let mut manifest = Manifest::new(header);
    for entry in entries {
        manifest.apply(&entry).map_err(media::feed::Error::from)?;
    }
    Ok(Some(manifest))
}

#[cfg(test)]
mod tests {
    use media::feed::Limits;
    use media::frame::Frame;
    use media::manifest::{Config, Epoch, Header, PartEnd, PartNumber, SegmentOpen, TrackTimes};
    use media::track::TrackId;

    use super::*;

    /// Has `frames` of segment 1, and lists `parts` of them.
    fn holder(frames: u64, parts: u32) -> Holder {
        let (epoch, msn, at) = (Epoch(1), Msn(1), TrackTimes::default());
        let header = Header {
            epoch,
            generation: 1,
            render_version: 1,
            constants: None,
            bandwidth_bps: 1,
            average_bandwidth_bps: 1,
            frame_rate_milli: None,
        };
        let feed = Feed::new(header, Limits::default());
        let open = SegmentOpen {
            msn,
            epoch,
            config: 1,
            discontinuity: false,
            pdt_ms: 0,
            first_part: PartNumber(1),
            start: at,
        };
        feed.apply(vec![Entry::Config(Config { id: 1, tracks: Vec::new() }), Entry::Open(open)])
            .unwrap();
        for dts in 0..frames {
            let frame =
                Frame { track: TrackId::Video, dts, cts: 0, key: true, payload: "x".into() };
            feed.push_next(msn, frame).unwrap();
        }
        for frames_end in 1..=parts {
            let part = PartNumber(frames_end.into());
            let end = PartEnd { msn, part, frames_end, duration: 1, independent: true, end: at };
            feed.apply(vec![Entry::Part(end)]).unwrap();
        }
        Box::new(move |_| Some(feed.clone()))
    }

    #[test]
    fn segment_comes_from_the_role_that_has_most_of_it() {
        let donations = Donations::new(vec![holder(5, 1), holder(2, 2)], None);
        let feed = FeedId::from("live/a".parse::<RoomId>().unwrap());
        assert_eq!(donations.feed(&feed).unwrap().frames_of(Msn(1)), 2);
        let fetch = Fetch { feed, epoch: wire::Epoch(1), msn: 1, first_frame: 0 };
        assert_eq!(donations.frames(&fetch).unwrap().frames.len(), 5);
    }
}
