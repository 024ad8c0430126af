//! The thread that reads: exports and sums, beside the writer and never in its way.
//!
//! In: queries, one after the other. Out: pages of records, totals. WAL gives each a view of its own. A query
//! whose caller has gone is interrupted, so that it does not hold up the next.

use rusqlite::{Connection, ErrorCode, InterruptHandle, Row, params};
use tokio::runtime::Handle;
use tokio::sync::{mpsc, oneshot};
use wire::RoomId;
use wire::events::{
    BroadcastKey, Broadcasts, Cursor, EventFilter, GiftTotal, MAX_PAGE, REPEAT_WINDOW_MS, Record,
    Refusal, Request, Response, Totals,
};

use super::File;
use super::writer::Failure;
use crate::metrics::Metrics;
use crate::rows::{self, signed, unsigned};
use crate::schema;
use crate::store::RETRY_MS;
use crate::sums;
use crate::write_queue::Job;

/// Reads until there are no senders any more.
pub(super) fn run(
    runtime: &Handle,
    mut file: File,
    mut queries: mpsc::Receiver<Job>,
    metrics: &Metrics,
) {
    while let Some(Job { request, reply, .. }) = runtime.block_on(queries.recv()) {
        let connection = match file.connection() {
            Ok(connection) => connection,
            Err(why) => {
                metrics.failures.inc();
                // Without a caller no answer is needed.
                let _ = reply.send(Err(Refusal::unavailable(why, RETRY_MS)));
                continue;
            }
        };
        let (response, responded) = oneshot::channel();
        let watch = runtime.spawn(watch(reply, responded, connection.get_interrupt_handle()));
        let found = runtime.block_on(read(connection, &request)).unwrap_or_else(|failure| {
            if let Failure::Sqlite(error) = &failure {
                file.note_failure(error);
            }
            if !is_interrupted(&failure) {
                metrics.failures.inc();
                tracing::debug!(%failure, "query failed");
            }
            Err(Refusal::unavailable(failure.to_string(), RETRY_MS))
        });
        let _ = response.send(found);
        // Ended before the next query begins: an interruption never hits another one.
        let _ = runtime.block_on(watch);
    }
}

/// Passes the answer on, or interrupts the query when its caller has gone.
async fn watch(
    mut reply: oneshot::Sender<Result<Response, Refusal>>,
    responded: oneshot::Receiver<Result<Response, Refusal>>,
    query: InterruptHandle,
) {
    tokio::select! {
        () = reply.closed() => query.interrupt(),
        Ok(response) = responded => drop(reply.send(response)),
    }
}

fn is_interrupted(failure: &Failure) -> bool {
    matches!(failure, Failure::Sqlite(error)
        if error.sqlite_error_code() == Some(ErrorCode::OperationInterrupted))
}

async fn read(
    connection: &Connection,
    request: &Request,
) -> Result<Result<Response, Refusal>, Failure> {
    Ok(Ok(match request {
        Request::Export { filter, after, limit } => {
            Response::Records(export(connection, filter, *after, *limit)?)
        }
        Request::Broadcasts { filter, after, limit } => {
            Response::Broadcasts(Box::new(broadcasts(connection, filter, after.as_ref(), *limit)?))
        }
        Request::Totals(filter) => Response::Totals(Box::new(totals(connection, filter)?)),
        _ => return crate::requests::read(connection, request).await,
    }))
}

fn export(
    connection: &Connection,
    filter: &EventFilter,
    after: Option<Cursor>,
    limit: u16,
) -> Result<Vec<Record>, Failure> {
    let mut found = Vec::new();
    for (is_event, sql) in [(false, schema::EXPORT_GIFTS), (true, schema::EXPORT_EVENTS)] {
        let (at_ms, id) = rows::start(after, is_event);
        let mut query = connection.prepare_cached(sql)?;
        let mut cursor = query.query(params![
            signed(filter.since_unix_ms),
            signed(filter.until_unix_ms),
            at_ms,
            id,
            filter.room.as_ref().map_or("", RoomId::as_str),
            limit,
        ])?;
        while let Some(row) = cursor.next()? {
            let record = if is_event {
                rows::event_record(row)
            } else {
                rows::gift(row).map(rows::gift_record)
            };
            found.push(record.map_err(Failure::Row)?);
        }
    }
    Ok(rows::page(found, limit))
}

fn broadcasts(
    connection: &Connection,
    filter: &EventFilter,
    after: Option<&BroadcastKey>,
    limit: u16,
) -> Result<Broadcasts, Failure> {
    let (since, until) = (signed(filter.since_unix_ms), signed(filter.until_unix_ms));
    let room = filter.room.as_ref().map_or("", RoomId::as_str);
    let of_span = params![since, until, room];
    let mut found =
        connection.prepare_cached(schema::BROADCAST_TOTALS)?.query_row(of_span, |row| {
            let sum = |at| row.get(at).map(unsigned);
            let (count, peak, watched_s) = (sum(0)?, sum(1)?, sum(2)?);
            Ok(Broadcasts { page: Vec::new(), count, peak, watched_s })
        })?;
    let (at, after_room, generation) = rows::broadcast_start(after);
    let mut query = connection.prepare_cached(schema::BROADCASTS)?;
    let mut cursor = query.query(params![since, until, room, at, after_room, generation, limit])?;
    while let Some(row) = cursor.next()? {
        found.page.push(rows::broadcast(row).map_err(Failure::Row)?);
    }
    Ok(found)
}

fn totals(connection: &Connection, filter: &EventFilter) -> Result<Totals, Failure> {
    let (since, until) = (signed(filter.since_unix_ms), signed(filter.until_unix_ms));
    let room = filter.room.as_ref().map_or("", RoomId::as_str);
    let total = |row: &Row<'_>| {
        let value = [row.get(3)?, row.get(4)?];
        Ok(sums::total(&row.get::<_, String>(0)?, row.get(1)?, row.get(2)?, value))
    };
    let all = connection
        .prepare_cached(schema::SQLITE_TOTALS.all)?
        .query_row(params![since, until, room], total)?;
    let by_gift = connection
        .prepare_cached(schema::SQLITE_TOTALS.by_gift)?
        .query_map(params![since, until, room, MAX_PAGE], total)?
        .collect::<Result<_, _>>()?;
    let count = |row: &Row<'_>| row.get(0).map(unsigned);
    let unsequenced = connection
        .prepare_cached(schema::COUNT_UNSEQUENCED)?
        .query_row(params![since, until, room], count)?;
    let duplicates = connection
        .prepare_cached(schema::DUPLICATES)?
        .query_row(params![since, until, room, signed(REPEAT_WINDOW_MS)], count)?;
    let GiftTotal { rows, count, value, .. } = all;
    Ok(Totals { rows, count, value, unsequenced, duplicates, by_gift })
}
