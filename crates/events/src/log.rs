//! The store as a log, in the order of ids. Times will not do for that: an event may be stored long after its time.

use wire::events::{Detail, LogOffset, LogRequest, MAX_PAGE, Name, Response};

use crate::query::{Engine, Query};
use crate::rows;
use crate::schema::{LOG_ERASURES, LOG_EVENTS, LOG_GIFTS};

const END: &str = "
SELECT (SELECT COALESCE(MAX(id), 0) FROM gifts), (SELECT COALESCE(MAX(id), 0) FROM events)";
const SKIP: &str = "
SELECT (SELECT COALESCE(MIN(id) - 1, $1) FROM gifts WHERE id > $1),
    (SELECT COALESCE(MIN(id) - 1, $2) FROM events WHERE id > $2)";
const LOAD: &str = "SELECT state FROM log_readers WHERE name = $1";
const SAVE: &str = "
INSERT INTO log_readers VALUES ($1, $2)
ON CONFLICT (name) DO UPDATE SET state = excluded.state WHERE log_readers.state = $3";

/// Answers a request; none for one that writes.
pub(crate) async fn read<E: Engine>(
    engine: &E,
    request: &LogRequest,
) -> Result<Option<Response>, E::Failure> {
    let page =
        |sql, after, last| Query::new(sql).unsigned(after).unsigned(last).number(MAX_PAGE.into());
    Ok(Some(match request {
        LogRequest::End => {
            let end = offset(engine, Query::new(END)).await?;
            engine.wait_for_writers().await?;
            end
        }
        LogRequest::Skip(after) => {
            offset(engine, Query::new(SKIP).unsigned(after.gift).unsigned(after.event)).await?
        }
        LogRequest::Read(range) => {
            let gifts = page(LOG_GIFTS, range.start.gift, range.end.gift);
            let mut records =
                engine.select(&gifts, |row| rows::gift(row).map(rows::gift_record)).await?;
            if records.is_empty() {
                let events = page(LOG_EVENTS, range.start.event, range.end.event);
                records = engine.select(&events, |row| rows::event_record(row)).await?;
            }
            Response::Records(records)
        }
        LogRequest::ReadErasures(range) => {
            let erasures = page(LOG_ERASURES, range.start.event, range.end.event);
            Response::Records(engine.select(&erasures, |row| rows::event_record(row)).await?)
        }
        LogRequest::Load(name) => {
            let state = engine
                .select(&Query::new(LOAD).text(name.as_str()), |row| rows::text(row, 0))
                .await?;
            Response::State(Detail::clip(&state.concat()))
        }
        LogRequest::Save { .. } => return Ok(None),
    }))
}

async fn offset<E: Engine>(engine: &E, query: Query) -> Result<Response, E::Failure> {
    let found = engine.select(&query, |row| {
        Ok(LogOffset { gift: rows::number(row, 0)?, event: rows::number(row, 1)? })
    });
    Ok(Response::Offset(found.await?.pop().unwrap_or_default()))
}

/// Saves the state of a reader, if it is still the expected one.
pub(crate) fn save(name: &Name, expected: &Detail, state: &Detail) -> Query {
    Query::new(SAVE).text(name.as_str()).text(state.as_str()).text(expected.as_str())
}
