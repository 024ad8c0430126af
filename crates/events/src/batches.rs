//! Recognises a batch of events that is sent again because its answer was lost. Pure.
//!
//! A batch is known by its sender and content, which has times in milliseconds, so senders need no numbering.
//! Digests are forgotten after hours, while an outbox may repeat a batch after weeks: an old batch of that kind is
//! looked up among the events themselves.

use ring::digest::{Context, SHA256};
use wire::RoomId;
use wire::events::{Event, EventKind};

use crate::query::{PRUNE_BATCH, Query};
use crate::write_queue::{Job, events_of};

const INSERT: &str = "INSERT INTO event_batches VALUES ($1, $2) ON CONFLICT DO NOTHING";
const PRUNE: &str = "
DELETE FROM event_batches WHERE (at_ms, digest) IN
    (SELECT at_ms, digest FROM event_batches WHERE at_ms < $1 LIMIT $2)";
const FIND: &str = "
SELECT id FROM events WHERE at_ms = $1 AND kind = $2 AND room = $3 AND user_id = $4 AND detail = $5 AND node = $6 LIMIT 1";
/// Age from which the digest of a batch may have been forgotten, with a wide margin for clocks that differ.
const OLD_MS: u64 = 3_600_000;

/// Whether an event goes through the outbox.
pub(crate) fn is_durable(event: &Event) -> bool {
    matches!(event.kind, EventKind::MODERATION | EventKind::AUDIT | EventKind::PRIVATE_EVENT)
}

/// For an old batch of an outbox, a query that has a row if it was stored before. Batches are stored whole, so the
/// last event stands for all.
pub(crate) fn find_old(job: &Job, now_ms: u64) -> Option<Query> {
    let events = events_of(job);
    let is_old = |event: &Event| event.at_unix_ms.saturating_add(OLD_MS) < now_ms;
    let last = events.last().filter(|_| events.iter().all(|it| is_durable(it) && is_old(it)))?;
    let query = Query::new(FIND).unsigned(last.at_unix_ms).number(last.kind.0.into());
    let query = query.text(last.room.as_ref().map_or("", RoomId::as_str)).text(last.user.as_str());
    Some(query.text(last.detail.as_str()).text(job.from.as_str()))
}

/// A statement that changes a row unless the batch was stored before.
pub(crate) fn claim(job: &Job) -> Query {
    let mut digest = Context::new(&SHA256);
    digest.update(job.from.as_str().as_bytes());
    digest.update(
        &wire::frame::encode_body("Request", &job.request).expect("requests always serialise"),
    );
    let digest = digest.finish().as_ref().first_chunk().copied().map_or(0, i64::from_be_bytes);
    let at_ms = events_of(job).iter().map(|event| event.at_unix_ms).max().unwrap_or(0);
    Query::new(INSERT).unsigned(at_ms).number(digest)
}

/// Forgets a portion of the batches from before a time.
pub(crate) fn prune(since_ms: i64) -> Query {
    Query::new(PRUNE).number(since_ms).number(PRUNE_BATCH)
}
