//! Room records: small values that others keep here for a room, active or not.
//!
//! In: commands from [`State::apply`]. Out: the records of a room; a change of them is one of the room, so that its
//! watchers are told. A record that has ended goes with a later command that sets one; until then its reader looks
//! at its time.
//!
//! The first release knows no records: it passes over their commands and leaves them out of its snapshots. The table is
//! emptied when a member of that release registers. Leaders no longer propose that, but existing logs may hold it.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use wire::RoomId;
use wire::control::{
    MAX_RECORD_BYTES, MAX_RECORD_ID_BYTES, NEVER_EXPIRES, NodeSpec, Record, RecordKind,
    RecordValue, Refusal, Response,
};

use super::{Changes, State};
use crate::codec::{self, CodecError};
use crate::command::{RECORDS_FORMAT, TimeOfDay};

/// Most bytes in the records of one room; a further record is refused.
pub const MAX_ROOM_RECORD_BYTES: usize = 3 * 1024 * 1024;
/// Most bytes in all records; a further one is refused. Every control node holds them.
pub const MAX_RECORDS_BYTES: usize = 64 * 1024 * 1024;
/// Memory that a record takes besides its id and value, in bytes.
const OVERHEAD_BYTES: usize = 64;
/// Ended records that go with one command: more than one command makes.
const MAX_FORGOTTEN: usize = 64;

type Name = (RecordKind, String);

/// The table.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Records {
    rooms: BTreeMap<RoomId, BTreeMap<Name, Kept>>,
    /// Derived: when records end, in seconds since 1970.
    ends: BTreeSet<(u64, RoomId, Name)>,
    /// Derived: the size of all.
    bytes: usize,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Kept {
    value: RecordValue,
    until_unix_s: u64,
}

fn size(name: &Name, kept: &Kept) -> usize {
    OVERHEAD_BYTES + name.1.len() + kept.value.0.len()
}

/// Bytes of a record that count against the limits.
#[must_use]
pub fn record_bytes(record: &Record) -> usize {
    OVERHEAD_BYTES + record.id.len() + record.value.0.len()
}

impl Records {
    pub(super) fn is_empty(&self) -> bool {
        self.rooms.is_empty()
    }

    /// Appends the table to a snapshot.
    pub(super) fn encode(&self, bytes: Vec<u8>) -> Result<Vec<u8>, CodecError> {
        codec::append(bytes, &self.rooms)
    }

    pub(super) fn decode(bytes: &[u8]) -> Result<Self, CodecError> {
        let rooms: BTreeMap<RoomId, BTreeMap<Name, Kept>> = codec::decode(bytes)?;
        let mut records = Self::default();
        for (room, kept) in rooms {
            for (name, kept) in kept {
                records.insert(&room, name, kept);
            }
        }
        Ok(records)
    }

    fn insert(&mut self, room: &RoomId, name: Name, kept: Kept) {
        self.remove(room, &name);
        self.bytes += size(&name, &kept);
        if kept.until_unix_s != NEVER_EXPIRES {
            self.ends.insert((kept.until_unix_s, room.clone(), name.clone()));
        }
        self.rooms.entry(room.clone()).or_default().insert(name, kept);
    }

    fn remove(&mut self, room: &RoomId, name: &Name) {
        let Some(of_room) = self.rooms.get_mut(room) else { return };
        let Some(kept) = of_room.remove(name) else { return };
        if of_room.is_empty() {
            self.rooms.remove(room);
        }
        self.bytes -= size(name, &kept);
        if kept.until_unix_s != NEVER_EXPIRES {
            self.ends.remove(&(kept.until_unix_s, room.clone(), name.clone()));
        }
    }
}

impl State {
    /// The records of a room, by kind and id.
    #[must_use]
    pub fn records(&self, room: &RoomId) -> Vec<Record> {
        let of_room = self.records.rooms.get(room).into_iter().flatten();
        let record = |((kind, id), kept): (&Name, &Kept)| Record {
            kind: *kind,
            id: id.clone(),
            value: kept.value.clone(),
            until_unix_s: kept.until_unix_s,
        };
        of_room.map(record).collect()
    }

    /// The rooms that have records.
    pub fn rooms_with_records(&self) -> impl Iterator<Item = &RoomId> + '_ {
        self.records.rooms.keys()
    }

    pub(super) fn set_record(
        &mut self,
        room: RoomId,
        record: (RecordKind, String, Option<RecordValue>),
        until_unix_s: u64,
        most: u16,
        time: TimeOfDay,
        changes: &mut Changes,
    ) -> Result<Response, Refusal> {
        self.forget_ended_records(time.passed_s, changes);
        match self.write_record(room.clone(), record.clone(), until_unix_s, most, changes) {
            // At a limit, records that have only just ended make room too.
            Err(Refusal::Conflict(_)) if time.passed_s < time.now_s => {
                self.forget_ended_records(time.now_s, changes);
                self.write_record(room, record, until_unix_s, most, changes)
            }
            written => written,
        }
    }

    fn write_record(
        &mut self,
        room: RoomId,
        record: (RecordKind, String, Option<RecordValue>),
        until_unix_s: u64,
        most: u16,
        changes: &mut Changes,
    ) -> Result<Response, Refusal> {
        let (kind, id, value) = record;
        let name = (kind, id);
        let Some(value) = value else {
            self.records.remove(&room, &name);
            changes.rooms.insert(room);
            return Ok(Response::Done);
        };
        let (id_bytes, value_bytes) = (name.1.len(), value.0.len());
        if !(1..=MAX_RECORD_ID_BYTES).contains(&id_bytes) || value_bytes > MAX_RECORD_BYTES {
            return Err(Refusal::Invalid(format!(
                "a room record must have an id of 1 to {MAX_RECORD_ID_BYTES} bytes and a value of \
                 at most {MAX_RECORD_BYTES}; got {id_bytes} and {value_bytes}"
            )));
        }
        let kept = Kept { value, until_unix_s };
        let of_room = self.records.rooms.get(&room);
        let old = of_room.and_then(|of_room| of_room.get(&name)).map_or(0, |old| size(&name, old));
        let of_kind = of_room
            .into_iter()
            .flat_map(|of_room| of_room.range((kind, String::new())..))
            .take_while(|((of, _), _)| *of == kind);
        if old == 0 && of_kind.count() >= usize::from(most) {
            return Err(Refusal::Conflict(format!(
                "room {room} already has {most} records of this kind"
            )));
        }
        let room_bytes: usize =
            of_room.into_iter().flatten().map(|(name, kept)| size(name, kept)).sum();
        let added = size(&name, &kept);
        if room_bytes - old + added > MAX_ROOM_RECORD_BYTES {
            return Err(Refusal::Conflict(format!(
                "the records of room {room} are at their limit of {MAX_ROOM_RECORD_BYTES} bytes; remove some \
                 (tidewater room records {room})"
            )));
        }
        if self.records.bytes - old + added > MAX_RECORDS_BYTES {
            return Err(Refusal::Conflict(format!(
                "the room records of the cluster are at their limit of {MAX_RECORDS_BYTES} bytes; remove some \
                 (tidewater room records)"
            )));
        }
        self.records.insert(&room, name, kept);
        changes.rooms.insert(room);
        Ok(Response::Done)
    }

    /// Empties the table if this member cannot keep it.
    pub(super) fn drop_records_unknown_to(&mut self, spec: &NodeSpec, changes: &mut Changes) {
        let is_member = self.members.values().any(|member| member.node == spec.id);
        if is_member && spec.versions.log < u16::from(RECORDS_FORMAT) {
            let records = std::mem::take(&mut self.records);
            changes.rooms.extend(records.rooms.into_keys());
        }
    }

    fn forget_ended_records(&mut self, now_s: u64, changes: &mut Changes) {
        for _ in 0..MAX_FORGOTTEN {
            let Some((until, room, name)) = self.records.ends.first().cloned() else { return };
            if until >= now_s {
                return;
            }
            self.records.remove(&room, &name);
            changes.rooms.insert(room);
        }
    }
}
