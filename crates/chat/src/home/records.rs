//! Bans, mutes and keys of a room as room records of the control plane, one record each.

use cluster::Client;
use serde::{Deserialize, Serialize};
use tracing::{debug, warn};
use wire::control::{NEVER_EXPIRES, Record, RecordKind, RecordValue};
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
    /// The records of the room or of the cluster are at their limit.
    Refused,
    Unavailable,
}

/// Keys that restrict who may talk.
const RESTRICTIONS: [&str; 3] = ["mode", "level", "delay_s"];

/// The way in which a home treats a chat record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RecordStatus {
    /// It is applied.
    Readable,
    /// A ban or mute that cannot be read. It counts as a ban until a pardon.
    Ban(ModerationTarget),
    /// It cannot be read and restricts nobody.
    Ignored,
    /// It cannot be read and may restrict members. The room's chat is closed until it is removed.
    Blocking,
}

impl RecordStatus {
    /// The status of a record of the kind [`RecordKind::CHAT`].
    #[must_use]
    pub fn of(record: &Record) -> Self {
        if Entry::decode(record).is_some() {
            return Self::Readable;
        }
        match Name::parse(&record.id) {
            Some(Name::Sanction(target)) => Self::Ban(target),
            Some(Name::Key(key)) if RESTRICTIONS.contains(&key.as_str()) => Self::Blocking,
            Some(Name::Key(_) | Name::LastRemoval) => Self::Ignored,
            None => Self::Blocking,
        }
    }
}

/// Reasons why the state of a room is unknown.
#[derive(Debug, thiserror::Error)]
pub(super) enum ReadError {
    #[error(transparent)]
    Control(#[from] cluster::Error),
    #[error("the record {0:?} is unreadable; remove it with tidewater room records")]
    Unreadable(String),
}

/// The records of a room, as of its grant under `epoch` or later.
pub(super) async fn read(
    client: &Client,
    room: &RoomId,
    epoch: Epoch,
) -> Result<Vec<Entry>, ReadError> {
    entries(room, &client.records(room, RecordKind::CHAT, epoch.0).await?)
}

fn entries(room: &RoomId, records: &[Record]) -> Result<Vec<Entry>, ReadError> {
    let (mut entries, mut unreadable) = (Vec::new(), 0);
    let now_s = base::clock::unix_s();
    for record in records {
        if let Some(entry) = Entry::decode(record) {
            entries.push(entry);
        } else if record.until_unix_s >= now_s {
            unreadable += 1;
            match RecordStatus::of(record) {
                RecordStatus::Blocking => return Err(ReadError::Unreadable(record.id.clone())),
                RecordStatus::Ban(target) => {
                    let until_unix_ms = record.until_unix_s.checked_mul(1000);
                    entries.push(Entry::Sanction(Sanction { target, ban: true, until_unix_ms }));
                }
                RecordStatus::Readable | RecordStatus::Ignored => {}
            }
        }
    }
    if unreadable > 0 {
        warn!(%room, unreadable, "room has unreadable records; see tidewater room records");
    }
    Ok(entries)
}

/// Sets or removes a record for the home under `epoch`.
pub(super) async fn write(
    client: &Client,
    room: &RoomId,
    epoch: Epoch,
    name: &Name,
    entry: Option<Entry>,
) -> Written {
    match client.node_without_records().await {
        Ok(None) => {}
        Ok(Some(_)) => return Written::Unsupported,
        Err(_) => return Written::Unavailable,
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
            debug!(%room, %error, "room record refused");
            Written::Refused
        }
        Err(error) => {
            debug!(%room, %error, "room state not stored yet");
            Written::Unavailable
        }
    }
}

impl Name {
    fn parse(id: &str) -> Option<Self> {
        Some(match id.split_once(':') {
            Some(("key", key)) => Self::Key(key.to_owned()),
            Some(("user", uid)) => Self::Sanction(ModerationTarget::User(uid.to_owned())),
            Some(("address", ip)) => Self::Sanction(ModerationTarget::Address(ip.parse().ok()?)),
            None if id == "removal" => Self::LastRemoval,
            _ => return None,
        })
    }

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
    fn decode(record: &Record) -> Option<Self> {
        postcard::from_bytes(&record.value.0).ok()
    }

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
    fn unreadable_records_fail_closed() {
        let read = |id: &str, until_unix_s| {
            let value = RecordValue(vec![0x7f].into());
            let record = Record { kind: RecordKind::CHAT, id: id.to_owned(), value, until_unix_s };
            entries(&RoomId::parse("live/a").unwrap(), &[record]).ok()
        };
        let ban = |target| {
            Some(vec![Entry::Sanction(Sanction { target, ban: true, until_unix_ms: None })])
        };
        for (id, expected) in [
            ("user:a:b", ban(ModerationTarget::User("a:b".into()))),
            ("address:::1", ban(ModerationTarget::Address("::1".parse().unwrap()))),
            ("key:pin", Some(Vec::new())),
            ("removal", Some(Vec::new())),
            ("key:mode", None),
            ("network:10.0.0.0/8", None),
        ] {
            assert_eq!(read(id, NEVER_EXPIRES), expected, "{id}");
            assert_eq!(read(id, 1), Some(Vec::new()), "{id} has expired");
        }
    }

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
