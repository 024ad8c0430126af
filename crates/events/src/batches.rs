//! Recognises a batch of events that is sent again because its answer was lost. Pure.
//!
//! A batch is known by its sender and content, which has times in milliseconds, so senders need no numbering.

use ring::digest::{Context, SHA256};

use crate::query::{PRUNE_BATCH, Query};
use crate::write_queue::{Job, events_of};

const INSERT: &str = "INSERT INTO event_batches VALUES ($1, $2) ON CONFLICT DO NOTHING";
const PRUNE: &str = "
DELETE FROM event_batches WHERE (at_ms, digest) IN
    (SELECT at_ms, digest FROM event_batches WHERE at_ms < $1 LIMIT $2)";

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
