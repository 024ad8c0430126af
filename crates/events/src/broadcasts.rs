//! Watch time by broadcast, added up from the same events as the statistics by the minute.
//!
//! A home estimates it too, from the number of viewers. That figure stands only for broadcasts that no edge has named,
//! as those of released builds.

use std::borrow::Cow;

use wire::RoomId;
use wire::events::{BroadcastShare, Detail, Event, EventKind};

use crate::query::{Engine, Query};
use crate::rows;

/// Time for which sums without a broadcast belong to the room's last one: a cluster that is being upgraded has both.
const UNNAMED_FOR_MS: u64 = 120_000;

const ADD: &str = "
INSERT INTO broadcast_watch_time AS w VALUES ($1, $2, $3, $4) ON CONFLICT (room, generation)
DO UPDATE SET ms = w.ms + excluded.ms, at_ms = excluded.at_ms";
const ADD_TO_LAST: &str = "
UPDATE broadcast_watch_time SET ms = ms + $3 WHERE room = $1 AND at_ms >= $2
AND generation = (SELECT MAX(generation) FROM broadcast_watch_time WHERE room = $1)";
/// The measured seconds, and those of them that earlier homes have reported.
const MEASURED: &str = "
SELECT ms / 1000, (SELECT CAST(COALESCE(SUM(watched_s), 0) AS BIGINT) FROM broadcasts WHERE room = $1 AND generation = $2)
FROM broadcast_watch_time WHERE room = $1 AND generation = $2";
/// Rows go with the last share of their broadcast, which may end long after its last viewer has left.
pub(crate) const PRUNE: &str = "
DELETE FROM broadcast_watch_time WHERE at_ms < $1 AND NOT EXISTS (SELECT 1 FROM broadcasts b
  WHERE b.room = broadcast_watch_time.room AND b.generation = broadcast_watch_time.generation)";

/// The statement that adds an edge's watch time, if it changes anything.
pub(crate) fn add(room: &RoomId, broadcast: Option<u64>, at_ms: u64, ms: u64) -> Option<Query> {
    let query = match broadcast {
        Some(generation) => {
            Query::new(ADD).text(room.as_str()).unsigned(generation).unsigned(at_ms)
        }
        None if ms == 0 => return None,
        None => Query::new(ADD_TO_LAST)
            .text(room.as_str())
            .unsigned(at_ms.saturating_sub(UNNAMED_FOR_MS)),
    };
    Some(query.unsigned(ms))
}

/// The events as they are stored: with the measured watch time in place of a home's estimate.
pub(crate) async fn measured<'a, E: Engine>(
    engine: &E,
    events: &'a [Event],
) -> Result<Cow<'a, [Event]>, E::Failure> {
    let mut stored = Cow::Borrowed(events);
    for (at, event) in events.iter().enumerate().filter(|(_, it)| it.kind == EventKind::BROADCAST) {
        let share = serde_json::from_str::<BroadcastShare>(event.detail.as_str());
        let (Some(room), Ok(share)) = (&event.room, share) else { continue };
        let query = Query::new(MEASURED).text(room.as_str()).unsigned(share.generation);
        let rest = engine
            .select(&query, |row| Ok(rows::number(row, 0)?.saturating_sub(rows::number(row, 1)?)));
        if let Some(watched_s) = rest.await?.pop() {
            let detail = serde_json::json!(BroadcastShare { watched_s, ..share });
            stored.to_mut()[at].detail = Detail::clip(&detail.to_string());
        }
    }
    Ok(stored)
}
