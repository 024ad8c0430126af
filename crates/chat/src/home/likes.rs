//! The likes of a room as a room record. Edges keep the table and bring it to a new home, so the record is for a room
//! without members, or with a single edge that may fail together with its home.

use std::cmp::Reverse;
use std::time::Duration;

use cluster::Client;
use serde::{Deserialize, Serialize};
use tracing::debug;
use wire::RoomId;
use wire::control::{Record, RecordKind, RecordValue};

/// Seconds for which the record is kept.
const KEPT_S: u64 = 86_400;
/// Rows that fit a record; the smallest of more are left out.
const MAX_ROWS: usize = 200;
const RECORD_ID: &str = "likes";
/// Least interval between a room's writes.
const WRITE_INTERVAL: Duration = Duration::from_secs(5);
/// The same between those of a home, on average: each is an entry of the Raft log.
const HOME_WRITE_INTERVAL: Duration = Duration::from_millis(200);

/// Interval between a room's writes at a home with this many `rooms`.
pub(super) fn write_interval(rooms: usize) -> Duration {
    WRITE_INTERVAL.max(HOME_WRITE_INTERVAL.saturating_mul(u32::try_from(rooms).unwrap_or(u32::MAX)))
}

/// Value of a record of the kind [`RecordKind::LIKES`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredLikes {
    /// The broadcast that has received them.
    pub(super) generation: u64,
    /// Totals by the incarnation of an edge.
    pub(super) tally: Vec<(u64, u64)>,
}

impl StoredLikes {
    pub(super) fn new(generation: u64, mut tally: Vec<(u64, u64)>) -> Self {
        tally.sort_by_key(|(_, total)| Reverse(*total));
        tally.truncate(MAX_ROWS);
        Self { generation, tally }
    }

    /// None for a record of another kind, or one that cannot be read.
    #[must_use]
    pub fn from_record(record: &Record) -> Option<Self> {
        postcard::from_bytes(&record.value.0).ok().filter(|_| record.kind == RecordKind::LIKES)
    }

    pub(super) fn total(&self) -> u64 {
        self.tally.iter().fold(0, |sum, (_, total)| sum.saturating_add(*total))
    }

    /// Returns whether the record is stored.
    pub(super) async fn write(&self, client: &Client, room: &RoomId) -> bool {
        let Ok(value) = postcard::to_vec(self) else { return false };
        let (value, until_s) = (Some(RecordValue(value.into())), base::clock::unix_s() + KEPT_S);
        let written =
            client.set_record_until(room, RecordKind::LIKES, RECORD_ID, value, until_s, 1);
        written.await.inspect_err(|error| debug!(%room, %error, "likes not stored")).is_ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn largest_table_fits_a_record() {
        let likes = StoredLikes::new(u64::MAX, vec![(u64::MAX, u64::MAX); 1024]);
        assert!(postcard::to_vec(&likes).unwrap().len() <= wire::control::MAX_RECORD_BYTES);
    }
}
