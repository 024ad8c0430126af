//! The HTTP side of WHIP (RFC 9725) and WHEP.
//!
//! In: offers, and requests to the URLs of sessions. Out: a viewer's session at this edge's media port (`viewer`); all
//! other requests go to the node that has, or will have, the session.

mod delivery;
mod hub;
mod ladder;
mod packetizer;
mod pauses;
mod pilot;
mod playout;
mod viewer;

use auth::limits::Operation;
use base::{Protocol, RoomId};
use http::header::{
    ACCESS_CONTROL_ALLOW_METHODS, ACCESS_CONTROL_EXPOSE_HEADERS, ALLOW, CACHE_CONTROL,
    CONTENT_TYPE, ETAG, IF_MATCH, LINK, LOCATION, RETRY_AFTER, WWW_AUTHENTICATE,
};
use http::{HeaderValue, Method, StatusCode};
use rtc::ice_servers::{self, Login};
use rtc::signal::DISABLED;
use tokio_util::task::TaskTracker;
use transport::websocket;
use wire::webrtc::{Change, MAX_SDP_BYTES, Publish, Response, Signal};

use crate::http::body::Body;
use crate::http::reply::{self, NO_STORE, Reply};
use crate::http::request_body::RequestBody;
use crate::http::{App, Caller, refusal, route, webrtc_session};
use crate::metrics::Refusal;
use crate::query::Query;
use crate::session::{Content, ViewError};

const SDP: &str = "application/sdp";
const FRAGMENT: &str = "application/trickle-ice-sdpfrag";
const ENDPOINT_METHODS: HeaderValue = HeaderValue::from_static("GET, HEAD, POST, OPTIONS");
const SESSION_METHODS: HeaderValue = HeaderValue::from_static("GET, HEAD, PATCH, DELETE, OPTIONS");
const EXPOSED: HeaderValue =
    HeaderValue::from_static("Accept-Patch, Accept-Post, ETag, Link, Location, Retry-After");

/// An endpoint, or one of its sessions.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Resource<'a> {
    /// The path of the endpoint.
    pub(crate) endpoint: &'a str,
    room: RoomId,
    session: Option<&'a str>,
}

impl<'a> Resource<'a> {
    pub(crate) fn parse(path: &'a str) -> Option<Self> {
        let mut parts = path.strip_prefix("/whip/").or(path.strip_prefix("/whep/"))?.splitn(3, '/');
        let (room, session) = (RoomId::new(parts.next()?, parts.next()?).ok()?, parts.next());
        let endpoint = &path[..path.len() - session.map_or(0, |session| 1 + session.len())];
        Some(Self { endpoint, room, session: session.filter(|session| !session.is_empty()) })
    }

    /// Its path for logs. The rest of a session's URL is a secret, and a publisher's stream name may be one.
    pub(crate) fn shown(&self, app: &App) -> &'a str {
        let has_secret_names =
            app.config.hooks.as_ref().is_some_and(|it| it.may_rename(hooks::Kind::Publish));
        if has_secret_names && self.endpoint.starts_with("/whip/") {
            "/whip"
        } else {
            self.endpoint
        }
    }
}

/// Completes the response to OPTIONS, if `path` is WebRTC's.
pub(crate) fn with_methods(mut reply: Reply, path: &str) -> Reply {
    let Some(resource) = Resource::parse(path) else { return reply };
    let (methods, name, accepted) = match resource.session {
        None => (ENDPOINT_METHODS, "accept-post", SDP),
        Some(_) => (SESSION_METHODS, "accept-patch", FRAGMENT),
    };
    let headers = reply.headers_mut();
    headers.insert(ALLOW, methods.clone());
    headers.insert(ACCESS_CONTROL_ALLOW_METHODS, methods);
    headers.insert(name, HeaderValue::from_static(accepted));
    headers.insert(ACCESS_CONTROL_EXPOSE_HEADERS, EXPOSED);
    reply
}

/// Responds to any request but OPTIONS.
pub(crate) async fn answer(
    app: &App,
    tasks: &TaskTracker,
    caller: &Caller<'_>,
    resource: &Resource<'_>,
    body: RequestBody,
) -> Reply {
    if websocket::is_foreign(&app.config.origins, caller.headers) {
        app.refuse(Refusal::Unauthorized);
        return reply::foreign();
    }
    if let Some(reply) = charge(app, caller, resource) {
        return reply;
    }
    let room = &resource.room;
    let change = async |id, change| webrtc_session::change(app, room, id, change).await;
    let response = match (caller.method, resource.session) {
        (&Method::GET | &Method::HEAD, None) => Response::new(204, ""),
        (&Method::POST, None) => match read(app, caller, body, SDP).await {
            Err(response) => response,
            Ok(offer) if resource.endpoint.starts_with("/whip/") => {
                publish(app, caller, room, offer).await
            }
            Ok(offer) => match play(app, tasks, caller, resource, &offer).await {
                Ok(response) => response,
                Err(reply) => return *reply,
            },
        },
        (&Method::GET | &Method::HEAD, Some(id)) => change(id, Change::Check).await,
        (&Method::DELETE, Some(id)) => change(id, Change::Delete).await,
        (&Method::PATCH, Some(id)) => match read(app, caller, body, FRAGMENT).await {
            Err(response) => response,
            Ok(fragment) => {
                let if_match = caller.headers.get(IF_MATCH).and_then(|tag| tag.to_str().ok());
                change(id, Change::Patch { if_match: if_match.map(str::to_owned), fragment }).await
            }
        },
        (method, _) => Response::new(405, format!("{method} is not allowed here")),
    };
    reply_of(app, caller, resource, response)
}

/// The refusal of a request over its rate limit. A class shares an address, so viewers also have the larger budget of
/// joins. Their offers are charged to it at the admission.
fn charge(app: &App, caller: &Caller<'_>, resource: &Resource<'_>) -> Option<Reply> {
    let accounts = [app.config.limits.address(caller.peer.ip())];
    if resource.endpoint.starts_with("/whip/") {
        return app.charge(Operation::RouteLookup, &accounts);
    }
    let is_offer = caller.method == Method::POST && resource.session.is_none();
    if is_offer || app.sessions.charge(Operation::RouteLookup, &accounts).is_ok() {
        return None;
    }
    app.charge(Operation::Join, &accounts)
}

/// The body, which must be of the type `expected`; its parameters are ignored.
async fn read(
    app: &App,
    caller: &Caller<'_>,
    body: RequestBody,
    expected: &str,
) -> Result<String, Response> {
    let given =
        caller.headers.get(CONTENT_TYPE).and_then(|value| value.to_str().ok()?.split(';').next());
    let text =
        body.read(MAX_SDP_BYTES).await.and_then(|bytes| String::from_utf8(bytes.into()).ok());
    let refusal = match text {
        _ if !given.is_some_and(|given| given.trim().eq_ignore_ascii_case(expected)) => {
            Response::new(415, format!("send the body as {expected}"))
        }
        None => Response::new(400, "the body must be UTF-8 of at most 64 KiB, sent within 5 s"),
        Some(text) => return Ok(text),
    };
    app.refuse(Refusal::BadRequest);
    Err(refusal)
}

async fn publish(app: &App, caller: &Caller<'_>, room: &RoomId, offer: String) -> Response {
    let token = Query::new(caller.query).get("token").or(chat::edge::bearer(caller.headers));
    let request = Publish {
        room: room.clone(),
        offer,
        token: token.map(str::to_owned),
        query: caller.query.unwrap_or_default().to_owned(),
        peer: caller.peer,
        agent: String::from_utf8_lossy(caller.agent()).into_owned(),
    };
    app.rooms.source().signal(None, Signal::Publish(request)).await
}

async fn play(
    app: &App,
    tasks: &TaskTracker,
    caller: &Caller<'_>,
    Resource { endpoint, room, .. }: &Resource<'_>,
    offer: &str,
) -> Result<Response, Box<Reply>> {
    let Some(port) = &app.config.webrtc else {
        return Ok(Response::new(
            DISABLED,
            "playback over WebRTC is disabled; set webrtc.listen on this edge",
        ));
    };
    let mut request = caller.view(Protocol::WEBRTC, room.clone().into());
    request.credentials.fallback =
        chat::edge::bearer(caller.headers).or(request.credentials.fallback);
    let admitted = async {
        app.sessions.authorize(request.clone(), Content::Live).await?;
        if let Some(mut redirect) = route::redirect(app, caller, endpoint, room) {
            // Clients repeat a POST only for this status.
            *redirect.status_mut() = StatusCode::TEMPORARY_REDIRECT;
            return Ok(Err(Box::new(redirect)));
        }
        viewer::start(app, caller, tasks, port, request, offer).await.map(Ok)
    };
    match admitted.await {
        Ok(result) => result,
        Err(error @ (ViewError::NoStream(_) | ViewError::Ended)) => {
            error.count(&app.metrics);
            Ok(Response::new(409, error.to_string()))
        }
        Err(error) => Err(Box::new(refusal::refuse(app, caller, endpoint, room, &error).await)),
    }
}

fn reply_of(app: &App, caller: &Caller<'_>, resource: &Resource<'_>, response: Response) -> Reply {
    let Response { status, body, secret: session, tag } = response;
    // A feature that is off is no server error, which alerts would count.
    let status = StatusCode::from_u16(if status == DISABLED { 404 } else { status })
        .unwrap_or(StatusCode::BAD_GATEWAY);
    let content_type =
        HeaderValue::from_static(if resource.session.is_none() { SDP } else { FRAGMENT });
    let reply = match status.is_success() {
        true => reply::reply(status, content_type, Body::full(body)),
        false => reply::problem(status, NO_STORE, &body),
    };
    let mut reply = with_methods(
        reply,
        &format!("{}/{}", resource.endpoint, resource.session.unwrap_or_default()),
    );
    // A path, because a proxy that is not trusted hides the scheme and the host.
    let base =
        app.proxies.base_url(caller.conn.peer().ip(), caller.headers, app.config.tls.is_some());
    let prefix =
        base.match_indices('/').nth(2).map_or("", |(at, _)| base[at..].trim_end_matches('/'));
    let further = [
        (CACHE_CONTROL, Some("no-store".to_owned())),
        (LOCATION, session.map(|id| format!("{prefix}{}/{id}", resource.endpoint))),
        (ETAG, tag.map(|tag| format!("\"{tag}\""))),
        (RETRY_AFTER, matches!(status.as_u16(), 409 | 429 | 503).then(|| "2".to_owned())),
        (WWW_AUTHENTICATE, (status == StatusCode::UNAUTHORIZED).then(|| "Bearer".to_owned())),
    ];
    for (name, value) in further {
        reply
            .headers_mut()
            .extend(value.and_then(|value| Some((name, HeaderValue::try_from(value).ok()?))));
    }
    // They include credentials, so only clients that were admitted get them.
    if status == StatusCode::CREATED {
        let links =
            ice_servers(app).into_iter().filter_map(|link| HeaderValue::try_from(link).ok());
        reply.headers_mut().extend(links.map(|link| (LINK, link)));
    }
    reply
}

fn ice_servers(app: &App) -> Vec<String> {
    let webrtc = &app.config.settings.webrtc;
    let fixed = webrtc.turn_login.as_ref().and_then(|login| login.reveal().split_once(':'));
    let secret = webrtc.turn_secret.as_ref().map(|secret| Login::Secret(secret.reveal()));
    let login = secret.or(fixed.map(|(user, password)| Login::Fixed(user, password)));
    ice_servers::links(&webrtc.ice_servers, login, base::clock::unix_s())
}
