//! The sweeper's frequent work: the catalog's queue, the journal, and broadcasts that left no recording.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::time::Duration;

use base::clock::unix_ms;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use tokio::time::{Instant, sleep};
use wire::events::{BroadcastSpan, CatalogChange, CatalogQuery, MAX_PAGE};

use super::{Shared, walk};
use crate::catalog::{Item, State};
use crate::indexing::Scope;
use crate::journal::{self, Subject};
use crate::labels::Labels;
use crate::maintenance::{self, Room, Visit};
use crate::names::{HOUR_MS, Object, RecordingId};
use crate::outline::{Broadcast, Outline};
use crate::pauses::Switch;
use crate::store::PARALLEL_REQUESTS;
use crate::summary::Summary;
use crate::{Error, Result, changes};

/// Interval at which the queue is read.
const POLL: Duration = Duration::from_secs(1);
/// Pause after a failure of the store.
const FAILURE_PAUSE: Duration = Duration::from_secs(10);
/// Longest interval at which the journal is read.
const JOURNAL_EVERY: Duration = Duration::from_secs(60);
/// The object with the sequence of the catalog.
const SEQUENCE_KEY: &str = "_catalog.json";
/// Time after the end of a broadcast by which its recording must have appeared.
const UNRECORDED_AFTER_MS: u64 = 30_000;
/// A shorter broadcast may end before it has a segment.
const MIN_BROADCAST_MS: u64 = 5_000;
/// Time after a failed visit until the next.
const RETRY_MS: u64 = 60_000;

/// Works until it is dropped, whenever this node is the sweeper.
pub(super) async fn run(shared: &Shared) {
    let is_active = || shared.is_sweeper() && shared.library.catalog().is_upgraded();
    let queue = async {
        loop {
            let has_more = if is_active() {
                shared.report("queue", work_due(shared).await)
            } else {
                Some(false)
            };
            sleep(
                has_more
                    .map_or(FAILURE_PAUSE, |has_more| if has_more { Duration::ZERO } else { POLL }),
            )
            .await;
        }
    };
    let walks = async {
        loop {
            if is_active()
                && let Ok(Some(State { walk: Some(walk), .. })) =
                    shared.library.catalog().state().await
                && shared.report("catalog", walk::run(shared, walk).await).is_none()
            {
                sleep(FAILURE_PAUSE).await;
            }
            sleep(POLL).await;
        }
    };
    let journal = async {
        let (mut seen, mut last) = (HashMap::new(), None::<(Instant, String)>);
        loop {
            let (store, every) =
                (shared.library.catalog().store_id(), shared.sweep_interval.min(JOURNAL_EVERY));
            if !is_active() {
                (seen, last) = (HashMap::new(), None);
            } else if !store.is_empty()
                && last.as_ref().is_none_or(|(at, known)| at.elapsed() >= every || *known != store)
            {
                match shared.report("journal", work_journal(shared, &mut seen).await) {
                    Some(true) => last = Some((Instant::now(), store)),
                    Some(false) => sleep(POLL).await,
                    None => sleep(every.min(FAILURE_PAUSE)).await,
                }
            }
            sleep(POLL / 4).await;
        }
    };
    let unrecorded = async {
        loop {
            sleep(POLL * 10).await;
            if is_active() {
                shared.report("broadcasts", find_unrecorded(shared).await);
            }
        }
    };
    tokio::join!(queue, walks, journal, unrecorded);
}

/// Visits a recording.
pub(super) async fn visit(shared: &Shared, id: &RecordingId, visit: Visit) -> Result<()> {
    visit_in(shared, id, &Room::read(&shared.library, &id.room).await?, visit).await
}

/// Visits a recording of a known room. A failure of this recording alone is noted in its row, and is no error.
pub(super) async fn visit_in(
    shared: &Shared,
    id: &RecordingId,
    room: &Room,
    visit: Visit,
) -> Result<()> {
    let (library, catalog) = (&*shared.library, shared.library.catalog());
    let placement = shared.client.locate(&id.room).await.map_err(Error::unavailable)?.placement;
    let is_placed = placement.is_some_and(|grant| grant.generation == id.broadcast);
    let (now_ms, is_repair) = (unix_ms(), visit.scope.is_some() || visit.indexes_users);
    let result =
        Box::pin(maintenance::visit(library, id, room, Visit { is_placed, now_ms, ..visit })).await;
    if shared.report(&id.to_string(), result).is_some() {
        return Ok(());
    }
    // It fails if the store is away as a whole. An archive tier answers it.
    let is_held = library.store().stat(&Object::Hold.key(id)).await?.is_some();
    let row = catalog.rows(CatalogQuery::Get(vec![id.clone()])).await?.pop();
    match row.map(Item::from).filter(|item| item.summary.is_some()) {
        Some(_) => {
            if is_repair {
                // The next visit has to do this one's work.
                journal::note(library.store(), &Subject::Whole(id.clone())).await?;
            }
            catalog.change(CatalogChange::Schedule(id.clone(), now_ms + RETRY_MS)).await.map(drop)
        }
        None => {
            let labels = Labels { hold: is_held.then(Default::default), ..Labels::default() };
            let item = Item { id: id.clone(), summary: None, labels, room: room.1 };
            catalog.put(&item, now_ms + HOUR_MS).await
        }
    }
}

/// Visits a page of the queue. Returns whether there may be more.
async fn work_due(shared: &Shared) -> Result<bool> {
    // The event store has its own alerts.
    let Ok(ids) = shared.library.catalog().ids(CatalogQuery::Due(unix_ms())).await else {
        return Ok(false);
    };
    let has_more = ids.len() == usize::from(MAX_PAGE);
    let one = |id: RecordingId| async move {
        let rows = shared.library.catalog().rows(CatalogQuery::Get(vec![id.clone()])).await?;
        // A recording that could not be read still expires, and may not have had its users indexed.
        let is_unread =
            rows.into_iter().any(|row| row.media.bytes > 0 && Item::from(row).summary.is_none());
        if is_unread {
            super::sweep::expire_unread(shared, &id).await;
        }
        visit(shared, &id, Visit { indexes_users: is_unread, ..Visit::default() }).await
    };
    stream::iter(ids)
        .map(one)
        .buffer_unordered(PARALLEL_REQUESTS)
        .try_collect::<()>()
        .await
        .map(|()| has_more)
}

/// Visits what the journal names: when an entry is first seen, and again when its writer must be done. Returns
/// false while the event store is away.
async fn work_journal(shared: &Shared, seen: &mut HashMap<String, Instant>) -> Result<bool> {
    let (store, catalog) = (shared.library.store(), shared.library.catalog());
    let Ok(state) = catalog.state().await else { return Ok(false) };
    let stored = store.get_json(SEQUENCE_KEY).await?.unwrap_or(0_u64);
    if state.is_none_or(|state| state.store != catalog.store_id() || state.sequence < stored) {
        tracing::info!(
            "catalog of recordings is missing or outdated; rebuilding it from the store"
        );
        catalog.rebuild(false).await?;
        catalog.update(|state| state.sequence = state.sequence.max(stored)).await?;
    }
    let (entries, now) = (journal::entries(store).await?, Instant::now());
    let is_settled =
        |key: &String| seen.get(key).is_some_and(|since| now - *since >= journal::SETTLED);
    let (mut rooms, mut recordings) =
        (BTreeSet::new(), BTreeMap::<RecordingId, Option<Scope>>::new());
    for (key, subject) in
        entries.iter().filter(|(key, _)| !seen.contains_key(key) || is_settled(key))
    {
        match subject.clone() {
            Subject::Room(room) => drop(rooms.insert(room)),
            Subject::Recording(id) => drop(recordings.entry(id).or_default()),
            Subject::Whole(id) => drop(recordings.insert(id, Some(Scope::All))),
            // Its writer is still at work, and a comparison reads the index of a day.
            Subject::Packs(id, _) if !is_settled(key) => drop(recordings.entry(id).or_default()),
            Subject::Packs(id, hour) => {
                if let Scope::Hours(hours) =
                    recordings.entry(id).or_default().get_or_insert(Scope::Hours(BTreeSet::new()))
                {
                    hours.insert(hour);
                }
            }
        }
    }
    let settled = Vec::from_iter(entries.iter().map(|(key, _)| key.clone()).filter(is_settled));
    let has_visits = !rooms.is_empty() || !recordings.is_empty();
    for room in rooms {
        changes::refresh_room(&shared.library, &room).await?;
    }
    let one = |(id, scope): (RecordingId, Option<Scope>)| async move {
        let indexes_users = scope == Some(Scope::All);
        visit(shared, &id, Visit { scope, indexes_users, ..Visit::default() }).await
    };
    stream::iter(recordings)
        .map(one)
        .buffer_unordered(PARALLEL_REQUESTS)
        .try_collect::<()>()
        .await?;
    *seen = entries
        .iter()
        .map(|(key, _)| (key.clone(), seen.get(key).copied().unwrap_or(now)))
        .collect();
    if has_visits {
        let state = catalog.update(|state| state.sequence += 1).await?;
        store.put_json(SEQUENCE_KEY, &state.sequence).await?;
    }
    if !settled.is_empty() {
        journal::remove(store, settled).await?;
    }
    Ok(true)
}

/// Gives each broadcast that should have been recorded, and was not, a recording without media.
async fn find_unrecorded(shared: &Shared) -> Result<()> {
    let (catalog, until_ms) =
        (shared.library.catalog(), unix_ms().saturating_sub(UNRECORDED_AFTER_MS));
    let Ok(Some(State { mut checked_ms, walk: None, .. })) = catalog.state().await else {
        return Ok(());
    };
    // A clock may have been ahead.
    checked_ms = checked_ms.min(until_ms);
    loop {
        let spans = catalog.broadcasts(CatalogQuery::Unrecorded(checked_ms..until_ms)).await?;
        for span in &spans {
            judge_unrecorded(shared, span).await?;
        }
        let last = spans.last().filter(|_| spans.len() == usize::from(MAX_PAGE));
        checked_ms = last.map_or(until_ms, |last| last.until_ms.max(checked_ms + 1));
        catalog.update(|state| state.checked_ms = checked_ms).await?;
        if last.is_none() {
            return Ok(());
        }
    }
}

async fn judge_unrecorded(shared: &Shared, span: &BroadcastSpan) -> Result<()> {
    let (id, policy) = (&span.id, shared.library.policy());
    let switch = Switch::read(&shared.client, &id.room, 0).await.map_err(Error::unavailable)?;
    let is_selected = switch.enabled.unwrap_or(policy.selects(&id.room));
    let (start_ms, end_ms) = (Some(span.since_ms), Some(span.until_ms));
    let broadcast = Broadcast { start_ms, end_ms, pauses: switch.pauses, ..Broadcast::default() };
    let is_lost =
        Summary::of(&Outline { broadcast: broadcast.clone(), ..Outline::default() }).is_incomplete;
    if !is_selected || !is_lost || span.until_ms < span.since_ms + MIN_BROADCAST_MS {
        return Ok(());
    }
    let retention = policy.retention(shared.library.store(), &id.room).await?;
    // It may have been recorded and have expired.
    if crate::catalog::expired_before_ms(retention, unix_ms())
        .is_some_and(|before_ms| span.since_ms < before_ms)
    {
        return Ok(());
    }
    visit(shared, id, Visit { unrecorded: Some(broadcast), ..Visit::default() }).await
}
