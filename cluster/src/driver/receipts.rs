//! The results of recent commands by request id, so that a request that is sent again takes effect once.
//!
//! The id travels in the context of the log entry, which older releases ignore. Every member keeps the results as it
//! applies entries, so a new leader has those of its predecessor. They are not part of a snapshot.

use std::collections::{BTreeMap, VecDeque};

use wire::control::{Refusal, Response};

/// Results that are kept; the oldest leaves. A request is repeated for some seconds.
const MAX_RECEIPTS: usize = 65_536;

/// Identifies a request through all its attempts; chosen at random by its sender.
pub(crate) type RequestId = u64;

/// The context of a log entry: that of the proposal, then the id of the request.
pub(super) fn encode_context(proposal: u128, id: Option<RequestId>) -> Vec<u8> {
    proposal.to_be_bytes().into_iter().chain(id.into_iter().flat_map(u64::to_be_bytes)).collect()
}

pub(super) fn decode_context(context: &[u8]) -> Option<(u128, Option<RequestId>)> {
    let (proposal, id) = context.split_first_chunk()?;
    Some((u128::from_be_bytes(*proposal), id.try_into().ok().map(u64::from_be_bytes)))
}

#[derive(Debug, Default)]
pub(super) struct Receipts {
    results: BTreeMap<RequestId, Result<Response, Refusal>>,
    order: VecDeque<RequestId>,
    /// Requests that this leader has proposed and not applied, each with the proposal of its latest repetition.
    pub(super) uncommitted: BTreeMap<RequestId, Option<u128>>,
}

impl Receipts {
    pub(super) fn get(&self, id: RequestId) -> Option<&Result<Response, Refusal>> {
        self.results.get(&id)
    }

    /// Keeps the result of an applied entry. Returns the repetition that waits for it.
    pub(super) fn insert(
        &mut self,
        id: RequestId,
        result: Result<Response, Refusal>,
    ) -> Option<u128> {
        if self.results.insert(id, result).is_none() {
            self.order.push_back(id);
        }
        if self.order.len() > MAX_RECEIPTS
            && let Some(oldest) = self.order.pop_front()
        {
            self.results.remove(&oldest);
        }
        self.uncommitted.remove(&id).flatten()
    }
}
