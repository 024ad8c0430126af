//! `/api/v1/rooms/{app}/{name}/…`: what moderators do in a room, and what goes on there.
//!
//! In: requests that the guard let through, at any node. Out: acts of the room's sequencer, and its
//! figures; the room's home is asked, wherever that is.

use std::{net::IpAddr, time::Duration};

use auth::AdminScope::{Moderate, Read};
use axum::{
    Extension, Json,
    body::Bytes,
    extract::{Path, State},
};
use base::clock;
use http::{HeaderMap, StatusCode};
use prost::Message as _;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;
use utoipa::ToSchema;
use wire::RoomId;
use wire::node_api::{ChatStats, NodeRequest, NodeResponse};
use wire::room::model::{Mode, User};
use wire::room::relay::{ModerationAction, ModerationTarget, PenaltyKind, Sanction};
use wire::room::text::{self, BadText};

use super::{ApiResult, Routes, json, router};
use crate::{
    AdminState,
    guard::Principal,
    problem::Problem,
    view::{format, schemas},
};

/// Time for a room's home to begin ordering messages.
const HOME_READY_TIMEOUT: Duration = Duration::from_secs(2);

pub(super) fn routes() -> Routes {
    router!("Chat": moderate, interaction, members)
}

/// A moderation action.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(tag = "action", rename_all = "lowercase", deny_unknown_fields)]
enum Moderation {
    /// Delete messages for all viewers.
    #[schema(title = "DeleteMessages")]
    Delete {
        /// Message IDs.
        ids: Vec<String>,
    },
    /// Publish messages that are held for review.
    #[schema(title = "ApproveMessages")]
    Approve {
        /// Message IDs.
        ids: Vec<String>,
    },
    /// Discard messages that are held for review.
    #[schema(title = "RejectMessages")]
    Reject {
        /// Message IDs.
        ids: Vec<String>,
    },
    /// Delete all messages of a user.
    #[schema(title = "ClearUser")]
    Clear {
        /// User ID.
        user: String,
    },
    /// Prevent a user or an address from sending messages.
    #[schema(title = "Mute")]
    Mute {
        /// User ID.
        #[schema(min_length = 1)]
        user: Option<String>,
        /// IP address.
        #[schema(value_type = Option<String>, format = "ipv4")]
        address: Option<IpAddr>,
        /// Duration, in seconds; by default until lifted.
        #[schema(value_type = Option<format::Unsigned>)]
        seconds: Option<u64>,
    },
    /// Exclude a user or an address from the chat.
    #[schema(title = "Ban")]
    Ban {
        /// User ID.
        #[schema(min_length = 1)]
        user: Option<String>,
        /// IP address.
        #[schema(value_type = Option<String>, format = "ipv4")]
        address: Option<IpAddr>,
        /// Duration, in seconds; by default until lifted.
        #[schema(value_type = Option<format::Unsigned>)]
        seconds: Option<u64>,
    },
    /// Lift mutes; bans remain in effect.
    #[schema(title = "Unmute")]
    Unmute {
        /// User ID.
        #[schema(min_length = 1)]
        user: Option<String>,
        /// IP address.
        #[schema(value_type = Option<String>, format = "ipv4")]
        address: Option<IpAddr>,
    },
    /// Lift bans; mutes remain in effect.
    #[schema(title = "Unban")]
    Unban {
        /// User ID.
        #[schema(min_length = 1)]
        user: Option<String>,
        /// IP address.
        #[schema(value_type = Option<String>, format = "ipv4")]
        address: Option<IpAddr>,
    },
    /// Lift all mutes and bans.
    #[schema(title = "Pardon")]
    Pardon {
        /// User ID.
        #[schema(min_length = 1)]
        user: Option<String>,
        /// IP address.
        #[schema(value_type = Option<String>, format = "ipv4")]
        address: Option<IpAddr>,
    },
    /// Close the chat connections of a user or an address.
    #[schema(title = "Kick")]
    Kick {
        /// User ID.
        #[schema(min_length = 1)]
        user: Option<String>,
        /// IP address.
        #[schema(value_type = Option<String>, format = "ipv4")]
        address: Option<IpAddr>,
    },
    /// Replace all chat restrictions.
    #[schema(title = "SetMode", value_type = schemas::Mode)]
    Mode(Mode),
    /// Pin a text.
    #[schema(title = "PinText")]
    Pin {
        /// Text to pin; an empty string removes the pin.
        text: String,
        /// Seconds until it is removed; no limit by default.
        #[schema(value_type = Option<format::U32>)]
        ttl: Option<u32>,
    },
    /// Set a key of the room's persistent state.
    #[schema(title = "SetState")]
    Set {
        /// Key name; must not be `mode` or `pin`.
        key: String,
        /// Value; an empty string removes the key.
        value: String,
        /// Seconds until it is removed; no limit by default.
        #[schema(value_type = Option<format::U32>)]
        ttl: Option<u32>,
    },
}

/// Chat activity of a room.
#[derive(Debug, Serialize, ToSchema)]
struct Interaction {
    /// Number of connected members.
    members: u64,
    /// Likes since the room was opened.
    likes: u64,
    /// Likes in the last second.
    likes_per_second: u64,
    /// Number of edges with members.
    edges: u32,
    /// Offset of the newest message.
    offset: u64,
    /// Active chat restrictions.
    #[schema(value_type = schemas::Mode)]
    mode: Mode,
    /// Number of users and addresses that are muted or banned.
    sanctions: u32,
}

/// The chat members of a room.
#[derive(Debug, Serialize, ToSchema)]
struct Members {
    /// Number of connected members.
    members: u64,
    /// Members, with the host and moderators first. A large room returns only a subset.
    #[schema(value_type = Vec<schemas::User>)]
    users: Vec<User>,
}

/// Moderate a room's chat.
#[utoipa::path(post, path = "/rooms/{app}/{name}/moderation", security(("bearer" = [Moderate])),
    request_body = Moderation, responses((status = 204)))]
async fn moderate(
    State(state): State<AdminState>,
    Extension(caller): Extension<Principal>,
    Path((app, name)): Path<(String, String)>,
    headers: HeaderMap,
    body: Bytes,
) -> ApiResult<StatusCode> {
    let room = room(&app, &name)?;
    let moderation = json(&headers, &body)?;
    if matches!(
        moderation,
        Moderation::Ban { seconds: Some(_), .. } | Moderation::Mute { seconds: Some(_), .. }
    ) {
        state.client.clock_checked().await;
    }
    let act = act(moderation)?;
    tracing::info!(%room, ?act, "moderation by the API");
    let moderate = NodeRequest::Moderate { room: room.clone(), by: caller.name, act };
    match ask_home(&state, &room, moderate).await? {
        NodeResponse::Moderated => Ok(StatusCode::NO_CONTENT),
        other => Err(unexpected(&other)),
    }
}

/// Get a room's chat activity.
#[utoipa::path(get, path = "/rooms/{app}/{name}/interaction", security(("bearer" = [Read])),
    responses((status = 200, body = Interaction)))]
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

/// List a room's chat members.
#[utoipa::path(get, path = "/rooms/{app}/{name}/members", security(("bearer" = [Read])),
    responses((status = 200, body = Members)))]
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
    Problem::unavailable("unexpected response from the room's home")
}

fn act(moderation: Moderation) -> ApiResult<ModerationAction> {
    let sanction = |user, address, seconds: Option<u64>, ban| {
        let until_unix_ms =
            seconds.map(|s| clock::unix_ms().saturating_add(s.saturating_mul(1000)));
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
        Moderation::Unmute { user, address } => {
            ModerationAction::Lift(target(user, address)?, PenaltyKind::Mute)
        }
        Moderation::Unban { user, address } => {
            ModerationAction::Lift(target(user, address)?, PenaltyKind::Ban)
        }
        Moderation::Pardon { user, address } => ModerationAction::Pardon(target(user, address)?),
        Moderation::Kick { user, address } => ModerationAction::Kick(target(user, address)?),
        Moderation::Mode(mode) => ModerationAction::Mode(mode),
        Moderation::Pin { text, ttl } => match text::normalise_lines(&text) {
            Ok(text) => ModerationAction::set("pin".to_owned(), text, ttl),
            Err(BadText::Empty) => ModerationAction::Set("pin".to_owned(), String::new()),
            Err(bad) => return Err(Problem::unprocessable(format!("bad_request: {bad}"))),
        },
        Moderation::Set { key, .. } if key == "mode" || key == "pin" => {
            return Err(Problem::bad_request("mode and pin must be set with their own actions"));
        }
        Moderation::Set { key, value, ttl } => ModerationAction::set(key, value, ttl),
    })
}

fn target(user: Option<String>, address: Option<IpAddr>) -> ApiResult<ModerationTarget> {
    match (user, address) {
        (Some(user), None) if !user.is_empty() => Ok(ModerationTarget::User(user)),
        (None, Some(address)) => Ok(ModerationTarget::Address(address.to_canonical())),
        _ => Err(Problem::bad_request("specify a user or an address")),
    }
}

fn room(app: &str, name: &str) -> ApiResult<RoomId> {
    RoomId::new(app, name).map_err(|e| Problem::bad_request(e.to_string()))
}
