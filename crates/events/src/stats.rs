//! Statistics of rooms by the minute, and their viewers' locations by the hour.
//!
//! In: the gifts and events of a transaction. Out: statements that add them up in the same transaction, and the sums
//! of a span.
//!
//! The watch time of the five protocols of released builds is in columns of `room_minutes`, where those builds read and
//! write it. That of any other protocol is in rows of `room_watch_time`. No figure is in both.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use wire::RoomId;
use wire::audience::Protocol;
use wire::events::{
    BoundedText, Event, EventFilter, EventKind, Location, MAX_PAGE, MINUTE_MS, Response,
    RoomCounts, RoomStats, StatsShare, WatchTime,
};

use crate::query::{Engine, PRUNE_BATCH, Query};
use crate::rows::{self, BadRow, Columns};

const HOUR_MS: u64 = 60 * MINUTE_MS;
/// A figure of a minute stops here, so that the sum of 17 years fits a column.
const MAX_COUNT: u64 = 1_000_000_000_000;

static ADD: LazyLock<String> = LazyLock::new(|| {
    let values = columns(|at, _| format!("${}", at + 3));
    let sums = columns(|_, name| {
        let sum = format!("m.{name} + excluded.{name}");
        format!("{name} = CASE WHEN {sum} < {MAX_COUNT} THEN {sum} ELSE {MAX_COUNT} END")
    });
    format!(
        "INSERT INTO room_minutes AS m (room, at_ms, {}) VALUES ($1, $2, {values})
         ON CONFLICT (room, at_ms) DO UPDATE SET {sums}",
        RoomCounts::NAMES.join(", ")
    )
});
const SPAN: &str = "FROM room_minutes WHERE room = $1 AND at_ms >= $2 AND at_ms < $3";
static MINUTES: LazyLock<String> = LazyLock::new(|| {
    format!("SELECT {}, at_ms {SPAN} ORDER BY at_ms LIMIT $4", RoomCounts::NAMES.join(", "))
});
static TOTALS: LazyLock<String> = LazyLock::new(|| {
    let sums = columns(|_, name| format!("CAST(COALESCE(SUM({name}), 0) AS BIGINT)"));
    format!("SELECT {sums} {SPAN}")
});
const ADD_LOCATION: &str = "
INSERT INTO room_locations AS l VALUES ($1, $2, $3, $4, $5)
ON CONFLICT (room, at_ms, country, province) DO UPDATE SET joins = l.joins + excluded.joins";
const LOCATIONS: &str = "
SELECT country, province, CAST(SUM(joins) AS BIGINT) FROM room_locations
WHERE room = $1 AND at_ms >= $2 AND at_ms < $3 GROUP BY 1, 2 ORDER BY 3 DESC, 1, 2 LIMIT $4";
const ADD_WATCH_TIME: &str = "
INSERT INTO room_watch_time AS w VALUES ($1, $2, $3, $4) ON CONFLICT (room, at_ms, protocol)
DO UPDATE SET ms = CASE WHEN w.ms + excluded.ms < $5 THEN w.ms + excluded.ms ELSE $5 END";
/// The totals of a span, then the rows of the minutes from $4 to $5.
const WATCH_TIME: &str = "
SELECT CAST(NULL AS BIGINT), protocol, CAST(SUM(ms) AS BIGINT) FROM room_watch_time
WHERE room = $1 AND at_ms >= $2 AND at_ms < $3 GROUP BY protocol
UNION ALL SELECT at_ms, protocol, ms FROM room_watch_time WHERE room = $1 AND at_ms BETWEEN $4 AND $5";
const PRUNE: [&str; 3] = [
    "DELETE FROM room_watch_time WHERE (room, at_ms) IN
        (SELECT room, at_ms FROM room_watch_time WHERE at_ms < $1 LIMIT $2)",
    "DELETE FROM room_minutes WHERE (room, at_ms) IN
        (SELECT room, at_ms FROM room_minutes WHERE at_ms < $1 LIMIT $2)",
    "DELETE FROM room_locations WHERE (room, at_ms) IN
        (SELECT room, at_ms FROM room_locations WHERE at_ms < $1 LIMIT $2)",
];

fn columns(write: impl Fn(usize, &str) -> String) -> String {
    Vec::from_iter(RoomCounts::NAMES.iter().enumerate().map(|(at, name)| write(at, name)))
        .join(", ")
}

/// The statements that add new events, and the new gifts among these answers.
pub(crate) fn changes<'a>(
    events: &[&'a Event],
    responses: impl Iterator<Item = &'a Response>,
) -> Vec<Query> {
    let mut queries = Vec::new();
    let mut minutes: BTreeMap<(&RoomId, u64), RoomCounts> = BTreeMap::new();
    let mut add = |room, at_ms: u64, counts| {
        minutes.entry((room, at_ms - at_ms % MINUTE_MS)).or_default().add(counts);
    };
    for response in responses {
        if let Response::Gift { row, is_repeat: false } = response {
            let (gifts, gift_value) = (row.gift.count.into(), row.gift.value);
            add(
                &row.gift.room,
                row.at_unix_ms,
                RoomCounts { gifts, gift_value, ..RoomCounts::default() },
            );
        }
    }
    for event in events {
        let (Some(room), at_ms) = (&event.room, event.at_unix_ms) else { continue };
        if event.kind == EventKind::CHAT {
            add(room, at_ms, RoomCounts { messages: 1, ..RoomCounts::default() });
        } else if event.kind == EventKind::STATS
            && let Ok(StatsShare { mut counts, locations, protocols, broadcast }) =
                serde_json::from_str(event.detail.as_str())
        {
            protocols.into_iter().for_each(|(protocol, ms)| counts.watch(protocol, ms));
            add(room, at_ms, counts);
            let ms = counts.watched_ms().min(MAX_COUNT);
            queries.extend(crate::broadcasts::add(room, broadcast, at_ms, ms));
            queries.extend(locations.iter().map(|(Location { country, province }, joins)| {
                let hour =
                    Query::new(ADD_LOCATION).text(room.as_str()).unsigned(at_ms - at_ms % HOUR_MS);
                hour.text(country.as_str()).text(province.as_str()).unsigned(MAX_COUNT.min(*joins))
            }));
        }
    }
    for ((room, at_ms), counts) in minutes {
        let minute = |sql| Query::new(sql).text(room.as_str()).unsigned(at_ms);
        let values = counts.values().map(|value| value.min(MAX_COUNT));
        queries.push(values.fold(minute(&ADD), Query::unsigned));
        // After the minute, whose row lock orders concurrent writers: this table has a second unique key.
        queries.extend(counts.rows().map(|(protocol, ms)| {
            let values = [protocol.0.into(), ms.min(MAX_COUNT), MAX_COUNT];
            values.into_iter().fold(minute(ADD_WATCH_TIME), Query::unsigned)
        }));
    }
    queries
}

/// Reads the statistics of a span.
pub(crate) async fn read<E: Engine>(
    engine: &E,
    filter: &EventFilter,
    after: Option<u64>,
    limit: u16,
) -> Result<RoomStats, E::Failure> {
    let (room, since) = (filter.room.as_ref().map_or("", RoomId::as_str), filter.since_unix_ms);
    let from =
        |sql, since| Query::new(sql).text(room).unsigned(since).unsigned(filter.until_unix_ms);
    let minutes = from(&MINUTES, since.max(after.map_or(0, |at_ms| at_ms.saturating_add(1))))
        .number(limit.into());
    let locations = from(LOCATIONS, since - since % HOUR_MS).number(MAX_PAGE.into());
    Ok(RoomStats {
        minutes: engine
            .select(&minutes, |row| Ok((rows::number(row, RoomCounts::NAMES.len())?, counts(row)?)))
            .await?,
        totals: engine
            .select(&from(&TOTALS, since), |row| counts(row))
            .await?
            .pop()
            .unwrap_or_default(),
        locations: engine.select(&locations, |row| location(row)).await?,
    })
}

/// Reads the rows of watch time for `stats`, which were read with `filter`.
pub(crate) async fn watch_time<E: Engine>(
    engine: &E,
    filter: &EventFilter,
    stats: &RoomStats,
) -> Result<Vec<WatchTime>, E::Failure> {
    let page = [stats.minutes.first(), stats.minutes.last()].map(|end| end.map_or(0, |end| end.0));
    let times = [filter.since_unix_ms, filter.until_unix_ms].into_iter().chain(page);
    let query = Query::new(WATCH_TIME).text(filter.room.as_ref().map_or("", RoomId::as_str));
    engine.select(&times.fold(query, Query::unsigned), |row| watch_row(row)).await
}

fn watch_row(row: &impl Columns) -> Result<WatchTime, BadRow> {
    let at_ms = row.optional(0).map_err(|error| error.to_string())?.map(i64::cast_unsigned);
    let protocol = u8::try_from(rows::number(row, 1)?).map_or(Protocol(u8::MAX), Protocol);
    Ok(WatchTime { at_ms, protocol, ms: rows::number(row, 2)? })
}

fn counts(row: &impl Columns) -> Result<RoomCounts, BadRow> {
    let mut counts = RoomCounts::default();
    for (at, value) in counts.values_mut().enumerate() {
        *value = rows::number(row, at)?;
    }
    Ok(counts)
}

fn location(row: &impl Columns) -> Result<(Location, u64), BadRow> {
    let (country, province) =
        (BoundedText::clip(&rows::text(row, 0)?), BoundedText::clip(&rows::text(row, 1)?));
    Ok((Location { country, province }, rows::number(row, 2)?))
}

/// Deletes a portion of the rows from before a time.
pub(crate) fn prune(since_ms: i64) -> [Query; 3] {
    PRUNE.map(|sql| Query::new(sql).number(since_ms).number(PRUNE_BATCH))
}
