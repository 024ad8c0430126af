//! Requests that both engines answer by the same statements.

use wire::RoomId;
use wire::events::{LogRequest, Refusal, Request, Response};

use crate::query::{Engine, Query};
use crate::store::unix_ms;
use crate::{counters, erasure, history, log, rows, schema, stats};

/// Answers a request that only reads.
pub(crate) async fn read<E: Engine>(
    engine: &E,
    request: &Request,
) -> Result<Result<Response, Refusal>, E::Failure> {
    let unhandled = || Refusal::Invalid("request is not handled by the reader".to_owned());
    Ok(Ok(match request {
        Request::History { room, before, limit } => {
            let query = history::select(room, *before, *limit);
            let items = engine.select(&query, |row| history::item(row)).await?;
            Response::History(history::page(&items, *limit))
        }
        Request::CounterEntries { room, name, after, limit } => {
            let query = counters::entries(room, name.as_str(), *after, *limit, unix_ms());
            Response::CounterEntries(
                engine.select(&query, |row| Ok(counters::entry(row)?.1)).await?,
            )
        }
        Request::Order(id) => {
            let query = Query::new(schema::FIND_ORDER).text(id.as_str());
            Response::Records(
                engine.select(&query, |row| rows::gift(row).map(rows::gift_record)).await?,
            )
        }
        Request::Reports { filter, after, limit } => {
            let (at_ms, id) = rows::start(*after, true);
            let query = Query::new(schema::REPORTS)
                .unsigned(filter.since_unix_ms)
                .unsigned(filter.until_unix_ms)
                .number(at_ms)
                .number(id)
                .text(filter.room.as_ref().map_or("", RoomId::as_str))
                .number((*limit).into());
            Response::Records(engine.select(&query, |row| rows::event_record(row)).await?)
        }
        Request::Stats { filter, after, limit } => {
            Response::Stats(Box::new(stats::read(engine, filter, *after, *limit).await?))
        }
        Request::StatsByProtocol { filter, after, limit } => {
            let stats = stats::read(engine, filter, *after, *limit).await?;
            let rows = stats::watch_time(engine, filter, &stats).await?;
            Response::StatsByProtocol(Box::new(stats), rows)
        }
        Request::Log(request) => {
            return Ok(log::read(engine, request).await?.ok_or_else(unhandled));
        }
        _ => return Ok(Err(unhandled())),
    }))
}

/// The statements of a request that is answered by the number of rows they change.
pub(crate) fn changes(request: &Request) -> Option<Vec<Query>> {
    match request {
        Request::Erase(user) => Some(erasure::portion(user)),
        Request::Log(LogRequest::Save { name, expected, state }) => {
            Some(vec![log::save(name, expected, state)])
        }
        _ => None,
    }
}
