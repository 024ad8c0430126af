//! Attendance: the `view` events of a room, added up by user. Sessions without a user are left out.

use wire::RoomId;
use wire::events::{Attendance, EventFilter, Id};

use crate::query::{Engine, Query};
use crate::rows;

/// The statement, with an engine's text before and after the name of a field of `detail`. Kind 12 is a view.
macro_rules! attendance {
    ($before:literal, $after:literal) => {
        concat!(
            "SELECT user_id, COUNT(*), CAST(SUM(ms) AS BIGINT), MIN(at_ms - ms - paused_ms), MAX(at_ms)
             FROM (SELECT user_id, at_ms, COALESCE(CAST(",
            concat!($before, "watched_ms", $after),
            " AS BIGINT), 0) AS ms, COALESCE(CAST(",
            concat!($before, "paused_ms", $after),
            " AS BIGINT), 0) AS paused_ms FROM events
                 WHERE kind = 12 AND at_ms >= $1 AND at_ms < $2 AND room = $3 AND user_id > $4) AS views
             GROUP BY user_id ORDER BY user_id LIMIT $5"
        )
    };
}

pub(crate) const SQLITE: &str = attendance!("json_extract(NULLIF(detail, ''), '$.", "')");
pub(crate) const POSTGRES: &str = attendance!("CAST(NULLIF(detail, '') AS json) ->> '", "'");

/// A page of users.
pub(crate) async fn read<E: Engine>(
    engine: &E,
    filter: &EventFilter,
    after: &Id,
    limit: u16,
) -> Result<Vec<Attendance>, E::Failure> {
    let query = Query::new(E::ATTENDANCE)
        .unsigned(filter.since_unix_ms)
        .unsigned(filter.until_unix_ms)
        .text(filter.room.as_ref().map_or("", RoomId::as_str))
        .text(after.as_str())
        .number(limit.into());
    let users = engine.select(&query, |row| {
        Ok(Attendance {
            user: rows::text(row, 0)?,
            sessions: rows::number(row, 1)?,
            watched_ms: rows::number(row, 2)?,
            first_unix_ms: rows::number(row, 3)?,
            last_unix_ms: rows::number(row, 4)?,
        })
    });
    users.await
}
