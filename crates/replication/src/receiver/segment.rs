//! The bytes of one segment on their way into a feed.
//!
//! In: frame records, from a stream that a home opened, or from a node that was asked for a segment again. Out: frames
//! in the feed, each inserted once, however often it comes. A frame costs one lock of the feed, and its payload is
//! never copied.

use std::time::Duration;

use media::feed::Feed;
use media::frame::Frame;
use media::manifest::{Epoch, Msn, SegmentMeta};
use tokio::time::timeout;
use wire::FeedId;
use wire::error::ResetCode;
use wire::replica::{Fetch, FrameRecord, MAX_RECORD_BYTES, SegmentHeader};
use wire::stream;

use crate::injected_bugs::{Bug, is_injected};
use crate::{Error, frame};

/// Time for which a segment's bytes wait for the entry that opens it, which comes on another stream.
const OPEN_TIMEOUT: Duration = Duration::from_secs(5);

/// The state of one segment's bytes: which frame comes next.
#[derive(Debug, Clone)]
pub struct SegmentReceiver {
    feed: Feed,
    epoch: Epoch,
    msn: Msn,
    next: u32,
}

impl SegmentReceiver {
    /// The segment that a stream of bytes begins with.
    #[must_use]
    pub fn new(feed: Feed, header: &SegmentHeader) -> Self {
        let (epoch, msn, next) = (Epoch(header.epoch.0), Msn(header.msn), header.first_frame);
        Self { feed, epoch, msn, next }
    }

    /// A segment of `feed` that is to be fetched again, from the first frame that is missing. `epoch` is the one in its
    /// name, and of use if the feed no longer lists it.
    #[must_use]
    pub fn refetch(feed: Feed, epoch: Epoch, msn: Msn) -> Self {
        let (announced, next) = (feed.announced(), feed.frames_of(msn));
        let epoch = announced.segment(msn).map_or(epoch, |segment| segment.open.epoch);
        Self { feed, epoch, msn, next }
    }

    /// The complete segments of `feed` that lack bytes, the newest first. Each is looked at when its turn comes.
    pub fn missing(feed: &Feed) -> impl Iterator<Item = Self> {
        let announced = feed.announced();
        let complete = |segment: &SegmentMeta| segment.duration.is_some();
        let segments: Vec<_> =
            announced.segments().iter().filter(|s| complete(s)).cloned().collect();
        let feed = feed.clone();
        segments.into_iter().rev().filter_map(move |segment| {
            let (epoch, msn, next) =
                (segment.open.epoch, segment.open.msn, feed.frames_of(segment.open.msn));
            (next < segment.frames()).then(|| Self { feed: feed.clone(), epoch, msn, next })
        })
    }

    /// The request for the rest of the segment.
    #[must_use]
    pub fn request(&self, feed: impl Into<FeedId>) -> Fetch {
        let epoch = wire::Epoch(self.epoch.0);
        Fetch { feed: feed.into(), epoch, msn: self.msn.0, first_frame: self.next }
    }

    /// Number of the segment.
    #[must_use]
    pub fn msn(&self) -> Msn {
        self.msn
    }

    /// Inserts the next frame. Returns false if the segment is not open yet: the same frame is to be tried again after
    /// the feed's next activity.
    ///
    /// # Errors
    /// When the frame contradicts the feed.
    pub fn insert(&mut self, frame: &Frame) -> Result<bool, Error> {
        let is_taken = if is_injected(Bug::IgnoreSegmentEpoch) {
            self.feed.push(self.msn, self.next, frame.clone())?
        } else {
            self.feed.push_of(self.epoch, self.msn, self.next, frame.clone())?
        };
        self.next += u32::from(is_taken);
        Ok(is_taken)
    }

    /// Inserts the next frame as soon as its segment is open.
    async fn insert_when_open(&mut self, frame: &Frame) -> Result<(), Error> {
        let (msn, mut activity) = (self.msn, self.feed.activity());
        let inserted = async {
            while !self.insert(frame)? {
                if activity.changed().await.is_err() {
                    return Err(Error::NeverOpened(msn));
                }
            }
            Ok(())
        };
        timeout(OPEN_TIMEOUT, inserted).await.unwrap_or(Err(Error::NeverOpened(msn)))
    }
}

/// Reads frame records into a segment until the stream ends, or is not wanted any more.
///
/// # Errors
/// When the stream breaks, or contradicts the feed.
pub async fn receive(
    mut segment: SegmentReceiver,
    stream: &mut stream::Receiver,
    is_wanted: impl Fn() -> bool,
) -> Result<(), Error> {
    while let Some(record) = stream.read_frame(MAX_RECORD_BYTES).await? {
        if !is_wanted() {
            stream.stop(ResetCode::Cancelled);
            return Ok(());
        }
        let frame = frame(FrameRecord::decode(record)?)?;
        if !segment.insert(&frame)? {
            segment.insert_when_open(&frame).await?;
        }
    }
    Ok(())
}
