//! Jobs that follow the log: save the bounds of a batch, apply it to the sink, move the cursor.
//!
//! After a crash the same batch is applied again, which no sink minds. Where several nodes share a store, the one that
//! saves a batch first has a lease on it.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use base::Backoff;
use base::clock::unix_ms;
use meter::Meter as _;
use prometheus::{IntCounterVec, IntGaugeVec, Registry};
use tokio::task::JoinSet;
use wire::NodeId;
use wire::events::{LogOffset, LogRequest};

use crate::erasure::Erasures;
use crate::log::{Batch, Log};
use crate::{ClickHouse, ParquetFiles, Result};

/// Most events of a batch, and most gifts. A batch is held in memory.
const BATCH_ROWS: u64 = 50_000;
/// Time after which another node takes over a batch of rows.
const LEASE: Duration = Duration::from_secs(600);
/// The same for a batch of erasures, which reads a whole export.
const ERASURE_LEASE: Duration = Duration::from_secs(24 * 3600);
/// Pauses after failures; never longer than the job's interval.
const BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(3600));

/// A copy of events.
pub enum Sink {
    /// Parquet files.
    Parquet(ParquetFiles),
    /// A table of ClickHouse.
    ClickHouse(ClickHouse),
    /// The chat of replays, which recorders write.
    Replays(crate::EraseReplays),
}

/// The jobs of a node that keeps the event store. Dropping it ends them.
pub struct Exporter {
    log: Log,
    records: IntCounterVec,
    failing: IntGaugeVec,
    jobs: JoinSet<()>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Task {
    Write,
    Erase,
}

struct Job {
    log: Log,
    sink: Arc<Sink>,
    task: Task,
    records: prometheus::IntCounter,
    failing: prometheus::IntGauge,
}

impl Exporter {
    /// An exporter without sinks.
    ///
    /// # Errors
    /// If the registry has its metrics already.
    pub fn new(
        store: events::Store,
        node: NodeId,
        registry: &Registry,
    ) -> prometheus::Result<Self> {
        let labels = ["sink", "task"];
        let records = registry.counters(
            "tidewater_export_records_total",
            "Records written and users erased, by sink and task",
            &labels,
        )?;
        let failing = registry.gauges(
            "tidewater_export_failing",
            "1 if the last export attempt failed",
            &labels,
        )?;
        Ok(Self { log: Log { store, node }, records, failing, jobs: JoinSet::new() })
    }

    /// Writes to a sink and erases from it: now, and whenever the clock passes a multiple of the intervals.
    pub fn add(&mut self, sink: Sink, write_every: Option<Duration>, erase_every: Duration) {
        let sink = Arc::new(sink);
        let write = write_every.map(|interval| (Task::Write, interval));
        for (task, interval) in write.into_iter().chain([(Task::Erase, erase_every)]) {
            let labels = [sink.label(), task.label()];
            let (records, failing) =
                (self.records.with_label_values(&labels), self.failing.with_label_values(&labels));
            let job =
                Job { log: self.log.clone(), sink: Arc::clone(&sink), task, records, failing };
            self.jobs.spawn(job.run(interval));
        }
    }

    /// Ends all jobs, when the store has moved to another node.
    pub fn clear(&mut self) {
        self.jobs = JoinSet::new();
        self.failing.reset();
    }
}

impl Sink {
    fn label(&self) -> &'static str {
        match self {
            Self::Parquet(_) => "parquet",
            Self::ClickHouse(_) => "clickhouse",
            Self::Replays(_) => "replays",
        }
    }

    fn cursor_name(&self, task: Task) -> String {
        match self {
            Self::ClickHouse(sink) => format!("{} clickhouse {}", task.label(), sink.table),
            _ => format!("{} {}", task.label(), self.label()),
        }
    }
}

impl Task {
    fn label(self) -> &'static str {
        match self {
            Self::Write => "write",
            Self::Erase => "erase",
        }
    }
}

impl Job {
    async fn run(self, interval: Duration) {
        let (name, interval_ms) =
            (self.sink.cursor_name(self.task), (interval.as_millis() as u64).max(1));
        let mut backoff = BACKOFF;
        loop {
            let result = self.catch_up(&name).await;
            self.failing.set(result.is_err().into());
            let mut wait = Duration::from_millis(interval_ms - unix_ms() % interval_ms);
            if let Err(error) = result {
                // The first failure is mostly that of a store which is still connecting.
                if backoff != BACKOFF {
                    tracing::warn!(job = name, %error, "export failed; retrying");
                }
                wait = wait.min(backoff.next_pause());
            } else {
                backoff.reset();
            }
            tokio::time::sleep(wait).await;
        }
    }

    /// Works up to the present end of the log, unless another node does.
    async fn catch_up(&self, name: &str) -> Result<()> {
        // Before the end is read, so that it is not beyond that.
        let mut cursor = self.log.load(name).await?;
        let end = match (self.task, &*self.sink) {
            (Task::Write, _) | (_, Sink::Replays(_)) => self.log.offset(LogRequest::End).await?,
            // Rows must not be written after their erasure.
            (Task::Erase, sink) => self.log.load(&sink.cursor_name(Task::Write)).await?.done,
        };
        let lease = if self.task == Task::Write { LEASE } else { ERASURE_LEASE };
        loop {
            let (done, node, now_ms) = (cursor.done, self.log.node.clone(), unix_ms());
            let leased_until_ms = now_ms + lease.as_millis() as u64;
            // A lease far in the future was taken with a wrong clock.
            let believable = now_ms + 1..leased_until_ms + lease.as_millis() as u64;
            let batch = match cursor.pending.take() {
                Some(batch)
                    if batch.node != node && believable.contains(&batch.leased_until_ms) =>
                {
                    return Ok(());
                }
                Some(batch) => Batch { node, leased_until_ms, ..batch },
                None if done.gift >= end.gift && done.event >= end.event => return Ok(()),
                None => {
                    // With the time, because a store that is restored from a backup uses ids again.
                    let name = format!("{now_ms}-g{}-e{}", done.gift, done.event);
                    Batch { end: self.batch_end(done, end).await?, name, node, leased_until_ms }
                }
            };
            cursor.pending = Some(batch.clone());
            if !self.log.save(name, &mut cursor).await? {
                return Ok(());
            }
            let count = self.apply(&batch.name, done..batch.end).await?;
            (cursor.done, cursor.pending) = (batch.end, None);
            if !self.log.save(name, &mut cursor).await? {
                return Ok(());
            }
            self.records.inc_by(count as u64);
        }
    }

    async fn batch_end(&self, done: LogOffset, end: LogOffset) -> Result<LogOffset> {
        let start = self.log.offset(LogRequest::Skip(done)).await?;
        // Erasures are few, and each batch of them is a pass over the sink.
        let rows = if self.task == Task::Write { BATCH_ROWS } else { u64::MAX };
        let bound = |done: u64, start: u64, end| start.saturating_add(rows).min(end).max(done);
        Ok(LogOffset {
            gift: bound(done.gift, start.gift, end.gift),
            event: bound(done.event, start.event, end.event),
        })
    }

    /// Returns the number of records.
    async fn apply(&self, batch: &str, range: Range<LogOffset>) -> Result<usize> {
        let page =
            if self.task == Task::Write { LogRequest::Read } else { LogRequest::ReadErasures };
        let rows = self.log.read(range, page).await?;
        let count = rows.len();
        match (self.task, &*self.sink) {
            _ if rows.is_empty() => {}
            (Task::Write, Sink::Parquet(files)) => files.write(batch, rows).await?,
            (Task::Write, Sink::ClickHouse(table)) => table.write(rows).await?,
            (Task::Write, Sink::Replays(_)) => {}
            (Task::Erase, Sink::Parquet(files)) => files.erase(Erasures::of(rows)).await?,
            (Task::Erase, Sink::ClickHouse(table)) => table.erase(&Erasures::of(rows)).await?,
            (Task::Erase, Sink::Replays(erase)) => erase(Erasures::of(rows)).await?,
        }
        Ok(count)
    }
}

#[cfg(test)]
mod tests;
