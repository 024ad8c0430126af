//! What staff read of a recording, whatever its visibility: files, chat and cover; and clips.

use auth::AdminScope::{Read, Rooms};
use axum::{
    Json,
    body::{Body, Bytes},
    extract::{Query, State, rejection::QueryRejection},
    response::{IntoResponse, Response},
};
use base::clock;
use http::{HeaderMap, header};
use recording::{
    Error, chat,
    download::{self, response},
    names::ClipId,
};
use serde::Deserialize;
use utoipa::IntoParams;

use super::{RecordingPath, id_of, is_live, library, query};
use crate::{
    AdminState,
    problem::Problem,
    v1::{ApiResult, Routes, json, router},
    view::{self, format},
};

/// Time by which the store may be behind a live broadcast; edges have the rest of a clip in their live window.
const STORE_LAG_MS: u64 = 20_000;

pub(super) fn routes() -> Routes {
    router!("Recordings": recording_file, recording_chat, recording_cover, clip)
}

/// Selects a time range of a recording, and one of its files.
#[derive(Debug, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
struct FileQuery {
    /// Start, in Unix milliseconds.
    #[param(value_type = Option<format::Unsigned>)]
    from: Option<u64>,
    /// End, in Unix milliseconds.
    #[param(value_type = Option<format::Unsigned>)]
    to: Option<u64>,
    /// File number, starting at 1. The `Tidewater-Files` response header contains the number of files.
    #[param(value_type = Option<format::Positive>)]
    file: Option<u64>,
}

/// Download a recording as MP4, with range requests. There is one file for each codec.
#[utoipa::path(get, path = "/rooms/{app}/{name}/recordings/{broadcast}/mp4", security(("bearer" = [Rooms])),
    params(("broadcast" = format::BroadcastId, Path), FileQuery),
    responses((status = 200, content_type = "video/mp4"), (status = 206, content_type = "video/mp4")))]
async fn recording_file(
    State(state): State<AdminState>,
    path: RecordingPath,
    wanted: Result<Query<FileQuery>, QueryRejection>,
    headers: HeaderMap,
) -> ApiResult<Response> {
    let (id, FileQuery { from, to, file }, library) =
        (id_of(path)?, query(wanted)?, library(&state)?);
    let span_ms = from.unwrap_or(0)..to.unwrap_or(u64::MAX);
    let files = download::files(library, library.recording(&id).await?, span_ms, None).await;
    let files = recording::store::optional(files)?
        .ok_or_else(|| Problem::not_found("nothing is recorded in this time range"))?;
    Ok(response::respond(library, &files, file.unwrap_or(1), &headers)
        .await?
        .map(Body::from_stream))
}

/// Pagination of a recording's chat.
#[derive(Debug, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
struct ChatQuery {
    /// Pagination cursor (`next` of the previous page), or a time in Unix milliseconds.
    #[param(value_type = Option<format::Unsigned>)]
    from: Option<u64>,
}

/// List the chat, gifts and application events of a recording, including those retained only by a legal hold.
#[utoipa::path(get, path = "/rooms/{app}/{name}/recordings/{broadcast}/chat", security(("bearer" = [Rooms])),
    params(("broadcast" = format::BroadcastId, Path), ChatQuery), responses((status = 200, body = view::RecordingChat)))]
async fn recording_chat(
    State(state): State<AdminState>,
    path: RecordingPath,
    wanted: Result<Query<ChatQuery>, QueryRejection>,
) -> ApiResult<Json<view::RecordingChat>> {
    let (id, from, library) = (id_of(path)?, query(wanted)?.from, library(&state)?);
    let page = chat::page(library, &library.recording(&id).await?, from.unwrap_or(0)).await?;
    let is_held = recording::labels::hold(library.store(), &id).await?.is_some();
    let kept = page.messages.into_iter().filter(|message| is_held || !message.removed);
    Ok(Json(view::RecordingChat {
        messages: kept.map(|message| serde_json::json!(message)).collect(),
        next: page.next,
    }))
}

/// Get the cover image of a recording.
#[utoipa::path(get, path = "/rooms/{app}/{name}/recordings/{broadcast}/cover", security(("bearer" = [Read])),
    params(("broadcast" = format::BroadcastId, Path)), responses((status = 200, content_type = "image/jpeg")))]
async fn recording_cover(
    State(state): State<AdminState>,
    path: RecordingPath,
) -> ApiResult<Response> {
    let (id, library) = (id_of(path)?, library(&state)?);
    library.recording(&id).await?;
    Ok(([(header::CONTENT_TYPE, "image/jpeg")], library.cover(&id).await?).into_response())
}

/// Create a clip of a recording, as an HLS playlist and an MP4 file.
#[utoipa::path(post, path = "/rooms/{app}/{name}/recordings/{broadcast}/clips", security(("bearer" = [Rooms])),
    params(("broadcast" = format::BroadcastId, Path)), request_body = view::NewClip,
    responses((status = 200, body = view::Clip)))]
async fn clip(
    State(state): State<AdminState>,
    path: RecordingPath,
    headers: HeaderMap,
    body: Bytes,
) -> ApiResult<Json<view::Clip>> {
    let id = id_of(path)?;
    let view::NewClip { start_unix_ms: start_ms, duration_ms } = json(&headers, &body)?;
    let clip = ClipId { broadcast: id.broadcast, start_ms, duration_ms };
    let library = library(&state)?;
    let recording = library.recording(&id).await?;
    let std::ops::Range { start, end } = recording.summary.span_ms;
    let is_recent = (end..clock::unix_ms().min(end + STORE_LAG_MS)).contains(&start_ms);
    match library.clip(&recording, clip, None).await {
        Ok(_) => {}
        Err(Error::NotFound) if is_recent && is_live(&state, &id).await? => {}
        Err(Error::NotFound) => {
            return Err(Problem::unprocessable(format!(
                "nothing is recorded in this time range; the recording is from {start} to {end}"
            )));
        }
        Err(error) => return Err(error.into()),
    }
    let path = format!("/{}/clips/{clip}", id.room);
    Ok(Json(view::Clip {
        id: clip.to_string(),
        playlist: format!("{path}.m3u8"),
        mp4: format!("{path}.mp4"),
    }))
}
