//! The journal: empty objects that name what is about to change in the store.
//!
//! A writer leaves an entry first. The sweeper removes it only when the writer must be done, and the outline and the
//! catalog are found to have the change. So neither a crash nor an outage of the event store hides a recording.

use std::time::Duration;

use wire::RoomId;

use crate::Result;
use crate::names::{RecordingId, number};
use crate::store::Store;

/// Folder of the entries, beside the recordings.
const ROOT: &str = "tidewater-journal-v1";
/// Time after an entry in which its writer may begin changes.
pub(crate) const COVERS: Duration = Duration::from_secs(300);
/// Time after which those have ended.
pub(crate) const SETTLED: Duration = Duration::from_secs(450);

/// What changes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Subject {
    /// The settings of a room.
    Room(RoomId),
    /// The labels of a recording, or its existence.
    Recording(RecordingId),
    /// The packs of an hour of it.
    Packs(RecordingId, u64),
    /// All of it: a visit has failed.
    Whole(RecordingId),
}

/// Leaves an entry.
///
/// # Errors
/// If the store fails.
pub async fn note(store: &Store, subject: &Subject) -> Result<()> {
    let (room, numbers) = match subject {
        Subject::Room(room) => (room, String::new()),
        Subject::Recording(id) => (&id.room, format!("+{}", id.broadcast)),
        Subject::Packs(id, hour) => (&id.room, format!("+{}+{hour}", id.broadcast)),
        Subject::Whole(id) => (&id.room, format!("+{}+all", id.broadcast)),
    };
    let unique = cluster::fresh_incarnation();
    let key = format!("{}+{}{numbers}+{unique:016x}", room.app(), room.name());
    store.sibling(ROOT).put(&key, Vec::new()).await
}

/// The entries, by their keys.
pub(crate) async fn entries(store: &Store) -> Result<Vec<(String, Subject)>> {
    let objects = store.sibling(ROOT).objects("").await?.into_iter();
    Ok(objects.filter_map(|(key, _)| parse(&key).map(|subject| (key, subject))).collect())
}

/// Removes entries, with their versions, which would slow every listing.
pub(crate) async fn remove(store: &Store, keys: Vec<String>) -> Result<()> {
    let journal = store.sibling(ROOT);
    journal.delete_all(keys).await?;
    journal.purge("").await.map(drop)
}

fn parse(key: &str) -> Option<Subject> {
    let [app, name, ref numbers @ .., _] = Vec::from_iter(key.split('+'))[..] else { return None };
    let room = RoomId::new(app, name).ok()?;
    let id = |broadcast| Some(RecordingId::new(&room, number(broadcast)?));
    Some(match *numbers {
        [] => Subject::Room(room),
        [broadcast] => Subject::Recording(id(broadcast)?),
        [broadcast, "all"] => Subject::Whole(id(broadcast)?),
        [broadcast, hour] => Subject::Packs(id(broadcast)?, number(hour)?),
        _ => return None,
    })
}
