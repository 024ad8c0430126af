//! The check of a home that its live rooms reach the store. It runs apart from the recorders, which may all be away.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use cluster::Client;
use futures_util::{StreamExt as _, stream};
use media::feed::Feed;
use media::manifest::Status;
use meter::Meter as _;
use prometheus::{IntGauge, Registry};
use tokio::time::{Instant, sleep};
use wire::RoomId;

use crate::library::Library;
use crate::names::RecordingId;
use crate::store::{PARALLEL_REQUESTS, optional};

/// Subject of the fault.
pub const NAME: &str = "recorder";
/// Interval of the check.
const INTERVAL: Duration = Duration::from_secs(10);
/// Time without new media in the store from which a room counts. A second recorder stores a pack within 30 s.
const MAX_STALL: Duration = Duration::from_secs(35);

/// The check.
pub struct Coverage {
    library: Arc<Library>,
    client: Client,
    unrecorded: IntGauge,
}

impl Coverage {
    /// Registers its metric.
    ///
    /// # Errors
    /// If that is registered already.
    pub fn new(
        library: Arc<Library>,
        client: Client,
        registry: &Registry,
    ) -> prometheus::Result<Self> {
        let unrecorded = registry.gauge(
            "tidewater_record_unrecorded_rooms",
            "Live rooms on this origin that should be recorded, but whose media is not reaching the store",
        )?;
        Ok(Self { library, client, unrecorded })
    }

    /// Checks the rooms of `feeds` until it is dropped.
    pub async fn run(self, feeds: impl Fn() -> Vec<(RoomId, Feed)>) {
        // The stored size of each recording, and since when it has had it.
        let mut seen = HashMap::<RecordingId, (u64, Instant)>::new();
        loop {
            sleep(INTERVAL).await;
            let live = feeds().into_iter().filter_map(|(room, feed)| {
                let manifest = Some(feed.manifest())
                    .filter(|it| it.status() == Status::Live && !it.is_idle())?;
                Some(RecordingId { room, broadcast: manifest.header().generation })
            });
            let sizes = stream::iter(Vec::from_iter(live)).map(|id| self.stored(id));
            let sizes: Vec<_> = sizes.buffer_unordered(PARALLEL_REQUESTS).collect().await;
            let since = |(id, size)| {
                let known = seen.get(&id).copied().filter(|(known, _)| *known == size);
                (id, known.unwrap_or((size, Instant::now())))
            };
            seen = sizes.into_iter().flatten().map(since).collect();
            let stalled =
                Vec::from_iter(seen.iter().filter(|(_, (_, since))| since.elapsed() > MAX_STALL));
            self.unrecorded.set(stalled.len() as i64);
            let fault = stalled.iter().map(|(id, _)| &id.room).min().map(|room| {
                format!(
                    "live rooms are not being recorded, such as {room}; check that an edge with record.recorder is up \
                     and can write to the store"
                )
            });
            self.client.report_fault(NAME, fault.as_deref());
        }
    }

    /// The size of a recording; none if its room is not to be recorded, or if that cannot be told.
    async fn stored(&self, id: RecordingId) -> Option<(RecordingId, u64)> {
        self.library
            .policy()
            .records(&self.client, &id.room, 0)
            .await
            .ok()
            .filter(|is_on| *is_on)?;
        let recording = optional(self.library.recording(&id).await).ok()?;
        Some((id, recording.map_or(0, |recording| recording.summary.bytes)))
    }
}
