//! The audit trail of the archive: holds, deletions and settings. It lies beside the recordings and never expires.

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use wire::RoomId;

use crate::Result;
use crate::labels::Act;
use crate::store::{PARALLEL_REQUESTS, Store};

/// Folder of the entries. Its name has the version of their format.
const ROOT: &str = "tidewater-audit-v1";
/// Folder of the entries about all rooms; no app can have this name.
const CLUSTER: &str = "_cluster";

/// An entry.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    /// `hold`, `release`, `delete`, `expire`, `trim`, `update` or `settings`.
    pub action: String,
    /// The recording, unless it is about the whole room.
    pub broadcast: Option<u64>,
    /// Time, author and reason.
    #[serde(flatten)]
    pub act: Act,
    /// The values that were set, or what was removed.
    pub detail: Value,
}

impl Entry {
    /// An entry of these parts.
    #[must_use]
    pub fn new(action: &str, broadcast: Option<u64>, act: Act, detail: Value) -> Self {
        Self { action: action.to_owned(), broadcast, act, detail }
    }
}

/// Writes an entry about a room, or about all rooms.
///
/// # Errors
/// If the store fails.
pub async fn write(store: &Store, room: Option<&RoomId>, entry: &Entry) -> Result<()> {
    let (at_ms, broadcast) = (entry.act.at_ms, entry.broadcast.unwrap_or(0));
    let unique = cluster::fresh_incarnation();
    let key = format!("{}/{at_ms:013}-{broadcast}-{unique:016x}.json", folder(room));
    store.sibling(ROOT).put_json(&key, entry).await
}

/// A page of entries with their names, the newest first.
///
/// # Errors
/// If the store fails.
pub async fn read(
    store: &Store,
    room: Option<&RoomId>,
    broadcast: Option<u64>,
    after: Option<&str>,
    limit: usize,
) -> Result<Vec<(String, Entry)>> {
    let (trail, folder) = (&store.sibling(ROOT), folder(room));
    let objects = trail.objects(folder).await?.into_iter();
    let mut names =
        Vec::from_iter(objects.filter_map(|it| Some(it.0.strip_suffix(".json")?.to_owned())));
    let part = broadcast.map_or(String::new(), |broadcast| format!("-{broadcast}-"));
    names.retain(|name| name.contains(&part) && after.is_none_or(|after| name.as_str() < after));
    names.sort_unstable_by(|a, b| b.cmp(a));
    names.truncate(limit);
    let read = |name: String| async move {
        let entry = trail.get_json(&format!("{folder}/{name}.json")).await?;
        Ok(Vec::from_iter(entry.map(|entry| (name, entry))))
    };
    stream::iter(names).map(read).buffered(PARALLEL_REQUESTS).try_concat().await
}

fn folder(room: Option<&RoomId>) -> &str {
    room.map_or(CLUSTER, RoomId::as_str)
}
