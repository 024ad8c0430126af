//! Byte ranges of responses that are in memory.

use base::range::{Asked, parse};
use http::header::{ACCEPT_RANGES, CONTENT_RANGE, IF_RANGE, RANGE};
use http::{HeaderMap, HeaderValue, StatusCode};

use super::body::Body;
use super::reply::{NO_STORE, Reply, problem};

/// Cuts a 200 with a known length down to what the request asks for.
pub(crate) fn apply(request: &HeaderMap, mut reply: Reply) -> Reply {
    let Some(len) = reply.body().len() else { return reply };
    reply.headers_mut().insert(ACCEPT_RANGES, HeaderValue::from_static("bytes"));
    // Nothing here carries a validator, so a condition on one never holds.
    let header = request.get(RANGE).filter(|_| !request.contains_key(IF_RANGE));
    let Some(header) = header.and_then(|h| h.to_str().ok()) else { return reply };
    match parse(header, len) {
        Asked::FullRequest => reply,
        Asked::Bytes(start, end) => {
            let body = std::mem::replace(reply.body_mut(), Body::empty());
            *reply.body_mut() = body.slice(start, end);
            *reply.status_mut() = StatusCode::PARTIAL_CONTENT;
            let value = format!("bytes {start}-{end}/{len}");
            if let Ok(value) = HeaderValue::from_str(&value) {
                reply.headers_mut().insert(CONTENT_RANGE, value);
            }
            reply
        }
        Asked::Unsatisfiable => {
            let detail = format!("the resource has {len} bytes");
            let mut reply = problem(StatusCode::RANGE_NOT_SATISFIABLE, NO_STORE, &detail);
            if let Ok(value) = HeaderValue::from_str(&format!("bytes */{len}")) {
                reply.headers_mut().insert(CONTENT_RANGE, value);
            }
            reply
        }
    }
}
