//! `/api/v1/rooms/{app}/{name}/cover`: the thumbnail of a live room, from its home, whoever may watch the room.

use auth::AdminScope::Read;
use axum::{
    extract::{Path, State},
    response::{IntoResponse, Response},
};
use http::header;

use super::{ApiResult, Routes, control, not_active, room_of, router};
use crate::{AdminState, problem::Problem};

pub(super) fn routes() -> Routes {
    router!("Rooms": cover)
}

/// Get the thumbnail of a live room. It does not count as a viewer.
#[utoipa::path(get, path = "/rooms/{app}/{name}/cover", security(("bearer" = [Read])),
    responses((status = 200, content_type = "image/jpeg")))]
async fn cover(
    State(state): State<AdminState>,
    Path((app, name)): Path<(String, String)>,
) -> ApiResult<Response> {
    let room = room_of(&app, &name)?;
    if state.config.borrow().is_limited_by_roles() {
        return Err(Problem::role_forbidden("thumbnails require an operator's token"));
    }
    let grant = control(state.client.locate(&room)).await?.placement;
    let jpeg = state.node_api.thumbnail(&grant.ok_or_else(|| not_active(&room))?).await;
    let jpeg = jpeg.map_err(|error| Problem::unavailable(error.to_string()))?.ok_or_else(|| {
        Problem::not_found("no thumbnail; thumbnails require a live stream with H.264 video")
    })?;
    Ok(([(header::CONTENT_TYPE, "image/jpeg")], jpeg).into_response())
}
