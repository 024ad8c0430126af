//! `/api/v1/rooms/{app}/{name}/attendance`: who has watched a room, and for how long.

use auth::AdminScope::Read;
use axum::{
    Json,
    extract::{Path, Query, State, rejection::QueryRejection},
};
use serde::Serialize;
use utoipa::ToSchema;
use wire::events::{self as stored, EventFilter, Id};

use super::events::{self, EventQuery};
use super::{ApiResult, Routes, next_page, room_of, router};
use crate::{AdminState, problem::Problem};

pub(super) fn routes() -> Routes {
    router!("Analytics": attendance)
}

/// A page of the users who watched a room.
#[derive(Serialize, ToSchema)]
struct Attendance {
    /// Users, in the order of their IDs.
    users: Vec<Attendee>,
    /// Value of `after` for the next page; null on the last page.
    #[schema(required)]
    next: Option<String>,
}

/// The sessions of one user.
#[derive(Serialize, ToSchema)]
struct Attendee {
    /// User ID.
    user: String,
    /// Number of sessions.
    sessions: u64,
    /// Sum of their watch time, in milliseconds.
    watched_ms: u64,
    /// Start of the first session, in Unix milliseconds.
    first_unix_ms: u64,
    /// End of the last session, in Unix milliseconds.
    last_unix_ms: u64,
}

/// List the watch time of each user, from the sessions that ended in a time range.
#[utoipa::path(get, path = "/rooms/{app}/{name}/attendance", security(("bearer" = [Read])),
    params(EventQuery, super::Page, ("after" = Option<String>, Query)),
    responses((status = 200, body = Attendance)))]
async fn attendance(
    State(state): State<AdminState>,
    Path((app, name)): Path<(String, String)>,
    query: Result<Query<EventQuery>, QueryRejection>,
) -> ApiResult<Json<Attendance>> {
    let query = events::event_query(query)?;
    let filter = EventFilter { room: Some(room_of(&app, &name)?), ..events::span(&query)? };
    let limit = events::limit(&query)?;
    let after = Id::new(query.after.unwrap_or_default()).map_err(|_| {
        Problem::bad_request(
            "invalid pagination cursor; pass the `next` value of the previous page",
        )
    })?;
    let users = state.events.attendance(filter, after, limit).await;
    let users = users.map_err(|refusal| events::problem(&refusal))?;
    let next = next_page(&users, limit, |last| last.user.clone());
    let users = users.into_iter().map(|found| {
        let stored::Attendance { user, sessions, watched_ms, first_unix_ms, last_unix_ms } = found;
        Attendee { user, sessions, watched_ms, first_unix_ms, last_unix_ms }
    });
    Ok(Json(Attendance { users: users.collect(), next }))
}
