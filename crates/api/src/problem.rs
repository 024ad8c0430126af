//! Errors of the admin API as problem documents (RFC 9457).
//!
//! In: a status, a sentence for the reader, and a code for the program. Out: an `application/problem+json` body.

use std::borrow::Cow;

use axum::response::{IntoResponse, Response};
use http::{HeaderValue, StatusCode, header};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;
use wire::room;

/// The media type of problem documents (RFC 9457 section 3).
pub const PROBLEM_JSON: &str = "application/problem+json";

/// Every [`Problem::code`], besides those of the room protocol ([`room::Code`]) that a message is refused with. A
/// code keeps its name and its meaning.
pub const CODES: &[&str] = &[
    "bad_request",
    "token_missing",
    "token_wrong",
    "token_expired",
    "token_revoked",
    "forbidden",
    "scope_missing",
    "role_forbidden",
    "not_found",
    "room_not_active",
    "room_empty",
    "unknown_key",
    "unknown_node",
    "unknown_order",
    "unknown_target",
    "unknown_recording",
    "legal_hold",
    "method_not_allowed",
    "conflict",
    "not_configured",
    "upgrade_not_finished",
    "node_removed",
    "in_progress",
    "changed",
    "body_too_large",
    "unsupported_media_type",
    "invalid",
    "idempotency_key_reused",
    "rate_limited",
    "internal",
    "unavailable",
];

/// An error response (RFC 9457).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Problem {
    /// Always `about:blank`.
    #[serde(rename = "type")]
    #[schema(value_type = String)]
    kind: Box<str>,
    /// Reason phrase of the status.
    pub title: String,
    /// HTTP status code.
    status: u16,
    /// Stable, machine-readable error code. Empty in responses of older nodes.
    #[serde(default)]
    #[schema(value_type = String, required)]
    pub code: Cow<'static, str>,
    /// Human-readable explanation and remedy. The wording may change.
    pub detail: String,
    #[serde(skip)]
    retry_after_s: Option<u32>,
}

impl Problem {
    /// A problem without a type of its own: the status says what kind it is, and names the code unless
    /// [`Problem::with_code`] does.
    #[must_use]
    pub fn new(status: StatusCode, detail: impl Into<String>) -> Self {
        Self {
            kind: "about:blank".into(),
            title: status.canonical_reason().unwrap_or("Error").to_owned(),
            status: status.as_u16(),
            code: Cow::Borrowed(code_of(status)),
            detail: detail.into(),
            retry_after_s: None,
        }
    }

    /// The same with a code of its own.
    #[must_use]
    pub fn with_code(self, code: &'static str) -> Self {
        debug_assert!(CODES.contains(&code), "{code} is not in the list");
        Self { code: Cow::Borrowed(code), ..self }
    }

    /// The same with the code that members of rooms are told.
    #[must_use]
    pub fn with_room_code(self, code: room::Code) -> Self {
        Self { code: Cow::Borrowed(code.label()), ..self }
    }

    /// A malformed request.
    #[must_use]
    pub fn bad_request(detail: impl Into<String>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, detail)
    }

    /// A call that the roles of this node do not permit.
    #[must_use]
    pub fn role_forbidden(detail: impl Into<String>) -> Self {
        Self::new(StatusCode::FORBIDDEN, detail).with_code("role_forbidden")
    }

    /// Something that is not there.
    #[must_use]
    pub fn not_found(detail: impl Into<String>) -> Self {
        Self::new(StatusCode::NOT_FOUND, detail)
    }

    /// A request that is well formed and yet makes no sense.
    #[must_use]
    pub fn unprocessable(detail: impl Into<String>) -> Self {
        Self::new(StatusCode::UNPROCESSABLE_ENTITY, detail)
    }

    /// A body beyond [`super::MAX_BODY_BYTES`].
    #[must_use]
    pub fn too_long() -> Self {
        let what = format!("the request body exceeds {} bytes", super::MAX_BODY_BYTES);
        Self::new(StatusCode::PAYLOAD_TOO_LARGE, what)
    }

    /// The problem behind a refusal that came from the router's own code, as plain text.
    #[must_use]
    pub fn of_status(status: StatusCode) -> Self {
        match status {
            StatusCode::PAYLOAD_TOO_LARGE => Self::too_long(),
            StatusCode::BAD_REQUEST => {
                Self::bad_request("cannot read the path or the request body; both must be UTF-8")
            }
            status => Self::new(status, "the request cannot be processed"),
        }
    }

    /// Something that may work in a moment.
    #[must_use]
    pub fn unavailable(detail: impl Into<String>) -> Self {
        let problem = Self::new(StatusCode::SERVICE_UNAVAILABLE, detail);
        Self { retry_after_s: Some(1), ..problem }
    }

    /// The same, worth asking again after so many seconds.
    #[must_use]
    pub fn after(self, seconds: u32) -> Self {
        Self { retry_after_s: Some(seconds), ..self }
    }

    /// The status.
    #[must_use]
    pub fn status(&self) -> StatusCode {
        StatusCode::from_u16(self.status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR)
    }
}

/// The code of a problem of which no more is known than its status.
fn code_of(status: StatusCode) -> &'static str {
    match status.as_u16() {
        401 => "token_wrong",
        403 => "forbidden",
        404 => "not_found",
        405 => "method_not_allowed",
        409 => "conflict",
        412 => "changed",
        413 => "body_too_large",
        415 => "unsupported_media_type",
        422 => "invalid",
        429 => "rate_limited",
        503 => "unavailable",
        500.. => "internal",
        _ => "bad_request",
    }
}

impl IntoResponse for Problem {
    fn into_response(self) -> Response {
        let body = serde_json::to_vec(&self).expect("strings and numbers always serialise");
        let mut response = (self.status(), body).into_response();
        let headers = response.headers_mut();
        headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(PROBLEM_JSON));
        if self.status() == StatusCode::UNAUTHORIZED {
            headers.insert(header::WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"));
        }
        if let Some(seconds) = self.retry_after_s {
            headers.insert(header::RETRY_AFTER, HeaderValue::from(seconds));
        }
        response
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn problems_have_standard_fields() {
        let problem = Problem::not_found("room live/x is not active");
        let json = serde_json::to_value(&problem).unwrap();
        assert_eq!(
            json,
            serde_json::json!({
                "type": "about:blank",
                "title": "Not Found",
                "status": 404,
                "code": "not_found",
                "detail": "room live/x is not active",
            })
        );
        let response = Problem::unavailable("no leader").into_response();
        assert_eq!(response.headers()["retry-after"], "1");
        assert_eq!(response.headers()["content-type"], PROBLEM_JSON);
        let response = Problem::new(StatusCode::UNAUTHORIZED, "x").into_response();
        assert_eq!(response.headers()["www-authenticate"], "Bearer");
    }
}
