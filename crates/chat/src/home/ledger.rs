//! Interface between a room's home and the ledger: gifts are made durable before they are ordered, events are
//! recorded.
//!
//! In: gifts and events from the sequencer. Out: whether and as what they are kept. The place where they are kept is
//! behind [`Ledger`]: the node hands one to the sequencers of an origin. Without one, gifts are answered `unavailable`
//! and events are not kept.
//!
//! The order is commit → sequence → [`Ledger::mark`] → acknowledge. A gift that was committed and whose mark is
//! missing is given its place by the room's next home ([`Ledger::unmarked`]).

use std::fmt::Debug;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use wire::events::{ClientInfo, CounterChange, CounterResults, HistoryCursor, StoredMessages};
use wire::room::Item;
use wire::{Epoch, RoomId};

/// A pending answer of the ledger.
pub type Answer<'a, T> = Pin<Box<dyn Future<Output = Result<T, LedgerError>> + Send + 'a>>;

/// Store of gifts and events. Clones of the handle share it.
pub trait Ledger: Debug + Send + Sync + 'static {
    /// Makes a gift durable, or finds the one that is: (room, uid, cid) is unique for 24 h. Resolves
    /// after the append has reached the disk.
    ///
    /// # Errors
    /// [`LedgerError`]; after [`LedgerError::Unavailable`] the gift may or may not be kept, and the same
    /// gift may be committed again.
    fn commit(&self, gift: Gift) -> Answer<'_, Committed>;

    /// The gift of this room, user and client id, if it was committed in the last 24 h.
    ///
    /// # Errors
    /// [`LedgerError`].
    fn find(&self, room: RoomId, uid: String, cid: String) -> Answer<'_, Option<Committed>>;

    /// Notes that a committed gift has its place in the room. Called again it changes nothing.
    ///
    /// # Errors
    /// [`LedgerError`]; the gift is then among [`Self::unmarked`] for the next home, which gives it out
    /// again under the same id.
    fn mark(&self, room: RoomId, id: u64, at: Place) -> Answer<'_, ()>;

    /// The gifts of a room that were committed and have no place yet, oldest first; at most
    /// [`MAX_UNMARKED`]. From then on the ledger refuses gifts that homes of earlier epochs commit, so
    /// that none is left behind unseen.
    ///
    /// # Errors
    /// [`LedgerError`].
    fn unmarked(&self, room: RoomId, epoch: Epoch) -> Answer<'_, Vec<Committed>>;

    /// Keeps an event if there is room for it; never waits. What is dropped is counted by the ledger.
    fn note(&self, event: Event);

    /// Resolves when the moderation events noted so far will survive a crash of this node.
    fn sync(&self) -> Pin<Box<dyn Future<Output = ()> + Send + '_>>;
}

/// Store of the named counters and the history of rooms.
pub trait RoomData: Debug + Send + Sync + 'static {
    /// Changes or reads the counters of a room. Resolves after the change has reached the disk.
    ///
    /// # Errors
    /// [`LedgerError`]; the same change may be repeated.
    fn counters(&self, room: RoomId, change: CounterChange) -> Answer<'_, CounterResults>;

    /// A page of a room's messages.
    ///
    /// # Errors
    /// [`LedgerError`].
    fn history(
        &self,
        room: RoomId,
        before: Option<HistoryCursor>,
        limit: u16,
    ) -> Answer<'_, StoredMessages>;
}

/// Verifier that distinguishes a shop's orders from forged ones.
pub trait Shop: Debug + Send + Sync + 'static {
    /// Content of the order that came with this gift.
    ///
    /// # Errors
    /// The reason why it is no order for this gift, or no longer.
    fn check(&self, gift: &Gift, now_unix_ms: u64) -> Result<Paid, String>;

    /// Whether it has a key to verify orders with.
    fn has_key(&self) -> bool {
        true
    }
}

/// Content of a shop's order.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Paid {
    /// The shop's number of the order: the ledger takes each once.
    pub order: String,
    /// Price paid, in the smallest unit of the shop's currency.
    pub value: u64,
}

/// A handle on whatever keeps gifts.
pub type Handle = Arc<dyn Ledger>;

/// Most rows [`Ledger::unmarked`] answers: more than a room takes in the seconds a move lasts.
pub const MAX_UNMARKED: usize = 1000;

/// A gift as it is asked for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Gift {
    /// Room in which it was given.
    pub room: RoomId,
    /// The epoch of the home that commits it: refused once a later home has asked for
    /// [`Ledger::unmarked`].
    pub epoch: Epoch,
    /// The user that gave it.
    pub uid: String,
    /// The giver's name at that time, for showing it again.
    pub name: String,
    /// The giver's role, as the protocol writes it.
    pub role: String,
    /// The giver's profile: JSON, or empty.
    pub profile: String,
    /// The client's id of this gift: the same again is the same gift.
    pub cid: String,
    /// Kind of the gift.
    pub gift: String,
    /// Number of gifts.
    pub count: u32,
    /// The shop's order, if one came with it; checked by the home before this.
    pub order: Option<String>,
    /// Price paid, in the smallest unit of the shop's currency, by its order or the API; else 0.
    pub value: u64,
    /// Source of the giver's connection.
    pub client_info: ClientInfo,
    /// Time at which the home took it, in milliseconds since 1970. Of a gift that is kept: when the ledger did.
    pub at_unix_ms: u64,
}

/// Place of a gift in its room's order.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Place {
    /// The home's epoch.
    pub epoch: Epoch,
    /// The offset under it.
    pub offset: u64,
}

/// A gift that is kept.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Committed {
    /// Its number in the ledger, unique for ever and in all rooms.
    pub id: u64,
    /// The gift as it was first committed. A home compares it with what was asked for.
    pub gift: Gift,
    /// Its place, if it was given one before: then it is acknowledged and not given out again.
    pub place: Option<Place>,
}

/// Reasons why the ledger did not do it.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum LedgerError {
    /// It cannot be reached or cannot write now.
    #[error("ledger unavailable; try again in {retry_after:?}")]
    Unavailable {
        /// Time until the next attempt.
        retry_after: Duration,
    },
    /// A later home has the room: this one must not order any more.
    #[error("the room has a newer home, at epoch {current}")]
    Stale {
        /// The epoch of that home.
        current: Epoch,
    },
    /// Another gift has used up the shop's order: `bad_order`.
    #[error("the order was used for another gift")]
    OrderUsed,
    /// It will never take this, for the reason given.
    #[error("rejected by the ledger: {0}")]
    Refused(String),
}

/// Something that happened in a room.
#[derive(Debug, Clone, PartialEq)]
pub struct Event {
    /// When, in milliseconds since 1970.
    pub at_unix_ms: u64,
    /// The room.
    pub room: RoomId,
    /// The user's id in the protocol; empty where there is none.
    pub uid: String,
    /// The region of the edge it came through.
    pub region: String,
    /// Platform of the client, from a closed set: `web`, `miniprogram`, `app`, `bot`, `server`, `other`.
    pub client: &'static str,
    /// Kind of its address, from a closed set: `v4`, `v6`, `loopback`, `private`, `none`.
    pub address: &'static str,
    /// The kind of event.
    pub kind: EventKind,
}

/// Audience of a broadcast at one home.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct AudienceStats {
    /// Its start here, in milliseconds since the Unix epoch.
    pub since_unix_ms: u64,
    /// The most viewers at a time.
    pub peak: u64,
    /// Seconds watched, by all viewers together.
    pub watched_s: u64,
}

/// Kinds of events.
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
pub enum EventKind {
    /// A member came.
    Join,
    /// A member went, after the time in which a return is not told.
    Leave,
    /// A publisher began.
    Publish,
    /// A publisher ended.
    Unpublish,
    /// The room has a home: it begins, or moved here.
    RoomStart,
    /// The room is over at this home.
    RoomEnd,
    /// A broadcast is over, or goes on at another home.
    Broadcast {
        /// The same at all its homes.
        generation: u64,
        /// The epoch of this home.
        epoch: u64,
        /// Its audience here.
        audience: AudienceStats,
    },
    /// A message or an application event has its place in the order.
    Message(Arc<Item>),
    /// A member sent an event that is for the back-end only.
    PrivateEvent(Box<Item>),
    /// A viewer reported the room or a message, with these details.
    Report(serde_json::Value),
    /// The health of the stream changed to this.
    Health(serde_json::Value),
    /// A moderator acted.
    Moderation {
        /// The user that acted.
        by: String,
        /// The act, in the words of the API: `mute`, `ban`, `delete`, `clear`, `mode`, …
        action: String,
        /// The target of the act.
        target: String,
    },
}
