//! SRS's HTTP API for streams and clients (`srs_app_http_api.cpp`, `srs_app_statistic.cpp`).

use std::collections::HashMap;

use axum::extract::{Path, Query, State};
use axum::response::{IntoResponse as _, Response};
use axum::{Extension, Json};
use base::{Protocol, clock};
use http::{HeaderMap, Method, StatusCode, Uri, header};
use serde_json::{Value, json};
use wire::node_api::{ListedViewer, ViewerQuery};

use super::{Stream, aac_profile, avc_profile, end_playback, end_push, streams};
use crate::AdminState;
use crate::guard::Caller;
use crate::problem::Problem;
use crate::v1::{ApiResult, reachable_address};

const STREAM_NOT_FOUND: u32 = 2048;
const CLIENT_NOT_FOUND: u32 = 2049;
/// Items on a page, at least.
const PAGE: usize = 10;
const VHOST: &str = "__defaultVhost__";

/// `GET /api/v1/streams`, `/clients`, either with an ID, and `/versions`.
pub(super) async fn read(
    State(state): State<AdminState>,
    Path(resource): Path<String>,
    Query(query): Query<HashMap<String, String>>,
) -> ApiResult<Json<Value>> {
    let (kind, id) = resource.split_once('/').unwrap_or((&resource, ""));
    let number = |key| query.get(key).and_then(|text| text.parse().ok()).unwrap_or(0_usize);
    let (start, count) = (number("start"), PAGE.max(number("count")));
    let (items, one, missing) = match kind {
        "streams" => {
            (streams(&state).await?.iter().map(stream).collect(), "stream", STREAM_NOT_FOUND)
        }
        "clients" => {
            (clients(&state, id, start.saturating_add(count)).await?, "client", CLIENT_NOT_FOUND)
        }
        "versions" => return Ok(success(&state, Some(("data", version())))),
        _ => return Err(Problem::not_found("only streams, clients and versions are available")),
    };
    let mut items = items.into_iter();
    if !id.is_empty() {
        let found = items.find(|item| item["id"] == id);
        return Ok(found.map_or_else(|| failure(missing), |it| success(&state, Some((one, it)))));
    }
    Ok(success(&state, Some((kind, items.skip(start).take(count).collect()))))
}

/// All publishers, then the viewers up to `end` items, or the one with `id`.
async fn clients(state: &AdminState, id: &str, end: usize) -> ApiResult<Vec<Value>> {
    let streams = streams(state).await?;
    let query = match by_id(id) {
        Some(query) => ViewerQuery { limit: 1, ..query },
        None => ViewerQuery { limit: end.saturating_sub(streams.len()), ..ViewerQuery::default() },
    };
    let (list, _) = state.node_api.viewer_list(&query).await;
    let viewers = list.viewers.iter().map(|it| viewer(it, &streams));
    Ok(streams.iter().map(publisher).chain(viewers).collect())
}

fn by_id(id: &str) -> Option<ViewerQuery> {
    let id = Some((u64::from_str_radix(id, 16).ok()?, u64::MAX));
    Some(ViewerQuery { id, ..ViewerQuery::default() })
}

/// `DELETE /api/v1/clients/{id}`
pub(super) async fn kick(
    State(state): State<AdminState>,
    Extension(caller): Extension<Caller>,
    Path(resource): Path<String>,
) -> ApiResult<Json<Value>> {
    let id = resource
        .strip_prefix("clients/")
        .ok_or_else(|| Problem::of_status(StatusCode::METHOD_NOT_ALLOWED))?;
    let (streams, from) = (streams(&state).await?, caller.peer.ip());
    let is_ended = match (streams.iter().find(|it| client_id(it.session) == id), by_id(id)) {
        (Some(stream), _) => end_push(&state, stream, from).await?,
        (None, Some(query)) => {
            end_playback(&state, query, from, &format!("/api/v1/{resource}")).await? > 0
        }
        (None, None) => false,
    };
    Ok(if is_ended { success(&state, None) } else { failure(CLIENT_NOT_FOUND) })
}

/// `/rtc/v1/…`, which SRS serves on the port of its API: sends any client to the edges.
pub(super) async fn redirect_webrtc(
    State(state): State<AdminState>,
    method: Method,
    uri: Uri,
    headers: HeaderMap,
) -> ApiResult<Response> {
    let cors = [
        (header::ACCESS_CONTROL_ALLOW_ORIGIN, "*"),
        (header::ACCESS_CONTROL_ALLOW_METHODS, "POST, OPTIONS"),
        (header::ACCESS_CONTROL_ALLOW_HEADERS, "authorization, content-type"),
    ];
    if method == Method::OPTIONS {
        return Ok((StatusCode::NO_CONTENT, cors).into_response());
    }
    let own = || Some(format!("http://{}", reachable_address(state.http?, &headers)));
    let base = state.config.borrow().viewer_url().or_else(own);
    let base = base.ok_or_else(|| Problem::unavailable("no edge is known; set public.http"))?;
    let location = format!("{base}{}", uri.path_and_query().map_or("", |it| it.as_str()));
    Ok((StatusCode::TEMPORARY_REDIRECT, cors, [(header::LOCATION, location)]).into_response())
}

fn success(state: &AdminState, content: Option<(&str, Value)>) -> Json<Value> {
    let (node, pid) = (state.client.node().as_str(), std::process::id().to_string());
    let mut body = json!({ "code": 0, "server": node, "service": node, "pid": pid });
    content.into_iter().for_each(|(key, value)| body[key] = value);
    Json(body)
}

fn failure(code: u32) -> Json<Value> {
    Json(json!({ "code": code }))
}

fn version() -> Value {
    let version = env!("CARGO_PKG_VERSION");
    let part = |at| version.split('.').nth(at).and_then(|part| part.parse::<u32>().ok());
    json!({ "major": part(0), "minor": part(1), "revision": part(2), "version": version })
}

fn client_id(session: u64) -> String {
    format!("{session:016x}")
}

/// The fields that a stream and its clients share. `received` is in bytes, and in bits per second.
fn common((app, name): (&str, &str), received: (u64, u64), sent_bps: u64) -> Value {
    let path = format!("{app}/{name}");
    let (app, name) = path.rsplit_once('/').unwrap_or_default();
    json!({
        "name": name,
        "vhost": VHOST,
        "app": app,
        "tcUrl": format!("rtmp://{VHOST}/{app}"),
        "url": format!("/{path}"),
        "send_bytes": 0,
        "recv_bytes": received.0,
        "kbps": { "recv_30s": received.1 / 1000, "send_30s": sent_bps / 1000 },
    })
}

fn stream(stream: &Stream) -> Value {
    let video = stream.video.as_ref().map(|video| {
        let (profile, _, level) = avc_profile(video).unwrap_or(("Other", 0, "Other".to_owned()));
        let codec = video.codec.to_uppercase().replace("H265", "HEVC");
        let level = level.trim_end_matches(".0");
        json!({ "codec": codec, "profile": profile, "level": level, "width": video.width, "height": video.height })
    });
    let audio = stream.audio.as_ref().map(|audio| {
        let (codec, profile) = (audio.codec.to_uppercase(), aac_profile(audio));
        json!({ "codec": codec, "sample_rate": audio.sample_rate, "channel": audio.channels, "profile": profile })
    });
    let own = json!({
        "id": stream.room.as_str(),
        "live_ms": clock::unix_ms(),
        "clients": stream.viewers + 1,
        "publish": { "active": true, "cid": client_id(stream.session) },
        "video": video,
        "audio": audio,
    });
    let received = (stream.received_bytes, stream.received_bps());
    merged(common((&stream.app, &stream.name), received, stream.sent_bps()), own)
}

fn publisher(stream: &Stream) -> Value {
    let own = json!({
        "id": client_id(stream.session),
        "stream": stream.room.as_str(),
        "ip": stream.address,
        "pageUrl": "",
        "swfUrl": "",
        "type": match stream.encoder.split(' ').next() {
            Some("SRT") => "srt-publish",
            Some("WHIP") => "rtc-publish",
            _ => "fmle-publish",
        },
        "publish": true,
        "alive": stream.age_ms as f64 / 1000.0,
    });
    let received = (stream.received_bytes, stream.received_bps());
    merged(common((&stream.app, &stream.name), received, 0), own)
}

/// `streams` are in the order of their rooms.
fn viewer(viewer: &ListedViewer, streams: &[Stream]) -> Value {
    let at = streams.binary_search_by(|stream| stream.room.cmp(&viewer.room));
    let stream = at.ok().and_then(|at| streams.get(at));
    let own = json!({
            "id": client_id(viewer.id),
            "stream": viewer.room.as_str(),
            "ip": viewer.address,
            "pageUrl": "",
            "swfUrl": "",
            "type": match viewer.protocol {
                Protocol::RTMP => "rtmp-play",
    Protocol::SRT => "srt-play",
                Protocol::HLS | Protocol::LLHLS => "hls-play",
                Protocol::WEBRTC => "rtc-play",
                _ => "flv-play",
            },
            "publish": false,
            "alive": viewer.age_ms as f64 / 1000.0,
        });
    let names = stream.map_or((viewer.room.app(), viewer.room.name()), |it| (&*it.app, &*it.name));
    merged(common(names, (0, 0), stream.map_or(0, Stream::received_bps)), own)
}

fn merged(mut all: Value, further: Value) -> Value {
    if let (Some(all), Value::Object(further)) = (all.as_object_mut(), further) {
        all.extend(further);
    }
    all
}
