//! What the store has, by listing it: the packs of a recording with their headers, and its rooms and broadcasts.
//!
//! This is the truth from which outlines are made. Its cost grows with the recording, so readers avoid it.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use wire::RoomId;

use crate::Result;
use crate::index::Pack;
use crate::names::{HOUR_MS, Object, PackName, RecordingId, number};
use crate::pack::{self, Entry};
use crate::store::{PARALLEL_REQUESTS, Stat, Store, optional};

/// The content of [`Object::Index`].
pub(crate) type Headers = BTreeMap<PackName, Vec<Entry>>;

/// A pack in a listing.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Listed {
    pub(crate) name: PackName,
    pub(crate) stat: Stat,
    pub(crate) is_flat: bool,
}

impl Listed {
    /// The time from which its retention counts.
    pub(crate) fn age_ms(&self) -> u64 {
        self.name.end_ms.max(self.stat.modified_ms)
    }

    pub(crate) fn with(&self, entries: Vec<Entry>) -> Pack {
        let Stat { size, modified_ms } = self.stat;
        Pack { size, modified_ms, is_flat: self.is_flat, entries }
    }
}

/// All objects of a recording but foreign ones.
#[derive(Debug, Default)]
pub(crate) struct Listing {
    /// Those that are no packs.
    pub(crate) objects: Vec<(Object, Stat)>,
    /// The packs that are not erased, by name.
    pub(crate) packs: Vec<Listed>,
}

impl Listing {
    pub(crate) async fn read(store: &Store, id: &RecordingId) -> Result<Self> {
        let (folder, mut listing) = (store.list(&id.to_string()).await?, Self::default());
        for (name, stat) in folder.objects {
            match Object::parse(&name) {
                Some(Object::Pack(name)) => {
                    listing.packs.push(Listed { name, stat, is_flat: true });
                }
                object => listing.objects.extend(object.map(|object| (object, stat))),
            }
        }
        let erased_ms = match listing.has(Object::Erased) {
            true => erased_ms(store, id).await?.unwrap_or(0),
            false => 0,
        };
        let hours = folder.folders.iter().filter_map(|name| number(name));
        let hours = hours.filter(|hour| *hour >= erased_ms / HOUR_MS).collect();
        listing.packs.extend(packs_of_hours(store, id, hours).await?);
        listing.packs.retain(|pack| pack.name.end_ms > erased_ms);
        listing.packs.sort_by_key(|pack| pack.name);
        Ok(listing)
    }

    pub(crate) fn has(&self, wanted: Object) -> bool {
        self.objects.iter().any(|(object, _)| *object == wanted)
    }

    /// The last times of its chat files, in order.
    pub(crate) fn chats(&self) -> Vec<u64> {
        let until = |(object, _): &(Object, Stat)| match object {
            Object::Chat(until_ms @ 1..) => Some(*until_ms),
            _ => None,
        };
        let mut chats = Vec::from_iter(self.objects.iter().filter_map(until));
        chats.sort_unstable();
        chats
    }

    /// The headers in its [`Object::Index`]; none if that is missing or damaged.
    pub(crate) async fn saved_headers(&self, store: &Store, id: &RecordingId) -> Result<Headers> {
        let saved = match self.has(Object::Index) {
            true => optional(store.get(&Object::Index.key(id)).await)?.unwrap_or_default(),
            false => return Ok(Headers::new()),
        };
        Ok(pack::unframe(&saved).map(|(headers, _)| headers).unwrap_or_default())
    }
}

/// The program time up to which a recording is erased.
pub(crate) async fn erased_ms(store: &Store, id: &RecordingId) -> Result<Option<u64>> {
    store.get_json(&Object::Erased.key(id)).await
}

/// The packs in the folders of these hours.
pub(crate) async fn packs_of_hours(
    store: &Store,
    id: &RecordingId,
    hours: Vec<u64>,
) -> Result<Vec<Listed>> {
    let list = |hour| async move {
        let objects = store.objects(&format!("{id}/{hour}")).await?;
        let listed = |(name, stat): (String, Stat)| match Object::parse(&name)? {
            Object::Pack(name) if name.hour() == hour => {
                Some(Listed { name, stat, is_flat: false })
            }
            _ => None,
        };
        Ok(Vec::from_iter(objects.into_iter().filter_map(listed)))
    };
    stream::iter(hours).map(list).buffered(PARALLEL_REQUESTS).try_concat().await
}

/// Reads the headers of packs. Those that are damaged or gone are left out.
pub(crate) async fn read_headers(
    store: &Store,
    id: &RecordingId,
    packs: Vec<Listed>,
) -> Result<Vec<(PackName, Pack)>> {
    let read = |listed: Listed| async move {
        let (key, size) = (listed.name.key(id, listed.is_flat), listed.stat.size);
        let head = optional(store.get_range(&key, 0..size.min(pack::MAX_HEADER_BYTES)).await)?;
        let entries = head.and_then(|head| {
            pack::decode(&head, size)
                .inspect_err(|_| tracing::warn!(key, "damaged pack skipped"))
                .ok()
        });
        Ok(Vec::from_iter(entries.map(|entries| (listed.name, listed.with(entries)))))
    };
    stream::iter(packs).map(read).buffer_unordered(PARALLEL_REQUESTS).try_concat().await
}

/// The broadcasts of a room that have a folder in the store, newest first.
pub(crate) async fn broadcasts(store: &Store, room: &RoomId) -> Result<Vec<u64>> {
    let folders = store.folders(room.as_str()).await?;
    let mut broadcasts: Vec<_> = folders.iter().filter_map(|name| number(name)).collect();
    broadcasts.sort_unstable_by_key(|broadcast| Reverse(*broadcast));
    Ok(broadcasts)
}

/// The rooms that have a folder in the store, by name.
pub(crate) async fn rooms(store: &Store) -> Result<Vec<RoomId>> {
    let mut rooms = Vec::new();
    for app in store.folders("").await? {
        rooms.extend(
            store.folders(&app).await?.iter().filter_map(|name| RoomId::new(&app, name).ok()),
        );
    }
    rooms.sort();
    Ok(rooms)
}
