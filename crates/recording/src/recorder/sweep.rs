//! The periodic pass over the store by one recorder: applies retention, archives chat, and measures the size.

use std::time::Duration;

use base::clock::{SteadyClock, unix_ms};
use tokio::time::{Instant, sleep_until};
use wire::RoomId;

use super::Shared;
use crate::index;
use crate::names::RecordingId;
use crate::store::Store;
use crate::{Error, Result, deletion, settings};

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
    loop {
        let now_ms = clock.read(shared.library.store()).await;
        if Instant::now() < next {
            sleep_until(next.min(Instant::now() + STORE_EVERY)).await;
            continue;
        }
        // Without a clock nothing expires.
        let swept = match report(shared, STEADY_KEY, now_ms) {
            Some(now_ms) if shared.rank("sweep") == Some(0) => sweep(shared, now_ms).await,
            _ => Ok(0),
        };
        if let Some(bytes) = report(shared, "", swept) {
            shared.spool.metrics.stored_bytes.set(bytes.cast_signed());
        }
        next = Instant::now() + shared.sweep_interval;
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
        if let Err(error) = store.put_json(STEADY_KEY, &clock.to_string()).await {
            // A full store takes no writes, and retention has to make room in it.
            tracing::debug!(%error, "clock of the recording store not stored");
        }
        Ok(clock.passed_ms(wall_ms))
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
