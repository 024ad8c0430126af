//! The private listener: health, metrics, the API.
//!
//! In: requests on `admin.listen`, and on `api.listen` for the API alone. Out: what this node and, through the
//! control plane, its cluster know. Changes nothing by itself: writes go to the control plane. [`guard`] admits
//! callers; `/healthz` and `/readyz` are open, because orchestrators ask them without a token.
//!
//! `admin.listen` has a thread of its own, so that health and metrics respond while the runtime is saturated.

mod audit;
mod compat;
mod console;
pub mod doctor;
pub mod facts;
mod forward;
pub mod guard;
mod idempotency;
mod listener;
pub mod node_api;
pub mod problem;
mod retry;
pub mod routes;
mod v1;
pub mod view;

use std::{net::SocketAddr, sync::Arc, time::Duration};

use anyhow::Context as _;
use axum::{
    Extension, Json, Router,
    extract::{DefaultBodyLimit, Request, State},
    middleware::{self, Next},
    response::{IntoResponse, Response},
    routing::get,
};
use base::clock;
use http::{HeaderValue, StatusCode, header};
use prometheus::IntCounterVec;
use tokio::{
    net::TcpListener,
    runtime::Handle,
    sync::{oneshot, watch},
    task::JoinHandle,
};
use tokio_util::{sync::CancellationToken, task::AbortOnDropHandle};
use tracing::Instrument as _;
use transport::certificate::Certificate;

use crate::facts::Facts;
use crate::node_api::NodeApi;
use config::Config;
use config::listeners::{certificate, in_use};
use guard::{Caller, ListenerKind};
pub(crate) use idempotency::IdempotencyCache;
use problem::Problem;
use routes::{Rule, Rules};
use telemetry::Metrics;
pub use v1::EventSums;

/// The largest request body, in bytes. The API takes small JSON objects.
pub const MAX_BODY_BYTES: usize = 64 << 10;
/// Time for which the API waits for the control plane before it answers 503.
pub const CONTROL_TIMEOUT: Duration = Duration::from_secs(5);

/// State behind the listener.
#[derive(Clone)]
pub struct AdminState {
    /// The configuration in force.
    pub config: watch::Receiver<Arc<Config>>,
    /// The control plane.
    pub client: cluster::Client,
    /// Gifts and events.
    pub events: events::Client,
    /// Record of changes by the API.
    pub audit: events::Recorder,
    /// The recordings, where there is a store.
    pub library: Option<Arc<recording::library::Library>>,
    /// Other nodes.
    pub node_api: NodeApi,
    /// All metrics of the process.
    pub metrics: Metrics,
    /// `tidewater_refused_total`.
    pub refused: IntCounterVec,
    /// State of the roles.
    pub facts: Facts,
    /// Address for publishers, if this process has an RTMP listener.
    pub rtmp: Option<SocketAddr>,
    /// Address for viewers, if this process has an edge.
    pub http: Option<SocketAddr>,
    /// Whether to warn of open access: not under `dev`, which is open on purpose.
    pub warn_open_access: bool,
    /// Cancelled when the node begins to stop.
    pub stop: CancellationToken,
}

/// A running listener.
pub struct Listener {
    /// Its address, with the real port.
    pub address: SocketAddr,
    /// Dropped without [`Listener::closed`], it ends at once.
    task: AbortOnDropHandle<()>,
    /// Serves the calls that other nodes forward.
    forwarded: Option<forward::Attachment>,
    /// Serves `compat.listen`.
    compat: Option<AbortOnDropHandle<()>>,
}

/// The sockets of both listeners, taken before the node joins its cluster: a port that is taken must not cost the
/// cluster a member that comes and goes.
pub struct Sockets {
    admin: TcpListener,
    api: Option<(TcpListener, Option<Arc<Certificate>>)>,
    compat: Option<TcpListener>,
}

impl Sockets {
    /// Takes `admin.listen`, and `api.listen` where it is not off.
    ///
    /// # Errors
    /// If an address is not available or the certificate cannot be used; names the key to change.
    pub async fn bind(config: &Config) -> anyhow::Result<Self> {
        let tls = config.api.tls().map(|tls| certificate("api", &tls)).transpose()?;
        let address = &*config.admin.listen;
        let admin = match address.parse() {
            Ok(address) => transport::listen::bind(address),
            Err(_) => TcpListener::bind(address).await,
        };
        let admin = admin.with_context(|| in_use("admin.listen", address))?;
        let api = match *config.api.listen {
            None => None,
            Some(address) => {
                let api = transport::listen::bind(address);
                Some((api.with_context(|| in_use("api.listen", &address))?, tls))
            }
        };
        let bind = |at| transport::listen::bind(at).with_context(|| in_use("compat.listen", &at));
        Ok(Self { admin, api, compat: config.compat_listener().map(bind).transpose()? })
    }

    /// Answers on both: `admin.listen`, and `api.listen` if it is on.
    ///
    /// # Errors
    /// If the operating system does not name an address.
    pub fn serve(
        self,
        state: &AdminState,
        closed: &CancellationToken,
    ) -> anyhow::Result<(Listener, Option<Listener>)> {
        let (config, metrics) = (state.config.clone(), state.metrics.clone());
        state.facts.set_process(facts::Process {
            config,
            metrics,
            rtmp: state.rtmp,
            http: state.http,
        });
        let mut admin = Listener::serve(self.admin, None, state, ListenerKind::Admin, closed)?;
        if state.config.borrow().has(config::Role::Control) {
            let router = router(state.clone(), ListenerKind::Forwarded);
            admin.forwarded = Some(state.node_api.forwarded().attach(router));
        }
        admin.compat = self.compat.map(|socket| {
            let served =
                listener::serve(socket, None, compat::router(state.clone()), closed.clone());
            AbortOnDropHandle::new(tokio::spawn(served))
        });
        if let Some((_, Some(certificate))) = &self.api {
            let name = "tidewater_api_certificate_expiry_timestamp_seconds";
            certificate.register_expiry(name, state.metrics.process())?;
        }
        let api =
            self.api.map(|(api, tls)| Listener::serve(api, tls, state, ListenerKind::Api, closed));
        Ok((admin, api.transpose()?))
    }
}

impl Listener {
    fn serve(
        socket: TcpListener,
        tls: Option<Arc<Certificate>>,
        state: &AdminState,
        kind: ListenerKind,
        closed: &CancellationToken,
    ) -> anyhow::Result<Self> {
        let address = socket.local_addr()?;
        let router = router(state.clone(), kind);
        let closed = closed.clone();
        let task = match kind {
            ListenerKind::Admin => serve_apart(socket, router, closed)?,
            ListenerKind::Api | ListenerKind::Forwarded => tokio::spawn(async move {
                let serve = listener::serve(socket, tls.clone(), router, closed.clone());
                let renewed = async {
                    if let Some(certificate) = tls {
                        certificate.follow(closed).await;
                    }
                };
                tokio::join!(serve, renewed);
            }),
        };
        Ok(Self { address, task: AbortOnDropHandle::new(task), forwarded: None, compat: None })
    }

    /// Waits until the requests in flight are answered, after its token was cancelled.
    pub async fn closed(self) {
        // An error is a panic, which has been reported where it happened.
        let _ = self.task.await;
    }
}

/// Serves `router` on a new thread, which ends with `closed` or with the returned task.
fn serve_apart(
    socket: TcpListener,
    router: Router,
    closed: CancellationToken,
) -> std::io::Result<JoinHandle<()>> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let socket = socket.into_std()?;
    let (mut running, ended) = oneshot::channel::<()>();
    std::thread::Builder::new().name("admin".to_owned()).spawn(move || {
        runtime.block_on(async {
            match TcpListener::from_std(socket) {
                Ok(socket) => tokio::select! {
                    () = listener::serve(socket, None, router, closed) => {}
                    () = running.closed() => {}
                },
                Err(error) => tracing::error!(%error, "admin listener not started"),
            }
        });
    })?;
    Ok(tokio::spawn(async { drop(ended.await) }))
}

/// Runs an API call on the node's runtime: connections to other nodes that it opens must not live on the admin thread.
/// A change runs to its end when the caller hangs up, so that its audit event and its response for retries are kept.
async fn on_runtime(State(runtime): State<Handle>, request: Request, next: Next) -> Response {
    if request.uri().path() == "/metrics" {
        return next.run(request).await;
    }
    let is_read = request.method().is_safe();
    let call = runtime.spawn(next.run(request).in_current_span());
    let ended = if is_read { AbortOnDropHandle::new(call).await } else { call.await };
    ended.unwrap_or_else(|_| Problem::of_status(StatusCode::INTERNAL_SERVER_ERROR).into_response())
}

fn router(state: AdminState, kind: ListenerKind) -> Router {
    let (api, rules) = routes::router();
    let guarded = match kind {
        ListenerKind::Admin => api.route("/metrics", get(metrics)),
        ListenerKind::Api | ListenerKind::Forwarded => api,
    };
    let guarded = guarded
        .fallback(|| async { Problem::not_found("no such resource") })
        .method_not_allowed_fallback(|| async {
            Problem::new(StatusCode::METHOD_NOT_ALLOWED, "method not allowed for this resource")
        })
        .layer(DefaultBodyLimit::max(MAX_BODY_BYTES))
        .layer(middleware::from_fn_with_state((state.clone(), kind, Arc::new(rules)), authorize))
        .layer(middleware::from_fn_with_state((state.clone(), kind), forward::to_control_node));
    let guarded = guarded.layer(middleware::from_fn_with_state(Handle::current(), on_runtime));
    let open = match kind {
        ListenerKind::Admin => console::routes(),
        ListenerKind::Api | ListenerKind::Forwarded => Router::new(),
    };
    open.route("/healthz", get(|| async { "ok\n" }))
        .route("/readyz", get(ready))
        .fallback_service(guarded.with_state(state.clone()))
        .with_state(state)
}

async fn authorize(
    State((state, listener, rules)): State<(AdminState, ListenerKind, Arc<Rules>)>,
    Extension(caller): Extension<Caller>,
    mut request: Request,
    next: Next,
) -> Response {
    let config = Arc::clone(&state.config.borrow());
    let (denylist, now_s) = (state.client.denylist(), clock::unix_s());
    let principal = match guard::authenticate(
        listener,
        &config.admin,
        &denylist,
        caller,
        request.headers(),
        now_s,
    ) {
        Ok(principal) => principal,
        // The node that forwarded it counts the refusal, or knows the token as its own.
        Err((_, problem)) if listener == ListenerKind::Forwarded => return problem.into_response(),
        Err((reason, problem)) => {
            state.refused.with_label_values(&["admin", reason]).inc();
            tracing::info!(peer = %caller.peer, reason, "admin call refused");
            return problem.into_response();
        }
    };
    let (method, path) = (request.method().clone(), request.uri().path().to_owned());
    let Rule { scope: needed, idempotent } = rules.find(&method, &path);
    if let Err(problem) = forward::check_own_call(&state, needed, &path) {
        state.refused.with_label_values(&["admin", "scope"]).inc();
        return problem.into_response();
    }
    let mut response = if principal.has_scope(needed) {
        request.extensions_mut().insert(principal.clone());
        // Log lines of the call name the operator.
        let span = tracing::info_span!("api", by = principal.name);
        // The room deduplicates messages itself, by the same key.
        match idempotent && !path.ends_with("/messages") {
            true => retry::answer(&state, &principal, request, next).instrument(span).await,
            false => next.run(request).instrument(span).await,
        }
    } else {
        state.refused.with_label_values(&["admin", "scope"]).inc();
        guard::missing_scope(needed).into_response()
    };
    response = ensure_problem(response);
    let audit = audit::record(&state, &principal, caller.peer.ip(), &method, &path, &response);
    if let Some(written) = audit {
        written.await;
    }
    let no_store = HeaderValue::from_static("no-store");
    response.headers_mut().insert(header::CACHE_CONTROL, no_store);
    response
}

/// An error as a problem document, wherever it was found: some are found before any handler is asked.
fn ensure_problem(response: Response) -> Response {
    let status = response.status();
    let kind = response.headers().get(header::CONTENT_TYPE);
    let is_problem = kind.is_some_and(|kind| kind.as_bytes() == problem::PROBLEM_JSON.as_bytes());
    if is_problem || !(status.is_client_error() || status.is_server_error()) {
        return response;
    }
    let allow = response.headers().get(header::ALLOW).cloned();
    let mut problem = Problem::of_status(status).into_response();
    problem.headers_mut().extend(allow.map(|allow| (header::ALLOW, allow)));
    problem
}

async fn ready(State(state): State<AdminState>) -> Response {
    let mut not_ready = state.facts.not_ready();
    if state.stop.is_cancelled() {
        not_ready.push("shutting down".to_owned());
    }
    let mut warnings = state.facts.warnings();
    if state.warn_open_access {
        warnings.extend(state.config.borrow().open_access().into_iter().map(open_access_warning));
    }
    let ready = not_ready.is_empty();
    let status = if ready { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
    (status, Json(view::Ready { ready, not_ready, warnings })).into_response()
}

/// Warnings about open access, for `/readyz` and the log.
#[must_use]
pub fn open_access_warning(setting: &'static str) -> String {
    let meaning = match setting {
        "auth.publish=open" => "anyone who can reach rtmp.listen can publish",
        "auth.allow_guests=true" => "anyone who can reach http.listen can watch and open rooms",
        _ => "gifts are accepted without a shop order",
    };
    format!("{setting}: {meaning}")
}

async fn metrics(State(state): State<AdminState>) -> Response {
    let rendered = tokio::task::spawn_blocking(move || state.metrics.render()).await;
    match rendered.unwrap_or_else(|panic| Err(panic.into())) {
        Ok(text) => ([(header::CONTENT_TYPE, prometheus::TEXT_FORMAT)], text).into_response(),
        Err(error) => {
            tracing::error!(%error, "metrics cannot be rendered");
            Problem::new(StatusCode::INTERNAL_SERVER_ERROR, "metrics cannot be rendered")
                .into_response()
        }
    }
}
