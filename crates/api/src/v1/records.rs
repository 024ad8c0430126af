//! `/api/v1/room-records` and `…/records` of a room: what takes the space of room state, and the removal of records
//! that cannot be read. Readable ones are changed through their own routes, which their users follow.

use auth::AdminScope::{Cluster, Read};
use axum::{
    Extension, Json,
    extract::{Path, Query, State, rejection::QueryRejection},
};
use chat::home::RecordStatus;
use cluster::state::{MAX_RECORDS_BYTES, MAX_ROOM_RECORD_BYTES, record_bytes};
use http::StatusCode;
use origin::{Target, transcoding::Switch};
use serde::Deserialize;
use utoipa::IntoParams;
use wire::{
    control::{NEVER_EXPIRES, Record, RecordKind, Source},
    node_api::NodeRequest,
    room::relay::ModerationAction,
};

use super::{
    ApiResult, Page, Routes, control, limit, next_page, page, room_id, room_of, router,
    talk::ask_home,
};
use crate::{
    AdminState,
    audit::Subject,
    problem::Problem,
    view::{self, format},
};

pub(super) fn routes() -> Routes {
    router!("Rooms": usage, records, remove)
}

/// Identifies a record.
#[derive(Debug, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
struct RecordQuery {
    /// Kind of the record. Required.
    kind: Option<String>,
    /// ID of the record. Required.
    id: Option<String>,
}

/// List the active and inactive rooms that have records, with their storage usage.
#[utoipa::path(get, path = "/room-records", security(("bearer" = [Read])),
    params(Page, ("after" = Option<format::RoomName>, Query)), responses((status = 200, body = view::RecordUsage)))]
async fn usage(
    State(state): State<AdminState>,
    query: Result<Query<Page>, QueryRejection>,
) -> ApiResult<Json<view::RecordUsage>> {
    let page = page(query)?;
    let (after, limit) = (page.after.as_deref().map(room_id).transpose()?, limit(&page)?);
    let rooms = control(state.client.record_usage(after.as_ref(), limit)).await?;
    let next = next_page(&rooms, limit, |usage| usage.room.to_string());
    let rooms = rooms.into_iter().map(|usage| view::RoomUsage {
        room: usage.room.to_string(),
        bytes: usage.bytes,
        counts: usage.counts.into_iter().map(|(kind, count)| (kind_name(kind), count)).collect(),
    });
    let limit_bytes = MAX_RECORDS_BYTES as u64;
    Ok(Json(view::RecordUsage { rooms: rooms.collect(), limit_bytes, next }))
}

/// List a room's records, without their values.
#[utoipa::path(get, path = "/rooms/{app}/{name}/records", security(("bearer" = [Read])),
    responses((status = 200, body = view::RoomRecords)))]
async fn records(
    State(state): State<AdminState>,
    Path((app, name)): Path<(String, String)>,
) -> ApiResult<Json<view::RoomRecords>> {
    let records = control(state.client.all_records(&room_of(&app, &name)?, 0)).await?;
    let records = records.iter().map(|record| view::RoomRecord {
        kind: kind_name(record.kind),
        id: record.id.clone(),
        bytes: record_bytes(record) as u64,
        until_unix_s: Some(record.until_unix_s).filter(|until| *until != NEVER_EXPIRES),
        readable: is_readable(record),
    });
    let limit_bytes = MAX_ROOM_RECORD_BYTES as u64;
    Ok(Json(view::RoomRecords { records: records.collect(), limit_bytes }))
}

/// Delete an unreadable record.
#[utoipa::path(delete, path = "/rooms/{app}/{name}/records", security(("bearer" = [Cluster])),
    params(RecordQuery), responses((status = 204)))]
async fn remove(
    State(state): State<AdminState>,
    Path((app, name)): Path<(String, String)>,
    query: Result<Query<RecordQuery>, QueryRejection>,
) -> ApiResult<(Extension<Subject>, StatusCode)> {
    let room = room_of(&app, &name)?;
    let Query(query) = query.map_err(|error| Problem::bad_request(error.body_text()))?;
    let RecordQuery { kind: Some(kind), id: Some(id) } = query else {
        return Err(Problem::unprocessable("specify the record's kind and id"));
    };
    let records = control(state.client.all_records(&room, 0)).await?;
    let record = records.iter().find(|record| kind_name(record.kind) == kind && record.id == id);
    let record = record
        .ok_or_else(|| Problem::not_found(format!("room {room} has no {kind} record {id:?}")))?;
    if is_readable(record) {
        let what =
            "the record is readable; remove it with a pardon, an empty value or its own endpoint";
        return Err(Problem::new(StatusCode::CONFLICT, what));
    }
    match (record.kind, RecordStatus::of(record)) {
        // The home and its edges hold it as a ban, and would store it again.
        (RecordKind::CHAT, RecordStatus::Ban(target)) => {
            let (by, act) =
                (wire::node_api::UNNAMED_CALLER.to_owned(), ModerationAction::Pardon(target));
            ask_home(&state, &room, NodeRequest::Moderate { room: room.clone(), by, act }).await?;
        }
        _ => control(state.client.set_record(&room, record.kind, &id, None, 0)).await?,
    }
    tracing::info!(%room, kind, id, "unreadable record removed by the operator");
    Ok((Extension(Subject(format!("{kind} {id}"))), StatusCode::NO_CONTENT))
}

fn is_readable(record: &Record) -> bool {
    match record.kind {
        RecordKind::CHAT => RecordStatus::of(record) == RecordStatus::Readable,
        RecordKind::ENCODER | RecordKind::BACKUP => {
            origin::EncoderRecord::from_record(record).is_some()
        }
        RecordKind::STREAM_END => origin::StreamEnd::from_record(record).is_some(),
        RecordKind::LIKES => chat::home::StoredLikes::from_record(record).is_some(),
        RecordKind::RECORDING => recording::settings::is_switch(&record.value),
        RecordKind::RECORDING_PAUSES => recording::pauses::decode(&record.value).is_some(),
        RecordKind::SOURCE => Source::from_records(std::slice::from_ref(record)).is_some(),
        RecordKind::TARGET => Target::from_record(record).is_some(),
        RecordKind::TRANSCODING => {
            let switch = Switch::from_records(std::slice::from_ref(record));
            switch.to_value().as_ref() == Some(&record.value)
        }
        _ => false,
    }
}

fn kind_name(kind: RecordKind) -> String {
    match kind {
        RecordKind::CHAT => "chat".to_owned(),
        RecordKind::ENCODER => "encoder".to_owned(),
        RecordKind::BACKUP => "backup-encoder".to_owned(),
        RecordKind::STREAM_END => "stream-end".to_owned(),
        RecordKind::LIKES => "likes".to_owned(),
        RecordKind::RECORDING => "recording".to_owned(),
        RecordKind::RECORDING_PAUSES => "recording-pauses".to_owned(),
        RecordKind::SOURCE => "source".to_owned(),
        RecordKind::TARGET => "target".to_owned(),
        RecordKind::TRANSCODING => "transcoding".to_owned(),
        RecordKind(number) => number.to_string(),
    }
}
