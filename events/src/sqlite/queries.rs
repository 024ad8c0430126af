//! Runs the queries of counters, history and orders on SQLite.

use rusqlite::{Connection, Row, params_from_iter};
use wire::RoomId;
use wire::events::{CounterChange, Refusal, Request, Response};

use super::writer::Failure;
use crate::counters::{self, RoomCounters};
use crate::query::Query;
use crate::rows::{self, BadRow};
use crate::store::unix_ms;
use crate::{history, schema};

/// Answers a request that only reads.
pub(super) fn read(
    connection: &Connection,
    request: &Request,
) -> Result<Result<Response, Refusal>, Failure> {
    Ok(Ok(match request {
        Request::History { room, before, limit } => {
            let items = select(connection, &history::select(room, *before, *limit), |row| {
                history::item(row)
            })?;
            Response::History(history::page(&items, *limit))
        }
        Request::CounterEntries { room, name, after, limit } => {
            let query = counters::entries(room, name.as_str(), *after, *limit, unix_ms());
            Response::CounterEntries(select(connection, &query, |row| Ok(counters::entry(row)?.1))?)
        }
        Request::Order(id) => {
            let query = Query::new(schema::FIND_ORDER).text(id.as_str());
            Response::Records(select(connection, &query, |row| {
                rows::gift(row).map(rows::gift_record)
            })?)
        }
        _ => return Ok(Err(Refusal::Invalid("request is not handled by the reader".to_owned()))),
    }))
}

/// Changes the counters of a room, within a transaction.
pub(super) fn change_counters(
    connection: &Connection,
    room: &RoomId,
    change: &CounterChange,
    now_ms: i64,
) -> Result<Response, Failure> {
    let stored = select(connection, &counters::select(room, now_ms), |row| counters::counter(row))?;
    let room = RoomCounters::new(room, stored);
    let mut known = counters::Entries::new();
    for lookup in room.lookups(change) {
        known.extend(select(connection, &lookup, |row| counters::entry(row))?);
    }
    let (writes, results) = room.apply(change, known, now_ms);
    execute(connection, writes)?;
    Ok(Response::Counters(results))
}

/// Runs statements in their order; returns the number of rows changed.
pub(super) fn execute(
    connection: &Connection,
    queries: impl IntoIterator<Item = Query>,
) -> rusqlite::Result<usize> {
    let run = |query: Query| {
        connection.prepare_cached(query.sql)?.execute(params_from_iter(query.parameters))
    };
    queries.into_iter().map(run).sum()
}

fn select<T>(
    connection: &Connection,
    query: &Query,
    read: fn(&Row<'_>) -> Result<T, BadRow>,
) -> Result<Vec<T>, Failure> {
    let mut statement = connection.prepare_cached(query.sql)?;
    let rows = statement.query(params_from_iter(&query.parameters))?;
    rows.and_then(|row| read(row).map_err(Failure::Row)).collect()
}
