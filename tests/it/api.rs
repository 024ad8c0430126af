//! The HTTP API, webhooks, metrics and traces.

pub(crate) mod backend;
mod examples;
mod metrics;
mod openapi;
mod traces;
mod watching;
