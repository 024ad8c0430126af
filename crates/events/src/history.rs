//! The history of rooms: messages and application events as members saw them, without the deleted ones. Pure.
//!
//! In: events as they are stored. Out: statements that keep the table `messages`, and pages of it. The events
//! themselves stay as they are, for audits.
//!
//! A deletion may arrive before its message, so it leaves a tombstone in `message_deletions`: the id of a message, or
//! a user whose messages are deleted up to its time.

use wire::RoomId;
use wire::events::{Event, HistoryCursor, StoredMessages};
use wire::room::Item;

use crate::query::{PRUNE_BATCH, Query};
use crate::rows::{BadRow, Columns};
use crate::visibility::{self, Removal};

/// Time by which tombstones outlive the messages of their age, which are pruned in portions.
const TOMBSTONE_MARGIN_MS: i64 = 86_400_000;

/// The condition that the message `m` has no tombstone.
macro_rules! is_not_deleted {
    () => {
        "NOT EXISTS (SELECT 1 FROM message_deletions d WHERE d.room = m.room AND d.is_user = 0 AND d.target = m.item_id)
         AND NOT EXISTS (SELECT 1 FROM message_deletions d
             WHERE d.room = m.room AND d.is_user = 1 AND d.target = m.user_id AND d.at_ms >= m.at_ms)"
    };
}

const INSERT: &str = concat!(
    "INSERT INTO messages SELECT * FROM (
         SELECT CAST($1 AS TEXT) AS room, CAST($2 AS BIGINT) AS at_ms, CAST($3 AS BIGINT) AS pos,
             CAST($4 AS TEXT) AS item_id, CAST($5 AS TEXT) AS user_id, CAST($6 AS TEXT) AS item
     ) AS m WHERE ",
    is_not_deleted!(),
    " ON CONFLICT DO NOTHING"
);
const TOMBSTONE: &str =
    "INSERT INTO message_deletions VALUES ($1, $2, $3, $4) ON CONFLICT DO NOTHING";
const DELETE: &str = "DELETE FROM messages WHERE room = $1 AND item_id = $2";
const CLEAR: &str = "DELETE FROM messages WHERE room = $1 AND user_id = $2 AND +at_ms <= $3";
// In PostgreSQL, concurrent transactions with a message and its deletion do not see each other.
const PAGE: &str = concat!(
    "SELECT item FROM messages m WHERE room = $1 AND (at_ms, pos) < ($2, $3) AND ",
    is_not_deleted!(),
    " ORDER BY at_ms DESC, pos DESC LIMIT $4"
);
const PRUNE_TOMBSTONES: &str = "
DELETE FROM message_deletions WHERE (at_ms, room, is_user, target) IN
    (SELECT at_ms, room, is_user, target FROM message_deletions WHERE at_ms < $1 LIMIT $2)";
const PRUNE: &str = "
DELETE FROM messages WHERE (room, at_ms, pos) IN
    (SELECT room, at_ms, pos FROM messages WHERE at_ms < $1 LIMIT $2)";

/// The statements by which an event changes the history.
pub(crate) fn changes(event: &Event) -> Vec<Query> {
    let Some(room) = event.room.as_ref().map(RoomId::as_str) else { return Vec::new() };
    let removals = visibility::removals(event);
    let deletions = removals.iter().filter_map(|it| deletion(room, it, event.at_unix_ms));
    insertion(room, event).into_iter().chain(deletions.flatten()).collect()
}

fn insertion(room: &str, event: &Event) -> Option<Query> {
    let item = visibility::item_of(event)?;
    let json = serde_json::to_string(&item).ok()?;
    let place = Query::new(INSERT).text(room).unsigned(item.ts).unsigned(item.o?);
    Some(place.text(storable(&item.id)?).text(event.user.as_str()).text(&json))
}

fn deletion(room: &str, removal: &Removal, at_ms: u64) -> Option<[Query; 2]> {
    let tombstone = |is_user: bool, target| {
        Query::new(TOMBSTONE).text(room).number(is_user.into()).text(target).unsigned(at_ms)
    };
    match removal {
        Removal::Item(id) => {
            Some([tombstone(false, storable(id)?), Query::new(DELETE).text(room).text(id)])
        }
        Removal::Cleared(user) => Some([
            tombstone(true, storable(user)?),
            Query::new(CLEAR).text(room).text(user).unsigned(at_ms),
        ]),
        Removal::Banned(_) => None,
    }
}

/// An id that can be in the table. PostgreSQL fails a whole transaction over a NUL.
fn storable(id: &str) -> Option<&str> {
    (!id.is_empty() && !id.contains('\0')).then_some(id)
}

/// Selects the items before a place, newest first, for [`item`].
pub(crate) fn select(room: &RoomId, before: Option<HistoryCursor>, limit: u16) -> Query {
    let before = before.unwrap_or(HistoryCursor { at_unix_ms: u64::MAX, offset: 0 });
    Query::new(PAGE)
        .text(room.as_str())
        .unsigned(before.at_unix_ms)
        .unsigned(before.offset)
        .number(limit.into())
}

pub(crate) fn item(row: &impl Columns) -> Result<Item, BadRow> {
    crate::rows::json(row, 0)
}

/// The page of selected items.
pub(crate) fn page(items: &[Item], limit: u16) -> StoredMessages {
    let oldest = items.last().filter(|_| items.len() == usize::from(limit));
    let next =
        oldest.map(|item| HistoryCursor { at_unix_ms: item.ts, offset: item.o.unwrap_or(0) });
    StoredMessages { items: items.iter().rev().map(Item::encode_shared).collect(), next }
}

/// Deletes a portion of the items and tombstones from before a time.
pub(crate) fn prune(since_ms: i64) -> [Query; 2] {
    [(PRUNE, since_ms), (PRUNE_TOMBSTONES, since_ms.saturating_sub(TOMBSTONE_MARGIN_MS))]
        .map(|(sql, since_ms)| Query::new(sql).number(since_ms).number(PRUNE_BATCH))
}
