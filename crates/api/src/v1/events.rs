//! `/api/v1/events`: what was kept, and what the gifts add up to.
//!
//! In: requests that the guard let through. Out: pages of records in the form of the export, sums. The
//! node that keeps the store answers, whichever node is asked.

use auth::AdminScope::Read;
use axum::{
    Json,
    extract::{Path, Query, State, rejection::QueryRejection},
};
use base::clock;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use utoipa::{IntoParams, ToSchema};
use wire::events::{Cursor, EventFilter, Id, MAX_PAGE, Record, Refusal, Totals};

use super::{ApiResult, Routes, room_id, router};
use crate::{
    AdminState,
    problem::Problem,
    view::{format, schemas},
};
use config::timestamp;

pub(super) fn routes() -> Routes {
    router!("Events": page, reports, totals, order)
}

/// Filter and pagination of stored records. A route declares the ignored parameters itself if it uses them.
#[derive(Debug, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(super) struct EventQuery {
    /// Start of the time range: RFC 3339, a date, a duration ago such as `24h`, or Unix milliseconds.
    #[param(value_type = Option<format::Time>)]
    since: Option<String>,
    /// End of the time range, in the same formats as `since`.
    #[param(value_type = Option<format::Time>)]
    until: Option<String>,
    #[param(ignore)]
    room: Option<String>,
    #[param(ignore)]
    pub(super) after: Option<String>,
    #[param(ignore)]
    limit: Option<u16>,
}

/// A page of gifts and events.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = Events)]
struct Page {
    /// Records in the export format, oldest first.
    #[schema(value_type = Vec<schemas::Event>)]
    events: Vec<Value>,
    /// Value of `after` for the next page; null on the last page.
    #[schema(required)]
    next: Option<String>,
}

/// Gift totals of a time range.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[schema(as = Totals)]
pub struct Sums {
    /// Number of ledger rows.
    pub rows: u64,
    /// Number of gifts in those rows.
    pub count: u64,
    /// Total price paid.
    pub value: u64,
    /// Rows that have no position in their room's message order yet.
    pub unsequenced: u64,
    /// Duplicate rows; any value but 0 indicates a damaged ledger.
    pub duplicates: u64,
    /// Totals by gift, the most valuable first.
    pub by_gift: Vec<Sum>,
}

/// Totals of one kind of gift.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[schema(as = GiftTotal)]
pub struct Sum {
    /// Gift name.
    pub gift: String,
    /// Number of ledger rows.
    pub rows: u64,
    /// Number of gifts in those rows.
    pub count: u64,
    /// Total price paid.
    pub value: u64,
}

/// List gifts and events in chronological order.
#[utoipa::path(get, path = "/events", security(("bearer" = [Read])),
    params(EventQuery, ("room" = Option<format::RoomName>, Query), super::Page,
    ("after" = Option<format::EventCursor>, Query)), responses((status = 200, body = Page)))]
async fn page(
    State(state): State<AdminState>,
    query: Result<Query<EventQuery>, QueryRejection>,
) -> ApiResult<Json<Page>> {
    let query = event_query(query)?;
    let limit = limit(&query)?;
    let after = query.after.as_deref().map(cursor).transpose()?;
    page_view(state.events.export(&span(&query)?, after, limit).await, limit)
}

/// List viewers' reports of rooms and messages, oldest first.
#[utoipa::path(get, path = "/reports", security(("bearer" = [Read])),
    params(EventQuery, ("room" = Option<format::RoomName>, Query), super::Page,
    ("after" = Option<format::EventCursor>, Query)), responses((status = 200, body = Page)))]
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

/// Get gift totals.
#[utoipa::path(get, path = "/events/totals", security(("bearer" = [Read])),
    params(EventQuery, ("room" = Option<format::RoomName>, Query)), responses((status = 200, body = Sums)))]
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

/// Get the gift that redeemed a shop order.
#[utoipa::path(get, path = "/orders/{id}", security(("bearer" = [Read])), params(("id" = format::Id, Path)),
    responses((status = 200, body = schemas::Event)))]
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
        Some(text) => timestamp::parse(text, clock::unix_ms())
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
    read().ok_or_else(|| {
        Problem::bad_request(
            "invalid pagination cursor; pass the `next` value of the previous page",
        )
    })
}

pub(super) fn problem(refusal: &Refusal) -> Problem {
    match refusal {
        Refusal::Forbidden(why) => Problem::role_forbidden(why.as_str()),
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
