//! Erasure of a user: the rule, and the statements that apply it to the store.
//!
//! Events and messages are deleted. Gifts and additions to counters stay without their user, because sums must hold.
//! Moderation events stay without the user's address. Events that reach the store after the erasure are not stored.

use std::borrow::Cow;

use serde_json::Value;
use wire::events::{Detail, ERASED_USER, Event, EventKind, Id};

use crate::query::{Engine, Query};
use crate::rows;
use crate::visibility::user_before_address;

/// Kinds of events that stay as they are: the audit trail. Replays also need it to hide deleted messages.
pub const KEPT: [EventKind; 3] = [EventKind::MODERATION, EventKind::AUDIT, EventKind::ERASURE];

/// Rows of each table in one transaction, for which gifts wait.
const PORTION: i64 = 500;
/// The newest erasures, which apply to events that arrive late; older ones are not consulted.
const MAX_RECENT: i64 = 256;

/// The condition of [`ADDRESS_INDEX`]: moderation events whose target has several parts.
macro_rules! may_have_address {
    () => {
        r#"kind = 6 AND detail LIKE '%"target":"% %'"#
    };
}

/// Keeps an erasure from reading all events. Released builds maintain it without knowing it.
pub(crate) const ADDRESS_INDEX: &str = concat!(
    "CREATE INDEX IF NOT EXISTS events_addresses ON events (id) WHERE ",
    may_have_address!()
);
const WITH_ADDRESS: &str = concat!(
    "SELECT id, detail FROM events WHERE ",
    may_have_address!(),
    " AND REPLACE(detail, $1, '') <> detail"
);
const SET_DETAIL: &str = "UPDATE events SET detail = $1 WHERE id = $2";
const RECENT: &str = "
SELECT user_id, at_ms FROM (SELECT user_id, at_ms FROM events WHERE kind = 15 ORDER BY id DESC LIMIT $1) AS recent
WHERE at_ms >= $2";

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

/// Erases a portion of a user's rows, and returns their number.
pub(crate) async fn erase_portion<E: Engine>(engine: &E, user: &Id) -> Result<u64, E::Failure> {
    let user = user.as_str();
    let delete = |sql| Query::new(sql).text(user);
    let anonymise = |sql| Query::new(sql).text(ERASED_USER).text(user);
    let events = KEPT.iter().fold(delete(EVENTS), |query, kind| query.number(kind.0.into()));
    let all = [events, delete(MESSAGES), anonymise(GIFTS), anonymise(COUNTER_ENTRIES)];
    let mut changes = Vec::from(all.map(|query| query.number(PORTION)));

    let sanctions = Query::new(WITH_ADDRESS).text(&target_prefix(user));
    let sanctions =
        engine.select(&sanctions, |row| Ok((rows::number(row, 0)?, rows::text(row, 1)?)));
    changes.extend(sanctions.await?.into_iter().filter_map(|(id, detail)| {
        let detail = without_address(&detail, |target| target == user)?;
        Some(Query::new(SET_DETAIL).text(&detail).unsigned(id))
    }));
    engine.change(changes).await
}

/// The text in the detail of a moderation event whose target is this user and an address.
#[must_use]
pub fn target_prefix(user: &str) -> String {
    let quoted = Value::from(format!("{user} ")).to_string();
    format!(r#""target":{}"#, quoted.strip_suffix('"').unwrap_or(&quoted))
}

/// The detail of a moderation event without the address of an erased user; `None` if it has no such address.
#[must_use]
pub fn without_address(detail: &str, is_erased: impl Fn(&str) -> bool) -> Option<String> {
    let mut detail: Value = serde_json::from_str(detail).ok()?;
    let user = user_before_address(detail["target"].as_str()?)?.to_owned();
    let is_sanction = matches!(detail["action"].as_str(), Some("ban" | "mute"));
    (is_sanction && is_erased(&user)).then(|| {
        detail["target"] = user.into();
        detail.to_string()
    })
}

/// Erased users with the times of their erasures, for events that were still in a queue or an outbox then.
pub(crate) struct Recent(Vec<(String, u64)>);

impl Recent {
    /// The erasures at or after `since_ms`; none without a time.
    pub(crate) async fn read<E: Engine>(
        engine: &E,
        since_ms: Option<u64>,
    ) -> Result<Self, E::Failure> {
        let Some(since_ms) = since_ms else { return Ok(Self(Vec::new())) };
        let query = Query::new(RECENT).number(MAX_RECENT).unsigned(since_ms);
        let found = engine.select(&query, |row| Ok((rows::text(row, 0)?, rows::number(row, 1)?)));
        Ok(Self(found.await?))
    }

    /// What may be stored of an event.
    pub(crate) fn apply<'a>(&self, event: &'a Event) -> Option<Cow<'a, Event>> {
        let is_erased = |user: &str| {
            self.0.iter().any(|(erased, at_ms)| erased == user && event.at_unix_ms <= *at_ms)
        };
        if event.kind == EventKind::MODERATION
            && !self.0.is_empty()
            && let Some(detail) = without_address(event.detail.as_str(), is_erased)
        {
            return Some(Cow::Owned(Event { detail: Detail::clip(&detail), ..event.clone() }));
        }
        (KEPT.contains(&event.kind) || !is_erased(event.user.as_str()))
            .then_some(Cow::Borrowed(event))
    }
}
