//! The periodic sweep by one recorder: applies retention, and measures the size of the archive.

use std::collections::HashSet;
use std::time::Duration;

use base::clock::{SteadyClock, unix_ms};
use futures_util::{StreamExt as _, stream};
use tokio::time::{Instant, sleep_until};
use wire::RoomId;
use wire::events::CatalogQuery;

use super::{Shared, due};
use crate::maintenance::Visit;
use crate::names::RecordingId;
use crate::store::{PARALLEL_REQUESTS, Store};
use crate::{Error, Result, chat, deletion, listing, settings};

/// An object whose time of modification shows the store's clock.
const CLOCK_KEY: &str = "_last-sweep.json";
/// The object with the [`SteadyClock`] by which recordings expire.
const STEADY_KEY: &str = "_clock.json";
/// Interval at which that clock is stored: less than the jump that it follows after a restart.
const STORE_EVERY: Duration = Duration::from_secs(600);
/// Longest wait for the first sweep: a node that is restarted often sweeps too.
const FIRST_WAIT: Duration = Duration::from_secs(60);

/// Sweeps until it is dropped.
pub(super) async fn run(shared: &Shared) {
    let mut clock = Clock::default();
    let mut next = Instant::now() + shared.sweep_interval.min(FIRST_WAIT);
    // The clock advances from its first reading. A failure shows again in the sweep.
    let _ = clock.read(shared.library.store()).await;
    loop {
        sleep_until(next.min(Instant::now() + STORE_EVERY)).await;
        let now_ms = clock.read(shared.library.store()).await;
        if Instant::now() < next {
            continue;
        }
        // Without a clock nothing expires.
        let swept = match shared.report(STEADY_KEY, now_ms) {
            Some(now_ms) if shared.is_sweeper() => sweep(shared, now_ms).await,
            _ => Ok(Some(0)),
        };
        let bytes = shared.report("", swept).flatten();
        bytes.inspect(|bytes| shared.uploader.spool.metrics.stored_bytes.set(bytes.cast_signed()));
        next = Instant::now()
            + if bytes.is_some() {
                shared.sweep_interval
            } else {
                shared.sweep_interval.min(FIRST_WAIT)
            };
    }
}

/// This node's copy of the store's steady clock.
#[derive(Default)]
struct Clock(Option<(SteadyClock, Instant)>);

impl Clock {
    /// A time that has passed even if this node's clock is wrong.
    async fn read(&mut self, store: &Store) -> Result<u64> {
        let stored = store.get_json::<String>(STEADY_KEY).await?.and_then(|text| text.parse().ok());
        let stored = match stored {
            Some(stored) => stored,
            // The store is new, or an older release has swept it.
            None => SteadyClock::new(
                store.get_json(CLOCK_KEY).await?.unwrap_or(u64::MAX).min(unix_ms()),
            ),
        };
        let mut clock = self.0.map_or(stored, |(mut own, read)| {
            own.advance(read.elapsed());
            own.merged(stored)
        });
        let wall_ms = unix_ms();
        clock.observe(wall_ms);
        self.0 = Some((clock, Instant::now()));
        // The read has verified the store, and a clock is no change that its identity has to follow.
        if let Err(error) = store.ungated().put_json(STEADY_KEY, &clock.to_string()).await {
            // A full store takes no writes, and retention has to make room in it.
            tracing::debug!(%error, "clock of the recording store not stored");
        }
        Ok(clock.passed_ms(wall_ms))
    }
}

/// Returns the size of the archive; none while the catalog is incomplete.
async fn sweep(shared: &Shared, now_ms: u64) -> Result<Option<u64>> {
    let (store, catalog) = (shared.library.store(), shared.library.catalog());
    let now_ms = match shared.report(CLOCK_KEY, store.ungated().put_json(CLOCK_KEY, &now_ms).await)
    {
        Some(()) => now_ms.min(store.stat(CLOCK_KEY).await?.ok_or(Error::NotFound)?.modified_ms),
        // A full store takes no writes, and retention has to make room in it.
        None => now_ms,
    };
    *shared.swept_ms.lock() = now_ms;
    if !catalog.is_upgraded() {
        let mut bytes = 0;
        for room in listing::rooms(store).await? {
            bytes +=
                shared.report(room.as_str(), sweep_room(shared, &room, now_ms).await).unwrap_or(0);
        }
        return Ok(Some(bytes));
    }
    let is_complete = catalog.is_complete().await?;
    let classes = match shared.library.expiry() {
        Some(policy) => catalog.expired(&policy, now_ms).await?,
        None => Vec::new(),
    };
    for class in classes {
        let mut done = HashSet::new();
        loop {
            let mut ids = catalog.ids(CatalogQuery::Expired(class.clone())).await?;
            ids.retain(|id| done.insert(id.clone()));
            if ids.is_empty() || !shared.is_sweeper() {
                break;
            }
            let one = |id: RecordingId| async move {
                let expired = async {
                    expire(shared, &id, now_ms).await?;
                    due::visit(shared, &id, Visit::default()).await
                };
                shared.report(&id.to_string(), expired.await);
            };
            stream::iter(ids).for_each_concurrent(PARALLEL_REQUESTS, one).await;
        }
    }
    Ok(is_complete.then_some(catalog.sum(CatalogQuery::Sum(None)).await?.bytes))
}

/// Applies retention to a recording whose age the catalog does not know, as of the last sweep.
pub(super) async fn expire_unread(shared: &Shared, id: &RecordingId) {
    let now_ms = *shared.swept_ms.lock();
    shared.report(&id.to_string(), expire(shared, id, now_ms).await);
}

/// Returns the bytes that stay.
async fn expire(shared: &Shared, id: &RecordingId, now_ms: u64) -> Result<u64> {
    let own = settings::room_retention(shared.library.store(), &id.room).await?;
    // Read for each recording: a sweep takes long, and the cluster may have extended the retention meanwhile.
    let retention = match shared.library.expiry().filter(|_| shared.client.has_fresh_facts()) {
        Some(policy) => policy.of_room(own, &id.room),
        None => Duration::ZERO,
    };
    Box::pin(deletion::expire(&shared.library, id, retention, now_ms)).await
}

/// Sweeps a room by listings, while nodes of an earlier release may write to the store.
async fn sweep_room(shared: &Shared, room: &RoomId, now_ms: u64) -> Result<u64> {
    let mut bytes = 0;
    for broadcast in listing::broadcasts(shared.library.store(), room).await? {
        let id = RecordingId::new(room, broadcast);
        bytes += shared.report(&id.to_string(), expire(shared, &id, now_ms).await).unwrap_or(0);
        shared.report(&id.to_string(), chat::archive_flat(&shared.library, &id, now_ms).await);
    }
    Ok(bytes)
}
