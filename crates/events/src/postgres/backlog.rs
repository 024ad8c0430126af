//! Sums of gifts in PostgreSQL: of those just stored, and of those from before there were sums.
//!
//! In: ids of a transaction; the writer's connection between two batches. Out: rows of `gift_sums` and `gift_blocks`.
//! All nodes change the same rows, so one advisory lock stands before them: two transactions never wait for each other.

use std::time::Duration;

use futures_util::future::{try_join, try_join3};
use tokio_postgres::Client;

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
    client: &Client,
    stored: Vec<i64>,
    stats: Vec<Query>,
) -> Result<(), Failure> {
    if stored.is_empty() && stats.is_empty() {
        return Ok(());
    }
    let sums = async {
        if !stored.is_empty() {
            let ids: &[&dyn statement::Value] = &[&stored];
            let [sum, widen] = [schema::SUM_IDS, schema::WIDEN_IDS]
                .map(|sql| statement::execute(client, sql, ids));
            try_join(sum, widen).await?;
        }
        Ok(())
    };
    try_join3(lock(client), client.change(stats), sums).await.map(drop)
}

/// Adds up a portion of the backlog if one is due and the connection is up; returns the time until the next.
pub(super) async fn advance(
    connection: &mut ManagedConnection,
    backlog: &mut Backlog,
) -> Option<Duration> {
    let client =
        connection.client().filter(|_| backlog.wait().is_some_and(|wait| wait.is_zero()))?;
    let summed = within(STATEMENT_TIMEOUT, client, async {
        // All writes of this node would wait with it for the lock.
        if !sums::has_backlog(client).await? {
            return Ok(0);
        }
        Ok(try_join(lock(client), sums::add_portion(client)).await?.1)
    })
    .await;
    if summed.is_err() {
        connection.reconnect();
    }
    backlog.note(summed);
    backlog.wait()
}

async fn lock(client: &Client) -> Result<(), Failure> {
    statement::rows(client, "SELECT pg_advisory_xact_lock($1)", &[&SUMS_LOCK]).await?;
    Ok(())
}
