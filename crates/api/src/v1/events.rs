//! `/api/v1/events`: what was kept, and what the gifts add up to.
//!
//! In: requests that the guard let through. Out: pages of records in the form of the export, sums. The
//! node that keeps the store answers, whichever node is asked.

use axum::{
    Json, Router,
    extract::{Path, Query, State, rejection::QueryRejection},
    routing::get,
};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use wire::events::{Cursor, EventFilter, Id, MAX_PAGE, Record, Refusal, Totals};

use super::{ApiResult, room_id};
use crate::{AdminState, problem::Problem};
use config::timestamp::{self, now_ms};

/// The routes, unguarded.
pub(super) fn routes() -> Router<AdminState> {
    Router::new()
        .route("/api/v1/events", get(page))
        .route("/api/v1/events/totals", get(totals))
        .route("/api/v1/reports", get(reports))
        .route("/api/v1/orders/{id}", get(order))
}

/// `?since=…&until=…&room=…&after=…&limit=…`
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct EventQuery {
    since: Option<String>,
    until: Option<String>,
    room: Option<String>,
    pub(super) after: Option<String>,
    limit: Option<u16>,
}

/// A page of records.
#[derive(Debug, Serialize, Deserialize)]
pub struct Page {
    /// The records, each in the form of a line of the export.
    pub events: Vec<Value>,
    /// The next value of `after`, if there may be more.
    pub next: Option<String>,
}

/// Sums of the gifts of a span.
#[derive(Debug, Serialize, Deserialize)]
pub struct Sums {
    /// Rows in the ledger.
    pub rows: u64,
    /// Gifts in them.
    pub count: u64,
    /// Price paid for them.
    pub value: u64,
    /// Rows without a place in their room's order.
    pub unsequenced: u64,
    /// Rows that repeat another: 0, or the ledger is broken.
    pub duplicates: u64,
    /// By gift, the most valuable first.
    pub by_gift: Vec<Sum>,
}

/// Sums of one kind of gift.
#[derive(Debug, Serialize, Deserialize)]
pub struct Sum {
    /// The gift.
    pub gift: String,
    /// Rows in the ledger.
    pub rows: u64,
    /// Gifts in them.
    pub count: u64,
    /// Price paid for them.
    pub value: u64,
}

async fn page(
    State(state): State<AdminState>,
    query: Result<Query<EventQuery>, QueryRejection>,
) -> ApiResult<Json<Page>> {
    let query = event_query(query)?;
    let limit = limit(&query)?;
    let after = query.after.as_deref().map(cursor).transpose()?;
    page_view(state.events.export(&span(&query)?, after, limit).await, limit)
}

async fn reports(
    State(state): State<AdminState>,
    query: Result<Query<EventQuery>, QueryRejection>,
) -> ApiResult<Json<Page>> {
    let query = event_query(query)?;
    let (limit, after) = (limit(&query)?, query.after.as_deref().map(cursor).transpose()?);
    page_view(state.events.reports(span(&query)?, after, limit).await, limit)
}

fn page_view(found: Result<Vec<Record>, Refusal>, limit: u16) -> ApiResult<Json<Page>> {
    let found = found.map_err(|refusal| problem(&refusal))?;
    let next = found.last().filter(|_| found.len() == usize::from(limit));
    let next = next.map(|record| cursor_text(record.cursor));
    let events = found.iter().map(::events::export::object).collect();
    Ok(Json(Page { events, next }))
}

async fn totals(
    State(state): State<AdminState>,
    query: Result<Query<EventQuery>, QueryRejection>,
) -> ApiResult<Json<Sums>> {
    let found = state.events.totals(&span(&event_query(query)?)?).await;
    let Totals { rows, count, value, unsequenced, duplicates, by_gift } =
        found.map_err(|refusal| problem(&refusal))?;
    let by_gift = by_gift.into_iter().map(|sum| Sum {
        gift: sum.gift.into(),
        rows: sum.rows,
        count: sum.count,
        value: sum.value,
    });
    Ok(Json(Sums { rows, count, value, unsequenced, duplicates, by_gift: by_gift.collect() }))
}

async fn order(State(state): State<AdminState>, Path(id): Path<String>) -> ApiResult<Json<Value>> {
    let unknown = || Problem::not_found("no gift has used this order").with_code("unknown_order");
    let found = state.events.order(Id::new(id).map_err(|_| unknown())?).await;
    let record = found.map_err(|refusal| problem(&refusal))?.ok_or_else(unknown)?;
    Ok(Json(::events::export::object(&record)))
}

pub(super) fn event_query<T>(query: Result<Query<T>, QueryRejection>) -> ApiResult<T> {
    query.map(|Query(query)| query).map_err(|error| Problem::bad_request(error.body_text()))
}

pub(super) fn limit(query: &EventQuery) -> ApiResult<u16> {
    page_limit(query.limit)
}

pub(super) fn page_limit(limit: Option<u16>) -> ApiResult<u16> {
    let limit = limit.unwrap_or(MAX_PAGE);
    match limit {
        1..=MAX_PAGE => Ok(limit),
        _ => Err(Problem::bad_request(format!("limit must be from 1 to {MAX_PAGE}"))),
    }
}

pub(super) fn span(query: &EventQuery) -> ApiResult<EventFilter> {
    let time = |name: &str, text: &Option<String>, default: u64| match text {
        Some(text) => timestamp::parse(text, now_ms())
            .map_err(|why| Problem::bad_request(format!("{name} {text:?}: {why}"))),
        None => Ok(default),
    };
    Ok(EventFilter {
        since_unix_ms: time("since", &query.since, 0)?,
        until_unix_ms: time("until", &query.until, i64::MAX as u64)?,
        room: query.room.as_deref().map(room_id).transpose()?,
    })
}

fn cursor_text(cursor: Cursor) -> String {
    let kind = if cursor.is_event { 'e' } else { 'g' };
    format!("{}{kind}{}", cursor.at_unix_ms, cursor.id)
}

fn cursor(text: &str) -> ApiResult<Cursor> {
    let read = || {
        let at = text.find(['e', 'g'])?;
        let (time, id) = (text.get(..at)?, text.get(at + 1..)?);
        let is_event = text.as_bytes().get(at) == Some(&b'e');
        Some(Cursor { at_unix_ms: time.parse().ok()?, is_event, id: id.parse().ok()? })
    };
    read().ok_or_else(|| Problem::bad_request("after must be the next of an earlier page"))
}

pub(super) fn problem(refusal: &Refusal) -> Problem {
    match refusal {
        Refusal::Invalid(what) => Problem::bad_request(what.as_str()),
        other => Problem::unavailable(other.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cursors_survive_their_text() {
        for is_event in [false, true] {
            let place = Cursor { at_unix_ms: 1_795_350_000_123, is_event, id: 77 };
            assert_eq!(cursor(&cursor_text(place)).ok(), Some(place));
        }
        for foul in ["", "e", "12", "1x2", "e5", "5e", "-1e2", "5ee2", "5e2g"] {
            assert!(cursor(foul).is_err(), "{foul}");
        }
    }
}
