//! Credentials, their issuers and their revocation; private rooms and what tokens allow in them.

mod api_tokens;
mod auth_matrix;
mod caches;
mod credentials;
mod issuers;
mod private_rooms;
mod revocations;
mod routes;
mod secrets;
mod sessions;

use std::net::SocketAddr;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use testkit::publisher::Publisher;
use testkit::{PATIENCE, eventually, http};
use tokio::net::TcpStream;
use tokio::task::JoinHandle;

/// A member's token for `paid/*` from the API, with these fields in addition.
async fn token(admin: SocketAddr, user: &str, fields: Value) -> Result<String> {
    let expires_unix_s = base::clock::unix_s() + 600;
    let mut body =
        json!({"room": "paid/*", "role": "member", "user": user, "expires_unix_s": expires_unix_s});
    fields.as_object().into_iter().flatten().for_each(|(name, value)| body[name] = value.clone());
    let created = http::post(admin, "/api/v1/tokens", &body).await?;
    let token =
        serde_json::from_slice::<Value>(&created.body)?["token"].as_str().map(str::to_owned);
    token.context(created.text())
}

async fn set_visibility(admin: SocketAddr, room: &str, is_public: bool) -> Result<()> {
    let set =
        http::put(admin, "/api/v1/visibility", &json!({"room": room, "public": is_public})).await?;
    ensure!(set.status == 200, "{}", set.text());
    Ok(())
}

async fn publish(rtmp: SocketAddr, app: &str, name: &str) -> Result<JoinHandle<Result<()>>> {
    let mut publisher = Publisher::connect(rtmp, app, name).await?;
    Ok(tokio::spawn(async move { publisher.send(8 * PATIENCE).await }))
}

/// Waits for a response with this status, and returns its text.
async fn responds(edge: SocketAddr, path: &str, status: u16) -> Result<String> {
    let look = async || http::get(edge, path).await.ok().filter(|it| it.status == status);
    Ok(eventually(&format!("{status} for {path}"), look).await?.text())
}

/// The URI of the last complete segment of a playlist.
fn last_segment(playlist: &str) -> Result<&str> {
    playlist.lines().rfind(|line| !line.starts_with('#')).context("no segment")
}

/// Reads a stream until the server ends it.
async fn ends(mut socket: TcpStream) -> Result<()> {
    let mut sink = tokio::io::sink();
    let read = tokio::time::timeout(PATIENCE, tokio::io::copy(&mut socket, &mut sink)).await;
    read.map(drop).context("the stream continues")
}
