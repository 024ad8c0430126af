//! The task that writes: all waiting requests become one transaction, with responses after its commit.
//!
//! Statements of a batch are pipelined: a batch costs a few round trips, not a few per gift. Commits of a room share
//! an advisory lock that a take-over holds exclusively, so a take-over sees every gift of the earlier home or that
//! gift is refused. Sums are written last: their lock covers all rooms.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::time::sleep_until;
use tokio_postgres::Client;
use wire::events::{CounterChange, Gift, Refusal, Request, Response};
use wire::{Epoch, NodeId, RoomId};

use super::queries::{Failure, IDS_LOCK};
use super::{ManagedConnection, STATEMENT_TIMEOUT, backlog, statement, within};
use crate::gifts::{self, Commit};
use crate::identity::{self, Guard};
use crate::query::Engine as _;
use crate::retention::Retention;
use crate::rows::{unix_ms, unsigned};
use crate::status::Status;
use crate::sums::{self, Backlog};
use crate::write_queue::{Batch, Outcome, WriteQueue};
use crate::{requests, stats};

/// Time without writes after which the server is pinged.
const IDLE: Duration = Duration::from_secs(3);
/// Time limit for a ping.
const PING_TIMEOUT: Duration = Duration::from_secs(2);

/// Writes until there are no senders any more.
pub(super) async fn run(
    mut connection: ManagedConnection,
    mut write_queue: WriteQueue,
    mut retention: Retention,
    mut status: Status,
) {
    let mut why = "connecting".to_owned();
    let mut backlog = Backlog::new();
    loop {
        let max_wait = backlog::advance(&mut connection, &mut backlog).await.unwrap_or(IDLE);
        let is_connected = connection.client().is_some();
        let batch = tokio::select! {
            biased;
            connected = connection.connected() => {
                match connected {
                    Ok(()) => status.set_available(),
                    Err(error) => {
                        status.set_unavailable(&error);
                        why = error;
                    }
                }
                continue;
            }
            batch = write_queue.next_batch(max_wait) => batch,
            () = sleep_until(retention.due()), if is_connected => {
                prune(&mut connection, &mut retention).await;
                continue;
            }
        };
        let Some(batch) = batch else { return };
        if batch.is_empty() {
            if max_wait == IDLE
                && let Err(error) = ping(&mut connection, &status.guard).await
            {
                status.set_unavailable(&error);
                why = error;
            }
            continue;
        }
        status.metrics.queue.set(i64::try_from(write_queue.depth()).unwrap_or(i64::MAX));
        let Some(client) = connection.client() else {
            status.metrics.failures.inc();
            batch.refuse(&why);
            continue;
        };
        let timer = status.metrics.commit_seconds.start_timer();
        match within(STATEMENT_TIMEOUT, write(client, &batch, &status.guard)).await {
            Ok(ledger) => {
                timer.observe_duration();
                status.note_commit(&batch);
                batch.respond(ledger);
            }
            Err(failure) => {
                timer.stop_and_discard();
                status.set_unavailable(&failure);
                connection.reconnect();
                batch.refuse(&failure);
                why = failure;
            }
        }
    }
}

/// Checks that the server responds and still has the ledger; does nothing while there is no connection.
async fn ping(connection: &mut ManagedConnection, guard: &Guard) -> Result<(), String> {
    let Some(client) = connection.client() else { return Ok(()) };
    let pinged = within(PING_TIMEOUT, async {
        client.batch_execute("SELECT 1").await?;
        check(guard, client, false).await.map(|writes| guard.note(writes))
    })
    .await;
    pinged.inspect_err(|_| connection.reconnect())
}

/// The last statement of a transaction: counting a change locks a row that all nodes share.
async fn check(guard: &Guard, engine: &Client, is_change: bool) -> Result<u64, Failure> {
    guard.check(engine, is_change).await?.ok_or_else(|| Failure::Row(identity::REJECTED.to_owned()))
}

async fn prune(connection: &mut ManagedConnection, retention: &mut Retention) {
    let Some(client) = connection.client() else { return };
    // A failed statement leaves the connection usable, and gifts are refused while it is replaced.
    let deleted =
        within(STATEMENT_TIMEOUT, async { Ok(client.change(retention.pass()).await) }).await;
    let deleted = deleted.inspect_err(|_| connection.reconnect());
    retention.note(deleted.and_then(|deleted| deleted.map_err(|failure| failure.to_string())));
}

/// Take-overs and counters have transactions of their own, after the commits: a transaction that holds the locks of
/// several rooms must not wait for an exclusive one, or two could deadlock.
async fn write(client: &mut Client, batch: &Batch, guard: &Guard) -> Result<Vec<Outcome>, Failure> {
    let unhandled = Refusal::Invalid("request is not handled by the writer".to_owned());
    let mut ledger = vec![Err(unhandled); batch.ledger.len()];
    let now_ms = unix_ms();
    let transaction = client.transaction().await?;
    let engine = transaction.client();
    statement::rows(engine, "SELECT pg_advisory_xact_lock_shared($1)", &[&IDS_LOCK]).await?;
    let mut new_gifts = Vec::new();
    for (at, job) in batch.ledger.iter().enumerate() {
        match &job.request {
            Request::Commit(gift) => new_gifts.push((at, &job.from, gift)),
            Request::SetPositions(updates) => {
                ledger[at] = Ok(gifts::set_positions(engine, updates).await?);
            }
            _ => {}
        }
    }
    let has_gifts = !new_gifts.is_empty();
    commit(engine, new_gifts, now_ms, &mut ledger).await?;
    for (job, outcome) in batch.ledger.iter().zip(&mut ledger) {
        if let Request::Find { room, user, client_id } = &job.request {
            *outcome = Ok(gifts::find(engine, room, user, client_id, now_ms).await?);
        }
    }
    let events = requests::store_events(engine, &batch.events).await?;
    let minutes = stats::changes(&events, ledger.iter().flatten());
    backlog::add(&transaction, sums::stored(ledger.iter().flatten()), minutes).await?;
    let writes = check(guard, engine, has_gifts).await?;
    transaction.commit().await?;
    guard.note(writes);
    for (job, outcome) in batch.ledger.iter().zip(&mut ledger) {
        if let Some(changes) = requests::changes(&job.request) {
            *outcome = Ok(Response::Changed(client.change(changes).await?));
        }
        if let Request::Counters { room, change } = &job.request {
            *outcome = Ok(change_counters(client, guard, room, change, now_ms).await?);
        }
        if let Request::TakeOver { room, epoch, after, limit } = &job.request {
            let transaction = client.transaction().await?;
            let engine = transaction.client();
            let lock = "SELECT pg_advisory_xact_lock(hashtextextended($1, 0))";
            statement::rows(engine, lock, &[&room.as_str()]).await?;
            *outcome = gifts::take_over(engine, room, *epoch, *after, *limit, now_ms).await?;
            transaction.commit().await?;
        }
    }
    Ok(ledger)
}

/// Commits gifts, each given with its index in `ledger`, under the shared locks of their rooms.
async fn commit(
    engine: &Client,
    mut new_gifts: Vec<(usize, &NodeId, &Gift)>,
    now_ms: i64,
    ledger: &mut [Outcome],
) -> Result<(), Failure> {
    if new_gifts.is_empty() {
        return Ok(());
    }
    // The same order on all nodes, so that two transactions with the same keys cannot deadlock. Stable, so that
    // repeats within a batch keep their order.
    new_gifts.sort_by_key(|&(_, _, gift)| {
        (gift.room.as_str(), gift.user.as_str(), gift.client_id.as_str())
    });
    let rooms: BTreeSet<&str> = new_gifts.iter().map(|(_, _, gift)| gift.room.as_str()).collect();
    let rooms: Vec<&str> = rooms.into_iter().collect();
    let locks = "SELECT pg_advisory_xact_lock_shared(hashtextextended(room, 0))
        FROM unnest($1::text[]) AS room";
    statement::rows(engine, locks, &[&rooms]).await?;
    let fences = "SELECT room, epoch FROM fences WHERE room = ANY($1)";
    let fences = statement::rows(engine, fences, &[&rooms]).await?;
    let fences: BTreeMap<&str, Epoch> =
        fences.iter().map(|row| (row.get(0), Epoch(unsigned(row.get(1))))).collect();
    let commits: Vec<_> = new_gifts
        .iter()
        .map(|&(_, from, gift)| Commit {
            from,
            gift,
            fence: fences.get(gift.room.as_str()).copied(),
        })
        .collect();
    let outcomes = gifts::commit(engine, &commits, now_ms).await?;
    for ((at, ..), outcome) in new_gifts.into_iter().zip(outcomes) {
        ledger[at] = outcome;
    }
    Ok(())
}

async fn change_counters(
    client: &mut Client,
    guard: &Guard,
    room: &RoomId,
    change: &CounterChange,
    now_ms: i64,
) -> Result<Response, Failure> {
    // An empty change only reads.
    if matches!(change, CounterChange::Add(additions) if additions.is_empty()) {
        return requests::change_counters(&*client, room, change, now_ms).await;
    }
    let transaction = client.transaction().await?;
    // The seed differs from that of the lock for gifts.
    let lock = "SELECT pg_advisory_xact_lock(hashtextextended($1, 1))";
    statement::rows(&transaction, lock, &[&room.as_str()]).await?;
    let response = requests::change_counters(transaction.client(), room, change, now_ms).await?;
    let writes = check(guard, transaction.client(), true).await?;
    transaction.commit().await?;
    guard.note(writes);
    Ok(response)
}
