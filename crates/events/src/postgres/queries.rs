//! Runs the queries that both engines share on PostgreSQL.

use futures_util::future::try_join_all;
use tokio_postgres::{Client, GenericClient, Row};
use wire::RoomId;
use wire::events::{CounterChange, Response};

use super::statement::{self, Value};
use super::writer::Failure;
use crate::counters::{self, RoomCounters};
use crate::query::{Engine, Parameter, Query};
use crate::rows::BadRow;

/// The advisory lock that transactions share while they draw ids: `tide` and a number.
pub(super) const IDS_LOCK: i64 = 0x7469_6465_0000_0003;

impl Engine for Client {
    type Row<'a> = Row;
    type Failure = Failure;

    async fn select<T>(
        &self,
        query: &Query,
        read: fn(&Row) -> Result<T, BadRow>,
    ) -> Result<Vec<T>, Failure> {
        select(self, query, read).await
    }

    /// Later transactions queue up behind this one, so it gives up soon.
    async fn wait_for_writers(&self) -> Result<(), Failure> {
        let sql = format!("SET LOCAL lock_timeout = 500; SELECT pg_advisory_xact_lock({IDS_LOCK})");
        Ok(self.batch_execute(&sql).await?)
    }
}

/// Changes the counters of a room in a transaction of its own, so that none holds the locks of two rooms.
pub(super) async fn change_counters(
    client: &mut Client,
    room: &RoomId,
    change: &CounterChange,
    now_ms: i64,
) -> Result<Response, Failure> {
    let all = counters::select(room, now_ms);
    if matches!(change, CounterChange::Add(additions) if additions.is_empty()) {
        let room = RoomCounters::new(room, select(client, &all, counters::counter).await?);
        return Ok(Response::Counters(room.apply(change, counters::Entries::new(), now_ms).1));
    }
    let transaction = client.transaction().await?;
    // Another seed than the lock of gifts has.
    let lock = "SELECT pg_advisory_xact_lock(hashtextextended($1, 1))";
    statement::rows(&transaction, lock, &[&room.as_str()]).await?;
    let room = RoomCounters::new(room, select(&transaction, &all, counters::counter).await?);
    let lookups = room.lookups(change);
    let known =
        try_join_all(lookups.iter().map(|query| select(&transaction, query, counters::entry)))
            .await?;
    let (writes, results) = room.apply(change, known.into_iter().flatten().collect(), now_ms);
    execute(&transaction, writes).await?;
    transaction.commit().await?;
    Ok(Response::Counters(results))
}

/// Runs statements in one pipeline; returns the number of rows changed.
pub(super) async fn execute(
    client: &impl GenericClient,
    queries: Vec<Query>,
) -> Result<u64, tokio_postgres::Error> {
    let run =
        |query: Query| async move { statement::execute(client, query.sql, &values(&query)).await };
    Ok(try_join_all(queries.into_iter().map(run)).await?.into_iter().sum())
}

async fn select<T>(
    client: &impl GenericClient,
    query: &Query,
    read: fn(&Row) -> Result<T, BadRow>,
) -> Result<Vec<T>, Failure> {
    let rows = statement::rows(client, query.sql, &values(query)).await?;
    rows.iter().map(|row| read(row).map_err(Failure::Row)).collect()
}

fn values(query: &Query) -> Vec<&dyn Value> {
    let values = query.parameters.iter().map(|parameter| match parameter {
        Parameter::Number(number) => number as &dyn Value,
        Parameter::Text(text) => text,
    });
    values.collect()
}
