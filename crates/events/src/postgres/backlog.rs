//! Sums of gifts in PostgreSQL: of those just stored, and of those from before there were sums.
//!
//! In: ids of a transaction; the writer's connection between two batches. Out: rows of `gift_sums` and `gift_blocks`.
//! All nodes change the same rows, so one advisory lock stands before them: two transactions never wait for each other.

use std::time::Duration;

use tokio_postgres::{Client, Error, Transaction};

use super::queries::Failure;
use super::{ManagedConnection, STATEMENT_TIMEOUT, statement, within};
use crate::query::{Engine as _, Query};
use crate::schema;
use crate::sums::{self, Backlog};

/// The advisory lock under which gifts are added up: `tide` and a number.
const SUMS_LOCK: i64 = 0x7469_6465_0000_0002;

/// Adds up gifts that the transaction has stored, and the statistics of rooms. The last step before its commit, which
/// releases the lock.
pub(super) async fn add(
    transaction: &Transaction<'_>,
    stored: Vec<i64>,
    stats: Vec<Query>,
) -> Result<(), Failure> {
    if stored.is_empty() && stats.is_empty() {
        return Ok(());
    }
    lock(transaction).await?;
    transaction.client().change(stats).await?;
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
    let summed = within(STATEMENT_TIMEOUT, sum_portion(client)).await;
    if summed.is_err() {
        connection.reconnect();
    }
    backlog.note(summed);
    backlog.wait()
}

/// Returns how many gifts are left.
async fn sum_portion(client: &mut Client) -> Result<u64, Failure> {
    let transaction = client.transaction().await?;
    lock(&transaction).await?;
    let left = sums::add_portion(transaction.client()).await?;
    transaction.commit().await?;
    Ok(left)
}

async fn lock(transaction: &Transaction<'_>) -> Result<(), Error> {
    statement::rows(transaction, "SELECT pg_advisory_xact_lock($1)", &[&SUMS_LOCK]).await?;
    Ok(())
}
