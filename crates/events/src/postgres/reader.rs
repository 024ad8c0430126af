//! The task that reads: exports and sums, on a connection of its own.
//!
//! In: queries, one after the other. Out: pages of records, totals. A query that takes too long, or whose caller
//! has gone, is cancelled at the server.

use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_postgres::{Client, Row};
use wire::RoomId;
use wire::events::{
    BroadcastKey, Broadcasts, Cursor, EventFilter, GiftTotal, MAX_PAGE, REPEAT_WINDOW_MS, Record,
    Refusal, Request, Response, Totals,
};

use super::statement::{self, Value};
use super::writer::Failure;
use super::{ManagedConnection, STATEMENT_TIMEOUT};
use crate::metrics::Metrics;
use crate::rows::{self, signed, unsigned};
use crate::schema;
use crate::store::RETRY_MS;
use crate::sums;
use crate::write_queue::Job;

/// Reads until there are no senders any more.
pub(super) async fn run(
    mut connection: ManagedConnection,
    mut queries: mpsc::Receiver<Job>,
    metrics: Metrics,
) {
    let mut why = "connecting".to_owned();
    loop {
        let job = tokio::select! {
            biased;
            connected = connection.connected() => {
                if let Err(error) = connected {
                    why = error;
                }
                continue;
            }
            job = queries.recv() => job,
        };
        let Some(Job { request, mut reply, .. }) = job else { return };
        let Some(client) = connection.client() else {
            // Without a caller no answer is needed.
            let _ = reply.send(Err(Refusal::unavailable(why.as_str(), RETRY_MS)));
            continue;
        };
        let found = tokio::select! {
            biased;
            () = reply.closed() => None,
            found = timeout(STATEMENT_TIMEOUT, read(client, &request)) => Some(found),
        };
        let response = match found {
            Some(Ok(Ok(response))) => response,
            Some(Ok(Err(failure))) => {
                why = failure.to_string();
                metrics.failures.inc();
                connection.reconnect();
                Err(Refusal::unavailable(why.as_str(), RETRY_MS))
            }
            // The server would go on with it, connection or not.
            None | Some(Err(_)) => {
                connection.cancel().await;
                why = format!("no answer within {} s", STATEMENT_TIMEOUT.as_secs());
                metrics.failures.inc_by(u64::from(found.is_some()));
                Err(Refusal::unavailable(why.as_str(), RETRY_MS))
            }
        };
        let _ = reply.send(response);
    }
}

async fn read(client: &Client, request: &Request) -> Result<Result<Response, Refusal>, Failure> {
    Ok(match request {
        Request::Export { filter, after, limit } => {
            Ok(Response::Records(export(client, filter, *after, *limit).await?))
        }
        Request::Broadcasts { filter, after, limit } => {
            let found = broadcasts(client, filter, after.as_ref(), *limit).await?;
            Ok(Response::Broadcasts(Box::new(found)))
        }
        Request::Totals(filter) => Ok(Response::Totals(Box::new(totals(client, filter).await?))),
        _ => crate::requests::read(client, request).await?,
    })
}

async fn export(
    client: &Client,
    filter: &EventFilter,
    after: Option<Cursor>,
    limit: u16,
) -> Result<Vec<Record>, Failure> {
    let (since, until) = (signed(filter.since_unix_ms), signed(filter.until_unix_ms));
    let room = filter.room.as_ref().map_or("", RoomId::as_str);
    let rows_wanted = i64::from(limit);
    let mut found = Vec::new();
    for (is_event, sql) in [(false, schema::EXPORT_GIFTS), (true, schema::EXPORT_EVENTS)] {
        let (at_ms, id) = rows::start(after, is_event);
        let values: [&dyn Value; 6] = [&since, &until, &at_ms, &id, &room, &rows_wanted];
        for row in statement::rows(client, sql, &values).await? {
            let record = if is_event {
                rows::event_record(&row)
            } else {
                rows::gift(&row).map(rows::gift_record)
            };
            found.push(record.map_err(Failure::Row)?);
        }
    }
    Ok(rows::page(found, limit))
}

async fn broadcasts(
    client: &Client,
    filter: &EventFilter,
    after: Option<&BroadcastKey>,
    limit: u16,
) -> Result<Broadcasts, Failure> {
    let (since, until) = (signed(filter.since_unix_ms), signed(filter.until_unix_ms));
    let room = filter.room.as_ref().map_or("", RoomId::as_str);
    let sums = statement::row(client, schema::BROADCAST_TOTALS, &[&since, &until, &room]).await?;
    let (at, after_room, generation) = rows::broadcast_start(after);
    let values: [&dyn Value; 7] =
        [&since, &until, &room, &at, &after_room, &generation, &i64::from(limit)];
    let page = statement::rows(client, schema::BROADCASTS, &values).await?;
    let page = page.iter().map(rows::broadcast).collect::<Result<_, _>>();
    Ok(Broadcasts {
        page: page.map_err(Failure::Row)?,
        count: unsigned(sums.get(0)),
        peak: unsigned(sums.get(1)),
        watched_s: unsigned(sums.get(2)),
    })
}

async fn totals(client: &Client, filter: &EventFilter) -> Result<Totals, Failure> {
    let (since, until) = (signed(filter.since_unix_ms), signed(filter.until_unix_ms));
    let room = filter.room.as_ref().map_or("", RoomId::as_str);
    let (page, window) = (i64::from(MAX_PAGE), signed(REPEAT_WINDOW_MS));
    let paged: [&dyn Value; 4] = [&since, &until, &room, &page];
    let windowed: [&dyn Value; 4] = [&since, &until, &room, &window];
    let total =
        |row: &Row| sums::total(row.get(0), row.get(1), row.get(2), [row.get(3), row.get(4)]);
    let all = total(&statement::row(client, schema::POSTGRES_TOTALS.all, &paged[..3]).await?);
    let by_gift = statement::rows(client, schema::POSTGRES_TOTALS.by_gift, &paged).await?;
    let unsequenced = statement::row(client, schema::COUNT_UNSEQUENCED, &paged[..3]).await?;
    let duplicates = statement::row(client, schema::DUPLICATES, &windowed).await?;
    let GiftTotal { rows, count, value, .. } = all;
    Ok(Totals {
        rows,
        count,
        value,
        unsequenced: unsigned(unsequenced.get(0)),
        duplicates: unsigned(duplicates.get(0)),
        by_gift: by_gift.iter().map(total).collect(),
    })
}
