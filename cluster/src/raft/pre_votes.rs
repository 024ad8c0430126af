//! Repeats the requests of a pre-candidate, which the raft crate sends once for each election timeout.
//!
//! That timeout is seconds between distant voters, and a request is lost while its recipient restarts or has no bypass
//! yet. Repeating is safe: Raft allows for duplicates, and a pre-vote changes no state.
//!
//! Two pre-candidates that reach each other again would then grant each other's requests, and split the vote. So the one
//! with the higher id withdraws. It does so only once in a term, because the other may be unable to win.

use raft::{INVALID_ID, Raft, StateRole, Storage};

use super::{HEARTBEAT_TICKS, Message, MessageType};

const REPEAT_TICKS: usize = 2 * HEARTBEAT_TICKS;

#[derive(Default)]
pub(super) struct PreVotes {
    /// The requests of the current campaign.
    requests: Vec<Message>,
    /// Ticks since they were last sent.
    ticks: usize,
    /// The term in which this member last withdrew.
    withdrawn_in: Option<u64>,
}

impl PreVotes {
    /// Call after each tick of `raft`, before its messages are taken.
    pub(super) fn tick<S: Storage>(&mut self, raft: &mut Raft<S>) {
        if raft.state != StateRole::PreCandidate {
            return self.requests.clear();
        }
        if raft.msgs.iter().any(is_request) {
            self.requests = raft.msgs.iter().filter(|it| is_request(it)).cloned().collect();
            self.ticks = 0;
        }
        self.ticks += 1;
        if self.ticks > REPEAT_TICKS {
            self.ticks = 1;
            self.requests.retain(|request| !raft.prs().votes().contains_key(&request.to));
            raft.msgs.extend_from_slice(&self.requests);
        }
    }

    /// Withdraws if `message` is a rival's request that `raft` will grant.
    pub(super) fn before_step<S: Storage>(&mut self, raft: &mut Raft<S>, message: &Message) {
        let is_rival = raft.state == StateRole::PreCandidate
            && is_request(message)
            && message.from < raft.id
            && message.term > raft.term
            && raft.raft_log.is_up_to_date(message.index, message.log_term);
        let term = raft.term;
        if is_rival && self.withdrawn_in.replace(term) != Some(term) {
            raft.become_follower(term, INVALID_ID);
        }
    }
}

fn is_request(message: &Message) -> bool {
    message.get_msg_type() == MessageType::MsgRequestPreVote
}
