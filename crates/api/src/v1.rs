//! `/api/v1`: rooms; their viewers in [`watching`]; what an app hands out for one in [`opening`], publish keys in
//! [`keys`], pushes in [`pushes`], tokens in [`tokens`] and [`revocations`]; the cluster in [`cluster`], gifts and
//! events in [`events`], messages of applications in [`messages`], moderation in [`talk`].
//!
//! In: requests that the guard let through. Out: JSON of [`view`], or problem documents. Every answer comes from
//! the control plane under [`CONTROL_TIMEOUT`], with what the home of a room knows added, asked of it over the
//! cluster where it is another node.

mod analytics;
mod attendance;
mod caller;
mod cluster;
mod condition;
mod counters;
mod cover;
mod encoders;
mod events;
mod keys;
mod messages;
mod obs;
mod opening;
mod playout;
pub(crate) mod pushes;
mod recordings;
mod records;
mod revocations;
mod sanctions;
mod source;
mod talk;
mod targets;
mod tasks;
mod tokens;
mod transcoding;
mod visibility;
mod watching;

use std::{future::Future, net::SocketAddr};

use auth::AdminScope::{Cluster, Read};
use axum::{
    Json,
    body::Bytes,
    extract::{Path, Query, State},
};
use base::clock;
use http::{HeaderMap, HeaderName, HeaderValue, StatusCode, header};
use serde::{Deserialize, de::DeserializeOwned};
use serde_json::Value;
use utoipa::IntoParams;
use wire::{
    RoomId,
    control::{Grant, NodeState, Refusal, Roles},
    node_api::{RoomReport, RoomState, Warning},
};

use super::{
    AdminState, CONTROL_TIMEOUT,
    problem::Problem,
    view::{
        self,
        format::{self, MAX_EXACT},
    },
};
use config::types::host_port;

/// The RTMP port of a node that says no other (RTMP 1.0, section 1).
const RTMP_PORT: u16 = 1935;
/// Items on a page, unless the caller asks for fewer.
const PAGE: u16 = 100;

pub use self::events::Sums as EventSums;

pub(crate) type ApiResult<T> = Result<T, Problem>;
pub(crate) type Routes = utoipa_axum::router::OpenApiRouter<AdminState>;

/// The one type under which axum sees all handlers. With a type for each, the compiler proves `Send` for each
/// handler's future in every generic function of axum, which takes a third of this crate's build.
pub(crate) type ErasedHandler =
    fn(
        State<AdminState>,
        axum::extract::Request,
    ) -> futures_util::future::BoxFuture<'static, axum::response::Response>;

/// A router of annotated handlers, with the tag of their operations.
macro_rules! router {
    ($tag:literal: $($handler:ident),+) => {
        $crate::v1::tagged($tag, $crate::v1::Routes::default()$(.routes({
            let $handler: $crate::v1::ErasedHandler =
                |state, request| axum::handler::Handler::call($handler, request, state.0);
            utoipa_axum::routes!($handler)
        }))+)
    };
}
pub(crate) use router;

pub(crate) fn tagged(tag: &str, mut routes: Routes) -> Routes {
    for item in routes.get_openapi_mut().paths.paths.values_mut() {
        let methods =
            [&mut item.get, &mut item.put, &mut item.post, &mut item.patch, &mut item.delete];
        for operation in methods.into_iter().flatten() {
            operation.tags = Some(vec![tag.to_owned()]);
        }
    }
    routes
}

/// The routes, unguarded and relative to `/api/v1`.
pub(crate) fn routes() -> Routes {
    router!("Rooms": rooms, room, place)
        .merge(analytics::routes())
        .merge(attendance::routes())
        .merge(caller::routes())
        .merge(cluster::routes())
        .merge(counters::routes())
        .merge(cover::routes())
        .merge(encoders::routes())
        .merge(events::routes())
        .merge(keys::routes())
        .merge(messages::routes())
        .merge(opening::routes())
        .merge(playout::routes())
        .merge(pushes::routes())
        .merge(recordings::routes())
        .merge(records::routes())
        .merge(revocations::routes())
        .merge(sanctions::routes())
        .merge(source::routes())
        .merge(talk::routes())
        .merge(targets::routes())
        .merge(tokens::routes())
        .merge(transcoding::routes())
        .merge(visibility::routes())
        .merge(watching::routes())
}

/// Pagination. A route declares `after` itself, because cursors differ, and `room` only if it filters by it.
#[derive(Debug, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
struct Page {
    #[param(ignore)]
    after: Option<String>,
    /// Maximum number of items.
    #[param(value_type = Option<format::Limit>)]
    limit: Option<u16>,
    #[param(ignore)]
    room: Option<String>,
}

/// List active rooms.
#[utoipa::path(get, path = "/rooms", security(("bearer" = [Read])),
    params(Page, ("after" = Option<format::RoomName>, Query)), responses((status = 200, body = view::Rooms)))]
async fn rooms(
    State(state): State<AdminState>,
    query: Result<Query<Page>, axum::extract::rejection::QueryRejection>,
) -> ApiResult<Json<view::Rooms>> {
    let page = page(query)?;
    let after = page.after.as_deref().map(room_id).transpose()?;
    let limit = limit(&page)?;
    let grants = control(state.client.rooms(after.as_ref(), limit)).await?;
    let next = next_page(&grants, limit, |grant| grant.room.to_string());
    let facts = state.node_api.rooms(&grants).await;
    let rooms = grants.iter().zip(facts).map(|(grant, facts)| room_view(grant, facts)).collect();
    Ok(Json(view::Rooms { rooms, next }))
}

/// Get an active room: its placement, publisher, stream and health.
#[utoipa::path(get, path = "/rooms/{app}/{name}", security(("bearer" = [Read])),
    responses((status = 200, body = view::Room, headers(("ETag" = String)))))]
async fn room(
    State(state): State<AdminState>,
    Path((app, name)): Path<(String, String)>,
) -> ApiResult<([(HeaderName, HeaderValue); 1], Json<view::Room>)> {
    let room = room_of(&app, &name)?;
    let location = control(state.client.locate(&room)).await?;
    match location.placement {
        Some(grant) => {
            let facts = state.node_api.rooms(std::slice::from_ref(&grant)).await.pop().flatten();
            let tag = (header::ETAG, condition::of_epoch(grant.epoch));
            Ok(([tag], Json(room_view(&grant, facts))))
        }
        None => Err(not_active(&room)),
    }
}

/// Move a room to another origin without interrupting its viewers.
#[utoipa::path(post, path = "/rooms/{app}/{name}/place", security(("bearer" = [Cluster])),
    params(("If-Match", Header), ("Idempotency-Key", Header)), request_body = Option<view::NewHome>,
    responses((status = 200, body = view::Placed)))]
async fn place(
    State(state): State<AdminState>,
    Path((app, name)): Path<(String, String)>,
    headers: HeaderMap,
    body: Bytes,
) -> ApiResult<Json<view::Placed>> {
    let room = room_of(&app, &name)?;
    let new: view::NewHome = optional_json(&headers, &body)?;
    let to = new.to.as_deref().map(cluster::node_id).transpose()?;
    let grant = if headers.contains_key(header::IF_MATCH) {
        let now = control(state.client.locate(&room)).await?.placement;
        let epoch = now.ok_or_else(|| not_active(&room))?.epoch;
        condition::holds(&headers, &condition::of_epoch(epoch))?;
        control(state.client.move_from(&room, to.as_ref(), epoch)).await?
    } else {
        control(state.client.place(&room, to.as_ref())).await?
    };
    tracing::info!(%room, home = %grant.home, epoch = %grant.epoch, "room placed by the operator");
    let (room, home) = (grant.room.to_string(), grant.home.to_string());
    Ok(Json(view::Placed { room, home, epoch: grant.epoch.0 }))
}

/// Waits for the control plane, and turns its refusals into problems.
pub(crate) async fn control<T>(
    question: impl Future<Output = Result<T, ::cluster::Error>>,
) -> ApiResult<T> {
    let limit = CONTROL_TIMEOUT.max(::cluster::request_timeout());
    match tokio::time::timeout(limit, question).await {
        Ok(Ok(answer)) => Ok(answer),
        Ok(Err(error)) => Err(refusal(&error)),
        Err(_) => {
            let s = limit.as_secs();
            Err(Problem::unavailable(format!(
                "the control plane did not respond within {s} s; a change may still take effect"
            )))
        }
    }
}

/// Refuses a feature that waits for the upgrade.
fn require_finished(facts: &::cluster::facts::Facts) -> ApiResult<()> {
    require_release(facts, base::Release::V0_2)
}

/// Refuses to store what only 0.3.0 and later can read, while the cluster can be rolled back.
async fn require_v0_3(state: &AdminState) -> ApiResult<()> {
    require_release(&*control(state.client.refresh_facts()).await?, base::Release::V0_3)
}

fn require_release(facts: &::cluster::facts::Facts, release: base::Release) -> ApiResult<()> {
    if facts.is_upgraded_to(release) {
        return Ok(());
    }
    let why = "this is unavailable until the upgrade is finished, because the previous release \
               would ignore it; upgrade all nodes, then run: tidewater cluster upgrade finish";
    Err(Problem::new(StatusCode::CONFLICT, why).with_code("upgrade_not_finished"))
}

fn not_active(room: &RoomId) -> Problem {
    Problem::not_found(format!("room {room} is not active: it has no publisher"))
        .with_code("room_not_active")
}

fn refusal(error: &::cluster::Error) -> Problem {
    let (status, code) = match error {
        ::cluster::Error::Refused(refusal) => match refusal {
            Refusal::UnknownRoom(_) => (StatusCode::NOT_FOUND, "room_not_active"),
            Refusal::UnknownKey(_) => (StatusCode::NOT_FOUND, "unknown_key"),
            Refusal::UnknownNode(_) => (StatusCode::NOT_FOUND, "unknown_node"),
            Refusal::StaleEpoch { .. } => return condition::changed(),
            Refusal::Invalid(_) => (StatusCode::UNPROCESSABLE_ENTITY, "invalid"),
            Refusal::Conflict(_) => (StatusCode::CONFLICT, "conflict"),
            Refusal::Forbidden(why) => return Problem::role_forbidden(why),
            Refusal::Removed(_) => (StatusCode::CONFLICT, "node_removed"),
            refusal if refusal.is_retryable() => return Problem::unavailable(error.to_string()),
            _ => (StatusCode::INTERNAL_SERVER_ERROR, "internal"),
        },
        error if error.is_retryable() => return Problem::unavailable(error.to_string()),
        _ => (StatusCode::INTERNAL_SERVER_ERROR, "internal"),
    };
    Problem::new(status, error.to_string()).with_code(code)
}

fn room_view(grant: &Grant, report: Option<RoomReport>) -> view::Room {
    let health = report.as_ref().map(RoomReport::health);
    let uplink = report.as_ref().and_then(|report| report.uplink).map(view::Uplink::from);
    let encoders = report.as_ref().and_then(|report| view::Encoders::of(report.push.as_ref()?));
    let title = report.as_ref().and_then(|report| report.title.clone());
    let report = report.map(|report| {
        let RoomReport { facts, stream, warnings, lag_ms, admission, .. } = report;
        (Some(facts), stream, warnings, lag_ms, admission)
    });
    let (facts, stream, warnings, lag_ms, admission) = report.unwrap_or_default();
    let facts = facts.as_ref();
    let warning = |Warning { code, text, severity }| view::Warning { code, text, severity };
    let since_unix_ms = facts.and_then(|f| f.since_unix_ms);
    view::Room {
        room: grant.room.to_string(),
        title,
        home: grant.home.to_string(),
        ingest: facts.and_then(|f| f.ingest.as_ref()).map(ToString::to_string),
        epoch: grant.epoch.0,
        state: facts.map(|f| match f.state {
            RoomState::Idle => view::RoomState::Idle,
            RoomState::Live => view::RoomState::Live,
            RoomState::Grace => view::RoomState::Grace,
        }),
        viewers: facts.map(|f| f.viewers),
        subscribers: facts.map(|f| f.subscribers),
        lag_ms,
        source: facts.and_then(|f| f.source).map(|address| address.to_string()),
        encoder: facts.and_then(|f| f.encoder.clone()),
        key_id: admission.key.map(|key| key.to_string()),
        user: admission.user,
        since_unix_ms,
        uptime_s: since_unix_ms.map(|since| clock::unix_ms().saturating_sub(since) / 1000),
        stream: stream.map(watching::stream_view),
        uplink,
        encoders,
        health,
        advice: facts.and_then(|f| f.advice.clone()),
        warnings: warnings.into_iter().map(warning).collect(),
    }
}

/// `scheme://host:port` that a publisher should push to.
async fn push_server(state: &AdminState, headers: &HeaderMap) -> ApiResult<String> {
    let scheme = state.config.borrow().push_scheme();
    Ok(format!("{scheme}://{}", push_host(state, headers).await?))
}

async fn push_host(state: &AdminState, headers: &HeaderMap) -> ApiResult<String> {
    if let Some(advertised) = state.config.borrow().push_address() {
        return Ok(advertised);
    }
    if let Some(rtmp) = state.rtmp {
        return Ok(reachable_address(rtmp, headers));
    }
    // A node without RTMP names an origin that is up.
    let status = control(state.client.status()).await?;
    let origin = status
        .nodes
        .iter()
        .find(|node| node.info.spec.roles.has(Roles::ORIGIN) && node.info.state == NodeState::Up);
    match origin {
        Some(node) => Ok(SocketAddr::new(node.info.spec.addr.ip(), RTMP_PORT).to_string()),
        None => Err(Problem::unavailable("no origin is up to publish to")),
    }
}

/// `listen` as the caller can reach it: a wildcard becomes the host of its request.
pub(crate) fn reachable_address(listen: SocketAddr, headers: &HeaderMap) -> String {
    if !listen.ip().is_unspecified() {
        return listen.to_string();
    }
    let called = headers.get(header::HOST).and_then(|host| host.to_str().ok());
    let host = called.map_or("127.0.0.1", |host| {
        host_port(host).map_or(host, |(_, port)| host.trim_end_matches(&format!(":{port}")))
    });
    format!("{host}:{}", listen.port())
}

fn json<T: DeserializeOwned>(headers: &HeaderMap, body: &[u8]) -> ApiResult<T> {
    let kind = headers.get(header::CONTENT_TYPE).and_then(|value| value.to_str().ok());
    let kind = kind.and_then(|kind| kind.split(';').next()).unwrap_or_default().trim();
    if !kind.eq_ignore_ascii_case("application/json") {
        let what = "send the body as application/json";
        return Err(Problem::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, what));
    }
    let bad = |error: &dyn std::fmt::Display| Problem::bad_request(format!("body: {error}"));
    let mut value: Value = serde_json::from_slice(body).map_err(|e| bad(&e))?;
    if !value.is_object() {
        return Err(bad(&"the request body must be a JSON object"));
    }
    normalise(&mut value);
    serde_json::from_value(value).map_err(|e| bad(&e))
}

/// Normalises the forms of other languages: a field that is null is absent, and 5.0 is 5. A number that some readers
/// round is ambiguous and becomes text.
fn normalise(value: &mut Value) {
    match value {
        Value::Object(fields) => {
            fields.retain(|_, field| !field.is_null());
            // Data and profiles of applications are opaque.
            let ours = fields
                .iter_mut()
                .filter(|(name, _)| !["d", "p", "profile"].contains(&name.as_str()));
            ours.for_each(|(_, field)| normalise(field));
        }
        Value::Array(items) => items.iter_mut().for_each(normalise),
        Value::Number(number) => {
            let size = number.as_f64().unwrap_or(f64::INFINITY);
            if size.abs() > MAX_EXACT as f64 {
                *value = Value::String(number.to_string());
            } else if number.is_f64() && size.fract() == 0.0 && size >= 0.0 {
                *value = Value::from(size as u64);
            }
        }
        _ => {}
    }
}

/// As [`json`]; no body is one without anything in it.
fn optional_json<T: DeserializeOwned + Default>(headers: &HeaderMap, body: &[u8]) -> ApiResult<T> {
    if body.is_empty() { Ok(T::default()) } else { json(headers, body) }
}

fn page(query: Result<Query<Page>, axum::extract::rejection::QueryRejection>) -> ApiResult<Page> {
    query.map(|Query(page)| page).map_err(|e| Problem::bad_request(e.body_text()))
}

fn limit(page: &Page) -> ApiResult<u16> {
    match page.limit.unwrap_or(PAGE) {
        limit @ 1..=wire::control::MAX_PAGE => Ok(limit),
        _ => {
            let max = wire::control::MAX_PAGE;
            Err(Problem::bad_request(format!("limit must be from 1 to {max}")))
        }
    }
}

/// The item after a full page; a page that is not full is the last.
fn next_page<T, N>(items: &[T], limit: u16, name: impl Fn(&T) -> N) -> Option<N> {
    items.last().filter(|_| items.len() >= usize::from(limit)).map(name)
}

fn room_of(app: &str, name: &str) -> ApiResult<RoomId> {
    RoomId::new(app, name).map_err(|e| Problem::bad_request(e.to_string()))
}

fn room_id(text: &str) -> ApiResult<RoomId> {
    RoomId::parse(text).map_err(|e| Problem::bad_request(format!("room {text:?}: {e}")))
}
