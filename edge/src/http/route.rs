//! `/route/{app}/{name}?region=…`: the edges a viewer should use, and the optional redirect there.
//!
//! In: a room's name and, maybe, the viewer's region. Out: JSON with the best edges first, or, where
//! `route.redirect` is on, 302 for a viewer that starts at an edge that is not among them. An edge asked for a room
//! that placement keeps elsewhere serves it anyway, so neither is required.
//!
//! Answers about a room that does not exist look like all others: a request activates nothing and reveals nothing
//! about the room.

use std::time::Duration;

use auth::limits::Operation;
use http::header::LOCATION;
use http::{HeaderValue, StatusCode};
use serde::Serialize;
use wire::{Region, RoomId};

use super::body::Body;
use super::reply::{self, NO_STORE, Reply};
use super::{App, Caller};
use crate::metrics::Refusal;
use crate::query::Query;
use crate::room::Offer;

/// Marks a redirected viewer, which is not redirected again: two edges may know different loads.
const VIA: &str = "via";
/// Redirects after which a viewer is served or refused: edges learn of each other's state with a delay.
const MAX_REDIRECTS: usize = 2;
const JSON: HeaderValue = HeaderValue::from_static("application/json");

#[derive(Serialize)]
struct Answer<'a> {
    room: &'a str,
    edges: Vec<Place<'a>>,
}

#[derive(Serialize)]
struct Place<'a> {
    id: &'a str,
    region: &'a str,
    url: &'a str,
    hls: String,
    flv: String,
}

/// Answers `/route/{app}/{name}`.
pub(crate) fn answer(app: &App, caller: &Caller<'_>, room: &RoomId) -> Reply {
    let account = app.config.limits.any_address(caller.peer.ip());
    if let Some(reply) = app.charge(Operation::RouteLookup, &[account]) {
        return reply;
    }
    let region = match Query::new(caller.query).get("region").filter(|text| !text.is_empty()) {
        None => None,
        Some(text) => match Region::new(text) {
            Ok(region) => Some(region),
            Err(error) => {
                app.refuse(Refusal::BadRequest);
                return reply::bad_request(&format!("region {text:?}: {error}"));
            }
        },
    };
    let here =
        app.proxies.base_url(caller.conn.peer().ip(), caller.headers, app.config.tls.is_some());
    let offers = app.rooms.route(room, region.as_ref().or(region_of(app, caller)));
    let place = |offer: &Offer| {
        let url = offer.url.as_deref().unwrap_or(&here).trim_end_matches('/').to_owned();
        (offer.node.to_string(), offer.region.to_string(), url)
    };
    let places: Vec<_> = offers.iter().map(place).collect();
    let edges = places.iter().map(|(id, region, url)| Place {
        id,
        region,
        url,
        hls: format!("{url}/{room}.m3u8"),
        flv: format!("{url}/{room}.flv"),
    });
    let answer = Answer { room: room.as_str(), edges: edges.collect() };
    if answer.edges.is_empty() {
        app.refuse(Refusal::Unavailable);
        let detail = "no edge is currently known to accept viewers; try again, or use this edge";
        return reply::unavailable(Duration::from_secs(1), detail);
    }
    let text = serde_json::to_string(&answer).unwrap_or_else(|_| "{}".into());
    reply::ok(JSON, NO_STORE, Body::full(text))
}

/// The region of a viewer by `route.locations`.
pub(crate) fn region_of<'a>(app: &'a App, caller: &Caller<'_>) -> Option<&'a Region> {
    let route = Some(&app.config.settings.route).filter(|route| !route.locations.is_empty())?;
    let location = app.config.audience.as_ref()?.locate(caller.peer.ip())?;
    route.region_of(location.country.as_str(), location.province.as_str())
}

/// Sends a viewer that starts here to another edge: if this one is crowded, or if redirects are on and there is a
/// better one.
pub(crate) fn redirect(app: &App, caller: &Caller<'_>, path: &str, room: &RoomId) -> Option<Reply> {
    if app.sessions.is_crowded() {
        return to_spare_edge(app, caller, path, room);
    }
    let query = Query::new(caller.query);
    if !app.config.settings.route.redirect || query.get(VIA).is_some() {
        return None;
    }
    let (region, own) = (region_of(app, caller), app.config.node.as_deref());
    let offers = app.rooms.route(room, region);
    let best = offers.first()?;
    // With few edges all are offered, also distant ones.
    let is_near = |offer: &&Offer| region.is_none() || offer.region == best.region;
    if offers.iter().filter(is_near).any(|offer| Some(offer.node.as_str()) == own) {
        return None;
    }
    redirect_to(StatusCode::FOUND, best.url.as_deref()?, path, caller.query, own.unwrap_or("edge"))
}

/// The base URL of the best other edge that has capacity, and that has not sent this viewer here.
pub(crate) fn spare_edge(app: &App, caller: &Caller<'_>, room: &RoomId) -> Option<String> {
    let (own, router) = (app.config.node.as_deref()?, app.config.router.as_ref()?);
    let visited: Vec<_> = visited(caller.query).chain([own]).collect();
    if visited.len() > MAX_REDIRECTS {
        return None;
    }
    let offers = app.rooms.route(room, region_of(app, caller)).into_iter();
    let mut others = offers.filter(|offer| !visited.contains(&offer.node.as_str()));
    others.find_map(|offer| offer.url.filter(|_| router.has_capacity(&offer.node)))
}

/// A redirect to [`spare_edge`].
pub(crate) fn to_spare_edge(
    app: &App,
    caller: &Caller<'_>,
    path: &str,
    room: &RoomId,
) -> Option<Reply> {
    let (url, own) = (spare_edge(app, caller, room)?, app.config.node.as_deref()?);
    redirect_to(StatusCode::TEMPORARY_REDIRECT, &url, path, caller.query, own)
}

/// The edges that have redirected the request with this query.
/// A redirect to any other edge, also back to the one that has sent this viewer. A crowded edge still admits viewers,
/// and it has sent them here for a moment after this one was crowded too.
pub(crate) fn to_crowded_edge(
    app: &App,
    caller: &Caller<'_>,
    path: &str,
    room: &RoomId,
) -> Option<Reply> {
    let own = app.config.node.as_deref()?;
    if visited(caller.query).count() >= MAX_REDIRECTS {
        return None;
    }
    let sender = visited(caller.query).find_map(|id| app.rooms.offer(room, &id.parse().ok()?));
    let offers = sender.into_iter().chain(app.rooms.route(room, region_of(app, caller)));
    let url = offers.filter(|offer| offer.node.as_str() != own).find_map(|offer| offer.url)?;
    redirect_to(StatusCode::TEMPORARY_REDIRECT, &url, path, caller.query, own)
}

fn visited(query: Option<&str>) -> impl Iterator<Item = &str> {
    Query::new(query).pairs().filter_map(|(name, edge)| edge.filter(|_| name == VIA))
}

/// A redirect by the edge `own` to the same path and query below `url`.
fn redirect_to(
    status: StatusCode,
    url: &str,
    path: &str,
    query: Option<&str>,
    own: &str,
) -> Option<Reply> {
    let rest = query.map_or(String::new(), |query| format!("{query}&"));
    let location = format!("{}{path}?{rest}{VIA}={own}", url.trim_end_matches('/'));
    let location = HeaderValue::from_str(&location).ok()?;
    let mut reply = reply::reply(status, JSON, Body::empty());
    reply.headers_mut().insert(LOCATION, location);
    reply.headers_mut().insert(http::header::CACHE_CONTROL, NO_STORE);
    Some(reply)
}
