//! `/api/v1/caller`: the name and the scopes of whoever asks, so that a client offers only what will be allowed.

use auth::AdminScope::{self, Read};
use axum::{Extension, Json};
use serde::Serialize;
use utoipa::ToSchema;

use super::{Routes, router};
use crate::guard::Principal;

pub(super) fn routes() -> Routes {
    router!("Access": caller)
}

/// The caller of a request.
#[derive(Debug, Serialize, ToSchema)]
struct Caller {
    /// Name in audit events: that of a scoped token, `admin`, or `local` without a token.
    name: String,
    /// Granted scopes.
    scopes: Vec<String>,
}

/// Get the name and scopes of the request's token.
#[utoipa::path(get, path = "/caller", security(("bearer" = [Read])), responses((status = 200, body = Caller)))]
async fn caller(Extension(principal): Extension<Principal>) -> Json<Caller> {
    let granted = AdminScope::ALL.into_iter().filter(|scope| principal.has_scope(*scope));
    let scopes = granted.map(|scope| scope.to_string()).collect();
    Json(Caller { name: principal.name, scopes })
}
