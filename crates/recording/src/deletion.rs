//! Retention, legal holds and erasure. Only objects with the names of [`Object`] are ever deleted.

use std::time::Duration;

use futures_util::{StreamExt as _, TryStreamExt as _, stream};

use crate::index::Listing;
use crate::names::{Object, PackName, RecordingId};
use crate::store::{PARALLEL_REQUESTS, Stat, Store};
use crate::{Error, Result};

const DAY_MS: u64 = 86_400_000;
/// Time for which a tombstone waits for late uploads, as from a recorder that is down.
const TOMBSTONE_MS: u64 = 90 * DAY_MS;

/// Places or releases a legal hold.
///
/// # Errors
/// [`Error::NotFound`] if there is no such recording.
pub async fn set_hold(store: &Store, id: &RecordingId, is_held: bool, now_ms: u64) -> Result<()> {
    Listing::read(store, id).await?.end_ms().ok_or(Error::NotFound)?;
    match is_held {
        true => store.put_json(&id.key(Object::Hold), &now_ms).await,
        false => store.delete(&id.key(Object::Hold)).await,
    }
}

/// Erases a recording. The tombstone comes first: it hides the recording at once, stops uploads that are still in
/// a spool, and has a sweep finish an erasure that was interrupted.
///
/// # Errors
/// [`Error::Held`], [`Error::NotFound`].
pub async fn erase(store: &Store, id: &RecordingId, now_ms: u64) -> Result<()> {
    let mut listing = Listing::read(store, id).await?;
    if listing.has(Object::Hold) {
        return Err(Error::Held);
    }
    match listing.end_ms() {
        Some(end_ms) => store.put_json(&id.key(Object::Erased), &end_ms.max(now_ms)).await?,
        None if listing.objects.iter().all(|(object, _)| *object == Object::Erased) => {
            return Err(Error::NotFound);
        }
        None => {}
    }
    listing.packs.clear();
    delete_unlisted(store, id, &listing, 0).await
}

/// Applies retention to a recording, and returns the bytes that stay. It expires as a whole; a broadcast of more
/// than a day loses its oldest packs earlier, so that one without an end does not grow for ever.
///
/// # Errors
/// If the store fails.
pub async fn expire(
    store: &Store,
    id: &RecordingId,
    retention: Duration,
    now_ms: u64,
) -> Result<u64> {
    let mut listing = Listing::read(store, id).await?;
    if listing.has(Object::Hold) {
        return Ok(listing.bytes());
    }
    // By the later of two clocks: a home whose clock is behind must not shorten retention.
    let is_expired = |name: &PackName, stat: &Stat, slack_ms: u64| {
        let age_ms =
            now_ms.saturating_sub(name.end_ms.max(stat.modified_ms)).saturating_sub(slack_ms);
        !retention.is_zero() && Duration::from_millis(age_ms) > retention
    };
    let is_over = listing.packs.iter().all(|(name, stat)| is_expired(name, stat, 0));
    let before = listing.bytes();
    listing.packs.retain(|name, stat| !is_over && !is_expired(name, stat, DAY_MS));
    delete_unlisted(store, id, &listing, now_ms).await?;
    if let bytes @ 1.. = before - listing.bytes() {
        tracing::info!(recording = %id, bytes, whole = is_over, retention_s = retention.as_secs(), "recording expired");
    }
    Ok(listing.bytes())
}

/// Deletes the packs that are not in `listing.packs`, and with the last one all that describes them.
async fn delete_unlisted(
    store: &Store,
    id: &RecordingId,
    listing: &Listing,
    now_ms: u64,
) -> Result<()> {
    let mut deletions = Vec::new();
    for (object, stat) in &listing.objects {
        let is_void = match object {
            Object::Pack(name) => !listing.packs.contains_key(name),
            Object::Index | Object::Chat(_) => listing.packs.is_empty(),
            Object::Erased => {
                listing.objects.len() == 1 && now_ms.saturating_sub(stat.modified_ms) > TOMBSTONE_MS
            }
            Object::Hold => false,
        };
        if is_void {
            let key = id.key(*object);
            deletions.push(async move { store.delete(&key).await });
        }
    }
    if listing.packs.is_empty() && !deletions.is_empty() {
        store.delete_staged(&id.to_string(), |name| Object::parse(name).is_some()).await?;
    }
    stream::iter(deletions).buffer_unordered(PARALLEL_REQUESTS).try_collect().await
}
