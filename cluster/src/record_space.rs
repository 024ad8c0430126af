//! The space that room records take at a control node, and the warning before it runs out. Pure.

use std::collections::{BTreeMap, BTreeSet};

use wire::RoomId;
use wire::control::{Record, RecordUsage};

use crate::state::{MAX_RECORDS_BYTES, MAX_ROOM_RECORD_BYTES, record_bytes};

/// Share of a limit from which operators are warned, in percent.
const WARN_PERCENT: usize = 90;

/// Totals over the records of all rooms.
#[derive(Debug, Default)]
pub(crate) struct RecordSpace {
    pub(crate) bytes: usize,
    /// Rooms that are near their own limit, or at it.
    pub(crate) full_rooms: BTreeSet<RoomId>,
}

impl RecordSpace {
    /// Accounts for a change of a room's records.
    pub(crate) fn update(&mut self, room: &RoomId, before: &[Record], after: &[Record]) {
        let bytes = total(after);
        self.bytes = self.bytes + bytes - total(before);
        match is_nearly_full(bytes, MAX_ROOM_RECORD_BYTES) {
            true => self.full_rooms.insert(room.clone()),
            false => self.full_rooms.remove(room),
        };
    }

    /// The problem and its remedy, if a limit is near.
    pub(crate) fn warning(&self) -> Option<String> {
        if is_nearly_full(self.bytes, MAX_RECORDS_BYTES) {
            return Some(format!(
                "room state uses {} of {MAX_RECORDS_BYTES} bytes; at the limit, new bans and \
                 settings are not stored; see tidewater room records",
                self.bytes
            ));
        }
        let (first, rooms) = (self.full_rooms.first()?, self.full_rooms.len());
        Some(format!(
            "rooms whose state is near or at its limit of {MAX_ROOM_RECORD_BYTES} bytes: {rooms}; see tidewater room \
             records {first}"
        ))
    }
}

/// The summary of a room's records.
pub(crate) fn usage(room: &RoomId, records: &[Record]) -> RecordUsage {
    let mut counts = BTreeMap::new();
    records.iter().for_each(|record| *counts.entry(record.kind).or_default() += 1);
    let (bytes, counts) = (total(records) as u64, counts.into_iter().collect());
    RecordUsage { room: room.clone(), bytes, counts }
}

fn total(records: &[Record]) -> usize {
    records.iter().map(record_bytes).sum()
}

fn is_nearly_full(bytes: usize, limit: usize) -> bool {
    bytes >= limit / 100 * WARN_PERCENT
}

#[cfg(test)]
mod tests {
    use wire::control::{NEVER_EXPIRES, RecordKind, RecordValue};

    use super::*;

    #[test]
    fn warnings_follow_both_limits() {
        let room = |number: usize| RoomId::new("live", &format!("r{number}")).unwrap();
        let record = Record {
            kind: RecordKind::CHAT,
            id: String::new(),
            value: RecordValue(vec![0; 4096 - 64].into()),
            until_unix_s: NEVER_EXPIRES,
        };
        let (two_mib, three_mib) = (vec![record.clone(); 512], vec![record; 768]);
        let mut space = RecordSpace::default();
        space.update(&room(0), &[], &three_mib);
        assert!(space.warning().unwrap().ends_with("room records live/r0"));
        space.update(&room(0), &three_mib, &two_mib);
        (1..28).for_each(|number| space.update(&room(number), &[], &two_mib));
        assert_eq!((space.bytes, space.warning()), (56 << 20, None));
        space.update(&room(28), &[], &two_mib);
        assert!(space.warning().unwrap().starts_with("room state uses 60817408 of 67108864"));
    }
}
