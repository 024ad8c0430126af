//! `PUT /api/v1/rooms/{app}/{name}`: everything an app hands out for a room, in one answer.
//!
//! In: the user and the lifetime. Out: where to push, to watch and to talk, with what lets the publisher and the
//! user in. Keeps nothing: asked again, the answer is as good, with tokens of its own. With `open` the room gets
//! its home at once.

use std::net::SocketAddr;

use auth::AdminScope::Rooms;
use auth::{Capability, Denylist, Role, Scope, signed_name};
use axum::{
    Json,
    body::Bytes,
    extract::{Path, State},
};
use base::clock;
use http::HeaderMap;
use wire::{
    RoomId,
    control::{NodeState, Roles},
};

use super::tokens::{self, Holder, sign_token};
use super::{
    ApiResult, Routes, control, obs, optional_json, push_server, pushes, reachable_address,
    room_of, router,
};
use crate::{AdminState, problem::Problem, view};
use config::{Config, PublishPolicy};

/// Lifetime of push URLs, unless the caller says: a day of streaming.
const PUSH_TTL_S: u64 = 86_400;
/// Lifetime of the token and the play URLs, unless the caller says.
const TTL_S: u64 = 4 * 3600;
/// Longest SRT stream ID.
const MAX_STREAM_ID_BYTES: usize = 512;

pub(super) fn routes() -> Routes {
    router!("Rooms": open)
}

/// Get a room's publish, playback and chat URLs, with new tokens.
#[utoipa::path(put, path = "/rooms/{app}/{name}", security(("bearer" = [Rooms])),
    request_body = Option<view::RoomWanted>, responses((status = 200, body = view::RoomOpened)))]
async fn open(
    State(state): State<AdminState>,
    Path((app, name)): Path<(String, String)>,
    headers: HeaderMap,
    body: Bytes,
) -> ApiResult<Json<view::RoomOpened>> {
    let room = room_of(&app, &name)?;
    let wanted: view::RoomWanted = optional_json(&headers, &body)?;
    tokens::check_holder(wanted.user.as_deref(), wanted.name.as_deref())?;
    tokens::check_profile(&wanted.profile)?;
    let lifetimes = [wanted.ttl_s, wanted.push_ttl_s];
    if lifetimes.iter().flatten().any(|ttl| !(1..=tokens::MAX_LIFETIME.as_secs()).contains(ttl)) {
        return Err(Problem::bad_request(
            "ttl_s, push_ttl_s: must be between one second and one year",
        ));
    }
    let config = state.config.borrow().clone();
    let now_s = clock::unix_s();
    let push_until_s = now_s.saturating_add(wanted.push_ttl_s.unwrap_or(PUSH_TTL_S));
    let until_s = now_s.saturating_add(wanted.ttl_s.unwrap_or(TTL_S));
    let base = viewer_base(&state, &headers).await?;
    let denylist = state.client.denylist();
    let mut opened = blank(&room, format!("{}/ws", websocket(&base)));
    opened.forbidden = pushes::forbidden(&state, &room);
    // Apps pass the answer on: a viewer must not find a way to push in it.
    if wanted.role.as_deref() == Some("host") || wanted.push_ttl_s.is_some() {
        let push = format!("{}/{room}", push_server(&state, &headers).await?);
        add_push(&mut opened, &config, &room, &push, &base, &wanted, push_until_s)?;
        add_srt_and_whip(&mut opened, &config, &base, state.facts.srt());
    } else {
        let what = "no push_url: for a streamer, send \"role\":\"host\" with a user, or push_ttl_s";
        opened.advice.push(what.to_owned());
    }
    add_play(&mut opened, &config, &denylist, &room, &base, wanted.clone(), until_s)?;
    if let (Some(url), Some(token)) = (&mut opened.studio_url, &opened.token) {
        *url = format!("{url}{}chat={token}", if url.contains('#') { '&' } else { '#' });
    }
    opened.home = home(&state, &room, wanted.open).await?;
    Ok(Json(opened))
}

fn blank(room: &RoomId, ws: String) -> view::RoomOpened {
    view::RoomOpened {
        room: room.to_string(),
        home: None,
        push_url: None,
        push_url_tx: None,
        obs: None,
        srt_url: None,
        whip_url: None,
        studio_url: None,
        health_url: None,
        push_expires_unix_s: None,
        play: None,
        play_tx: None,
        ws,
        token: None,
        token_id: None,
        expires_unix_s: None,
        forbidden: None,
        advice: Vec::new(),
    }
}

/// Repeats `push_url` for the other protocols.
fn add_srt_and_whip(
    opened: &mut view::RoomOpened,
    config: &Config,
    base: &str,
    srt: Option<SocketAddr>,
) {
    let Some((_, url)) = opened.push_url.as_ref().and_then(|url| url.split_once("://")) else {
        return;
    };
    let Some((authority, resource)) = url.split_once('/') else { return };
    let host = authority.rsplit_once(':').map_or(authority, |(host, _)| host);
    // ffmpeg cuts a stream ID at `&`.
    let id = Some(resource.replace('&', "%26")).filter(|id| id.len() <= MAX_STREAM_ID_BYTES);
    opened.srt_url =
        srt.zip(id).map(|(srt, id)| format!("srt://{host}:{}?streamid={id}", srt.port()));
    if config.webrtc.listen.is_some() {
        opened.whip_url = Some(format!("{base}/whip/{resource}"));
        opened.studio_url =
            Some(format!("{base}/studio/{}", resource.replacen("?token=", "#token=", 1)));
    }
}

/// Adds the push URLs: open, with a token, or signed.
fn add_push(
    opened: &mut view::RoomOpened,
    config: &Config,
    room: &RoomId,
    url: &str,
    base: &str,
    wanted: &view::RoomWanted,
    until_s: u64,
) -> ApiResult<()> {
    let auth = &config.auth;
    let signs = auth.tx_push().keys(*auth.tx_grace);
    let signed = if auth.tx_signs_app { room.as_str() } else { room.name() };
    opened.push_url_tx = signs.map(|keys| format!("{url}?{}", keys.sign_name(signed, until_s)));
    opened.push_expires_unix_s = Some(until_s);
    let (user, name) = (wanted.user.clone(), wanted.name.clone());
    let holder = Holder {
        role: Role::Publisher,
        user,
        name,
        profile: String::new(),
        terms: view::TokenTerms::default(),
    };
    let sign = |_| sign_token(config, Scope::Room(room.clone()), holder, until_s);
    let signed = auth.token_secret.as_ref().map(sign).transpose()?;
    opened.health_url =
        signed.as_ref().map(|made| format!("{base}/{room}/health#token={}", made.token));
    if auth.publish == PublishPolicy::Open {
        opened.push_url = Some(url.to_owned());
        opened.push_expires_unix_s = None;
    } else if let Some(made) = signed {
        opened.push_url = Some(format!("{url}?token={}", made.token));
    } else if opened.push_url_tx.is_some() {
        opened.push_url.clone_from(&opened.push_url_tx);
    } else {
        opened.push_expires_unix_s = None;
        let what =
            "no push_url: set auth.token_secret on all nodes, or create a publish key for the room";
        opened.advice.push(format!("{what} (POST /api/v1/keys)"));
    }
    opened.obs =
        opened.push_url.as_ref().and_then(|url| obs::settings(url, room, &config.transcode.ladder));
    Ok(())
}

/// Adds the play URLs and the token for the room.
fn add_play(
    opened: &mut view::RoomOpened,
    config: &Config,
    denylist: &Denylist,
    room: &RoomId,
    base: &str,
    wanted: view::RoomWanted,
    until_s: u64,
) -> ApiResult<()> {
    let auth = &config.auth;
    let signs = auth.tx_play().keys(*auth.tx_grace);
    let signed = signed_name(denylist, auth.tx_signs_app, Capability::Watch, room);
    // A signed URL has every viewing right and no limit, so it would void the terms of the token.
    let terms = &wanted.terms;
    let has_terms = terms.caps.is_some() || terms.max_sessions.is_some() || terms.end_at_expiry;
    let sign = |keys: auth::TxKeys| {
        play(config, base, room, &format!("?{}", keys.sign_name(signed, until_s)))
    };
    opened.play_tx = signs.filter(|_| !has_terms).map(sign);
    let is_public = denylist.is_public(room).unwrap_or(auth.allow_guests);
    // `on_play` learns the user from the token.
    let names_user = wanted.user.is_some() && config.hooks.asks_about_viewers();
    let role = match (wanted.role.as_deref().map(tokens::role).transpose()?, &wanted.user) {
        (Some(Role::Publisher), _) => {
            return Err(Problem::bad_request("role: a publisher cannot watch or chat"));
        }
        (Some(role), Some(_)) | (Some(role @ Role::Guest), None) => role,
        (Some(_), None) => return Err(Problem::unprocessable("role: requires a user")),
        (None, Some(_)) => Role::Member,
        (None, None) => Role::Guest,
    };
    opened.expires_unix_s = Some(until_s);
    if auth.token_secret.is_some() {
        let holder = Holder {
            role,
            user: wanted.user,
            name: wanted.name,
            profile: wanted.profile,
            terms: wanted.terms,
        };
        let made = sign_token(config, Scope::Room(room.clone()), holder, until_s)?;
        let query = if is_public && !names_user && !has_terms {
            String::new()
        } else {
            format!("?token={}", made.token)
        };
        opened.play = Some(play(config, base, room, &query));
        (opened.token, opened.token_id) = (Some(made.token), Some(made.id));
    } else if is_public {
        opened.play = Some(play(config, base, room, ""));
        opened.expires_unix_s = None;
    } else {
        opened.play.clone_from(&opened.play_tx);
    }
    if opened.token.is_none() {
        let what =
            "no token: set auth.token_secret on all nodes, or sign tokens with your own issuer";
        opened.advice.push(format!("{what} (auth.jwks)"));
    }
    if opened.play.is_none() {
        opened.expires_unix_s = None;
    }
    Ok(())
}

fn play(config: &Config, base: &str, room: &RoomId, query: &str) -> view::Play {
    view::Play {
        hls: format!("{base}/{room}.m3u8{query}"),
        flv: format!("{base}/{room}.flv{query}"),
        wsflv: format!("{}/{room}.flv{query}", websocket(base)),
        whep: config.webrtc.listen.map(|_| format!("{base}/whep/{room}{query}")),
    }
}

/// The same base for WebSocket.
fn websocket(base: &str) -> String {
    base.strip_prefix("http").map_or_else(|| base.to_owned(), |rest| format!("ws{rest}"))
}

/// The home of the room; given one now if it shall have one.
async fn home(state: &AdminState, room: &RoomId, open: bool) -> ApiResult<Option<String>> {
    let grant = if open {
        Some(control(state.client.claim(room, state.client.node())).await?)
    } else {
        control(state.client.locate(room)).await?.placement
    };
    Ok(grant.map(|grant| grant.home.to_string()))
}

/// Base URL for viewers, without a slash at its end.
async fn viewer_base(state: &AdminState, headers: &HeaderMap) -> ApiResult<String> {
    let config = state.config.borrow().clone();
    if let Some(url) = config.viewer_url() {
        return Ok(url);
    }
    if let Some(http) = state.http {
        let scheme = if config.http.tls().is_some() { "https" } else { "http" };
        return Ok(format!("{scheme}://{}", reachable_address(http, headers)));
    }
    let status = control(state.client.status()).await?;
    let up = status
        .nodes
        .iter()
        .filter(|node| node.info.spec.roles.has(Roles::EDGE) && node.info.state == NodeState::Up);
    let named = up.filter_map(|node| node.info.spec.viewer_urls.first()).next();
    named.map(|url| url.trim_end_matches('/').to_owned()).ok_or_else(|| {
        Problem::unavailable(
            "no edge advertises a viewer URL; set public.host, public.http or http.advertise",
        )
    })
}
