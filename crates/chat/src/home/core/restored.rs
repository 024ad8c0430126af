//! Messages of the backlog that were read from the stored history.
//!
//! A deletion by an earlier home may reach the store after this home has read it, so the history is read again for as
//! long as such messages are shown: at growing intervals, and soon after a member has joined.

use std::collections::HashSet;
use std::sync::Arc;

use wire::events::{HistoryCursor, StoredMessages};
use wire::room::model::Del;
use wire::room::{Body, Item};

use super::{Core, Now, Output};
use crate::backlog;

/// Shortest interval between two checks.
const MIN_PAUSE_MS: u64 = 1_000;
/// Longest interval between two checks.
const MAX_PAUSE_MS: u64 = 600_000;

#[derive(Debug, Default)]
pub(super) struct Restored {
    ids: HashSet<String>,
    is_checking: bool,
    checked_ms: u64,
    pause_ms: u64,
    /// A member has received the backlog since the last check.
    has_reader: bool,
}

impl Restored {
    pub(super) fn add(&mut self, items: &[Arc<Item>]) {
        self.ids.extend(items.iter().map(|item| item.id.clone()));
        self.pause_ms = 0;
    }

    pub(super) fn note_reader(&mut self) {
        self.has_reader = true;
    }

    /// The same for the room's next task at this home.
    pub(super) fn retained(&self) -> Self {
        Self { ids: self.ids.clone(), ..Self::default() }
    }
}

impl Core {
    /// Requests the history again if a check is due.
    pub(super) fn check_restored(&mut self, now: Now, out: &mut Vec<Output>) {
        let restored = &mut self.restored;
        let pause_ms = if restored.has_reader { 0 } else { restored.pause_ms };
        let is_due = now.ms >= restored.checked_ms + pause_ms.max(MIN_PAUSE_MS);
        if restored.ids.is_empty() || restored.is_checking || !is_due {
            return;
        }
        let shown = Vec::from_iter(self.backlog.all().filter(|it| restored.ids.contains(&it.id)));
        restored.ids = shown.iter().map(|item| item.id.clone()).collect();
        if let Some((at_unix_ms, offset)) = shown.into_iter().map(|item| place(item)).max() {
            (restored.is_checking, restored.has_reader) = (true, false);
            out.push(Output::CheckHistory(HistoryCursor { at_unix_ms, offset: offset + 1 }));
        }
    }

    /// Withdraws the restored messages that the history no longer has. Without a page the check is repeated soon.
    pub(crate) fn history_checked(
        &mut self,
        now: Now,
        page: Option<StoredMessages>,
        out: &mut Vec<Output>,
    ) {
        let restored = &mut self.restored;
        (restored.is_checking, restored.checked_ms) = (false, now.ms);
        let Some(page) = page.filter(|_| self.recovery.is_none()) else {
            restored.pause_ms = 0;
            return;
        };
        restored.pause_ms = (restored.pause_ms * 2).clamp(MIN_PAUSE_MS, MAX_PAUSE_MS);
        let stored: HashSet<_> = backlog::decode(&page.items).map(|it| it.id.clone()).collect();
        let oldest = page.next.map_or((0, 0), |next| (next.at_unix_ms, next.offset));
        let deleted = self.backlog.all().filter(|item| {
            restored.ids.contains(&item.id) && place(item) >= oldest && !stored.contains(&item.id)
        });
        let ids: Vec<_> = deleted.map(|item| item.id.clone()).collect();
        if ids.is_empty() {
            return;
        }
        let body = Body::Del(Del { ids });
        // An order that has not begun stays so: edges may still bring its past.
        if self.edges.is_empty() && self.ring.head() == 0 {
            let item = Item { body: Some(body), id: String::new(), o: None, ts: now.unix_ms };
            self.backlog.push(&Arc::new(item));
        } else {
            self.place(now, None, body, out);
        }
    }
}

fn place(item: &Item) -> (u64, u64) {
    (item.ts, item.o.unwrap_or(0))
}
