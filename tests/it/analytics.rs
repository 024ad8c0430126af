//! Stream health, statistics of viewers, reports and exports. This file has what the tests share.

mod engines;
mod export;
mod health;
pub(crate) mod mmdb;
mod reports;
mod viewers;
mod watch_time;

use std::net::SocketAddr;
use std::path::Path;

use anyhow::{Context, Result};
use serde_json::Value;
use testkit::process::{Ready, Tidewater};
use testkit::{eventually, http, json_server};
use tokio::sync::mpsc::Receiver;

use crate::chat::members::SECRET;

/// A cluster that takes tokens, with arguments and `key=value` settings separated by spaces.
async fn cluster(data: &Path, options: &str) -> Result<(Tidewater, Ready)> {
    let secret = format!("auth.token_secret={SECRET}");
    let mut args = vec!["--set", &secret, "--set", "analytics.interval=1s"];
    for option in options.split_whitespace() {
        args.extend((!option.starts_with("--")).then_some("--set"));
        args.push(option);
    }
    Tidewater::dev(data, &args).await
}

/// A back-end for one webhook: its settings, and its requests.
async fn backend(event: &str) -> Result<(String, Receiver<(String, Value)>)> {
    let (address, requests) = json_server::start(|_| (200, "")).await?;
    Ok((
        format!("hooks.url=http://{address}/ hooks.allow_private=true hooks.events={event}"),
        requests,
    ))
}

async fn get(server: SocketAddr, path: &str) -> Result<Value> {
    Ok(serde_json::from_slice(&http::get(server, path).await?.body)?)
}

/// Asks until the answer meets a condition.
async fn until(server: SocketAddr, path: &str, is_met: impl Fn(&Value) -> bool) -> Result<Value> {
    let found = eventually(path, async || get(server, path).await.ok().filter(&is_met)).await;
    found.context(get(server, path).await?)
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}
