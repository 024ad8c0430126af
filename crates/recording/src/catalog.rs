//! The catalog of recordings in the event store: lists, and the queue of due work.
//!
//! It is derived from the recording store, and used only while it is complete. Nothing is deleted or shown to viewers
//! on its word alone.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use serde::{Deserialize, Serialize};
use wire::RoomId;
use wire::events::{
    BroadcastSpan, CatalogChange, CatalogFilter, CatalogQuery, CatalogResponse, CatalogRow,
    CatalogSum, Cursor, Detail, EventFilter, Expired, LabelColumns, LogRequest, MAX_PAGE,
    MediaColumns, Name, Record, Request, Response, RoomColumns,
};

use crate::labels::Labels;
use crate::names::RecordingId;
use crate::outline::age_ms;
use crate::settings::{Policy, room_retention};
use crate::store::Store;
use crate::summary::Summary;
use crate::visibility::{Settings, Visibility};
use crate::{Error, Result};

/// Name under which the [`State`] is saved.
const STATE: &str = wire::permissions::CATALOG_STATE;
/// Time without an upload after which a recording is visited.
pub(crate) const CHECK_MS: u64 = 20_000;
/// Missing ranges in a row; the recording's outline has all.
pub const MAX_MISSING: usize = 20;

/// The cluster, as far as the archive needs it.
pub trait Cluster: Send + Sync + 'static {
    /// The next [`MAX_PAGE`] events, by time.
    fn events<'a>(
        &'a self,
        filter: &'a EventFilter,
        after: Option<Cursor>,
    ) -> BoxFuture<'a, Result<Vec<Record>>>;

    /// Sends a request to the event store.
    fn request(&self, request: Request) -> BoxFuture<'_, Result<Response>>;

    /// Whether no node of an earlier release can take part, which would know neither outlines nor the catalog.
    fn is_upgraded(&self) -> bool;

    /// The id of the cluster's recording store; empty while it has none.
    fn store_id(&self) -> String;

    /// Sends `on_recording`, if it is configured.
    fn notify(&self, room: &RoomId, detail: serde_json::Value);

    /// The key `title` of the room's state, if it has one and that can be learned soon.
    fn title<'a>(&'a self, _room: &'a RoomId) -> BoxFuture<'a, Option<String>> {
        Box::pin(async { None })
    }
}

/// No cluster: it has neither events nor a catalog.
struct Absent;

impl Cluster for Absent {
    fn events<'a>(
        &'a self,
        _: &'a EventFilter,
        _: Option<Cursor>,
    ) -> BoxFuture<'a, Result<Vec<Record>>> {
        Box::pin(async { Ok(Vec::new()) })
    }

    fn request(&self, _: Request) -> BoxFuture<'_, Result<Response>> {
        Box::pin(async { Err(Error::unavailable("there is no event store")) })
    }

    fn is_upgraded(&self) -> bool {
        false
    }

    fn store_id(&self) -> String {
        String::new()
    }

    fn notify(&self, _: &RoomId, _: serde_json::Value) {}
}

/// The state of the catalog as a whole.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct State {
    /// The id of the store that it describes.
    pub store: String,
    /// Rises when entries of the journal have been visited. The store has a copy, which shows a catalog from an older backup.
    pub sequence: u64,
    /// Broadcasts that ended before this time have been checked for a recording.
    pub checked_ms: u64,
    /// The walk over the store that is filling it; none if it is complete.
    pub walk: Option<Walk>,
}

/// Progress of a walk.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Walk {
    /// Its start.
    pub started_ms: u64,
    /// It compares each outline with a listing.
    pub verifies: bool,
    /// The first room that is not done.
    pub room: Option<RoomId>,
    /// Recordings that are done.
    pub count: u64,
}

/// The settings that a room has itself.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct RoomSettings {
    /// Its retention.
    pub retention: Option<Duration>,
    /// Its visibility.
    pub visibility: Option<Visibility>,
}

/// A recording in a list.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Item {
    /// The recording.
    pub id: RecordingId,
    /// Its media; none if the store cannot read it.
    pub summary: Option<Summary>,
    /// Its labels.
    pub labels: Labels,
    /// The settings of its room.
    pub room: RoomSettings,
}

/// The catalog.
#[derive(Clone)]
pub struct Catalog(pub(crate) Arc<dyn Cluster>);

/// Defines a method for each kind of response.
macro_rules! queries {
    ($($name:ident: $variant:ident($result:ty),)+) => {$(
        pub(crate) async fn $name(&self, query: CatalogQuery) -> Result<$result> {
            match self.0.request(Request::ReadCatalog(query)).await? {
                Response::Catalog(CatalogResponse::$variant(found)) => Ok(found),
                _ => Err(unexpected()),
            }
        }
    )+};
}

impl Catalog {
    queries! {
        rows: Rows(Vec<CatalogRow>),
        ids: Ids(Vec<RecordingId>),
        classes: Classes(Vec<String>),
        sum: Sum(CatalogSum),
        chats: Chats(Vec<(RecordingId, u64)>),
        broadcasts: Broadcasts(Vec<BroadcastSpan>),
    }

    pub(crate) fn absent() -> Self {
        Self(Arc::new(Absent))
    }

    /// Whether the cluster keeps outlines and a catalog.
    #[must_use]
    pub fn is_upgraded(&self) -> bool {
        self.0.is_upgraded()
    }

    /// The room's title, in the form of a recording's.
    pub(crate) async fn room_title(&self, room: &RoomId) -> Option<String> {
        let title = self.0.title(room).await?.replace(char::is_control, " ");
        let title: String = title.trim().chars().take(crate::labels::MAX_TITLE_CHARS).collect();
        (!title.is_empty()).then_some(title)
    }

    pub(crate) fn store_id(&self) -> String {
        self.0.store_id()
    }

    /// Sends `on_recording` with a state and the fields of `detail`.
    pub(crate) fn announce(&self, id: &RecordingId, state: &str, mut detail: serde_json::Value) {
        (detail["state"], detail["broadcast"]) = (state.into(), id.broadcast.into());
        self.0.notify(&id.room, detail);
    }

    /// Takes a recording that is gone out of the lists. It keeps an empty row if work is due for it.
    pub(crate) async fn hide(&self, id: &RecordingId, due_ms: u64) -> Result<()> {
        self.change_all(CatalogChange::RemoveUsers(id.clone(), u64::MAX)).await?;
        let (media, room) =
            (MediaColumns { due_ms, ..MediaColumns::default() }, RoomColumns::default());
        let empty = CatalogRow { id: id.clone(), media, labels: LabelColumns::default(), room };
        let change = if due_ms > 0 {
            CatalogChange::Put(Box::new(empty))
        } else {
            CatalogChange::Remove(id.clone())
        };
        self.change(change).await.map(drop)
    }

    /// Number and size of the recordings that would expire now, as a whole or in part: those of `room` under its own
    /// `retention`, or without one, those that follow `policy`.
    pub async fn preview(
        &self,
        policy: &Policy,
        room: Option<(&RoomId, Duration)>,
        now_ms: u64,
    ) -> Result<CatalogSum> {
        if !self.is_complete().await? {
            return Err(Error::unavailable("the catalog of recordings is not complete yet"));
        }
        let selections = match room {
            Some((room, retention)) => {
                let of_room = |before_ms| Expired {
                    room: Some(room.clone()),
                    class: Name::default(),
                    before_ms,
                };
                Vec::from_iter(expired_before_ms(retention, now_ms).map(of_room))
            }
            None => self.expired(policy, now_ms).await?,
        };
        let mut total = CatalogSum::default();
        for selection in
            selections.into_iter().filter(|it| own_retention(it.class.as_str()).is_none())
        {
            let sum = self.sum(CatalogQuery::Sum(Some(selection))).await?;
            total = CatalogSum { count: total.count + sum.count, bytes: total.bytes + sum.bytes };
        }
        Ok(total)
    }

    /// Its state; none before its first walk, and while the cluster's upgrade is not finished.
    ///
    /// # Errors
    /// If the event store fails, as for all that follow.
    pub async fn state(&self) -> Result<Option<State>> {
        if !self.0.is_upgraded() {
            return Ok(None);
        }
        Ok(serde_json::from_str(self.saved_state().await?.as_str()).ok())
    }

    /// Whether it has all recordings of the cluster's store.
    pub async fn is_complete(&self) -> Result<bool> {
        let state = self.state().await?;
        Ok(state.is_some_and(|state| state.walk.is_none() && state.store == self.0.store_id()))
    }

    /// Has the sweeper rebuild it from the store.
    pub async fn rebuild(&self, verifies: bool) -> Result<State> {
        let (store, started_ms) = (self.0.store_id(), base::clock::unix_ms());
        self.update(|state| {
            state.store.clone_from(&store);
            state.walk = Some(Walk { started_ms, verifies, room: None, count: 0 });
        })
        .await
    }

    /// Changes its state.
    pub(crate) async fn update(&self, change: impl Fn(&mut State)) -> Result<State> {
        loop {
            let expected = self.saved_state().await?;
            let new = State { checked_ms: base::clock::unix_ms(), ..State::default() };
            let mut changed = serde_json::from_str(expected.as_str()).unwrap_or(new);
            change(&mut changed);
            let save =
                LogRequest::Save { name: Name::clip(STATE), expected, state: json(&changed) };
            if self.0.request(Request::Log(save)).await? != Response::Changed(0) {
                return Ok(changed);
            }
        }
    }

    async fn saved_state(&self) -> Result<Detail> {
        match self.0.request(Request::Log(LogRequest::Load(Name::clip(STATE)))).await? {
            Response::State(state) => Ok(state),
            _ => Err(unexpected()),
        }
    }

    /// Makes a change; none while the cluster's upgrade is not finished.
    pub(crate) async fn change(&self, change: CatalogChange) -> Result<u64> {
        if !self.0.is_upgraded() {
            return Ok(0);
        }
        match self.0.request(Request::ChangeCatalog(change)).await? {
            Response::Changed(rows) => Ok(rows),
            _ => Err(unexpected()),
        }
    }

    /// Repeats a change that takes a portion of rows at a time.
    pub(crate) async fn change_all(&self, change: CatalogChange) -> Result<()> {
        while self.change(change.clone()).await? > 0 {}
        Ok(())
    }

    /// Writes the row of a recording.
    pub async fn put(&self, item: &Item, due_ms: u64) -> Result<()> {
        let Item { id, summary, labels, room } = item;
        let labels = LabelColumns {
            is_held: labels.hold.is_some(),
            search: Detail::clip(&labels.title.as_deref().unwrap_or_default().to_lowercase()),
            labels: json(labels),
        };
        let (media, room) = (media(summary.as_ref(), due_ms), room.columns(&id.room));
        let row = CatalogRow { id: id.clone(), media, labels, room };
        self.change(CatalogChange::Put(Box::new(row))).await.map(drop)
    }

    /// What would be expired under `policy`: one selection for each class of rooms that has a retention.
    pub(crate) async fn expired(&self, policy: &Policy, now_ms: u64) -> Result<Vec<Expired>> {
        let (mut all, mut after) = (Vec::new(), Name::default());
        loop {
            let page = self.classes(CatalogQuery::Classes(after.clone())).await?;
            for class in &page {
                after = Name::clip(class);
                let retention = own_retention(class).unwrap_or_else(|| policy.of_app(class));
                let of_class = |before_ms| Expired { room: None, class: after.clone(), before_ms };
                all.extend(expired_before_ms(retention, now_ms).map(of_class));
            }
            if page.len() < usize::from(MAX_PAGE) {
                return Ok(all);
            }
        }
    }
}

impl Item {
    /// Whether a list with this filter has it.
    pub(crate) fn matches(&self, filter: &CatalogFilter) -> bool {
        let media = media(self.summary.as_ref(), 0);
        let title = self.labels.title.as_deref().unwrap_or_default().to_lowercase();
        (if filter.is_incomplete { media.is_incomplete } else { media.bytes > 0 || filter.is_held })
            && (!filter.is_held || self.labels.hold.is_some())
            && media.end_ms >= filter.since_ms
            && filter.until_ms.is_none_or(|until_ms| media.start_ms < until_ms)
            && title.contains(filter.title.as_str())
    }

    /// The visibility in force.
    #[must_use]
    pub fn visibility(&self, policy: &Policy) -> Visibility {
        let own = self.labels.visibility.or(self.room.visibility);
        own.unwrap_or_else(|| policy.visibility_of(self.id.room.app()))
    }

    /// The time after which all of it has expired; none under a hold or without a retention.
    #[must_use]
    pub fn expires_ms(&self, policy: &Policy) -> Option<u64> {
        let retention = policy.of_room(self.room.retention, &self.id.room);
        let summary =
            self.summary.as_ref().filter(|_| self.labels.hold.is_none() && !retention.is_zero())?;
        summary.ages_ms[1].checked_add(retention.as_millis().try_into().ok()?)
    }
}

impl From<CatalogRow> for Item {
    fn from(CatalogRow { id, media, labels, room }: CatalogRow) -> Self {
        Self {
            id,
            summary: serde_json::from_str(media.summary.as_str()).ok(),
            labels: serde_json::from_str(labels.labels.as_str()).unwrap_or_default(),
            room: RoomSettings {
                retention: own_retention(room.class.as_str()),
                visibility: Visibility::parse(room.visibility.as_str()),
            },
        }
    }
}

impl RoomSettings {
    /// Reads those of a room whose visibility settings are known.
    ///
    /// # Errors
    /// If the store fails.
    pub async fn read(store: &Store, room: &RoomId, settings: &Settings) -> Result<Self> {
        Ok(Self { retention: room_retention(store, room).await?, visibility: settings.own(None) })
    }

    /// The class of a room is its app, or `=` and its own retention in seconds.
    pub(crate) fn columns(self, room: &RoomId) -> RoomColumns {
        let class = self.retention.map_or(room.app().to_owned(), |it| format!("={}", it.as_secs()));
        let visibility = self.visibility.map_or("", Visibility::name);
        RoomColumns { class: Name::clip(&class), visibility: Name::clip(visibility) }
    }
}

/// The columns of a recording's media. One that cannot be read is listed, and does not expire.
pub(crate) fn media(summary: Option<&Summary>, due_ms: u64) -> MediaColumns {
    let Some(summary) = summary else {
        return MediaColumns { bytes: 1, due_ms, ..MediaColumns::default() };
    };
    let missing = summary.missing.iter().take(MAX_MISSING).cloned().collect();
    MediaColumns {
        start_ms: summary.span_ms.start,
        end_ms: summary.span_ms.end,
        bytes: summary.bytes,
        is_incomplete: summary.is_incomplete,
        age_ms: age_ms(summary.ages_ms),
        due_ms,
        summary: json(&Summary { missing, ..summary.clone() }),
    }
}

/// The time before which media has expired; none if it never does.
pub(crate) fn expired_before_ms(retention: Duration, now_ms: u64) -> Option<u64> {
    now_ms.checked_sub(retention.as_millis().try_into().ok()?).filter(|_| !retention.is_zero())
}

fn own_retention(class: &str) -> Option<Duration> {
    class.strip_prefix('=')?.parse().ok().map(Duration::from_secs)
}

fn json(value: &impl Serialize) -> Detail {
    Detail::clip(&serde_json::to_string(value).expect("text and numbers can be encoded"))
}

fn unexpected() -> Error {
    Error::unavailable("unexpected response from the event store")
}
