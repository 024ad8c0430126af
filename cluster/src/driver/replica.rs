//! A driver's replica of the state: committed entries go in, answers and changes come out.

use wire::control::{Refusal, Response};

use super::receipts::{Receipts, decode_context};
use crate::command::Stamped;
use crate::injected_bugs::{Bug, is_injected};
use crate::raft::ready::{Fault, StateMachine};
use crate::state::{Changes, Conf, State};
use crate::storage::Identity;

/// The state that committed entries are applied to, and the results since the last step.
pub(super) struct Replica {
    pub(super) state: State,
    pub(super) changes: Changes,
    /// Results of entries, under the context they were proposed with.
    pub(super) outcomes: Vec<(u128, Result<Response, Refusal>)>,
    pub(super) receipts: Receipts,
    /// Reads that may be answered once an index is applied.
    pub(super) readable: Vec<(u64, u64)>,
    /// Whether there was a state before this start.
    pub(super) is_restarted: bool,
}

impl Replica {
    pub(super) fn default_for(identity: Identity) -> Self {
        Self {
            state: State::blank(identity.cluster),
            changes: Changes::default(),
            outcomes: Vec::new(),
            receipts: Receipts::default(),
            readable: Vec::new(),
            is_restarted: false,
        }
    }
}

impl StateMachine for Replica {
    fn restore(&mut self, data: &[u8]) -> Result<(), Fault> {
        self.state = State::decode(data)?;
        self.changes = Changes { all: true, ..Changes::default() };
        Ok(())
    }

    fn apply(&mut self, index: u64, context: &[u8], data: &[u8]) -> Result<(), Fault> {
        if data.is_empty() {
            self.state.skip(index);
            return Ok(());
        }
        let (stamped, time) =
            Stamped::decode_at(data).map_err(|error| Fault::Entry { index, error })?;
        if self.is_restarted && is_injected(Bug::ApplyTwice) {
            let _ = self.state.apply(index, stamped.clone(), &mut self.changes);
        }
        let result = self.state.apply_at(index, stamped, time, &mut self.changes);
        if let Some((proposal, id)) = decode_context(context) {
            let repetition = id.and_then(|id| self.receipts.insert(id, result.clone()));
            self.outcomes.extend(repetition.map(|repetition| (repetition, result.clone())));
            self.outcomes.push((proposal, result));
        }
        Ok(())
    }

    fn configure(&mut self, index: u64, conf: Conf) {
        self.state.configure(index, conf);
    }

    fn read_ready(&mut self, index: u64, context: &[u8]) {
        if let Ok(context) = context.try_into() {
            self.readable.push((index, u64::from_be_bytes(context)));
        }
    }
}
