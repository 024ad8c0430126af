//! Receiver of a room's stream: a pure state machine that every subscription goes through.
//!
//! In: what the home or a regional relay sends, what placement says, and the time, as [`Input`]s. Out: a filled
//! [`Feed`], and [`Event`]s for the task that owns the connections. Subscriptions follow each other, or replace each
//! other without a break, and all fill one feed: the epoch never goes down, each next one resumes where the last one
//! ended, and batches of manifest entries are applied as they were sent. The bytes of segments come on streams of their
//! own, each through a [`SegmentReceiver`].

mod segment;
#[cfg(test)]
mod tests;

use bytes::Bytes;
use media::feed::{Feed, Limits};
use media::manifest::{Entry, Head, Header, Manifest, Msn, RENDER_VERSION, Status, decode};
use wire::Epoch;
use wire::replica::{BEAT_INTERVAL_MS, BEATS_MISSED, FromHome, MOVE_LIMIT_MS, Move, Resume};

pub use segment::{SegmentReceiver, receive};

use crate::injected_bugs::{Bug, is_injected};
use crate::{Beat, Error, position};

/// Silence after which the home counts as lost. A regional relay passes on the home's heartbeats, so this is about the
/// home, too.
const HEARTBEAT_TIMEOUT_MS: u64 = BEAT_INTERVAL_MS * (BEATS_MISSED as u64 + 1);

/// Silence after which it counts as lost although its node responds. A busy node gains nothing from a new subscription.
const BUSY_TIMEOUT_MS: u64 = 10_000;

/// Time for a home that has lost the room to announce the move, or to send its last messages: it may hear of that
/// later than this node, and the next home should know what it has sent meanwhile. Two round trips are added.
const LAST_MESSAGES_MS: u64 = 400;

/// Time after the home's last heartbeat for which its next one is told that there was no stream: longer than a failover.
const NO_STREAM_LIFE_MS: u64 = 10_000;

/// Number of subscribers that is reported before the first heartbeat. Only a relay whose home is gone sends a stream
/// without one. The next home must wait for that relay, which knows the number and may have more of the stream.
const SUBSCRIBERS_BEFORE_BEAT: u32 = 2;

/// Longest pause between bytes of a stream that is over.
const LAST_BYTES_TIMEOUT_MS: u64 = 5_000;

/// Time for which parts that a regional relay has listed may lack their bytes.
const STALLED_AFTER_MS: u64 = 1_000;

/// The node that a subscription is served by.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Upstream {
    /// The room's home.
    Home,
    /// An edge that passes the stream on.
    RegionalRelay,
}

/// News for a receiver.
#[derive(Debug)]
pub enum Input {
    /// Placement has the room under this epoch.
    Placed(Epoch),
    /// The node that serves the subscription says this.
    Message(FromHome),
    /// Its messages are overdue, but its connection is alive.
    Alive,
    /// It has nothing more to say.
    Closed,
    /// The subscription broke.
    Failed(Error),
    /// Bytes have come; of interest while [`Receiver::is_finishing`].
    Bytes,
    /// [`Receiver::deadline_ms`] has passed.
    Deadline,
}

/// Consequences of an input for the owner of a receiver.
#[derive(Debug, Clone, PartialEq, Eq)]
#[must_use]
pub enum Event {
    /// None: the subscription goes on.
    Continue,
    /// The first manifest has been applied: from now on there is a [`Receiver::feed`].
    Started,
    /// The home is alive.
    Beat {
        /// Its report.
        beat: Beat,
        /// Whether a regional relay sends the home's messages, but for [`STALLED_AFTER_MS`] not the bytes. Said once
        /// in that time.
        is_stalled: bool,
    },
    /// The link lacks capacity for the room: the feed is starved.
    Suspended,
    /// It no longer is.
    Resumed,
    /// The room moves, and the subscription continues meanwhile.
    Moving(Move),
    /// The stream now comes from the room's new home.
    Arrived,
    /// The subscription is over.
    Ended(End),
}

/// Ends of a subscription, other than errors.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum End {
    /// The stream is over, and everything of it has come that will.
    Finished,
    /// The node is not the room's home, or no more.
    NotHome,
    /// The room has another home, or the same one under another epoch.
    Moved,
    /// The regional relay does not serve the room any more. The home does.
    RelayFailed,
}

/// A room's stream at its receiver, through all subscriptions.
#[derive(Debug)]
pub struct Receiver {
    limits: Limits,
    feed: Option<Feed>,
    /// Whether the feed has a manifest.
    is_started: bool,
    last_part_ms: u64,
    /// Number of the home's subscribers, by its last heartbeat.
    subscribers: u32,
    /// Time of that heartbeat.
    beat_ms: Option<u64>,
    /// The highest epoch that placement or a subscription has named.
    placed: Epoch,
    /// Time that the path adds to time limits.
    allowance_ms: u64,
    subscription: Option<Subscription>,
}

/// State of the subscription that is followed.
#[derive(Debug)]
struct Subscription {
    upstream: Upstream,
    /// Time of the last message, and of the last sign of life.
    message_ms: u64,
    heard_ms: u64,
    /// A listed part whose bytes were missing, and since when.
    awaited: Option<(Head, u64)>,
    /// Time at which a home that has lost the room is left.
    leave_at_ms: Option<u64>,
    /// Time at which missing bytes of a finished stream are given up.
    finish_by_ms: Option<u64>,
}

impl Receiver {
    /// A receiver that has nothing yet.
    #[must_use]
    pub fn new(now_ms: u64, limits: Limits) -> Self {
        Self {
            limits,
            feed: None,
            is_started: false,
            last_part_ms: now_ms,
            subscribers: SUBSCRIBERS_BEFORE_BEAT,
            beat_ms: None,
            placed: Epoch(0),
            allowance_ms: 0,
            subscription: None,
        }
    }

    /// The stream, once there is something of it.
    #[must_use]
    pub fn feed(&self) -> Option<&Feed> {
        self.feed.as_ref().filter(|_| self.is_started)
    }

    /// The feed that all subscriptions fill, empty at first.
    pub fn target(&mut self) -> &Feed {
        self.feed.get_or_insert_with(|| empty_feed(self.limits))
    }

    /// Extends the time limits of subscriptions for a path on which retransmissions take `allowance_ms`.
    pub fn set_allowance(&mut self, allowance_ms: u64) {
        self.allowance_ms = allowance_ms;
    }

    /// The position from which the next subscription goes on.
    #[must_use]
    pub fn resume(&self, now_ms: u64) -> Option<Resume> {
        let (feed, age_ms) = (self.feed()?, now_ms.saturating_sub(self.last_part_ms));
        let Some(mut resume) = position(feed, age_ms, self.subscribers) else {
            let epoch = Epoch(feed.announced().header().epoch.0);
            // Without a heartbeat, any number of other subscribers may know more.
            let (at_ms, subscribers) =
                self.beat_ms.map_or((self.last_part_ms, u32::MAX), |at| (at, self.subscribers));
            return (now_ms < at_ms + NO_STREAM_LIFE_MS && feed.announced().last().is_none())
                .then(|| Resume::without_stream(epoch, subscribers));
        };
        resume.bytes.frames += u32::from(is_injected(Bug::SkipFrameOnResume));
        Some(resume)
    }

    /// Follows a subscription that was just accepted under `epoch`, in place of the one before it.
    ///
    /// # Errors
    /// [`Error::StaleEpoch`] or [`Error::OtherStream`] when it cannot go on with what is here. Then nothing has
    /// changed.
    pub fn accept(&mut self, now_ms: u64, upstream: Upstream, epoch: Epoch) -> Result<(), Error> {
        if let Some(feed) = self.feed() {
            let announced = feed.announced();
            let known = announced.header().epoch.0;
            if epoch.0 < known {
                return Err(Error::StaleEpoch { found: epoch.0, known });
            }
            if epoch.0 > known && announced.status() == Status::Ended {
                return Err(Error::OtherStream);
            }
            if feed.is_starved() {
                feed.resume(announced.last().map_or(Msn(0), |newest| newest.open.msn));
            }
        }
        self.placed = self.placed.max(epoch);
        let leave_at_ms = self.subscription.as_ref().and_then(|before| before.leave_at_ms);
        self.subscription = Some(Subscription {
            upstream,
            message_ms: now_ms,
            heard_ms: now_ms,
            awaited: None,
            leave_at_ms: leave_at_ms.filter(|_| epoch < self.placed),
            finish_by_ms: None,
        });
        Ok(())
    }

    /// Takes in what is new. After an error, as after [`Event::Ended`], no subscription is followed.
    ///
    /// # Errors
    /// When the home is lost, or contradicts what is here ([`Error::is_contradiction`]): then the feed is to be given
    /// up.
    pub fn handle(&mut self, now_ms: u64, input: Input) -> Result<Event, Error> {
        if let Input::Placed(epoch) = input {
            self.placed(now_ms, epoch);
            return Ok(Event::Continue);
        }
        let Some(subscription) = &mut self.subscription else { return Ok(Event::Continue) };
        if subscription.finish_by_ms.is_some() {
            return Ok(self.finish(now_ms, &input));
        }
        match input {
            Input::Message(message) => {
                (subscription.message_ms, subscription.heard_ms) = (now_ms, now_ms);
                self.message(now_ms, message)
            }
            Input::Alive => {
                subscription.heard_ms = now_ms.min(subscription.message_ms + BUSY_TIMEOUT_MS);
                Ok(Event::Continue)
            }
            Input::Closed => Ok(self.closed()),
            Input::Failed(error) => self.failed(error),
            Input::Deadline => self.expire(now_ms),
            Input::Placed(_) | Input::Bytes => Ok(Event::Continue),
        }
    }

    /// Time of the next [`Input::Deadline`]; none without a subscription.
    #[must_use]
    pub fn deadline_ms(&self) -> Option<u64> {
        let subscription = self.subscription.as_ref()?;
        let lost_ms = subscription.heard_ms + HEARTBEAT_TIMEOUT_MS + self.allowance_ms;
        let leave_ms = subscription.leave_at_ms.unwrap_or(u64::MAX);
        Some(subscription.finish_by_ms.unwrap_or(lost_ms.min(leave_ms)))
    }

    /// Whether the stream is over and its last bytes are awaited.
    #[must_use]
    pub fn is_finishing(&self) -> bool {
        self.subscription.as_ref().is_some_and(|followed| followed.finish_by_ms.is_some())
    }

    fn placed(&mut self, now_ms: u64, epoch: Epoch) {
        if epoch <= self.placed {
            return;
        }
        self.placed = epoch;
        let Some(subscription) = &mut self.subscription else { return };
        let wait_ms = LAST_MESSAGES_MS + self.allowance_ms / 2;
        let is_silent = now_ms > subscription.message_ms + BEAT_INTERVAL_MS + wait_ms;
        subscription.leave_at_ms.get_or_insert(if is_silent { now_ms } else { now_ms + wait_ms });
    }

    fn message(&mut self, now_ms: u64, message: FromHome) -> Result<Event, Error> {
        match message {
            FromHome::Manifest(batch) => match decode_batch(&batch) {
                Ok(entries) => self.apply(now_ms, entries),
                Err(error) => self.failed(error),
            },
            FromHome::Beat { number, subscribers } => {
                (self.subscribers, self.beat_ms) = (subscribers, Some(now_ms));
                let is_stalled = self.is_stalled(now_ms);
                Ok(Event::Beat { beat: Beat { number, subscribers }, is_stalled })
            }
            FromHome::Finished => {
                // The last message overtakes the bytes before it.
                if let Some(subscription) = &mut self.subscription {
                    subscription.finish_by_ms = Some(now_ms + LAST_BYTES_TIMEOUT_MS);
                }
                Ok(self.finish(now_ms, &Input::Bytes))
            }
            FromHome::Suspended => {
                self.target().starve();
                Ok(Event::Suspended)
            }
            FromHome::Resumed { msn } => {
                self.target().resume(Msn(msn));
                Ok(Event::Resumed)
            }
            FromHome::Moving(progress) => {
                if let Some(subscription) = &mut self.subscription {
                    subscription.leave_at_ms = Some(now_ms + MOVE_LIMIT_MS);
                }
                Ok(Event::Moving(progress))
            }
            FromHome::NotHome { .. } => Ok(self.closed()),
            _ => Ok(Event::Continue),
        }
    }

    /// Applies a batch, whose entries become visible together.
    fn apply(&mut self, now_ms: u64, mut entries: Vec<Entry>) -> Result<Event, Error> {
        drop_replaced(&mut entries, &self.target().announced());
        if entries.iter().any(|entry| matches!(entry, Entry::Part(_))) {
            self.last_part_ms = now_ms;
        }
        let epoch_of = |feed: &Feed| Epoch(feed.announced().header().epoch.0);
        let before = epoch_of(self.target());
        if let Err(error) = self.target().apply(entries) {
            self.subscription = None;
            return Err(error.into());
        }
        let epoch = epoch_of(self.target());
        let was_started = std::mem::replace(&mut self.is_started, true);
        if !was_started {
            self.last_part_ms = now_ms;
            return Ok(Event::Started);
        }
        if epoch == before || epoch < self.placed {
            return Ok(Event::Continue);
        }
        // A regional relay passes the new home's stream on in the same subscription.
        self.placed = epoch;
        if let Some(subscription) = &mut self.subscription {
            subscription.leave_at_ms = None;
        }
        Ok(Event::Arrived)
    }

    /// Whether the node lists parts and has long not sent their bytes: it lives, and does not keep up.
    fn is_stalled(&mut self, now_ms: u64) -> bool {
        let feed = self.feed.as_ref().filter(|_| self.is_started);
        let relayed =
            self.subscription.as_mut().filter(|it| it.upstream == Upstream::RegionalRelay);
        let Some((feed, subscription)) = feed.zip(relayed) else { return false };
        let (published, announced) = (feed.manifest().head(), feed.announced().head());
        // On a lossy path the newest part often lacks bytes; what counts is how long each one does.
        let missing = subscription.awaited.filter(|(awaited, _)| published < *awaited);
        let limit_ms = STALLED_AFTER_MS + self.allowance_ms;
        let is_stalled = missing.is_some_and(|(_, since_ms)| now_ms > since_ms + limit_ms);
        subscription.awaited = missing.filter(|_| !is_stalled).or(Some((announced, now_ms)));
        is_stalled
    }

    fn finish(&mut self, now_ms: u64, input: &Input) -> Event {
        let is_whole = self.is_over(|feed| feed.manifest().status());
        let Some(subscription) = &mut self.subscription else { return Event::Continue };
        if matches!(input, Input::Bytes) {
            subscription.finish_by_ms = Some(now_ms + LAST_BYTES_TIMEOUT_MS);
        }
        let is_late = subscription.finish_by_ms.is_some_and(|by_ms| now_ms >= by_ms);
        if is_whole || is_late { self.end(End::Finished) } else { Event::Continue }
    }

    fn closed(&mut self) -> Event {
        let end = match &self.subscription {
            _ if self.is_over(|feed| feed.announced().status()) => End::Finished,
            // Then it does not matter how the earlier home ends the subscription.
            Some(Subscription { leave_at_ms: Some(_), .. }) => End::Moved,
            Some(Subscription { upstream: Upstream::RegionalRelay, .. }) => End::RelayFailed,
            _ => End::NotHome,
        };
        self.end(end)
    }

    fn failed(&mut self, error: Error) -> Result<Event, Error> {
        match self.subscription.take() {
            Some(Subscription { leave_at_ms: Some(_), .. }) => Ok(Event::Ended(End::Moved)),
            Some(Subscription { upstream: Upstream::RegionalRelay, .. }) => {
                Ok(Event::Ended(End::RelayFailed))
            }
            _ => Err(error),
        }
    }

    fn expire(&mut self, now_ms: u64) -> Result<Event, Error> {
        let Some(subscription) = &self.subscription else { return Ok(Event::Continue) };
        if subscription.leave_at_ms.is_some_and(|at_ms| now_ms >= at_ms) {
            Ok(self.end(End::Moved))
        } else if now_ms >= subscription.heard_ms + HEARTBEAT_TIMEOUT_MS + self.allowance_ms {
            self.failed(Error::HeartbeatTimeout)
        } else {
            Ok(Event::Continue)
        }
    }

    fn is_over(&self, status: impl FnOnce(&Feed) -> Status) -> bool {
        self.feed().is_some_and(|feed| status(feed) == Status::Ended)
    }

    fn end(&mut self, end: End) -> Event {
        self.subscription = None;
        Event::Ended(end)
    }
}

/// Removes the segments that a later home has opened anew. A regional relay lists those of the earlier home until it hears
/// of that, which this node may have done first. The manifest of a home that is new here stays whole.
fn drop_replaced(entries: &mut Vec<Entry>, known: &Manifest) {
    if matches!(entries.first(), Some(Entry::Header(it)) if it.epoch > known.header().epoch) {
        return;
    }
    let mut is_replaced = false;
    entries.retain(|entry| {
        if let Entry::Open(open) = entry {
            let later = known.segments().iter().rev().find(|it| it.open.msn <= open.msn);
            is_replaced = later.is_some_and(|it| it.open.epoch > open.epoch);
        }
        let is_of_segment = matches!(
            entry,
            Entry::Open(_) | Entry::Part(_) | Entry::Close(_) | Entry::Seal(_) | Entry::Mark(_)
        );
        !(is_replaced && is_of_segment)
    });
}

/// Reads the entries of one message.
pub(crate) fn decode_batch(batch: &[Bytes]) -> Result<Vec<Entry>, Error> {
    Ok(batch.iter().map(|entry| decode(entry)).collect::<Result<_, _>>()?)
}

fn empty_feed(limits: Limits) -> Feed {
    // Epoch 0 is below every grant: the home's header, the first thing it says, replaces this.
    let header = Header {
        epoch: media::manifest::Epoch(0),
        generation: 0,
        render_version: RENDER_VERSION,
        constants: None,
        bandwidth_bps: 0,
        average_bandwidth_bps: 0,
        frame_rate_milli: None,
    };
    Feed::new(header, limits)
}
