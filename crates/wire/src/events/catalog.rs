//! Requests to the catalog of recordings: a table that is derived from the recording store, for lists and due work.

use serde::{Deserialize, Serialize};

use super::{Detail, MAX_PAGE, Name};
use crate::RoomId;

/// Most users in one request.
pub const MAX_CATALOG_USERS: usize = 1000;

/// Identifies a recording. Lists are ordered by room, and then newest first.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct RecordingId {
    /// The room.
    pub room: RoomId,
    /// The generation of the room's placement.
    pub broadcast: u64,
}

impl RecordingId {
    /// The recording of this broadcast.
    #[must_use]
    pub fn new(room: &RoomId, broadcast: u64) -> Self {
        Self { room: room.clone(), broadcast }
    }
}

impl std::fmt::Display for RecordingId {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}/{}", self.room, self.broadcast)
    }
}

/// The columns that follow from a recording's media.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MediaColumns {
    /// Program time of its start.
    pub start_ms: u64,
    /// Program time of its end.
    pub end_ms: u64,
    /// Its size; 0 for a recording without media, which only a search for incomplete ones finds.
    pub bytes: u64,
    /// Whether media is missing.
    pub is_incomplete: bool,
    /// The time from which the retention of its next deletion counts.
    pub age_ms: u64,
    /// The time of the next work other than retention; 0 for none.
    pub due_ms: u64,
    /// All else that a list shows.
    pub summary: Detail,
}

/// The columns that follow from what operators have set for a recording.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LabelColumns {
    /// Whether it is under legal hold.
    pub is_held: bool,
    /// Its title in lower case.
    pub search: Detail,
    /// All that a list shows of them.
    pub labels: Detail,
}

/// The columns that follow from the settings of a room.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RoomColumns {
    /// Recordings of one class have the same retention.
    pub class: Name,
    /// The room's own visibility; empty for none.
    pub visibility: Name,
}

/// A recording in the catalog.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CatalogRow {
    /// The recording.
    pub id: RecordingId,
    /// Its media.
    pub media: MediaColumns,
    /// Its labels.
    pub labels: LabelColumns,
    /// Its room's settings.
    pub room: RoomColumns,
}

/// Selection of recordings for a list.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CatalogFilter {
    /// Only of this room.
    pub room: Option<RoomId>,
    /// Only those that end at or after this time.
    pub since_ms: u64,
    /// Only those that start before this time.
    pub until_ms: Option<u64>,
    /// Only those under legal hold.
    pub is_held: bool,
    /// Only incomplete ones.
    pub is_incomplete: bool,
    /// Only those whose title contains this text, in lower case.
    pub title: Name,
}

/// What the homes of a broadcast have reported of it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BroadcastSpan {
    /// The broadcast.
    pub id: RecordingId,
    /// Its start at the first home that reported.
    pub since_ms: u64,
    /// Its end at the last one.
    pub until_ms: u64,
    /// The epoch of that home.
    pub epoch: u64,
}

/// Number and size of recordings.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CatalogSum {
    /// Their number.
    pub count: u64,
    /// Their size.
    pub bytes: u64,
}

/// Recordings without a hold that are older than a time.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Expired {
    /// Those of this room; without one, those of the class.
    pub room: Option<RoomId>,
    /// Their [`RoomColumns::class`].
    pub class: Name,
    /// The limit of their [`MediaColumns::age_ms`].
    pub before_ms: u64,
}

/// Requests that read. Pages have at most [`MAX_PAGE`] items.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum CatalogQuery {
    /// A page of a list: [`CatalogResponse::Rows`].
    List {
        /// The recordings to list.
        filter: CatalogFilter,
        /// After this one.
        after: Option<RecordingId>,
        /// Size of the page.
        limit: u16,
    },
    /// Those of these recordings that have a row: [`CatalogResponse::Rows`].
    Get(Vec<RecordingId>),
    /// Those with work that is due by this time, the oldest first: [`CatalogResponse::Ids`].
    Due(u64),
    /// Those under legal hold that have work ahead, after this one: [`CatalogResponse::Ids`].
    HeldAndPending(Option<RecordingId>),
    /// Those that were last written before a time, after this one: [`CatalogResponse::Ids`].
    WrittenBefore(u64, Option<RecordingId>),
    /// A page of the classes after this one: [`CatalogResponse::Classes`].
    Classes(Name),
    /// Expired recordings, the oldest first: [`CatalogResponse::Ids`].
    Expired(Expired),
    /// Expired recordings, or all: [`CatalogResponse::Sum`].
    Sum(Option<Expired>),
    /// The chat files in which a user may appear, after this one: [`CatalogResponse::Chats`].
    ChatsOf(u64, Option<(RecordingId, u64)>),
    /// One broadcast, if a home has reported it: [`CatalogResponse::Broadcasts`].
    Broadcast(RecordingId),
    /// Broadcasts without a row that ended in a span, by their ends: [`CatalogResponse::Broadcasts`].
    Unrecorded(std::ops::Range<u64>),
}

/// Requests that write; the response is the number of changed rows.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum CatalogChange {
    /// Writes a row.
    Put(Box<CatalogRow>),
    /// Writes the media of a row. A new row gets the class of its app.
    Progress(RecordingId, MediaColumns),
    /// Sets the time of a recording's next work.
    Schedule(RecordingId, u64),
    /// Writes the settings of a room to a portion of its rows.
    Room(RoomId, RoomColumns),
    /// Notes the users, by their hashes, of a chat file, which is named by its last time.
    Users(RecordingId, u64, Vec<u64>),
    /// Removes a portion of the users of a recording's chat files up to a time.
    RemoveUsers(RecordingId, u64),
    /// Removes a user from one chat file.
    ForgetUser(u64, RecordingId, u64),
    /// Removes a row.
    Remove(RecordingId),
}

/// Responses to [`CatalogQuery`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum CatalogResponse {
    /// Rows.
    Rows(Vec<CatalogRow>),
    /// Recordings.
    Ids(Vec<RecordingId>),
    /// Classes.
    Classes(Vec<String>),
    /// A sum.
    Sum(CatalogSum),
    /// Chat files.
    Chats(Vec<(RecordingId, u64)>),
    /// Broadcasts.
    Broadcasts(Vec<BroadcastSpan>),
}

impl CatalogQuery {
    pub(super) fn is_within_limits(&self) -> bool {
        match self {
            Self::List { limit, .. } => (1..=MAX_PAGE).contains(limit),
            Self::Get(ids) => ids.len() <= usize::from(MAX_PAGE),
            _ => true,
        }
    }
}

impl CatalogChange {
    pub(super) fn is_within_limits(&self) -> bool {
        !matches!(self, Self::Users(_, _, users) if users.len() > MAX_CATALOG_USERS)
    }
}
