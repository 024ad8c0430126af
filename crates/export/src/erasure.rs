//! The rule of [`events::erasure`], for exported rows. Pure.

use std::collections::BTreeMap;
use std::pin::Pin;

use events::erasure::{KEPT, without_address};
use wire::events::{ERASED_USER, EventKind};

use crate::row::Row;

/// Applies erasures to the chat of replays, whose format this crate does not know.
pub type EraseReplays =
    Box<dyn Fn(Erasures) -> Pin<Box<dyn Future<Output = store::Result<()>> + Send>> + Send + Sync>;

/// Erased users, each with the time of its last erasure: what it does afterwards is kept.
#[derive(Debug, Default)]
pub struct Erasures(pub(crate) BTreeMap<String, i64>);

impl Erasures {
    pub(crate) fn of(events: Vec<Row>) -> Self {
        let mut latest = BTreeMap::new();
        // The log is in the order of storage, which need not be that of the nodes' clocks.
        for Row { user, at_ms, .. } in events {
            latest.entry(user).and_modify(|known| *known = at_ms.max(*known)).or_insert(at_ms);
        }
        Self(latest)
    }

    /// The users.
    pub fn users(&self) -> impl Iterator<Item = &str> {
        self.0.keys().map(String::as_str)
    }

    /// Whether what `user` did at `at_ms` is erased.
    #[must_use]
    pub fn covers(&self, user: &str, at_ms: i64) -> bool {
        self.0.get(user).is_some_and(|erased_ms| at_ms <= *erased_ms)
    }

    /// Returns whether anything has changed.
    pub(crate) fn apply(&self, rows: &mut Vec<Row>) -> bool {
        let mut has_changed = false;
        rows.retain_mut(|row| {
            if row.kind == EventKind::MODERATION.name()
                && let Some(detail) =
                    without_address(&row.detail, |user| self.covers(user, row.at_ms))
            {
                (row.detail, has_changed) = (detail, true);
            }
            if !self.covers(&row.user, row.at_ms) || KEPT.iter().any(|kind| kind.name() == row.kind)
            {
                return true;
            }
            has_changed = true;
            (row.user, row.detail) = (ERASED_USER.to_owned(), String::new());
            row.kind == EventKind::GIFT.name()
        });
        has_changed
    }
}
