//! The router, the access rules and the OpenAPI document, all derived from the `#[utoipa::path]` of each handler.
//!
//! To add a route, annotate its handler and list it in the `router!` of the same file.

mod document;

use auth::AdminScope::{self, Cluster, Read};
use axum::{Json, Router};
use http::Method;
use serde_json::{Value, json};
use telemetry::version::Versions;
use utoipa::openapi::OpenApi;
use utoipa_axum::router::OpenApiRouter;

use crate::{AdminState, v1, view};

/// The API's router, unguarded, and the rules that its guard must apply.
pub(crate) fn router() -> (Router<AdminState>, Rules) {
    let (router, openapi) = declared().split_for_parts();
    (router, Rules::of(&openapi))
}

/// The OpenAPI 3.1 document.
#[must_use]
pub fn document() -> Value {
    document::complete(&declared().into_openapi())
}

fn declared() -> OpenApiRouter<AdminState> {
    let all = v1::routes().merge(v1::router!("Service": version, openapi));
    OpenApiRouter::default().nest("/api/v1", all)
}

/// Get the version of this build and of its protocols.
#[utoipa::path(get, path = "/version", security(("bearer" = [Read])),
    responses((status = 200, body = view::schemas::Version)))]
async fn version() -> Json<Versions> {
    Json(Versions::of_this_build())
}

/// Get this OpenAPI document.
#[utoipa::path(get, path = "/openapi.json", security(("bearer" = [Read])),
    responses((status = 200, body = Value)))]
async fn openapi() -> Json<Value> {
    Json(document())
}

/// The guard's rule for one operation.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Rule {
    /// The scope that a token needs.
    pub(crate) scope: AdminScope,
    /// Whether the operation takes an `Idempotency-Key`.
    pub(crate) idempotent: bool,
}

/// The rules of all operations: path template, method and rule.
pub(crate) struct Rules(Vec<(String, String, Rule)>);

impl Rules {
    fn of(openapi: &OpenApi) -> Self {
        let mut paths = json!(openapi.paths);
        let rules = document::operations(&mut paths).map(|(path, method, operation)| {
            let mut parameters = operation["parameters"].as_array().into_iter().flatten();
            let idempotent = parameters.any(|parameter| parameter["name"] == "Idempotency-Key");
            let rule = Rule { scope: document::scope(operation), idempotent };
            (path.to_owned(), method.to_uppercase(), rule)
        });
        let mut rules = Vec::from_iter(rules);
        // The router prefers a literal segment to a parameter, so the first match must too.
        rules.sort_by_key(|(path, ..)| Vec::from_iter(path.split('/').map(is_parameter)));
        Self(rules)
    }

    /// The rule for a request. One that matches no operation needs the highest scope.
    pub(crate) fn find(&self, method: &Method, path: &str) -> Rule {
        let method = if method == Method::HEAD { "GET" } else { method.as_str() };
        let found = self.0.iter().find(|(template, of, _)| of == method && matches(template, path));
        let scope = if path == "/metrics" { Read } else { Cluster };
        found.map_or(Rule { scope, idempotent: false }, |(.., rule)| *rule)
    }
}

fn is_parameter(segment: &str) -> bool {
    segment.starts_with('{')
}

fn matches(template: &str, path: &str) -> bool {
    let (expected, given) = (template.split('/'), path.split('/'));
    expected.clone().count() == given.clone().count()
        && expected.zip(given).all(|(a, b)| a == b || (is_parameter(a) && !b.is_empty()))
}

#[cfg(test)]
mod tests;
