//! Refusals of viewers in terms of HTTP: a problem document, or a redirect if another edge has capacity.

use std::time::Duration;

use base::RoomId;
use http::StatusCode;
use overload::{Overloaded, Resource};

use super::reply::{self, NO_STORE, Reply};
use super::{App, Caller, route};
use crate::session::ViewError;

/// Range of `Retry-After` under overload: viewers that were refused together must not return together.
const RETRY_AFTER_S: std::ops::RangeInclusive<u64> = 3..=8;

/// Refuses a viewer of `room`, or redirects it.
pub(crate) async fn refuse(
    app: &App,
    caller: &Caller<'_>,
    path: &str,
    room: &RoomId,
    error: &ViewError,
) -> Reply {
    if matches!(error, ViewError::Overloaded(Overloaded(Resource::Files))) {
        caller.conn.dismiss();
    }
    let spare = || route::to_spare_edge(app, caller, path, room);
    let redirect = match error {
        ViewError::Overloaded(_) | ViewError::Starved(_) => spare(),
        ViewError::NoBandwidth => {
            spare().or_else(|| route::to_crowded_edge(app, caller, path, room))
        }
        _ => None,
    };
    if let Some(redirect) = redirect {
        error.count(&app.metrics);
        return redirect;
    }
    app.sessions.refuse(error).await;
    response(error)
}

pub(super) fn response(error: &ViewError) -> Reply {
    let detail = error.to_string();
    match (error, StatusCode::from_u16(error.status()).expect("a status of HTTP")) {
        (ViewError::Unauthorized(why), _) => reply::unauthorized(&why.to_string()),
        (ViewError::RateLimited(over), _) => reply::too_many(&detail, over.retry_s),
        (ViewError::Unavailable { retry_after, .. }, _) => {
            reply::unavailable(*retry_after, &detail)
        }
        (_, StatusCode::SERVICE_UNAVAILABLE) => {
            reply::unavailable(Duration::from_secs(rand::random_range(RETRY_AFTER_S)), &detail)
        }
        (_, StatusCode::NOT_FOUND) => reply::not_found(&detail),
        (_, status) => reply::problem(status, NO_STORE, &detail),
    }
}
