//! A new home finds the room's past: what edges have of it is united.
//!
//! In: edges with how far they have come, and their rings. Out, after [`RECOVERY_MS`]: a ring that has
//! what any of them has of the newest epoch, and the lineage that lets positions of that epoch go on.
//! Meanwhile what members say is kept, and then said in order. Messages of a ring that arrives later are only stored.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use wire::events::ClientInfo;
use wire::room::relay::{EdgePast, MemberMessage};
use wire::room::{Body, Item, Lane, Ring};

use super::{Core, EdgeId, Lineage as _, Now, Output};
use crate::backlog;

/// Time for which edges are waited for. A distant edge that was asked for its ring has its round trips in addition.
pub(crate) const RECOVERY_MS: u64 = 500;
/// Age up to which the earlier home may not have stored an item: it tries for 30 s.
const UNSTORED_MS: u64 = 40_000;
/// Things said that wait meanwhile; beyond, they are answered `unavailable`.
const MAX_WAITING: usize = 1_000;

#[derive(Debug)]
pub(super) struct Recovery {
    until_ms: u64,
    edges: BTreeMap<EdgeId, Found>,
    waiting: Vec<(EdgeId, MemberMessage, ClientInfo)>,
    /// Whether the home has said what became of the stream. Until then, it is as edges heard last.
    pub(super) knows_stream: bool,
}

#[derive(Debug, Default)]
struct Found {
    past: Option<EdgePast>,
    items: Vec<Arc<Item>>,
    backlog: Vec<Arc<Item>>,
    answered: bool,
    /// Time that its round trip adds to the wait for its ring.
    allowance_ms: u64,
}

impl Recovery {
    pub(super) fn new(now: Now) -> Self {
        let (edges, waiting) = Default::default();
        Self { until_ms: now.ms + RECOVERY_MS, edges, waiting, knows_stream: false }
    }

    pub(super) fn until_ms(&self) -> u64 {
        let asked = self.edges.values().filter(|found| found.past.is_some() && !found.answered);
        self.until_ms + asked.map(|found| found.allowance_ms).max().unwrap_or(0)
    }

    /// Whether the edge is to be asked for its ring.
    pub(super) fn enter(&mut self, edge: EdgeId, past: Option<EdgePast>) -> bool {
        let recalled = past.is_some();
        self.edges.insert(edge, Found { past, ..Found::default() });
        recalled
    }

    pub(super) fn leave(&mut self, edge: EdgeId) {
        self.edges.remove(&edge);
        self.waiting.retain(|(from, ..)| *from != edge);
    }

    pub(super) fn history(&mut self, edge: EdgeId, items: &[Bytes]) {
        let Some(found) = self.edges.get_mut(&edge) else { return };
        found.items = backlog::decode(items).filter(|item| !item.is_placeholder()).collect();
        found.answered = true;
    }

    pub(super) fn backlog(&mut self, edge: EdgeId, items: &[Bytes]) {
        if let Some(found) = self.edges.get_mut(&edge) {
            found.backlog = backlog::decode(items).collect();
        }
    }

    /// Keeps what was said for later; false if too much waits.
    pub(super) fn keep(
        &mut self,
        edge: EdgeId,
        message: MemberMessage,
        client_info: ClientInfo,
    ) -> bool {
        let take_capacity = self.waiting.len() < MAX_WAITING;
        if take_capacity {
            self.waiting.push((edge, message, client_info));
        }
        take_capacity
    }
}

impl Core {
    /// Waits `allowance_ms` longer for the ring of an edge that has entered, if it was asked for it.
    pub(crate) fn allow_for_distance(&mut self, edge: EdgeId, allowance_ms: u64) {
        let found = self.recovery.as_mut().and_then(|recovery| recovery.edges.get_mut(&edge));
        if let Some(found) = found {
            found.allowance_ms = allowance_ms;
        }
    }

    /// Takes over from what was found, lets all edges in, and says what waited.
    pub(super) fn finish_recovery(&mut self, now: Now, out: &mut Vec<Output>) {
        let Some(recovery) = self.recovery.take() else { return };
        let Recovery { edges, waiting, knows_stream, .. } = recovery;
        let pasts = edges
            .values()
            .filter(|found| found.answered)
            .filter_map(|f| Some((f, f.past.as_ref()?)));
        let newest = pasts.max_by_key(|(found, past)| (past.epoch, past.head, found.backlog.len()));
        if let Some((found, past)) = newest {
            self.lineage.clone_from(&past.lineage);
            self.unite(now, &edges, past.epoch);
            self.inherit(past.epoch, &past.state);
            self.state.live |= past.state.live && !knows_stream;
            self.backlog.merge(found.backlog.iter().cloned().chain(self.ring.all()));
            self.inherited.add(self.backlog.all().chain(self.ring.iter()));
        }
        for past in edges.values().filter_map(|found| found.past.as_ref()) {
            self.counts.unite(&past.tally);
        }
        // Versions of counters are not in the past; wall time is above any of them.
        self.counts.begin_above(now.unix_ms / 1000);
        for (edge, found) in &edges {
            self.admit(*edge, found.past.as_ref(), out);
        }
        if let Some((_, past)) = newest {
            self.announce_keys(now, &past.state, out);
        }
        self.erase_missed(now, out);
        let is_recent = |item: &&Arc<Item>| item.ts + UNSTORED_MS > now.unix_ms && is_stored(item);
        out.extend(self.ring.iter().filter(is_recent).cloned().map(Output::NoteInherited));
        for (edge, message, client_info) in waiting {
            self.handle_message(now, edge, message, client_info, out);
        }
    }

    /// Whether an edge has items of an earlier home beyond those that this home continues from.
    pub(super) fn has_missed(&self, past: &EdgePast) -> bool {
        past.epoch < self.epoch && !self.lineage.contains_base(past.epoch, past.head)
    }

    /// Stores the unknown messages of a ring that missed the recovery. Their offsets have been reused, so they are not
    /// shown again. The store applies deletions and erasures to them.
    pub(super) fn store_late(&mut self, now: Now, items: &[Bytes], out: &mut Vec<Output>) {
        let is_missed = |item: &Arc<Item>| is_stored(item) && !self.inherited.contains(item);
        let items: Vec<_> = backlog::decode(items).collect();
        let missed: Vec<_> = items.iter().filter(|item| is_missed(item)).cloned().collect();
        self.erase_late(now, &items, out);
        self.inherited.add(&missed);
        out.extend(missed.into_iter().map(Output::NoteInherited));
    }

    fn unite(&mut self, now: Now, edges: &BTreeMap<EdgeId, Found>, newest: wire::Epoch) {
        for found in edges.values().filter(|found| found.answered) {
            let Some(past) = found.past.as_ref().filter(|past| past.epoch == newest) else {
                continue;
            };
            if self.ring.head() == 0 && self.ring.all().is_empty() {
                self.ring = Ring::starting_at(past.head);
                self.ring.unite(now.ms, &found.items, past.floor, past.head);
            } else {
                self.ring.unite(now.ms, &found.items, past.floor, past.head);
            }
        }
        self.close_epoch(newest, self.ring.head());
    }
}

/// Whether a home stores this item when it places it.
fn is_stored(item: &Item) -> bool {
    match &item.body {
        Some(Body::Chat(_)) => true,
        Some(Body::App(event)) => event.lane < Lane::Chat.number() && event.to.is_none(),
        _ => false,
    }
}
