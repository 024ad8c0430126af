//! `/api/v1/rooms/{app}/{name}/switch`: the choice between a room's main and backup encoder.

use auth::AdminScope::Rooms;
use axum::{
    body::Bytes,
    extract::{Path, State},
};
use http::{HeaderMap, StatusCode};
use origin::EncoderRecord;
use wire::contribute::PushRole;
use wire::control::{NEVER_EXPIRES, RecordKind};

use super::{ApiResult, Routes, control, json, not_active, room_of, router};
use crate::{AdminState, problem::Problem, view};

/// Lifetime of a choice of the main encoder, which is the default.
const MAIN_LIFETIME_S: u64 = 3_600;

pub(super) fn routes() -> Routes {
    router!("Publishing": switch_encoder)
}

/// Switch a room to its main or its backup encoder, at that encoder's next keyframe.
#[utoipa::path(post, path = "/rooms/{app}/{name}/switch", security(("bearer" = [Rooms])),
    request_body = view::NewEncoder, responses((status = 204)))]
async fn switch_encoder(
    State(state): State<AdminState>,
    Path((app, name)): Path<(String, String)>,
    headers: HeaderMap,
    body: Bytes,
) -> ApiResult<StatusCode> {
    let (room, client) = (room_of(&app, &name)?, &state.client);
    let view::NewEncoder { to } = json(&headers, &body)?;
    let grant = control(client.locate(&room)).await?.placement.ok_or_else(|| not_active(&room))?;
    let report = state.node_api.rooms(std::slice::from_ref(&grant)).await.pop().flatten();
    let push = report.and_then(|report| report.push).ok_or_else(|| not_active(&room))?;
    let at_unix_ms = base::clock::unix_ms();
    let (role, until_s) = match to {
        view::EncoderRole::Main => (PushRole::Main, at_unix_ms / 1000 + MAIN_LIFETIME_S),
        view::EncoderRole::Backup => (PushRole::Backup, NEVER_EXPIRES),
    };
    if push.role != role && !push.standby.as_ref().is_some_and(|standby| standby.is_ready) {
        let why =
            format!("the {} encoder of {room} is not sending steadily; check it first", to.name());
        return Err(Problem::new(StatusCode::CONFLICT, why));
    }
    let value = EncoderRecord { broadcast: grant.generation, role, at_unix_ms }.to_value();
    let id = EncoderRecord::ID;
    control(client.set_record_until(&room, RecordKind::ENCODER, id, Some(value), until_s, 1))
        .await?;
    // This acknowledges the loss of the backup.
    if role == PushRole::Main && push.standby.is_none() {
        control(client.set_record(&room, RecordKind::BACKUP, id, None, 1)).await?;
    }
    tracing::info!(%room, to = to.name(), "encoder chosen by the operator");
    Ok(StatusCode::NO_CONTENT)
}
