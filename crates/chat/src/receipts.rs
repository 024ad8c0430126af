//! The moderation frames that have taken effect lately. Pure.
//!
//! Edges keep a copy and return it to a new home, so a frame that is resent after a failover is recognised too.

use std::collections::VecDeque;

use wire::room::relay::{FrameId, Receipt};

/// Receipts of one room; beyond, the oldest is dropped.
const MAX_RECEIPTS: usize = 1_000;
/// Time for which a repetition is recognised. Scripts may use a client id again later.
const LIFE_MS: u64 = 600_000;

/// See the module.
#[derive(Debug, Clone, Default)]
pub(crate) struct Receipts(VecDeque<Receipt>);

impl Receipts {
    /// The receipt of this frame, if it is the latest one under its client id.
    pub(crate) fn find(&self, frame: FrameId, now_unix_ms: u64) -> Option<Receipt> {
        let is_recent = |receipt: &Receipt| now_unix_ms.abs_diff(receipt.at_unix_ms) < LIFE_MS;
        self.0.iter().copied().find(|receipt| receipt.frame == frame).filter(is_recent)
    }

    /// Adds receipts; each replaces an earlier one of the same client id.
    pub(crate) fn extend(&mut self, receipts: impl IntoIterator<Item = Receipt>) {
        for receipt in receipts {
            let known = self.0.iter().position(|known| known.frame.key == receipt.frame.key);
            if known.is_some_and(|at| self.0[at].at_unix_ms > receipt.at_unix_ms) {
                continue;
            }
            known.and_then(|at| self.0.remove(at));
            if self.0.len() == MAX_RECEIPTS {
                self.0.pop_front();
            }
            self.0.push_back(receipt);
        }
    }

    pub(crate) fn all(&self) -> Vec<Receipt> {
        self.0.iter().copied().collect()
    }
}
