//! What every home of a broadcast must know about its encoders: the operator's choice, and that it has had a backup.
//!
//! In: the room's records and facts. Out: its [`Pairing`], and the record of its backup.

use std::time::Duration;

use base::clock::unix_ms;
use cluster::Client;
use serde::{Deserialize, Serialize};
use tokio::time::sleep;
use tracing::debug;
use wire::contribute::PushRole;
use wire::control::{Record, RecordKind, RecordValue};

use crate::room::task_status::Records;
use crate::room::{Pairing, Room};

/// Lifetime of the record of a backup. It is renewed at half of that while both encoders work.
const BACKUP_LIFETIME_MS: u64 = 7 * 86_400_000;
const CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// The value of a record of the kind [`RecordKind::ENCODER`] or [`RecordKind::BACKUP`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct EncoderRecord {
    /// The broadcast to which it applies.
    pub broadcast: u64,
    /// The encoder.
    pub role: PushRole,
    /// Time at which it was written.
    pub at_unix_ms: u64,
}

impl EncoderRecord {
    /// The ID of its record.
    pub const ID: &str = "encoder";

    /// None if a later build wrote what this one cannot read.
    #[must_use]
    pub fn from_record(record: &Record) -> Option<Self> {
        serde_json::from_slice(&record.value.0).ok()
    }

    /// The value of its record.
    #[must_use]
    pub fn to_value(self) -> RecordValue {
        RecordValue(serde_json::to_vec(&self).expect("plain fields have a JSON form").into())
    }

    fn find(records: &Records, kind: RecordKind, room: &Room) -> Option<Self> {
        let found = Self::from_record(records.borrow().iter().find(|it| it.kind == kind)?);
        found.filter(|it| it.broadcast == room.generation())
    }
}

pub(super) async fn follow(client: &Client, room: &Room, mut records: Records) {
    let stored = records.clone();
    let read = async {
        while records.changed().await.is_ok() {
            let chosen = EncoderRecord::find(&records, RecordKind::ENCODER, room);
            let (preferred, chosen_ms) =
                chosen.map(|it| (it.role, it.at_unix_ms)).unwrap_or_default();
            let has_had_backup = EncoderRecord::find(&records, RecordKind::BACKUP, room).is_some();
            room.set_pairing(Pairing { preferred, chosen_ms, has_had_backup }).await;
        }
    };
    tokio::join!(read, store_backup(client, room, &stored));
}

async fn store_backup(client: &Client, room: &Room, records: &Records) {
    let (mut facts, kind) = (room.watch_facts(), RecordKind::BACKUP);
    while facts.wait_for(|it| it.standby.as_ref().is_some_and(|it| it.is_ready)).await.is_ok() {
        let (at_unix_ms, stored) = (unix_ms(), EncoderRecord::find(records, kind, room));
        if stored.is_none_or(|it| at_unix_ms > it.at_unix_ms + BACKUP_LIFETIME_MS / 2) {
            let record =
                EncoderRecord { broadcast: room.generation(), role: PushRole::Backup, at_unix_ms };
            let (value, until_s) =
                (Some(record.to_value()), (at_unix_ms + BACKUP_LIFETIME_MS) / 1000);
            // Boxed: most rooms have no backup.
            let storing = Box::pin(client.set_record_until(
                room.id(),
                kind,
                EncoderRecord::ID,
                value,
                until_s,
                1,
            ));
            storing.await.unwrap_or_else(|error| debug!(%error, "backup encoder not recorded"));
        }
        sleep(CHECK_INTERVAL).await;
    }
}
