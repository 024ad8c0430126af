//! The visit of one recording by the sweeper: repairs its outline, judges it when its broadcast is over, archives its
//! chat, and writes its row in the catalog. A visit may be repeated at any time.

use serde_json::json;
use wire::events::CatalogQuery;

use crate::catalog::{CHECK_MS, Item, RoomSettings};
use crate::indexing::{self, Scope};
use crate::labels::Labels;
use crate::library::Library;
use crate::names::{HOUR_MS, RecordingId};
use crate::outline::{Broadcast, Outline};
use crate::reader::Recording;
use crate::summary::Summary;
use crate::visibility::Settings;
use crate::{Result, chat, deletion, listing};

/// Longest time between the visits of a broadcast that runs without being recorded.
const MAX_CHECK_MS: u64 = 600_000;
/// Age from which a recording without an outline gets one without a webhook.
const QUIET_MS: u64 = HOUR_MS;

/// Times that a visit begins anew because a recorder has added packs meanwhile; the journal covers more.
const MAX_REPEATS: usize = 2;

/// What the sweeper knows before a visit.
#[derive(Debug, Clone, Default)]
pub struct Visit {
    /// The packs that may be missing from the outline.
    pub scope: Option<Scope>,
    /// Whether the broadcast still has a home.
    pub is_placed: bool,
    /// Whether the catalog lacks the users of its chat files.
    pub indexes_users: bool,
    /// The broadcast, if it should have been recorded and has no row.
    pub unrecorded: Option<Broadcast>,
    /// The time.
    pub now_ms: u64,
}

/// The settings of a room, read once for all its recordings.
#[derive(Debug)]
pub struct Room(Settings, pub(crate) RoomSettings);

impl Room {
    /// Reads them.
    ///
    /// # Errors
    /// If the store fails.
    pub async fn read(library: &Library, room: &wire::RoomId) -> Result<Self> {
        let settings = Settings::read(library.store(), room).await?;
        let own = RoomSettings::read(library.store(), room, &settings).await?;
        Ok(Self(settings, own))
    }
}

/// Visits a recording.
///
/// # Errors
/// If the store or the event store fails.
pub async fn visit(
    library: &Library,
    id: &RecordingId,
    room: &Room,
    mut visit: Visit,
) -> Result<()> {
    for repeats_left in (0..=MAX_REPEATS).rev() {
        visit.scope = visit_once(library, id, room, &visit, repeats_left > 0).await?;
        if visit.scope.is_none() {
            break;
        }
    }
    Ok(())
}

/// Returns the scope of another visit if it `may_repeat`, and has saved an outline over one with more packs.
async fn visit_once(
    library: &Library,
    id: &RecordingId,
    room: &Room,
    visit: &Visit,
    may_repeat: bool,
) -> Result<Option<Scope>> {
    let (store, catalog, now_ms) = (library.store(), library.catalog(), visit.now_ms);
    let (mut scope, saved) = (visit.scope.clone(), indexing::read(store, id).await?);
    if let Some(erased_ms) = listing::erased_ms(store, id).await?
        && saved
            .as_ref()
            .is_none_or(|saved| saved.is_empty() || Summary::of(saved).span_ms.start < erased_ms)
    {
        let remains = deletion::finish(store, id, now_ms).await?;
        if !remains.has_media {
            return catalog.hide(id, remains.due_ms).await.map(|()| None);
        }
        scope = Some(Scope::All);
    }
    let mut outline = saved.clone().unwrap_or_default();
    outline.broadcast.merge(&visit.unrecorded.clone().unwrap_or_default());
    let is_closing = !outline.is_closed && (!visit.is_placed || outline.broadcast.has_ended);
    // The journal covers the hours of a long recording.
    if saved.is_none() || is_closing && outline.days.len() <= 2 {
        scope = Some(Scope::All);
    }
    if let Some(scope) = &scope {
        indexing::reconcile(store, id, &mut outline, scope).await?;
    }
    if outline.is_empty() && outline.broadcast.end_ms.is_none() {
        if saved.is_some() {
            store.delete(&crate::names::Object::Outline.key(id)).await?;
        }
        return catalog.hide(id, 0).await.map(|()| None);
    }
    outline.is_quiet |= saved.is_none()
        && !outline.is_empty()
        && Summary::of(&outline).ages_ms[1] + QUIET_MS < now_ms;
    if is_closing {
        close(library, id, &mut outline, now_ms).await?;
    }
    if saved.as_ref() != Some(&outline) {
        indexing::save(store, id, &outline).await?;
        if may_repeat && let Some(scope) = indexing::later_packs(store, id, &outline).await? {
            return Ok(Some(scope));
        }
    }
    publish(library, id, room, visit, outline, is_closing).await
}

/// Archives the chat, writes the row and announces the result. Returns as [`visit_once`].
async fn publish(
    library: &Library,
    id: &RecordingId,
    room: &Room,
    visit: &Visit,
    outline: Outline,
    is_closing: bool,
) -> Result<Option<Scope>> {
    let (store, catalog, now_ms) = (library.store(), library.catalog(), visit.now_ms);
    let labels = Labels::read(store, id, &room.0).await?;
    let recording = Recording::new(id, outline);
    let chat_due_ms =
        chat::maintain(library, &recording, labels.hold.is_some(), visit.indexes_users, now_ms)
            .await?;
    let Recording { summary, outline, .. } = recording;
    let due_ms = match (outline.is_closed, is_closing) {
        (true, _) => chat_due_ms,
        (false, true) => now_ms + CHECK_MS / 4,
        (false, false) => {
            now_ms + (now_ms.saturating_sub(summary.ages_ms[1]) / 4).clamp(CHECK_MS, MAX_CHECK_MS)
        }
    };
    let is_complete = !summary.is_incomplete;
    let detail = details(&summary);
    catalog
        .put(&Item { id: id.clone(), summary: Some(summary), labels, room: room.1 }, due_ms)
        .await?;
    if outline.is_closed && !outline.is_quiet && outline.announced != Some(is_complete) {
        catalog.announce(id, if is_complete { "ready" } else { "incomplete" }, detail);
        let saved =
            indexing::update(store, id, |outline| outline.announced = Some(is_complete)).await?;
        return indexing::later_packs(store, id, &saved.unwrap_or(outline)).await;
    }
    Ok(None)
}

/// Compares a recording with what the homes have reported of its broadcast.
async fn close(
    library: &Library,
    id: &RecordingId,
    outline: &mut Outline,
    now_ms: u64,
) -> Result<()> {
    let span = library.catalog().broadcasts(CatalogQuery::Broadcast(id.clone())).await?.pop();
    // Releases without pauses recorded from the time at which a room was switched on.
    let is_comparable = outline.is_empty() || outline.broadcast.is_observed;
    if let Some(span) = span.as_ref().filter(|_| is_comparable) {
        let (start_ms, end_ms) = (Some(span.since_ms), Some(span.until_ms));
        outline.broadcast.merge(&Broadcast { start_ms, end_ms, ..Broadcast::default() });
    }
    // The second recorder may still have what is missing, and the home may not have reported yet.
    let summary = Summary::of(outline);
    let last_ms = summary.ages_ms[1].max(outline.broadcast.end_ms.unwrap_or(0));
    outline.is_closed =
        span.is_some() && !summary.is_incomplete || last_ms.abs_diff(now_ms) > CHECK_MS;
    Ok(())
}

fn details(summary: &Summary) -> serde_json::Value {
    let missing = summary.missing.iter().take(crate::catalog::MAX_MISSING).map(|range| {
        json!({ "start_unix_ms": range.span_ms.start, "end_unix_ms": range.span_ms.end, "reason": range.reason() })
    });
    json!({
        "start_unix_ms": summary.span_ms.start,
        "end_unix_ms": summary.span_ms.end,
        "duration_ms": summary.duration_ms,
        "bytes": summary.bytes,
        "gaps": summary.gaps,
        "missing": Vec::from_iter(missing),
    })
}
