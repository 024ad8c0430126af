//! Messages that earlier homes have placed, so that one whose answer was lost is not placed again.
//!
//! The id of an item ends in a digest of its sender, client id and content. It therefore reaches a new home through
//! edges of any release and through the stored history. A busy ring drops such items before their senders retry.

use std::sync::Arc;

use wire::room::Item;
use wire::room::relay::Verdict;

use super::{Now, Recent, placed};

/// Messages remembered; beyond, the oldest is forgotten.
const MAX_INHERITED: usize = 4_096;
/// Age up to which the same message is a retry; later its client id has been reused.
const RETRY_WINDOW_MS: u64 = 600_000;

/// Time and place of messages, by author and digest.
#[derive(Debug)]
pub(super) struct Inherited(Recent<(String, String), (u64, Verdict)>);

impl Inherited {
    pub(super) fn new() -> Self {
        Self(Recent::new(MAX_INHERITED))
    }

    pub(super) fn add<'a>(&mut self, items: impl IntoIterator<Item = &'a Arc<Item>>) {
        for item in items {
            self.0.insert(key(item), (item.ts, placed(item)));
        }
    }

    pub(super) fn contains(&self, item: &Item) -> bool {
        self.0.get(&key(item)).is_some_and(|(_, verdict)| *verdict == placed(item))
    }

    /// The answer that an earlier home gave, or would have given.
    pub(super) fn find(&self, now: Now, author: &str, digest: &str) -> Option<Verdict> {
        let (at_ms, verdict) = self.0.get(&(author.to_owned(), digest.to_owned()))?;
        (now.unix_ms < at_ms.saturating_add(RETRY_WINDOW_MS)).then(|| verdict.clone())
    }

    pub(super) fn erase(&mut self, uid: &str) {
        self.0.remove_keys(|(author, _)| author == uid);
    }
}

fn key(item: &Item) -> (String, String) {
    let digest = item.id.rsplit('-').next().unwrap_or_default();
    (item.author().unwrap_or_default().to_owned(), digest.to_owned())
}
