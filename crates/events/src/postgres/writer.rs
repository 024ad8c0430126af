//! The task that writes: everything that waits becomes one transaction, answered after its commit.
//!
//! In: batches. Out: rows, and the answers. Statements of a batch are pipelined: a batch costs a few
//! round trips, not a few per gift. Commits of a room share an advisory lock that a take-over takes
//! alone, so that a take-over sees every gift of the earlier home or that gift is refused. Sums are
//! written last: their lock is that of all rooms.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::try_join_all;
use tokio::time::{Instant, sleep_until, timeout};
use tokio_postgres::{Client, Transaction};
use wire::events::{Event, Gift, PositionUpdate, Refusal, Request, Response};
use wire::{Epoch, NodeId, RoomId};

use super::statement::{self, Value};
use super::{ManagedConnection, STATEMENT_TIMEOUT, backlog, chain, queries};
use crate::rows::{self, StoredGift, signed, unsigned};
use crate::schema;
use crate::store::{Context, PRUNE_BATCH, PRUNE_EVERY, RETRY_MS, is_repeat_of, new_gift, unix_ms};
use crate::sums::{self, Backlog};
use crate::write_queue::{Batch, Job, WriteQueue, events_of};
use crate::{batches, history, requests, stats};

/// Time without writes after which the server is asked whether it is there.
const IDLE: Duration = Duration::from_secs(3);
/// Time for that answer.
const PING_TIMEOUT: Duration = Duration::from_secs(2);

/// Reasons why a batch was not written.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Failure {
    #[error("{}", chain(.0))]
    Postgres(#[from] tokio_postgres::Error),
    #[error("{0}")]
    Row(String),
}

type Responses = Vec<Result<Response, Refusal>>;

/// Writes until there are no senders any more.
pub(super) async fn run(
    mut connection: ManagedConnection,
    mut write_queue: WriteQueue,
    context: Context,
) {
    let mut availability = Availability { is_available: true, context: &context };
    let mut next_prune = Instant::now();
    let mut why = "connecting".to_owned();
    let mut backlog = Backlog::new();
    loop {
        let max_wait = backlog::advance(&mut connection, &mut backlog).await.unwrap_or(IDLE);
        let batch = tokio::select! {
            biased;
            connected = connection.connected() => {
                match connected {
                    Ok(()) => availability.set_available(),
                    Err(error) => {
                        availability.set_unavailable(&error);
                        why = error;
                    }
                }
                continue;
            }
            batch = write_queue.next_batch(max_wait) => batch,
            () = sleep_until(next_prune) => {
                let more = prune(&mut connection, &context).await;
                next_prune = Instant::now() + if more { Duration::ZERO } else { PRUNE_EVERY };
                continue;
            }
        };
        let Some(batch) = batch else { return };
        if batch.is_empty() {
            if max_wait == IDLE
                && let Err(error) = ping(&mut connection).await
            {
                availability.set_unavailable(&error);
                why = error;
            }
            continue;
        }
        context.metrics.queue.set(i64::try_from(write_queue.depth()).unwrap_or(i64::MAX));
        let Some(client) = connection.client() else {
            context.metrics.failures.inc();
            batch.refuse(&Refusal::unavailable(why.as_str(), RETRY_MS));
            continue;
        };
        let timer = context.metrics.commit_seconds.start_timer();
        let failure = match timeout(STATEMENT_TIMEOUT, write(client, &batch)).await {
            Ok(Ok((ledger, events))) => {
                timer.observe_duration();
                context.note_commit(&batch);
                availability.set_available();
                send_responses(batch.ledger, ledger);
                send_responses(batch.events, events);
                continue;
            }
            Ok(Err(failure)) => failure.to_string(),
            Err(_) => format!("no answer within {} s", STATEMENT_TIMEOUT.as_secs()),
        };
        timer.stop_and_discard();
        availability.set_unavailable(&failure);
        // Whatever state the connection is in, another one is in a known state.
        connection.reconnect();
        batch.refuse(&Refusal::unavailable(failure.as_str(), RETRY_MS));
        why = failure;
    }
}

/// Asks the server for a sign of life; nothing while there is no connection.
async fn ping(connection: &mut ManagedConnection) -> Result<(), String> {
    let Some(client) = connection.client() else { return Ok(()) };
    let failure = match timeout(PING_TIMEOUT, client.batch_execute("SELECT 1")).await {
        Ok(Ok(())) => return Ok(()),
        Ok(Err(error)) => chain(&error),
        Err(_) => format!("no answer within {} s", PING_TIMEOUT.as_secs()),
    };
    connection.reconnect();
    Err(failure)
}

/// Says once that the store has gone or come back.
struct Availability<'a> {
    is_available: bool,
    context: &'a Context,
}

impl Availability<'_> {
    fn set_available(&mut self) {
        self.context.metrics.up.set(1);
        if !self.is_available {
            tracing::info!("event store available again");
        }
        self.is_available = true;
    }

    fn set_unavailable(&mut self, why: &str) {
        self.context.metrics.failures.inc();
        self.context.metrics.up.set(0);
        if self.is_available {
            tracing::warn!(why, "event store not available");
        }
        self.is_available = false;
    }
}

fn send_responses(jobs: Vec<Job>, responses: Responses) {
    for (job, response) in jobs.into_iter().zip(responses) {
        // The receiver may have stopped waiting.
        let _ = job.reply.send(response);
    }
}

/// Take-overs have transactions of their own, after the commits: a transaction that holds locks of
/// several rooms never waits for one that a take-over holds while that waits for it.
async fn write(client: &mut Client, batch: &Batch) -> Result<(Responses, Responses), Failure> {
    let mut ledger: Vec<Option<Result<Response, Refusal>>> = vec![None; batch.ledger.len()];
    let now_ms = unix_ms();
    let transaction = client.transaction().await?;
    statement::rows(&transaction, "SELECT pg_advisory_xact_lock_shared($1)", &[&queries::IDS_LOCK])
        .await?;
    let mut gifts: Vec<(usize, &NodeId, &Gift)> = Vec::new();
    for (at, job) in batch.ledger.iter().enumerate() {
        match &job.request {
            Request::Commit(gift) => gifts.push((at, &job.from, gift)),
            Request::SetPositions(updates) => {
                set_positions(&transaction, updates).await?;
                ledger[at] = Some(Ok(Response::Done));
            }
            _ => {}
        }
    }
    commit(&transaction, gifts, now_ms, &mut ledger).await?;
    for (at, job) in batch.ledger.iter().enumerate() {
        if let Request::Find { room, user, client_id } = &job.request {
            let found = find(&transaction, room.as_str(), user.as_str(), client_id.as_str())
                .await?
                .filter(|found| is_repeat_of(found, now_ms));
            ledger[at] =
                Some(Ok(Response::Rows(found.into_iter().map(|found| found.row).collect())));
        }
    }
    let mut new_events = Vec::new();
    for job in &batch.events {
        if queries::execute(&transaction, vec![batches::claim(job)]).await? > 0 {
            insert_event(&transaction, &job.from, events_of(job)).await?;
            new_events.extend(events_of(job));
        }
    }
    let events = vec![Ok(Response::Done); batch.events.len()];
    let minutes = stats::changes(&new_events, ledger.iter().flatten().flatten());
    backlog::add(&transaction, sums::stored(ledger.iter().flatten().flatten()), minutes).await?;
    transaction.commit().await?;
    for (at, job) in batch.ledger.iter().enumerate() {
        if let Some(changes) = requests::changes(&job.request) {
            ledger[at] = Some(Ok(Response::Changed(queries::execute(client, changes).await?)));
        }
        if let Request::Counters { room, change } = &job.request {
            ledger[at] = Some(Ok(queries::change_counters(client, room, change, now_ms).await?));
        }
        if let Request::TakeOver { room, epoch, after, limit } = &job.request {
            let transaction = client.transaction().await?;
            let rows = take_over(&transaction, room, *epoch, *after, *limit, now_ms).await?;
            transaction.commit().await?;
            ledger[at] = Some(rows);
        }
    }
    let nothing = || Err(Refusal::Invalid("request is not handled by the writer".to_owned()));
    Ok((ledger.into_iter().map(|response| response.unwrap_or_else(nothing)).collect(), events))
}

async fn commit(
    transaction: &Transaction<'_>,
    mut gifts: Vec<(usize, &NodeId, &Gift)>,
    now_ms: i64,
    responses: &mut [Option<Result<Response, Refusal>>],
) -> Result<(), Failure> {
    if gifts.is_empty() {
        return Ok(());
    }
    // One order on all nodes, so that two transactions with the same keys do not wait for each other
    // in a ring. Stable, so that repeats in one batch stay in the order in which they came.
    gifts.sort_by(|(_, _, a), (_, _, b)| key(a).cmp(&key(b)));
    let fences = lock_rooms(transaction, &gifts).await?;
    gifts.retain(|(at, _, gift)| match fences.get(gift.room.as_str()) {
        Some(&current) if gift.epoch.0 != 0 && current > gift.epoch => {
            responses[*at] = Some(Err(Refusal::Stale { current }));
            false
        }
        _ => true,
    });
    let inserting = gifts.iter().map(|(_, from, gift)| insert(transaction, from, gift, 0, now_ms));
    let inserted = try_join_all(inserting).await?;
    for ((at, from, gift), id) in gifts.into_iter().zip(inserted) {
        let response = match id {
            Some(id) => Ok(new_gift(id, gift, now_ms)),
            None => repeated(transaction, from, gift, now_ms).await?,
        };
        responses[at] = Some(response);
    }
    Ok(())
}

fn key(gift: &Gift) -> (&str, &str, &str) {
    (gift.room.as_str(), gift.user.as_str(), gift.client_id.as_str())
}

/// Answer to a gift whose key or order is taken.
async fn repeated(
    transaction: &Transaction<'_>,
    from: &NodeId,
    gift: &Gift,
    now_ms: i64,
) -> Result<Result<Response, Refusal>, Failure> {
    // A second round only if another node was faster with the next reuse of the key.
    for _ in 0..2 {
        let (room, user, client_id) = key(gift);
        let found = find(transaction, room, user, client_id).await?;
        let Some(found) = found else { break };
        if is_repeat_of(&found, now_ms) {
            return Ok(Ok(Response::Gift { row: Box::new(found.row), is_repeat: true }));
        }
        let reuse = found.reuse + 1;
        if let Some(id) = insert(transaction, from, gift, reuse, now_ms).await? {
            return Ok(Ok(new_gift(id, gift, now_ms)));
        }
    }
    // The key is free, so it is the order that is not.
    Ok(Err(Refusal::OrderUsed))
}

async fn insert(
    transaction: &Transaction<'_>,
    from: &NodeId,
    gift: &Gift,
    reuse: i64,
    now_ms: i64,
) -> Result<Option<i64>, Failure> {
    let client_info = &gift.client_info;
    let values: [&dyn Value; 15] = [
        &now_ms,
        &gift.room.as_str(),
        &gift.user.as_str(),
        &gift.client_id.as_str(),
        &reuse,
        &gift.gift.as_str(),
        &i64::from(gift.count),
        &gift.order.as_str(),
        &signed(gift.value),
        &client_info.region.as_str(),
        &i64::from(client_info.client.0),
        &i64::from(client_info.address.0),
        &gift.detail.as_str(),
        &from.as_str(),
        &signed(gift.epoch.0),
    ];
    let row = statement::row_or_none(transaction, schema::INSERT_GIFT, &values).await?;
    Ok(row.map(|row| row.get(0)))
}

/// The newest gift of a room, user and client id.
async fn find(
    transaction: &Transaction<'_>,
    room: &str,
    user: &str,
    client_id: &str,
) -> Result<Option<StoredGift>, Failure> {
    let values: [&dyn Value; 3] = [&room, &user, &client_id];
    let row = statement::row_or_none(transaction, schema::FIND_GIFT, &values).await?;
    row.map(|row| rows::gift(&row)).transpose().map_err(Failure::Row)
}

/// Takes the locks of the gifts' rooms, shared, and returns the epochs under which they were taken over.
async fn lock_rooms(
    transaction: &Transaction<'_>,
    gifts: &[(usize, &NodeId, &Gift)],
) -> Result<BTreeMap<String, Epoch>, Failure> {
    let rooms: BTreeSet<&str> = gifts.iter().map(|(_, _, gift)| gift.room.as_str()).collect();
    let rooms: Vec<&str> = rooms.into_iter().collect();
    let locks = "SELECT pg_advisory_xact_lock_shared(hashtextextended(room, 0))
        FROM unnest($1::text[]) AS room";
    statement::rows(transaction, locks, &[&rooms]).await?;
    let fences = "SELECT room, epoch FROM fences WHERE room = ANY($1)";
    let found = statement::rows(transaction, fences, &[&rooms]).await?;
    Ok(found.iter().map(|row| (row.get(0), Epoch(unsigned(row.get(1))))).collect())
}

async fn set_positions(
    transaction: &Transaction<'_>,
    updates: &[PositionUpdate],
) -> Result<(), Failure> {
    // In one order at all nodes: two that mark the same gifts must not wait for each other.
    let mut updates: Vec<_> = updates.iter().collect();
    updates.sort_by_key(|update| update.id);
    let updating = updates.into_iter().map(async |PositionUpdate { id, position }| {
        let (epoch, offset, id) = (signed(position.epoch.0), signed(position.offset), signed(*id));
        statement::execute(transaction, schema::SET_POSITION, &[&epoch, &offset, &id]).await
    });
    try_join_all(updating).await?;
    Ok(())
}

async fn take_over(
    transaction: &Transaction<'_>,
    room: &RoomId,
    epoch: Epoch,
    after: u64,
    limit: u16,
    now_ms: i64,
) -> Result<Result<Response, Refusal>, Failure> {
    let room = room.as_str();
    let lock = "SELECT pg_advisory_xact_lock(hashtextextended($1, 0))";
    statement::rows(transaction, lock, &[&room]).await?;
    let values: [&dyn Value; 3] = [&room, &signed(epoch.0), &now_ms];
    statement::execute(transaction, schema::RAISE_FENCE, &values).await?;
    let current = statement::row(transaction, schema::READ_FENCE, &[&room]).await?;
    let current = Epoch(unsigned(current.get(0)));
    if current > epoch {
        return Ok(Err(Refusal::Stale { current }));
    }
    let values: [&dyn Value; 3] = [&room, &signed(after), &i64::from(limit)];
    let found = statement::rows(transaction, schema::UNSEQUENCED, &values).await?;
    let rows = found.iter().map(|row| rows::gift(row).map(|stored| stored.row));
    Ok(Ok(Response::Rows(rows.collect::<Result<_, _>>().map_err(Failure::Row)?)))
}

async fn insert_event(
    transaction: &Transaction<'_>,
    from: &NodeId,
    events: &[Event],
) -> Result<(), Failure> {
    let inserting = events.iter().map(async |event| {
        let Event { kind, at_unix_ms, room, user, client_info, detail } = event;
        let values: [&dyn Value; 9] = [
            &signed(*at_unix_ms),
            &i64::from(kind.0),
            &room.as_ref().map_or("", RoomId::as_str),
            &user.as_str(),
            &client_info.region.as_str(),
            &i64::from(client_info.client.0),
            &i64::from(client_info.address.0),
            &detail.as_str(),
            &from.as_str(),
        ];
        statement::execute(transaction, schema::INSERT_EVENT, &values).await
    });
    try_join_all(inserting).await?;
    queries::execute(transaction, events.iter().flat_map(history::changes).collect()).await?;
    for (room, [generation, epoch, since, until, peak, watched]) in
        events.iter().filter_map(rows::broadcast_share)
    {
        let values: [&dyn Value; 7] =
            [&room.as_str(), &generation, &epoch, &since, &until, &peak, &watched];
        statement::execute(transaction, schema::INSERT_BROADCAST, &values).await?;
    }
    Ok(())
}

/// Forgets a portion of what is past its retention; true if there may be more.
async fn prune(connection: &mut ManagedConnection, context: &Context) -> bool {
    let Some(client) = connection.client() else { return false };
    let pruning = async {
        let mut forgotten = 0;
        if let Some(since_ms) = context.events_since_ms() {
            let values: [&dyn Value; 2] = [&since_ms, &PRUNE_BATCH];
            forgotten = statement::execute(client, schema::PRUNE_EVENTS, &values).await?;
            statement::execute(client, schema::PRUNE_BROADCASTS, &[&since_ms]).await?;
        }
        statement::execute(client, schema::PRUNE_FENCES, &[&Context::fences_since_ms()]).await?;
        forgotten += queries::execute(client, context.room_prunes().collect()).await?;
        Ok::<_, tokio_postgres::Error>(forgotten)
    };
    match timeout(STATEMENT_TIMEOUT, pruning).await {
        Ok(Ok(forgotten)) => signed(forgotten) >= PRUNE_BATCH,
        Ok(Err(error)) => {
            tracing::debug!(error = chain(&error), "cannot delete old events");
            false
        }
        Err(_) => {
            connection.reconnect();
            false
        }
    }
}
