//! Requests other than those about single gifts, which both engines serve with the same statements.

use futures_util::future::{try_join, try_join_all};
use wire::events::{
    BroadcastKey, Broadcasts, CounterChange, Cursor, Event, EventFilter, EventKind, GiftTotal,
    LogRequest, MAX_PAGE, REPEAT_WINDOW_MS, Refusal, Request, Response, Totals,
};
use wire::{NodeId, RoomId};

use crate::counters::RoomCounters;
use crate::query::{Engine, Query};
use crate::rows::{self, unix_ms};
use crate::write_queue::{Job, Outcome, events_of};
use crate::{attendance, batches, catalog, counters, erasure, history, log, schema, stats, sums};

/// Serves a request that only reads.
pub(crate) async fn read<E: Engine>(engine: &E, request: &Request) -> Result<Outcome, E::Failure> {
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
            let query = page(schema::REPORTS, filter, rows::start(*after, true), *limit);
            Response::Records(engine.select(&query, |row| rows::event_record(row)).await?)
        }
        Request::Export { filter, after, limit } => export(engine, filter, *after, *limit).await?,
        Request::Broadcasts { filter, after, limit } => {
            broadcasts(engine, filter, after.as_ref(), *limit).await?
        }
        Request::Totals(filter) => totals(engine, filter).await?,
        Request::Stats { filter, after, limit } => {
            Response::Stats(Box::new(stats::read(engine, filter, *after, *limit).await?))
        }
        Request::StatsByProtocol { filter, after, limit } => {
            let stats = stats::read(engine, filter, *after, *limit).await?;
            let rows = stats::watch_time(engine, filter, &stats).await?;
            Response::StatsByProtocol(Box::new(stats), rows)
        }
        Request::Attendance { filter, after, limit } => {
            Response::Attendance(attendance::read(engine, filter, after, *limit).await?)
        }
        Request::ReadCatalog(query) => Response::Catalog(catalog::read(engine, query).await?),
        Request::Log(request) => {
            return Ok(log::read(engine, request).await?.ok_or_else(unhandled));
        }
        _ => return Ok(Err(unhandled())),
    }))
}

fn room_of(filter: &EventFilter) -> &str {
    filter.room.as_ref().map_or("", RoomId::as_str)
}

/// A statement whose parameters begin with the filter's start, end and room.
fn filtered(sql: &'static str, filter: &EventFilter) -> Query {
    let span = Query::new(sql).unsigned(filter.since_unix_ms).unsigned(filter.until_unix_ms);
    span.text(room_of(filter))
}

/// A page of gifts or events after a time and id.
fn page(sql: &'static str, filter: &EventFilter, (at_ms, id): (i64, i64), limit: u16) -> Query {
    let span = Query::new(sql).unsigned(filter.since_unix_ms).unsigned(filter.until_unix_ms);
    span.number(at_ms).number(id).text(room_of(filter)).number(limit.into())
}

async fn export<E: Engine>(
    engine: &E,
    filter: &EventFilter,
    after: Option<Cursor>,
    limit: u16,
) -> Result<Response, E::Failure> {
    let gifts = page(schema::EXPORT_GIFTS, filter, rows::start(after, false), limit);
    let events = page(schema::EXPORT_EVENTS, filter, rows::start(after, true), limit);
    let mut found = engine.select(&gifts, |row| rows::gift(row).map(rows::gift_record)).await?;
    found.extend(engine.select(&events, |row| rows::event_record(row)).await?);
    Ok(Response::Records(rows::page(found, limit)))
}

async fn broadcasts<E: Engine>(
    engine: &E,
    filter: &EventFilter,
    after: Option<&BroadcastKey>,
    limit: u16,
) -> Result<Response, E::Failure> {
    let sums = filtered(schema::BROADCAST_TOTALS, filter);
    let sums = engine.select(&sums, |row| {
        Ok([rows::number(row, 0)?, rows::number(row, 1)?, rows::number(row, 2)?])
    });
    let [count, peak, watched_s] = sums.await?.pop().unwrap_or_default();
    let (at_ms, room, generation) = rows::broadcast_start(after);
    let page = filtered(schema::BROADCASTS, filter).number(at_ms).text(room).number(generation);
    let page = engine.select(&page.number(limit.into()), |row| rows::broadcast(row)).await?;
    Ok(Response::Broadcasts(Box::new(Broadcasts { page, count, peak, watched_s })))
}

async fn totals<E: Engine>(engine: &E, filter: &EventFilter) -> Result<Response, E::Failure> {
    let all = engine.select(&filtered(E::TOTALS.all, filter), |row| sums::read(row)).await?;
    let (rows, count, value) =
        all.first().map_or((0, 0, 0), |&GiftTotal { rows, count, value, .. }| (rows, count, value));
    let by_gift = filtered(E::TOTALS.by_gift, filter).number(MAX_PAGE.into());
    let by_gift = engine.select(&by_gift, |row| sums::read(row)).await?;
    let unsequenced = number(engine, filtered(schema::COUNT_UNSEQUENCED, filter)).await?;
    let duplicates =
        number(engine, filtered(schema::DUPLICATES, filter).unsigned(REPEAT_WINDOW_MS)).await?;
    Ok(Response::Totals(Box::new(Totals { rows, count, value, unsequenced, duplicates, by_gift })))
}

async fn number<E: Engine>(engine: &E, query: Query) -> Result<u64, E::Failure> {
    Ok(engine.select(&query, |row| rows::number(row, 0)).await?.pop().unwrap_or(0))
}

/// Stores the batches that are not repetitions, and returns their new events: after a failover, the next home sends
/// recent messages again. Needs a transaction.
pub(crate) async fn store_events<'a, E: Engine>(
    engine: &E,
    jobs: &'a [Job],
) -> Result<Vec<&'a Event>, E::Failure> {
    let mut claims = Vec::new();
    for job in jobs {
        claims.push(async move {
            if let Some(find) = batches::find_old(job, base::clock::unix_ms())
                && !engine.select(&find, |_| Ok(())).await?.is_empty()
            {
                return Ok(None);
            }
            Ok((engine.change(vec![batches::claim(job)]).await? > 0).then_some(job))
        });
    }
    let oldest_ms = jobs.iter().flat_map(events_of).map(|event| event.at_unix_ms).min();
    let (new, erased) =
        try_join(try_join_all(claims), erasure::Recent::read(engine, oldest_ms)).await?;
    let (mut changes, mut inserted_at) = (Vec::new(), Vec::new());
    for job in new.into_iter().flatten() {
        let measured = crate::broadcasts::measured(engine, events_of(job)).await?;
        for (received, event) in events_of(job).iter().zip(measured.iter()) {
            if let Some(event) = erased.apply(event) {
                inserted_at.push((changes.len(), received));
                changes.extend(insertions(&job.from, &event));
            }
        }
    }
    let rows = engine.change_each(changes).await?;
    Ok(inserted_at.into_iter().filter(|(at, _)| rows[*at] > 0).map(|(_, event)| event).collect())
}

/// The statements that store an event; the first inserts its row.
fn insertions(from: &NodeId, event: &Event) -> Vec<Query> {
    let history = history::changes(event);
    let is_message = matches!(event.kind, EventKind::CHAT | EventKind::APP) && !history.is_empty();
    let insert =
        Query::new(if is_message { schema::INSERT_MESSAGE_EVENT } else { schema::INSERT_EVENT })
            .unsigned(event.at_unix_ms)
            .number(event.kind.0.into())
            .text(event.room.as_ref().map_or("", RoomId::as_str))
            .text(event.user.as_str())
            .client_info(&event.client_info)
            .text(event.detail.as_str())
            .text(from.as_str());
    let share = rows::broadcast_share(event).map(|(room, columns)| {
        let insert = Query::new(schema::INSERT_BROADCAST).text(room.as_str());
        columns.into_iter().fold(insert, Query::number)
    });
    [insert].into_iter().chain(history).chain(share).collect()
}

/// Changes the counters of a room. Needs a transaction that excludes other changes to them.
pub(crate) async fn change_counters<E: Engine>(
    engine: &E,
    room: &RoomId,
    change: &CounterChange,
    now_ms: i64,
) -> Result<Response, E::Failure> {
    let stored =
        engine.select(&counters::select(room, now_ms), |row| counters::counter(row)).await?;
    let room = RoomCounters::new(room, stored);
    let lookups = room.lookups(change);
    let known = lookups.iter().map(|query| engine.select(query, |row| counters::entry(row)));
    let known = try_join_all(known).await?;
    let (writes, results) = room.apply(change, known.into_iter().flatten().collect(), now_ms);
    engine.change(writes).await?;
    Ok(Response::Counters(results))
}

/// Serves a request whose response is the number of rows it changes. Needs a transaction.
pub(crate) async fn change<E: Engine>(
    engine: &E,
    request: &Request,
) -> Result<Outcome, E::Failure> {
    Ok(Ok(Response::Changed(match request {
        Request::Erase(user) => erasure::erase_portion(engine, user).await?,
        Request::ChangeCatalog(change) => engine.change(catalog::change(change)).await?,
        Request::Log(LogRequest::Save { name, expected, state }) => {
            engine.change(vec![log::save(name, expected, state)]).await?
        }
        _ => return Ok(Err(Refusal::Invalid("request is not handled by the writer".to_owned()))),
    })))
}
