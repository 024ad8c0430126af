//! Bans, mutes and keys of a room as room records of the control plane, one record each.
//!
//! A value is a [`Head`], which every release reads, and then details, which older releases ignore. A record that such
//! a release has written has no details.

use std::collections::BTreeMap;

use cluster::Client;
use serde::{Deserialize, Serialize};
use tracing::{debug, warn};
use wire::control::{NEVER_EXPIRES, Record, RecordKind, RecordValue};
use wire::room::relay::{ModerationTarget, Penalty, Rank, Sanction};
use wire::{Epoch, RoomId};

use super::likes::StoredLikes;
use crate::sanctions;

/// Seconds for which a record outlives what it describes, so that an edge's old copy is not taken for news.
const GRACE_S: u64 = 3_600;

/// Name of a record.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) enum Name {
    Key(String),
    Sanction(ModerationTarget),
    LastRemoval,
    Staff(String),
}

/// Value of a record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Entry {
    /// A key has a `floor` if a moderator set it: the value that the host or back-end had given it, or an empty one.
    Key {
        key: String,
        value: String,
        version: u64,
        until_unix_ms: Option<u64>,
        floor: Option<String>,
    },
    Sanction {
        summary: Sanction,
        penalties: Vec<Penalty>,
    },
    LastRemoval(LastRemoval),
    Staff(String, StaffMember),
}

/// The first part of a value. Stored by position: append only. Older releases skip variants that they do not know.
#[derive(Debug, Serialize, Deserialize)]
enum Head {
    Key { key: String, value: String, version: u64, until_unix_ms: Option<u64> },
    Sanction(Sanction),
    LastRemoval(LastRemoval),
    Staff(String, StaffMember),
}

/// A host or moderator that has been in the room.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StaffMember {
    pub(crate) rank: Rank,
    pub(crate) until_unix_ms: u64,
}

/// The stored bans, mutes and keys of a room that are in force.
#[derive(Debug, Default)]
pub struct StoredState {
    /// Penalties by target.
    pub sanctions: BTreeMap<ModerationTarget, Vec<Penalty>>,
    /// Keys by name, `mode` and `pin` among them.
    pub keys: BTreeMap<String, StoredKey>,
}

/// A key of a room's state.
#[derive(Debug)]
pub struct StoredKey {
    /// Its value.
    pub value: String,
    /// Its version.
    pub version: u64,
    /// Its end, in milliseconds since 1970.
    pub until_unix_ms: Option<u64>,
    /// Whether the host or the back-end set it last.
    pub is_protected: bool,
}

impl StoredState {
    /// The state in a room's records of the kind [`RecordKind::CHAT`].
    #[must_use]
    pub fn of(records: &[Record], now_unix_ms: u64) -> Self {
        let mut state = Self::default();
        for entry in records.iter().filter_map(|it| Entry::decode(it).or_else(|| assumed_ban(it))) {
            match entry {
                Entry::Sanction { summary, mut penalties } => {
                    penalties.retain(|penalty| sanctions::is_active(penalty, now_unix_ms));
                    state
                        .sanctions
                        .extend((!penalties.is_empty()).then_some((summary.target, penalties)));
                }
                Entry::Key { key, value, version, until_unix_ms, floor }
                    if until_unix_ms.is_none_or(|until| until > now_unix_ms) =>
                {
                    let is_protected = floor.is_none();
                    state
                        .keys
                        .insert(key, StoredKey { value, version, until_unix_ms, is_protected });
                }
                _ => {}
            }
        }
        state
    }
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
            Some(Name::Key(_) | Name::LastRemoval | Name::Staff(_)) => Self::Ignored,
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
) -> Result<(Vec<Entry>, Option<StoredLikes>), ReadError> {
    let mut records = client.all_records(room, epoch.0).await?;
    let likes = records.iter().find_map(StoredLikes::from_record);
    records.retain(|record| record.kind == RecordKind::CHAT);
    Ok((entries(room, &records)?, likes))
}

fn entries(room: &RoomId, records: &[Record]) -> Result<Vec<Entry>, ReadError> {
    let (mut entries, mut unreadable) = (Vec::new(), 0);
    let now_s = base::clock::unix_s();
    for record in records {
        if let Some(entry) = Entry::decode(record) {
            entries.push(entry);
        } else if record.until_unix_s >= now_s {
            unreadable += 1;
            if RecordStatus::of(record) == RecordStatus::Blocking {
                return Err(ReadError::Unreadable(record.id.clone()));
            }
            entries.extend(assumed_ban(record));
        }
    }
    if unreadable > 0 {
        warn!(%room, unreadable, "room has unreadable records; see tidewater room records");
    }
    Ok(entries)
}

/// The ban that an unreadable record of a target counts as.
fn assumed_ban(record: &Record) -> Option<Entry> {
    let RecordStatus::Ban(target) = RecordStatus::of(record) else { return None };
    let until_unix_ms = record.until_unix_s.checked_mul(1000);
    Some(Entry::from(Sanction { target, ban: true, until_unix_ms }))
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
            Some(("staff", uid)) => Self::Staff(uid.to_owned()),
            None if id == "removal" => Self::LastRemoval,
            _ => return None,
        })
    }

    fn id(&self) -> String {
        match self {
            Self::Key(key) => format!("key:{key}"),
            Self::Sanction(ModerationTarget::User(uid)) => format!("user:{uid}"),
            Self::Sanction(ModerationTarget::Address(address)) => format!("address:{address}"),
            Self::Staff(uid) => format!("staff:{uid}"),
            Self::LastRemoval => "removal".to_owned(),
        }
    }
}

/// A sanction whose rank is unknown.
impl From<Sanction> for Entry {
    fn from(summary: Sanction) -> Self {
        Self::Sanction { penalties: vec![sanctions::penalty(&summary, None)], summary }
    }
}

impl Entry {
    fn decode(record: &Record) -> Option<Self> {
        Self::from_bytes(&record.value.0)
    }

    pub(super) fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let (head, details) = postcard::take_from_bytes(bytes).ok()?;
        Some(match head {
            Head::Key { key, value, version, until_unix_ms } => {
                let floor = postcard::from_bytes(details).ok();
                Self::Key { key, value, version, until_unix_ms, floor }
            }
            Head::Sanction(summary) if details.is_empty() => summary.into(),
            Head::Sanction(summary) => {
                let (mut penalties, rest) =
                    postcard::take_from_bytes::<Vec<Penalty>>(details).ok()?;
                let callers: Vec<Option<String>> = postcard::from_bytes(rest).unwrap_or_default();
                penalties.iter_mut().zip(callers).for_each(|(it, caller)| it.caller = caller);
                Self::Sanction { summary, penalties }
            }
            Head::LastRemoval(removal) => Self::LastRemoval(removal),
            Head::Staff(uid, member) => Self::Staff(uid, member),
        })
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        match self.clone() {
            Self::Key { key, value, version, until_unix_ms, floor } => {
                let head = Head::Key { key, value, version, until_unix_ms };
                match floor {
                    Some(floor) => postcard::to_vec(&(head, floor)),
                    None => postcard::to_vec(&head),
                }
            }
            Self::Sanction { summary, penalties } => {
                let callers = Vec::from_iter(penalties.iter().map(|it| it.caller.clone()));
                match callers.iter().any(Option::is_some) {
                    true => postcard::to_vec(&(Head::Sanction(summary), penalties, callers)),
                    false => postcard::to_vec(&(Head::Sanction(summary), penalties)),
                }
            }
            Self::LastRemoval(removal) => postcard::to_vec(&Head::LastRemoval(removal)),
            Self::Staff(uid, member) => postcard::to_vec(&Head::Staff(uid, member)),
        }
        .expect("strings and numbers always serialise")
    }

    fn until_unix_s(&self) -> Option<u64> {
        Some(match self {
            Self::Key { until_unix_ms, .. } => (*until_unix_ms)? / 1000 + GRACE_S,
            Self::Sanction { penalties, .. } => {
                penalties.iter().try_fold(0, |last, it| Some(it.until_unix_ms?.max(last)))? / 1000
                    + 1
            }
            Self::Staff(_, member) => member.until_unix_ms / 1000 + 1,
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
        let ban =
            |target| Some(vec![Entry::from(Sanction { target, ban: true, until_unix_ms: None })]);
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

    /// The value of a record in release 6562e98.
    #[derive(Debug, PartialEq, Deserialize)]
    enum Released {
        Key { key: String, value: String, version: u64, until_unix_ms: Option<u64> },
        Sanction(Sanction),
        LastRemoval(LastRemoval),
    }

    #[test]
    fn records_keep_their_meaning_in_both_releases() {
        let key = |floor| Entry::Key {
            key: "k".into(),
            value: "v".into(),
            version: 2,
            until_unix_ms: Some(3),
            floor,
        };
        let target = ModerationTarget::User("u".into());
        let ban = Sanction { target, ban: true, until_unix_ms: Some(5) };
        let mute = Sanction { ban: false, until_unix_ms: None, ..ban.clone() };
        let penalties = vec![
            sanctions::penalty(&ban, Some(Rank::Host)),
            sanctions::penalty(&mute, Some(Rank::Moderator)),
        ];
        let both = Entry::Sanction { summary: ban.clone(), penalties };
        assert_eq!(both.until_unix_s(), None, "the record lasts as long as the mute");
        let removal = Entry::LastRemoval(LastRemoval { epoch: 4, version: 5, at_unix_ms: 6 });
        let cases: [(Entry, &[u8], &[u8], Entry); 3] = [
            (key(None), &[0, 1, b'k', 1, b'v', 2, 1, 3], &[1, b'f'], key(Some("f".into()))),
            (ban.into(), &[1, 0, 1, b'u', 1, 1, 5], &[2, 1, 1, 5, 1, 2, 0, 0, 0, 1, 1, 0], both),
            (removal.clone(), &[2, 4, 5, 6], &[], removal),
        ];
        for (older, head, details, newer) in cases {
            assert_eq!(Entry::from_bytes(head), Some(older));
            let bytes = newer.encode();
            assert_eq!(bytes, [head, details].concat());
            assert_eq!(Entry::from_bytes(&bytes), Some(newer));
            let released = |bytes| postcard::from_bytes::<Released>(bytes).unwrap();
            assert_eq!(released(&bytes), released(head));
        }
        let staff = Entry::Staff("u".into(), StaffMember { rank: Rank::Host, until_unix_ms: 7 });
        assert_eq!(staff.encode(), [3, 1, b'u', 2, 7]);
    }

    #[test]
    fn callers_follow_what_older_releases_read() {
        let target = ModerationTarget::User("u".into());
        let ban = Sanction { target, ban: true, until_unix_ms: None };
        let unnamed = sanctions::penalty(&ban, Some(Rank::Backend));
        let penalties = vec![Penalty { caller: Some("ops".into()), ..unnamed.clone() }];
        let entry = Entry::Sanction { summary: ban.clone(), penalties };
        let bytes = entry.encode();
        assert_eq!(Entry::from_bytes(&bytes), Some(entry));
        let released = postcard::from_bytes::<(Released, Vec<Penalty>)>(&bytes).unwrap();
        assert_eq!(released, (Released::Sanction(ban), vec![unnamed]));
    }
}
