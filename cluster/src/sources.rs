//! The rooms that are pulled from other servers, as a control node lists them.
//!
//! Nodes of older releases poll the list; its digest spares them a response while nothing changes.

use std::collections::BTreeMap;
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};

use wire::RoomId;
use wire::control::{MAX_SOURCES, PullMode, Record, Response, Source};

/// Derived from the records of all rooms.
#[derive(Debug, Default)]
pub(crate) struct SourceIndex {
    rooms: BTreeMap<RoomId, PullMode>,
    digest: u64,
}

impl SourceIndex {
    /// Takes over the present records of a room.
    pub(crate) fn update(&mut self, room: &RoomId, records: &[Record]) {
        let new = Source::from_records(records).map(|source| source.mode);
        let old = match new {
            Some(mode) => self.rooms.insert(room.clone(), mode),
            None => self.rooms.remove(room),
        };
        for mode in old.into_iter().chain(new) {
            self.digest ^= BuildHasherDefault::<DefaultHasher>::new().hash_one((room, mode));
        }
    }

    /// The answer to a node that has the list with this digest.
    pub(crate) fn answer(&self, digest: u64) -> Response {
        if digest == self.digest {
            return Response::Done;
        }
        Response::Sources { digest: self.digest, rooms: self.list() }
    }

    pub(crate) fn list(&self) -> Vec<(RoomId, PullMode)> {
        self.rooms.iter().take(MAX_SOURCES).map(|(room, mode)| (room.clone(), *mode)).collect()
    }

    pub(crate) const fn digest(&self) -> u64 {
        self.digest
    }
}
