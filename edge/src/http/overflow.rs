//! Viewers that this edge cannot serve, because it is overloaded or their room is starved.
//!
//! In: the cause. Out: 503 with the reason, which [`elsewhere`] turns into a redirect if a healthy edge is known.

use std::pin::Pin;
use std::time::Duration;

use http::StatusCode;
use overload::{Overloaded, Resource, Ticket, Work};
use wire::{FeedId, RoomId};

use super::reply::{self, Reply};
use super::{App, Caller, route};
use crate::metrics::Refusal;
use crate::room::Room;

/// Least and greatest `Retry-After`: viewers that were refused together must not return together.
const RETRY_AFTER_S: (u64, u64) = (3, 8);
/// Refusals for CPU that wait [`QUICK_PAUSE_MS`] at one time; further ones wait [`PAUSE_MS`].
pub(crate) const MAX_QUICK_REFUSALS: usize = 4;
/// Pause before a refusal for CPU while few viewers are refused.
const QUICK_PAUSE_MS: u64 = 1_000;
/// The same while many are; players wait 10 s for a playlist.
const PAUSE_MS: std::ops::Range<u64> = 6_000..9_000;
/// Interval at which a waiting request checks whether its room is starved.
const CHECK_EVERY: Duration = Duration::from_millis(250);
/// Redirects after which a viewer is refused: edges learn of each other's state with a delay.
const MAX_REDIRECTS: usize = 2;

/// Marks a reply as one of this module.
#[derive(Debug, Clone, Copy)]
enum Cause {
    Overloaded(Overloaded),
    Starved,
}

/// Admits a new viewer of `feed`. `viewer` is the same for all its retries.
///
/// # Errors
/// The refusal.
pub(crate) async fn admit(app: &App, feed: &FeedId, viewer: u64) -> Result<Ticket, Reply> {
    if let Some(room) = app.rooms.view_open(feed).filter(|room| room.feed().is_starved()) {
        return Err(starved(app, &room, viewer));
    }
    app.admission.admit(Work::Viewer).await.map_err(|why| overloaded(app, why))
}

/// Runs `request` unless `room` is starved, or becomes so first.
///
/// # Errors
/// The refusal.
pub(crate) async fn unless_starved<T>(
    app: &App,
    room: &Room,
    viewer: u64,
    mut request: Pin<&mut impl Future<Output = T>>,
) -> Result<T, Reply> {
    while !room.feed().is_starved() {
        if let Ok(done) = tokio::time::timeout(CHECK_EVERY, &mut request).await {
            return Ok(done);
        }
    }
    Err(starved(app, room, viewer))
}

pub(crate) fn overloaded(app: &App, why: Overloaded) -> Reply {
    app.refuse(Refusal::Overloaded);
    refusal(Cause::Overloaded(why), &format!("{why}; use another edge or try again later"))
}

fn starved(app: &App, room: &Room, viewer: u64) -> Reply {
    app.refuse(Refusal::Starved);
    room.feed().note_refused(viewer);
    let detail = format!(
        "the link to this edge has no capacity for {}; use another edge or try again later",
        room.id()
    );
    refusal(Cause::Starved, &detail)
}

fn refusal(cause: Cause, detail: &str) -> Reply {
    let retry_after = Duration::from_secs(rand::random_range(RETRY_AFTER_S.0..=RETRY_AFTER_S.1));
    let mut reply = reply::unavailable(retry_after, detail);
    reply.extensions_mut().insert(cause);
    reply
}

/// A redirect to a healthy edge in place of a refusal of this module; any other `reply` as it is.
pub(crate) async fn elsewhere(
    app: &App,
    caller: &Caller<'_>,
    path: &str,
    room: &RoomId,
    reply: Reply,
) -> Reply {
    let Some(&cause) = reply.extensions().get::<Cause>() else { return reply };
    if let Cause::Overloaded(Overloaded(Resource::Files)) = cause {
        caller.conn.dismiss();
    }
    match redirect(app, caller, path, room) {
        Some(redirect) => redirect,
        None => unserved(app, room, reply).await,
    }
}

/// Reports and slows down a viewer that `reply` leaves without any edge; any other `reply` is returned at once.
pub(crate) async fn unserved(app: &App, room: &RoomId, reply: Reply) -> Reply {
    if let Some(&Cause::Overloaded(why)) = reply.extensions().get() {
        app.admission.report_unserved(room, why);
        if why.0 == Resource::Cpu {
            // Many players ignore `Retry-After`, and a new connection costs as much as several parts.
            let turn = app.quick_refusals.try_acquire();
            let pause_ms = if turn.is_ok() { QUICK_PAUSE_MS } else { rand::random_range(PAUSE_MS) };
            app.drain
                .run_until_cancelled(tokio::time::sleep(Duration::from_millis(pause_ms)))
                .await;
        }
    }
    reply
}

fn redirect(app: &App, caller: &Caller<'_>, path: &str, room: &RoomId) -> Option<Reply> {
    let (own, router) = (app.node.as_deref()?, app.router.as_ref()?);
    let visited: Vec<_> = route::visited(caller.query).chain([own]).collect();
    if visited.len() > MAX_REDIRECTS {
        return None;
    }
    let offers = app.rooms.route(room, None).into_iter();
    let mut others = offers.filter(|offer| !visited.contains(&offer.node.as_str()));
    let url = others.find_map(|offer| offer.url.filter(|_| router.has_capacity(&offer.node)))?;
    route::redirect_to(StatusCode::TEMPORARY_REDIRECT, &url, path, caller.query, own)
}
