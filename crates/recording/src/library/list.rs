//! Lists of recordings, in pages: by room, and the newest of a room first.
//!
//! They come from the catalog, and from listings of the store while the catalog is incomplete or away.

use std::ops::Range;
use std::sync::Arc;

use futures_util::{StreamExt as _, stream};
use tokio::time::timeout;
use wire::RoomId;
use wire::events::{CatalogFilter, CatalogQuery};

use super::{CATALOG_TIMEOUT, Library, SHORT_TTL};
use crate::cache::Keep;
use crate::catalog::{Item, RoomSettings};
use crate::labels::Labels;
use crate::names::RecordingId;
use crate::store::PARALLEL_REQUESTS;
use crate::visibility::Settings;
use crate::{Error, Result, listing};

/// Recordings on a page.
pub const MAX_PAGE: u16 = 25;

/// A page. It may be short although more follow.
#[derive(Debug)]
pub struct Page {
    /// The recordings.
    pub items: Vec<Item>,
    /// The `after` of the next page, if there may be one.
    pub next: Option<RecordingId>,
}

impl Library {
    /// A page of the recordings that match `filter`.
    ///
    /// # Errors
    /// If the store fails, as for all that follow.
    pub async fn list(
        &self,
        filter: CatalogFilter,
        after: Option<RecordingId>,
        limit: u16,
    ) -> Result<Page> {
        let limit = limit.clamp(1, MAX_PAGE);
        if timeout(CATALOG_TIMEOUT, self.catalog.is_complete()).await != Ok(Ok(true)) {
            return self.list_store(&filter, after.as_ref(), limit.into()).await;
        }
        let rows =
            self.catalog.rows(CatalogQuery::List { filter, after, limit: limit + 1 }).await?;
        let next = (rows.len() > limit.into()).then(|| rows[usize::from(limit) - 1].id.clone());
        Ok(Page { items: rows.into_iter().take(limit.into()).map(Item::from).collect(), next })
    }

    /// A page of a room's recordings for viewers, who share it. It includes private ones.
    pub async fn page(
        self: &Arc<Self>,
        room: &RoomId,
        after: Option<u64>,
        span_ms: Range<u64>,
    ) -> Result<Arc<Page>> {
        let (this, cursor) = (Arc::clone(self), after.map(|after| RecordingId::new(room, after)));
        let filter = CatalogFilter {
            room: Some(room.clone()),
            since_ms: span_ms.start,
            until_ms: Some(span_ms.end),
            ..CatalogFilter::default()
        };
        let load = async move {
            let page = this.list(filter, cursor, MAX_PAGE).await?;
            let keep = Keep { bytes: page.items.len() * 512, ttl: SHORT_TTL };
            Ok((Arc::new(page), keep))
        };
        self.pages.get((room.clone(), after, span_ms), load).await
    }

    /// The broadcasts of a room's newest recordings, for the question whether it has any.
    pub async fn newest_broadcasts(self: &Arc<Self>, room: &RoomId) -> Result<Vec<u64>> {
        Ok(match timeout(CATALOG_TIMEOUT, self.catalog.is_complete()).await {
            Ok(Ok(true)) => self
                .page(room, None, 0..u64::MAX)
                .await?
                .items
                .iter()
                .map(|it| it.id.broadcast)
                .collect(),
            _ => self.broadcasts(room).await?.iter().copied().take(MAX_PAGE.into()).collect(),
        })
    }

    /// A recording as the store has it now. If its media cannot be read, it has no summary.
    pub async fn item(&self, id: &RecordingId) -> Result<Item> {
        let settings = Settings::read(&self.store, &id.room).await?;
        let room = RoomSettings::read(&self.store, &id.room, &settings).await?;
        self.item_in(id, &settings, room).await
    }

    async fn item_in(
        &self,
        id: &RecordingId,
        settings: &Settings,
        room: RoomSettings,
    ) -> Result<Item> {
        let (recording, labels) =
            tokio::join!(self.current(id), Labels::read(&self.store, id, settings));
        let summary = match recording {
            Ok(recording) => Some(recording.summary),
            Err(Error::NotFound) => return Err(Error::NotFound),
            Err(error) => {
                tracing::warn!(recording = %id, %error, "recording cannot be read");
                None
            }
        };
        Ok(Item { id: id.clone(), summary, labels: labels?, room })
    }

    async fn list_store(
        &self,
        filter: &CatalogFilter,
        after: Option<&RecordingId>,
        limit: usize,
    ) -> Result<Page> {
        let mut rooms = match &filter.room {
            Some(room) => vec![room.clone()],
            None => listing::rooms(&self.store).await?,
        };
        rooms.retain(|room| after.is_none_or(|after| *room >= after.room));
        let mut ids = Vec::new();
        for room in rooms {
            let below =
                after.filter(|after| after.room == room).map_or(u64::MAX, |after| after.broadcast);
            let broadcasts = self.broadcasts(&room).await?;
            let older = broadcasts.iter().filter(|broadcast| **broadcast < below).take(limit + 1);
            ids.extend(older.map(|broadcast| RecordingId::new(&room, *broadcast)));
            if ids.len() > limit {
                break;
            }
        }
        let next = (ids.len() > limit).then(|| ids[limit - 1].clone());
        ids.truncate(limit);
        let mut items = Vec::new();
        for of_room in ids.chunk_by(|a, b| a.room == b.room) {
            let settings = &Settings::read(&self.store, &of_room[0].room).await?;
            let room = RoomSettings::read(&self.store, &of_room[0].room, settings).await?;
            let read = |id: RecordingId| async move {
                match self.item_in(&id, settings, room).await {
                    Ok(item) => Some(item),
                    Err(Error::NotFound) => None,
                    Err(_) => Some(Item { id, summary: None, labels: Labels::default(), room }),
                }
            };
            let found: Vec<_> = stream::iter(of_room.to_vec())
                .map(read)
                .buffered(PARALLEL_REQUESTS)
                .collect()
                .await;
            items.extend(found.into_iter().flatten().filter(|item| item.matches(filter)));
        }
        Ok(Page { items, next })
    }
}
