//! Renditions of a room at its home: a feed for each, beside that of the stream itself.
//!
//! In: outputs of [`media::rendition`], from the room's task. Out: feeds that edges subscribe to while they have
//! viewers of them. They close with the room, and share its authority and its audience.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use futures_util::future::BoxFuture;
use media::feed::{Feed, Limits};
use media::manifest::Header;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use wire::audience::Audience;
use wire::{Epoch, Region, Rendition};

use super::Room;

/// The renditions of one room. [`media::manifest::MAX_RENDITIONS`] bounds them.
#[derive(Debug, Default)]
pub(crate) struct RenditionFeeds {
    feeds: Mutex<Vec<RenditionFeed>>,
    is_multitrack: AtomicBool,
}

#[derive(Debug, Clone)]
struct RenditionFeed {
    name: Rendition,
    feed: Feed,
    subscribers: Arc<AtomicU64>,
}

impl RenditionFeeds {
    /// The feed to fill for the rendition `name`, empty at first.
    pub(super) fn open(&self, name: &str, header: &Header, limits: Limits) -> Option<Feed> {
        let name = Rendition::new(name)?;
        let mut feeds = self.feeds.lock();
        if let Some(known) = feeds.iter().find(|known| known.name == name) {
            return Some(known.feed.clone());
        }
        let feed = Feed::new(Header { constants: None, ..header.clone() }, limits);
        feeds.push(RenditionFeed { name, feed: feed.clone(), subscribers: Arc::default() });
        Some(feed)
    }

    /// The feed of a rendition.
    pub(crate) fn get(&self, name: Rendition) -> Option<Feed> {
        self.find(name).map(|found| found.feed)
    }

    /// Whether an edge receives the rendition `name`.
    pub(crate) fn has_subscribers(&self, name: &str) -> bool {
        let found = Rendition::new(name).and_then(|name| self.find(name));
        found.is_some_and(|found| found.subscribers.load(Ordering::Relaxed) > 0)
    }

    /// Whether the publisher sends renditions itself.
    pub(crate) fn is_multitrack(&self) -> bool {
        self.is_multitrack.load(Ordering::Relaxed)
    }

    pub(super) fn set_multitrack(&self, is_multitrack: bool) {
        self.is_multitrack.store(is_multitrack, Ordering::Relaxed);
    }

    fn find(&self, name: Rendition) -> Option<RenditionFeed> {
        self.feeds.lock().iter().find(|known| known.name == name).cloned()
    }
}

/// A rendition as it is served to subscribers.
#[derive(Debug)]
pub(crate) struct RenditionSource {
    room: Arc<Room>,
    rendition: RenditionFeed,
}

impl RenditionSource {
    /// The rendition `name` of `room`, if there is one.
    pub(crate) fn find(room: &Arc<Room>, name: Rendition) -> Option<Self> {
        let rendition = room.renditions().find(name)?;
        Some(Self { room: Arc::clone(room), rendition })
    }
}

impl replication::Source for RenditionSource {
    fn feed(&self) -> &Feed {
        &self.rendition.feed
    }

    fn epoch(&self) -> Epoch {
        self.room.epoch()
    }

    fn subscribers(&self) -> &AtomicU64 {
        &self.rendition.subscribers
    }

    fn subscriber_id(&self) -> u64 {
        self.room.audience_tracker().seat()
    }

    fn set_audience(&self, subscriber: u64, audience: Option<Audience>) {
        self.room.audience_tracker().set(subscriber, audience);
    }

    fn closed(&self) -> &CancellationToken {
        self.room.closed()
    }

    fn serving(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.room.serving())
    }

    fn beats(&self) -> Option<watch::Receiver<replication::Beat>> {
        None
    }

    fn opus(&self) -> &replication::OpusChannel {
        &self.room.opus().channel
    }

    fn moves(&self) -> watch::Receiver<Option<wire::replica::Move>> {
        replication::Source::moves(&*self.room)
    }

    fn sent(&self, bytes: usize) {
        replication::Source::sent(&*self.room, bytes);
    }

    /// Regional relays are named by the subscribers of the stream itself.
    fn admit(&self, _: &Region) -> Box<dyn Send> {
        Box::new(())
    }
}
