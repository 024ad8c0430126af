//! Lists of recordings, in pages: by room, and the newest of a room first.

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use wire::RoomId;

use super::Library;
use crate::index::{self, Index};
use crate::names::RecordingId;
use crate::store::{PARALLEL_REQUESTS, optional};
use crate::{Result, playlist};

/// Recordings on a page; each costs requests to the store.
pub const MAX_PAGE: usize = 25;

/// Facts about a recording.
#[derive(Debug, Clone)]
pub struct Summary {
    /// The recording.
    pub id: RecordingId,
    /// Program time from its start to its end.
    pub span_ms: std::ops::Range<u64>,
    /// Playing time of its replay.
    pub duration_ms: u64,
    /// Its size in the store.
    pub bytes: u64,
    /// Places where segment numbers are missing.
    pub gaps: usize,
    /// It is under legal hold.
    pub is_held: bool,
}

impl Summary {
    /// Those of this index.
    #[must_use]
    pub fn of(index: &Index) -> Self {
        Self {
            id: index.id.clone(),
            span_ms: index.span_ms(),
            duration_ms: playlist::duration_ms(index.replay()),
            bytes: index.bytes,
            gaps: index.replay().windows(2).filter(|pair| !pair[1].follows(&pair[0])).count(),
            is_held: index.is_held,
        }
    }
}

/// A page. Erased recordings make it shorter.
#[derive(Debug)]
pub struct Page {
    /// The recordings.
    pub recordings: Vec<Summary>,
    /// The `after` of the next page, if there may be one.
    pub next: Option<RecordingId>,
}

impl Library {
    /// A page of the recordings of one room, or of all.
    ///
    /// # Errors
    /// If the store fails.
    pub async fn list(
        &self,
        room: Option<&RoomId>,
        after: Option<&RecordingId>,
        limit: usize,
    ) -> Result<Page> {
        let limit = limit.clamp(1, MAX_PAGE);
        let mut rooms = match room {
            Some(room) => vec![room.clone()],
            None => index::rooms(&self.store).await?,
        };
        rooms.retain(|room| after.is_none_or(|after| *room >= after.room));
        let mut ids = Vec::new();
        for room in rooms {
            let below =
                after.filter(|after| after.room == room).map_or(u64::MAX, |after| after.broadcast);
            let broadcasts = self.broadcasts(&room).await?;
            let older = broadcasts.iter().filter(|broadcast| **broadcast < below);
            ids.extend(older.map(|broadcast| RecordingId::new(&room, *broadcast)));
            if ids.len() > limit {
                break;
            }
        }
        let next = (ids.len() > limit).then(|| ids[limit - 1].clone());
        ids.truncate(limit);
        let read = |id: RecordingId| async move {
            optional(self.index(&id).await.map(|index| Summary::of(&index)))
        };
        let found: Vec<_> =
            stream::iter(ids).map(read).buffered(PARALLEL_REQUESTS).try_collect().await?;
        Ok(Page { recordings: found.into_iter().flatten().collect(), next })
    }
}
