//! Chat, gifts and application events of a replay, in pieces of at most a day.
//!
//! A piece comes from the event store until the sweeper has copied it beside the media, which may be kept for longer
//! than events are. A legal hold copies the rest at once, and keeps what moderators removed and erased users sent.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::sync::Arc;

use sha1::{Digest as _, Sha1};
use wire::events::{CatalogChange, CatalogQuery, EventFilter, MAX_CATALOG_USERS, MAX_PAGE};

use crate::cache::Keep;
use crate::library::{Library, SHORT_TTL};
use crate::messages::Log;
pub use crate::messages::Message;
use crate::names::{DAY_MS, Object, RecordingId};
use crate::reader::Recording;
use crate::store::optional;
use crate::{Result, indexing, labels, listing};

/// Pages of events read for one piece; later ones are left out.
const MAX_PAGES: usize = 4000;
/// Time after a piece in which moderation still counts.
const MODERATION_MS: u64 = 300_000;
/// Messages in one response.
const PAGE: usize = 500;
/// The copy that a legal hold makes.
const PRESERVED: Object = Object::Chat(0);

/// Messages from a time on.
#[derive(Debug, Clone, Default)]
pub struct Page {
    /// The messages by time, including those that only a legal hold keeps.
    pub messages: Vec<Message>,
    /// The time from which there may be more.
    pub next: Option<u64>,
}

/// A span of program time with its own file.
#[derive(Debug, Clone)]
struct Piece {
    span_ms: RangeInclusive<u64>,
    is_archived: bool,
}

/// The pieces of a recording, in order.
fn pieces(recording: &Recording) -> Vec<Piece> {
    let (chats, stored_ms) = (&recording.outline.chats, recording.summary.stored_ms);
    let midnights = recording.outline.days.iter().map(|line| (line.day + 1) * DAY_MS);
    let planned = midnights.filter(|end_ms| *end_ms < stored_ms).chain([stored_ms]);
    let planned =
        planned.filter(|end_ms| Some(end_ms) > chats.last()).map(|end_ms| (end_ms, false));
    let mut start_ms = recording.summary.span_ms.start;
    let piece = |(end_ms, is_archived): (u64, bool)| Piece {
        span_ms: std::mem::replace(&mut start_ms, end_ms + 1)..=end_ms,
        is_archived,
    };
    chats.iter().map(|end_ms| (*end_ms, true)).chain(planned).map(piece).collect()
}

/// The messages of a recording from `from_ms` on.
///
/// # Errors
/// If the store or the event store fails, as for all that follow.
pub async fn page(
    library: &Arc<Library>,
    recording: &Arc<Recording>,
    from_ms: u64,
) -> Result<Page> {
    let pieces = pieces(recording);
    let at = pieces.partition_point(|piece| *piece.span_ms.end() < from_ms);
    let Some(piece) = pieces.get(at).cloned() else { return Ok(Page::default()) };
    let key = (recording.id.clone(), *piece.span_ms.start());
    let (owned, recording) = (Arc::clone(library), Arc::clone(recording));
    let load = async move {
        let started = tokio::time::Instant::now();
        let mut messages = match piece.is_archived {
            true => read(&owned, &recording.id, Object::Chat(*piece.span_ms.end())).await?,
            false => collect_piece(&owned, &recording, &piece).await?,
        };
        // A file of an earlier release begins with the recording, and retention may have trimmed that.
        messages.retain(|message| piece.span_ms.contains(&message.at_ms));
        // A large room keeps the event store busy for a small share of the time.
        let keep = Keep { bytes: messages.len() * 320, ttl: SHORT_TTL + started.elapsed() * 20 };
        Ok((messages.into(), keep))
    };
    let all = library.chats.get(key, load).await?;
    let rest = &all[all.partition_point(|message| message.at_ms < from_ms)..];
    // A page ends between two milliseconds.
    let last_ms = rest.get(PAGE).map_or(u64::MAX, |message| message.at_ms);
    let (page, rest) = rest.split_at(rest.partition_point(|message| message.at_ms <= last_ms));
    let next = rest
        .first()
        .map(|message| message.at_ms)
        .or(pieces.get(at + 1).map(|it| *it.span_ms.start()));
    Ok(Page { messages: page.to_vec(), next })
}

/// The time up to which the chat of a recording is in the store.
#[must_use]
pub fn archived_ms(recording: &Recording) -> u64 {
    recording.outline.chats.last().copied().unwrap_or(0)
}

/// Does the sweeper's work on the chat of a recording. Returns the time of the next; 0 for none.
pub(crate) async fn maintain(
    library: &Library,
    recording: &Recording,
    is_held: bool,
    indexes_users: bool,
    now_ms: u64,
) -> Result<u64> {
    let (id, store) = (&recording.id, library.store());
    if !is_held {
        release(library, id).await?;
    }
    if recording.outline.is_empty() {
        return Ok(0);
    }
    for piece in pieces(recording) {
        let until_ms = *piece.span_ms.end();
        if piece.is_archived {
            if indexes_users {
                index_users(
                    library,
                    id,
                    until_ms,
                    &read(library, id, Object::Chat(until_ms)).await?,
                )
                .await?;
            }
            continue;
        }
        let is_open = until_ms == recording.summary.stored_ms && !recording.outline.is_closed;
        if is_open || now_ms <= until_ms + MODERATION_MS {
            if is_held && store.stat(&PRESERVED.key(id)).await?.is_none() {
                preserve(library, id).await?;
            }
            return Ok(until_ms + MODERATION_MS + 1);
        }
        let mut messages = collect_piece(library, recording, &piece).await?;
        messages.retain(|message| is_held || !message.removed && !message.erased);
        index_users(library, id, until_ms, &messages).await?;
        write(library, id, until_ms, &messages).await?;
        indexing::update(store, id, |outline| {
            if outline.chats.last() < Some(&until_ms) {
                outline.chats.push(until_ms);
            }
        })
        .await?;
    }
    Ok(0)
}

/// Archives chat and headers of a recording that is over, in the format that earlier releases read.
pub(crate) async fn archive_flat(library: &Library, id: &RecordingId, now_ms: u64) -> Result<()> {
    let listing = listing::Listing::read(library.store(), id).await?;
    let end_ms = listing.packs.iter().map(|pack| pack.name.end_ms).max();
    if end_ms
        .is_none_or(|end_ms| now_ms <= end_ms + MODERATION_MS || listing.has(Object::Chat(end_ms)))
    {
        return Ok(());
    }
    let recording = library.current(id).await?;
    recording.save_headers(library.store()).await?;
    let mut messages =
        collect(library, id, recording.summary.span_ms.start..=recording.summary.span_ms.end)
            .await?;
    messages.retain(|message| !message.removed && message.event.is_none());
    write(library, id, recording.summary.stored_ms, &messages).await
}

/// Copies the chat of a held recording that is not archived yet.
pub(crate) async fn preserve(library: &Library, id: &RecordingId) -> Result<()> {
    let Some(recording) = optional(library.current(id).await)? else { return Ok(()) };
    let Some(piece) = pieces(&recording).into_iter().find(|piece| !piece.is_archived) else {
        return Ok(());
    };
    let summary = &recording.summary;
    let until_ms =
        if summary.is_closed { summary.span_ms.end } else { summary.stored_ms + MODERATION_MS };
    let messages = collect(library, id, *piece.span_ms.start()..=until_ms).await?;
    library.store().put_json(&PRESERVED.key(id), &messages).await
}

/// Copies the chat of all held recordings that is not archived yet, as before a user's events are erased.
pub async fn preserve_all(library: &Library) -> Result<()> {
    let mut after = None;
    while library.catalog().is_upgraded() {
        let ids = library.catalog().ids(CatalogQuery::HeldAndPending(after)).await?;
        for id in &ids {
            preserve(library, id).await?;
        }
        after = ids.last().cloned();
        if ids.len() < usize::from(MAX_PAGE) {
            break;
        }
    }
    Ok(())
}

/// Removes what only a legal hold has kept. The hold's copy goes last: it marks that there is something to remove.
pub(crate) async fn release(library: &Library, id: &RecordingId) -> Result<()> {
    let store = library.store();
    if store.stat(&PRESERVED.key(id)).await?.is_none() {
        return Ok(());
    }
    for until_ms in files(library, id).await? {
        let mut messages = read(library, id, Object::Chat(until_ms)).await?;
        if messages.extract_if(.., |message| message.removed || message.erased).count() > 0 {
            replace(library, id, until_ms, &messages).await?;
        }
    }
    store.delete(&PRESERVED.key(id)).await?;
    store.purge(&PRESERVED.key(id)).await.map(drop)
}

/// Removes the messages of users from archived chat. Under a legal hold they stay until it is released.
pub async fn erase(
    library: &Library,
    users: &[String],
    is_erased: impl Fn(&Message) -> bool,
) -> Result<()> {
    let catalog = library.catalog();
    if !catalog.is_complete().await? {
        for room in listing::rooms(library.store()).await? {
            for broadcast in listing::broadcasts(library.store(), &room).await? {
                let id = RecordingId::new(&room, broadcast);
                for until_ms in files(library, &id).await? {
                    erase_in(library, &id, until_ms, &is_erased).await?;
                }
            }
        }
        return Ok(());
    }
    for user in users {
        let (hash, mut after) = (user_hash(user), None);
        loop {
            let files = catalog.chats(CatalogQuery::ChatsOf(hash, after)).await?;
            for (id, until_ms) in &files {
                let left = erase_in(library, id, *until_ms, &is_erased).await?;
                if left.iter().all(|message| message.erased || user_hash(&message.user) != hash) {
                    catalog.change(CatalogChange::ForgetUser(hash, id.clone(), *until_ms)).await?;
                }
            }
            after = files.last().cloned();
            if files.len() < usize::from(MAX_PAGE) {
                break;
            }
        }
    }
    Ok(())
}

/// Returns the messages that stay in the file.
async fn erase_in(
    library: &Library,
    id: &RecordingId,
    until_ms: u64,
    is_erased: &impl Fn(&Message) -> bool,
) -> Result<Vec<Message>> {
    let mut messages = read(library, id, Object::Chat(until_ms)).await?;
    if messages.iter().any(|message| is_erased(message) && !message.erased) {
        match labels::hold(library.store(), id).await? {
            Some(_) => messages.iter_mut().for_each(|message| message.erased |= is_erased(message)),
            None => messages.retain(|message| !is_erased(message)),
        }
        replace(library, id, until_ms, &messages).await?;
    }
    Ok(messages)
}

async fn collect_piece(
    library: &Library,
    recording: &Recording,
    piece: &Piece,
) -> Result<Vec<Message>> {
    let until_ms = recording.summary.span_ms.end.min(*piece.span_ms.end());
    collect(library, &recording.id, *piece.span_ms.start()..=until_ms).await
}

/// Reads the messages of a span from the event store and from a legal hold's copy.
async fn collect(
    library: &Library,
    id: &RecordingId,
    span_ms: RangeInclusive<u64>,
) -> Result<Vec<Message>> {
    let until_unix_ms = span_ms.end().saturating_add(MODERATION_MS);
    let filter =
        EventFilter { since_unix_ms: *span_ms.start(), until_unix_ms, room: Some(id.room.clone()) };
    let (mut log, mut after) = (Log::new(*span_ms.end()), None);
    for _ in 0..if span_ms.is_empty() { 0 } else { MAX_PAGES } {
        let page = library.catalog().0.events(&filter, after).await?;
        page.iter().for_each(|record| log.add(record));
        after = page.last().map(|record| record.cursor);
        if page.len() < usize::from(MAX_PAGE) {
            break;
        }
    }
    // After the events: the copy is made before an erasure.
    let mut preserved = read(library, id, PRESERVED).await?;
    preserved.retain(|message| span_ms.contains(&message.at_ms));
    Ok(log.finish(preserved))
}

/// The last times of the chat files that a recording has in the store.
async fn files(library: &Library, id: &RecordingId) -> Result<Vec<u64>> {
    let objects = library.store().objects(&id.to_string()).await?;
    let until_ms = |name| {
        if let Object::Chat(until_ms @ 1..) = Object::parse(name)? { Some(until_ms) } else { None }
    };
    Ok(objects.iter().filter_map(|(name, _)| until_ms(name)).collect())
}

async fn read(library: &Library, id: &RecordingId, file: Object) -> Result<Vec<Message>> {
    Ok(library.store().get_json(&file.key(id)).await?.unwrap_or_default())
}

async fn write(
    library: &Library,
    id: &RecordingId,
    until_ms: u64,
    messages: &[Message],
) -> Result<()> {
    let (store, marker) = (library.store(), PRESERVED.key(id));
    if messages.iter().any(|message| message.removed || message.erased)
        && store.stat(&marker).await?.is_none()
    {
        store.put_json(&marker, &Vec::<Message>::new()).await?;
    }
    store.put_json(&Object::Chat(until_ms).key(id), &messages).await
}

/// Writes a file anew, and removes its earlier versions.
async fn replace(
    library: &Library,
    id: &RecordingId,
    until_ms: u64,
    messages: &[Message],
) -> Result<()> {
    write(library, id, until_ms, messages).await?;
    if let locked @ 1.. = library.store().purge(&Object::Chat(until_ms).key(id)).await? {
        tracing::warn!(recording = %id, locked, "the bucket keeps earlier versions of erased chat");
    }
    Ok(())
}

async fn index_users(
    library: &Library,
    id: &RecordingId,
    until_ms: u64,
    messages: &[Message],
) -> Result<()> {
    let users = Vec::from_iter(BTreeSet::from_iter(
        messages.iter().map(|message| user_hash(&message.user)),
    ));
    for users in users.chunks(MAX_CATALOG_USERS) {
        library
            .catalog()
            .change(CatalogChange::Users(id.clone(), until_ms, users.to_vec()))
            .await?;
    }
    Ok(())
}

fn user_hash(user: &str) -> u64 {
    let [a, b, c, d, e, f, g, h, ..] = Sha1::digest(user).0;
    u64::from_be_bytes([a, b, c, d, e, f, g, h])
}

#[cfg(test)]
mod tests {
    /// The catalog stores these hashes, and erasure finds a user's recordings by them. The value is from FIPS 180.
    #[test]
    fn user_hash_is_the_same_in_every_build() {
        assert_eq!(super::user_hash("abc"), 0xa999_3e36_4706_816a);
    }
}
