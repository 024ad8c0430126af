//! Retention and erasure. Only objects with the names of [`Object`] are ever deleted, and each deletion is decided by
//! what the store has, not by the catalog.

use std::time::Duration;

use serde_json::json;
use wire::events::CatalogChange;

use crate::catalog::{CHECK_MS, expired_before_ms};
use crate::indexing::{self, Scope};
use crate::journal::{self, Subject};
use crate::labels::{self, Act};
use crate::library::Library;
use crate::listing::{self, Listed, Listing};
use crate::names::{DAY_MS, Object, RecordingId, number};
use crate::outline::Outline;
use crate::store::Store;
use crate::{Error, Result, audit, visibility};

/// Time for which a tombstone waits for late uploads, as from a recorder that is down.
const TOMBSTONE_MS: u64 = 90 * DAY_MS;
/// The author of what retention deletes.
const RETENTION: &str = "retention";

/// What is left after an erasure.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Remains {
    /// The recording has media from after the erasure.
    pub has_media: bool,
    /// Earlier versions of its objects that the bucket refused to delete.
    pub locked_versions: u64,
    /// The time at which there is more to delete; 0 for never.
    pub due_ms: u64,
}

/// Begins the erasure of a recording. The tombstone hides it at once, stops uploads that are still in a spool, and has
/// the sweeper do what [`finish`] does not.
///
/// # Errors
/// [`Error::Held`], [`Error::NotFound`].
pub async fn erase(library: &Library, id: &RecordingId, act: Act) -> Result<()> {
    let (store, catalog) = (library.store(), library.catalog());
    let folder = store.list(&id.to_string()).await?;
    let objects = Vec::from_iter(folder.objects.iter().filter_map(|(name, _)| Object::parse(name)));
    if objects.contains(&Object::Hold) {
        return Err(Error::Held);
    }
    let hour = folder.folders.iter().filter_map(|name| number(name)).max();
    let newest = listing::packs_of_hours(store, id, Vec::from_iter(hour)).await?;
    if newest.is_empty() && objects.iter().all(|object| *object == Object::Erased) {
        return Err(Error::NotFound);
    }
    let flat = objects
        .iter()
        .filter_map(|object| if let Object::Pack(name) = object { Some(*name) } else { None });
    let ends_ms = flat.chain(newest.iter().map(|pack| pack.name)).map(|name| name.end_ms);
    let erased_ms = ends_ms.fold(act.at_ms, u64::max);
    if catalog.is_upgraded() {
        journal::note(store, &Subject::Recording(id.clone())).await?;
    }
    let detail = json!({ "by": act.by, "reason": act.reason });
    audit::write(
        store,
        Some(&id.room),
        &audit::Entry::new("delete", Some(id.broadcast), act, json!({})),
    )
    .await?;
    // Readers of an outline do not look for a tombstone.
    store.delete(&Object::Outline.key(id)).await?;
    store.put_json(&Object::Erased.key(id), &erased_ms).await?;
    library.forget(&id.room, Some(id.broadcast));
    catalog.announce(id, "deleted", detail);
    if let Err(error) = catalog.hide(id, base::clock::unix_ms() + CHECK_MS).await {
        tracing::debug!(recording = %id, %error, "catalog not updated; the journal has the change");
    }
    Ok(())
}

/// Deletes what a tombstone has made void, with its earlier versions, and at last the tombstone.
///
/// # Errors
/// If the store fails, as for all that follow.
pub async fn finish(store: &Store, id: &RecordingId, now_ms: u64) -> Result<Remains> {
    let tombstone = Object::Erased.key(id);
    let (Some(erased_ms), Some(stat)) =
        (listing::erased_ms(store, id).await?, store.stat(&tombstone).await?)
    else {
        return Ok(Remains::default());
    };
    let has_media = delete_packs(store, id, |pack| pack.name.end_ms <= erased_ms).await?;
    let locked_versions = store.purge(&format!("{id}/")).await?;
    let mut due_ms =
        if locked_versions > 0 { now_ms + DAY_MS } else { stat.modified_ms + TOMBSTONE_MS };
    if due_ms < now_ms && !has_media {
        store.delete(&tombstone).await?;
        due_ms = 0;
    }
    Ok(Remains { has_media, locked_versions, due_ms })
}

/// Applies retention to a recording. It expires as a whole; a broadcast of more than a day loses its oldest packs
/// earlier, so that one without an end stops growing. Returns the bytes that stay.
pub async fn expire(
    library: &Library,
    id: &RecordingId,
    retention: Duration,
    now_ms: u64,
) -> Result<u64> {
    let store = library.store();
    let before_ms = expired_before_ms(retention, now_ms).unwrap_or(0);
    // An outline in an archive tier cannot be read; the listing decides then.
    let outline = indexing::read(store, id).await.ok().flatten();
    let trim_ms = before_ms.saturating_sub(DAY_MS);
    if let Some(outline) = &outline
        && outline.stretches().iter().any(|it| it.ages_ms[1] >= before_ms)
        && outline.days.iter().any(|day| day.ages_ms[0] < trim_ms)
    {
        let outline = match labels::hold(store, id).await? {
            Some(_) => outline.clone(),
            None => trim(library, id, outline.clone(), trim_ms, retention).await?,
        };
        return Ok(outline.stretches().iter().map(|it| it.bytes).sum());
    }
    let listing = Listing::read(store, id).await?;
    let bytes = |is_gone: &dyn Fn(&Listed) -> bool| -> u64 {
        listing.packs.iter().filter(|pack| !is_gone(pack)).map(|pack| pack.stat.size).sum()
    };
    if listing.has(Object::Hold) {
        return Ok(bytes(&|_| false));
    }
    if listing.has(Object::Erased) {
        finish(store, id, now_ms).await?;
    }
    // A recording without media is as old as its outline.
    let ages = listing.packs.iter().map(Listed::age_ms);
    let of_outline = listing.objects.iter().find(|(object, _)| *object == Object::Outline);
    let age_ms = ages.max().or(of_outline.map(|(_, stat)| stat.modified_ms));
    let is_over = age_ms.is_none_or(|age_ms| age_ms < before_ms);
    let is_gone = |pack: &Listed| pack.age_ms() < if is_over { before_ms } else { trim_ms };
    let (left, removed) = (bytes(&is_gone), bytes(&|pack| !is_gone(pack)));
    let is_whole = is_over && age_ms.is_some();
    if removed > 0 || is_whole {
        record(library, id, removed, is_whole, retention).await;
    }
    if is_over {
        store.delete(&Object::Outline.key(id)).await?;
    }
    let gone = listing.packs.iter().filter(|pack| is_gone(pack));
    store.delete_all(gone.map(|pack| pack.name.key(id, pack.is_flat)).collect()).await?;
    if is_over {
        let hours = listing.packs.iter().filter(|pack| !pack.is_flat).map(|pack| pack.name.hour());
        delete_staged(store, id, hours.collect()).await?;
        delete_descriptions(store, id, listing.objects.iter().map(|(object, _)| *object)).await?;
    } else if let Some(mut outline) = outline {
        outline.broadcast.is_trimmed |= removed > 0;
        indexing::reconcile(store, id, &mut outline, &Scope::All).await?;
        indexing::save(store, id, &outline).await?;
    }
    if is_whole {
        visibility::set(store, &id.room, Some(id.broadcast), None).await?;
        library.catalog().announce(id, "deleted", json!({ "by": RETENTION }));
    }
    Ok(left)
}

/// Deletes the packs from before `before_ms`, by the indexes of their days.
async fn trim(
    library: &Library,
    id: &RecordingId,
    mut outline: Outline,
    before_ms: u64,
    retention: Duration,
) -> Result<Outline> {
    let store = library.store();
    let old =
        Vec::from_iter(outline.days.iter().filter(|it| it.ages_ms[0] < before_ms).map(|it| it.day));
    for day in old {
        let mut packs = match indexing::read_day(store, id, day).await? {
            Some(packs) => packs,
            None => indexing::restore_day(store, id, day).await?,
        };
        let gone = Vec::from_iter(
            packs
                .by_name
                .extract_if(.., |name, pack| name.end_ms.max(pack.modified_ms) < before_ms),
        );
        let bytes = gone.iter().map(|(_, pack)| pack.size).sum();
        if packs.by_name.is_empty() {
            record(library, id, bytes, false, retention).await;
        } else {
            tracing::info!(recording = %id, bytes, whole = false, retention_s = retention.as_secs(), "recording expired");
        }
        store
            .delete_all(gone.iter().map(|(name, pack)| name.key(id, pack.is_flat)).collect())
            .await?;
        // The recorders have added packs in the meantime.
        outline = indexing::read(store, id).await?.ok_or(Error::NotFound)?;
        indexing::save_day(store, id, &mut outline, day, &packs, None).await?;
        let start_ms = crate::summary::Summary::of(&outline).span_ms.start;
        if let Some(until_ms) =
            outline.chats.iter().copied().take_while(|until_ms| *until_ms <= start_ms).last()
        {
            let chats = outline.chats.extract_if(.., |it| *it <= until_ms);
            store.delete_all(chats.map(|it| Object::Chat(it).key(id)).collect()).await?;
            library.catalog().change_all(CatalogChange::RemoveUsers(id.clone(), until_ms)).await?;
        }
        outline.broadcast.is_trimmed = true;
        indexing::save(store, id, &outline).await?;
    }
    Ok(outline)
}

/// Logs and audits a deletion by retention.
async fn record(
    library: &Library,
    id: &RecordingId,
    bytes: u64,
    is_whole: bool,
    retention: Duration,
) {
    let retention_s = retention.as_secs();
    tracing::info!(recording = %id, bytes, whole = is_whole, retention_s, "recording expired");
    let act = Act { at_ms: base::clock::unix_ms(), by: RETENTION.to_owned(), reason: None };
    let detail = json!({ "bytes": bytes, "retention_s": retention_s });
    let entry = audit::Entry::new(
        if is_whole { "expire" } else { "trim" },
        Some(id.broadcast),
        act,
        detail,
    );
    // A full store takes no writes, and retention has to make room in it.
    if let Err(error) = audit::write(library.store(), Some(&id.room), &entry).await {
        tracing::warn!(recording = %id, %error, "deletion not audited");
    }
}

/// Deletes packs an hour at a time, and with the last one all that describes them. Returns whether packs are left.
async fn delete_packs(
    store: &Store,
    id: &RecordingId,
    is_gone: impl Fn(&Listed) -> bool,
) -> Result<bool> {
    let folder = store.list(&id.to_string()).await?;
    let objects = Vec::from_iter(
        folder.objects.iter().filter_map(|(name, stat)| Some((Object::parse(name)?, *stat))),
    );
    let flat = objects.iter().filter_map(|(object, stat)| match *object {
        Object::Pack(name) => Some(Listed { name, stat: *stat, is_flat: true }),
        _ => None,
    });
    let (mut packs, mut has_media) = (Vec::from_iter(flat), false);
    let all_hours = Vec::from_iter(folder.folders.iter().filter_map(|name| number(name)));
    let mut hours = all_hours.iter();
    loop {
        has_media |= !packs.iter().all(&is_gone);
        let gone = packs.iter().filter(|pack| is_gone(pack));
        store.delete_all(gone.map(|pack| pack.name.key(id, pack.is_flat)).collect()).await?;
        let Some(hour) = hours.next() else { break };
        packs = listing::packs_of_hours(store, id, vec![*hour]).await?;
    }
    if !has_media {
        delete_staged(store, id, all_hours.into_iter().collect()).await?;
        delete_descriptions(store, id, objects.iter().map(|(object, _)| *object)).await?;
    }
    Ok(has_media)
}

async fn delete_descriptions(
    store: &Store,
    id: &RecordingId,
    objects: impl Iterator<Item = Object>,
) -> Result<()> {
    let descriptions =
        objects.filter(|it| !matches!(it, Object::Pack(_) | Object::Hold | Object::Erased));
    store.delete_all(descriptions.map(|object| object.key(id)).collect()).await
}

async fn delete_staged(
    store: &Store,
    id: &RecordingId,
    hours: std::collections::BTreeSet<u64>,
) -> Result<()> {
    for folder in hours.into_iter().map(|hour| format!("{id}/{hour}")).chain([id.to_string()]) {
        store.delete_staged(&folder, |name| Object::parse(name).is_some()).await?;
    }
    Ok(())
}
