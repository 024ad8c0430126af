//! Calls that would do harm when made twice: those with an `Idempotency-Key` are made once.
//!
//! In: a call that the guard let through, and how to answer it. Out: the answer, or, to a retry, the first one
//! again. Caller, path and key name a call; the leader remembers it ([`super::idempotency`]).

use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use axum::{
    body::{Body, Bytes, to_bytes},
    extract::Request,
    middleware::Next,
    response::{IntoResponse as _, Response},
};
use http::{HeaderMap, HeaderName, HeaderValue, StatusCode, header};
use wire::node_api::{CallState, NodeRequest, NodeResponse};

use super::{AdminState, MAX_BODY_BYTES, guard::Principal, problem::Problem};

/// Carries the key (draft-ietf-httpapi-idempotency-key-header).
const IDEMPOTENCY_KEY: HeaderName = HeaderName::from_static("idempotency-key");
/// Longest key, in bytes.
const MAX_KEY_BYTES: usize = 128;
/// Longest answer that is remembered; those of the API's makers are some hundred bytes.
const MAX_ANSWER_BYTES: usize = 64 << 10;
/// Time for which the outcome of a call is awaited. A failure frees its key, so it must not be reported while a slow
/// disk may still commit the change. Less than the time for which the leader holds the key.
const OUTCOME_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(25);
/// Says that an answer is that of an earlier call.
const REPLAYED: HeaderName = HeaderName::from_static("idempotent-replayed");

/// Answers a call by `next`, unless it was made before.
pub(super) async fn answer(
    state: &AdminState,
    principal: &Principal,
    request: Request,
    next: Next,
) -> Response {
    let key = match key(request.headers()) {
        Ok(Some(key)) => key,
        Ok(None) => return next.run(request).await,
        Err(problem) => return problem.into_response(),
    };
    let call = format!("{} {} {} {key}", principal.name, request.method(), request.uri());
    let (head, body) = request.into_parts();
    let Ok(body) = to_bytes(body, MAX_BODY_BYTES).await else {
        return Problem::too_long().into_response();
    };
    let mut digest = DefaultHasher::new();
    body.hash(&mut digest);
    let recall = NodeRequest::BeginCall { call: call.clone(), digest: digest.finish() };
    match state.node_api.idempotency_call(&state.client, recall).await {
        Ok(NodeResponse::Call(CallState::New)) => {}
        Ok(NodeResponse::Call(CallState::Answered { status, body })) => {
            return replay(status, body);
        }
        Ok(NodeResponse::Call(CallState::Busy)) => {
            let what = "a request with this Idempotency-Key is still in progress; try again";
            let problem = Problem::new(StatusCode::CONFLICT, what).with_code("in_progress");
            return problem.after(1).into_response();
        }
        Ok(NodeResponse::Call(CallState::Other)) => {
            let what = "this Idempotency-Key was used for a different request; use a new key";
            return Problem::unprocessable(what)
                .with_code("idempotency_key_reused")
                .into_response();
        }
        Ok(_) => return Problem::unavailable("the leader did not respond").into_response(),
        Err(error) => return Problem::unavailable(error.to_string()).into_response(),
    }
    let answered = ::cluster::with_request_timeout(
        OUTCOME_TIMEOUT,
        next.run(Request::from_parts(head, Body::from(body))),
    )
    .await;
    let (head, body) = answered.into_parts();
    let body = to_bytes(body, MAX_ANSWER_BYTES).await.unwrap_or_default();
    let answer = head.status.is_success().then(|| (head.status.as_u16(), body.clone()));
    let keep = NodeRequest::EndCall { call, answer };
    if let Err(error) = state.node_api.idempotency_call(&state.client, keep).await {
        tracing::warn!(%error, "answer not stored for retries");
    }
    Response::from_parts(head, Body::from(body))
}

/// The key of a call, if it has one.
///
/// # Errors
/// The problem to answer with, if it is none.
pub(super) fn key(headers: &HeaderMap) -> Result<Option<&str>, Problem> {
    let Some(key) = headers.get(IDEMPOTENCY_KEY) else { return Ok(None) };
    let is_key = |key: &&str| {
        (1..=MAX_KEY_BYTES).contains(&key.len()) && key.bytes().all(|byte| byte.is_ascii_graphic())
    };
    let what = || format!("Idempotency-Key: must be 1 to {MAX_KEY_BYTES} visible ASCII characters");
    key.to_str().ok().filter(is_key).map(Some).ok_or_else(|| Problem::bad_request(what()))
}

fn replay(status: u16, body: Bytes) -> Response {
    let status = StatusCode::from_u16(status).unwrap_or(StatusCode::OK);
    let headers = [
        (header::CONTENT_TYPE, HeaderValue::from_static("application/json")),
        (REPLAYED, HeaderValue::from_static("true")),
    ];
    (status, headers, body).into_response()
}
