//! The periodic pass over the store by one recorder: applies retention, archives chat, and measures the size.

use std::time::Duration;

use tokio::time::{Instant, sleep};
use wire::RoomId;

use super::Shared;
use crate::index;
use crate::names::RecordingId;
use crate::{Error, Result, deletion, settings};

/// An object whose time of modification shows the store's clock.
const CLOCK_KEY: &str = "_last-sweep.json";
/// Longest wait for the first sweep: a node that is restarted often sweeps too.
const FIRST_WAIT: Duration = Duration::from_secs(60);

/// Sweeps until it is dropped.
pub(super) async fn run(shared: &Shared) {
    let (started, started_ms) = (Instant::now(), base::clock::unix_ms());
    sleep(shared.sweep_interval.min(FIRST_WAIT)).await;
    loop {
        // A clock that jumps ahead must not expire anything.
        let now_ms = base::clock::unix_ms().min(started_ms + started.elapsed().as_millis() as u64);
        let swept =
            if shared.rank("sweep") == Some(0) { sweep(shared, now_ms).await } else { Ok(0) };
        if let Some(bytes) = report(shared, "", swept) {
            shared.spool.metrics.stored_bytes.set(bytes.cast_signed());
        }
        sleep(shared.sweep_interval).await;
    }
}

async fn sweep(shared: &Shared, now_ms: u64) -> Result<u64> {
    let store = shared.library.store();
    let now_ms = match report(shared, CLOCK_KEY, store.put_json(CLOCK_KEY, &now_ms).await) {
        Some(()) => now_ms.min(store.stat(CLOCK_KEY).await?.ok_or(Error::NotFound)?.modified_ms),
        // A full store takes no writes, and retention has to make room in it.
        None => now_ms,
    };
    let mut bytes = 0;
    for room in index::rooms(store).await? {
        bytes +=
            report(shared, room.as_str(), sweep_room(shared, &room, now_ms).await).unwrap_or(0);
    }
    Ok(bytes)
}

async fn sweep_room(shared: &Shared, room: &RoomId, now_ms: u64) -> Result<u64> {
    let store = shared.library.store();
    let mut bytes = 0;
    let own = settings::room_retention(store, room).await?;
    for broadcast in index::broadcasts(store, room).await? {
        // Read for each recording: a sweep takes long, and the cluster may have extended the retention meanwhile.
        let retention = match shared.library.expiry().filter(|_| shared.client.has_fresh_facts()) {
            Some(policy) => policy.of_room(own, room),
            None => Duration::ZERO,
        };
        let id = RecordingId::new(room, broadcast);
        let key = id.to_string();
        bytes += report(shared, &key, deletion::expire(store, &id, retention, now_ms).await)
            .unwrap_or(0);
        report(shared, &key, shared.library.archive(&id, now_ms).await);
    }
    Ok(bytes)
}

fn report<T>(shared: &Shared, key: &str, result: Result<T>) -> Option<T> {
    if let Err(error) = &result {
        shared.spool.metrics.sweep_errors.inc();
        tracing::warn!(key, %error, "recording sweep failed");
    }
    result.ok()
}
