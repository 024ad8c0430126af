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
    let offers = app.rooms.route(room, region.as_ref());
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

/// Sends a viewer that starts here to a better edge, if redirects are on and there is one.
pub(crate) fn redirect(app: &App, caller: &Caller<'_>, path: &str, room: &RoomId) -> Option<Reply> {
    let query = Query::new(caller.query);
    if !app.config.settings.route.redirect || query.get(VIA).is_some() {
        return None;
    }
    let offers = app.rooms.route(room, None);
    let own = app.config.node.as_deref();
    if offers.iter().any(|offer| Some(offer.node.as_str()) == own) {
        return None;
    }
    let url = offers.first()?.url.as_deref()?;
    redirect_to(StatusCode::FOUND, url, path, caller.query, own.unwrap_or("edge"))
}

/// The edges that have redirected the request with this query.
pub(crate) fn visited(query: Option<&str>) -> impl Iterator<Item = &str> {
    Query::new(query).pairs().filter_map(|(name, edge)| edge.filter(|_| name == VIA))
}

/// A redirect by the edge `own` to the same path and query below `url`.
pub(crate) fn redirect_to(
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
