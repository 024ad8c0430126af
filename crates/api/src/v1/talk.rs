//! `/api/v1/rooms/{app}/{name}/…`: what moderators do in a room, and what goes on there.
//!
//! In: requests that the guard let through, at any node. Out: acts of the room's sequencer, and its
//! figures; the room's home is asked, wherever that is.

use std::{net::IpAddr, time::Duration};

use axum::{
    Json, Router,
    body::Bytes,
    extract::{Path, State},
    routing::{get, post},
};
use http::{HeaderMap, StatusCode};
use prost::Message as _;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;
use wire::RoomId;
use wire::node_api::{ChatStats, NodeRequest, NodeResponse};
use wire::room::model::{Mode, User};
use wire::room::relay::{ModerationAction, ModerationTarget, Sanction};
use wire::room::text::{self, BadText};

use super::{ApiResult, json};
use crate::{AdminState, problem::Problem};
use config::timestamp::now_ms;

/// Time for a room's home to begin ordering messages.
const HOME_READY_TIMEOUT: Duration = Duration::from_secs(2);

/// The routes, unguarded.
pub(super) fn routes() -> Router<AdminState> {
    Router::new()
        .route("/api/v1/rooms/{app}/{name}/moderation", post(moderate))
        .route("/api/v1/rooms/{app}/{name}/interaction", get(interaction))
        .route("/api/v1/rooms/{app}/{name}/members", get(members))
}

/// ModerationAction of a moderator.
#[derive(Debug, Deserialize)]
#[serde(tag = "action", rename_all = "lowercase", deny_unknown_fields)]
enum Moderation {
    Delete { ids: Vec<String> },
    Approve { ids: Vec<String> },
    Reject { ids: Vec<String> },
    Clear { user: String },
    Mute { user: Option<String>, address: Option<IpAddr>, seconds: Option<u64> },
    Ban { user: Option<String>, address: Option<IpAddr>, seconds: Option<u64> },
    Pardon { user: Option<String>, address: Option<IpAddr> },
    Kick { user: Option<String>, address: Option<IpAddr> },
    Mode(Mode),
    Pin { text: String, ttl: Option<u32> },
    Set { key: String, value: String, ttl: Option<u32> },
}

/// Activity of a room's members.
#[derive(Debug, Serialize)]
struct Interaction {
    members: u64,
    likes: u64,
    likes_per_second: u64,
    edges: u32,
    offset: u64,
    mode: Mode,
    sanctions: u32,
}

/// The members of a room.
#[derive(Debug, Serialize)]
struct Members {
    /// Their number.
    members: u64,
    /// Host and moderators first; of a large room some.
    users: Vec<User>,
}

async fn moderate(
    State(state): State<AdminState>,
    Path((app, name)): Path<(String, String)>,
    headers: HeaderMap,
    body: Bytes,
) -> ApiResult<StatusCode> {
    let room = room(&app, &name)?;
    let act = act(json(&headers, &body)?)?;
    tracing::info!(%room, ?act, "moderation by the API");
    let moderate = NodeRequest::Moderate { room: room.clone(), by: "api".to_owned(), act };
    match ask_home(&state, &room, moderate).await? {
        NodeResponse::Moderated => Ok(StatusCode::NO_CONTENT),
        other => Err(unexpected(&other)),
    }
}

async fn interaction(
    State(state): State<AdminState>,
    Path((app, name)): Path<(String, String)>,
) -> ApiResult<Json<Interaction>> {
    let room = room(&app, &name)?;
    let figures = figures(&state, &room).await?;
    Ok(Json(Interaction {
        members: figures.members,
        likes: figures.likes,
        likes_per_second: figures.likes_per_s,
        edges: figures.edges,
        offset: figures.head,
        mode: figures.mode,
        sanctions: figures.sanctions,
    }))
}

async fn members(
    State(state): State<AdminState>,
    Path((app, name)): Path<(String, String)>,
) -> ApiResult<Json<Members>> {
    let ChatStats { members, users, .. } = figures(&state, &room(&app, &name)?).await?;
    let users = users.iter().filter_map(|bytes| User::decode(&**bytes).ok()).collect();
    Ok(Json(Members { members, users }))
}

async fn figures(state: &AdminState, room: &RoomId) -> ApiResult<ChatStats> {
    match ask_home(state, room, NodeRequest::ChatStats { room: room.clone() }).await? {
        NodeResponse::ChatStats { figures: Some(figures) } => Ok(figures),
        NodeResponse::ChatStats { figures: None } => {
            Err(Problem::not_found(format!("{room} has no members")).with_code("room_empty"))
        }
        other => Err(unexpected(&other)),
    }
}

/// Sends a request to the room's home, and waits for one that is still taking the room over.
pub(super) async fn ask_home(
    state: &AdminState,
    room: &RoomId,
    request: NodeRequest,
) -> ApiResult<NodeResponse> {
    let settled = Instant::now() + HOME_READY_TIMEOUT;
    let mut found = state.node_api.ask_home(&state.client, room, request.clone()).await;
    while matches!(&found, Ok(NodeResponse::Failed { later: true, .. })) && Instant::now() < settled
    {
        tokio::time::sleep(HOME_READY_TIMEOUT / 20).await;
        found = state.node_api.ask_home(&state.client, room, request.clone()).await;
    }
    match found {
        Ok(NodeResponse::Failed { why, later: true }) => Err(Problem::unavailable(why)),
        Ok(NodeResponse::Failed { why, later: false }) => Err(Problem::unprocessable(why)),
        Ok(found) => Ok(found),
        Err(error) => Err(Problem::unavailable(format!("the home of {room}: {error}"))),
    }
}

/// The problem for an unexpected response of a home.
pub(super) fn unexpected(found: &NodeResponse) -> Problem {
    tracing::warn!(?found, "unexpected response from home");
    Problem::unavailable("the room's home gave an unexpected response")
}

fn act(moderation: Moderation) -> ApiResult<ModerationAction> {
    let sanction = |user, address, seconds: Option<u64>, ban| {
        let until_unix_ms = seconds.map(|s| now_ms().saturating_add(s.saturating_mul(1000)));
        Ok::<_, Problem>(ModerationAction::Sanction(Sanction {
            target: target(user, address)?,
            ban,
            until_unix_ms,
        }))
    };
    Ok(match moderation {
        Moderation::Delete { ids } => ModerationAction::Delete(ids),
        Moderation::Approve { ids } => ModerationAction::Approve(ids),
        Moderation::Reject { ids } => ModerationAction::Reject(ids),
        Moderation::Clear { user } => ModerationAction::Clear(user),
        Moderation::Mute { user, address, seconds } => sanction(user, address, seconds, false)?,
        Moderation::Ban { user, address, seconds } => sanction(user, address, seconds, true)?,
        Moderation::Pardon { user, address } => ModerationAction::Pardon(target(user, address)?),
        Moderation::Kick { user, address } => ModerationAction::Kick(target(user, address)?),
        Moderation::Mode(mode) => ModerationAction::Mode(mode),
        Moderation::Pin { text, ttl } => match text::normalise(&text) {
            Ok(text) => ModerationAction::set("pin".to_owned(), text, ttl),
            Err(BadText::Empty) => ModerationAction::Set("pin".to_owned(), String::new()),
            Err(bad) => return Err(Problem::unprocessable(format!("bad_request: {bad}"))),
        },
        Moderation::Set { key, .. } if key == "mode" || key == "pin" => {
            return Err(Problem::bad_request("mode and pin have actions of their own"));
        }
        Moderation::Set { key, value, ttl } => ModerationAction::set(key, value, ttl),
    })
}

fn target(user: Option<String>, address: Option<IpAddr>) -> ApiResult<ModerationTarget> {
    match (user, address) {
        (Some(user), None) if !user.is_empty() => Ok(ModerationTarget::User(user)),
        (None, Some(address)) => Ok(ModerationTarget::Address(address.to_canonical())),
        _ => Err(Problem::bad_request("name a user or an address")),
    }
}

fn room(app: &str, name: &str) -> ApiResult<RoomId> {
    RoomId::new(app, name).map_err(|e| Problem::bad_request(e.to_string()))
}
