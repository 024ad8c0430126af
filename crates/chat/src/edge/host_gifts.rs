//! The gifts of a tick as hosts receive them: not sampled, with their values and the room's totals. Pure.

use std::sync::Arc;

use wire::room::model::Batch;
use wire::room::{Item, Lane, Role};

use crate::gift_log::{GiftLog, Totals};

/// Gifts since the last tick.
#[derive(Debug, Default)]
pub(crate) struct HostGifts {
    waiting: GiftLog,
    dropped: u32,
    /// The totals as of the last tick.
    sent: Totals,
}

/// The difference between the batch of all members and that of a host.
#[derive(Debug, Default)]
pub(crate) struct HostTick {
    gifts: GiftLog,
    totals: Totals,
    /// Gifts left out for hosts, and for other members.
    left_out: (u32, u32),
}

impl HostGifts {
    /// Takes any item of the room.
    pub(crate) fn push(&mut self, item: &Arc<Item>) {
        self.dropped += self.waiting.push(item);
    }

    /// Whether a tick is needed. Totals also change without items, after the edge was cut off from the home.
    pub(crate) fn has_news(&self, totals: &Totals) -> bool {
        !self.waiting.combos().is_empty() || self.sent != *totals
    }

    /// Ends a tick in which `sampled_out` gifts were left out for other members.
    pub(crate) fn tick(&mut self, totals: &Totals, sampled_out: u32) -> HostTick {
        let mut changed = totals.clone();
        changed.retain(|kind, total| self.sent.get(kind) != Some(total));
        self.sent.clone_from(totals);
        let left_out = (std::mem::take(&mut self.dropped), sampled_out);
        HostTick { gifts: std::mem::take(&mut self.waiting), totals: changed, left_out }
    }
}

impl HostTick {
    /// Whether a host's batch differs from `batch`.
    pub(crate) fn changes(&self, batch: &Batch) -> bool {
        !self.gifts.combos().is_empty()
            || !self.totals.is_empty()
            || self.left_out != (0, 0)
            || batch.m.iter().any(|item| item.gift().is_some())
    }

    /// Replaces the sampled gifts of a batch.
    pub(crate) fn apply(&self, batch: &mut Batch) {
        batch.m.retain(|item| item.gift().is_none());
        batch.m.extend(self.gifts.combos().iter().map(|item| item.for_role(Role::Host)));
        batch.gifts.clone_from(&self.totals);
        let (own, sampled_out) = self.left_out;
        let count = batch.d.entry(Lane::Money.number()).or_default();
        *count = count.saturating_sub(sampled_out) + own;
        batch.d.retain(|_, count| *count > 0);
    }
}
