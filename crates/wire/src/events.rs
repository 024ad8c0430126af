//! Messages of nodes to the ledger node, which holds the gifts and the recorded events.
//!
//! In: postcard bytes of one frame of an events stream (`StreamKind::Events`). A node opens the stream, sends numbered
//! [`RequestFrame`]s, several at once if it likes, and reads their [`ResponseFrame`]s in any order. Every request may
//! be put again after a lost answer: a gift is the same gift by its room, user and client id. A batch of events is
//! the same batch by its node and content.
//!
//! Text is a [`BoundedText`], bounded and storable by construction; lists are bounded by the frame and checked by
//! [`Request::check`]. Variants and fields are encoded by position: append only.
//!
//! Does not store anything: the events crate does.

mod catalog;
mod counter;
mod history;
mod kind;
mod log;
mod stats;
mod text;

use std::net::IpAddr;

use serde::{Deserialize, Serialize};

pub use self::catalog::{
    BroadcastSpan, CatalogChange, CatalogFilter, CatalogQuery, CatalogResponse, CatalogRow,
    CatalogSum, Expired, LabelColumns, MAX_CATALOG_USERS, MediaColumns, RecordingId, RoomColumns,
};
pub use self::counter::{
    Adder, Addition, Counter, CounterChange, CounterEntry, CounterRefusal, CounterResults,
    CounterRules, CounterUpdate, MAX_COUNTER_TTL_S, MAX_COUNTER_VALUE, MAX_COUNTERS,
};
pub use self::history::{HistoryCursor, StoredMessages};
pub use self::kind::{AddressClass, ClientKind, EventKind};
pub use self::log::{LogOffset, LogRequest};
pub use self::stats::{Location, MINUTE_MS, RoomCounts, RoomStats, StatsShare, WatchTime};
pub use self::text::{BoundedText, TextError};
use crate::version::{V0_1, V0_2};
use crate::{Epoch, NodeId, Region, RoomId};

/// Longest frame the ledger accepts: a full batch of long events.
pub const MAX_REQUEST_BYTES: usize = 1 << 20;
/// Longest frame a client accepts: a full page of long records.
pub const MAX_RESPONSE_BYTES: usize = 4 << 20;
/// Most events in one message, and most marks.
pub const MAX_BATCH: usize = 256;
/// Most rows or records in one answer.
pub const MAX_PAGE: u16 = 500;
/// Most requests of one stream that are being answered; the next is read when one is done.
pub const MAX_IN_FLIGHT: usize = 1024;
/// Time for which a repeat of a gift is answered as its first time was, in milliseconds: 24 hours.
pub const REPEAT_WINDOW_MS: u64 = 24 * 60 * 60 * 1000;
/// Stands for an erased user in rows that are kept.
pub const ERASED_USER: &str = "~erased";

/// A user, a client's id of a message, an order: opaque to the system.
pub type Id = BoundedText<128>;
/// The name of a gift, or of whatever else an event is about.
pub type Name = BoundedText<128>;
/// More about a gift or an event, as one JSON object, or empty.
pub type Detail = BoundedText<3072>;

/// Position of a message in its room's order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Position {
    /// The epoch of the home that gave it.
    pub epoch: Epoch,
    /// Its number under that epoch.
    pub offset: u64,
}

/// Kept facts about the source of a user's connection: never the address itself.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct ClientInfo {
    /// The region of the node the user is connected to.
    pub region: Region,
    /// The kind of program.
    pub client: ClientKind,
    /// The kind of network.
    pub address: AddressClass,
}

/// A gift to be written to the ledger.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Gift {
    /// The room.
    pub room: RoomId,
    /// The user that gives it.
    pub user: Id,
    /// The sender's id of this gift: unique for [`REPEAT_WINDOW_MS`] with room and user.
    pub client_id: Id,
    /// The epoch of the home that asks. Refused once a later home has taken the room over, so that every row that
    /// is left behind is put in order. 0 asks without a home.
    pub epoch: Epoch,
    /// Kind of the gift.
    pub gift: Name,
    /// Number of gifts, at least 1.
    pub count: u32,
    /// The shop's order, or empty.
    pub order: Id,
    /// Price paid, in the smallest unit of the shop's currency, by its order; else 0.
    pub value: u64,
    /// Source of the sender's connection.
    pub client_info: ClientInfo,
    /// Data that the room layer needs to show it again, as JSON.
    pub detail: Detail,
}

/// A gift as it stands in the ledger.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GiftRow {
    /// Its number in the ledger: unique, rising, the same for every repeat.
    pub id: u64,
    /// Time at which the ledger first took it, in milliseconds since the Unix epoch.
    pub at_unix_ms: u64,
    /// The gift of the first request.
    pub gift: Gift,
    /// Its position in the room's order, once it has one.
    pub position: Option<Position>,
}

/// A ledger row has its place in the room's order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct PositionUpdate {
    /// The row.
    pub id: u64,
    /// Its place.
    pub position: Position,
}

/// Something that happened, for statistics and audit.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Event {
    /// The kind of event.
    pub kind: EventKind,
    /// When, in milliseconds since the Unix epoch by the clock of the node that says so.
    pub at_unix_ms: u64,
    /// The room, if it is about one.
    pub room: Option<RoomId>,
    /// The user, if the event is about one; else empty.
    pub user: Id,
    /// Source of their connection.
    pub client_info: ClientInfo,
    /// More, as JSON.
    pub detail: Detail,
}

/// An event or a gift as it is exported.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Record {
    /// Its position in the export.
    pub cursor: Cursor,
    /// The node that said so.
    pub node: Option<NodeId>,
    /// The event; a gift has its columns in the detail.
    pub event: Event,
}

/// A place in an export: everything up to it has been read.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize,
)]
pub struct Cursor {
    /// The time of the last record, in milliseconds since the Unix epoch.
    pub at_unix_ms: u64,
    /// Whether it is an event; gifts of the same millisecond come first.
    pub is_event: bool,
    /// Its number among gifts, or among events.
    pub id: u64,
}

/// Selection of records.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct EventFilter {
    /// From this time on, in milliseconds since the Unix epoch.
    pub since_unix_ms: u64,
    /// Up to but without this time.
    pub until_unix_ms: u64,
    /// Of this room alone.
    pub room: Option<RoomId>,
}

/// Sums of the gifts of a span.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Totals {
    /// Rows in the ledger.
    pub rows: u64,
    /// Gifts in them.
    pub count: u64,
    /// Price paid for them.
    pub value: u64,
    /// Rows without a place in their room's order.
    pub unsequenced: u64,
    /// Rows beyond the first with the same room, user and client id within the repeat window: 0, or
    /// the ledger is broken.
    pub duplicates: u64,
    /// By gift, the most valuable first; at most [`MAX_PAGE`].
    pub by_gift: Vec<GiftTotal>,
}

/// Sums of one kind of gift.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GiftTotal {
    /// The gift.
    pub gift: Name,
    /// Rows in the ledger.
    pub rows: u64,
    /// Gifts in them.
    pub count: u64,
    /// Price paid for them.
    pub value: u64,
}

/// Audience of a broadcast, kept as the detail of an event when it ends or changes its home. One that had several
/// homes has a share of each.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct BroadcastShare {
    /// The same at all its homes.
    pub generation: u64,
    /// The epoch of the home.
    pub epoch: u64,
    /// Its begin there, in milliseconds since the Unix epoch.
    pub since_ms: u64,
    /// The most viewers at a time.
    pub peak: u64,
    /// Seconds watched, by all viewers together.
    pub watched_s: u64,
}

/// A broadcast that is over.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Broadcast {
    /// Its place among the room's broadcasts.
    pub place: BroadcastKey,
    /// Its end, in milliseconds since the Unix epoch.
    pub until_unix_ms: u64,
    /// The most viewers at a time.
    pub peak: u64,
    /// Seconds watched, by all viewers together.
    pub watched_s: u64,
}

/// A broadcast's name, by which they are in order: by their beginnings.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BroadcastKey {
    /// Its begin, in milliseconds since the Unix epoch.
    pub since_unix_ms: u64,
    /// The room.
    pub room: RoomId,
    /// Distinguishes the broadcasts of a room.
    pub generation: u64,
}

/// Broadcasts that began in a span.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Broadcasts {
    /// One page of them.
    pub page: Vec<Broadcast>,
    /// Their number in the whole span.
    pub count: u64,
    /// The most viewers that one of them had at a time.
    pub peak: u64,
    /// Seconds that all of them were watched.
    pub watched_s: u64,
}

/// The viewing sessions of one user, added up.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Attendance {
    /// The user.
    pub user: String,
    /// Number of sessions.
    pub sessions: u64,
    /// Their watch time.
    pub watched_ms: u64,
    /// Start of the first one, in milliseconds since the Unix epoch.
    pub first_unix_ms: u64,
    /// End of the last one.
    pub last_unix_ms: u64,
}

/// A question. The number comes back with the answer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RequestFrame {
    /// Chosen by the client, once a stream.
    pub id: u64,
    /// The question.
    pub request: Request,
}

/// The answer to the request of the same number.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ResponseFrame {
    /// The number of the request.
    pub id: u64,
    /// The answer.
    pub result: Result<Response, Refusal>,
}

/// Requests.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Request {
    /// Write a gift, unless it is there: [`Response::Gift`], only after it is on the disk.
    Commit(Gift),
    /// Note the places of rows: [`Response::Done`].
    SetPositions(Vec<PositionUpdate>),
    /// The home under `epoch` has the room: commits under earlier epochs are refused from now on.
    /// Answered by the rows without a place, in the order of the ledger, after row `after`.
    TakeOver {
        /// The room.
        room: RoomId,
        /// The epoch of the home that asks.
        epoch: Epoch,
        /// Rows after this one; 0 for all.
        after: u64,
        /// At most so many.
        limit: u16,
    },
    /// Keep events: [`Response::Done`] once they are on the disk.
    StoreEvents(Vec<Event>),
    /// Records in the order of their times: [`Response::Records`].
    Export {
        /// The events to read.
        filter: EventFilter,
        /// After this place; none from the beginning.
        after: Option<Cursor>,
        /// At most so many.
        limit: u16,
    },
    /// Asks for the sums of a span's gifts: [`Response::Totals`].
    Totals(EventFilter),
    /// Is this gift in the ledger? [`Response::Rows`]: its row, if it was taken within the time in which its
    /// client's id names it.
    Find {
        /// The room.
        room: RoomId,
        /// The user that gave it.
        user: Id,
        /// The sender's id of it.
        client_id: Id,
    },
    /// Broadcasts in the order of their beginnings: [`Response::Broadcasts`].
    Broadcasts {
        /// Which: those that began in it.
        filter: EventFilter,
        /// After this one; none from the beginning.
        after: Option<BroadcastKey>,
        /// At most so many.
        limit: u16,
    },
    /// Changes the counters of a room: [`Response::Counters`], only after it is on the disk.
    Counters {
        /// The room.
        room: RoomId,
        /// The change.
        change: CounterChange,
    },
    /// Additions to a counter in their order: [`Response::CounterEntries`].
    CounterEntries {
        /// The room.
        room: RoomId,
        /// The counter.
        name: Name,
        /// After the entry of this number; 0 for all.
        after: u64,
        /// At most so many.
        limit: u16,
    },
    /// Messages of a room that were not deleted: [`Response::History`].
    History {
        /// The room.
        room: RoomId,
        /// End of the page; none for the newest.
        before: Option<HistoryCursor>,
        /// At most so many.
        limit: u16,
    },
    /// The gift that used an order: [`Response::Records`], with one or none.
    Order(Id),
    /// Statistics of a room: [`Response::Stats`].
    Stats {
        /// The room and the span.
        filter: EventFilter,
        /// Minutes after the one that starts then; none from the beginning.
        after: Option<u64>,
        /// At most so many.
        limit: u16,
    },
    /// Reports of viewers in the order of their times: [`Response::Records`].
    Reports {
        /// The reports to read.
        filter: EventFilter,
        /// After this place; none from the beginning.
        after: Option<Cursor>,
        /// At most so many.
        limit: u16,
    },
    /// Erases a portion of a user's rows: [`Response::Changed`], 0 when none is left.
    Erase(Id),
    /// Reads the store as a log.
    Log(LogRequest),
    /// As [`Self::Stats`], with the watch time of all protocols: [`Response::StatsByProtocol`].
    StatsByProtocol {
        /// The room and the span.
        filter: EventFilter,
        /// Minutes after the one that starts then; none from the beginning.
        after: Option<u64>,
        /// Maximum number of minutes.
        limit: u16,
    },
    /// Viewing sessions by user, in the order of the users' ids: [`Response::Attendance`].
    Attendance {
        /// The room, and the time range in which the sessions ended.
        filter: EventFilter,
        /// Users after this one; empty from the beginning.
        after: Id,
        /// Maximum number of users.
        limit: u16,
    },
    /// Reads the catalog of recordings: [`Response::Catalog`].
    ReadCatalog(CatalogQuery),
    /// Changes it: [`Response::Changed`].
    ChangeCatalog(CatalogChange),
}

/// Answers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Response {
    /// The gift is in the ledger.
    Gift {
        /// Its row, as the first request made it.
        row: Box<GiftRow>,
        /// Whether it was there before.
        is_repeat: bool,
    },
    /// It is done.
    Done,
    /// Rows of a room.
    Rows(Vec<GiftRow>),
    /// A page of an export; a page that is not full is the last.
    Records(Vec<Record>),
    /// Sums.
    Totals(Box<Totals>),
    /// Broadcasts; a page that is not full is the last.
    Broadcasts(Box<Broadcasts>),
    /// Counters after a change.
    Counters(CounterResults),
    /// Additions to a counter; a page that is not full is the last.
    CounterEntries(Vec<CounterEntry>),
    /// A page of history.
    History(StoredMessages),
    /// Statistics; a page that is not full is the last.
    Stats(Box<RoomStats>),
    /// The number of rows changed.
    Changed(u64),
    /// A place in the log.
    Offset(LogOffset),
    /// The state of a reader of the log.
    State(Detail),
    /// Statistics, and the rows for [`RoomStats::with_rows`].
    StatsByProtocol(Box<RoomStats>, Vec<WatchTime>),
    /// Users with their sessions; a page that is not full is the last.
    Attendance(Vec<Attendance>),
    /// Content of the catalog of recordings.
    Catalog(CatalogResponse),
}

/// Reasons why there is no answer.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Refusal {
    /// The store cannot be written or read now. Nothing was done, or it may be asked again.
    #[error("ledger unavailable: {why}")]
    Unavailable {
        /// The fault, for the log.
        why: String,
        /// Time until the next attempt, in milliseconds.
        retry_ms: u32,
    },
    /// A later home has the room.
    #[error("the room has a newer home, at epoch {current}")]
    Stale {
        /// The epoch of that home.
        current: Epoch,
    },
    /// The request makes no sense.
    #[error("{0}")]
    Invalid(String),
    /// Another gift has used up the shop's order.
    #[error("the order was used for another gift")]
    OrderUsed,
    /// This node does not keep the ledger.
    #[error("this node does not have the ledger")]
    NotHere,
    /// The sender was removed, or its roles do not permit the request. Since 0.3.0.
    #[error("{0}")]
    Forbidden(String),
}

impl Refusal {
    /// Not available, to be tried again in `retry_ms`.
    #[must_use]
    pub fn unavailable(why: impl Into<String>, retry_ms: u32) -> Self {
        Self::Unavailable { why: why.into(), retry_ms }
    }

    /// Whether the same request may succeed later.
    #[must_use]
    pub fn is_retryable(&self) -> bool {
        matches!(self, Self::Unavailable { .. } | Self::NotHere)
    }
}

impl Request {
    /// The first wire version whose nodes can read it.
    #[must_use]
    pub fn since(&self) -> u16 {
        match self {
            Self::Counters { change: CounterChange::Update(_), .. }
            | Self::Attendance { .. }
            | Self::ReadCatalog(_)
            | Self::ChangeCatalog(_)
            | Self::StatsByProtocol { .. } => V0_2,
            Self::Counters { .. }
            | Self::CounterEntries { .. }
            | Self::History { .. }
            | Self::Stats { .. }
            | Self::Reports { .. }
            | Self::Erase(_)
            | Self::Log(_)
            | Self::Order(_) => V0_1,
            _ => 1,
        }
    }

    /// The request in a form that a node with this wire version can read, if there is one.
    #[must_use]
    pub fn for_version(self, version: u16) -> Option<Self> {
        match self {
            _ if self.since() <= version => Some(self),
            Self::StatsByProtocol { filter, after, limit } => {
                Self::Stats { filter, after, limit }.for_version(version)
            }
            _ => None,
        }
    }

    /// Checks what the types cannot: numbers and lengths of lists.
    ///
    /// # Errors
    /// [`Refusal::Invalid`] names what is wrong.
    pub fn check(&self) -> Result<(), Refusal> {
        let invalid = |what: String| Err(Refusal::Invalid(what));
        match self {
            Self::Commit(gift) => gift.check(),
            Self::Erase(user) if ["", ERASED_USER].contains(&user.as_str()) => {
                invalid(format!("{user:?} is not a user"))
            }
            Self::ReadCatalog(query) if !query.is_within_limits() => {
                invalid(format!("a page must have 1 to {MAX_PAGE} recordings"))
            }
            Self::ChangeCatalog(change) if !change.is_within_limits() => {
                invalid(format!("a change has at most {MAX_CATALOG_USERS} users"))
            }
            Self::Counters { change, .. } => change.check().map_err(Refusal::Invalid),
            Self::SetPositions(updates) if updates.len() > MAX_BATCH => {
                invalid(format!("{} marks in one batch; the limit is {MAX_BATCH}", updates.len()))
            }
            Self::StoreEvents(events) if events.len() > MAX_BATCH => {
                invalid(format!("{} events in one batch; the limit is {MAX_BATCH}", events.len()))
            }
            Self::TakeOver { limit, .. }
            | Self::Export { limit, .. }
            | Self::CounterEntries { limit, .. }
            | Self::History { limit, .. }
            | Self::Stats { limit, .. }
            | Self::StatsByProtocol { limit, .. }
            | Self::Reports { limit, .. }
            | Self::Attendance { limit, .. }
            | Self::Broadcasts { limit, .. }
                if !(1..=MAX_PAGE).contains(limit) =>
            {
                invalid(format!("the page size is {limit}; it must be from 1 to {MAX_PAGE}"))
            }
            Self::SetPositions(updates)
                if updates.iter().any(|mark| !fits(mark.position.offset)) =>
            {
                invalid("the offset is too large for the ledger".to_owned())
            }
            _ => Ok(()),
        }
    }
}

impl Gift {
    fn check(&self) -> Result<(), Refusal> {
        let wrong = if self.user.is_empty() {
            "a gift needs a user"
        } else if self.client_id.is_empty() {
            "a gift needs a client id"
        } else if self.gift.is_empty() {
            "a gift needs a name"
        } else if self.count == 0 {
            "a gift needs a count of at least 1"
        } else if !fits(self.value) {
            "the value is too large for the ledger"
        } else {
            return Ok(());
        };
        Err(Refusal::Invalid(wrong.to_owned()))
    }
}

impl ClientInfo {
    /// Of a user at `address` with a program of kind `client`, seen by a node in `region`.
    #[must_use]
    pub fn new(region: Region, client: ClientKind, address: IpAddr) -> Self {
        Self { region, client, address: AddressClass::of(address) }
    }
}

/// Whether both stores can hold the number: their integers are signed, 64 bits.
fn fits(number: u64) -> bool {
    i64::try_from(number).is_ok()
}

#[cfg(test)]
mod tests;
