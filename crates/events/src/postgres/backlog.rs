//! Sums of gifts in PostgreSQL: of those just stored, and of those from before there were sums.
//!
//! In: ids of a transaction; the writer's connection between two batches. Out: rows of `gift_sums` and `gift_blocks`.
//! All nodes change the same rows, so one advisory lock stands before them: two transactions never wait for each other.

use std::time::Duration;

use tokio::time::timeout;
use tokio_postgres::{Client, Error, Transaction};

use super::statement::{self, Value};
use super::{ManagedConnection, STATEMENT_TIMEOUT, chain};
use crate::query::Query;
use crate::schema;
use crate::sums::{Backlog, PORTION, Stored};

/// The advisory lock under which gifts are added up: `tide` and a number.
const SUMS_LOCK: i64 = 0x7469_6465_0000_0002;

/// Adds up gifts that the transaction has stored, and the statistics of rooms. The last step before its commit, which
/// releases the lock.
pub(super) async fn add(
    transaction: &Transaction<'_>,
    stored: Vec<i64>,
    stats: Vec<Query>,
) -> Result<(), Error> {
    if stored.is_empty() && stats.is_empty() {
        return Ok(());
    }
    lock(transaction).await?;
    super::queries::execute(transaction, stats).await?;
    if !stored.is_empty() {
        statement::execute(transaction, schema::SUM_IDS, &[&stored]).await?;
        statement::execute(transaction, schema::WIDEN_IDS, &[&stored]).await?;
    }
    Ok(())
}

/// Adds up a portion of the backlog if one is due and the connection is up; returns the time until the next.
pub(super) async fn advance(
    connection: &mut ManagedConnection,
    backlog: &mut Backlog,
) -> Option<Duration> {
    let client =
        connection.client().filter(|_| backlog.wait().is_some_and(|wait| wait.is_zero()))?;
    let summed = match timeout(STATEMENT_TIMEOUT, sum_portion(client)).await {
        Ok(summed) => summed.map_err(|error| chain(&error)),
        Err(_) => Err(format!("no answer within {} s", STATEMENT_TIMEOUT.as_secs())),
    };
    if summed.is_err() {
        connection.reconnect();
    }
    backlog.note(summed);
    backlog.wait()
}

/// Returns how many gifts are left.
async fn sum_portion(client: &mut Client) -> Result<u64, Error> {
    let transaction = client.transaction().await?;
    lock(&transaction).await?;
    let row = statement::row(&transaction, schema::READ_BACKLOG, &[]).await?;
    let backlog = Stored { summed: row.get(0), last: row.get(1) };
    let Some(block) = row.get::<_, Option<i64>>(2) else { return Ok(0) };
    let [start, end] = backlog.of_block(block);
    let values: [&dyn Value; 3] = [&start, &end, &PORTION];
    let end = statement::row(&transaction, schema::BACKLOG_PORTION, &values).await?.get(0);
    if let Some(end) = end {
        statement::execute(&transaction, schema::SUM_RANGE, &[&start, &end]).await?;
        statement::execute(&transaction, schema::WRITE_BACKLOG, &[&end]).await?;
    } else {
        statement::execute(&transaction, schema::COMPLETE_BLOCK, &[&block]).await?;
    }
    transaction.commit().await?;
    Ok(backlog.left(end))
}

async fn lock(transaction: &Transaction<'_>) -> Result<(), Error> {
    statement::rows(transaction, "SELECT pg_advisory_xact_lock($1)", &[&SUMS_LOCK]).await?;
    Ok(())
}
