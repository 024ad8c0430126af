//! Calls of the API at a node whose roles do not permit them.
//!
//! Under `cluster.role_limits`, only control nodes know the operator's credentials and act on them. Other nodes forward
//! each call that has a bearer token. They serve it themselves only if the token is their own, and then within their
//! roles.

use std::{sync::Arc, time::Duration};

use anyhow::Context as _;
use auth::AdminScope;
use axum::{
    Extension, Router,
    body::{Body, Bytes, to_bytes},
    extract::{Request, State},
    middleware::Next,
    response::{IntoResponse, Response},
};
use futures_util::{StreamExt as _, stream};
use http::{HeaderMap, HeaderName, HeaderValue, StatusCode, header};
use hyper::service::Service as _;
use hyper_util::service::TowerToHyperService;
use parking_lot::Mutex;
use tokio::time::timeout;
use wire::{
    Peer, Service, Stream, StreamKind,
    api_call::{Call, Head, Headers, MAX_FRAME_BYTES, MAX_MESSAGE_BYTES},
    error::ResetCode,
    service::Serving,
};

use crate::guard::{self, Caller, ListenerKind};
use crate::{AdminState, MAX_BODY_BYTES, listener::HEAD_TIMEOUT, problem::Problem};

/// Time limit for the head of a response: longer than the slowest call, a backup.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(120);

/// Headers that describe one connection (RFC 9110 section 7.6.1).
const HOP_BY_HOP: [HeaderName; 3] = [header::CONNECTION, header::TRANSFER_ENCODING, header::EXPECT];

/// The middleware that forwards calls.
pub(crate) async fn to_control_node(
    State((state, listener)): State<(AdminState, ListenerKind)>,
    Extension(caller): Extension<Caller>,
    request: Request,
    next: Next,
) -> Response {
    let config = Arc::clone(&state.config.borrow());
    let (headers, now_s) = (request.headers(), base::clock::unix_s());
    if !config.is_limited_by_roles()
        || !headers.contains_key(header::AUTHORIZATION)
        || request.uri().path() == "/metrics"
    {
        return next.run(request).await;
    }
    // The node's own token may be the cluster's as well, which only a control node can tell.
    let denylist = state.client.denylist();
    let is_own =
        guard::authenticate(listener, &config.admin, &denylist, caller, headers, now_s).is_ok();
    if is_own && !state.client.registration().borrow().sees_leader {
        return next.run(request).await;
    }
    let (parts, body) = request.into_parts();
    let body = match timeout(HEAD_TIMEOUT, to_bytes(body, MAX_BODY_BYTES)).await {
        Ok(Ok(body)) => body,
        Ok(Err(_)) => return Problem::too_long().into_response(),
        Err(_) => return Problem::bad_request("the request body timed out").into_response(),
    };
    let call = Call {
        from: caller.peer,
        method: parts.method.to_string(),
        target: parts.uri.path_and_query().map(ToString::to_string).unwrap_or_default(),
        headers: encode(&parts.headers),
        body: body.clone(),
    };
    match send(&state, &call).await {
        Ok(response) if response.status() != StatusCode::UNAUTHORIZED => response,
        Ok(response) if !is_own => {
            state.refused.with_label_values(&["admin", "token"]).inc();
            response
        }
        Err(error) if !is_own || !parts.method.is_safe() => {
            let why = format!(
                "no response from a control node ({error:#}); a change may still take effect"
            );
            Problem::unavailable(why).into_response()
        }
        _ => next.run(Request::from_parts(parts, body.into())).await,
    }
}

async fn send(state: &AdminState, call: &Call) -> anyhow::Result<Response> {
    let peer = state.node_api.control_node().await.context("none is reachable")?;
    let (mut sender, mut receiver) = peer.open_bi(StreamKind::Api).await?;
    sender.write_message(call).await?;
    sender.finish();
    let head: Head = tokio::select! {
        head = receiver.read_response(MAX_MESSAGE_BYTES, RESPONSE_TIMEOUT) => head?,
        () = state.client.goes_down(peer.node()) => anyhow::bail!("{} has failed", peer.node()),
    };
    let frames = stream::try_unfold(receiver, |mut receiver| async move {
        let frame = receiver.read_frame(MAX_FRAME_BYTES).await?;
        Ok::<_, wire::Error>(frame.map(|frame| (frame, receiver)))
    });
    let status = StatusCode::from_u16(head.status)?;
    let mut response = Response::new(Body::from_stream(frames));
    (*response.status_mut(), *response.headers_mut()) = (status, decode(head.headers)?);
    Ok(response)
}

/// Checks a call that a node with limited roles serves itself. Other nodes would refuse its requests, too.
pub(crate) fn check_own_call(
    state: &AdminState,
    scope: AdminScope,
    path: &str,
) -> Result<(), Problem> {
    let node = state.client.node();
    let own = format!("/api/v1/cluster/nodes/{node}");
    if !state.config.borrow().is_limited_by_roles()
        || scope == AdminScope::Read
        || matches!(path.strip_prefix(&own), Some("" | "/drain"))
        || path == "/api/v1/cluster/recordings/accept"
    {
        return Ok(());
    }
    let registration = *state.client.registration().borrow();
    if !registration.sees_leader && !registration.is_removed {
        return Err(Problem::unavailable(format!("{node} cannot reach the control plane")));
    }
    Err(Problem::role_forbidden(format!(
        "the credentials of {node} can only read, and drain or remove {node} \
         (cluster.role_limits); use a control node, or its admin token"
    )))
}

/// Serves the calls that other nodes forward.
#[derive(Default)]
pub(crate) struct Forwarded {
    router: Mutex<Option<Router>>,
}

/// Ends the service when dropped. The router holds the state that holds the service.
pub(crate) struct Attachment(Arc<Forwarded>);

impl Drop for Attachment {
    fn drop(&mut self) {
        let router = self.0.router.lock().take();
        drop(router);
    }
}

impl Forwarded {
    pub(crate) fn attach(self: &Arc<Self>, router: Router) -> Attachment {
        *self.router.lock() = Some(router);
        Attachment(Arc::clone(self))
    }

    async fn respond(&self, stream: Stream) -> anyhow::Result<()> {
        let (mut sender, mut receiver) = stream.both()?;
        let call: Call = receiver.read_response(MAX_MESSAGE_BYTES, HEAD_TIMEOUT).await?;
        let request = Request::builder().method(call.method.as_str()).uri(call.target);
        let mut request = request.body(Body::from(call.body))?;
        *request.headers_mut() = decode(call.headers)?;
        request.extensions_mut().insert(Caller { peer: call.from, local: call.from });
        let router = self.router.lock().clone();
        let response = match router {
            Some(router) => TowerToHyperService::new(router).call(request).await?,
            None => {
                Problem::unavailable("the control node is starting or stopping").into_response()
            }
        };
        let (parts, body) = response.into_parts();
        let head = Head { status: parts.status.as_u16(), headers: encode(&parts.headers) };
        sender.write_message(&head).await?;
        let mut chunks = body.into_data_stream();
        while let Some(chunk) = chunks.next().await {
            let mut chunk = chunk.inspect_err(|_| sender.reset(ResetCode::Internal))?;
            while !chunk.is_empty() {
                sender.write_frame(chunk.split_to(chunk.len().min(MAX_FRAME_BYTES))).await?;
            }
        }
        sender.finish();
        Ok(())
    }
}

impl Service for Forwarded {
    fn kinds(&self) -> &'static [StreamKind] {
        &[StreamKind::Api]
    }

    fn serve(self: Arc<Self>, peer: Arc<Peer>, stream: Stream) -> Serving {
        Box::pin(async move {
            if let Err(error) = self.respond(stream).await {
                tracing::debug!(node = %peer.node(), %error, "forwarded call failed");
            }
        })
    }
}

fn encode(headers: &HeaderMap) -> Headers {
    let kept = headers.iter().filter(|(name, _)| !HOP_BY_HOP.contains(name));
    kept.map(|(name, value)| (name.to_string(), Bytes::copy_from_slice(value.as_bytes()))).collect()
}

fn decode(headers: Headers) -> anyhow::Result<HeaderMap> {
    let mut decoded = HeaderMap::new();
    for (name, value) in headers {
        decoded.try_append(HeaderName::try_from(name)?, HeaderValue::from_maybe_shared(value)?)?;
    }
    Ok(decoded)
}
