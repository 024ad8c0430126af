//! Erasure of a user: the rule, and the statements that apply it to the store. Pure.
//!
//! Events and messages are deleted. Gifts and additions to counters stay without their user, because sums must hold.

use wire::events::{ERASED_USER, EventKind, Id};

use crate::query::Query;

/// Kinds of events that stay as they are: the audit trail. Replays also need it to hide deleted messages.
pub const KEPT: [EventKind; 3] = [EventKind::MODERATION, EventKind::AUDIT, EventKind::ERASURE];

/// Rows of each table in one transaction, for which gifts wait.
const PORTION: i64 = 500;

// The second condition is that of the index.
const EVENTS: &str = "
DELETE FROM events WHERE id IN
    (SELECT id FROM events WHERE user_id = $1 AND user_id <> '' AND kind NOT IN ($2, $3, $4) LIMIT $5)";
const MESSAGES: &str = "
DELETE FROM messages WHERE (room, at_ms, pos) IN
    (SELECT room, at_ms, pos FROM messages WHERE user_id = $1 LIMIT $2)";
const GIFTS: &str = "
UPDATE gifts SET user_id = $1, client_id = CAST(id AS TEXT), detail = ''
WHERE id IN (SELECT id FROM gifts WHERE user_id = $2 LIMIT $3)";
const COUNTER_ENTRIES: &str = "
UPDATE counter_entries SET user_id = $1, client_id = CAST(number AS TEXT)
WHERE (counter, number) IN (SELECT counter, number FROM counter_entries WHERE user_id = $2 LIMIT $3)";

/// Statements that erase a portion of a user's rows.
pub(crate) fn portion(user: &Id) -> Vec<Query> {
    let delete = |sql| Query::new(sql).text(user.as_str());
    let anonymise = |sql| Query::new(sql).text(ERASED_USER).text(user.as_str());
    let events = KEPT.iter().fold(delete(EVENTS), |query, kind| query.number(kind.0.into()));
    let all = [events, delete(MESSAGES), anonymise(GIFTS), anonymise(COUNTER_ENTRIES)];
    all.map(|query| query.number(PORTION)).into()
}
