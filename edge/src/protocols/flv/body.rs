//! HTTP-FLV as the body of a response, for HTTP/2 viewers, whose connection carries other streams too.
//!
//! Bytes are taken only while the viewer's window is open, so a viewer that reads nothing is not noticed here:
//! a [`watchdog`] for each such viewer ends its connection.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::stream::{BoxStream, StreamExt, unfold};
use tokio::time::Instant;
use tokio_util::task::AbortOnDropHandle;

use super::outlet::Outlet;
use super::{FlvBroadcast, ViewerGuard};
use crate::http::connection::Conn;
use crate::metrics::Close;

/// Number of checks by a watchdog within its viewer's time limit.
const LOOKS_PER_LIMIT: u32 = 5;
/// Everything that was made was taken.
const NOTHING_OWED: u64 = u64::MAX;

struct Served {
    viewing_guard: ViewerGuard,
    outlet: Outlet,
    /// Change count of the broadcast when the connection last took something; [`NOTHING_OWED`] while it waits.
    owed_since: Arc<AtomicU64>,
    end: Option<Close>,
    _watchdog: AbortOnDropHandle<()>,
}

impl Drop for Served {
    fn drop(&mut self) {
        self.viewing_guard.metrics().flv_closed(self.end.unwrap_or(Close::Left));
    }
}

/// The tags for one viewer, until the stream ends.
pub(crate) fn stream(
    viewing_guard: ViewerGuard,
    outlet: Outlet,
    conn: &Arc<Conn>,
) -> BoxStream<'static, Bytes> {
    let owed_since = Arc::new(AtomicU64::new(NOTHING_OWED));
    let limit = viewing_guard.timeouts().write;
    let broadcast = Arc::clone(&viewing_guard.broadcast);
    let watchdog = watchdog(broadcast, Arc::clone(&owed_since), Arc::clone(conn), limit);
    let served = Served {
        viewing_guard,
        outlet,
        owed_since,
        end: None,
        _watchdog: AbortOnDropHandle::new(tokio::spawn(watchdog)),
    };
    unfold(served, |mut served| async move {
        let bytes = next(&mut served).await?;
        Some((bytes, served))
    })
    .boxed()
}

async fn next(served: &mut Served) -> Option<Bytes> {
    let mut changes = served.viewing_guard.broadcast.changes();
    loop {
        let version = *changes.borrow_and_update();
        served.end = served.end.or_else(|| served.outlet.revoked());
        if served.outlet.is_empty() && served.end.is_none() {
            let ring = served.viewing_guard.broadcast.ring();
            served.end = served.outlet.fill(&ring, Instant::now(), served.viewing_guard.metrics());
        }
        if let Some(bytes) = served.outlet.front().cloned() {
            served.outlet.advance(bytes.len(), Instant::now());
            // Taken: whether the next is, remains to be seen.
            served.owed_since.store(version, Ordering::Relaxed);
            return Some(bytes);
        }
        if served.end.is_some() {
            return None;
        }
        served.owed_since.store(NOTHING_OWED, Ordering::Relaxed);
        changes.changed().await.ok()?;
    }
}

/// Ends the connection when its viewer has taken nothing for `limit` although there was
/// something to take.
async fn watchdog(
    broadcast: Arc<FlvBroadcast>,
    owed_since: Arc<AtomicU64>,
    conn: Arc<Conn>,
    limit: Duration,
) {
    let mut stuck: Option<(u64, Instant)> = None;
    loop {
        tokio::time::sleep(limit / LOOKS_PER_LIMIT).await;
        let owed = owed_since.load(Ordering::Relaxed);
        let version = *broadcast.changes().borrow();
        let now = Instant::now();
        stuck = match stuck {
            _ if owed == NOTHING_OWED || owed == version => None,
            Some((since, at)) if since == owed => Some((since, at)),
            _ => Some((owed, now)),
        };
        if stuck.is_some_and(|(_, at)| now - at >= limit) {
            conn.condemn();
            return;
        }
    }
}
