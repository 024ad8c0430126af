//! Runs the queries of counters, history and orders on PostgreSQL.

use futures_util::future::try_join_all;
use tokio_postgres::{Client, GenericClient, Row};
use wire::RoomId;
use wire::events::{CounterChange, Refusal, Request, Response};

use super::statement::{self, Value};
use super::writer::Failure;
use crate::counters::{self, RoomCounters};
use crate::query::{Parameter, Query};
use crate::rows::{self, BadRow};
use crate::store::unix_ms;
use crate::{history, schema};

/// Answers a request that only reads.
pub(super) async fn read(
    client: &Client,
    request: &Request,
) -> Result<Result<Response, Refusal>, Failure> {
    Ok(Ok(match request {
        Request::History { room, before, limit } => {
            let items =
                select(client, &history::select(room, *before, *limit), history::item).await?;
            Response::History(history::page(&items, *limit))
        }
        Request::CounterEntries { room, name, after, limit } => {
            let query = counters::entries(room, name.as_str(), *after, *limit, unix_ms());
            Response::CounterEntries(
                select(client, &query, |row| Ok(counters::entry(row)?.1)).await?,
            )
        }
        Request::Order(id) => {
            let query = Query::new(schema::FIND_ORDER).text(id.as_str());
            Response::Records(
                select(client, &query, |row| rows::gift(row).map(rows::gift_record)).await?,
            )
        }
        _ => return Ok(Err(Refusal::Invalid("request is not handled by the reader".to_owned()))),
    }))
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
