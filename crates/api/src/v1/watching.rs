//! `/api/v1/rooms/{app}/{name}/viewers` and `/api/v1/broadcasts`: current viewers, and past broadcasts.
//!
//! In: requests that the guard let through, at any node. Out: of a room that is active what its home knows, of
//! broadcasts that are over what the event store keeps.

use std::{collections::BTreeMap, time::Duration};

use auth::AdminScope::Read;
use axum::{
    Json,
    extract::{Path, Query, State, rejection::QueryRejection},
};
use wire::{
    RoomId,
    events::{Broadcast, BroadcastKey, Broadcasts, EventFilter, MINUTE_MS},
    node_api::{StreamInfo, ViewerStats},
};

use super::{ApiResult, Routes, control, events, not_active, room_of, router};
use crate::{
    AdminState,
    problem::Problem,
    view::{self, format},
};

/// A longer time from one key frame to the next makes viewers wait when they come, and parts grow late.
const LONG_KEY_INTERVAL_MS: u32 = 2_500;

/// Time limit for the store, without which the viewers are still reported.
const STORE_TIMEOUT: Duration = Duration::from_secs(1);

pub(super) fn routes() -> Routes {
    router!("Analytics": viewers, broadcasts)
}

/// Get a room's viewers by protocol, region and client type.
#[utoipa::path(get, path = "/rooms/{app}/{name}/viewers", security(("bearer" = [Read])),
    responses((status = 200, body = view::Viewers)))]
async fn viewers(
    State(state): State<AdminState>,
    Path((app, name)): Path<(String, String)>,
) -> ApiResult<Json<view::Viewers>> {
    let room = room_of(&app, &name)?;
    let location = control(state.client.locate(&room)).await?;
    let grant = location.placement.ok_or_else(|| not_active(&room))?;
    match state.node_api.viewers(&grant).await {
        Ok(Some(facts)) => {
            let measured = watched_s(&state, &room, facts.since_unix_ms).await;
            let watched_s = measured.unwrap_or(facts.watched_s);
            Ok(Json(viewers_view(&room, ViewerStats { watched_s, ..facts })))
        }
        Ok(None) => {
            Err(Problem::unavailable(format!("{} does not report its viewers", grant.home)))
        }
        Err(error) => Err(Problem::unavailable(format!("the home of {room}, {error}"))),
    }
}

/// The stored watch time from the minute of `since_unix_ms` on; none while the store does not respond.
async fn watched_s(state: &AdminState, room: &RoomId, since_unix_ms: Option<u64>) -> Option<u64> {
    let since_unix_ms = since_unix_ms.map(|ms| ms - ms % MINUTE_MS)?;
    let until_unix_ms = i64::MAX.unsigned_abs();
    let filter = EventFilter { room: Some(room.clone()), since_unix_ms, until_unix_ms };
    let stats = tokio::time::timeout(STORE_TIMEOUT, state.events.stats(filter, None, 1)).await;
    Some(stats.ok()?.ok()?.totals.watched_ms() / 1000)
}

fn viewers_view(room: &RoomId, facts: ViewerStats) -> view::Viewers {
    let mut by: [BTreeMap<String, u64>; 3] = Default::default();
    let mut groups = Vec::with_capacity(facts.groups.len());
    for (region, count) in facts.groups {
        let names = [count.protocol.name(), region.as_str(), count.client.name()];
        for (sums, name) in by.iter_mut().zip(names) {
            *sums.entry(name.to_owned()).or_default() += u64::from(count.viewers);
        }
        let [protocol, region, client] = names.map(str::to_owned);
        groups.push(view::Group { region, protocol, client, viewers: count.viewers });
    }
    let [by_protocol, by_region, by_client] = by;
    view::Viewers {
        room: room.to_string(),
        viewers: facts.viewers,
        by_protocol,
        by_region,
        by_client,
        groups,
        since_unix_ms: facts.since_unix_ms,
        peak_viewers: facts.peak,
        watched_minutes: facts.watched_s / 60,
    }
}

/// List finished broadcasts with their peak viewers and watch time.
#[utoipa::path(get, path = "/broadcasts", security(("bearer" = [Read])),
    params(events::EventQuery, ("room" = Option<format::RoomName>, Query), super::Page,
    ("after" = Option<format::BroadcastCursor>, Query)), responses((status = 200, body = view::Broadcasts)))]
async fn broadcasts(
    State(state): State<AdminState>,
    query: Result<Query<events::EventQuery>, QueryRejection>,
) -> ApiResult<Json<view::Broadcasts>> {
    let query = events::event_query(query)?;
    let after = query.after.as_deref().map(place).transpose()?;
    let (limit, span) = (events::limit(&query)?, events::span(&query)?);
    let found = state.events.broadcasts(&span, after, limit).await;
    let Broadcasts { page, count, peak, watched_s } =
        found.map_err(|refusal| events::problem(&refusal))?;
    let next = page.last().filter(|_| page.len() == usize::from(limit));
    let next = next.map(|last| place_text(&last.place));
    let totals = view::BroadcastTotals {
        broadcasts: count,
        peak_viewers: peak,
        watched_minutes: watched_s / 60,
        watched_s,
    };
    let broadcasts = page.into_iter().map(broadcast_view).collect();
    Ok(Json(view::Broadcasts { broadcasts, totals, next }))
}

fn broadcast_view(broadcast: Broadcast) -> view::Broadcast {
    let Broadcast { place, until_unix_ms, peak, watched_s } = broadcast;
    view::Broadcast {
        room: place.room.to_string(),
        id: place.generation,
        since_unix_ms: place.since_unix_ms,
        until_unix_ms,
        peak_viewers: peak,
        watched_minutes: watched_s / 60,
        watched_s,
    }
}

fn place_text(place: &BroadcastKey) -> String {
    format!("{}-{}-{}", place.since_unix_ms, place.generation, place.room)
}

fn place(text: &str) -> ApiResult<BroadcastKey> {
    let read = || {
        let mut parts = text.splitn(3, '-');
        let (since, generation, room) = (parts.next()?, parts.next()?, parts.next()?);
        Some(BroadcastKey {
            since_unix_ms: since.parse().ok()?,
            generation: generation.parse().ok()?,
            room: RoomId::parse(room).ok()?,
        })
    };
    read().ok_or_else(|| {
        Problem::bad_request(
            "invalid pagination cursor; pass the `next` value of the previous page",
        )
    })
}

/// Properties of a stream, and advice about it.
pub(super) fn stream_view(stream: StreamInfo) -> view::Stream {
    let mut warnings = Vec::new();
    let interval = stream.video.as_ref().and_then(|video| video.key_interval_ms);
    if let Some(ms) = interval.filter(|ms| *ms > LONG_KEY_INTERVAL_MS) {
        let (whole, tenths) = (ms / 1000, ms % 1000 / 100);
        warnings.push(format!(
            "the key-frame interval is {whole}.{tenths} s: set the encoder's key-frame interval \
             to 1 or 2 s"
        ));
    }
    let video = stream.video.map(|video| view::Video {
        codec: video.codec,
        profile: video.profile,
        width: video.width,
        height: video.height,
        fps_milli: video.fps_milli,
        bitrate_bps: video.bitrate_bps,
        key_interval_ms: video.key_interval_ms,
    });
    let audio = stream.audio.map(|audio| view::Audio {
        codec: audio.codec,
        profile: audio.profile,
        sample_rate: audio.sample_rate,
        channels: audio.channels,
        bitrate_bps: audio.bitrate_bps,
    });
    view::Stream { video, audio, warnings }
}

#[cfg(test)]
mod tests {
    use wire::{
        Region,
        audience::{Count, Protocol},
        events::ClientKind,
        node_api::VideoInfo,
    };

    use super::*;

    #[test]
    fn cursors_survive_their_text() {
        let room = RoomId::parse("live/a-b-c").unwrap();
        let there = BroadcastKey { since_unix_ms: 5, generation: 9, room };
        assert_eq!(place(&place_text(&there)).ok(), Some(there));
        for foul in ["", "1-2", "1-2-", "x-2-live/c", "1-2-live", "-1-2-live/c"] {
            assert!(place(foul).is_err(), "{foul}");
        }
    }

    #[test]
    fn viewers_are_summed_by_group() {
        let group = |region: &str, protocol, client, viewers| {
            (Region::new(region).unwrap(), Count { protocol, client, viewers })
        };
        let groups = vec![
            group("eu", Protocol::HLS, ClientKind::WEB, 5),
            group("us", Protocol::HLS, ClientKind::APP, 2),
            group("eu", Protocol::FLV, ClientKind::MINI_PROGRAM, 1),
        ];
        let facts = ViewerStats { groups, viewers: 8, watched_s: 119, ..ViewerStats::default() };
        let seen = viewers_view(&RoomId::parse("live/c").unwrap(), facts);
        assert_eq!(
            (seen.by_protocol["hls"], seen.by_region["eu"], seen.watched_minutes),
            (7, 6, 1)
        );
        assert_eq!(seen.by_client.keys().collect::<Vec<_>>(), ["app", "miniprogram", "web"]);
    }

    #[test]
    fn long_key_frame_interval_gives_warning() {
        let video = |key_interval_ms| VideoInfo {
            codec: "h264".to_owned(),
            profile: String::new(),
            width: 2,
            height: 2,
            fps_milli: None,
            bitrate_bps: None,
            key_interval_ms,
        };
        let warned = |interval| {
            stream_view(StreamInfo { video: Some(video(interval)), audio: None }).warnings
        };
        assert!(warned(Some(2_000)).is_empty() && warned(None).is_empty());
        assert!(warned(Some(8_333))[0].contains("interval is 8.3 s"));
    }
}
