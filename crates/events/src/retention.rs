//! Deletion of expired rows: a pass, and when the writer runs the next one. Gifts never expire.
//!
//! Age is judged by a [`SteadyClock`] that is kept in the store, so a wrong clock of a node deletes nothing.

use std::time::Duration;

use base::clock::{SteadyClock, unix_ms};
use futures_util::future::try_join_all;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::gifts::Now;
use crate::query::{Engine, PRUNE_BATCH, Query};
use crate::rows::{self, signed};
use crate::{batches, counters, history, schema, stats};

const READ_CLOCK: &str = "SELECT state FROM retention_clock";
const WRITE_CLOCK: &str = "
INSERT INTO retention_clock VALUES (1, $1) ON CONFLICT (one) DO UPDATE SET state = excluded.state";
/// The time of the last event that is not in the future.
const LAST_EVENT: &str = "SELECT MAX(at_ms) FROM events WHERE at_ms <= $1";

/// Interval between passes, and so between warnings about failed ones.
const PRUNE_EVERY: Duration = Duration::from_secs(600);
/// Time for which a room's fence is kept. No earlier home outlives it.
const FENCE_LIFE: Duration = Duration::from_secs(30 * 24 * 3600);
/// Time for which a repeated batch of events is recognised: longer than any is retried.
const BATCH_LIFE: Duration = Duration::from_secs(6 * 3600);
/// Time for which an ended counter is kept: longer than the jumps that the clock follows.
const COUNTER_GRACE: Duration = Duration::from_secs(20 * 60);

/// The schedule of deletions.
pub(crate) struct Retention {
    /// Time for which events are kept; zero is for ever.
    events: watch::Receiver<Duration>,
    due: Instant,
    /// The clock as of the last pass.
    clock: Option<(SteadyClock, Instant)>,
    /// Rows that the passes of this run have deleted.
    deleted: Deleted,
}

/// Numbers of rows: events, broadcasts, messages, statistics, counters, and the store's own bookkeeping.
pub(crate) type Deleted = [u64; 6];

impl Retention {
    pub(crate) fn new(events: watch::Receiver<Duration>) -> Self {
        Self { events, due: Instant::now(), clock: None, deleted: Deleted::default() }
    }

    /// Time of the next pass; at once after the retention has changed.
    pub(crate) fn due(&self) -> Instant {
        if self.events.has_changed().unwrap_or(false) { Instant::now() } else { self.due }
    }

    /// Whether the next pass must run even if requests are waiting, so that the stored clock stays current.
    pub(crate) fn is_overdue(&self) -> bool {
        self.clock.is_none_or(|(_, read)| read.elapsed() >= PRUNE_EVERY)
            && self.due <= Instant::now()
    }

    /// The time of a transaction.
    pub(crate) fn now(&self) -> Now {
        let wall_ms = unix_ms();
        let steady_ms = self.own_clock().map_or(wall_ms, |clock| clock.passed_ms(wall_ms));
        Now { unix_ms: signed(wall_ms), steady_ms: signed(steady_ms) }
    }

    /// Deletes a portion of each table.
    pub(crate) async fn pass<E: Engine>(&mut self, engine: &E) -> Result<Deleted, E::Failure> {
        let events = *self.events.borrow_and_update();
        let clock = self.observe(engine).await?;
        let now_ms = signed(clock.passed_ms(unix_ms()));
        let before = |age: Duration| {
            now_ms.saturating_sub(i64::try_from(age.as_millis()).unwrap_or(i64::MAX))
        };
        let since_ms = before(events);
        let mut groups = [
            vec![Query::new(schema::PRUNE_EVENTS).number(since_ms).number(PRUNE_BATCH)],
            [schema::PRUNE_BROADCASTS, crate::broadcasts::PRUNE]
                .map(|sql| Query::new(sql).number(since_ms))
                .into(),
            history::prune(since_ms).into(),
            stats::prune(since_ms).into(),
            counters::prune(before(COUNTER_GRACE)).into(),
            vec![
                Query::new(schema::PRUNE_FENCES).number(before(FENCE_LIFE)),
                batches::prune(before(BATCH_LIFE)),
            ],
        ];
        if events.is_zero() {
            groups[..4].fill_with(Vec::new);
        }
        let deleted = try_join_all(groups.map(|queries| engine.change(queries))).await?;
        // Last, because a full disk may have room for it only now.
        engine.change(vec![Query::new(WRITE_CLOCK).text(&clock.to_string())]).await?;
        Ok(std::array::from_fn(|at| deleted[at]))
    }

    /// Notes what a pass deleted, or why it failed. After a full portion the next pass is due at once.
    pub(crate) fn note(&mut self, deleted: Result<Deleted, String>) {
        let deleted =
            deleted.inspect_err(|why| tracing::warn!(why, "cannot delete expired events"));
        let deleted = deleted.unwrap_or_default();
        self.deleted = std::array::from_fn(|at| self.deleted[at] + deleted[at]);
        if signed(deleted.iter().sum()) >= PRUNE_BATCH {
            self.due = Instant::now();
            return;
        }
        self.due = Instant::now() + PRUNE_EVERY;
        let [events, broadcasts, messages, statistics, counters, internal] =
            std::mem::take(&mut self.deleted);
        if events + broadcasts + messages + statistics + counters + internal > 0 {
            let retention_s = self.events.borrow().as_secs();
            tracing::info!(
                events,
                broadcasts,
                messages,
                statistics,
                counters,
                internal,
                retention_s,
                "expired rows deleted"
            );
        }
    }

    fn own_clock(&self) -> Option<SteadyClock> {
        let (mut clock, read) = self.clock?;
        clock.advance(read.elapsed());
        Some(clock)
    }

    /// Reads the store's clock and compares it with the wall clock.
    async fn observe<E: Engine>(&mut self, engine: &E) -> Result<SteadyClock, E::Failure> {
        let stored = engine.select(&Query::new(READ_CLOCK), |row| rows::text(row, 0)).await?.pop();
        let stored = match stored.and_then(|text| text.parse().ok()) {
            Some(stored) => stored,
            // The store is new, or an older release has written it.
            None => {
                let last = Query::new(LAST_EVENT).unsigned(unix_ms());
                let last =
                    engine.select(&last, |row| rows::optional(row, 0)).await?.pop().flatten();
                SteadyClock::new(last.map_or_else(unix_ms, rows::unsigned))
            }
        };
        let mut clock = self.own_clock().map_or(stored, |own| own.merged(stored));
        let wall_ms = unix_ms();
        clock.observe(wall_ms);
        let ahead_s = clock.lead_ms(wall_ms) / 1000;
        if ahead_s > 0 && self.deleted == Deleted::default() {
            tracing::warn!(
                ahead_s,
                "clock jumped or the event store was offline; retention is delayed for a day"
            );
        }
        self.clock = Some((clock, Instant::now()));
        Ok(clock)
    }
}
