//! Requests that cannot be answered yet: proposals not committed, reads not confirmed, and what waits for a new
//! leader to learn what its predecessors committed.
//!
//! In: requests and the moment they came. Out: those that get an answer, or none in time. Each table is bounded; a
//! further request is refused as overloaded.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use wire::NodeId;
use wire::control::{Refusal, Request};

use super::{RequestId, Token};
use crate::raft::Node;
use crate::scheduler::Subject;
use crate::storage::Disk;

/// Most proposals not committed yet.
const MAX_PROPOSALS: usize = 16_384;
/// Most requests waiting for a confirmation of leadership.
const MAX_READS: usize = 65_536;
/// Most requests waiting for a leader to settle.
const MAX_DEFERRED: usize = 16_384;
/// Time for which a request waits for a majority.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);

/// Receiver of a proposal's result.
#[derive(Debug)]
pub(super) enum Proposer {
    /// The sender of the request.
    Client(Token),
    /// The leader itself.
    Scheduler(Subject),
}

/// Proposals under way, by the context that travels with their entries.
#[derive(Debug)]
pub(super) struct Proposals {
    /// Differs between starts, so that an entry of an earlier life is not taken for a present one.
    incarnation: u64,
    next: u64,
    waiting: BTreeMap<u128, (Proposer, Duration)>,
}

impl Proposals {
    pub(super) fn new(incarnation: u64) -> Self {
        Self { incarnation, next: 0, waiting: BTreeMap::new() }
    }

    /// A context for the next proposal.
    pub(super) fn reserve(&mut self) -> Result<u128, Refusal> {
        if self.waiting.len() >= MAX_PROPOSALS {
            return Err(Refusal::Overloaded(format!("{MAX_PROPOSALS} proposals are pending")));
        }
        self.next += 1;
        Ok((u128::from(self.incarnation) << 64) | u128::from(self.next))
    }

    pub(super) fn insert(&mut self, context: u128, waiting: Proposer, now: Duration) {
        self.waiting.insert(context, (waiting, now + REQUEST_TIMEOUT));
    }

    pub(super) fn remove(&mut self, context: u128) -> Option<Proposer> {
        self.waiting.remove(&context).map(|(waiting, _)| waiting)
    }

    /// Requests that have waited for too long.
    pub(super) fn expire(&mut self, now: Duration) -> Vec<Proposer> {
        // Contexts count up, so the oldest come first.
        let mut expired = Vec::new();
        while let Some(first) = self.waiting.first_entry()
            && first.get().1 <= now
        {
            expired.push(first.remove().0);
        }
        expired
    }

    /// The senders of all proposals, which are given up.
    pub(super) fn cancel_all(&mut self) -> Vec<Token> {
        let waiting = std::mem::take(&mut self.waiting).into_values();
        waiting
            .filter_map(|(waiting, _)| match waiting {
                Proposer::Client(token) => Some(token),
                Proposer::Scheduler(_) => None,
            })
            .collect()
    }
}

type Read = (Token, Request, Duration);

/// Reads: those that wait for the next confirmation, and the round under way.
#[derive(Debug, Default)]
pub(super) struct Reads {
    waiting: Vec<Read>,
    /// One round at a time; what comes meanwhile shares the next one.
    round: Option<(u64, Vec<Read>)>,
    /// A confirmed round and the index its answers need.
    confirmed: VecDeque<(u64, Vec<Read>)>,
    rounds: u64,
}

impl Reads {
    pub(super) fn insert(
        &mut self,
        token: Token,
        request: Request,
        now: Duration,
    ) -> Result<(), Refusal> {
        let under_way = self.round.as_ref().map_or(0, |(_, reads)| reads.len());
        if self.waiting.len() + under_way >= MAX_READS {
            return Err(Refusal::Overloaded(format!("{MAX_READS} reads are pending")));
        }
        self.waiting.push((token, request, now + REQUEST_TIMEOUT));
        Ok(())
    }

    /// Begins a round, if one is due and Raft takes it: it drops reads silently before that.
    pub(super) fn issue<D: Disk>(&mut self, node: &mut Node<D>) {
        if self.round.is_none() && !self.waiting.is_empty() && node.is_settled_leader() {
            self.rounds += 1;
            self.round = Some((self.rounds, std::mem::take(&mut self.waiting)));
            node.read_index(self.rounds.to_be_bytes().to_vec());
        }
    }

    /// The reads that may be answered, now that entries up to `applied` are.
    pub(super) fn ready(
        &mut self,
        readable: impl Iterator<Item = (u64, u64)>,
        applied: u64,
    ) -> Vec<(Token, Request)> {
        for (index, number) in readable {
            if let Some((_, reads)) = self.round.take_if(|(round, _)| *round == number) {
                self.confirmed.push_back((index, reads));
            }
        }
        let mut done = Vec::new();
        while let Some((_, reads)) = self.confirmed.pop_front_if(|(index, _)| *index <= applied) {
            done.extend(reads.into_iter().map(|(token, request, _)| (token, request)));
        }
        done
    }

    pub(super) fn expire(&mut self, now: Duration) -> Vec<Token> {
        let mut expired = Vec::new();
        let mut sweep = |reads: &mut Vec<Read>| {
            reads.retain(|(token, _, deadline)| {
                let keep = now < *deadline;
                if !keep {
                    expired.push(*token);
                }
                keep
            });
        };
        sweep(&mut self.waiting);
        if let Some((_, reads)) = &mut self.round {
            sweep(reads);
        }
        // A round without waiting reads makes room for the next: its messages may be lost.
        let _ = self.round.take_if(|(_, reads)| reads.is_empty());
        expired
    }

    pub(super) fn cancel_all(&mut self) -> Vec<Token> {
        let reads = std::mem::take(&mut self.waiting).into_iter();
        let round = self.round.take().into_iter().flat_map(|(_, reads)| reads);
        let confirmed =
            std::mem::take(&mut self.confirmed).into_iter().flat_map(|(_, reads)| reads);
        reads.chain(round).chain(confirmed).map(|(token, _, _)| token).collect()
    }
}

/// Requests that wait until a new leader knows all that was committed before its term.
#[derive(Debug, Default)]
pub(super) struct Deferred {
    requests: VecDeque<(Token, Option<RequestId>, NodeId, Request, Duration)>,
}

impl Deferred {
    pub(super) fn insert(
        &mut self,
        token: Token,
        id: Option<RequestId>,
        peer: NodeId,
        request: Request,
        now: Duration,
    ) -> Result<(), Refusal> {
        if self.requests.len() >= MAX_DEFERRED {
            return Err(Refusal::Overloaded(format!(
                "{MAX_DEFERRED} requests are waiting for the leader"
            )));
        }
        self.requests.push_back((token, id, peer, request, now + REQUEST_TIMEOUT));
        Ok(())
    }

    pub(super) fn take(&mut self) -> Vec<(Token, Option<RequestId>, NodeId, Request)> {
        let requests = std::mem::take(&mut self.requests).into_iter();
        requests.map(|(token, id, peer, request, _)| (token, id, peer, request)).collect()
    }

    pub(super) fn expire(&mut self, now: Duration) -> Vec<Token> {
        let mut expired = Vec::new();
        while let Some((token, ..)) = self.requests.pop_front_if(|(.., deadline)| *deadline <= now)
        {
            expired.push(token);
        }
        expired
    }

    pub(super) fn cancel_all(&mut self) -> impl Iterator<Item = Token> + use<> {
        std::mem::take(&mut self.requests).into_iter().map(|(token, ..)| token)
    }
}
