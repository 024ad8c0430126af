//! `compat.listen`: the statistics and control requests of nginx-rtmp and SRS, for the whole cluster.
//!
//! In: requests from `compat.allow`, which have no token. Out: the live streams as their homes report them, in the
//! form of [`nginx`] or [`srs`]; their viewers, from the edges; and the end of a push or of playback.

mod nginx;
mod srs;

use std::net::IpAddr;
use std::time::Instant;

use axum::extract::{Request, State};
use axum::middleware::{self, Next};
use axum::response::{IntoResponse as _, Response};
use axum::routing::{any, get};
use axum::{Extension, Router};
use base::{RoomId, clock};
use http::{Method, StatusCode, header};
use wire::control::MAX_PAGE;
use wire::node_api::{AudioInfo, PushReport, RoomReport, RoomState, VideoInfo, ViewerQuery};

use crate::guard::{self, Caller, Principal};
use crate::problem::Problem;
use crate::v1::{ApiResult, control, pushes::end_stream};
use crate::{AdminState, audit};

/// Age of a stream's newest media from which its bitrate counts as zero: scene switchers watch for that.
const STALLED_MS: u64 = 3_000;

/// A room with a publisher.
struct Stream {
    room: RoomId,
    /// The names that its publisher has used, or that the back-end has given it.
    app: String,
    name: String,
    /// See [`wire::contribute::PushNames::sent`].
    sent: Option<String>,
    /// The publisher's session in webhooks.
    session: u64,
    address: IpAddr,
    encoder: String,
    age_ms: u64,
    received_bytes: u64,
    viewers: u64,
    video: Option<VideoInfo>,
    audio: Option<AudioInfo>,
    video_bps: u64,
    audio_bps: u64,
}

pub(crate) fn router(state: AdminState) -> Router {
    let guarded = Router::new()
        .route("/stat", get(nginx::stat))
        .route("/control/drop/{kind}", get(nginx::drop_clients).post(nginx::drop_clients))
        .route("/api/v1/{*resource}", get(srs::read).delete(srs::kick))
        .fallback(|| async { Problem::not_found("no such resource on compat.listen") })
        .layer(Extension(Instant::now()))
        .layer(middleware::from_fn_with_state(state.clone(), authorize));
    guarded.route("/rtc/v1/{*endpoint}", any(srs::redirect_webrtc)).with_state(state)
}

/// A web page in an allowed network must neither end a push, nor read by a name that it resolves to this machine.
async fn authorize(
    State(state): State<AdminState>,
    Extension(caller): Extension<Caller>,
    request: Request,
    next: Next,
) -> Response {
    let (peer, headers) = (caller.peer.ip().to_canonical(), request.headers());
    let host = headers.get(header::HOST).and_then(|host| host.to_str().ok());
    let is_allowed = state.config.borrow().compat.allow.iter().any(|it| it.contains(peer));
    let public = state.config.borrow().public_host();
    let is_own =
        |host: &str| guard::is_literal(host) || host.split(':').next() == public.as_deref();
    let (reason, detail) = if !is_allowed {
        ("token", format!("compat.allow does not contain {peer}"))
    } else if peer.is_loopback() && !host.is_none_or(is_own) {
        ("origin", "local requests must use an IP address, localhost or public.host".into())
    } else if guard::is_cross_origin(headers) {
        ("origin", "cross-origin requests are not allowed".into())
    } else {
        return next.run(request).await;
    };
    state.refused.with_label_values(&["admin", reason]).inc();
    Problem::new(StatusCode::FORBIDDEN, detail).into_response()
}

/// The cluster's live streams, in the order of their rooms.
async fn streams(state: &AdminState) -> ApiResult<Vec<Stream>> {
    let (mut streams, mut after) = (Vec::new(), None);
    loop {
        let grants = control(state.client.rooms(after.as_ref(), MAX_PAGE)).await?;
        let reports = grants.iter().zip(state.node_api.rooms(&grants).await);
        streams.extend(reports.filter_map(|(grant, report)| Stream::new(&grant.room, report?)));
        match grants.last().filter(|_| grants.len() >= MAX_PAGE.into()) {
            Some(last) => after = Some(last.room.clone()),
            None => return Ok(streams),
        }
    }
}

/// Ends a push, with the audit event of the API's own operation.
async fn end_push(state: &AdminState, stream: &Stream, from: IpAddr) -> ApiResult<bool> {
    let is_ended = end_stream(state, &stream.room, "ended by the operator").await?;
    write_audit(state, from, &format!("/api/v1/rooms/{}/push/stop", stream.room)).await;
    Ok(is_ended)
}

/// Disconnects viewers, and counts them. `path` names the request in the audit event.
async fn end_playback(
    state: &AdminState,
    query: ViewerQuery,
    from: IpAddr,
    path: &str,
) -> ApiResult<usize> {
    let is_one = query.id.is_some();
    let (list, is_complete) =
        state.node_api.viewer_list(&ViewerQuery { disconnect: true, ..query }).await;
    if list.total > 0 {
        write_audit(state, from, path).await;
    }
    match is_complete || (is_one && list.total > 0) {
        true => Ok(list.total),
        false => Err(Problem::unavailable("an edge has not responded; its viewers may remain")),
    }
}

async fn write_audit(state: &AdminState, from: IpAddr, path: &str) {
    let (principal, response) =
        (Principal::unlimited("compat"), StatusCode::NO_CONTENT.into_response());
    if let Some(written) = audit::record(state, &principal, from, &Method::POST, path, &response) {
        written.await;
    }
}

impl Stream {
    fn new(room: &RoomId, report: RoomReport) -> Option<Self> {
        let RoomReport { facts, stream, lag_ms, push, .. } = report;
        let address = facts.source.filter(|_| facts.state == RoomState::Live)?;
        let (stream, PushReport { id, names, received_bytes, .. }) =
            (stream.unwrap_or_default(), push.unwrap_or_default());
        let rate =
            |bps: Option<u64>| bps.filter(|_| lag_ms.is_none_or(|ms| ms < STALLED_MS)).unwrap_or(0);
        let (app, name) = names.public.unwrap_or_else(|| (room.app().into(), room.name().into()));
        Some(Self {
            room: room.clone(),
            app,
            name,
            sent: names.sent,
            session: id,
            address: address.ip().to_canonical(),
            encoder: facts.encoder.unwrap_or_default(),
            age_ms: facts.since_unix_ms.map_or(0, |since| clock::unix_ms().saturating_sub(since)),
            received_bytes,
            viewers: facts.viewers,
            video_bps: rate(stream.video.as_ref().and_then(|video| video.bitrate_bps)),
            audio_bps: rate(stream.audio.as_ref().and_then(|audio| audio.bitrate_bps)),
            video: stream.video,
            audio: stream.audio,
        })
    }

    fn received_bps(&self) -> u64 {
        self.video_bps + self.audio_bps
    }

    /// An estimate, for viewers that all receive the original.
    fn sent_bps(&self) -> u64 {
        self.received_bps().saturating_mul(self.viewers)
    }
}

/// The profile, constraint flags and level of H.264, from its codec string such as `avc1.64001f`.
fn avc_profile(video: &VideoInfo) -> Option<(&'static str, u8, String)> {
    let hex = video.profile.strip_prefix("avc")?.get(2..)?;
    let [_, profile, constraints, level] = u32::from_str_radix(hex, 16).ok()?.to_be_bytes();
    let profile = match profile {
        66 => "Baseline",
        77 => "Main",
        100 => "High",
        _ => "Other",
    };
    Some((profile, constraints, format!("{}.{}", level / 10, level % 10)))
}

/// The profile of AAC, from its codec string.
fn aac_profile(audio: &AudioInfo) -> &'static str {
    match audio.profile.strip_prefix("mp4a.40.") {
        Some("2") => "LC",
        Some("5") => "HE",
        Some("29") => "HEv2",
        _ => "Other",
    }
}
