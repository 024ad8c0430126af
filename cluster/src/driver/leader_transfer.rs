//! Transfer of leadership to another voter, until it has passed.
//!
//! In: requests for it, ticks, changes of leadership. Out: transfers begun and begun again, and the answers. Raft
//! may drop a transfer without a word: the voter that shall take over does not stand for election while it has a
//! membership change to apply, and the leader gives up after an election timeout. So the request is kept, and the
//! transfer tried again, for as long as this member leads.
//!
//! Does not decide that a leader shall go: an operator, a slow disk or a shutdown does.

use std::time::Duration;

use wire::NodeId;
use wire::control::{Refusal, Response};

use super::{Driver, Leadership, Now, Outputs, Token};
use crate::storage::Disk;

/// Time for leadership to pass: several election timeouts, each of which is one try.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(3);
/// Most senders kept at a time; a further one is refused as overloaded.
const MAX_TRANSFERS: usize = 64;

/// Requests that wait for leadership to pass.
#[derive(Debug, Default)]
pub(super) struct LeaderTransfer {
    requests: Vec<TransferRequest>,
}

#[derive(Debug)]
struct TransferRequest {
    token: Token,
    /// The voter that shall lead; none for any other one.
    to: Option<NodeId>,
    deadline: Duration,
}

impl LeaderTransfer {
    /// Answers the requests that `seen` decides. One for a certain voter, while another one leads by now, is sent
    /// there.
    fn settle(&mut self, seen: &Leadership, out: &mut Outputs) {
        let Some(leader) = seen.leader.as_ref().filter(|_| !seen.is_leader) else { return };
        for TransferRequest { token, to, .. } in self.requests.drain(..) {
            let passed = to.is_none_or(|to| to == leader.0);
            let hint = Some(leader.clone());
            out.replies.push((
                token,
                if passed { Ok(Response::Done) } else { Err(Refusal::NotLeader { hint }) },
            ));
        }
    }

    /// Refuses requests that have waited for too long.
    fn expire(&mut self, now: Duration, out: &mut Outputs) {
        self.requests.retain(|TransferRequest { token, to, deadline }| {
            let keep = now < *deadline;
            if !keep {
                let to = to.as_ref().map_or("another voter".to_owned(), |to| format!("voter {to}"));
                let why =
                    format!("leadership was not transferred to {to} within {TRANSFER_TIMEOUT:?}");
                out.replies.push((*token, Err(Refusal::Unavailable(why))));
            }
            keep
        });
    }
}

impl<D: Disk> Driver<D> {
    /// Hands leadership to a voter, or to the one that is furthest. Answers once it leads.
    pub(super) fn transfer_leadership(
        &mut self,
        now: Now,
        token: Token,
        to: Option<NodeId>,
        out: &mut Outputs,
    ) -> Result<(), Refusal> {
        if to.as_ref() == Some(&self.me) {
            out.replies.push((token, Ok(Response::Done)));
            return Ok(());
        }
        if self.leader_transfer.requests.len() >= MAX_TRANSFERS {
            let why = format!("{MAX_TRANSFERS} leadership transfers are pending");
            return Err(Refusal::Overloaded(why));
        }
        self.successor(to.as_ref())?;
        self.leader_transfer.requests.push(TransferRequest {
            token,
            to,
            deadline: now.mono + TRANSFER_TIMEOUT,
        });
        self.try_transfer();
        Ok(())
    }

    /// Tries again what Raft has given up, and gives up what has taken too long. Once a tick.
    pub(super) fn advance_transfer(&mut self, now: Now, out: &mut Outputs) {
        self.leader_transfer.expire(now.mono, out);
        self.try_transfer();
    }

    /// Takes note of the leader.
    pub(super) fn settle_transfer(&mut self, out: &mut Outputs) {
        self.leader_transfer.settle(&self.leadership, out);
    }

    fn try_transfer(&mut self) {
        let Some(requests) = self.leader_transfer.requests.first() else { return };
        // With a change of membership under way the heir would not stand for election, and the
        // leader would take no proposals for an election timeout in vain.
        if !self.node.is_leader() || self.node.is_transferring() || self.node.is_changing() {
            return;
        }
        if let Ok(successor) = self.successor(requests.to.as_ref()) {
            self.node.transfer_leader(successor);
        }
    }

    /// The next leader: a named voter or the one that is furthest. Only one that answers.
    pub(super) fn successor(&self, to: Option<&NodeId>) -> Result<u64, Refusal> {
        let state = &self.replica.state;
        let me = self.node.raft_id();
        let mut others = state.members().iter().filter(|(id, member)| {
            **id != me && member.wanted && state.conf().voters.contains(*id)
        });
        let is_active = |id: u64| self.node.progress(id).filter(|(_, is_active)| *is_active);
        match to {
            Some(node) => {
                let (id, _) = others
                    .find(|(_, member)| member.node == *node)
                    .ok_or_else(|| Refusal::Invalid(format!("node {node} is not another voter")))?;
                let silent = || Refusal::Conflict(format!("voter {node} is not responding"));
                is_active(*id).map(|_| *id).ok_or_else(silent)
            }
            None => others
                .filter_map(|(id, _)| is_active(*id).map(|(matched, _)| (matched, *id)))
                .max()
                .map(|(_, id)| id)
                .ok_or_else(|| Refusal::Conflict("there is no other voter".to_owned())),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::{id, trio::Trio};
    use super::*;
    use crate::raft::{Message, MessageType};

    fn is_call(message: &Message) -> bool {
        message.get_msg_type() == MessageType::MsgTimeoutNow
    }

    #[test]
    fn transfer_is_answered_by_the_new_leadership() {
        for (to, successors) in [(Some("o3"), vec![3]), (None, vec![2, 3])] {
            let mut trio = Trio::new();
            assert_eq!(trio.transfer_leadership(to), Ok(Response::Done));
            assert!(
                !trio.leads(1) && successors.iter().any(|successor| trio.leads(*successor)),
                "{to:?}"
            );
        }
        assert_eq!(
            Trio::new().transfer_leadership(Some("o1")),
            Ok(Response::Done),
            "it leads already"
        );
    }

    #[test]
    fn transfer_is_accepted_just_after_a_check_of_the_quorum() {
        // One period of the checks, and more.
        for ticks in 0..30 {
            let mut trio = Trio::new();
            (0..ticks).for_each(|_| trio.step());
            assert_eq!(trio.transfer_leadership(Some("o2")), Ok(Response::Done), "{ticks}");
        }
    }

    #[test]
    fn transfer_to_a_silent_voter_is_refused() {
        let mut trio = Trio::new();
        trio.loses = Box::new(|message| message.from == 2);
        (0..45).for_each(|_| trio.step());
        let why = "voter o2 is not responding".to_owned();
        assert_eq!(trio.transfer_leadership(Some("o2")), Err(Refusal::Conflict(why)));
    }

    #[test]
    fn dropped_transfer_is_retried() {
        let mut trio = Trio::new();
        let mut calls = 0;
        trio.loses = Box::new(move |message| {
            calls += usize::from(is_call(message));
            is_call(message) && calls <= 2
        });
        assert_eq!(trio.transfer_leadership(Some("o2")), Ok(Response::Done));
        assert!(trio.leads(2));
    }

    #[test]
    fn failed_transfer_names_the_voter() {
        let mut trio = Trio::new();
        trio.loses = Box::new(is_call);
        let why = "leadership was not transferred to voter o2 within 3s".to_owned();
        assert_eq!(trio.transfer_leadership(Some("o2")), Err(Refusal::Unavailable(why)));
        trio.run_until("o1 leads on", |trio| trio.leads(1));
        assert!(trio.drivers[&1].leader_transfer.requests.is_empty());
    }

    #[test]
    fn transfer_to_another_voter_redirects_the_client() {
        let deadline = TRANSFER_TIMEOUT;
        let requests =
            |token, to: Option<&str>| TransferRequest { token, to: to.map(id), deadline };
        let mut leader_transfer = LeaderTransfer {
            requests: vec![requests(1, Some("o2")), requests(2, Some("o3")), requests(3, None)],
        };
        let mut out = Outputs::default();
        leader_transfer.settle(&Leadership { term: 2, ..Leadership::default() }, &mut out);
        assert_eq!(leader_transfer.requests.len(), 3, "while nobody leads, nothing is decided");
        let leader = (id("o3"), ([127, 0, 0, 1], 1).into());
        let seen = Leadership { term: 2, leader: Some(leader.clone()), is_leader: false };
        leader_transfer.settle(&seen, &mut out);
        let sent_on = Err(Refusal::NotLeader { hint: Some(leader) });
        assert_eq!(out.replies, [(1, sent_on), (2, Ok(Response::Done)), (3, Ok(Response::Done))]);
    }
}
