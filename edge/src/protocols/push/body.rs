//! HTTP-FLV as the body of a response, for HTTP/2 viewers, whose connection carries other streams too.
//!
//! Bytes are taken only while the viewer's window is open. The connection's driver drops a body that is not taken.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::stream::{BoxStream, StreamExt, unfold};
use tokio::time::{Instant, sleep};

use super::outlet::Outlet;
use crate::metrics::Close;

/// Interval at which a viewer that switches looks at the other rendition.
const SWITCH_CHECK: Duration = Duration::from_millis(20);

struct Served {
    outlet: Outlet,
    /// Since when the driver holds bytes without asking for more.
    handed: Option<Instant>,
    end: Option<Close>,
}

impl Drop for Served {
    fn drop(&mut self) {
        let is_stuck =
            self.handed.is_some_and(|at| at.elapsed() >= self.outlet.context().timeouts.write);
        self.outlet.metrics().closed(self.end.unwrap_or(if is_stuck {
            Close::Stuck
        } else {
            Close::Left
        }));
    }
}

/// The tags for one viewer, until the stream ends.
pub(crate) fn stream(outlet: Outlet) -> BoxStream<'static, Bytes> {
    let served = Served { outlet, handed: None, end: None };
    unfold(served, |mut served| async move {
        served.handed = None;
        let bytes = next(&mut served).await?;
        served.handed = Some(Instant::now());
        Some((bytes, served))
    })
    .boxed()
}

async fn next(Served { outlet, end, .. }: &mut Served) -> Option<Bytes> {
    loop {
        let (mut changes, now) = (outlet.broadcast().changes(), Instant::now());
        *end = end.or_else(|| outlet.revoked());
        outlet.tend(now);
        let broadcast = Arc::clone(outlet.broadcast());
        if outlet.is_empty() && end.is_none() {
            *end = outlet.fill(&broadcast.ring(), now);
        }
        if let Some(bytes) = outlet.front().cloned() {
            outlet.advance(bytes.len(), now);
            return Some(bytes);
        }
        if end.is_some() {
            return None;
        }
        if Arc::ptr_eq(&broadcast, outlet.broadcast()) {
            tokio::select! {
                changed = changes.changed() => changed.ok()?,
                () = sleep(SWITCH_CHECK), if outlet.is_busy(now) => {}
            }
            outlet.note_caught_up(Instant::now());
        }
    }
}
