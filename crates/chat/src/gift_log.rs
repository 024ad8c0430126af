//! A room's gifts as its host sees them: the latest item of each combo, and running totals by kind. Pure.
//!
//! Items may come twice and in any order, so logs of several nodes can be merged.

use std::collections::BTreeMap;
use std::sync::Arc;

use prost::Message as _;
use wire::room::model::{Gift, GiftTotal};
use wire::room::ring::PAID_MS;
use wire::room::{Body, Item};

/// Combos kept; beyond, the cheapest remains in the totals only.
const MAX_COMBOS: usize = 1_000;
/// Their size, with the same policy.
const MAX_BYTES: usize = 256 << 10;
/// Kinds with a total; beyond, a paid kind replaces an unpaid one, and others get none.
const MAX_KINDS: usize = 256;

/// Totals by kind of gift.
pub(crate) type Totals = BTreeMap<String, GiftTotal>;

/// See the module.
#[derive(Debug, Clone, Default)]
pub(crate) struct GiftLog {
    combos: Vec<Arc<Item>>,
    bytes: usize,
    totals: Totals,
}

impl GiftLog {
    /// Takes any item of the room, and returns the number of combos that were dropped for it.
    pub(crate) fn push(&mut self, item: &Arc<Item>) -> u32 {
        let Some(gift) = item.gift() else {
            if matches!(item.body, Some(Body::Del(_) | Body::Clear(_))) {
                self.remove(|kept| item.deletes(kept));
            }
            return 0;
        };
        if let Some(total) = gift.total {
            self.raise(&gift.g, total);
        }
        let is_same = |kept: &Item| kept.id == item.id || kept.shares_combo(item);
        if item.o.is_none() || self.combos.iter().any(|kept| kept.o >= item.o && is_same(kept)) {
            return 0;
        }
        self.remove(|kept| is_same(kept) || kept.ts.saturating_add(PAID_MS) <= item.ts);
        self.bytes += item.encoded_len();
        self.combos.insert(self.combos.partition_point(|kept| kept.o < item.o), Arc::clone(item));
        let mut dropped = 0;
        while (self.combos.len() > MAX_COMBOS || self.bytes > MAX_BYTES)
            && let Some(cheapest) = cheapest(&self.combos)
        {
            self.bytes -= self.combos.remove(cheapest).encoded_len();
            dropped += 1;
        }
        dropped
    }

    /// The latest item of each combo, by offset.
    pub(crate) fn combos(&self) -> &[Arc<Item>] {
        &self.combos
    }

    pub(crate) fn totals(&self) -> &Totals {
        &self.totals
    }

    /// The totals as items without an offset, for the log of another node. Earlier releases ignore them.
    pub(crate) fn totals_as_items(&self) -> impl Iterator<Item = Item> {
        self.totals.iter().map(|(kind, total)| {
            let gift = Gift { g: kind.clone(), total: Some(*total), ..Gift::default() };
            Item { body: Some(Body::Gift(gift)), id: format!("total {kind}"), o: None, ts: 0 }
        })
    }

    fn raise(&mut self, kind: &str, total: GiftTotal) {
        if self.totals.len() >= MAX_KINDS && !self.totals.contains_key(kind) {
            let mut unpaid = self.totals.extract_if(.., |_, known| known.value == 0);
            if total.value == 0 || unpaid.next().is_none() {
                return;
            }
        }
        let known = self.totals.entry(kind.to_owned()).or_default();
        if total.n > known.n {
            *known = total;
        }
    }

    fn remove(&mut self, is_gone: impl Fn(&Item) -> bool) {
        for item in self.combos.extract_if(.., |kept| is_gone(kept)) {
            self.bytes -= item.encoded_len();
        }
    }
}

/// The position of the item with the lowest value; of equal ones, the first.
pub(crate) fn cheapest<'a>(items: impl IntoIterator<Item = &'a Arc<Item>>) -> Option<usize> {
    items.into_iter().enumerate().min_by_key(|(_, item)| item.value()).map(|(at, _)| at)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn gift(o: u64, combo: u64, kind: &str, value: u64) -> Arc<Item> {
        let (combo, total) = (Some(format!("g{combo}")), Some(GiftTotal { n: o, value }));
        let gift = Gift { g: kind.into(), combo, value: Some(value), total, ..Gift::default() };
        Arc::new(Item { body: Some(Body::Gift(gift)), id: format!("g{o}"), o: Some(o), ts: 0 })
    }

    #[test]
    fn repeated_and_late_items_change_nothing() {
        let mut log = GiftLog::default();
        for o in [1, 3, 2, 3] {
            log.push(&gift(o, 1, "rose", 10 * o));
        }
        assert_eq!(log.combos(), [gift(3, 1, "rose", 30)]);
        assert_eq!(log.totals()["rose"], GiftTotal { n: 3, value: 30 });
    }

    #[test]
    fn full_log_keeps_the_most_valuable_gifts_and_all_totals() {
        let mut log = GiftLog::default();
        log.push(&gift(1, 1, "rocket", 5_000));
        let dropped: u32 = (2..=1_200).map(|o| log.push(&gift(o, o, "rose", 10))).sum();
        assert_eq!((dropped, log.combos().len()), (200, MAX_COMBOS));
        assert_eq!(log.combos()[0].value(), 5_000);
        let mut other = GiftLog::default();
        for item in log.totals_as_items() {
            other.push(&Arc::new(item));
        }
        assert_eq!((other.totals(), other.combos().len()), (log.totals(), 0));
    }

    #[test]
    fn unpaid_kinds_do_not_displace_paid_ones() {
        let mut log = GiftLog::default();
        for o in 1..=300 {
            log.push(&gift(o, o, &format!("junk{o}"), 0));
        }
        log.push(&gift(301, 301, "rocket", 5_000));
        assert_eq!((log.totals().len(), log.totals()["rocket"].value), (MAX_KINDS, 5_000));
    }
}
