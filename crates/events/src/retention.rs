//! Deletion of expired rows: the statements of a pass, and when the writer runs the next one. Gifts never expire.

use std::time::Duration;

use tokio::sync::watch;
use tokio::time::Instant;

use crate::query::{PRUNE_BATCH, Query};
use crate::rows::{signed, unix_ms};
use crate::{batches, counters, history, schema, stats};

/// Interval between passes, and so between warnings about failed ones.
const PRUNE_EVERY: Duration = Duration::from_secs(600);
/// Time for which a room's fence is kept. No earlier home outlives it.
const FENCE_LIFE: Duration = Duration::from_secs(30 * 24 * 3600);
/// Time for which a repeated batch of events is recognised: longer than any is retried.
const BATCH_LIFE: Duration = Duration::from_secs(6 * 3600);

/// The schedule of deletions.
pub(crate) struct Retention {
    /// Time for which events are kept; zero is for ever.
    events: watch::Receiver<Duration>,
    due: Instant,
}

impl Retention {
    pub(crate) fn new(events: watch::Receiver<Duration>) -> Self {
        Self { events, due: Instant::now() }
    }

    /// Time of the next pass; at once after the retention has changed.
    pub(crate) fn due(&self) -> Instant {
        if self.events.has_changed().unwrap_or(false) { Instant::now() } else { self.due }
    }

    /// Statements that each delete a portion of one table.
    pub(crate) fn pass(&mut self) -> Vec<Query> {
        let (mut queries, events) = (Vec::new(), *self.events.borrow_and_update());
        if !events.is_zero() {
            let since_ms = unix_ms_before(events);
            queries.push(Query::new(schema::PRUNE_EVENTS).number(since_ms).number(PRUNE_BATCH));
            queries.push(Query::new(schema::PRUNE_BROADCASTS).number(since_ms));
            queries.extend(history::prune(since_ms));
            queries.extend(stats::prune(since_ms));
        }
        queries.push(Query::new(schema::PRUNE_FENCES).number(unix_ms_before(FENCE_LIFE)));
        queries.push(batches::prune(unix_ms_before(BATCH_LIFE)));
        // With a delay: a counter has not ended yet for a node whose clock is behind.
        queries.extend(counters::prune(unix_ms_before(PRUNE_EVERY)));
        queries
    }

    /// Notes how many rows a pass deleted, or why it failed. After a full portion the next pass is due at once.
    pub(crate) fn note(&mut self, deleted: Result<u64, String>) {
        if let Err(why) = &deleted {
            tracing::warn!(why, "cannot delete expired events");
        }
        let has_more = deleted.is_ok_and(|rows| signed(rows) >= PRUNE_BATCH);
        self.due = Instant::now() + if has_more { Duration::ZERO } else { PRUNE_EVERY };
    }
}

fn unix_ms_before(age: Duration) -> i64 {
    unix_ms().saturating_sub(i64::try_from(age.as_millis()).unwrap_or(i64::MAX))
}
