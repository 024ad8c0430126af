//! The thread that writes: all waiting requests become one transaction, with responses after its commit.
//!
//! If a statement or the commit fails, nothing of the batch is written and all its requests are refused. Between
//! batches it deletes expired rows, and adds up gifts that have no sums yet.

use std::time::Duration;

use rusqlite::{Connection, TransactionBehavior};
use tokio::runtime::Handle;
use tokio::time::Instant;
use wire::events::{Request, Response};

use super::queries::Failure;
use super::{File, truncate_wal};
use crate::gifts::{self, Commit, Now};
use crate::identity::{self, Guard};
use crate::query::{Engine as _, Query};
use crate::retention::Retention;
use crate::status::Status;
use crate::sums::{self, Backlog};
use crate::write_queue::{Batch, Outcome, WriteQueue};
use crate::{requests, schema, stats};

/// Longest wait for a batch: the retention may change meanwhile.
const IDLE: Duration = Duration::from_secs(3);
/// Pause between attempts to empty the write-ahead log after an erasure: each blocks writes while it waits for readers.
const TRUNCATE_PAUSE: Duration = Duration::from_secs(10);

/// Writes until there are no senders any more.
pub(super) fn run(
    runtime: &Handle,
    mut file: File,
    mut write_queue: WriteQueue,
    mut retention: Retention,
    mut status: Status,
) {
    let mut backlog = Backlog::new();
    let mut truncate_at: Option<Instant> = None;
    loop {
        if truncate_at.is_some_and(|at| at <= Instant::now()) {
            truncate_at = remove_old_pages(&mut file);
        }
        if backlog.wait().is_some_and(|wait| wait.is_zero()) {
            backlog.note(runtime.block_on(transact(&mut file, sums::add_portion)));
        }
        if retention.is_overdue() {
            runtime.block_on(prune(&mut file, &mut retention));
        }
        let until_prune = retention.due().saturating_duration_since(Instant::now());
        let max_wait = backlog.wait().unwrap_or(IDLE).min(until_prune);
        let Some(batch) = runtime.block_on(write_queue.next_batch(max_wait)) else { break };
        if batch.is_empty() {
            if retention.due() <= Instant::now() {
                runtime.block_on(prune(&mut file, &mut retention));
            }
            continue;
        }
        status.metrics.queue.set(i64::try_from(write_queue.depth()).unwrap_or(i64::MAX));
        let timer = status.metrics.commit_seconds.start_timer();
        match runtime.block_on(write(&mut file, &batch, &status.guard, retention.now())) {
            Ok(ledger) => {
                timer.observe_duration();
                status.note_commit(&batch);
                if completes_erasure(&batch, &ledger) {
                    truncate_at = truncate_at.or_else(|| remove_old_pages(&mut file));
                }
                batch.respond(ledger);
            }
            Err(why) => {
                timer.stop_and_discard();
                status.set_unavailable(&format!("{}: {why}", file.path.display()));
                batch.refuse(&why);
            }
        }
    }
    if let Some(connection) = file.connection.take()
        && let Err((_, error)) = connection.close()
    {
        tracing::warn!(%error, "event store not closed cleanly");
    }
}

fn completes_erasure(batch: &Batch, outcomes: &[Outcome]) -> bool {
    batch.ledger.iter().zip(outcomes).any(|(job, outcome)| {
        matches!((&job.request, outcome), (Request::Erase(_), Ok(Response::Changed(0))))
    })
}

/// Empties the write-ahead log, or returns the time of the next attempt.
fn remove_old_pages(file: &mut File) -> Option<Instant> {
    let is_done = file.connection().is_ok_and(|it| truncate_wal(it).unwrap_or(false));
    (!is_done).then(|| Instant::now() + TRUNCATE_PAUSE)
}

/// Runs `work` in a transaction that excludes all other writers of the file.
async fn transact<T>(
    file: &mut File,
    work: impl AsyncFnOnce(&Connection) -> Result<T, Failure>,
) -> Result<T, String> {
    let connection = file.connection()?;
    let committed = async {
        let transaction = connection.transaction_with_behavior(TransactionBehavior::Immediate)?;
        let result = work(&transaction).await?;
        transaction.commit()?;
        Ok(result)
    };
    committed.await.map_err(|failure| {
        file.note_failure(&failure);
        failure.to_string()
    })
}

async fn write(
    file: &mut File,
    batch: &Batch,
    guard: &Guard,
    now: Now,
) -> Result<Vec<Outcome>, String> {
    let is_change = batch.ledger.iter().any(|job| identity::is_change(&job.request));
    let (writes, outcomes) = transact(file, async |engine| {
        let writes = guard.check(engine, is_change).await?;
        let writes = writes.ok_or_else(|| Failure::Row(identity::REJECTED.to_owned()))?;
        Ok((writes, apply(engine, batch, now).await?))
    })
    .await?;
    guard.note(writes);
    Ok(outcomes)
}

/// Applies ledger requests in the order of their arrival, then events and sums.
async fn apply(engine: &Connection, batch: &Batch, now: Now) -> Result<Vec<Outcome>, Failure> {
    let now_ms = now.unix_ms;
    let mut ledger = Vec::with_capacity(batch.ledger.len());
    for job in &batch.ledger {
        ledger.push(match &job.request {
            Request::Commit(gift) => {
                let fence = gifts::fence(engine, &gift.room).await?;
                gifts::commit(engine, &[Commit { from: &job.from, gift, fence }], now)
                    .await?
                    .remove(0)
            }
            Request::SetPositions(updates) => Ok(gifts::set_positions(engine, updates).await?),
            Request::TakeOver { room, epoch, after, limit } => {
                gifts::take_over(engine, room, *epoch, *after, *limit, now_ms).await?
            }
            Request::Find { room, user, client_id } => {
                Ok(gifts::find(engine, room, user, client_id, now).await?)
            }
            Request::Counters { room, change } => {
                Ok(requests::change_counters(engine, room, change, now_ms).await?)
            }
            request => requests::change(engine, request).await?,
        });
    }
    let events = requests::store_events(engine, &batch.events).await?;
    engine.change(stats::changes(&events, ledger.iter().flatten())).await?;
    // No other writer is between the ids of a transaction.
    let stored = sums::stored(ledger.iter().flatten());
    if let (Some(first), Some(last)) = (stored.first(), stored.last()) {
        let of_range = |sql| Query::new(sql).number(first - 1).number(*last);
        engine.change(vec![of_range(schema::SUM_RANGE), of_range(schema::WIDEN_RANGE)]).await?;
    }
    Ok(ledger)
}

/// Each statement commits separately, so that a nearly full disk need only hold the log of one.
async fn prune(file: &mut File, retention: &mut Retention) {
    let deleted = match file.connection() {
        Ok(connection) => retention.pass(&*connection).await.map_err(|failure| failure.to_string()),
        Err(why) => Err(why),
    };
    retention.note(deleted);
}

#[cfg(test)]
mod tests {
    use tokio::sync::oneshot;
    use wire::events::{ClientInfo, Detail, Gift, Id, Name};
    use wire::{Epoch, NodeId, RoomId};

    use super::*;
    use crate::rows::unsigned;
    use crate::sqlite::open;
    use crate::write_queue::Job;

    const NOW: Now = Now { unix_ms: 1, steady_ms: 1 };

    fn batch(first: u64) -> Batch {
        let jobs = (first..first + 50).map(|number| {
            let gift = Gift {
                room: RoomId::new("live", "full").unwrap(),
                user: Id::new("u").unwrap(),
                client_id: Id::new(number.to_string()).unwrap(),
                epoch: Epoch(1),
                gift: Name::new("rose").unwrap(),
                count: 1,
                order: Id::default(),
                value: 0,
                client_info: ClientInfo::default(),
                detail: Detail::new("x".repeat(500)).unwrap(),
            };
            let from = NodeId::new("o1").unwrap();
            Job { from, request: Request::Commit(gift), reply: oneshot::channel().0 }
        });
        Batch { ledger: jobs.collect(), events: Vec::new() }
    }

    /// A disk that is full answers as a file at its greatest number of pages does: SQLITE_FULL.
    #[tokio::test]
    async fn batch_is_atomic_on_a_full_disk() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("events.db");
        let connection = open(&path).ok().unwrap();
        connection.pragma_update(None, "max_page_count", 40).unwrap();
        let mut file = File { path: path.clone(), connection: Some(connection), failed: None };
        let mut written = 0;
        let why = loop {
            match write(&mut file, &batch(written), &Guard::default(), NOW).await {
                Ok(responses) => {
                    assert!(responses.iter().all(Result::is_ok));
                    written += 50;
                }
                Err(why) => break why,
            }
        };
        assert!(why.contains("full"), "{why}");
        let why = write(&mut file, &batch(written), &Guard::default(), NOW).await.err().unwrap();
        assert!(why.contains("failed a moment ago"), "no hammering: {why}");
        let count = || -> u64 {
            let read = open(&path).ok().unwrap();
            let count = read.query_row("SELECT COUNT(*) FROM gifts", [], |row| row.get(0));
            unsigned(count.unwrap())
        };
        assert_eq!(count(), written, "all of every batch that was answered, none of the other");
        // There is room again: the file is opened anew and has no such limit.
        while write(&mut file, &batch(written), &Guard::default(), NOW).await.is_err() {
            std::thread::yield_now();
        }
        assert_eq!(count(), written + 50);
    }
}
