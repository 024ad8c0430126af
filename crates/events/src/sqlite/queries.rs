//! Runs the queries that both engines share on SQLite.

use rusqlite::{Connection, Row, params_from_iter};
use wire::RoomId;
use wire::events::{CounterChange, Response};

use super::writer::Failure;
use crate::counters::{self, RoomCounters};
use crate::query::{Engine, Query};
use crate::rows::BadRow;

impl Engine for Connection {
    type Row<'a> = Row<'a>;
    type Failure = Failure;

    async fn select<T>(
        &self,
        query: &Query,
        read: fn(&Row<'_>) -> Result<T, BadRow>,
    ) -> Result<Vec<T>, Failure> {
        select(self, query, read)
    }

    /// There is one writer, which commits in the order of ids.
    async fn wait_for_writers(&self) -> Result<(), Failure> {
        Ok(())
    }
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
