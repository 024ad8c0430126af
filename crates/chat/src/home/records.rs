//! Bans, mutes and keys of a room as room records of the control plane, one record each.

use cluster::Client;
use serde::{Deserialize, Serialize};
use tracing::{debug, warn};
use wire::control::{NEVER_EXPIRES, RecordKind, RecordValue};
use wire::room::relay::{ModerationTarget, Sanction};
use wire::{Epoch, RoomId};

/// Seconds for which a record outlives what it describes, so that an edge's old copy is not taken for news.
const GRACE_S: u64 = 3_600;

/// Name of a record.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) enum Name {
    Key(String),
    Sanction(ModerationTarget),
    LastRemoval,
}

/// Value of a record. Stored by position: append only.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Entry {
    Key { key: String, value: String, version: u64, until_unix_ms: Option<u64> },
    Sanction(Sanction),
    LastRemoval(LastRemoval),
}

/// One tombstone for all that was removed from a room's state.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LastRemoval {
    /// Copies of the state from this epoch or before may have removed entries.
    pub(crate) epoch: u64,
    /// The highest version of a removed key.
    pub(crate) version: u64,
    pub(crate) at_unix_ms: u64,
}

/// Result of a write.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Written {
    Stored,
    /// A control node runs a release without records.
    Unsupported,
    /// The cluster's records are at their limit.
    Refused,
    Unavailable,
}

/// The records of a room, as of its grant under `epoch` or later.
pub(super) async fn read(
    client: &Client,
    room: &RoomId,
    epoch: Epoch,
) -> Result<Vec<Entry>, cluster::Error> {
    let records = client.records(room, RecordKind::CHAT, epoch.0).await?;
    Ok(records.iter().filter_map(|record| postcard::from_bytes(&record.value.0).ok()).collect())
}

/// Sets or removes a record for the home under `epoch`.
pub(super) async fn write(
    client: &Client,
    room: &RoomId,
    epoch: Epoch,
    name: &Name,
    entry: Option<Entry>,
) -> Written {
    if client.node_without_records().is_some() {
        return Written::Unsupported;
    }
    let until_s = entry.as_ref().and_then(Entry::until_unix_s).unwrap_or(NEVER_EXPIRES);
    let value = entry.map(|entry| RecordValue(entry.encode().into()));
    let stored = async {
        client
            .set_record_until(room, RecordKind::CHAT, &name.id(), value, until_s, u16::MAX)
            .await?;
        client.locate_first(room).await
    };
    match stored.await.map(|location| location.placement) {
        // A later home may have read the records before this write.
        Ok(Some(grant)) if grant.epoch > epoch => Written::Unavailable,
        Ok(_) => Written::Stored,
        Err(error @ cluster::Error::Refused(_)) => {
            warn!(%room, %error, "room state not stored");
            Written::Refused
        }
        Err(error) => {
            debug!(%room, %error, "room state not stored yet");
            Written::Unavailable
        }
    }
}

impl Name {
    fn id(&self) -> String {
        match self {
            Self::Key(key) => format!("key:{key}"),
            Self::Sanction(ModerationTarget::User(uid)) => format!("user:{uid}"),
            Self::Sanction(ModerationTarget::Address(address)) => format!("address:{address}"),
            Self::LastRemoval => "removal".to_owned(),
        }
    }
}

impl Entry {
    fn encode(&self) -> Vec<u8> {
        postcard::to_stdvec(self).expect("strings and numbers always serialise")
    }

    fn until_unix_s(&self) -> Option<u64> {
        Some(match self {
            Self::Key { until_unix_ms, .. } => (*until_unix_ms)? / 1000 + GRACE_S,
            Self::Sanction(sanction) => sanction.until_unix_ms? / 1000 + 1,
            Self::LastRemoval(removal) => removal.at_unix_ms / 1000 + GRACE_S,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_have_these_bytes() {
        let key =
            Entry::Key { key: "k".into(), value: "v".into(), version: 2, until_unix_ms: Some(3) };
        assert_eq!(key.encode(), [0, 1, b'k', 1, b'v', 2, 1, 3]);
        let target = ModerationTarget::User("u".into());
        let ban = Entry::Sanction(Sanction { target, ban: true, until_unix_ms: None });
        assert_eq!(ban.encode(), [1, 0, 1, b'u', 1, 0]);
        let removal = LastRemoval { epoch: 4, version: 5, at_unix_ms: 6 };
        assert_eq!(Entry::LastRemoval(removal).encode(), [2, 4, 5, 6]);
    }
}
