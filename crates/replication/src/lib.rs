//! Replication of a room's stream from node to node: from its home to edges, from a regional relay to the other edges
//! of its region, and from earlier homes to the next one.
//!
//! In: a [`Source`], which is a feed and its owner, or what such a node sends. Out: [`serve`] sends one subscriber the
//! manifest and the bytes, [`pump`] those of one segment; a [`Receiver`] puts what comes into a feed of the same
//! content, with a [`SegmentReceiver`] for each segment. Whether a node may serve a room, its owner decides.
//! [`Donations`] tells a new home what there was before it.

mod donate;
pub mod injected_bugs;
mod opus;
mod playback;
mod receiver;
mod resume;
mod segment;
mod sender;
mod subscriber;

use std::sync::atomic::{AtomicU64, Ordering};

use futures_util::future::BoxFuture;
use media::feed::Feed;
use media::manifest::Msn;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use wire::audience::Audience;
use wire::replica::Move;
use wire::{Epoch, Region};

pub use donate::{Donations, Holder, Stopper, donated_manifest};
pub use opus::{OpusChannel, OpusListener};
pub use receiver::{End, Event, Input, Receiver, SegmentReceiver, Upstream, receive};
pub use resume::{first_frame, position};
pub use segment::{frame, pump, record};
pub use sender::serve;

/// A room's stream that this node serves to subscribers.
pub trait Source: Send + Sync + 'static {
    /// The stream.
    fn feed(&self) -> &Feed;

    /// The room's audio as Opus.
    fn opus(&self) -> &OpusChannel;

    /// The epoch it is served under.
    fn epoch(&self) -> Epoch;

    /// Number of subscriptions served now.
    fn subscribers(&self) -> &AtomicU64;

    /// Number of them that heartbeats report: those that would outlast this node.
    fn reported_subscribers(&self) -> u64 {
        self.subscribers().load(Ordering::Relaxed)
    }

    /// A number for a new subscriber, under which it reports its viewers.
    fn subscriber_id(&self) -> u64;

    /// Takes note of the viewers behind a subscriber; without an audience it has gone.
    fn set_audience(&self, subscriber: u64, audience: Option<Audience>);

    /// Cancelled when this node no longer serves it; subscribers are told to look elsewhere.
    fn closed(&self) -> &CancellationToken;

    /// Resolves when the stream may be served: not while its owner is uncertain.
    fn serving(&self) -> BoxFuture<'_, ()>;

    /// The home's heartbeats, if this node is not the home: subscribers are to hear whether the home lives, not whether
    /// this node does.
    fn beats(&self) -> Option<watch::Receiver<Beat>>;

    /// Progress of a planned move; none while the room stays.
    fn moves(&self) -> watch::Receiver<Option<Move>>;

    /// Counts bytes of media sent to a subscriber.
    fn sent(&self, bytes: usize);

    /// Takes note of a subscriber in `region` for as long as what this returns lives.
    fn admit(&self, region: &Region) -> Box<dyn Send>;
}

/// The home's report about itself four times a second.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Beat {
    /// Counts up.
    pub number: u64,
    /// Number of the home's subscribers.
    pub subscribers: u32,
}

/// Reasons why a stream between two nodes ended early.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The connection or a stream failed.
    #[error(transparent)]
    Wire(#[from] wire::Error),
    /// A frame record cannot be read.
    #[error(transparent)]
    Record(#[from] wire::replica::RecordError),
    /// A manifest entry cannot be read, or is too large to send.
    #[error(transparent)]
    Entry(#[from] media::Error),
    /// A frame or manifest entry contradicts the feed.
    #[error(transparent)]
    Feed(#[from] media::feed::Error),
    /// A track number this build does not know.
    #[error("unknown track {0}")]
    UnknownTrack(u8),
    /// The node asked does not serve the room.
    #[error("the node does not serve the room")]
    NotServed,
    /// The node asked has too many subscribers.
    #[error("the node has too many subscribers of the room")]
    Busy,
    /// The node serves the room under an epoch that has been superseded.
    #[error("the node serves epoch {found}, but {known} is known")]
    StaleEpoch {
        /// The epoch of the node.
        found: u64,
        /// The highest one received.
        known: u64,
    },
    /// The received stream is over, and the node serves the next one of the room.
    #[error("the stream is over and the room has another one")]
    OtherStream,
    /// The home's heartbeats stopped.
    #[error("home heartbeat timed out")]
    HeartbeatTimeout,
    /// Bytes came for a segment that the manifest never opened.
    #[error("segment {0} has bytes, but was never opened")]
    NeverOpened(Msn),
}

impl Error {
    /// Whether what is here and what the other node says cannot both be true.
    #[must_use]
    pub fn is_contradiction(&self) -> bool {
        matches!(self, Self::Feed(_))
    }
}
