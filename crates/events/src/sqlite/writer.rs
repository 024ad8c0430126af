//! The thread that writes: everything that waits becomes one transaction, answered after its commit.
//!
//! In: batches. Out: rows that a power cut does not take, and the answers. When a statement or the
//! commit fails nothing of the batch is written and everybody in it is told so. Between batches it
//! forgets what is past its retention, and adds up gifts that have no sums yet.

use std::time::Instant;

use rusqlite::{Connection, OptionalExtension as _, Transaction, TransactionBehavior, params};
use tokio::runtime::Handle;
use wire::NodeId;
use wire::events::{Event, Gift, PositionUpdate, Refusal, Request, Response};
use wire::{Epoch, RoomId};

use super::{File, queries};
use crate::rows::{self, StoredGift, signed, unsigned};
use crate::schema;
use crate::store::{Context, PRUNE_BATCH, PRUNE_EVERY, RETRY_MS, is_repeat_of, new_gift, unix_ms};
use crate::sums::{self, Backlog, Stored};
use crate::write_queue::{Batch, Job, WriteQueue, events_of};
use crate::{batches, history, requests, stats};

/// Reasons why a batch was not written.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Failure {
    #[error(transparent)]
    Sqlite(#[from] rusqlite::Error),
    #[error("{0}")]
    Row(String),
}

type Responses = Vec<Result<Response, Refusal>>;

/// Writes until there are no senders any more.
pub(super) fn run(
    runtime: &Handle,
    mut file: File,
    mut write_queue: WriteQueue,
    context: &Context,
) {
    let mut next_prune = Instant::now();
    let mut is_available = file.connection.is_some();
    let mut backlog = Backlog::new();
    loop {
        if backlog.wait().is_some_and(|wait| wait.is_zero()) {
            backlog.note(sum_portion(&mut file));
        }
        let until_prune = next_prune.saturating_duration_since(Instant::now());
        let max_wait = backlog.wait().map_or(until_prune, |wait| wait.min(until_prune));
        let Some(batch) = runtime.block_on(write_queue.next_batch(max_wait)) else { break };
        if batch.is_empty() {
            if Instant::now() < next_prune {
                continue;
            }
            let more = prune(&mut file, context);
            next_prune =
                Instant::now() + if more { std::time::Duration::ZERO } else { PRUNE_EVERY };
            continue;
        }
        let depth = i64::try_from(write_queue.depth()).unwrap_or(i64::MAX);
        context.metrics.queue.set(depth);
        let timer = context.metrics.commit_seconds.start_timer();
        match write(&mut file, &batch) {
            Ok((ledger, events)) => {
                timer.observe_duration();
                context.note_commit(&batch);
                if !is_available {
                    tracing::info!("event store available again");
                }
                is_available = true;
                send_responses(batch.ledger, ledger);
                send_responses(batch.events, events);
            }
            Err(why) => {
                timer.stop_and_discard();
                context.metrics.failures.inc();
                context.metrics.up.set(0);
                // Once per outage: while it lasts every batch fails.
                if is_available {
                    tracing::warn!(path = %file.path.display(), %why, "event store not available");
                }
                is_available = false;
                batch.refuse(&Refusal::unavailable(why, RETRY_MS));
            }
        }
    }
    if let Some(connection) = file.connection.take()
        && let Err((_, error)) = connection.close()
    {
        tracing::warn!(%error, "event store not closed cleanly");
    }
}

fn send_responses(jobs: Vec<Job>, responses: Responses) {
    for (job, response) in jobs.into_iter().zip(responses) {
        // The receiver may have stopped waiting.
        let _ = job.reply.send(response);
    }
}

fn write(file: &mut File, batch: &Batch) -> Result<(Responses, Responses), String> {
    let connection = file.connection()?;
    match transact(connection, batch) {
        Ok(responses) => Ok(responses),
        Err(failure) => {
            if let Failure::Sqlite(error) = &failure {
                file.note_failure(error);
            }
            Err(failure.to_string())
        }
    }
}

fn transact(connection: &mut Connection, batch: &Batch) -> Result<(Responses, Responses), Failure> {
    let transaction = connection.transaction_with_behavior(TransactionBehavior::Immediate)?;
    let now_ms = unix_ms();
    let mut ledger = Vec::with_capacity(batch.ledger.len());
    for job in &batch.ledger {
        ledger.push(match &job.request {
            Request::Commit(gift) => commit(&transaction, &job.from, gift, now_ms)?,
            Request::SetPositions(updates) => set_positions(&transaction, updates)?,
            Request::TakeOver { room, epoch, after, limit } => {
                take_over(&transaction, room, *epoch, *after, *limit, now_ms)?
            }
            Request::Find { room, user, client_id } => {
                let key = [room.as_str(), user.as_str(), client_id.as_str()];
                let found = find(&transaction, key)?.filter(|found| is_repeat_of(found, now_ms));
                Ok(Response::Rows(found.into_iter().map(|found| found.row).collect()))
            }
            Request::Counters { room, change } => {
                Ok(queries::change_counters(&transaction, room, change, now_ms)?)
            }
            request if let Some(changes) = requests::changes(request) => {
                Ok(Response::Changed(queries::execute(&transaction, changes)? as u64))
            }
            _ => Err(Refusal::Invalid("request is not handled by the writer".to_owned())),
        });
    }
    let mut new_events = Vec::new();
    for job in &batch.events {
        if queries::execute(&transaction, [batches::claim(job)])? > 0 {
            events_of(job)
                .iter()
                .try_for_each(|event| insert_event(&transaction, &job.from, event))?;
            new_events.extend(events_of(job));
        }
    }
    let events = vec![Ok(Response::Done); batch.events.len()];
    queries::execute(&transaction, stats::changes(&new_events, ledger.iter().flatten()))?;
    // No other writer is between the ids of a transaction.
    let stored = sums::stored(ledger.iter().flatten());
    if let (Some(first), Some(last)) = (stored.first(), stored.last()) {
        transaction.prepare_cached(schema::SUM_RANGE)?.execute([first - 1, *last])?;
        transaction.prepare_cached(schema::WIDEN_RANGE)?.execute([first - 1, *last])?;
    }
    transaction.commit()?;
    Ok((ledger, events))
}

fn commit(
    transaction: &Transaction<'_>,
    from: &NodeId,
    gift: &Gift,
    now_ms: i64,
) -> Result<Result<Response, Refusal>, Failure> {
    if let Some(current) = fence(transaction, &gift.room)?
        && gift.epoch.0 != 0
        && current > gift.epoch
    {
        return Ok(Err(Refusal::Stale { current }));
    }
    let mut reuse = 0;
    if let Some(id) = insert(transaction, from, gift, reuse, now_ms)? {
        return Ok(Ok(new_gift(id, gift, now_ms)));
    }
    let key = [gift.room.as_str(), gift.user.as_str(), gift.client_id.as_str()];
    if let Some(found) = find(transaction, key)? {
        if is_repeat_of(&found, now_ms) {
            return Ok(Ok(Response::Gift { row: Box::new(found.row), is_repeat: true }));
        }
        reuse = found.reuse + 1;
        if let Some(id) = insert(transaction, from, gift, reuse, now_ms)? {
            return Ok(Ok(new_gift(id, gift, now_ms)));
        }
    }
    // The key is free, so it is the order that is not.
    Ok(Err(Refusal::OrderUsed))
}

fn insert(
    transaction: &Transaction<'_>,
    from: &NodeId,
    gift: &Gift,
    reuse: i64,
    now_ms: i64,
) -> Result<Option<i64>, Failure> {
    let client_info = &gift.client_info;
    let id = transaction
        .prepare_cached(schema::INSERT_GIFT)?
        .query_row(
            params![
                now_ms,
                gift.room.as_str(),
                gift.user.as_str(),
                gift.client_id.as_str(),
                reuse,
                gift.gift.as_str(),
                gift.count,
                gift.order.as_str(),
                signed(gift.value),
                client_info.region.as_str(),
                client_info.client.0,
                client_info.address.0,
                gift.detail.as_str(),
                from.as_str(),
                signed(gift.epoch.0),
            ],
            |row| row.get(0),
        )
        .optional()?;
    Ok(id)
}

/// The newest gift of a room, user and client id.
fn find(transaction: &Transaction<'_>, key: [&str; 3]) -> Result<Option<StoredGift>, Failure> {
    let found = transaction
        .prepare_cached(schema::FIND_GIFT)?
        .query_row(key, |row| Ok(rows::gift(row)))
        .optional()?;
    found.transpose().map_err(Failure::Row)
}

fn fence(transaction: &Transaction<'_>, room: &RoomId) -> Result<Option<Epoch>, Failure> {
    let epoch: Option<i64> = transaction
        .prepare_cached(schema::READ_FENCE)?
        .query_row([room.as_str()], |row| row.get(0))
        .optional()?;
    Ok(epoch.map(|epoch| Epoch(unsigned(epoch))))
}

fn set_positions(
    transaction: &Transaction<'_>,
    updates: &[PositionUpdate],
) -> Result<Result<Response, Refusal>, Failure> {
    let mut update = transaction.prepare_cached(schema::SET_POSITION)?;
    for PositionUpdate { id, position } in updates {
        update.execute([signed(position.epoch.0), signed(position.offset), signed(*id)])?;
    }
    Ok(Ok(Response::Done))
}

fn take_over(
    transaction: &Transaction<'_>,
    room: &RoomId,
    epoch: Epoch,
    after: u64,
    limit: u16,
    now_ms: i64,
) -> Result<Result<Response, Refusal>, Failure> {
    transaction.prepare_cached(schema::RAISE_FENCE)?.execute(params![
        room.as_str(),
        signed(epoch.0),
        now_ms
    ])?;
    if let Some(current) = fence(transaction, room)?
        && current > epoch
    {
        return Ok(Err(Refusal::Stale { current }));
    }
    let mut unsequenced = transaction.prepare_cached(schema::UNSEQUENCED)?;
    let mut found = Vec::new();
    let mut cursor = unsequenced.query(params![room.as_str(), signed(after), limit])?;
    while let Some(row) = cursor.next()? {
        found.push(rows::gift(row).map_err(Failure::Row)?.row);
    }
    Ok(Ok(Response::Rows(found)))
}

fn insert_event(
    transaction: &Transaction<'_>,
    from: &NodeId,
    event: &Event,
) -> Result<(), Failure> {
    let Event { kind, at_unix_ms, room, user, client_info, detail } = event;
    transaction.prepare_cached(schema::INSERT_EVENT)?.execute(params![
        signed(*at_unix_ms),
        kind.0,
        room.as_ref().map_or("", RoomId::as_str),
        user.as_str(),
        client_info.region.as_str(),
        client_info.client.0,
        client_info.address.0,
        detail.as_str(),
        from.as_str(),
    ])?;
    queries::execute(transaction, history::changes(event))?;
    if let Some((room, [generation, epoch, since, until, peak, watched])) =
        rows::broadcast_share(event)
    {
        let values = params![room.as_str(), generation, epoch, since, until, peak, watched];
        transaction.prepare_cached(schema::INSERT_BROADCAST)?.execute(values)?;
    }
    Ok(())
}

/// Adds up a portion of the gifts that have no sums yet; returns how many are left.
fn sum_portion(file: &mut File) -> Result<u64, String> {
    let summed = file.connection()?.transaction_with_behavior(TransactionBehavior::Immediate);
    let summed = summed.and_then(|transaction| {
        let (backlog, block) = transaction.query_row(schema::READ_BACKLOG, [], |row| {
            Ok((Stored { summed: row.get(0)?, last: row.get(1)? }, row.get::<_, Option<i64>>(2)?))
        })?;
        let Some(block) = block else { return Ok(0) };
        let [start, end] = backlog.of_block(block);
        let end: Option<i64> =
            transaction.query_row(schema::BACKLOG_PORTION, [start, end, sums::PORTION], |row| {
                row.get(0)
            })?;
        if let Some(end) = end {
            transaction.execute(schema::SUM_RANGE, [start, end])?;
            transaction.execute(schema::WRITE_BACKLOG, [end])?;
        } else {
            transaction.execute(schema::COMPLETE_BLOCK, [block])?;
        }
        transaction.commit()?;
        Ok(backlog.left(end))
    });
    summed.map_err(|error| {
        file.note_failure(&error);
        error.to_string()
    })
}

/// Forgets a portion of what is past its retention; true if there may be more.
fn prune(file: &mut File, context: &Context) -> bool {
    let pruned = file.connection().and_then(|connection| {
        let mut forgotten = 0;
        if let Some(since_ms) = context.events_since_ms() {
            let deleted = connection.execute(schema::PRUNE_EVENTS, [since_ms, PRUNE_BATCH]);
            forgotten = deleted.map_err(|error| error.to_string())?;
            let deleted = connection.execute(schema::PRUNE_BROADCASTS, [since_ms]);
            deleted.map_err(|error| error.to_string())?;
        }
        connection
            .execute(schema::PRUNE_FENCES, [Context::fences_since_ms()])
            .map_err(|error| error.to_string())?;
        let of_rooms = queries::execute(connection, context.room_prunes());
        Ok(forgotten + of_rooms.map_err(|error| error.to_string())?)
    });
    match pruned {
        Ok(forgotten) => i64::try_from(forgotten).is_ok_and(|count| count >= PRUNE_BATCH),
        Err(why) => {
            tracing::debug!(%why, "cannot delete old events");
            false
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::sync::oneshot;
    use wire::events::{ClientInfo, Detail, Id, Name};

    use super::*;
    use crate::sqlite::open;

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
    #[test]
    fn batch_is_atomic_on_a_full_disk() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("events.db");
        let connection = open(&path).ok().unwrap();
        connection.pragma_update(None, "max_page_count", 40).unwrap();
        let mut file = File { path: path.clone(), connection: Some(connection), failed: None };
        let mut written = 0;
        let why = loop {
            match write(&mut file, &batch(written)) {
                Ok((responses, _)) => {
                    assert!(responses.iter().all(Result::is_ok));
                    written += 50;
                }
                Err(why) => break why,
            }
        };
        assert!(why.contains("full"), "{why}");
        let why = write(&mut file, &batch(written)).err().unwrap();
        assert!(why.contains("failed a moment ago"), "no hammering: {why}");
        let count = || -> u64 {
            let read = open(&path).ok().unwrap();
            let count = read.query_row("SELECT COUNT(*) FROM gifts", [], |row| row.get(0));
            unsigned(count.unwrap())
        };
        assert_eq!(count(), written, "all of every batch that was answered, none of the other");
        // There is room again: the file is opened anew and has no such limit.
        while write(&mut file, &batch(written)).is_err() {
            std::thread::yield_now();
        }
        assert_eq!(count(), written + 50);
    }
}
