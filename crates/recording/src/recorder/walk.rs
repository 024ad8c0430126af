//! The walk over the whole store that fills the catalog. It resumes at the room at which it was interrupted.

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use wire::events::{CatalogQuery, MAX_PAGE};

use super::Shared;
use super::due::visit_in;
use crate::catalog::Walk;
use crate::indexing::Scope;
use crate::maintenance::{Room, Visit};
use crate::names::RecordingId;
use crate::store::PARALLEL_REQUESTS;
use crate::{Result, listing};

/// Continues a walk to its end, unless another one replaces it or this node ceases to be the sweeper.
pub(super) async fn run(shared: &Shared, mut walk: Walk) -> Result<()> {
    let (library, catalog) = (&*shared.library, shared.library.catalog());
    let scope = walk.verifies.then_some(Scope::All);
    let visit = &Visit { scope, indexes_users: true, ..Visit::default() };
    let mut rooms = listing::rooms(library.store()).await?;
    rooms.retain(|room| Some(room) >= walk.room.as_ref());
    for (at, room) in rooms.iter().enumerate() {
        let settings = &Room::read(library, room).await?;
        let broadcasts = listing::broadcasts(library.store(), room).await?;
        walk.count += broadcasts.len() as u64;
        let one = |broadcast| async move {
            visit_in(shared, &RecordingId::new(room, broadcast), settings, visit.clone()).await
        };
        stream::iter(broadcasts)
            .map(one)
            .buffer_unordered(PARALLEL_REQUESTS)
            .try_collect::<()>()
            .await?;
        walk.room = rooms.get(at + 1).or(Some(room)).cloned();
        if !shared.is_sweeper() || !save(shared, &walk, Some(&walk)).await? {
            return Ok(());
        }
    }
    // Rows that the walk has not written are of recordings that are gone, or that began behind it.
    let mut after = None;
    loop {
        let ids = catalog.ids(CatalogQuery::WrittenBefore(walk.started_ms, after)).await?;
        for id in &ids {
            visit_in(shared, id, &Room::read(library, &id.room).await?, visit.clone()).await?;
        }
        after = ids.last().cloned();
        if ids.len() < usize::from(MAX_PAGE) {
            break;
        }
    }
    if save(shared, &walk, None).await? {
        tracing::info!(recordings = walk.count, "catalog of recordings is complete");
    }
    Ok(())
}

/// Saves the progress of a walk. Returns whether it is still the current one.
async fn save(shared: &Shared, walk: &Walk, progress: Option<&Walk>) -> Result<bool> {
    let state = shared.library.catalog().update(|state| {
        if state.walk.as_ref().is_some_and(|current| current.started_ms == walk.started_ms) {
            state.walk = progress.cloned();
        }
    });
    Ok(state.await?.walk.as_ref() == progress)
}
