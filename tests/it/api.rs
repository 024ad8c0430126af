//! The HTTP API, webhooks, metrics and traces.

pub(crate) mod backend;
mod cli_tls;
mod examples;
mod metrics;
mod openapi;
mod show;
mod times;
mod traces;
mod watching;
