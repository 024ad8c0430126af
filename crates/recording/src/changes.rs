//! What operators change: legal holds, titles, visibility and the retention of a room.
//!
//! Each change is noted in the journal, audited, and then stored. The catalog hears of it at once if it can.

use serde_json::{Value, json};
use wire::RoomId;
use wire::events::CatalogChange;

use crate::catalog::{Item, RoomSettings};
use crate::journal::{self, Subject};
use crate::labels::Act;
use crate::library::Library;
use crate::names::{Object, RecordingId};
use crate::visibility::{self, Settings, Visibility};
use crate::{Result, audit, chat, labels, settings};

/// A change of a value that may be unset.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Change<T> {
    /// It stays.
    #[default]
    Keep,
    /// It gets this value.
    Set(T),
    /// It is unset.
    Reset,
}

impl<T> Change<T> {
    /// The new value, if there is a change.
    fn wanted(self) -> impl Iterator<Item = Option<T>> {
        match self {
            Self::Keep => None,
            Self::Set(value) => Some(Some(value)),
            Self::Reset => Some(None),
        }
        .into_iter()
    }
}

/// Places a legal hold on a recording and its chat. An existing hold keeps its time and author, and its reason unless
/// there is a new one.
///
/// # Errors
/// [`crate::Error::NotFound`] if there is no such recording, as for all that follow.
pub async fn hold(library: &Library, id: &RecordingId, act: Act) -> Result<Item> {
    let (store, mut item) = (library.store(), library.item(id).await?);
    begin(library, id, "hold", act.clone(), json!({})).await?;
    let act = match item.labels.hold {
        Some(known) => Act { reason: act.reason.or(known.reason), ..known },
        None => act,
    };
    store.put_json(&Object::Hold.key(id), &act).await?;
    item.labels.hold = Some(act);
    // The hold is in force. The sweeper repeats the copy, and an erasure of a user waits for one.
    if let Err(error) = chat::preserve(library, id).await {
        tracing::warn!(recording = %id, %error, "chat of a held recording not copied yet");
    }
    Ok(end(library, item).await)
}

/// Releases a legal hold, and removes the chat that only the hold has kept.
pub async fn release(library: &Library, id: &RecordingId, act: Act) -> Result<Item> {
    let (store, mut item) = (library.store(), library.item(id).await?);
    if item.labels.hold.take().is_some() {
        begin(library, id, "release", act, json!({})).await?;
        store.delete(&Object::Hold.key(id)).await?;
    }
    if labels::hold(store, id).await?.is_none() {
        chat::release(library, id).await?;
    }
    Ok(end(library, item).await)
}

/// Changes the title and the visibility of a recording.
pub async fn update(
    library: &Library,
    id: &RecordingId,
    title: Change<String>,
    visibility: Change<Visibility>,
    act: Act,
) -> Result<Item> {
    let (store, mut item) = (library.store(), library.item(id).await?);
    let mut detail = json!({});
    title.clone().wanted().for_each(|title| detail["title"] = json!(title));
    visibility.wanted().for_each(|visibility| detail["visibility"] = json!(visibility));
    begin(library, id, "update", act, detail).await?;
    for wanted in visibility.wanted() {
        visibility::set(store, &id.room, Some(id.broadcast), wanted).await?;
        item.labels.visibility = wanted;
    }
    for wanted in title.wanted() {
        match &wanted {
            Some(title) => store.put_json(&Object::Title.key(id), title).await?,
            None => store.delete(&Object::Title.key(id)).await?,
        }
        item.labels.title = wanted;
    }
    Ok(end(library, item).await)
}

/// Changes the retention, in seconds, and the visibility of a room.
///
/// # Errors
/// If the store fails.
pub async fn set_room(
    library: &Library,
    room: &RoomId,
    retention_s: Change<u64>,
    visibility: Change<Visibility>,
    act: Act,
) -> Result<()> {
    let (store, mut detail) = (library.store(), json!({}));
    retention_s.wanted().for_each(|seconds| detail["retention_s"] = json!(seconds));
    visibility.wanted().for_each(|visibility| detail["visibility"] = json!(visibility));
    if library.catalog().is_upgraded() {
        journal::note(store, &Subject::Room(room.clone())).await?;
    }
    audit::write(store, Some(room), &audit::Entry::new("settings", None, act, detail)).await?;
    for wanted in visibility.wanted() {
        visibility::set(store, room, None, wanted).await?;
    }
    for wanted in retention_s.wanted() {
        settings::set_retention(store, room, wanted).await?;
    }
    library.forget(room, None);
    if let Err(error) = refresh_room(library, room).await {
        tracing::debug!(%room, %error, "catalog not updated; the journal has the change");
    }
    Ok(())
}

/// Copies the settings of a room to its rows in the catalog.
pub(crate) async fn refresh_room(library: &Library, room: &RoomId) -> Result<()> {
    let settings = Settings::read(library.store(), room).await?;
    let columns = RoomSettings::read(library.store(), room, &settings).await?.columns(room);
    library.catalog().change_all(CatalogChange::Room(room.clone(), columns)).await
}

async fn begin(
    library: &Library,
    id: &RecordingId,
    action: &str,
    act: Act,
    detail: Value,
) -> Result<()> {
    if library.catalog().is_upgraded() {
        journal::note(library.store(), &Subject::Recording(id.clone())).await?;
    }
    let entry = audit::Entry::new(action, Some(id.broadcast), act, detail);
    audit::write(library.store(), Some(&id.room), &entry).await
}

async fn end(library: &Library, item: Item) -> Item {
    library.forget(&item.id.room, Some(item.id.broadcast));
    if let Err(error) = library.catalog().put(&item, base::clock::unix_ms()).await {
        tracing::debug!(recording = %item.id, %error, "catalog not updated; the journal has the change");
    }
    item
}
