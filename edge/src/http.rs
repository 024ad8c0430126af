//! What the HTTP handlers share, and the handlers that serve no media: pages, chat, edge lookup and player reports.
//!
//! In: requests that [`crate::server`] has routed. Out: responses, always with CORS, errors always as problem documents.

pub(crate) mod accept;
pub(crate) mod analytics;
pub(crate) mod body;
pub(crate) mod chat_events;
pub(crate) mod chat_socket;
pub(crate) mod client_info;
pub(crate) mod connection;
pub(crate) mod overflow;
pub(crate) mod pages;
pub(crate) mod progress;
pub(crate) mod range;
pub(crate) mod reply;
pub(crate) mod request_body;
pub(crate) mod route;
pub(crate) mod stream_health;

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use auth::limits::{Account, Limits, Operation};
use auth::{Claims, SessionGrant};
use chat::edge::ChatRooms;
use http::header::USER_AGENT;
use http::{HeaderMap, HeaderValue, Method, StatusCode};
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use wire::RoomId;

use crate::config::{PushTarget, Timeouts};
use crate::metrics::{Metrics, Refusal, RequestKind};
use crate::protocols::flv::FlvContext;
use crate::protocols::hls::recorded;
pub(crate) use crate::query::Query;
use crate::room::registry::Rooms;
use crate::session::credentials;
use crate::session::seats::Seats;
use crate::session::webhooks::{PlayDenied, PlaybackHooks, Viewer};
use connection::Conn;
use reply::Reply;

/// State shared by all request handlers.
pub(crate) struct App {
    pub(crate) rooms: Arc<Rooms>,
    pub(crate) seats: Arc<Seats>,
    pub(crate) admission: overload::Admission,
    /// See [`overflow::MAX_QUICK_REFUSALS`].
    pub(crate) quick_refusals: tokio::sync::Semaphore,
    /// The state of other edges, where there are any.
    pub(crate) router: Option<cluster::Router>,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) flv: Arc<FlvContext>,
    /// The rooms' members, where there are homes to carry them to.
    pub(crate) chat: Option<Arc<ChatRooms>>,
    pub(crate) timeouts: Timeouts,
    pub(crate) allow_guests: bool,
    /// Keys and rules by which tokens admit viewers.
    pub(crate) access: Arc<auth::Access>,
    /// Cancelled when the node shuts down.
    pub(crate) drain: CancellationToken,
    /// Whether viewers should go elsewhere.
    pub(crate) draining: watch::Sender<bool>,
    /// This node's name, where it has one.
    pub(crate) node: Option<String>,
    /// Redirects viewers that arrive at the wrong edge.
    pub(crate) redirect: bool,
    /// Offers HLS players other edges to fail over to.
    pub(crate) steering: bool,
    pub(crate) is_tls: bool,
    /// Proxies that are trusted to name the client.
    pub(crate) proxies: client_info::Proxies,
    /// Rate limits of addresses, users and rooms.
    pub(crate) limits: Arc<Limits>,
    /// Webhooks that admit viewers and are told about them.
    pub(crate) playback: Arc<PlaybackHooks>,
    /// Sessions of viewers, and the reports of their players.
    pub(crate) audience: Option<Arc<audience::Tracker>>,
    /// Sites whose pages may open WebSockets; empty is all.
    pub(crate) origins: Vec<String>,
    /// Address for publishers.
    pub(crate) push: Option<PushTarget>,
    pub(crate) recorded: recorded::Recorded,
}

impl App {
    pub(crate) fn refuse(&self, reason: Refusal) {
        self.metrics.refuse(reason);
    }

    /// The answer to a viewer that the application rejects.
    pub(crate) fn denied(&self, no: &PlayDenied) -> Reply {
        match no {
            PlayDenied::Refused(why) => {
                self.refuse(Refusal::Denied);
                reply::problem(StatusCode::FORBIDDEN, reply::NO_STORE, why)
            }
            PlayDenied::Full => {
                self.refuse(Refusal::Unavailable);
                let detail = "viewer limit of the play hook reached on this node; use another edge";
                reply::unavailable(Duration::from_secs(5), detail)
            }
        }
    }

    /// Charges an act on these accounts; the reply, if it is one too many.
    pub(crate) fn charge(&self, operation: Operation, accounts: &[Account]) -> Option<Reply> {
        let over = self.limits.charge(operation, accounts, Instant::now()).err()?;
        self.metrics.refuse_over(&over);
        Some(reply::too_many(&over.to_string(), over.retry_s))
    }
}

/// The client of a request, and how it asks.
pub(crate) struct Caller<'a> {
    pub(crate) peer: SocketAddr,
    pub(crate) method: &'a Method,
    pub(crate) headers: &'a HeaderMap,
    pub(crate) query: Option<&'a str>,
    pub(crate) conn: &'a Arc<Conn>,
    /// Whether the request has a body, which is then on its way.
    pub(crate) has_body: bool,
}

impl Caller<'_> {
    /// This client as a viewer, admitted by `grant` if the room needs one.
    pub(crate) fn viewer<'a>(
        &'a self,
        room: &'a RoomId,
        grant: Option<&'a SessionGrant>,
    ) -> Viewer<'a> {
        let player = self.headers.get(USER_AGENT).map(HeaderValue::as_bytes);
        Viewer {
            room,
            address: self.peer,
            user: grant.and_then(|grant| grant.claims().user.as_deref()),
            query: self.query.unwrap_or_default(),
            marks: (Query::new(self.query).get("token"), player.unwrap_or_default()),
        }
    }
}

/// The claims by which a client may watch `room`; none where guests may.
///
/// # Errors
/// The reply that says what is wrong with its credentials.
pub(crate) async fn authorize(
    app: &App,
    room: &RoomId,
    query: Option<&str>,
    headers: &HeaderMap,
    address: IpAddr,
) -> Result<Option<Claims>, Reply> {
    if app.allow_guests {
        return Ok(None);
    }
    match credentials::admit(&app.access, room, query, headers, address).await {
        Ok(claims) => Ok(Some(claims)),
        Err(denied) => {
            app.refuse(Refusal::Unauthorized);
            Err(reply::unauthorized(&denied.to_string()))
        }
    }
}

/// Counts a 5xx status, and logs a viewer that is refused: by path, since the query may hold a token.
pub(crate) fn note_failure(
    app: &App,
    viewer: SocketAddr,
    path: &str,
    kind: RequestKind,
    reply: &Reply,
) {
    let status = reply.status();
    if status.is_server_error() {
        app.metrics.count_error(kind, status);
    }
    // An EventSource that is refused is answered 200; its reply carries the status of the refusal.
    let status = reply.extensions().get().copied().unwrap_or(status);
    let is_refused = match status {
        StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN | StatusCode::TOO_MANY_REQUESTS => true,
        StatusCode::SERVICE_UNAVAILABLE => kind != RequestKind::Health,
        _ => false,
    };
    let is_failure = status.is_client_error() || status.is_server_error();
    let description = reply::detail(reply);
    let status = status.as_u16();
    if is_refused && let Some(omitted) = app.metrics.log_limit.admit(Instant::now()) {
        tracing::info!(%viewer, path, status, description, omitted, "viewer refused");
    } else if is_failure {
        tracing::debug!(%viewer, path, status, description, "request refused");
    }
}
