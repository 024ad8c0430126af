//! `/console`: the operator's console, a page that asks the API of the listener it came from.
//!
//! In: requests on `admin.listen`. Out: the page and the files it names, which are the same for all callers and
//! hold nothing of the cluster: what it shows comes from `/api/v1`, where the guard decides.

use axum::{
    Router,
    extract::Path,
    response::{IntoResponse as _, Response},
    routing::get,
};
use edge::assets::{self, File};
use http::{HeaderValue, header};

use super::{AdminState, problem::Problem};

/// The outer bound; the page narrows it to what it needs itself. A room's preview is an edge's watch page in a frame.
const POLICY: HeaderValue = HeaderValue::from_static(
    "default-src 'self'; img-src 'self' blob:; frame-src http: https:; object-src 'none'; \
     base-uri 'none'; frame-ancestors 'none'",
);
/// The page names the files of its build, which have their content in their names.
const REVALIDATE: HeaderValue = HeaderValue::from_static("no-cache");
const IMMUTABLE: HeaderValue = HeaderValue::from_static("public, max-age=31536000, immutable");

/// The routes, open to all clients of the listener.
pub(super) fn routes() -> Router<AdminState> {
    Router::new().route("/console", get(page)).route("/assets/{*path}", get(asset))
}

async fn page() -> Response {
    file_response(assets::console(), REVALIDATE)
}

async fn asset(Path(path): Path<String>) -> Response {
    match assets::asset(&path) {
        Some(file) => file_response(file, IMMUTABLE),
        None => Problem::not_found("no such asset in this build").into_response(),
    }
}

fn file_response(File { bytes, content_type }: File, age: HeaderValue) -> Response {
    let headers = [
        (header::CONTENT_TYPE, HeaderValue::from_static(content_type)),
        (header::CACHE_CONTROL, age),
        (header::CONTENT_SECURITY_POLICY, POLICY),
        (header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff")),
        (header::REFERRER_POLICY, HeaderValue::from_static("no-referrer")),
    ];
    (headers, bytes).into_response()
}
